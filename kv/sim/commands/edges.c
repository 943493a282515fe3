/* SPDX-License-Identifier: Apache-2.0 */
/* The values at which commands and the libraries of scripts change their answers. */
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "kv/sim/commands/generate.h"

#define PICK(generator, array) (array)[prng_below(&(generator)->random, BASE_COUNT_OF(array))]

/* The sizes of small collections, of a length's varint and of pages, and then the test's limit. */
static const uint32_t lengths[] = {0,  1,   2,   12,  20,   21,   32,   44,   63,
                                   64, 127, 128, 255, 1024, 4096, 8192, 65536};

static const char *const reals[] = {"inf",
                                    "-inf",
                                    "+inf",
                                    "nan",
                                    "-0",
                                    "0.0",
                                    "1e308",
                                    "-1e308",
                                    "1e309",
                                    "1e-320",
                                    "1e17",
                                    "1e21",
                                    "1e-5",
                                    "0.0001",
                                    "0.001",
                                    "1e4932",
                                    "0x10",
                                    " 1",
                                    "1 ",
                                    "01",
                                    "+1",
                                    "1.",
                                    ".5",
                                    "-",
                                    "(",
                                    "(inf",
                                    "180",
                                    "-180",
                                    "180.000001",
                                    "85.05112878",
                                    "-85.05112878",
                                    "85.0512",
                                    "40075017",
                                    "1e15",
                                    "9223372036854775.807",
                                    "9223372036854775.808"};

static const char *const ids[] = {"0-0",
                                  "0-1",
                                  "(0-0",
                                  "1-",
                                  "-1",
                                  "0-*",
                                  "255-255",
                                  "256-256",
                                  "(-",
                                  "(+",
                                  "5-18446744073709551615",
                                  "(5-18446744073709551615",
                                  "18446744073709551615",
                                  "18446744073709551616",
                                  "18446744073709551615-*",
                                  "18446744073709551615-18446744073709551614",
                                  "18446744073709551615-18446744073709551615",
                                  "(18446744073709551615-18446744073709551615"};

/* One below, at or one above a limit of an integer type, of a count or of a time. */
static void
add_integer(struct sim_generator *generator, struct sim_request *request)
{
    static const uint8_t bits[] = {0,  1,  2,  3,  4,  5,  6,  7,  8,  9,  15, 16,
                                   20, 23, 31, 32, 46, 48, 53, 62, 63, 63, 63, 64};
    const uint64_t now_ms = generator->wall_ms, field_ms_max = (UINT64_C(1) << 46) - 1;
    const uint64_t others[] = {0,
                               now_ms,
                               now_ms / 1000,
                               INT64_MAX / 1000,
                               INT64_MAX - now_ms,
                               (INT64_MAX - now_ms) / 1000,
                               INT64_MAX / 10,
                               field_ms_max / 1000,
                               field_ms_max - now_ms,
                               (field_ms_max - now_ms) / 1000};
    uint64_t dice = prng_below(&generator->random, 36);
    uint8_t bit = PICK(generator, bits);
    uint64_t limit = dice < 12 ? PICK(generator, others) : bit < 64 ? UINT64_C(1) << bit : 0;
    char text[24];
    snprintf(text, sizeof text, "%s%" PRIu64, dice % 4 == 0 ? "-" : "", limit + dice % 3 - 1);
    sim_request_word(request, text);
}

static void
add_text(struct sim_generator *generator, struct sim_request *request)
{
    struct wire_writer text = {0};
    size_t bytes = PICK(generator, lengths);
    bytes += prng_below(&generator->random, 2);
    memset(wire_put_space(&text, bytes + 1), PICK(generator, "x9\xff"), bytes);
    sim_request_add(request, text.data, bytes);
    wire_writer_deinit(&text);
}

static void
add_pattern(struct sim_generator *generator, struct sim_request *request)
{
    static const char *const ends[] = {"[1-1]", "[3-1]", "[1-3]", "[^1-3]", "[1-", "[1",
                                       "[",     "[^",    "[\\1]", "[\\",    "\\",  "[]",
                                       "?",     "[1-]",  "**",    "[-1]"};
    char text[16];
    snprintf(text, sizeof text, "*%s", PICK(generator, ends));
    sim_request_word(request, text);
}

void
sim_generate_edge(struct sim_generator *generator, struct sim_request *request, uint32_t at)
{
    const char *old = (const char *)request->argv[at].data, *rest = old + strspn(old, "(-+#");
    bool is_number = isdigit((unsigned char)*rest) || strcmp(rest, "inf") == 0;
    bool is_id = strchr("xX", *request->argv[0].data) && (!*rest || strpbrk(rest, "-*$>"));
    uint64_t dice = prng_below(&generator->random, 8);
    if (!is_id && strpbrk(old, "*?") && dice > 0)
        add_pattern(generator, request);
    else if (is_id && dice > 0)
        sim_request_word(request, PICK(generator, ids));
    else if (is_number && dice > (strchr(old, '.') ? 5 : 1))
        add_integer(generator, request);
    else if (is_number && dice > 0)
        sim_request_word(request, PICK(generator, reals));
    else if (dice < 6)
        add_text(generator, request);
    else
        add_integer(generator, request);
    mem_free((void *)old);
    request->argv[at] = request->argv[--request->argc];
}

/* ---- scripts ---- */

/*
 * Lua expressions of each kind. Where `piece_count` is set, up to so many are joined in a string.
 * None depends on an address, or on how a processor converts a number that no integer can hold.
 */
static const struct {
    char kind;
    uint8_t piece_count;
    const char *values; /* separated by ` */
} kinds[] = {
    {'i', 0, "0`1`2`3`4`5`-1`-2`-3`-4`-5`1.5`'2'`31`32`33`127`128`129`255`256`257`1000`1001`14`15"},
    {'n', 0,
     "0`1`-1`0.5`-2.5`127`128`-32`-33`-128`-129`255`256`32767`-32768`-32769`65535`65536`2147483647`"
     "2147483648`-2147483648`-2147483649`4294967295`4294967296`9007199254740992`1e14`1e15`0.1"},
    {'s', 4, "a`b`ab`A`Z`z`1`9` `(`)`%`.`-`]`\\0`\\n`\\r`\\127`\\255`/`\"`\\\\`\\31"},
    {'p', 5,
     "a`b`.`%a`%d`%s`%w`%A`%l`%u`%p`%x`%c`%z`%`%%`%.`[ab]`[^a]`[a-b]`[%d-]`[]]`[`[^`[a-`*`+`-`?`^`$"
     "`"
     "(`)`()`(a)`(.-)`(.*)`%1`%2`%0`%9`%b()`%b(`%f[%w]`%f[^a]`%f`\\0"},
    {'r', 3, "x`%0`%1`%2`%9`%%`%`%a"},
    {'f', 4, "b`B`h`H`l`L`T`i`I2`i3`i8`I9`i32`i33`i0`f`d`x`s`c`c0`c2`c9`<`>`!`!2`!3`!8`!0` `q"},
    {'j', 6,
     "[`]`{`}`,`:`\"a\"`\"a\":`\"`1`-`0`9`.5`e2`+`0x1`null`true`false`nan`inf`Infinity` `\\t`\\0`"
     "\"\\\\u007f\"`\"\\\\u0080\"`\"\\\\u07ff\"`\"\\\\u0800\"`\"\\\\ud7ff\"`\"\\\\ud800\\\\udc00\"`"
     "\"\\\\udbff\\\\udfff\"`\"\\\\ud800\\\\ue000\"`\"\\\\udc00\"`\"\\\\ue000\"`\"\\\\uffff\"`"
     "\"\\\\u12\"`\"\\\\b\\\\f\\\\r\\\\t\"`[1,2]`{\"a\":[]}`[[[1]]]`[1,]"},
    {'m', 6,
     "\\0`\\1`\\1`\\0\\0\\0\\1`\\127`\\128`\\129`\\143`\\144`\\145`\\159`\\160`\\161`\\191`\\192`"
     "\\193`\\194`\\195`\\196`\\202\\63\\192\\0\\0`\\203\\63\\248\\0\\0\\0\\0\\0\\0`\\204`\\205`"
     "\\206`\\207\\0\\0`\\208`\\209`\\210`\\211\\255\\255`\\217`\\218\\0`\\219\\0\\0\\0`\\220\\0`"
     "\\221\\0\\0\\0`\\222\\0`\\223\\0\\0\\0`\\224`\\255"},
    {'t', 0,
     "t`t`t`{}`{'b', 'a'}`{1, {2, {3}}}`{a = 1}`{[2] = 1}`{[10] = 1}`{[11] = 1}`{[0] = 1}`"
     "{[1.5] = 1}`{[true] = 1}`{ok = 'a'}`{err = 'a b'}`{ok = 1}`{err = 1}`{double = 1.5}`"
     "{double = 'a'}`{map = {a = 1}}`{map = 1}`{set = {a = 1}}`{big_number = '1\\r\\n'}`"
     "{verbatim_string = {format = 'a', string = 'b'}}`{verbatim_string = {}}`{true, false}"},
    {'b', 0, "true`false`nil`'on'`'off'`'null'"},
    {'c', 0, "'get'`'set'`'incr'`'time'`'select'`'ping'`'flushall'`'eval'`'none'`'k'`'k'`1`0.1"},
    {'w', 0, "'collect'`'step'`'stop'`'#'`'%d'`'%5.1f'`'%q'`'return 1'`'return +'`'\\27Lua'"},
    {'F', 0,
     "type`error`function() end`function(a) return a end`function() return false end`"
     "function(a, b) return a > b end`function() return {} end`function() error({err = 'E'}) end"},
    {'L', 0,
     "string.rep('x', 31)`string.rep('x', 32)`string.rep('x', 255)`string.rep('x', 256)`"
     "string.rep('x', 65535)`string.rep('x', 65536)`list(15)`list(16)`nest(15)`nest(16)`nest(17)`"
     "nest(16, 1)`nest(17, 1)`nest(199)`nest(200)`nest(201)`nest(1000)`nest(1001)`cjson.null`1 / "
     "0"}};

/* The first release's interpreter has the functions before the row "bit", and none of kind F or L.
 */
static const struct {
    const char *names, *kinds;
} functions[] = {
    {"redis.call redis.pcall", "ccc"},
    {"redis.error_reply redis.status_reply string.len string.lower string.upper", "s"},
    {"redis.log", "iss"},
    {"tonumber math.floor math.ceil math.abs math.max math.min", "nn"},
    {"type assert error", "si"},
    {"unpack table.remove table.insert table.getn ipairs pairs", "tii"},
    {"table.concat", "tsii"},
    {"string.sub", "sii"},
    {"bit.tobit bit.bnot bit.band bit.bor bit.bxor bit.bswap", "nn"},
    {"bit.lshift bit.rshift bit.arshift bit.rol bit.ror bit.tohex", "ni"},
    {"string.find string.match string.gmatch", "spib"},
    {"string.gsub", "spri"},
    {"string.gsub table.sort table.foreach table.foreachi", "spF"},
    {"table.sort table.foreach table.foreachi xpcall pcall load coroutine.wrap", "tF"},
    {"pcall xpcall load", "FF"},
    {"string.rep", "si"},
    {"rawget rawset next setmetatable getmetatable", "tii"},
    {"collectgarbage loadstring select", "ws"},
    {"math.random math.randomseed redis.setresp redis.set_repl redis.sha1hex", "ii"},
    {"redis.acl_check_cmd redis.register_function", "cc"},
    {"struct.pack struct.size", "fnns"},
    {"struct.pack", "fss"},
    {"struct.unpack", "fmi"},
    {"cjson.decode", "j"},
    {"cjson.encode cmsgpack.pack", "t"},
    {"cjson.encode cmsgpack.pack", "n"},
    {"cjson.encode cmsgpack.pack", "s"},
    {"cjson.encode cmsgpack.pack assert", "L"},
    {"cmsgpack.unpack cmsgpack.unpack_one cmsgpack.unpack_limit", "mii"},
    {"cjson.encode_number_precision cjson.encode_max_depth cjson.decode_max_depth", "i"},
    {"cjson.encode_invalid_numbers cjson.decode_invalid_numbers cjson.encode_keep_buffer "
     "cjson.encode_sparse_array",
     "bii"}};
#define FROZEN_ROW_COUNT 8

#define HELPERS                                                                                   \
    "local function list(n) local l = {} for i = 1, n do l[i] = i end return l end "              \
    "local function nest(n, keyed) local v = 1 for i = 1, n do v = keyed and {a = v} or {v} end " \
    "return v end "
/* A reply would round numbers, and cannot show an iterator. */
#define SHOW "for i = 1, 4 do if type(r[i]) == 'number' then r[i] = tostring(r[i]) end end "
#define ITERATE "if type(r[1]) == 'function' then r = {{pcall(r[1], t)}, {pcall(r[1], t)}} end "

static void
put_text(struct wire_writer *out, const char *text)
{
    wire_put_raw(out, text, strlen(text));
}

static void
put_one_of(struct sim_generator *generator, const char *list, char separator,
           struct wire_writer *out)
{
    const char *chosen = list;
    for (uint64_t count = 2; (list = strchr(list, separator)); count++) {
        list++;
        chosen = prng_below(&generator->random, count) == 0 ? list : chosen;
    }
    wire_put_raw(out, chosen, (size_t)(strchrnul(chosen, separator) - chosen));
}

static void
put_value(struct sim_generator *generator, char kind, struct wire_writer *out)
{
    size_t row = 0;
    while (kinds[row].kind != kind)
        row++;
    bool is_string = kinds[row].piece_count > 0;
    uint64_t count = is_string ? prng_below(&generator->random, kinds[row].piece_count + 1u) : 1;
    wire_put_raw(out, "'", is_string);
    while (count-- > 0) {
        put_one_of(generator, kinds[row].values, '`', out);
        put_text(out, is_string && count > 0 ? "' .. '" : ""); /* which ends an escape */
    }
    wire_put_raw(out, "'", is_string);
}

bool
sim_generate_library_call(struct sim_generator *generator, size_t row, bool is_frozen,
                          struct wire_writer *out)
{
    if (row >= (is_frozen ? FROZEN_ROW_COUNT : BASE_COUNT_OF(functions)))
        return false;
    const char *wanted = functions[row].kinds;
    size_t count = strlen(wanted);
    if (prng_below(&generator->random, 2))
        count = prng_below(&generator->random, count + 2);
    put_text(out, strchr(wanted, 'L') ? HELPERS : "");
    put_text(out, "local t = {3, 1, 2} local r = {");
    put_one_of(generator, functions[row].names, ' ', out);
    for (size_t i = 0; i < count; i++) {
        put_text(out, i ? ", " : "(");
        if (i < strlen(wanted) && prng_below(&generator->random, 7) > 0)
            put_value(generator, wanted[i], out);
        else
            put_value(generator, "istbF"[prng_below(&generator->random, is_frozen ? 4 : 5)], out);
    }
    put_text(out, count ? ")} " : "()} ");
    put_text(out, is_frozen ? SHOW "return {r, t}" : ITERATE SHOW "return {r, t}");
    return true;
}

void
sim_generate_expression(struct sim_generator *generator, struct wire_writer *out)
{
    static const char forms[] =
        "return {_ o _}`return {_ o _ o _}`return {( u _ o _)}`return _`return '' .. (_ o _)`"
        "local a = _ a[_] = _ return {a[_], a.a}`local a, b = _, _, _ return {b, a}`"
        "local n = 0 for i = _, _, _ do n = n + 1 if n > 9 then break end end return n`"
        "local n = 0 for k, v in pairs(_) do n = n + 1 end return n`local a = _ return a(_)`"
        "t[_] = _ t[_] = nil return {#t, t}`if _ then return 1 elseif _ then return 2 end";
    struct wire_writer form = {0};
    put_one_of(generator, forms, '`', &form);
    wire_put_u8(&form, 0);
    put_text(out, "local t = {3, 1, 2} ");
    for (const char *at = (const char *)form.data; *at; at++) {
        bool is_word = at > (const char *)form.data && strchr(" (", at[-1]) && at[1] == ' ';
        if (*at == '_')
            put_value(generator, "iiinsstb"[prng_below(&generator->random, 8)], out);
        else if (is_word && *at == 'o')
            put_one_of(generator, "+ - * .. == ~= < <= > >= and or", ' ', out);
        else if (is_word && *at == 'u')
            put_one_of(generator, "- not #", ' ', out);
        else
            wire_put_u8(out, (uint8_t)*at);
    }
    wire_writer_deinit(&form);
}
