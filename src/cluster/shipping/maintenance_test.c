/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: an old cursor that a late write has put back does not change which keys are reported. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "cluster/shipping/internal.h"
#include "tests/support/kernel_backend.h"

#define TIMELINE "01000000000000000000000000000000"

static const struct ship_piece pieces[] = {{1, MINUTE_MS, 2 * MINUTE_MS, SHIP_START, true},
                                           {2, 2 * MINUTE_MS, 3 * MINUTE_MS, SHIP_LOG, true},
                                           {2, 3 * MINUTE_MS, 4 * MINUTE_MS, SHIP_BASE, true}};
static struct ship_head stored;
static struct ship_contents told;

static int
list_folder(struct place *place, const char *folder, struct place_files *out_files,
            uint64_t deadline_ns)
{
    if (strcmp(folder, "history/") == 0)
        place_files_add(out_files, TIMELINE "/", -1);
    else
        for (size_t i = 0; i < BASE_COUNT_OF(pieces); i++)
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

static int
maintain(void *arg)
{
    struct place place = {list_folder, read_cursor};
    struct ship_cluster cluster = {.tell_contents = tell_contents};
    const struct ship_options options = {
        .key = "new", .base_every_ms = HOUR_MS, .keep_ms = HOUR_MS};
    struct shipper shipper = {&options, &place, &cluster, {TIMELINE}};
    stored.cursor = (struct history_cursor){{1}, pieces[0].until_ms};
    ship_head_advance(&stored, &pieces[0], "old");
    shipper.chain.head = stored;
    ship_head_advance(&shipper.chain.head, &pieces[1], "new");
    return (int)ship_maintain(&shipper);
}

static void
check_keys_beside_old_cursor(void **state)
{
    struct skein_shard_options options = {.stacks = skein_stack_pool_open()};
    struct skein_shard *shard;
    assert_int_equal(kernel_backend_open(&options.backend, 1), 0);
    assert_int_equal(skein_shard_open(&shard, &options), 0);
    assert_int_equal(skein_shard_run(shard, maintain, NULL), SHIP_DONE);
    skein_shard_close(shard);
    skein_backend_close(options.backend);
    skein_stack_pool_close(options.stacks);
    assert_int_equal(told.loss, SHIP_LOST_NONE);
    assert_string_equal(told.keys, "new");
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(check_keys_beside_old_cursor)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
