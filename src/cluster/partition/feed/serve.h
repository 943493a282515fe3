/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_FEED_SERVE_H
#define PARTITION_FEED_SERVE_H

#include "cluster/partition/feed/protocol.h"
#include "replica/feed/ring.h"

/* The answering side of protocol.h, for the replicas of one shard. */

struct feed_server;
struct partition_shard;

/* What the feeds' owner supplies. None of it suspends. */
struct feed_server_ops {
    /* prepare - complete @request from its flags and its mask. */
    void (*prepare)(struct feed_server *server, struct feed_request *request);
    /* find - the ring of @replica, which belongs to partition @id and is running. */
    struct feed_ring *(*find)(struct feed_server *server, uint32_t id, struct replica *replica);
    bool (*is_readable)(struct feed_ring *ring);
    /* read - append the reply of a readable ring to @out, and advance the request's position.
     * Return whether that is worth sending before the wait is over. */
    bool (*read)(struct feed_ring *ring, struct feed_request *request, struct wire_writer *out);
    /* take_filter - apply an update to a reader's filter, which is NULL at first. Return 0 or the
     * request's status. Both are NULL if the owner has no filters. */
    int (*take_filter)(void **filter, struct wire_reader *in);
    void (*free_filter)(void *filter);
};

struct feed_server {
    const struct feed_server_ops *ops;
    struct skein_list readers;
    struct feed_signals signals; /* each ring that `find` returns points to these */
};

void feed_server_init(struct feed_server *server, const struct feed_server_ops *ops);
/* feed_server_clear - forget the readers' filters, once the shard has no replica left. */
void feed_server_clear(struct feed_server *server);
/* feed_server_release - end the shared requests that use the ring of a closing replica. Suspends if
 * there are any. */
void feed_server_release(struct feed_server *server, struct feed_ring *ring);

/* feed_reply_flags - the first byte of a reply from @ring. */
uint8_t feed_reply_flags(const struct feed_ring *ring, bool is_whole);

/* feed_serve, feed_serve_shared - answer a request. @in is past its first byte. They suspend. */
int feed_serve(struct feed_server *server, struct feed_ring *ring, struct wire_reader *in,
               struct wire_writer *reply, uint64_t deadline_ns);
int feed_serve_shared(struct feed_server *server, struct partition_shard *partitions,
                      struct wire_reader *in, struct wire_writer *reply, uint64_t deadline_ns);

#endif
