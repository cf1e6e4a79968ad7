-- Renews the leases of a concurrency limit's slots. A holder that Redis has lost is added again, even above the limit: its task is running.
--
-- KEYS: as for take_slot.lua.
-- ARGV: seconds of the lease; the holders.
local time = redis.call('TIME')
for i = 2, #ARGV do
  -- First, because Redis only runs a script that begins with a deletion when its memory is full.
  redis.call('HDEL', KEYS[2], ARGV[i])
  redis.call('ZADD', KEYS[1], time[1] + time[2] / 1000000 + ARGV[1], ARGV[i])
end
