/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_REQUEST_ANSWER_H
#define REPLICA_REQUEST_ANSWER_H

#include "replica/state/replica.h"

/* What a turn does for the requests that the state machine answers. */

struct replica_call;
struct request;

/* balance_note - @request was executed here, with a reply of so many bytes. */
void balance_note(struct replica *replica, const struct request *request, size_t reply_bytes);
/* apply_reads - answer the reads whose index is applied, as many as one turn may; the next one
 * goes on. */
void apply_reads(struct replica *replica);
/* apply_parked_read - answer a read that has waited for a lock, or queue it again. False if the
 * machine has failed. */
bool apply_parked_read(struct replica *replica, struct request *request);
/* answer_lease_holds - whether the lease read @call needs nothing that only the driver does, and
 * the applied state is current. It reads the clock, so the read must have arrived before. */
bool answer_lease_holds(struct replica *replica, const struct replica_call *call,
                        uint64_t *out_now_ms);
/* answer_by_lease - end @request, for which that was true just now. Does not suspend. */
void answer_by_lease(struct replica *replica, struct request *request, uint64_t now_ms);
/* persist_prepare_entry, _reads, _commands - let the machine read ahead. Suspend. */
void persist_prepare_entry(struct replica *replica, const struct raft_entry *entry);
void persist_prepare_reads(struct replica *replica);
void persist_prepare_commands(struct replica *replica, const struct bytes *commands, size_t count,
                              uint64_t time_ms);

#endif
