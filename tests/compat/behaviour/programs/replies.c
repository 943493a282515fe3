/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: `apply` gets a reply only where a caller waits, as the header of 0.6.0 promised, unless the
 * program asks for replies on all nodes. A write whose reply nobody has built is never applied
 * twice, and never answered with an empty reply. Each simulated node places numbered orders.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <skein/core.h>
#include <skein/machine.h>
#include <skein/node.h>
#include <skein/sim.h>
#include <skein/table.h>

#define CHECK(condition) \
    ((condition) ? (void)0 : (fprintf(stderr, "line %d: %s\n", __LINE__, #condition), exit(1)))
#define MS UINT64_C(1000000)
#define ORDERS_MAX 20000

static struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
static struct {
    uint32_t placed_count, answered_count, unknown_count;
    uint8_t reply_counts[ORDERS_MAX];
} seen;

static void
apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    uint32_t order;
    char mark;
    memcpy(&order, command->data, sizeof order);
    CHECK(skein_table_read(table, &order, sizeof order, &mark, 1) < 0);
    skein_table_write(table, &order, sizeof order, "x", 1);
    if (reply)
        seen.reply_counts[order]++;
    skein_reply_put(reply, &order, sizeof order);
}

static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
}

static int
run_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    static const struct skein_machine_ops machine = {"orders", .apply = apply, .query = query};
    const struct skein_node_options options = {.machine = &machine};
    char own[32], why[SKEIN_WHY_BYTES_MAX];
    char *flags[] = {own, "--peers=1=10.0.0.1:8101,2=10.0.0.2:8101,3=10.0.0.3:8101", "--data=data",
                     "--allow-plaintext", "--preset=testing"};
    struct skein_node *node;
    snprintf(own, sizeof own, "--node=%u", number);
    int rc = skein_node_open_with(&node, &options, &extras, 5, flags, why);
    if (rc < 0)
        return rc;
    while (seen.placed_count < ORDERS_MAX && skein_sleep(skein_deadline_in(5 * MS)) == 0) {
        uint32_t order = seen.placed_count++ % ORDERS_MAX, answer = UINT32_MAX;
        ssize_t bytes = skein_node_write(node, "", 0, &order, sizeof order, &answer, sizeof answer);
        CHECK(bytes < 0 || (bytes == sizeof answer && answer == order));
        seen.answered_count += bytes >= 0;
        seen.unknown_count += bytes == -SKEIN_EUNKNOWN;
    }
    rc = skein_node_wait(node, why);
    skein_node_close(node);
    return rc;
}

static int
await_calm(struct skein_sim *sim, void *arg)
{
    while (!skein_sim_calm(sim) || seen.answered_count < 100)
        if (skein_sleep(skein_deadline_in(100 * MS)) < 0)
            return 1;
    return 0;
}

/* Returns the largest number of replies that were built for one order. */
static unsigned
simulate(uint64_t seed, uint32_t faults)
{
    struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
    struct skein_sim_result result;
    unsigned most = 0;
    memset(&seen, 0, sizeof seen);
    options.seed = seed;
    options.faults = faults;
    options.faults_ns = 10000 * MS;
    options.node_main = run_node;
    options.workload_main = await_calm;
    CHECK(skein_sim_run(&options, &result) == 0);
    fprintf(stderr, "seed %u: %s\n", (unsigned)seed, result.why);
    CHECK(result.verdict == SKEIN_SIM_PASSED);
    for (size_t i = 0; i < ORDERS_MAX; i++)
        if (seen.reply_counts[i] > most)
            most = seen.reply_counts[i];
    return most;
}

int
main(void)
{
    CHECK(simulate(1, 0) == 1 && seen.unknown_count == 0);

    uint32_t unknown_count = 0;
    for (uint64_t seed = 1; seed <= 5 || unknown_count == 0; seed++) {
        CHECK(seed < 100 && simulate(seed, SKEIN_SIM_CRASH | SKEIN_SIM_ISOLATE) == 1);
        unknown_count += seen.unknown_count;
    }

    extras.replies_on_all_nodes = true;
    CHECK(simulate(1, 0) == 3 && seen.unknown_count == 0);
    puts("passed");
    return 0;
}
