/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_JUDGE_OUTBOX_H
#define SIM_JUDGE_OUTBOX_H

#include <stdbool.h>
#include <stdint.h>

/*
 * The part of the judge that follows each message of a service (skein/outbox.h) through the events
 * of base/audit_outbox.h, as the first replica to apply an entry reports them.
 *
 *   ids       no two messages get the same, even across restores, and a message keeps its own
 *   once      a command is applied once, and only one outcome of a handler counts
 *   order     a command follows the earlier ones from its key to that slot, and a record of an
 *             export the earlier ones of its key
 *   time      a message for later leaves only when it is due
 *   no loss   a sender removes only what has been applied, and a regular census of all partitions
 *             finds every message that waits or has failed
 *
 * A restore by the simulator takes the judge back to the instant of its backup. After anything else
 * that may lose or repeat messages, it checks only ids, time, and that new messages count once.
 */

struct sim_judge;

/* The judge runs on this thread between these two calls. */
void judge_outbox_start(struct sim_judge *judge);
void judge_outbox_stop(void);

/* judge_outbox_note_root - a root Raft group has applied its first entry. */
void judge_outbox_note_root(void);
/* judge_outbox_give_up - faults have destroyed entries that were applied, so no guarantee holds. */
void judge_outbox_give_up(void);

/* judge_outbox_keep_backup - the last backup that was saved is the one to restore. */
void judge_outbox_keep_backup(void);
/* judge_outbox_restore - all nodes are down, and will begin from that backup. */
void judge_outbox_restore(void);

/* judge_outbox_wants_census - ask for a last census, which begins after the first such call.
 * **Returns** whether that is still to come, and any message is stored. */
bool judge_outbox_wants_census(void);

#endif
