/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: no script escapes its limits, crashes the process or changes what a later one sees, and a
 * follower that applies a script's effects ends up like the leader. kv/tests/redis_tools.py
 * compares the language and its libraries with Redis.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/hash/crc32c.h"
#include "kv/command/edition.h"
#include "kv/lua/vm_internal.h"
#include "table/overlay.h"
#include "kv/machine/scripting.h"
#include "skein/error.h"
#include "tests/support/kv_machine_fixture.h"

#define STOPPED "-ERR the script was stopped and has written nothing"

static struct kv_arg
word(const char *text)
{
    return (struct kv_arg){(const uint8_t *)text, strlen(text)};
}

static void
assert_has(struct wire_writer *reply, const char *script, const char *wanted)
{
    wire_put_u8(reply, 0);
    if (!strstr((const char *)reply->data, wanted))
        fail_msg("%s\n  replied %.300s\n  expected %s", script, reply->data, wanted);
    reply->count = 0;
}

static void
check(struct kv_lua *vm, const char *script, uint64_t steps_max, const char *wanted)
{
    struct wire_writer out = {0};
    struct kv_lua_run run = {.out = &out, .out_bytes_max = 1 << 20, .steps_max = steps_max};
    kv_lua_eval(vm, &run, word(script));
    assert_has(&out, script, wanted);
    wire_writer_deinit(&out);
}

static void
endless_scripts_are_stopped(void **state)
{
    static const char *const scripts[] = {
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "return pcall(function() while true do end end)",
        "xpcall(error, function() while true do end end) return 1",
        "xpcall(function() while true do end end, function() while true do end end)",
        "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
        "return string.find(('a'):rep(60), ('a*'):rep(60) .. 'b')",
        "return string.rep('x', 2^40)",
        "local s = 'x' while true do s = s .. s end",
        "local t = {} for i = 1, 2^30 do t[i] = {} end",
        "table.insert({}, -2^31, 1)",
        "return load(function() return ' ' end)",
        "local t = {} for i = 1, 40 do t = {t, t} end return t",
        "local t = {} for i = 1, 40 do t = {t, t} end return cjson.encode(t)",
        "local t = {} for i = 1, 99 do t[i] = t end return cmsgpack.pack(t)",
        "cjson.encode_sparse_array(false, 0) return cjson.encode({[2^30] = 1})"};
    struct kv_lua *vm = kv_lua_open(NULL);
    for (size_t i = 0; i < BASE_COUNT_OF(scripts); i++) {
        check(vm, scripts[i], 200000, STOPPED);
        check(vm, "return cjson.encode({[1] = 1, [100] = 1})", 10000, "excessively sparse");
    }
    kv_lua_close(vm);
}

static uint64_t
slow_clock(void)
{
    static uint64_t now_ns;
    return now_ns += 1000;
}

static void
time_and_memory_are_limited(void **state)
{
    struct kv_lua *vm = kv_lua_open(NULL);
    struct wire_writer out = {0};
    struct kv_lua_run run = {
        .out = &out, .steps_max = UINT64_MAX, .now_ns = slow_clock, .deadline_ns = 100000};
    kv_lua_eval(vm, &run, word("while true do end"));
    assert_has(&out, "a loop", "it ran for too long");
    assert_true(run.aborted && run.late);
    check(vm, "local s = ('x'):rep(2^20) local t = {} for i = 1, 999 do t[i] = s .. i end",
          UINT64_MAX, "it used too much memory");
    assert_true(vm->heap.bytes < 4 << 20);
    wire_writer_deinit(&out);
    kv_lua_close(vm);
}

/* These are the results of Redis on x86-64. tools/aarch64 runs this test too. */
static void
numbers_do_not_depend_on_the_processor(void **state)
{
    static const char *const rows[][2] = {
        {"return string.format('%x %5s %%%-4X|%u', -1, 'a', 255, '-2.5')",
         "\nffffffffffffffff     a %FF  |18446744073709551614\r"},
        {"return string.format('%x %#x %o', 2^64, 0/0, -2^70)",
         "\n0 0x8000000000000000 1000000000000000000000\r"},
        {"return string.format('%d %i', 2^63, 0/0)", "-9223372036854775808 -9223372036854775808"},
        {"return string.format('[%c]', 2^31)", "\n[]\r"},
        {"return string.format('%x %', -1)", "bad argument"},
        {"return string.format('%xx%100x', -1, -1)", "too long"},
        {"return string.format('%f %s %g', 0/0, 0/0, 0/0) .. tostring(0/0)", "-nan -nan -nan-nan"},
        {"return struct.pack('>d', 0/0):byte()", ":255"},
        {"return cmsgpack.pack(0/0):byte(2)", ":255"},
        {"return '[' .. ('abc'):sub(1, 1/0) .. ']'", "[]"},
        {"return select('#', ('abc'):byte(1, '1e99'))", ":0"},
        {"return string.char(2^63):byte()", ":0"},
        {"return ('abc'):find('a', 2^63)", ":1"},
        {"return (('aaa'):gsub('a', 'b', 2^63))", "aaa"},
        {"return math.ldexp(4, 2^63)", ":4"},
        {"return table.concat({[0] = 'a', 'b'}, '1e99', 2^63)", "a1e99b"},
        {"local t = {} table.insert(t, 2^63, 7) return t[0]", ":7"},
        {"return select('#', unpack({}, 0, 2^63))", ":1"},
        {"return select(2^63, 1)", "index out of range"},
    };
    struct kv_lua *vm = kv_lua_open(NULL);
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++)
        check(vm, rows[i][0], 100000, rows[i][1]);
    kv_lua_close(vm);
}

static void
the_sandbox_holds(void **state)
{
    static const char *const rows[][2] = {
        {"return unpack({1, 2, 3}, 0, 2147483647)", "too many results"},
        {"return unpack({}, -2^31, 2^31 - 1)", "too many results"},
        {"return bit.tohex(65535, -2147483648)", "0000FFFF"},
        {"return string.find(('a'):rep(5000), ('a?'):rep(5000))", "pattern too complex"},
        {"return #string.rep('', 2^40)", ":0"},
        {"return select(2, loadstring('\\27Lua'))", "binary chunks are not accepted"},
        {"\033Lua", "binary chunks are not accepted"},
        {"return string.dump == nil", ":1"},
        {"return newproxy", "nonexistent global"},
        {"return getfenv", "nonexistent global"},
        {"table.insert(string, 1)", "readonly"},
        {"rawset(math, 'pi', 3)", "readonly"},
        {"getmetatable('').__index.len = nil", "readonly"},
        {"select(2, pairs(_G)).x = 1", "readonly"},
        {"for name, t in pairs(_G) do if type(t) == 'table' and #name ~= 4 and "
         "pcall(function() t.x = 1 end) then return name end end return 'none'",
         "none"},
        {"collectgarbage('stop') for i = 1, 2e4 do local t = {} end return gcinfo() < 500", ":1"},
        {"return cmsgpack.unpack(('\\145'):rep(5000))", "too deeply nested"},
        {"return struct.unpack('c0', 'abc')", "needs a previous size"},
        {"return server.call == redis.call", ":1"}};
    struct kv_lua *vm = kv_lua_open(NULL);
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++)
        check(vm, rows[i][0], 10000000, rows[i][1]);
    kv_lua_close(vm);
}

/* The stack has no guard page, so the deepest recursions together must stay far from its end. */
static void
the_stack_suffices(void **state)
{
    static const char script[] =
        "local deep = {} for i = 1, 999 do deep = {deep} end "
        "local function bottom() "
        "  pcall(cjson.encode, deep) pcall(cjson.decode, ('['):rep(2000)) "
        "  pcall(cmsgpack.unpack, ('\\145'):rep(2000)) pcall(string.find, 'a', ('a?'):rep(300)) "
        "  loadstring(('function f() '):rep(300)) pcall(table.concat, {'a'}) end "
        "local t = {} for i = 1, 64 do t[i] = i end "
        "local ways = {function(f) string.gsub('a', ('a?'):rep(30), f, 1) end, "
        "  function(f) table.sort(t, function() f() error() end) end, "
        "  function(f) coroutine.wrap(f)() end} "
        "for _, way in ipairs(ways) do local n = 0 "
        "  local function down() n = n + 1 if n > 185 then bottom() end way(down) end "
        "  pcall(down) assert(n > 185) end return 'done'";
    struct kv_lua *vm = kv_lua_open(NULL);
    check(vm, "return 1", 1000, ":1");
    memset(vm->stack, 0xa5, VM_STACK_BYTES / 2);
    check(vm, script, 100000000, "done");
    for (size_t i = 0; i < VM_STACK_BYTES / 2; i++)
        if (vm->stack[i] != 0xa5)
            fail_msg("%zu bytes of the stack were used", VM_STACK_BYTES - i);
    kv_lua_close(vm);
}

static void
assert_same_rows(struct table *a, struct table *b, uint8_t from)
{
    struct table_stats stats[2];
    a->ops->stats(a, &stats[0]);
    b->ops->stats(b, &stats[1]);
    assert_int_equal(stats[0].key_count, stats[1].key_count);
    struct table_cursor *x = a->ops->cursor_open(a, NULL, &from, 1);
    struct table_cursor *y = b->ops->cursor_open(b, NULL, &from, 1);
    for (int rc = 0; rc == 0;) {
        struct bytes keys[2], values[2], got = {0};
        rc = a->ops->cursor_next(x, &keys[0], &values[0]);
        assert_int_equal(rc, b->ops->cursor_next(y, &keys[1], &values[1]));
        if (rc < 0)
            break;
        assert_int_equal(keys[0].data[0], keys[1].data[0]);
        assert_int_equal(values[0].data[0], values[1].data[0]);
        assert_int_equal(a->ops->get(a, keys[0].data, 1, &got), 0);
        assert_int_equal(got.data[0], values[1].data[0]);
        bytes_unref(&got);
    }
    a->ops->cursor_close(x);
    b->ops->cursor_close(y);
}

/* The same change to @table and, unless it is NULL, to @model. */
static void
change(struct prng *prng, struct table *table, struct table *model)
{
    uint8_t key = (uint8_t)prng_below(prng, 24), value = (uint8_t)prng_next(prng);
    struct bytes bytes = bytes_borrow(&value, 1);
    int rc =
        value % 2 ? table->ops->put(table, &key, 1, bytes) : table->ops->remove(table, &key, 1);
    if (model)
        assert_int_equal(rc, value % 2 ? model->ops->put(model, &key, 1, bytes)
                                       : model->ops->remove(model, &key, 1));
}

/* Changes of every kind, which are then undone. Now and then there are so many that the overlay
 * stops recording each of them. */
static void
change_and_undo(struct prng *prng, struct table *overlay)
{
    table_overlay_savepoint(overlay);
    for (uint64_t n = prng_below(prng, prng_chance(prng, 1, 100) ? 900 : 6); n > 0; n--) {
        uint8_t key = (uint8_t)prng_below(prng, 24), *data;
        if (overlay->ops->edit(overlay, &key, 1, 1, &data) == 0) {
            overlay->ops->preserve(overlay, data, 0, 1);
            data[0]++;
        }
        change(prng, overlay, NULL);
        if (prng_chance(prng, 1, 300))
            overlay->ops->clear(overlay);
    }
    assert_int_equal(table_overlay_undo(overlay), 0);
}

static void
an_overlay_is_a_table(void **state)
{
    struct prng prng;
    prng_init(&prng, 1);
    for (int round = 0; round < 50; round++) {
        struct table *base, *model, *overlay;
        assert_int_equal(table_memtable_open(&base), 0);
        assert_int_equal(table_memtable_open(&model), 0);
        for (int i = 0; i < 40; i++)
            change(&prng, base, model);
        assert_int_equal(table_overlay_open(&overlay, base), 0);
        for (int i = 0; i < 60; i++) {
            change(&prng, overlay, model);
            if (prng_chance(&prng, 1, 100)) {
                overlay->ops->clear(overlay);
                model->ops->clear(model);
            }
            /* An edit of the base that precedes the savepoint remains. */
            uint8_t key = (uint8_t)prng_below(&prng, 24), *data;
            if (overlay->ops->edit(overlay, &key, 1, 1, &data) == 0) {
                overlay->ops->preserve(overlay, data, 0, 1);
                data[0]++;
                assert_int_equal(model->ops->put(model, &key, 1, bytes_borrow(data, 1)), 0);
            }
            change_and_undo(&prng, overlay);
            assert_same_rows(overlay, model, (uint8_t)prng_below(&prng, 8));
        }
        overlay->ops->close(overlay);
        base->ops->close(base);
        model->ops->close(model);
    }
}

/* Cursors jump over runs of removed rows, until the removal is undone. */
static void
an_overlay_skips_removed_rows(void **state)
{
    struct table *base, *model, *overlay;
    assert_int_equal(table_memtable_open(&base), 0);
    assert_int_equal(table_memtable_open(&model), 0);
    for (uint8_t key = 0; key < 200; key++) {
        assert_int_equal(base->ops->put(base, &key, 1, bytes_borrow(&key, 1)), 0);
        assert_int_equal(model->ops->put(model, &key, 1, bytes_borrow(&key, 1)), 0);
    }
    assert_int_equal(table_overlay_open(&overlay, base), 0);
    table_overlay_savepoint(overlay);
    for (uint8_t key = 0; key < 150; key++) {
        assert_int_equal(overlay->ops->remove(overlay, &key, 1), 0);
        assert_int_equal(model->ops->remove(model, &key, 1), 0);
        assert_same_rows(overlay, model, key / 2);
    }
    assert_int_equal(overlay->ops->put(overlay, "d", 1, bytes_borrow("v", 1)), 0);
    assert_int_equal(model->ops->put(model, "d", 1, bytes_borrow("v", 1)), 0);
    assert_same_rows(overlay, model, 0);
    assert_int_equal(table_overlay_undo(overlay), 0);
    model->ops->clear(model);
    for (uint8_t key = 0; key < 200; key++) {
        if (key < 60)
            assert_int_equal(overlay->ops->remove(overlay, &key, 1), 0);
        else
            assert_int_equal(model->ops->put(model, &key, 1, bytes_borrow(&key, 1)), 0);
    }
    assert_same_rows(overlay, model, 0);
    overlay->ops->close(overlay);
    base->ops->close(base);
    model->ops->close(model);
}

static void
add_script(struct wire_writer *batch, const char *script)
{
    const struct kv_arg argv[] = {word("eval"), word(script), word("0")};
    kv_batch_add(batch, argv, BASE_COUNT_OF(argv));
}

/* As the replica does it. The leader's state must be unchanged until the entry is applied. */
static enum replica_resolved
resolve(struct bench *leader, const struct wire_writer *batch, unsigned flags,
        struct wire_writer *out)
{
    const struct replica_resolver_ops *ops = kv_machine_ops.resolver;
    struct replica_command command = {.time_ms = leader->time_ms,
                                      .data = bytes_borrow(batch->data, batch->count)};
    uint32_t before = kv_machine_checksum(leader->machine);
    assert_true(ops->is_needed(command.data, KV_EDITION_TYPES));
    assert_false(ops->is_needed(command.data, KV_EDITION_SCRIPT));
    out->count = 0;
    ops->begin(leader->machine);
    enum replica_resolved resolved =
        ops->resolve(leader->machine, &command, flags | REPLICA_RESOLVE_NEEDED, out);
    ops->end(leader->machine);
    assert_int_equal(kv_machine_checksum(leader->machine), before);
    return resolved;
}

/* Large strings are changed in the leader's own table, and must be as they were afterwards. */
static void
edits_are_taken_back(void **state)
{
    static const char edits[] =
        "for i = 1, 300 do redis.call('setbit', 'b', i * 101, 1) redis.call('append', 'b', i) "
        "redis.call('bitfield', 'b', 'incrby', 'u13', i * 7, 3) redis.call('hset', 'h', i, i) end "
        "redis.call('expire', 'b', 50) redis.call('rename', 'b', 'c') "
        "redis.call('setrange', 'c', 3, 'xyz') redis.call('copy', 'c', 'b') "
        "redis.call('append', 'b', 'end') for i = 1, 3000 do redis.call('pfadd', 'p', i) end ";
    struct bench leader = bench_open(NULL), follower = bench_open(NULL);
    struct wire_writer batch = {0}, entry = {0};
    char failing[sizeof edits + 100];
    snprintf(failing, sizeof failing,
             "%s local t = {('x'):rep(2^20)} for i = 1, 6 do t = {t, t} end return t", edits);
    bench_call(&leader, "setrange b 5000 x", false);
    bench_call(&follower, "setrange b 5000 x", false);
    for (int round = 0; round < 2; round++) {
        kv_batch_begin(&batch, &bench_limits);
        add_script(&batch, failing);
        add_script(&batch, edits);
        add_script(&batch, failing);
        add_script(&batch,
                   "return redis.sha1hex(redis.call('get', 'b') .. redis.call('get', 'p'))");
        (void)resolve(&leader, &batch, REPLICA_RESOLVE_LONG, &entry);
        bench_run(&leader, &entry, false);
        bench_run(&follower, &entry, false);
        assert_int_equal(kv_machine_checksum(leader.machine),
                         kv_machine_checksum(follower.machine));
        /* What the last script saw on the fork is what the log has produced. */
        kv_batch_begin(&batch, &bench_limits);
        add_script(&batch,
                   "return redis.sha1hex(redis.call('get', 'b') .. redis.call('get', 'p'))");
        (void)resolve(&follower, &batch, 0, &entry);
        assert_non_null(
            memmem(entry.data, entry.count, leader.reply.data + leader.reply.count - 42, 40));
    }
    wire_writer_deinit(&batch);
    wire_writer_deinit(&entry);
    bench_close(&leader);
    bench_close(&follower);
}

static void
effects_make_followers_alike(void **state)
{
    struct bench leader = bench_open(NULL), follower = bench_open(NULL);
    struct wire_writer batch = {0}, entry = {0};
    uint32_t checksum = 0;
    kv_batch_begin(&batch, &bench_limits);
    bench_add_line(&batch, "set n 5");
    add_script(&batch, "redis.call('set', 'address', tostring({}) .. math.random()) "
                       "return redis.call('incr', 'n')");
    add_script(&batch, "redis.call('del', 'n') redis.call('sadd', 's', 1) "
                       "local t = {('x'):rep(2^20)} for i = 1, 6 do t = {t, t} end return t");
    bench_add_line(&batch, "mget n s");
    assert_int_equal(resolve(&leader, &batch, 0, &entry), REPLICA_RESOLVED);
    assert_null(memmem(entry.data, entry.count, "redis.call", 10));
    bench_run(&leader, &entry, false);
    bench_run(&follower, &entry, false);
    assert_string_equal((const char *)leader.reply.data,
                        "+OK\r\n:6\r\n" STOPPED ": its result is too large for --reply-bytes-max "
                        "or for a log entry\r\n*2\r\n$1\r\n6\r\n$-1\r\n");
    assert_string_equal((const char *)follower.reply.data, (const char *)leader.reply.data);
    assert_int_equal(kv_machine_checksum(leader.machine), kv_machine_checksum(follower.machine));
    assert_string_equal(bench_call(&follower, "exists address s", true), ":1\r\n");

    kv_batch_begin(&batch, &bench_limits);
    add_script(&batch, "return 1");
    resolve(&leader, &batch, REPLICA_RESOLVE_IN_SESSION, &entry);
    assert_true(kv_machine_ops.resolver->original_checksum(bytes_borrow(entry.data, entry.count),
                                                           false, &checksum));
    assert_int_equal(checksum, crc32c(0, batch.data + KV_BATCH_LIMITS_BYTES,
                                      batch.count - KV_BATCH_LIMITS_BYTES));

    kv_batch_begin(&batch, &bench_limits);
    add_script(&batch, "for i = 1, 12e6 do end return 1");
    assert_int_equal(resolve(&leader, &batch, 0, &entry), REPLICA_RESOLVED_TOO_LONG);
    assert_int_equal(resolve(&leader, &batch, REPLICA_RESOLVE_LONG, &entry), REPLICA_RESOLVED_LAST);
    wire_writer_deinit(&batch);
    wire_writer_deinit(&entry);
    bench_close(&leader);
    bench_close(&follower);
}

/* A stored sample: the effects of a script that set "k" to "v" in database 2 and returned 7. */
static void
stored_effects_still_apply(void **state)
{
    static const char sample[] =
        "\3\0\0\1\0\0\0\20\0\0\0\0\4\1\0\0\0"
        "\4\0\0\0\1\0\0\0\4\10\0\0\0\0\0\0\0\0\0\0\0\4\0\0\0:7\r\n\46\0\0\0"
        "\3\0\0\1\0\0\0\20\0\0\0\0\4\1\0\0\0"
        "\3\0\0\2\3\0\0\0set\1\0\0\0k\1\0\0\0v";
    struct bench bench = bench_open(NULL);
    struct wire_writer batch = {0};
    struct kv_machine_stats stats;
    wire_put_raw(&batch, sample, sizeof(sample) - 1);
    bench_run(&bench, &batch, false);
    assert_string_equal((const char *)bench.reply.data, ":7\r\n");
    kv_machine_stats(bench.machine, &stats);
    assert_int_equal(stats.dbs[2].key_count, 1);
    /* An EVAL that stands in the log keeps the first release's meaning, with its faults. */
    assert_string_equal(bench_call(&bench, "eval return(tonumber('0x10')) 0", false), "$-1\r\n");
    wire_writer_deinit(&batch);
    bench_close(&bench);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(endless_scripts_are_stopped),
                                       cmocka_unit_test(time_and_memory_are_limited),
                                       cmocka_unit_test(the_sandbox_holds),
                                       cmocka_unit_test(numbers_do_not_depend_on_the_processor),
                                       cmocka_unit_test(the_stack_suffices),
                                       cmocka_unit_test(an_overlay_is_a_table),
                                       cmocka_unit_test(an_overlay_skips_removed_rows),
                                       cmocka_unit_test(edits_are_taken_back),
                                       cmocka_unit_test(effects_make_followers_alike),
                                       cmocka_unit_test(stored_effects_still_apply)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
