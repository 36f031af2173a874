local function state_key(kind, key)
  return 'starlings:state:' .. #kind .. ':' .. kind .. ':' .. key
end

local operation, kind, key = ARGV[1], ARGV[2], ARGV[3]

if operation == 'write' then
  local owner, number, change = ARGV[4], ARGV[5], ARGV[6]
  local state = state_key(kind, key)
  local stored = redis.call('HMGET', state, 'owner', 'number', 'form')
  if stored[1] ~= owner then
    return stored[1]
  elseif tonumber(number) <= tonumber(stored[2]) then
    return owner
  elseif change == 'save' then
    redis.call('HSET', state, 'number', number, 'form', ARGV[7], 'value', ARGV[8])
    if not stored[3] then
      redis.call('ZADD', 'starlings:keys:' .. kind, 0, key)
    end
  elseif change == 'keep' then
    allow_writes_when_full()
    redis.call('HSET', state, 'number', number)
  elseif change == 'remove' or not stored[3] then
    redis.call('DEL', state)
    redis.call('ZREM', 'starlings:keys:' .. kind, key)
  end
  return owner
elseif operation == 'load' or operation == 'take over' then
  local state, after, before = state_key(kind, key), ARGV[4], ARGV[5] or false
  if after and redis.call('HGET', state, 'owner') == before then
    if before then
      allow_writes_when_full()
    end
    redis.call('HSET', state, 'owner', after, 'number', 0)
  end
  return redis.call('HMGET', state, 'owner', 'form', 'value')
elseif operation == 'owners' then
  local owners = {}
  for index = 2, #ARGV, 2 do
    owners[index / 2] = redis.call('HGET', state_key(ARGV[index], ARGV[index + 1]), 'owner')
  end
  return owners
elseif operation == 'list' then
  local states, bytes = {}, 0
  for _, listed in ipairs(redis.call('ZRANGEBYLEX', 'starlings:keys:' .. kind, ARGV[3], ARGV[4], 'LIMIT', 0, ARGV[5])) do
    local stored = redis.call('HMGET', state_key(kind, listed), 'form', 'value')
    if stored[2] then
      states[#states + 1] = { listed, stored[1], stored[2] }
      bytes = bytes + #stored[2]
    end
    if bytes > 4194304 then
      break
    end
  end
  return states
end
