/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: where several pieces have one number, a restore gets all that it needs, the expiry keeps
 * those pieces, and a loss is noticed. Random seeds reach these layouts only once in thousands. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "base/units.h"
#include "cluster/shipping/inventory.h"
#include "skein/error.h"

#define TIMELINE "01000000000000000000000000000000"
#define PIECE(number, kind, from, until)                    \
    {                                                       \
        number, MINUTE_MS *(from), MINUTE_MS *(until), kind \
    }

static struct ship_inventory
inventory_of(const struct ship_piece *pieces, size_t count)
{
    struct ship_timeline *timeline = mem_alloc(sizeof *timeline);
    *timeline = (struct ship_timeline){TIMELINE, .piece_count = count};
    timeline->pieces = memcpy(mem_alloc(count * sizeof *pieces), pieces, count * sizeof *pieces);
    ship_timeline_judge(timeline);
    return (struct ship_inventory){timeline, 1, 1};
}

/* **Returns** how many pieces the restore of that minute takes, or an error. */
static int
count_chosen(const struct ship_inventory *inventory, uint64_t minute)
{
    struct ship_choice choice;
    char why[512];
    size_t count;
    int rc = ship_choose(inventory, minute * MINUTE_MS, "", &choice, why);
    if (rc < 0)
        return rc;
    mem_free(ship_choice_pieces(&choice, &count));
    return (int)count;
}

static size_t
count_expired(struct ship_inventory *inventory, uint64_t minute)
{
    struct place_files paths = {0};
    ship_expire(inventory, TIMELINE, (struct ship_retention){minute * MINUTE_MS, 1}, &paths);
    size_t count = paths.count;
    place_files_deinit(&paths);
    return count;
}

static void
check_loss_behind_leftover(void **state)
{
    const struct ship_piece pieces[] = {PIECE(1, SHIP_START, 1, 10), PIECE(2, SHIP_LOG, 10, 15),
                                        PIECE(3, SHIP_LOG, 20, 30)};
    struct ship_inventory inventory = inventory_of(pieces, BASE_COUNT_OF(pieces));
    assert_int_equal(count_chosen(&inventory, 15), 2);
    assert_int_equal(count_chosen(&inventory, 25), -SKEIN_ECORRUPT);
    assert_string_equal(ship_hole_text(inventory.timelines->holes).text, "piece 2 is missing");
    assert_null(ship_timeline_present(inventory.timelines));
    ship_inventory_deinit(&inventory);
}

static void
check_logs_that_overtake_a_backup(void **state)
{
    const struct ship_piece pieces[] = {PIECE(1, SHIP_START, 1, 10), PIECE(2, SHIP_LOG, 10, 20),
                                        PIECE(3, SHIP_LOG, 20, 30),  PIECE(3, SHIP_BASE, 12, 15),
                                        PIECE(4, SHIP_LOG, 30, 40),  PIECE(4, SHIP_BASE, 38, 41)};
    struct ship_inventory inventory = inventory_of(pieces, BASE_COUNT_OF(pieces));
    assert_int_equal(count_expired(&inventory, 13), 0);
    assert_int_equal(count_chosen(&inventory, 35), 4);
    assert_int_equal(inventory.timelines->hole_count, 0);
    assert_int_equal(count_expired(&inventory, 39), 5);
    ship_inventory_deinit(&inventory);
}

static void
check_clock_that_went_back_between_chains(void **state)
{
    const struct ship_piece pieces[] = {PIECE(1, SHIP_START, 1, 10), PIECE(2, SHIP_LOG, 10, 900),
                                        PIECE(3, SHIP_START, 20, 30), PIECE(4, SHIP_LOG, 30, 40)};
    struct ship_inventory inventory = inventory_of(pieces, BASE_COUNT_OF(pieces));
    assert_int_equal(count_chosen(&inventory, 35), 2);
    assert_int_equal(count_expired(&inventory, 25), 2);
    ship_inventory_deinit(&inventory);
}

/* The shipper that stored the second start has seen none of the pieces from number 3 on. */
static void
check_start_with_used_number(void **state)
{
    const struct ship_piece pieces[] = {PIECE(1, SHIP_START, 1, 10),  PIECE(2, SHIP_LOG, 10, 20),
                                        PIECE(3, SHIP_START, 45, 50), PIECE(3, SHIP_LOG, 20, 30),
                                        PIECE(4, SHIP_LOG, 30, 40),   PIECE(4, SHIP_LOG, 50, 60),
                                        PIECE(4, SHIP_BASE, 38, 41),  PIECE(5, SHIP_LOG, 60, 70)};
    struct ship_inventory inventory = inventory_of(pieces, BASE_COUNT_OF(pieces));
    assert_true(count_chosen(&inventory, 25) > 0 && count_chosen(&inventory, 35) > 0);
    assert_int_equal(count_chosen(&inventory, 43), -SKEIN_ENOTFOUND);
    assert_int_equal(inventory.timelines->hole_count, 0);
    assert_int_equal(ship_timeline_present(inventory.timelines)->base.number, 3);
    assert_int_equal(count_expired(&inventory, 35), 0);
    (void)count_expired(&inventory, 55);
    assert_true(count_chosen(&inventory, 55) > 0 && count_chosen(&inventory, 70) > 0);
    ship_inventory_deinit(&inventory);
}

/* Both chains have a log with number 4. Only a log that is really lost counts as missing. */
static void
check_logs_of_two_chains(void **state)
{
    struct ship_piece pieces[] = {PIECE(1, SHIP_START, 1, 10),  PIECE(2, SHIP_LOG, 10, 20),
                                  PIECE(3, SHIP_START, 45, 50), PIECE(3, SHIP_LOG, 20, 30),
                                  PIECE(4, SHIP_LOG, 30, 40),   PIECE(4, SHIP_LOG, 50, 60),
                                  PIECE(5, SHIP_LOG, 60, 70)};
    struct ship_inventory inventory = inventory_of(pieces, BASE_COUNT_OF(pieces));
    assert_int_equal(inventory.timelines->hole_count, 0);
    assert_int_equal(count_chosen(&inventory, 40), 4);
    ship_inventory_deinit(&inventory);

    pieces[6].from_ms = 65 * MINUTE_MS;
    inventory = inventory_of(pieces, BASE_COUNT_OF(pieces));
    assert_int_equal(count_chosen(&inventory, 68), -SKEIN_ECORRUPT);
    assert_null(ship_timeline_present(inventory.timelines));
    ship_inventory_deinit(&inventory);
}

/* A backup of the chain before outlives the start that has used its numbers again. */
static void
check_backup_left_behind(void **state)
{
    const struct ship_piece pieces[] = {PIECE(3, SHIP_START, 45, 50), PIECE(4, SHIP_LOG, 50, 60),
                                        PIECE(4, SHIP_BASE, 58, 61),  PIECE(5, SHIP_LOG, 30, 40),
                                        PIECE(5, SHIP_LOG, 60, 70),   PIECE(5, SHIP_BASE, 38, 41),
                                        PIECE(6, SHIP_LOG, 70, 80)};
    struct ship_inventory inventory = inventory_of(pieces, BASE_COUNT_OF(pieces));
    assert_int_equal(count_expired(&inventory, 65), 2);
    assert_int_equal(inventory.timelines->hole_count, 0);
    assert_int_equal(ship_timeline_present(inventory.timelines)->base.number, 4);
    assert_true(count_chosen(&inventory, 80) > 0);
    ship_inventory_deinit(&inventory);
}

/* A shipper that saw neither start has gone on with the first chain, and with their numbers. */
static void
check_starts_against_their_times(void **state)
{
    const struct ship_piece pieces[] = {PIECE(1, SHIP_START, 1, 10), PIECE(2, SHIP_START, 45, 50),
                                        PIECE(2, SHIP_LOG, 10, 20),  PIECE(3, SHIP_START, 30, 35),
                                        PIECE(3, SHIP_LOG, 20, 55),  PIECE(4, SHIP_LOG, 55, 60)};
    struct ship_inventory inventory = inventory_of(pieces, BASE_COUNT_OF(pieces));
    assert_int_equal(inventory.timelines->hole_count, 0);
    assert_int_equal(ship_timeline_present(inventory.timelines)->base.number, 2);
    for (uint64_t minute = 1; minute <= 60; minute++)
        assert_true(count_chosen(&inventory, minute) > 0);
    /* The last start by number reaches only minute 35, so the expiry must keep the one before. */
    assert_int_equal(count_expired(&inventory, 52), 2);
    for (uint64_t minute = 52; minute <= 60; minute++)
        assert_true(count_chosen(&inventory, minute) > 0);
    ship_inventory_deinit(&inventory);
}

static void
check_every_partial_removal(void **state)
{
    const struct ship_piece pieces[] = {PIECE(1, SHIP_START, 1, 10), PIECE(2, SHIP_LOG, 10, 20),
                                        PIECE(2, SHIP_BASE, 18, 21), PIECE(3, SHIP_START, 25, 26),
                                        PIECE(3, SHIP_LOG, 20, 30),  PIECE(4, SHIP_LOG, 30, 40),
                                        PIECE(4, SHIP_BASE, 38, 41), PIECE(5, SHIP_LOG, 40, 50)};
    const size_t expired_count = 6;
    for (unsigned gone_mask = 0; gone_mask < 1u << expired_count; gone_mask++) {
        struct ship_piece left[BASE_COUNT_OF(pieces)];
        size_t count = 0;
        for (size_t i = 0; i < BASE_COUNT_OF(pieces); i++)
            if (!(gone_mask >> i & 1))
                left[count++] = pieces[i];
        struct ship_inventory inventory = inventory_of(left, count);
        const struct ship_timeline *timeline = inventory.timelines;
        assert_false(ship_has_lost(timeline, 39 * MINUTE_MS));
        assert_int_equal(ship_has_lost(timeline, 0), timeline->hole_count > 0);
        assert_int_equal(count_chosen(&inventory, 45), 2);
        (void)count_expired(&inventory, 19); /* the retention has been raised */
        assert_int_equal(count_chosen(&inventory, 45), 2);
        (void)count_expired(&inventory, 39);
        assert_int_equal(timeline->piece_count, 2);
        ship_inventory_deinit(&inventory);
    }
}

/* A removal may fail for any of its files, so it never takes a cursor that leads to others. */
static void
check_ancestors_go_in_order(void **state)
{
    struct ship_piece pieces[] = {PIECE(1, SHIP_START, 1, 2), PIECE(1, SHIP_START, 3, 4),
                                  PIECE(1, SHIP_START, 5, 6)};
    const struct ship_timeline timelines[] = {{"03", {pieces[0]}},
                                              {"02", {pieces[1], .parent = "03"}},
                                              {TIMELINE, {pieces[2], .parent = "02"}}};
    for (size_t first = 0; first < 2; first++) {
        struct ship_inventory inventory = {mem_alloc(sizeof timelines)};
        for (size_t i = first; i < BASE_COUNT_OF(timelines); i++) {
            struct ship_timeline *timeline = &inventory.timelines[inventory.count++];
            *timeline = timelines[i];
            timeline->pieces = mem_alloc(sizeof *pieces);
            timeline->pieces[timeline->piece_count++] = pieces[i];
            ship_timeline_judge(timeline);
        }
        assert_int_equal(count_expired(&inventory, 100), 2); /* one backup and its cursor */
        assert_int_equal(inventory.timelines[0].piece_count, 0);
        ship_inventory_deinit(&inventory);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(check_loss_behind_leftover),
                                       cmocka_unit_test(check_logs_that_overtake_a_backup),
                                       cmocka_unit_test(check_start_with_used_number),
                                       cmocka_unit_test(check_logs_of_two_chains),
                                       cmocka_unit_test(check_backup_left_behind),
                                       cmocka_unit_test(check_starts_against_their_times),
                                       cmocka_unit_test(check_every_partial_removal),
                                       cmocka_unit_test(check_ancestors_go_in_order),
                                       cmocka_unit_test(check_clock_that_went_back_between_chains)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
