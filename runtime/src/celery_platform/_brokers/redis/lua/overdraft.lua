-- Runs commands that Redis has refused because it is full. overdraft.py prepends `scripts`, the scripts that they call, by SHA-1.
--
-- ARGV: a key that never exists; the client's protocol version; the share of the headroom that may be in use, or 'inf' for no limit;
-- then for each command the number of its words, and these words.
-- Returns the reply or the error of each command. Returns nil, and changes nothing, if the share is used up or cannot be measured.
local HEADROOM, MIN_HEADROOM = 0.25, 16 * 2 ^ 20
-- The disk guard sets this limit. It bounds the growth itself, by stopping all writes before the disk is full.
local DISK_GUARD = 1

if ARGV[3] ~= 'inf' then
  local memory = redis.call('INFO', 'memory')
  local function read(field)
    return tonumber(string.match(memory, '\n' .. field .. ':(%d+)') or 0)
  end
  local limit, used = read('maxmemory'), read('used_memory') - read('mem_not_counted_for_evict')
  if limit ~= DISK_GUARD and (limit == 0 or used > limit + ARGV[3] * math.max(MIN_HEADROOM, HEADROOM * limit)) then return nil end
end

-- Redis checks its memory only until a script's first write, and never refuses a deletion. Redis 6.2 lacks the flag allow-oom.
redis.call('DEL', ARGV[1])

local function run(first, last)
  if ARGV[first] ~= 'EVALSHA' then
    redis.setresp(tonumber(ARGV[2]))
    return redis.pcall(unpack(ARGV, first, last))
  end
  local last_key = first + 2 + ARGV[first + 2]
  return scripts[ARGV[first + 1]]({ unpack(ARGV, first + 3, last_key) }, { unpack(ARGV, last_key + 1, last) })
end

local replies, position = {}, 4
while position <= #ARGV do
  local last = position + ARGV[position]
  -- As in a transaction, an error does not stop the later commands.
  local succeeded, reply = pcall(run, position + 1, last)
  redis.setresp(2)
  if not succeeded and type(reply) ~= 'table' then reply = { err = tostring(reply) } end
  replies[#replies + 1] = reply or false
  position = last + 1
end
return replies
