-- Stores revokes, and drops the oldest beyond a limit. Scores only increase, so a worker can read those after its last score.
--
-- KEYS: the sorted set of revokes, scored by Unix time in microseconds.
-- ARGV: the most revokes to keep; the revokes.
local time = redis.call('TIME')
local newest = redis.call('ZRANGE', KEYS[1], -1, -1, 'WITHSCORES')[2]
local score = math.max(time[1] * 1000000 + time[2], tonumber(newest) or 0)
for index = 2, #ARGV do
  -- When its memory is full, Redis lets a script write only if it began with a deletion.
  redis.call('ZREM', KEYS[1], ARGV[index])
  redis.call('ZADD', KEYS[1], score + index, ARGV[index])
end
for _, oldest in ipairs(redis.call('ZRANGE', KEYS[1], 0, -ARGV[1] - 1)) do
  redis.call('ZREM', KEYS[1], oldest)
end
