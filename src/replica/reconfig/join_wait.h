/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_JOIN_WAIT_H
#define REPLICA_JOIN_WAIT_H

#include "peer/link.h"

/*
 * Why a node with a ticket is not yet a member, or not yet a voter.
 *
 * The leader notes a reason whenever it puts such a node off. A node that is no member gets that
 * reason in the answer to its hello, and the management layer reports all lasting ones. The notes
 * are only for people, and decide nothing.
 */

struct host;
struct replica;

struct join_wait {
    uint32_t node;
    bool is_member; /* it waits for its vote, and not for its admission */
    uint64_t first_ns, last_ns;
    char why[LINK_REASON_BYTES];
};

/* A wait is reported once it has lasted this long, and is logged again at this interval. */
#define JOIN_WAIT_LONG_NS UINT64_C(3000000000)
#define JOIN_WAIT_REPEAT_NS UINT64_C(30000000000)

/* replica_join_waits - on the leader, list the long waits. **Returns** their number. */
uint32_t replica_join_waits(const struct replica *replica,
                            struct join_wait out_waits[REPLICA_NODES_MAX]);

/* ---- within the layer ---- */

/* join_wait_note - @node, which may be this one, has just been put off. */
void join_wait_note(struct host *host, uint32_t node, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* join_wait_own - why this node's ticket has not admitted it yet; NULL if it does not wait. */
const char *join_wait_own(const struct host *host);
/* join_wait_tick - log that reason now and then. */
void join_wait_tick(struct host *host, uint64_t now_ns);

/* The entries of struct replica_link_handler; @owner is the host. */
const char *join_wait_explain(void *owner, uint32_t node);
void join_wait_on_answer(void *owner, uint32_t from, const char *reason);

#endif
