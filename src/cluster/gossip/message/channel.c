/* SPDX-License-Identifier: Apache-2.0 */
/* The queue for one addressee, and the fiber that empties it. */
#include <errno.h>

#include "cluster/gossip/message/post.h"

#define LOOK_NS (SECOND_NS / 4) /* how late an expiry may be noticed */
#define RETRY_NS (SECOND_NS / 10)
#define IDLE_NS (60 * SECOND_NS)

struct mailbox_msg *
channel_add(struct channel *channel, const struct mailbox_msg *model)
{
    struct mailbox_msg *mailbox_msg = mem_alloc(sizeof *mailbox_msg);
    *mailbox_msg = *model;
    mailbox_msg->body = bytes_ref(model->body);
    list_push_back(&channel->mailbox_msgs, &mailbox_msg->link);
    channel->bytes += mailbox_msg_cost(mailbox_msg->body.count);
    channel->post->bytes += mailbox_msg_cost(mailbox_msg->body.count);
    channel->post->added_bytes += mailbox_msg_cost(mailbox_msg->body.count);
    if (mailbox_msg->is_reserved) {
        channel->reserved_bytes += mailbox_msg_cost(mailbox_msg->body.count);
        channel->post->reserved_bytes += mailbox_msg_cost(mailbox_msg->body.count);
    }
    if (mailbox_msg->expiry_ns < channel->expiry_ns)
        channel->expiry_ns = mailbox_msg->expiry_ns;
    skein_wake_one(&channel->wake);
    return mailbox_msg;
}

void
channel_drop(struct channel *channel, struct mailbox_msg *mailbox_msg)
{
    list_remove(&mailbox_msg->link);
    channel->bytes -= mailbox_msg_cost(mailbox_msg->body.count);
    channel->post->bytes -= mailbox_msg_cost(mailbox_msg->body.count);
    if (mailbox_msg->is_reserved) {
        channel->reserved_bytes -= mailbox_msg_cost(mailbox_msg->body.count);
        channel->post->reserved_bytes -= mailbox_msg_cost(mailbox_msg->body.count);
    }
    bytes_unref(&mailbox_msg->body);
    if (mailbox_msg->durable)
        list_push_back(&channel->spent, &mailbox_msg->link);
    else
        mem_free(mailbox_msg);
    skein_wake_all(&channel->post->cluster->senders);
}

static void
finish(struct channel *channel, struct mailbox_msg *mailbox_msg, int status)
{
    struct post *post = channel->post;
    post->delivered_count += status == 0;
    post->undelivered_count += status != 0;
    if (post->on_outcome)
        post->on_outcome(post->arg, mailbox_msg->id, &channel->to, status);
    channel_drop(channel, mailbox_msg);
}

static void
expire(struct channel *channel)
{
    uint64_t now_ns = skein_now_ns();
    if (now_ns < channel->expiry_ns)
        return;
    channel->expiry_ns = SKEIN_NEVER;
    list_for_each_safe (link, &channel->mailbox_msgs) {
        struct mailbox_msg *mailbox_msg = LIST_ENTRY(link, struct mailbox_msg, link);
        if (!mailbox_msg->held && mailbox_msg->expiry_ns <= now_ns)
            finish(channel, mailbox_msg,
                   mailbox_msg->may_have_arrived || mailbox_msg->position ? -SKEIN_EUNKNOWN
                                                                          : -SKEIN_ETIMEDOUT);
        else if (mailbox_msg->expiry_ns < channel->expiry_ns)
            channel->expiry_ns = mailbox_msg->expiry_ns;
    }
}

static uint32_t
compose(struct channel *channel, struct wire_writer *out)
{
    uint32_t count = 0;
    list_for_each (link, &channel->mailbox_msgs) {
        struct mailbox_msg *mailbox_msg = LIST_ENTRY(link, struct mailbox_msg, link);
        if (mailbox_msg->held || out->count >= POST_BATCH_BYTES || count == POST_BATCH_COUNT_MAX)
            break;
        mailbox_msg_encode(out, mailbox_msg);
        mailbox_msg->position = ++count;
    }
    wire_put_u8(out, POST_TRAILER);
    wire_put_u64(out, channel->post->stream);
    return count;
}

enum flight_state {
    FLIGHT_SENT,
    FLIGHT_POLLING,
    FLIGHT_ENDED,      /* the messages without a verdict were not offered to the handler */
    FLIGHT_LOST,       /* nothing is known of them */
    FLIGHT_NO_HANDLER, /* they will never be accepted */
};

/* The batch that is in flight. */
struct flight {
    enum flight_state state;
    uint32_t verdict_count;
    bool is_held_back; /* a message has failed and will be offered again */
};

static void
take_verdict(struct channel *channel, struct flight *flight, enum post_verdict verdict)
{
    flight->verdict_count++;
    if (list_is_empty(&channel->mailbox_msgs))
        return;
    struct mailbox_msg *head = LIST_ENTRY(channel->mailbox_msgs.next, struct mailbox_msg, link);
    if (head->position != flight->verdict_count)
        return; /* the message has expired meanwhile */
    if (verdict == POST_ACCEPTED)
        finish(channel, head, 0);
    else if (verdict == POST_REFUSED)
        finish(channel, head, -SKEIN_EREFUSED);
    else if (head->guarantee == SKEIN_CLUSTER_AT_MOST_ONCE)
        finish(channel, head, -SKEIN_EUNKNOWN);
    else
        head->may_have_arrived = flight->is_held_back = true;
}

static enum flight_state
take_reply(struct channel *channel, struct flight *flight, const struct skein_msg *reply)
{
    struct wire_reader in = wire_reader_of(reply->body.data, reply->body.count);
    /* A poll may have reached a later process, which knows nothing of the batch. */
    bool is_first = flight->state == FLIGHT_SENT;
    if (reply->status != 0)
        return is_first && reply->status == -EREMOTEIO ? FLIGHT_NO_HANDLER : FLIGHT_LOST;
    bool has_ended = wire_get_u8(&in);
    uint32_t depth = wire_get_u32(&in);
    if (in.failed)
        return FLIGHT_LOST;
    while (wire_left(&in) > 0)
        take_verdict(channel, flight, wire_get_u8(&in));
    channel->wait_depth = depth;
    skein_wake_all(&channel->post->cluster->senders);
    return has_ended ? FLIGHT_ENDED : FLIGHT_POLLING;
}

/* The request has no timeout, so a slow handler is never sent a message twice. The socket's
 * heartbeats end it if the addressee is gone. */
static enum flight_state
await_reply(struct channel *channel, struct flight *flight)
{
    struct skein_msg reply;
    int rc;
    do {
        expire(channel);
        rc = skein_msg_recv(channel->socket, &reply, skein_deadline_in(LOOK_NS));
    } while (rc == -SKEIN_ETIMEDOUT);
    if (rc < 0)
        return FLIGHT_LOST;
    enum flight_state state = take_reply(channel, flight, &reply);
    skein_msg_release(&reply, 1);
    return state;
}

static enum flight_state
poll_report(struct channel *channel, struct flight *flight)
{
    /* A crash should not repeat all of a slow batch. The next turn retries after an error. */
    (void)!outbox_clean(channel);
    if (skein_msg_wait_peers(channel->socket, 1, SKEIN_MSG_NOW) < 0 ||
        skein_msg_send(channel->socket, &(uint8_t){POST_POLL}, 1, SKEIN_NEVER) < 0)
        return FLIGHT_LOST;
    return await_reply(channel, flight);
}

/* Decides about the messages of the batch that are still queued. */
static void
settle(struct channel *channel, enum flight_state state)
{
    list_for_each_safe (link, &channel->mailbox_msgs) {
        struct mailbox_msg *mailbox_msg = LIST_ENTRY(link, struct mailbox_msg, link);
        if (mailbox_msg->position == 0)
            break;
        mailbox_msg->position = 0;
        if (state == FLIGHT_ENDED)
            continue;
        if (state == FLIGHT_NO_HANDLER && !mailbox_msg->may_have_arrived)
            finish(channel, mailbox_msg, -SKEIN_EREFUSED);
        else if (state == FLIGHT_NO_HANDLER || mailbox_msg->guarantee == SKEIN_CLUSTER_AT_MOST_ONCE)
            finish(channel, mailbox_msg, -SKEIN_EUNKNOWN);
        else
            mailbox_msg->may_have_arrived = true;
    }
}

static void
transmit(struct channel *channel)
{
    struct wire_writer out = {0};
    struct flight flight = {FLIGHT_SENT};
    bool is_sent = compose(channel, &out) > 0 &&
                   skein_msg_send(channel->socket, out.data, out.count, SKEIN_NEVER) == 0;
    wire_writer_deinit(&out);
    flight.state = is_sent ? await_reply(channel, &flight) : FLIGHT_LOST;
    while (flight.state == FLIGHT_POLLING)
        flight.state = poll_report(channel, &flight);
    settle(channel, flight.state);
    if (flight.is_held_back || flight.verdict_count == 0)
        (void)!skein_sleep(skein_deadline_in(RETRY_NS));
    channel->wait_depth = 0;
}

static int
open_socket(struct channel *channel)
{
    struct skein_msg_options options = {.name = "cluster-send",
                                        .message_bytes_max = POST_FRAME_BYTES_MAX,
                                        .timeout_ns = SKEIN_NEVER,
                                        .handshake_ns = CLUSTER_SERVE_NS,
                                        .reconnect_ns_max = SECOND_NS,
                                        .heartbeat_ns = 2 * SECOND_NS};
    struct skein_msg_endpoint_options endpoint = {.transport = &post_transport,
                                                  .transport_options = channel};
    int rc = skein_msg_open(&channel->socket, SKEIN_MSG_REQ, &options, NULL);
    if (rc == 0 &&
        (rc = skein_msg_connect(channel->socket, "cluster://node", &endpoint, NULL)) < 0) {
        skein_msg_close(channel->socket, SKEIN_MSG_NOW, NULL);
        channel->socket = NULL;
    }
    return rc;
}

static bool
has_work(const struct channel *channel)
{
    return !list_is_empty(&channel->mailbox_msgs) &&
           !LIST_ENTRY(channel->mailbox_msgs.next, struct mailbox_msg, link)->held;
}

static void
take_turn(struct channel *channel)
{
    expire(channel);
    /*
     * Delete finished messages from the durable outbox before sending more. Otherwise, after a
     * crash, an old message could be sent again after a newer one.
     */
    if (outbox_clean(channel) < 0 || (!channel->socket && open_socket(channel) < 0))
        (void)!skein_sleep(skein_deadline_in(LOOK_NS));
    else if (!has_work(channel))
        (void)!skein_wait(&channel->wake, skein_deadline_in(LOOK_NS));
    else if (skein_msg_wait_peers(channel->socket, 1, skein_deadline_in(LOOK_NS)) == 0)
        transmit(channel);
}

/* Ids are public keys of admitted nodes, so their first bytes are a good hash. */
static uint64_t
key_of(const struct skein_public_key *to)
{
    return wire_load(to->bytes, 8);
}

static void
close_channel(struct channel *channel)
{
    hash_table_remove(&channel->post->by_addressee, channel);
    list_remove(&channel->link);
    skein_shield(true);
    /* If this fails, the messages are sent again, and the receiver detects the duplicates. */
    (void)!outbox_clean(channel);
    list_for_each_safe (link, &channel->mailbox_msgs) {
        struct mailbox_msg *mailbox_msg = LIST_ENTRY(link, struct mailbox_msg, link);
        if (mailbox_msg->durable)
            channel_drop(channel, mailbox_msg);
        else
            finish(channel, mailbox_msg,
                   mailbox_msg->may_have_arrived ? -SKEIN_EUNKNOWN : -SKEIN_ECLOSED);
    }
    list_for_each_safe (link, &channel->spent)
        mem_free(LIST_ENTRY(link, struct mailbox_msg, link));
    skein_msg_close(channel->socket, SKEIN_MSG_NOW, NULL);
    skein_shield(false);
    skein_assert(channel->bytes == 0 && list_is_empty(&channel->mailbox_msgs));
    mem_free(channel);
}

static void
run(void *arg)
{
    struct channel *channel = arg;
    while (!skein_cancelled()) {
        if (!list_is_empty(&channel->mailbox_msgs) || !list_is_empty(&channel->spent))
            take_turn(channel);
        else if (skein_wait(&channel->wake, skein_deadline_in(IDLE_NS)) < 0 &&
                 list_is_empty(&channel->mailbox_msgs))
            break;
    }
    close_channel(channel);
}

struct channel *
channel_find(struct post *post, const struct skein_public_key *to)
{
    struct channel *channel = NULL;
    while ((channel = hash_table_find(&post->by_addressee, key_of(to), channel)))
        if (skein_public_key_equal(&channel->to, to))
            break;
    return channel;
}

int
channel_open(struct post *post, const struct skein_public_key *to, struct channel **out_channel)
{
    struct channel *channel = *out_channel = channel_find(post, to);
    if (channel)
        return 0;
    channel = mem_alloc(sizeof *channel);
    *channel = (struct channel){.post = post, .to = *to, .expiry_ns = SKEIN_NEVER};
    list_init(&channel->mailbox_msgs);
    list_init(&channel->spent);
    skein_waitq_init(&channel->wake);
    int rc = skein_spawn(&post->scope, "cluster-send", run, channel, SKEIN_STACK_LARGE);
    if (rc < 0) {
        mem_free(channel);
        return rc;
    }
    list_push_back(&post->channels, &channel->link);
    channel->addressee_key = key_of(to);
    hash_table_add(&post->by_addressee, channel);
    *out_channel = channel;
    return 0;
}

/* A newcomer's message can arrive before the gossip about it. Replies then wait in the channel
 * until the address is known. */
void
channel_expect_reply(struct post *post, const struct skein_public_key *from)
{
    struct channel *channel;
    if (gossip_find(post->cluster->gossip, from) || channel_open(post, from, &channel) < 0)
        return;
    channel->is_newcomer = true;
    skein_wake_one(&channel->wake); /* restarts the idle time */
}
