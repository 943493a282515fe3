/* SPDX-License-Identifier: Apache-2.0 */
/* What a module has saved. Since Redis 5 each of its items is tagged, so it can be skipped without
 * the module. */
#include <inttypes.h>

#include "kv/rdb/format.h"

#define VERSION_BITS 10
#define LETTER_BITS 6

enum item { ITEM_END, ITEM_SIGNED, ITEM_UNSIGNED, ITEM_FLOAT, ITEM_DOUBLE, ITEM_STRING };

void
rdb_read_module_type(struct rdb_reader *reader, char out_name[RDB_MODULE_TYPE_BYTES + 1])
{
    static const char letters[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    uint64_t bits = rdb_get_length(reader) >> VERSION_BITS;
    out_name[RDB_MODULE_TYPE_BYTES] = 0;
    for (size_t i = RDB_MODULE_TYPE_BYTES; i-- > 0; bits >>= LETTER_BITS)
        out_name[i] = letters[bits % (1u << LETTER_BITS)];
}

void
rdb_skip_module_data(struct rdb_reader *reader)
{
    struct wire_writer buffer = {0};
    for (uint64_t item; (item = rdb_get_length(reader)) != ITEM_END;) {
        if (item == ITEM_SIGNED || item == ITEM_UNSIGNED)
            rdb_get_length(reader);
        else if (item == ITEM_FLOAT || item == ITEM_DOUBLE)
            rdb_get_raw(reader, item == ITEM_FLOAT ? 4 : 8);
        else if (item == ITEM_STRING)
            rdb_get_string(reader, &buffer);
        else
            rdb_fail(reader, -SKEIN_ECORRUPT, "a module's data has the unknown item %" PRIu64,
                     item);
        if (reader->yield)
            reader->yield();
    }
    wire_writer_deinit(&buffer);
}
