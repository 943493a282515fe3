/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_NAMES_H
#define KV_NAMES_H

#include "kv/machine/keyspace/keyspace.h"
#include "table/cold.h"

/* kv_keyspace_cursor_names_only - the caller uses only the items' hashes and keys, and whether
 * their type is KV_NONE. A key's expiry is part of its value, so large values can be left on the
 * disk only while no key has expired. */
static inline void
kv_keyspace_cursor_names_only(struct keyspace_cursor *cursor)
{
    struct keyspace *keys = cursor->keys;
    if (table_cursor_skip_values(keys->table, cursor->cursor, true) &&
        kv_keyspace_first_expiring(keys, 0, NULL) <= keys->time_ms)
        (void)table_cursor_skip_values(keys->table, cursor->cursor, false);
}

#endif
