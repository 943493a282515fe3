/* SPDX-License-Identifier: Apache-2.0 */
/* The Lua that simulated clients run. None of it prints an address, which would differ by run. */
#include "kv/sim/commands/generate.h"

#define FAILS "local function fails(...) return not pcall(...) end "

const char *const sim_checking_scripts[] = {
    /* These are also in the language of the first release's interpreter. */
    "local a, b, n = 7, 2, 0 "
    "assert(a + b == 9 and a - b == 5 and a * b == 14 and a / b == 3.5 and a % b == 1) "
    "assert(-a % 3 == 2 and '3' + 1 == 4 and 1.5e2 == 150) "
    "assert(a > b and a >= 7 and b < a and b <= 2 and a ~= b and 'a' < 'b' and not (nil or false)) "
    "for i = 1, 10, 3 do n = n + i end for i = 3, 1, -1 do n = n + i end "
    "while true do n = n + 1 if n > 30 then break end end "
    "repeat local m = n n = n - 1 until m <= 25 "
    "if n == 0 then error('zero') elseif n ~= 24 then error(n) else do return 'ok' end end",

    "-- a comment\n--[[ a long\none ]] local s = 'a\\tb\\065\\n' .. \"q\\\"\" .. [[x]] .. 12 "
    "assert(#s == 10 and string.len(s) == 10 and string.sub(s, 4, 4) == 'A') "
    "assert(string.sub(s, -3) == 'x12' and string.upper('aB') == 'AB' and "
    "string.lower('aB') == 'ab') "
    "assert(tonumber('12') == 12 and tonumber('x') == nil) "
    "assert(tostring(1.5) == '1.5' and tostring(nil) == 'nil' and tostring(true) == 'true') "
    "assert(type(s) == 'string' and type({}) == 'table' and type(1) == 'number') "
    "assert(math.floor(-1.5) == -2 and math.ceil(1.2) == 2 and math.abs(-3) == 3) "
    "assert(math.max(1, 5, 3) == 5 and math.min(4, 2, 8) == 2) return 'ok'",

    "local t, n = {10, 20, 30, x = 1, ['y'] = 2; 40}, 0 "
    "table.insert(t, 50) table.insert(t, 1, 5) "
    "assert(table.remove(t) == 50 and table.remove(t, 2) == 10 and table.getn(t) == 4) "
    "assert(table.concat(t, '-') == '5-20-30-40') "
    "for i, v in ipairs(t) do n = n + i * v end for k, v in pairs(t) do n = n + v end "
    "local a, b, c = unpack(t) a, b = b, a t.x = nil t[7] = {z = 3} "
    "assert(n == 393 and a == 20 and b == 5 and c == 30 and not t.x and t[7].z == 3) "
    "for i = 1, 40 do t['k' .. i] = i end assert(t.k33 == 33) return 'ok'",

    "local k = KEYS[1] redis.call('del', k) redis.replicate_commands() "
    "assert(redis.call('get', k) == false and redis.call('set', k, 5).ok == 'OK') "
    "assert(redis.call('incrby', k, 2) == 7 and redis.call('mget', k, k)[2] == '7') "
    "redis.call('append', k, 'x') assert(redis.pcall('incr', k).err) "
    "assert(redis.status_reply('A').ok == 'A' and redis.error_reply('B c').err == 'B c') "
    "redis.log(0, 'x') assert(redis.call('del', k) == 1) return 'ok'",

    /* These need real Lua. */
    FAILS "local t = cjson.decode(' {\"a\": [1, -2.5e1, true, false, null], \"b\": {}, "
          "\"s\": \"\\\\n\\\\\"\\\\u00e9\\\\u20ac\\\\ud83d\\\\ude00\\\\/\"}') "
          "assert(t.a[2] == -25 and t.a[3] == true and t.a[5] == cjson.null and #t.s == 12) "
          "assert(cjson.encode(t.a) == '[1,-25,true,false,null]' and cjson.encode(t.b) == '{}') "
          "assert(cjson.decode(cjson.encode({s = t.s .. '\\1'})).s == t.s .. '\\1') "
          "assert(cjson.encode({[1] = 1, [3] = 3}) == '[1,null,3]') "
          "for _, s in ipairs({'{', '[1,', '{\"a\" 1}', '\"\\\\x\"', '1 2', 'tru', '{1:2}', "
          "'\"\\\\ud83d\"', '\"a'}) do assert(fails(cjson.decode, s), s) end "
          "assert(fails(cjson.encode, {[1000] = 1}) and fails(cjson.encode, type)) "
          "assert(fails(cjson.encode, 0 / 0) and fails(cjson.encode, {[{}] = 1})) "
          "cjson.encode_sparse_array(true) assert(cjson.encode({[99] = 1}) == '{\"99\":1}') "
          "cjson.encode_number_precision(3) assert(cjson.encode(3.14159) == '3.14') "
          "cjson.encode_invalid_numbers(true) assert(cjson.encode(1 / 0) == 'inf') "
          "cjson.decode_invalid_numbers(false) assert(fails(cjson.decode, '0x1')) "
          "cjson.encode_keep_buffer(false) cjson.encode_max_depth(1) cjson.decode_max_depth(1) "
          "assert(fails(cjson.encode, {{}}) and fails(cjson.decode, '[[]]')) return 'ok'",

    FAILS "for _, v in ipairs({0, 127, 128, 300, 70000, 2 ^ 40, -1, -33, -200, -40000, -2 ^ 40, "
          "0.5, 0.1, true, '', string.rep('a', 40), string.rep('b', 300)}) do "
          "assert(cmsgpack.unpack(cmsgpack.pack(v)) == v) end "
          "local t, m = {}, {} for i = 1, 20 do t[i] = i m['k' .. i] = {i} end "
          "assert(cmsgpack.unpack(cmsgpack.pack(t))[20] == 20) "
          "assert(cmsgpack.unpack(cmsgpack.pack(m)).k7[1] == 7) "
          "assert(cmsgpack.pack({1, 2}, {a = false}) == '\\146\\1\\2\\129\\161a\\194') "
          "local at, v = cmsgpack.unpack_one('\\1\\2\\3', 1) assert(at == 2 and v == 2) "
          "assert(select('#', cmsgpack.unpack_limit('\\1\\2\\3', 2)) == 3) "
          "assert(fails(cmsgpack.unpack, '\\205\\1') and fails(cmsgpack.unpack, '\\193')) "
          "return 'ok'",

    FAILS "local s = struct.pack('>hI4<lc2sxdfB', -2, 7, -9, 'ab', 'cd', 1.5, 2.5, 255) "
          "local a, b, c, d, e, f, g, h = struct.unpack('>hI4<lc2sxdfB', s) "
          "assert(a == -2 and b == 7 and c == -9 and d .. e == 'abcd' and f + g + h == 259) "
          "assert(s:sub(1, 6) == '\\255\\254\\0\\0\\0\\7' and struct.size('!4bi') == 8) "
          "assert(struct.unpack('Bc0', '\\2abc') == 'ab' and fails(struct.unpack, 'i', 'a')) "
          "assert(fails(struct.size, 's') and fails(struct.pack, '?', 1)) "
          "assert(bit.band(12, 10) == 8 and bit.bor(1, 2, 4) == 7 and bit.bxor(5, 1) == 4) "
          "assert(bit.bnot(0) == -1 and bit.lshift(1, 4) == 16 and bit.rshift(-1, 28) == 15) "
          "assert(bit.arshift(-16, 2) == -4 and bit.rol(1, 33) == 2 and bit.ror(2, 1) == 1) "
          "assert(bit.tohex(255, -4) == '00FF' and bit.bswap(1) == 2 ^ 24) "
          "assert(bit.tobit(2 ^ 32 + 3) == 3) return 'ok'",

    FAILS "local s, words = 'key=(a(b)c) n12, THE end', {} "
          "assert(s:find('=') == 4 and s:find('(a', 1, true) == 5 and not s:find('^n')) "
          "assert(s:match('%b()') == '(a(b)c)' and s:match('%a(%d+)%p') == '12') "
          "assert(s:match('%f[%u]%w+') == 'THE' and s:match('()end$') == 22) "
          "assert(s:match('^(.-)=') == 'key' and s:match('[^%l=(][a-c]?') == ')c') "
          "assert(('abab'):match('(ab)%1') == 'ab' and ('a\\0 f'):match('%z%s*%x') == '\\0 f') "
          "for w in s:gmatch('%a+') do words[#words + 1] = w end assert(#words == 7) "
          "assert(('abc'):gsub('%w', '%0%0', 2) == 'aabbc' and ('ab'):gsub('', '-') == '-a-b-') "
          "assert(('a b'):gsub('(%w) (%w)', '%2%%%1') == 'b%a') "
          "assert(('ab'):gsub('.', {a = 1}) == '1b' and ('ab'):gsub('.', string.upper) == 'AB') "
          "for _, p in ipairs({'%', '[a', '(k', 'k)', '%1', '%b', '%fx'}) do "
          "assert(fails(string.match, s, p), p) end return 'ok'",

    FAILS
    "local t = {3, 1, 2} table.sort(t) table.sort(t, function(a, b) return a > b end) "
    "assert(table.concat(t) == '321' and ('%5.1f%s'):format(2, 'x') == '  2.0x') "
    "local co = coroutine.wrap(function(a) return coroutine.yield(a + 1) * 2 end) "
    "assert(co(1) == 2 and co(4) == 8 and loadstring('return 5')() == 5) "
    "assert(coroutine.resume(coroutine.create(function() end))) "
    "local parts = {' 6', 'return'} assert(load(function() return table.remove(parts) end)()) "
    "assert(select(2, xpcall(function() error('e', 0) end, function(e) return e .. 1 end)) "
    "== 'e1') assert(fails(function() x = 1 end) and fails(function() return nothing end)) "
    "assert(fails(function() string.x = 1 end) and fails(rawset, _G, 'x', 1)) "
    "assert(setmetatable({}, {__index = function() return 4 end}).a == 4) "
    "collectgarbage() assert(collectgarbage('count') > 0 and os.clock() >= 0) "
    "math.randomseed(1) assert(math.random() < 1 and math.random(3) <= 3 and "
    "math.random(5, 6) >= 5 and ('ab'):rep(2):reverse():byte() == 98) return 'ok'",

    FAILS "local k = KEYS[1] redis.call('del', k) redis.call('hset', k, 'f', 1.5) "
          "assert(redis.call('hgetall', k)[2] == '1.5') redis.setresp(3) "
          "assert(redis.call('hgetall', k).map.f == '1.5' and redis.call('hget', k, 'g') == nil) "
          "redis.call('del', k) redis.call('zadd', k, 2, 'a') "
          "assert(redis.call('zscore', k, 'a').double == 2) "
          "redis.call('del', k) redis.call('sadd', k, 'a') assert(redis.call('smembers', k).set.a) "
          "assert(redis.sha1hex(''):sub(1, 6) == 'da39a3' and redis.acl_check_cmd('get', k)) "
          "assert(fails(redis.call, 'none') and fails(redis.call, 'get') and fails(redis.call)) "
          "assert(fails(redis.call, 'multi') and fails(redis.call, 'get', {})) "
          "assert(redis.call('ping').ok == 'PONG' and redis.call('echo', 'x') == 'x') "
          "assert(#redis.call('time') == 2) redis.set_repl(redis.REPL_ALL) "
          "redis.call('del', k) return 'ok'",
};
const size_t sim_checking_script_count = BASE_COUNT_OF(sim_checking_scripts);

const char *const sim_other_scripts[] = {
    "return {1, 'a', {2.5, false, true}, {ok = 'FINE'}, {err = 'BAD thing'}, nil, 3}",
    "return {KEYS[1], ARGV[1], #KEYS}",
    "return redis.call('type', KEYS[1])",
    "return redis.pcall('incr', KEYS[1])",
    "redis.call('set', KEYS[1], math.random(100)) return redis.call('lpop', KEYS[1])",
    "redis.call('sadd', KEYS[1], 'a', 'b', 'c', 'd') return redis.call('spop', KEYS[1])",
    "for i = 1, 130 do redis.call('xadd', KEYS[1], '*', 'f', i) end",
    "redis.call('select', 2) redis.call('set', KEYS[1], redis.call('time')[2], 'px', 500)",
    "redis.call('publish', 'ch0', 'x') return redis.pcall('pubsub', 'numpat')",
    "return {redis.pcall('dbsize'), redis.pcall('wait', 0, 0), #redis.call('info', 'cluster')}",
    "return {{map = {a = 1}}, {set = {b = true}}, {double = 1.5}, {big_number = '12'}, "
    "{verbatim_string = {format = 'txt', string = 'x'}}}",
    "redis.setresp(3) return {true, false, redis.pcall('hgetall', KEYS[1])}",
    "#!lua flags=no-writes,allow-stale\nreturn redis.call('del', KEYS[1])",
    "#!lua flags=none\nreturn 1",
    "#!perl\nreturn 1",
    "return redis.error_reply('MY error')",
    "error({err = 'MY table'})",
    "error('text')",
    "local t = {1} for i = 1, 20 do t = {t, i} end return t",
    "return 1 + {}",
    "return #5 .. nil",
    "return 1 < 'a'",
    "return ARGV.x.y",
    "return ARGV[9]()",
    "x = 1",
    "return unknown",
    "local function f() end return f(",
    "return 'open",
    "for i = 1 do end",
    "return 1 ? 2",
};
const size_t sim_other_script_count = BASE_COUNT_OF(sim_other_scripts);

const char *const sim_libraries[] = {
    "#!lua name=one\n"
    "redis.register_function('push', function(k, a) return redis.call('rpush', k[1], #a) end) "
    "redis.register_function{function_name = 'peek', flags = {'no-writes'}, description = 'd', "
    "callback = function(k) return redis.call('type', k[1]) end}",
    "#!lua name=two\nlocal n = 0 "
    "redis.register_function('count', function(k) n = n + 1 return redis.call('set', k[1], n) end) "
    "redis.register_function('fail', function(k) redis.call('del', k[1]) error('x') end)",
    "#!lua name=one\nredis.register_function('peek', function() return 2 end)",
    "#!lua name=two\nredis.register_function('peek', function() return 3 end)",
    "#!lua name=two\nlocal none = 1",
    "#!lua name=two\nredis.register_function{function_name = 'a', flags = {'x'}, callback = type}",
    "#!lua name=two\nredis.register_function('no name', 1)",
    "#!lua name=two\nreturn (",
    "#!lua\nreturn 1",
};
const size_t sim_library_count = BASE_COUNT_OF(sim_libraries);
