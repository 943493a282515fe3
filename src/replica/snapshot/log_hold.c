/* SPDX-License-Identifier: Apache-2.0 */
/* A hold only saves a snapshot, so giving it up is always safe. */
#include "replica/snapshot/log_hold.h"

#include <inttypes.h>

#include "base/sometimes.h"
#include "raft/inspect.h"
#include "replica/membership/indexes.h"
#include "peer/liveness/peer_table.h"
#include "replica/replica.h"
#include "replica/snapshot/send.h"
#include "replica/state/log.h"

/* This much is held however small the state is, because the state may yet grow. */
#define HELD_BYTES_MIN (UINT64_C(64) << 10)
/* Enough for a transfer's questions, and for the windows of the snapshot and of the entries after
 * it to double to their full size (base/link_window.h). */
#define SLOW_START_ROUND_TRIPS 32u

static struct wal_extent
extent_at(const struct replica *replica, uint64_t index)
{
    return wal_extent(replica->host->wal, replica->log_group, index, replica->checkpoint.index);
}

static bool
has_entries_after(struct wal_extent extent, uint64_t index)
{
    return extent.first_index != 0 && extent.first_index <= index + 1;
}

uint64_t
log_hold_bytes_after(const struct replica *replica, uint64_t index)
{
    return extent_at(replica, index).after_bytes;
}

bool
log_hold_has_lost(const struct replica *replica, uint64_t index)
{
    uint64_t base_index, base_term;
    raft_log_base(replica->raft, &base_index, &base_term);
    if (index >= base_index || index >= replica->checkpoint.index)
        return false;
    return !has_entries_after(extent_at(replica, index), index);
}

/* Whether the disk has the entries above @index, within @bytes_max. They pin the other Raft groups'
 * entries in their segments too, so those get the same limit on average. */
static bool
can_hold(const struct replica *replica, uint64_t index, uint64_t bytes_max)
{
    const struct replica_options *options = &replica->host->options;
    struct wal_extent extent = extent_at(replica, index);
    struct wal_stats stats;
    wal_stats(replica->host->wal, &stats);
    /* The log's own count, because at a start the other partitions are not open yet. A shared log
     * has two groups for each. */
    uint64_t group_count = options->log ? (stats.group_count + 1) / 2 : stats.group_count;
    uint64_t slack_bytes = options->catchup_log_bytes + 2 * options->segment_bytes;
    if (!has_entries_after(extent, index) || extent.after_bytes > bytes_max)
        return false;
    /* Small writes are padded to whole blocks, which must not cost a running transfer its log. */
    if (group_count == 1 && replica->hold.transfer_count > 0)
        return true;
    return extent.pinned_bytes <= 2 * group_count * bytes_max + slack_bytes;
}

/* An absent member is worth as much log as a snapshot would cost. */
static bool
can_hold_for_absent(struct replica *replica)
{
    uint64_t catchup_bytes = replica->host->options.catchup_log_bytes;
    if (catchup_bytes == 0 || replica->hold.resume_index > 0 || witness_is_self(replica))
        return false;
    uint64_t state_bytes = state_stream_expected_bytes(replica);
    return can_hold(replica, replica->hold.index,
                    state_bytes ? state_bytes + HELD_BYTES_MIN : catchup_bytes);
}

/* However small the state is, a transfer leaves the follower several round trips behind, and so
 * would the next one. Such a lag does not show that the follower is too slow, so only the disk's
 * room limits the hold. */
static bool
can_hold_for_transfer(struct snapshot_send *send, uint64_t index)
{
    const struct replica *replica = send->replica;
    uint64_t now_ns = skein_now_ns();
    if (index >= send->lag_index) {
        send->lag_index = replica->applied_index;
        send->lag_since_ns = now_ns;
    }
    uint64_t round_trip_ns = peer_table_round_trip_ns(replica_peer_table(replica), send->node);
    if (now_ns - send->lag_since_ns < SLOW_START_ROUND_TRIPS * round_trip_ns)
        return has_entries_after(extent_at(replica, index), index);
    return can_hold(replica, index, send->held_bytes_max);
}

static void
advance(struct replica *replica, uint64_t index)
{
    if (replica->hold.index < index)
        replica->hold.index = index;
}

static void
note_replicated(struct replica *replica)
{
    uint64_t index = raft_replicated_index(replica->raft, replica->hold.index);
    advance(replica, index);
    if (index >= replica->hold.resume_index)
        replica->hold.resume_index = 0;
}

/* Freeing segments takes time, so the hold leaves a margin before writes would be refused. */
static bool
has_room(struct replica *replica, uint64_t pinned_bytes)
{
    bool may_hold = room_may_hold_log(replica, pinned_bytes);
    const struct account_disk disk = account_disk(replica->host->options.account);
    return pinned_bytes == 0 ||
           (may_hold && disk.items[ACCOUNT_HELD_LOG] <= disk.slack_bytes / 4 * 3);
}

/* The lowest index above which a member or a transfer needs the entries, at most the checkpoint's.
 */
static uint64_t
lowest_needed(struct replica *replica)
{
    uint64_t start = replica->checkpoint.index;
    /* After a start or an election, nobody may know how far an absent member is. The hold then
     * loses only its oldest part. */
    bool is_known = raft_replicated_index(replica->raft, replica->hold.index) > 0;
    while (replica->hold.index < start && !can_hold_for_absent(replica))
        advance(replica, is_known ? start : start - (start - replica->hold.index) * 3 / 4);
    uint64_t lowest = replica->hold.index < start ? replica->hold.index : start;
    for (uint32_t i = 0; i < replica->host->peer_count; i++) {
        struct snapshot_send *send = view_at(replica, i)->send;
        if (!send || send->done || send->held_bytes_max == 0)
            continue;
        uint64_t index = snapshot_send_position(send);
        if (can_hold_for_transfer(send, index) && index < lowest)
            lowest = index;
    }
    return lowest;
}

void
log_hold_update(struct replica *replica)
{
    struct log_hold *hold = &replica->hold;
    note_replicated(replica);
    uint64_t start = replica->checkpoint.index, index = lowest_needed(replica);
    uint64_t pinned_bytes = index < start ? extent_at(replica, index).pinned_bytes : 0;
    sometimes_if(pinned_bytes > 0 && hold->index < start, "log_hold.for_absent_member");
    if (!has_room(replica, pinned_bytes)) {
        replica_log(replica, OBS_WARN,
                    "the disk has no room for the log that a member lacks; it will get a snapshot",
                    "bytes=%" PRIu64, pinned_bytes);
        advance(replica, start);
        index = hold->resume_index = start;
        (void)room_may_hold_log(replica, 0);
    }
    const struct raft_snapshot *newest = raft_newest_snapshot(replica->raft);
    if (newest->index <= hold->index) {
        hold->start_index = newest->index;
        hold->start_term = newest->term;
    }
    /* Only a log with a hold can be read. The entry at the index is kept for its term. */
    hold->is_set = index < start || hold->transfer_count > 0;
    uint64_t above = index > 1 ? index - 1 : 1;
    wal_hold(replica->host->wal, replica->log_group, hold->is_set ? above : 0);
}

void
log_hold_tick(struct replica *replica)
{
    if (replica->hold.is_set)
        log_hold_update(replica);
    else
        note_replicated(replica);
}

void
log_hold_begin(struct replica *replica)
{
    uint64_t first = extent_at(replica, 0).first_index, start = replica->checkpoint.index;
    replica->hold.index = first < start ? first : start;
    log_hold_update(replica);
}

void
log_hold_give_up(struct replica *replica, uint64_t index)
{
    if (!replica->raft)
        return;
    advance(replica, index);
    log_hold_update(replica);
}
