/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: only a destination's owner and its successors may use it, unless it is handed over. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "cluster/shipping/owner.h"
#include "skein/error.h"
#include "skein/shard.h"
#include "tests/support/kernel_backend.h"

#define FOUNDED "726f6f747a7a7a7a536bff10a5d4e800"
#define RECOVERED "6e657874726f6f74536b03726ffe7f00"
#define COPY "636f7079726f6f74536bfeffffffff07"
#define STRANGER "7a7a7a7a7a7a7a7a536bff10a5d4e800"
#define SAMPLE "skein-owner 1 " FOUNDED "\n"

static struct {
    char owner[64];
    const char *file, *timeline; /* may be NULL */
    bool reads_nothing;          /* as some stores do while they are down */
    const char *author;          /* the cluster that the file names; NULL if it is encrypted */
    uint64_t recorded_ms;        /* the claimant's record */
} store;

static int
list(struct place *place, const char *folder, struct place_files *out_files, uint64_t deadline_ns)
{
    if (folder[0] && store.timeline)
        place_files_add(out_files, store.timeline, -1);
    if (!folder[0] && store.timeline)
        place_files_add(out_files, "history/", -1);
    if (!folder[0] && store.file)
        place_files_add(out_files, store.file, 100);
    if (!folder[0] && store.owner[0])
        place_files_add(out_files, SHIP_OWNER_NAME, 47);
    return 0;
}

static int
read_file(struct place *place, const char *name, struct wire_writer *out, uint64_t deadline_ns)
{
    if (store.owner[0] && !store.reads_nothing)
        wire_put_raw(out, store.owner, strlen(store.owner));
    return 0;
}

static int
write_file(struct place *place, const char *name, struct bytes content, uint64_t deadline_ns)
{
    snprintf(store.owner, sizeof store.owner, "%.*s", (int)content.count,
             (const char *)content.data);
    return 0;
}

static void
say(struct place *place, enum place_priority priority, const char *text)
{
}

static bool
identify(struct place *place, const struct place_file *file, uint8_t out_id[CLUSTER_ID_BYTES])
{
    return store.author && cluster_id_parse(store.author, out_id);
}

static int
claim_main(void *wanted)
{
    struct place place = {list, read_file, write_file, .say = say};
    char owner[CLUSTER_ID_TEXT_BYTES];
    return ship_owner_claim(&place, wanted, owner);
}

static int
claim(const char *id, const char *adopts_from, bool has_never_stored)
{
    struct ship_claim wanted = {.adopts_from = adopts_from,
                                .has_never_stored = has_never_stored,
                                .recorded_ms = store.recorded_ms,
                                .identify = identify};
    struct skein_shard_options options = {.stacks = skein_stack_pool_open()};
    struct skein_shard *shard;
    assert_true(cluster_id_parse(id, wanted.cluster));
    assert_int_equal(kernel_backend_open(&options.backend, 1), 0);
    assert_int_equal(skein_shard_open(&shard, &options), 0);
    int rc = skein_shard_run(shard, claim_main, &wanted);
    skein_shard_close(shard);
    skein_backend_close(options.backend);
    skein_stack_pool_close(options.stacks);
    return rc;
}

static void
test_succession(void **state)
{
    memset(&store, 0, sizeof store);
    assert_int_equal(claim(FOUNDED, NULL, true), 0);
    assert_string_equal(store.owner, SAMPLE);
    assert_int_equal(claim(COPY, NULL, false), -SKEIN_EREFUSED);
    assert_int_equal(claim(STRANGER, "6e65", false), -SKEIN_EREFUSED);
    assert_int_equal(claim(RECOVERED, NULL, false), 0);
    assert_int_equal(claim(FOUNDED, NULL, false), -SKEIN_EREFUSED);
    assert_int_equal(claim(COPY, "6e65", false), 0);
    assert_int_equal(claim(RECOVERED, NULL, false), -SKEIN_EREFUSED);
}

static void
test_unreadable_owner(void **state)
{
    memset(&store, 0, sizeof store);
    snprintf(store.owner, sizeof store.owner, SAMPLE);
    store.reads_nothing = true;
    assert_int_equal(claim(STRANGER, NULL, false), -SKEIN_ECORRUPT);
    store.reads_nothing = false;
    store.owner[20] = 'x';
    assert_int_equal(claim(FOUNDED, NULL, false), -SKEIN_ECORRUPT);
}

static void
test_destination_from_before_owners(void **state)
{
    memset(&store, 0, sizeof store);
    store.file = "2027-01-31T031500Z.snap";
    assert_int_equal(claim(COPY, NULL, false), -SKEIN_EREFUSED);
    assert_int_equal(claim(STRANGER, NULL, true), -SKEIN_EREFUSED);
    assert_int_equal(claim(FOUNDED, NULL, false), 0);
    store.owner[0] = '\0';
    assert_int_equal(claim(STRANGER, SHIP_OWNER_UNKNOWN, true), 0);
    store.owner[0] = '\0';
    store.timeline = COPY "/";
    assert_int_equal(claim(COPY, NULL, true), 0);
}

static void
test_evidence_before_owners(void **state)
{
    const uint64_t newest_ms = UINT64_C(1801365300000), earlier_ms = newest_ms - 86400000;
    const struct {
        const char *claimant, *author, *timeline;
        uint64_t recorded_ms;
        int rc;
    } rows[] = {{FOUNDED, NULL, NULL, newest_ms, 0},
                {FOUNDED, NULL, STRANGER "/", newest_ms, 0},
                {FOUNDED, FOUNDED, NULL, earlier_ms, 0},
                {RECOVERED, FOUNDED, NULL, 0, 0},
                {STRANGER, FOUNDED, NULL, 0, -SKEIN_EREFUSED},
                {STRANGER, NULL, NULL, earlier_ms, -SKEIN_EREFUSED},
                {STRANGER, NULL, FOUNDED "/", 0, -SKEIN_EREFUSED},
                {RECOVERED, STRANGER, NULL, 0, -SKEIN_EREFUSED},
                {COPY, FOUNDED, NULL, newest_ms, -SKEIN_EREFUSED}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        memset(&store, 0, sizeof store);
        store.file = "2027-01-31T031500Z.snap";
        store.author = rows[i].author;
        store.timeline = rows[i].timeline;
        store.recorded_ms = rows[i].recorded_ms;
        if (claim(rows[i].claimant, NULL, false) != rows[i].rc)
            fail_msg("row %zu", i);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_succession),
                                       cmocka_unit_test(test_unreadable_owner),
                                       cmocka_unit_test(test_destination_from_before_owners),
                                       cmocka_unit_test(test_evidence_before_owners)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
