/* SPDX-License-Identifier: Apache-2.0 */
#include "node/sim/fleet.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/audit_act.h"
#include "base/mem.h"
#include "cluster/partition/node.h"
#include "node/service.h"
#include "replica/api/table_machine.h"
#include "skein/runtime.h"
#include "skein/shard.h"

#define LOOK_NS UINT64_C(50000000)
#define GAP_NS_MIN UINT64_C(1000000000)
/* The default of skein_sim_options.faults_ns. */
#define FAULTS_NS UINT64_C(30000000000)
#define FAILURE_COUNT_MAX 3

void
fleet_init(struct fleet *fleet, const struct skein_sim_options *options, bool upgrades,
           const char *const *flags, size_t flag_count)
{
    *fleet = (struct fleet){flags,
                            flag_count,
                            options->node_count,
                            options->faults_ns ? options->faults_ns : FAULTS_NS,
                            upgrades,
                            .is_done = !upgrades};
    for (size_t i = 0; i < BASE_COUNT_OF(fleet->nodes); i++)
        fleet->nodes[i].wants_old = upgrades;
    table_machine_prolong_migration(upgrades ? &fleet->is_paused : NULL);
}

void
fleet_end(void)
{
    table_machine_prolong_migration(NULL);
}

/* ---- a node ---- */

bool
fleet_begin_node(struct fleet *fleet, uint32_t number)
{
    struct fleet_node *self = &fleet->nodes[number];
    /* Clear any node's stale pointer to this runtime's address. A crashed node's runtime may have
     * had the same address, and fleet_current identifies nodes by that address. */
    for (uint32_t i = 1; i <= fleet->node_count; i++)
        if (fleet->nodes[i].runtime == skein_runtime_self())
            fleet->nodes[i].runtime = NULL;
    self->runtime = skein_runtime_self();
    self->begun_order = self->order_count;
    return self->runs_old = self->wants_old;
}

uint32_t
fleet_current(const struct fleet *fleet)
{
    uint32_t number = 1;
    while (number <= fleet->node_count && fleet->nodes[number].runtime != skein_runtime_self())
        number++;
    skein_assert(number <= fleet->node_count);
    return number;
}

static bool
sets_same_option(const char *flag, const char *other)
{
    size_t count = strcspn(flag, "=");
    return count == strcspn(other, "=") && strncmp(flag, other, count) == 0;
}

/* Builds a node's flags. They make checkpoints frequent and keep little log, so that a short run
 * saves and loads states.
 * **Returns** the number of flags. The caller frees @out_argv. */
static int
make_flags(const struct fleet *fleet, char *node, char *peers, char ***out_argv)
{
    const char *const defaults[] = {node,
                                    peers,
                                    "--data=data",
                                    "--listen=0.0.0.0:7001",
                                    "--allow-plaintext",
                                    "--allow-unauthenticated",
                                    "--preset=testing",
                                    "--checkpoint-interval-ms=1000",
                                    "--keep-log-bytes=1"};
    char **argv = mem_alloc((BASE_COUNT_OF(defaults) + fleet->flag_count) * sizeof *argv);
    int argc = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(defaults); i++) {
        bool is_replaced = false;
        for (size_t k = 0; k < fleet->flag_count; k++)
            is_replaced |= sets_same_option(defaults[i], fleet->flags[k]);
        if (!is_replaced)
            argv[argc++] = (char *)(uintptr_t)defaults[i];
    }
    for (size_t i = 0; i < fleet->flag_count; i++)
        argv[argc++] = (char *)(uintptr_t)fleet->flags[i];
    *out_argv = argv;
    return argc;
}

struct agent {
    struct fleet *fleet;
    struct fleet_node *self;
    struct skein_node *node;
};

/* Reports the node's progress in the upgrade to the fleet, and stops the node when the schedule
 * orders its next restart. */
static void
follow_orders(void *arg)
{
    const struct agent *agent = arg;
    struct fleet *fleet = agent->fleet;
    struct fleet_node *self = agent->self;
    struct skein_node *node = agent->node;
    while (self->begun_order == self->order_count) {
        struct partition_editions editions;
        bool asks = !self->has_served || (fleet->has_only_new && !fleet->is_migrated);
        node->is_in_rollout = !fleet->is_migrated;
        if (asks && partition_api_editions(node->machine.partitions, NULL, &editions,
                                           skein_deadline_in(GAP_NS_MIN)) == 0) {
            self->has_served = self->begun_order == self->order_count && node->versions.is_known;
            if (fleet->has_only_new && editions.lowest >= node->options.machine->edition) {
                fleet->is_raised = true;
                fleet->is_migrated |= !editions.is_migrating;
            }
        }
        if (skein_sleep(skein_deadline_in(LOOK_NS)) < 0)
            return;
    }
    node->skips_last_checkpoint = skein_random() % 2;
    node_interrupt(&node->node);
}

/*
 * Stops the node. If the shutdown times out, this records a hang, unless an injected pause or a
 * slow disk explains the delay. A real process exits at once after such a timeout, so mem_exhausted
 * is then used to end the simulated process.
 */
static void
stop(struct agent *agent)
{
    uint64_t begun_ns = skein_now_ns();
    if (node_stop(&agent->node->node, NULL, NULL) == 0)
        return;
    if (!audit_delay_hook || !audit_delay_hook(skein_now_ns() - begun_ns))
        agent->fleet->hung_node = (uint32_t)(agent->self - agent->fleet->nodes);
    mem_exhausted("the node did not stop in time");
}

static int
serve(struct agent *agent, char out_why[512])
{
    struct skein_scope scope;
    int rc = 0;
    skein_scope_init(&scope);
    if (agent->fleet->upgrades)
        rc = skein_spawn(&scope, "upgrade", follow_orders, agent, SKEIN_STACK_LARGE);
    if (rc == 0)
        rc = skein_node_wait(agent->node, out_why);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    stop(agent);
    node_release(agent->node);
    return rc;
}

int
fleet_run_node(struct fleet *fleet, uint32_t number, const struct skein_node_options *options,
               const struct skein_machine_extras *extras, char out_why[512])
{
    char node_flag[32], peers[32 * SKEIN_SIM_NODES_MAX] = "--peers=", why[512], **argv;
    struct agent agent = {fleet, &fleet->nodes[number]};
    snprintf(node_flag, sizeof node_flag, "--node=%u", number);
    for (uint32_t i = 1; i <= fleet->node_count; i++)
        snprintf(peers + strlen(peers), sizeof peers - strlen(peers), "%s%u=10.0.0.%u:7101",
                 i > 1 ? "," : "", i, i);
    int argc = make_flags(fleet, node_flag, peers, &argv);
    int rc = skein_node_open_with(&agent.node, options, extras, argc, argv, why);
    /* Report only configuration errors. An injected fault may have caused any other error, and the
     * node is then restarted. */
    snprintf(out_why, 512, "%s", rc == -SKEIN_EINVALID || rc == -ENOTSUP ? why : "");
    if (rc == 0)
        rc = serve(&agent, why);
    /* Report a node that keeps failing after the faults have ended. A cancellation is not a
     * failure, because that is how the test stops a node. */
    if (rc < 0 && rc != -SKEIN_ECANCELED && fleet->is_calm &&
        ++agent.self->failure_count >= FAILURE_COUNT_MAX)
        snprintf(out_why, 512, "node %u cannot run the %s version: %.400s", number,
                 agent.self->runs_old ? "old" : "new", why);
    mem_free(argv);
    return rc;
}

/* ---- the schedule ---- */

struct schedule {
    struct fleet *fleet;
    uint64_t calm_ns, gap_ns;
};

/* Waits until *@flag is set, and then lets the clients work for a while. */
static void
await(const struct schedule *schedule, const bool *flag)
{
    while (!*flag && skein_sleep(skein_deadline_in(LOOK_NS)) == 0)
        schedule->fleet->is_calm = skein_now_ns() >= schedule->calm_ns;
    (void)!skein_sleep(skein_deadline_in(schedule->gap_ns / 2 + skein_random() % schedule->gap_ns));
}

static void
restart(const struct schedule *schedule, uint64_t place, bool wants_old)
{
    struct fleet_node *node = &schedule->fleet->nodes[place % schedule->fleet->node_count + 1];
    node->wants_old = wants_old;
    node->has_served = false;
    node->order_count++;
    await(schedule, &node->has_served);
}

/* Upgrades all nodes but one, rolls them back, and then upgrades all of them. The rollback is
 * possible because the remaining old node keeps the edition from rising. */
void
fleet_upgrade(void *arg)
{
    struct fleet *fleet = arg;
    uint64_t count = fleet->node_count, first = skein_random() % count;
    struct schedule schedule = {fleet, skein_deadline_in(fleet->faults_ns),
                                fleet->faults_ns / (12 * count)};
    if (schedule.gap_ns < GAP_NS_MIN)
        schedule.gap_ns = GAP_NS_MIN;
    for (uint32_t i = 1; i <= count; i++)
        await(&schedule, &fleet->nodes[i].has_served);
    for (uint32_t i = 0; i + 1 < count; i++)
        restart(&schedule, first + i, false);
    for (uint32_t i = 0; i + 1 < count; i++)
        restart(&schedule, first + i, true);
    for (uint32_t i = 0; i < count; i++) {
        fleet->is_paused = i + 1 == count;
        restart(&schedule, first + i, false);
    }
    fleet->has_only_new = true;
    await(&schedule, &fleet->is_raised);
    if (!fleet->is_migrated) {
        restart(&schedule, skein_random(), false);
        fleet->is_paused = false;
        await(&schedule, &fleet->is_migrated);
    }
    restart(&schedule, first, false);
    fleet->is_done = !skein_cancelled();
}

void
fleet_explain(const struct fleet *fleet, struct skein_sim_result *result)
{
    if (fleet->hung_node && result->verdict != SKEIN_SIM_SAFETY) {
        result->verdict = SKEIN_SIM_LIVENESS;
        snprintf(
            result->why, sizeof result->why,
            "the shutdown of node %u hangs although no fault delays it; its log names the step",
            fleet->hung_node);
        return;
    }
    if (result->verdict != SKEIN_SIM_LIVENESS || fleet->is_done)
        return;
    snprintf(
        result->why, sizeof result->why, "%s",
        fleet->has_only_new && !fleet->is_migrated
            ? "the migration does not finish"
            : "the upgrade does not finish, because a node no longer serves; see the nodes' logs");
}
