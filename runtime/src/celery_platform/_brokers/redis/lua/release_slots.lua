-- Releases slots of a concurrency limit, and updates the moving average of the time for which a slot is held.
--
-- KEYS: as for take_slot.lua.
-- ARGV: seconds for which the slot was held, or an empty string if unknown; the holders.
for i = 2, #ARGV do
  redis.call('ZREM', KEYS[1], ARGV[i])
  redis.call('HDEL', KEYS[2], ARGV[i])
end
local duration = tonumber(ARGV[1])
if duration then
  local average = tonumber(redis.call('HGET', KEYS[3], 'duration') or duration)
  redis.call('HSET', KEYS[3], 'duration', (3 * average + duration) / 4)
end
