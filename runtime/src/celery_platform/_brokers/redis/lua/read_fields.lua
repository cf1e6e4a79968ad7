-- Reads fields of a hash until the reply is large. Redis holds a reply in memory, even if it is full.
--
-- KEYS: the hash.
-- ARGV: the fields.
-- Returns the values of the first fields, and at least one. A value is nil if its field is missing.
local MAX_BYTES = 2 ^ 18
local page, bytes = {}, 0
for position, field in ipairs(ARGV) do
  page[position] = redis.call('HGET', KEYS[1], field)
  bytes = bytes + (page[position] and #page[position] or 0)
  if bytes >= MAX_BYTES then break end
end
return page
