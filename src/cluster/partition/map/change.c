/* SPDX-License-Identifier: Apache-2.0 */
/* An operator's changes to the map. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "cluster/partition/internal.h"
#include "cluster/partition/report/halted.h"
#include "cluster/partition/map/drain.h"
#include "cluster/partition/operator.h"
#include "cluster/partition/planner/plan.h"
#include "cluster/partition/timeouts.h"
#include "replica/control.h"
#include "replica/edition.h"
#include "replica/membership/roster.h"
#include "peer/timeouts.h"

struct edit {
    struct partition_host *host;
    struct reservations reservations;
    int read_status; /* the result of reading the reservations */
    const struct partition_order *order;
    bool has_keys, promotes_learners;
    const char *objection;
    char text[256];  /* for an objection with numbers */
    uint32_t source; /* for a recovery, the node on which the partition continues */
    /* The change that an earlier attempt tried to store, if its outcome is unknown. */
    bool tried;
    struct partition_bound tried_at;
    uint32_t tried_generation;
};

static const char *
set_policy(struct partition_map *map, const struct skein_partition_policy *policy)
{
    const char *objection = partition_policy_objection(policy);
    if (objection || policy->partition_count > map->count_max)
        return objection ? objection : "this cluster cannot have that many partitions";
    map->policy = *policy;
    map->rebalancing |= !policy->manual;
    return NULL;
}

static void
update_field(uint32_t *field, int64_t value)
{
    if (value != PARTITION_UNCHANGED)
        *field = value > UINT32_MAX ? UINT32_MAX : (uint32_t)value;
}

/* Whether witnesses let the root survive more failures. They vote in no partition. */
static bool
relies_on_witness(const struct partition_map *map)
{
    uint32_t full_count = 0, witness_count = 0;
    for (uint32_t i = 0; i < map->node_count; i++) {
        full_count += partition_node_may_vote(partition_node_at(map, i));
        witness_count += (map->nodes[i].flags & PARTITION_NODE_NO_DATA) != 0;
    }
    return full_count >= 2 && (full_count + witness_count - 1) / 2 > (full_count - 1) / 2;
}

static const char *
rebalance(struct partition_map *map, const struct partition_order *order)
{
    struct skein_partition_policy policy = map->policy;
    if (map->epoch == 0 && !order->force && relies_on_witness(map))
        return "a witness votes in no partition, so the cluster would then survive fewer failures; "
               "add a node that holds data first, or use --force";
    update_field(&policy.partition_count, order->partitions);
    update_field(&policy.replica_count, order->replicas);
    update_field(&policy.read_replica_count, order->read_replicas);
    update_field(&policy.move_count_max, order->moves);
    if (order->bytes_per_second != PARTITION_UNCHANGED)
        policy.move_bytes_per_second = (uint64_t)order->bytes_per_second;
    policy.manual &= map->epoch > 0;
    map->rebalancing = true;
    return set_policy(map, &policy);
}

/*
 * Adds a data node to the map. The node is listed without storage until its first poll offers some,
 * so that no move waits for a node that has not started.
 */
static const char *
attach(struct partition_map *map, const struct replica_peer *peer, bool has_keys)
{
    struct partition_node *node = partition_map_node(map, peer->node);
    if (has_keys != replica_key_is_set(&peer->key))
        return has_keys ? "the nodes have keys; write the new one as NODE=KEY@HOST:PORT"
                        : "the nodes have no keys, so the new one cannot have a key";
    for (uint32_t i = 0; i < map->node_count; i++)
        if (partition_node_at(map, i) != node && peer_same_place(&map->nodes[i].peer, peer))
            return "another node has this address";
    if (node && node->flags != PARTITION_NODE_NO_DATA) {
        if ((node->flags & (PARTITION_NODE_ROOT | PARTITION_NODE_GONE)) ||
            !peer_same_place(&node->peer, peer))
            return "another node has this number";
        node->peer.key = peer->key; /* attaching again replaces a lost key */
        return NULL;
    }
    if (!(node = partition_map_add_node(map, peer->node)))
        return "the cluster already has the maximum number of nodes";
    node->peer = *peer;
    node->flags = PARTITION_NODE_NO_DATA;
    return NULL;
}

static const char *
detach(struct partition_map *map, uint32_t number)
{
    struct partition_node *node = partition_map_node(map, number);
    if (node && (node->flags & PARTITION_NODE_ROOT))
        return "this node is a member of the root; drain it, and use skein cluster remove";
    if (partition_map_holds(map, number) > 0)
        return "this node still has replicas; drain it first";
    if (node)
        node->flags = PARTITION_NODE_GONE;
    return NULL;
}

static bool
has_bound(const struct partition_map *map, const struct partition_bound *at)
{
    return partition_bound_compare(&partition_map_owner(map, at)->start, at) == 0 ||
           (map->split.pending && partition_bound_compare(&map->split.child.start, at) == 0);
}

/*
 * Reads which nodes are reserved for a stop. A reservation that is made after this read is not
 * overlooked: making one also rewrites the map, so this edit's compare-and-swap fails and is
 * repeated.
 */
static int64_t
read_reservations(void *arg)
{
    struct edit *edit = arg;
    struct replica *root = edit->host->options.root;
    if (!root || control_is_witness(root))
        return 0;
    edit->read_status =
        control_catch_up(root, timeouts_deadline(replica_timeouts(root), TIMEOUT_COMMIT));
    edit->reservations = reservations_read(root);
    return 0;
}

static const char *
move(struct edit *edit, struct partition_map *map, struct partition *partition)
{
    const struct partition_order *order = edit->order;
    if (reservations_hold(&edit->reservations, order->to))
        return "the destination node is reserved for a stop";
    struct partition_load load = measure_ask(edit->host, map);
    const struct partition_lack lack = partition_plan_move_lack(map, &load, partition, order->to);
    partition_load_deinit(&load);
    const char *objection = partition_plan_move(map, partition, order->peer.node, order->to);
    return objection || !lack.bytes ? objection : partition_lack_format(&lack, edit->text);
}

struct survey {
    struct partition_shard *shard; /* shard 0 */
    const struct partition_map *map;
    uint8_t *health;
};

/* Marks the nodes that are down, because the planner aborts a split that uses such a node. A node
 * that answers here is up, since the root's verdict on a node that has just returned is outdated.
 */
static int64_t
mark_silent_nodes(void *arg)
{
    struct survey *survey = arg;
    uint64_t until_ns = timeouts_deadline(partition_timeouts(survey->shard), TIMEOUT_EXCHANGE);
    for (uint32_t i = 0; i < survey->map->node_count; i++) {
        uint32_t node = partition_node_at(survey->map, i)->peer.node;
        if (partition_node_is_up(survey->shard, node))
            continue;
        if (mesh_await_answer(survey->shard, node, until_ns) < 0 ||
            !mesh_connected(survey->shard, node) ||
            mesh_reach(survey->shard, node, skein_now_ns()) != PEER_ANSWERS)
            survey->health[i] = PARTITION_SILENT;
    }
    return 0;
}

static const char *
split(struct edit *edit, struct partition_map *map, struct partition *partition)
{
    uint8_t health[SKEIN_PARTITION_NODES_MAX] = {PARTITION_UP};
    partition_on_shard(0, mark_silent_nodes, &(struct survey){edit->host->shards[0], map, health});
    reserve_bar_nodes(&edit->reservations, map, health);
    struct partition_load load = measure_ask(edit->host, map);
    const char *objection =
        partition_plan_split_within(map, health, &load, partition, edit->order->at, edit->text);
    partition_load_deinit(&load);
    return objection;
}

/*
 * Refuses to partition the cluster if the first split would lack memory or disk space, because
 * partitioning cannot be undone.
 */
static const char *
check_first_split(struct edit *edit, const struct partition_map *map)
{
    struct partition_forecast forecast = {0};
    struct partition_map *trial = mem_alloc(sizeof *trial);
    struct partition_load load = measure_ask(edit->host, map);
    /* A shallow copy is safe, because with only the root's Raft groups a plan changes no partition
     * and no node. */
    skein_assert(map->count == map->home_count);
    *trial = *map;
    (void)partition_plan_forecast(trial, NULL, &load, &forecast);
    mem_free(trial);
    partition_load_deinit(&load);
    return forecast.lack.bytes ? partition_lack_format(&forecast.lack, edit->text) : NULL;
}

static int64_t
ask_owner(void *arg)
{
    struct edit *edit = arg;
    const struct partition_options *options = &edit->host->options;
    if (options->root && edition_bars_first_map(options->root))
        edit->objection = "the restored data is not yet under this release's rules; try again";
    else if (options->hooks->may_partition &&
             !options->hooks->may_partition(options->owner, true, edit->text))
        edit->objection = edit->text;
    return 0;
}

static int
apply(struct partition_map *map, void *arg)
{
    struct edit *edit = arg;
    const struct partition_order *order = edit->order;
    struct partition *partition = partition_map_find(map, order->partition);
    if (order->kind == PARTITION_ORDER_MOVE || order->kind == PARTITION_ORDER_SPLIT)
        partition_on_shard(0, read_reservations, edit);
    if (edit->read_status < 0)
        return edit->tried ? -SKEIN_EUNKNOWN : -SKEIN_ENOLEADER;
    if (map->epoch == 0)
        partition_on_shard(0, ask_owner, edit);
    if (edit->objection)
        return -SKEIN_EREFUSED;
    /*
     * Let the planner choose the partitions' leaders again, because an order may change the
     * placement that the present leaders were chosen for.
     */
    map->has_chosen_leaders = false;
    partition_plan_release_copies(map);
    if (order->kind == PARTITION_ORDER_EVEN_OUT) {
        map->rebalancing = true;
    } else if (order->kind == PARTITION_ORDER_REBALANCE) {
        edit->objection = rebalance(map, order);
        if (!edit->objection && map->epoch == 0)
            edit->objection = check_first_split(edit, map);
    } else if (order->kind == PARTITION_ORDER_POLICY) {
        edit->objection = set_policy(map, order->policy);
    } else if (order->kind == PARTITION_ORDER_ATTACH) {
        edit->objection = attach(map, &order->peer, edit->has_keys);
    } else if (order->kind == PARTITION_ORDER_DETACH) {
        edit->objection = detach(map, order->peer.node);
    } else if (order->kind == PARTITION_ORDER_DRAIN || order->kind == PARTITION_ORDER_UNDRAIN ||
               order->kind == PARTITION_ORDER_FORGET) {
        edit->objection =
            drain_set_use(map, order->peer.node, order->kind, edit->promotes_learners);
    } else if (!partition || partition_is_child(map, partition)) {
        edit->objection = "there is no such partition";
    } else if (order->kind == PARTITION_ORDER_RECOVER) {
        if (edit->tried && partition->generation != edit->tried_generation)
            return 0;
        edit->tried_generation = partition->generation;
        edit->objection = partition_plan_recover(map, partition, edit->source);
        partition->starts_empty = order->peer.node == 0;
    } else if (order->kind == PARTITION_ORDER_MOVE) {
        if (edit->tried && partition_holder(partition, order->to))
            return 0;
        edit->objection = move(edit, map, partition);
    } else {
        if (edit->tried && has_bound(map, &edit->tried_at))
            return 0;
        edit->objection = split(edit, map, partition);
        edit->tried_at = map->split.child.start;
    }
    edit->tried = true;
    return edit->objection ? -SKEIN_EREFUSED : 1;
}

static int __attribute__((format(printf, 2, 3))) refuse(struct edit *edit, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(edit->text, sizeof edit->text, format, args);
    va_end(args);
    edit->objection = edit->text;
    return -SKEIN_EREFUSED;
}

static int
refuse_source(struct edit *edit, const char *problem, const struct replica_report *best)
{
    if (!best)
        return refuse(edit,
                      "%s; start a node that has its data, or recover it as an empty partition",
                      problem);
    return refuse(edit,
                  "%s; node %u has the best replica (%s, up to entry %" PRIu64
                  "), so recover from that node",
                  problem, best->node, replica_report_state_name(best->state), best->last_index);
}

/* Chooses, from the replicas' reports, the node on which the recovered partition continues. */
static int
choose_source(struct edit *edit, const struct replica_reports *replica_reports, uint32_t asking)
{
    uint32_t node = edit->order->peer.node;
    const struct replica_report *best = replica_reports_best(replica_reports, 0), *named = NULL;
    bool has_listed_data = false;
    for (size_t i = 0; i < replica_reports->count; i++) {
        const struct replica_report *one = &replica_reports->list[i];
        named = one->node == node && replica_report_is_listed(one) ? one : named;
        has_listed_data |= replica_report_is_listed(one) && one->last_index > 0;
    }
    edit->source = node ? node : asking;
    if (replica_reports->failed_node &&
        (node == 0 || node == PARTITION_BEST || node == replica_reports->failed_node))
        return refuse(
            edit,
            "node %u could not read what it holds, probably for lack of memory or files; try "
            "again, or name another node to recover from",
            replica_reports->failed_node);
    /*
     * A directory that the map no longer lists does not prevent recovering the partition as empty,
     * because that directory is out of date and is kept in any case.
     */
    if (node == 0)
        return has_listed_data ? refuse_source(edit, "the partition is not lost", best) : 0;
    const struct replica_report *chosen =
        node == PARTITION_BEST ? best : replica_reports_best(replica_reports, node);
    if (!chosen)
        return refuse_source(edit,
                             node == PARTITION_BEST ? "no node that answers has any of its data"
                             : !named               ? "that node has no replica of this partition"
                             : named->state == REPLICA_REPORT_UNKNOWN
                                 ? "that node does not answer"
                                 : "that node's replica is empty",
                             best);
    if (chosen->has_other_map)
        return refuse(
            edit,
            "node %u has not adopted the root's map, whose epoch may be lower than its own; repeat "
            "skein cluster rebalance --no-wait until it has, or name another node",
            chosen->node);
    edit->source = chosen->node;
    return 0;
}

/* Refuses to recover from a halted replica if another replica has applied the fatal entry. Such a
 * recovery drops that entry, so it is the last resort. */
static int
check_fatal_entry(struct partition_shard *shard, struct edit *edit,
                  const struct replica_reports *replica_reports)
{
    struct halted_replicas halted;
    uint64_t index = UINT64_MAX;
    halted_of_cluster(shard, PEER_HALTED, edit->order->partition, edit->source, &halted);
    if (halted.count > 0)
        index = halted.list[0].halt.index;
    halted_replicas_deinit(&halted);
    for (size_t i = 0; i < replica_reports->count; i++) {
        const struct replica_report *one = replica_reports_at(replica_reports, i);
        if (replica_report_is_listed(one) && one->applied_index >= index)
            return refuse(
                edit,
                "node %u has applied entry %" PRIu64
                ", at which node %u has halted; wait until the halted node has copied that state",
                one->node, index, edit->source);
    }
    return 0;
}

static int
prepare_recovery(struct partition_shard *shard, struct edit *edit)
{
    struct partition_map *map = partition_map_ref(shard->map);
    const struct partition *partition = partition_map_find(map, edit->order->partition);
    struct replica_reports replica_reports = {0};
    int rc = 0;
    /* Skip a partition that cannot be recovered. The function `apply` reports the reason later. */
    if (partition && !partition_is_home(map, partition) && !partition_is_child(map, partition)) {
        replica_reports_collect(shard, map, partition->id, &replica_reports);
        rc = choose_source(edit, &replica_reports, shard->node);
        if (rc == 0 && edit->order->peer.node != 0)
            rc = check_fatal_entry(shard, edit, &replica_reports);
    }
    replica_reports_deinit(&replica_reports);
    partition_map_unref(map);
    return rc;
}

/*
 * Checks that the partition really needs a recovery. **Returns** 0 if the root answers but the
 * partition does not.
 */
static int
probe(struct partition_shard *shard, struct edit *edit, uint64_t deadline_ns)
{
    struct partition_call call = {
        PARTITION_GENERATION, edit->order->partition, 0, {.kind = REPLICA_READ}};
    struct partition_map *map;
    int rc = partition_read_map(shard, deadline_ns, &map);
    if (rc < 0)
        return rc;
    bool exists = partition_map_find(map, call.partition) != NULL;
    partition_map_unref(map);
    /* A partition that answers within this time needs no recovery. */
    uint64_t until_ns = timeouts_deadline(partition_timeouts(shard), TIMEOUT_COMMIT);
    if (!exists)
        return 0;
    if ((rc = call_one(shard, &call, until_ns < deadline_ns ? until_ns : deadline_ns)) < 0)
        return rc == -SKEIN_ENOLEADER && until_ns < deadline_ns ? 0 : rc;
    bytes_unref(&call.call.reply);
    edit->objection = "this partition has a leader and needs no recovery";
    return -SKEIN_EREFUSED;
}

/* Refuses to attach a running node with a different key. Attaching replaces the key, so an outdated
 * command would lock the node out. */
static int
check_key(struct partition_shard *shard, struct edit *edit)
{
    const struct replica_peer *peer = &edit->order->peer;
    const struct partition_node *node =
        shard->map ? partition_map_node(shard->map, peer->node) : NULL;
    uint8_t other_kinds = PARTITION_NODE_ROOT | PARTITION_NODE_GONE | PARTITION_NODE_NO_DATA;
    struct presence presence;
    if (!node || (node->flags & other_kinds) || !edit->has_keys ||
        !replica_key_is_set(&peer->key) || skein_public_key_equal(&node->peer.key, &peer->key) ||
        peer_table_has_key(shard->mesh.table, PEER_CLUSTER, peer->node, &peer->key))
        return 0;
    if (local_presence_ask(shard, peer->node, false, &presence) == -SKEIN_ENOLEADER)
        return 0;
    return refuse(edit,
                  "node %u runs with a different key from the one given, and would be locked out; "
                  "to replace its key, stop the node first",
                  peer->node);
}

struct check {
    struct partition_host *host;
    struct edit *edit;
    uint64_t deadline_ns;
    int status;
};

static int64_t
check_change(void *arg)
{
    struct check *check = arg;
    struct partition_shard *shard = check->host->shards[0];
    const struct partition_order *order = check->edit->order;
    if (order->kind == PARTITION_ORDER_RECOVER) {
        check->status = probe(shard, check->edit, check->deadline_ns);
        if (check->status == 0)
            check->status = prepare_recovery(shard, check->edit);
    } else if (order->kind == PARTITION_ORDER_ATTACH) {
        check->status = check_key(shard, check->edit);
    } else if (!partition_node_is_up(shard, order->to)) {
        check->edit->objection = "the destination node is down";
        check->status = -SKEIN_EREFUSED;
    }
    return 0;
}

int
partition_change(struct partition_shard *shard, const struct partition_order *order,
                 uint64_t deadline_ns, char out_why[512])
{
    const char *objection = partition_shard_options(shard)->hooks->objection;
    if (objection) {
        snprintf(out_why, 512, "%s", objection);
        return -SKEIN_EREFUSED;
    }
    struct edit edit = {.host = shard->host,
                        .order = order,
                        .has_keys = shard->host->options.key != NULL,
                        .promotes_learners = shard->host->options.promotes_learners};
    struct check check = {shard->host, &edit, deadline_ns};
    /* Only shard 0 knows which nodes are up. */
    if (order->kind == PARTITION_ORDER_RECOVER || order->kind == PARTITION_ORDER_MOVE ||
        order->kind == PARTITION_ORDER_ATTACH)
        partition_on_shard(0, check_change, &check);
    int rc = check.status;
    if (rc == 0)
        rc = partition_update(shard, apply, &edit, deadline_ns);
    objection = edit.objection;
    /*
     * Supply the reason here, because the root's leader refuses without giving one
     * (drain_store_map).
     */
    if (rc == -SKEIN_EREFUSED && !objection)
        objection = "too few nodes would remain for the replicas after the current change of "
                    "members; add or undrain a node first";
    if (rc == -SKEIN_EFORMAT)
        objection = "a node is down or runs an older version; upgrade and start all nodes first";
    if (rc < 0 && objection)
        snprintf(out_why, 512, "%s", objection);
    else if (rc < 0)
        snprintf(out_why, 512, "the partition map may not have been updated: %s",
                 skein_error_text(rc));
    return rc;
}
