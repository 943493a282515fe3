/* SPDX-License-Identifier: Apache-2.0 */
/* The operator's tasks that take a node or a disk away, of which only one may run at a time. */
#include <string.h>

#include "replica/reconfig/steer.h"
#include "kv/sim/operator/operator.h"

#define POLL_NS (100 * MS_NS)
/* A reservation lasts this many seconds. If its answer is lost, it keeps the map from settling for
 * that long. */
#define RESERVE_S 20u
#define DRAIN_NS (8 * SECOND_NS)

static struct sim_node *
draw_node(struct sim_operator *admin)
{
    return &admin->cluster->nodes[skein_random() % admin->cluster->plan.node_count];
}

/* Whether the node runs, and belongs to the cluster by its own account and by the leader's. */
static bool
is_in_service(struct sim_node *node)
{
    const struct sim_node *leader = sim_leader_of(node->cluster, 0);
    const struct replica *root = sim_node_group(node, 0);
    if (sim_node_is_data_node(node))
        return sim_node_map(node) != NULL;
    return leader && root && root->phase == REPLICA_RUNNING &&
           raft_config_find(&sim_node_group(leader, 0)->config, root->host->raft_id) >= 0;
}

/* ---- an emptied disk ---- */

static void
wipe(void *arg)
{
    sim_node_lose_disk(arg);
}

/* Whether the node was removed meanwhile. An order that its sender has given up on may still arrive
 * during a later task. */
static bool
was_removed(struct sim_node *node)
{
    const struct sim_node *leader = sim_leader_of(node->cluster, 0);
    return leader && !sim_node_is_data_node(node) && node->cluster->members &&
           !roster_find(replica_roster(sim_node_group(leader, 0)), node->host->number);
}

/* Empties the node's disk if the cluster grants RESERVE-STOP, which is the only protection against
 * losing data here. In a cluster with a witness, only the witness is emptied, because it counts
 * towards that decision although it has no copy of the data. */
bool
operator_empty(struct sim_operator *admin, struct sim_node *node, void (*act)(void *node))
{
    const struct sim_plan *plan = &admin->cluster->plan;
    char reply[OPERATOR_REPLY_BYTES];
    if (!is_in_service(node) || (plan->witness && !sim_node_is_witness(node)) ||
        (plan->partitions && plan->replica_count < 3))
        return false;
    operator_ask(admin, reply, "SKEIN RESERVE-STOP %u %u", node->host->number, RESERVE_S);
    if (strncmp(reply, "OK", 2) != 0)
        return false;
    operator_act(admin, act, node);
    while (node->replaced && !node->spare && !was_removed(node))
        operator_nap(POLL_NS);
    return true;
}

static bool
empty_disk(struct sim_operator *admin)
{
    return operator_empty(admin, draw_node(admin), wipe);
}

/* ---- wrong flags ---- */

static void
wipe_and_isolate(void *arg)
{
    struct sim_node *node = arg;
    sim_node_lose_disk(node);
    node->lone = true;
}

/* Restarts an emptied member with only itself in --peers, to check that it founds no second
 * cluster. It can learn of the existing cluster only if the other members dial it, so this task
 * runs after the faults have ended. */
static bool
start_alone(struct sim_operator *admin)
{
    const struct sim_plan *plan = &admin->cluster->plan;
    struct sim_node *node = draw_node(admin);
    return plan->link_tcp && !plan->discovery && !sim_node_is_data_node(node) &&
           !sim_node_is_witness(node) && operator_empty(admin, node, wipe_and_isolate);
}

/* Makes one of the node's options wrong. **Returns** the name of that flag. */
static const char *
spoil(const struct sim_node *node, struct kv_node_options *options)
{
    struct replica_options *replica = &options->replica;
    bool is_member = !sim_node_is_data_node(node);
    uint64_t dice = skein_random() % 6;
    if (dice == 0 && replica->peer_count > 1) {
        replica->node = 1 + replica->node % replica->peer_count;
        return "--node";
    }
    if (dice == 1 && is_member) {
        replica->group_count++;
        return "--groups";
    }
    if (dice == 2 && is_member) {
        options->store = options->store == KV_STORE_LMDB ? KV_STORE_MEMORY : KV_STORE_LMDB;
        return "--store";
    }
    if (dice == 3 && is_member) {
        replica->witness = !replica->witness;
        return "--witness";
    }
    if (dice == 4 && node->cluster->plan.link_tcp) {
        options->partitions.is_data_node = is_member;
        return "--data-node";
    }
    replica->cluster_name = "another";
    return "--cluster";
}

/* Starts the node with a wrong flag, which it must refuse. Its next proper start shows that this
 * has done no harm. */
static int
start_wrongly(struct sim_node *node)
{
    struct kv_node_options options;
    struct kv_node *kv;
    sim_node_options(node, &options);
    const char *flag = spoil(node, &options);
    sim_trace_text(&node->cluster->world.trace, node->host->number, "operator", "wrong %s", flag);
    if (sim_node_open(node, &options, NULL, &kv) == 0)
        sim_violation(node->cluster, SIM_SAFETY, "node %u has started with a wrong %s",
                      node->host->number, flag);
    return 0;
}

static void
stop_for_wrong_flags(void *arg)
{
    struct sim_node *node = arg;
    if (!is_in_service(node))
        return;
    node->tool = start_wrongly;
    sim_node_crash(node, false, MS_NS);
}

static bool
give_wrong_flags(struct sim_operator *admin)
{
    struct sim_node *node = draw_node(admin);
    uint64_t crashes = node->crashes;
    operator_act(admin, stop_for_wrong_flags, node);
    bool given = node->crashes != crashes;
    while (node->tool)
        operator_nap(POLL_NS);
    return given;
}

/* ---- a data node leaves ---- */

static bool
is_listed(const struct sim_operator *admin, uint32_t number)
{
    const struct partition_map *map = sim_newest_map(admin->cluster);
    const struct partition_node *node = map ? partition_map_node(map, number) : NULL;
    return node && !(node->flags & PARTITION_NODE_GONE);
}

/* Wipes a detached data node and makes it a spare. It does nothing if a careless operator has
 * attached the node again, because its disk is then in use. */
static void
retire(void *arg)
{
    struct sim_node *node = arg;
    if (node->cluster->plan.careless && is_listed(node->cluster->admin, node->host->number))
        return;
    sim_node_crash(node, false, 0);
    sim_node_retire(node);
}

/* Drains a data node, and repeats DETACH until it is accepted. The cluster refuses DETACH until the
 * drain is complete. */
static bool
detach(struct sim_operator *admin)
{
    struct sim_node *node = draw_node(admin);
    uint32_t number = node->host->number;
    uint64_t end_ns = skein_deadline_in(sim_stretch_ns(&admin->cluster->plan, DRAIN_NS));
    char reply[OPERATOR_REPLY_BYTES];
    if (!sim_node_is_data_node(node) || node->spare || !is_listed(admin, number))
        return false;
    admin->detaching = number;
    operator_ask(admin, reply, "SKEIN DRAIN %u", number);
    bool draining = strcmp(reply, "STARTED") == 0, detached = false;
    while (draining && !detached && skein_now_ns() < end_ns) {
        operator_nap(5 * POLL_NS);
        operator_ask(admin, reply, "SKEIN DETACH %u", number);
        detached = strcmp(reply, "STARTED") == 0;
    }
    /* Usually the node notices that it was detached, and exits by itself. */
    if (detached)
        operator_nap(3 * SECOND_NS);
    if (detached && !node->spare)
        operator_act(admin, retire, node);
    admin->detaching = 0;
    return detached;
}

/* ---- choosing ---- */

bool
operator_root_is_steady(struct sim_cluster *cluster)
{
    const struct sim_node *leader = sim_leader_of(cluster, 0);
    for (uint32_t group = 0; group < cluster->plan.group_count; group++) {
        const struct sim_node *node = sim_leader_of(cluster, group);
        const struct replica *replica = node ? sim_node_group(node, group) : NULL;
        if (!replica || replica->change.status.state == REPLICA_CHANGE_RUNNING ||
            raft_config_count(&replica->config, RAFT_OUTGOING) > 0 ||
            !raft_config_equal(&replica->config, &sim_node_group(leader, 0)->config))
            return false;
    }
    return true;
}

/* Whether a task may begin, because no other change is in progress. The root is checked too,
 * because a change of members may still run after its operator has given up on it. */
static bool
may_begin(struct sim_cluster *cluster)
{
    return sim_faults_lost_count(cluster) == 0 && sim_members_settled(cluster) &&
           !sim_keys_rotating(cluster) && operator_root_is_steady(cluster);
}

/* No task runs where the cluster replaces members by itself, because the task could not be sure to
 * be the only change in progress. */
static bool
takes(struct sim_cluster *cluster, enum sim_task task)
{
    return !cluster->plan.replaces && skein_random() % 1000 < cluster->plan.task_per_mille[task] &&
           may_begin(cluster);
}

void
operator_upkeep_main(void *arg)
{
    static const struct {
        enum sim_task task;
        const char *doing;
        bool (*run)(struct sim_operator *admin);
    } tasks[] = {{SIM_TASK_DETACH, "detach a node", detach},
                 {SIM_TASK_EMPTY_DISK, "bring an emptied node back", empty_disk},
                 {SIM_TASK_WRONG_FLAGS, "restart a node", give_wrong_flags},
                 {SIM_TASK_RECOVER_ROOT, "recover the root", operator_recover_root},
                 {SIM_TASK_RECOVER_PARTITION, "recover a partition", operator_recover_partitions}};
    struct sim_operator *admin = arg;
    struct sim_cluster *cluster = admin->cluster;
    for (operator_rest(admin, 8 * SECOND_NS); cluster->faults_on; operator_nap(3 * POLL_NS)) {
        size_t i = cluster->plan.upkeep ? skein_random() % BASE_COUNT_OF(tasks) : 0;
        if (!takes(cluster, tasks[i].task))
            continue;
        admin->task = tasks[i].doing;
        bool done = tasks[i].run(admin);
        admin->task = NULL;
        admin->counts[tasks[i].task] += done;
        if (done)
            operator_rest(admin, 4 * SECOND_NS);
    }
    if (cluster->plan.upkeep && takes(cluster, SIM_TASK_LONE_START)) {
        admin->task = "keep an emptied node from founding a cluster";
        admin->counts[SIM_TASK_LONE_START] += start_alone(admin);
        admin->task = NULL;
    }
    if (cluster->plan.upkeep && takes(cluster, SIM_TASK_RESTORE_BESIDE)) {
        admin->task = "keep a restored copy from serving beside the cluster";
        admin->counts[SIM_TASK_RESTORE_BESIDE] += operator_restore_beside(admin);
        admin->task = NULL;
    }
    admin->fiber_count--;
}
