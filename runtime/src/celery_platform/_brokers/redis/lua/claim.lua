-- Takes the next message of some queues and records it as unacknowledged, at once. Scheduled tasks that are due come first, the earliest
-- first and whatever their priority, as in a Celery worker that holds them in memory.
--
-- KEYS: kombu's index and its hash of unacknowledged messages; then for each queue the times of its scheduled tasks, these tasks, its
-- wake-up, and its lists for the priorities 0 to 9.
-- ARGV: the number of queues; the tag of this claim; seconds between the server's time and what the index is to say; for each queue
-- what follows the message in its record, or nothing if its messages need no acknowledgement.
-- Returns a queue's first list and its message; or else the seconds until the next scheduled task is due, if there is one.
--
-- The record is one of kombu's, as its QoS.append writes it; but it names the queue that the message was in. A message is not parsed:
-- there is text that Python's json writes and reads, and Redis' refuses. A key that somebody has made something else than a list does
-- not keep the worker from the other queues.
-- What takes away comes first because Redis, when its memory is full, lets a script go on that began so.
local index, unacked, queues, tag = KEYS[1], KEYS[2], tonumber(ARGV[1]), ARGV[2]
local TIMES, TASKS, WAKE_UP, LISTS, KEYS_PER_QUEUE = 3, 4, 5, 6, 13
local time = redis.call('TIME')
local now = time[1] + time[2] / 1000000

local function key(queue, kind)
  return KEYS[(queue - 1) * KEYS_PER_QUEUE + kind]
end

-- Returns the time, the queue and the tag of the next scheduled task.
local function next_scheduled()
  local due, its_queue, its_tag
  for queue = 1, queues do
    local first = redis.pcall('ZRANGE', key(queue, TIMES), 0, 0, 'WITHSCORES')
    if first[2] and (not due or tonumber(first[2]) < due) then due, its_queue, its_tag = tonumber(first[2]), queue, first[1] end
  end
  return due, its_queue, its_tag
end

-- Returns an error if the message cannot be recorded.
local function record(queue, message)
  local where = ARGV[3 + queue]
  if where == '' then return end
  local replies = {redis.pcall('ZADD', index, now + ARGV[3], tag), redis.pcall('HSET', unacked, tag, '[' .. message .. where)}
  for _, reply in ipairs(replies) do
    if type(reply) == 'table' and reply.err then return reply end
  end
end

local due, due_queue, due_tag = next_scheduled()

local function claimed(queue, message)
  -- There may be more than this worker takes. It may also be busy when a scheduled task is due, before others look by themselves.
  if due and due < now + 5 then redis.pcall('ZADD', key(due_queue, WAKE_UP), 0, '') end
  local first = (queue - 1) * KEYS_PER_QUEUE + LISTS
  if redis.pcall('EXISTS', unpack(KEYS, first, first + 9)) ~= 0 then redis.pcall('ZADD', key(queue, WAKE_UP), 0, '') end
  return {KEYS[first], message}
end

-- More than one round only skips times that have no task.
for _ = 1, 100 do
  if not due or due > now then break end
  local queue = due_queue
  local removed = redis.pcall('ZREM', key(queue, TIMES), due_tag)
  if type(removed) == 'table' then return removed end
  local message = redis.pcall('HGET', key(queue, TASKS), due_tag)
  if type(message) == 'string' then
    local failure = record(queue, message)
    if failure then
      redis.call('ZADD', key(queue, TIMES), due, due_tag)
      return failure
    end
    redis.call('HDEL', key(queue, TASKS), due_tag)
  end
  due, due_queue, due_tag = next_scheduled()
  if type(message) == 'string' then return claimed(queue, message) end
end

-- With kombu's default steps, only the lists 0, 3, 6 and 9 are in use. One command shows that the others are empty.
local stride = 3
for queue = 1, queues do
  local at = (queue - 1) * KEYS_PER_QUEUE + LISTS
  if redis.pcall('EXISTS', KEYS[at + 1], KEYS[at + 2], KEYS[at + 4], KEYS[at + 5], KEYS[at + 7], KEYS[at + 8]) ~= 0 then
    stride = 1
    break
  end
end

local wrong
for priority = 0, 9, stride do
  for queue = 1, queues do
    local list = key(queue, LISTS + priority)
    local message = redis.pcall('RPOP', list)
    if type(message) == 'table' then
      if string.sub(message.err, 1, 9) ~= 'WRONGTYPE' then return message end
      wrong = message
    elseif message then
      local failure = record(queue, message)
      if not failure then return claimed(queue, message) end
      redis.call('RPUSH', list, message)
      return failure
    end
  end
end
return wrong or due and tostring(due - now)
