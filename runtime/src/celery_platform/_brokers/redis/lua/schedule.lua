-- Keeps a task until its time has come.
--
-- ARGV: the key of the times of a queue's scheduled tasks; that of these tasks; the queue's wake-up; the seconds until
-- its time; the tag; the task. The keys are no KEYS: whoever names some there must be allowed to read them, which producers are not.
redis.call('HSET', ARGV[2], ARGV[5], ARGV[6])
local time = redis.call('TIME')
redis.call('ZADD', ARGV[1], time[1] + time[2] / 1000000 + ARGV[4], ARGV[5])
-- A worker that waits learns until when it may.
redis.call('ZADD', ARGV[3], 0, '')
return 1
