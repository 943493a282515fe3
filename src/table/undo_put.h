/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_UNDO_PUT_H
#define TABLE_UNDO_PUT_H

#include "table/undo.h"

/* table_undo_put - table_undo_note_row for a row that is not hidden, and its put, in one descent of
 * @table, which must be in memory. A log that outgrows the table turns to a snapshot, unless
 * the table @hides_rows, which that would bring back. **Returns** as the put. */
int table_undo_put(struct table_undo *undo, struct table *table, const void *key, size_t key_bytes,
                   const struct bytes *value, bool hides_rows) SKEIN_MUST_CHECK;

#endif
