/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_LEND_H
#define STORE_LEND_H

#include "table/table.h"

/*
 * A short-lived table in memory can share large records with another on the same shard, instead of
 * copying them. Neither sees the other's changes. The records count as the lender's memory. A
 * borrower has one lender, and must be closed before it.
 */

bool store_can_lend(const struct store_table *from, const struct store_table *to);
/* store_lend_row - a put into @to of the very key and value that @cursor has just given may share
 * them. Withdraw the offer with a NULL @cursor before that moves. */
void store_lend_row(struct store_cursor *cursor, struct store_table *to);

#endif
