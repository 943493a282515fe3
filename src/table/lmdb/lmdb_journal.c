/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The journal of a flush that takes several transactions (lmdb_write.c). It is a stream of bytes,
 * cut into the entries of a space, whose keys are the big-endian row numbers from 0:
 *
 *     ( u8 PUT or REMOVAL | u32 key_bytes | u32 value_bytes | key | value )*  u8 END | u64 0
 */
#include <endian.h>
#include <string.h>

#include "base/mem.h"
#include "base/wire.h"
#include "skein/error.h"
#include "table/lmdb/lmdb_int.h"

#define HEAD_BYTES 9u
/* A replay reads ahead for this many changes at once. */
#define BATCH_COUNT 256u

enum { KIND_END, KIND_PUT, KIND_REMOVAL };

struct writer {
    MDB_cursor *cursor;
    uint64_t space, row_count;
    int rc;
    size_t count;
    uint8_t row[JOURNAL_ROW_BYTES];
};

static void
end_row(struct writer *out)
{
    if (out->rc == 0 && out->count > 0) {
        uint64_t key = htobe64(out->row_count++);
        out->rc = lmdb_put(out->cursor, out->space, bytes_borrow(&key, sizeof(key)),
                           bytes_borrow(out->row, out->count), NULL);
    }
    out->count = 0;
}

static void
append(struct writer *out, const uint8_t *data, size_t count)
{
    while (count > 0) {
        size_t room = JOURNAL_ROW_BYTES - out->count, part = count < room ? count : room;
        memcpy(out->row + out->count, data, part);
        out->count += part;
        data += part;
        count -= part;
        if (out->count == JOURNAL_ROW_BYTES)
            end_row(out);
    }
}

int
lmdb_journal_write(MDB_cursor *cursor, uint64_t space, uint64_t *row_count,
                   struct lmdb_changes *changes, uint64_t count, bool is_last)
{
    struct writer out = {.cursor = cursor, .space = space, .row_count = *row_count};
    for (uint64_t i = 0; i < count && out.rc == 0; i++) {
        struct lmdb_change change = lmdb_changes_next(changes);
        uint8_t head[HEAD_BYTES] = {change.is_removal ? KIND_REMOVAL : KIND_PUT};
        wire_store(head + 1, change.key.count, 4);
        wire_store(head + 5, change.value.count, 4);
        append(&out, head, sizeof(head));
        append(&out, change.key.data, change.key.count);
        append(&out, change.value.data, change.value.count);
    }
    if (is_last)
        append(&out, (const uint8_t[HEAD_BYTES]){KIND_END}, HEAD_BYTES);
    end_row(&out);
    *row_count = out.row_count;
    return out.rc;
}

int
lmdb_journal_drop(MDB_cursor *cursor, uint64_t space, uint64_t first, uint64_t end)
{
    int rc = 0;
    /* Prefetch the rows, because LMDB reads a row's page in order to free it. */
    for (uint64_t row = first; row < end && rc == 0; row++) {
        uint64_t key = htobe64(row);
        MDB_val stored;
        rc = lmdb_find(mdb_cursor_txn(cursor), mdb_cursor_dbi(cursor), space,
                       bytes_borrow(&key, sizeof(key)), &stored);
        if (rc == 0)
            lmdb_prefetch_range(stored.mv_data, 1);
    }
    for (uint64_t row = first; row < end && rc == 0; row++) {
        uint64_t key = htobe64(row);
        rc = lmdb_remove(cursor, space, bytes_borrow(&key, sizeof(key)));
    }
    return rc == -SKEIN_ENOTFOUND ? -SKEIN_ECORRUPT : rc;
}

struct reader {
    struct lmdb_table *table;
    uint64_t space, row_count;
    struct bytes rest; /* the unread part of the last row */
    bool has_ended;
    /* The changes that have been read but not applied yet. Each key holds the reference to the
     * buffer that also has its value. */
    size_t count;
    struct bytes keys[BATCH_COUNT], values[BATCH_COUNT];
    uint8_t kinds[BATCH_COUNT];
};

static int
take(struct reader *in, uint8_t *data, size_t count)
{
    while (count > 0) {
        if (in->rest.count == 0) {
            uint64_t key = htobe64(in->row_count++);
            int rc = lmdb_get(in->table->view->txn, in->table->dbi, in->space,
                              bytes_borrow(&key, sizeof(key)), &in->rest);
            if (rc < 0)
                return rc == -SKEIN_ENOTFOUND ? -SKEIN_ECORRUPT : rc;
        }
        size_t part = count < in->rest.count ? count : in->rest.count;
        memcpy(data, in->rest.data, part);
        in->rest = bytes_borrow(in->rest.data + part, in->rest.count - part);
        data += part;
        count -= part;
    }
    return 0;
}

static int
read_change(struct reader *in)
{
    uint8_t head[HEAD_BYTES];
    int rc = take(in, head, sizeof(head));
    in->has_ended = rc < 0 || head[0] == KIND_END;
    if (in->has_ended)
        return rc;
    size_t key_bytes = wire_load(head + 1, 4), value_bytes = wire_load(head + 5, 4);
    if (head[0] > KIND_REMOVAL || key_bytes > TABLE_KEY_BYTES_MAX ||
        value_bytes > TABLE_VALUE_BYTES_MAX)
        return -SKEIN_ECORRUPT;
    struct skein_bytes_buf *buf = bytes_try_new(key_bytes + value_bytes);
    if (!buf)
        return -SKEIN_ENOMEM;
    in->keys[in->count] = bytes_of(buf, key_bytes);
    in->values[in->count] = bytes_borrow(buf->data + key_bytes, value_bytes);
    in->kinds[in->count++] = head[0];
    return take(in, buf->data, key_bytes + value_bytes);
}

static int
make_change(const struct reader *in, size_t at)
{
    struct table *table = &in->table->base;
    struct bytes key = in->keys[at];
    if (in->kinds[at] == KIND_PUT)
        return table->ops->put(table, key.data, key.count, in->values[at]);
    /* Ignore a missing row, because the interrupted flush may have removed it already. */
    int rc = table->ops->remove(table, key.data, key.count);
    return rc == -SKEIN_ENOTFOUND ? 0 : rc;
}

int
lmdb_journal_replay(struct lmdb_table *table, uint64_t space)
{
    struct reader *in = mem_zalloc(sizeof(*in));
    int rc = 0;
    in->table = table;
    in->space = space;
    while (rc == 0 && !in->has_ended) {
        in->count = 0;
        while (rc == 0 && !in->has_ended && in->count < BATCH_COUNT)
            rc = read_change(in);
        if (rc == 0)
            lmdb_warm(&table->base, in->keys, in->count);
        for (size_t i = 0; i < in->count; i++) {
            if (rc == 0)
                rc = make_change(in, i);
            bytes_unref(&in->keys[i]);
        }
    }
    mem_free(in);
    return rc;
}
