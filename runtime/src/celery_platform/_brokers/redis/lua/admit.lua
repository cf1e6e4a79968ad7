-- Takes a token, a slot and a breaker's trial for one task: all that it needs, or none. Version 0.3.0 uses the same keys.
--
-- KEYS: a key that never exists; the time at which the next token is due; the claim on that token; the slots' holders, scored by the
-- end of their leases; the eviction time of each expired holder; the holders' task IDs; the claim on the next slot; the circuit's
-- consecutive failures; the time until which it is open.
-- ARGV[1], a JSON object. The fields of a limit that does not apply are absent.
--   interval, slack   seconds between tokens, and seconds by which a token may be taken early
--   slots, lease      the number of slots, and the seconds of their leases
--   failures, reset   the failures that open the circuit, and the seconds for which it stays open
--   queues, claimant  the queues whose held tasks the caller serves, and the queue for which it claims the next token or slot
-- ARGV[2]: the holder. Without it, nothing is taken.
-- Returns 'admitted', 'trial', or the limit that refuses ('breaker', 'rate', 'concurrency'); the seconds until the next token; and the
-- evicted holders.
local absent, due_key, token_claim, holders, evictions, ids, slot_claim, failures_key, open_key = unpack(KEYS)
local ask, holder = cjson.decode(ARGV[1]), ARGV[2]
-- A claim outlasts the interval between its worker's attempts. Version 0.3.0 takes tokens up to MAX_SLACK seconds early.
local CLAIM_MILLISECONDS, MAX_SLACK = 750, 1
local time = redis.call('TIME')
local now = time[1] + time[2] / 1000000
local reply, refusals, own_claims, has_written = { 'admitted', '0' }, {}, {}, false

local function write(...)
  -- When its memory is full, Redis lets a script write only if it began with a deletion.
  has_written = has_written or redis.call('DEL', absent)
  redis.call(...)
end

local function set_due(due)
  write('SET', due_key, string.format('%.6f', due), 'PX', math.ceil((due - now + MAX_SLACK) * 1000))
end

local function open_circuit()
  write('SET', open_key, time[1] + ask.reset, 'EX', ask.reset)
end

-- Returns the number of units to leave to another queue. Otherwise, the worker that frees a slot would always take it again.
local function claimed(key)
  local queue = redis.call('GET', key)
  for _, own in ipairs(ask.queues) do
    if own == queue then
      own_claims[#own_claims + 1] = key
      return 0
    end
  end
  return queue and 1 or 0
end

if ask.failures and tonumber(redis.call('GET', failures_key) or 0) >= ask.failures then
  local open_until = redis.call('GET', open_key)
  if open_until then
    -- A deploy has shortened `reset`.
    if open_until - now > ask.reset then open_circuit() end
    return { 'breaker', '0' }
  end
  reply[1] = 'trial'
end

local due
if ask.interval then
  due = math.max(now, tonumber(redis.call('GET', due_key) or 0))
  if due - now > ask.interval + MAX_SLACK then
    -- A deploy has raised the rate.
    due = now + ask.interval
    set_due(due)
  end
  local left = claimed(token_claim)
  local wait = due + left * ask.interval - ask.slack - now
  if wait > 0 then refusals[1], reply[2] = { 'rate', token_claim, left }, tostring(wait) end
end

if ask.slots then
  -- Leases also expire while Redis is unavailable, so a holder has one more lease period after its expiry is first noticed.
  for _, expired in ipairs(redis.call('ZRANGE', holders, '-inf', now, 'BYSCORE')) do
    write('HSETNX', evictions, expired, now + ask.lease)
    if tonumber(redis.call('HGET', evictions, expired)) <= now then
      write('ZREM', holders, expired)
      write('HDEL', evictions, expired)
      write('HDEL', ids, expired)
      reply[#reply + 1] = expired
    end
  end
  local left = claimed(slot_claim)
  if redis.call('ZCARD', holders) + left >= ask.slots then refusals[#refusals + 1] = { 'concurrency', slot_claim, left } end
end

if #refusals > 0 then
  local limit, claim, left = unpack(refusals[1])
  -- A task that also waits for another limit could not use its claim.
  if ask.claimant and #refusals == 1 and left == 0 then write('SET', claim, ask.claimant, 'PX', CLAIM_MILLISECONDS) end
  reply[1] = limit
elseif holder then
  if #own_claims > 0 then write('DEL', unpack(own_claims)) end
  if due then set_due(due + ask.interval) end
  if ask.slots then write('ZADD', holders, now + ask.lease, holder) end
  -- The circuit stays open for the other tasks, so another trial follows if this one never ends.
  if reply[1] == 'trial' then open_circuit() end
end
return reply
