/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: what is no batch changes nothing; a SCAN finds what stays; members agree; snapshots carry
 * all. What single commands do: exec_test.c. */
#include "kv/machine/machine.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/mem.h"
#include "base/prng.h"
#include "kv/command/batch.h"
#include "kv/machine/keyspace/keyspace.h"
#include "kv/command/edition.h"
#include "kv/machine/since.h"
#include "kv/machine/txn_commands.h"
#include "replica/locks/locks.h"
#include "tests/support/kv_machine_fixture.h"
#include "skein/error.h"

#define NOT_INTEGER "-ERR value is not an integer or out of range"
#define SYNTAX "-ERR syntax error"

/* 64 KiB, 1 MiB, 64 MiB. */
#define LIMITS "\0\0\1\0\0\0\x10\0\0\0\0\4"
#define BYTES(text)            \
    {                          \
        text, sizeof(text) - 1 \
    }

static const struct kv_limits maxima = {KV_KEY_BYTES_MAX, KV_VALUE_BYTES_MAX, KV_REPLY_BYTES_MAX};

static void
test_unreadable_batches(void **state)
{
    static const struct {
        const char *bytes;
        size_t count;
    } rows[] = {
        BYTES(""),
        BYTES("\1"),
        BYTES("\1" LIMITS),
        BYTES("\1" LIMITS "\0\0\0"),
        BYTES("\0" LIMITS "\0\0\0\0"),
        BYTES("\1" LIMITS "\0\0\0\0x"),
        BYTES("\1" LIMITS "\1\0\0\0"),
        BYTES("\1" LIMITS "\1\0\0\0\0\0\0\0\0\0\0\0"),
        BYTES("\1" LIMITS "\1\0\0\0\xff\xff\xff\xff\0\0\0\0"),
        BYTES("\1" LIMITS "\1\0\0\0\1\0\0\0\xff\xff\xff\xff"),
        BYTES("\1" LIMITS "\xff\xff\xff\xff\1\0\0\0\0\0\0\0"),
        BYTES("\1" LIMITS "\2\0\0\0\1\0\0\0\x06\0\0\0dbsize\1\0\0\0\x09\0\0\0short"),
        /* One above each maximum. */
        BYTES("\1\1\0\1\0\0\0\x10\0\0\0\0\4\0\0\0\0"),
        BYTES("\1\0\0\1\0\xf9\xff\xff\x1f\0\0\0\4\0\0\0\0"),
        BYTES("\1\0\0\1\0\0\0\x10\0\1\0\0\x40\0\0\0\0"),
    };
    struct wire_writer most = {0};
    struct bench bench = bench_open(NULL);
    for (int query = 0; query < 2; query++) {
        for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
            struct wire_writer batch = {0};
            wire_put_raw(&batch, rows[i].bytes, rows[i].count);
            bench_run(&bench, &batch, query);
            assert_string_equal((char *)bench.reply.data, "-ERR the batch cannot be read\r\n");
            wire_writer_deinit(&batch);
        }
    }
    struct wire_writer batch = {0};
    kv_batch_begin(&batch, &bench_limits);
    bench_add_line(&batch, "set a 1");
    batch.count--;
    bench_run(&bench, &batch, false);
    assert_string_equal(bench_call(&bench, "dbsize", true), ":0\r\n");
    wire_writer_deinit(&batch);
    kv_batch_begin(&most, &maxima);
    bench_run(&bench, &most, false);
    assert_string_equal((char *)bench.reply.data, "");
    wire_writer_deinit(&most);
    bench_close(&bench);
}

/* Adds a key for each bulk of the reply's second array; returns the cursor. */
static uint64_t
take_scan(struct bench *bench, uint32_t *seen, size_t count)
{
    unsigned long long cursor = 0;
    char *at = (char *)bench->reply.data;
    assert_int_equal(sscanf(at, "*2\r\n$%*d\r\n%llu\r\n", &cursor), 1);
    while ((at = strstr(at, "num:"))) {
        size_t number = (size_t)strtoul(strrchr(strtok(at, "\r"), ':') + 1, NULL, 10);
        assert_true(number < count);
        seen[number]++;
        at += strlen(at) + 1;
    }
    return cursor;
}

static void
test_scan_errors(void **state)
{
    static const struct bench_row rows[] = {
        {"scan abc", "-ERR invalid cursor"},
        {"scan ''", "-ERR invalid cursor"},
        {"scan -1", "-ERR invalid cursor"},
        {"scan 18446744073709551616", "-ERR invalid cursor"},
        {"scan 0 count", SYNTAX},
        {"scan 0 count 0", SYNTAX},
        {"scan 0 count abc", NOT_INTEGER},
        {"scan 0 what 1", SYNTAX},
        {"scan 0", "*2\r\n$1\r\n0\r\n*0\r\n"},
        {"set one 1", "+OK"},
        {"scan 0", "*2\r\n$1\r\n0\r\n*1\r\n$3\r\none\r\n"},
        {"scan 18446744073709551615", "*2\r\n$1\r\n0\r\n*0\r\n"},
        {"scan 0 type string match o?e", "*2\r\n$1\r\n0\r\n*1\r\n$3\r\none\r\n"},
        {"scan 0 type hash", "*2\r\n$1\r\n0\r\n*0\r\n"},
        {"scan 0 match two", "*2\r\n$1\r\n0\r\n*0\r\n"},
        {"keys *", "*1\r\n$3\r\none\r\n"},
        {"keys one", "*1\r\n$3\r\none\r\n"},
        {"keys o[a-n]e", "*1\r\n$3\r\none\r\n"},
        {"keys \\one", "*1\r\n$3\r\none\r\n"},
        {"keys two", "*0"},
        {"keys ''", "*0"},
    };
    struct bench bench = bench_open(NULL);
    BENCH_CHECK_ROWS(&bench, rows);
    bench_close(&bench);
}

/* Keys with long common beginnings come and go while a scan is in progress; those that stay are all
 * returned. */
static void
test_scan_returns_what_stays(void **state)
{
    enum { COUNT = 3000 };
    struct bench bench = bench_open(NULL);
    struct prng prng;
    uint32_t *seen = mem_zalloc(COUNT * sizeof(seen[0]));
    char line[160];
    prng_init(&prng, 3);
    for (int i = 0; i < COUNT; i++) {
        snprintf(line, sizeof(line), "set %s:num:%d v",
                 "a/very/long/common/beginning/that/is/longer/than/any/cursor/could/hold", i);
        (void)bench_call(&bench, line, false);
    }
    uint64_t cursor = 0;
    size_t steps = 0;
    do {
        snprintf(line, sizeof(line), "scan %llu count 20", (unsigned long long)cursor);
        (void)bench_call(&bench, line, true);
        cursor = take_scan(&bench, seen, COUNT);
        assert_true(cursor < (uint64_t)1 << 53);
        /* Odd keys are removed and set again; even ones stay. */
        for (int i = 0; i < 20; i++) {
            int odd = (int)prng_below(&prng, COUNT / 2) * 2 + 1;
            snprintf(line, sizeof(line), "%s %s:num:%d v", i % 2 ? "set" : "del",
                     "a/very/long/common/beginning/that/is/longer/than/any/cursor/could/hold", odd);
            (void)bench_call(&bench, line, false);
        }
        assert_true(++steps < COUNT);
    } while (cursor);
    for (int i = 0; i < COUNT; i += 2)
        assert_int_equal(seen[i], 1);
    assert_true(steps > COUNT / 2 / 21);
    mem_free(seen);
    bench_close(&bench);
}

struct tape {
    struct replica_sink sink;
    struct replica_source source;
    struct wire_writer bytes;
    size_t at;
    struct bench *meddle;
};

static int
tape_write(struct replica_sink *sink, const void *data, size_t count)
{
    struct tape *tape = BASE_CONTAINER_OF(sink, struct tape, sink);
    wire_put_raw(&tape->bytes, data, count);
    if (tape->meddle)
        (void)bench_call(tape->meddle, "flushall", false);
    return 0;
}

static int
tape_read(struct replica_source *source, void *data, size_t count)
{
    struct tape *tape = BASE_CONTAINER_OF(source, struct tape, source);
    if (tape->bytes.count - tape->at < count)
        return -SKEIN_EEOF;
    memcpy(data, tape->bytes.data + tape->at, count);
    tape->at += count;
    return 0;
}

static struct tape
tape_new(void)
{
    return (struct tape){.sink = {.write = tape_write}, .source = {.read = tape_read}};
}

static void
draw_command(struct prng *prng, struct wire_writer *batch)
{
    static const char *const lines[] = {
        "set k%d v%d",
        "set k%d %d px 50",
        "set k%d %d ex 1",
        "get k%d",
        "del k%d",
        "rename k%d k%d",
        "copy k%d k%d replace",
        "incrbyfloat k%d %d",
        "setbit k%d %d 1",
        "incr k%d",
        "append k%d x%d",
        "expire k%d %d",
        "persist k%d",
        "getdel k%d",
        "set k%d %d keepttl",
        "mset k%d 1 n 2",
        "keys k%d*",
        "pexpire k%d %d",
        "getset k%d %d",
        "dbsize",
        "flushall",
        "scan 0",
        "bogus %d",
        "getex k%d px %d",
    };
    char line[64];
    size_t which = prng_below(prng, BASE_COUNT_OF(lines));
    if (which == 16 && !prng_chance(prng, 1, 50))
        which = 0;
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wformat-nonliteral"
    snprintf(line, sizeof(line), lines[which], (int)prng_below(prng, 200),
             (int)prng_below(prng, 100));
#pragma GCC diagnostic pop
    bench_add_line(batch, line);
}

static void
apply_random(struct bench *with, struct bench *without, const struct kv_limits *limits,
             struct prng *prng)
{
    struct wire_writer batch = {0};
    kv_batch_begin(&batch, limits);
    for (uint64_t n = prng_below(prng, 8); n > 0; n--)
        draw_command(prng, &batch);
    with->time_ms += prng_below(prng, 10);
    bench_run(with, &batch, false);
    struct replica_command command = {.time_ms = with->time_ms,
                                      .data = bytes_borrow(batch.data, batch.count)};
    kv_machine_ops.apply(without->machine, &command, NULL);
    wire_writer_deinit(&batch);
}

static void
check_equal(struct bench *a, struct bench *b)
{
    struct kv_machine_stats x, y;
    kv_machine_stats(a->machine, &x);
    kv_machine_stats(b->machine, &y);
    assert_int_equal(x.key_count, y.key_count);
    assert_int_equal(x.expiring_key_count, y.expiring_key_count);
    assert_int_equal(x.expired_total, y.expired_total);
    assert_int_equal(x.commands_total, y.commands_total);
    assert_int_equal(kv_machine_checksum(a->machine), kv_machine_checksum(b->machine));
    assert_int_equal(kv_machine_next_expiry_ms(a->machine), kv_machine_next_expiry_ms(b->machine));
}

static void
test_members_agree(void **state)
{
    for (uint64_t seed = 1; seed < 6; seed++) {
        struct bench with = bench_open(NULL), without = bench_open(NULL);
        struct prng prng;
        prng_init(&prng, seed);
        for (int i = 0; i < 3000; i++) {
            apply_random(&with, &without, &bench_limits, &prng);
            if (i % 100 == 0)
                check_equal(&with, &without);
            if (i % 1000 != 999)
                continue;
            struct tape tape = tape_new();
            assert_int_equal(kv_machine_ops.snapshot_save(with.machine, &tape.sink), 0);
            assert_int_equal(kv_machine_ops.snapshot_load(without.machine, &tape.source), 0);
            check_equal(&with, &without);
            wire_writer_deinit(&tape.bytes);
        }
        char of_one[32];
        snprintf(of_one, sizeof(of_one), "%s", bench_call(&with, "dbsize", true));
        assert_string_equal(of_one, bench_call(&without, "dbsize", true));
        bench_close(&with);
        bench_close(&without);
    }
}

/* Nodes with different flags make batches by turns; two members, opened with different ones, stay
 * alike. */
static void
test_limits_of_the_batch_decide(void **state)
{
    struct kv_limits own[] = {{.key_bytes_max = 2, .value_bytes_max = 2, .reply_bytes_max = 64},
                              {.key_bytes_max = 4, .value_bytes_max = 9, .reply_bytes_max = 4},
                              {.key_bytes_max = 3, .value_bytes_max = 3, .reply_bytes_max = 1024}};
    struct bench with = bench_open(NULL), without = bench_open(NULL);
    struct prng prng;
    prng_init(&prng, 9);
    for (int i = 0; i < 3000; i++) {
        apply_random(&with, &without, &own[i % 3], &prng);
        check_equal(&with, &without);
    }
    /* Each node's own limits, on both. */
    for (int i = 0; i < 2; i++) {
        with.limits = without.limits = own[i];
        const char *wanted =
            i ? "+OK\r\n" : "-ERR value is larger than 2 bytes (--value-bytes-max)\r\n";
        assert_string_equal(bench_call(&with, "set k 12345", false), wanted);
        assert_string_equal(bench_call(&without, "set k 12345", false), wanted);
        check_equal(&with, &without);
    }
    bench_close(&with);
    bench_close(&without);
}

static void
test_save_while_applying(void **state)
{
    struct bench bench = bench_open(NULL), loaded = bench_open(NULL);
    char line[64];
    for (int i = 0; i < 5000; i++) {
        snprintf(line, sizeof(line), "set key:%d %d px %d", i, i, i + 1);
        (void)bench_call(&bench, line, false);
    }
    uint32_t before = kv_machine_checksum(bench.machine);
    struct tape tape = tape_new();
    tape.meddle = &bench;
    assert_int_equal(kv_machine_ops.snapshot_save(bench.machine, &tape.sink), 0);
    assert_string_equal(bench_call(&bench, "dbsize", true), ":0\r\n");
    assert_int_equal(kv_machine_ops.snapshot_load(loaded.machine, &tape.source), 0);
    assert_int_equal(kv_machine_checksum(loaded.machine), before);
    wire_writer_deinit(&tape.bytes);
    bench_close(&bench);
    bench_close(&loaded);
}

/* What has expired and is not removed yet does not come back with the state. */
static void
test_log_time_is_saved(void **state)
{
    struct bench bench = bench_open(NULL), loaded = bench_open(NULL);
    char line[64];
    for (int i = 0; i < 200; i++) {
        snprintf(line, sizeof(line), "set key:%d x px 10", i);
        (void)bench_call(&bench, line, false);
    }
    bench.time_ms += 100;
    (void)bench_call(&bench, "set last x", false);
    struct tape tape = tape_new();
    assert_int_equal(kv_machine_ops.snapshot_save(bench.machine, &tape.sink), 0);
    assert_int_equal(kv_machine_ops.snapshot_load(loaded.machine, &tape.source), 0);
    assert_string_equal(bench_call(&loaded, "dbsize", true), ":1\r\n");
    wire_writer_deinit(&tape.bytes);
    bench_close(&bench);
    bench_close(&loaded);
}

/* Every single damaged byte of a small snapshot is refused or harmless to memory, and refusal
 * leaves nothing. */
static void
test_damaged_snapshots(void **state)
{
    struct bench bench = bench_open(NULL);
    (void)bench_call(&bench, "set a 1 px 5000", false);
    (void)bench_call(&bench, "set b 2", false);
    struct tape tape = tape_new();
    assert_int_equal(kv_machine_ops.snapshot_save(bench.machine, &tape.sink), 0);
    size_t whole = tape.bytes.count, refused = 0;
    for (size_t i = 0; i < whole; i++) {
        tape.at = 0;
        tape.bytes.data[i] ^= 0x10;
        if (kv_machine_ops.snapshot_load(bench.machine, &tape.source)) {
            assert_string_equal(bench_call(&bench, "dbsize", true), ":0\r\n");
            refused++;
        }
        tape.bytes.data[i] ^= 0x10;
    }
    /* Not refused: the counters in the head, and the bytes of a value or of an expiry that stays
     * none. */
    assert_true(refused > whole / 2);
    for (size_t count = 0; count < whole; count++) {
        tape.at = 0;
        tape.bytes.count = count;
        assert_int_equal(kv_machine_ops.snapshot_load(bench.machine, &tape.source), -SKEIN_EEOF);
    }
    tape.at = 0;
    tape.bytes.count = whole;
    tape.bytes.data[0] = 3;
    assert_int_equal(kv_machine_ops.snapshot_load(bench.machine, &tape.source), -SKEIN_EFORMAT);
    wire_writer_deinit(&tape.bytes);
    bench_close(&bench);
}

/* The order of the table is fixed for ever: checkpoints are written in it. */
static void
test_hash_is_fixed(void **state)
{
    struct kv_arg empty = {0}, key = {(const uint8_t *)"key:000000001234", 16};
    assert_true(kv_keyspace_hash(empty) <= KEYSPACE_HASH_MAX);
    assert_int_equal(kv_keyspace_hash(empty), UINT64_C(0xb1dcc844eb64));
    assert_int_equal(kv_keyspace_hash(key), UINT64_C(0x054f256193f2));
}

/* What others can read and this build cannot is no error to answer: the member is done. */
static void
test_later_edition(void **state)
{
    char why[512] = "";
    struct wire_writer batch = {0};
    struct bench bench = bench_open(NULL);
    assert_int_equal(kv_machine_ops.failure(bench.machine, why), 0);
    kv_batch_begin(&batch, &maxima);
    batch.data[0] = KV_EDITION + 1;
    bench_run(&bench, &batch, false);
    assert_int_equal(kv_machine_ops.failure(bench.machine, why), -SKEIN_EFORMAT);
    assert_non_null(strstr(why, "start this node with the version that the others run"));
    wire_writer_deinit(&batch);
    bench_close(&bench);
}

/* The locks of a recovered partition may be released only after it has its functions again. */
static void
test_functions_are_copied_past_locks(void **state)
{
    static const uint8_t whole[TXN_LOCK_BYTES] = {[8] = true};
    static const struct {
        const char *line;
        bool waits;
    } rows[] = {{"function dump", false},
                {"function restore payload replace", false},
                {"fcall f 0", true},
                {"flushall", true}};
    struct bench bench = bench_open(NULL);
    struct txn_locks locks;
    txn_locks_init(&locks);
    struct txn_record *record = txn_record_add(&locks, (struct txn_id){1, 1}, 1);
    assert_int_equal(txn_record_lock(&locks, record, bytes_borrow(whole, sizeof(whole))), 0);
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct wire_writer batch = {0};
        kv_batch_begin(&batch, &bench.limits);
        bench_add_line(&batch, rows[i].line);
        assert_int_equal(kv_machine_ops.blocker(bench.machine, &locks, txn_view(&batch), true) != 0,
                         rows[i].waits);
        wire_writer_deinit(&batch);
    }
    txn_locks_clear(&locks);
    bench_close(&bench);
}

/* Queries @line with @stamp, which it then replaces. **Returns** whether the reply has a mark. */
static bool
has_changed_since(struct bench *bench, struct wire_writer *stamp, const char *line)
{
    static const uint8_t name = KV_INTERNAL_SINCE;
    struct wire_writer batch = {0};
    kv_batch_begin(&batch, &bench->limits);
    kv_batch_add(&batch, (const struct kv_arg[]){{&name, 1}, {stamp->data, stamp->count}},
                 stamp->count ? 2 : 1);
    bench_add_line(&batch, line);
    bench_run(bench, &batch, true);
    wire_writer_deinit(&batch);
    assert_true(bench->reply.count > KV_STAMP_REPLY_BYTES);
    stamp->count = 0;
    wire_put_raw(stamp, bench->reply.data + strlen(KV_STAMP_REPLY_HEAD), KV_STAMP_BYTES);
    struct bytes reply = bytes_borrow(bench->reply.data + KV_STAMP_REPLY_BYTES,
                                      bench->reply.count - KV_STAMP_REPLY_BYTES);
    return kv_since_take_mark(&reply);
}

static void
test_changes_since_a_stamp(void **state)
{
    static const struct {
        const char *before, *between, *read;
        bool has_changed;
        uint32_t passed_ms;
        bool forgets_expiries; /* as a replica does that loads a snapshot */
    } rows[] = {{"set k 1", "set other 1", "get k", false},
                {"set k 1", "set k 1", "get k", true},
                {"set k 1", "del k", "get k", true},
                {"set k 1", "del k", "mget other k", true},
                {"set k 1", "rename k other", "exists k", true},
                {"set k 1", "expire k 100", "ttl k", true},
                {"set other 1", "del other", "get k", false},
                {"set other 1", "set k 1", "llen k", true}, /* an error reveals the key too */
                {"rpush k a", "lset k 0 b", "lrange k 0 -1", true},
                {"set k 1 px 50", "set other 1", "get k", false, 10},
                {"set k 1 px 50", "set other 1", "get k", true, 100},
                {"set k 1 px 50", "set other 1", "get k", true, 100, true},
                {"set other 1 px 50", "set third 1", "get k", false, 100},
                {"hsetex k px 50 fields 1 f v", "hset other f v", "hget k f", true, 100},
                {"set k 1", "flushdb", "get k", true},
                {"set k 1", "swapdb 0 1", "get k", true}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        static const uint8_t install = KV_INTERNAL_INSTALL, op = KV_INSTALL_NEW_VERSION;
        struct bench bench = bench_open(NULL);
        struct wire_writer stamp = {0}, batch = {0};
        bench_call(&bench, "hset versions begin here", false);
        bench_call(&bench, rows[i].before, false);
        assert_true(has_changed_since(&bench, &stamp, rows[i].read));
        assert_false(has_changed_since(&bench, &stamp, rows[i].read));
        bench.time_ms += rows[i].passed_ms;
        kv_batch_begin(&batch, &bench.limits);
        if (strstr(rows[i].between, "db")) /* a transaction does this for all its partitions */
            kv_batch_add(&batch, (const struct kv_arg[]){{&install, 1}, {&op, 1}}, 2);
        bench_add_line(&batch, rows[i].between);
        bench_run(&bench, &batch, false);
        if (rows[i].forgets_expiries)
            kv_machine_keys(bench.machine)->expiries = (struct keyspace_expiries){0};
        if (has_changed_since(&bench, &stamp, rows[i].read) != rows[i].has_changed)
            fail_msg("%s; %s; %s", rows[i].before, rows[i].between, rows[i].read);
        assert_false(has_changed_since(&bench, &stamp, rows[i].read));
        wire_writer_deinit(&stamp);
        wire_writer_deinit(&batch);
        bench_close(&bench);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_unreadable_batches),
        cmocka_unit_test(test_later_edition),
        cmocka_unit_test(test_scan_errors),
        cmocka_unit_test(test_scan_returns_what_stays),
        cmocka_unit_test(test_members_agree),
        cmocka_unit_test(test_limits_of_the_batch_decide),
        cmocka_unit_test(test_save_while_applying),
        cmocka_unit_test(test_log_time_is_saved),
        cmocka_unit_test(test_damaged_snapshots),
        cmocka_unit_test(test_hash_is_fixed),
        cmocka_unit_test(test_functions_are_copied_past_locks),
        cmocka_unit_test(test_changes_since_a_stamp),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
