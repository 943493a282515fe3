/* SPDX-License-Identifier: Apache-2.0 */
/* Carries out an operator's orders, and checks whether a membership change is safe. */
#include "cluster/partition/operator.h"

#include <stdio.h>

#include "cluster/failure/detector.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/map/drain.h"
#include "cluster/partition/planner/plan.h"
#include "cluster/partition/report/redundancy.h"
#include "cluster/partition/timeouts.h"
#include "replica/control.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"

#define MEMBERS_POLL_NS (SECOND_NS / 50)
#define NO_MAP "the cluster is not partitioned; skein cluster rebalance partitions it"

static int
refuse(char out_why[512], const char *why)
{
    snprintf(out_why, 512, "%s", why);
    return -SKEIN_EREFUSED;
}

/*
 * Waits until the map reflects the root's members. The map follows a membership change with a short
 * delay, and a script's next command must not be checked against the former members. Without a
 * leader this gives up, and the command then reports why.
 */
static void
await_members(struct partition_shard *shard, uint64_t deadline_ns)
{
    const struct replica *root = shard->host->options.root;
    if (deadline_ns > timeouts_deadline(partition_timeouts(shard), TIMEOUT_FAILOVER))
        deadline_ns = timeouts_deadline(partition_timeouts(shard), TIMEOUT_FAILOVER);
    while (root && shard->map && controller_lags(shard->map, root))
        if (skein_now_ns() >= deadline_ns || skein_sleep(skein_deadline_in(MEMBERS_POLL_NS)) < 0)
            return;
}

/* Refuses the order if there is no map yet, because any update would create one, and only a
 * rebalance may do that. */
static int
check_map(struct partition_shard *shard, const struct partition_order *order, uint64_t deadline_ns,
          char out_why[512])
{
    struct partition_map *map;
    int rc = partition_read_map(shard, deadline_ns, &map);
    if (rc == -SKEIN_ENOTFOUND)
        return refuse(out_why, NO_MAP);
    if (rc < 0) {
        snprintf(out_why, 512, "cannot read the partition map: %s", skein_error_text(rc));
        return rc;
    }
    if (order->kind == PARTITION_ORDER_DETACH && !partition_map_node(map, order->peer.node))
        rc = refuse(out_why, "the partition map has no such node");
    partition_map_unref(map);
    return rc;
}

int
partition_order(struct partition_shard *shard, const struct partition_order *order,
                uint64_t deadline_ns, char out_why[512])
{
    if (!shard)
        return refuse(out_why, "this node runs without partitions");
    await_members(shard, deadline_ns);
    /*
     * Cap the deadline, whatever the command timeout, so that an operator soon hears that a member
     * is down or too old. A recovery gets the same time again to wait for the partition and for its
     * nodes' reports.
     */
    if (deadline_ns > timeouts_deadline(partition_timeouts(shard), TIMEOUT_OPERATION))
        deadline_ns = timeouts_deadline(partition_timeouts(shard), TIMEOUT_OPERATION);
    int rc = order->kind == PARTITION_ORDER_REBALANCE
                 ? 0
                 : check_map(shard, order, deadline_ns, out_why);
    if (rc < 0)
        return rc;
    if (order->kind == PARTITION_ORDER_RECOVER)
        deadline_ns += timeouts_ns(partition_timeouts(shard), TIMEOUT_OPERATION);
    return partition_change(shard, order, deadline_ns, out_why);
}

struct steering {
    struct partition_shard *shard;
    uint32_t node, count;
    bool leads;
};

static int
edit_leaders(struct partition_map *map, void *arg)
{
    struct steering *steering = arg;
    const struct replica *root = steering->shard->host->options.root;
    uint8_t health[SKEIN_PARTITION_NODES_MAX], ranks[SKEIN_PARTITION_NODES_MAX];
    skein_assert(root); /* a data node forwards the call */
    for (uint32_t i = 0; i < map->node_count; i++) {
        uint32_t node = partition_node_at(map, i)->peer.node;
        health[i] = partition_node_is_up(steering->shard, node) ? PARTITION_UP : PARTITION_SILENT;
        /*
         * This choice may be wrong for data nodes, whose election ranks only the controller knows.
         * The controller corrects it later.
         */
        ranks[i] = replica_assignment(root, node).rank;
        if (node == steering->node)
            ranks[i] = steering->leads ? 0 : UINT8_MAX;
    }
    steering->count = partition_plan_leader(map, health, ranks, steering->node, steering->leads);
    return steering->count > 0;
}

int
partition_steer_leaders(struct partition_shard *shard, uint32_t node, bool leads,
                        uint64_t deadline_ns)
{
    struct steering steering = {.shard = shard, .node = node, .leads = leads};
    if (leads && shard)
        await_members(shard, deadline_ns);
    if (leads && shard && shard->map && partition_map_node(shard->map, node) &&
        !partition_node_is_up(shard, node) && !mesh_connected(shard, node))
        return -SKEIN_EREFUSED;
    int rc =
        shard && shard->map ? partition_update(shard, edit_leaders, &steering, deadline_ns) : 0;
    return rc < 0 ? rc : (int)steering.count;
}

bool
partition_cannot_dial(struct partition_shard *shard, uint32_t node)
{
    uint64_t failing_since_ns = mesh_peer(shard, node)->diallers[0].failing_since_ns;
    /* Wait longer than the failure detector does, so that a stopped node is reported as down and
     * never as undialable. */
    if (failing_since_ns == 0 ||
        skein_now_ns() - failing_since_ns <
            detector_silent_ns(shard->host->options.root, node) + SECOND_NS)
        return false;
    /*
     * Report the node only if it is known to be up although dialling it fails. The call of
     * mesh_connected also dials again, because only a new attempt can show that the failure is
     * over.
     */
    const struct replica *root = shard->host->options.root;
    bool is_heard = shard->map && partition_node_is_up(shard, node);
    is_heard |= root && detector_hears(root, node);
    bool was_dialling = mesh_peer(shard, node)->diallers[0].is_running;
    return is_heard && !mesh_connected(shard, node) && was_dialling;
}

static bool
is_leaving(const struct replica_change *change, uint32_t node)
{
    bool is_named = false;
    for (uint32_t i = 0; i < (change->kind == REPLICA_REPLACE ? 1 : change->peer_count); i++)
        is_named |= change->peers[i].node == node;
    return change->kind == REPLICA_SET ? !is_named : is_named;
}

/*
 * Checks the nodes' reports before a membership change. The root's own check (controller_objects)
 * knows only which nodes are down. It cannot tell that a node has lost its replicas, is cut off
 * from another node, or has just stopped and may return without its replicas. A voter that merely
 * lags counts as current here, because it will catch up.
 */
static int
check_replicas(struct partition_shard *shard, const struct replica_change *change,
               char out_why[512])
{
    struct partition_map *map = partition_map_ref(shard->map);
    struct replica_reports replica_reports;
    size_t count = 0;
    uint32_t leaving[SKEIN_PARTITION_NODES_MAX], leaving_count = 0;
    bool has_doubt = false;
    replica_reports_collect(shard, map, REPLICA_REPORTS_ALL, &replica_reports);
    for (size_t i = 0; i < replica_reports.count; i++) {
        struct replica_report one = *replica_reports_at(&replica_reports, i);
        bool has_just_stopped = one.state == REPLICA_REPORT_UNKNOWN &&
                                !is_leaving(change, one.node) &&
                                partition_node_is_up(shard, one.node);
        bool has_new_disk = replica_report_disk_count(&one, one.node) > 1;
        has_doubt |=
            !one.is_root && (one.state == REPLICA_REPORT_EMPTY || has_just_stopped || has_new_disk);
        if (one.state > REPLICA_REPORT_EMPTY && one.state < REPLICA_REPORT_CURRENT)
            one.state = REPLICA_REPORT_CURRENT;
        if (!one.is_root)
            replica_reports.list[count++] = one;
    }
    replica_reports.count = count;
    for (size_t i = 0; i < replica_reports.context->cut_count; i++)
        has_doubt |= partition_node_is_up(shard, replica_reports.context->cuts[i].to);
    for (uint32_t i = 0; i < map->node_count; i++)
        if ((partition_node_at(map, i)->flags & PARTITION_NODE_ROOT) &&
            is_leaving(change, map->nodes[i].peer.node))
            leaving[leaving_count++] = map->nodes[i].peer.node;
    bool ok = !has_doubt || redundancy_can_lose(&replica_reports, leaving, leaving_count, out_why);
    replica_reports_deinit(&replica_reports);
    partition_map_unref(map);
    return ok ? 0 : -SKEIN_EREFUSED;
}

static bool
may_vote_anywhere(const struct partition_map *map, uint32_t node)
{
    for (uint32_t i = 0; i < map->count; i++) {
        const struct partition_holder *holder = partition_holder(partition_at(map, i), node);
        if (holder && partition_holder_may_vote(holder))
            return true;
    }
    return false;
}

/*
 * Refuses a change that adds a removed node back and also removes another node. The removal must be
 * a separate request, so that check_replicas can check it. A removed node keeps its votes in the
 * map until they have moved. If it is added again, it is up long before its empty replicas can
 * vote, and controller_objects would wrongly count on those votes.
 */
static int
check_returning(const struct partition_map *map, const struct replica_change *change,
                char out_why[512])
{
    uint32_t returning = 0, leaving = 0;
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct partition_node *node = &map->nodes[i];
        uint32_t number = node->peer.node;
        bool is_added = change->kind == REPLICA_SET
                            ? !is_leaving(change, number)
                            : change->kind == REPLICA_REPLACE && change->peer_count == 2 &&
                                  change->peers[1].node == number;
        if (!may_vote_anywhere(map, number))
            continue;
        if ((node->flags & PARTITION_NODE_GONE) && is_added)
            returning = number;
        else if ((node->flags & PARTITION_NODE_ROOT) && is_leaving(change, number))
            leaving = number;
    }
    if (!returning || !leaving)
        return 0;
    snprintf(out_why, 512,
             "partitions still depend on the replicas that node %u had before its removal; add it "
             "first, and then remove node %u",
             returning, leaving);
    return -SKEIN_EREFUSED;
}

/* Refuses a demotion that leaves too few voters for the partitions. A node that is up is needed
 * even before it has a vote, because votes may be moving to it. */
static int
check_demotion(struct partition_shard *shard, const struct partition_map *map,
               const struct replica_change *change, char out_why[512])
{
    uint32_t remaining_count = 0, voter = 0;
    for (const struct partition_node *node = map->nodes; node < map->nodes + map->node_count;
         node++) {
        if (!is_leaving(change, node->peer.node))
            remaining_count += partition_node_may_vote(node);
        else if (partition_node_may_vote(node) && (partition_map_votes(map, node->peer.node) ||
                                                   partition_node_is_up(shard, node->peer.node)))
            voter = node->peer.node;
    }
    if (!voter || remaining_count >= map->policy.replica_count)
        return 0;
    snprintf(
        out_why, 512,
        "each partition has %u voters, and no other node can take the votes of node %u; add a node "
        "or lower --replicas first; with --force, the learner keeps those votes until then",
        map->policy.replica_count, voter);
    return -SKEIN_EREFUSED;
}

/* After a recovery, the map still names the lost nodes, which are no members any more. A change
 * that keeps every member takes nothing from the partitions, however damaged they are. */
static bool
keeps_all_members(const struct replica *root, const struct replica_change *change)
{
    const struct roster *members = replica_roster(root);
    for (uint32_t i = 0; i < members->count; i++)
        if (is_leaving(change, members->peers[i].node))
            return false;
    return true;
}

int
partition_check_members(struct partition_shard *shard, const struct replica_change *change,
                        char out_why[512])
{
    /* A voter that is added as a learner is demoted too. */
    bool demotes = change->kind == REPLICA_DEMOTE || change->kind == REPLICA_ADD_LEARNER;
    if (shard && demotes && !change->force)
        await_members(shard, UINT64_MAX);
    const struct partition_map *map = shard ? shard->map : NULL;
    for (uint32_t i = 0; map && i < change->peer_count; i++) {
        const struct partition_node *node = partition_map_node(map, change->peers[i].node);
        if (node && !(node->flags & (PARTITION_NODE_ROOT | PARTITION_NODE_GONE))) {
            snprintf(out_why, 512,
                     "node %u is a data node, not a member; to remove it, drain and detach it",
                     node->peer.node);
            return -SKEIN_EINVALID;
        }
    }
    if (map && demotes && !change->force && replica_leads(shard->host->options.root)) {
        struct partition_map *next = drain_next_map(shard->host);
        int rc = check_demotion(shard, next ? next : map, change, out_why);
        partition_map_unref(next);
        return rc;
    }
    bool removes = change->kind == REPLICA_REMOVE || change->kind == REPLICA_REPLACE ||
                   change->kind == REPLICA_SET;
    if (!map || !removes || change->force || !replica_leads(shard->host->options.root))
        return 0;
    if (change->kind == REPLICA_SET && keeps_all_members(shard->host->options.root, change))
        return 0;
    int rc = check_returning(map, change, out_why);
    return rc < 0 ? rc : check_replicas(shard, change, out_why);
}
