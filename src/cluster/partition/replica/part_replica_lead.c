/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A partition's leader brings the partition in line with the map: its generation, members, data and
 * leadership.
 */
#include "base/sometimes.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "obs/log.h"
#include "replica/control.h"
#include "replica/digest.h"
#include "replica/inspect.h"
#include "replica/membership/member_change.h"
#include "replica/peer/sickness.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"

/* A follower within so many entries of the leader can take over without a noticeable pause. */
#define CAUGHT_UP_ENTRIES 64u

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

/* Deletes some of the keys that a split has given to the other half. The cursor is only in memory,
 * so a new leader starts again. **Returns** whether more keys remain. */
static bool
prune(struct part_replica *part_replica, const struct partition_map *map,
      struct partition *partition)
{
    const struct partition_options *options = &part_replica->shard->host->options;
    struct skein_partition_range keep = partition_range(map, partition);
    uint64_t deadline_ns =
        timeouts_deadline(partition_timeouts(part_replica->shard), TIMEOUT_COMMIT);
    if (part_replica->prune_generation != partition->generation)
        part_replica->prune_cursor.count = 0;
    part_replica->prune_generation = partition->generation;
    int rc = options->hooks->prune(options->owner, part_replica->replica, partition->generation,
                                   &keep, &part_replica->prune_cursor, deadline_ns);
    if (rc == 1)
        (void)!partition_update(part_replica->shard, edit_pruned, partition, deadline_ns);
    return rc == 0;
}

bool
part_replica_transfer(struct part_replica *part_replica, uint32_t node)
{
    struct replica *replica = part_replica->replica;
    struct replica_member members[RAFT_MEMBERS_MAX];
    char why[512];
    if (skein_now_ns() < part_replica->transfer_after_ns)
        return false;
    uint32_t count = replica_members(replica, members);
    uint64_t applied_index = control_figures(replica).applied_index;
    for (uint32_t i = 0; i < count; i++) {
        /*
         * Also accept an up-to-date member in RAFT_PROBE if the Raft group is dormant. A dormant
         * group sends no appends, so a member that has reconnected never leaves that state.
         */
        bool sleeps_probed = members[i].state == RAFT_PROBE && replica_dormancy(replica) &&
                             members[i].match >= applied_index;
        if (members[i].node != node || !members[i].answers ||
            (members[i].state != RAFT_REPLICATE && !sleeps_probed) ||
            members[i].match + CAUGHT_UP_ENTRIES < applied_index)
            continue;
        part_replica->transfer_after_ns =
            timeouts_deadline(partition_timeouts(part_replica->shard), TIMEOUT_FAILOVER);
        return replica_transfer(replica, node, why) == 0;
    }
    return false;
}

/*
 * Raises the partition's generation to the map's with a fence. Clients are refused until then, so
 * no client sees a partition that a recovery has left incomplete. This happens only after an
 * aborted split or a recovery, since a split logs its own fence, and so the key range stays the
 * same.
 *
 * The fence never waits for transaction locks. The transaction's other participants may be down, or
 * may be lost and need this partition for their recovery.
 */
static bool
raise_generation(struct part_replica *part_replica, const struct partition *partition)
{
    const struct partition_options *options = &part_replica->shard->host->options;
    struct replica *replica = part_replica->replica;
    sometimes_if(partition->recovering, "partition.generation_raised_by_recovery");
    if (partition->recovering && options->hooks->replenish &&
        options->hooks->replenish(
            options->owner, replica,
            timeouts_deadline(partition_timeouts(part_replica->shard), TIMEOUT_COMMIT)) < 0)
        return false;
    return fence_raise_past_locks(
               replica, partition->generation,
               timeouts_deadline(partition_timeouts(part_replica->shard), TIMEOUT_COMMIT)) == 0;
}

bool
part_replica_lead(struct part_replica *part_replica)
{
    struct replica *replica = part_replica->replica;
    if (!replica_leads(replica)) {
        /*
         * Keep postponing transfers while this replica follows. If it then wins an election, it
         * does not at once hand over to the preferred leader, which has probably just failed.
         */
        part_replica->transfer_after_ns =
            timeouts_deadline(partition_timeouts(part_replica->shard), TIMEOUT_ANSWER);
        return false;
    }
    struct partition_map *map = partition_map_ref(part_replica->shard->map);
    struct partition *partition = part_replica_partition(part_replica, map);
    bool more = false;
    if (partition_is_child(map, partition)) {
        if (partition->moving)
            move_members(part_replica, partition);
    } else if (partition && fence_generation(replica) < partition->generation) {
        more = raise_generation(part_replica, partition);
    } else if (partition) {
        if (partition->moving && !part_replica->is_home)
            move_step(part_replica, map, partition);
        if (partition->pruning)
            more = prune(part_replica, map, partition);
        else if (!partition->moving && !part_replica->is_home && !digest_is_lent(replica) &&
                 partition->holders[0].node != part_replica->shard->node &&
                 !replica_peer_declines(replica, partition->holders[0].node))
            (void)part_replica_transfer(part_replica, partition->holders[0].node);
    }
    partition_map_unref(map);
    return more;
}
