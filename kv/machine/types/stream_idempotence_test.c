/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: XADD IDMP agrees with a naive model over many pages of records, the rows of expired records
 * do not pile up, and what edition 7 and Redis 8.8 store stays readable.
 *
 *   kv_stream_idempotence_test SAMPLE [write]
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/prng.h"
#include "kv/command/edition.h"
#include "kv/machine/types/stream_idempotence.h"
#include "skein/error.h"
#include "tests/support/kv_machine_fixture.h"

#define TEXT(literal) ((struct kv_arg){(const uint8_t *)(literal), sizeof(literal) - 1})
#define PRODUCER_COUNT 12
#define IID_COUNT 40
#define RECORD_COUNT_MAX 15
#define DURATION_MS 2000

static const char *sample_path;

__attribute__((format(printf, 2, 3))) static const char *
call(struct bench *bench, const char *format, ...)
{
    char line[160];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    return bench_call(bench, line, false);
}

static uint64_t
rows_beside_entries(struct bench *bench)
{
    struct kv_stream stream;
    assert_true(kv_stream_open(&stream, kv_machine_keys(bench->machine), TEXT("s")));
    uint64_t count = stream.object.count - stream.length;
    kv_stream_close(&stream, NULL);
    return count;
}

struct remembered {
    char reply[48];
    uint64_t added_ms, number; /* the number orders a producer's records; 0: there is none */
};

static void
forget_oldest(struct remembered records[IID_COUNT], uint64_t now_ms)
{
    struct remembered *oldest = NULL;
    int count = 0;
    for (struct remembered *one = records; one < records + IID_COUNT; one++) {
        if (one->number == 0 || one->added_ms + DURATION_MS <= now_ms)
            continue;
        count++;
        if (!oldest || one->number < oldest->number)
            oldest = one;
    }
    if (oldest && count == RECORD_COUNT_MAX)
        oldest->number = 0;
}

static void
agrees_with_a_model(void **state)
{
    static struct remembered model[PRODUCER_COUNT][IID_COUNT];
    struct bench bench = bench_open(NULL);
    struct prng random;
    uint64_t added_count = 0, duplicate_count = 0;
    char newest[48] = "", wanted[80];
    prng_init(&random, 1);
    call(&bench, "xadd s maxlen 0 1 f v");
    call(&bench, "xcfgset s idmp-duration %d idmp-maxsize %d", DURATION_MS / 1000,
         RECORD_COUNT_MAX);
    for (int i = 0; i < 6000; i++) {
        /* The names are prefixes of each other, and the last producers are rare. */
        int producer = (int)prng_below(&random, 1 + prng_below(&random, PRODUCER_COUNT));
        int iid = (int)prng_below(&random, IID_COUNT);
        struct remembered *record = &model[producer][iid];
        bench.time_ms += prng_chance(&random, 1, 900) ? DURATION_MS : prng_below(&random, 20);
        const char *reply =
            call(&bench, "xadd s idmp %.*s %d maxlen 9 * f v", producer + 1, "111111111111", iid);
        if (record->number && record->added_ms + DURATION_MS > bench.time_ms) {
            assert_string_equal(reply, record->reply);
            duplicate_count++;
            continue;
        }
        assert_string_not_equal(reply, record->reply);
        assert_string_not_equal(reply, newest);
        forget_oldest(model[producer], bench.time_ms);
        *record = (struct remembered){.added_ms = bench.time_ms, .number = ++added_count};
        snprintf(record->reply, sizeof record->reply, "%s", reply);
        snprintf(newest, sizeof newest, "%s", reply);
        assert_true(rows_beside_entries(&bench) <= 1 + PRODUCER_COUNT * (2 * RECORD_COUNT_MAX + 1));
    }
    snprintf(wanted, sizeof wanted, "iids-added\r\n:%d\r\n$15\r\niids-duplicates\r\n:%d\r\n",
             (int)added_count, (int)duplicate_count);
    assert_non_null(strstr(call(&bench, "xinfo stream s"), wanted));
    assert_true(duplicate_count > 500);
    bench_close(&bench);
}

static void
producers_that_never_return_are_removed(void **state)
{
    struct bench bench = bench_open(NULL);
    for (int i = 0; i < 1000; i++) {
        bench.time_ms += 1000;
        call(&bench, "xadd s idmpauto producer-%d maxlen 0 * f v", i);
    }
    assert_int_equal(rows_beside_entries(&bench), 1 + 3 * STREAM_IDMP_DURATION_S);
    bench.time_ms += UINT64_C(1000) * STREAM_IDMP_DURATION_S;
    for (int i = 0; i < 2000; i++)
        call(&bench, "xadd s maxlen 0 * f v");
    assert_int_equal(rows_beside_entries(&bench), 1);
    bench_close(&bench);
}

/* These are from the payloads of Redis 8.8. */
static void
automatic_ids_are_those_of_redis(void **state)
{
    const struct kv_arg fields[] = {TEXT("a1"), TEXT(""), TEXT("b"), TEXT("2")};
    uint8_t iid[STREAM_AUTO_IID_BYTES];
    assert_memory_equal(kv_stream_auto_iid(fields, 1, iid).data,
                        "\xcc\xd9\x46\x59\x89\x40\x96\x64\x45\x6e\x9a\xee\xc7\xa5\x21\xfc", 16);
    assert_memory_equal(kv_stream_auto_iid(fields, 2, iid).data,
                        "\x72\xf0\xb8\x4d\x51\xf4\x1d\xd9\xf4\x5e\x7a\xf5\x44\x4a\x2a\x17", 16);
}

/* ---- the stored sample: u32 bytes | a batch | the snapshot after it ---- */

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

static void
write_sample(void)
{
    static const char *const lines[] = {"xgroup create s g 0 mkstream entriesread 5",
                                        "xcfgset s idmp-duration 60",
                                        "xadd s idmp p first * f 1",
                                        "xadd s idmpauto q * f 2",
                                        "xreadgroup group g c streams s >",
                                        "xnack s g fatal ids 2 1000000-1 1000000-0",
                                        "increx n byfloat 2.5 ubound 2 saturate ex 9"};
    struct bench bench = bench_open(NULL);
    struct wire_writer batch = {0};
    struct tape tape = {{tape_write}, {tape_read}};
    kv_batch_begin(&batch, &bench.limits);
    for (size_t i = 0; i < BASE_COUNT_OF(lines); i++)
        bench_add_line(&batch, lines[i]);
    kv_batch_add_in(&batch, &(struct kv_context){.is_traced = true}, &TEXT("dbsize"), 1);
    wire_put_u32(&tape.out, (uint32_t)batch.count);
    wire_put_raw(&tape.out, batch.data, batch.count);
    bench_run(&bench, &batch, false);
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
    static uint8_t data[16 << 10];
    struct bench applied = bench_open(NULL), loaded = bench_open(NULL);
    struct tape tape = {{tape_write}, {tape_read}};
    FILE *file = fopen(sample_path, "rb");
    assert_non_null(file);
    tape.in = wire_reader_of(data, fread(data, 1, sizeof data, file));
    fclose(file);
    size_t count = wire_get_u32(&tape.in);
    wire_put_raw(&tape.out, wire_get_raw(&tape.in, count), count);
    assert_int_equal(tape.out.data[0], KV_EDITION_RETRIES);
    bench_run(&applied, &tape.out, false);
    assert_int_equal(kv_machine_ops.snapshot_load(loaded.machine, &tape.source), 0);
    assert_int_equal(kv_machine_checksum(applied.machine), kv_machine_checksum(loaded.machine));
    assert_string_equal(call(&loaded, "get n"), "$1\r\n2\r\n");
    loaded.time_ms += 59999;
    assert_string_equal(call(&loaded, "xadd s idmp p first * f 9"), "$9\r\n1000000-0\r\n");
    assert_string_equal(call(&loaded, "xadd s idmpauto q * f 2"), "$9\r\n1000000-1\r\n");
    assert_non_null(
        strstr(call(&loaded, "xreadgroup group g c count 1 claim 9 streams s >"), "1000000-1"));
    loaded.time_ms++;
    assert_string_equal(call(&loaded, "xadd s idmp p first * f 9"), "$9\r\n1060000-0\r\n");
    wire_writer_deinit(&tape.out);
    bench_close(&applied);
    bench_close(&loaded);
}

int
main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(agrees_with_a_model),
                                       cmocka_unit_test(producers_that_never_return_are_removed),
                                       cmocka_unit_test(automatic_ids_are_those_of_redis),
                                       cmocka_unit_test(the_stored_sample)};
    if (argc < 2)
        return 2;
    sample_path = argv[1];
    if (argc > 2)
        write_sample();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
