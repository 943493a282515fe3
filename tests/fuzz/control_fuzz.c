/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzz target: the bytes as an update of the registry, as a tagged write and as an access record.
 * Whatever an update stores must be accepted from a checkpoint again.
 */
#include "cluster/admin/access.h"
#include "table/table.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count);

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    struct bytes input = bytes_borrow(data, count), key, value;
    struct control_metadata metadata;
    struct access_record record;
    struct table *table;
    if (control_untag(input, &metadata, &value))
        skein_assert(value.data + value.count == data + count);
    (void)access_record_decode(input, &record);
    if (table_memtable_open(&table) < 0)
        return 0;
    /* The second time finds the first one's record, which may have expired. */
    (void)!registry_apply(table, input, 1);
    (void)!registry_apply(table, input, UINT32_MAX);
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, "", 0);
    while (table->ops->cursor_next(cursor, &key, &value) == 0)
        skein_assert(key.count <= REGISTRY_KEY_BYTES_MAX && registry_owns(key, value));
    table->ops->cursor_close(cursor);
    table->ops->close(table);
    return 0;
}
