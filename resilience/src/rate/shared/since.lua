-- Returns the second in which a store first connected. Buckets of release 0.1 are older.
local now = redis.call('TIME')[1]
local since = string.match(redis.call('MGET', KEYS[1])[1] or '', '^%d+$')
if not since then
    redis.call('SET', KEYS[1], now)
end
return tonumber(since or now)
