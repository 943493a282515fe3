/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a service writes with a deadline, and in a session, through its node alone. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "skein/fiber.h"
#include "skein/node.h"
#include "skein/sim.h"
#include "skein/table.h"
#include "tests/support/check.h"

#define NODE_COUNT 3u

static struct check check;
static uint32_t done_count;
static bool others_may_close;

static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    uint64_t count = 0;
    skein_table_read(table, "count", 5, &count, sizeof count);
    skein_reply_put(reply, &count, sizeof count);
}

static void
apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    uint64_t count = 0;
    skein_table_read(table, "count", 5, &count, sizeof count);
    count++;
    skein_table_write(table, "count", 5, &count, sizeof count);
    query(table, command, reply);
}

/* Returns the counter's value, or an error. */
static int64_t
ask_node(struct skein_node *node, const struct skein_partition_request *request,
         uint64_t deadline_ns)
{
    struct skein_bytes reply;
    int64_t value = skein_node_request(node, request, &reply, deadline_ns);
    if (value < 0)
        return value;
    if (CHECK(&check, reply.count == sizeof value))
        memcpy(&value, reply.data, sizeof value);
    skein_bytes_unref(&reply);
    return value;
}

static bool
took(uint64_t began_ns, uint64_t expected_ns)
{
    uint64_t taken_ns = skein_now_ns() - began_ns;
    return taken_ns >= expected_ns && taken_ns < expected_ns + 500 * SKEIN_MS;
}

static void
write_once(struct skein_node *node)
{
    const struct skein_partition_request read = {.command = "+", .command_bytes = 1};
    struct skein_partition_request add = {.command = "+", .command_bytes = 1, .write = true};
    CHECK(&check, skein_node_session_open(node, 1, &add.session, SKEIN_NEVER) == -SKEIN_EINVALID);
    CHECK(&check, skein_node_session_close(node, 0, SKEIN_NEVER) == -SKEIN_EINVALID);
    CHECK(&check, skein_node_session_open(node, 600000, &add.session, SKEIN_NEVER) == 0);
    add.sequence = 1;
    CHECK(&check, ask_node(node, &add, SKEIN_NEVER) == 1 && ask_node(node, &add, SKEIN_NEVER) == 1);
    add.sequence = 2;
    CHECK(&check, ask_node(node, &add, SKEIN_NEVER) == 2);
    CHECK(&check, skein_node_session_close(node, add.session, SKEIN_NEVER) == 0);
    add.sequence = 3;
    CHECK(&check, ask_node(node, &add, SKEIN_NEVER) == -SKEIN_ESESSION);
    CHECK(&check, ask_node(node, &read, SKEIN_NEVER) == 2);

    /* Without a majority, the earlier of the deadline and the command timeout ends each call. */
    others_may_close = true;
    while (done_count < 2)
        skein_sleep(skein_deadline_in(100 * SKEIN_MS));
    uint64_t began_ns = skein_now_ns();
    CHECK(&check, ask_node(node, &add, skein_deadline_in(SKEIN_SECOND)) < 0);
    CHECK(&check, took(began_ns, SKEIN_SECOND));
    began_ns = skein_now_ns();
    CHECK(&check, skein_node_session_close(node, add.session, skein_deadline_in(SKEIN_SECOND)) < 0);
    CHECK(&check, took(began_ns, SKEIN_SECOND));
    began_ns = skein_now_ns();
    CHECK(&check, skein_node_session_open(node, 600000, &add.session, SKEIN_NEVER) < 0);
    CHECK(&check, took(began_ns, 10 * SKEIN_SECOND));
}

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    static const struct skein_machine_ops ops = {.name = "count", .apply = apply, .query = query};
    struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    options.machine = &ops;
    char flags[256], *argv[16], *rest, why[SKEIN_WHY_BYTES_MAX];
    int argc = 0;
    snprintf(flags, sizeof flags,
             "--allow-plaintext --preset testing --node %u --data a --command-timeout-ms 10s "
             "--peers 1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101 %s",
             number, number == 3 ? "--witness" : "");
    for (char *word = strtok_r(flags, " ", &rest); word; word = strtok_r(NULL, " ", &rest))
        argv[argc++] = word;
    struct skein_node *node;
    if (skein_node_open(&node, &options, argc, argv, why) < 0) {
        skein_sim_fail(sim, "%s", why);
        return 1;
    }
    uint64_t session;
    if (number == 1)
        write_once(node);
    if (number == 3)
        CHECK(&check, skein_node_session_open(node, 600000, &session, SKEIN_NEVER) == -EOPNOTSUPP);
    while (!others_may_close)
        skein_sleep(skein_deadline_in(100 * SKEIN_MS));
    skein_node_close(node);
    done_count++;
    return skein_sleep(SKEIN_NEVER);
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    while (done_count < NODE_COUNT)
        skein_sleep(skein_deadline_in(100 * SKEIN_MS));
    return 0;
}

static void
a_node_alone_gives_sessions_and_deadlines(void **state)
{
    struct skein_sim_result result;
    const struct skein_sim_options options = {.seed = 1,
                                              .node_count = NODE_COUNT,
                                              .node_main = node_main,
                                              .workload_main = workload_main,
                                              .faults_ns = 1};
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_string_equal(result.why, "");
    assert_int_equal(check.failed_count, 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_node_alone_gives_sessions_and_deadlines)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
