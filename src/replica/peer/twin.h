/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_TWIN_H
#define REPLICA_TWIN_H

#include "replica/state/host.h"

/*
 * Two processes that run as one node: a data directory that was copied and started elsewhere, a
 * machine that was cloned, a node number given twice. Each would vote and acknowledge for both. A
 * directory's lock keeps two processes out of one directory, and sees no copy of it.
 *
 * Status messages (status_msg.h) detect them by causality instead of clocks, so delayed or
 * duplicated messages cause no false alarm:
 *
 *   first  -- status ---------------> peer   the peer records the first process
 *   second -- status ---------------> peer   it records the second, which may be a restart
 *   first  <- status for second ----- peer   the first learns the second's process id
 *   first  -- status, names second -> peer   so the first was alive after the second began
 *   second <- status, names first --- peer   the second exits, and says why
 *
 * The second ends, for the first has what the others count on. If they have disks of their own the
 * leader says it, which knows whose is the member: a machine that hung, and was replaced meanwhile,
 * does not end its successor. It ends itself (members_note_other_disk).
 */

/* twin_tell - fill in the process ids of @status_msg, which goes to @peer. */
void twin_tell(const struct host *host, const struct peer *peer,
               struct envelope_status_msg *status_msg);
/* twin_heard - examine a status message from @peer. Returns whether to reply at once. */
bool twin_heard(struct host *host, struct peer *peer, const struct envelope_status_msg *status_msg);

#endif
