/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: outside handlers get each message at least once and within their limits, and each result is
 * applied once, whether handlers are slow, fail, call their own node or are cancelled. An export
 * keeps the order of each key, and a failure holds up nothing else.
 *
 * With a node's flags, the program runs the same service for failed_test.py.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/amount.h"
#include "skein/core.h"
#include "skein/node.h"
#include "skein/node_cluster.h"
#include "skein/outbox.h"
#include "skein/sim.h"
#include "skein/table.h"

#define NODE_COUNT 3u
#define MESSAGE_COUNT 6000u
#define KEY_COUNT 10u /* message i has the key i % KEY_COUNT */
#define CONCURRENCY 8u
#define BATCH_COUNT 64u

#define REQUIRE(condition)                                                  \
    do {                                                                    \
        if (!(condition))                                                   \
            skein_sim_fail(world.sim, "line %d: %s", __LINE__, #condition); \
    } while (0)

/* The simulator fails the run if this takes for ever. */
#define AWAIT(condition)                                                    \
    for (; world.awaited = #condition, !skein_cancelled() && !(condition);) \
    pause_for(20 * SKEIN_MS)

enum kind {
    SEND_WORK,
    SEND_LIMITED,
    SEND_EXPORT,
    SEND_UNKNOWN,
    RESULT,
    NOTHING,
    SEND_ECHO,
    SEND_SCATTERED /* an export with a routing key for each message */
};

/* It concerns the messages from `first` to `end` that have its key. */
struct command {
    uint32_t key, kind, first, end;
};

static struct {
    struct skein_sim *sim;
    void (*steps)(void);
    int (*behave)(const struct skein_delivery *message, uint32_t index);
    bool has_partitions, exports, is_repaired, is_done;
    const char *awaited;
    uint16_t editions[NODE_COUNT + 1];

    struct {
        uint32_t attempt_count, last_attempt;
        uint64_t attempt_ns, gap_ns;
        bool is_applied, is_dropped;
        char id[40];
    } messages[MESSAGE_COUNT];
    uint32_t attempt_count, applied_count, cancelled_count, batch_count_max;
    uint32_t running_counts[NODE_COUNT + 1], running_count_max;
    uint32_t exported_ends[KEY_COUNT]; /* the destination has all messages of a key before this */

    /* The steps run on the workload's machine, and have a node run these for them. */
    void (*errand)(struct skein_node *node);
    uint32_t errand_node, leader;
    struct command command;
    const char *operation, *args;
    int rc;
    char answer[1 << 16];
} world;

static int
pause_for(uint64_t ns)
{
    return skein_sleep(skein_deadline_in(ns));
}

/* ---- the service ---- */

static size_t
key_of(const void *command, size_t count, const void **out_key)
{
    *out_key = command;
    return sizeof(uint32_t);
}

static void
apply(void *table, const struct skein_command *given, struct skein_reply *reply)
{
    static const char *const names[] = {"work", "limited", "export", "unknown"};
    struct command command;
    memcpy(&command, given->data, sizeof command);
    if (command.kind == SEND_ECHO && command.key < command.end)
        skein_outbox_send(&(struct skein_outbox_message){.handler = "echo"});
    for (uint32_t i = command.first; command.kind == SEND_SCATTERED && i < command.end; i++) {
        char from[16] = "{....}";
        memcpy(from + 1, &command.key, sizeof command.key);
        snprintf(from + 6, sizeof from - 6, "%05u", i % MESSAGE_COUNT);
        skein_outbox_send(&(struct skein_outbox_message){
            skein_bytes_static(&i, sizeof i), "scattered", skein_bytes_static(from, 11)});
    }
    if (command.kind >= NOTHING)
        return;
    /* The row makes a command that sends safe to repeat, and shows a repeated result. */
    bool is_repeated = skein_table_read(table, &command, sizeof command, &(char){0}, 0) >= 0;
    skein_table_write(table, &command, sizeof command, "", 0);
    if (command.kind == RESULT && world.sim) {
        REQUIRE(!is_repeated);
        world.applied_count += !world.messages[command.first].is_applied;
        world.messages[command.first].is_applied = true;
    }
    for (uint32_t i = command.first; command.kind < RESULT && !is_repeated && i < command.end; i++)
        if (i % KEY_COUNT == command.key)
            skein_outbox_send(&(struct skein_outbox_message){
                skein_bytes_static(&i, sizeof i), names[command.kind],
                .idempotency_key = skein_bytes_static("order-7", i == 7 ? 7 : 0)});
}

static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
}

static int
submit(struct skein_node *node, struct command command)
{
    const struct skein_partition_request request = {
        .command = &command, .command_bytes = sizeof command, .write = true};
    struct skein_bytes reply = {0};
    int rc = skein_node_request(node, &request, &reply, SKEIN_NEVER);
    skein_bytes_unref(&reply);
    return rc;
}

static uint32_t
index_of(const struct skein_delivery *message)
{
    uint32_t index;
    memcpy(&index, message->data.data, sizeof index);
    return index;
}

static void
note_attempt(const struct skein_delivery *message, uint32_t index)
{
    __typeof__(&world.messages[0]) seen = &world.messages[index];
    if (seen->attempt_count++ == 0)
        snprintf(seen->id, sizeof seen->id, "%s", message->id);
    REQUIRE(strcmp(seen->id, message->id) == 0 && (index == 7) == !strcmp(seen->id, "order-7"));
    REQUIRE(message->key.count == 4 && message->key.data[0] == index % KEY_COUNT);
    seen->last_attempt = message->attempt;
    seen->gap_ns = skein_now_ns() - seen->attempt_ns;
    seen->attempt_ns = skein_now_ns();
}

/* A repeated batch may go back, but nothing may be left out. */
static void
note_export(uint32_t index)
{
    uint32_t *end = &world.exported_ends[index % KEY_COUNT];
    for (uint32_t i = *end; i < index; i++)
        REQUIRE(i % KEY_COUNT != index % KEY_COUNT || world.messages[i].is_dropped);
    *end = (uint32_t)amount_max(*end, index + 1);
}

static int
handle(void *arg, const struct skein_delivery *messages, size_t count, char *out_why,
       uint64_t deadline_ns)
{
    uint32_t *running_count = arg;
    int rc = 0;
    world.attempt_count++;
    world.running_count_max = (uint32_t)amount_max(world.running_count_max, ++*running_count);
    world.batch_count_max = (uint32_t)amount_max(world.batch_count_max, count);
    for (size_t i = 0; i < count && rc == 0; i++) {
        const uint32_t index = index_of(&messages[i]);
        const struct command result = {index % KEY_COUNT, RESULT, index};
        note_attempt(&messages[i], index);
        skein_reply_put(messages[i].result, &result, sizeof result); /* void after a failure */
        if ((rc = world.behave(&messages[i], index)) == -SKEIN_EREFUSED)
            snprintf(out_why, SKEIN_WHY_BYTES_MAX, "no such card: %u", index);
    }
    world.cancelled_count += rc == -SKEIN_ECANCELED;
    --*running_count;
    return rc;
}

static int
handle_batch(void *arg, const struct skein_delivery *messages, size_t count, char *out_why,
             uint64_t deadline_ns)
{
    int rc = handle(arg, messages, count, out_why, deadline_ns);
    for (size_t i = 0; i < count && rc == 0; i++)
        note_export(index_of(&messages[i]));
    return rc;
}

/* Each message of the key 0 causes another one. */
static int
echo(void *arg, const struct skein_delivery *message, size_t count, char *out_why,
     uint64_t deadline_ns)
{
    const struct command again = {message->key.data[0], SEND_ECHO, 0, 1};
    skein_reply_put(message->result, &again, sizeof again);
    world.applied_count += again.key != 0;
    return pause_for(SKEIN_MS);
}

static int
accept_the_last(void *arg, const struct skein_delivery *messages, size_t count, char *out_why,
                uint64_t deadline_ns)
{
    for (size_t i = 0; i < count; i++)
        if (index_of(&messages[i]) != world.command.end - 1)
            return -ECONNRESET;
    world.applied_count++;
    return 0;
}

static struct skein_node_options
options_of(const struct skein_machine_ops *machine, const struct skein_handler *handlers)
{
    static struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    extras.routing_key = key_of;
    extras.outbox_edition = 1;
    return (struct skein_node_options){machine, .key_of = key_of, .extras = &extras,
                                       .handlers = handlers};
}

/* ---- the simulation ---- */

static void
stop_shard(void *state, void *running_count)
{
    REQUIRE(*(uint32_t *)running_count == 0);
}

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    const struct skein_machine_ops machine = {"handled", .apply = apply, .query = query,
                                              .edition = world.editions[number]};
    uint32_t *running_count = &world.running_counts[number];
    const struct skein_handler handlers[] = {
        {"work", handle, running_count, CONCURRENCY},
        {"limited", handle, running_count, .attempt_count_max = 3, .timeout_ns = SKEIN_SECOND},
        {"export", handle_batch, running_count, 2, BATCH_COUNT, .backoff_ns_max = SKEIN_SECOND},
        {"echo", echo, .concurrency = 1},
        {"scattered", accept_the_last, .batch_count = 1024, .backoff_ns = 100 * SKEIN_SECOND},
        {0}};
    struct skein_node_options options = options_of(&machine, handlers);
    struct skein_node *node = NULL;
    char why[SKEIN_WHY_BYTES_MAX], own[16];
    char *argv[] = {own,
                    (char[]){"--peers=1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101"},
                    (char[]){"--data=data"},
                    (char[]){"--allow-plaintext"},
                    (char[]){"--outbox-bytes=2097152"},
                    (char[]){"--partitions=4"}};
    world.sim = sim;
    *running_count = 0;
    options.stop_shard = stop_shard;
    options.arg = running_count;
    snprintf(own, sizeof own, "--node=%u", number);
    int rc = skein_node_open(&node, &options, world.has_partitions ? 6 : 5, argv, why);
    if (rc == -SKEIN_EINVALID)
        skein_sim_fail(sim, "%s", why);
    for (; rc == 0; rc = pause_for(20 * SKEIN_MS)) {
        struct skein_node_status status;
        skein_node_status(node, &status);
        world.leader = status.leads ? number : world.leader;
        if (world.errand && world.errand_node == number) {
            world.errand(node);
            world.errand = NULL;
        }
    }
    skein_node_close(node);
    return 0;
}

static int
run_errand(void (*errand)(struct skein_node *node))
{
    world.errand = errand;
    AWAIT(!world.errand);
    return world.rc;
}

static void
submit_errand(struct skein_node *node)
{
    struct command command = world.command;
    world.rc = 0;
    for (command.key = 0; command.key < KEY_COUNT && world.rc == 0; command.key++)
        world.rc = submit(node, command);
}

static void
send_messages(enum kind kind, uint32_t first, uint32_t end)
{
    world.command = (struct command){0, kind, first, end};
    AWAIT(run_errand(submit_errand) == 0);
}

static void
manage_errand(struct skein_node *node)
{
    char *answer = NULL;
    world.rc = skein_node_manage(node, world.operation, world.args, &answer, NULL);
    snprintf(world.answer, sizeof world.answer, "%s", answer ? answer : "");
    skein_free(answer);
}

static int
manage(const char *operation, const char *args)
{
    world.operation = operation;
    world.args = args;
    return run_errand(manage_errand);
}

static bool
answer_has(const char *operation, const char *args, const char *text)
{
    return manage(operation, args) == 0 && strstr(world.answer, text);
}

static bool
cluster_has(const char *text)
{
    pause_for(500 * SKEIN_MS);
    return answer_has("get-cluster", NULL, text);
}

static int
settle(const char *operation, uint32_t index)
{
    char args[64];
    snprintf(args, sizeof args, "{\"id\":\"%s\"}", world.messages[index].id);
    return manage(operation, args);
}

static uint32_t
count_failed(void)
{
    uint32_t count = 0;
    REQUIRE(manage("list-messages", NULL) == 0);
    for (const char *at = world.answer; (at = strstr(at, "\"reason\"")); at++)
        count++;
    return count;
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    world.sim = sim;
    world.steps();
    world.is_done = !skein_cancelled();
    return 0;
}

static void
prepare(void (*steps)(void), int (*behave)(const struct skein_delivery *, uint32_t))
{
    memset(&world, 0, sizeof world);
    world.steps = steps;
    world.behave = behave;
    world.errand_node = 1;
}

/* Only a seed other than 0 has random faults. */
static void
run(uint64_t seed)
{
    const struct skein_sim_options options = {
        .seed = seed,
        .node_count = NODE_COUNT,
        .shard_count = world.has_partitions ? 2 : 1,
        .node_main = node_main,
        .workload_main = workload_main,
        .faults = seed ? SKEIN_SIM_CRASH | SKEIN_SIM_PARTITION | SKEIN_SIM_PAUSE : 0,
        .faults_ns = seed ? 15 * SKEIN_SECOND : 1,
        .time_ns_max = 300 * SKEIN_SECOND};
    struct skein_sim_result result;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    if (result.why[0])
        fail_msg("seed %u: %s; last awaited: %s", (unsigned)seed, result.why, world.awaited);
    assert_true(world.is_done);
}

/* ---- the table of handlers ---- */

static void
open_bad_tables(struct skein_node *unused)
{
    static const struct skein_machine_ops machine = {"handled", .apply = apply, .query = query};
    static const struct {
        struct skein_handler rows[3];
        const char *why;
    } tables[] = {
        {{{"a"}}, "handlers[0]: it needs a function"},
        {{{NULL, handle}}, "needs a name"},
        {{{"", handle}}, "needs a name"},
        {{{"a", handle}, {"a", handle}}, "handlers[1]: an earlier row has the same name"},
        {{{"a", handle, .batch_count = 65537}}, "at most 65536"},
        {{{"a", handle, .backoff_ns = 2, .backoff_ns_max = 1}}, "below backoff_ns"},
        {{{"a", handle, .reserved = {1}}}, "`reserved` is not zero"},
        {{{"a", handle}}, "need an outbox_edition"},
    };
    const size_t count = sizeof tables / sizeof *tables;
    for (size_t i = 0; i < count; i++) {
        struct skein_node_options options = options_of(&machine, tables[i].rows);
        struct skein_node *node;
        char why[SKEIN_WHY_BYTES_MAX] = "";
        if (i == count - 1)
            options = (struct skein_node_options){&machine, .handlers = tables[i].rows};
        REQUIRE(skein_node_open(&node, &options, 0, NULL, why) == -SKEIN_EINVALID);
        REQUIRE(strstr(why, tables[i].why));
    }
}

static void
bad_input_steps(void)
{
    run_errand(open_bad_tables);
    send_messages(NOTHING, 0, 0);
    REQUIRE(manage("retry-messages", NULL) == -SKEIN_EINVALID);
    REQUIRE(manage("drop-messages", "{\"handler\":\"work\"}") == -SKEIN_EINVALID);
    REQUIRE(manage("drop-messages", "{\"id\":\"7\"}") == -SKEIN_EINVALID);
    snprintf(world.messages[0].id, sizeof world.messages[0].id, "%032d", 1);
    REQUIRE(settle("drop-messages", 0) == -SKEIN_ENOTFOUND);
    REQUIRE(answer_has("drop-messages", "{\"all\":true}", "\"count\":0"));
}

static void
bad_input_is_explained(void **state)
{
    prepare(bad_input_steps, NULL);
    run(0);
}

/* ---- slow handlers ---- */

static int
call_back_slowly(const struct skein_delivery *message, uint32_t index)
{
    int rc = submit(skein_node_current(), (struct command){(index + 1) % KEY_COUNT, NOTHING});
    return rc < 0 ? rc : pause_for(200 * SKEIN_MS);
}

static void
slow_steps(void)
{
    send_messages(SEND_UNKNOWN, 100, 110);
    send_messages(SEND_WORK, 0, 100);
    AWAIT(world.applied_count == 100);
    REQUIRE(world.running_count_max == CONCURRENCY && world.attempt_count == 100);
    for (uint32_t i = 1; i < 100; i++)
        REQUIRE(strcmp(world.messages[i].id, world.messages[i - 1].id) != 0);
    AWAIT(cluster_has("\"messages_waiting\":10,"));
    world.errand_node = world.leader;
    REQUIRE(answer_has("get-metrics", NULL, "skein_outbox_waiting_messages"));
    REQUIRE(strstr(world.answer, "skein_outbox_handled_total"));
}

static void
slow_handlers_keep_to_their_limit_and_may_call_back(void **state)
{
    prepare(slow_steps, call_back_slowly);
    run(0);
}

static void
fill_one_key(struct skein_node *node)
{
    for (int i = 0; i < 300; i++)
        REQUIRE(submit(node, (struct command){0, SEND_ECHO, 0, 1}) == 0);
}

static void
echo_steps(void)
{
    send_messages(NOTHING, 0, 0);
    run_errand(fill_one_key);
    send_messages(SEND_ECHO, 0, 2);
    AWAIT(world.applied_count == 1);
}

static void
a_key_that_never_drains_starves_no_other(void **state)
{
    prepare(echo_steps, NULL);
    run(0);
}

/* ---- failures ---- */

static int
fail_some(const struct skein_delivery *message, uint32_t index)
{
    if (world.is_repaired)
        return 0;
    if (index == 0 || index == 20)
        return -ECONNREFUSED;
    if (index == 1 || index == 2)
        return -SKEIN_EREFUSED;
    if (index == 3)
        memset(skein_reply_reserve(message->result, 1 << 20), 0, 1 << 20);
    if (index == 21)
        return skein_sleep(SKEIN_NEVER);
    return index == 22 ? -SKEIN_EFORMAT : 0;
}

static void
failure_steps(void)
{
    send_messages(SEND_WORK, 0, 20);
    send_messages(SEND_LIMITED, 20, 24);
    AWAIT(world.messages[0].attempt_count == 8);
    REQUIRE(world.applied_count == 17 && world.messages[0].last_attempt == 8);
    REQUIRE(world.messages[0].gap_ns >= 3200 * SKEIN_MS);
    REQUIRE(world.messages[0].gap_ns <= 6500 * SKEIN_MS);
    REQUIRE(world.messages[1].attempt_count == 1 && world.messages[20].attempt_count == 3);
    REQUIRE(world.messages[21].attempt_count == 3 && world.messages[22].attempt_count > 3);
    REQUIRE(count_failed() == 5 && strstr(world.answer, "no such card: 2"));
    REQUIRE(strstr(world.answer, skein_error_text(-SKEIN_ETIMEDOUT)));
    REQUIRE(strstr(world.answer, "exceeds 1 MiB"));
    REQUIRE(answer_has("list-messages", "{\"limit\":4}", "\"cursor\":\""));
    AWAIT(cluster_has("\"code\":\"messages_failed\""));

    /* A message that fails again is kept again. */
    REQUIRE(settle("retry-messages", 1) == 0);
    AWAIT(world.messages[1].attempt_count == 2 && count_failed() == 5);
    REQUIRE(settle("drop-messages", 2) == 0 && settle("retry-messages", 2) == -SKEIN_ENOTFOUND);
    world.is_repaired = true;
    REQUIRE(answer_has("retry-messages", "{\"all\":true,\"handler\":\"limited\"}", "\"count\":2"));
    REQUIRE(answer_has("retry-messages", "{\"all\":true}", "\"count\":2"));
    AWAIT(world.applied_count == 23);
    AWAIT(!cluster_has("\"code\":\"messages_failed\""));
    REQUIRE(!world.messages[2].is_applied && count_failed() == 0);
}

static int
fail_the_first(const struct skein_delivery *message, uint32_t index)
{
    return index < 2 ? -ECONNREFUSED : 0;
}

static int
drop_waiting(uint32_t index)
{
    char args[96];
    snprintf(args, sizeof args, "{\"waiting\":true,\"id\":\"%s\"}", world.messages[index].id);
    world.messages[index].is_dropped = true;
    return manage("drop-messages", args);
}

static void
dropping_steps(void)
{
    static const char waiting[] = "{\"waiting\":true}";
    send_messages(world.exports ? SEND_EXPORT : SEND_WORK, 0, 30);
    AWAIT(world.applied_count == (world.exports ? 24 : 28) && world.messages[0].attempt_count > 3);
    REQUIRE(count_failed() == 0 && settle("drop-messages", 0) == -SKEIN_ENOTFOUND);
    REQUIRE(answer_has("list-messages", waiting, world.messages[0].id));
    REQUIRE(strstr(world.answer, world.messages[1].id));
    REQUIRE(answer_has("list-messages", "{\"waiting\":true,\"handler\":\"echo\"}", "[]"));
    REQUIRE(manage("drop-messages", "{\"waiting\":true,\"all\":true}") == -SKEIN_EINVALID);
    REQUIRE(drop_waiting(0) == 0);
    REQUIRE(drop_waiting(0) == -SKEIN_ENOTFOUND);
    REQUIRE(drop_waiting(1) == 0);
    AWAIT(world.applied_count == 28 && answer_has("list-messages", waiting, "[]"));
    const uint32_t attempt_count = world.attempt_count;
    pause_for(40 * SKEIN_SECOND);
    REQUIRE(world.attempt_count == attempt_count && cluster_has("\"messages_waiting\":0,"));
}

static void
a_message_that_is_retried_for_ever_can_be_dropped(void **state)
{
    for (int i = 0; i < 2; i++) {
        prepare(dropping_steps, fail_the_first);
        world.exports = world.has_partitions = i == 1;
        run(0);
    }
}

static void
failures_are_retried_or_kept_for_the_operator(void **state)
{
    prepare(failure_steps, fail_some);
    run(0);
}

static int
fail_all(const struct skein_delivery *message, uint32_t index)
{
    return world.is_repaired ? 0 : -ECONNREFUSED;
}

static void
outage_steps(void)
{
    send_messages(SEND_WORK, 0, MESSAGE_COUNT);
    AWAIT(cluster_has("\"code\":\"messages_backlog\""));
    AWAIT(cluster_has("\"code\":\"messages_delayed\""));
    /* The destination is spared, because a doubling pause allows only so many in a minute. */
    REQUIRE(world.attempt_count < 10 * MESSAGE_COUNT);
    world.is_repaired = true;
    AWAIT(world.applied_count == MESSAGE_COUNT);
    AWAIT(!cluster_has("\"code\":\"messages_"));
}

static void
a_backlog_outlasts_an_outage_and_shows_in_health(void **state)
{
    prepare(outage_steps, fail_all);
    run(0);
}

static int
fail_one_key_slowly(const struct skein_delivery *message, uint32_t index)
{
    if (index % KEY_COUNT != 0 || index == 1990)
        return 0;
    pause_for(SKEIN_SECOND);
    return -ECONNRESET;
}

static void
submit_once(struct skein_node *node)
{
    REQUIRE(submit(node, world.command) == 0);
}

static void
slow_key_steps(void)
{
    send_messages(NOTHING, 0, 0);
    world.command = (struct command){0, SEND_WORK, 0, 2000};
    run_errand(submit_once);
    for (uint32_t i = 1; i <= 3; i++) {
        const uint64_t deadline_ns = skein_deadline_in(3 * SKEIN_SECOND);
        world.command = (struct command){i, SEND_WORK, i, i + 1};
        run_errand(submit_once);
        AWAIT(world.messages[i].is_applied);
        REQUIRE(skein_now_ns() < deadline_ns);
    }
    /* The key's own messages all get their turns, and their attempts are counted. */
    AWAIT(world.messages[1990].is_applied && world.messages[0].attempt_count == 3);
    REQUIRE(world.messages[0].last_attempt == 3);
}

static void
a_key_whose_attempts_fail_slowly_delays_no_other(void **state)
{
    prepare(slow_key_steps, fail_one_key_slowly);
    run(0);
}

/* ---- exports ---- */

static int
fail_three_keys(const struct skein_delivery *message, uint32_t index)
{
    if (world.is_repaired)
        return 0;
    if (index == 101)
        return -ECONNRESET;
    return index == 202 || index == 303 ? -SKEIN_EREFUSED : 0;
}

static void
export_steps(void)
{
    const uint32_t free_count = 7 * 100 + 10 + 20 + 30;
    send_messages(SEND_EXPORT, 0, 500);
    AWAIT(count_failed() == 2);
    REQUIRE(strstr(world.answer, "\"holds\":true") && strstr(world.answer, "no such card: 303"));
    send_messages(SEND_EXPORT, 500, 1000);
    AWAIT(world.applied_count == free_count);
    pause_for(3 * SKEIN_SECOND);
    REQUIRE(world.applied_count == free_count && world.batch_count_max == BATCH_COUNT);
    REQUIRE(world.running_count_max <= 2 && count_failed() == 2);

    world.messages[202].is_dropped = true;
    REQUIRE(settle("drop-messages", 202) == 0);
    AWAIT(world.applied_count == free_count + 79);
    world.is_repaired = true;
    AWAIT(world.applied_count == 999 - 70);
    pause_for(3 * SKEIN_SECOND);
    /* Only the messages behind 303 still wait, and they have an age. */
    REQUIRE(cluster_has("\"messages_waiting\":69,"));
    REQUIRE(!strstr(world.answer, "\"messages_failed\":1,\"message_age_seconds\":0"));
    REQUIRE(settle("retry-messages", 303) == 0);
    AWAIT(world.applied_count == 999);
}

static void
a_failure_in_an_export_holds_up_only_its_key(void **state)
{
    for (int i = 0; i < 2; i++) {
        prepare(export_steps, fail_three_keys);
        world.has_partitions = i == 1;
        run(0);
    }
}

/* More keys fail than a leader remembers, and the only good one comes after them. */
static void
scattered_steps(void)
{
    send_messages(NOTHING, 0, 0);
    world.command = (struct command){0, SEND_SCATTERED, 0, 4096 + 10};
    run_errand(submit_once);
    AWAIT(world.applied_count == 1);
}

static void
thousands_of_failing_keys_stop_no_other_in_an_export(void **state)
{
    prepare(scattered_steps, NULL);
    run(0);
}

/* ---- failovers and upgrades ---- */

static int
hang(const struct skein_delivery *message, uint32_t index)
{
    return world.is_repaired ? 0 : skein_sleep(SKEIN_NEVER);
}

static void
change_links(uint32_t node, void (*change)(struct skein_sim *sim, uint32_t from, uint32_t to))
{
    for (uint32_t other = node % NODE_COUNT + 1; other != node; other = other % NODE_COUNT + 1) {
        change(world.sim, node, other);
        change(world.sim, other, node);
    }
}

static void
cancel_steps(void)
{
    send_messages(SEND_WORK, 0, 4);
    AWAIT(world.attempt_count == 4 && world.leader != 0);
    const uint32_t first = world.leader;
    change_links(first, skein_sim_cut);
    AWAIT(world.cancelled_count == 4 && world.attempt_count == 8 && world.leader != first);
    change_links(first, skein_sim_heal);
    world.is_repaired = true;
    REQUIRE(skein_sim_stop(world.sim, world.leader, skein_deadline_in(10 * SKEIN_SECOND)) == 0);
    AWAIT(world.applied_count == 4);
    REQUIRE(world.cancelled_count == 8 && world.attempt_count == 12);
}

static void
attempts_end_with_leadership_and_with_the_node(void **state)
{
    prepare(cancel_steps, hang);
    run(0);
}

static int
lower_odd_editions(const struct skein_delivery *message, uint32_t index)
{
    if (index % 2)
        *message->result_edition = 1;
    return 0;
}

static void
upgrade_steps(void)
{
    send_messages(NOTHING, 0, 0);
    AWAIT(world.leader == 1 || (manage("transfer-leader", "{\"node\":1}"), false));
    send_messages(SEND_WORK, 0, 4);
    AWAIT(world.applied_count == 2);
    pause_for(3 * SKEIN_SECOND);
    REQUIRE(!world.messages[0].is_applied && !world.messages[2].is_applied);
    world.editions[3] = 2;
    skein_sim_restart(world.sim, 3);
    AWAIT(world.applied_count == 4);
    REQUIRE(world.attempt_count == 4);
}

static void
a_result_waits_for_its_edition(void **state)
{
    prepare(upgrade_steps, lower_odd_editions);
    world.editions[1] = world.editions[2] = 2;
    run(0);
}

/* It ignores its cancellation, so that attempts overlap after a failover. */
static int
fail_at_random(const struct skein_delivery *message, uint32_t index)
{
    skein_shield(true);
    pause_for(skein_random() % (100 * SKEIN_MS));
    skein_shield(false);
    return skein_random() % 20 == 0 ? -ECONNRESET : 0;
}

static void
fault_steps(void)
{
    const enum kind kind = world.exports ? SEND_EXPORT : SEND_WORK;
    uint32_t count = 0;
    for (; !skein_sim_calm(world.sim) && count < MESSAGE_COUNT; count += 20) {
        send_messages(kind, count, count + 20);
        pause_for(300 * SKEIN_MS);
    }
    AWAIT(world.applied_count == count);
}

static void
results_are_applied_once_through_faults(void **state)
{
    const char *more = getenv("HANDLERS_SEEDS");
    for (uint64_t seed = 1; seed <= (more ? strtoull(more, NULL, 10) : 4); seed++) {
        prepare(fault_steps, fail_at_random);
        world.has_partitions = seed % 4 >= 2;
        world.exports = seed % 2;
        run(seed);
    }
}

/* ---- a real node ---- */

static _Atomic bool accepts;

static int
refuse(void *arg, const struct skein_delivery *messages, size_t count, char *out_why,
       uint64_t deadline_ns)
{
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "<img src=x>\033[2J%u", index_of(messages));
    return accepts ? 0 : -SKEIN_EREFUSED;
}

static int
post(struct skein_http_exchange *x, void *arg)
{
    struct command command = {0, (uint32_t)strtoul(skein_http_param(x, "kind"), NULL, 10), 0,
                              (uint32_t)strtoul(skein_http_param(x, "count"), NULL, 10)};
    int rc = 0;
    accepts = command.kind == NOTHING;
    for (; command.key < KEY_COUNT && rc == 0; command.key++)
        rc = submit(skein_node_current(), command);
    return rc < 0 ? rc : skein_http_reply(x, 200, "text/plain", "", 0);
}

int
main(int argc, char **argv)
{
    static const struct skein_machine_ops machine = {"handled", .apply = apply, .query = query};
    static const struct skein_handler handlers[] = {
        {"work", refuse}, {"export", refuse, .batch_count = BATCH_COUNT}, {0}};
    static const struct skein_http_route_row routes[] = {{"POST", "/:kind/:count", post}, {0}};
    struct skein_node_options options = options_of(&machine, handlers);
    options.routes = routes;
    if (argc > 1)
        return skein_node_main(&options, argc, argv);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(bad_input_is_explained),
        cmocka_unit_test(slow_handlers_keep_to_their_limit_and_may_call_back),
        cmocka_unit_test(a_key_that_never_drains_starves_no_other),
        cmocka_unit_test(failures_are_retried_or_kept_for_the_operator),
        cmocka_unit_test(a_message_that_is_retried_for_ever_can_be_dropped),
        cmocka_unit_test(a_backlog_outlasts_an_outage_and_shows_in_health),
        cmocka_unit_test(a_key_whose_attempts_fail_slowly_delays_no_other),
        cmocka_unit_test(a_failure_in_an_export_holds_up_only_its_key),
        cmocka_unit_test(thousands_of_failing_keys_stop_no_other_in_an_export),
        cmocka_unit_test(attempts_end_with_leadership_and_with_the_node),
        cmocka_unit_test(a_result_waits_for_its_edition),
        cmocka_unit_test(results_are_applied_once_through_faults)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
