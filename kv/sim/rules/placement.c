/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/reconfig/reservations.h"
#include "kv/sim/rules/record.h"
#include "replica/replica.h"

/* Checks where replicas are placed, by comparing each new partition map and each new Raft
 * configuration with the one before. */

/* ---- the map ---- */

static bool
has_node(const struct raft_config *config, uint32_t node)
{
    for (uint32_t i = 0; i < config->count; i++)
        if (replica_raft_node(config->ids[i]) == node)
            return true;
    return false;
}

static void
check_dropped_holders(const struct rules_act *act, struct partition *was, struct partition *now)
{
    const struct rules_log *log = rules_log_of(act->rules, now->id);
    for (uint32_t i = 0; log && !rules_was_recovered(act, now->id) && i < was->holder_count; i++) {
        uint32_t node = was->holders[i].node;
        if (partition_holder(now, node))
            continue;
        if (has_node(&log->config, node))
            rules_broken(act, "the map drops node %u, a member of partition %u", node, now->id);
        if (log->index == rules_get(act, KEY(FACT_MEMBER_UNTIL, log->key, node)))
            rules_broken(act, "a move of partition %u ends before a majority knows it", now->id);
    }
}

static void
check_new_holders(const struct rules_act *act, const struct partition_map *map,
                  struct partition *was, const struct partition *now)
{
    const uint8_t unfit = PARTITION_NODE_DRAINING | PARTITION_NODE_GONE | PARTITION_NODE_NO_DATA;
    for (uint32_t i = 0; i < now->holder_count; i++) {
        const struct partition_holder *holder = &now->holders[i];
        if (partition_holder(was, holder->node))
            continue;
        if (partition_map_node(map, holder->node)->flags & unfit)
            rules_broken(act, "partition %u goes to node %u, which takes no replicas", now->id,
                         holder->node);
        if (holder->since != map->epoch)
            rules_broken(act, "node %u could reuse an old directory of partition %u", holder->node,
                         now->id);
    }
}

static void
check_partition(const struct rules_act *act, struct partition_map *map, struct partition *was)
{
    struct partition *now = partition_map_find(map, was->id);
    if (!now || now->generation < was->generation ||
        partition_bound_compare(&now->start, &was->start) != 0) {
        rules_broken(act, "the map takes back the range or generation of partition %u", was->id);
        return;
    }
    if (now->recovering && !was->recovering && now->generation < was->generation + 2)
        rules_broken(act, "the recovery of partition %u reuses a generation", now->id);
    if (was->recovering || now->recovering)
        return;
    check_dropped_holders(act, was, now);
    check_new_holders(act, map, was, now);
}

static void
check_map(const struct rules_act *act, struct partition_map *map)
{
    struct partition_map *old = act->rules->map;
    const struct partition *child = &old->split.child;
    for (uint32_t i = 0; i < old->count; i++)
        check_partition(act, map, partition_at(old, i));
    if (map->next_id < old->next_id)
        rules_broken(act, "the map could give a partition's number out again");
    if (!old->split.pending || partition_map_child(map, child->id))
        return;
    const struct partition *parent = partition_map_find(map, old->split.parent);
    if (partition_map_find(map, child->id))
        splits_on_commit(act);
    else if (parent && parent->generation <= child->generation + 1)
        rules_broken(act, "an aborted split leaves partition %u open to its fence", parent->id);
}

static void
follow_map(const struct rules_act *act)
{
    struct rules *rules = act->rules;
    struct bytes stored = {0};
    uint32_t epoch = fence_offline_epoch(act->replica);
    act->log->has_map |= epoch != 0;
    if (epoch == 0 || (rules->map && epoch == rules->map->epoch))
        return;
    (void)fence_map(act->replica, &stored);
    struct mem_arena *arena = mem_arena_set_current(NULL);
    struct partition_map *map = partition_map_decode(stored);
    skein_assert(map);
    /* The first map of a log is not compared, because a log that a recovery has just begun may be
     * several maps ahead. */
    if (rules->map && act->log->index > 0)
        check_map(act, map);
    partition_map_unref(rules->map);
    rules->map = map;
    mem_arena_set_current(arena);
    bytes_unref(&stored);
}

/* ---- the members ---- */

/* How many nodes have @role in @config, and lack @other_role in @other. */
static uint32_t
count_only_in(const struct raft_config *config, enum raft_member role,
              const struct raft_config *other, enum raft_member other_role)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < config->count; i++)
        count += (config->roles[i] & role) && !raft_config_is(other, config->ids[i], other_role);
    return count;
}

static void
check_config(const struct rules_act *act)
{
    const struct raft_config *was = &act->log->config, *now = &act->replica->config;
    enum raft_member half = raft_config_joint(now) ? RAFT_OUTGOING : RAFT_VOTER;
    if (count_only_in(was, RAFT_VOTER, now, half) + count_only_in(now, half, was, RAFT_VOTER) > 1)
        rules_broken(act, "two configurations in a row may have disjoint majorities");
    for (uint32_t i = 0; i < was->count; i++)
        rules_set(act, KEY(FACT_MEMBER_UNTIL, act->log->key, replica_raft_node(was->ids[i])),
                  act->replica->applied_index);
}

/* Whether a recovery has begun a later log that has a map too. A log without one, such as an old
 * backup that was restored on a member, gives way while the cluster goes on changing its map. */
static bool
is_superseded(const struct rules_act *act)
{
    const struct rules_log *end = act->rules->logs + act->rules->log_count;
    for (const struct rules_log *log = act->log + 1; log < end; log++)
        if (log->has_map)
            return true;
    return false;
}

void
placement_on_applied(const struct rules_act *act)
{
    if (act->log->index > 0 && !raft_config_equal(&act->log->config, &act->replica->config))
        check_config(act);
    if (act->log->partition == 0 && (act->log->index == 0 || !is_superseded(act)))
        follow_map(act);
}

/* Whether @node is reserved for a planned stop and remains a voter after the change of members. The
 * change must not rely on such a node for a quorum. It may rely on a reserved node whose vote it is
 * about to take away. */
static bool
is_reserved(const struct replica *replica, uint32_t node)
{
    const struct member_change *change = &replica->change;
    const struct replica_peer *wanted = roster_find(&change->target, node);
    if (replica->group != 0 || replica->host->options.is_partition || !wanted ||
        change->target_roles[wanted - change->target.peers] != RAFT_VOTER)
        return false;
    const struct reservations reservations = reservations_read(replica);
    for (uint32_t i = 0; i < reservations.count; i++)
        if (reservations.list[i].node == node)
            return true;
    return false;
}

static bool
is_silent(const struct replica *replica, uint32_t node)
{
    struct host *host = replica->host;
    const struct peer *peer = host_peer(host, node);
    if (node == host->options.node || host->schedule.is_dormant)
        return false;
    return !peer || skein_now_ns() - peer->path.heard_ns >
                        host->options.election_ticks * host->options.tick_ns;
}

void
placement_on_reconfigure(const struct rules_act *act)
{
    static const enum raft_member halves[] = {RAFT_VOTER, RAFT_OUTGOING};
    const struct raft_config *next = act->subject;
    for (size_t h = 0; h < BASE_COUNT_OF(halves) && !act->replica->change.force; h++) {
        uint32_t voter_count = 0, absent_count = 0;
        for (uint32_t i = 0; i < next->count; i++) {
            uint32_t node = replica_raft_node(next->ids[i]);
            if (!(next->roles[i] & halves[h]))
                continue;
            voter_count++;
            absent_count += is_silent(act->replica, node) ||
                            (halves[h] == RAFT_VOTER && is_reserved(act->replica, node));
        }
        if (absent_count > 0 && 2 * absent_count >= voter_count)
            rules_broken(act,
                         "it proposes %u voters, of which %u are silent or reserved for a stop",
                         voter_count, absent_count);
    }
}
