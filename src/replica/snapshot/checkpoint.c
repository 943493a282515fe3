/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes checkpoints in the background, and then compacts the log.
 *
 *   step          a crash during it leaves
 *   take_file     a temporary file, which the next start deletes
 *   persist_now   (only if the machine persists itself) its previous state, and the full log
 *   cut           the new checkpoint and a log that overlaps it; startup skips the overlap
 *   prune         old checkpoint files, which the next checkpoint deletes
 *
 * Invariants:
 * - The header and the state are captured without suspending in between, so they have one index.
 * - The log is compacted only up to a checkpoint that is durable.
 * - A Raft group writes one checkpoint at a time, and begins none while it loads a snapshot.
 */
#include "base/amount.h"
#include "base/audit_act.h"
#include "base/mutation.h"
#include "base/units.h"
#include "core/io/space.h"
#include "replica/history/folder.h"
#include "replica/propose/propose.h"
#include "replica/replica.h"
#include "replica/send/busy.h"
#include "replica/snapshot/checkpoint.h"
#include "base/sometimes.h"
#include "replica/history/recorder.h"
#include "replica/snapshot/log_hold.h"
#include "replica/snapshot/persist.h"
#include "replica/snapshot/transfer.h"
#include "replica/state/log.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/shard.h"
#include "replica/state/replica.h"
#include "skein/error.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

/* A checkpoint pauses after this many bytes, to share the shard and the disk. */
#define PIECE_BYTES ((uint64_t)256 << 10)
#define FREEING_NS (20 * MS_NS)
#define FREEING_TURNS_MAX 100u
/* An old checkpoint file is kept as a spare for the next checkpoint to overwrite, unless it exceeds
 * twice the latest checkpoint's size plus this slack. */
#define SPARE_SLACK_BYTES (UINT64_C(1) << 20)
#define RETRY_NS (1000 * MS_NS)

struct save_sink {
    struct replica_sink base;
    struct replica *replica;
    struct checkpoint_info info;
    struct progress_task task;
    /* Created lazily, so that nothing suspends before the capture. */
    struct checkpoint_writer *writer;
    uint64_t since_pause_bytes;
    uint64_t written_bytes;
    struct checkpoint_pace pace;
};

static int
create(struct save_sink *save)
{
    return save->writer ? 0 : checkpoint_create(&save->writer, save->replica->dir, &save->info);
}

static int
persist_now(struct replica *replica, struct raft_snapshot *out_snapshot)
{
    struct checkpoint_info info;
    /* Do not persist a quarantined state, which may have stopped in the middle of an entry. Also
     * check for damage that a timer or a local read has found, so that it leads to a quarantine
     * instead of a failed persist, which would stop the node. */
    if (replica->quarantine.cause != QUARANTINE_NONE || persist_machine_failed(replica))
        return -SKEIN_ECANCELED;
    checkpoint_describe(replica, &info);
    recorder_sync(replica);
    if (out_snapshot)
        *out_snapshot = info.snapshot;
    audit_act(AUDIT_ACT_CAPTURES, replica, NULL, info.snapshot.index);
    return persist_take(replica, &info);
}

static int
pause_for(struct checkpoint_pace *pace, uint64_t pause_ns)
{
    int rc = pause_ns ? skein_sleep(skein_deadline_in(pause_ns)) : 0;
    pace->disk.step_begun_ns = skein_now_ns();
    return rc;
}

static int
write_piece(struct replica_sink *sink, const void *data, size_t count)
{
    struct save_sink *save = BASE_CONTAINER_OF(sink, struct save_sink, base);
    struct replica_pin *pin = &save->replica->room.file.pin;
    int rc = save->replica->checkpoint.is_abandoned ? -SKEIN_ECANCELED : create(save);
    if (rc == 0)
        rc = checkpoint_write(save->writer, data, count);
    save->since_pause_bytes += count;
    save->written_bytes += count;
    if (rc == 0 && save->since_pause_bytes >= PIECE_BYTES) {
        save->since_pause_bytes = 0;
        progress_reach(&save->task, save->written_bytes);
        uint64_t pause_ns =
            checkpoint_pace_write_ns(&save->pace, save->written_bytes, skein_now_ns());
        save->replica->room.file.written_bytes = save->written_bytes;
        room_post(save->replica);
        /* If the table is on disk, the log can be truncated without this file, so the write may be
         * abandoned when it pins too much space. Otherwise it must finish. */
        if (persist_is_machines(save->replica))
            rc = pin_check(pin, save->written_bytes, NULL, 0);
        else
            pin_look(pin, save->written_bytes);
        bool is_urgent = pin_is_urgent(pin) || replica_is_held(save->replica);
        (void)!pause_for(&save->pace, is_urgent ? 0 : pause_ns);
    }
    /* Keep persisting during a long write, or newly applied changes would pile up in memory. */
    if (rc == 0 && persist_is_machines(save->replica) && checkpoint_is_time(save->replica))
        rc = persist_now(save->replica, NULL);
    return rc == 0 && save->replica->host->ending ? -SKEIN_ECANCELED : rc;
}

/* Writes the state to a checkpoint file. The log need not be synced first, because Raft applies
 * only entries that are already durable on this node. */
static int
save(struct replica *replica, struct save_sink *save)
{
    audit_act(AUDIT_ACT_CAPTURES, replica, NULL, save->info.snapshot.index);
    /* A witness's file has no content at all, so that nobody can take it for an empty store. */
    int rc = witness_is_self(replica)
                 ? 0
                 : sessions_save(replica->sessions, replica->host->options.machine_ops,
                                 replica->machine, &save->base);
    if (rc == 0)
        rc = create(save);
    if (rc < 0) {
        if (save->writer)
            checkpoint_abort(save->writer);
        return rc;
    }
    return checkpoint_commit(save->writer);
}

/* Deletes the checkpoint file once the machine has persisted a newer state itself. */
static void
drop_file(struct replica *replica)
{
    char path[4096];
    if (replica->checkpoint.file_index == 0)
        return;
    checkpoint_path(replica->dir, replica->checkpoint.file_index, path, sizeof path);
    replica->checkpoint.file_index = 0;
    (void)!skein_file_unlink(path, 0);
}

static int
pause_removal(void *arg)
{
    struct checkpoint_pace *pace = arg;
    if (pace->replica->host->ending)
        return -SKEIN_ECANCELED;
    return pause_for(pace, checkpoint_pace_remove_ns(pace, skein_now_ns()));
}

static void
prune(struct replica *replica)
{
    const struct host *host = replica->host;
    struct checkpoint_pace pace;
    checkpoint_pace_init(&pace, replica, skein_now_ns());
    const struct checkpoint_gently gently = {pause_removal, &pace,
                                             host->options.checkpoint_spare_bytes_min};
    /* Sync the history's directory before old files are recycled. Otherwise a crash could bring
     * back a deleted base file of the history after its bytes have been overwritten. */
    int rc = host->options.history ? skein_file_sync_directory(host->options.history->dir) : 0;
    bool may_return = rc < 0 && rc != -ENOENT;
    /* A file that is being read may be unlinked, but must not be truncated or recycled. */
    bool is_read = host->sends.active > 0 || host->checkpoints.backups_open > 0;
    (void)!checkpoint_prune(replica->dir, host->options.checkpoints_kept,
                            is_read || may_return ? NULL : &gently);
    uint64_t spare_bytes = checkpoint_spare_bytes(replica->dir);
    if (spare_bytes > 2 * replica->checkpoint.file_bytes + SPARE_SLACK_BYTES)
        checkpoint_remove_spare(replica->dir, &gently);
    else
        replica->room.spare_file_bytes = spare_bytes;
}

/* Whether the next checkpoint, and the log until then, would not fit even without the history. */
static bool
is_crowded(const struct replica *replica)
{
    const struct account_disk disk = account_disk(replica->host->options.account);
    struct backend_space space;
    /* Ask the file system for the free space, because the node's account does not yet reflect the
     * files that were just deleted. */
    if (disk.total_bytes == 0 || file_space(replica->dir, &space) < 0)
        return false;
    return space.free_bytes + disk.items[ACCOUNT_HISTORY] + replica->room.spare_file_bytes <
           amount_less(disk.floor_bytes, replica->room.needed.bytes) +
               replica->room.state_bytes / 4 * 5;
}

/* Keeps fewer old checkpoints than checkpoints_kept while the disk lacks space for the next
 * checkpoint. Without a new checkpoint, the log could never be truncated again. */
static void
thin_out(struct replica *replica)
{
    const struct replica_options *options = &replica->host->options;
    uint32_t count = options->checkpoints_kept;
    while (count > 1 && is_crowded(replica) && !replica->receive.receiver) {
        count -= count / 8 + 1;
        (void)!checkpoint_prune(replica->dir, count, NULL);
    }
    if (count < options->checkpoints_kept)
        replica_log(replica, OBS_WARN, "disk space is short: fewer checkpoints are kept", "kept=%u",
                    count);
}

/* Records, for the node's account of disk space, the size of the new checkpoint file and the space
 * that it will free: the previous file and the log since then. */
static void
begin_file(struct replica *replica)
{
    const struct replica_checkpoint *checkpoint = &replica->checkpoint;
    struct replica_room *room = &replica->room;
    pin_begin(&room->file.pin, replica, "checkpoint");
    room->file.pin.is_checkpoint = true;
    room->file.index = replica->applied_index;
    room->file.bytes = room->state_bytes;
    room->file.written_bytes = 0;
    room->file.freed_bytes = checkpoint->file_bytes + room_log_bytes(replica);
}

/* Ends the space accounting for a checkpoint. If space is short, it first waits for the old log to
 * be freed. Reserving the next checkpoint's space before that would make the node refuse writes
 * meanwhile. */
static void
end_file(struct replica *replica)
{
    struct host *host = replica->host;
    for (uint32_t i = 0; i < FREEING_TURNS_MAX && checkpoint_lacks_room(replica); i++) {
        bool has_more = wal_free_space(host->wal);
        if (skein_sleep(skein_deadline_in(FREEING_NS)) < 0 || !has_more)
            break;
    }
    if (host->options.checkpoints_kept > 1 && checkpoint_lacks_room(replica)) {
        thin_out(replica);
        (void)!skein_sleep(skein_deadline_in(FREEING_NS));
    }
    pin_end(&replica->room.file.pin);
    replica->room.file.index = 0;
}

static void
cut(struct replica *replica, const struct raft_snapshot *snapshot, uint64_t log_bytes, bool is_file)
{
    skein_assert(replica->checkpoint.busy && snapshot->index >= replica->checkpoint.index);
    uint64_t from = checkpoint_keep_from(replica, snapshot->index, log_bytes);
    replica->checkpoint.index = snapshot->index;
    if (replica->checkpoint.covered_log_bytes < log_bytes)
        replica->checkpoint.covered_log_bytes = log_bytes;
    replica->counters.checkpoints_taken++;
    raft_compact(replica->raft, snapshot, from);
    replica_signal(replica);
    log_hold_update(replica);
    wal_compact(replica->host->wal, replica->log_group, snapshot->index, snapshot->term);
    checkpoint_forget_samples(replica, from);
    if (!is_file) {
        drop_file(replica);
        return;
    }
    replica->checkpoint.file_index = snapshot->index;
    if (!replica->receive.receiver)
        prune(replica);
}

static void
note_roster(const struct replica *replica, struct checkpoint_info *info)
{
    _Static_assert(ROSTER_BYTES_MAX <= CHECKPOINT_NOTE_BYTES_MAX, "a roster fits into a header");
    struct wire_writer out = {0};
    if (!replica->roster.count)
        return;
    roster_encode(&out, &replica->roster);
    skein_assert(out.count <= sizeof info->note);
    info->note_bytes = (uint32_t)out.count;
    memcpy(info->note, out.data, out.count);
    wire_writer_deinit(&out);
}

void
checkpoint_describe(const struct replica *replica, struct checkpoint_info *out_info)
{
    *out_info = (struct checkpoint_info){.snapshot = {.index = replica->applied_index,
                                                      .term = replica->applied_term,
                                                      .config = replica->config},
                                         .time_ms = replica->log_time_ms,
                                         .edition = edition_pack(replica->edition)};
    note_roster(replica, out_info);
    memcpy(out_info->cluster, replica->host->identity.map.cluster, 16);
}

/* Returns whether a checkpoint file of a table on disk would fit without leaving so little space
 * that writes are refused. */
static bool
has_room_for_copy(const struct replica *replica)
{
    const struct account_disk disk = account_disk(replica->host->options.account);
    uint64_t bytes = replica->room.is_measured ? replica->room.state_bytes : 0;
    return bytes <= amount_less(disk.freeable_bytes, disk.reserve_bytes / 2) &&
           (bytes < disk.slack_bytes || disk.slack_bytes == 0);
}

static int
take_file(struct replica *replica, struct raft_snapshot *out_snapshot)
{
    struct save_sink sink = {.base.write = write_piece, .replica = replica};
    checkpoint_pace_init(&sink.pace, replica, skein_now_ns());
    checkpoint_describe(replica, &sink.info);
    recorder_sync(replica);
    replica->checkpoint.wanted = false;
    if (mutation_on(MUTATION_INDEX_WITHOUT_DATA))
        (void)!skein_sleep(skein_deadline_in(20 * MS_NS));
    *out_snapshot = sink.info.snapshot;
    if (mutation_on(MUTATION_LOG_CUT_EARLY))
        wal_compact(replica->host->wal, replica->log_group, out_snapshot->index,
                    out_snapshot->term);
    begin_file(replica);
    replica_progress_begin(replica, &sink.task, PROGRESS_CHECKPOINT, 0);
    progress_phase(&sink.task, "writing", replica->room.state_bytes);
    int rc = save(replica, &sink);
    progress_end(&sink.task);
    struct replica_room *room = &replica->room;
    if (rc < 0 || persist_is_machines(replica))
        pin_end(&room->file.pin);
    if (rc == 0 && room->is_measured)
        room->other_bytes = amount_less(sink.written_bytes + room->other_bytes, room->file.bytes);
    room->file.bytes = room->spare_file_bytes = 0;
    if (rc == 0)
        replica->checkpoint.file_bytes = sink.written_bytes;
    else if (!replica->checkpoint.is_abandoned)
        replica->checkpoint.wanted |= sink.pace.is_wanted; /* the request remains open */
    return rc;
}

/* Whether a follower is receiving the current file, and so needs both the file and the log after
 * it. That claim ends when the log has grown by more than catchup_log_bytes. */
static bool
is_file_needed(const struct replica *replica)
{
    return replica->checkpoint.file_index > 0 && replica->host->sends.active > 0 &&
           snapshot_send_keeps(replica) != UINT64_MAX;
}

/* A machine that persists itself gets a file only on request. The log is then compacted at the
 * file's index, so that Raft offers the file to followers. The machine must be persisted first,
 * because a restart begins from its own state. */
static int
take(struct replica *replica)
{
    bool own = persist_is_machines(replica), is_file = !own || replica->checkpoint.wanted;
    struct raft_snapshot snapshot, persisted;
    uint64_t log_bytes = replica->checkpoint.log_bytes, begun_ns = skein_now_ns();
    replica->checkpoint.begun_ns = begun_ns;
    int rc = 0, file_rc = 0;
    if (is_file)
        rc = own && !has_room_for_copy(replica) ? -ENOSPC : take_file(replica, &snapshot);
    /* If there is no space for the file, drop the request for it, but still persist the table. A
     * caller that still needs a file will ask again. */
    if (own && (rc == -ENOSPC || rc == -SKEIN_ENOMEM)) {
        is_file = replica->checkpoint.wanted = false;
        file_rc = rc;
        rc = 0;
    }
    if (rc == 0 && own)
        rc = persist_now(replica, &persisted);
    if (rc < 0)
        return rc;
    if (!is_file)
        snapshot = persisted;
    buggify_pause("checkpoint.before_compaction");
    sometimes_if(snapshot.index < replica->checkpoint.index, "checkpoint.overtaken_by_snapshot");
    /* Do not compact if a newer snapshot from the leader has arrived meanwhile. */
    if (snapshot.index >= replica->checkpoint.index && (is_file || !is_file_needed(replica)))
        cut(replica, &snapshot, log_bytes, is_file);
    replica_log(replica, OBS_INFO, is_file ? "checkpoint" : "persisted",
                "index=%" PRIu64 " ms=%" PRIu64, snapshot.index,
                (skein_now_ns() - begun_ns) / 1000000);
    return file_rc;
}

static bool
may_take(const struct replica *replica)
{
    return replica->raft && !replica_is_halted(replica) && replica->applied_index > 0 &&
           !replica->load;
}

static bool
due(const struct replica *replica)
{
    return may_take(replica) && !replica->checkpoint.is_claimed &&
           (replica->checkpoint.wanted || checkpoint_is_time(replica));
}

/* Logs only changes of the outcome, because a failed checkpoint is retried every second. */
static void
note_outcome(struct replica *replica, int rc)
{
    if (rc < 0) {
        sometimes("checkpoint.failed");
        replica->checkpoint.failures++;
    }
    if (rc == replica->checkpoint.failure)
        return;
    replica->checkpoint.failure = rc;
    if (rc == 0)
        obs_log(OBS_INFO, "replica", "checkpoints succeed again", "node=%u group=%u",
                replica->host->options.node, replica_number(replica));
    else
        replica_log(replica, OBS_ERROR, "no checkpoint can be written: the log grows until one can",
                    "error=%s dir=%s", skein_error_name(rc), replica->dir);
}

static void
take_turn(struct replica *replica)
{
    replica->checkpoint.busy = true;
    replica->checkpoint.is_abandoned = false;
    uint64_t padded_bytes = replica->room.padded_bytes;
    int rc = take(replica);
    if (rc == 0 && !persist_is_machines(replica))
        replica->room.covered_padded_bytes = padded_bytes;
    if (rc == -SKEIN_ECANCELED && replica->checkpoint.is_abandoned)
        rc = 0;
    if (replica->room.file.index)
        end_file(replica);
    room_post(replica);
    /* A failure is not fatal, because the log still has every entry. */
    if (!replica->host->ending && replica->quarantine.cause == QUARANTINE_NONE)
        note_outcome(replica, rc);
    /* So that a dormant partition reports the outcome too. */
    skein_wake_all(&replica->host->schedule.awakened);
    if (rc < 0 && !replica->host->ending)
        (void)!skein_sleep(skein_deadline_in(RETRY_NS));
    replica->checkpoint.busy = false;
    skein_wake_all(&replica->checkpoint.ended);
    if (due(replica))
        checkpoint_signal(replica);
}

void
checkpoint_run_claimed(void *arg)
{
    struct replica *replica = arg;
    skein_assert(replica->checkpoint.busy);
    /* Wake the backup that waits for the capture. It is safe to do so early, because the backup
     * runs only once this fiber suspends, which is after the capture. */
    skein_wake_all(&replica->checkpoint.ended);
    if (!may_take(replica)) {
        replica->checkpoint.busy = false;
        return;
    }
    replica->checkpoint.claimed_index = replica->applied_index;
    replica->checkpoint.wanted = true;
    take_turn(replica);
}

/* Waits until a group is signalled, or the checkpoint interval of some group ends. */
static void
wait_for_work(struct host *host)
{
    uint64_t until_ns = SKEIN_NEVER;
    for (uint32_t i = 0; i < host->group_count && host->options.checkpoint_interval_ns; i++) {
        const struct replica *replica = host->groups[i];
        uint64_t end_ns =
            may_take(replica) && !replica->checkpoint.busy && !replica->checkpoint.is_claimed
                ? checkpoint_interval_end_ns(replica)
                : SKEIN_NEVER;
        until_ns = end_ns < until_ns ? end_ns : until_ns;
    }
    (void)!skein_wait(&host->checkpoints.wake, until_ns);
    for (uint32_t i = 0; i < host->group_count && host->options.checkpoint_interval_ns; i++)
        if (due(host->groups[i]))
            checkpoint_signal(host->groups[i]);
}

void
checkpoint_run(void *arg)
{
    struct host *host = arg;
    while (!host->ending && !skein_cancelled()) {
        struct skein_list *first = list_pop_front(&host->checkpoints.due);
        struct replica *replica = first ? LIST_ENTRY(first, struct replica, checkpoint.link) : NULL;
        if (replica && due(replica))
            busy_expect(host, busy_capture_ms(replica));
        if (!replica)
            wait_for_work(host);
        else if (due(replica) && !replica->checkpoint.busy) /* an abandoned backup may be writing */
            take_turn(replica);
    }
}

void
checkpoint_note_applied(struct replica *replica, uint64_t index, uint64_t bytes)
{
    checkpoint_note_log(replica, index, bytes);
    if (replica->host->wal)
        replica->room.padded_bytes += wal_take_written(replica->host->wal);
    room_post(replica);
    recorder_note_changes(replica);
    write_limit_on_applied(replica->host, replica->checkpoint.log_bytes - bytes,
                           replica->checkpoint.log_bytes);
    if (due(replica))
        checkpoint_signal(replica);
    else if (replica->host->options.checkpoint_interval_ns &&
             index == replica->checkpoint.index + 1)
        skein_wake_one(&replica->host->checkpoints.wake); /* its interval timer must be armed */
}
