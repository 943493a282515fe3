/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_STAMPS_H
#define KV_STAMPS_H

#include "base/bytes.h"
#include "base/wire.h"
#include "kv/command/route.h"

/*
 * How a pipeline's reads keep their order although its partitions answer in parallel, in one round
 * and without locks.
 *
 * Each answer brings a stamp of its partition's state, and the next batch for that partition takes
 * the stamp along (kv/machine/since.h). The partition marks each reply whose keys may have changed
 * since. All batches of a turn get their stamps before any of them is sent, so:
 *
 * 1. A reply without a mark was true from its stamp until it was made. That includes the moment at
 *    which the turn was sent, so all such reads take effect at that moment, in their order.
 * 2. The first read with a mark takes effect when its partition answered, which is later.
 * 3. The reads after that one are repeated, with the new stamps. Each round thus makes progress.
 *
 * A stamp may be arbitrarily old. That only causes more marks.
 */

struct kv_server;
struct replica_call;

/* The latest stamps that a shard has seen. A zeroed struct has none. */
struct kv_stamps {
    struct kv_stamp *of_part; /* parallel to the parts of the layout */
    uint32_t epoch, count;    /* of that layout */
    /* Until then, pipelines of reads run as transactions, which make rows keep versions. */
    uint64_t paused_until_ns;
};

void kv_stamps_deinit(struct kv_stamps *stamps);
/* kv_stamps_put - add the stamp of the partition of @slots to @batch, which has no commands yet.
 * **Returns** the epoch for kv_stamps_take. */
uint32_t kv_stamps_put(struct kv_server *server, struct kv_slots slots, struct wire_writer *batch);
/* kv_stamps_take - remove the new stamp from the reply of such a batch. If the map has changed
 * meanwhile, another partition may have judged the old stamp, and @call fails with -SKEIN_EMOVED.
 * **Returns** the status of @call. */
int kv_stamps_take(struct kv_server *server, struct kv_slots slots, uint32_t epoch,
                   struct replica_call *call);

#endif
