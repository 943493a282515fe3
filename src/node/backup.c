/* SPDX-License-Identifier: Apache-2.0 */
#include "node/backup.h"

#include <stdio.h>

#include "base/mem.h"
#include "node/machine.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "replica/edition.h"
#include "replica/snapshot/backup.h"
#include "skein/shard.h"
#include "store/table.h"

#define PARTS_STATE 1
#define HEAD_BYTES 10u
#define ATTEMPT_COUNT 4

/* ---- the nodes that hold the partitions ---- */

static int
offer_state(void *source, const struct checkpoint_info *info, struct checkpoint_reader *reader)
{
    uint8_t *piece = mem_alloc(TRANSFER_PIECE_BYTES);
    size_t count = HEAD_BYTES;
    wire_store(piece, info->time_ms, 8);
    wire_store(piece + 8, edition_unpack(info->edition).machine, 2);
    int rc = 0;
    while (rc == 0 && (rc = transfer_offer(source, piece, count)) == 0)
        rc = checkpoint_read_some(reader, piece, TRANSFER_PIECE_BYTES, &count);
    mem_free(piece);
    return rc == -SKEIN_EEOF ? checkpoint_finish(reader) : rc;
}

/* A user's machine expects one snapshot_save at a time, so the state comes from a checkpoint. */
struct source {
    struct transfer_source base;
    bool has_claim;
};

static int
claim(struct transfer_source *base)
{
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
    int rc = replica_backup_begin(source->replica);
    /* A checkpoint after the fence of a split may lack keys that the asking node expects here. */
    return rc == 0 && fence_generation(source->replica) != source->request.generation
               ? -SKEIN_EMOVED
               : rc;
}

/* The reader has the file open, so newer checkpoints may now replace it. */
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
    int rc = replica_backup_finish(replica, SKEIN_NEVER, &file);
    if (rc < 0)
        return rc;
    rc = replica_backup_read_state(replica, &file, unclaim_and_offer, source, why);
    replica_backup_close(replica, &file);
    return rc;
}

const struct transfer_source_ops node_source_ops = {sizeof(struct source), claim, capture,
                                                    write_state, unclaim};

/* ---- the node that was asked ---- */

/* All partitions lie in the temporary file, because the checkpoint's header depends on them all. */
struct backup {
    struct transfer_fetch fetch;
    const char *name;
    uint64_t time_ms;
    uint16_t edition;
    uint32_t count;
    uint64_t bytes[SKEIN_PARTITION_COUNT_MAX];
    uint8_t piece[TRANSFER_PIECE_BYTES];
};

static int
fetch_all(struct backup *backup)
{
    struct transfer_fetch *fetch = &backup->fetch;
    int rc = transfer_fetch_snapshot(fetch, PARTS_STATE, 0);
    if (rc < 0)
        return rc;
    fetch->begin = backup->count = 0;
    for (uint32_t slot = 0; slot < SKEIN_PARTITION_SLOT_COUNT; fetch->begin += fetch->bytes) {
        uint8_t head[HEAD_BYTES];
        rc = transfer_fetch_one(fetch, PARTS_STATE, slot, &slot);
        if (rc == 0 && (fetch->bytes < HEAD_BYTES || backup->count == SKEIN_PARTITION_COUNT_MAX))
            rc = -SKEIN_EPROTO;
        if (rc < 0 || (rc = transfer_fetch_read(fetch, head, sizeof head, fetch->begin)) < 0)
            return rc;
        /* Log time must not go back for any key. */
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
    int rc = node_snapshot_put_head(sink, backup->name, backup->count);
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

static int
write_file(struct backup *backup, struct root_access *root, const char *path)
{
    static const struct replica_machine_ops ops = {.snapshot_save = save_parts};
    struct store_table *registry;
    uint8_t cluster_id[CLUSTER_ID_BYTES];
    int rc = root_access_snapshot(root, skein_deadline_in(backup->fetch.timeout_ns), &registry,
                                  cluster_id);
    if (rc < 0) {
        snprintf(backup->fetch.why, 512, "the root is unavailable; try again when it has a leader");
        return rc;
    }
    const struct backup_state state = {.ops = &ops,
                                       .machines = (void *[]){backup},
                                       .group_count = 1,
                                       .edition = backup->edition,
                                       .time_ms = backup->time_ms,
                                       .registry = registry};
    rc = backup_write(path, &state, cluster_id, backup->fetch.why);
    state.registry->ops->close(state.registry);
    return rc;
}

int
node_backup_save(struct root_access *root, const char *name, uint64_t timeout_ns, const char *path,
                 char out_why[512])
{
    struct backup *backup = mem_zalloc(sizeof *backup);
    backup->name = name;
    backup->fetch = (struct transfer_fetch){.shard = root->partitions,
                                            .service = NODE_SERVE_BACKUP,
                                            .timeout_ns = timeout_ns,
                                            .awaits_pruning = true,
                                            .why = out_why};
    int rc = transfer_fetch_open(&backup->fetch);
    for (int i = 0; rc == 0 && (rc = fetch_all(backup)) == -SKEIN_EAGAIN && ++i < ATTEMPT_COUNT;)
        rc = 0;
    if (rc == 0)
        rc = write_file(backup, root, path);
    transfer_fetch_close(&backup->fetch, rc);
    mem_free(backup);
    return rc;
}
