/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loads a checkpoint file into the state machine, at startup or after Raft has accepted a snapshot.
 * A snapshot is loaded in three steps, so that the driver keeps answering its peers:
 *
 *   load_begin (driver) -> load_run (the receiving fiber) -> load_complete (driver)
 *
 * Invariant: while replica.load is set, nothing else reads or changes the machine. Entries that are
 * committed meanwhile wait here. The file is durable before the load begins, so after a crash
 * startup loads it again.
 */
#include "base/audit_act.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "disk/explain.h"
#include "raft/inspect.h"
#include "replica/apply/apply.h"
#include "replica/apply/internal.h"
#include "replica/apply/load.h"
#include "replica/upgrade/edition_raise.h"
#include "replica/digest/internal.h"
#include "replica/inspect.h"
#include "peer/conn/link_relay.h"
#include "replica/reconfig/members.h"
#include "replica/replica.h"
#include "replica/request/answer.h"
#include "replica/snapshot/persist.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/shard.h"

#include <inttypes.h>
#include <stdio.h>

#define REPORT_BYTES (64u << 10)

struct source {
    struct replica_source base;
    struct checkpoint_reader *reader;
    uint64_t read_bytes;
    struct progress_task task;
};

/* The content of a checkpoint file other than the machine's state. */
struct loaded {
    struct checkpoint_info info;
    struct roster roster;
};

struct load {
    struct raft_snapshot snapshot;
    struct loaded loaded;
    bool is_early; /* the load began before Raft accepted a snapshot (early_load.h) */
    bool done;
    int result;
    char why[512];
    struct raft_entry *entries; /* committed after the snapshot; Raft limits their number */
    size_t entry_count, entry_capacity;
};

static int
read_source(struct replica_source *base, void *data, size_t count)
{
    struct source *source = BASE_CONTAINER_OF(base, struct source, base);
    source->read_bytes += count;
    if (source->read_bytes % REPORT_BYTES < count)
        progress_reach(&source->task, source->read_bytes);
    return checkpoint_read(source->reader, data, count);
}

static void
tell_relay(const struct replica *replica, const struct roster *roster)
{
    struct host *host = replica->host;
    if (link_relays(host->link) && !host->link_started && replica == host->groups[0])
        link_relay_admit_stored(host->link, roster->peers, roster->count);
}

/*
 * Loads the state machine and the sessions from @reader, and closes it. @out_loaded must already
 * hold the file's header. The applied index is not changed. If @file_bytes is 0, the caller reports
 * the progress.
 */
static int
read_state(struct replica *replica, struct checkpoint_reader *reader, const char *path,
           uint64_t file_bytes, struct loaded *out_loaded, char out_why[512])
{
    struct source source = {.base.read = read_source, .reader = reader};
    const struct checkpoint_info *info = &out_loaded->info;
    int rc;
    out_loaded->roster = (struct roster){0};
    struct replica_edition edition = edition_unpack(info->edition);
    if (!edition_covers(edition_known(replica->host), edition)) {
        checkpoint_close(source.reader);
        return edition_explain(replica->host, edition, out_why);
    }
    if (info->note_bytes &&
        roster_decode(bytes_borrow(info->note, info->note_bytes), &out_loaded->roster) < 0) {
        snprintf(out_why, 512, "%.400s: its list of nodes is invalid", path);
        checkpoint_close(source.reader);
        return -SKEIN_ECORRUPT;
    }
    tell_relay(replica, &out_loaded->roster);
    if (file_bytes > 0)
        replica_progress_begin(replica, &source.task, PROGRESS_LOAD, 0);
    progress_phase(&source.task, "loading a checkpoint", file_bytes);
    checkpoint_read_ahead(source.reader);
    if (witness_is_self(replica))
        rc = checkpoint_verify(source.reader);
    else if ((rc = sessions_load(replica->sessions, replica->host->options.machine_ops,
                                 replica->machine, &source.base)) == 0)
        rc = checkpoint_finish(source.reader);
    progress_end(&source.task);
    /* The next checkpoint is scheduled and paced by the size of this one. */
    if (rc == 0)
        replica->checkpoint.file_bytes = source.read_bytes;
    const char *why = checkpoint_reader_why(source.reader);
    if (rc < 0 && why[0])
        snprintf(out_why, 512, "%s (the machine's state, %s)", why, skein_error_name(rc));
    else if (disk_is_environment_error(rc))
        disk_explain(rc, "cannot store the state that is being loaded in", replica->dir, out_why);
    else if (rc < 0)
        snprintf(out_why, 512,
                 "%.280s: the state machine does not accept the stored state (%s): it may be "
                 "another program's or a later build's, or snapshot_load may not read exactly what "
                 "snapshot_save wrote",
                 path, skein_error_name(rc));
    skein_shield(true);
    checkpoint_close(source.reader);
    skein_shield(false);
    return rc;
}

static int
read_file(struct replica *replica, const char *path, struct checkpoint_part part,
          struct loaded *out_loaded, char out_why[512])
{
    struct checkpoint_reader *reader;
    struct skein_stat stat = {0};
    int rc = checkpoint_open_part(&reader, path, part, replica->host->identity.map.cluster,
                                  &out_loaded->info, out_why);
    if (rc < 0)
        return rc;
    (void)!skein_file_stat(path, &stat);
    return read_state(replica, reader, path, stat.size_bytes, out_loaded, out_why);
}

static void
take_over(struct replica *replica, const struct checkpoint_info *info, const struct roster *roster)
{
    replica->roster = *roster;
    replica->edition = edition_unpack(info->edition);
    replica->applied_index = info->snapshot.index;
    replica->applied_term = info->snapshot.term;
    outcomes_skip(replica);
    replica->config = info->snapshot.config;
    if (info->time_ms > replica->log_time_ms)
        replica->log_time_ms = info->time_ms;
    log_clock_see(&replica->clock, info->time_ms, skein_now_ns());
    /* Wake transaction recovery, because the loaded state may hold locks. */
    skein_wake_all(&replica->parking.begun);
    room_post(replica);
    audit_act(AUDIT_ACT_LOADED, replica, NULL, 0);
}

static void
note_checkpoint(struct replica *replica, uint64_t index)
{
    replica->checkpoint.index = index;
    replica->checkpoint.covered_log_bytes = replica->checkpoint.log_bytes;
    replica->room.covered_padded_bytes = replica->room.padded_bytes;
    replica->checkpoint.sample_count = 0;
}

void
load_stand_at(struct replica *replica, const struct checkpoint_info *info,
              const struct roster *roster)
{
    tell_relay(replica, roster);
    take_over(replica, info, roster);
    note_checkpoint(replica, info->snapshot.index);
}

int
load_at_start(struct replica *replica, const char *path, struct checkpoint_info *out_info,
              char out_why[512])
{
    struct loaded loaded;
    int rc = read_file(replica, path, (struct checkpoint_part){0}, &loaded, out_why);
    if (rc < 0)
        return rc;
    load_stand_at(replica, &loaded.info, &loaded.roster);
    replica->checkpoint.file_index = loaded.info.snapshot.index;
    *out_info = loaded.info;
    return persist_is_machines(replica) ? persist_take(replica, &loaded.info) : 0;
}

int
load_alone(struct replica *replica, const char *path, struct checkpoint_part part,
           char out_why[512])
{
    struct loaded loaded;
    int rc = read_file(replica, path, part, &loaded, out_why);
    if (rc == 0)
        load_stand_at(replica, &loaded.info, &loaded.roster);
    return rc;
}

static void
drop_entries(struct load *load)
{
    for (size_t i = 0; i < load->entry_count; i++)
        bytes_unref(&load->entries[i].data);
    load->entry_count = 0;
}

void
load_drop(struct replica *replica)
{
    struct load *load = replica->load;
    if (!load)
        return;
    drop_entries(load);
    mem_free(load->entries);
    mem_free(load);
}

void
load_begin(struct replica *replica, const struct raft_snapshot *snapshot)
{
    if (!replica->load)
        replica->load = mem_zalloc(sizeof *replica->load);
    struct load *load = replica->load;
    drop_entries(load); /* they belong to an older load, which this snapshot supersedes */
    backlog_drop(replica);
    load->done = load->done && load->is_early && load->snapshot.index == snapshot->index;
    load->is_early = false;
    load->snapshot = *snapshot;
    note_checkpoint(replica, snapshot->index);
    replica->checkpoint.file_index =
        load->done && persist_is_machines(replica) ? 0 : snapshot->index;
    skein_wake_all(&replica->checkpoint.ended); /* the scrubber may have the old file open */
    if (load->done)
        replica_signal(replica);
    else
        snapshot_receive_signal(replica);
}

void
load_early_begin(struct replica *replica)
{
    skein_assert(replica->applied_index == 0 && (!replica->load || replica->load->is_early));
    if (!replica->load)
        replica->load = mem_zalloc(sizeof *replica->load);
    skein_assert(!replica->load->done);
    replica->load->is_early = true;
    raft_require_snapshot(replica->raft);
}

bool
load_is_early(const struct replica *replica)
{
    return replica->load && replica->load->is_early;
}

int
load_early(struct replica *replica, const struct raft_snapshot *expected, checkpoint_get_fn *get,
           void *owner, char out_why[512])
{
    static const char name[] = "from the leader";
    struct loaded *loaded = &replica->load->loaded;
    const struct raft_snapshot *found = &loaded->info.snapshot;
    struct checkpoint_reader *reader;
    int rc = checkpoint_open_stream(&reader, get, owner, name, replica->host->identity.map.cluster,
                                    &loaded->info, out_why);
    if (rc < 0)
        return rc;
    if (found->index == expected->index && found->term == expected->term &&
        raft_config_equal(&found->config, &expected->config))
        return read_state(replica, reader, "the leader's snapshot", 0, loaded, out_why);
    checkpoint_close(reader);
    snprintf(out_why, 512, "the checkpoint %s is not the one that was announced", name);
    return -SKEIN_EIDENTITY;
}

int
load_early_commit(struct replica *replica)
{
    struct load *load = replica->load;
    skein_assert(load->is_early && !load->done);
    int rc = persist_is_machines(replica) ? persist_take(replica, &load->loaded.info) : 0;
    load->snapshot = load->loaded.info.snapshot;
    load->done = rc == 0;
    replica_signal(replica);
    return rc;
}

bool
load_wanted(const struct replica *replica)
{
    return replica->load && !replica->load->done && !replica->load->is_early;
}

void
load_run(struct replica *replica)
{
    struct load *load = replica->load;
    struct raft_snapshot snapshot = load->snapshot;
    char path[4096];
    skein_assert(!load->done);
    sometimes_if(replica->checkpoint.busy, "snapshot.load_waits_for_checkpoint");
    while ((replica->checkpoint.busy || replica->checkpoint.stream_count > 0) &&
           !replica->host->ending)
        if (skein_wait(&replica->checkpoint.ended, SKEIN_NEVER) < 0)
            return;
    if (digest_forget(replica) < 0)
        return;
    skein_assert(replica->host->ending ||
                 (replica->checkpoint.stream_count == 0 && replica->room.file.index == 0));
    checkpoint_path(replica->dir, snapshot.index, path, sizeof path);
    int rc = read_file(replica, path, (struct checkpoint_part){0}, &load->loaded, load->why);
    if (rc == 0 && persist_is_machines(replica))
        rc = persist_take(replica, &load->loaded.info);
    buggify_pause("snapshot.slow_load");
    if (replica->host->ending || load->snapshot.index != snapshot.index)
        return;
    load->result = rc;
    load->done = true;
    replica_signal(replica);
}

bool
load_holds(struct replica *replica, const struct raft_entry *entries, size_t count)
{
    struct load *load = replica->load;
    if (!load)
        return false;
    for (size_t i = 0; i < count; i++) {
        mem_grow(&load->entries, &load->entry_capacity, load->entry_count, sizeof *load->entries);
        load->entries[load->entry_count] = entries[i];
        load->entries[load->entry_count++].data = bytes_ref(entries[i].data);
    }
    return true;
}

static void
end_quarantine(struct replica *replica)
{
    replica->quarantine.odd_until_ns = 0;
    if (replica->quarantine.cause == QUARANTINE_NONE)
        return;
    /* If the state machine still fails after the load, stop the node. Otherwise it would copy the
     * state again and again. */
    if (persist_machine_failed(replica))
        return;
    quarantine_lift(replica);
    replica->counters.states_replaced++;
    replica_log(replica, OBS_INFO, "the quarantined state is replaced", "from=%u",
                replica->receive.from);
}

void
load_complete(struct replica *replica)
{
    struct load *load = replica->load;
    if (!load || !load->done)
        return;
    if (load->is_early) {
        /* Make Raft adopt the snapshot, because the sender may have died before sending its
         * RAFT_SNAPSHOT message. The next Ready then calls load_begin. */
        (void)raft_adopt_snapshot(replica->raft, &load->snapshot);
        return;
    }
    if (load->result < 0) {
        host_fail(replica->host, load->result, "%s", load->why);
        return;
    }
    uint64_t index = load->snapshot.index;
    take_over(replica, &load->loaded.info, &load->loaded.roster);
    skein_assert(replica->applied_index == index && replica->backlog.count == 0);
    apply_forget_proposals(replica, index);
    raft_applied(replica->raft, index);
    replica->counters.snapshots_installed++;
    replica_log(replica, OBS_INFO, "snapshot installed", "index=%" PRIu64 " behind=%zu", index,
                load->entry_count);
    members_sync_group(replica);
    membership_refresh(replica);
    end_quarantine(replica);
    replica->load = NULL;
    sometimes_if(load->entry_count > 0, "snapshot.entries_committed_during_load");
    apply_entries(replica, load->entries, load->entry_count);
    apply_reads(replica);
    drop_entries(load);
    mem_free(load->entries);
    mem_free(load);
    checkpoint_signal(replica);
}

uint64_t
replica_loading_index(const struct replica *replica)
{
    return replica->load ? replica->load->loaded.info.snapshot.index : replica->checkpoint.index;
}

bool
replica_machine_is_whole(const struct replica *replica)
{
    return !replica->load && !replica_is_halted(replica);
}
