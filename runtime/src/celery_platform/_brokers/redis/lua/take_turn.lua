-- Takes a run from a rate limit (the generic cell rate algorithm), or a turn at the end of the line of those that wait.
-- Only _deprecated_limits.py uses this script.
--
-- KEYS: when the next run is due; the last turn given out.
-- ARGV: seconds between runs; seconds by which runs may be ahead of that; seconds ahead for which turns are given out; whether this task
-- has had its turn (1).
-- Returns nothing for "run", else the time and the turn, or the time alone if the line is full. Times are text: Lua cuts numbers.
local time = redis.call('TIME')
local now = time[1] + time[2] / 1000000
local interval, slack, horizon = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
local due = math.max(now, tonumber(redis.call('GET', KEYS[1]) or 0))
local last = tonumber(redis.call('GET', KEYS[2]) or 0)
local function keep(key, moment)
  redis.call('SET', key, string.format('%.6f', moment), 'PX', math.ceil((moment - now + slack) * 1000))
end
if due - now <= slack and (ARGV[4] == '1' or last <= now) then
  keep(KEYS[1], due + interval)
  return {}
end
local turn = math.max(due, last + interval)
if turn - now > horizon then return {tostring(now)} end
keep(KEYS[2], turn)
return {string.format('%.6f', now), string.format('%.6f', turn)}
