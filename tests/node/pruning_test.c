/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: after a split, no callback of a service sees the entries that are being removed. A table
 * hides them and keeps what its timer writes, and a machine with `drop` has its keyless callbacks
 * held back. Neither a timer nor a command of the same scope passes a transaction's lock.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "skein/fiber.h"
#include "skein/memory.h"
#include "skein/node_cluster.h"
#include "skein/sim.h"
#include "skein/table.h"
#include "tests/support/check.h"

#define TAG_COUNT 8
#define ROW_COUNT 512 /* under each tag */
#define TOTAL "a"     /* a timer's entry, in slot 15495, which the first split takes */

static struct check check;
static bool has_drop, is_over, is_drop_endless;
static unsigned tick_count;

/* ---- the machine: a key is "{TAG}NUMBER", and "*" is the timer and the query of all keys ---- */

static size_t
whole(const void *bytes, size_t count, const void **out_key)
{
    *out_key = bytes;
    return count;
}

static size_t
key_of(const void *command, size_t count, const void **out_key)
{
    *out_key = count > 1 ? command : NULL;
    return count;
}

static uint64_t
number_at(void *table, const void *key, size_t count)
{
    uint64_t number = 0;
    skein_table_read(table, key, count, &number, sizeof number);
    return number;
}

static void
increment(void *table, const void *key, size_t count)
{
    CHECK(&check, skein_table_write(table, key, count,
                                    &(uint64_t){number_at(table, key, count) + 1}, 8) == 0);
}

/* Every way to look at the table must show each tag whole or not at all. */
static uint64_t
count_rows(void *table)
{
    struct skein_table *snapshot = skein_table_snapshot(table);
    struct skein_table_cursor *cursor = skein_table_cursor_open(snapshot, "", 0);
    struct skein_table_stats stats;
    uint64_t all_count = 0, row_count = 0, tag_count = 0;
    for (struct skein_bytes key; skein_table_cursor_next(cursor, &key, NULL) == 0; all_count++)
        row_count += key.count > 1;
    skein_table_cursor_close(cursor);
    skein_table_close(snapshot);
    skein_table_stats(table, &stats);
    for (char key[] = "{0}99"; key[1] < '0' + TAG_COUNT; key[1]++)
        tag_count += number_at(table, key, 5) > 0;
    CHECK(&check, stats.key_count == all_count && row_count == tag_count * ROW_COUNT);
    return row_count;
}

static uint64_t
next_timer_ms(void *table)
{
    return number_at(table, "", 0);
}

/* The command "{TAG}" fills its tag, and any longer one increments "{TAG}0". */
static void
apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    char key[16];
    if (command->count == 1) {
        skein_table_write(table, "", 0, &(uint64_t){command->time_ms + 10}, 8);
        if (count_rows(table) > 0 && !is_over) {
            increment(table, TOTAL, 1);
            tick_count++;
        }
        return;
    }
    for (int i = 0; i < (command->count == 3 ? ROW_COUNT : 1); i++)
        increment(table, key,
                  (size_t)snprintf(key, sizeof key, "%.3s%d", (const char *)command->data, i));
}

static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    uint64_t numbers[] = {number_at(table, command->data, command->count),
                          number_at(table, TOTAL, 1)};
    if (command->count == 1)
        numbers[0] = count_rows(table);
    skein_reply_put(reply, numbers, sizeof numbers);
}

static void
migrate(void *table, uint16_t edition, const struct skein_command *step, struct skein_reply *next)
{
    (void)count_rows(table);
}

static bool
drop(void *table, const struct skein_partition_range *keep)
{
    struct skein_table *snapshot = skein_table_snapshot(table);
    struct skein_table_cursor *cursor = skein_table_cursor_open(snapshot, "{", 1);
    unsigned count = 0;
    for (struct skein_bytes key; count < 50 && skein_table_cursor_next(cursor, &key, NULL) == 0;)
        if (!skein_partition_contains(keep, key.data, key.count))
            count += skein_table_remove(table, key.data, key.count) == 0;
    skein_table_cursor_close(cursor);
    skein_table_close(snapshot);
    return count == 0 && !is_drop_endless;
}

static int
merge(void *table, struct skein_source *source)
{
    return -EOPNOTSUPP; /* no backup is restored here */
}

/* ---- the test ---- */

static uint64_t
patient(void)
{
    return skein_deadline_in(60 * SKEIN_SECOND);
}

static struct skein_node *
open_node(uint16_t edition)
{
    static char flags[][32] = {"--allow-plaintext", "--preset=testing", "--data=a", "--node=1",
                               "--peers=1=10.0.0.1:7101"};
    static char *argv[] = {flags[0], flags[1], flags[2], flags[3], flags[4]};
    static struct skein_machine_ops ops = {"tags", .apply = apply, .query = query};
    struct skein_node_options options = {&ops, .key_of = key_of, .transaction_edition = 1};
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    struct skein_node *node = NULL;
    char why[SKEIN_WHY_BYTES_MAX];
    ops.edition = edition;
    options.drop = has_drop ? drop : NULL;
    options.merge = has_drop ? merge : NULL;
    extras.routing_key = has_drop ? NULL : whole;
    extras.migrate = migrate;
    extras.next_timer_ms = next_timer_ms;
    extras.timer_command = "*";
    extras.timer_command_bytes = 1;
    CHECK(&check, skein_node_open_with(&node, &options, &extras, 5, argv, why) == 0);
    return node;
}

static void
add_up(void *sums, const void *reply, size_t count)
{
    uint64_t numbers[2];
    memcpy(numbers, reply, sizeof numbers);
    ((uint64_t *)sums)[0] += numbers[0];
    ((uint64_t *)sums)[1] += numbers[1];
}

/* Returns the sum of the timers' totals. */
static uint64_t
scan(struct skein_partitions *all)
{
    uint64_t sums[2] = {0};
    CHECK(&check, skein_partitions_read_all(all, "*", 1, add_up, sums, patient()) == 0);
    CHECK(&check, sums[0] == (uint64_t)TAG_COUNT * ROW_COUNT);
    return sums[1];
}

static struct skein_partition_info
first_partition(struct skein_partitions *all)
{
    struct skein_partitions_status status;
    struct skein_partition_info first = {0};
    CHECK(&check, skein_partitions_list(all, &status, &first, 1, patient()) == 0);
    return first;
}

/* Returns as soon as the first partition is dropping keys. */
static void
split(struct skein_partitions *all)
{
    char why[SKEIN_WHY_BYTES_MAX];
    while (!first_partition(all).dropping && skein_sleep(skein_deadline_in(SKEIN_MS)) == 0)
        if (!first_partition(all).splitting)
            (void)!skein_partitions_split(all, first_partition(all).id, NULL, 0, patient(), why);
}

static void
settle(struct skein_partitions *all)
{
    for (struct skein_partitions_status status = {0}; !status.settled;) {
        /* This key has the hash slot 0, like the empty one, with which a read would be refused. */
        CHECK(&check, skein_partitions_read(all, "06S", 3, "*", 1, NULL, 0, patient()) == 16);
        CHECK(&check, skein_partitions_write(all, "", 0, "*", 1, NULL, 0, patient()) == 0);
        (void)scan(all);
        CHECK(&check, skein_partitions_list(all, &status, NULL, 0, patient()) == 0);
    }
}

static void
expect_strays(struct skein_node *node, const char *operation, const char *text)
{
    char *result = NULL, why[SKEIN_WHY_BYTES_MAX];
    CHECK(&check,
          skein_node_manage(node, operation, "{}", &result, why) == 0 && strstr(result, text));
    skein_free(result);
}

struct contest {
    struct skein_partitions *all;
    unsigned attempt_count;
};

/* The command spoils the first attempt. The second one locks before it reads, so nothing may
 * change until it ends. */
static int
hold_lock(struct skein_transaction *transaction, void *arg)
{
    struct contest *contest = arg;
    uint64_t before[2], after[2];
    CHECK(&check, skein_transaction_read(transaction, "{1}0", 4, before, sizeof before) == 16);
    ssize_t rc = skein_partitions_write(contest->all, "{1}7", 4, "{1}7", 4, NULL, 0,
                                        skein_deadline_in(200 * SKEIN_MS));
    CHECK(&check, skein_transaction_read(transaction, "{1}0", 4, after, sizeof after) == 16);
    if (++contest->attempt_count > 1)
        CHECK(&check, rc < 0 && before[0] == after[0] && before[1] == after[1]);
    return 0;
}

static int
run_node(struct skein_sim *sim, uint32_t number, void *is_done)
{
    struct skein_node *node = open_node(1);
    struct skein_partitions *all = skein_node_partitions(node);
    struct contest contest = {all};
    char why[SKEIN_WHY_BYTES_MAX];
    for (char tag[] = "{0}"; tag[1] < '0' + TAG_COUNT; tag[1]++)
        CHECK(&check, skein_partitions_write(all, tag, 3, tag, 3, NULL, 0, patient()) == 0);
    CHECK(&check,
          skein_partitions_set_policy(all, &(struct skein_partition_policy){.partition_count = 1},
                                      patient(), why) == 0);
    settle(all);
    for (int i = 0; i < 2; i++) {
        split(all);
        settle(all);
    }
    CHECK(&check, skein_partitions_transact(all, hold_lock, &contest, patient()) == 0 &&
                      contest.attempt_count == 2);
    is_over = true;
    if (!has_drop) { /* each of three partitions has a total, and two of those lie elsewhere */
        CHECK(&check, scan(all) == tick_count);
        expect_strays(node, "list-strays", "\"count\":2,");
        expect_strays(node, "remove-strays", "\"count\":2,");
        expect_strays(node, "list-strays", "\"count\":0,");
    }
    split(all);
    skein_node_close(node);
    node = open_node(2);
    settle(skein_node_partitions(node));
    for (struct skein_node_status status = {0};
         status.edition < 2 && skein_sleep(skein_deadline_in(SKEIN_MS)) == 0;)
        skein_node_status(node, &status);
    skein_node_close(node);
    *(bool *)is_done = true;
    return skein_sleep(SKEIN_NEVER);
}

static bool
lists_unfinished_drop(struct skein_node *node)
{
    char *result = NULL;
    bool is_listed = skein_node_manage(node, "get-cluster", NULL, &result, NULL) == 0 &&
                     strstr(result, "unfinished_drop");
    skein_free(result);
    return is_listed;
}

static int
run_endless_drop(struct skein_sim *sim, uint32_t number, void *is_done)
{
    struct skein_node *node = open_node(1);
    struct skein_partitions *all = skein_node_partitions(node);
    char why[SKEIN_WHY_BYTES_MAX];
    CHECK(&check,
          skein_partitions_set_policy(all, &(struct skein_partition_policy){.partition_count = 1},
                                      patient(), why) == 0);
    while (first_partition(all).dropping && skein_sleep(skein_deadline_in(SKEIN_MS)) == 0)
        continue;
    is_drop_endless = true;
    split(all);
    CHECK(&check, !lists_unfinished_drop(node));
    CHECK(&check, skein_sleep(skein_deadline_in(65 * SKEIN_SECOND)) == 0);
    CHECK(&check, lists_unfinished_drop(node));
    is_drop_endless = false;
    CHECK(&check, skein_sleep(skein_deadline_in(15 * SKEIN_SECOND)) == 0);
    CHECK(&check, !lists_unfinished_drop(node));
    skein_node_close(node);
    *(bool *)is_done = true;
    return skein_sleep(SKEIN_NEVER);
}

static int
await_node(struct skein_sim *sim, void *is_done)
{
    while (!*(bool *)is_done && skein_sleep(skein_deadline_in(100 * SKEIN_MS)) == 0)
        continue;
    return 0;
}

static void
run_seeds(int (*node_main)(struct skein_sim *, uint32_t, void *), uint64_t seed_count)
{
    for (uint64_t seed = 1; seed <= seed_count; seed++) {
        struct skein_sim_result result;
        const struct skein_sim_options options = {seed,
                                                  1,
                                                  1,
                                                  node_main,
                                                  await_node,
                                                  &(bool){false},
                                                  .faults_ns = 1,
                                                  .time_ns_max = 120 * SKEIN_SECOND};
        is_over = false;
        tick_count = 0;
        assert_int_equal(skein_sim_run(&options, &result), 0);
        assert_string_equal(result.why, "");
        assert_int_equal(check.failed_count, 0);
    }
}

static void
a_table_hides_what_a_split_removes(void **state)
{
    has_drop = false;
    run_seeds(run_node, 3);
}

static void
keyless_callbacks_wait_for_drop(void **state)
{
    has_drop = true;
    run_seeds(run_node, 3);
}

static void
an_endless_drop_is_reported(void **state)
{
    has_drop = true;
    run_seeds(run_endless_drop, 1);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_table_hides_what_a_split_removes),
                                       cmocka_unit_test(keyless_callbacks_wait_for_drop),
                                       cmocka_unit_test(an_endless_drop_is_reported)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
