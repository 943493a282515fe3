/* SPDX-License-Identifier: Apache-2.0 */
/* The leader of a partition makes it match the map: generation, members, data and leadership. */
#include "cluster/partition/internal.h"
#include "cluster/partition/plan.h"
#include "obs/log.h"
#include "replica/control.h"
#include "replica/inspect.h"
#include "replica/membership/member_change.h"
#include "replica/reconfig/steer.h"

#define STEP_NS (2 * PARTITION_SECOND)
#define TRANSFER_PAUSE_NS (3 * PARTITION_SECOND)
/* A follower within so many entries of the leader can take over without a noticeable pause. */
#define CAUGHT_UP_ENTRIES 64u

static bool
has_heir(const struct replica *replica, const struct partition *partition)
{
    for (uint32_t i = 0; i < partition->holder_count; i++)
        if (partition_holder_at(partition, i)->role == PARTITION_VOTER &&
            (replica_assignment(replica, partition->holders[i].node).roles & RAFT_VOTER))
            return true;
    return false;
}

/* A leader that leaves stays until a voter can take over, because an election would be slow. */
static struct replica_goal
goal_of(const struct part_replica *part_replica, struct partition *partition)
{
    uint32_t stays = has_heir(part_replica->replica, partition) ? 0 : part_replica->shard->node;
    struct replica_goal goal = {0};
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        struct replica_peer peer = part_replica_peer(partition->holders[i].node);
        if (partition->holders[i].role != PARTITION_LEAVING || peer.node == stays)
            (void)roster_put(&goal.roster, &peer);
    }
    for (uint32_t i = 0; i < goal.roster.count; i++) {
        uint8_t role = partition_holder(partition, goal.roster.peers[i].node)->role;
        goal.roles[i] = role == PARTITION_LEARNER ? RAFT_LEARNER : RAFT_VOTER;
    }
    return goal;
}

static int
edit_arrived(struct partition_map *map, void *arg)
{
    struct partition *seen = arg, *now = partition_map_find(map, seen->id);
    if (!now || !now->moving || now->recovering != seen->recovering ||
        now->holder_count != seen->holder_count)
        return 0;
    for (uint32_t i = 0; i < now->holder_count; i++) {
        const struct partition_holder *was = partition_holder(seen, now->holders[i].node);
        if (!was || was->role != now->holders[i].role || was->since != now->holders[i].since)
            return 0;
    }
    uint8_t count = 0;
    for (uint32_t i = 0; i < now->holder_count; i++)
        if (now->holders[i].role != PARTITION_LEAVING)
            now->holders[count++] = now->holders[i];
    now->holder_count = count;
    now->moving = now->recovering = now->starts_empty = false;
    return 1;
}

/*
 * Once a move has ended, the old replicas are deleted. Two things must be certain by then. This
 * node still leads, since a deposed leader's members could match a later move. And a majority has
 * stored that the change is committed, or after a crash it would wait for the old members' votes.
 * One more entry shows both. The child of a split removes nobody, and must get no entry with a time
 * of its own.
 */
static bool
confirm_members(struct replica *replica, bool is_copy, uint64_t deadline_ns)
{
    struct bytes reply = {0};
    uint64_t term = replica_leading_term(replica);
    bool confirmed = is_copy ? control_catch_up(replica, deadline_ns) == 0
                             : control_submit(replica, CONTROL_PROBE, (struct bytes){0},
                                              deadline_ns, &reply) == -SKEIN_EINVALID;
    bytes_unref(&reply);
    return confirmed && term && replica_leading_term(replica) == term;
}

static void
move_members(struct part_replica *part_replica, struct partition *known)
{
    struct replica *replica = part_replica->replica;
    struct partition_map *map;
    const struct replica_goal known_goal = goal_of(part_replica, known);
    uint64_t term = replica_leading_term(replica), deadline_ns = skein_deadline_in(STEP_NS);
    /* An outdated map would undo a move that an earlier leader has finished. */
    if (!term || replica_goal_state(replica, &known_goal) == REPLICA_GOAL_PENDING ||
        partition_read_map(part_replica->shard, deadline_ns, &map) < 0)
        return;
    struct partition *partition = part_replica_partition(part_replica, map);
    if (partition && partition->moving && partition->recovering == known->recovering &&
        replica_leading_term(replica) == term) {
        const struct replica_goal goal = goal_of(part_replica, partition);
        enum replica_goal_state state = replica_goal_state(replica, &goal);
        if (state == REPLICA_GOAL_OPEN)
            replica_goal_begin(replica, &goal);
        else if (state == REPLICA_GOAL_REACHED &&
                 confirm_members(replica, partition == &map->split.child, deadline_ns))
            (void)!partition_update(part_replica->shard, edit_arrived, partition, deadline_ns);
    }
    partition_map_unref(map);
}

static int
edit_pruned(struct partition_map *map, void *arg)
{
    const struct partition *seen = arg;
    struct partition *now = partition_map_find(map, seen->id);
    if (!now || !now->pruning || now->generation != seen->generation)
        return 0;
    now->pruning = false;
    return 1;
}

static bool
prune(struct part_replica *part_replica, const struct partition_map *map,
      struct partition *partition)
{
    const struct partition_options *options = &part_replica->shard->host->options;
    struct skein_partition_range keep = partition_range(map, partition);
    uint64_t deadline_ns = skein_deadline_in(STEP_NS);
    if (part_replica->prune_generation != partition->generation)
        part_replica->prune_cursor.count = 0;
    part_replica->prune_generation = partition->generation;
    int rc = options->hooks->prune(options->owner, part_replica->replica, partition->generation,
                                   &keep, &part_replica->prune_cursor, deadline_ns);
    if (rc == 1)
        (void)!partition_update(part_replica->shard, edit_pruned, partition, deadline_ns);
    return rc == 0;
}

/* **Returns** whether a transfer of leadership has begun. */
static bool
yield_to(struct part_replica *part_replica, uint32_t node)
{
    struct replica *replica = part_replica->replica;
    struct replica_member members[RAFT_MEMBERS_MAX];
    char why[512];
    if (skein_now_ns() < part_replica->transfer_after_ns)
        return false;
    uint32_t count = replica_members(replica, members);
    uint64_t applied_index = control_figures(replica).applied_index;
    for (uint32_t i = 0; i < count; i++) {
        /* A sleeping group sends no append, so a member that has reconnected stays probed. */
        bool sleeps_probed = members[i].state == RAFT_PROBE && replica_dormancy(replica) &&
                             members[i].match >= applied_index;
        if (members[i].node != node || !members[i].answers ||
            (members[i].state != RAFT_REPLICATE && !sleeps_probed) ||
            members[i].match + CAUGHT_UP_ENTRIES < applied_index)
            continue;
        part_replica->transfer_after_ns = skein_deadline_in(TRANSFER_PAUSE_NS);
        return replica_transfer(replica, node, why) == 0;
    }
    return false;
}

static bool
is_barred(const struct partition_map *map, uint32_t node)
{
    return partition_map_node(map, node)->flags & (PARTITION_NODE_DRAINING | PARTITION_NODE_GONE);
}

/* The planner replaces a drained target if it can. It never takes a leaving replica back, because
 * only the leader knows that its own is still a member. */
static bool
has_nowhere_to_go(const struct part_replica *part_replica, const struct partition_map *map,
                  struct partition *partition)
{
    bool is_stuck =
        !partition->recovering && !is_barred(map, part_replica->shard->node) &&
        partition_holder(partition, part_replica->shard->node)->role == PARTITION_LEAVING &&
        !has_heir(part_replica->replica, partition);
    for (uint32_t i = 0; is_stuck && i < partition->holder_count; i++)
        is_stuck = partition->holders[i].role != PARTITION_VOTER ||
                   is_barred(map, partition->holders[i].node);
    return is_stuck;
}

static int
edit_taken_back(struct partition_map *map, void *arg)
{
    const struct part_replica *part_replica = arg;
    struct partition *partition = part_replica_partition(part_replica, map);
    if (!partition || !replica_leads(part_replica->replica) ||
        !has_nowhere_to_go(part_replica, map, partition))
        return 0;
    partition_plan_take_back(partition, part_replica->shard->node);
    return 1;
}

/* A leader that leaves hands over first, and to the preferred node, which saves a second transfer.
 */
static void
move(struct part_replica *part_replica, struct partition *partition)
{
    bool leaves = partition_holder(partition, part_replica->shard->node)->role == PARTITION_LEAVING;
    struct replica_change_status change;
    replica_change_status(part_replica->replica, &change);
    if (leaves && change.state != REPLICA_CHANGE_RUNNING &&
        yield_to(part_replica, partition->holders[0].node))
        return;
    move_members(part_replica, partition);
}

/* Clients are refused until the generation is the map's, so none sees a partition that a recovery
 * has left incomplete. A recovery never waits for locks, because the other participants of their
 * transaction may be lost too, and be recovered only after this one. */
static bool
raise_generation(struct part_replica *part_replica, const struct partition *partition)
{
    const struct partition_options *options = &part_replica->shard->host->options;
    struct replica *replica = part_replica->replica;
    if (!partition->recovering)
        return fence_raise(replica, partition->generation, skein_deadline_in(STEP_NS)) == 0;
    if (options->hooks->replenish &&
        options->hooks->replenish(options->owner, replica, skein_deadline_in(STEP_NS)) < 0)
        return false;
    return fence_raise_past_locks(replica, partition->generation, skein_deadline_in(STEP_NS)) == 0;
}

bool
part_replica_lead(struct part_replica *part_replica)
{
    struct replica *replica = part_replica->replica;
    if (!replica_leads(replica)) {
        /* A leader that was just elected probably replaces one that is failing. */
        part_replica->transfer_after_ns = skein_deadline_in(PARTITION_SECOND);
        return false;
    }
    struct partition_map *map = partition_map_ref(part_replica->shard->map);
    struct partition *partition = part_replica_partition(part_replica, map);
    bool more = false;
    if (partition == &map->split.child) {
        if (partition->moving)
            move_members(part_replica, partition);
    } else if (partition && fence_generation(replica) < partition->generation) {
        more = raise_generation(part_replica, partition);
    } else if (partition) {
        if (partition->moving && !part_replica->is_home &&
            has_nowhere_to_go(part_replica, map, partition))
            (void)!partition_update(part_replica->shard, edit_taken_back, part_replica,
                                    skein_deadline_in(STEP_NS));
        else if (partition->moving && !part_replica->is_home)
            move(part_replica, partition);
        if (partition->pruning)
            more = prune(part_replica, map, partition);
        else if (!partition->moving && !part_replica->is_home &&
                 partition->holders[0].node != part_replica->shard->node)
            (void)yield_to(part_replica, partition->holders[0].node);
    }
    partition_map_unref(map);
    return more;
}
