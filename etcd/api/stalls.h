/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_API_STALLS_H
#define ETCD_API_STALLS_H

#include <sys/queue.h>

#include "etcd/state/store.h"

/*
 * A response that waits for its client holds a buffer, and perhaps a snapshot of the table or a
 * file. When the node is short of what a response holds, that response is ended. Until then, writes
 * wait instead of being refused, and no history is dropped for the sake of memory.
 */

#define ETCD_SEND_STEP_BYTES ((size_t)64 << 10)

struct etcd_call;
struct etcd_server;

/* What one call holds while it sends. Its handler sets the first two fields. */
struct etcd_holdings {
    const struct etcd_store *snapshot;
    uint64_t file_bytes;
    size_t buffer_bytes;
    uint64_t began_ns;  /* of the send in progress */
    uint64_t waited_ns; /* in all earlier sends */
    bool is_ended;
    TAILQ_ENTRY(etcd_call) link;
};

/* The calls that are sending, in the order in which they began to. */
TAILQ_HEAD(etcd_senders, etcd_call);

/* These two enclose each send, which holds @buffer_bytes of the pool. */
void etcd_stalls_begin_send(struct etcd_call *call, size_t buffer_bytes);
void etcd_stalls_end_send(struct etcd_call *call);
/* etcd_stalls_note_progress - a transport calls this within a long send, after each
 * ETCD_SEND_STEP_BYTES, so that a client who keeps reading does not count as stalled. */
void etcd_stalls_note_progress(struct etcd_call *call);

/* etcd_stalls_relieve - end the stalled responses that hold what is short. Does not suspend. */
void etcd_stalls_relieve(struct etcd_server *server);
/* etcd_stalls_pin_table - whether a response keeps so much of the table that it will be ended
 * unless it finishes soon. Dropping history would then free nothing. */
bool etcd_stalls_pin_table(struct etcd_server *server);
/* etcd_stalls_await_relief - if a write of @request_bytes might be refused, wait until the
 * responses that now hold what is short have moved on or have been ended. */
void etcd_stalls_await_relief(struct etcd_server *server, size_t request_bytes);

#endif
