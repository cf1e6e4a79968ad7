-- Stores a dead letter.
--
-- KEYS: the hash of dead letters; their index.
-- ARGV: the key of the dead letter; when it failed; then its document, in pieces.
-- An error if the index is no sorted set: later, the dead letter would be stored but not listed.
redis.call('ZCARD', KEYS[2])
redis.call('HSET', KEYS[1], ARGV[1], table.concat(ARGV, '', 3))
redis.call('ZADD', KEYS[2], ARGV[2], ARGV[1])
return 1
