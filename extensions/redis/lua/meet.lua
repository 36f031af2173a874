local nodes, name, address = 'starlings:nodes:' .. ARGV[1], ARGV[2], ARGV[3]
local NODE_MILLIS = 30000
local now = millis()

if address then
  allow_writes_when_full()
  redis.call('HSET', nodes, name, cmsgpack.pack(address, now + NODE_MILLIS))
end
local others, all = {}, redis.call('HGETALL', nodes)
for index = 1, #all, 2 do
  local other_address, expires = cmsgpack.unpack(all[index + 1])
  if expires < now then
    redis.call('HDEL', nodes, all[index])
  elseif all[index] ~= name then
    others[#others + 1] = { all[index], other_address }
  end
end
return others
