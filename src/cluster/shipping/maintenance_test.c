/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: an old cursor or piece that arrives late changes neither the keys nor the loss that is
 * reported. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "cluster/shipping/internal.h"
#include "tests/support/kernel_backend.h"

#define TIMELINE "01000000000000000000000000000000"

static const struct ship_piece *pieces;
static size_t piece_count;
static struct ship_head stored, own;
static struct ship_contents told;

static int
list_folder(struct place *place, const char *folder, struct place_files *out_files,
            uint64_t deadline_ns)
{
    if (strcmp(folder, "history/") == 0)
        place_files_add(out_files, TIMELINE "/", -1);
    else
        for (size_t i = 0; i < piece_count; i++)
            place_files_add(out_files, ship_piece_name(TIMELINE, &pieces[i]).text, 1);
    return 0;
}

static int
read_cursor(struct place *place, const char *name, struct wire_writer *out, uint64_t deadline_ns)
{
    ship_head_format(TIMELINE, &stored, out);
    return 0;
}

static void
tell_contents(struct ship_cluster *cluster, const struct ship_contents *contents)
{
    told = *contents;
}

static bool
may_remove(struct ship_cluster *cluster)
{
    return false;
}

static void
say(struct place *place, enum place_priority priority, const char *text)
{
    print_message("%s\n", text);
}

static int
maintain(void *arg)
{
    struct place place = {list_folder, read_cursor, .say = say};
    struct ship_cluster cluster = {.tell_contents = tell_contents, .may_remove = may_remove};
    const struct ship_options options = {
        .key = "new", .base_every_ms = HOUR_MS, .keep_ms = HOUR_MS};
    struct shipper shipper = {&options, &place, &cluster, {TIMELINE}};
    shipper.chain.head = own;
    return (int)ship_maintain(&shipper);
}

static int
maintain_pieces(const struct ship_piece *listed, size_t count)
{
    struct skein_shard_options options = {.stacks = skein_stack_pool_open()};
    struct skein_shard *shard;
    pieces = listed;
    piece_count = count;
    assert_int_equal(kernel_backend_open(&options.backend, 1), 0);
    assert_int_equal(skein_shard_open(&shard, &options), 0);
    int outcome = skein_shard_run(shard, maintain, NULL);
    skein_shard_close(shard);
    skein_backend_close(options.backend);
    skein_stack_pool_close(options.stacks);
    return outcome;
}

static void
check_keys_beside_old_cursor(void **state)
{
    static const struct ship_piece listed[] = {{1, MINUTE_MS, 2 * MINUTE_MS, SHIP_START, true},
                                               {2, 2 * MINUTE_MS, 3 * MINUTE_MS, SHIP_LOG, true},
                                               {2, 3 * MINUTE_MS, 4 * MINUTE_MS, SHIP_BASE, true}};
    stored = (struct ship_head){.cursor = {{1}, listed[0].until_ms}};
    ship_head_advance(&stored, &listed[0], "old");
    own = stored;
    ship_head_advance(&own, &listed[1], "new");
    assert_int_equal(maintain_pieces(listed, BASE_COUNT_OF(listed)), SHIP_DONE);
    assert_int_equal(told.loss, SHIP_LOST_NONE);
    assert_string_equal(told.keys, "new");
}

/* A removal at minute 90 has taken only piece 2, and piece 6 continues an old cursor. */
static void
check_half_removed_chain_stays_expired(void **state)
{
    static const struct ship_piece listed[] = {
        {1, MINUTE_MS, 2 * MINUTE_MS, SHIP_START, true},
        {3, 20 * MINUTE_MS, 21 * MINUTE_MS, SHIP_START, true},
        {4, 21 * MINUTE_MS, 70 * MINUTE_MS, SHIP_LOG, true},
        {5, 70 * MINUTE_MS, 90 * MINUTE_MS, SHIP_LOG, true},
        {6, 70 * MINUTE_MS, 75 * MINUTE_MS, SHIP_LOG, true}};
    stored = (struct ship_head){.cursor = {{1}, listed[4].until_ms}};
    ship_head_advance(&stored, &listed[1], "new");
    ship_head_advance(&stored, &listed[4], "new");
    own = stored;
    assert_int_equal(maintain_pieces(listed, BASE_COUNT_OF(listed)), SHIP_NOT_REMOVED);
    assert_int_equal(told.loss, SHIP_LOST_NONE);
}

static int
loss_among(const struct ship_piece *listed, size_t count)
{
    stored = (struct ship_head){.cursor = {{1}, listed[count - 1].until_ms}};
    ship_head_advance(&stored, &listed[0], "new");
    ship_head_advance(&stored, &listed[count - 1], "new");
    own = stored;
    assert_int_equal(maintain_pieces(listed, count), SHIP_DONE);
    return (int)told.loss;
}

/* The old numbering's log 3 arrives after the new numbering has skipped from 1 to 3. */
static void
check_late_piece_of_old_numbering(void **state)
{
    struct ship_piece listed[] = {{1, MINUTE_MS, 2 * MINUTE_MS, SHIP_START, true},
                                  {2, 2 * MINUTE_MS, 3 * MINUTE_MS, SHIP_LOG, true},
                                  {3, 3 * MINUTE_MS, 4 * MINUTE_MS, SHIP_LOG, true},
                                  {1, MINUTE_MS, 5 * MINUTE_MS, SHIP_START, true},
                                  {3, 7 * MINUTE_MS, 8 * MINUTE_MS, SHIP_START, true},
                                  {4, 8 * MINUTE_MS, 9 * MINUTE_MS, SHIP_LOG, true},
                                  {4, 8 * MINUTE_MS, 9 * MINUTE_MS, SHIP_BASE, true},
                                  {5, 9 * MINUTE_MS, 10 * MINUTE_MS, SHIP_LOG, true}};
    assert_int_equal(loss_among(listed, BASE_COUNT_OF(listed)), SHIP_LOST_NONE);
    /* A log that does not join the new numbering's start still shows a loss. */
    listed[4].kind = SHIP_LOG;
    assert_int_equal(loss_among(listed, BASE_COUNT_OF(listed)), SHIP_LOST_OLDER);
    listed[4].from_ms = 3 * MINUTE_MS;
    assert_int_equal(loss_among(listed, BASE_COUNT_OF(listed)), SHIP_LOST_NONE);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(check_keys_beside_old_cursor),
                                       cmocka_unit_test(check_late_piece_of_old_numbering),
                                       cmocka_unit_test(check_half_removed_chain_stays_expired)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
