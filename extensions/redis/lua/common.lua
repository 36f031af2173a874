-- Format 2 adds the rows of durable actors to format 1. All keys begin with "starlings:":
--
--   meta                    hash: format; for states data_id, emptied; for rows undecided, position;
--                           for locks run_id, epoch, version, no_grants_before, replicated
--   state:LENGTH:KIND:KEY   hash: owner, number, form, value; LENGTH is that of KIND
--   keys:KIND               sorted set: the keys that have a value
--   rows                    hash: the key of each row after the number of its table (one byte), and its value
--   row_keys                sorted set: the same keys
--   sessions                sorted set: each session, with the millisecond at which it expires
--   claims:SESSION          hash: each claim's number, and its keys as MessagePack
--   locks                   hash: a key after its space (0 or 1), and its session, claim and holder as MessagePack
--   nodes:CLUSTER           hash: each node's name, and its address and expiry as MessagePack
--
-- Ids stay strings, because Lua's numbers have only 53 bits.

local META = 'starlings:meta'

local format, data_id, replicated = unpack(redis.call('HMGET', META, 'format', 'data_id', 'replicated'))
if format and format ~= '1' and format ~= '2' then
  return redis.error_reply('FORMAT the keys have format ' .. format .. ', which is too new for this build: upgrade this node')
end

local is_new = not (format or data_id or replicated)

-- Whichever write creates `meta` marks the store as one that may begin with rows.
local function set_meta(...)
  redis.call('HSET', META, ...)
  if is_new then
    redis.call('HSET', META, 'undecided', 1)
    is_new = false
  end
end

local function millis()
  local time = redis.call('TIME')
  return time[1] * 1000 + math.floor(time[2] / 1000)
end

-- A server that is out of memory refuses only the first write of a script, and never a deletion. After this one, a script may
-- make writes that need next to no memory.
local function allow_writes_when_full()
  redis.call('DEL', 'starlings:nothing')
end

