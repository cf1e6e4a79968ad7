-- Reads a page of a sorted set, the highest score first. A member can occur in two pages if the set changes.
--
-- KEYS: the sorted set.
-- ARGV: the size of the page; a text that the wanted members contain; then, unless this is the first page, the member and the score that
-- precede the page.
-- Returns the last member of the page with its score, and then each wanted member with its score. Nothing after the last page.
local remaining
if ARGV[3] then
  remaining = redis.call('ZRANK', KEYS[1], ARGV[3]) or redis.call('ZCOUNT', KEYS[1], '-inf', ARGV[4])
else
  remaining = redis.call('ZCARD', KEYS[1])
end
if remaining == 0 then return {} end
local scored = redis.call('ZRANGE', KEYS[1], math.max(0, remaining - ARGV[1]), remaining - 1, 'WITHSCORES')
local page = { { scored[1], scored[2] } }
for position = #scored - 1, 1, -2 do
  if string.find(scored[position], ARGV[2], 1, true) then page[#page + 1] = { scored[position], scored[position + 1] } end
end
return page
