/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a user's snapshot_save or digest, so that it sees one state (docs/design/replication.md).
 *
 * Invariants:
 * - No entry is applied from the call until the callback has returned or called
 *   skein_sink_captured.
 * - Meanwhile its bytes go only to memory, to a hash or to the local disk, and never to a reader.
 * - A table that the callback saves is only a snapshot until then, unless other data has overflowed
 *   the buffer. So a machine that consists of tables holds up no entry.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/usage.h"
#include "replica/api/adapter.h"
#include "replica/api/table_machine.h"
#include "replica/state/replica.h"
#include "skein/file.h"
#include "skein/shard.h"
#include "table/api.h"
#include "table/table_stream.h"

#define SPOOL_PIECE_BYTES ((size_t)256 << 10)

/* A table that belongs after the first `offset` bytes of the buffer. */
struct deferred_table {
    struct skein_table *frozen;
    size_t offset;
};

/* An unlinked file that keeps a reader's bytes while entries are held up. */
struct spool {
    int file; /* negative until the first piece is full */
    uint64_t file_bytes;
    struct wire_writer piece;
};

struct skein_sink {
    struct adapted *adapted;
    struct replica_sink *inner;
    uint64_t cluster_id;
    uint16_t edition;
    bool is_captured;

    /* The beginning of the snapshot, which waits here until it `flows`. */
    struct wire_writer buffer;
    struct deferred_table *tables;
    size_t table_count, table_capacity;
    bool flows;
    uint64_t flowed_ns; /* until then, the callback has had the thread to itself */

    struct spool spool;
};

/* ---- the spool ---- */

static int
spool_create(struct spool *spool, const char *dir)
{
    char path[4096];
    snprintf(path, sizeof path, "%.4000s/backup-%016" PRIx64 ".tmp", dir, skein_random());
    skein_shield(true);
    spool->file =
        skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_EXCLUSIVE, 0600);
    int rc = spool->file < 0 ? spool->file : skein_file_unlink(path, 0);
    skein_shield(false);
    return rc;
}

static int
spool_write(struct spool *spool, const char *dir, const uint8_t *data, size_t count)
{
    while (count > 0) {
        size_t taken = amount_min(count, SPOOL_PIECE_BYTES - spool->piece.count);
        wire_put_raw(&spool->piece, data, taken);
        data += taken;
        count -= taken;
        if (spool->piece.count < SPOOL_PIECE_BYTES)
            break;
        int rc = spool->file < 0 ? spool_create(spool, dir) : 0;
        if (rc == 0)
            rc = skein_file_pwrite(spool->file, spool->piece.data, SPOOL_PIECE_BYTES,
                                   spool->file_bytes, 0);
        spool->piece.count = 0;
        if (rc < 0)
            return rc;
        spool->file_bytes += SPOOL_PIECE_BYTES;
    }
    return 0;
}

static void
spool_deinit(struct spool *spool)
{
    if (spool->file >= 0)
        skein_close(spool->file);
    wire_writer_deinit(&spool->piece);
    *spool = (struct spool){.file = -1};
}

static int
spool_drain(struct spool *spool, struct replica_sink *out)
{
    if (spool->file_bytes + spool->piece.count == 0)
        return 0;
    uint8_t *piece = spool->file_bytes ? mem_alloc(SPOOL_PIECE_BYTES) : NULL;
    int rc = 0;
    for (uint64_t at = 0; rc == 0 && at < spool->file_bytes;) {
        ssize_t got = skein_file_pread(spool->file, piece, SPOOL_PIECE_BYTES, at);
        if (got <= 0) {
            rc = got < 0 ? (int)got : -SKEIN_EEOF;
            break;
        }
        rc = out->write(out, piece, (size_t)got);
        at += (uint64_t)got;
    }
    if (rc == 0 && spool->piece.count > 0)
        rc = out->write(out, spool->piece.data, spool->piece.count);
    mem_free(piece);
    spool_deinit(spool);
    return rc;
}

/* ---- writing ---- */

static int
emit(void *arg, const void *data, size_t count)
{
    struct skein_sink *sink = arg;
    if (!sink->is_captured && sink->inner->has_reader)
        return spool_write(&sink->spool, sink->adapted->replica->host->data_dir, data, count);
    int rc = spool_drain(&sink->spool, sink->inner);
    return rc < 0 || count == 0 ? rc : sink->inner->write(sink->inner, data, count);
}

static int
emit_table(struct skein_sink *sink, struct skein_table *frozen)
{
    return table_stream_save_mapped(frozen->inner, frozen->snapshot, sink->inner->range, NULL, emit,
                                    sink);
}

/* Writes what has been kept back, or only frees it if @rc is an error. **Returns** the result. */
static int
begin_flow(struct skein_sink *sink, int rc)
{
    size_t done = 0;
    if (sink->flows)
        return rc;
    sink->flows = true;
    sink->flowed_ns = skein_now_ns();
    for (size_t i = 0; i <= sink->table_count; i++) {
        size_t end = i < sink->table_count ? sink->tables[i].offset : sink->buffer.count;
        if (rc == 0 && end > done)
            rc = emit(sink, sink->buffer.data + done, end - done);
        done = end;
        if (i == sink->table_count)
            break;
        if (rc == 0)
            rc = emit_table(sink, sink->tables[i].frozen);
        skein_table_close(sink->tables[i].frozen);
    }
    mem_free(sink->tables);
    wire_writer_deinit(&sink->buffer);
    return rc;
}

int
skein_sink_put(struct skein_sink *sink, const void *data, size_t count)
{
    OBJECT_CHECK_LENT(sink);
    if (!sink->flows && count <= SKEIN_SINK_HELD_BYTES - sink->buffer.count) {
        wire_put_raw(&sink->buffer, data, count);
        return 0;
    }
    int rc = begin_flow(sink, 0);
    return rc < 0 ? rc : emit(sink, data, count);
}

/* Whether @table was opened with the machine. The callback may close any other before it returns.
 */
static bool
is_machines_table(struct adapted *adapted, const struct skein_table *table)
{
    list_for_each (link, &adapted->tables)
        if (link == &table->link)
            return true;
    return false;
}

int
skein_table_save(struct skein_table *table, struct skein_sink *sink)
{
    OBJECT_CHECK(table);
    TABLE_CHECK_CURRENT(table);
    OBJECT_CHECK_LENT(sink);
    struct skein_table *frozen = skein_table_snapshot(table);
    if (!sink->flows && !sink->is_captured && is_machines_table(sink->adapted, table)) {
        mem_grow(&sink->tables, &sink->table_capacity, sink->table_count, sizeof *sink->tables);
        sink->tables[sink->table_count++] = (struct deferred_table){frozen, sink->buffer.count};
        return 0;
    }
    int rc = begin_flow(sink, 0);
    if (rc == 0)
        rc = emit_table(sink, frozen);
    skein_table_close(frozen);
    return rc;
}

void
skein_sink_captured(struct skein_sink *sink)
{
    OBJECT_CHECK_LENT(sink);
    if (sink->is_captured)
        return;
    sink->adapted->holding_save_count--;
    sink->is_captured = true;
    if (sink->inner->on_captured)
        sink->inner->on_captured(sink->inner);
}

uint64_t
skein_sink_cluster_id(const struct skein_sink *sink)
{
    OBJECT_CHECK_LENT(sink);
    return sink->cluster_id;
}

uint16_t
skein_sink_edition(const struct skein_sink *sink)
{
    OBJECT_CHECK_LENT(sink);
    return sink->edition;
}

/* ---- the machine's functions ---- */

static int
save_with(struct adapted *adapted, const char *name,
          int (*save)(void *user, struct skein_sink *sink), struct replica_sink *inner)
{
    struct skein_sink sink = {.adapted = adapted,
                              .inner = inner,
                              .cluster_id = adapter_cluster_id(adapted),
                              .edition = adapter_edition(adapted),
                              .spool.file = -1};
    uint64_t begun_ns = skein_now_ns();
    adapted->holding_save_count++;
    int rc = save(adapted->user, &sink);
    skein_sink_captured(&sink);
    rc = begin_flow(&sink, rc < 0 ? rc : 0);
    if (rc == 0)
        rc = spool_drain(&sink.spool, inner);
    spool_deinit(&sink.spool);
    if (!adapted->adapter->is_table) {
        adapted->capture_ms = (sink.flowed_ns - begun_ns) / 1000000;
        adapter_note_duration(adapted, name, sink.flowed_ns - begun_ns);
    }
    return rc;
}

int
adapter_save(void *machine, struct replica_sink *inner)
{
    struct adapted *adapted = machine;
    if (inner->is_backup && adapted->adapter->update_mask) {
        adapted->adapter->update_mask(adapted);
        return save_with(adapted, "snapshot_save", table_machine_save_visible, inner);
    }
    return save_with(adapted, "snapshot_save", adapted->adapter->user.snapshot_save, inner);
}

int
adapter_digest(void *machine, struct replica_sink *inner)
{
    struct adapted *adapted = machine;
    if (adapted->adapter->extras.digest_value)
        return adapter_digest_values(adapted, inner);
    if (adapted->adapter->update_mask)
        adapted->adapter->update_mask(adapted);
    return save_with(adapted, "digest", adapted->adapter->extras.digest, inner);
}

bool
adapter_holds_entries(void *machine)
{
    return ((const struct adapted *)machine)->holding_save_count > 0;
}
