-- Replaces the definition of a RedBeat entry, unless the entry has been edited or deleted since it was read.
-- KEYS: the entry.
-- ARGV: the definition as it was read; the new definition.
if redis.call('HGET', KEYS[1], 'definition') ~= ARGV[1] then return 0 end
redis.call('HSET', KEYS[1], 'definition', ARGV[2])
return 1
