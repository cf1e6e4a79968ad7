-- Stores a queue's pause unless it has one, or removes it.
--
-- KEYS: the sorted set whose only member is the pause.
-- ARGV: the Unix time after which the command is refused; 'add' or 'remove'; the pause. 'remove' without a pause removes any pause.
local time = redis.call('TIME')
if time[1] + time[2] / 1000000 > tonumber(ARGV[1]) then
  return redis.error_reply('ERR the command arrived too late')
end
if ARGV[2] == 'remove' then
  return ARGV[3] and redis.call('ZREM', KEYS[1], ARGV[3]) or redis.call('DEL', KEYS[1])
end
if redis.call('EXISTS', KEYS[1]) == 0 then
  -- When its memory is full, Redis lets a script write only if it began with a deletion.
  redis.call('DEL', KEYS[1])
  redis.call('ZADD', KEYS[1], 0, ARGV[3])
end
