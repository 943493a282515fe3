/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_REFUSALS_H
#define REPLICA_REFUSALS_H

#include "replica/link_frame.h"

/*
 * Lets a single relay prove to a node that it was removed. A node that a member's relay refuses may
 * be unable to reach any other member, so it cannot wait until most members have refused it. The
 * member that runs the relay therefore reports how far it has applied the log:
 *
 *   16 bytes cluster id | u64 term | u64 index
 *
 * One such refusal is proof if that entry is at least as new as the node's own last entry. The
 * member has then applied whatever admitted the node, and a later entry that removed it. A member
 * that lags proves nothing, and neither does a relay that is not a member.
 */

struct host;

/* refusals_init - have the host's relay, if it is one, explain its refusals. */
void refusals_init(struct host *host);
/* refusals_prove - whether a member's relay has given this node @verdict since @since_ns, with
 * proof that its member's log is at least as new as this node's. */
bool refusals_prove(const struct host *host, enum link_verdict verdict, uint64_t since_ns);

#endif
