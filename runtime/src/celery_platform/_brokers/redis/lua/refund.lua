-- Returns the capacity that admit.lua has just taken for a task that did not start.
--
-- KEYS: as for admit.lua.
-- ARGV: seconds between tokens, or 0 to return none; the holder of the slot, or ''; '1' to return the trial.
-- When its memory is full, Redis lets a script write only if it began with a deletion.
redis.call('DEL', ARGV[3] == '1' and KEYS[9] or KEYS[1])
if ARGV[2] ~= '' then redis.call('ZREM', KEYS[4], ARGV[2]) end
local due = tonumber(ARGV[1]) > 0 and redis.call('GET', KEYS[2])
if due then redis.call('SET', KEYS[2], string.format('%.6f', due - ARGV[1]), 'KEEPTTL') end
