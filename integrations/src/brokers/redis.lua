-- The calls of a bridge to Redis. Each is atomic, and changes the streams only while the bridge has the lease.

local messages, replies, lease = KEYS[1], KEYS[2], KEYS[3]
local call, owner = ARGV[1], ARGV[2]
local GROUP, LEASE_MS, RENEW_AFTER_MS, ALL = 'orc', 5000, 1000, 1000000

local function field(fields, name)
  for i = 1, #fields, 2 do
    if fields[i] == name then return fields[i + 1] end
  end
  return false
end

local function last_delivered()
  for _, group in ipairs(redis.call('XINFO', 'GROUPS', messages)) do
    if field(group, 'name') == GROUP then return field(group, 'last-delivered-id') end
  end
  return false
end

local function pending()
  local ids = {}
  for i, entry in ipairs(redis.call('XPENDING', messages, GROUP, '-', '+', ALL)) do ids[i] = entry[1] end
  return ids
end

local function remove(id)
  redis.call('XACK', messages, GROUP, id)
  redis.call('XDEL', messages, id)
end

-- Empties the streams, but keeps and returns the first entry if it is an unread durable message.
local function open()
  if (redis.call('GET', lease) or owner) ~= owner then return redis.error_reply('LOCKED by another bridge') end
  local created = redis.pcall('XGROUP', 'CREATE', messages, GROUP, '0', 'MKSTREAM')
  if created.err and not string.find(created.err, 'BUSYGROUP') then return created end
  redis.call('SET', lease, owner, 'PX', LEASE_MS)
  redis.call('DEL', replies)
  local unread = redis.call('XRANGE', messages, '(' .. last_delivered(), '+', 'COUNT', 1)[1]
  local kept = false
  for i, entry in ipairs(redis.call('XRANGE', messages, '-', '+')) do
    if i == 1 and unread and unread[1] == entry[1] and field(entry[2], 'delivery') then
      kept = entry[1]
    else
      remove(entry[1])
    end
  end
  return kept
end

-- Removes entries, describes the streams, then adds entries. The order lets the bridge notice lost entries.
local function exchange()
  if redis.call('GET', lease) ~= owner then return redis.error_reply('EXPIRED the lease of the bridge is gone') end
  if redis.call('PTTL', lease) < LEASE_MS - RENEW_AFTER_MS then redis.call('PEXPIRE', lease, LEASE_MS) end
  for _, id in ipairs(cjson.decode(ARGV[3])) do remove(id) end
  local answers, added = {}, {}
  local state = { pending(), last_delivered(), redis.call('XLEN', messages), answers, added }
  for i, reply in ipairs(redis.call('XRANGE', replies, '-', '+')) do
    answers[i] = { field(reply[2], 'entry'), field(reply[2], 'payload'), field(reply[2], 'error') }
  end
  if #answers > 0 then redis.call('DEL', replies) end
  for i, fields in ipairs(cjson.decode(ARGV[4])) do added[i] = redis.call('XADD', messages, '*', unpack(fields)) end
  return state
end

local function close()
  if redis.call('GET', lease) == owner then redis.call('DEL', lease) end
end

return ({ open = open, exchange = exchange, close = close })[call]()
