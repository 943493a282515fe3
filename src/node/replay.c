/* SPDX-License-Identifier: Apache-2.0 */
#include "node/process.h"

#include <errno.h>
#include <stdio.h>

#include "cluster/partition/api/api_outbox.h"
#include "cluster/partition/node.h"
#include "disk/explain.h"
#include "replica/history/folder.h"
#include "replica/locks/protocol.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"
#include "skein/file.h"
#include "skein/shard.h"

#define PIECE_BYTES ((size_t)256 << 10)

/* The backup of a partitioned service is one snapshot with a part for each (node/backup.h). A part
 * follows its length, so it passes through a file. */
struct parts {
    const struct replay *replay;
    struct replica_sink to_file;
    int file;
    uint64_t file_bytes;
    struct wire_writer held;
};

static const struct adapter *
adapter_of(struct replica *replica)
{
    return ((struct adapted *)replica_machine(replica))->adapter;
}

static int
flush(struct parts *parts)
{
    size_t count = parts->held.count;
    parts->held.count = 0;
    parts->file_bytes += count;
    return count ? skein_file_pwrite(parts->file, parts->held.data, count,
                                     parts->file_bytes - count, 0)
                 : 0;
}

static int
write_to_file(struct replica_sink *sink, const void *data, size_t count)
{
    struct parts *parts = BASE_CONTAINER_OF(sink, struct parts, to_file);
    wire_put_raw(&parts->held, data, count);
    return parts->held.count >= PIECE_BYTES ? flush(parts) : 0;
}

static int
put_part(struct parts *parts, struct replica *replica, struct replica_sink *sink)
{
    parts->file_bytes = 0;
    int rc = adapter_of(replica)->ops.snapshot_save(replica_machine(replica), &parts->to_file);
    if (rc < 0 || (rc = flush(parts)) < 0)
        return rc;
    uint8_t *piece = wire_put_space(&parts->held, PIECE_BYTES);
    parts->held.count = 0;
    wire_store(piece, parts->file_bytes, 8);
    rc = sink->write(sink, piece, 8);
    for (uint64_t at = 0; rc == 0 && at < parts->file_bytes;) {
        uint64_t left = parts->file_bytes - at;
        ssize_t got =
            skein_file_pread(parts->file, piece, left < PIECE_BYTES ? left : PIECE_BYTES, at);
        if (got <= 0)
            return got < 0 ? (int)got : -SKEIN_EEOF;
        rc = sink->write(sink, piece, (size_t)got);
        at += (uint64_t)got;
    }
    return rc;
}

static int
save_parts(void *arg, struct replica_sink *sink)
{
    struct parts *parts = arg;
    const struct partition_map *map = parts->replay->map;
    const char *name = adapter_of(parts->replay->parts[0].replica)->ops.name;
    int rc = node_snapshot_put_head(sink, name + strlen(NODE_MACHINE_PREFIX),
                                    partition_map_owning_count(map), 0);
    for (uint32_t i = 0; i < map->count && rc == 0; i++) {
        const struct partition *partition = partition_at(map, i);
        struct replica *replica = replay_replica(parts->replay, partition->id);
        const struct skein_partition_range keep = partition_range(map, partition);
        if (partition_is_empty(map, partition))
            continue;
        /* The map may know of a finished pruning that the partition's own cut lacks. */
        rc = partition_api_prune_offline(replica, &keep);
        if (rc == 0)
            rc = put_part(parts, replica, sink);
    }
    return rc;
}

static int
save_partitions(const struct replay *replay, const char *dir, const char *path, char out_why[512])
{
    static const struct replica_machine_ops ops = {.snapshot_save = save_parts};
    struct parts parts = {replay, {write_to_file}};
    struct backup_state state = {&ops, (void *[]){&parts}, 1,
                                 .registry = offline_registry(replay_replica(replay, 0))};
    state.log_edition = replica_edition(replay_replica(replay, 0)).log;
    for (uint32_t i = 0; i < replay->count; i++) {
        const struct replica *replica = replay->parts[i].replica;
        if (replica_log_time_ms(replica) > state.time_ms)
            state.time_ms = replica_log_time_ms(replica);
        if (replica_edition(replica).machine > state.edition)
            state.edition = replica_edition(replica).machine;
    }
    /* The backup has one edition, and no place for the cursors of a migration. */
    for (uint32_t i = 0; i < replay->count; i++) {
        const struct adapted *adapted = replica_machine(replay->parts[i].replica);
        if (adapter_is_migrating(adapted) ||
            (adapted->adapter->extras.migrate && adapter_edition(adapted) != state.edition)) {
            snprintf(out_why, 512,
                     "the partitions were being migrated to edition %u at that time; choose a time "
                     "before or after that",
                     state.edition);
            return -SKEIN_EBUSY;
        }
    }
    char *temporary = history_path(dir, "part");
    int rc = parts.file = skein_file_open(temporary, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
    if (rc < 0) {
        disk_explain(rc, "cannot create", temporary, out_why);
    } else {
        const struct history_chain root = history_chain_of(replay_replica(replay, 0));
        rc = backup_write(path, &state, root.lineage, out_why);
        skein_close(parts.file);
    }
    wire_writer_deinit(&parts.held);
    mem_free(temporary);
    return rc;
}

/* ---- the journal (docs/design/recovery.md) ---- */

struct journal {
    struct replay_observer observer;
    struct parts out;
    struct wire_writer step; /* its head, and what the machine has added since */
    bool is_wanted;
    int rc;
};

#define STEP_HEAD_BYTES 25

static void
end_step(struct journal *journal)
{
    if (journal->is_wanted && journal->step.count > STEP_HEAD_BYTES && journal->rc == 0) {
        wire_put_u32(&journal->out.held, (uint32_t)journal->step.count);
        journal->rc = write_to_file(&journal->out.to_file, journal->step.data, journal->step.count);
    }
    journal->step.count = 0;
}

/* A second run repeats all that the first has written, so the file needs no truncation. */
static void
begin_journal(struct replay_observer *observer)
{
    struct journal *journal = BASE_CONTAINER_OF(observer, struct journal, observer);
    journal->step.count = journal->out.held.count = journal->out.file_bytes = 0;
}

static void
begin_step(struct replay_observer *observer, const struct replay_step *next)
{
    struct journal *journal = BASE_CONTAINER_OF(observer, struct journal, observer);
    end_step(journal);
    journal->is_wanted = next->is_original && next->time_ms >= observer->from_ms;
    wire_put_u64(&journal->step, next->time_ms);
    wire_put_u32(&journal->step, next->id.partition);
    wire_put_u64(&journal->step, next->id.index);
    wire_put_u32(&journal->step, next->id.ordinal);
    wire_put_u8(&journal->step, next->transaction != 0);
    skein_assert(journal->step.count == STEP_HEAD_BYTES);
}

static int
end_journal(struct replay_observer *observer, const struct replay *replay, char out_why[512])
{
    struct journal *journal = BASE_CONTAINER_OF(observer, struct journal, observer);
    char from[MOMENT_TEXT_BYTES], until[MOMENT_TEXT_BYTES];
    end_step(journal);
    if (replay->from_ms > observer->from_ms)
        fprintf(stderr, "the changed rows are known from %s on\n",
                moment_format_time(replay->from_ms, from));
    if (replay->gap_until_ms > observer->from_ms)
        fprintf(stderr, "warning: a new partition's writes from %s to %s are missing\n",
                moment_format_time(replay->gap_from_ms, from),
                moment_format_time(replay->gap_until_ms, until));
    return journal->rc < 0 ? journal->rc : flush(&journal->out);
}

static int
write_journal(struct adapter *adapter, struct replay_job job, struct replay_report *out_report,
              char out_why[512])
{
    struct journal journal = {{job.moment.time_ms, begin_journal, begin_step, end_journal}};
    int rc = journal.out.file =
        skein_file_open(job.path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
    if (rc < 0)
        return disk_explain(rc, "cannot create", job.path, out_why);
    job.moment = (struct moment){MOMENT_LATEST};
    job.observer = &journal.observer;
    adapter->journal = &journal.step;
    rc = replay_backup(&job, out_report, out_why);
    adapter->journal = NULL;
    out_report->time_ms = 0;
    skein_close(journal.out.file);
    wire_writer_deinit(&journal.out.held);
    wire_writer_deinit(&journal.step);
    return rc;
}

/* ---- the replay ---- */

static void
use_disk(void *config, struct replica_machine_ops *out_ops)
{
    struct adapter *adapter = config;
    adapter->wants_disk = true;
    adapter->extras.is_durable = NULL; /* a flag's default says nothing about this state's size */
    adapter_choose_storage(adapter);
    *out_ops = adapter->ops;
}

int
node_replay(struct node_machine *machine, const char *history, const struct moment *moment,
            bool lists_changes, const char *path, struct replay_report *out_report,
            char out_why[512])
{
    bool has_choice = machine->adapter->extras.persist && !machine->adapter->ops.persist;
    const struct replay_machine service = {
        &machine->adapter->ops, machine->adapter, .save_partitions = save_partitions,
        .use_disk = has_choice ? use_disk : NULL, .cause_of = partition_outbox_cause};
    *out_report = (struct replay_report){0};
    char part[4096], dir[4096];
    unsigned tag = (unsigned)skein_random();
    snprintf(dir, sizeof dir, "%s.%08x.work", path, tag);
    if (snprintf(part, sizeof part, "%s.%08x.part", path, tag) >= (int)sizeof part)
        return disk_explain(-ENAMETOOLONG, "cannot write", path, out_why);
    const struct replay_job job = {&service, history, *moment, dir, part};
    int rc = lists_changes ? write_journal(machine->adapter, job, out_report, out_why)
                           : replay_backup(&job, out_report, out_why);
    if (rc == 0 && (rc = skein_file_rename_durable(part, path)) < 0)
        disk_explain(rc, "cannot rename to", path, out_why);
    if (rc < 0) {
        (void)!skein_file_unlink(part, 0);
        out_report->time_ms = 0;
    }
    return rc;
}
