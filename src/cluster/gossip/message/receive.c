/* SPDX-License-Identifier: Apache-2.0 */
/* The sockets' transport, and the fiber that hands incoming messages to the program. */
#include <stdio.h>

#include "cluster/gossip/message/post.h"
#include "net/addr.h"

#define MARKS_MAX 32768u

/* ---- transport: connections come from cluster_dial, and from the cluster's own port ---- */

static int
transport_connect(const struct skein_msg_place *place, struct skein_stream **out_stream,
                  char out_why[SKEIN_MSG_WHY_BYTES], uint64_t deadline_ns)
{
    const struct channel *channel = place->options;
    struct skein_cluster *cluster = channel->post->cluster;
    const struct gossip_node *member = gossip_find(cluster->gossip, &channel->to);
    if (!member)
        return -SKEIN_ENOTFOUND;
    struct skein_addr addr = member->addr;
    /* Only this node itself can be without an address. */
    if (net_addr_is_unspecified(&addr)) {
        addr.ip[12] = addr.ip[10] ? 127 : 0;
        addr.ip[15] = 1;
    }
    return cluster_dial(cluster, &addr, &channel->to, CLUSTER_ALPN_MESSAGE, NULL, out_stream,
                        deadline_ns);
}

static int
transport_listen(const struct skein_msg_place *place, void **out_listener,
                 char out_address[SKEIN_MSG_URL_BYTES], char out_why[SKEIN_MSG_WHY_BYTES])
{
    *out_listener = (void *)place->options;
    return 0;
}

static int
transport_accept(void *listener, struct skein_stream **out_stream)
{
    struct post *post = listener;
    while (post->arrival_count == 0) {
        int rc = skein_wait(&post->arrived, SKEIN_NEVER);
        if (rc < 0)
            return rc;
    }
    *out_stream = post->arrivals[--post->arrival_count];
    return 0;
}

static void
transport_close(void *listener)
{
    struct post *post = listener;
    while (post->arrival_count > 0)
        skein_stream_close(post->arrivals[--post->arrival_count]);
}

const struct skein_msg_transport post_transport = {.scheme = "cluster",
                                                   .connect = transport_connect,
                                                   .listen = transport_listen,
                                                   .accept = transport_accept,
                                                   .close = transport_close};

void
post_take_stream(struct post *post, struct skein_stream *stream)
{
    if (post->arrival_count == POST_ARRIVALS_MAX) {
        skein_stream_close(stream);
        return;
    }
    post->arrivals[post->arrival_count++] = stream;
    skein_wake_one(&post->arrived);
}

/* ---- requests ---- */

void
mailbox_msg_encode(struct wire_writer *out, const struct mailbox_msg *mailbox_msg)
{
    wire_put_u8(out, (uint8_t)mailbox_msg->guarantee);
    wire_put_u64(out, mailbox_msg->stream);
    wire_put_u64(out, mailbox_msg->id);
    wire_put_u32(out, (uint32_t)mailbox_msg->body.count);
    wire_put_raw(out, mailbox_msg->body.data, mailbox_msg->body.count);
}

bool
mailbox_msg_decode(struct wire_reader *in, struct skein_cluster_message *out_message)
{
    out_message->guarantee = wire_get_u8(in);
    out_message->stream = wire_get_u64(in);
    out_message->id = wire_get_u64(in);
    out_message->count = wire_get_u32(in);
    out_message->data = wire_get_raw(in, out_message->count);
    return !in->failed && out_message->guarantee <= SKEIN_CLUSTER_ORDERED &&
           out_message->count <= SKEIN_CLUSTER_MESSAGE_BYTES_MAX;
}

/* At the limit, the process that has been silent for the longest is forgotten. */
static struct mark *
find_mark(struct post *post, const struct skein_cluster_message *message)
{
    size_t slot = 0;
    for (size_t i = 0; i < post->mark_count; i++) {
        struct mark *mark = &post->marks[i];
        if (mark->stream == message->stream && skein_public_key_equal(&mark->from, &message->from))
            return mark;
        if (mark->used_ns < post->marks[slot].used_ns)
            slot = i;
    }
    if (post->mark_count < MARKS_MAX) {
        mem_grow(&post->marks, &post->mark_capacity, post->mark_count, sizeof post->marks[0]);
        slot = post->mark_count++;
    }
    post->marks[slot] = (struct mark){.from = message->from, .stream = message->stream};
    return &post->marks[slot];
}

/* Returns how many messages of the request were accepted, now or earlier. */
static uint32_t
deliver(struct post *post, const struct skein_msg *request)
{
    struct wire_reader in = wire_reader_of(request->body.data, request->body.count);
    struct skein_cluster_message message;
    struct mark *mark = NULL;
    uint32_t handled = 0;
    memcpy(&message.from, request->identity->key, sizeof message.from);
    for (; wire_left(&in) > 0 && !skein_cancelled() && mailbox_msg_decode(&in, &message);
         handled++) {
        bool ordered = message.guarantee == SKEIN_CLUSTER_ORDERED;
        if (ordered && (!mark || mark->stream != message.stream)) {
            mark = find_mark(post, &message);
            mark->used_ns = skein_now_ns();
        }
        if (ordered && message.id <= mark->id) {
            post->repeated_count++;
            continue;
        }
        if (post->on_message(post->arg, &message) != 0)
            break;
        post->received_count++;
        if (ordered)
            mark->id = message.id;
    }
    return handled;
}

static void
receive_run(void *arg)
{
    struct post *post = arg;
    while (!skein_cancelled()) {
        struct skein_msg request, reply = skein_msg_of("no handler", 10);
        uint8_t count[4];
        if (skein_msg_recv(post->receiver, &request, SKEIN_NEVER) < 0)
            continue;
        reply.status = -SKEIN_EREFUSED;
        if (post->on_message) {
            wire_store(count, deliver(post, &request), sizeof count);
            reply = skein_msg_of(count, sizeof count);
        }
        /* The sender waits for as long as the connection lasts. */
        if (skein_msg_reply(post->receiver, &request, &reply, SKEIN_MSG_NOW) < 0)
            (void)!skein_msg_disconnect(post->receiver, request.peer);
        skein_msg_release(&request, 1);
        skein_yield();
    }
}

int
post_listen(struct post *post, char out_why[SKEIN_CLUSTER_WHY_BYTES])
{
    struct skein_msg_options options = {.name = "cluster-receive",
                                        .message_bytes_max = POST_FRAME_BYTES_MAX,
                                        .peer_recv_bytes_max = (size_t)2 * POST_FRAME_BYTES_MAX,
                                        .heartbeat_ns = 2 * SECOND_NS};
    struct skein_msg_endpoint_options endpoint = {.transport = &post_transport,
                                                  .transport_options = post,
                                                  .dialect_mask = 1u << SKEIN_MSG_DIALECT_MSG};
    int rc = skein_msg_open(&post->receiver, SKEIN_MSG_REP, &options, out_why);
    if (rc == 0)
        rc = skein_msg_listen(post->receiver, "cluster://node", &endpoint, out_why);
    if (rc < 0)
        return rc;
    rc =
        skein_spawn(&post->cluster->scope, "cluster-receive", receive_run, post, SKEIN_STACK_LARGE);
    return rc < 0 ? cluster_explain(out_why, rc, "cannot start a fiber: %s", skein_error_text(rc))
                  : 0;
}
