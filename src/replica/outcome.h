/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_OUTCOME_H
#define REPLICA_OUTCOME_H

#include "base/bytes.h"
#include "replica/order.h"

/*
 * How a node finds out the outcome of a write whose reply does not arrive
 * (docs/design/replication.md).
 *
 * 1. A write that leaves its process has a number, which the leader logs with it.
 * 2. Every replica records the number and the reply when it executes the write.
 * 3. The origin's inquiry about the write goes through the log with a higher serial
 *    (replica/order.h). So the write either precedes the inquiry in the log, or is never applied.
 * 4. The answer is "void" (never applied) only if the replica has no record of the write, and
 *    cannot have missed or dropped that record.
 * 5. Only a void write is sent again, and then with a new number.
 *
 * A write that another node runs in a transaction is recorded by a *receipt* instead, when one
 * participant commits (replica/locks/protocol.h).
 */

#define OUTCOME_REPLY_BYTES_MAX ((size_t)1 << 20)
#define OUTCOME_INQUIRY_BYTES 32u

/* The first byte of an inquiry's answer, which is never OUTCOME_POISON. The write's reply follows
 * OUTCOME_APPLIED. OUTCOME_PENDING says that a transaction with the write's receipt has not ended.
 */
enum write_outcome {
    OUTCOME_UNDECIDED,
    OUTCOME_VOID,
    OUTCOME_APPLIED,
    OUTCOME_POISON,
    OUTCOME_PENDING
};

struct peer_table;
struct replica_options;

/* What the origin knows of a write that it has asked about. */
struct asked_write {
    struct order_stamp stamp;
    struct bytes command;
    uint64_t sent_ns;
    uint32_t target, leader;   /* the node that the write was sent to, and the current leader */
    uint32_t unanswered_count; /* the number of unanswered probes to the target */
};

/* outcome_index - return a log index that precedes every write sent from now on. It is 0 while the
 * log edition does not support numbered writes. */
uint64_t outcome_index(const struct replica *replica);

/* outcome_inquire - raise the serial of @origin, and make the body of a CONTROL_INQUIRY for the
 * write of @stamp. @index is an outcome_index from before that write was sent. */
void outcome_inquire(struct order_origin *origin, struct order_stamp stamp, uint64_t index,
                     uint8_t out_body[OUTCOME_INQUIRY_BYTES]);

/* outcome_fetch - make the body of a CONTROL_INQUIRY that only asks for the recorded reply of
 * @stamp, which may be another origin's. It has the index 0, and its answer is never "void". */
void outcome_fetch(struct order_stamp stamp, uint8_t out_body[OUTCOME_INQUIRY_BYTES]);

/* outcome_read - return the outcome of @write according to @answer. A write that was never applied,
 * but may have crashed or hung its leader, is OUTCOME_POISON, because it would do the same to the
 * next leader. */
enum write_outcome outcome_read(const struct asked_write *write, struct bytes answer,
                                const struct peer_table *table,
                                const struct replica_options *options);

/* outcome_is_suspect - whether @write, whose attempt in a session is in doubt, must not be sent
 * again. That holds for a script that may have crashed or hung its leader, if its @sequence is
 * serial. The node that has borrowed the session learns the outcome without running the script. */
bool outcome_is_suspect(const struct asked_write *write, uint64_t sequence,
                        const struct peer_table *table, const struct replica_options *options);

#endif
