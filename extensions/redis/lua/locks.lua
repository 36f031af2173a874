local SESSIONS, LOCKS = 'starlings:sessions', 'starlings:locks'
local SESSION_MILLIS = 11000

local seen_data_id = table.remove(ARGV)
local promoted_from, replicating = table.remove(ARGV), table.remove(ARGV)
local operation, run_id, session = ARGV[1], ARGV[2], ARGV[3]
local now = millis()

-- Locks continue on a server that has lost its data, but their keys must not make it look like a store that was created.
if seen_data_id ~= '' and not data_id then
  allow_writes_when_full()
  set_meta('emptied', 1)
end

local function release(owner, claim)
  local claims = 'starlings:claims:' .. owner
  local keys = redis.call('HGET', claims, claim)
  if keys then
    for _, key in ipairs(cmsgpack.unpack(keys)) do
      redis.call('HDEL', LOCKS, key)
    end
    redis.call('HDEL', claims, claim)
  end
end

local function end_session(owner)
  for _, claim in ipairs(redis.call('HKEYS', 'starlings:claims:' .. owner)) do
    release(owner, claim)
  end
  redis.call('ZREM', SESSIONS, owner)
end

-- After a restart or a flush, grants may have been lost. Their holders give them up within 8 s.
local function current_boot()
  local meta = redis.call('HMGET', META, 'run_id', 'epoch', 'no_grants_before')
  if meta[1] == run_id then
    return meta[2], tonumber(meta[3])
  end
  local epoch = string.format('%.0f', math.max((tonumber(meta[2]) or 0) + 1, now * 1000))
  -- This write comes first, since a server that is out of memory refuses only the first write of a script.
  set_meta('format', format or 1, 'run_id', run_id, 'epoch', epoch, 'no_grants_before', now + SESSION_MILLIS)
  for _, owner in ipairs(redis.call('ZRANGE', SESSIONS, 0, -1)) do
    end_session(owner)
  end
  return epoch, now + SESSION_MILLIS
end

-- Returns the key, its session, its claim and its holder, unless the key is free or its session has expired.
local function holder_of(key)
  local held = redis.call('HGET', LOCKS, key)
  if not held then
    return nil
  end
  local owner, claim, holder = cmsgpack.unpack(held)
  if (tonumber(redis.call('ZSCORE', SESSIONS, owner)) or 0) < now then
    end_session(owner)
    return nil
  end
  return { key, owner, claim, holder }
end

-- A primary cannot tell whether a replica that has left was promoted. So it keeps a mark, which only its successor removes.
if operation == 'acquire' or operation == 'renew' then
  local refusal
  if replicating ~= '' then
    if replicated ~= replicating then
      allow_writes_when_full()
      set_meta('replicated', replicating)
    end
    refusal = 'has replicas, and a failover could grant a lock twice: use a server without replicas for locks'
  elseif replicated == promoted_from then
    redis.call('HDEL', META, 'replicated')
  elseif replicated then
    refusal = 'has had a replica, which may have been promoted and grant the same locks: use that server, or if there is '
      .. 'none, run `HDEL starlings:meta replicated`'
  end
  -- A renewal without claims keeps no lock.
  if refusal and #ARGV > 5 then
    return redis.error_reply('REPLICAS the server ' .. refusal)
  end
end

if operation == 'acquire' then
  local claim, holder = ARGV[4], ARGV[5]
  local epoch, no_grants_before = current_boot()
  if now < no_grants_before then
    return { 'paused', false, false }
  elseif (tonumber(redis.call('ZSCORE', SESSIONS, session)) or 0) < now then
    return { 'no session', false, false }
  end
  local keys = {}
  for index = 6, #ARGV do
    local held = holder_of(ARGV[index])
    if held then
      return { 'taken', false, held }
    end
    keys[index - 5] = ARGV[index]
  end
  redis.call('HSET', 'starlings:claims:' .. session, claim, cmsgpack.pack(keys))
  for _, key in ipairs(keys) do
    redis.call('HSET', LOCKS, key, cmsgpack.pack(session, claim, holder))
  end
  return { 'granted', { epoch, redis.call('HINCRBY', META, 'version', 1) }, false }
elseif operation == 'release' then
  release(session, ARGV[4])
elseif operation == 'renew' then
  local is_new, next_claim = ARGV[4] == '1', tonumber(ARGV[5])
  allow_writes_when_full()
  local id = run_id .. '/' .. current_boot()
  if not is_new and not redis.call('ZSCORE', SESSIONS, session) then
    return { 0, id, data_id or '' }
  end
  redis.call('ZADD', SESSIONS, now + SESSION_MILLIS, session)
  local wanted = {}
  for index = 6, #ARGV do
    wanted[ARGV[index]] = true
  end
  for _, claim in ipairs(redis.call('HKEYS', 'starlings:claims:' .. session)) do
    if not wanted[claim] and tonumber(claim) < next_claim then
      release(session, claim)
    end
  end
  for _, expired in ipairs(redis.call('ZRANGEBYSCORE', SESSIONS, '-inf', '(' .. now)) do
    end_session(expired)
  end
  return { 1, id, data_id or '' }
elseif operation == 'end' then
  end_session(session)
elseif operation == 'holder' then
  return holder_of(ARGV[3]) or false
elseif operation == 'list' then
  local all = {}
  for _, key in ipairs(redis.call('HRANDFIELD', LOCKS, ARGV[3]) or {}) do
    all[#all + 1] = holder_of(key)
  end
  return all
end
