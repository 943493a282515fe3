-- SPDX-License-Identifier: Apache-2.0
-- The library functions that Skein implements or guards itself answer as those of Redis do. This
-- script returns "ok" there too, unless ARGV[1] is "skein", which adds Skein's own limits.

local is_skein = ARGV[1] == 'skein'

-- The results, joined by commas, must be `wanted`.
local function gives(wanted, ...)
    local texts = {}
    for i = 1, select('#', ...) do
        texts[i] = tostring((select(i, ...)))
    end
    if table.concat(texts, ',') ~= wanted then
        error('got ' .. table.concat(texts, ','), 2)
    end
end

local function fails(wanted, ...)
    local ok, why = pcall(...)
    if ok or not tostring(why):find(wanted, 1, true) then
        error('got ' .. tostring(why), 2)
    end
end

local function nest(depth, wrap)
    local value = 1
    for _ = 1, depth do
        value = wrap(value)
    end
    return value
end
local function as_element(value) return {value} end
local function as_key(value) return {[value] = true} end
local function as_field(value) return {a = value} end
local function nothing() end

-- Patterns.
gives('nil', ('['):find('[a]'))
gives('nil', (']'):find('[a]'))
gives('2,2', ('a]'):find('[]]'))
gives('2,2', (']a'):find('[^]]'))
gives('2,2', ('^-'):find('[a-]'))
gives('nil', ('^'):find('[A-]'))
gives('nil', ('\0'):find('%b\1\2'))
gives('2,3,b', ('abc'):find('(%a)c'))
gives('1,2,b', ('ab'):find('a-(b)'))
gives('ab,b', ('abc'):match('(a(b))'))
gives('1,1', ('abc'):find('a', -9))
gives('4,3', ('abc'):find('', 9))
gives('1001,1001', (('a'):rep(1000) .. 'b'):find('b$'))
gives('1,1001', (('a'):rep(1000) .. 'b'):find('^a-b'))
local words = {}
for word in ('a,'):gmatch('%a*', 'ignored') do
    words[#words + 1] = word
end
gives('a,,', unpack(words))
fails('string expected', string.gmatch, {}, 'a')
fails('string expected', string.gmatch, 'a', {})
fails('string/function/table expected', string.gsub, 'a', 'b', true)
gives('ac,1', ('ab'):gsub('b', function()
    xpcall(function() cjson.encode({1, type}) end, nothing)
    return 'c'
end))

-- Strings and tables.
gives('', ('x'):rep(0))
for _, piece in ipairs({'a', 'abc', ('ab'):rep(64), ('abc'):rep(43)}) do
    local pieces = {}
    for i = 1, 513 do
        pieces[i] = piece
    end
    gives(table.concat(pieces), piece:rep(513))
end
for _, f in ipairs({pairs, next, rawget, rawset, unpack, table.insert, table.remove, table.sort}) do
    fails('table expected', f, 'text', 'text', 'text')
end
fails('function expected', table.sort, {}, 1)
fails('interval is empty', math.random, 2, 1)
local drawn = {}
for _ = 1, 100 do
    drawn[math.random(2)] = true
end
gives('true,true', drawn[1], drawn[2])
math.randomseed(7)
local first = math.random()
math.randomseed(7)
gives('true', math.random() == first)

-- The libraries are read-only, but they can be read in every way.
gives(tostring(math.pi), rawget(math, 'pi'))
gives('string', type(next(math)))
gives('function', type(getmetatable('').__index.len))

-- Calls.
fails('value expected', xpcall, nothing)
gives('true,1,2', xpcall(function() return 1, 2 end, nothing, 'ignored'))
gives('false,a!', xpcall(function() error('a', 0) end, function(why) return why .. '!' end))
gives('false,MY own', pcall(error, {err = 'MY own'}))
gives('1', select(2, pcall(error, {code = 1})).code)
fails('function expected', load, 'return 1')
gives('(load):1:', select(2, load(('+'):gmatch('.'))):sub(1, 9))
local source = ('return 1 +'):gmatch('.')
gives('named:1:', select(2, load(source, '=named', 'ignored')):sub(1, 8))

-- redis
gives('0.30000000000000004', redis.call('echo', 0.1 + 0.2))
gives('9007199254740992', redis.call('echo', 2 ^ 53))
gives('ERR word', redis.error_reply('word').err)
gives('MY text', redis.error_reply('-MY text\r\n').err)
gives('true', redis.replicate_commands())
gives('true', redis.acl_check_cmd('ping'))

-- bit
gives('4', bit.lshift(1, 2, 3))
gives(',FF,000000ff', bit.tohex(255, 0), bit.tohex(255, -2), bit.tohex(255, 9))

-- cjson
gives('13', #cjson.encode({a = 1, b = 2}))
gives('[1,2,3,4,5,null,null,null,null,null,null,12]', cjson.encode({1, 2, 3, 4, 5, [12] = 12}))
fails('excessively sparse', cjson.encode, {1, 2, 3, 4, 5, [13] = 13})
fails('excessively sparse', cjson.encode, {[2 ^ 31 - 1] = 1})
gives('2001', #cjson.encode(nest(1000, as_element)))
fails('excessive nesting (1001)', cjson.encode, nest(1001, as_element))
gives('1', #cjson.decode(('['):rep(1000) .. (']'):rep(1000)))
fails('too many nested', cjson.decode, ('['):rep(1001) .. (']'):rep(1001))
gives('1001', #cjson.decode('[' .. ('[],'):rep(1000) .. '[]]'))
gives('1', cjson.decode(' 1 \n'))
gives('\0', cjson.decode('"\\u0000"'))
fails('invalid unicode escape', cjson.decode, '"\\udc00\\udc00"')
fails('unexpected end of string', cjson.decode, '"open')
fails('Expected object key string', cjson.decode, '{a":1}')
fails('expected 1 argument', cjson.encode, 1, 2)
fails('expected 1 argument', cjson.decode, '1', '2')

-- cmsgpack: a table below the 16th level becomes nil.
for _, wrap in ipairs({as_element, as_key, as_field}) do
    gives('nil', cmsgpack.pack(nest(16, wrap)):find('\192'))
    gives('\192', cmsgpack.pack(nest(17, wrap)):match('\192'))
end
gives('130', cmsgpack.pack({[2] = 1, a = 1}):byte())
gives('0', #cmsgpack.unpack('\144'))
gives('a', cmsgpack.unpack('\145\161a')[1])
gives('1,7', cmsgpack.unpack_one('\7\8'))
fails('needs input', cmsgpack.pack)

-- Patterns that go back over a capture, many matches that are kept, and a chunk's default name
gives('ab,b', ('abbc'):match('(.-)(b)c'))
gives('20000', #('a'):rep(20000):gsub('a', {}))
gives('32', select('#', ('a'):rep(32):match(('(a)'):rep(32))))
local pieces = {'?'}
gives('(load):1:', select(2, load(function() return table.remove(pieces) end, nil)):sub(1, 9))

fails('function expected', table.sort, {2, 1}, 5)

-- struct
gives('\128\0\0\0\0\0\0\0', struct.pack('>L', 2 ^ 63))
gives('1,2,9', struct.unpack('<!4bi', '\1\0\0\0\2\0\0\0'))
gives('2,3', struct.unpack('b', '\1\2', 2))
gives('0,1', struct.unpack('i0', 'a'))
gives('2147483647', struct.size('c2147483647'))
fails('integral size overflow', struct.size, 'c2147483648')
fails('string too short', struct.pack, 'c3', 'ab')
fails('got nil', struct.pack, 'b')
fails('offset must be 1 or greater', struct.unpack, 'b', 'a', 0)
fails('has no fixed size', struct.size, 'c0')
fails('too many results', struct.unpack, ('b'):rep(9000), ('a'):rep(9000))

if is_skein then
    fails('value expected', pcall)
    gives('1,199', ('a'):rep(199):find(('a?'):rep(199)))
    fails('pattern too complex', string.find, ('a'):rep(200), ('a?'):rep(200))
    gives('table', type(cmsgpack.unpack(('\145'):rep(1000) .. '\1')))
    fails('too deeply nested', cmsgpack.unpack, ('\145'):rep(1001) .. '\1')
    fails('too deeply nested', cmsgpack.unpack, ('\129'):rep(1001) .. ('\1'):rep(1002))
    for _, name in ipairs({'dofile', 'loadfile', 'getfenv', 'setfenv', 'newproxy', 'print'}) do
        fails('nonexistent global', function() return _G[name] end)
    end
    -- A function has at most 8,000 values on its stack.
    local function most() return 1, 2, 3, 4, unpack({}, 1, 7995) end
    fails('too many results', function() return pcall(most) end)
    fails('too many results', function() return xpcall(most, type) end)
    fails('too many captures', function()
        return string.match(('a'):rep(32), ('(a)'):rep(32), 1, unpack({}, 1, 7990))
    end)
    fails('stack overflow', function()
        return cmsgpack.pack(nest(15, function(value) return {value} end), unpack({}, 1, 7990))
    end)
    fails('readonly', function() getmetatable('').__index = nil end)
    local before = collectgarbage('count')
    collectgarbage()
    gives('true', collectgarbage('count') < before)
end
return 'ok'
