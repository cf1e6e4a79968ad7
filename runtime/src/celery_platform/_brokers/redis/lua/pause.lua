-- Stores a queue's pause, unless it has one.
--
-- KEYS: the sorted set whose only member is the pause.
-- ARGV: the pause.
if redis.call('EXISTS', KEYS[1]) == 0 then
  -- When its memory is full, Redis lets a script write only if it began with a deletion.
  redis.call('DEL', KEYS[1])
  redis.call('ZADD', KEYS[1], 0, ARGV[1])
end
