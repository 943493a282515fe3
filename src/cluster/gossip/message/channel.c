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
    bytes_unref(&mailbox_msg->body);
    if (mailbox_msg->durable)
        list_push_back(&channel->spent, &mailbox_msg->link);
    else
        mem_free(mailbox_msg);
    skein_wake_all(&channel->post->room);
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
    return count;
}

/*
 * Applies the reply to the messages that were just sent. The receiver has accepted the first
 * @handled of them. With @refused, it will never accept the others.
 */
static void
settle(struct channel *channel, uint32_t handled, bool refused)
{
    list_for_each_safe (link, &channel->mailbox_msgs) {
        struct mailbox_msg *mailbox_msg = LIST_ENTRY(link, struct mailbox_msg, link);
        uint32_t position = mailbox_msg->position;
        if (position == 0)
            break;
        mailbox_msg->position = 0;
        if (position <= handled)
            finish(channel, mailbox_msg, 0);
        else if (refused && !mailbox_msg->may_have_arrived)
            finish(channel, mailbox_msg, -SKEIN_EREFUSED);
        else if (refused || mailbox_msg->guarantee == SKEIN_CLUSTER_AT_MOST_ONCE)
            finish(channel, mailbox_msg, -SKEIN_EUNKNOWN);
        else
            mailbox_msg->may_have_arrived = true;
    }
}

/* The request has no timeout, so a slow handler is never sent a message twice. The socket's
 * heartbeats end it if the addressee is gone. */
static void
transmit(struct channel *channel)
{
    struct wire_writer out = {0};
    struct skein_msg reply = {0};
    uint32_t count = compose(channel, &out), handled = 0;
    if (count == 0)
        return;
    int rc = skein_msg_send(channel->socket, out.data, out.count, SKEIN_NEVER);
    wire_writer_deinit(&out);
    while (rc == 0 &&
           skein_msg_recv(channel->socket, &reply, skein_deadline_in(LOOK_NS)) == -SKEIN_ETIMEDOUT)
        expire(channel);
    if (reply.status == 0 && reply.body.count == 4)
        handled = (uint32_t)wire_load(reply.body.data, 4);
    settle(channel, handled, reply.status == -EREMOTEIO);
    skein_msg_release(&reply, 1);
    if (handled < count)
        (void)!skein_sleep(skein_deadline_in(RETRY_NS));
}

static int
open_socket(struct channel *channel)
{
    struct skein_msg_options options = {.name = "cluster-send",
                                        .message_bytes_max = POST_FRAME_BYTES_MAX,
                                        .timeout_ns = SKEIN_NEVER,
                                        .handshake_ns = channel->post->cluster->exchange_ns,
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

static void
close_channel(struct channel *channel)
{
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
    list_for_each (link, &post->channels)
        if (skein_public_key_equal(&LIST_ENTRY(link, struct channel, link)->to, to))
            return LIST_ENTRY(link, struct channel, link);
    return NULL;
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
    *out_channel = channel;
    return 0;
}
