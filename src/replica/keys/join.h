/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_JOIN_H
#define REPLICA_JOIN_H

#include "replica/keys/ticket.h"
#include "replica/membership/peers.h"

/*
 * join_peers - the list that the holder of @ticket starts with: the members and, last, itself.
 *
 * Unless the ticket names its address, it takes the one from which it reaches the members, with
 * the issuer's port. On the machine of a member it counts on from that member's port by their node
 * numbers. The choice is the same at every start, so nothing needs to be stored. If the ticket
 * has relays, it takes no address instead.
 * **Runs on** a fiber, suspends. **Returns** 0; a negative code with a line in @out_why.
 */
int join_peers(const struct ticket *ticket, struct replica_peers *out_peers,
               char out_why[256]) SKEIN_MUST_CHECK;

#endif
