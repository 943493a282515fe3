/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_PROPOSE_PROPOSE_H
#define REPLICA_PROPOSE_PROPOSE_H

#include "replica/state/replica.h"

/* Queued requests go to the log, to a round of reads, or to the leader. */

struct proposal;

/* propose_queue - hand every queued request to the log, the read index or the leader. */
void propose_queue(struct replica *replica);
/* propose_answered - an entry that this node proposed is applied. */
void propose_answered(struct replica *replica, const struct proposal *proposal);

#endif
