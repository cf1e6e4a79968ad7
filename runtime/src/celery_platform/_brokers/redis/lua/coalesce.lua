-- Orders requests and runs by this server's clock, which is made monotonic (_resilience/coalescing.py).
--
-- KEYS: the time of the latest start; the hash of successes; a key that never exists. A sender passes only the first, and no ARGV.
-- ARGV: the task's field in the hash; after a success, also its record.
-- Returns the ID of the server's process, the time in microseconds, and for a start, the field's record.
local EXPIRY = 86400
-- When its memory is full, Redis lets a script write only if it began with a deletion.
if ARGV[1] then redis.call('DEL', KEYS[3]) end
if ARGV[2] then
  redis.call('HSET', KEYS[2], ARGV[1], ARGV[2])
  return redis.call('EXPIRE', KEYS[2], EXPIRY)
end
local server, time = string.match(redis.call('INFO', 'server'), 'run_id:(%x+)'), redis.call('TIME')
local now = math.max(time[1] * 1000000 + time[2], tonumber(redis.call('GET', KEYS[1]) or 0))
if not ARGV[1] then return { server, now } end
redis.call('SET', KEYS[1], string.format('%.0f', now + 1), 'EX', EXPIRY)
return { server, now + 1, redis.call('HGET', KEYS[2], ARGV[1]) }
