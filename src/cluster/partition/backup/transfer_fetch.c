/* SPDX-License-Identifier: Apache-2.0 */
/* The asking side of a transfer. The temporary file lets it start a partition again when its source
 * goes away. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/amount.h"
#include "base/hash/crc32c.h"
#include "cluster/partition/api/commands.h"
#include "cluster/partition/backup/transfer_part.h"
#include "disk/explain.h"
#include "replica/snapshot/backup.h"
#include "skein/file.h"
#include "skein/shard.h"

/* A partition is given up if this many transfers of it break off. */
#define BREAK_COUNT_MAX 8u

/* ---- the temporary file ---- */

static int
spool_failed(struct transfer_fetch *fetch, int rc)
{
    const struct partition_options *options = partition_shard_options(fetch->shard);
    return disk_explain(rc, "cannot use a temporary file for the backup in",
                        options->replica.data_dir, fetch->why);
}

/* The file is unlinked at once, so it disappears with the process. */
int
transfer_fetch_open(struct transfer_fetch *fetch)
{
    const struct partition_options *options = partition_shard_options(fetch->shard);
    char path[4096];
    fetch->why[0] = '\0';
    progress_begin(&fetch->task, options->replica.progress, PROGRESS_BACKUP, 0, 0);
    progress_phase(&fetch->task, "copying the partitions", 0);
    throttle_init(&fetch->throttle, options->replica.snapshot_bytes_per_second, skein_now_ns());
    snprintf(path, sizeof path, "%.4000s/backup-%016" PRIx64 ".tmp", options->replica.data_dir,
             skein_random());
    skein_shield(true);
    fetch->file =
        skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_EXCLUSIVE, 0600);
    int rc = fetch->file < 0 ? fetch->file : skein_file_unlink(path, 0);
    skein_shield(false);
    return rc < 0 ? spool_failed(fetch, rc) : 0;
}

static int
pace(struct transfer_fetch *fetch, size_t count)
{
    const struct partition_options *options = partition_shard_options(fetch->shard);
    progress_add(&fetch->task, count);
    if (options->root)
        return replica_backup_pause(options->root, count);
    uint64_t wait_ns = throttle_take(&fetch->throttle, count, skein_now_ns());
    return wait_ns ? skein_sleep(skein_deadline_in(wait_ns)) : 0;
}

int
transfer_fetch_read(struct transfer_fetch *fetch, void *data, size_t count, uint64_t offset)
{
    ssize_t n = skein_file_pread(fetch->file, data, count, offset);
    if (n != (ssize_t)count)
        return spool_failed(fetch, n < 0 ? (int)n : -EIO);
    return pace(fetch, count);
}

void
transfer_fetch_close(struct transfer_fetch *fetch, int rc)
{
    progress_end(&fetch->task);
    transfer_snapshot_close(fetch);
    replica_reports_deinit(&fetch->reports);
    if (rc < 0 && (skein_cancelled() || !fetch->why[0]))
        snprintf(fetch->why, 512, "the backup was interrupted (%s)", skein_error_name(rc));
    if (fetch->file >= 0)
        skein_close(fetch->file);
}

/* ---- fetching one partition ---- */

int
transfer_tick(struct transfer_fetch *fetch)
{
    return fetch->tick ? fetch->tick(fetch) : 0;
}

struct partition_call
transfer_call(const struct transfer_fetch *fetch, const struct transfer_part *part,
              enum transfer_op op)
{
    struct wire_writer request = {0};
    wire_put_u8(&request, fetch->service);
    wire_put_u8(&request, op);
    if (op == TRANSFER_OPEN || op == TRANSFER_OPEN_STALE || op == TRANSFER_PREPARE) {
        wire_put_u8(&request, part->request.parts);
        wire_put_u32(&request, part->request.generation);
        wire_put_u16(&request, part->request.first_slot);
        wire_put_u16(&request, part->request.last_slot);
    } else {
        wire_put_u64(&request, part->source);
    }
    if (op == TRANSFER_READ)
        wire_put_u64(&request, fetch->bytes);
    struct bytes command = bytes_copy(request.data, request.count);
    wire_writer_deinit(&request);
    /* A captured state needs no leader, and only a stale read reaches a replica without one. */
    bool is_captured = op == TRANSFER_READ || op == TRANSFER_KEEP || op == TRANSFER_CLOSE;
    enum replica_level level =
        is_captured || op == TRANSFER_OPEN_STALE ? REPLICA_STALE : REPLICA_LINEARIZABLE;
    return (struct partition_call){
        .op = PARTITION_SERVE,
        .partition = part->id,
        .node = part->node,
        .call = {.kind = REPLICA_READ, .level = level, .command = command}};
}

static int
call(struct transfer_fetch *fetch, const struct transfer_part *part, enum transfer_op op,
     uint64_t timeout_ns, struct bytes *out_reply)
{
    struct partition_call one = transfer_call(fetch, part, op);
    partition_call_all(fetch->shard, &one, 1, skein_deadline_in(timeout_ns));
    bytes_unref(&one.call.command);
    *out_reply = one.call.reply;
    return one.call.status;
}

int
transfer_take_source(struct transfer_part *part, struct bytes reply)
{
    struct wire_reader in = wire_reader_of(reply.data, reply.count);
    part->node = wire_get_u32(&in);
    part->source = wire_get_u64(&in);
    return wire_done(&in) ? 0 : -SKEIN_EPROTO;
}

int
transfer_open(struct transfer_fetch *fetch, struct transfer_part *part, enum transfer_op op)
{
    struct bytes reply;
    int rc = call(fetch, part, op, fetch->timeout_ns, &reply);
    if (rc < 0)
        return rc;
    rc = transfer_take_source(part, reply);
    bytes_unref(&reply);
    return rc;
}

/* What has been passed on cannot be taken back, so a spare continues only if its bytes are the
 * same up to there. Replicas that captured the same state write the same bytes. */
static int
pass_on(struct transfer_fetch *fetch, const uint8_t *data, size_t count)
{
    size_t at = amount_min(count, fetch->passed_bytes - fetch->bytes);
    fetch->repeated_crc = crc32c(fetch->bytes ? fetch->repeated_crc : 0, data, at);
    if (at > 0 && fetch->bytes + at == fetch->passed_bytes &&
        fetch->repeated_crc != fetch->passed_crc)
        return -SKEIN_ESTALE;
    fetch->bytes += count;
    fetch->passed_bytes += count - at;
    fetch->passed_crc = crc32c(fetch->passed_crc, data + at, count - at);
    int rc = 0;
    for (; at < count && rc == 0; at += TRANSFER_PIECE_BYTES) {
        size_t bytes = amount_min(count - at, TRANSFER_PIECE_BYTES);
        if ((rc = pace(fetch, bytes)) == 0)
            rc = fetch->pass(fetch, data + at, bytes);
    }
    return rc;
}

static bool
is_passed_on(const struct transfer_fetch *fetch, const struct transfer_part *part)
{
    return fetch->pass && fetch->snapshot && part->request.parts != TRANSFER_ROOT;
}

/* **Returns** 1 at the end, else 0 or an error. */
static int
read_source(struct transfer_fetch *fetch, const struct transfer_part *part, uint64_t timeout_ns)
{
    struct bytes reply;
    int rc = call(fetch, part, TRANSFER_READ, timeout_ns, &reply);
    if (rc < 0)
        return rc;
    rc = reply.count == 0 ? -SKEIN_EPROTO : reply.data[0] != 0;
    if (rc == 0 && is_passed_on(fetch, part)) {
        rc = pass_on(fetch, reply.data + 1, reply.count - 1);
    } else if (rc == 0 && reply.count > 1) {
        progress_add(&fetch->task, reply.count - 1);
        rc = skein_file_pwrite(fetch->file, reply.data + 1, reply.count - 1,
                               fetch->begin + fetch->bytes, 0);
        fetch->bytes += reply.count - 1;
        if (rc < 0)
            spool_failed(fetch, rc);
    }
    bytes_unref(&reply);
    return rc == 0 ? transfer_tick(fetch) : rc;
}

int
transfer_read_all(struct transfer_fetch *fetch, const struct transfer_part *part,
                  uint64_t timeout_ns)
{
    int rc = 0;
    for (fetch->bytes = 0; rc == 0;)
        rc = read_source(fetch, part, timeout_ns);
    if (rc < 0 || !is_passed_on(fetch, part))
        return rc < 0 ? rc : 0;
    if (fetch->bytes < fetch->passed_bytes)
        return -SKEIN_ESTALE;
    fetch->bytes = fetch->passed_bytes = fetch->passed_crc = 0;
    return 0;
}

/* Partitions never merge, so the slot after one partition begins another in every later map. */
struct transfer_part
transfer_part_at(const struct partition_map *map, uint8_t parts, uint32_t slot)
{
    if (parts == TRANSFER_ROOT)
        return (struct transfer_part){.request.parts = parts};
    struct partition_bound at = partition_bound_of_slot(slot);
    const struct partition *owner = partition_map_owner(map, &at);
    uint16_t end = partition_range_slots(partition_range(map, owner)).end;
    return (struct transfer_part){
        .request = {parts, owner->generation, (uint16_t)slot, (uint16_t)(end - 1)},
        .id = owner->id,
        .pruning = owner->pruning};
}

bool
transfer_awaits_pruning(const struct transfer_fetch *fetch, const struct transfer_part *part)
{
    return fetch->awaits_pruning && part->pruning &&
           !partition_hides(fetch->shard, part->id, part->request.generation,
                            skein_deadline_in(fetch->timeout_ns));
}

#define BUSY_ADVICE \
    "with other backups or exports, or with its clients; try again when it has less to do"

int
transfer_give_up(struct transfer_fetch *fetch, const struct transfer_part *part, int rc)
{
    if (!partition_shard_map(fetch->shard))
        snprintf(fetch->why, 512,
                 "this node has no partition map yet; try again when it has joined");
    else if (rc == -SKEIN_EBUSY && part->request.parts == TRANSFER_ROOT)
        snprintf(fetch->why, 512, "the root Raft group is busy " BUSY_ADVICE);
    else if (part->request.parts == TRANSFER_ROOT)
        snprintf(fetch->why, 512,
                 "the root Raft group is unavailable (%s); try again when it has a leader",
                 skein_error_name(rc));
    else if (part->pruning && fetch->awaits_pruning)
        snprintf(fetch->why, 512,
                 "partition %" PRIu32
                 " is still dropping the keys of a split; try again when it is stable",
                 part->id);
    else if (rc == -SKEIN_EBUSY)
        snprintf(fetch->why, 512, "partition %" PRIu32 " (slots %u-%u) is busy " BUSY_ADVICE,
                 part->id, part->request.first_slot, part->request.last_slot);
    else
        snprintf(fetch->why, 512,
                 "partition %" PRIu32
                 " (slots %u-%u) is unavailable (%s); try again when a majority "
                 "of its replicas is up",
                 part->id, part->request.first_slot, part->request.last_slot, skein_error_name(rc));
    return rc;
}

int
transfer_fetch_one(struct transfer_fetch *fetch, uint8_t parts, uint32_t slot,
                   uint32_t *out_next_slot)
{
    if (fetch->is_stale)
        return transfer_stale_fetch(fetch, parts, slot, out_next_slot);
    if (fetch->snapshot && parts != TRANSFER_ROOT)
        return transfer_snapshot_fetch_next(fetch, slot, out_next_slot);
    struct partition_shard *shard = fetch->shard;
    uint64_t patience_ns = TRANSFER_TIMEOUT_COUNT * fetch->timeout_ns;
    uint64_t until_ns = skein_deadline_in(patience_ns);
    for (uint32_t break_count = 0;;) {
        const struct partition_map *map = partition_shard_map(shard);
        uint32_t epoch = map ? map->epoch : 0;
        struct transfer_part part =
            map ? transfer_part_at(map, parts, slot) : (struct transfer_part){0};
        *out_next_slot = part.request.last_slot + 1u;
        int rc = -SKEIN_ENOLEADER;
        if (map)
            rc = transfer_awaits_pruning(fetch, &part) ? -SKEIN_EMOVED
                                                       : transfer_open(fetch, &part, TRANSFER_OPEN);
        if (rc == 0 && (rc = transfer_read_all(fetch, &part, fetch->timeout_ns)) == 0)
            return 0;
        if (fetch->why[0] || skein_cancelled())
            return rc;
        if (part.node && ++break_count < BREAK_COUNT_MAX)
            until_ns = skein_deadline_in(patience_ns);
        if (break_count == BREAK_COUNT_MAX || skein_now_ns() >= until_ns)
            return transfer_give_up(fetch, &part, rc);
        if ((rc = transfer_tick(fetch)) < 0 ||
            (rc = partition_await_map(shard, epoch, SKEIN_NEVER)) < 0)
            return rc;
    }
}
