/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TXN_PARTS_H
#define TXN_PARTS_H

#include "replica/txn/coordinator.h"

/* What the coordinator's files share about the participants of a transaction. */

#define for_each_part(part, txn)                      \
    for (struct txn_part **at_ = (txn)->parts, *part; \
         (txn)->part_count > 0 && at_ < (txn)->parts + (txn)->part_count && (part = *at_); at_++)

/* txn_sort_wanted - sort the locks that are not yet held, and merge those of one key. */
void txn_sort_wanted(struct txn_part *part);
/* txn_wants_exclusive - whether any lock that is held or wanted is exclusive. */
bool txn_wants_exclusive(const struct txn_part *part);
void txn_free_parts(struct txn *txn);

#endif
