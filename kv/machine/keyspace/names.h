/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_NAMES_H
#define KV_NAMES_H

#include "kv/machine/keyspace/keyspace.h"
#include "table/cold.h"

/* kv_keyspace_cursor_names_only - let @cursor skip reading large values from the disk. The caller
 * may then use only each item's hash and key, and whether its type is KV_NONE. Values are still
 * read if any key has expired, because a key's expiry is stored with its value. */
static inline void
kv_keyspace_cursor_names_only(struct keyspace_cursor *cursor)
{
    struct keyspace *keys = cursor->keys;
    if (table_cursor_skip_values(keys->table, cursor->cursor, true) &&
        kv_keyspace_first_expiring(keys, 0, NULL) <= keys->time_ms)
        (void)table_cursor_skip_values(keys->table, cursor->cursor, false);
}

#endif
