-- Stores the number of a chord's header tasks, and keeps the structure of a nested header for as long as the chord waits.
--
-- KEYS: the header's size; the structure of the header.
-- ARGV: the size; seconds for which the chord waits, or 0 for ever; seconds for which results are kept, or 0 for ever.
local size, header = KEYS[1], KEYS[2]
local lifetime, results_lifetime = tonumber(ARGV[2]), tonumber(ARGV[3])
redis.call('SET', size, ARGV[1])
if lifetime == 0 then return end
redis.call('EXPIRE', size, lifetime)
if results_lifetime > 0 and results_lifetime < lifetime then redis.call('EXPIRE', header, lifetime) end
