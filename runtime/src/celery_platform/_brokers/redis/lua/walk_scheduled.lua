-- Reads a page of a queue's scheduled tasks, the latest first.
--
-- KEYS: the times of the queue's scheduled tasks; these tasks.
-- ARGV: the maximum number of tasks; a text that the wanted messages contain; then, unless this is the first page, the tag and the time of
-- the task that precedes the page.
-- Returns the tag, the time and the message of each wanted task, and of the page's last task. The message is nil if it is missing or not
-- wanted.
local MAX_BYTES = 2 ^ 18
local remaining
if ARGV[3] then
  remaining = redis.call('ZRANK', KEYS[1], ARGV[3]) or redis.call('ZCOUNT', KEYS[1], '-inf', '(' .. ARGV[4])
else
  remaining = redis.call('ZCARD', KEYS[1])
end
if remaining == 0 then return {} end
local times = redis.call('ZRANGE', KEYS[1], math.max(0, remaining - ARGV[1]), remaining - 1, 'WITHSCORES')
local page, bytes = {}, 0
for position = #times - 1, 1, -2 do
  local message = redis.call('HGET', KEYS[2], times[position])
  local is_wanted = string.find(message or '', ARGV[2], 1, true) ~= nil
  bytes = bytes + (message and #message or 0)
  local is_last = bytes >= MAX_BYTES or position == 1
  if is_wanted or is_last then page[#page + 1] = { times[position], times[position + 1], is_wanted and message } end
  if is_last then break end
end
return page
