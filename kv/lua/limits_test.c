/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a script can fail only itself. Each allocation fails in turn, seeded random scripts call
 * every library function with extreme arguments, and the time limit and SCRIPT KILL stop whatever
 * the interpreter is doing. Time is the thread's processor time, so a busy machine does not matter.
 *
 *   kv_limits_test [FIRST_SEED SEED_COUNT]
 */
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <cmocka.h>

#include "base/units.h"
#include "kv/command/edition.h"
#include "kv/lua/vm_internal.h"
#include "kv/machine/scripting.h"
#include "resp/resp_reply.h"
#include "skein/error.h"
#include "skein/runtime.h"
#include "tests/support/kv_machine_fixture.h"

#define MIB ((size_t)1 << 20)
#define NO_MEMORY "-" KV_LUA_STOPPED KV_LUA_OUT_OF_MEMORY "\r\n"

static uint64_t first_seed = 1, seed_count = 300;
static struct wire_writer out;

static struct kv_arg
word(const char *text)
{
    return (struct kv_arg){(const uint8_t *)text, strlen(text)};
}

static const char *
text_of(struct wire_writer *reply)
{
    wire_put_u8(reply, 0);
    reply->count = 0;
    return (const char *)reply->data;
}

/* ---- each allocation in turn ---- */

#define WORK                                                                        \
    "local t = {} for i = 1, 70 do t[i] = i t['k' .. i] = {i} end "                 \
    "local co = coroutine.wrap(function(...) coroutine.yield(...) error('x') end) " \
    "co(unpack(t)) pcall(co) coroutine.resume(coroutine.create(function() end)) "   \
    "local function deep(n) return n > 0 and 1 + deep(n - 1) or 0 end deep(200) "   \
    "xpcall(error, tostring) loadstring('return function(a) return a end')() "      \
    "loadstring('a syntax error') table.sort(t) collectgarbage() "                  \
    "local s = table.concat(t, ','):rep(50):upper():gsub('%d+', '<%0>'):format() "  \
    "cjson.decode(cjson.encode({s, t.k1})) cmsgpack.unpack(cmsgpack.pack(t.k2)) "   \
    "struct.unpack('s', struct.pack('s', 'a')) redis.call('lrange', 'list', 0, -1) "
#define WRITES                                                                              \
    "redis.call('set', 'k', s) redis.call('append', 'big', 'x') redis.call('del', 'list') " \
    "for i = 1, 9 do redis.call('hset', 'h', i, s) end "
#define RESULT "return {7, {ok = 'done'}}"
#define REPLY "*2\r\n:7\r\n+done\r\n"
#define LIBRARY(name)                                                                         \
    "#!lua name=" name "\nredis.register_function('" name "', function() " WORK WRITES RESULT \
    " end)"

/* As a leader or a reader runs it. @nth: the allocation that fails. Returns whether there was one.
 */
static bool
attempt(struct bench *bench, const char *const words[3], uint64_t nth)
{
    const struct replica_resolver_ops *resolver = kv_machine_ops.resolver;
    const struct kv_arg argv[] = {word(words[0]), word(words[1]), word(words[2])};
    struct wire_writer batch = {0}, entry = {0};
    kv_batch_begin(&batch, &bench_limits);
    kv_batch_require(&batch, KV_EDITION);
    kv_batch_add(&batch, argv, BASE_COUNT_OF(argv));
    struct replica_command command = {.time_ms = bench->time_ms,
                                      .data = bytes_borrow(batch.data, batch.count),
                                      .edition = KV_EDITION};
    bool is_query = strcmp(words[0], "eval_ro") == 0;
    mem_fail_at(nth);
    if (is_query) {
        bench_run(bench, &batch, true);
    } else {
        resolver->begin(bench->machine);
        (void)resolver->resolve(bench->machine, &command,
                                REPLICA_RESOLVE_NEEDED | REPLICA_RESOLVE_LONG, &entry);
    }
    bool has_failed = mem_fail_at(0) >= nth && nth > 0;
    if (!is_query) {
        resolver->end(bench->machine);
        bench_run(bench, &entry, false);
    }
    wire_writer_deinit(&batch);
    wire_writer_deinit(&entry);
    assert_int_equal(kv_machine_keys(bench->machine)->failure, 0);
    return has_failed;
}

static void
fail_each(const char *const words[3], const char *wanted)
{
    uint64_t stopped_count = 0;
    for (uint64_t nth = 1, has_failed = true; has_failed; nth++) {
        struct bench bench = bench_open(NULL);
        /* For the others the interpreter is new, so opening it fails too. */
        if (strcmp(words[0], "fcall") == 0)
            attempt(&bench, (const char *const[]){"function", "load", LIBRARY("f")}, 0);
        bench_call(&bench, "rpush list a b c", false);
        bench_call(&bench, "setrange big 5000 x", false);
        uint32_t before = kv_machine_checksum(bench.machine);
        has_failed = attempt(&bench, words, nth);
        const char *reply = (const char *)bench.reply.data;
        if (strcmp(reply, NO_MEMORY) == 0 || strncmp(reply, "-OOM ", 5) == 0) {
            stopped_count++;
            assert_int_equal(kv_machine_checksum(bench.machine), before);
            attempt(&bench, words, 0);
        }
        if (strcmp((const char *)bench.reply.data, wanted) != 0)
            fail_msg("%s, allocation %" PRIu64 ": %s", words[0], nth, bench.reply.data);
        bench_close(&bench);
    }
    assert_true(stopped_count > 500);
}

static void
each_allocation_may_fail(void **state)
{
    fail_each((const char *const[]){"eval", WORK WRITES RESULT, "0"}, REPLY);
    fail_each((const char *const[]){"eval_ro", WORK RESULT, "0"}, REPLY);
    fail_each((const char *const[]){"function", "load", LIBRARY("g")}, "$1\r\ng\r\n");
    fail_each((const char *const[]){"fcall", "f", "0"}, REPLY);
}

static bool
attempt_frozen(const char *script, bool is_query, uint64_t nth)
{
    const struct kv_arg argv[] = {word(is_query ? "eval_ro" : "eval"), word(script), word("1"),
                                  word("k"), word("argument")};
    struct bench bench = bench_open(NULL);
    struct wire_writer batch = {0};
    kv_batch_begin(&batch, &bench_limits);
    kv_batch_add(&batch, argv, BASE_COUNT_OF(argv));
    mem_fail_at(nth);
    bench_run(&bench, &batch, is_query);
    bool has_failed = mem_fail_at(0) >= nth;
    if (!strstr((const char *)bench.reply.data, has_failed ? "has no memory" : "+ARGUMENTAR"))
        fail_msg("allocation %" PRIu64 ": %s", nth, bench.reply.data);
    /* A write is in the log, so it stops the machine instead. */
    assert_int_equal(kv_machine_keys(bench.machine)->failure,
                     has_failed && !is_query ? -SKEIN_ENOMEM : 0);
    wire_writer_deinit(&batch);
    bench_close(&bench);
    return has_failed;
}

/* It takes memory in blocks, so a string of each length moves their ends to every allocation. */
static void
each_allocation_of_the_frozen_interpreter_may_fail(void **state)
{
    static char script[20000];
    for (int length = 0; length < 17000; length += 16) {
        snprintf(
            script, sizeof script,
            "local t = {'%*s', a = tostring(1.5)} table.insert(t, redis.call('mget', KEYS[1])) "
            "t = {string.upper(ARGV[1]), string.upper(string.sub(ARGV[1], 1, 2))} "
            "return redis.status_reply(table.concat(t) .. redis.call('strlen', KEYS[1]))",
            length, "");
        for (uint64_t nth = 1; attempt_frozen(script, length % 64 != 0, nth); nth++)
            continue;
    }
}

/* ---- memory that scripts share ---- */

static struct kv_lua *other_vm;

static const char *
eval(struct kv_lua *vm, struct kv_lua_run run, const char *script)
{
    run.out = &out;
    run.out_bytes_max = MIB;
    run.steps_max = run.steps_max ? run.steps_max : UINT64_MAX;
    kv_lua_eval(vm, &run, word(script));
    return text_of(&out);
}

#define HOLD(mebibytes) \
    "local s, t = ('x'):rep(2^16), {} for i = 1, " #mebibytes " * 16 do t[i] = s .. i end "

static struct kv_arg
run_others(struct kv_lua_run *run, const struct kv_arg *argv, uint32_t argc, bool resp3)
{
    assert_string_equal(eval(other_vm, (struct kv_lua_run){0}, HOLD(6)), NO_MEMORY);
    assert_string_equal(eval(other_vm, (struct kv_lua_run){0}, "return 1"), ":1\r\n");
    return word(":2\r\n");
}

static void
running_scripts_share_a_pool(void **state)
{
    static const char *const greedy[] = {
        HOLD(9), "return #('x'):rep(2^24)", "local t = {} for i = 1, 2e5 do t[i] = {} end",
        "local t = {} for i = 1, 20 do t = {t, t, 'some text'} end return #cjson.encode(t)"};
    struct kv_lua_pool pool = {.bytes_max = 8 * MIB};
    struct kv_lua *vm = kv_lua_open(&pool);
    other_vm = kv_lua_open(&pool);
    for (size_t i = 0; i < BASE_COUNT_OF(greedy); i++)
        assert_string_equal(eval(vm, (struct kv_lua_run){0}, greedy[i]), NO_MEMORY);
    assert_string_equal(
        eval(vm, (struct kv_lua_run){.call = run_others}, HOLD(7) "return redis.call('x')"),
        ":2\r\n");
    assert_string_equal(eval(other_vm, (struct kv_lua_run){0}, HOLD(6)), "$-1\r\n");
    assert_non_null(strstr(eval(vm, (struct kv_lua_run){0}, "error(('x'):rep(2^20 + 2000))"),
                           "its result is too large"));
    kv_lua_close(vm);
    kv_lua_close(other_vm);
}

static void
a_list_of_functions_is_bounded(void **state)
{
    struct bench bench = bench_open(NULL);
    attempt(&bench,
            (const char *const[]){"function", "load",
                                  "#!lua name=l\nlocal s = ('x'):rep(2^23) for i = 1, 9000 do "
                                  "redis.register_function{function_name = 'f' .. i, "
                                  "callback = type, description = s} end"},
            0);
    attempt(&bench, (const char *const[]){"function", "list", "withcode"}, 0);
    assert_string_equal(bench.reply.data, "-ERR the libraries are too large\r\n");
    bench_close(&bench);
}

/* ---- time ---- */

static uint64_t started_ns;

static uint64_t
cpu_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (uint64_t)now.tv_sec * 1000 * MS_NS + (uint64_t)now.tv_nsec;
}

static bool
kill_soon(struct kv_lua_run *run)
{
    return started_ns && cpu_ns() > started_ns + 40 * MS_NS;
}

static struct kv_arg
start(struct kv_lua_run *run, const struct kv_arg *argv, uint32_t argc, bool resp3)
{
    started_ns = cpu_ns();
    if (!run->pause)
        run->deadline_ns = started_ns + 40 * MS_NS;
    return word(":0\r\n");
}

#define NUMBERS "local t = {} for i = 1, 2^19 do t[i] = i + 0.1 end "
/* A table with room for many keys, which `next` has to step over. */
#define HOLLOW \
    "local e, t = {}, {} for i = 1, 2^17 do e[-i] = 1 end for i = 1, 2^17 do e[-i] = nil end "

/* The first part prepares, and the second would take far too long. */
static const char *const endless[][2] = {
    /* These keys have one hash once the table has doubled, which is a single instruction. */
    {"local t = {} for i = 0, 65535 do local high = 2^30 + i "
     "t[struct.unpack('d', struct.pack('II', (i % 32768 * 131071 - high) % 2^32, high))] = 1 end",
     "t.more = 1 while true do end"},
    {"local a = ('x'):rep(1000)", "local t = {} for i = 1e6, 2e6 do t[i] = a .. i .. a end"},
    {NUMBERS, "while true do table.concat(t) end"},
    {NUMBERS, "while true do table.maxn(t) end"},
    {NUMBERS, "while true do table.sort(t) end"},
    {NUMBERS, "while true do cjson.decode(cjson.encode(t)) end"},
    {NUMBERS, "while true do cmsgpack.unpack(cmsgpack.pack(t)) end"},
    {"local s, t = ('0'):rep(2^22), {} for i = 1, 1e5 do t[i] = s end",
     "while true do table.foreachi(t, string.find) end"},
    {"local s = ('\\0'):rep(2^23)", "coroutine.wrap(function() while s <= s do end end)()"},
    {"local s = ('1'):rep(2^23)", "while true do pcall(tonumber, s) end"},
    {"local s = ('x'):rep(2^22)", "while true do s:upper():reverse():format() end"},
    {"local s = ('a'):rep(2^22)", "while true do s:find(('a'):rep(250) .. 'b', 1, true) end"},
    {"", "return ('a'):rep(60):gsub(('a*'):rep(60) .. 'b', '')"},
    {"", "while true do ('x'):rep(2^22) end"},
    {"", "while true do struct.pack('!1048576bi32' .. ('x'):rep(2^20), 1, 1) end"},
    {"", "while true do loadstring('local a; a = ' .. ('a and '):rep(1e5) .. 'a') end"},
    {HOLLOW "for i = 1, 1e5 do t[i] = e end", "return cjson.encode(t)"},
    {HOLLOW "for i = 1, 1e5 do t[i] = e end", "return cmsgpack.pack(t)"},
    {HOLLOW "e = {map = e} for i = 1, 1e5 do t[i] = e end", "return t"}};

static void
everything_can_be_stopped(void **state)
{
    if (!preempt_of_shard())
        skip();
    struct kv_lua *vm = kv_lua_open(NULL);
    for (size_t i = 0; i < 2 * BASE_COUNT_OF(endless); i++) {
        bool is_killed = i % 2;
        char script[1024];
        snprintf(script, sizeof script, "%s redis.call('start'); %s", endless[i / 2][0],
                 endless[i / 2][1]);
        started_ns = 0;
        const char *reply = eval(vm,
                                 (struct kv_lua_run){.call = start,
                                                     .pause = is_killed ? kill_soon : NULL,
                                                     .now_ns = cpu_ns,
                                                     .deadline_ns = UINT64_MAX},
                                 script);
        uint64_t took_ms = (cpu_ns() - started_ns) / MS_NS;
        if (!strstr(reply, is_killed ? "SCRIPT KILL" : "it ran for too long") || took_ms > 1000)
            fail_msg("%s\n  replied after %" PRIu64 " ms: %.200s", script, took_ms, reply);
    }
    kv_lua_close(vm);
}

static bool
go_on(struct kv_lua_run *run)
{
    run->seed++;
    return false;
}

static void
a_preempted_script_goes_on(void **state)
{
    if (!preempt_of_shard())
        skip();
    struct kv_lua *vm = kv_lua_open(NULL);
    struct kv_lua_run run = {.pause = go_on,
                             .now_ns = cpu_ns,
                             .deadline_ns = UINT64_MAX,
                             .out = &out,
                             .out_bytes_max = MIB,
                             .steps_max = UINT64_MAX};
    kv_lua_eval(vm, &run,
                word("local t = {} for i = 1, 999 do t[i] = i + 0.5 end "
                     "local want, begun = table.concat(t):rep(500), os.clock() "
                     "for i = 1000, 999 * 500 do t[i] = t[i - 999] end "
                     "repeat assert(table.concat(t) == want) until os.clock() > begun + 0.3 "
                     "return 1"));
    assert_string_equal(text_of(&out), ":1\r\n");
    assert_true(run.seed >= 5);
    kv_lua_close(vm);
}

/* ---- random scripts ---- */

/* F has every function of the sandbox, and v the values. */
static const char prelude[] =
    "local names, F = {}, {} "
    "for name, value in pairs(_G) do "
    "  if type(value) == 'function' then names[#names + 1] = name end "
    "  if type(value) == 'table' and name ~= '_G' and name ~= 'server' then "
    "    for field, f in pairs(value) do "
    "      if type(f) == 'function' and name .. field ~= 'redislog' then "
    "        names[#names + 1] = name .. '.' .. field end end end end "
    "table.sort(names) "
    "for i, name in ipairs(names) do local a, b = name:match('(%w+)%.?(.*)') "
    "  F[i] = b == '' and _G[a] or _G[a][b] end "
    "local function f(n) return F[n % #F + 1] end "
    "local loop, long = {}, {} loop[1] = loop loop.map = loop for i = 1, 7000 do long[i] = i end "
    "local function down(...) return 1, down(1, ...) end "
    "local v = {0, 1, -1, 2, 255, 7999, 2^31 - 1, -2^31, 2^32, 2^53, -2^63, 1e308, 1/0, 0/0, 0.5, "
    "  '', 'a', '\\0', '%', '%s%99.99f%q', '(.-)%1', '%b()', '%f[a]', '[', '.*.*.*b', '#', "
    "  ('a'):rep(70000), ('['):rep(1200), ('9'):rep(400), '\\221\\255\\255\\255\\255', "
    "  '{\"a\":[1,\"\\\\ud800\"]}', 'c0', '!8i32', 'c2147483647', 'return ...', 'get', 'count', "
    "  true, false, cjson.null, {}, {3, 1, 2}, {'b', 'a'}, {[2^31 - 1] = 1}, {err = 'e'}, loop, "
    "  long, _G, string, down, coroutine.yield, function(...) return ... end, "
    "  function() return true end, function() error(loop) end, coroutine.create(down), "
    "  coroutine.create(function(...) while true do coroutine.yield(...) end end)} ";

/* In a form, @ is a value, $ a library function, and & a statement. */
static void
put_statement(struct prng *prng, struct wire_writer *script, int depth)
{
    static const char *const forms[] = {
        "@ = $(@)",
        "@ = $(@, @)",
        "@ = $(@, @)",
        "@ = $(@, @, @)",
        "@ = {$(@, @, @, @)}",
        "@ = $($, @)",
        "@ = $(@, $)",
        "@ = $(@, @, $)",
        "$(@, unpack(long))",
        "@ = @ .. @",
        "@ = @ < @ or #@ + @[@]",
        "@[@] = @",
        "@(@, unpack(long))",
        "@ = setmetatable({}, {__index = $, __newindex = @, __call = $, __lt = $, __concat = @, "
        "__tostring = @, __mode = 'kv'})",
        "for a, b in $(@, @) do & end",
        "for i = 1, 40 do & end",
        "@ = function(...) & return ... end",
        "coroutine.wrap(function(...) & coroutine.yield(...) end)(unpack(long))",
        "xpcall(function() & end, function() & end)"};
    const char *form = forms[prng_below(prng, BASE_COUNT_OF(forms) - (depth < 3 ? 0 : 5))];
    for (; *form; form++) {
        char text[16] = {*form};
        if (*form == '@')
            snprintf(text, sizeof text, "v[%d]", 1 + (int)prng_below(prng, 58));
        else if (*form == '$')
            snprintf(text, sizeof text, "f(%d)", (int)prng_below(prng, 9999));
        if (*form == '&')
            put_statement(prng, script, depth + 1);
        else
            wire_put_raw(script, text, strlen(text));
    }
    wire_put_u8(script, ';');
}

static struct kv_arg
answer(struct kv_lua_run *run, const struct kv_arg *argv, uint32_t argc, bool resp3)
{
    return word(argc % 2 ? "*2\r\n$1\r\na\r\n%1\r\n:1\r\n,2.5\r\n" : "-ERR no\r\n");
}

static int
permit(struct kv_lua_run *run, const struct kv_arg *argv, uint32_t argc)
{
    return (int)argc % 3 - 1;
}

static void
put_text(struct wire_writer *script, const char *text)
{
    wire_put_raw(script, text, strlen(text));
}

static void
random_scripts_fail_only_themselves(void **state)
{
    struct kv_lua_pool pool = {.bytes_max = 8 * MIB};
    struct kv_lua *vm = kv_lua_open(&pool);
    struct wire_writer script = {0};
    uint64_t stopped_count = 0;
    for (uint64_t seed = first_seed; seed < first_seed + seed_count; seed++) {
        struct prng prng;
        prng_init(&prng, seed);
        put_text(&script, prelude);
        for (int i = 0; i < 60; i++) {
            put_text(&script, "pcall(function() ");
            put_statement(&prng, &script, 0);
            put_text(&script, " end) ");
        }
        put_text(&script, prng_chance(&prng, 1, 2) ? "return v[1]" : "return {unpack(v, 2, 45)}");
        mem_fail_at(prng_chance(&prng, 1, 4) ? 1 + prng_below(&prng, 6000) : 0);
        struct kv_lua_run run = {.call = answer,
                                 .permits = permit,
                                 .pause = go_on,
                                 .now_ns = cpu_ns,
                                 .deadline_ns = cpu_ns() + 100 * MS_NS,
                                 .seed = seed,
                                 .out = &out,
                                 .out_bytes_max = MIB,
                                 .steps_max = 3000000};
        kv_lua_eval(vm, &run, word(text_of(&script)));
        mem_fail_at(0);
        struct kv_reply_scan scan = {.resp3 = true};
        bool is_one_reply =
            kv_reply_scan(&scan, out.data, out.count, out.count) == 1 && scan.position == out.count;
        stopped_count += run.aborted;
        if (!is_one_reply || strstr(text_of(&out), "Error compiling"))
            fail_msg("kv_limits_test %" PRIu64 " 1: %.200s", seed, out.data);
        const char *next = eval(vm, (struct kv_lua_run){0},
                                "return cjson.encode({('a'):rep(2), math.pi, #KEYS, #string})");
        if (strcmp(next, "$26\r\n[\"aa\",3.1415926535898,0,0]\r\n") != 0 || pool.used_bytes)
            fail_msg("kv_limits_test %" PRIu64 " 1: the next script gives %.200s", seed, next);
    }
    print_message("%" PRIu64 " of %" PRIu64 " were stopped\n", stopped_count, seed_count);
    assert_true(seed_count < 100 || (stopped_count > 0 && stopped_count < seed_count));
    wire_writer_deinit(&script);
    kv_lua_close(vm);
}

static int
run_all(void *arg)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_allocation_may_fail),
        cmocka_unit_test(each_allocation_of_the_frozen_interpreter_may_fail),
        cmocka_unit_test(running_scripts_share_a_pool),
        cmocka_unit_test(a_list_of_functions_is_bounded),
        cmocka_unit_test(everything_can_be_stopped),
        cmocka_unit_test(a_preempted_script_goes_on),
        cmocka_unit_test(random_scripts_fail_only_themselves)};
    int result = cmocka_run_group_tests(tests, NULL, NULL);
    wire_writer_deinit(&out);
    return result;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    int result = 1;
    if (argc == 3) {
        first_seed = strtoull(argv[1], NULL, 10);
        seed_count = strtoull(argv[2], NULL, 10);
        cmocka_set_test_filter("random*");
    }
    options.shard_count = 1;
    options.pin = false;
    if (skein_runtime_run(&options, run_all, NULL, &result, why) < 0)
        fprintf(stderr, "%s\n", why);
    return result;
}
