-- Acquires, renews or releases beat's lock, unless another beat holds it.
-- KEYS: the lock. ARGV: this beat's token; milliseconds until the lock expires, or 0 to release it.
-- Returns 0 if another beat holds the lock, and 1 otherwise.
local holder = redis.call('GET', KEYS[1])
if holder and holder ~= ARGV[1] then
  return 0
end
if ARGV[2] == '0' then
  redis.call('DEL', KEYS[1])
else
  redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
end
return 1
