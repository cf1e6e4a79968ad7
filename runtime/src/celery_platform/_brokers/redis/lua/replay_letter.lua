-- Replaces a dead letter by a message in its queue, unless another client has replayed or removed it.
--
-- KEYS: the hash of dead letters; their index; the queue's list; its wake-up.
-- ARGV: the key of the dead letter; then the message, in pieces.
-- Returns whether it did.
-- An error if the queue is no list: later, the dead letter would be gone.
redis.call('LLEN', KEYS[3])
if not redis.call('HGET', KEYS[1], ARGV[1]) then return 0 end
redis.call('LPUSH', KEYS[3], table.concat(ARGV, '', 2))
redis.call('HDEL', KEYS[1], ARGV[1])
redis.call('ZREM', KEYS[2], ARGV[1])
redis.call('ZADD', KEYS[4], 0, '')
return 1
