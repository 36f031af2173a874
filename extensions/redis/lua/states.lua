local function state_key(kind, key)
  return 'starlings:state:' .. #kind .. ':' .. kind .. ':' .. key
end

-- The last argument is the id of the data that the node has seen, if any. Each answer begins with the present one.
local expected_id = table.remove(ARGV)
if expected_id ~= '' and expected_id ~= data_id then
  return redis.error_reply('EMPTIED the server has lost the data that this node has used: restore it, or restart the node '
    .. 'to begin without it')
end

-- The first write gives the data its id. `WAITAOF` waits only for the writes of its own connection, so an answer that relies on
-- an earlier write needs a write too.
local function answer_to_write(answer, has_written)
  if not (data_id and has_written) then
    data_id = data_id or table.concat(redis.call('TIME'), '.')
    allow_writes_when_full()
    set_meta('data_id', data_id)
  end
  return { data_id, answer }
end

local operation, kind, key = ARGV[1], ARGV[2], ARGV[3]

-- Without these small records, a receiver could not drain a backlog that has filled the server: its node's registration, its type's
-- list of hosts, and the marker that precedes a commit which leaves no state.
local is_bookkeeping = kind == 'starlings/nodes' or kind == 'starlings.hosts' or kind == 'starlings.senders'
if is_bookkeeping and (operation == 'write' or operation == 'take over') then
  allow_writes_when_full()
end

if operation == 'write' then
  local owner, number, change = ARGV[4], ARGV[5], ARGV[6]
  local state = state_key(kind, key)
  local stored = redis.call('HMGET', state, 'owner', 'number', 'form')
  if stored[1] ~= owner then
    return answer_to_write(stored[1], false)
  elseif tonumber(number) <= tonumber(stored[2]) then
    return answer_to_write(owner, false)
  end

  local first_row = change == 'save' and 9 or 7
  local position = prepare_rows(first_row)
  if not position then
    return redis.error_reply(TAKEN)
  end

  if change == 'save' then
    redis.call('HSET', state, 'number', number, 'form', ARGV[7], 'value', ARGV[8])
    if not stored[3] then
      redis.call('ZADD', 'starlings:keys:' .. kind, 0, key)
    end
  elseif change == 'remove' or (change == 'remove if empty' and not stored[3]) then
    redis.call('DEL', state)
    redis.call('ZREM', 'starlings:keys:' .. kind, key)
  else
    allow_writes_when_full()
    redis.call('HSET', state, 'number', number)
  end
  apply_rows(first_row, position)
  return answer_to_write(owner, change == 'save')
elseif operation == 'load' or operation == 'take over' then
  local state, after, before = state_key(kind, key), ARGV[4], ARGV[5] or false
  local takes = after and redis.call('HGET', state, 'owner') == before
  if takes then
    if before or has_messages(kind, key) then
      allow_writes_when_full()
    end
    redis.call('HSET', state, 'owner', after, 'number', 0)
  end
  local stored = redis.call('HMGET', state, 'owner', 'form', 'value')
  return after and answer_to_write(stored, takes) or { data_id or '', stored }
elseif operation == 'owners' then
  local owners = {}
  for index = 2, #ARGV, 2 do
    owners[index / 2] = redis.call('HGET', state_key(ARGV[index], ARGV[index + 1]), 'owner')
  end
  return { data_id or '', owners }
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
  return { data_id or '', states }
elseif operation == 'kinds' then
  return { data_id or '', redis.call('SCAN', ARGV[2], 'MATCH', 'starlings:keys:*', 'COUNT', 10000) }
elseif operation == 'format' then
  return { data_id or '', durable_format() }
elseif operation == 'raise format' then
  -- The switch cannot be undone, so a user who may not list the kinds to convert must fail here.
  if ARGV[2] == 'rows' and durable_format() == 'embedded' and redis.pcall('SCAN', 0, 'COUNT', 1).err then
    return redis.error_reply('NOPERM the store was not switched: allow this user `SCAN`')
  end
  raise_durable_format(ARGV[2])
  return answer_to_write(false, false)
elseif operation == 'read rows' then
  return { data_id or '', read_rows(tonumber(ARGV[2]), 3) }
elseif operation == 'measure rows' then
  return { data_id or '', measure_rows(ARGV[2], ARGV[3]) }
elseif operation == 'change rows' then
  local position = prepare_rows(2)
  if not position then
    return redis.error_reply(TAKEN)
  end
  allow_writes_when_full()
  apply_rows(2, position)
  return answer_to_write(false, false)
end
