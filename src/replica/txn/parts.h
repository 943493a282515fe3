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
/* txn_note_granted - the wanted locks are now held. */
void txn_note_granted(struct txn_part *part);

/* ---- liveness.c ---- */

void txn_set_silent(struct txn_coordinator *coordinator, uint32_t partition, bool is_silent);
/* txn_start_renewal - keep recovery away from the attempt's records, until txn_stop_renewal. Both
 * may be called twice, and the latter suspends. */
void txn_start_renewal(struct txn *txn);
void txn_stop_renewal(struct txn *txn);

/* txn_slow_line_ms - the time that the commands may need on a slow line, up to the deadline. It is
 * 0 on a LAN. */
uint32_t txn_slow_line_ms(const struct txn *txn);

#endif
