/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_RECEIPT_H
#define PARTITION_RECEIPT_H

#include "replica/outcome.h"

/* Inquiries about a write that another node runs in a transaction. One participant records the
 * write's receipt when it commits (replica/outcome.h). The functions on a shard suspend. */

struct partition_call;
struct partition_shard;
struct txn_call;

struct partition_receipt {
    uint32_t partition;
    struct order_stamp stamp;
    uint64_t index; /* of that partition's log, from before the write was sent */
    uint64_t drawn_ns;
};

/* partition_draw_receipt - number a write that is about to be sent, and whose receipt the partition
 * @id is to record. Returns false if that partition does not answer soon. */
bool partition_draw_receipt(struct partition_shard *shard, uint32_t id,
                            struct partition_receipt *out_receipt);

/* partition_ask_receipt - wait for the end of any transaction that has @receipt, which has gone out
 * with the PARTITION_SERVE @call. The caller must have made sure that no transaction can commit
 * whose final LOCK follows the inquiry. **Returns** as outcome_read.
 * @out_note: set with OUTCOME_APPLIED. **Ownership**: bytes_unref. */
enum write_outcome partition_ask_receipt(struct partition_shard *shard,
                                         const struct partition_receipt *receipt,
                                         const struct partition_call *call, uint64_t deadline_ns,
                                         struct bytes *out_note);

/* partition_fetch_notes - ask the partition of each of @calls for the note of the receipt @stamp,
 * whose transaction has committed. Returns whether all have it. The notes become the calls'
 * replies. **Ownership**: bytes_unref of each reply, in either case. */
bool partition_fetch_notes(struct partition_shard *shard, struct order_stamp stamp,
                           struct txn_call *calls, uint32_t count, uint64_t deadline_ns);

/* partition_survey_order - ask the leaders of the partitions @ids for their order versions
 * (replica/order.h), without a commit. The version of one that does not answer soon is 0. */
void partition_survey_order(struct partition_shard *shard, const uint32_t *ids, uint32_t count,
                            uint64_t *out_versions);

/* partition_answer_question - serve a PARTITION_GENERATION that has a body. **Returns** 0 or
 * -SKEIN_ENOTLEADER. */
int partition_answer_question(struct replica *replica, struct bytes question,
                              struct wire_writer *out) SKEIN_MUST_CHECK;

#endif
