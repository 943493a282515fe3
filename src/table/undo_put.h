/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_UNDO_PUT_H
#define TABLE_UNDO_PUT_H

#include "table/undo.h"

/* table_undo_put - table_undo_note_row for a row that is not hidden, and its put, in one descent of
 * @table, which must be in memory. **Returns** as the put. */
int table_undo_put(struct table_undo *undo, struct table *table, const void *key, size_t key_bytes,
                   const struct bytes *value) SKEIN_MUST_CHECK;

#endif
