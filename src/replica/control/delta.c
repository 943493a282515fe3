/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/control/delta.h"

#include <string.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/spare.h"
#include "replica/control.h"
#include "replica/feed.h"
#include "replica/fence.h"
#include "replica/pruning.h"
#include "replica/session/fence_record.h"
#include "replica/session/sessions_internal.h"
#include "replica/state/replica.h"
#include "replica/upcoming.h"
#include "replica/wire/entry.h"
#include "table/cold.h"

static void
put_counted(struct wire_writer *out, struct bytes data)
{
    wire_put_u32(out, (uint32_t)data.count);
    wire_put_raw(out, data.data, data.count);
}

static struct bytes
get_counted(struct wire_reader *in)
{
    size_t count = wire_get_u32(in);
    const uint8_t *data = wire_get_raw(in, count);
    return bytes_borrow(data, in->failed ? 0 : count);
}

void
delta_begin(struct wire_writer *out, bool clears, struct bytes fields)
{
    wire_put_u8(out, clears ? DELTA_CLEARS : 0);
    put_counted(out, fields);
}

bool
delta_add(struct wire_writer *out, enum delta_step kind, struct bytes key, struct bytes value)
{
    if (!spare_reserve(out, key.count + value.count))
        return false;
    wire_put_u8(out, (uint8_t)kind);
    put_counted(out, key);
    put_counted(out, value);
    return true;
}

struct bytes
delta_entry(struct bytes piece, bool has_more, uint64_t time_ms)
{
    struct wire_writer command = {0};
    struct entry_writer entry;
    wire_put_u64(&command, 0);
    wire_put_u64(&command, CONTROL_DELTA);
    wire_put_u8(&command, has_more);
    wire_put_raw(&command, piece.data, piece.count);
    entry_begin(&entry, ENTRY_HEADER_BYTES + ENTRY_COMMAND_HEADER_BYTES + command.count, time_ms,
                1);
    entry_add(&entry, bytes_borrow(command.data, command.count), true);
    wire_writer_deinit(&command);
    return entry_end(&entry);
}

/* ---- pieces ---- */

static const uint8_t *
piece_key(uint8_t key[FENCE_PIECE_KEY_BYTES], uint64_t number)
{
    memcpy(key, FENCE_PIECE_KEY, FENCE_KEY_BYTES);
    wire_store(key + FENCE_KEY_BYTES, number, FENCE_PIECE_KEY_BYTES - FENCE_KEY_BYTES);
    return key;
}

/* Stores one piece of a delta that is too large for a single log entry. The pieces are kept in the
 * session table until the last arrives, so that a checkpoint between two pieces includes them. The
 * table's key count can number them, because nothing else changes that table meanwhile. */
static void
keep_piece(struct table *table, struct bytes piece)
{
    uint8_t key[FENCE_PIECE_KEY_BYTES];
    struct table_stats stats;
    for (size_t at = 0; at < piece.count; at += FENCE_MAP_BYTES_MAX) {
        size_t count = amount_min(piece.count - at, FENCE_MAP_BYTES_MAX);
        table->ops->stats(table, &stats);
        if (table->ops->put(table, piece_key(key, stats.key_count), sizeof key,
                            bytes_borrow(piece.data + at, count)) < 0)
            mem_exhausted("out of memory while a committed command was applied");
    }
}

static void
join_pieces(struct table *table, bool removes, struct wire_writer *out)
{
    uint8_t key[FENCE_PIECE_KEY_BYTES];
    struct table_stats stats;
    table->ops->stats(table, &stats);
    for (uint64_t i = 0; i < stats.key_count; i++) {
        struct bytes piece;
        if (table->ops->get(table, piece_key(key, i), sizeof key, &piece) < 0)
            continue;
        wire_put_raw(out, piece.data, piece.count);
        bytes_unref(&piece);
        if (removes && table->ops->remove(table, key, sizeof key) < 0)
            mem_exhausted("out of memory while a committed command was applied");
    }
}

/* ---- reading ahead ---- */

static void
dry_run_delta(void *arg, struct table *view)
{
    const struct wire_writer *delta = arg;
    struct wire_reader in = wire_reader_of(delta->data, delta->count);
    if (wire_get_u8(&in) & DELTA_CLEARS)
        return;
    for ((void)get_counted(&in); wire_left(&in) > 0; (void)get_counted(&in)) {
        uint8_t kind = wire_get_u8(&in);
        struct bytes key = get_counted(&in), row, value;
        if (in.failed || kind >= DELTA_LAST || key.count > TABLE_KEY_BYTES_MAX)
            return;
        if (kind != DELTA_REMOVE_PREFIX) {
            if (view->ops->get(view, key.data, key.count, &value) == 0)
                bytes_unref(&value);
            continue;
        }
        struct table_cursor *cursor = view->ops->cursor_open(view, NULL, key.data, key.count);
        while (view->ops->cursor_next(cursor, &row, &value) == 0 && row.count >= key.count &&
               memcmp(row.data, key.data, key.count) == 0)
            continue;
        view->ops->cursor_close(cursor);
    }
}

void
delta_read_ahead(struct replica *replica, struct bytes data)
{
    const struct replica_divide_ops *ops = replica->host->options.machine_ops->divide;
    const size_t head_bytes = SESSIONS_HEAD_BYTES + 1;
    struct entry_reader reader;
    bool in_session;
    if (!ops || fence_offline_generation(replica) > 0 || data.count == 0 ||
        entry_open(&reader, data) < 0 || reader.left != 1)
        return;
    const struct bytes command = entry_next(&reader, &in_session);
    if (!in_session || command.count <= head_bytes || !control_is(command) ||
        wire_load(command.data + 8, 8) != CONTROL_DELTA || command.data[SESSIONS_HEAD_BYTES] ||
        !table_is_cold(ops->table(replica->machine)))
        return;
    struct wire_writer delta = {0};
    join_pieces(replica->sessions->table, false, &delta);
    wire_put_raw(&delta, command.data + head_bytes, command.count - head_bytes);
    upcoming_dry_run(replica, ops->table(replica->machine), dry_run_delta, &delta);
    wire_writer_deinit(&delta);
}

/* ---- applying ---- */

static int
remove_prefix(struct replica *replica, struct bytes prefix)
{
    const struct replica_divide_ops *ops = replica->host->options.machine_ops->divide;
    struct table *table = ops->table(replica->machine);
    /* Iterate over a snapshot, whose cursor stays valid while rows are removed. */
    struct table_snapshot *snapshot = table->ops->snapshot_take(table);
    struct table_cursor *cursor =
        table->ops->cursor_open(table, snapshot, prefix.data, prefix.count);
    struct bytes key, value;
    int rc;
    while ((rc = table->ops->cursor_next(cursor, &key, &value)) == 0 && key.count >= prefix.count &&
           memcmp(key.data, prefix.data, prefix.count) == 0)
        ops->set_row(replica->machine, key, NULL);
    table->ops->cursor_close(cursor);
    table->ops->snapshot_release(snapshot);
    return rc == -SKEIN_ENOTFOUND ? 0 : rc;
}

static int
apply_delta(struct replica *replica, struct bytes delta)
{
    const struct replica_divide_ops *ops = replica->host->options.machine_ops->divide;
    struct wire_reader in = wire_reader_of(delta.data, delta.count);
    uint8_t flags = wire_get_u8(&in);
    bool is_last = false;
    const struct bytes fields = get_counted(&in);
    int rc = 0;
    if (in.failed || !ops)
        return -SKEIN_EFORMAT;
    ops->begin(replica->machine, fields, flags & DELTA_CLEARS);
    while (rc == 0 && wire_left(&in) > 0) {
        uint8_t kind = wire_get_u8(&in);
        const struct bytes key = get_counted(&in), value = get_counted(&in);
        if (in.failed || is_last || kind > DELTA_LAST || key.count > TABLE_KEY_BYTES_MAX ||
            value.count > TABLE_VALUE_BYTES_MAX)
            return -SKEIN_EFORMAT;
        is_last = kind == DELTA_LAST;
        if (is_last)
            rc = sessions_load_alone(replica->sessions, value);
        else if (kind == DELTA_REMOVE_PREFIX)
            rc = remove_prefix(replica, key);
        else
            ops->set_row(replica->machine, key, kind == DELTA_PUT ? &value : NULL);
    }
    ops->end(replica->machine, fields, flags & DELTA_CONSISTENT);
    if (rc == 0 && !is_last)
        rc = fence_record_child(replica->sessions->table, flags & DELTA_CONSISTENT
                                                              ? FENCE_CHILD_CONSISTENT
                                                              : FENCE_CHILD_UNFINISHED);
    /* The parent's sessions say what the parent must remove. A child has only its own rows. */
    if (is_last)
        pruning_set(replica, (struct pruning){PRUNING_NONE});
    if (is_last && rc == 0)
        replica_feed_on_birth(replica);
    /* Wake transaction recovery, because the copied state may hold transaction records. */
    if (is_last)
        skein_wake_all(&replica->parking.begun);
    return rc;
}

int
delta_take(struct replica *replica, struct bytes body)
{
    /* Refuse a delta once the split is complete, because it could overwrite what clients have
     * written since. The split's last delta sets the generation, so a nonzero generation shows
     * completion. */
    if (body.count == 0 || fence_offline_generation(replica) > 0)
        return -SKEIN_EINVALID;
    struct bytes piece = bytes_borrow(body.data + 1, body.count - 1);
    struct wire_writer joined = {0};
    if (body.data[0]) {
        keep_piece(replica->sessions->table, piece);
        return 0;
    }
    join_pieces(replica->sessions->table, true, &joined);
    if (joined.count > 0) {
        wire_put_raw(&joined, piece.data, piece.count);
        piece = bytes_borrow(joined.data, joined.count);
    }
    int rc = apply_delta(replica, piece);
    wire_writer_deinit(&joined);
    if (rc == -SKEIN_ENOMEM)
        mem_exhausted("out of memory while a committed command was applied");
    if (!persist_machine_failed(replica) && rc < 0)
        host_fail(replica->host, rc,
                  "%.300s: the rows of a split cannot be applied (%s); run the same program as the "
                  "other nodes, or move the directory away to get a new copy",
                  replica->dir, skein_error_name(rc));
    return 0;
}
