/* SPDX-License-Identifier: Apache-2.0 */
/* When a checkpoint is due, how fast it is written, and how much of the log is kept. */
#include <string.h>

#include "base/amount.h"
#include "base/units.h"
#include "disk/wal/wal_block.h"
#include "raft/inspect.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "replica/snapshot/checkpoint.h"
#include "replica/snapshot/log_hold.h"
#include "replica/snapshot/transfer.h"
#include "replica/state/replica.h"
#include "replica/upgrade/edition_raise.h"
#include "skein/fiber.h"
#include "skein/shard.h"
#include "table/compactor.h"

/* The pause after each piece of an urgent checkpoint, and of an ordinary one (32 MiB/s). */
#define PAUSE_NS_MIN (1 * MS_NS)
#define PAUSE_NS_MAX (8 * MS_NS)

/* A state above this size is not checkpointed until the log has grown by a quarter of the state.
 * That limits write amplification to four. */
#define LARGE_BYTES (UINT64_C(256) << 20)

/* The default of checkpoint_log_bytes. An operator who sets a lower value wants a short log, so
 * can_wait then postpones checkpoints only if the state is large. */
#define DEFAULT_LOG_BYTES (UINT64_C(64) << 20)
/* The log that a restart replays is limited to this many times checkpoint_log_bytes, or to the
 * checkpoint's size if that is larger. */
#define REPLAY_FACTOR 32u

/* Entries that every member already has may take only 1/REPLICATED_DIVISOR of keep_log_bytes in
 * memory. */
#define REPLICATED_DIVISOR 16u
#define REPLICATED_BYTES_MIN (UINT64_C(1) << 20)

#define PADDING_BYTES_MIN (UINT64_C(1) << 20)

#define GOLDEN UINT64_C(0x9e3779b97f4a7c15)
#define SHARE_BYTES_MIN (UINT64_C(256) << 10)

/* This host's share of a log budget of @bytes. The active hosts of a driver divide the budget among
 * themselves. A dormant host gets less: the budget divided by the number of all hosts. */
static uint64_t
share_of(const struct host *host, uint64_t bytes)
{
    const struct driver *driver = host->driver;
    uint32_t count = driver->host_count - (host->schedule.is_dormant ? 0 : driver->dormant_count);
    uint64_t least = bytes < SHARE_BYTES_MIN ? bytes : SHARE_BYTES_MIN;
    if (count <= 1)
        return bytes;
    return bytes / count > least ? bytes / count : least;
}

static uint64_t
growth_wanted(const struct replica *replica)
{
    uint64_t least = share_of(replica->host, replica->host->options.checkpoint_log_bytes);
    uint64_t file = persist_is_machines(replica) ? 0 : replica->checkpoint.file_bytes;
    /* Vary the threshold between 50% and 150%, so that partitions under equal load do not all write
     * their checkpoints at the same time. */
    if (replica->host->driver->host_count > 1)
        least = least / 2 +
                least / 256 * ((replica->host->raft_id + replica->checkpoint.index) * GOLDEN >> 56);
    /* A partition always counts as large, because a node writes the checkpoints of many
     * partitions. */
    bool is_large = file > LARGE_BYTES || replica->host->options.is_partition;
    return is_large && file / 4 > least ? file / 4 : least;
}

/* Returns the disk space that a checkpoint would free. */
static uint64_t
obsolete_bytes(const struct replica *replica)
{
    uint64_t log_bytes = room_log_bytes(replica);
    if (persist_is_machines(replica) || !replica->room.is_measured)
        return log_bytes;
    return amount_less(replica->checkpoint.file_bytes + log_bytes, replica->room.state_bytes);
}

/*
 * Returns whether a partition that is being split several times should postpone its checkpoint
 * until the last split. The keys that it has given away stay on disk until then. So it may wait
 * only if a restart would have the memory to load those keys, and if the next splits do not need
 * their disk space.
 */
static bool
awaits_last_split(const struct replica *replica)
{
    struct account *account = replica->host->options.account;
    return replica->fence.is_shrinking &&
           obsolete_bytes(replica) + replica->room.state_bytes < account_memory_room(account) &&
           replica->room.state_bytes < account_disk(account).slack_bytes / 4;
}

/* Returns whether the checkpoint can be postponed. If the log is mostly live data, a checkpoint
 * would only move that data. */
static bool
can_wait(const struct replica *replica, uint64_t log_bytes)
{
    const struct replica_options *options = &replica->host->options;
    uint64_t least = options->checkpoint_log_bytes, file_bytes = replica->checkpoint.file_bytes;
    struct raft_status status;
    if (persist_is_machines(replica) || !replica->room.is_measured || !options->account ||
        (least < DEFAULT_LOG_BYTES / options->group_count && file_bytes <= LARGE_BYTES))
        return false;
    /* Do not wait if the entries in memory have grown too large, because only a checkpoint frees
     * them (drop_replicated). */
    raft_status(replica->raft, &status);
    if (status.log_bytes >=
            share_of(replica->host, options->keep_log_bytes) + growth_wanted(replica) ||
        options->log)
        return false;
    /* Do not wait if the log is too long for a restart, which takes time for it. With several Raft
     * groups it also holds the whole log in memory, in addition to the state. */
    if (log_bytes >= amount_max(REPLAY_FACTOR * least, file_bytes) ||
        log_bytes >= room_share_of(replica, account_memory_room(options->account)) / 2)
        return false;
    return obsolete_bytes(replica) < replica->room.state_bytes / 2 || awaits_last_split(replica);
}

static uint64_t
uncovered_entry_count(const struct replica *replica)
{
    return replica->applied_index -
           amount_max(replica->checkpoint.index, replica->checkpoint.persisted_index);
}

/* Returns whether the log's padding justifies a checkpoint. Each sync writes whole blocks, so
 * isolated writes fill the log with padding. The checkpoint must free a segment, and write at most
 * twice as much as it frees. */
static bool
is_log_padded(const struct replica *replica, uint64_t log_bytes)
{
    /* Count at most one block of padding per entry, because a shared log also charges this replica
     * for other replicas' entries. */
    uint64_t bytes = amount_min(room_log_bytes(replica) - log_bytes,
                                uncovered_entry_count(replica) * WAL_BLOCK_BYTES);
    return bytes >= share_of(replica->host, replica->host->options.segment_bytes) /
                        replica->host->group_count &&
           bytes >= amount_max(growth_wanted(replica), PADDING_BYTES_MIN) &&
           (persist_is_machines(replica) || bytes >= replica->room.state_bytes / 2);
}

/* Returns whether the log is long enough for a checkpoint. On a tight disk, a checkpoint is due
 * early, once the obsolete data is as large as this replica's share of the remaining space. Less
 * than one segment of log does not count, because only whole segments are freed. */
static bool
is_log_long(const struct replica *replica)
{
    const struct replica_options *options = &replica->host->options;
    uint64_t log_bytes = replica->checkpoint.log_bytes - replica->checkpoint.covered_log_bytes;
    if (log_bytes >= growth_wanted(replica) && !can_wait(replica, log_bytes))
        return true;
    if (is_log_padded(replica, log_bytes))
        return true;
    uint64_t bytes = obsolete_bytes(replica);
    if (options->checkpoints_kept > 1) /* a checkpoint may free older files too */
        bytes = amount_max(bytes, log_bytes);
    if (bytes < options->segment_bytes && replica->room.page_bytes == 0)
        return false;
    bytes += replica->room.page_bytes;
    const struct account_disk disk = account_disk(options->account);
    return bytes >= room_share_of(replica, amount_less(disk.slack_bytes, options->segment_bytes)) &&
           disk.freeable_bytes >= replica->room.needed.bytes;
}

/* Schedules a checkpoint after a split's keys were dropped, because until then a restart would load
 * those keys in addition to their new partitions. The checkpoint waits until half of the state is
 * obsolete, so that any series of splits writes the state at most once more. */
void
fence_note_pruned(struct replica *replica)
{
    replica->fence.has_pruned = false;
    if (persist_is_machines(replica))
        replica->checkpoint.persist_wanted = true;
    else if (awaits_last_split(replica))
        replica->fence.has_pruned = true;
    else if (obsolete_bytes(replica) >= amount_max(replica->room.state_bytes, SHARE_BYTES_MIN))
        replica->checkpoint.wanted = true;
    checkpoint_signal(replica);
}

void
fence_set_shrinking(struct replica *replica, bool is_shrinking)
{
    bool has_ended = replica->fence.is_shrinking && !is_shrinking;
    replica->fence.is_shrinking = is_shrinking;
    if (has_ended)
        edition_heard(replica->host); /* the group may have fallen asleep with its edition held */
    if (replica->fence.has_pruned && !awaits_last_split(replica))
        fence_note_pruned(replica);
}

bool
checkpoint_lacks_room(const struct replica *replica)
{
    const struct account_disk disk = account_disk(replica->host->options.account);
    return disk.free_bytes < disk.floor_bytes + replica->room.state_bytes;
}

bool
checkpoint_is_time(const struct replica *replica)
{
    const struct replica_options *options = &replica->host->options;
    if (replica->checkpoint.persist_wanted)
        return true;
    if (replica->applied_index <= replica->checkpoint.index)
        return false;
    if (is_log_long(replica))
        return true;
    if (options->checkpoint_entries &&
        uncovered_entry_count(replica) >= options->checkpoint_entries)
        return true;
    return options->checkpoint_interval_ns && skein_now_ns() >= checkpoint_interval_end_ns(replica);
}

uint64_t
checkpoint_interval_end_ns(const struct replica *replica)
{
    uint64_t interval_ns = replica->host->options.checkpoint_interval_ns;
    return interval_ns && replica->applied_index > replica->checkpoint.index
               ? replica->checkpoint.begun_ns + interval_ns
               : SKEIN_NEVER;
}

static uint64_t
log_write_count(const struct replica *replica)
{
    struct wal_stats stats;
    wal_stats(replica->host->wal, &stats);
    return stats.writes;
}

void
checkpoint_pace_init(struct checkpoint_pace *pace, const struct replica *replica, uint64_t now_ns)
{
    *pace = (struct checkpoint_pace){.replica = replica,
                                     .is_wanted = replica->checkpoint.wanted,
                                     .begun_log_bytes = replica->checkpoint.log_bytes,
                                     .disk = disk_pace_begin(log_write_count(replica), now_ns)};
}

/* How much the log may grow while a file is written. The default is half the growth that triggers a
 * checkpoint. If the entries are not kept in memory (drop_replicated), it may be 3/8 of the file's
 * size. This bounds the log that a restart must replay. */
static uint64_t
growth_allowed(const struct replica *replica, uint64_t file_bytes)
{
    struct raft_status status;
    raft_status(replica->raft, &status);
    uint64_t half = growth_wanted(replica) / 2, by_file = file_bytes / 8 * 3;
    uint64_t keep = share_of(replica->host, replica->host->options.keep_log_bytes);
    bool fills_memory = status.log_bytes > keep + half || persist_is_machines(replica);
    return fills_memory || by_file < half ? half : by_file;
}

/* Whether the checkpoint must speed up to finish within growth_allowed, assuming that it is as
 * large as the previous one. Bounding the log takes priority over the clients' latency. */
static bool
is_behind(const struct checkpoint_pace *pace, uint64_t written_bytes)
{
    const struct replica_checkpoint *checkpoint = &pace->replica->checkpoint;
    uint64_t file_bytes =
        written_bytes > checkpoint->file_bytes ? written_bytes : checkpoint->file_bytes;
    uint64_t allowed = growth_allowed(pace->replica, file_bytes);
    uint64_t grown = checkpoint->log_bytes - pace->begun_log_bytes;
    /* Write the very first checkpoint at full speed unless it was explicitly requested, because
     * there is no earlier size to plan with. */
    if (grown >= allowed || (checkpoint->file_bytes == 0 && !pace->is_wanted))
        return true;
    return (double)written_bytes * (double)allowed < (double)file_bytes * (double)grown;
}

uint64_t
checkpoint_pace_write_ns(struct checkpoint_pace *pace, uint64_t written_bytes, uint64_t now_ns)
{
    const struct replica *replica = pace->replica;
    uint64_t pause_ns = disk_pace_pause_ns(&pace->disk, log_write_count(replica), now_ns);
    const struct table_memory memory = table_memory();
    if (memory.turnover_bytes > 0)
        return 0;
    if (is_behind(pace, written_bytes) || memory.delayed_bytes > 0)
        return PAUSE_NS_MIN;
    uint64_t least_ns = pace->is_wanted ? PAUSE_NS_MIN : PAUSE_NS_MAX;
    return pause_ns > least_ns ? pause_ns : least_ns;
}

/* Returns the pause between the steps of removing the old file. Once the next checkpoint is due,
 * the removal may take half of the disk's time, because that checkpoint cannot begin until the old
 * file is gone. */
uint64_t
checkpoint_pace_remove_ns(struct checkpoint_pace *pace, uint64_t now_ns)
{
    const struct replica *replica = pace->replica;
    uint64_t pause_ns = disk_pace_pause_ns(&pace->disk, log_write_count(replica), now_ns);
    if (checkpoint_lacks_room(replica))
        return 0;
    return checkpoint_is_time(replica) ? pause_ns / DISK_PACE_FACTOR : pause_ns;
}

/* Returns the first index to keep in memory. Entries are kept for followers that lag slightly, and
 * for followers that are receiving a snapshot. */
static uint64_t
first_kept(const struct replica *replica, uint64_t index, uint64_t bytes_at_index, uint64_t keep)
{
    uint64_t from = index + 1;
    for (uint32_t i = replica->checkpoint.sample_count; i > 0; i--) {
        const struct log_sample *sample = &replica->checkpoint.samples[i - 1];
        if (sample->index <= index && sample->bytes + keep >= bytes_at_index)
            from = sample->index;
    }
    uint64_t wanted = snapshot_send_keeps(replica);
    return wanted < from ? wanted : from;
}

uint64_t
checkpoint_keep_from(const struct replica *replica, uint64_t index, uint64_t bytes_at_index)
{
    return first_kept(replica, index, bytes_at_index,
                      share_of(replica->host, replica->host->options.keep_log_bytes));
}

void
checkpoint_forget_samples(struct replica *replica, uint64_t before)
{
    uint32_t gone = 0;
    while (gone < replica->checkpoint.sample_count &&
           replica->checkpoint.samples[gone].index < before)
        gone++;
    replica->checkpoint.sample_count -= gone;
    memmove(replica->checkpoint.samples, replica->checkpoint.samples + gone,
            replica->checkpoint.sample_count * sizeof(replica->checkpoint.samples[0]));
}

/* Drops the entries that every member has from memory. Only a restart needs them, and it reads them
 * from the disk. A shared log is the exception: a replica that leaves it hands over its entries
 * from memory (wal_shared_leave). */
static void
drop_replicated(struct replica *replica, uint64_t index)
{
    if (!replica->raft || replica->host->options.log)
        return;
    uint64_t from = checkpoint_keep_from(replica, index, replica->checkpoint.log_bytes);
    const struct replica_options *options = &replica->host->options;
    /* Drop applied entries once memory holds too many. A member that lags further is served from
     * the disk. */
    if (options->catchup_log_bytes > 0 && raft_figures(replica->raft).log_bytes >
                                              options->keep_log_bytes + options->catchup_log_bytes)
        raft_drop_applied(replica->raft, from);
    uint64_t keep = amount_max(options->keep_log_bytes / REPLICATED_DIVISOR, REPLICATED_BYTES_MIN);
    from = amount_max(from, first_kept(replica, index, replica->checkpoint.log_bytes, keep));
    from = raft_drop_replicated(replica->raft, from);
    /* Discard the samples of the dropped entries, except for the last sample at or before the first
     * entry in memory. first_kept needs that sample to keep the entry at the next checkpoint. */
    while (replica->checkpoint.sample_count > 1 && replica->checkpoint.samples[1].index <= from)
        checkpoint_forget_samples(replica, replica->checkpoint.samples[0].index + 1);
}

void
checkpoint_note_log(struct replica *replica, uint64_t index, uint64_t bytes)
{
    uint64_t step =
        share_of(replica->host, replica->host->options.keep_log_bytes) / (REPLICA_LOG_SAMPLES / 2) +
        1;
    uint64_t last = replica->checkpoint.sample_count
                        ? replica->checkpoint.samples[replica->checkpoint.sample_count - 1].bytes
                        : 0;
    if (replica->checkpoint.sample_count == 0 || replica->checkpoint.log_bytes - last >= step) {
        if (replica->checkpoint.sample_count == REPLICA_LOG_SAMPLES)
            checkpoint_forget_samples(replica, replica->checkpoint.samples[1].index);
        skein_assert(replica->checkpoint.sample_count < REPLICA_LOG_SAMPLES);
        replica->checkpoint.samples[replica->checkpoint.sample_count++] =
            (struct log_sample){.index = index, .bytes = replica->checkpoint.log_bytes};
        drop_replicated(replica, index);
    }
    replica->checkpoint.log_bytes += bytes;
}

void
control_compact(struct replica *replica)
{
    if (!replica->raft || replica->load || replica->checkpoint.index == 0)
        return;
    uint64_t from = replica->checkpoint.index + 1, sending = snapshot_send_keeps(replica);
    from = sending < from ? sending : from;
    raft_drop_entries(replica->raft, from);
    log_hold_give_up(replica, replica->checkpoint.index);
    checkpoint_forget_samples(replica, from);
}
