/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_LOST_QUORUM_H
#define REPLICA_LOST_QUORUM_H

#include "replica/state/host.h"

/*
 * A majority of the voters' disks is gone and their nodes are back with new ones: each asks to be
 * let in, and there is nobody who could. Only a person can help
 * (docs/design/0023-a-lost-quorum.md); a member that is left says so, in its log and in its status.
 */

/* lost_quorum_note - the disk @applicant asks this member to be let in. */
void lost_quorum_note(struct host *host, uint64_t applicant);
/* lost_quorum_text - whose disks are lost, for a person; empty: no majority is. */
void lost_quorum_text(const struct replica *replica, char *out, size_t out_bytes);

#endif
