/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: hash fields expire exactly on time also when more are due than a batch removes, their index
 * follows the key wherever it goes, and what edition 5 stores stays readable.
 *
 *   kv_fields_test SAMPLE [write]
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/prng.h"
#include "kv/command/edition.h"
#include "kv/machine/exec.h"
#include "skein/error.h"
#include "tests/support/kv_machine_fixture.h"

#define FIELD_COUNT 600u

static const char *sample_path;

__attribute__((format(printf, 3, 4))) static const char *
call(struct bench *bench, bool query, const char *format, ...)
{
    char line[160];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    return bench_call(bench, line, query);
}

static struct kv_arg
word(const char *text)
{
    return (struct kv_arg){(const uint8_t *)text, strlen(text)};
}

/* ---- snapshots in memory ---- */

struct tape {
    struct replica_sink sink;
    struct replica_source source;
    struct wire_writer out;
    struct wire_reader in;
};

static int
tape_write(struct replica_sink *sink, const void *data, size_t count)
{
    wire_put_raw(&BASE_CONTAINER_OF(sink, struct tape, sink)->out, data, count);
    return 0;
}

static int
tape_read(struct replica_source *source, void *data, size_t count)
{
    struct wire_reader *in = &BASE_CONTAINER_OF(source, struct tape, source)->in;
    if (wire_left(in) < count)
        return -SKEIN_EEOF;
    if (count)
        memcpy(data, wire_get_raw(in, count), count);
    return 0;
}

/* Loading checks that the index and the hashes agree. */
static void
reload(struct bench *bench)
{
    struct tape tape = {{tape_write}, {tape_read}};
    assert_int_equal(kv_machine_keys(bench->machine)->failure, 0);
    assert_int_equal(kv_machine_ops.snapshot_save(bench->machine, &tape.sink), 0);
    tape.in = wire_reader_of(tape.out.data, tape.out.count);
    assert_int_equal(kv_machine_ops.snapshot_load(bench->machine, &tape.source), 0);
    wire_writer_deinit(&tape.out);
}

/* ---- tests ---- */

static void
replies(void **state)
{
    static const struct bench_row rows[] = {
        {"hset h a 1 b 2 c 3", ":3"},
        {"hexpire h 10 fields 2 a",
         "-ERR The `numfields` parameter must match the number of arguments"},
        {"hexpire h 10 fields 0 a", "-ERR Parameter `numFields` should be greater than 0"},
        {"hexpire h 10 nx xx fields 1 a",
         "-ERR Mandatory argument FIELDS is missing or not at the right position"},
        {"hexpire h -1 fields 1 a", "-ERR invalid expire time, must be >= 0"},
        {"hpexpireat h 70368744177664 fields 1 a",
         "-ERR invalid expire time in 'hpexpireat' command"},
        {"hexpire none 10 fields 1 a", "*1\r\n:-2\r\n"},
        {"hpexpire h 1500 fields 2 a x", "*2\r\n:1\r\n:-2\r\n"},
        {"hexpire h 1 gt fields 2 a b", "*2\r\n:0\r\n:0\r\n"},
        {"hexpire h 5 lt fields 2 a b", "*2\r\n:0\r\n:1\r\n"},
        {"hincrby h a 1", ":2"},
        {"httl h fields 4 a b c x", "*4\r\n:2\r\n:5\r\n:-1\r\n:-2\r\n"},
        {"hset h b 1", ":0"},
        {"hpersist h fields 2 a b", "*2\r\n:1\r\n:-1\r\n"},
        {"hexpire h 0 fields 2 a b", "*2\r\n:2\r\n:2\r\n"},
        {"hscan h 0 novalues count 5", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nc\r\n"},
        {"zadd z 1 m", ":1"},
        {"zscan z 0 noscores", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nm\r\n"},
        {"zscan z 0 novalues", "-ERR syntax error"},
        {"set s abc", "+OK"},
        {"bitcount s 1", ":7"},
        {"xread streams x +", "*-1"},
        {"xadd x 1-0 a b", "$3\r\n1-0\r\n"},
        {"xadd x 2-0 c d", "$3\r\n2-0\r\n"},
        {"xread streams x +",
         "*1\r\n*2\r\n$1\r\nx\r\n*1\r\n*2\r\n$3\r\n2-0\r\n*2\r\n$1\r\nc\r\n$1\r\nd\r\n"},
    };
    struct bench bench = bench_open(NULL);
    BENCH_CHECK_ROWS(&bench, rows);
    bench_close(&bench);
}

static void
values_with_expiries(void **state)
{
    static const struct bench_row rows[] = {
        {"hsetex h fxx fields 1 a 1", ":0"},
        {"hsetex h ex 0 fields 1 a 1", ":1"},
        {"exists h", ":0"},
        {"hsetex h ex 9 fnx fields 2 a 1 b 2", ":1"},
        {"hsetex h fnx fields 2 c 3 b 3", ":0"},
        {"hsetex h keepttl fields 2 a 4 c 5", ":1"},
        {"hsetex h fxx fields 1 b 6", ":1"},
        {"httl h fields 3 a b c", "*3\r\n:9\r\n:-1\r\n:-1\r\n"},
        {"hgetex h px 7000 fields 2 b x", "*2\r\n$1\r\n6\r\n$-1\r\n"},
        {"hgetex h persist fields 1 a", "*1\r\n$1\r\n4\r\n"},
        {"hgetex h fields 1 b", "*1\r\n$1\r\n6\r\n"},
        {"httl h fields 2 a b", "*2\r\n:-1\r\n:7\r\n"},
        {"hsetex h fields 1 a 1 b",
         "-ERR The `numfields` parameter must match the number of arguments"},
        {"hsetex h fnx fxx fields 1 a 1", "-ERR Only one of FXX or FNX arguments can be specified"},
        {"hgetex h persist ex 1 fields 1 a",
         "-ERR Only one of EX, PX, EXAT, PXAT or PERSIST arguments can be specified"},
        {"hgetex h keepttl fields 1 a", "-ERR syntax error"},
        {"hgetex h ex 1 fields",
         "-ERR Mandatory argument FIELDS is missing or not at the right position"},
        {"hgetex h pxat 1 fields 1 c", "*1\r\n$1\r\n5\r\n"},
        {"hgetdel h fields 3 a a b", "*3\r\n$1\r\n4\r\n$-1\r\n$1\r\n6\r\n"},
        {"exists h", ":0"},
        {"hsetex h px 5 fields 1 a 1", ":1"},
    };
    struct bench bench = bench_open(NULL);
    BENCH_CHECK_ROWS(&bench, rows);
    reload(&bench);
    bench.time_ms += 5;
    assert_string_equal(call(&bench, false, "hgetex h persist fields 1 a"), "*1\r\n$-1\r\n");
    bench_close(&bench);
}

static void
in_another_database(void **state)
{
    const struct kv_arg argv[] = {word("httl"), word("h"), word("fields"), word("1"), word("a")};
    struct bench bench = bench_open(NULL);
    struct wire_writer batch = {0};
    kv_batch_begin(&batch, &bench.limits);
    kv_batch_add_in(&batch, &(struct kv_context){.db = 3}, argv, BASE_COUNT_OF(argv));
    bench_run(&bench, &batch, true);
    assert_string_equal((const char *)bench.reply.data, "*1\r\n:-2\r\n");
    wire_writer_deinit(&batch);
    bench_close(&bench);
}

/* An older node may have put these into the log, and the others must refuse them as it does. */
static void
earlier_editions_keep_their_rules(void **state)
{
    static const char *const lines[] = {"hexpire h 5 fields 1 a", "hscan h 0 novalues",
                                        "bitcount s 1", "xread streams x +"};
    struct bench bench = bench_open(NULL);
    struct wire_writer batch = {0}, entry = {0};
    const struct replica_resolver_ops *ops = kv_machine_ops.resolver;
    bench_call(&bench, "hset h a 1", false);
    bench_call(&bench, "set s abc", false);
    for (size_t i = 0; i < BASE_COUNT_OF(lines); i++) {
        kv_batch_begin(&batch, &bench.limits);
        bench_add_line(&batch, lines[i]);
        assert_int_equal(batch.data[0], KV_EDITION_FIELDS);
        const struct kv_arg argv[] = {
            word("eval"), word("return redis.pcall('hexpire', 'h', 5, 'fields', 1, 'a')"),
            word("0")};
        kv_batch_add(&batch, argv, 3);
        kv_batch_set_edition(&batch, KV_EDITION_TYPES);
        struct replica_command command = {.data = bytes_borrow(batch.data, batch.count),
                                          .edition = KV_EDITION_TYPES};
        entry.count = 0;
        ops->begin(bench.machine);
        (void)ops->resolve(bench.machine, &command, REPLICA_RESOLVE_NEEDED, &entry);
        ops->end(bench.machine);
        assert_int_equal(entry.data[0], KV_EDITION_TYPES);
        bench_run(&bench, &entry, false);
        assert_memory_equal(bench.reply.data, "-ERR", 4);
        assert_non_null(strstr((const char *)bench.reply.data, "-NOTYET"));
    }
    wire_writer_deinit(&batch);
    wire_writer_deinit(&entry);
    bench_close(&bench);
}

static void
check_model(struct bench *bench, const uint64_t *expiries, unsigned field)
{
    char wanted[32];
    unsigned count = 0;
    for (unsigned i = 0; i < FIELD_COUNT; i++)
        count += expiries[i] > bench->time_ms;
    snprintf(wanted, sizeof wanted, ":%u\r\n", count);
    assert_string_equal(call(bench, true, "hlen h"), wanted);
    snprintf(wanted, sizeof wanted, "*%u\r\n", count);
    assert_memory_equal(call(bench, true, "hrandfield h 1000"), wanted, strlen(wanted));
    assert_memory_equal(call(bench, true, "hkeys h"), wanted, strlen(wanted));
    size_t bytes = bench->reply.count;
    call(bench, true, "hscan h 0 count 1000 novalues");
    assert_int_equal(bench->reply.count, bytes + strlen("*2\r\n$1\r\n0\r\n"));
    snprintf(wanted, sizeof wanted, "*1\r\n:%lld\r\n",
             expiries[field] <= bench->time_ms ? -2
             : expiries[field] == UINT64_MAX   ? -1
                                               : (long long)expiries[field]);
    assert_string_equal(call(bench, true, "hpexpiretime h fields 1 %u", field), wanted);
}

/* Hundreds of fields share an expiry, so commands meet fields that are due. 0 is an absent field.
 */
static void
against_a_model(void **state)
{
    static uint64_t expiries[FIELD_COUNT];
    struct bench bench = bench_open(NULL);
    struct prng prng;
    prng_init(&prng, 1);
    for (unsigned round = 0; round < 6; round++) {
        for (unsigned i = 0; i < FIELD_COUNT; i++) {
            call(&bench, false, "hset h %u 1", i);
            expiries[i] = bench.time_ms + 10 + prng_below(&prng, 8) / 7 * 50;
            call(&bench, false, "hpexpireat h %ju fields 1 %u", (uintmax_t)expiries[i], i);
        }
        bench.time_ms += 10;
        for (unsigned step = 0; step < 12; step++) {
            unsigned field = (unsigned)prng_below(&prng, FIELD_COUNT), dice = (round + step) % 4;
            bool lives = expiries[field] > bench.time_ms;
            static const char *const names[] = {"hsetnx", "hincrby", "hdel", "hset"};
            const char *reply =
                call(&bench, false, "%s h %u%s", names[dice], field, dice == 2 ? "" : " 1");
            assert_int_equal(reply[1] - '0', dice == 1 ? 1 + lives : dice == 2 ? lives : !lives);
            expiries[field] = dice == 2 ? 0 : dice == 3 || !lives ? UINT64_MAX : expiries[field];
            check_model(&bench, expiries, field);
            if (step == 1)
                reload(&bench);
        }
    }
    bench_close(&bench);
}

static void
the_index_follows_the_key(void **state)
{
    static const char *const lines[] = {"rename h g",   "move h 3",   "copy h g",
                                        "del h",        "set h v",    "pexpire h 20",
                                        "pexpire h 99", "swapdb 0 2", "flushdb"};
    for (size_t i = 0; i < BASE_COUNT_OF(lines); i++) {
        struct bench bench = bench_open(NULL);
        call(&bench, false, "set other 1");
        call(&bench, false, "move other 9");
        call(&bench, false, "hset h a 1");
        call(&bench, false, "hpexpire h 30 fields 1 a");
        assert_int_not_equal(bench_call(&bench, lines[i], false)[0], '-');
        reload(&bench);
        bench.time_ms += 30;
        call(&bench, false, "del h2");
        struct kv_machine_stats stats;
        kv_machine_stats(bench.machine, &stats);
        assert_int_equal(stats.table.key_count, 1 + (strcmp(lines[i], "set h v") == 0));
        assert_int_equal(kv_machine_next_expiry_ms(bench.machine), UINT64_MAX);
        bench_close(&bench);
    }
}

/* What Redis 7.4.7 dumps of a small hash and of one with a long value. */
static void
payloads_of_redis(void **state)
{
    static const char *const texts[] = {
        "1900409452a30300002d2d0000000900816102817602f400409452a3030000098163020301f4f4419452a303"
        "00000981620202010001ff0c00047d27b304ccbe79",
        "1800409452a30300000341f50163c003000162c002010161c3094046017676e039000176760c0086f03bc1df"
        "74ce7f"};
    static const char wanted[] = "*3\r\n:4000000000000\r\n:-1\r\n:4000000000500\r\n";
    struct bench bench = bench_open(NULL);
    struct wire_writer batch = {0}, payload = {0};
    for (size_t i = 0; i < 4; i++) {
        payload.count = 0;
        for (const char *at = i % 2 ? "" : texts[i / 2]; *at; at += 2)
            wire_put_u8(&payload, (uint8_t)strtoul((char[]){at[0], at[1], 0}, NULL, 16));
        if (i % 2) { /* and then our own */
            const char *data = strchr(call(&bench, true, "dump h"), '\n') + 1;
            wire_put_raw(&payload, data, strtoul((const char *)bench.reply.data + 1, NULL, 10));
        }
        const struct kv_arg argv[] = {
            word("restore"), word("h"), word("0"), {payload.data, payload.count}, word("replace")};
        kv_batch_begin(&batch, &bench.limits);
        kv_batch_add(&batch, argv, 5);
        bench_run(&bench, &batch, false);
        assert_string_equal((const char *)bench.reply.data, "+OK\r\n");
        assert_string_equal(call(&bench, true, "hpexpiretime h fields 3 a b c"), wanted);
        kv_batch_set_edition(&batch, KV_EDITION_TYPES);
        bench_run(&bench, &batch, false);
        assert_non_null(strstr((const char *)bench.reply.data, "not supported"));
    }
    wire_writer_deinit(&batch);
    wire_writer_deinit(&payload);
    bench_close(&bench);
}

/* ---- the stored sample: u32 bytes | a batch | the snapshot after it ---- */

static void
write_sample(void)
{
    struct bench bench = bench_open(NULL);
    struct wire_writer batch = {0};
    struct tape tape = {{tape_write}, {tape_read}};
    char line[64];
    kv_batch_begin(&batch, &bench.limits);
    static const uint8_t name = KV_INTERNAL_ORIGIN;
    kv_batch_add(&batch, (const struct kv_arg[]){{&name, 1}, word("a client")}, 2);
    for (unsigned i = 0; i < 60; i++) {
        snprintf(line, sizeof line, "hset h field-%u value-%u", i, i);
        bench_add_line(&batch, line);
        snprintf(line, sizeof line, "hpexpire h %u fields 1 field-%u", 1000 + i, i);
        bench_add_line(&batch, line);
    }
    bench_add_line(&batch, "copy h g db 3");
    bench_add_line(&batch, "zadd z 1 a 2 b 3 c");
    const struct kv_arg argv[] = {word("zremrangebylex"), word("z"), word("[b"), word("[b")};
    kv_batch_add_in(&batch, &(struct kv_context){.admin = true}, argv, 4);
    bench_run(&bench, &batch, false);
    wire_put_u32(&tape.out, (uint32_t)batch.count);
    wire_put_raw(&tape.out, batch.data, batch.count);
    assert_int_equal(kv_machine_ops.snapshot_save(bench.machine, &tape.sink), 0);
    FILE *file = fopen(sample_path, "wb");
    assert_true(file && fwrite(tape.out.data, tape.out.count, 1, file) == 1);
    fclose(file);
    wire_writer_deinit(&batch);
    wire_writer_deinit(&tape.out);
    bench_close(&bench);
}

static void
the_stored_sample(void **state)
{
    static uint8_t data[64 << 10];
    struct bench applied = bench_open(NULL), loaded = bench_open(NULL);
    struct tape tape = {{tape_write}, {tape_read}};
    FILE *file = fopen(sample_path, "rb");
    assert_non_null(file);
    tape.in = wire_reader_of(data, fread(data, 1, sizeof data, file));
    fclose(file);
    size_t count = wire_get_u32(&tape.in);
    wire_put_raw(&tape.out, wire_get_raw(&tape.in, count), count);
    bench_run(&applied, &tape.out, false);
    assert_int_equal(kv_machine_ops.snapshot_load(loaded.machine, &tape.source), 0);
    assert_int_equal(kv_machine_checksum(applied.machine), kv_machine_checksum(loaded.machine));
    assert_string_equal(call(&loaded, true, "hpttl h fields 1 field-7"), "*1\r\n:1007\r\n");
    assert_string_equal(call(&loaded, true, "zcard z"), ":2\r\n");
    loaded.time_ms += 1049;
    assert_string_equal(call(&loaded, false, "hlen h"), ":10\r\n");
    wire_writer_deinit(&tape.out);
    bench_close(&applied);
    bench_close(&loaded);
}

static const char *
restore_in(struct bench *bench, uint8_t edition, const char *payload, size_t bytes)
{
    struct wire_writer batch = {0};
    const struct kv_arg argv[] = {
        word("restore"), word("s"), word("0"), {(const uint8_t *)payload, bytes}, word("replace")};
    kv_batch_begin(&batch, &bench->limits);
    kv_batch_add(&batch, argv, BASE_COUNT_OF(argv));
    assert_int_equal(batch.data[0], KV_EDITION_RETRIES);
    kv_batch_set_edition(&batch, edition);
    bench_run(bench, &batch, false);
    wire_writer_deinit(&batch);
    return (const char *)bench->reply.data;
}

/* Streams from DUMP of Redis 8.8: with a pending entry, after its XNACK, and after XADD IDMP. */
static void
payloads_of_redis_8(void **state)
{
    static const char pending[] =
        "\x1b\x01\x10\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00\x1c\x1c\x00"
        "\x00\x00\x0a\x00\x01\x01\x00\x01\x01\x01\x81\x61\x02\x00\x01\x02\x01\x00\x01\x00\x01\x01"
        "\x01\x04\x01\xff\x01\x01\x00\x01\x00\x00\x00\x01\x01\x01\x67\x01\x00\x01\x01\x00\x00\x00"
        "\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00\xbb\x27\x27\xb2\xa2\x01\x00\x00\x01"
        "\x01\x01\x63\xbb\x27\x27\xb2\xa2\x01\x00\x00\xbb\x27\x27\xb2\xa2\x01\x00\x00\x01\x00\x00"
        "\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x40\x64\x40\x64\x00\x00\x00"
        "\x0e\x00\x50\x60\x1b\x69\x17\x88\xb3\xa2";
    static const char released[] =
        "\x1b\x01\x10\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00\x1c\x1c\x00"
        "\x00\x00\x0a\x00\x01\x01\x00\x01\x01\x01\x81\x61\x02\x00\x01\x02\x01\x00\x01\x00\x01\x01"
        "\x01\x04\x01\xff\x01\x01\x00\x01\x00\x00\x00\x01\x01\x01\x67\x01\x00\x01\x01\x00\x00\x00"
        "\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01"
        "\x01\x01\x63\xbb\x27\x27\xb2\xa2\x01\x00\x00\xbb\x27\x27\xb2\xa2\x01\x00\x00\x00\x01\x00"
        "\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00\x40\x64\x40\x64\x00\x00\x00"
        "\x0e\x00\x33\xcc\x62\x34\x59\x84\xbf\x7a";
    static const char produced[] =
        "\x1b\x01\x10\x00\x00\x01\xa2\xb2\x27\x27\xbb\x00\x00\x00\x00\x00\x00\x00\x00\x1c\x1c\x00"
        "\x00\x00\x0a\x00\x01\x01\x00\x01\x01\x01\x81\x61\x02\x00\x01\x02\x01\x00\x01\x00\x01\x01"
        "\x01\x04\x01\xff\x01\x81\x00\x00\x01\xa2\xb2\x27\x27\xbb\x00\x81\x00\x00\x01\xa2\xb2\x27"
        "\x27\xbb\x00\x00\x00\x01\x00\x40\x64\x40\x64\x01\x01\x70\x01\x01\x69\x81\x00\x00\x01\xa2"
        "\xb2\x27\x27\xbb\x00\x01\x00\x0e\x00\xc2\x02\xd6\xcb\x0c\xc2\xbe\xeb";
    struct bench bench = bench_open(NULL);
    assert_string_equal(restore_in(&bench, KV_EDITION_TYPES, pending, sizeof pending - 1),
                        "-ERR DUMP payload version or checksum are wrong\r\n");
    assert_string_equal(restore_in(&bench, KV_EDITION_FIELDS, pending, sizeof pending - 1),
                        "+OK\r\n");
    assert_non_null(
        strstr(restore_in(&bench, KV_EDITION_FIELDS, released, sizeof released - 1), "XNACK"));
    assert_non_null(
        strstr(restore_in(&bench, KV_EDITION_FIELDS, produced, sizeof produced - 1), "IDMP"));
    assert_string_equal(call(&bench, false, "xack s g 1-0"), ":1\r\n");
    bench_close(&bench);
}

int
main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(replies),
                                       cmocka_unit_test(earlier_editions_keep_their_rules),
                                       cmocka_unit_test(against_a_model),
                                       cmocka_unit_test(the_index_follows_the_key),
                                       cmocka_unit_test(payloads_of_redis),
                                       cmocka_unit_test(the_stored_sample),
                                       cmocka_unit_test(values_with_expiries),
                                       cmocka_unit_test(payloads_of_redis_8),
                                       cmocka_unit_test(in_another_database)};
    if (argc < 2)
        return 2;
    sample_path = argv[1];
    if (argc > 2)
        write_sample();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
