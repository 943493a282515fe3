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

/* ---- patience.c ---- */

/* txn_first_round_ms - a round's initial time limit while locks are held. Participants wait twice
 * as long. */
uint32_t txn_first_round_ms(const struct txn *txn);

/* txn_round_ms - how long a round may take, which doubles with each earlier timeout. The doubling
 * stops at the deadline, because attempts can fail in quick succession. More time would gain
 * nothing, and would keep the keys locked for minutes if this node then crashed. */
uint32_t txn_round_ms(const struct txn *txn);

/* txn_asked_patience_ms - how long participants wait for the next request. Renewals make a longer
 * wait unnecessary, unless they have already failed this transaction, or wait behind its commands
 * on a slow line. */
uint32_t txn_asked_patience_ms(const struct txn *txn);

/* txn_round_deadline_ns - the end of a round that begins now. */
uint64_t txn_round_deadline_ns(const struct txn *txn);

/* txn_commands_ms - the time that a round gets for the size of the commands, even on a LAN. */
uint32_t txn_commands_ms(const struct txn *txn);

#endif
