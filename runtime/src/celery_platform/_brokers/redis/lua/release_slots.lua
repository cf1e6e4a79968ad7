-- Releases slots of a concurrency limit.
--
-- KEYS: the holders; their eviction times; their task IDs (admit.lua).
-- ARGV: the holders to release.
for _, holder in ipairs(ARGV) do
  redis.call('ZREM', KEYS[1], holder)
  redis.call('HDEL', KEYS[2], holder)
  redis.call('HDEL', KEYS[3], holder)
end
