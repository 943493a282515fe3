/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_ROSTER_H
#define REPLICA_ROSTER_H

#include "base/wire.h"
#include "peer/place.h"

/*
 * The nodes of a cluster and where each is reached: replicated state, beside the configuration
 * (docs/design/membership.md).
 *
 * Until the members are changed for the first time the roster is empty, and the list that each node
 * was started with counts. A change of members carries the whole roster as it is after it, in the
 * context of its log entry; checkpoints carry the roster, too. So every member that has applied
 * the same entries has the same one.
 */
struct roster {
    struct replica_peer peers[REPLICA_NODES_MAX]; /* by number, ascending */
    uint32_t count;
    /* Tickets up to this id are void: a member that had one of them has left. With the tickets of
     * the present members, this makes a ticket single-use in constant space. */
    uint64_t ticket_floor;
};

/* The largest encoded size of a roster. */
#define ROSTER_BYTES_MAX (10u + (63u + REPLICA_HOST_BYTES) * REPLICA_NODES_MAX)

/* roster_put - add or replace @peer. **Returns** false if the roster is full. */
bool roster_put(struct roster *roster, const struct replica_peer *peer);
/* roster_put_missing - add the nodes of @more that the roster lacks, while there is room. */
void roster_put_missing(struct roster *roster, const struct roster *more);
void roster_drop(struct roster *roster, uint32_t node);
/* roster_find - the entry of a node, or NULL. */
const struct replica_peer *roster_find(const struct roster *roster, uint32_t node);
/* roster_equal - the same members; the ticket floors may differ. */
bool roster_equal(const struct roster *a, const struct roster *b);
/* roster_succeed - @next replaces @roster, and the tickets of those who leave stay used. */
void roster_succeed(struct roster *roster, const struct roster *next);
bool roster_ticket_is_used(const struct roster *roster, uint64_t ticket);
/* roster_drop_names - make it plain by using the names' fallback addresses. Returns false, and
 * changes nothing, if that is not enough. */
bool roster_drop_names(struct roster *roster);
/* roster_is_plain - it has no keys, names or tickets, so every edition of the log can hold it. */
bool roster_is_plain(const struct roster *roster);

/*
 * A plain roster is written as version 1, any other as version 2.
 *
 *   u8 1 | u8 count | count x (u32 node | 16 bytes address | u16 port)
 *   u8 2 | u8 count | count x (u32 node | 16 bytes address | u16 port | u8 flags
 *                              | [32 bytes key] | [u64 ticket] | u8 bytes | host name)
 *        | u64 ticket floor
 *
 * Flags: 1 has a key, 2 has a ticket, 4 is to be promoted.
 */
void roster_encode(struct wire_writer *out, const struct roster *roster);
/* roster_decode - decode untrusted bytes. **Returns** 0; -SKEIN_EPROTO unless they are exactly one
 * non-empty roster with ascending node numbers from 1 to 65535. */
int roster_decode(struct bytes data, struct roster *out_roster) SKEIN_MUST_CHECK;

#endif
