/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_TWIN_H
#define REPLICA_TWIN_H

#include "replica/state/host.h"

/*
 * Two processes that run as one node: a data directory that was copied and started elsewhere, a
 * machine that was cloned, a node number given twice. Each would vote and acknowledge for both. A
 * directory's lock keeps two processes out of one directory, and sees no copy of it.
 *
 * Status messages (status_msg.h) find them, by cause and effect and not by time, whatever is late
 * or comes twice:
 *
 *   first -- status message ----------------> peer        knows first
 *   second -- status message ---------------> peer        knows second, and first before it: a
 * restart? first <-- status message for second ----- peer        not for it, but it can name second
 * now first -- status message, names second --> peer        so first is alive after second began
 *   second <-- names first -------- peer        ends itself, and says why
 *
 * The second ends, for the first has what the others count on. If they have disks of their own the
 * leader says it, which knows whose is the member: a machine that hung, and was replaced meanwhile,
 * does not end its successor. It ends itself (members_note_other_disk).
 */

/* twin_tell - fill in the fields of @status_msg that are for this, for @peer. */
void twin_tell(const struct host *host, const struct peer *peer,
               struct envelope_status_msg *status_msg);
/* twin_heard - a status message of @peer. Returns whether it is to be told something at once. */
bool twin_heard(struct host *host, struct peer *peer, const struct envelope_status_msg *status_msg);

#endif
