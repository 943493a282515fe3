/* SPDX-License-Identifier: Apache-2.0 */
/* The node that was asked for a backup: it fetches the partitions in the order of their slots. */
#include "kv/backup/export.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "cluster/partition/node.h"
#include "disk/explain.h"
#include "kv/backup/format.h"
#include "kv/layout.h"
#include "kv/partition/shards.h"
#include "kv/rdb/rdb.h"
#include "replica/snapshot/backup.h"
#include "replica/snapshot/throttle.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/shard.h"

#define PIECE_BYTES ((size_t)256 << 10)
#define PATH_BYTES 4096
#define TICK_NS UINT64_C(1000000000)
/* A partition is given up if it does not answer for this many timeouts, or if this many transfers
 * of it break off. */
#define TIMEOUT_COUNT 3u
#define BREAK_COUNT_MAX 8u

struct run {
    struct kv_export *export;
    const struct partition_options *options;
    struct rdb_writer writer;
    struct throttle throttle; /* on a data node, which has no replica to share one with */
    uint64_t tick_ns;
    int spool;
    uint64_t spool_bytes;
    char *why; /* set by the failures that no retry helps against */
    char path[PATH_BYTES];
};

/* One transfer. */
struct part {
    uint8_t parts; /* enum kv_source_part */
    uint32_t id, generation;
    struct kv_slots slots;
    uint32_t node; /* that sends it; 0 until it is open */
    uint64_t source;
};

static int
write_out(struct run *run, const void *data, size_t count)
{
    run->tick_ns = skein_deadline_in(TICK_NS);
    int rc = run->export->write(run->export, data, count);
    if (rc < 0)
        snprintf(run->why, 512, "cannot write the backup: %s", skein_error_text(rc));
    return rc;
}

static int
tick(struct run *run)
{
    return skein_now_ns() >= run->tick_ns ? write_out(run, NULL, 0) : 0;
}

static int
flush(struct run *run)
{
    int rc = write_out(run, run->writer.out.data, run->writer.out.count);
    rdb_writer_take(&run->writer);
    return rc;
}

/* ---- the temporary file ---- */

static int
spool_failed(struct run *run, int rc)
{
    return disk_explain(rc, "cannot use a temporary file for the backup in",
                        run->options->replica.data_dir, run->why);
}

/* It has no name, so it disappears with the process. */
static int
spool_open(struct run *run)
{
    snprintf(run->path, sizeof run->path, "%.4000s/backup-%016" PRIx64 ".tmp",
             run->options->replica.data_dir, skein_random());
    skein_shield(true);
    run->spool = skein_file_open(run->path,
                                 SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_EXCLUSIVE, 0600);
    int rc = run->spool < 0 ? run->spool : skein_file_unlink(run->path, 0);
    skein_shield(false);
    return rc < 0 ? spool_failed(run, rc) : 0;
}

static int
pace(struct run *run, size_t count)
{
    if (run->options->root)
        return replica_backup_pause(run->options->root, count);
    uint64_t wait_ns = throttle_take(&run->throttle, count, skein_now_ns());
    return wait_ns ? skein_sleep(skein_deadline_in(wait_ns)) : 0;
}

static int
spool_send(struct run *run)
{
    int rc = 0;
    for (uint64_t at = 0; at < run->spool_bytes && rc == 0; at += PIECE_BYTES) {
        uint64_t left = run->spool_bytes - at;
        size_t count = left < PIECE_BYTES ? (size_t)left : PIECE_BYTES;
        ssize_t n =
            skein_file_pread(run->spool, wire_put_space(&run->writer.out, count), count, at);
        if (n != (ssize_t)count)
            return spool_failed(run, n < 0 ? (int)n : -EIO);
        rc = pace(run, count);
        if (rc == 0)
            rc = flush(run);
    }
    return rc;
}

/* ---- fetching one partition ---- */

/* Frees @request. */
static int
call(struct run *run, const struct part *part, struct wire_writer *request, struct bytes *out_reply)
{
    struct partition_call one = {
        .op = PARTITION_SERVE,
        .partition = part->id,
        .node = part->node,
        .call = {.kind = REPLICA_READ, .command = bytes_borrow(request->data, request->count)}};
    partition_call_all(run->export->shard, &one, 1, skein_deadline_in(run->export->timeout_ns));
    wire_writer_deinit(request);
    *out_reply = one.call.reply;
    return one.call.status;
}

static int
open_source(struct run *run, struct part *part)
{
    struct wire_writer request = {0};
    struct bytes reply;
    wire_put_u8(&request, KV_SERVE_EXPORT);
    wire_put_u8(&request, KV_SOURCE_OPEN);
    wire_put_u8(&request, part->parts);
    wire_put_u32(&request, part->generation);
    wire_put_u16(&request, part->slots.first);
    wire_put_u16(&request, part->slots.last);
    int rc = call(run, part, &request, &reply);
    if (rc < 0)
        return rc;
    struct wire_reader in = wire_reader_of(reply.data, reply.count);
    part->node = wire_get_u32(&in);
    part->source = wire_get_u64(&in);
    rc = wire_done(&in) ? 0 : -SKEIN_EPROTO;
    bytes_unref(&reply);
    return rc;
}

/* **Returns** 1 at the end, else 0 or an error. */
static int
read_source(struct run *run, const struct part *part)
{
    struct wire_writer request = {0};
    struct bytes reply;
    wire_put_u8(&request, KV_SERVE_EXPORT);
    wire_put_u8(&request, KV_SOURCE_READ);
    wire_put_u64(&request, part->source);
    wire_put_u64(&request, run->spool_bytes);
    int rc = call(run, part, &request, &reply);
    if (rc < 0)
        return rc;
    rc = reply.count == 0 ? -SKEIN_EPROTO : reply.data[0] != 0;
    if (rc == 0 && reply.count > 1) {
        rc = skein_file_pwrite(run->spool, reply.data + 1, reply.count - 1, run->spool_bytes, 0);
        run->spool_bytes += reply.count - 1;
        if (rc < 0)
            spool_failed(run, rc);
    }
    bytes_unref(&reply);
    return rc == 0 ? tick(run) : rc;
}

/* Partitions never merge, so the slot after one partition begins another in every later map. */
static struct part
part_at(const struct partition_map *map, uint8_t parts, uint32_t slot)
{
    if (parts == KV_SOURCE_REGISTRY)
        return (struct part){.parts = parts};
    struct partition_bound at = partition_bound_of_number((uint64_t)slot << PARTITION_SLOT_SHIFT);
    const struct partition *owner = partition_map_owner(map, &at);
    return (struct part){.parts = parts,
                         .id = owner->id,
                         .generation = owner->generation,
                         .slots = {(uint16_t)slot, kv_layout_slots(map, owner).last}};
}

static int
give_up(struct run *run, const struct part *part, int rc)
{
    if (part->parts == 0)
        snprintf(run->why, 512, "this node has no partition map yet; try again when it has joined");
    else if (part->parts == KV_SOURCE_REGISTRY)
        snprintf(run->why, 512, "the root is unavailable (%s); try again when it has a leader",
                 skein_error_name(rc));
    else
        snprintf(run->why, 512,
                 "partition %" PRIu32
                 " (slots %u-%u) is unavailable (%s); try again when a majority "
                 "of its replicas is up",
                 part->id, part->slots.first, part->slots.last, skein_error_name(rc));
    return rc;
}

/* Fills the temporary file with the partition that begins at @slot, as of one instant. */
static int
fetch(struct run *run, uint8_t parts, uint32_t slot, struct part *out_part)
{
    struct partition_shard *shard = run->export->shard;
    uint64_t patience_ns = TIMEOUT_COUNT * run->export->timeout_ns;
    uint64_t until_ns = skein_deadline_in(patience_ns);
    for (uint32_t break_count = 0;;) {
        const struct partition_map *map = partition_shard_map(shard);
        uint32_t epoch = map ? map->epoch : 0;
        *out_part = map ? part_at(map, parts, slot) : (struct part){0};
        run->spool_bytes = 0;
        int rc = map ? open_source(run, out_part) : -SKEIN_ENOLEADER;
        while (rc == 0)
            rc = read_source(run, out_part);
        if (rc == 1)
            return 0;
        if (run->why[0] || skein_cancelled())
            return rc;
        if (out_part->node && ++break_count < BREAK_COUNT_MAX)
            until_ns = skein_deadline_in(patience_ns);
        if (break_count == BREAK_COUNT_MAX || skein_now_ns() >= until_ns)
            return give_up(run, out_part, rc);
        if ((rc = tick(run)) < 0 || (rc = partition_await_map(shard, epoch, SKEIN_NEVER)) < 0)
            return rc;
    }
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
        struct part part;
        /* Every partition has the same functions. */
        int rc = fetch(run, keys | (slot == 0 ? KV_SOURCE_FUNCTIONS : 0), slot, &part);
        if (rc < 0 || (rc = spool_send(run)) < 0)
            return rc;
        slot = part.slots.last + 1u;
        count++;
    } while (keys && slot < KV_SLOT_COUNT);
    if (content == KV_EXPORT_BACKUP)
        rdb_write_aux(&run->writer, KV_BACKUP_AUX_PARTITIONS, text,
                      (size_t)snprintf(text, sizeof text, "%" PRIu32, count));
    return 0;
}

static int
write_file(struct run *run)
{
    int rc = 0;
    rdb_write_head(&run->writer);
    if (run->export->content == KV_EXPORT_BACKUP) {
        struct part part;
        rdb_write_aux(&run->writer, KV_BACKUP_AUX_VERSION, KV_BACKUP_VERSION,
                      strlen(KV_BACKUP_VERSION));
        rc = fetch(run, KV_SOURCE_REGISTRY, 0, &part);
        if (rc == 0)
            rc = spool_send(run);
    }
    if (rc < 0 || (rc = write_partitions(run)) < 0)
        return rc;
    rdb_write_end(&run->writer);
    return flush(run);
}

int
kv_export_run(struct kv_export *export, char out_why[512])
{
    struct run *run = mem_zalloc(sizeof *run);
    run->export = export;
    run->options = partition_shard_options(export->shard);
    run->why = out_why;
    run->tick_ns = skein_deadline_in(TICK_NS);
    throttle_init(&run->throttle, run->options->replica.snapshot_bytes_per_second, skein_now_ns());
    out_why[0] = '\0';
    int rc = spool_open(run);
    if (rc == 0)
        rc = write_file(run);
    if (rc < 0 && (skein_cancelled() || !out_why[0]))
        snprintf(out_why, 512, "the backup was interrupted (%s)", skein_error_name(rc));
    if (run->spool >= 0)
        skein_close(run->spool);
    wire_writer_deinit(&run->writer.out);
    mem_free(run);
    return rc;
}

struct saving {
    struct kv_export export;
    int handle;
    uint64_t bytes;
    char part[PATH_BYTES];
};

static int
write_to_file(struct kv_export *export, const void *data, size_t count)
{
    struct saving *saving = BASE_CONTAINER_OF(export, struct saving, export);
    saving->bytes += count;
    return count ? skein_file_pwrite(saving->handle, data, count, saving->bytes - count, 0) : 0;
}

int
kv_export_save(struct partition_shard *shard, uint64_t timeout_ns, const char *path,
               char out_why[512])
{
    struct saving saving = {.export = {shard, KV_EXPORT_BACKUP, timeout_ns, write_to_file}};
    if (snprintf(saving.part, sizeof saving.part, "%s.part", path) >= PATH_BYTES)
        return disk_explain(-ENAMETOOLONG, "cannot write the backup", path, out_why);
    saving.handle =
        skein_file_open(saving.part, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC, 0600);
    if (saving.handle < 0)
        return disk_explain(saving.handle, "cannot create the backup", saving.part, out_why);
    int rc = kv_export_run(&saving.export, out_why);
    if (rc == 0 && ((rc = skein_file_sync(saving.handle, 0)) < 0 ||
                    (rc = skein_file_rename_durable(saving.part, path)) < 0))
        disk_explain(rc, "cannot write the backup", path, out_why);
    skein_shield(true);
    skein_close(saving.handle);
    if (rc < 0)
        (void)!skein_file_unlink(saving.part, 0);
    skein_shield(false);
    return rc;
}
