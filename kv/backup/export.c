/* SPDX-License-Identifier: Apache-2.0 */
/* The node that was asked for a backup: it fetches the partitions in the order of their slots. */
#include "kv/backup/export.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "kv/command/service.h"
#include "kv/rdb/backup_format.h"
#include "kv/rdb/rdb.h"
#include "skein/error.h"
#include "skein/shard.h"

#define TICK_NS UINT64_C(1000000000)

struct run {
    struct kv_export *export;
    struct transfer_fetch fetch;
    struct rdb_writer writer;
    uint64_t tick_ns;
};

static int
write_out(struct run *run, const void *data, size_t count)
{
    run->tick_ns = skein_deadline_in(TICK_NS);
    int rc = run->export->write(run->export, data, count);
    if (rc < 0)
        snprintf(run->fetch.why, 512, "cannot write the backup: %s", skein_error_text(rc));
    return rc;
}

static int
flush(struct run *run)
{
    int rc = write_out(run, run->writer.out.data, run->writer.out.count);
    rdb_writer_take(&run->writer);
    return rc;
}

static int
tick(struct transfer_fetch *fetch)
{
    struct run *run = BASE_CONTAINER_OF(fetch, struct run, fetch);
    return skein_now_ns() >= run->tick_ns ? write_out(run, NULL, 0) : 0;
}

static int
pass(struct transfer_fetch *fetch, const void *data, size_t count)
{
    struct run *run = BASE_CONTAINER_OF(fetch, struct run, fetch);
    wire_put_raw(&run->writer.out, data, count);
    return flush(run);
}

/* Without a snapshot, the temporary file holds one partition at a time. */
static int
send_part(struct run *run, uint8_t parts, uint32_t *slot)
{
    struct transfer_fetch *fetch = &run->fetch;
    int rc = transfer_fetch_one(fetch, parts, *slot, slot);
    for (uint64_t at = 0; at < fetch->bytes && rc == 0; at += TRANSFER_PIECE_BYTES) {
        uint64_t left = fetch->bytes - at;
        size_t count = left < TRANSFER_PIECE_BYTES ? (size_t)left : TRANSFER_PIECE_BYTES;
        rc = transfer_fetch_read(fetch, wire_put_space(&run->writer.out, count), count, at);
        if (rc == 0)
            rc = flush(run);
    }
    return rc;
}

/* ---- the file ---- */

static int
write_partitions(struct run *run)
{
    enum kv_export_content content = run->export->content;
    uint8_t keys = content == KV_EXPORT_FUNCTIONS ? 0 : KV_SOURCE_KEYS;
    uint32_t count = 0, slot = 0;
    char text[16];
    do {
        /* Every partition has the same functions. */
        int rc = send_part(run, keys | (count == 0 ? KV_SOURCE_FUNCTIONS : 0), &slot);
        if (rc < 0)
            return rc;
        count += rc != TRANSFER_SKIPPED;
    } while (keys && slot < KV_SLOT_COUNT);
    if (run->fetch.missing_slot_count > 0)
        rdb_write_aux(
            &run->writer, KV_BACKUP_AUX_MISSING, text,
            (size_t)snprintf(text, sizeof text, "%" PRIu32, run->fetch.missing_slot_count));
    if (content == KV_EXPORT_BACKUP)
        rdb_write_aux(&run->writer, KV_BACKUP_AUX_PARTITIONS, text,
                      (size_t)snprintf(text, sizeof text, "%" PRIu32, count));
    return 0;
}

static int
write_file(struct run *run)
{
    int rc = 0;
    if (run->export->content != KV_EXPORT_FUNCTIONS && !run->export->is_stale)
        rc = transfer_fetch_snapshot(&run->fetch, KV_SOURCE_KEYS, KV_SOURCE_FUNCTIONS);
    rdb_write_head(&run->writer);
    if (rc == 0 && run->export->content == KV_EXPORT_BACKUP) {
        rdb_write_aux(&run->writer, KV_BACKUP_AUX_VERSION, KV_BACKUP_VERSION,
                      strlen(KV_BACKUP_VERSION));
        rc = send_part(run, KV_SOURCE_REGISTRY, &(uint32_t){0});
    }
    if (rc < 0 || (rc = write_partitions(run)) < 0)
        return rc;
    rdb_write_end(&run->writer);
    return flush(run);
}

int
kv_export_run(struct kv_export *export, char out_why[512])
{
    struct run run = {.export = export,
                      .fetch = {.shard = export->shard,
                                .service = KV_SERVE_EXPORT,
                                .timeout_ns = export->timeout_ns,
                                .has_spares = true,
                                .is_stale = export->is_stale,
                                .sink = export->sink,
                                .tick = tick,
                                .pass = pass,
                                .why = out_why},
                      .tick_ns = skein_deadline_in(TICK_NS)};
    int rc = transfer_fetch_open(&run.fetch);
    if (rc == 0)
        rc = write_file(&run);
    transfer_fetch_close(&run.fetch, rc);
    wire_writer_deinit(&run.writer.out);
    return rc;
}

struct sending {
    struct kv_export export;
    struct backup_sink *sink;
};

static int
write_to_sink(struct kv_export *export, const void *data, size_t count)
{
    struct backup_sink *sink = BASE_CONTAINER_OF(export, struct sending, export)->sink;
    return sink->write(sink, data, count);
}

int
kv_export_backup(struct partition_shard *shard, uint64_t timeout_ns, struct backup_sink *sink,
                 char out_why[512])
{
    struct sending sending = {
        {shard, KV_EXPORT_BACKUP, timeout_ns, write_to_sink, sink->is_stale, sink}, sink};
    sink->expected_bytes = 0;
    return kv_export_run(&sending.export, out_why);
}
