/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_INVITE_H
#define REPLICA_INVITE_H

#include "replica/keys/ticket.h"

/* Inviting a node with a ticket (docs/design/membership.md). */

struct replica;

struct replica_invitation {
    /* Node number 0 means the next free number. Port 0 lets the new node choose its address. */
    struct replica_peer invited;
    bool learner;     /* the node stays a learner after it has caught up */
    uint64_t valid_s; /* 1 to REPLICA_TICKET_VALID_S_MAX */
};

#define REPLICA_TICKET_VALID_S_MAX (UINT64_C(30) * 86400)

/*
 * replica_invite - on the leader, make a ticket. It does not suspend and writes nothing, so a later
 * leader may give the same number again.
 * **Returns** 0; -SKEIN_ENOTLEADER; -SKEIN_EINVALID; each with a line in @out_why.
 */
int replica_invite(struct replica *replica, const struct replica_invitation *invitation,
                   struct wire_writer *out_ticket, char out_why[512]) SKEIN_MUST_CHECK;

/*
 * replica_invite_durably - like replica_invite, but return only once the log has recorded the node
 * number (open_tickets.h). Suspends. **Returns** also as control_update, with a line in @out_why.
 */
int replica_invite_durably(struct replica *replica, const struct replica_invitation *invitation,
                           struct wire_writer *out_ticket, char out_why[512],
                           uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* replica_has_key - whether this node authenticates its peers. */
bool replica_has_key(const struct replica *replica);

#endif
