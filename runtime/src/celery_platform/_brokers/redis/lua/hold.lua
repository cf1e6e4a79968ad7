-- Moves an unacknowledged message into a lane of held tasks (held.py), unless it has been redelivered.
--
-- KEYS: kombu's index and its hash of unacknowledged messages; the times of the queue's scheduled tasks; these tasks.
-- ARGV: the delivery tag, or '' if deliveries are not recorded; the lane's score; the tag in the lane; then the message, in pieces.
-- Redis does not roll back a script, so a key of the wrong type must fail before the first change.
redis.call('ZRANGE', KEYS[3], 0, 0)
redis.call('HGET', KEYS[4], '')
-- When its memory is full, Redis lets a script write only if it began with a deletion.
redis.call('ZREM', KEYS[1], ARGV[1])
if redis.call('HDEL', KEYS[2], ARGV[1]) == 1 or ARGV[1] == '' then
  redis.call('HSET', KEYS[4], ARGV[3], table.concat(ARGV, '', 4))
  redis.call('ZADD', KEYS[3], ARGV[2], ARGV[3])
end
