-- Describes the message that claim.lua would take from each of some queues. Nothing is changed, and a key of the wrong type is empty.
--
-- KEYS: for each queue, its keys as for claim.lua.
-- ARGV: the texts that mark a message which a worker has returned to the front of its list.
-- Returns for each queue with a message: its position, from 0; the priority, or -1 for a scheduled task that is due; the due time, or
-- '-inf' for a returned message, or else 'inf'; and the length of the list.
local KEYS_PER_QUEUE, LISTS = 13, 3
local time = redis.call('TIME')

local function head(times)
  local due = redis.pcall('ZRANGE', KEYS[times], 0, time[1] + time[2] / 1000000, 'BYSCORE', 'LIMIT', 0, 1, 'WITHSCORES')
  if due[2] then return -1, due[2], 1 end
  if redis.call('EXISTS', unpack(KEYS, times + LISTS, times + LISTS + 9)) == 0 then return end
  for priority = 0, 9 do
    local list = KEYS[times + LISTS + priority]
    local length = tonumber(redis.pcall('LLEN', list)) or 0
    if length > 0 then
      local message = redis.pcall('LRANGE', list, -1, -1)[1] or ''
      for _, mark in ipairs(ARGV) do
        if string.find(message, mark, 1, true) then return priority, '-inf', 1 end
      end
      return priority, 'inf', length
    end
  end
end

local heads = {}
for position = 0, #KEYS / KEYS_PER_QUEUE - 1 do
  local found = { position, head(position * KEYS_PER_QUEUE + 1) }
  if found[2] then heads[#heads + 1] = found end
end
return heads
