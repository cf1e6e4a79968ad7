-- Takes the first message of a lane of held tasks (held.py), and records it as unacknowledged, as claim.lua does.
--
-- KEYS: as for hold.lua.
-- ARGV: the lane's score; the delivery tag; seconds between the server's time and the score in the index; the text that follows the
-- message in its record. With only the score, nothing is changed.
-- Returns the message and the tag of the next one. Each may be nil.
local tags = redis.call('ZRANGE', KEYS[3], ARGV[1], ARGV[1], 'BYSCORE', 'LIMIT', 0, 2)
if #tags == 0 then return { false, false } end
local message = redis.call('HGET', KEYS[4], tags[1])
if not ARGV[2] then return { message, false } end
-- When its memory is full, Redis lets a script write only if it began with a deletion. The task is removed last, in case of an error.
redis.call('ZREM', KEYS[1], ARGV[2])
if message then
  local time = redis.call('TIME')
  redis.call('ZADD', KEYS[1], time[1] + time[2] / 1000000 + ARGV[3], ARGV[2])
  redis.call('HSET', KEYS[2], ARGV[2], '[' .. message .. ARGV[4])
end
redis.call('ZREM', KEYS[3], tags[1])
redis.call('HDEL', KEYS[4], tags[1])
return { message, tags[2] or false }
