-- `Bucket::take`. Numbers are doubles, and all that are kept are integers below 2^53.
local TICKS_PER_MICRO = 200
local wanted = tonumber(ARGV[1])
local interval = tonumber(ARGV[2])
local tolerance = tonumber(ARGV[3])
local since_seconds = tonumber(ARGV[4])
local old_bucket = ARGV[5]

local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]

-- MGET takes a value of another type as missing. An error would be an outage for all keys.
local stored = redis.call('MGET', KEYS[1])[1] or old_bucket
if not stored and now < (since_seconds + 1) * 1000000 + tolerance / TICKS_PER_MICRO then
    -- A bucket of release 0.1 may still have a debt. The caller reads it, and repeats the request.
    return nil
end
local updated_at, old_debt, old_tolerance = string.match(stored or '', '^(%d+) (%d+) ?(%d*)$')
local debt = 0
if updated_at then
    local refilled = math.max(now - updated_at, 0) * TICKS_PER_MICRO
    local stored_tolerance = tonumber(old_tolerance) or 0
    if stored_tolerance == 0 then stored_tolerance = tolerance end
    debt = math.max(math.min(tonumber(old_debt), stored_tolerance) - refilled, 0)
    -- Only after a change of the quota, this can be a few ticks off.
    debt = math.min(math.ceil(debt * (tolerance / stored_tolerance)), tolerance)
end

-- Without its remainder, the division is exact.
local room = tolerance - debt
local cells = math.min((room - math.fmod(room, interval)) / interval, wanted)
debt = debt + cells * interval

-- The key outlives its debt by a second, because expiry uses a coarser reading of the clock.
-- `tostring` and `..` would round the numbers to 14 digits.
local lifetime_millis = string.format('%.0f', debt / TICKS_PER_MICRO / 1000 + 1000)
local bucket = string.format('%.0f %.0f %.0f', now, debt, tolerance)
redis.call('SET', KEYS[1], bucket, 'PX', lifetime_millis)
return {cells, debt}
