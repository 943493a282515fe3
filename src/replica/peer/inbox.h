/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_INBOX_H
#define REPLICA_INBOX_H

#include <stdint.h>

#include "base/bytes.h"
#include "base/wire.h"
#include "raft/raft.h"

#define REPLICA_INBOX_BYTES_MAX ((uint64_t)128 << 20)

struct host;
struct replica;

struct inbox_message {
    uint32_t from;
    struct bytes data;
};

/* Messages from other nodes that wait for the driver. It swaps the two arrays before it reads one,
 * so that more can arrive meanwhile. */
struct host_inbox {
    struct inbox_message *messages, *spare;
    size_t count, capacity, spare_capacity;
    uint64_t bytes;
};

void inbox_on_message(void *owner, uint32_t from, struct bytes message);
void inbox_on_lost(void *owner, uint32_t node);
void inbox_process(struct host *host);
/* inbox_flush - what the cores have to say leaves, each node's together; appends that wait for more
 * (thrift.h) with the first call at or after inbox_due_ns, which is SKEIN_NEVER when none do. */
void inbox_flush(struct host *host);
uint64_t inbox_due_ns(const struct host *host);
/* inbox_send_writer - what @out holds, to @node; empties @out. 0 or the link's answer.
 * inbox_send_ahead - the same, past whatever is longer (replica/link.h). */
int inbox_send_writer(struct host *host, uint32_t node, struct wire_writer *out);
int inbox_send_ahead(struct host *host, uint32_t node, struct wire_writer *out);

/* inbox_send - a raft message to its addressee's node; it leaves with inbox_flush, a snapshot
 * behind its file. inbox_send_raft: any message as it is. */
void inbox_send(struct replica *replica, const struct raft_message *message);
void inbox_send_raft(struct replica *replica, const struct raft_message *message);

#endif
