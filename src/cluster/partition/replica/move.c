/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A move of a partition's replicas, as the partition's leader performs it
 * (docs/design/partitions.md). The planner or an operator starts a move in the map: it lists
 * the new holders, gives the old ones the role PARTITION_LEAVING, and sets `moving`.
 *
 *   state                 the leader                                  function
 *   REPLICA_GOAL_OPEN     starts a Raft membership change             move_members
 *   REPLICA_GOAL_PENDING  waits while the new replicas catch up
 *   REPLICA_GOAL_REACHED  confirms the change, and updates the map    finish
 *
 * Invariants:
 * - The map lists every node that may be a Raft member. A leaving holder is dropped from the map
 *   only after a majority has stored that its removal is committed.
 * - A membership change starts only from a map that was read from the root in the current term.
 * - A move deletes nothing. retire.c deletes an old replica once the new ones report the data.
 *
 * The state is not stored. Each step derives it from the map and the Raft configuration, so after a
 * crash at any point the next leader continues the move.
 */
#include "base/assert.h"
#include "base/sometimes.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/planner/plan.h"
#include "cluster/partition/timeouts.h"
#include "replica/control.h"
#include "replica/inspect.h"
#include "replica/membership/member_change.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"

/* Whether a node that the map wants as a voter already votes, and so could lead. */
static bool
has_successor(const struct replica *replica, const struct partition *partition)
{
    for (uint32_t i = 0; i < partition->holder_count; i++)
        if (partition_holder_at(partition, i)->role == PARTITION_VOTER &&
            (replica_assignment(replica, partition->holders[i].node).roles & RAFT_VOTER))
            return true;
    return false;
}

/* The Raft members that the map asks for. A leader that is to lose its vote keeps it until it can
 * transfer its leadership, because an election would pause the partition for longer. */
static struct replica_goal
goal_of(const struct part_replica *part_replica, struct partition *partition)
{
    uint32_t kept_node =
        has_successor(part_replica->replica, partition) ? 0 : part_replica->shard->node;
    struct replica_goal goal = {0};
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        struct replica_peer peer = part_replica_peer(partition->holders[i].node);
        if (partition->holders[i].role != PARTITION_LEAVING || peer.node == kept_node)
            (void)roster_put(&goal.roster, &peer);
    }
    for (uint32_t i = 0; i < goal.roster.count; i++) {
        uint32_t node = goal.roster.peers[i].node;
        bool is_learner = partition_holder(partition, node)->role == PARTITION_LEARNER;
        goal.roles[i] = is_learner && node != kept_node ? RAFT_LEARNER : RAFT_VOTER;
    }
    skein_assert(goal.roster.count <= partition->holder_count);
    return goal;
}

/* Ends the move in the map, unless the holders differ from those that the leader has confirmed. */
static int
edit_finished(struct partition_map *map, void *arg)
{
    struct partition *seen = arg, *now = partition_map_find(map, seen->id);
    skein_assert(seen->moving);
    if (!now || !now->moving || now->recovering != seen->recovering ||
        now->holder_count != seen->holder_count)
        return 0;
    for (uint32_t i = 0; i < now->holder_count; i++) {
        const struct partition_holder *was = partition_holder(seen, now->holders[i].node);
        if (!was || was->role != now->holders[i].role || was->since != now->holders[i].since) {
            sometimes("move.replanned_before_finish");
            return 0;
        }
    }
    uint8_t count = 0;
    for (uint32_t i = 0; i < now->holder_count; i++) {
        now->holders[i].is_demoted = false;
        if (now->holders[i].role != PARTITION_LEAVING)
            now->holders[count++] = now->holders[i];
    }
    now->holder_count = count;
    now->moving = now->recovering = now->starts_empty = false;
    return 1;
}

/*
 * The old replicas stop when the move ends, so two things must be certain first. One is that this
 * node still leads, because a deposed leader's configuration could match a later move. The other is
 * that a majority has stored that the change is committed, because it would otherwise wait for the
 * old members' votes after a crash. Committing one more entry proves both.
 *
 * The child of a split uses a read barrier instead. It removes no member, and its log time must
 * come only from its parent's entries.
 */
static bool
confirm_members(struct replica *replica, bool is_split_child, uint64_t deadline_ns)
{
    uint64_t term = replica_leading_term(replica);
    bool confirmed;
    buggify_pause("move.before_confirmation");
    if (is_split_child) {
        confirmed = control_catch_up(replica, deadline_ns) == 0;
    } else {
        /*
         * Commit an entry that has no effect. Applying a probe yields -SKEIN_EINVALID, so that
         * result means success here.
         */
        struct bytes reply = {0};
        confirmed = control_submit(replica, CONTROL_PROBE, (struct bytes){0}, deadline_ns,
                                   &reply) == -SKEIN_EINVALID;
        bytes_unref(&reply);
    }
    return confirmed && term && replica_leading_term(replica) == term;
}

/*
 * Confirms the new Raft members, and then ends the move in the map. A crash between the two steps
 * is harmless: the map still lists the old holders, and the next leader repeats both steps.
 */
static void
finish(struct part_replica *part_replica, struct partition_map *map, struct partition *partition,
       uint64_t deadline_ns)
{
    if (!confirm_members(part_replica->replica, partition_is_child(map, partition), deadline_ns)) {
        sometimes("move.confirmation_failed");
        return;
    }
    buggify_pause("move.before_finish");
    int rc = partition_update(part_replica->shard, edit_finished, partition, deadline_ns);
    sometimes_if(rc < 0, "move.finish_not_stored");
}

void
move_members(struct part_replica *part_replica, struct partition *known)
{
    struct replica *replica = part_replica->replica;
    struct partition_map *map;
    skein_assert(known->moving && !part_replica->is_home);
    const struct replica_goal known_goal = goal_of(part_replica, known);
    uint64_t term = replica_leading_term(replica),
             deadline_ns =
                 timeouts_deadline(partition_timeouts(part_replica->shard), TIMEOUT_COMMIT);
    /* Read the current map from the root, because an outdated map would undo a move that an earlier
     * leader has finished. */
    if (!term || replica_goal_state(replica, &known_goal) == REPLICA_GOAL_PENDING ||
        partition_read_map(part_replica->shard, deadline_ns, &map) < 0)
        return;
    struct partition *partition = part_replica_partition(part_replica, map);
    sometimes_if(!partition || !partition->moving, "move.local_map_outdated");
    sometimes_if(replica_leading_term(replica) != term, "move.deposed_while_reading_map");
    if (partition && partition->moving && partition->recovering == known->recovering &&
        replica_leading_term(replica) == term) {
        const struct replica_goal goal = goal_of(part_replica, partition);
        enum replica_goal_state state = replica_goal_state(replica, &goal);
        /* A crash during the change leaves learners or a joint configuration in the log, and the
         * next leader continues from there. */
        if (state == REPLICA_GOAL_OPEN)
            replica_goal_begin(replica, &goal);
        else if (state == REPLICA_GOAL_REACHED)
            finish(part_replica, map, partition, deadline_ns);
    }
    partition_map_unref(map);
}

static bool
takes_no_replicas(const struct partition_map *map, uint32_t node)
{
    return partition_map_node(map, node)->flags & (PARTITION_NODE_DRAINING | PARTITION_NODE_GONE);
}

/*
 * Whether this leader must stay although the map has it leaving, because every target of the move
 * was drained or removed. The planner cannot cancel such a move, since only the leader knows that
 * it is still a Raft member.
 */
static bool
has_nowhere_to_go(const struct part_replica *part_replica, const struct partition_map *map,
                  struct partition *partition)
{
    bool is_stuck =
        !partition->recovering && !takes_no_replicas(map, part_replica->shard->node) &&
        partition_holder(partition, part_replica->shard->node)->role != PARTITION_VOTER &&
        !has_successor(part_replica->replica, partition);
    for (uint32_t i = 0; is_stuck && i < partition->holder_count; i++)
        is_stuck = partition->holders[i].role != PARTITION_VOTER ||
                   takes_no_replicas(map, partition->holders[i].node);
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
    sometimes("move.taken_back");
    partition_plan_take_back(partition, part_replica->shard->node);
    return 1;
}

void
move_step(struct part_replica *part_replica, const struct partition_map *map,
          struct partition *partition)
{
    const struct partition_holder *self = partition_holder(partition, part_replica->shard->node);
    skein_assert(self && partition->moving && !partition_is_child(map, partition));
    if (has_nowhere_to_go(part_replica, map, partition)) {
        (void)!partition_update(
            part_replica->shard, edit_taken_back, part_replica,
            timeouts_deadline(partition_timeouts(part_replica->shard), TIMEOUT_COMMIT));
        return;
    }
    struct replica_change_status change;
    replica_change_status(part_replica->replica, &change);
    /* A leaving leader transfers leadership first. Choosing the preferred leader, which is the
     * first holder, saves a second transfer after the move. */
    if (self->role != PARTITION_VOTER && change.state != REPLICA_CHANGE_RUNNING &&
        part_replica_transfer(part_replica, partition->holders[0].node)) {
        sometimes("move.leader_leaves");
        return;
    }
    move_members(part_replica, partition);
}
