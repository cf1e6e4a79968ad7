-- Puts an unacknowledged message back into its queues, unless somebody else did so or acknowledged it.
--
-- KEYS: kombu's index and its hash of unacknowledged messages; then a list and a wake-up for each queue.
-- ARGV: the tag of the message; whether it is to come after the others (1) or before them (0); then the message, in pieces.
-- Returns whether it did. While somebody has made a queue something else than a list, the message stays unacknowledged: Redis does not
-- take back what a script did before an error.
for i = 3, #KEYS, 2 do
  if type(redis.pcall('LLEN', KEYS[i])) == 'table' then return 0 end
end
if redis.call('HDEL', KEYS[2], ARGV[1]) == 0 then return 0 end
redis.call('ZREM', KEYS[1], ARGV[1])
for i = 3, #KEYS, 2 do
  redis.call(ARGV[2] == '1' and 'LPUSH' or 'RPUSH', KEYS[i], table.concat(ARGV, '', 3))
  redis.call('ZADD', KEYS[i + 1], 0, '')
end
return 1
