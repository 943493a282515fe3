/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_LONG_READ_H
#define KV_LONG_READ_H

#include "replica/replica.h"
#include "skein/fiber.h"

/*
 * Reads that take long, such as KEYS, run on a snapshot of the table on the node that the client
 * talks to, in a fiber that yields. Writes, heartbeats and other clients go on meanwhile. An empty
 * read first makes sure that the node's state is as fresh as the connection's level asks.
 */

struct kv_long_reads {
    /* As replica_read. It is a pointer so that the server links without a state machine. */
    int (*read)(struct kv_long_reads *reads, struct replica *replica, enum replica_level level,
                uint64_t stale_ns, struct bytes batch, uint64_t deadline_ns,
                struct bytes *out_reply);
    uint32_t running_count;
    struct skein_waitq finished;
};

void kv_long_reads_init(struct kv_long_reads *reads);

#endif
