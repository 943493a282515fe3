-- SPDX-License-Identifier: Apache-2.0
-- A naive model of the commands, which shares no code with the store. It runs as a script, so each
-- check is atomic: read the keys, execute the command, read them again, and compare reply and keys
-- with the model's. ARGV has for each command: "r" or "w", two counts, its keys, and its arguments.
-- A command without a model must at least change nothing if it is a read or fails.
local call, floor, max, min = redis.call, math.floor, math.max, math.min
local FAIL, SKIP, OK, SIZE_MAX = {}, {}, {ok = 'OK'}, 450
-- PRIOR has what a model must read beyond the keys, before its command runs. That becomes `prior`.
local M, PRIOR, db, now, real, prior = {}, {}

local function need(condition) if not condition then error(FAIL) end return condition end
local function int(s)
  if s == '-0' or s and #s > 14 and s:match('^-?%d+$') then error(SKIP) end
  return tonumber(need(s and (s == '0' or s:match('^-?[1-9]%d*$')) and s))
end
local function natural(s) need(int(s) >= 0) return int(s) end
local function text(n) return ('%d'):format(n) end
local function slice(t, i, j, step)
  local r = {} for k = i, j or #t, step or 1 do r[#r + 1] = t[k] end return r
end
local function reversed(t) return slice(t, #t, 1, -1) end
local function names(t) local r = {} for k in pairs(t) do r[#r + 1] = k end return r end
local function map(t, f) local r = {} for i, v in ipairs(t) do r[i] = f(v) end return r end
local function filter(t, f)
  local r = {} for _, v in ipairs(t) do if f(v) then r[#r + 1] = v end end return r
end
local function flat(t, f)
  local r = {} for _, k in ipairs(t) do r[#r + 1] = k r[#r + 1] = f and f(k) or nil end return r
end
local function bool(b) return b and 1 or 0 end
local function unordered(t, step) t.step = step or 1 return t end
local function copy(v)
  if type(v) ~= 'table' then return v end
  local r = {} for k, x in pairs(v) do r[k] = copy(x) end return r
end
local function options(a, from, arities)
  local o = {}
  while arities[a[from]] do
    o[a[from]] = slice(a, from + 1, from + arities[a[from]])
    from = from + 1 + arities[a[from]]
  end
  return o, from
end
-- Redis' ranks, as Lua's indexes.
local function ranks(i, j, n)
  return max(i < 0 and i + n or i, 0) + 1, min(j < 0 and j + n or j, n - 1) + 1
end
local function same(a, b)
  if type(a) == 'number' and type(b) == 'string' then return a == tonumber(b) end
  if type(a) ~= 'table' or type(b) ~= 'table' then return a == b end
  if a.step then
    local counts = {}
    for sign, t in pairs({[1] = a, [-1] = b}) do
      for i = 1, #t, a.step do
        local row = table.concat(t, '\0', i, i + a.step - 1)
        counts[row] = (counts[row] or 0) + sign
      end
    end
    for _, count in pairs(counts) do if count ~= 0 then return false end end
    return true
  end
  for k, v in pairs(a) do if not same(v, b[k]) then return false end end
  return #names(a) == #names(b)
end

-- A key is {t = type, v = value, x = expiry, fx = expiries of fields}. One that is not large counts.
local function read(key)
  local t, v, fx = call('type', key).ok, {}, {}
  if t == 'none' then return nil end
  local size = call(({string = 'strlen', list = 'llen', set = 'scard', hash = 'hlen',
                      zset = 'zcard', stream = 'xlen'})[t], key)
  if size > (t == 'string' and 4000 or SIZE_MAX) or (size == 0 and t == 'hash') then error(SKIP) end
  if t == 'string' then v = call('get', key)
  elseif t == 'list' then v = call('lrange', key, 0, -1)
  elseif t == 'stream' then v = call('xrange', key, '-', '+')
  elseif t == 'set' then for _, m in ipairs(call('smembers', key)) do v[m] = 1 end
  else
    local r = t == 'hash' and call('hgetall', key) or call('zrange', key, 0, -1, 'withscores')
    for i = 1, #r, 2 do v[r[i]] = t == 'zset' and tonumber(r[i + 1]) or r[i + 1] end
  end
  if t == 'hash' then
    local fields = names(v)
    for i, x in ipairs(call('hpexpiretime', key, 'fields', #fields, unpack(fields))) do
      fx[fields[i]] = x > 0 and x or nil
    end
  end
  assert(size == (t == 'string' and #v or #names(v)), 'the size of ' .. key .. ' is wrong')
  local x = call('pexpiretime', key)
  if x > 2 ^ 50 then error(SKIP) end
  return {t = t, v = v, x = x > 0 and x or nil, fx = fx}
end
-- An absent collection is created empty, and removed at the end if it stays so.
local function open(key, t)
  db[key] = db[key] or {t = t, v = {}, fx = {}}
  need(db[key].t == t)
  return db[key].v
end
local function get(key) return db[key] and need(db[key].t == 'string') and db[key].v or false end
local function put(key, t, v, x) db[key] = {t = t, v = v, x = x, fx = {}} end
local function edit(key, v) put(key, 'string', v, db[key] and db[key].x) return #v end

-- Keys and strings
local EXPIRY = {EX = 1, PX = 1, EXAT = 1, PXAT = 1}
local function expiry(o)
  local n = o.EX or o.PX or o.EXAT or o.PXAT
  return n and int(n[1]) * ((o.EX or o.EXAT) and 1000 or 1) + ((o.EX or o.PX) and now or 0),
         n and int(n[1])
end
local function with(t, more) for k, v in pairs(t) do more[k] = v end return more end
local function may_expire(how, old, x)
  return not (how == 'NX' and old or how == 'XX' and not old or
              how == 'GT' and (not old or x <= old) or how == 'LT' and old and x >= old)
end
function M.get(a) return get(a[1]) end
local COMPARISON, EMPTY_DIGEST = {IFEQ = 1, IFNE = 1, IFDEQ = 1, IFDNE = 1}, '2d06800538d394c2'
-- The generator knows no other digest than that of the empty string.
local function compares(o, key)
  local value, digest = o.IFEQ or o.IFNE, o.IFDEQ or o.IFDNE
  if not value and not digest then return true end
  local is_equal = get(key) == (value and value[1] or digest[1]:lower() == EMPTY_DIGEST and '' or {})
  return is_equal == ((o.IFEQ or o.IFDEQ) ~= nil)
end
function M.digest(a) return get(a[1]) and (get(a[1]) == '' and EMPTY_DIGEST or real) end
function M.delex(a) return compares(options(a, 2, COMPARISON), a[1]) and M.del({a[1]}) or 0 end
function M.delifeq(a) return M.delex({a[1], 'IFEQ', a[2]}) end
function M.set(a)
  local o = options(a, 3, with(EXPIRY, with(COMPARISON, {NX = 0, XX = 0, GET = 0, KEEPTTL = 0})))
  local x, n = expiry(o)
  need(n ~= 0)
  local key, old = db[a[1]], o.GET and get(a[1])
  local sets = not (o.NX and key or o.XX and not key) and compares(o, a[1])
  if sets then put(a[1], 'string', a[2], o.KEEPTTL and key and key.x or x) end
  if o.GET then return old end
  return sets and OK
end
function M.setex(a) return M.set({a[1], a[3], 'EX', a[2]}) end
function M.psetex(a) return M.set({a[1], a[3], 'PX', a[2]}) end
function M.setnx(a) return bool(M.set({a[1], a[2], 'NX'})) end
function M.getset(a) return M.set({a[1], a[2], 'GET'}) end
function M.getdel(a) local v = get(a[1]) db[a[1]] = nil return v end
function M.getex(a)
  local v, x, n = get(a[1]), expiry(options(a, 2, EXPIRY))
  if n == 0 then error(SKIP) end
  if v and a[2] then db[a[1]].x = x end
  return v
end
function M.mget(a) return map(a, function(k) return db[k] ~= nil and db[k].t == 'string' and db[k].v end) end
function M.mset(a) for i = 1, #a, 2 do put(a[i], 'string', a[i + 1]) end return OK end
function M.msetnx(a) return bool(M.exists(slice(a, 1, #a, 2)) == 0 and M.mset(a)) end
function M.msetex(a)
  local o, from = options(a, 2 * a[1] + 2, {NX = 0, XX = 0})
  local found = M.exists(slice(a, 2, 2 * a[1], 2))
  need(a[from + 1] ~= '0')
  if o.NX and found > 0 or o.XX and found < int(a[1]) then return 0 end
  for i = 2, 2 * a[1], 2 do M.set({a[i], a[i + 1], unpack(a, from)}) end
  return 1
end
function M.append(a) return edit(a[1], (get(a[1]) or '') .. a[2]) end
function M.strlen(a) return #(get(a[1]) or '') end
local function bytes(i, j, n)
  if i < 0 and j < 0 and i > j then return 1, 0 end
  return ranks(i, j < 0 and max(j + n, 0) or j, n)
end
function M.getrange(a) local v = get(a[1]) or '' return v:sub(bytes(int(a[2]), int(a[3]), #v)) end
M.substr = M.getrange
function M.setrange(a)
  local v, at = get(a[1]) or '', natural(a[2])
  if a[3] == '' then return #v end
  return edit(a[1], (v .. ('\0'):rep(at - #v)):sub(1, at) .. a[3] .. v:sub(at + #a[3] + 1))
end
local function add(key, n) n = n + int(get(key) or '0') edit(key, text(n)) return n end
function M.incr(a) return add(a[1], 1) end
function M.decr(a) return add(a[1], -1) end
function M.incrby(a) return add(a[1], int(a[2])) end
function M.decrby(a) return add(a[1], -int(a[2])) end
local function add_float(old, step)
  if #old > 14 or #step > 14 or (old .. step):find('[^%dmv.-]') then error(SKIP) end
  local sum = need(tonumber(old)) + tonumber(step)
  if type(real) == 'string' and math.abs(real - sum) < 1e-9 * (1 + math.abs(sum)) then return real end
  return tostring(sum)
end
function M.incrbyfloat(a) local v = add_float(get(a[1]) or '0', a[2]) edit(a[1], v) return v end
function M.increx(a)
  local o = options(a, 2, with(EXPIRY, {BYINT = 1, BYFLOAT = 1, LBOUND = 1, UBOUND = 1, SATURATE = 0,
                                        PERSIST = 0, ENX = 0}))
  local function number(s)
    if not o.BYFLOAT then return int(s) end
    if #s > 9 or s:find('[^%d.-]') then error(SKIP) end
    return need(tonumber(s)) * 1e8 -- so that the sums are of integers
  end
  local function round(n) return floor(n + 0.5) end
  local function reply(n) return o.BYFLOAT and n / 1e8 or n end
  local step, x, n = round(number((o.BYINT or o.BYFLOAT or {'1'})[1])), expiry(o)
  local low = o.LBOUND and round(number(o.LBOUND[1])) or -math.huge
  local high = o.UBOUND and round(number(o.UBOUND[1])) or math.huge
  need(low <= high and n ~= 0 and (x or not o.ENX))
  local old, old_x = round(number(get(a[1]) or '0')), db[a[1]] and db[a[1]].x
  local new = max(low, min(high, old + step))
  if math.abs(old) > 2 ^ 50 then error(SKIP) end
  if new ~= old + step and not o.SATURATE then return {reply(old), 0} end
  put(a[1], 'string', o.BYFLOAT and real[1] or text(new),
      not o.PERSIST and (o.ENX and old_x or x or old_x) or nil)
  return {reply(new), reply(new - old)}
end

local function bit_at(v, at) return floor((v:byte(floor(at / 8) + 1) or 0) / 2 ^ (7 - at % 8)) % 2 end
local function bits(v, a, from)
  local unit = a[from + 2] == 'BIT' and 1 or 8
  local i, j = int(a[from] or '0'), int(a[from + 1] or '-1')
  if i < 0 and j < 0 and i > j or #v > 400 then error(SKIP) end
  i, j = bytes(i, j, #v * 8 / unit)
  return (i - 1) * unit, j * unit - 1
end
function M.getbit(a) return bit_at(get(a[1]) or '', int(a[2])) end
function M.setbit(a)
  local at, old = floor(a[2] / 8), M.getbit(a)
  local byte = ((get(a[1]) or ''):byte(at + 1) or 0) + (a[3] - old) * 2 ^ (7 - a[2] % 8)
  M.setrange({a[1], text(at), string.char(byte)})
  return old
end
function M.bitcount(a)
  local v, n = get(a[1]) or '', 0
  local i, j = bits(v, a, 2)
  for at = i, j do n = n + bit_at(v, at) end
  return n
end
function M.bitpos(a)
  local v = get(a[1])
  local i, j = bits(v or '', a, 3)
  if not v then return -int(a[2]) end
  for at = i, j do if bit_at(v, at) == int(a[2]) then return at end end
  return a[2] == '0' and not a[4] and i <= j and j + 1 or -1
end
local BITOPS = {DIFF = function(x, ...) return bit.band(x, bit.bnot(bit.bor(...))) end,
                DIFF1 = function(x, ...) return bit.band(bit.bnot(x), bit.bor(...)) end,
                ANDOR = function(x, ...) return bit.band(x, bit.bor(...)) end}
function BITOPS.ONE(...)
  local r = 0
  for n = 0, 7 do r = r + 2 ^ n * bool(#filter({...}, function(x) return bit.band(x, 2 ^ n) > 0 end) == 1) end
  return r
end
function M.bitop(a)
  local vs, r = map(slice(a, 3), function(k) return get(k) or '' end), {}
  need(a[1] ~= 'NOT' or #vs == 1)
  need(#vs > 1 or a[1] == 'ONE' or not BITOPS[a[1]])
  for i = 1, max(unpack(map(vs, string.len))) do
    local column = map(vs, function(v) return v:byte(i) or 0 end)
    r[i] = string.char((BITOPS[a[1]] or bit['b' .. a[1]:lower()])(unpack(column)) % 256)
  end
  put(a[2], 'string', table.concat(r))
  db[a[2]] = r[1] and db[a[2]]
  return #r
end

function M.exists(a) return #filter(a, function(k) return db[k] end) end
function M.del(a) return #filter(a, function(k) local old = db[k] db[k] = nil return old end) end
M.touch, M.unlink = M.exists, M.del
function M.type(a) return {ok = db[a[1]] and db[a[1]].t or 'none'} end
function M.rename(a) local key = need(db[a[1]]) db[a[1]] = nil db[a[2]] = key return OK end
function M.renamenx(a) need(db[a[1]]) return bool(not db[a[2]] and M.rename(a)) end
function M.copy(a)
  if a[3] == 'DB' then error(SKIP) end
  if need(a[1] ~= a[2]) and (not db[a[1]] or db[a[2]] and not a[3]) then return 0 end
  db[a[2]] = copy(db[a[1]])
  return 1
end
function M.persist(a) local key = db[a[1]] or {} local x = key.x key.x = nil return bool(x) end
function M.dump(a)
  if real then call('restore', a[1], db[a[1]].x or 0, real, 'replace', 'absttl') end
  return db[a[1]] ~= nil and real
end

-- Hashes
local function fields(a) local i = #a while a[i] ~= 'FIELDS' do i = i - 1 end return slice(a, i + 2) end
function M.hset(a)
  local h, n = open(a[1], 'hash'), 0
  for i = 2, #a, 2 do n, h[a[i]], db[a[1]].fx[a[i]] = n + bool(not h[a[i]]), a[i + 1], nil end
  return n
end
function M.hmset(a) M.hset(a) return OK end
function M.hsetnx(a) return open(a[1], 'hash')[a[2]] and 0 or M.hset(a) end
function M.hget(a) return open(a[1], 'hash')[a[2]] or false end
function M.hmget(a) return map(slice(a, 2), function(f) return M.hget({a[1], f}) end) end
function M.hexists(a) return bool(M.hget(a)) end
function M.hstrlen(a) return #(M.hget(a) or '') end
function M.hkeys(a) return unordered(names(open(a[1], 'hash'))) end
function M.hvals(a) return unordered(M.hmget({a[1], unpack(M.hkeys(a))})) end
function M.hgetall(a) return unordered(flat(M.hkeys(a), function(f) return db[a[1]].v[f] end), 2) end
function M.hincrby(a)
  local n = int(a[3]) + int(M.hget(a) or '0')
  db[a[1]].v[a[2]] = text(n)
  return n
end
function M.hincrbyfloat(a) local v = add_float(M.hget(a) or '0', a[3]) db[a[1]].v[a[2]] = v return v end
function M.hgetdel(a)
  return map(fields(a), function(f) local v = M.hget({a[1], f}) M.hdel({a[1], f}) return v end)
end
function M.hpersist(a)
  local h = open(a[1], 'hash')
  return map(fields(a), function(f)
    local x = db[a[1]].fx[f]
    db[a[1]].fx[f] = nil
    return not h[f] and -2 or x and 1 or -1
  end)
end
local function expire_field(key, f, x)
  db[key].fx[f] = x
  if x and x <= now then M.hdel({key, f}) return 2 end
  return 1
end
function M.hgetex(a)
  local h, x = open(a[1], 'hash'), expiry(options(a, 2, EXPIRY))
  return map(fields(a), function(f)
    local v = h[f] or false
    if v and a[2] ~= 'FIELDS' then expire_field(a[1], f, x) end
    return v
  end)
end
function M.hsetex(a)
  local h, list = open(a[1], 'hash'), fields(a)
  local o = options(a, 2, with(EXPIRY, {NX = 0, XX = 0, FNX = 0, FXX = 0, KEEPTTL = 0}))
  if o.NX and next(h) or o.XX and not next(h) then return 0 end
  for i = 1, #list, 2 do if o.FNX and h[list[i]] or o.FXX and not h[list[i]] then return 0 end end
  for i = 1, #list, 2 do
    h[list[i]] = list[i + 1]
    if not o.KEEPTTL then expire_field(a[1], list[i], (expiry(o))) end
  end
  return 1
end
for p, unit in pairs({[''] = 1000, p = 1}) do
  for name, base in pairs({expire = 1, expireat = 0}) do
    M[p .. name] = function(a)
      local key, x = db[a[1]], int(a[2]) * unit + base * now
      if not key or not may_expire(a[3], key.x, x) then return 0 end
      key.x = x
      return 1
    end
    M['h' .. p .. name] = function(a)
      local h, x = open(a[1], 'hash'), int(a[2]) * unit + base * now
      return map(fields(a), function(f)
        return not h[f] and -2 or may_expire(a[3], db[a[1]].fx[f], x) and expire_field(a[1], f, x) or 0
      end)
    end
  end
  for name, base in pairs({ttl = 1, expiretime = 0}) do
    M[p .. name] = function(a)
      local key = db[a[1]]
      return not key and -2 or key.x and floor((key.x - base * now) / unit + 0.5) or -1
    end
    M['h' .. p .. name] = function(a)
      local h = open(a[1], 'hash')
      return map(fields(a), function(f)
        local x = db[a[1]].fx[f]
        return not h[f] and -2 or x and math.ceil((x - base * now) / unit) or -1
      end)
    end
  end
end

-- Lists
local function pop(list, side) return table.remove(list, side == 'LEFT' and 1 or #list) or false end
local function push(list, side, v) table.insert(list, side == 'LEFT' and 1 or #list + 1, v) end
for p, side in pairs({l = 'LEFT', r = 'RIGHT'}) do
  M[p .. 'push'] = function(a)
    local list = open(a[1], 'list')
    for i = 2, #a do push(list, side, a[i]) end
    return #list
  end
  M[p .. 'pushx'] = function(a) return open(a[1], 'list')[1] and M[p .. 'push'](a) or 0 end
  M[p .. 'pop'] = function(a)
    local list, r = open(a[1], 'list'), {}
    if not a[2] or not list[1] then return pop(list, side) end
    for i = 1, min(int(a[2]), #list) do r[i] = pop(list, side) end
    return r
  end
  M['b' .. p .. 'pop'] = function(a)
    for i = 1, #a - 1 do if open(a[i], 'list')[1] then return {a[i], pop(db[a[i]].v, side)} end end
    return false
  end
end
function M.lmove(a)
  local v = open(a[1], 'list')[1] and open(a[2], 'list') and pop(db[a[1]].v, a[3]) or false
  if v then push(db[a[2]].v, a[4], v) end
  return v
end
function M.rpoplpush(a) return M.lmove({a[1], a[2], 'RIGHT', 'LEFT'}) end
M.blmove, M.brpoplpush = M.lmove, M.rpoplpush
local function index(list, s) return int(s) < 0 and #list + s + 1 or s + 1 end
function M.lindex(a) local list = open(a[1], 'list') return list[index(list, a[2])] or false end
function M.lset(a) need(M.lindex(a)) db[a[1]].v[index(db[a[1]].v, a[2])] = a[3] return OK end
function M.lrange(a) local list = open(a[1], 'list') return slice(list, ranks(int(a[2]), int(a[3]), #list)) end
function M.ltrim(a) local rest = M.lrange(a) db[a[1]].v = rest return OK end
local function places(list, v, backwards, limit)
  local r = {}
  for n = 1, min(#list, limit) do
    local i = backwards and #list + 1 - n or n
    r[#r + 1] = list[i] == v and i - 1 or nil
  end
  return r
end
local function or_all(n) return n == 0 and math.huge or math.abs(n) end
function M.linsert(a)
  local list = open(a[1], 'list')
  local at = places(list, a[3], false, #list)[1]
  if at then table.insert(list, at + (a[2] == 'BEFORE' and 1 or 2), a[4]) end
  return (at or #list == 0) and #list or -1
end
function M.lrem(a)
  local list = open(a[1], 'list')
  local found = places(list, a[3], int(a[2]) < 0, #list)
  found = slice(found, 1, min(#found, or_all(int(a[2]))))
  table.sort(found)
  for i = #found, 1, -1 do table.remove(list, found[i] + 1) end
  return #found
end
function M.lpos(a)
  local o = options(a, 3, {RANK = 1, COUNT = 1, MAXLEN = 1})
  local rank = o.RANK and int(o.RANK[1]) or 1
  need(rank ~= 0)
  local found = places(open(a[1], 'list'), a[2], rank < 0, or_all(o.MAXLEN and int(o.MAXLEN[1]) or 0))
  found = slice(found, math.abs(rank))
  return o.COUNT and slice(found, 1, min(#found, or_all(int(o.COUNT[1])))) or found[1] or false
end

-- Sets, and what hashes and sorted sets share with them
for t, n in pairs({hash = {'hlen', 'hdel', 'hrandfield', 'hscan'}, list = {'llen'}, stream = {'xlen'},
                   set = {'scard', 'srem', 'srandmember', 'sscan'},
                   zset = {'zcard', 'zrem', 'zrandmember', 'zscan'}}) do
  M[n[1]] = function(a) return #names(open(a[1], t)) end
  if n[2] then
    M[n[2]] = function(a)
      local v = open(a[1], t)
      return #filter(slice(a, 2), function(m) local old = v[m] v[m], db[a[1]].fx[m] = nil return old end)
    end
    M[n[3]] = function(a)
      local v, wanted, step, seen = open(a[1], t), int(a[2] or '1'), a[3] and 2 or 1, {}
      local size, r = #names(v), a[2] and real or {real or nil}
      assert(#r == step * (wanted < 0 and size > 0 and -wanted or max(0, min(wanted, size))), 'count')
      for i = 1, #r, step do
        assert(v[r[i]] and (wanted < 0 or not seen[r[i]]) and (step == 1 or same(v[r[i]], r[i + 1])))
        seen[r[i]] = true
      end
      return real
    end
    -- A whole scan, with the command's COUNT.
    M[n[4]] = function(a)
      local v, seen, r = open(a[1], t), {}, {'0'}
      local count = options(a, 3, {MATCH = 1, COUNT = 1}).COUNT or {'10'}
      if count[1] == '0' then error(SKIP) end
      repeat
        r = call(n[4], a[1], r[1], 'count', count[1])
        for i = 1, #r[2], t == 'set' and 1 or 2 do seen[r[2][i]] = t == 'set' and 1 or r[2][i + 1] end
      until r[1] == '0'
      assert(same(v, seen), 'a scan is incomplete')
      return real
    end
  end
end
function M.sadd(a)
  local v = open(a[1], 'set')
  return #filter(slice(a, 2), function(m) local old = v[m] v[m] = 1 return not old end)
end
function M.sismember(a) return bool(open(a[1], 'set')[a[2]]) end
function M.smismember(a) return map(slice(a, 2), function(m) return M.sismember({a[1], m}) end) end
function M.smove(a)
  if not db[a[1]] then return 0 end
  open(a[2], 'set')
  return bool(M.srem({a[1], a[3]}) == 1 and M.sadd({a[2], a[3]}))
end
function M.spop(a) M.srandmember(a) M.srem({a[1], unpack(a[2] and real or {real or nil})}) return real end
local function combine(how, sets, weights, fold)
  local r = {}
  for i, set in ipairs(sets) do
    for m, score in pairs(set) do
      score = score * (weights and tonumber(weights[i]) or 1)
      score = score == score and score or 0
      if how == 'diff' then r[m] = i == 1 and score or nil
      else r[m] = not r[m] and score or fold and fold(r[m], score) or r[m] + score end
      if r[m] ~= r[m] then r[m] = 0 end
    end
  end
  for _, set in ipairs(how == 'inter' and sets or {}) do
    for m in pairs(r) do r[m] = set[m] and r[m] end
  end
  return r
end
local function store(key, t, v) put(key, t, v) return #names(v) end

-- Sorted sets
local function sorted(z)
  local r = names(z)
  table.sort(r, function(a, b) return z[a] < z[b] or z[a] == z[b] and a < b end)
  return r
end
local function scored(z, list, wanted) return flat(list, wanted and function(m) return z[m] end) end
for _, how in ipairs({'union', 'inter', 'diff'}) do
  local function of_sets(a) return combine(how, map(a, function(k) return open(k, 'set') end), nil, min) end
  local function of_zsets(a)
    local o = options(a, a[1] + 2, {WEIGHTS = a[1], AGGREGATE = 1})
    local sets = map(slice(a, 2, a[1] + 1), function(k) return open(k, db[k] and db[k].t == 'set' and 'set' or 'zset') end)
    for i, set in ipairs(o.AGGREGATE and o.AGGREGATE[1] == 'COUNT' and sets or {}) do
      sets[i] = {} for m in pairs(set) do sets[i][m] = 1 end
    end
    -- The order of a sum decides its last digit, and what becomes of infinities.
    if #sets > 2 and how ~= 'diff' and not (o.AGGREGATE and o.AGGREGATE[1] ~= 'SUM') then error(SKIP) end
    if o.WEIGHTS and (table.concat(o.WEIGHTS, ' ') .. ' '):find('[0f] ') then error(SKIP) end
    return combine(how, sets, o.WEIGHTS, o.AGGREGATE and math[o.AGGREGATE[1]:lower()])
  end
  M['s' .. how] = function(a) return unordered(names(of_sets(a))) end
  M['s' .. how .. 'store'] = function(a) return store(a[1], 'set', of_sets(slice(a, 2))) end
  M['z' .. how] = function(a) local z = of_zsets(a) return scored(z, sorted(z), a[#a] == 'WITHSCORES') end
  M['z' .. how .. 'store'] = function(a) return store(a[1], 'zset', of_zsets(slice(a, 2))) end
end
M.smembers = M.sunion
local function limited(a, n) return min(n, or_all(int(a[a[1] + 3] or '0'))) end
function M.sintercard(a) return limited(a, #M.sinter(slice(a, 2, a[1] + 1))) end
function M.zintercard(a) return limited(a, #M.zinter(slice(a, 1, a[1] + 1))) end
function M.zadd(a)
  local o, from = options(a, 2, {NX = 0, XX = 0, GT = 0, LT = 0, CH = 0, INCR = 0})
  need(not (o.NX and (o.GT or o.LT) or o.INCR and #a > from + 1))
  local z, n, last = open(a[1], 'zset'), 0, false
  for i = from, #a, 2 do
    local old = z[a[i + 1]]
    local score = tonumber(a[i]) + (o.INCR and old or 0)
    if not (o.NX and old or o.XX and not old or
            need(score == score) and old and (o.GT and score <= old or o.LT and score >= old)) then
      n, last, z[a[i + 1]] = n + bool(not old or o.CH and old ~= score), score, score
    end
  end
  if o.INCR then return last end
  return n
end
function M.zincrby(a) return M.zadd({a[1], 'INCR', a[2], a[3]}) end
function M.zscore(a) return open(a[1], 'zset')[a[2]] or false end
function M.zmscore(a) return map(slice(a, 2), function(m) return M.zscore({a[1], m}) end) end
local function is_within(z, m, bound, by, sign)
  local is_open, x, edge = bound:sub(1, 1) == '(', z[m], tonumber((bound:gsub('^%(', '')))
  if by == 'lex' then
    if bound == '-' or bound == '+' then return (bound == '-') == (sign > 0) end
    x, edge = m, bound:sub(2)
  end
  return x == edge and not is_open or x ~= edge and (x > edge) == (sign > 0)
end
local function range(a, by, is_reversed, limit)
  for i = 2, 3 do
    need(by == 'rank' and int(a[i]) or by == 'score' and tonumber((a[i]:gsub('^%(', ''))) or
         by == 'lex' and (a[i] == '-' or a[i] == '+' or a[i]:find('^[%[(]')))
  end
  local z = open(a[1], 'zset')
  local list = is_reversed and reversed(sorted(z)) or sorted(z)
  if by == 'rank' then return slice(list, ranks(int(a[2]), int(a[3]), #list)), z end
  if by == 'lex' and list[1] and z[list[1]] ~= z[list[#list]] then error(SKIP) end
  local low, high = a[is_reversed and 3 or 2], a[is_reversed and 2 or 3]
  list = filter(list, function(m) return is_within(z, m, low, by, 1) and is_within(z, m, high, by, -1) end)
  return limit and slice(list, limit[1] + 1, min(#list, limit[1] + limit[2])) or list, z
end
local function zrange(a, by, is_reversed)
  local o = options(a, 4, {BYSCORE = 0, BYLEX = 0, REV = 0, LIMIT = 2, WITHSCORES = 0})
  by = by or o.BYSCORE and 'score' or o.BYLEX and 'lex' or 'rank'
  need(not (by == 'rank' and o.LIMIT or by == 'lex' and o.WITHSCORES))
  local list, z = range(a, by, is_reversed or o.REV, o.LIMIT)
  return scored(z, list, o.WITHSCORES), z
end
function M.zrange(a) return (zrange(a)) end
function M.zrangestore(a)
  local r, list, z = {}, zrange(slice(a, 2))
  for _, m in ipairs(list) do r[m] = z[m] end
  return store(a[1], 'zset', r)
end
function M.zcount(a) return #range(a, 'score') end
function M.zlexcount(a) return #range(a, 'lex') end
for _, by in ipairs({'rank', 'score', 'lex'}) do
  local name = by == 'rank' and 'range' or 'rangeby' .. by
  M['z' .. name] = M['z' .. name] or function(a) return (zrange(a, by)) end
  M['zrev' .. name] = function(a) return (zrange(a, by, true)) end
  M['zremrangeby' .. by] = function(a) return M.zrem({a[1], unpack((range(a, by)))}) end
end
for side, rank in pairs({min = 'zrank', max = 'zrevrank'}) do
  local function all(key) return range({key, '0', '-1'}, 'rank', side == 'max') end
  M[rank] = function(a)
    local list, z = all(a[1])
    local at = places(list, a[2], false, #list)[1] or false
    return at and a[3] and {at, z[a[2]]} or at
  end
  M['zpop' .. side] = function(a)
    local list, z = all(a[1])
    list = slice(list, 1, min(#list, int(a[2] or '1')))
    local r = scored(z, list, true)
    M.zrem({a[1], unpack(list)})
    return r
  end
  M['bzpop' .. side] = function(a)
    for i = 1, #a - 1 do
      if next(open(a[i], 'zset')) then return {a[i], unpack(M['zpop' .. side]({a[i]}))} end
    end
    return false
  end
end
for p, t in pairs({l = 'list', z = 'zset'}) do
  M[p .. 'mpop'] = function(a)
    local name = ({LEFT = 'lpop', RIGHT = 'rpop', MIN = 'zpopmin', MAX = 'zpopmax'})[a[a[1] + 2]]
    local count = need(a[a[1] + 4] ~= '0') and a[a[1] + 4] or '1'
    for i = 2, a[1] + 1 do
      if next(open(a[i], t)) then
        local r, rows = M[name]({a[i], count}), {}
        for j = 1, #r / 2 do rows[j] = slice(r, 2 * j - 1, 2 * j) end
        return {a[i], p == 'l' and r or rows}
      end
    end
    return false
  end
  M['b' .. p .. 'mpop'] = function(a) return M[p .. 'mpop'](slice(a, 2)) end
end

-- Streams, without their groups. An id becomes a string that sorts like it.
local function id_of(s, sequence)
  local ms, rest = s:match('^%(?(%d+)%-?(%d*)$')
  if not ms then return need(s == '-' and '' or s == '+' and '~') end
  return ('%20s%20s'):format(ms, rest == '' and sequence or rest)
end
local function trim(key, a, from)
  local list, is_rough = db[key].v, a[from + 1] == '~'
  if is_rough or a[from + (a[from + 1] == '=' and 3 or 2)] == 'LIMIT' then error(SKIP) end
  local bound = a[from + (a[from + 1] == '=' and 2 or 1)]
  db[key].v = a[from] == 'MAXLEN' and slice(list, max(1, #list - natural(bound) + 1)) or
              filter(list, function(entry) return id_of(entry[1]) >= id_of(bound, '0') end)
  return #list - #db[key].v
end
local REFERENCES = {KEEPREF = 0, DELREF = 0, ACKED = 0}
local function is_referenced(key, id, only_pending)
  for _, group in ipairs(call('xinfo', 'groups', key)) do
    if not only_pending and id_of(id) > id_of(group[8]) or call('xpending', key, group[2], id, id, 1)[1] then
      return true
    end
  end
end
function M.xtrim(a) if a[#a] == 'ACKED' then error(SKIP) end open(a[1], 'stream') return trim(a[1], a, 2) end
local function stream_info(a)
  local r, pairs_ = {}, redis.pcall('xinfo', 'stream', a[1])
  for i = 1, #pairs_, 2 do r[pairs_[i]] = pairs_[i + 1] end
  return r
end
PRIOR.xadd, PRIOR.xcfgset, PRIOR.xidmprecord = stream_info, stream_info, stream_info
function M.xadd(a)
  if type(real) ~= 'string' then error(SKIP) end
  local list, o, from = open(a[1], 'stream'),
                        options(a, 2, with(REFERENCES, {NOMKSTREAM = 0, IDMP = 2, IDMPAUTO = 1}))
  if o.IDMP or o.IDMPAUTO then
    assert(call('xadd', unpack(a)) == real, 'a retry gets another id')
    local is_retry = prior['entries-added'] == stream_info(a)['entries-added']
    assert(not is_retry or prior['iids-tracked'] > 0, 'an entry is taken for a retry')
    if is_retry then return real end
  end
  if o.ACKED then error(SKIP) end
  local trims = a[from] == 'MAXLEN' or a[from] == 'MINID'
  local at = trims and from + (a[from + 1] == '=' and 3 or 2) or from
  assert(not list[1] or id_of(real) > id_of(list[#list][1]), 'an id goes back')
  list[#list + 1] = {real, slice(a, at + 1)}
  db[a[1]].stays = true
  if trims then trim(a[1], a, from) end
  return a[at]:find('^%d+%-%d+$') and a[at] or real
end
function M.xcfgset(a)
  local o, after = options(a, 2, {['IDMP-DURATION'] = 1, ['IDMP-MAXSIZE'] = 1}), stream_info(a)
  need(db[a[1]] and open(a[1], 'stream') and a[2])
  local changes = false
  for name, limit in pairs({['IDMP-DURATION'] = 86400, ['IDMP-MAXSIZE'] = 10000}) do
    need(not o[name] or int(o[name][1]) >= 1 and int(o[name][1]) <= limit)
  end
  for _, name in ipairs({'idmp-duration', 'idmp-maxsize'}) do
    local old = prior[name] or 100
    local new = o[name:upper()] and int(o[name:upper()][1]) or old
    assert((after[name] or 100) == new, 'a setting is wrong')
    changes = changes or new ~= old
  end
  assert(after['iids-tracked'] == (changes and 0 or prior['iids-tracked']), 'the records are wrong')
  return OK
end
function M.xidmprecord(a)
  need(db[a[1]] and M.xrange({a[1], a[4], a[4]:find('-') and a[4] or a[4] .. '-0'})[1])
  if real.err and real.err:find('already exists') then need(prior['iids-tracked'] == 0) end
  local id = a[4]:find('-') and a[4] or a[4] .. '-0'
  if tonumber(id:match('%d+')) + 1000 * stream_info(a)['idmp-duration'] > now then
    assert(call('xadd', a[1], 'idmp', a[2], a[3], '*', 'f', 'v') == id, 'the record is missing')
  end
  return OK
end
function PRIOR.xnack(a) return redis.pcall('xpending', a[1], a[2], '-', '+', 9999) end
function M.xnack(a)
  local o, counts = options(a, 6 + a[5], {RETRYCOUNT = 1, FORCE = 0}), {}
  for _, row in ipairs(need(not prior.err and prior)) do counts[row[1]] = row[4] end
  local ids = map(slice(a, 6, 5 + a[5]), function(id) return id:find('-') and id or id .. '-0' end)
  ids = filter(ids, function(id) return counts[id] or o.FORCE and M.xrange({a[1], id, id})[1] end)
  for _, id in ipairs(ids) do
    counts[id] = o.RETRYCOUNT and int(o.RETRYCOUNT[1]) or a[3] == 'FATAL' and 2 ^ 63 or
                 max(0, (counts[id] or 0) - bool(a[3] == 'SILENT'))
  end
  for _, id in ipairs(ids) do
    assert(same({{id, '', -1, counts[id]}}, call('xpending', a[1], a[2], id, id, 1)), 'it is not released')
  end
  assert(#PRIOR.xnack(a) == #names(counts), 'other entries are pending')
  return #ids
end
function M.xrange(a, is_reversed)
  local low, high = a[is_reversed and 3 or 2], a[is_reversed and 2 or 3]
  if a[5] == '0' or high:find('^%(0%-0') then error(SKIP) end
  local from, to = id_of(low, '0'), id_of(high, ('9'):rep(20))
  local list = filter(open(a[1], 'stream'), function(entry)
    local id = id_of(entry[1])
    return (id > from or id == from and low:byte() ~= 40) and (id < to or id == to and high:byte() ~= 40)
  end)
  return slice(is_reversed and reversed(list) or list, 1, min(#list, int(a[5] or '9999')))
end
function M.xrevrange(a) return M.xrange(a, true) end
function M.xdel(a)
  local list, gone = open(a[1], 'stream'), {}
  for i = 2, #a do gone[id_of(a[i], '0')] = true end
  db[a[1]].v = filter(list, function(entry) return not gone[id_of(entry[1])] end)
  return #list - #db[a[1]].v
end
-- The groups are read after the command, so for XACKDEL only the reply says what was pending.
function M.xdelex(a, acknowledges)
  local r, o, from = {}, options(a, acknowledges and 3 or 2, REFERENCES)
  local exists = db[a[1]] and open(a[1], 'stream')
  for i, id in ipairs(slice(a, from + 2)) do
    id = id:find('-') and id or id .. '-0'
    if not exists or acknowledges and real[i] == -1 then r[i] = -1
    elseif o.ACKED and is_referenced(a[1], id) then r[i] = 2
    else
      r[i] = (M.xdel({a[1], id}) == 1 or acknowledges) and 1 or -1
      assert(not (o.DELREF and is_referenced(a[1], id, true)), 'a reference remains')
    end
  end
  return r
end
function M.xackdel(a) return M.xdelex(a, true) end

local function read_all(keys) local r = {} for _, k in ipairs(keys) do r[k] = read(k) end return r end

-- Returns what is wrong, or nothing.
local function check(writes, keys, command)
  local before, model = read_all(keys), M[command[1]]
  prior = PRIOR[command[1]] and PRIOR[command[1]](slice(command, 2))
  db, real = copy(before), redis.pcall(unpack(command))
  local failed = type(real) == 'table' and real.err
  -- A node allows the newest commands only once it has heard from every partition.
  if failed and failed:find('^NOTYET') then model = nil end
  local is_valid, expected = pcall(model or function() error(SKIP) end, slice(command, 2))
  if is_valid and failed then return 'fails with ' .. failed end
  if expected == FAIL and not failed then return 'does not fail' end
  if not is_valid and expected ~= FAIL and expected ~= SKIP and not failed then return tostring(expected) end
  if is_valid and not same(expected, real) then return 'has another reply' end
  if not is_valid and writes and not failed then read_all(keys) return end
  for k, key in pairs(is_valid and db or {}) do
    local stays = key.stays or key.t == 'string' or key.t == 'stream' and (before[k] or key.v[1]) or
                  key.t == 'stream' and command[1]:find('^[rc]') or next(key.v)
    key.stays = nil
    if not stays or key.x and key.x <= now then db[k] = nil end
  end
  if not same(is_valid and db or before, read_all(keys)) then return 'leaves other keys' end
end

local time, at = call('time'), 1
now = time[1] * 1000 + floor(time[2] / 1000)
while ARGV[at] do
  local middle = at + 3 + ARGV[at + 1]
  local command = slice(ARGV, middle, middle + ARGV[at + 2] - 1)
  local _, fault = pcall(check, ARGV[at] == 'w', slice(ARGV, at + 3, middle - 1), command)
  if fault and fault ~= SKIP then
    return table.concat(command, ' '):sub(1, 150) .. ' ' .. tostring(type(fault) == 'table' and fault.err or fault)
  end
  at = middle + #command
end
return 'ok'
