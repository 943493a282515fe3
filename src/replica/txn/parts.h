/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TXN_PARTS_H
#define TXN_PARTS_H

#include "peer/timeouts.h"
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
/* txn_renew - renew the locks once. **Returns** whether every participant still holds them. */
bool txn_renew(struct txn *txn, uint64_t deadline_ns);

/* ---- patience.c ---- */

/* txn_first_round_ms - the time of a small round. Participants wait twice as long. */
uint32_t txn_first_round_ms(const struct txn *txn);
/* txn_trusted_ms - how long a round waits before it asks the failure detector. Large commands get
 * more time, because they may hold up the detector's probes on a slow link. */
uint32_t txn_trusted_ms(const struct txn *txn);

/* txn_asked_patience_ms - how long participants should wait for the next request before they start
 * recovery. A transaction that renews its locks asks only for two rounds, plus the time that its
 * commands may delay a renewal on a slow link. Without renewals, or after losing its locks, it also
 * asks for the time of its work. */
uint32_t txn_asked_patience_ms(const struct txn *txn);

/* txn_commands_ms - the extra time that a round gets in proportion to the size of the transaction's
 * commands. It applies on any network, including a LAN. */
uint32_t txn_commands_ms(const struct txn *txn);

/* ---- queueing.c ---- */

/* txn_draw_id - give the attempt a new id, which is @ahead_us later than the coordinator's clock.
 */
void txn_draw_id(struct txn *txn, uint64_t ahead_us);
/* txn_begin_locking - decide before an attempt's first LOCK whether it queues. */
void txn_begin_locking(struct txn *txn);
/* txn_note_refusal - note why @part has refused a LOCK, which decides how the next attempt asks. */
void txn_note_refusal(struct txn *txn, struct txn_part *part);

#endif
