-- Asks whether a circuit lets a task run. The trial keeps the circuit open for the others, so that another one follows if it never ends.
-- Only _deprecated_limits.py uses this script.
--
-- KEYS: failures in a row; until when the circuit is open.
-- ARGV: failures that open it; seconds that it stays open.
-- Returns the seconds left, and whether this run is the trial.
if tonumber(redis.call('GET', KEYS[1]) or 0) < tonumber(ARGV[1]) then return {0, 0} end
local now = tonumber(redis.call('TIME')[1])
local till = redis.call('GET', KEYS[2])
if till then return {math.max(1, till - now), 0} end
redis.call('SET', KEYS[2], now + ARGV[2], 'EX', ARGV[2])
return {0, 1}
