-- Forgets the failures of a circuit, unless it has been opened since this run began; that is up to the trial.
--
-- KEYS, ARGV: as in count_failure.lua.
if ARGV[3] == '1' or tonumber(redis.call('GET', KEYS[1]) or 0) < tonumber(ARGV[1]) then
  redis.call('DEL', KEYS[1], KEYS[2])
end
