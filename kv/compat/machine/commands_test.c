/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a batch of release 0.3.0 refuses each later option and changes nothing, while data that
 * merely looks like an option needs no newer edition. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "kv/command/edition.h"
#include "tests/support/kv_machine_fixture.h"

/* Applies @line by the rules of @edition, and returns the edition that it needs. */
static uint8_t
apply_in(struct bench *bench, uint8_t edition, const char *line)
{
    struct wire_writer batch = {0};
    kv_batch_begin(&batch, &bench->limits);
    bench_add_line(&batch, line);
    uint8_t needed = batch.data[0];
    kv_batch_set_edition(&batch, edition);
    bench_run(bench, &batch, false);
    wire_writer_deinit(&batch);
    return needed;
}

static struct bench
open_filled(void)
{
    struct bench bench = bench_open(NULL);
    bench_call(&bench, "HSET h f 1", false);
    bench_call(&bench, "SET k a", false);
    bench_call(&bench, "XADD x 1 f v", false);
    bench_call(&bench, "XGROUP CREATE x claim 0", false);
    return bench;
}

static void
new_options_are_refused(void **state)
{
    static const char *const lines[] = {"SET k v EX 10 IFNE b",
                                        "SET k v GET IFDEQ e6c632b61e964e1f",
                                        "BITOP ONE d k",
                                        "ZUNIONSTORE k 1 z AGGREGATE MIN AGGREGATE COUNT",
                                        "XADD x NOMKSTREAM MAXLEN ~ 5 LIMIT 1 ACKED * f v",
                                        "XTRIM x DELREF MINID 5",
                                        "XREADGROUP GROUP claim c NOACK CLAIM 0 STREAMS x >",
                                        "HEXPIRE h 10 FIELDS 1 f NX",
                                        "HPEXPIRE h 10 NX NX FIELDS 1 f",
                                        "HGETEX h FIELDS 1 f EX 10",
                                        "HSETEX h XX FIELDS 1 f 2",
                                        "HSETEX h FIELDS 1 f 2 KEEPTTL",
                                        "MSETEX 1 k v",
                                        "DELEX k",
                                        "DELIFEQ k a",
                                        "XDELEX x IDS 1 1"};
    for (size_t i = 0; i < BASE_COUNT_OF(lines); i++) {
        struct bench bench = open_filled();
        uint32_t checksum = kv_machine_checksum(bench.machine);
        if (apply_in(&bench, KV_EDITION_FIELDS, lines[i]) != KV_EDITION_REDIS_8 ||
            bench.reply.data[0] != '-' || kv_machine_checksum(bench.machine) != checksum)
            fail_msg("0.3.0 accepts %s", lines[i]);
        apply_in(&bench, KV_EDITION_REDIS_8, lines[i]);
        if (kv_machine_checksum(bench.machine) == checksum)
            fail_msg("%s changes nothing", lines[i]);
        bench_close(&bench);
    }
}

static void
retries_wait_for_their_edition(void **state)
{
    static const char *const lines[] = {"XADD x ACKED MAXLEN ~ 5 IDMP p i * f v",
                                        "XADD x IDMPAUTO p * f v",
                                        "XCFGSET x IDMP-MAXSIZE 5",
                                        "XIDMPRECORD x p i 1",
                                        "XNACK x claim FAIL IDS 1 1 FORCE",
                                        "INCREX n"};
    for (size_t i = 0; i < BASE_COUNT_OF(lines); i++) {
        struct bench bench = open_filled();
        uint32_t checksum = kv_machine_checksum(bench.machine);
        if (apply_in(&bench, KV_EDITION_REDIS_8, lines[i]) != KV_EDITION_RETRIES ||
            bench.reply.data[0] != '-' || kv_machine_checksum(bench.machine) != checksum)
            fail_msg("0.4.0 accepts %s", lines[i]);
        apply_in(&bench, KV_EDITION_RETRIES, lines[i]);
        if (kv_machine_checksum(bench.machine) == checksum)
            fail_msg("%s changes nothing", lines[i]);
        bench_close(&bench);
    }
}

static void
data_is_no_option(void **state)
{
    static const char *const lines[] = {"SET ifne ifne IFEQ ifne GET",
                                        "ZUNIONSTORE d 2 aggregate count",
                                        "XADD idmp * idmp idmpauto",
                                        "XADD acked * acked delref",
                                        "XREADGROUP GROUP claim claim STREAMS x >",
                                        "HEXPIRE h 10 NX FIELDS 2 f nx",
                                        "HSETEX nx FIELDS 2 f nx ex 10"};
    struct bench bench = open_filled();
    for (size_t i = 0; i < BASE_COUNT_OF(lines); i++)
        if (apply_in(&bench, KV_EDITION_FIELDS, lines[i]) > KV_EDITION_FIELDS ||
            bench.reply.data[0] == '-')
            fail_msg("0.3.0 refuses %s", lines[i]);
    bench_close(&bench);
}

static void
same_bits_are_rewritten(void **state)
{
    static const char *const lines[] = {"SETBIT k 1 1", "BITFIELD k SET u8 0 97"};
    struct bench bench = open_filled();
    for (size_t i = 0; i < BASE_COUNT_OF(lines); i++) {
        uint32_t checksum = kv_machine_checksum(bench.machine);
        apply_in(&bench, KV_EDITION_REDIS_8, lines[i]);
        assert_int_equal(kv_machine_checksum(bench.machine), checksum);
        apply_in(&bench, KV_EDITION_FIELDS, lines[i]);
        assert_int_not_equal(kv_machine_checksum(bench.machine), checksum);
    }
    bench_close(&bench);
}

static void
first_release_has_one_database(void **state)
{
    struct bench bench = open_filled();
    apply_in(&bench, KV_EDITION_SCRIPT, "COPY k c DB 0");
    assert_string_equal((const char *)bench.reply.data, ":1\r\n");
    apply_in(&bench, KV_EDITION_SCRIPT, "COPY k c REPLACE DB 1");
    assert_string_equal((const char *)bench.reply.data, "-ERR DB index is out of range\r\n");
    apply_in(&bench, KV_EDITION_TYPES, "COPY k c REPLACE DB 1");
    assert_string_equal((const char *)bench.reply.data, ":1\r\n");
    bench_close(&bench);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(new_options_are_refused), cmocka_unit_test(first_release_has_one_database),
        cmocka_unit_test(retries_wait_for_their_edition), cmocka_unit_test(data_is_no_option),
        cmocka_unit_test(same_bits_are_rewritten)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
