/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/backup/past.h"

#include <inttypes.h>
#include <stdio.h>

#include "disk/explain.h"
#include "kv/backup/export.h"
#include "kv/command/edition.h"
#include "kv/machine/machine.h"
#include "kv/machine/scratch.h"
#include "kv/rdb/backup_format.h"
#include "kv/rdb/rdb.h"
#include "replica/history/folder.h"
#include "replica/replica.h"
#include "skein/file.h"

/* Before KV_EDITION_JOINED nothing tells a MULTI from a pipeline, so all of the batch stays out. */
static void
shorten(struct bytes batch, uint32_t position, uint16_t edition, struct wire_writer *out)
{
    struct kv_batch_reader reader;
    struct kv_arg name;
    uint32_t argc, kept_count = 0;
    size_t kept_bytes = 0;
    if (edition < KV_EDITION_JOINED || kv_batch_open(&reader, batch) < 0)
        return;
    for (uint32_t i = 0; i <= position; i++) {
        size_t bytes = (size_t)(reader.in.at - batch.data);
        if (kv_batch_skim(&reader, &name, 1, &argc) < 0)
            return;
        if (!kv_context_continues(&reader.context)) {
            kept_count = i;
            kept_bytes = bytes;
        }
    }
    if (kept_count == 0)
        return;
    uint8_t *copy = wire_put_space(out, kept_bytes);
    memcpy(copy, batch.data, kept_bytes);
    wire_store(copy + KV_BATCH_LIMITS_BYTES, kept_count, 4);
}

struct saving {
    struct rdb_writer writer;
    int handle, failure;
    uint64_t bytes;
};

static bool
flush(struct rdb_writer *writer)
{
    struct saving *saving = BASE_CONTAINER_OF(writer, struct saving, writer);
    if (saving->failure == 0 && writer->out.count > 0)
        saving->failure = skein_file_pwrite(saving->handle, writer->out.data, writer->out.count,
                                            saving->bytes, 0);
    saving->bytes += writer->out.count;
    rdb_writer_take(writer);
    return saving->failure == 0;
}

static int
write_file(const struct replay *replay, struct rdb_writer *writer)
{
    const struct partition_map *map = replay->map;
    uint32_t count = 0;
    char text[16];
    rdb_write_head(writer);
    rdb_write_aux(writer, KV_BACKUP_AUX_VERSION, KV_BACKUP_VERSION, strlen(KV_BACKUP_VERSION));
    struct replica *root = replay_replica(replay, 0);
    int rc =
        kv_source_write_registry(writer, history_chain_of(root).lineage, offline_registry(root));
    for (uint32_t i = 0; i < map->count && rc == 0; i++) {
        const struct partition *partition = partition_at(map, i);
        if (partition_is_empty(map, partition))
            continue;
        struct partition_slots slots = partition_range_slots(partition_range(map, partition));
        struct keyspace *keys =
            kv_machine_keys(replica_machine(replay_replica(replay, partition->id)));
        /* Every partition has the same functions. */
        rc = kv_source_write_keys(writer, keys, (struct kv_slots){slots.first, slots.end - 1},
                                  KV_SOURCE_KEYS | (count++ == 0 ? KV_SOURCE_FUNCTIONS : 0));
    }
    rdb_write_aux(writer, KV_BACKUP_AUX_PARTITIONS, text,
                  (size_t)snprintf(text, sizeof text, "%" PRIu32, count));
    rdb_write_end(writer);
    return rc;
}

static int
save_partitions(const struct replay *replay, const char *dir, const char *path, char out_why[512])
{
    struct saving saving = {{.flush = flush, .flush_bytes = TRANSFER_PIECE_BYTES}};
    saving.handle =
        skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC, 0600);
    if (saving.handle < 0)
        return disk_explain(saving.handle, "cannot create", path, out_why);
    int rc = write_file(replay, &saving.writer);
    if (rc == 0)
        rc = flush(&saving.writer) ? skein_file_sync(saving.handle, 0) : saving.failure;
    skein_close(saving.handle);
    wire_writer_deinit(&saving.writer.out);
    return rc < 0 ? disk_explain(rc, "cannot write the backup", path, out_why) : 0;
}

static void
use_disk(void *config, struct replica_machine_ops *out_ops)
{
    *out_ops = kv_machine_disk_ops;
    out_ops->open = kv_scratch_open_machine;
}

const struct replay_machine kv_past_machine = {&kv_machine_ops, NULL, shorten, save_partitions,
                                               use_disk};
