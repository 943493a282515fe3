/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: neither a timer that stays due nor a comparison of replicas stops a service, and both still
 * do their work. */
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
#include "skein/machine.h"
#include "skein/node_cluster.h"
#include "skein/node.h"
#include "skein/sim.h"
#include "skein/table.h"

#define NODE_COUNT 3u
#define DIGEST_NS (3 * SKEIN_SECOND)

#define REQUIRE(sim, condition)                                       \
    do {                                                              \
        if (!(condition))                                             \
            skein_sim_fail(sim, "line %d: %s", __LINE__, #condition); \
    } while (0)

static void
pause_for(uint64_t ns)
{
    (void)!skein_sleep(skein_deadline_in(ns));
}

static struct skein_node *
open_node(struct skein_sim *sim, uint32_t number, const struct skein_node_options *options,
          const struct skein_machine_extras *extras)
{
    struct skein_node *node = NULL;
    char why[SKEIN_WHY_BYTES_MAX], own[16];
    char *argv[] = {own,
                    (char[]){"--peers=1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101"},
                    (char[]){"--data=data"},
                    (char[]){"--allow-plaintext"},
                    (char[]){"--preset=testing"},
                    (char[]){"--verify-interval-ms=0"},
                    (char[]){"--partitions=2"}};
    snprintf(own, sizeof own, "--node=%u", number);
    int argc = (int)(sizeof argv / sizeof *argv) - (options->drop == NULL);
    if (skein_node_open_with(&node, options, extras, argc, argv, why) < 0)
        skein_sim_fail(sim, "%s", why);
    return node;
}

/* The steps of a case run beside node 1, which they use for management. */
static struct {
    void (*run)(struct skein_sim *sim, void *arg);
    struct skein_sim *sim;
    void *arg;
    struct skein_node *node;
    bool are_done;
} steps;

static void
steps_main(void *arg)
{
    steps.run(steps.sim, steps.arg);
    steps.are_done = true;
}

/* Serves until the run ends, and calls @work, which may be NULL, ten times a second. */
static int
serve(struct skein_sim *sim, uint32_t number, struct skein_node *node,
      void (*work)(struct skein_node *node, void *arg))
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    if (number == 1) {
        steps.sim = sim;
        steps.node = node;
        REQUIRE(sim, skein_spawn(&scope, "steps", steps_main, NULL, SKEIN_STACK_LARGE) == 0);
    }
    while (skein_sleep(skein_deadline_in(100 * SKEIN_MS)) == 0)
        if (work)
            work(node, steps.arg);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_node_close(node);
    return 0;
}

static int
await_steps(struct skein_sim *sim, void *arg)
{
    while (!steps.are_done && skein_sleep(skein_deadline_in(100 * SKEIN_MS)) == 0)
        continue;
    return 0;
}

static bool
answer_has(const char *operation, const char *text)
{
    char *answer = NULL;
    int rc = skein_node_manage(steps.node, operation, NULL, &answer, NULL);
    bool has = rc == 0 && strstr(answer, text);
    skein_free(answer);
    return has;
}

static void
run(int (*node_main)(struct skein_sim *, uint32_t, void *),
    void (*run_steps)(struct skein_sim *, void *), void *arg)
{
    steps.run = run_steps;
    steps.arg = arg;
    steps.are_done = false;
    const struct skein_sim_options options = {.seed = 1,
                                              .node_count = NODE_COUNT,
                                              .node_main = node_main,
                                              .workload_main = await_steps,
                                              .arg = arg,
                                              .faults_ns = 1,
                                              .time_ns_max = 300 * SKEIN_SECOND,
                                              .allowed = SKEIN_SIM_ALLOW_DIVERGENCE};
    struct skein_sim_result result;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_string_equal(result.why, "");
}

/* ---- timers ---- */

/* What the timer's command does. The timer is due at the same time unless it is off. */
static enum { TIMER_OFF, TIMER_STUCK, TIMER_UNDONE, TIMER_WORKING } timer;
static uint64_t tick_count, entry_index, entry_tick_count, entry_tick_count_max;

static uint64_t
next_timer_ms(void *table)
{
    return timer == TIMER_OFF ? UINT64_MAX : 1;
}

static void
ignore(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
}

static void
tick(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    static void *counted_table;
    uint64_t done = 0;
    (void)!skein_table_read(table, "done", 4, &done, sizeof done);
    done += timer == TIMER_UNDONE || timer == TIMER_WORKING;
    (void)!skein_table_write(table, "done", 4, &done, sizeof done);
    (void)!skein_table_remove(table, "absent", 6);
    if (timer == TIMER_UNDONE)
        (void)!skein_command_undo();
    counted_table = counted_table ? counted_table : table;
    if (table != counted_table)
        return;
    tick_count++;
    entry_tick_count = command->index == entry_index ? entry_tick_count + 1 : 1;
    entry_index = command->index;
    entry_tick_count_max = amount_max(entry_tick_count_max, entry_tick_count);
}

static int
timer_node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    static const struct skein_machine_ops ops = {"ticks", .apply = tick, .query = ignore};
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    extras.next_timer_ms = next_timer_ms;
    extras.timer_command = "tick";
    extras.timer_command_bytes = 4;
    struct skein_node *node = open_node(sim, number, &(struct skein_node_options){&ops}, &extras);
    return serve(sim, number, node, NULL);
}

static uint64_t
count_ticks(uint64_t ns)
{
    uint64_t before = tick_count;
    pause_for(ns);
    return tick_count - before;
}

static void
timer_steps(struct skein_sim *sim, void *arg)
{
    pause_for(3 * SKEIN_SECOND);
    timer = TIMER_STUCK;
    pause_for(5 * SKEIN_SECOND);
    REQUIRE(sim, tick_count > 0 && !answer_has("get-cluster", "timer_overdue"));
    REQUIRE(sim, count_ticks(10 * SKEIN_SECOND) <= 20);
    REQUIRE(sim, answer_has("get-cluster", "timer_overdue"));
    timer = TIMER_UNDONE;
    REQUIRE(sim, count_ticks(3 * SKEIN_SECOND) <= 6);

    /* A timer that does not advance is not backed off while its commands change the table. */
    timer = TIMER_WORKING;
    for (uint64_t until_ns = skein_deadline_in(2 * SKEIN_SECOND);
         tick_count < 2000 && skein_now_ns() < until_ns;)
        pause_for(SKEIN_MS);
    timer = TIMER_OFF;
    REQUIRE(sim, tick_count >= 2000);
    REQUIRE(sim, entry_tick_count_max <= 16); /* other work runs only between entries */
    pause_for(5 * SKEIN_SECOND);
    REQUIRE(sim, !answer_has("get-cluster", "timer_overdue"));
}

static void
only_an_idle_timer_is_backed_off(void **state)
{
    run(timer_node_main, timer_steps, NULL);
}

/* ---- comparisons ---- */

struct trial {
    enum { NOBODY, LEADER, FOLLOWER } odd_one;
    bool has_partitions;
    uint64_t errors[NODE_COUNT + 1]; /* what each node adds to its count by mistake, once */
    uint32_t leader, digest_counts[NODE_COUNT + 1];
    uint64_t pause_ns_max; /* the longest time that a write has taken */
};

struct counter {
    struct trial *trial;
    uint32_t node;
    uint64_t count;
};

static int
open_counter(void **out_machine, void *config)
{
    *out_machine = memcpy(malloc(sizeof(struct counter)), config, sizeof(struct counter));
    return 0;
}

static void
add(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    struct counter *counter = machine;
    counter->count += 1 + counter->trial->errors[counter->node];
    counter->trial->errors[counter->node] = 0;
}

static int
save(void *machine, struct skein_sink *sink)
{
    return skein_sink_put(sink, &((struct counter *)machine)->count, sizeof(uint64_t));
}

static int
load(void *machine, struct skein_source *source)
{
    return skein_source_get(source, &((struct counter *)machine)->count, sizeof(uint64_t));
}

static bool
drop(void *machine, const struct skein_partition_range *keep)
{
    return true;
}

/* The sleep stands for the hashing of a large state, during which no entry is applied. */
static int
digest(void *machine, struct skein_sink *sink)
{
    struct counter *counter = machine;
    counter->trial->digest_counts[counter->node]++;
    int rc = skein_sleep(skein_deadline_in(DIGEST_NS));
    return rc < 0 ? rc : save(machine, sink);
}

static void
write_once(struct skein_node *node, void *arg)
{
    const struct skein_partition_request write = {
        .command = "+", .command_bytes = 1, .write = true};
    struct trial *trial = arg;
    struct skein_node_status status;
    struct skein_bytes reply = {0};
    uint64_t begun_ns = skein_now_ns();
    int rc = skein_node_request(node, &write, &reply, skein_deadline_in(10 * SKEIN_SECOND));
    skein_bytes_unref(&reply);
    trial->pause_ns_max =
        amount_max(trial->pause_ns_max, rc < 0 ? SKEIN_NEVER : skein_now_ns() - begun_ns);
    skein_node_status(node, &status);
    trial->leader = status.leads ? status.node : trial->leader;
}

static int
counter_node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    static const struct skein_machine_ops ops = {"counter", open_counter, add, ignore,
                                                 save,      load,         free};
    struct trial *trial = arg;
    struct counter first = {trial, number};
    struct skein_node_options options = {&ops, &first};
    if (trial->has_partitions) {
        options.drop = drop;
        options.merge = load;
    }
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    extras.digest = digest;
    struct skein_node *node = open_node(sim, number, &options, &extras);
    return serve(sim, number, node, write_once);
}

static void
comparing_steps(struct skein_sim *sim, void *arg)
{
    struct trial *trial = arg;
    pause_for((trial->has_partitions ? 20 : 5) * SKEIN_SECOND);
    uint32_t leader = trial->leader;
    uint32_t odd = trial->odd_one == LEADER ? leader : leader % NODE_COUNT + 1;
    trial->errors[odd] = trial->odd_one != NOBODY;
    pause_for(SKEIN_SECOND);
    trial->pause_ns_max = 0;
    REQUIRE(sim, answer_has("verify", "requested"));
    while (!skein_cancelled() && (!answer_has("get-verification", "\"complete_ms\":1") ||
                                  !answer_has("get-verification", "\"findings\":[]")))
        pause_for(SKEIN_SECOND);
    REQUIRE(sim, answer_has("get-verification", trial->odd_one == NOBODY
                                                    ? "\"differed\":0,\"skipped\":0"
                                                    : "\"differed\":1,\"skipped\":0"));
    for (uint32_t node = 1; node <= NODE_COUNT; node++)
        REQUIRE(sim, trial->digest_counts[node] > 0);
    /* Two followers that differ leave nobody who could safely serve. */
    REQUIRE(sim, trial->odd_one == FOLLOWER || trial->pause_ns_max < DIGEST_NS / 3);
    REQUIRE(sim, trial->odd_one != NOBODY || trial->leader == leader);
}

static void
writes_go_on_while_replicas_are_compared(void **state)
{
    run(counter_node_main, comparing_steps, &(struct trial){.odd_one = NOBODY});
    run(counter_node_main, comparing_steps, &(struct trial){.has_partitions = true});
}

static void
an_odd_leader_is_found_and_repaired(void **state)
{
    run(counter_node_main, comparing_steps, &(struct trial){.odd_one = LEADER});
}

static void
an_odd_follower_is_found_and_repaired(void **state)
{
    run(counter_node_main, comparing_steps, &(struct trial){.odd_one = FOLLOWER});
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(only_an_idle_timer_is_backed_off),
                                       cmocka_unit_test(writes_go_on_while_replicas_are_compared),
                                       cmocka_unit_test(an_odd_leader_is_found_and_repaired),
                                       cmocka_unit_test(an_odd_follower_is_found_and_repaired)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
