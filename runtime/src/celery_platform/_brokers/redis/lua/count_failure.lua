-- Counts a failure of a circuit; the last one that is allowed opens it, and so does a failed trial.
--
-- KEYS: the consecutive failures; the time until which the circuit is open.
-- ARGV: the failures that open it; the seconds for which it stays open; whether this run was the trial (1).
-- Returns how many failures there are.
local failures = redis.call('INCR', KEYS[1])
if failures == tonumber(ARGV[1]) or ARGV[3] == '1' then
  redis.call('SET', KEYS[2], redis.call('TIME')[1] + ARGV[2], 'EX', ARGV[2])
end
return failures
