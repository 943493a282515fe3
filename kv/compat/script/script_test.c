/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: EVAL does what the scripts of locks, counters and rate limiters want, as Redis does it;
 * whatever the text says, it ends, within its limits, and touches no key that it was not given.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/mem.h"
#include "base/prng.h"
#include "tests/support/kv_machine_fixture.h"
#include "kv/compat/script/script.h"
#include "kv/lua/script_cache.h"

static struct kv_arg
word(const char *text)
{
    return (struct kv_arg){(const uint8_t *)text, strlen(text)};
}

/* With KEYS[1] = k, KEYS[2] = other, ARGV[1] = @arg, ARGV[2] = 5000. */
static const char *
eval_text(struct bench *bench, const char *name, struct kv_arg text, const char *arg)
{
    const struct kv_arg argv[] = {word(name),    text,      word("2"),   word("k"),
                                  word("other"), word(arg), word("5000")};
    struct wire_writer batch = {0};
    kv_batch_begin(&batch, &bench->limits);
    kv_batch_add(&batch, argv, 7);
    bench_run(bench, &batch, strcmp(name, "eval_ro") == 0);
    wire_writer_deinit(&batch);
    return (const char *)bench->reply.data;
}

static const char *
eval(struct bench *bench, const char *text, const char *arg)
{
    return eval_text(bench, "eval", word(text), arg);
}

struct row {
    const char *text, *reply;
};

static void
check_rows(const struct row *rows, size_t count)
{
    struct bench bench = bench_open(NULL);
    for (size_t i = 0; i < count; i++) {
        const char *reply = eval(&bench, rows[i].text, "7");
        if (strcmp(reply, rows[i].reply) != 0)
            print_error("%s\n  wanted %s\n  got %s\n", rows[i].text, rows[i].reply, reply);
        assert_string_equal(reply, rows[i].reply);
    }
    bench_close(&bench);
}

static void
expressions(void **state)
{
    static const struct row rows[] = {
        {"", "$-1\r\n"},
        {"return", "$-1\r\n"},
        {"return 1;", ":1\r\n"},
        {"return 3.99", ":3\r\n"},
        {"return -2.7", ":-2\r\n"},
        {"return true", ":1\r\n"},
        {"return false", "$-1\r\n"},
        {"return 0/0", ":-9223372036854775808\r\n"},
        {"return 'a\\n\\65\"'", "$4\r\na\nA\"\r\n"},
        {"return [==[\nx]]y]==]", "$4\r\nx]]y\r\n"},
        {"return {1, 2, {3, 'a'}, nil, 4}", "*3\r\n:1\r\n:2\r\n*2\r\n:3\r\n$1\r\na\r\n"},
        {"return {ok = 'fine'}", "+fine\r\n"},
        {"return {err = 'MY bad'}", "-MY bad\r\n"},
        {"return 2 + 3 * 4 - 10 / 5 % 3", ":12\r\n"},
        {"return -2 * -3", ":6\r\n"},
        {"return (2 + 3) * 4", ":20\r\n"},
        {"return -7 % 3", ":2\r\n"},
        {"return '10' + 5", ":15\r\n"},
        {"return 1 .. 2 .. 'x' .. 1.5", "$6\r\n12x1.5\r\n"},
        {"return tostring(1e20) .. tostring(0.1) .. tostring(nil)", "$11\r\n1e+200.1nil\r\n"},
        {"return not nil == true and 1 < 2 and 'a' < 'b' and 2 >= 2", ":1\r\n"},
        {"return nil or false or 'x'", "$1\r\nx\r\n"},
        {"return 1 == '1'", "$-1\r\n"},
        {"return 1 ~= 2", ":1\r\n"},
        {"return #KEYS + #ARGV + #'abc'", ":7\r\n"},
        {"return {KEYS[1], KEYS[2], ARGV[1], KEYS[3]}",
         "*3\r\n$1\r\nk\r\n$5\r\nother\r\n$1\r\n7\r\n"},
        {"return tonumber('0x10') == nil and tonumber(' 12 ')", ":12\r\n"},
        {"return type(KEYS) .. type(1) .. type(tostring)", "$19\r\ntablenumberfunction\r\n"},
        {"return math.floor(2.5) + math.ceil(2.5) + math.max(1, 9, 3) + math.min(4, 2)", ":16\r\n"},
        {"return string.sub('hello', 2, -2) .. ('X'):lower() .. string.upper('y')",
         "$5\r\nellxY\r\n"},
        {"local t = {} t[2] = 'b' t[1] = 'a' t.x = 'c' return #t .. t.x .. t['x'] .. t[2]",
         "$4\r\n2ccb\r\n"},
        {"local t = {3, 4} table.insert(t, 5) table.insert(t, 1, 2) return table.concat(t, '-')",
         "$7\r\n2-3-4-5\r\n"},
        {"local t = {3, 4, 5} local x = table.remove(t, 1) return {x, #t, table.remove(t), #t}",
         "*4\r\n:3\r\n:2\r\n:5\r\n:1\r\n"},
        {"local t = {1, 2, 3} t[3] = nil t[2] = nil return #t", ":1\r\n"},
        {"return '\\0651'", "$2\r\nA1\r\n"},
        {"return tonumber('1\\t') + tonumber('\\r2')", ":3\r\n"},
        {"return math.max(-0, 0) .. math.min(0, -0) .. math.abs(-0)", "$5\r\n-00-0\r\n"},
        {"return redis.replicate_commands()", ":1\r\n"},
        {"local t, n = {}, 0 t[2] = 2 t[1] = 1 for _, v in pairs(t) do n = n + v end return n",
         ":3\r\n"},
        {"return {unpack({1, 2, 3})}", "*3\r\n:1\r\n:2\r\n:3\r\n"},
    };
    check_rows(rows, BASE_COUNT_OF(rows));
}

static void
statements(void **state)
{
    static const struct row rows[] = {
        {"local a, b = 1 return b == nil and a", ":1\r\n"},
        {"local a, b = 1, 2 a, b = b, a return a * 10 + b", ":21\r\n"},
        {"local a = 1 do local a = 2 end return a", ":1\r\n"},
        {"local a, b, c = 1, 2, 3; a, b, c = c, a; return {a, b, c == nil}",
         "*3\r\n:3\r\n:1\r\n:1\r\n"},
        {"local a = 1 for a = 5, 6 do end return a", ":1\r\n"},
        {"local a = 1 repeat local a = 2 until a == 2 return a", ":1\r\n"},
        {"local s = 0 for i = 1, 4 do s = s + i end return s", ":10\r\n"},
        {"local s = 0 for i = 10, 1, -3 do s = s + i end return s", ":22\r\n"},
        {"local s = '' for i, key in ipairs(KEYS) do s = s .. i .. key end return s",
         "$8\r\n1k2other\r\n"},
        {"local s = 0 for k, v in pairs({5, x = 6}) do s = s + v end return s", ":11\r\n"},
        {"local i = 0 while true do i = i + 1 if i == 5 then break end end return i", ":5\r\n"},
        {"local i = 0 repeat local j = i i = i + 1 until j == 3 return i", ":4\r\n"},
        {"if ARGV[1] == '6' then return 1 elseif ARGV[1] == '7' then return 2 else return 3 end",
         ":2\r\n"},
        {"-- a comment\n--[[ a\nlong one ]] return 1 -- and more", ":1\r\n"},
        {"for i = 1, 3 do for j = 1, 3 do if j == 2 then return i * 10 + j end end end", ":12\r\n"},
    };
    check_rows(rows, BASE_COUNT_OF(rows));
}

static void
errors(void **state)
{
    static const struct row rows[] = {
        {"local a a 1", "-ERR user_script:1: '=' expected near '1'\r\n"},
        {"return 1 return 2", "-ERR user_script:1: 'end' expected near 'return'\r\n"},
        {"\nif 1 then", "-ERR user_script:2: 'end' expected near '<eof>'\r\n"},
        {"return x", "-ERR user_script:1: Script attempted to access nonexistent global variable "
                     "'x'\r\n"},
        {"x = 1", "-ERR user_script:1: Script attempted to access nonexistent global variable "
                  "'x'\r\n"},
        {"return os.time()", "-ERR user_script:1: Script attempted to access nonexistent global "
                             "variable 'os.time'\r\n"},
        {"return 'abc", "-ERR user_script:1: unfinished string\r\n"},
        {"return 1..2", "-ERR user_script:1: malformed number near '1..2'\r\n"},
        {"return nil + 1", "-ERR user_script:1: attempt to perform arithmetic on a nil value\r\n"},
        {"return {} .. 'a'", "-ERR user_script:1: attempt to concatenate a table value\r\n"},
        {"return {} < 1", "-ERR user_script:1: attempt to compare table with number\r\n"},
        {"return 1 < 'a'", "-ERR user_script:1: attempt to compare number with string\r\n"},
        {"return (nil).x", "-ERR user_script:1: attempt to index a nil value\r\n"},
        {"return (1)()", "-ERR user_script:1: attempt to call a number value\r\n"},
        {"error('boom')", "-ERR user_script:1: boom\r\n"},
        {"error({err = 'MY own'})", "-MY own\r\n"},
        {"local function f() end", "-ERR user_script:1: functions cannot be defined in scripts "
                                   "here\r\n"},
        {"break", "-ERR user_script:1: no loop to break\r\n"},
        {"for i = 1, 2 do end break", "-ERR user_script:1: no loop to break\r\n"},
        {"while false do end break", "-ERR user_script:1: no loop to break\r\n"},
        {"return ('a'):b()", "-ERR user_script:1: attempt to call method 'b' (a nil value)\r\n"},
        /* An error has the line on which its expression or statement ends. */
        {"local t = {KEYS\n} error(1\n) end",
         "-ERR user_script:3: '<eof>' expected near 'end'\r\n"},
        {"return {error(1\n),\n2}", "-ERR user_script:2: 1\r\n"},
        {"return {(nil\n).x,\n2}", "-ERR user_script:2: attempt to index a nil value\r\n"},
        {"return {nil +\n1,\n2}",
         "-ERR user_script:2: attempt to perform arithmetic on a nil value\r\n"},
        {"local a a.x = 1;\n\nreturn", "-ERR user_script:1: attempt to index a nil value\r\n"},
        {"while true do end", "-ERR user_script:1: the script takes more than 1000000 steps\r\n"},
        {"local s = 'x' while true do s = s .. s end",
         "-ERR user_script:1: the script uses more than 67108864 bytes of memory\r\n"},
        {"local t = {} t[1] = t return t", "-ERR user_script:1: the result is nested too deep\r\n"},
    };
    check_rows(rows, BASE_COUNT_OF(rows));
}

static void
commands(void **state)
{
    static const struct row rows[] = {
        {"return redis.call('get', KEYS[1])", "$-1\r\n"},
        {"return redis.call('get', KEYS[1]) == false", ":1\r\n"},
        {"return redis.call('set', KEYS[1], 5)", "+OK\r\n"},
        {"return redis.call('set', KEYS[1], 5).ok", "$2\r\nOK\r\n"},
        {"return redis.call('INCRBY', KEYS[1], ARGV[1]) + 1", ":13\r\n"},
        {"return redis.call('mget', unpack(KEYS))", "*2\r\n$2\r\n12\r\n$-1\r\n"},
        {"return redis.call('set', KEYS[1], 'x', 'PX', ARGV[2]) and redis.call('pttl', KEYS[1])",
         ":5000\r\n"},
        {"redis.call('set', KEYS[2], 1) return redis.call('incr', KEYS[1])",
         "-ERR value is not an integer or out of range\r\n"},
        {"return redis.call('get', KEYS[2])", "$1\r\n1\r\n"},
        {"local e = redis.pcall('incr', KEYS[1]) return {e.err, 1}",
         "*2\r\n$43\r\nERR value is not an integer or out of range\r\n:1\r\n"},
        {"return redis.pcall('incr', KEYS[1])", "-ERR value is not an integer or out of range\r\n"},
        {"return redis.call('get', 'third')",
         "-ERR a script may use no other keys than those it is given as KEYS\r\n"},
        {"return redis.call('flushall')", "-ERR This Redis command is not allowed from script\r\n"},
        {"return redis.call('eval', 'return 1', 0)",
         "-ERR This Redis command is not allowed from script\r\n"},
        {"return redis.call('nope')", "-ERR Unknown Redis command called from script\r\n"},
        {"return redis.call('get')", "-ERR Wrong number of args calling Redis command from "
                                     "script\r\n"},
        {"return redis.call({})", "-ERR Lua redis lib command arguments must be "
                                  "strings or integers\r\n"},
        {"return redis.call('time')", "*2\r\n$4\r\n1000\r\n$1\r\n0\r\n"},
        {"return redis.status_reply('X')", "+X\r\n"},
        {"return redis.error_reply('MY x')", "-MY x\r\n"},
    };
    check_rows(rows, BASE_COUNT_OF(rows));
}

/* Written as clients' libraries write them. */
static void
a_lock_and_a_rate(void **state)
{
    static const char release[] = "local token = redis.call('get', KEYS[1])\n"
                                  "if not token or token ~= ARGV[1] then\n"
                                  "    return 0\n"
                                  "end\n"
                                  "redis.call('del', KEYS[1])\n"
                                  "return 1\n";
    static const char rate[] = "local hits = redis.call(\"INCR\", KEYS[1])\n"
                               "local left = redis.call(\"PTTL\", KEYS[1])\n"
                               "if left <= 0 then\n"
                               "  redis.call(\"PEXPIRE\", KEYS[1], tonumber(ARGV[2]))\n"
                               "  left = tonumber(ARGV[2])\n"
                               "end\n"
                               "return { hits, left }\n";
    struct bench bench = bench_open(NULL);
    assert_string_equal(bench_call(&bench, "set k mine", false), "+OK\r\n");
    assert_string_equal(eval(&bench, release, "yours"), ":0\r\n");
    assert_string_equal(eval(&bench, release, "mine"), ":1\r\n");
    assert_string_equal(eval(&bench, release, "mine"), ":0\r\n");
    assert_string_equal(eval(&bench, rate, ""), "*2\r\n:1\r\n:5000\r\n");
    bench.time_ms += 1000;
    assert_string_equal(eval(&bench, rate, ""), "*2\r\n:2\r\n:4000\r\n");
    bench_close(&bench);
}

static void
read_only(void **state)
{
    struct bench bench = bench_open(NULL);
    assert_string_equal(eval_text(&bench, "eval_ro", word("return redis.call('get', KEYS[1])"), ""),
                        "$-1\r\n");
    assert_string_equal(
        eval_text(&bench, "eval_ro", word("return redis.call('set', KEYS[1], 1)"), ""),
        "-ERR Write commands are not allowed from read-only scripts.\r\n");
    assert_string_equal(bench_call(&bench, "dbsize", true), ":0\r\n");
    assert_string_equal(bench_call(&bench, "eval x 1", false),
                        "-ERR Number of keys can't be greater than number of args\r\n");
    assert_string_equal(bench_call(&bench, "eval x -1 a", false),
                        "-ERR Number of keys can't be negative\r\n");
    assert_string_equal(bench_call(&bench, "eval x y", false),
                        "-ERR value is not an integer or out of range\r\n");
    bench_close(&bench);
}

/* What takes long costs many steps: the bytes that are compared, and those of the values that its
 * commands go through. A large result ends where it is too large. */
static void
costs(void **state)
{
#define STEPS "-ERR user_script:1: the script takes more than 1000000 steps\r\n"
#define FOUR_MIB "local s = ARGV[1] for i = 1, 22 do s = s .. s end "
    static const struct row rows[] = {
        {FOUR_MIB "local t = s .. '' for i = 1, 100 do if s ~= t then return 1 end end", STEPS},
        {FOUR_MIB "local t = s .. '' for i = 1, 100 do if s < t then return 1 end end", STEPS},
        {FOUR_MIB "local t = {} t[s] = 1 s = s .. '' for i = 1, 100 do t[s] = i end", STEPS},
        {"local t = {} for i = 1, 50000 do t[i] = i end for i = 1, 49999 do t[i] = nil end "
         "for i = 1, 100 do for k in pairs(t) do end end",
         STEPS},
        {"local s = ' ' for i = 1, 12 do s = s .. s end return tonumber(s .. 1)", "$-1\r\n"},
        {"return redis.call('setrange', KEYS[1], 1000000, 'x')", ":1000001\r\n"},
        {"for i = 1, 300 do redis.call('bitcount', KEYS[1]) end", STEPS},
        {"for i = 1, 300 do redis.call('setbit', KEYS[1], 1, 1) end", STEPS},
        {"for i = 1, 300 do redis.call('getbit', KEYS[1], 1) end return 1", ":1\r\n"},
    };
    check_rows(rows, BASE_COUNT_OF(rows));
    struct bench bench = bench_open(NULL);
    bench.limits.reply_bytes_max = 1000;
    assert_string_equal(eval(&bench,
                             "local t, u = {}, {} for i = 1, 2000 do t[i] = 1 end "
                             "for i = 1, 1000 do u[i] = t end return u",
                             ""),
                        "-ERR reply is larger than 1000 bytes (--reply-bytes-max)\r\n");
    bench_close(&bench);
}

static bool
reply_ok(struct script *script, const struct kv_arg *argv, uint32_t argc, struct kv_arg *out_reply)
{
    *out_reply = word("+OK\r\n");
    return true;
}

/* Runs @head, @count times @piece, and @tail. The caller frees the result. */
static struct script *
run_repeated(const char *head, int count, const char *piece, const char *tail)
{
    struct script *script = mem_zalloc(sizeof(*script));
    struct wire_writer text = {0};
    struct script_value value;
    wire_put_raw(&text, head, strlen(head));
    while (count-- > 0)
        wire_put_raw(&text, piece, strlen(piece));
    wire_put_raw(&text, tail, strlen(tail));
    script->host = reply_ok;
    (void)script_run(script, (struct kv_arg){text.data, text.count}, NULL, 0, NULL, 0, &value);
    wire_writer_deinit(&text);
    return script;
}

static void
free_script(struct script *script)
{
    script_deinit(script);
    mem_free(script);
}

/* A log must replay as it ran, so each limit stays exactly where the first release had it. */
static void
limits_never_move(void **state)
{
    static const struct {
        const char *head, *piece, *tail;
        int count_max;
    } rows[] = {{"return ", "not ", "1", 46},
                {"return 1", " + 1", "", 46},
                {"if nil then ", "elseif nil then ", "end", 46},
                {"", "if nil then elseif nil then end ", "", 2048},
                {"", "local a ", "", 198},
                {"", "local a ", "for i = 1, 1 do end", 195},
                {"for i = 1, 999900 do end ", "do end ", "", 97}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        for (int excess = 0; excess < 2; excess++) {
            struct script *script =
                run_repeated(rows[i].head, rows[i].count_max + excess, rows[i].piece, rows[i].tail);
            if (script->failed != excess)
                fail_msg("row %zu with %d more gives '%s'", i, excess, script->error);
            free_script(script);
        }
    }
}

/* The same holds for the steps and the bytes that count against the limits. */
static void
prices_never_change(void **state)
{
    static const struct {
        const char *text;
        uint64_t steps, bytes; /* beyond those of an empty script */
    } rows[] = {
        {"local s = '16 bytes of text' s = s:upper() .. s", 8, 1296},
        {"local s = 'x' for i = 1, 9 do s = s .. s end redis.call('set', s, s)", 143, 5328},
        {"local t = {} for i = 1, 40 do t[i] = i t[-i] = i end table.concat(t, '-')", 810, 26080},
        {"KEYS[1] = 1 ARGV[1] = 1 ARGV[2] = 2", 12, 1344}};
    struct script *empty = run_repeated("", 0, "", "");
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct script *script = run_repeated(rows[i].text, 0, "", "");
        assert_false(script->failed);
        assert_int_equal(script->steps - empty->steps, rows[i].steps);
        assert_int_equal(script->heap.used_bytes - empty->heap.used_bytes, rows[i].bytes);
        free_script(script);
    }
    free_script(empty);
}

/* A read among writes is executed only where somebody waits for it: what it returns must not
 * decide about the writes behind it. */
static void
a_read_decides_nothing(void **state)
{
    const struct kv_arg read[] = {word("eval_ro"), word("return ARGV[1]"), word("0"),
                                  word("much, for a reply of one hundred bytes")};
    struct bench with = bench_open(NULL), without = bench_open(NULL);
    struct wire_writer batch = {0};
    with.limits.reply_bytes_max = 100;
    kv_batch_begin(&batch, &with.limits);
    bench_add_line(&batch, "set k sixty_bytes_sixty_bytes_sixty_bytes_sixty_bytes_sixty_bytes_");
    kv_batch_add(&batch, read, 4);
    bench_add_line(&batch, "getdel k");
    const struct replica_command command = {.time_ms = with.time_ms,
                                            .data = bytes_borrow(batch.data, batch.count)};
    bench_run(&with, &batch, false);
    kv_machine_ops.apply(without.machine, &command, NULL);
    assert_int_equal(kv_machine_checksum(with.machine), kv_machine_checksum(without.machine));
    assert_string_equal(bench_call(&with, "dbsize", true), ":0\r\n");
    wire_writer_deinit(&batch);
    bench_close(&with);
    bench_close(&without);
}

/* Deep, long and broken texts are answered; pieces of scripts in any order, too. */
static void
any_text(void **state)
{
    static const char *const words[] = {
        "local", "a",      "b",     "=",     "1",      "'x'",    "if",  "then",     "end",
        "while", "do",     "for",   "in",    "ipairs", "(",      ")",   "KEYS",     "[",
        "]",     "return", "break", "{",     "}",      ",",      "..",  "+",        "-",
        "not",   "and",    "or",    "#",     "==",     "<",      "nil", "redis",    ".",
        "call",  "repeat", "until", "else",  "elseif", "unpack", "%",   "tonumber", "\"",
        "ARGV",  ":",      "sub",   "[[",    "]]",     "--",     "\n",  "0.5e3",    "pcall",
        "'get'", "'set'",  "table", "insert"};
    struct bench bench = bench_open(NULL);
    struct prng prng;
    char *text = mem_alloc(SCRIPT_TEXT_BYTES_MAX + 2);
    memset(text, '(', SCRIPT_TEXT_BYTES_MAX + 1);
    for (size_t count = 1; count <= SCRIPT_TEXT_BYTES_MAX + 1; count = 2 * count - (count > 1)) {
        struct kv_arg deep = {(const uint8_t *)text, count};
        assert_int_equal(eval_text(&bench, "eval", deep, "")[0], '-');
    }
    prng_init(&prng, 1);
    for (int i = 0; i < 20000; i++) {
        size_t at = 0;
        for (uint64_t n = prng_range(&prng, 1, 24); n > 0; n--)
            at += (size_t)sprintf(text + at, "%s ", words[prng_below(&prng, BASE_COUNT_OF(words))]);
        const char *reply = eval(&bench, text, "7");
        assert_non_null(strstr(reply, "\r\n"));
    }
    mem_free(text);
    bench_close(&bench);
}

static void
digests(void **state)
{
    static const struct {
        const char *text, *digest;
    } rows[] = {{"", "da39a3ee5e6b4b0d3255bfef95601890afd80709"},
                {"abc", "a9993e364706816aba3e25717850c26c9cd0d89d"},
                {"abcdbcdecdefdefgefghfghighijhijkijkljklmklmnlmnomnopnopq",
                 "84983e441c3bd26ebaae4aa1f95129e5e54670f1"},
                {"return 1", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"}};
    struct kv_scripts *scripts = mem_zalloc(sizeof(*scripts));
    char digest[KV_SHA1_DIGITS + 1], name[16];
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        kv_sha1(rows[i].text, strlen(rows[i].text), digest);
        assert_string_equal(digest, rows[i].digest);
    }
    kv_scripts_add(scripts, word("abc"), digest);
    struct bytes found = kv_scripts_find(scripts, word("A9993E364706816ABA3E25717850C26C9CD0D89D"));
    assert_int_equal(found.count, 3);
    /* The oldest goes; who holds it keeps it. */
    for (uint32_t i = 0; i < KV_SCRIPTS_MAX; i++) {
        snprintf(name, sizeof(name), "%u", i);
        kv_scripts_add(scripts, word(name), digest);
    }
    assert_null(kv_scripts_find(scripts, word(rows[1].digest)).buf);
    assert_memory_equal(found.data, "abc", 3);
    bytes_unref(&found);
    kv_scripts_clear(scripts);
    mem_free(scripts);
}

/* Three scripts fill the cache exactly, and a fourth drives out the oldest until it fits. */
static void
the_cache_is_bounded(void **state)
{
    const size_t bytes[] = {1, KV_SCRIPTS_BYTES_MAX - 1, 0, 2};
    struct kv_scripts scripts = {0};
    uint8_t *text = mem_zalloc(KV_SCRIPTS_BYTES_MAX);
    char digest[KV_SHA1_DIGITS + 1];
    for (size_t i = 0; i < BASE_COUNT_OF(bytes); i++) {
        kv_scripts_add(&scripts, (struct kv_arg){text, bytes[i]}, digest);
        assert_int_equal(scripts.count, i < 3 ? i + 1 : 2);
    }
    kv_scripts_clear(&scripts);
    assert_null(kv_scripts_find(&scripts, word(digest)).buf);
    mem_free(text);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(expressions),
        cmocka_unit_test(statements),
        cmocka_unit_test(errors),
        cmocka_unit_test(commands),
        cmocka_unit_test(read_only),
        cmocka_unit_test(a_lock_and_a_rate),
        cmocka_unit_test(any_text),
        cmocka_unit_test(digests),
        cmocka_unit_test(costs),
        cmocka_unit_test(a_read_decides_nothing),
        cmocka_unit_test(limits_never_move),
        cmocka_unit_test(prices_never_change),
        cmocka_unit_test(the_cache_is_bounded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
