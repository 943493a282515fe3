/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TXN_PARTS_H
#define TXN_PARTS_H

#include "replica/timeouts.h"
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

/* txn_timeouts - the current inputs of the coordinator's timeouts. */
struct timeouts txn_timeouts(struct txn_coordinator *coordinator);
void txn_set_silent(struct txn_coordinator *coordinator, uint32_t partition, bool is_silent);
/* txn_start_renewal - renew the attempt's locks periodically until txn_stop_renewal, so that
 * recovery does not abort it. Both functions are idempotent, and txn_stop_renewal suspends. */
void txn_start_renewal(struct txn *txn);
void txn_stop_renewal(struct txn *txn);

/* ---- patience.c ---- */

/* txn_first_round_ms - a round's initial time limit while locks are held. Participants wait twice
 * as long. */
uint32_t txn_first_round_ms(const struct txn *txn);

/* txn_round_ms - how long a round may take. The time doubles with each earlier timeout, but only
 * until it reaches the transaction's deadline. Attempts can fail in quick succession, and without
 * that limit the keys would stay locked for minutes if this node then crashed. */
uint32_t txn_round_ms(const struct txn *txn);

/* txn_asked_patience_ms - how long participants should wait for the next request before they start
 * recovery. A transaction that renews its locks asks only for the initial timeout, plus the time
 * that its commands may delay a renewal on a slow link. Without renewals, or after losing its
 * locks, it asks for twice txn_round_ms. */
uint32_t txn_asked_patience_ms(const struct txn *txn);

/* txn_round_deadline_ns - the end of a round that begins now. */
uint64_t txn_round_deadline_ns(const struct txn *txn);
/* txn_add_lock_transit - move @deadline_ns back by the time that a LOCK spends on the network, but
 * not beyond the transaction's deadline. */
uint64_t txn_add_lock_transit(const struct txn *txn, uint64_t deadline_ns);

/* txn_commands_ms - the extra time that a round gets in proportion to the size of the transaction's
 * commands. It applies on any network, including a LAN. */
uint32_t txn_commands_ms(const struct txn *txn);

#endif
