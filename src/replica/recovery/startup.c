/* SPDX-License-Identifier: Apache-2.0 */
/* Starts Raft from a data directory: loads the newest checkpoint, opens the log, and reconciles the
 * two. A crash can leave the checkpoint ahead of the log. The log never starts after the
 * checkpoint, unless files were lost. */
#include "base/amount.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "core/io/space.h"
#include "replica/apply/fatal.h"
#include "replica/apply/load.h"
#include "replica/history/recorder.h"
#include "replica/reconfig/members.h"
#include "replica/recovery/log_reload.h"
#include "replica/recovery/put_back.h"
#include "replica/recovery/recovery.h"
#include "replica/recovery/startup.h"
#include "replica/snapshot/backup_size.h"
#include "replica/snapshot/log_hold.h"
#include "replica/snapshot/persist.h"
#include "replica/state/audit_raft.h"
#include "replica/state/log.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/shard.h"
#include "disk/explain.h"
#include "disk/wal/wal_reload.h"
#include "disk/wal/wal_shared.h"
#include "raft/inspect.h"
#include "skein/error.h"
#include "table/disk_size.h"
#include "table/size.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* Finds out why the checkpoint at @path failed to load with @code. The file's checksums decide
 * that, because a state machine cannot tell damaged data from another version's format. */
static int
judge_failed_load(const struct replica *replica, const char *path, int code, char why[512])
{
    char damage[512];
    bool is_about_content =
        code == -SKEIN_ECORRUPT || code == -SKEIN_EFORMAT || code == -SKEIN_EEOF;
    if (!is_about_content || replica->host->failure < 0 ||
        mutation_on(MUTATION_UNREADABLE_IS_DAMAGE))
        return code;
    int rc = checkpoint_verify_newest(replica->dir, damage);
    if (rc < 0 && rc != code)
        memcpy(why, damage, sizeof damage);
    if (rc < 0)
        return rc;
    if (code != -SKEIN_ECORRUPT)
        return code;
    snprintf(why, 512,
             "%.250s is intact, but the state machine does not accept the stored state; nothing "
             "was changed; run the version that wrote it, or one whose snapshot_load reads exactly "
             "what that snapshot_save wrote",
             path);
    return -SKEIN_EFORMAT;
}

/* Returns by how much the tables grow when the restored files are loaded. Without @reads, it does
 * not read the files, and returns only an upper bound. */
static uint64_t
table_growth(const struct host *host, bool reads)
{
    uint64_t all_bytes = 0;
    for (uint32_t i = 0; i < host->group_count; i++) {
        const struct replica *replica = host->groups[i];
        struct table_size size;
        struct skein_stat stat;
        char path[4096];
        if (!room_measure(replica, &size) ||
            checkpoint_find(replica->dir, path, sizeof path, &(uint64_t){0}) < 0 ||
            skein_file_stat(path, &stat) < 0)
            continue;
        uint64_t bytes =
            reads ? backup_table_bytes(path, NULL) : TABLE_DISK_SIZE_FACTOR_MAX * stat.size_bytes;
        /* Subtract the size of the table's existing file, because the pages that an interrupted
         * load has left there are reused. */
        all_bytes += amount_less(bytes, size.file_bytes);
    }
    return all_bytes;
}

/* Checks that the tables on disk will fit before the first start after a restore loads them. The
 * restored files take space too, until the log has begun. The check comes first because the load
 * may take an hour. */
static int
check_room_for_tables(const struct host *host, char out_why[512])
{
    struct backend_space space;
    if (host->identity.log_begun || host->options.is_partition ||
        !persist_is_machines(host->groups[0]))
        return 0;
    uint64_t bytes = table_growth(host, false), log_bytes = host->options.segment_bytes;
    if (bytes == 0 || file_space(host->data_dir, &space) < 0 || space.total_bytes == 0 ||
        bytes + log_bytes <= space.free_bytes)
        return 0;
    bytes = table_growth(host, true);
    if (bytes == 0 || bytes + log_bytes <= space.free_bytes)
        return 0;
    snprintf(out_why, 512,
             "%.200s: the disk lacks at least %" PRIu64
             " MiB to build the table beside the restored file: the table needs %" PRIu64
             " MiB and the log %" PRIu64 " MiB, and %" PRIu64
             " MiB are free; enlarge the disk or free some space, and start again",
             host->data_dir, ((bytes + log_bytes - space.free_bytes) >> 20) + 1, (bytes >> 20) + 1,
             log_bytes >> 20, space.free_bytes >> 20);
    return -ENOSPC;
}

int
recover_checkpoint(struct replica *replica, struct raft_snapshot *out_snapshot, char out_why[512])
{
    char path[4096];
    uint64_t index;
    struct checkpoint_info info;
    struct roster roster = {0};
    int own = persist_load(replica, &info, &roster, out_why);
    if (own == 0)
        load_stand_at(replica, &info, &roster);
    if (own < 0 && own != -SKEIN_ENOTFOUND)
        return own;
    int rc = checkpoint_find(replica->dir, path, sizeof path, &index);
    /* Use the state that the state machine has persisted itself, unless a checkpoint file is newer.
     * A newer file means that a crash interrupted the loading of a snapshot. */
    if (own == 0 && (rc == -SKEIN_ENOTFOUND || (rc == 0 && index <= info.snapshot.index))) {
        /* Remember the obsolete checkpoint file, if there is one, so that it is deleted when the
         * state machine next persists its state. */
        replica->checkpoint.file_index = rc == 0 ? index : 0;
        *out_snapshot = info.snapshot;
        return 0;
    }
    if (rc == -SKEIN_ENOTFOUND) {
        out_snapshot->config =
            witness_config_of(replica->host->identity.map.ids, replica->host->identity.map.count);
        replica->config = out_snapshot->config;
        return 0;
    }
    if (rc < 0) {
        snprintf(out_why, 512, "%.400s: cannot be listed (%s)", replica->dir, skein_error_name(rc));
        return rc;
    }
    rc = load_at_start(replica, path, &info, out_why);
    if (rc < 0)
        return judge_failed_load(replica, path, rc, out_why);
    *out_snapshot = info.snapshot;
    return 0;
}

/* Fails if the log is missing. A node that has lost its log has forgotten its votes, and must not
 * continue under its Raft id. */
static int
check_log_exists(struct host *host, char out_why[512])
{
    struct skein_names names = {0};
    if (!host->identity.log_begun)
        return 0;
    int rc = skein_file_list(host->wal_dir, &names);
    if (rc < 0 && rc != -ENOENT && rc != -ENOTDIR && rc != -EIO)
        return disk_explain(rc, "cannot list", host->wal_dir, out_why);
    bool found = false; /* *.wal.free files do not count */
    for (size_t i = 0; rc == 0 && i < names.count; i++) {
        const char *end = strrchr(names.names[i], '.');
        found |= (end && strcmp(end, ".wal") == 0) || strcmp(names.names[i], WAL_SHARED_NAME) == 0;
    }
    if (rc == 0)
        skein_names_deinit(&names);
    if (found)
        return 0;
    snprintf(out_why, 512, "%.300s: the log is gone", host->wal_dir);
    return -SKEIN_ECORRUPT;
}

static int
record_log(struct host *host, char out_why[512])
{
    struct identity next = host->identity;
    next.log_begun = true;
    next.shares_log = host->options.log != NULL;
    int rc = identity_write(host->data_dir, &next);
    if (rc < 0)
        snprintf(out_why, 512, "%.400s/identity: cannot be written (%s)", host->data_dir,
                 skein_error_name(rc));
    else
        host->identity = next;
    return rc;
}

static int
open_log(struct host *host, struct wal_recovery *out_recovery, char out_why[512])
{
    int rc = 0;
    for (uint32_t i = 0; i < host->group_count && rc == 0; i++)
        rc = repair_load(host->groups[i], out_why);
    if (rc == 0)
        rc = check_log_exists(host, out_why);
    /* Update the identity before the log moves into a shared log. An older release then refuses the
     * directory, instead of treating the log as lost. */
    if (rc == 0 && host->options.log && host->identity.log_begun && !host->identity.shares_log)
        rc = record_log(host, out_why);
    if (rc < 0)
        return rc;
    struct wal_options options = {.dir = host->wal_dir,
                                  .segment_bytes = host->options.segment_bytes,
                                  .queue_bytes_max = UINT64_C(256) << 20,
                                  .on_damage = repair_on_damage,
                                  .scrub_period_ns = host->options.scrub_period_ns,
                                  .on_rot = scrub_on_rot,
                                  .inherits_holds = true,
                                  .owner = host};
    options.metrics = host->options.no_metrics ? WAL_METRICS_NONE : WAL_METRICS_PLAIN;
    options.progress = host->options.progress;
    options.identity.node = host->raft_id;
    for (uint32_t i = 0; i < 16; i++)
        options.identity.cluster[i] = host->identity.map.cluster[i];
    if (host->options.log)
        rc = wal_shared_join(host->options.log, &options, &host->wal, &host->groups[0]->log_group,
                             out_recovery, out_why);
    else
        rc = wal_open_unloaded(&host->wal, &options, log_reload_loaded_bytes_max(host),
                               &host->wal_scope, out_recovery, out_why);
    return rc < 0 || host->identity.log_begun ? rc : record_log(host, out_why);
}

/* Returns whether the log continues from @snapshot. After a crash between storing a snapshot and
 * restarting the log, the log may end before the snapshot or have another term at its index. The
 * caller then discards the log's entries. */
bool
recover_continues(const struct wal_group_recovery *log, const struct raft_snapshot *snapshot)
{
    if (snapshot->index == 0)
        return true;
    if (log->start_index == snapshot->index && log->entry_count == 0)
        return log->start_term == snapshot->term;
    for (size_t i = 0; i < log->entry_count; i++)
        if (log->entries[i].index == snapshot->index)
            return log->entries[i].term == snapshot->term;
    return log->entry_count > 0 && log->entries[0].index == snapshot->index + 1 &&
           log->start_index == snapshot->index && log->start_term == snapshot->term;
}

static void
raise_hard_state(struct raft_hard_state *hard_state, const struct raft_snapshot *snapshot)
{
    if (hard_state->term < snapshot->term) {
        sometimes("recovery.snapshot_term_ahead_of_log");
        /* This node cannot have voted in the snapshot's term, or the log would have that term. */
        hard_state->term = snapshot->term;
        hard_state->vote = RAFT_NONE;
    }
    if (hard_state->commit < snapshot->index)
        hard_state->commit = snapshot->index;
}

/* Returns the length of a lease, which is the least time that an election timeout can take
 * (raft.h), or 0 if leases are off. */
static uint64_t
lease_ns(const struct replica_options *options)
{
    return options->lease_drift_ppm ? (options->election_ticks - 2) * options->tick_ns : 0;
}

static uint64_t
uncommitted_bytes_max(const struct host *host)
{
    uint64_t share = (UINT64_C(64) << 20) / host->group_count;
    return share > 1u << 20 ? share : 1u << 20;
}

/* Returns whether another version of the program has left its state in a table on disk, which this
 * version ignores because it keeps its state in memory. */
static bool
has_unread_table(const struct replica *replica)
{
    char path[4200];
    struct skein_stat stat;
    snprintf(path, sizeof path, "%.4000s/" ASIDE_TABLE_NAME, replica->dir);
    return !persist_is_machines(replica) && !witness_is_self(replica) &&
           skein_file_stat(path, &stat) == 0;
}

/* Checks that the log begins at or before the end of the checkpoint. */
static int
check_start(const struct replica *replica, const struct wal_group_recovery *log,
            const struct raft_snapshot *snapshot, char out_why[512])
{
    if (log->start_index > snapshot->index && has_unread_table(replica)) {
        snprintf(out_why, 512,
                 "%.250s: the state is in the folder " ASIDE_TABLE_NAME
                 ", which this program does not "
                 "read; nothing was changed; run the version that wrote it",
                 replica->dir);
        return -SKEIN_EFORMAT;
    }
    if (log->start_index > snapshot->index) {
        snprintf(out_why, 512,
                 "%.250s: the log begins after index %" PRIu64
                 " and the newest checkpoint is at %" PRIu64
                 ": a checkpoint file or the table is missing; put it back",
                 replica->host->wal_dir, log->start_index, snapshot->index);
        return -SKEIN_ECORRUPT;
    }
    if (replica->repairing && replica->promise.start_index > snapshot->index) {
        snprintf(out_why, 512,
                 "%.300s: the damaged log began after a checkpoint at %" PRIu64
                 " or later and the newest checkpoint is at %" PRIu64 ": put it back",
                 replica->host->wal_dir, replica->promise.start_index, snapshot->index);
        return -SKEIN_ECORRUPT;
    }
    return 0;
}

static int
open_raft(struct replica *replica, struct wal_group_recovery *log,
          const struct raft_snapshot *snapshot, char out_why[512])
{
    int rc = check_start(replica, log, snapshot, out_why);
    if (rc < 0)
        return rc;
    if (mutation_on(MUTATION_VOTE_FORGOTTEN))
        log->hard_state.vote = RAFT_NONE;
    bool promised = repair_merge(replica, &log->hard_state);
    raise_hard_state(&log->hard_state, snapshot);
    size_t entry_count = log->entry_count;
    bool continues = recover_continues(log, snapshot);
    if (!continues) {
        entry_count = 0;
        log->hard_state.commit = snapshot->index;
    }
    if (promised || !continues) {
        rc = wal_write_now(replica->host->wal,
                           (struct wal_write){.group = replica->log_group,
                                              .hard_state = &log->hard_state,
                                              .snapshot = continues ? NULL : snapshot});
        if (rc < 0) {
            snprintf(out_why, 512, "%.400s: cannot be written to (%s)", replica->host->wal_dir,
                     skein_error_name(rc));
            return rc;
        }
    }
    struct raft_options options = {.id = replica->host->raft_id,
                                   .seed = skein_random(),
                                   .election_ticks = replica->host->options.election_ticks,
                                   .heartbeat_ticks = 1,
                                   .election_rank = replica->host->options.election_rank,
                                   .quiesce_ticks = replica->host->options.quiesce_ticks,
                                   .append_bytes_max = replica->host->options.append_bytes_max
                                                           ? replica->host->options.append_bytes_max
                                                           : 1u << 20,
                                   .inflight_count_max = 256,
                                   .inflight_bytes_max = 16u << 20,
                                   .uncommitted_bytes_max = uncommitted_bytes_max(replica->host),
                                   .read_count_max = 65536,
                                   .write_before_apply = true,
                                   .witnesses_trail = true,
                                   .caller_catches_up = true,
                                   .pre_vote = true,
                                   .check_quorum = true,
                                   .step_down_on_removal = true,
                                   .lease_ns = lease_ns(&replica->host->options),
                                   .drift_ppm = replica->host->options.lease_drift_ppm,
                                   .hard_state = log->hard_state,
                                   .snapshot = *snapshot,
                                   .applied = snapshot->index,
                                   .entries = log->entries,
                                   .entry_count = entry_count,
                                   .promised_index = replica->promise.last_index,
                                   .promised_term = replica->promise.last_term};
    rc = raft_open(&replica->raft, &options);
    if (audit_is_on() && rc == 0)
        audit_raft_opened(replica);
    if (rc < 0)
        snprintf(out_why, 512,
                 "%.300s: log and checkpoint contradict each other (%s): start %" PRIu64
                 ", %zu entries, commit %" PRIu64 ", checkpoint %" PRIu64,
                 replica->host->wal_dir, skein_error_name(rc), log->start_index, log->entry_count,
                 log->hard_state.commit, snapshot->index);
    return rc;
}

static int
start_replica(struct replica *replica, struct wal_group_recovery *recovery,
              const struct raft_snapshot *snapshot, char out_why[512])
{
    size_t count = recovery->entry_count;
    /* Load the fatal-entry records before the Raft core is created, because the driver may run the
     * replica as soon as it has a core. */
    fatal_load(replica, count > 0 ? recovery->entries[count - 1].index : 0);
    int rc = open_raft(replica, recovery, snapshot, out_why);
    if (rc == 0)
        rc = log_reload_begin(replica, out_why);
    if (rc < 0)
        return rc;
    replica_log(replica, OBS_INFO, "directory read",
                "term=%" PRIu64 " checkpoint=%" PRIu64 " entries=%zu", recovery->hard_state.term,
                snapshot->index, recovery->entry_count);
    log_hold_begin(replica);
    replica->phase = REPLICA_FORMING;
    membership_refresh(replica);
    if (replica->config.count == 1 && replica->phase == REPLICA_RUNNING)
        raft_campaign(replica->raft);
    return 0;
}

int
recover_make_directories(struct host *host, char out_why[512])
{
    char path[4200];
    int rc = 0;
    if (host->group_count == 1)
        return 0;
    snprintf(path, sizeof path, "%s/groups", host->data_dir);
    rc = skein_file_mkdir(path, 0700);
    for (uint32_t i = 1; i < host->group_count && (rc == 0 || rc == -EEXIST); i++) {
        rc = skein_file_mkdir(host->groups[i]->dir, 0700);
        if (rc == -EEXIST) /* make an earlier process's renames durable */
            rc = skein_file_sync_directory(host->groups[i]->dir);
    }
    if (rc == 0 || rc == -EEXIST)
        rc = skein_file_sync_directory(path);
    if (rc == 0)
        rc = skein_file_sync_directory(host->data_dir);
    return rc < 0 ? disk_explain(rc, "cannot make the groups' directories in", path, out_why) : 0;
}

static int
start_all(struct host *host, struct wal_recovery *recovery, const struct raft_snapshot *snapshots,
          char out_why[512])
{
    int rc = 0;
    for (uint32_t i = 0; i < host->group_count && rc == 0; i++) {
        struct replica *replica = host->groups[i];
        struct wal_group_recovery own = wal_recovery_take(recovery, replica->log_group);
        rc = start_replica(replica, &own, &snapshots[i], out_why);
        if (rc == 0 && host->options.log)
            wal_shared_begin(host->options.log, replica->log_group);
        wal_group_recovery_deinit(&own);
        if (rc == 0)
            replica_signal(replica);
    }
    return rc;
}

int
recover_start(struct host *host, char out_why[512])
{
    struct wal_recovery recovery = {0};
    struct raft_snapshot *snapshots = mem_zalloc(host->group_count * sizeof *snapshots);
    host->raft_id = bootstrap_raft_id(host->options.node, host->identity.incarnation);
    int rc = check_room_for_tables(host, out_why);
    /* Let the history find its end while the directory is read. Until it has, it keeps every entry
     * that is applied in memory. */
    if (rc == 0 && host->identity.log_begun && !host->options.log && host->group_count == 1)
        recorder_sync(host->groups[0]);
    for (uint32_t i = 0; i < host->group_count && rc == 0; i++)
        rc = recover_checkpoint(host->groups[i], &snapshots[i], out_why);
    if (rc == 0)
        rc = open_log(host, &recovery, out_why);
    if (rc == 0)
        rc = start_all(host, &recovery, snapshots, out_why);
    wal_recovery_deinit(&recovery);
    mem_free(snapshots);
    return rc;
}

/* The group's state in memory, including entries that are not yet written to the log. */
static struct wal_group_recovery
state_of(const struct raft *raft)
{
    struct raft_status status;
    raft_status(raft, &status);
    struct wal_group_recovery state = {.hard_state = status.hard_state};
    raft_log_base(raft, &state.start_index, &state.start_term);
    state.entry_count = status.last_index - state.start_index;
    state.entries = mem_alloc((state.entry_count + 1) * sizeof *state.entries);
    for (size_t i = 0; i < state.entry_count; i++) {
        state.entries[i] = *raft_entry_at(raft, state.start_index + 1 + i);
        state.entries[i].data = bytes_ref(state.entries[i].data);
    }
    return state;
}

static void
leave_log(struct host *host)
{
    struct replica *replica = host->groups[0];
    /* Flush the pending unsynced writes with an empty synced write. A failed log refuses that
     * write, but then completes the pending writes with its error anyway. */
    if (replica->writes.pending_count > 0)
        (void)!wal_write_now(host->wal, (struct wal_write){.group = replica->log_group});
    skein_shield(true);
    while (replica->writes.pending_count > 0)
        (void)!skein_sleep(skein_deadline_in(UINT64_C(1000000)));
    skein_shield(false);
    struct wal_group_recovery state = {0};
    if (replica->raft)
        state = state_of(replica->raft);
    wal_shared_leave(host->options.log, replica->log_group, replica->raft ? &state : NULL);
}

void
recover_close_log(struct host *host)
{
    if (host->wal && host->options.log) {
        leave_log(host);
    } else if (host->wal) {
        wal_close(host->wal);
        skein_scope_join(&host->wal_scope);
        wal_free(host->wal);
    }
    host->wal = NULL;
}
