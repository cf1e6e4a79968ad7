-- Takes a slot of a concurrency limit, or schedules the caller's next attempt.
--
-- KEYS: the holders, scored by the end of their leases; the eviction time of each holder whose lease has expired; the pacing state.
-- ARGV: the holder; the number of slots; seconds of the lease; seconds ahead for which attempts are scheduled.
-- Returns the seconds until the next attempt (0: the slot is taken; -1: the schedule is full), followed by the evicted holders.
local holders, evictions, pacing = KEYS[1], KEYS[2], KEYS[3]
local slots, lease, horizon = tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4])
-- Seconds between the attempts of waiting tasks: the minimum for each slot, and the maximum.
local MIN_INTERVAL, MAX_INTERVAL = 0.05, 5
-- Seconds of scheduled attempts at which the maximum is halved. Otherwise short tasks would trickle in after one long task.
local HALVED_AT = 10
local time = redis.call('TIME')
local now = time[1] + time[2] / 1000000
-- When its memory is full, Redis only runs a script whose first write is a deletion.
redis.call('HDEL', evictions, '')

-- Leases also expire while Redis is unavailable, so a holder has one more lease period after its expiry is first noticed.
local reply = {0}
for _, holder in ipairs(redis.call('ZRANGE', holders, '-inf', now, 'BYSCORE')) do
  redis.call('HSETNX', evictions, holder, now + lease)
  if tonumber(redis.call('HGET', evictions, holder)) <= now then
    redis.call('ZREM', holders, holder)
    redis.call('HDEL', evictions, holder)
    reply[#reply + 1] = holder
  end
end

if redis.call('ZCARD', holders) < slots then
  redis.call('ZADD', holders, now + lease, ARGV[1])
  redis.call('HSET', pacing, 'taken', now)
  return reply
end

-- Waiting tasks return about twice as often as slots become free, and a few times a second at most while none does.
local function read(field, default)
  return tonumber(redis.call('HGET', pacing, field) or default)
end
local duration = math.max(read('duration', 0), now - read('taken', now))
local ahead = math.max(0, read('attempt', 0) - now)
local interval = math.min(MAX_INTERVAL / (1 + ahead / HALVED_AT), math.max(MIN_INTERVAL, duration / 2) / slots)
local attempt = now + ahead + interval
if attempt - now > horizon then
  reply[1] = -1
else
  redis.call('HSET', pacing, 'attempt', string.format('%.6f', attempt))
  reply[1] = math.max(1, math.ceil(attempt - now))
end
return reply
