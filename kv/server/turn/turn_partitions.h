/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_TURN_PARTITIONS_H
#define KV_CONN_TURN_PARTITIONS_H

#include "kv/server/turn/turn_end.h"

/*
 * The boundary between the plain turn and the turns of a cluster with several partitions. Those
 * have phases, are combined, or become transactions (docs/design/partitions.md).
 */

/* A bulk turn with so many entries pays even if it has to wait for its locks. Fewer are enough if
 * each would be a transaction by itself. */
#define KV_BULK_LONG_ENTRIES 128u
#define KV_BULK_LONG_SPANNING 16u
/* A coordinator fetches whole values and logs them again. Beyond this much for each command, it
 * is cheaper to send the commands to their keys. */
#define KV_BULK_FETCHED_BYTES (UINT64_C(8) << 10)

/* What is about to become an entry. */
struct kv_turn_unit {
    const struct kv_command *command; /* NULL: a MULTI */
    const struct kv_arg *argv;
    uint32_t argc;
    size_t bytes;
    const struct kv_conn_multi *multi;
};

/* ---- supplied by kv/partition/turn_place.c and turn_submit.c ---- */

/* kv_turn_place_among_partitions - find the batch for @unit, after ending a turn that cannot take
 * it. **Returns** 1 + the batch's number; 0 if the unit must run alone; as kv_turn_end. */
int kv_turn_place_among_partitions(struct kv_conn *conn, struct kv_turn *turn,
                                   const struct kv_turn_unit *unit) SKEIN_MUST_CHECK;
/* kv_turn_submit_to_partitions - kv_turn_submit for any route but the plain one. Suspends. */
void kv_turn_submit_to_partitions(struct kv_turn_end *ending);
/* kv_turn_call_partitions - make @count calls of such a turn in parallel. Suspends. */
void kv_turn_call_partitions(const struct kv_turn_end *ending, struct kv_call *calls,
                             uint32_t count, uint64_t deadline_ns);
/* kv_turn_reroute - if @batch was refused because it needs another partition, have it repeated or
 * run it as a transaction, and return true. The first split does that to a plain turn too. */
bool kv_turn_reroute(struct kv_turn_end *ending, uint32_t batch);
/* kv_turn_may_transact - whether pipelined commands of @conn may share a transaction. */
bool kv_turn_may_transact(const struct kv_conn *conn, const struct kv_turn *turn);

/* ---- the steps of a plain turn, which those files use too ---- */

/* kv_turn_open - prepare an empty turn for its first entry. */
void kv_turn_open(struct kv_conn *conn, struct kv_turn *turn, enum kv_turn_kind kind);
/* kv_turn_open_batch - begin a batch for @part. **Returns** 1 + its number. */
int kv_turn_open_batch(struct kv_conn *conn, struct kv_turn *turn, const struct kv_part *part);
/* kv_turn_has_room - whether @unit fits batch @at - 1, or a new batch if @at is 0. */
bool kv_turn_has_room(const struct kv_conn *conn, const struct kv_turn *turn,
                      const struct kv_turn_unit *unit, uint32_t at);
/* kv_turn_submit_batches - submit @count batches, first as reads if that may do. Suspends. */
void kv_turn_submit_batches(const struct kv_turn_end *ending, struct kv_call *calls,
                            uint32_t count);
/* kv_turn_judge - decide what becomes of a batch that its Raft group has answered. Suspends. */
void kv_turn_judge(struct kv_turn_end *ending, uint32_t batch);
/* kv_turn_may_spare_entries - whether @call has applied nothing, for a reason that need not concern
 * each of its entries. kv_turn_divide_refused then has them repeated in smaller turns. */
bool kv_turn_may_spare_entries(const struct kv_turn_end *ending, const struct replica_call *call);
void kv_turn_divide_refused(struct kv_turn_end *ending, uint32_t batch);

#endif
