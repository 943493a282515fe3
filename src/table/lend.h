/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_LEND_H
#define TABLE_LEND_H

#include "table/table.h"

/*
 * A short-lived table in memory can share large records with another on the same shard, instead of
 * copying them. Neither sees the other's changes. The records count as the lender's memory. A
 * borrower has one lender, and must be closed before it.
 */

bool table_can_lend(const struct table *from, const struct table *to);
/* table_lend_row - offer @cursor's current row to @to, so that a put of exactly that key and value
 * may share the record. Before @cursor moves, withdraw the offer by calling this with a NULL
 * @cursor. */
void table_lend_row(struct table_cursor *cursor, struct table *to);

#endif
