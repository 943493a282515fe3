/* SPDX-License-Identifier: Apache-2.0 */
#include "node/backup.h"

#include <stdio.h>

#include "base/mem.h"
#include "cluster/partition/api/commands.h"
#include "node/machine.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "replica/edition.h"
#include "replica/session/outbox_records.h"
#include "replica/pruning.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"
#include "replica/snapshot/state_stream.h"
#include "replica/status.h"
#include "skein/shard.h"
#include "table/table.h"
#include "table/view.h"

#define PARTS_STATE 1
#define HEAD_BYTES 10u

/* ---- the nodes that hold the partitions ---- */

static void
put_head(uint8_t head[HEAD_BYTES], const struct checkpoint_info *info)
{
    wire_store(head, info->time_ms, 8);
    wire_store(head + 8, edition_unpack(info->edition).machine, 2);
}

static int
offer_stream(struct transfer_source *source, struct state_stream *stream)
{
    uint8_t *piece = mem_alloc(TRANSFER_PIECE_BYTES);
    ssize_t count = HEAD_BYTES;
    int rc = 0;
    put_head(piece, state_stream_info(stream));
    while (count > 0 && (rc = transfer_offer(source, piece, (size_t)count)) == 0)
        count = state_stream_read(stream, piece, TRANSFER_PIECE_BYTES);
    mem_free(piece);
    return count < 0 ? (int)count : rc;
}

static int
offer_state(void *source, const struct checkpoint_info *info, struct checkpoint_reader *reader)
{
    uint8_t *piece = mem_alloc(TRANSFER_PIECE_BYTES);
    size_t count = HEAD_BYTES;
    put_head(piece, info);
    int rc = 0;
    while (rc == 0 && (rc = transfer_offer(source, piece, count)) == 0)
        rc = checkpoint_read_some(reader, piece, TRANSFER_PIECE_BYTES, &count);
    mem_free(piece);
    return rc == -SKEIN_EEOF ? checkpoint_finish(reader) : rc;
}

/* The source of one partition's state. If the state machine allows only one snapshot_save at a
 * time, the state is read from a checkpoint. */
struct source {
    struct transfer_source base;
    struct state_stream *stream;
    bool has_claim;
};

static int
claim(struct transfer_source *base)
{
    if (state_stream_is_offered(base->replica))
        return 0;
    int rc = replica_backup_claim(base->replica, SKEIN_NEVER);
    BASE_CONTAINER_OF(base, struct source, base)->has_claim = rc == 0;
    return rc;
}

static void
unclaim(struct transfer_source *base)
{
    struct source *source = BASE_CONTAINER_OF(base, struct source, base);
    if (source->has_claim)
        replica_backup_unclaim(base->replica);
    source->has_claim = false;
}

static int
capture(struct transfer_source *source)
{
    /* Check for a migration in progress, because a backup cannot store the migration's cursor. */
    bool was_migrating = adapter_is_migrating(replica_machine(source->replica));
    struct source *own = BASE_CONTAINER_OF(source, struct source, base);
    if (pruning_is_loading(source->replica) ||
        partition_shows_foreign(replica_machine(source->replica),
                                source->request.parts & TRANSFER_PRUNING))
        return -SKEIN_EBUSY;
    int rc = own->has_claim
                 ? replica_backup_begin(source->replica)
                 : state_stream_open(&own->stream, source->replica, STATE_STREAM_MACHINE, "backup");
    if (rc == 0 && (was_migrating || adapter_is_migrating(replica_machine(source->replica))))
        return -SKEIN_EBUSY;
    /* Fail if the partition's key range has changed since the request. A checkpoint taken after a
     * split may lack keys that the requesting node expects in this partition. */
    return rc == 0 && fence_generation(source->replica) != source->request.generation
               ? -SKEIN_EMOVED
               : rc;
}

/* Releases the claim on the checkpoint, and offers the checkpoint for transfer. Newer checkpoints
 * may now replace the file, because the reader has it open. */
static int
unclaim_and_offer(void *source, const struct checkpoint_info *info,
                  struct checkpoint_reader *reader)
{
    unclaim(source);
    return offer_state(source, info, reader);
}

static int
write_state(struct transfer_source *source)
{
    struct replica *replica = source->replica;
    struct replica_backup_file file;
    char why[512];
    struct state_stream *stream = BASE_CONTAINER_OF(source, struct source, base)->stream;
    if (stream)
        return offer_stream(source, stream);
    int rc = replica_backup_finish(replica, SKEIN_NEVER, &file);
    if (rc < 0)
        return rc;
    rc = replica_backup_read_state(replica, &file, unclaim_and_offer, source, why);
    replica_backup_close(replica, &file);
    return rc;
}

static void
release(struct transfer_source *base)
{
    unclaim(base);
    state_stream_close(BASE_CONTAINER_OF(base, struct source, base)->stream);
}

const struct transfer_source_ops node_source_ops = {sizeof(struct source), claim, capture,
                                                    write_state, release};

/* ---- the node that was asked ---- */

/* A backup in progress. All partitions are first collected in a temporary file, because the
 * checkpoint's header depends on all of them. */
struct backup {
    struct transfer_fetch fetch;
    struct backup_sink *sink;
    const char *name;
    uint64_t time_ms;
    uint16_t edition, outbox_edition;
    uint32_t count;
    uint64_t bytes[SKEIN_PARTITION_COUNT_MAX];
    uint8_t piece[TRANSFER_PIECE_BYTES];
};

static int
tick(struct transfer_fetch *fetch)
{
    struct backup_sink *sink = BASE_CONTAINER_OF(fetch, struct backup, fetch)->sink;
    int rc = sink->write(sink, NULL, 0);
    if (rc < 0)
        snprintf(fetch->why, 512, "cannot write the backup: %s", skein_error_text(rc));
    return rc;
}

static int
fetch_all(struct backup *backup)
{
    struct transfer_fetch *fetch = &backup->fetch;
    int rc = fetch->is_stale ? 0 : transfer_fetch_snapshot(fetch, PARTS_STATE, 0);
    if (rc < 0)
        return rc;
    fetch->begin = backup->count = 0;
    for (uint32_t slot = 0; slot < SKEIN_PARTITION_SLOT_COUNT; fetch->begin += fetch->bytes) {
        uint8_t head[HEAD_BYTES];
        rc = transfer_fetch_one(fetch, PARTS_STATE, slot, &slot);
        if (rc == TRANSFER_SKIPPED)
            continue;
        if (rc == 0 && (fetch->bytes < HEAD_BYTES || backup->count == SKEIN_PARTITION_COUNT_MAX))
            rc = -SKEIN_EPROTO;
        if (rc < 0 || (rc = transfer_fetch_read(fetch, head, sizeof head, fetch->begin)) < 0)
            return rc;
        /* All partitions must have the same edition. The backup records only one edition, so a
         * restore would otherwise skip the migration of some partitions. */
        if (backup->count > 0 && wire_load(head + 8, 2) != backup->edition) {
            snprintf(fetch->why, 512,
                     "the partitions differ in their editions; finish the upgrade on all nodes, "
                     "and try again");
            return -SKEIN_EBUSY;
        }
        /* Keep the latest log time of all partitions, so that time does not go back for any key
         * after a restore. */
        if (wire_load(head, 8) > backup->time_ms)
            backup->time_ms = wire_load(head, 8);
        if (wire_load(head + 8, 2) > backup->edition)
            backup->edition = (uint16_t)wire_load(head + 8, 2);
        backup->bytes[backup->count++] = fetch->bytes - HEAD_BYTES;
    }
    return 0;
}

static int
save_parts(void *arg, struct replica_sink *sink)
{
    struct backup *backup = arg;
    uint64_t at = 0;
    int rc =
        node_snapshot_put_head(sink, backup->name, backup->count, backup->fetch.missing_slot_count);
    for (uint32_t i = 0; i < backup->count && rc == 0; i++) {
        uint64_t left = backup->bytes[i];
        wire_store(backup->piece, left, 8);
        rc = sink->write(sink, backup->piece, 8);
        for (at += HEAD_BYTES; left > 0 && rc == 0;) {
            size_t count = left < TRANSFER_PIECE_BYTES ? (size_t)left : TRANSFER_PIECE_BYTES;
            rc = transfer_fetch_read(&backup->fetch, backup->piece, count, at);
            if (rc == 0)
                rc = sink->write(sink, backup->piece, count);
            at += count;
            left -= count;
        }
    }
    return rc;
}

/* A stale backup takes the roles and tokens as this member has them. */
static int
open_registry(struct backup *backup, struct root_access *root, struct table **out_registry,
              uint8_t out_cluster_id[CLUSTER_ID_BYTES])
{
    struct replica_status status;
    if (!backup->fetch.is_stale || !root->replica || !control_registry(root->replica))
        return root_access_snapshot(root, skein_deadline_in(backup->fetch.timeout_ns), out_registry,
                                    out_cluster_id);
    replica_status(root->replica, &status);
    memcpy(out_cluster_id, status.cluster_id, CLUSTER_ID_BYTES);
    *out_registry = table_view_open(control_registry(root->replica));
    return 0;
}

/* Replaces @registry with a copy, which records that the partitions are of different instants. */
static int
record_doubt(struct table **registry)
{
    struct wire_writer records = {0};
    struct table *copy;
    int rc = table_memtable_open(&copy);
    if (rc < 0)
        return rc;
    registry_export_all(*registry, &records);
    outbox_amend_doubt(&records, (struct outbox_doubt){OUTBOX_DOUBT_STALE_BACKUP});
    (*registry)->ops->close(*registry);
    *registry = copy;
    rc = registry_import(copy, bytes_borrow(records.data, records.count));
    wire_writer_deinit(&records);
    return rc;
}

static int
write_file(struct backup *backup, struct root_access *root)
{
    static const struct replica_machine_ops ops = {.snapshot_save = save_parts};
    struct table *registry;
    uint8_t cluster_id[CLUSTER_ID_BYTES];
    int rc = open_registry(backup, root, &registry, cluster_id);
    if (rc < 0) {
        snprintf(backup->fetch.why, 512, "the root Raft group is unavailable; %s",
                 backup->fetch.is_stale ? "ask one of its members"
                                        : "try again when it has a leader");
        return rc;
    }
    if (backup->fetch.is_stale && backup->outbox_edition > 0 &&
        backup->edition >= backup->outbox_edition)
        rc = record_doubt(&registry);
    const struct backup_state state = {.ops = &ops,
                                       .machines = (void *[]){backup},
                                       .group_count = 1,
                                       .edition = backup->edition,
                                       .time_ms = backup->time_ms,
                                       .registry = registry,
                                       .log_edition = partition_root_edition(root->partitions).log};
    if (rc == 0)
        rc = backup_send(backup->sink, &state, cluster_id);
    state.registry->ops->close(state.registry);
    return rc;
}

int
node_backup_send(struct root_access *root, const struct adapter *machine, uint64_t timeout_ns,
                 struct backup_sink *sink, char out_why[512])
{
    struct backup *backup = mem_zalloc(sizeof *backup);
    sink->expected_bytes = 0;
    backup->sink = sink;
    backup->name = machine->user.name;
    backup->outbox_edition = machine->ops.outbox_edition;
    backup->fetch = (struct transfer_fetch){.shard = root->partitions,
                                            .service = NODE_SERVE_BACKUP,
                                            .timeout_ns = timeout_ns,
                                            .awaits_pruning = true,
                                            .is_stale = sink->is_stale,
                                            .sink = sink,
                                            .tick = tick,
                                            .why = out_why};
    int rc = transfer_fetch_open(&backup->fetch);
    if (rc == 0)
        rc = fetch_all(backup);
    if (rc == 0)
        rc = write_file(backup, root);
    transfer_fetch_close(&backup->fetch, rc);
    mem_free(backup);
    return rc;
}
