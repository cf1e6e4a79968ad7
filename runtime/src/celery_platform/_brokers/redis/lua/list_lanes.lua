-- Lists the lanes of held tasks (held.py). A key of the wrong type has none.
--
-- KEYS: the times of the scheduled tasks of some queues.
-- Returns for each lane the position of its key, from 0; its score; and its first tag.
local MAX_LANES = 5000
local lanes = {}
for position, key in ipairs(KEYS) do
  local from = '-inf'
  for _ = 1, MAX_LANES do
    local first = redis.pcall('ZRANGE', key, from, '(0', 'BYSCORE', 'LIMIT', 0, 1, 'WITHSCORES')
    if not first[1] then break end
    lanes[#lanes + 1], from = { position - 1, first[2], first[1] }, '(' .. first[2]
  end
end
return lanes
