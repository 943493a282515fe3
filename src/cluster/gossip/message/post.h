/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_POST_H
#define CLUSTER_POST_H

#include "base/hash/table.h"
#include "cluster/gossip/node/node.h"
#include "skein/msg_transport.h"

/*
 * Messages between nodes. Each addressee has a channel: a queue, a fiber and a REQ socket. The
 * fiber sends the head of the queue as one request, a batch, and then polls until the reports
 * have covered it. Only one request is in flight, which keeps the order. The formats are in
 * docs/design/membership.md.
 */

#define POST_BATCH_BYTES (256u << 10)
#define POST_BATCH_COUNT_MAX 1024u
#define POST_FRAME_BYTES_MAX (SKEIN_CLUSTER_MESSAGE_BYTES_MAX + POST_BATCH_BYTES + 4096)
#define POST_ARRIVALS_MAX 1024u

/* These stand where a message's guarantee would. */
#define POST_POLL 0xfe
#define POST_TRAILER 0xff

enum post_verdict { POST_ACCEPTED, POST_FAILED, POST_REFUSED };

/* A wait depth (room.c) which says that the queue cannot drain. */
#define POST_DEPTH_STUCK UINT32_MAX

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
    bool is_reserved;  /* it is charged to the handler's reserve */
    uint32_t position; /* in the request in flight, from 1; 0: it is not in it */
};

struct channel {
    struct skein_list link;
    struct skein_list addressee_link;
    uint64_t addressee_key;
    struct post *post;
    struct skein_public_key to;
    struct skein_list mailbox_msgs;
    struct skein_list spent; /* finished mailbox messages whose files are still in the outbox */
    size_t bytes, reserved_bytes; /* the first includes the second */
    uint32_t wait_depth;          /* as the addressee has last reported it */
    uint64_t expiry_ns;           /* no mailbox message expires earlier */
    bool is_newcomer;             /* the addressee has sent a message before gossip listed it */
    struct skein_msg_socket *socket;
    struct skein_waitq wake;
};

/* The highest ordered message that was handled from one process. */
struct mark {
    struct skein_public_key from;
    uint64_t stream, id, used_ns;
    uint64_t *refused_ids; /* of the refused messages that the sender may still repeat */
    size_t refused_count, refused_capacity;
};

/* A received request, until its sender has had the last report. */
struct post_batch {
    struct skein_list link, queue_link;
    struct skein_public_key from;
    uint64_t peer, process; /* the sender's connection, and its stream from the trailer */
    bool is_superseded;     /* the same process has sent another batch */
    struct skein_msg request, poll;
    struct skein_msg *unanswered; /* one of those two, or NULL */
    uint8_t verdicts[POST_BATCH_COUNT_MAX];
    uint32_t verdict_count, reported_count, reported_depth;
    uint64_t ended_ns; /* SKEIN_NEVER while the handler may get more of its messages */
    bool is_stuck;     /* it has ended because the handler's reserve cannot drain */
};

struct post_inbox {
    struct skein_list batches, queue; /* all, and those that wait for the handler */
    size_t bytes;
    uint32_t wait_depth;
    bool has_news;
    struct skein_waitq changed, reporter;
};

/* The call of on_message that is in progress. */
struct post_call {
    struct skein_fiber *fiber; /* NULL if there is none */
    uint64_t stream, id;
    bool is_refused, is_stuck;
};

struct post {
    struct skein_cluster *cluster;
    int (*on_message)(void *arg, const struct skein_cluster_message *message);
    void (*on_outcome)(void *arg, uint64_t id, const struct skein_public_key *to, int status);
    void *arg;

    uint64_t stream, last_id;
    struct skein_scope
        scope; /* of the channels and the inbox, which must outlast a handler that sends */
    struct skein_list channels;
    struct hash_table by_addressee; /* the same channels */
    uint64_t bytes, reserved_bytes, bytes_max;
    uint64_t added_bytes; /* of all messages that were ever queued */
    char *outbox;         /* its directory; NULL without a data directory */
    uint64_t delivered_count, undelivered_count, received_count, repeated_count;

    struct skein_msg_socket *receiver;
    int endpoint; /* its listener */
    struct skein_stream *arrivals[POST_ARRIVALS_MAX];
    uint32_t arrival_count;
    struct skein_waitq arrived;
    struct post_inbox inbox;
    struct post_call call;
    struct mark *marks;
    size_t mark_count, mark_capacity;
};

/* post_open - set cluster->post, also on failure. The handler runs in the cluster's scope. */
int post_open(struct skein_cluster *cluster, const struct skein_cluster_options *options,
              char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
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
/* channel_expect_reply - accept messages for the sender @from, even if it is not listed yet. */
void channel_expect_reply(struct post *post, const struct skein_public_key *from);
/* channel_add - append a copy of @model, which shares its body. */
struct mailbox_msg *channel_add(struct channel *channel, const struct mailbox_msg *model);
/* channel_drop - take a mailbox message out without a report. */
void channel_drop(struct channel *channel, struct mailbox_msg *mailbox_msg);

/* ---- room.c ---- */
struct addressee {
    struct skein_public_key id;
    struct channel *channel;
    struct mailbox_msg *mailbox_msg;
};
/* Whom a message is for. With `any_tag`, the list holds the candidates until one is chosen. */
struct addressees {
    struct addressee *list;
    size_t count;
    const char *any_tag;
};
/* post_list_tagged - replace the list by the live members with @tag. The caller frees it. */
void post_list_tagged(struct post *post, const char *tag, struct addressees *to);
/* post_await_room - wait until a message of @cost fits, and choose among candidates.
 * **Returns** 0; -SKEIN_EAGAIN to a handler whose reserve cannot drain; -SKEIN_ENOTFOUND if no
 * candidate is left; as skein_wait. */
int post_await_room(struct post *post, struct addressees *to, size_t cost, bool *out_is_reserved,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- inbox.c; only the fibers, post_inbox_next and post_inbox_finish suspend ---- */
void post_inbox_init(struct post_inbox *inbox);
void post_inbox_deinit(struct post_inbox *inbox);
void post_intake_run(void *arg);
void post_reporter_run(void *arg);
/* post_inbox_next - wait for the next batch to handle. **Returns** NULL if cancelled. */
struct post_batch *post_inbox_next(struct post *post);
/* post_inbox_note - record the verdict on the batch's next message, and report it soon. */
void post_inbox_note(struct post *post, struct post_batch *batch, enum post_verdict verdict);
/* post_inbox_end - tell the sender that no more of @batch is handled. This may free it. */
void post_inbox_end(struct post *post, struct post_batch *batch);
/* post_inbox_report - answer every sender that waits and for which there is news. */
void post_inbox_report(struct post *post);
/* post_inbox_finish - after the handler has stopped, let the senders fetch their last reports. */
void post_inbox_finish(struct post *post, uint64_t deadline_ns);

/* ---- handler.c ---- */
void post_handler_run(void *arg);

/* ---- receive.c ---- */
extern const struct skein_msg_transport post_transport;
/* post_take_stream - take over an admitted incoming connection. */
void post_take_stream(struct post *post, struct skein_stream *stream);
/* post_close_streams - end all incoming connections, and take no more. */
void post_close_streams(struct post *post);
int post_listen(struct post *post, char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
/* A request is any number of: u8 guarantee | u64 stream | u64 id | u32 bytes | body */
void mailbox_msg_encode(struct wire_writer *out, const struct mailbox_msg *mailbox_msg);
bool mailbox_msg_decode(struct wire_reader *in, struct skein_cluster_message *out_message);

/* ---- outbox.c ---- */
int outbox_load(struct post *post, char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
int outbox_store(const struct channel *channel,
                 const struct mailbox_msg *mailbox_msg) SKEIN_MUST_CHECK;
/* outbox_clean - delete the files of the channel's spent mailbox messages, durably. */
int outbox_clean(struct channel *channel) SKEIN_MUST_CHECK;

#endif
