-- Sets aside scheduled tasks, unless a worker has claimed them.
--
-- KEYS: the times of a queue's scheduled tasks; these tasks; the index of set-aside tasks; the list of their group.
-- ARGV: the group's member in the index; then the tags.
-- Returns the number of tasks that were set aside.
-- Redis does not roll back a script, so a key of the wrong type must fail before the first change.
redis.call('ZCARD', KEYS[3])
redis.call('LLEN', KEYS[4])
local time, moved = redis.call('TIME'), 0
for position = 2, #ARGV do
  local message = redis.call('HGET', KEYS[2], ARGV[position])
  -- The deletion comes first: when its memory is full, Redis lets a script continue only if it began with one.
  if message and redis.call('ZREM', KEYS[1], ARGV[position]) == 1 then
    redis.call('RPUSH', KEYS[4], message)
    redis.call('HDEL', KEYS[2], ARGV[position])
    moved = moved + 1
  end
end
if moved > 0 then redis.call('ZADD', KEYS[3], 'NX', time[1], ARGV[1]) end
return moved
