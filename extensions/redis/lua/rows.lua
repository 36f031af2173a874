-- The rows of durable actors, for `states.lua`. `first` is the index in ARGV from which all arguments are changes (an action,
-- a key and a value) or ranges (two keys).

local ROWS, ROW_KEYS = 'starlings:rows', 'starlings:row_keys'
local TAKEN = 'TAKEN the row has been taken'

local function durable_format()
  if format == '2' then
    return 'rows'
  elseif is_new or redis.call('HEXISTS', META, 'undecided') == 1 then
    return 'undecided'
  end
  return 'embedded'
end

-- Every script of 0.1.4 refuses format 2.
local function raise_durable_format(wanted)
  allow_writes_when_full()
  set_meta('format', wanted == 'rows' and 2 or format or 1)
  redis.call('HDEL', META, 'undecided')
end

-- Redis rolls nothing back, so this must precede all writes. Returns the position, or nil if a row to take is missing.
local function prepare_rows(first)
  local appends, growth, uses_stored_row = false, 0, false
  for index = first, #ARGV, 3 do
    local action = ARGV[index]
    local exists = action ~= 'append' and redis.call('HEXISTS', ROWS, ARGV[index + 1]) == 1
    if action == 'take' and not exists then
      return nil
    elseif action == 'append' or (action == 'put' and not exists) then
      appends, growth = appends or action == 'append', growth + 1
    elseif exists and action ~= 'put' then
      uses_stored_row = true
      growth = action == 'update' and growth or growth - 1
    end
  end

  -- A server that is out of memory must still let an actor consume a message or store its failure, or the backlog would stay for
  -- good. It must also exchange one row for another, or request IDs would never expire.
  if uses_stored_row and growth <= 0 then
    allow_writes_when_full()
  end
  -- Otherwise this is the script's first write, so such a server refuses further rows.
  if appends or growth > 0 then
    return redis.call('HINCRBY', META, 'position', 1)
  end
  return 0
end

local function apply_rows(first, position)
  for index = first, #ARGV, 3 do
    local action, key, value = ARGV[index], ARGV[index + 1], ARGV[index + 2]
    if action == 'append' then
      key = key .. struct.pack('>I4I4I4', math.floor(position / 2 ^ 32), position % 2 ^ 32, (index - first) / 3)
    end
    if action == 'take' or action == 'delete' then
      redis.call('HDEL', ROWS, key)
      redis.call('ZREM', ROW_KEYS, key)
    elseif action ~= 'update' or redis.call('HEXISTS', ROWS, key) == 1 then
      redis.call('HSET', ROWS, key, value)
      redis.call('ZADD', ROW_KEYS, '0', key)
    end
  end
end

local function row_keys(from, to, count)
  return redis.call('ZRANGEBYLEX', ROW_KEYS, '[' .. from, '(' .. to, 'LIMIT', 0, count)
end

-- Whether a message waits for an actor. `extensions/tables/src/durable/stored.rs` defines the keys of table 1.
local function has_messages(kind, key)
  local prefix = '\1' .. kind:gsub('%z', '\0\255') .. '\0\0' .. key:gsub('%z', '\0\255') .. '\0'
  return #row_keys(prefix .. '\0', prefix .. '\1', 1) > 0
end

-- Stops after `count` rows or about 4 MiB. Returns the rows, and whether more follow.
local function read_rows(count, first)
  local rows, bytes = {}, 0
  for index = first, #ARGV, 2 do
    for _, key in ipairs(row_keys(ARGV[index], ARGV[index + 1], count - #rows + 1)) do
      if #rows == count or bytes >= 4194304 then
        return { rows, 1 }
      end
      local value = redis.call('HGET', ROWS, key)
      rows[#rows + 1] = { key:sub(2), value }
      bytes = bytes + #key + #value
    end
  end
  return { rows, 0 }
end

-- Measures only the first rows, since a script blocks the server. Returns their number, their bytes, and the next key, if any.
local function measure_rows(from, to)
  local LEN_MAX = 2048
  local keys, bytes = row_keys(from, to, LEN_MAX + 1), 0
  local next_key = #keys > LEN_MAX and table.remove(keys)
  for _, key in ipairs(keys) do
    bytes = bytes + #key - 1 + redis.call('HSTRLEN', ROWS, key)
  end
  return { #keys, bytes, next_key }
end

