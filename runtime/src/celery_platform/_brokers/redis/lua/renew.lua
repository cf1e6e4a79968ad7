-- Renews the leases of messages that a worker holds; without any, returns what others hold no more.
--
-- KEYS: kombu's index and its hash of unacknowledged messages.
-- ARGV: the visibility timeout; the lease; seconds for which the caller has what is returned to itself; how many messages it takes at
-- most; the tags of the messages that it holds.
-- Returns the tags that are no more: others have these messages. Or the tag and the record of each message whose lease has ended.
--
-- An entry of the index says when a message was taken; kombu's workers give it back once the visibility timeout has passed since.
-- With a lease it is dated back, so that this is when the lease ends.
local index, visibility = KEYS[1], tonumber(ARGV[1])
local time = redis.call('TIME')
local now = time[1] + time[2] / 1000000
-- When its memory is full, Redis lets a script go on that began by taking away.
redis.call('ZREM', index, '')
if #ARGV > 4 then
  local lost = {}
  for i = 5, #ARGV do
    if redis.call('ZADD', index, 'XX', 'CH', now - visibility + ARGV[2], ARGV[i]) == 0 then lost[#lost + 1] = ARGV[i] end
  end
  return lost
end
local ended = {}
for _, tag in ipairs(redis.call('ZRANGE', index, '-inf', now - visibility, 'BYSCORE', 'LIMIT', 0, ARGV[4])) do
  local record = redis.call('HGET', KEYS[2], tag)
  if record then
    redis.call('ZADD', index, 'XX', now - visibility + ARGV[3], tag)
    ended[#ended + 1] = tag
    ended[#ended + 1] = record
  else
    redis.call('ZREM', index, tag)
  end
end
return ended
