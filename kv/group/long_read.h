/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_LONG_READ_H
#define KV_LONG_READ_H

#include "skein/fiber.h"

/*
 * Reads that take long, such as KEYS, run on a snapshot of a replica's table, in a fiber that
 * yields. Writes, heartbeats and other clients go on meanwhile. An empty read first makes sure that
 * the replica's state is as fresh as the call's level asks.
 */

struct replica_call;

/* The functions are pointers so that the server links without a state machine. */
struct kv_long_reads {
    bool (*is_long)(const struct replica_call *call);
    /* As replica_submit_all. */
    void (*read)(struct kv_long_reads *reads, struct replica_call *call, uint64_t deadline_ns);
    /* The other extreme: as replica_read_in_place, and false too unless the lease read is quick. */
    bool (*read_in_place)(struct replica_call *call);
    uint32_t running_count;
    struct skein_waitq finished;
};

void kv_long_reads_init(struct kv_long_reads *reads);
/* kv_is_long_read - @call has its replica. */
bool kv_is_long_read(const struct replica_call *call);

#endif
