/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects the nodes' reports on their replicas, and combines them with the replicas that the map
 * and the root expect.
 */
#include <errno.h>
#include <stdlib.h>

#include "cluster/failure/detector.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "cluster/partition/node_list.h"
#include "peer/call.h"
#include "replica/control.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"

#define HANDSHAKE_ROUND_TRIPS 4u

void
replica_reports_deinit(struct replica_reports *replica_reports)
{
    if (replica_reports->context)
        mem_free(replica_reports->context->cuts);
    mem_free(replica_reports->context);
    mem_free(replica_reports->list);
    *replica_reports = (struct replica_reports){0};
}

struct replica_report *
replica_reports_add(struct replica_reports *replica_reports, uint32_t partition, uint32_t node)
{
    mem_grow(&replica_reports->list, &replica_reports->capacity, replica_reports->count,
             sizeof *replica_reports->list);
    replica_reports->list[replica_reports->count] = (struct replica_report){
        .partition = partition, .node = node, .key_count = -1, .lag_entries = -1};
    return &replica_reports->list[replica_reports->count++];
}

/* ---- collecting ---- */

struct inquiry {
    struct partition_shard *shard;
    struct partition_map *map;
    uint32_t partition;
    struct peer_replies replies;
    struct replica_reports reported;
};

/* Skips nodes that are known to be down, because a status request would otherwise wait for each. */
static bool
is_worth_asking(const struct inquiry *inquiry, uint32_t node)
{
    const struct partition_options *options = &inquiry->shard->host->options;
    if (node == inquiry->shard->node)
        return true;
    if (inquiry->map && mesh_connected(inquiry->shard, node))
        return true;
    if (options->root && roster_find(replica_roster(options->root), node))
        return options->link->ops->connected(options->link, node) &&
               detector_hears(options->root, node);
    return partition_node_is_up(inquiry->shard, node);
}

/* Waits briefly for a connection to every node, because a node that has just returned counts as
 * down for a moment, and a recovery must not miss it. */
static void
await_connections(const struct inquiry *inquiry)
{
    const struct partition_map *map = inquiry->map;
    uint64_t until_ns = timeouts_deadline(partition_timeouts(inquiry->shard), TIMEOUT_ROUND);
    bool is_missing;
    do {
        is_missing = false;
        for (uint32_t i = 0; map && i < map->node_count; i++)
            is_missing |= !(partition_node_at(map, i)->flags &
                            (PARTITION_NODE_GONE | PARTITION_NODE_NO_DATA)) &&
                          !mesh_connected(inquiry->shard, map->nodes[i].peer.node);
    } while (is_missing && skein_now_ns() < until_ns &&
             skein_sleep(skein_deadline_in(10 * MS_NS)) == 0);
}

static struct node_list
choose_nodes(const struct inquiry *inquiry, bool asks_all)
{
    struct partition_map *map = inquiry->map;
    struct partition *one = map ? partition_map_find(map, inquiry->partition) : NULL;
    struct node_list all = {0}, chosen = {0};
    if (asks_all)
        node_list_add_members(&all, inquiry->shard->host->options.root, map);
    node_list_add_cluster(&all, NULL, map, PARTITION_NODE_NO_DATA);
    for (uint32_t i = 0; i < all.count; i++) {
        uint32_t node = node_list_at(&all, i);
        if ((asks_all || (one && partition_holder(one, node))) && is_worth_asking(inquiry, node))
            node_list_add(&chosen, node);
    }
    return chosen;
}

static int
compare_replica_reports(const void *left, const void *right)
{
    const struct replica_report *a = left, *b = right;
    if (a->partition != b->partition)
        return a->partition < b->partition ? -1 : 1;
    if (a->node != b->node)
        return a->node < b->node ? -1 : 1;
    if (a->since != b->since)
        return a->since > b->since ? -1 : 1;
    return (int)a->state - (int)b->state;
}

static void
sort(struct replica_reports *replica_reports)
{
    if (replica_reports->count)
        qsort(replica_reports->list, replica_reports->count, sizeof *replica_reports->list,
              compare_replica_reports);
}

static void
ask(struct inquiry *inquiry, bool asks_all)
{
    struct wire_writer out = {0};
    bool is_patient = asks_all && inquiry->partition != REPLICA_REPORTS_ALL;
    if (is_patient)
        await_connections(inquiry);
    local_report_request(&out, inquiry->partition);
    const struct node_list nodes = choose_nodes(inquiry, asks_all);
    /*
     * Wait longer for a recovery, which must not overlook a node that is merely slow. A node may
     * have to read its logs to answer.
     */
    const struct timeouts timeouts = partition_timeouts(inquiry->shard);
    uint64_t wait_ns = timeouts_ns(timeouts, is_patient ? TIMEOUT_FAILOVER : TIMEOUT_ANSWER);
    /*
     * Allow extra time for handshakes. The first survey opens encrypted connections, and the answer
     * then needs a read barrier. Over a long distance, the two together take longer than the usual
     * timeout.
     */
    if (!is_patient)
        wait_ns += HANDSHAKE_ROUND_TRIPS * timeouts.round_trip_ns;
    const struct peer_call call = {PEER_REPLICAS, bytes_borrow(out.data, out.count),
                                   skein_deadline_in(wait_ns)};
    inquiry->replies =
        peer_call_all(partition_peer_node(inquiry->shard), nodes.numbers, nodes.count, &call);
    for (uint32_t i = 0; i < inquiry->replies.count; i++) {
        struct peer_reply *reply = &inquiry->replies.list[i];
        if (reply->status == 0 &&
            !local_report_decode(reply->body, reply->node, &inquiry->reported))
            reply->status = -SKEIN_EPROTO;
        if (reply->status < 0 && reply->status != -SKEIN_ETIMEDOUT && reply->status != -ESHUTDOWN)
            inquiry->reported.failed_node = reply->node;
    }
    wire_writer_deinit(&out);
    sort(&inquiry->reported);
}

/* Adds an expected replica to @out, with whatever its node has reported on it. That node's map may
 * have another epoch. */
static void
expect(struct inquiry *inquiry, uint32_t partition, uint32_t node, uint32_t since,
       struct replica_reports *out)
{
    const struct peer_reply *reply = peer_replies_find(&inquiry->replies, node);
    struct replica_reports *reported = &inquiry->reported;
    struct replica_report *replica_report = replica_reports_add(out, partition, node);
    size_t low = 0;
    replica_report->since = since;
    for (size_t high = reported->count; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (compare_replica_reports(&reported->list[middle], replica_report) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    struct replica_report *found = low < reported->count ? replica_reports_at(reported, low) : NULL;
    if (found && found->partition == partition && found->node == node && found->since == since &&
        found->state != REPLICA_REPORT_QUARANTINED) {
        *replica_report = *found;
        replica_report->state =
            found->state == REPLICA_REPORT_UNLISTED ? REPLICA_REPORT_CLOSED : found->state;
        found->state = REPLICA_REPORT_UNKNOWN;
    } else if (reply && reply->status == 0) {
        replica_report->state = REPLICA_REPORT_EMPTY;
    }
    replica_report->is_root = since == 0;
}

struct replica_reports
replica_reports_group(const struct replica_reports *all, size_t first)
{
    size_t end = first;
    while (end < all->count &&
           replica_reports_at(all, end)->partition == all->list[first].partition)
        end++;
    return (struct replica_reports){all->list + first, end - first, .context = all->context};
}

/*
 * Sets each replica's lag behind the highest reported commit index. A replica that has passed its
 * read barrier gets a lag of 0, because the reports are taken at different times, which would show
 * a false lag.
 */
static void
measure_lag(const struct replica_reports *replicas)
{
    uint64_t commit_index = 0;
    for (size_t i = 0; i < replicas->count; i++) {
        const struct replica_report *one = replica_reports_at(replicas, i);
        if (replica_report_is_listed(one) && one->commit_index > commit_index)
            commit_index = one->commit_index;
    }
    for (size_t i = 0; i < replicas->count; i++) {
        struct replica_report *one = replica_reports_at(replicas, i);
        if (one->state == REPLICA_REPORT_CURRENT)
            one->lag_entries = 0;
        else if (one->state == REPLICA_REPORT_EMPTY || one->state == REPLICA_REPORT_BEHIND ||
                 one->state == REPLICA_REPORT_LEADERLESS)
            one->lag_entries = commit_index > one->applied_index
                                   ? (int64_t)((commit_index - one->applied_index) & INT64_MAX)
                                   : 0;
    }
}

/*
 * Adds the reservations, the pending split and the root's future voters to the context. If the
 * leader has reported no future voters, those of the root's first Raft group are used, because the
 * other groups copy its membership.
 */
static void
complete_context(const struct replica *root, const struct partition_map *map,
                 struct replica_reports *all)
{
    struct replica_context *context = all->context;
    if (root)
        context->reservations = reservations_read(root);
    if (map)
        context->split = map->split;
    if (context->future_count > 0 || all->count == 0 || !all->list->is_root)
        return;
    const struct replica_reports first_group = replica_reports_group(all, 0);
    const struct replica_report first = replica_reports_reference(&first_group);
    for (uint32_t i = 0; i < first.member_count && context->future_count < REPLICA_NODES_MAX; i++)
        if (first.members[i].roles & RAFT_VOTER)
            context->future_voters[context->future_count++] = first.members[i].node;
}

static void
collect(struct partition_shard *shard, struct partition_map *map, uint32_t partition, bool asks_all,
        struct replica_reports *out)
{
    const struct replica *root = shard->host->options.root;
    struct inquiry *inquiry = mem_zalloc(sizeof *inquiry);
    struct node_list members = {0};
    bool all = partition == REPLICA_REPORTS_ALL;
    skein_assert(shard->index == 0);
    inquiry->shard = shard;
    inquiry->map = map;
    inquiry->partition = partition;
    inquiry->reported.context = mem_zalloc(sizeof *inquiry->reported.context);
    ask(inquiry, asks_all);
    *out = (struct replica_reports){.context = inquiry->reported.context,
                                    .failed_node = inquiry->reported.failed_node};
    inquiry->reported.context = NULL;
    node_list_add_members(&members, root, map);
    uint32_t group_count = map ? map->home_count : root ? replica_group_count(root) : 0;
    for (uint32_t group = 0; group < group_count; group++)
        for (uint32_t i = 0; i < members.count && (all || group == partition); i++)
            expect(inquiry, group, node_list_at(&members, i), 0, out);
    for (uint32_t at = 0; map && at < map->count; at++) {
        const struct partition *one = &map->partitions[at];
        for (uint32_t i = 0; i < one->holder_count && (all || one->id == partition); i++) {
            expect(inquiry, one->id, one->holders[i].node, one->holders[i].since, out);
            replica_reports_at(out, out->count - 1)->is_moving = one->moving;
            replica_reports_at(out, out->count - 1)->will_vote =
                one->moving && one->holders[i].role == PARTITION_VOTER;
        }
    }
    for (size_t i = 0; i < inquiry->reported.count; i++) {
        struct replica_report *one = &inquiry->reported.list[i];
        /* The node's map lists a replica that the root's map does not. That is brief and harmless,
         * unless the root was recovered from an outdated member. */
        one->has_other_map = !all && one->since && one->state != REPLICA_REPORT_UNKNOWN &&
                             replica_report_is_listed(one);
        if (one->has_other_map)
            one->state = REPLICA_REPORT_UNLISTED;
        if (!replica_report_is_listed(one))
            *replica_reports_add(out, 0, 0) = *one;
    }
    sort(out);
    if (map && all)
        replica_reports_discount_removed(out, map);
    if (all)
        complete_context(root, map, out);
    for (size_t first = 0; first < out->count;) {
        const struct replica_reports replicas = replica_reports_group(out, first);
        measure_lag(&replicas);
        first += replicas.count;
    }
    replica_reports_deinit(&inquiry->reported);
    peer_replies_deinit(&inquiry->replies);
    mem_free(inquiry);
}

void
replica_reports_collect(struct partition_shard *shard, struct partition_map *map,
                        uint32_t partition, struct replica_reports *out)
{
    collect(shard, map, partition, true, out);
}

void
replica_reports_of_holders(struct partition_shard *shard, struct partition_map *map,
                           uint32_t partition, struct replica_reports *out)
{
    collect(shard, map, partition, false, out);
}

/* ---- decisions ---- */

uint32_t
replica_report_disk_count(const struct replica_report *replica_report, uint32_t node)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < replica_report->member_count; i++)
        count += replica_report->members[i].node == node;
    return count;
}

bool
replica_report_awaits_vote(const struct replica_report *replica_report, bool should_vote)
{
    bool awaits = replica_report->member_count > 0 &&
                  replica_report_disk_count(replica_report, replica_report->node) != 1;
    for (uint32_t i = 0; i < replica_report->member_count; i++) {
        const struct replica_report_member *member = &replica_report->members[i];
        awaits |=
            (member->roles & RAFT_OUTGOING) ||
            (should_vote && member->node == replica_report->node && !(member->roles & RAFT_VOTER));
    }
    return awaits;
}

bool
replica_reports_better(const struct replica_report *a, const struct replica_report *b)
{
    if (!b || a->last_index == 0)
        return a->last_index > 0;
    /*
     * Log positions from before and after a recovery (different lineages) are not comparable. So
     * prefer the replica that the map lists, which has served most recently.
     */
    if (a->lineage != b->lineage && replica_report_is_listed(a) != replica_report_is_listed(b))
        return replica_report_is_listed(a);
    if (a->last_term != b->last_term)
        return a->last_term > b->last_term;
    if (a->last_index != b->last_index)
        return a->last_index > b->last_index;
    return replica_report_is_listed(a) && !replica_report_is_listed(b);
}

/* Whether a recovery would ignore this unlisted directory. A node falls back on an unlisted
 * directory only if its listed directory is empty (part_replica_dir.c). */
static bool
is_shadowed(const struct replica_reports *replica_reports,
            const struct replica_report *replica_report)
{
    for (size_t i = 0; !replica_report_is_listed(replica_report) && i < replica_reports->count; i++)
        if (replica_reports->list[i].node == replica_report->node &&
            replica_report_is_listed(&replica_reports->list[i]) &&
            replica_reports->list[i].last_index > 0)
            return true;
    return false;
}

const struct replica_report *
replica_reports_best(const struct replica_reports *replica_reports, uint32_t node)
{
    const struct replica_report *best = NULL;
    for (size_t i = 0; i < replica_reports->count; i++) {
        const struct replica_report *one = &replica_reports->list[i];
        if ((!node || one->node == node) && !is_shadowed(replica_reports, one) &&
            replica_reports_better(one, best))
            best = one;
    }
    return best;
}

const struct replica_report *
replica_reports_listed_on(const struct replica_reports *replicas, uint32_t node)
{
    for (size_t i = 0; i < replicas->count; i++) {
        const struct replica_report *one = replica_reports_at(replicas, i);
        if (one->node == node && replica_report_is_listed(one))
            return one;
    }
    return NULL;
}

struct replica_report
replica_reports_reference(const struct replica_reports *replicas)
{
    struct replica_report reference = {0};
    for (size_t i = 0; i < replicas->count; i++) {
        const struct replica_report *one = replica_reports_at(replicas, i);
        if (one->member_count && one->applied_index > reference.applied_index)
            reference = *one;
    }
    for (size_t i = 0; !reference.applied_index && i < replicas->count; i++) {
        const struct replica_report *one = replica_reports_at(replicas, i);
        if (replica_report_is_listed(one) && reference.member_count < RAFT_MEMBERS_MAX)
            reference.members[reference.member_count++] =
                (struct replica_report_member){(uint16_t)one->node, RAFT_VOTER};
    }
    return reference;
}

static bool
stays_member(const struct replica_report *root, uint32_t node)
{
    for (uint32_t i = 0; i < root->member_count; i++)
        if (root->members[i].node == node && root->members[i].roles != RAFT_OUTGOING)
            return true;
    return false;
}

void
replica_reports_discount_removed(struct replica_reports *replica_reports,
                                 const struct partition_map *map)
{
    if (replica_reports->count == 0 || !replica_reports->list[0].is_root)
        return;
    const struct replica_reports first_group = replica_reports_group(replica_reports, 0);
    const struct replica_report root = replica_reports_reference(&first_group);
    for (size_t i = 0; i < replica_reports->count; i++) {
        struct replica_report *one = replica_reports_at(replica_reports, i);
        const struct partition_node *node = partition_map_node(map, one->node);
        if (!one->is_root && replica_report_is_listed(one) && node &&
            (node->flags & PARTITION_NODE_ROOT) && !stays_member(&root, one->node))
            one->state = REPLICA_REPORT_UNKNOWN;
    }
}

static bool
is_voter(const struct replica_report *reference, uint32_t node)
{
    for (uint32_t i = 0; i < reference->member_count; i++)
        if (reference->members[i].node == node && (reference->members[i].roles & RAFT_VOTER))
            return true;
    return false;
}

bool
replica_report_votes(const struct replica_report *report)
{
    return is_voter(report, report->node);
}
