-- Stores the receipt for a queue's pauses (_brokers/pauses/keeping.py), or renews it.
--
-- KEYS: the receipt, whose value is the Unix time up to which it covers pauses.
-- ARGV: that time; the seconds for which the receipt is kept.
local stored = redis.call('GET', KEYS[1])
local latest = ARGV[1]
if (tonumber(stored) or 0) > tonumber(latest) then latest = stored end
-- When its memory is full, Redis lets a script write only if it began with a deletion.
redis.call('DEL', KEYS[1])
redis.call('SET', KEYS[1], latest, 'EX', ARGV[2])
