/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TXN_PARTICIPANT_H
#define TXN_PARTICIPANT_H

#include "replica/locks/locks.h"

/*
 * A replica's part in transactions (docs/design/partitions.md). participant.c applies their
 * requests, and request/parking.c keeps the requests that wait for a lock. Nothing here suspends.
 */

struct replica;
struct replica_command;

struct txn_status {
    uint64_t lock_count;
    uint32_t record_count; /* including commits that are not yet forgotten */
    uint32_t parked_count;
    uint64_t recovered; /* transactions that this replica has ended for their coordinators */
    uint64_t waits;     /* requests that were parked here so far */
};
void txn_status(const struct replica *replica, struct txn_status *out_status);

/* txn_blocks_query - whether a query that bypasses the replica's requests must wait for a lock. */
bool txn_blocks_query(struct replica *replica, struct bytes query);

/* ---- for the rest of the replica ---- */

struct request;

/* A parked request's place in the queue for locks. */
struct txn_wait {
    uint64_t order; /* its position in the order of first parking, from 1 */
    uint64_t blocker;
    uint64_t until_ns; /* a little before its deadline */
    uint32_t overtaken_count;
    bool is_for_rows; /* it has met a lock that only txn_apply_blocker finds */
};

/* txn_is_request - whether a command with a session's header is a request of a transaction. */
static inline bool
txn_is_request(struct bytes command)
{
    return command.count >= 16 && wire_load(command.data, 8) == TXN_SESSION &&
           wire_load(command.data + 8, 8) == 0;
}

/* txn_has_op - whether @command has @op if it is a request. This is quicker than txn_decode. */
bool txn_has_op(struct bytes command, enum txn_op op);
/* txn_decode - false if @command is no valid request, or the replica's edition lacks it. */
bool txn_decode(const struct replica *replica, struct bytes command,
                struct txn_request *out_request);
/* txn_held_locks - the partition's lock table, or NULL while no lock is held. */
const struct txn_locks *txn_held_locks(const struct replica *replica);
/* txn_write_blocker - as txn_locks_blocker, for a command of a log entry. It is the same on every
 * member. */
uint64_t txn_write_blocker(struct replica *replica, struct bytes command, bool in_session);
uint64_t txn_read_blocker(struct replica *replica, struct bytes query);
/* txn_apply_blocker - txn_write_blocker for a command that is about to be applied. It also finds
 * the locks that only running the command reveals. */
uint64_t txn_apply_blocker(struct replica *replica, const struct replica_command *command,
                           bool in_session);
/* txn_apply - apply a committed request that has no blocker. @out is NULL where nobody waits. */
enum txn_verdict txn_apply(struct replica *replica, const struct txn_request *request,
                           const struct replica_command *command, struct wire_writer *out);
/* txn_stored_commands - the list that @command applies if it is a COMMIT; otherwise empty. */
struct bytes txn_stored_commands(const struct replica *replica, struct bytes command);
/* txn_lock_queries - the same for the queries of a LOCK, which only the leader runs. */
struct bytes txn_lock_queries(const struct replica *replica, struct bytes command);

#endif
