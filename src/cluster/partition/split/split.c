/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A split, as its source replica performs it (docs/design/partitions.md). The source is the
 * replica of the parent on the node that is the first holder of the children.
 *
 *   CLAIMING -> COPYING -> ELECTING -> CATCHING_UP -> FENCING -> DRAINING -> COMMITTING -> DONE
 *
 * A failure in any state aborts the split. The state is not stored, so a source that has crashed
 * never resumes: it finds the split claimed and aborts it, unless the planner already has. Commit
 * and abort are both a compare-and-swap of the map, so exactly one of them happens. The comment on
 * each step says what a crash in it leaves behind.
 */
#include "cluster/partition/split/split.h"

#include <stdio.h>
#include <string.h>

#include "base/mutation.h"
#include "base/sometimes.h"
#include "base/spare.h"
#include "cluster/partition/api/commands.h"
#include "cluster/partition/split/split_seed.h"
#include "cluster/partition/timeouts.h"
#include "core/backoff.h"
#include "obs/log.h"
#include "replica/control.h"
#include "replica/inspect.h"
#include "replica/pruning.h"
#include "replica/replica.h"

#define PAUSE_NS (10 * MS_NS)
/* The parent is fenced only once less than this remains to be sent to the children, so that the
 * pause is short. */
#define CAUGHT_UP_BYTES ((size_t)1 << 20)

int
split_give_up(struct split *split, int code, const char *why)
{
    if (!split->why[0])
        snprintf(split->why, sizeof split->why, "%s (%s)", why, skein_error_name(code));
    return code;
}

static bool
is_pending(const struct partition_map *map, uint32_t child)
{
    return partition_map_child(map, child) != NULL;
}

bool
split_goes_on(struct split *split)
{
    if (!split->parent->replica || !is_pending(split->shard->map, split->id))
        return false;
    /* If the parent has installed a snapshot, its applied index has jumped past entries that were
     * never copied to the tail, so the children cannot catch up. */
    if (!split->seeding)
        return !split->copy.broken &&
               control_figures(split->replica).applied_index == split->copy.tapped_index;
    const char *obstacle = divide_obstacle(seeding_divide(split->seeding));
    if (obstacle)
        (void)split_give_up(split, -SKEIN_EAGAIN, obstacle);
    return !obstacle;
}

/*
 * Runs on a child's leader, and replays a batch of the parent's entries into the child's log.
 *
 * The request holds a u64 term (0 accepts any term), and then each entry as a u32 length and its
 * bytes. The reply holds a u64 term and a u32 generation. The term ensures that all batches go to
 * the same leader within one term, so that no entry can be lost.
 */
int
split_serve_replay(struct replica *replica, struct bytes request, struct wire_writer *reply,
                   uint64_t deadline_ns)
{
    struct wire_reader in = wire_reader_of(request.data, request.count);
    uint64_t term = wire_get_u64(&in), index = 0;
    if (!replica_is_leader(replica) || (term && term != control_figures(replica).term))
        return -SKEIN_EREFUSED;
    if (!replica_leads(replica))
        return -SKEIN_ENOLEADER;
    term = control_figures(replica).term;
    int rc = 0;
    while (rc == 0 && wire_left(&in) > 0) {
        uint32_t count = wire_get_u32(&in);
        const uint8_t *data = wire_get_raw(&in, count);
        if (!data)
            return -SKEIN_EPROTO;
        struct bytes entry = count < SPARE_LARGE_BYTES
                                 ? bytes_copy(data, count)
                                 : bytes_slice(request, (size_t)(data - request.data), count);
        while ((rc = fence_replay(replica, term, entry, &index)) == -SKEIN_EAGAIN &&
               skein_now_ns() < deadline_ns && skein_sleep(skein_deadline_in(PAUSE_NS)) == 0)
            continue;
        bytes_unref(&entry);
    }
    while (rc == 0 && control_figures(replica).applied_index < index)
        rc =
            skein_now_ns() < deadline_ns ? skein_sleep(skein_deadline_in(MS_NS)) : -SKEIN_ETIMEDOUT;
    if (rc < 0 || replica_leading_term(replica) != term) {
        sometimes("split.child_deposed_during_feed");
        return -SKEIN_EUNKNOWN;
    }
    skein_assert(control_figures(replica).applied_index >= index);
    wire_put_u64(reply, term);
    wire_put_u32(reply, fence_generation(replica));
    return 0;
}

int
split_add_entry(struct split *split, struct split_child *child, struct bytes entry)
{
    if (!spare_reserve(&child->batch, entry.count))
        return split_give_up(split, -SKEIN_ENOMEM, "there is no memory to copy a large entry");
    wire_put_u32(&child->batch, (uint32_t)entry.count);
    wire_put_raw(&child->batch, entry.data, entry.count);
    split->is_idle = false;
    return 0;
}

static bool
have_members(const struct split *split)
{
    const struct partition_map *map = split->shard->map;
    for (uint32_t i = 0; i < partition_child_count(map); i++)
        if (partition_child_at(map, i)->moving)
            return false;
    return is_pending(map, split->id);
}

/*
 * Adds the rows that have changed (deltas) to the batches, but only once the children have all
 * their members. Waiting has two benefits. A row that changes repeatedly is sent only once, and no
 * child writes a checkpoint that would make a slower member's initial state (its "seed") useless.
 */
static int
fill_with_deltas(struct split *split)
{
    struct divide *divide = seeding_divide(split->seeding);
    int rc = have_members(split) ? divide_collect(divide, split->fence_generation) : 0;
    if (rc < 0)
        return split_give_up(split, rc, "cannot read the rows that have changed");
    for (uint32_t i = 0; rc == 0 && i < split->child_count; i++) {
        struct bytes entry = divide_take_entry(divide, i);
        if (entry.count > 0)
            rc = split_add_entry(split, &split->children[i], entry);
        bytes_unref(&entry);
    }
    return rc;
}

static int
send_batches(struct split *split)
{
    struct partition_call calls[PARTITION_SPLIT_CHILDREN_MAX];
    bool is_patient = split->seeding && split->state == SPLIT_CATCHING_UP && !split->is_idle;
    int rc = 0;
    for (uint32_t i = 0; i < split->child_count; i++) {
        const struct split_child *child = &split->children[i];
        calls[i] = (struct partition_call){
            PARTITION_REPLAY,
            child->partition->id,
            split->shard->node,
            {.kind = REPLICA_WRITE,
             .command = bytes_borrow(child->batch.data, child->batch.count)}};
    }
    /*
     * Use the longer timeout for a batch of rows that is sent before the parent is fenced. No
     * client is waiting for that batch, and an abort would waste the children's initial states.
     */
    partition_call_all(
        split->shard, calls, split->child_count,
        skein_deadline_in(is_patient
                              ? timeouts_ns(partition_timeouts(split->shard), TIMEOUT_ABANDON)
                              : timeouts_ns(partition_timeouts(split->shard), TIMEOUT_FAILOVER)));
    for (uint32_t i = 0; i < split->child_count; i++) {
        struct replica_call *call = &calls[i].call;
        struct wire_reader in = wire_reader_of(call->reply.data, call->reply.count);
        if (call->status == 0) {
            split->children[i].term = wire_get_u64(&in);
            split->children[i].generation = wire_get_u32(&in);
        } else if (split->state != SPLIT_ELECTING || call->status == -SKEIN_EREFUSED) {
            rc = split_give_up(split, call->status, "cannot replay entries to the new partition");
        }
        bytes_unref(&call->reply);
    }
    return rc;
}

/*
 * Sends the next batch of entries to each child. In the state ELECTING the batches are empty, so
 * they can safely be repeated until each child has elected the source as its leader.
 */
static int
feed(struct split *split)
{
    int rc = 0;
    if (split->seeding && split->state != SPLIT_ELECTING && split_goes_on(split))
        divide_read_ahead(seeding_divide(split->seeding));
    if (!split_goes_on(split))
        return split_give_up(split, -SKEIN_ECANCELED, "it was cancelled");
    split->is_idle = true;
    for (uint32_t i = 0; i < split->child_count; i++)
        wire_put_u64(&split->children[i].batch, split->children[i].term);
    if (split->state != SPLIT_ELECTING)
        rc = split->seeding ? fill_with_deltas(split) : split_copy_fill(split);
    if (rc == 0)
        rc = send_batches(split);
    for (uint32_t i = 0; i < split->child_count; i++)
        wire_writer_deinit(&split->children[i].batch);
    return rc;
}

static int
feed_until(struct split *split, bool (*is_done)(const struct split *split))
{
    int rc = 0;
    split->is_idle = false;
    for (uint64_t begun_ns = skein_now_ns(); rc == 0 && !is_done(split);) {
        uint64_t until_ns = skein_deadline_in(backoff_since(begun_ns, MS_NS, PAUSE_NS));
        /*
         * Abort if the source has not applied the fence entry in time. Requests for the parent's
         * keys wait during the fence, so a source that is cut off from the parent's leader would
         * otherwise keep those keys unavailable.
         */
        if (split->state == SPLIT_DRAINING && skein_now_ns() >= split->fenced_until_ns &&
            fence_generation(split->replica) != split->fence_generation) {
            sometimes("split.fence_late");
            return split_give_up(split, -SKEIN_ETIMEDOUT,
                                 "the source has not applied the split's fence entry");
        }
        if (split->state == SPLIT_ELECTING)
            rc = skein_sleep(until_ns);
        else if (split->is_idle && split->copy.tail_count == 0)
            rc = skein_wait(&split->grown, until_ns);
        if (rc == 0 || rc == -SKEIN_ETIMEDOUT)
            rc = feed(split);
    }
    return rc;
}

static bool
leads_children(const struct split *split)
{
    for (uint32_t i = 0; i < split->child_count; i++)
        if (split->children[i].term == 0)
            return false;
    return true;
}

static bool
have_caught_up(const struct split *split)
{
    if (split->seeding)
        return have_members(split) && divide_has_caught_up(seeding_divide(split->seeding));
    return have_members(split) && !split->copy.broken && split->copy.tail_bytes < CAUGHT_UP_BYTES;
}

static bool
have_fence(const struct split *split)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < split->child_count; i++)
        count += split->children[i].generation >= split->fence_generation;
    return count == split->child_count || (count > 0 && mutation_on(MUTATION_SPLIT_FIRST_CHILD));
}

/*
 * Claims the split in the map. A split can be claimed only once, even if the source has lost its
 * disk since the first attempt, because a second attempt would create a second Raft cluster with
 * the child's partition id.
 */
static int
edit_begin(struct partition_map *map, void *arg)
{
    const struct split *split = arg;
    if (!is_pending(map, split->id) || map->split.begun)
        return -SKEIN_EEXIST;
    map->split.begun = true;
    map->split.is_seeding = split->shard->host->options.replica.machine_ops->divide != NULL;
    return 1;
}

static int
edit_seeded(struct partition_map *map, void *arg)
{
    const struct split *split = arg;
    if (!is_pending(map, split->id) || !map->split.is_seeding)
        return 0;
    map->split.is_seeding = false;
    return 1;
}

static int
edit_commit(struct partition_map *map, void *arg)
{
    const struct split *split = arg;
    if (!is_pending(map, split->id)) {
        sometimes("split.decided_before_commit");
        return partition_map_find(map, split->id) ? 0 : -SKEIN_ECANCELED;
    }
    /* The children have all entries up to the fence, and the parent takes no more writes that were
     * routed by the old map. */
    skein_assert(have_fence(split));
    partition_map_commit_split(map);
    /* A copy has replayed the fence. If that has a rule, the copy's timers wait for a drop command,
     * even if it keeps all keys. */
    for (uint32_t i = 0; (split->seeding || split->fence_has_rule) && i < split->child_count; i++)
        partition_map_find(map, split->children[i].partition->id)->pruning = !split->seeding;
    return 1;
}

static int
edit_abort(struct partition_map *map, void *arg)
{
    const uint32_t *child = arg;
    if (!is_pending(map, *child))
        return 0;
    partition_map_abort_split(map);
    return 1;
}

/* ---- the steps: each returns 0 to enter the next state, or an error to abort ---- */

/*
 * Records in the map that this process performs the split. After a crash before that is stored, the
 * restarted source starts over. After any later crash, the restarted source fails here with
 * -SKEIN_EEXIST, which aborts the split.
 */
static int
claim(struct split *split)
{
    int rc =
        partition_update(split->shard, edit_begin, split,
                         timeouts_deadline(partition_timeouts(split->shard), TIMEOUT_FAILOVER));
    if (rc == -SKEIN_EEXIST) {
        sometimes("split.source_restarted");
        return split_give_up(split, rc, "its source has restarted");
    }
    /*
     * Prepare the parent for the later fence. This call passes the current generation, so it only
     * raises the parent's edition (the feature level of its log) to one that supports fences.
     */
    return rc < 0
               ? rc
               : fence_raise(split->replica, split->fence_generation - 1,
                             timeouts_deadline(partition_timeouts(split->shard), TIMEOUT_FAILOVER));
}

/*
 * Starts to track the parent's changes, and retries while an earlier split is still tracking them.
 * A split that the planner has aborted does so until its last batch times out.
 */
static int
open_seeding(struct split *split)
{
    uint64_t until_ns = timeouts_deadline(partition_timeouts(split->shard), TIMEOUT_ABANDON);
    int rc;
    while ((rc = seeding_open(&split->seeding, split->parent, split->map)) == -SKEIN_EBUSY &&
           skein_now_ns() < until_ns && skein_sleep(skein_deadline_in(PAUSE_NS)) == 0 &&
           is_pending(split->shard->map, split->id))
        continue;
    return rc;
}

static int
write_first_states(struct split *split)
{
    if (!split->shard->host->options.replica.machine_ops->divide)
        return split_copy_begin(split);
    /*
     * Apply the parent's committed entries first. The check below depends on the parent's edition,
     * which the claim step may have raised just now.
     */
    int rc = control_catch_up(
        split->replica, timeouts_deadline(partition_timeouts(split->shard), TIMEOUT_FAILOVER));
    if (rc == 0 && !divide_is_offered(split->replica)) {
        if (split->child_count == 1)
            return split_copy_begin(split);
        return split_give_up(split, -SKEIN_EFORMAT, "a member of the parent has not been upgraded");
    }
    if (rc < 0 || (rc = open_seeding(split)) < 0)
        return split_give_up(split, rc, "the parent is not ready");
    rc = seeding_run(split->seeding, split->why);
    return split_goes_on(split) ? rc : split_give_up(split, -SKEIN_ECANCELED, "it was cancelled");
}

/*
 * Writes the children's initial states. A crash in this step leaves files that no replica has
 * opened, and the next start deletes them.
 */
static int
copy(struct split *split)
{
    int rc = write_first_states(split);
    buggify_pause("split.after_copy");
    if (rc < 0 || !split->shard->host->options.replica.machine_ops->divide)
        return rc;
    return partition_update(split->shard, edit_seeded, split,
                            timeouts_deadline(partition_timeouts(split->shard), TIMEOUT_ABANDON));
}

/*
 * Waits until each child has elected the source as its leader. A crash from here on leaves a child
 * that runs again after the restart. That is harmless: no map routes requests to the child, the
 * child refuses writes until it has the fence entry (fence_await), and the abort deletes it.
 */
static int
elect(struct split *split)
{
    return feed_until(split, leads_children);
}

/*
 * Sends the parent's changes to the children until they have nearly all of them. A crash in this
 * step loses the unsent entries. The child's replicas on other nodes may then elect a leader, but
 * nobody sends it entries. The parent keeps serving throughout.
 */
static int
catch_up(struct split *split)
{
    int rc = feed_until(split, have_caught_up);
    /*
     * Catch up with the parent's leader before the fence, because any lag would lengthen the time
     * for which the fence makes requests wait.
     */
    if (rc == 0 &&
        (rc = control_catch_up(split->replica, timeouts_deadline(partition_timeouts(split->shard),
                                                                 TIMEOUT_FAILOVER))) == 0)
        rc = feed(split);
    return rc < 0 ? rc : feed_until(split, have_caught_up);
}

/*
 * Logs the fence entry, which raises the parent's generation so that it refuses requests routed by
 * the old map.
 *
 * After a crash or an error, nobody knows whether the fence is committed, and it may still commit
 * later. So an abort raises the parent's generation in the map by two, which is past the fence in
 * either case. The parent's leader then raises its own generation to match, and the parent serves
 * all its keys again.
 */
static int
fence(struct split *split)
{
    skein_assert(have_caught_up(split));
    split->fenced_until_ns = timeouts_deadline(partition_timeouts(split->shard), TIMEOUT_FAILOVER);
    split->fence_has_rule = pruning_is_offered(split->replica);
    if (!split->fence_has_rule)
        return fence_raise(split->replica, split->fence_generation, split->fenced_until_ns);
    struct skein_partition_range given =
        partition_range(split->map, partition_map_find(split->map, split->parent->id));
    given.start = split->map->split.child.start;
    return partition_fence_split(split->replica, split->fence_generation,
                                 partition_range_slots(given), split->fenced_until_ns);
}

/*
 * Sends the children the remaining entries, up to and including the fence. A crash in this step
 * leaves the parent fenced, so its keys are unavailable until the abort. If the source stays down,
 * the planner aborts the split once that node counts as silent. The parent still has every
 * acknowledged write.
 */
static int
drain(struct split *split)
{
    if (buggify("split.short_fence_time"))
        split->fenced_until_ns = skein_now_ns();
    buggify_pause("split.after_fence");
    return feed_until(split, have_fence);
}

/*
 * Stores the map that gives the children their keys. A crash before the map is stored has the same
 * effect as in DRAINING. If the map update is still in flight, it races with the abort, and the
 * loser finds that the split is no longer pending. Once the map is stored, nothing depends on the
 * source: a majority of each child has the fence, and the parent's leader deletes the keys that
 * have moved.
 */
static int
commit(struct split *split)
{
    split_copy_end(split);
    buggify_pause("split.before_commit");
    return partition_update(split->shard, edit_commit, split,
                            timeouts_deadline(partition_timeouts(split->shard), TIMEOUT_FAILOVER));
}

static const struct {
    int (*run)(struct split *split);
    const char *name, *failure;
} steps[SPLIT_DONE] = {
    [SPLIT_CLAIMING] = {claim, "claiming", "cannot begin"},
    [SPLIT_COPYING] = {copy, "copying", "cannot copy the parent"},
    [SPLIT_ELECTING] = {elect, "electing", "cannot open the new partition"},
    [SPLIT_CATCHING_UP] = {catch_up, "catching-up", "cannot catch up with the parent"},
    [SPLIT_FENCING] = {fence, "fencing", "cannot fence the parent"},
    [SPLIT_DRAINING] = {drain, "draining", "cannot replay entries to the new partition"},
    [SPLIT_COMMITTING] = {commit, "committing", "cannot commit it"},
};

/*
 * Removes the directory of an aborted child, unless the child's replica is running. A running child
 * removes its directory itself, because it must first leave the shard's log. This runs on the
 * child's shard.
 */
static int64_t
remove_unclaimed_copy(void *arg)
{
    const struct split_child *child = arg;
    if (!part_replica_find(partition_host_shard(child->host), child->partition->id))
        part_replica_dir_remove(child->dir);
    return 0;
}

/*
 * Aborts the split in the map. If a crash or a cancellation prevents that, the split stays pending,
 * and the source's next attempt fails in CLAIMING and aborts it then. A child that has received the
 * fence entry is quarantined, not deleted (part_replica_dir.c).
 */
static void
abort_split(struct split *split)
{
    struct partition_shard *shard = split->shard;
    sometimes_if(split->state == SPLIT_COPYING, "split.aborted_copying");
    sometimes_if(split->state == SPLIT_CATCHING_UP, "split.aborted_catching_up");
    sometimes_if(split->state == SPLIT_FENCING, "split.aborted_fencing");
    sometimes_if(split->state == SPLIT_DRAINING, "split.aborted_draining");
    sometimes_if(split->state == SPLIT_COMMITTING, "split.aborted_committing");
    /*
     * Remove the children's directories below only if this attempt has made them. In CLAIMING, a
     * directory belongs to an earlier process, and may contain the fence entry.
     */
    bool has_copied =
        !split->seeding && (split->state == SPLIT_COPYING || split->state == SPLIT_ELECTING);
    /*
     * Stop tracking the parent's changes before storing the abort. Storing it needs the root Raft
     * group, which may be unreachable for a long time, and meanwhile the tracking would keep old
     * versions of the parent's rows.
     */
    if (split->seeding)
        seeding_leave_parent(split->seeding);
    split_copy_end(split);
    obs_log(OBS_WARN, "partition", "split aborted",
            "node=%u parent=%u child=%u state=%s why=\"%s\"", shard->node, split->parent->id,
            split->id, steps[split->state].name, split->why);
    if (is_pending(shard->map, split->id))
        outlook_note_abort(shard->host, split->id, split->why);
    while (is_pending(shard->map, split->id) &&
           partition_update(shard, edit_abort, &split->id,
                            timeouts_deadline(partition_timeouts(split->shard), TIMEOUT_FAILOVER)) <
               0 &&
           skein_sleep(skein_deadline_in(PAUSE_NS)) == 0)
        continue;
    for (uint32_t i = 0;
         has_copied && !partition_map_find(shard->map, split->id) && i < split->child_count; i++)
        partition_on_shard(partition_shard_of(shard->host, split->children[i].partition->lane),
                           remove_unclaimed_copy, &split->children[i]);
    if (is_pending(shard->map, split->id))
        split->parent->split_id = 0;
}

static void
split_main(void *arg)
{
    struct split *split = arg;
    int rc = 0;
    for (uint32_t i = 0; i < split->child_count; i++) {
        const struct partition *child = partition_child_at(split->map, i);
        struct partition_host *host = split->shard->host;
        split->children[i] =
            (struct split_child){child, host,
                                 partition_replica_dir(host->options.replica.data_dir, child->id,
                                                       child->holders[0].since)};
    }
    while (split->state != SPLIT_DONE && (rc = steps[split->state].run(split)) == 0) {
        split->state++;
        sometimes("split.step");
        skein_assert(leads_children(split) == (split->state > SPLIT_ELECTING));
    }
    if (rc < 0) {
        (void)split_give_up(split, rc, steps[split->state].failure);
        abort_split(split);
    } else {
        for (uint32_t i = 0; i < split->child_count; i++)
            obs_log(OBS_INFO, "partition", "split", "node=%u parent=%u child=%u",
                    split->shard->node, split->parent->id, split->children[i].partition->id);
    }
    seeding_close(split->seeding);
    for (uint32_t i = 0; i < split->child_count; i++)
        mem_free(split->children[i].dir);
    partition_map_unref(split->map);
    mem_free(split->copy.tail);
    mem_free(split);
}

/*
 * Aborts the split if the child's node is short of space. The child replays entries that were
 * admitted when only the parent needed space. If the child ran out of space the node would fail,
 * whereas an abort costs the parent nothing.
 */
void
split_tend_copy(struct part_replica *part_replica)
{
    struct partition_shard *shard = part_replica->shard;
    bool is_copy = is_pending(shard->map, part_replica->id);
    fence_set_disposable(part_replica->replica, is_copy);
    if (!is_copy)
        return;
    const char *why;
    if (!spare_allows_copy())
        why = "the copy leaves too little memory";
    else if (measure_disk_room(shard->host) == 0 &&
             measure_bytes(shard->host, part_replica->replica) >= PARTITION_SMALL_BYTES)
        why = "the copy leaves too little disk space";
    else
        return;
    outlook_note_abort(shard->host, shard->map->split.child.id, why);
    if (partition_update(shard, edit_abort, &part_replica->id,
                         timeouts_deadline(partition_timeouts(shard), TIMEOUT_FAILOVER)) >= 0 &&
        !partition_map_find(shard->map, part_replica->id))
        obs_log(OBS_WARN, "partition", "split aborted",
                "node=%u child=%u why=\"%s\" "
                "fix=\"delete keys, or raise the limit\"",
                shard->node, part_replica->id, why);
}

void
split_follow_map(struct part_replica *part_replica)
{
    const struct partition_split *pending = &part_replica->shard->map->split;
    if (!pending->pending || pending->parent != part_replica->id ||
        part_replica->split_id == pending->child.id ||
        pending->child.holders[0].node != part_replica->shard->node)
        return;
    struct split *split = mem_alloc(sizeof *split);
    *split = (struct split){.parent = part_replica,
                            .shard = part_replica->shard,
                            .replica = part_replica->replica,
                            .id = pending->child.id,
                            .fence_generation = pending->child.generation + 1,
                            .child_count = partition_child_count(part_replica->shard->map)};
    skein_waitq_init(&split->grown);
    if (skein_spawn(&part_replica->users, "split", split_main, split, SKEIN_STACK_LARGE) < 0) {
        mem_free(split);
        return;
    }
    split->map = partition_map_ref(part_replica->shard->map);
    part_replica->split_id = pending->child.id;
}
