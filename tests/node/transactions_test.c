/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: transactions through skein/node.h are atomic and exactly-once on every node and shard,
 * before, while and after the cluster splits, and while its edition rises.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/units.h"
#include "skein/call.h"
#include "skein/fiber.h"
#include "skein/machine.h"
#include "skein/memory.h"
#include "skein/node.h"
#include "skein/sim.h"
#include "tests/support/check.h"
#include "tests/support/node_calls.h"

#define NODE_COUNT 3u
#define PAIR_COUNT 4u
#define KEY_COUNT (2 * PAIR_COUNT)
#define COUNTERS_BYTES (KEY_COUNT * sizeof(uint64_t))
#define UNEQUAL (-1000)

/* ---- counters: a command or a query is a counter's number ---- */

static int
counters_open(void **out_machine, void *config)
{
    return (*out_machine = skein_zalloc(COUNTERS_BYTES)) ? 0 : -SKEIN_ENOMEM;
}

static void
counters_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    ((uint64_t *)machine)[*(const uint8_t *)command->data]++;
}

static void
counters_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    skein_reply_put(reply, (uint64_t *)machine + *(const uint8_t *)command->data, 8);
}

static int
counters_save(void *machine, struct skein_sink *sink)
{
    return skein_sink_put(sink, machine, COUNTERS_BYTES);
}

static int
counters_load(void *machine, struct skein_source *source)
{
    return skein_source_get(source, machine, COUNTERS_BYTES);
}

static int
counters_merge(void *machine, struct skein_source *source)
{
    return -EOPNOTSUPP; /* no backup is restored here */
}

static bool
counters_drop(void *machine, const struct skein_partition_range *keep)
{
    for (uint8_t key = 0; key < KEY_COUNT; key++)
        if (!skein_partition_contains(keep, &key, 1))
            ((uint64_t *)machine)[key] = 0;
    return true;
}

static size_t
key_of(const void *command, size_t count, const void **out_key)
{
    *out_key = command;
    return 1;
}

static const struct skein_machine_ops counters_ops = {"counters",     counters_open, counters_apply,
                                                      counters_query, counters_save, counters_load,
                                                      skein_free};

/* ---- transactions ---- */

static struct check check;
static uint64_t acknowledged[PAIR_COUNT];
static uint32_t stepping_count, closed_count;
static bool steppers_stop, may_close;

static uint64_t
patient(void)
{
    return skein_deadline_in(60 * SECOND_NS);
}

static void
pause_briefly(void)
{
    (void)skein_sleep(skein_deadline_in(SECOND_NS / 50));
}

/* Adds to two counters that must be equal, and returns what they were. */
static int
step_pair(struct skein_transaction *transaction, void *arg)
{
    const uint8_t keys[] = {*(const uint8_t *)arg, (uint8_t)(*(const uint8_t *)arg + PAIR_COUNT)};
    uint64_t values[2] = {0};
    for (size_t i = 0; i < 2; i++) {
        ssize_t n = skein_transaction_read(transaction, &keys[i], 1, &values[i], 8);
        int rc = n < 0 ? (int)n : skein_transaction_write(transaction, &keys[i], 1);
        if (rc < 0)
            return rc;
    }
    return values[0] == values[1] ? (int)values[0] : UNEQUAL;
}

static int
step_and_give_up(struct skein_transaction *transaction, void *arg)
{
    int rc = step_pair(transaction, arg);
    return rc < 0 ? rc : -EDOM;
}

static int64_t
step_any_pair(void *partitions)
{
    uint8_t key = (uint8_t)(skein_random() % PAIR_COUNT);
    uint64_t least = acknowledged[key];
    int rc = skein_partitions_transact(partitions, step_pair, &key, patient());
    CHECK(&check, rc >= 0 && (uint64_t)rc >= least);
    acknowledged[key]++;
    return 0;
}

static void
keep_stepping(struct skein_partitions *partitions)
{
    for (stepping_count++; !steppers_stop; pause_briefly())
        CHECK(&check, skein_call(skein_random() % 2, step_any_pair, partitions, SKEIN_NEVER) == 0);
    stepping_count--;
}

static void
split_meanwhile(struct skein_partitions *partitions)
{
    const struct skein_partition_policy policy = {.partition_count = 4, .replica_count = 2};
    struct skein_partitions_status status = {0};
    char why[SKEIN_WHY_BYTES_MAX];
    uint64_t session = 0;
    uint8_t key = 0;
    CHECK(&check, skein_partitions_session_open(partitions, 600000, &session, patient()) == 0);
    int first = skein_partitions_transact_once(partitions, session, 1, step_pair, &key, patient());
    CHECK(&check, first >= 0);
    acknowledged[key]++;
    for (unsigned i = 0; i < 20; i++)
        step_any_pair(partitions);
    CHECK(&check, skein_partitions_set_policy(partitions, &policy, patient(), why) == 0);
    for (; skein_partitions_list(partitions, &status, NULL, 0, patient()) == 0 && !status.settled;
         pause_briefly())
        step_any_pair(partitions);
    CHECK(&check, status.partition_count >= 4);
    for (unsigned i = 0; i < 20; i++)
        step_any_pair(partitions);
    CHECK(&check, skein_partitions_transact_once(partitions, session, 1, step_pair, &key,
                                                 patient()) == first);
    CHECK(&check,
          skein_partitions_transact(partitions, step_and_give_up, &key, patient()) == -EDOM);
}

static void
expect_acknowledged(struct skein_node *node)
{
    for (steppers_stop = true; stepping_count > 0;)
        pause_briefly();
    for (uint8_t key = 0; key < KEY_COUNT; key++) {
        uint64_t value = 0;
        CHECK(&check, read_at_node(node, &key, 1, &key, 1, &value, 8) == 8);
        CHECK(&check, value == acknowledged[key % PAIR_COUNT]);
    }
    may_close = true;
}

/* ---- the cluster ---- */

static int
open_node(struct skein_node **out_node, const struct skein_node_options *options, uint32_t number,
          char flags[static 160], char *argv[static 8], char why[SKEIN_WHY_BYTES_MAX])
{
    int argc = 0;
    char *rest;
    snprintf(flags, 160,
             "--allow-plaintext --preset=testing --data=a --node=%u "
             "--peers=1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101",
             number);
    for (char *word = strtok_r(flags, " ", &rest); word; word = strtok_r(NULL, " ", &rest))
        argv[argc++] = word;
    return skein_node_open(out_node, options, argc, argv, why);
}

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct skein_node_options options = {
        .machine = &counters_ops, .drop = counters_drop, .merge = counters_merge, .key_of = key_of};
    struct skein_node *node = NULL;
    char flags[160], *argv[8], why[SKEIN_WHY_BYTES_MAX];
    CHECK(&check, open_node(&node, &options, number, flags, argv, why) == -SKEIN_EINVALID &&
                      strstr(why, "transaction_edition"));
    options.transaction_edition = 1;
    if (CHECK(&check, open_node(&node, &options, number, flags, argv, why) == 0)) {
        if (number == 1) {
            split_meanwhile(skein_node_partitions(node));
            expect_acknowledged(node);
        } else {
            keep_stepping(skein_node_partitions(node));
        }
        while (!may_close)
            pause_briefly();
        skein_node_close(node);
    }
    closed_count++;
    return skein_sleep(SKEIN_NEVER);
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    while (closed_count < NODE_COUNT)
        pause_briefly();
    return 0;
}

static void
pairs_stay_equal_through_splits(void **state)
{
    for (uint64_t seed = 1; seed <= 3; seed++) {
        struct skein_sim_result result;
        const struct skein_sim_options options = {.seed = seed,
                                                  .node_count = NODE_COUNT,
                                                  .shard_count = 2,
                                                  .node_main = node_main,
                                                  .workload_main = workload_main,
                                                  .faults_ns = 1};
        closed_count = 0;
        steppers_stop = may_close = false;
        memset(acknowledged, 0, sizeof acknowledged);
        assert_int_equal(skein_sim_run(&options, &result), 0);
        assert_string_equal(result.why, "");
        assert_int_equal(check.failed_count, 0);
    }
}

/* ---- an upgrade: a command has a key, and the edition that its transaction has read ---- */

static unsigned applied_counts[3], divided_count;

static void
edition_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    applied_counts[skein_command_edition()]++;
    divided_count += ((const uint8_t *)command->data)[1] != skein_command_edition();
}

static void
edition_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    skein_reply_put(reply, &(uint8_t){(uint8_t)skein_command_edition()}, 1);
}

static int
write_edition(struct skein_transaction *transaction, void *arg)
{
    uint8_t command[2] = {(uint8_t)skein_random()};
    ssize_t n = skein_transaction_read(transaction, command, 1, command + 1, 1);
    return n < 0 ? (int)n : skein_transaction_write(transaction, command, 2);
}

static void
transact_until_upgraded(void *partitions)
{
    while (applied_counts[2] < 100)
        (void)!skein_partitions_transact(partitions, write_edition, NULL, patient());
}

/* The last node is upgraded while the others hold locks without a break. */
static int
upgrading_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct skein_machine_ops ops = counters_ops;
    const struct skein_node_options options = {.machine = &ops,
                                               .drop = counters_drop,
                                               .merge = counters_merge,
                                               .key_of = key_of,
                                               .transaction_edition = 1};
    struct skein_node *node = NULL;
    struct skein_scope scope;
    char flags[160], *argv[8], why[SKEIN_WHY_BYTES_MAX];
    ops.apply = edition_apply;
    ops.query = edition_query;
    if (number == NODE_COUNT &&
        CHECK(&check, open_node(&node, &options, number, flags, argv, why) == 0)) {
        while (applied_counts[1] < 100)
            pause_briefly();
        skein_node_close(node);
    }
    ops.edition = 2;
    if (CHECK(&check, open_node(&node, &options, number, flags, argv, why) == 0)) {
        skein_scope_init(&scope);
        for (unsigned i = 0; i < 4; i++)
            CHECK(&check, skein_spawn(&scope, "client", transact_until_upgraded,
                                      skein_node_partitions(node), SKEIN_STACK_LARGE) == 0);
        skein_scope_join(&scope);
        for (stepping_count--; stepping_count > 0;)
            pause_briefly();
        skein_node_close(node);
    }
    closed_count++;
    return skein_sleep(SKEIN_NEVER);
}

static void
a_key_is_read_and_written_under_one_edition(void **state)
{
    for (uint64_t seed = 1; seed <= 3; seed++) {
        struct skein_sim_result result;
        const struct skein_sim_options options = {.seed = seed,
                                                  .node_count = NODE_COUNT,
                                                  .shard_count = 1,
                                                  .node_main = upgrading_main,
                                                  .workload_main = workload_main,
                                                  .faults_ns = 1};
        closed_count = applied_counts[1] = applied_counts[2] = 0;
        stepping_count = NODE_COUNT;
        assert_int_equal(skein_sim_run(&options, &result), 0);
        assert_string_equal(result.why, "");
        assert_int_equal(check.failed_count, 0);
        assert_int_equal(divided_count, 0);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(pairs_stay_equal_through_splits),
        cmocka_unit_test(a_key_is_read_and_written_under_one_edition)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
