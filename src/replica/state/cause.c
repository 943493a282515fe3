/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/cause.h"

#include "base/mem.h"
#include "replica/session/fence_record.h"
#include "replica/session/sessions_internal.h"
#include "replica/state/replica.h"
#include "table/table.h"

void
cause_note(const struct replica *replica, struct cause cause)
{
    struct table *table = replica->sessions->table;
    uint8_t key[FENCE_CAUSE_KEY_BYTES] = FENCE_CAUSE_KEY, record[FENCE_CAUSE_BYTES];
    struct bytes old;
    if (cause.index == 0)
        return;
    wire_store(key + FENCE_KEY_BYTES, cause.partition, 4);
    if (table->ops->get(table, key, sizeof key, &old) == 0) {
        bool is_later = wire_load(old.data, 8) >= cause.index &&
                        wire_load(old.data + 8, 8) + CAUSE_LOST_MS > cause.time_ms;
        bytes_unref(&old);
        if (is_later)
            return;
    }
    wire_store(record, cause.index, 8);
    wire_store(record + 8, cause.time_ms, 8);
    if (table->ops->put(table, key, sizeof key, bytes_borrow(record, sizeof record)) < 0)
        mem_exhausted("out of memory while a committed command was applied");
}

void
cause_each(const struct replica *replica, void (*visit)(void *arg, struct cause cause), void *arg)
{
    struct table *table = replica->sessions->table;
    struct table_cursor *cursor =
        table->ops->cursor_open(table, NULL, FENCE_CAUSE_KEY, FENCE_KEY_BYTES);
    struct bytes key, value;
    while (table->ops->cursor_next(cursor, &key, &value) == 0 && fence_is_cause(key, value))
        visit(arg, (struct cause){(uint32_t)wire_load(key.data + FENCE_KEY_BYTES, 4),
                                  wire_load(value.data, 8), wire_load(value.data + 8, 8)});
    table->ops->cursor_close(cursor);
}
