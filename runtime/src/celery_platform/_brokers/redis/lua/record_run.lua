-- Records a run of a RedBeat entry as RedBeat does, unless the entry has changed since it was read.
--
-- KEYS: the entry; the index of due times.
-- ARGV: the definition and the metadata as they were read; the new metadata; the next due time.
-- Returns 1 if the run was recorded, and otherwise 0.
if redis.call('HGET', KEYS[1], 'definition') ~= ARGV[1] or (redis.call('HGET', KEYS[1], 'meta') or '') ~= ARGV[2] then return 0 end
-- When its memory is full, Redis lets a script write only if it began with a deletion.
redis.call('ZREM', KEYS[2], KEYS[1])
redis.call('ZADD', KEYS[2], ARGV[4], KEYS[1])
redis.call('HSET', KEYS[1], 'meta', ARGV[3])
return 1
