/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What bounds a script (kv/lua/vm.h). Lua's hook counts only instructions, so every library
 * function must charge steps in proportion to its work, or read the clock. The store is a stub.
 * Preemption needs real time, so kv/lua/limits_test.c tests it.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/units.h"
#include "kv/lua/vm_internal.h"
#include "tests/scenario/fixture/store.h"
#include "skein/log.h"

#define LOOP_COUNT 20
#define TOO_DEEP "-ERR reached lua stack limit\r\n"
#define STOPPED "-ERR the script was stopped and has written nothing: "

static struct kv_lua *vm;
static struct wire_writer out, stored_reply;
static uint64_t clock_ns, late_count, clock_count, call_count, pause_count;
static char logged[1024];

static uint64_t
read_clock(void)
{
    if (++clock_count == late_count)
        clock_ns += 2 * SECOND_NS;
    return clock_ns;
}

static bool
count_pause(struct kv_lua_run *run)
{
    pause_count++;
    return false;
}

/* "store TEXT" sets the reply to itself and to all later commands. */
static struct kv_arg
call(struct kv_lua_run *run, const struct kv_arg *argv, uint32_t argc, bool resp3)
{
    call_count++;
    if (vm_is(argv[0], "store")) {
        stored_reply.count = 0;
        wire_put_raw(&stored_reply, argv[1].data, argv[1].count);
    }
    run->steps += vm_is(argv[0], "work") ? 1000000 : 0;
    run->aborted |= vm_is(argv[0], "overflow");
    clock_ns += vm_is(argv[0], "linger") ? 2 * SECOND_NS : 0;
    return stored_reply.count ? (struct kv_arg){stored_reply.data, stored_reply.count}
                              : RIG_TEXT(":0\r\n");
}

static void
keep_line(void *owner, const char *line, uint64_t line_bytes)
{
    snprintf(logged, sizeof logged, "%.*s", (int)line_bytes, line);
}

static struct kv_lua_run
new_run(void)
{
    out.count = stored_reply.count = clock_count = call_count = pause_count = 0;
    return (struct kv_lua_run){.call = call,
                               .pause = count_pause,
                               .now_ns = read_clock,
                               .deadline_ns = clock_ns + SECOND_NS,
                               .out = &out,
                               .out_bytes_max = 1 << 20,
                               .steps_max = KV_LUA_STEPS_MAX};
}

static void
require_reply(const char *what, const char *wanted)
{
    wire_put_u8(&out, 0);
    EXPECT_THAT(rig_fits((const char *)out.data, wanted), "%.200s gives %.200s", what, out.data);
}

/* **Returns** the steps of @script. */
static uint64_t
eval(const char *script, const char *wanted)
{
    struct kv_lua_run run = new_run();
    kv_lua_eval(vm, &run, rig_word(script));
    require_reply(script, wanted);
    return run.steps;
}

static void
reopen(void)
{
    kv_lua_close(vm);
    vm = kv_lua_open(NULL);
}

struct price {
    uint64_t steps, clock_count;
};

/* In @statement, s has 4,096 letters, n as many digits, t 1,000 numbers, and e nothing. */
static struct price
price_of(const char *value, const char *statement)
{
    struct price prices[2];
    char script[512];
    for (int i = 0; i < 2; i++) {
        snprintf(script, sizeof script,
                 "local s, n, t, e = ('x'):rep(4096), ('0'):rep(4096), {}, {} "
                 "for i = 1, 1000 do t[i] = i end local v = %s for i = 1, %2d do %s end",
                 value ? value : "nil", i * LOOP_COUNT, statement);
        reopen();
        prices[i].steps = eval(script, "$-1\r\n");
        prices[i].clock_count = clock_count;
        EXPECT_THAT(vm->text.count == 0, "%s leaves text", statement);
    }
    return (struct price){(prices[1].steps - prices[0].steps) / LOOP_COUNT,
                          (prices[1].clock_count - prices[0].clock_count) / LOOP_COUNT};
}

static const struct {
    const char *statement;
    uint64_t steps_min; /* 0: it is cheap */
    const char *value;  /* of v, which is free */
} prices[] = {
    {"v = s .. i", 128},
    {"s:rep(8)", 1024, "s:rep(8)"},
    {"bit.bor(n)", 1024},
    {"math.max(n)", 1024},
    {"math.min(n)", 1024},
    {"string.char(n)", 1024},
    {"string.format('%d', n)", 1024},
    {"loadstring(n)", 4096},
    {"load(v:gmatch('.'))", 1000, "(' '):rep(100)"},
    {"unpack(t)", 1000},
    {"table.insert(t, 1, 0)", 1000},
    {"table.remove(t, 1)", 900},
    {"table.insert(t, 1) table.remove(t)", 0},
    {"table.remove(t, 0)", 0},
    {"table.sort(t)", 20000},
    {"table.sort(t, rawequal)", 20000},
    {"table.foreach(e, type)", 15},
    {"table.foreachi(e, type)", 15},
    {"coroutine.create(v)", 200, "function() end"},
    {"coroutine.wrap(v)", 200, "function() end"},
    {"pcall(error)", 100},
    {"xpcall(error, type)", 100},
    {"pcall(cjson.encode, v)", 100, "{1, type}"},
    {"collectgarbage()", 10000},
    {"collectgarbage('step')", 10000},
    {"collectgarbage('count')", 0},
    {"s:find('y', 1, true)", 128},
    {"s:find('^x*')", 4096},
    {"s:find('%d')", 8192},
    {"s:find(v)", 2048, "'^[' .. n .. ']'"},
    {"v:find('^%b()')", 1024, "'(' .. s"},
    {"s:find(v)", 1000, "'^(x)' .. ('%1'):rep(500)"},
    {"s:find(v)", 310, "'^(' .. ('x'):rep(64) .. ')' .. ('%1'):rep(63)"},
    {"cjson.encode(s)", 1024},
    {"cjson.encode(v)", 1000, "('\\n'):rep(100)"},
    {"cjson.encode(t)", 30000},
    {"cjson.decode(v)", 10000, "cjson.encode(t)"},
    {"cjson.decode(v)", 512, "(' '):rep(4096) .. 1"},
    {"cmsgpack.unpack(v)", 4000, "('\\1'):rep(1000)"},
    {"struct.pack('b', n)", 1024},
    {"struct.size(v)", 8192, "(' '):rep(4096)"},
    {"redis.sha1hex(s)", 2048},
    {"redis.log(redis.LOG_VERBOSE, 'a')", 100},
    {"redis.log(redis.LOG_NOTICE, 'a')", 10000},
    {"redis.call('get', s)", 1024},
    {"redis.call('del', 1, 2, 3, 4, 5, 6, 7, 8, 9)", 300},
    {"redis.call('get')", 240, "redis.call('store', '$4096\\r\\n' .. s .. '\\r\\n')"},
    {"redis.call('get')", 4000, "redis.call('store', '*1000\\r\\n' .. (':1\\r\\n'):rep(1000))"}};

static void
check_prices(void)
{
    for (size_t i = 0; i < BASE_COUNT_OF(prices); i++) {
        uint64_t steps = price_of(prices[i].value, prices[i].statement).steps;
        EXPECT_THAT(prices[i].steps_min ? steps >= prices[i].steps_min : steps < 100,
                    "%s costs %" PRIu64 " steps", prices[i].statement, steps);
    }
    uint64_t steps = eval("local t = {} for i = 1, 1000 do t[i] = i end return t", "*1000...");
    steps -= eval("local t = {} for i = 1, 1000 do t[i] = i end return 1", ":1...");
    EXPECT_THAT(steps >= 3000, "a long result costs %" PRIu64 " steps", steps);
}

/* Reading the clock is costly too, so it happens only as often as the work may be long. */
static void
check_clock(void)
{
    static const struct {
        const char *statement;
        uint64_t count_min, count_max;
    } rows[] = {{"for j = 1, 300 do end", 3, 4},
                {"s:find('%d')", 1, 3},
                {"table.foreach(e, type)", 1, 2},
                {"table.foreachi(e, type)", 1, 2},
                {"redis.call('get')", 1, 2}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        uint64_t count = price_of(NULL, rows[i].statement).clock_count;
        EXPECT_THAT(count >= rows[i].count_min && count <= rows[i].count_max,
                    "%s reads the clock %" PRIu64 " times", rows[i].statement, count);
    }
    clock_ns += 1000 * SECOND_NS;
    reopen();
    eval("return os.clock()", ":0\r\n");
    EXPECT_THAT(pause_count == 0, "a short script pauses");
    eval("for i = 1, 12 do redis.call('work') end", "$-1\r\n");
    EXPECT_THAT(pause_count == 2, "12 million steps have %" PRIu64 " pauses", pause_count);
}

/* A script that has hit a limit calls no further command, even if it catches the error. */
static void
check_limits(void)
{
    static const char *const rows[][2] = {
        {"redis.call('linger') redis.call('get')", STOPPED "it ran for too long\r\n"},
        {"pcall(redis.call, 'linger') redis.call('get')", STOPPED "it ran for too long\r\n"},
        {"redis.pcall('overflow') redis.call('get')",
         STOPPED "it wrote too much; a script or a transaction may write 32 MiB\r\n"}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        eval(rows[i][0], rows[i][1]);
        EXPECT_THAT(call_count == 1, "%s goes on", rows[i][0]);
    }
    reopen();
    uint64_t steps = eval("return 1", ":1\r\n");
    for (uint64_t missing = 0; missing < 2; missing++) {
        reopen();
        struct kv_lua_run run = new_run();
        run.steps_max = steps - missing;
        kv_lua_eval(vm, &run, rig_word("return 1"));
        require_reply("the last step", missing ? STOPPED "it took too many steps\r\n" : ":1\r\n");
        EXPECT_THAT(run.aborted == missing, "the caller is misinformed");
    }
}

static void
ignore_function(void *owner, const struct kv_lua_function *function)
{
}

/* The time may be up at any look at the clock. What was compiled only in part is not kept. */
static void
check_late_compiling(void)
{
    char script[4096], library[4096];
    snprintf(script, sizeof script, "%3000s", "return 1");
    snprintf(library, sizeof library, "#!lua name=l\nredis.register_function('e', type) %3000s",
             "redis.register_function('f', function() return 1 end)");
    for (uint64_t i = 2; i < 24; i++) {
        bool is_library = i % 2;
        reopen();
        struct kv_lua_run run = new_run();
        late_count = i / 2;
        if (is_library)
            (void)kv_lua_library(vm, &run, rig_word(library), ignore_function, NULL);
        else
            kv_lua_eval(vm, &run, rig_word(script));
        late_count = 0;
        run = new_run();
        if (is_library)
            kv_lua_fcall(vm, &run, rig_word(library), RIG_TEXT("f"));
        else
            kv_lua_eval(vm, &run, rig_word(script));
        require_reply("a text that was once compiled too late", ":1\r\n");
    }
}

/* **Returns** whether a comment of @bytes that has @number had to be compiled. */
static bool
is_compiled(int number, size_t bytes, const char *wanted)
{
    char *text = mem_alloc(bytes + 1);
    snprintf(text, bytes + 1, "--%*d", (int)bytes - 2, number);
    uint64_t steps = eval(text, wanted);
    mem_free(text);
    return steps >= bytes;
}

static void
check_cache(void)
{
    const size_t most = KV_LUA_TEXT_BYTES_MAX;
    reopen();
    is_compiled(0, most + 1, "-ERR Error compiling ...: a script has at most 1048576 bytes\r\n");
    for (int round = 0; round < 2; round++) {
        EXPECT_THAT(is_compiled(0, 1000, "$-1\r\n"), "the cache grows without a limit");
        for (int i = 1; i <= 4; i++) {
            EXPECT_THAT(!is_compiled(0, 1000, "$-1\r\n"), "a script is compiled again");
            is_compiled(i, most, "$-1\r\n");
        }
    }
    struct kv_lua_run run = new_run();
    kv_lua_fcall(vm, &run,
                 RIG_TEXT("#!lua name=l\nredis.register_function('f', function() "
                          "return redis.call('get') end)"),
                 RIG_TEXT("f"));
    require_reply("a function whose library is not cached", ":0\r\n");
    eval("return #('x'):rep(2 ^ 21)", ":2097152\r\n");
    EXPECT_THAT(vm->text.capacity == 0, "a large buffer is kept");
    eval("return #('x'):rep(100)", ":100\r\n");
    EXPECT_THAT(vm->text.capacity > 0, "a small buffer is not kept");
}

/* RESP3 has types that no command of the store gives yet. */
static void
check_conversions(void)
{
    eval("return tostring(redis.call('store', '#t\\r\\n'))", "$4\r\ntrue\r\n");
    eval("return tostring(redis.call('store', '#f\\r\\n'))", "$5\r\nfalse\r\n");
    eval("return tostring(redis.call('store', '_\\r\\n'))", "$3\r\nnil\r\n");
    eval("return {7, verbatim_string = {format = 'txt'}}", "*1\r\n:7\r\n");
    reopen(); /* with a small stack */
    eval("return redis.call('store', ('*1\\r\\n'):rep(99) .. ':1\\r\\n')", "$[99:*1\r\n]:1\r\n");
    eval("local t = {} t[1] = t return t", "$[201:*1\r\n]" TOO_DEEP);
    eval("local t = {} t.set = {[t] = true} return t", "$[201:*1\r\n]" TOO_DEEP);
    eval("local t = {} t.map = {t} return t", "$[200:*2\r\n:1\r\n]*2\r\n" TOO_DEEP TOO_DEEP);
}

/* The text stays one quoted field of one line. */
static void
check_log(void)
{
    char wanted[512];
    eval("redis.log(redis.LOG_WARNING, 'a b', 1, {}, '\\n\\31\"\\\\\\127~')", "$-1\r\n");
    EXPECT_THAT(rig_fits(logged, "...text=\"a b 1  ?????~\"\n"), "the log has %s", logged);
    for (int first_bytes = 398; first_bytes <= 400; first_bytes++) {
        snprintf(wanted, sizeof wanted, "redis.log(3, ('0'):rep(%d), 'a', 'b')", first_bytes);
        eval(wanted, "$-1\r\n");
        snprintf(wanted, sizeof wanted, "...text=\"%0398d%c\"\n", 0, first_bytes > 398 ? '0' : ' ');
        EXPECT_THAT(rig_fits(logged, wanted), "the log has %s", logged);
    }
}

STORE_SCENARIO(steps)
{
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_WARN);
    sink.write = keep_line;
    struct skein_log_sink *outer = skein_log_set_sink(&sink);
    check_prices();
    check_clock();
    check_limits();
    check_late_compiling();
    check_cache();
    check_conversions();
    check_log();
    skein_log_set_sink(outer);
    kv_lua_close(vm);
    wire_writer_deinit(&out);
    wire_writer_deinit(&stored_reply);
}
