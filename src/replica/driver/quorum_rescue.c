/* SPDX-License-Identifier: Apache-2.0 */
/* Recovery after the loss of a quorum: reads the state in one node's data directory, and makes it
 * the initial state of a new cluster. */
#include "replica/apply/apply.h"
#include "disk/crash_log.h"
#include "obs/log.h"
#include "replica/apply/fatal.h"
#include "replica/driver/host.h"
#include "replica/fence.h"
#include "replica/session/outbox_records.h"
#include "replica/recovery/quorum_rescue.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "disk/explain.h"
#include "disk/wal/wal_inspect.h"
#include "replica/recovery/recovery.h"
#include "replica/recovery/quorum_rescue_internal.h"
#include "replica/membership/cluster_id.h"
#include "replica/recovery/startup.h"
#include "replica/replica.h"
#include "replica/session/sessions_internal.h"
#include "replica/snapshot/checkpoint.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "replica/recovery/machine_name.h"
#include "skein/shard.h"

void
rescue_report_deinit(struct rescue_report *report)
{
    mem_free(report->groups);
    report->groups = NULL;
    wire_writer_deinit(&report->lost_writes);
}

/* Logs the list of lost writes in pieces of 500 bytes instead of one line for each write, because
 * the logger limits how many lines an event may produce in a second. */
void
rescue_log_lost_writes(const struct rescue_report *report)
{
    const struct wire_writer *text = &report->lost_writes;
    const size_t piece_bytes_max = 500;
    for (size_t at = 0; at < text->count; at += piece_bytes_max) {
        size_t bytes = text->count - at < piece_bytes_max ? text->count - at : piece_bytes_max;
        obs_log(OBS_WARN, "replica", "left out of the recovery", "node=%u text=\"%.*s\"",
                report->node, (int)bytes, (const char *)text->data + at);
    }
}

/* ---- reading the old state ---- */

static uint64_t
larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Applies all log entries after the checkpoint, whether or not they were committed. */
static int
take_entries(struct rescue *rescue, struct replica *replica, const struct wal_group_recovery *log)
{
    fatal_load(replica, log->entry_count > 0 ? log->entries[log->entry_count - 1].index : 0);
    replica->fatal.lost_writes = &rescue->report->lost_writes;
    for (size_t i = 0; i < log->entry_count && rescue->host->failure == 0; i++) {
        const struct raft_entry *entry = &log->entries[i];
        if (entry->index <= replica->applied_index)
            continue;
        if (entry->index != replica->applied_index + 1) {
            snprintf(rescue->why, 512,
                     "%.300s: the log of group %u continues at index %" PRIu64
                     ", but the checkpoint ends at %" PRIu64
                     ": a checkpoint file is missing; put it back",
                     rescue->host->wal_dir, replica->group, entry->index, replica->applied_index);
            return -SKEIN_ECORRUPT;
        }
        apply_alone(replica, entry);
    }
    if (rescue->host->failure < 0)
        snprintf(rescue->why, 512, "%s", rescue->host->why);
    return rescue->host->failure;
}

static int
take_group(struct rescue *rescue, struct replica *replica, const struct wal_group_recovery *log)
{
    struct rescue_group *group = &rescue->report->groups[replica->group];
    struct raft_snapshot snapshot = {0};
    int rc = replica_open_machine(replica, rescue->why);
    if (rc == 0)
        rc = recover_checkpoint(replica, &snapshot, rescue->why);
    if (rc == 0)
        rc = repair_load(replica, rescue->why);
    if (rc < 0)
        return rc;
    bool skips = rescue->options->skips_state && log->start_index > snapshot.index;
    if (skips) {
        skein_assert(!rescue->options->confirmed);
        replica->applied_index = snapshot.index = log->start_index;
        replica->applied_term = snapshot.term = log->start_term;
    }
    bool continues = recover_continues(log, &snapshot);
    if (log->start_index > snapshot.index) {
        snprintf(rescue->why, 512,
                 "%.300s: the log of group %u begins after index %" PRIu64
                 ", but the newest checkpoint is at %" PRIu64
                 ": a checkpoint file or the table is missing; put it back",
                 rescue->host->wal_dir, replica->group, log->start_index, snapshot.index);
        return -SKEIN_ECORRUPT;
    }
    *group = (struct rescue_group){
        .term = larger(log->hard_state.term, snapshot.term),
        .vote_node = replica_raft_node(log->hard_state.vote),
        .commit_index = larger(continues ? log->hard_state.commit : 0, snapshot.index),
        .checkpoint_index = snapshot.index};
    if (continues)
        rc = take_entries(rescue, replica, log);
    if (skips)
        replica->config = (struct raft_config){0};
    group->last_index = replica->applied_index;
    group->last_term = replica->applied_term;
    group->term = larger(group->term, group->last_term);
    if (replica->repairing)
        group->promised_index = replica->promise.last_index;
    if (group->commit_index > group->last_index)
        group->promised_index = larger(group->promised_index, group->commit_index);
    if (group->promised_index <= group->last_index)
        group->promised_index = 0;
    return rc;
}

static void
note_damage(struct rescue_report *report, const struct wal_inspect *log)
{
    if (log->verdict == WAL_INSPECT_INTACT || log->verdict == WAL_INSPECT_TORN)
        return;
    snprintf(report->damage, sizeof report->damage, "%s", log->why);
    if (log->verdict == WAL_INSPECT_REPAIRABLE && log->summary.group < report->group_count)
        report->groups[log->summary.group].promised_index = log->summary.last_index;
}

/* Loads the checkpoint and applies the log of every Raft group, so that the state machines hold all
 * the data of this directory. */
static int
take_all(struct rescue *rescue)
{
    struct host *host = rescue->host;
    struct rescue_report *report = rescue->report;
    struct wal_inspect log = {0};
    int rc = wal_inspect(host->wal_dir, &log, rescue->why);
    if ((rc == -SKEIN_ENOTFOUND || rc == -ENOENT) && host->identity.log_begun)
        snprintf(report->damage, sizeof report->damage, "%.300s: the log is gone", host->wal_dir);
    if (rc == -SKEIN_ENOTFOUND || rc == -ENOENT) {
        rescue->why[0] = '\0';
        rc = 0;
    }
    for (uint32_t i = 0; i < host->group_count && rc == 0; i++) {
        struct wal_group_recovery own = wal_recovery_take(&log.log, i);
        rc = take_group(rescue, host->groups[i], &own);
        wal_group_recovery_deinit(&own);
    }
    if (rc == 0) {
        note_damage(report, &log);
        report->map_epoch = fence_offline_epoch(host->groups[0]);
        report->generation = fence_offline_generation(host->groups[0]);
    }
    report->config = host->groups[0]->config;
    wal_inspect_deinit(&log);
    return rc;
}

/* ---- the new state ---- */

struct file_sink {
    struct replica_sink base;
    struct checkpoint_writer *writer;
};

static int
write_piece(struct replica_sink *sink, const void *data, size_t count)
{
    return checkpoint_write(BASE_CONTAINER_OF(sink, struct file_sink, base)->writer, data, count);
}

/* A recovered test copy stays one, even if only a later version of its program has handlers. */
static int
note_recovery(const struct replica *root, const struct replica_machine_ops *ops)
{
    const uint8_t *id = root->host->identity.map.cluster;
    const struct outbox_doubt doubt = {OUTBOX_DOUBT_RECOVERY, skein_wall_ns() / 1000000};
    if (!ops->upgrade) /* only a user's machine has these callbacks */
        return 0;
    struct wire_writer changes = {0};
    (void)outbox_amend_copy(&changes, root->sessions->table, id, id);
    if (ops->outbox_edition > 0 && root->edition.machine >= ops->outbox_edition)
        outbox_amend_doubt(&changes, doubt);
    int rc = registry_amend(root->sessions->table, bytes_borrow(changes.data, changes.count));
    wire_writer_deinit(&changes);
    return rc;
}

static int
stage_group(struct rescue *rescue, struct replica *replica, const struct identity *next)
{
    char dir[RESCUE_PATH_BYTES];
    struct file_sink sink = {.base.write = write_piece};
    struct checkpoint_info info;
    int rc = 0;
    snprintf(dir, sizeof dir, "%s", rescue->dir);
    if (replica->group > 0) {
        if (snprintf(dir, sizeof dir, "%s/groups/%" PRIu32, rescue->dir, replica->group) >=
            (int)sizeof dir)
            return -ENAMETOOLONG;
        rc = skein_file_mkdir(dir, 0700);
    }
    if (rc < 0 || replica->applied_index == 0)
        return rc;
    if (replica->group == 0 && rescue->options->partition == 0 &&
        (rc = note_recovery(replica, rescue->options->machine_ops)) < 0)
        return rc;
    checkpoint_describe(replica, &info);
    info.snapshot.config = raft_config_of(next->map.ids, 1);
    info.note_bytes = 0; /* the roster was the old cluster's */
    memcpy(info.cluster, next->map.cluster, sizeof info.cluster);
    rc = checkpoint_create(&sink.writer, dir, &info);
    if (rc < 0)
        return rc;
    rc = sessions_save(replica->sessions, rescue->options->machine_ops, replica->machine,
                       &sink.base);
    if (rc == 0)
        return checkpoint_commit(sink.writer);
    checkpoint_abort(sink.writer);
    return rc;
}

/* Returns the id of the old cluster, whose nodes must be told that it has been replaced. If this
 * node was recovered before and is still the only member, those nodes belong to the cluster from
 * before the earlier recovery. */
static const uint8_t *
left_behind(const struct host *host)
{
    bool alone = host->groups[0]->config.count == 1;
    return host->identity.recovered && alone ? host->identity.former : host->identity.map.cluster;
}

/* Writes the new cluster's state to a staging directory. The identity file is written last, so its
 * presence shows that the directory is complete. */
static int
stage(struct rescue *rescue)
{
    struct host *host = rescue->host;
    struct identity next;
    char groups[RESCUE_PATH_BYTES + 8];
    identity_draw(&next, host->identity.name, host->identity.node);
    next.state = BOOTSTRAP_MEMBER;
    next.group_count = host->group_count;
    next.recovered = true;
    memcpy(next.former, left_behind(host), sizeof next.former);
    cluster_id_draw_successor(next.map.cluster, host->identity.map.cluster, next.node);
    next.map.ids[0] = bootstrap_raft_id(next.node, next.incarnation);
    next.map.count = 1;
    snprintf(groups, sizeof groups, "%s/groups", rescue->dir);
    int rc = skein_file_mkdir(rescue->dir, 0700);
    if (rc == 0)
        rc = skein_file_sync_directory(rescue->options->data_dir);
    if (rc == 0 && host->group_count > 1)
        rc = skein_file_mkdir(groups, 0700);
    for (uint32_t i = 0; i < host->group_count && rc == 0; i++)
        rc = stage_group(rescue, host->groups[i], &next);
    if (rc == 0 && host->group_count > 1)
        rc = skein_file_sync_directory(groups);
    if (rc == 0)
        rc = identity_write(rescue->dir, &next);
    return rc < 0
               ? disk_explain(rc, "cannot write the recovered state to", rescue->dir, rescue->why)
               : 0;
}

/* ---- the sequence of steps ---- */

static int
look_and_make(struct rescue *rescue)
{
    struct host *host = rescue->host;
    struct rescue_report *report = rescue->report;
    int rc = identity_read(rescue->options->data_dir, &host->identity, rescue->why);
    if (rc == -ENOENT || (rc == 0 && host->identity.state == BOOTSTRAP_UNINITIALIZED)) {
        snprintf(
            rescue->why, 512,
            rc == 0
                ? "%.400s: this directory has never been part of a cluster, so it holds nothing to "
                  "recover"
                : "%.400s: this is not a node's data directory, because it has no identity file",
            rescue->options->data_dir);
        return -SKEIN_ENOTFOUND;
    }
    if (rc < 0)
        return rc;
    /* rescue_run took the number of Raft groups from an earlier read of the identity file, before
     * it had the lock. If that read failed, the host was created with only one group. */
    if (host->identity.group_count != host->group_count) {
        snprintf(rescue->why, 512,
                 "%.400s/identity: could not be read on the first attempt; try again",
                 rescue->options->data_dir);
        return -EIO;
    }
    if (witness_is(host->identity.incarnation)) {
        snprintf(rescue->why, 512,
                 "%.400s: belongs to a witness and holds no data; use a full member's directory",
                 rescue->options->data_dir);
        return -SKEIN_ENOTFOUND;
    }
    memcpy(report->cluster_name, host->identity.name, sizeof report->cluster_name);
    memcpy(report->cluster, host->identity.map.cluster, sizeof report->cluster);
    report->node = host->identity.node;
    report->state = host->identity.state;
    report->group_count = host->group_count;
    report->groups = mem_zalloc(host->group_count * sizeof report->groups[0]);
    /* Attach the crash log, unless this tool lacks the node's state machine (is_foreign). For a
     * running node's log, which is attached already, the call does nothing. */
    if (!rescue->options->is_foreign)
        crash_log_attach(host->options.crash_log, host->data_dir, false);
    struct crash_activity activity = running_activity();
    activity.subject = host;
    struct crash_activity *previous = crash_set_activity(&activity);
    rc = take_all(rescue);
    (void)crash_set_activity(previous);
    if (rc == 0 && rescue->options->confirmed && fence_is_unfinished(host->groups[0])) {
        snprintf(rescue->why, 512,
                 "%.300s was created by a split that did not finish, so its data is inconsistent; "
                 "recover from another node, or restore a backup",
                 host->data_dir);
        return -SKEIN_ECORRUPT;
    }
    if (rc == 0 && rescue->options->confirmed)
        rc = stage(rescue);
    return rc == 0 && rescue->options->confirmed ? rescue_switch(rescue) : rc;
}

static int
go_on(struct rescue *rescue)
{
    enum rescue_progress progress;
    int rc = rescue_progress(rescue, &progress);
    if (rc < 0)
        return disk_explain(rc, "cannot look at", rescue->dir, rescue->why);
    if (progress == RESCUE_NONE)
        return look_and_make(rescue);
    if (!rescue->options->confirmed)
        return progress == RESCUE_PARTLY ? look_and_make(rescue)
                                         : rescue_check(rescue->options->data_dir, rescue->why);
    if (progress == RESCUE_PARTLY) {
        rc = rescue_discard(rescue);
        return rc < 0 ? rc : look_and_make(rescue);
    }
    rescue->report->finished = true;
    return rescue_switch(rescue);
}

int
rescue_run(const struct rescue_options *options, struct rescue_report *out_report,
           char out_why[512])
{
    struct rescue rescue = {.options = options, .report = out_report, .why = out_why};
    struct identity identity = {.group_count = 1};
    struct skein_stat stat;
    char why[512];
    *out_report = (struct rescue_report){0};
    out_why[0] = '\0';
    int rc = skein_file_stat(options->data_dir, &stat);
    if (rc < 0)
        return disk_explain(rc, "cannot look at", options->data_dir, out_why);
    if (snprintf(rescue.dir, sizeof rescue.dir, "%s/" RESCUE_NAME, options->data_dir) >=
        (int)sizeof rescue.dir)
        return -ENAMETOOLONG;
    if (identity_read(options->data_dir, &identity, why) < 0)
        identity.group_count = 1; /* look_and_make reports the error, once the lock is held */
    struct crash_log *own_log = options->crash_log ? NULL : crash_log_open();
    const struct replica_options replica = {.data_dir = options->data_dir,
                                            .crash_log = own_log ? own_log : options->crash_log,
                                            .partition = options->partition,
                                            .node = identity.node,
                                            .group_count = identity.group_count,
                                            .machine_ops = options->machine_ops,
                                            .machine_config = options->machine_config};
    rescue.host = host_create(&replica);
    rc = host_lock(rescue.host, out_why);
    if (rc == 0)
        rc = machine_name_check(options->data_dir, options->machine_ops->name, NULL, out_why);
    if (rc == 0)
        rc = go_on(&rescue);
    skein_shield(true);
    crash_log_close(own_log); /* close it before host_free unlocks the directory */
    rescue.host->options.crash_log = NULL;
    host_free(rescue.host);
    skein_shield(false);
    if (rc < 0 && out_why[0] == '\0')
        snprintf(out_why, 512, "%s", skein_error_text(rc));
    return rc;
}
