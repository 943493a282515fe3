/* SPDX-License-Identifier: Apache-2.0 */
/* Describes the map as plain data, with each partition's leader and each node's share. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/host_port.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/map/leaders.h"
#include "cluster/partition/timeouts.h"
#include "replica/inspect.h"

#define PAUSE_NS (10 * MS_NS)

static void
split_place(const char *place, char out_host[REPLICA_HOST_BYTES], uint16_t *out_port)
{
    struct host_port parts = host_port_split(place);
    host_port_copy_host(parts.port_text.data ? place : "", out_host, REPLICA_HOST_BYTES);
    *out_port = parts.port > 0 ? (uint16_t)parts.port : 0;
}

/*
 * Fills in the address at which clients reach @node. If the node listens on a wildcard address, the
 * host of its peer address is used instead.
 */
static void
describe_client(const struct partition_node *node, struct partition_node_summary *out)
{
    uint16_t peer_port;
    split_place(node->client, out->client_host, &out->client_port);
    if (strcmp(out->client_host, "0.0.0.0") == 0 || strcmp(out->client_host, "::") == 0)
        split_place(out->address, out->client_host, &peer_port);
    if (out->client_port)
        host_port_join(out->client, sizeof out->client, out->client_host, out->client_port);
}

static const char *
node_state(const struct partition_map *map, const struct partition_node *node, uint32_t held_count)
{
    if (node->flags & PARTITION_NODE_GONE)
        return "removed";
    if (node->flags & PARTITION_NODE_NO_DATA)
        return node->flags & PARTITION_NODE_ROOT ? "witness" : "attached";
    if (!(node->flags & PARTITION_NODE_DRAINING))
        return "active";
    return held_count || partition_map_holds(map, node->peer.node) ? "draining" : "drained";
}

static void
describe_partition(struct partition_shard *shard, const struct partition_map *map,
                   const struct partition *partition, struct partition_summary *out)
{
    struct partition_slots slots = partition_range_slots(partition_range(map, partition));
    bool is_home = partition_is_home(map, partition);
    *out = (struct partition_summary){
        .id = partition->id,
        .first_slot = slots.first,
        .last_slot = slots.end - 1u,
        .leader = partition_leader(shard, partition),
        .state = map->split.pending && map->split.parent == partition->id ? "splitting"
                 : partition->recovering                                  ? "recovering"
                 : partition->moving                                      ? "moving"
                 : partition->pruning                                     ? "dropping"
                 : is_home                                                ? "root"
                                                                          : "stable",
        .holder_count = partition->holder_count};
    memcpy(out->holders, partition->holders, sizeof out->holders);
    for (uint32_t i = 0; is_home && i < map->node_count; i++) {
        uint8_t flags = partition_node_at(map, i)->flags;
        if ((flags & PARTITION_NODE_ROOT) && !(flags & PARTITION_NODE_NO_DATA) &&
            out->holder_count < PARTITION_HOLDERS_MAX)
            out->holders[out->holder_count++] = (struct partition_holder){
                (uint16_t)map->nodes[i].peer.node,
                flags & PARTITION_NODE_LEARNER ? PARTITION_LEARNER : PARTITION_VOTER};
    }
}

bool
partition_lacks_majority(struct partition_shard *shard, const struct partition_summary *summary)
{
    uint32_t voter_count = 0, down_count = 0;
    for (uint32_t i = 0; i < summary->holder_count; i++) {
        if (!partition_holder_may_vote(&summary->holders[i]))
            continue;
        voter_count++;
        down_count += !partition_node_is_up(shard, summary->holders[i].node);
    }
    return 2 * down_count >= voter_count;
}

/* Whether the local replica's idea of the leader can be trusted. A replica that is idle or has no
 * vote keeps naming a leader that has lost its majority. */
static bool
knows_leader(struct partition_shard *shard, const struct partition_summary *summary)
{
    /* If the local replica is still empty, the summary's leader is only a guess from the map. */
    struct replica *replica = partition_local(shard, summary->id);
    return replica && replica_phase(replica) != REPLICA_FORMING && summary->leader &&
           partition_node_is_up(shard, summary->leader) &&
           !partition_lacks_majority(shard, summary);
}

/*
 * Waits until the partition's leader is known. A partition that has just answered without naming a
 * leader is only changing leaders, and must not be shown as unavailable.
 */
static uint32_t
await_leader(struct partition_shard *shard, const struct partition *partition, uint64_t until_ns)
{
    while (!partition_leader(shard, partition) && skein_now_ns() < until_ns &&
           skein_sleep(skein_deadline_in(PAUSE_NS)) == 0)
        continue;
    return partition_leader(shard, partition);
}

/*
 * Finds each partition's leader. A replica on this shard usually knows the leader. Otherwise the
 * partition is called, since every reply names the leader.
 */
static void
ask_leaders(struct partition_shard *shard, struct partition_map *map, partition_spare_fn *spare,
            void *arg, struct partition_map_status *map_status)
{
    struct partition_call *calls = mem_alloc(map_status->count * sizeof *calls);
    uint32_t count = 0;
    for (uint32_t i = 0; i < map_status->count; i++)
        if (!knows_leader(shard, &map_status->partitions[i]) &&
            !(spare && spare(arg, &map_status->partitions[i])))
            calls[count++] = (struct partition_call){.op = PARTITION_GENERATION,
                                                     .partition = map_status->partitions[i].id,
                                                     .call.kind = REPLICA_READ};
    /* This timeout allows a second attempt when the first replica is silent. */
    uint64_t until_ns = timeouts_deadline(partition_timeouts(shard), TIMEOUT_ROUND);
    partition_call_all(shard, calls, count, until_ns);
    for (uint32_t i = 0, at = 0; at < count; i++) {
        struct partition_summary *summary = &map_status->partitions[i];
        if (summary->id != calls[at].partition)
            continue;
        summary->leader = calls[at].call.status == 0
                              ? await_leader(shard, partition_map_find(map, summary->id), until_ns)
                              : 0;
        bytes_unref(&calls[at++].call.reply);
    }
    mem_free(calls);
}

static void
describe_nodes(struct partition_shard *shard, const struct partition_map *map,
               struct partition_map_status *map_status)
{
    map_status->node_count = map->node_count;
    map_status->nodes = mem_zalloc(map->node_count * sizeof *map_status->nodes);
    for (uint32_t i = 0; i < map_status->count; i++) {
        const struct partition_summary *summary = &map_status->partitions[i];
        for (uint32_t k = 0; k < summary->holder_count; k++) {
            const struct partition_node *node = partition_map_node(map, summary->holders[k].node);
            struct partition_node_summary *out = &map_status->nodes[node - map->nodes];
            out->slot_count += summary->last_slot - summary->first_slot + 1;
            out->replica_count++;
            out->leader_count += summary->leader == node->peer.node;
        }
    }
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct partition_node *node = &map->nodes[i];
        struct partition_node_summary *out = &map_status->nodes[i];
        out->node = node->peer.node;
        out->is_member = node->flags & PARTITION_NODE_ROOT;
        /*
         * A node counts as up only after its first poll has supplied its client address. A witness
         * is exempt, because it never polls.
         */
        out->is_up = partition_node_is_up(shard, out->node) &&
                     (node->client[0] || (node->flags & PARTITION_NODE_NO_DATA));
        out->state = node_state(map, node, out->replica_count);
        replica_place_format(&node->peer, out->address);
        memcpy(out->zone, node->zone, sizeof out->zone);
        describe_client(node, out);
    }
}

/* A node that is down does not count as catching up, because it is reported separately and may stay
 * down. A node that has just restarted still counts as up. */
static bool
is_catching_up(struct partition_map *map, const struct partition_map_status *map_status,
               const struct replica_report *replica_report)
{
    const struct partition_node *node = partition_map_node(map, replica_report->node);
    if (!replica_report_is_listed(replica_report))
        return false;
    /*
     * A new member that the map does not list yet counts as catching up, because it will get its
     * share of the partitions.
     */
    if (!node)
        return true;
    if (replica_report->state == REPLICA_REPORT_UNKNOWN)
        return !(node->flags & PARTITION_NODE_GONE) && map_status->nodes[node - map->nodes].is_up;
    if (replica_report->state != REPLICA_REPORT_CURRENT)
        return true;
    /* The node votes in the root, but the map does not show its promotion yet. */
    if (replica_report->is_root && replica_report->partition == 0 &&
        replica_report_votes(replica_report) && (node->flags & PARTITION_NODE_LEARNER))
        return true;
    /*
     * The node was demoted, but the map does not show that yet. It holds no replicas now, and will
     * get a learner's replicas.
     */
    if (replica_report->is_root && replica_report->partition == 0 &&
        !replica_report_votes(replica_report) && partition_node_may_vote(node) &&
        !partition_map_votes(map, node->peer.node))
        return true;
    if (replica_report->is_root)
        return replica_report_awaits_vote(replica_report, false) ||
               !(node->client[0] || (node->flags & PARTITION_NODE_NO_DATA));
    const struct partition_holder *holder =
        partition_holder(partition_map_find(map, replica_report->partition), replica_report->node);
    return replica_report_awaits_vote(replica_report, holder->role == PARTITION_VOTER);
}

/*
 * Whether the controller is about to give the partition a new replica, as after a member was
 * replaced.
 */
static bool
awaits_replica(struct partition_map *map, const struct partition_map_status *map_status,
               const struct partition_summary *summary)
{
    uint32_t wanted =
        map->policy.replica_count ? map->policy.replica_count : SKEIN_PARTITION_REPLICAS_MAX;
    uint32_t held_count = 0, active_count = 0;
    for (uint32_t i = 0; i < summary->holder_count; i++)
        held_count +=
            summary->holders[i].role != PARTITION_LEARNER &&
            !(partition_map_node(map, summary->holders[i].node)->flags & PARTITION_NODE_GONE);
    for (uint32_t i = 0; i < map_status->node_count; i++)
        active_count +=
            map_status->nodes[i].is_up && partition_node_may_vote(partition_node_at(map, i));
    return !map->policy.manual && held_count < wanted && held_count < active_count;
}

/*
 * Clears `settled` if a partition is about to get a replica, or has a replica that is still
 * catching up. Partitions without a leader are skipped, because they are reported separately and
 * may stay leaderless.
 */
static void
note_catching_up(struct partition_map *map, struct partition_map_status *map_status)
{
    for (uint32_t i = 0; map_status->replica_reports.count && i < map_status->count; i++)
        if (map_status->partitions[i].leader &&
            awaits_replica(map, map_status, &map_status->partitions[i]))
            map_status->settled = false;
    for (size_t at = 0; at < map_status->replica_reports.count; at++) {
        const struct replica_report *replica_report = &map_status->replica_reports.list[at];
        if (!is_catching_up(map, map_status, replica_report))
            continue;
        map_status->settled &= !(replica_report->is_root && map_status->current);
        for (uint32_t i = 0; i < map_status->count; i++) {
            struct partition_summary *summary = &map_status->partitions[i];
            if (summary->id != replica_report->partition || !summary->leader)
                continue;
            map_status->settled = false;
            if (strcmp(summary->state, "stable") == 0)
                summary->state = "catching-up";
        }
    }
}

static void
read_map_status(struct partition_shard *shard, unsigned flags, uint32_t partition,
                partition_spare_fn *spare, void *arg, struct partition_map_status *out)
{
    struct partition_map *map = NULL;
    *out = (struct partition_map_status){.node = shard ? shard->node : 0, .current = !shard};
    if (shard && (flags & PARTITION_ASK_ROOT)) {
        int rc = partition_read_map(
            shard, timeouts_deadline(partition_timeouts(shard), TIMEOUT_ANSWER), &map);
        out->current = rc == 0 || rc == -SKEIN_ENOTFOUND;
        map = rc == 0 ? map : NULL;
    }
    if (!map && shard && shard->map)
        map = partition_map_ref(shard->map);
    out->settled = !map || partition_map_is_settled(map);
    if (shard && (flags & PARTITION_ASK_REPLICAS))
        replica_reports_collect(shard, map, partition, &out->replica_reports);
    if (!map)
        return;
    skein_assert(map->scheme == SKEIN_PARTITION_SLOTS);
    out->epoch = map->epoch;
    out->policy = map->policy;
    out->split = map->split;
    out->partitions = mem_alloc(map->count * sizeof *out->partitions);
    for (const struct partition *one = map->partitions; one < map->partitions + map->count; one++)
        if (!partition_is_empty(map, one))
            describe_partition(shard, map, one, &out->partitions[out->count++]);
    if (flags & PARTITION_ASK_LEADERS)
        ask_leaders(shard, map, spare, arg, out);
    describe_nodes(shard, map, out);
    note_catching_up(map, out);
    partition_map_unref(map);
}

void
partition_map_status(struct partition_shard *shard, unsigned flags,
                     struct partition_map_status *out)
{
    read_map_status(shard, flags, REPLICA_REPORTS_ALL, NULL, NULL, out);
}

void
partition_map_status_sparing(struct partition_shard *shard, partition_spare_fn *spare, void *arg,
                             struct partition_map_status *out)
{
    read_map_status(shard, PARTITION_ASK_LEADERS, REPLICA_REPORTS_ALL, spare, arg, out);
}

void
partition_map_status_fully(struct partition_shard *shard, uint32_t partition,
                           struct partition_map_status *out)
{
    read_map_status(shard, PARTITION_ASK_ROOT | PARTITION_ASK_LEADERS | PARTITION_ASK_REPLICAS,
                    partition, NULL, NULL, out);
    const struct replica_report *best =
        partition == REPLICA_REPORTS_ALL ? NULL : replica_reports_best(&out->replica_reports, 0);
    /* Name the best node only if the map is current. Only the map's nodes were asked, and an old
     * map may lack the node with the best replica. */
    bool has_asked_all = out->current && !out->replica_reports.failed_node;
    out->best_node = best && !best->is_root && has_asked_all ? best->node : 0;
}

void
partition_map_status_deinit(struct partition_map_status *map_status)
{
    mem_free(map_status->partitions);
    mem_free(map_status->nodes);
    replica_reports_deinit(&map_status->replica_reports);
}
