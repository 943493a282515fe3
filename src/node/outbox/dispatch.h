/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_OUTBOX_DISPATCH_H
#define NODE_OUTBOX_DISPATCH_H

#include "node/outbox/courier.h"

/* What the files of this folder share. */

/* ---- courier.c ---- */

struct partition_shard *courier_shard(const struct courier *courier);
/* courier_submit - commit either command in the courier's partition. **Ownership**: bytes_unref
 * @out_reply. **Returns** as replica_submit; -SKEIN_EAGAIN if the command did nothing. */
int courier_submit(struct courier *courier, const struct wire_writer *command, uint64_t deadline_ns,
                   struct bytes *out_reply) SKEIN_MUST_CHECK;

/* ---- dispatch.c ---- */

/* dispatch_run - the fiber of a struct courier that starts its batches, and watches its limit. */
void dispatch_run(void *courier);

/* ---- batch.c ---- */

/* The first messages of some queues, on their way to one partition. */
struct batch {
    struct courier *courier;
    enum outbox_area area; /* TO_KEY or OWN */
    /* The destination slots. Afterwards `first` is the slot at which the next batch should begin,
     * which is `end` if this one has reached it. */
    struct partition_slots slots;
    uint32_t skipped_slot; /* or UINT32_MAX */
    uint32_t count_max;
    bool is_probe;      /* take only the first message of each queue */
    bool asks_pressure; /* go even without a message */
    bool waits;         /* for a lock on the first message */

    /* The results. */
    uint32_t found_count, taken_count;
    uint32_t locked_slot; /* the first that a transaction holds, or UINT32_MAX */
    bool is_full;         /* it has count_max messages */
    bool has_reply;
    uint8_t pressure; /* the receiver's */
    uint64_t call_ns; /* how long the receiver took */
};

/* batch_deliver - deliver @batch, and remove what the receiver has taken. It suspends.
 * **Returns** 0, or an error after which the same messages can be tried again. */
int batch_deliver(struct batch *batch) SKEIN_MUST_CHECK;

/* batch_release_due - move the first messages that are due to their queues. It suspends.
 * **Returns** as batch_deliver. */
int batch_release_due(struct courier *courier) SKEIN_MUST_CHECK;

#endif
