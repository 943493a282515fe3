/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_POST_H
#define CLUSTER_POST_H

#include "cluster/gossip/node/node.h"
#include "skein/msg_transport.h"

/*
 * Messages between nodes. Each addressee has a channel: a queue, a fiber and a REQ socket. The
 * fiber sends the head of the queue as one request, and the reply says how many messages of it
 * were handled. Only one request is in flight, which keeps the order.
 */

#define POST_BATCH_BYTES (256u << 10)
#define POST_BATCH_COUNT_MAX 1024u
#define POST_FRAME_BYTES_MAX (SKEIN_CLUSTER_MESSAGE_BYTES_MAX + POST_BATCH_BYTES + 4096)
#define POST_ARRIVALS_MAX 1024u

/* One message for one addressee. */
struct mailbox_msg {
    struct skein_list link;
    enum skein_cluster_guarantee guarantee;
    uint64_t stream, id;
    uint64_t expiry_ns;
    struct bytes body;
    bool durable;
    bool held; /* being written to the outbox; it blocks those after it */
    bool may_have_arrived;
    uint32_t position; /* in the request in flight, from 1; 0: it is not in it */
};

struct channel {
    struct skein_list link;
    struct post *post;
    struct skein_public_key to;
    struct skein_list mailbox_msgs;
    struct skein_list spent; /* finished mailbox messages whose files are still in the outbox */
    size_t bytes;
    uint64_t expiry_ns; /* no mailbox message expires earlier */
    struct skein_msg_socket *socket;
    struct skein_waitq wake;
};

/* The highest ordered message that was handled from one process. */
struct mark {
    struct skein_public_key from;
    uint64_t stream, id, used_ns;
};

struct post {
    struct skein_cluster *cluster;
    int (*on_message)(void *arg, const struct skein_cluster_message *message);
    void (*on_outcome)(void *arg, uint64_t id, const struct skein_public_key *to, int status);
    void *arg;

    uint64_t stream, last_id;
    struct skein_scope scope; /* of the channels, which must outlast a handler that sends */
    struct skein_list channels;
    uint64_t bytes, bytes_max;
    struct skein_waitq room;
    char *outbox; /* its directory; NULL without a data directory */
    uint64_t delivered_count, undelivered_count, received_count, repeated_count;

    struct skein_msg_socket *receiver;
    struct skein_stream *arrivals[POST_ARRIVALS_MAX];
    uint32_t arrival_count;
    struct skein_waitq arrived;
    struct mark *marks;
    size_t mark_count, mark_capacity;
};

/* post_open - set cluster->post, also on failure. The handler runs in the cluster's scope. */
int post_open(struct skein_cluster *cluster, const struct skein_cluster_options *options,
              char out_why[SKEIN_CLUSTER_WHY_BYTES]) SKEIN_MUST_CHECK;
void post_close(struct post *post);

/* ---- channel.c ---- */
static inline size_t
mailbox_msg_cost(size_t body_bytes)
{
    return body_bytes + 128;
}
struct channel *channel_find(struct post *post, const struct skein_public_key *to);
/* channel_open - find or create it. An empty one lasts for a minute. */
int channel_open(struct post *post, const struct skein_public_key *to,
                 struct channel **out_channel) SKEIN_MUST_CHECK;
/* channel_add - append a copy of @model, which shares its body. */
struct mailbox_msg *channel_add(struct channel *channel, const struct mailbox_msg *model);
/* channel_drop - take a mailbox message out without a report. */
void channel_drop(struct channel *channel, struct mailbox_msg *mailbox_msg);

/* ---- receive.c ---- */
extern const struct skein_msg_transport post_transport;
/* post_take_stream - take over an admitted incoming connection. */
void post_take_stream(struct post *post, struct skein_stream *stream);
int post_listen(struct post *post, char out_why[SKEIN_CLUSTER_WHY_BYTES]) SKEIN_MUST_CHECK;
/* A request is any number of: u8 guarantee | u64 stream | u64 id | u32 bytes | body */
void mailbox_msg_encode(struct wire_writer *out, const struct mailbox_msg *mailbox_msg);
bool mailbox_msg_decode(struct wire_reader *in, struct skein_cluster_message *out_message);

/* ---- outbox.c ---- */
int outbox_load(struct post *post, char out_why[SKEIN_CLUSTER_WHY_BYTES]) SKEIN_MUST_CHECK;
int outbox_store(const struct channel *channel,
                 const struct mailbox_msg *mailbox_msg) SKEIN_MUST_CHECK;
/* outbox_clean - delete the files of the channel's spent mailbox messages, durably. */
int outbox_clean(struct channel *channel) SKEIN_MUST_CHECK;

#endif
