/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_LOST_QUORUM_H
#define REPLICA_LOST_QUORUM_H

#include "replica/state/host.h"

/* Detects that a majority of the voters have returned with empty directories. They ask to join, but
 * no quorum remains to admit them. A surviving member reports this in its log and status, because
 * only an operator can resolve it (docs/design/recovery.md). */

/* lost_quorum_note - the disk @applicant asks this member to be admitted. */
void lost_quorum_note(struct host *host, uint64_t applicant);
/* lost_quorum_text - a message that names the emptied nodes; empty unless they are a majority. */
void lost_quorum_text(const struct replica *replica, char *out, size_t out_bytes);

#endif
