/* SPDX-License-Identifier: Apache-2.0 */
/* The sockets' transport, the format of a message, and the socket that receives. */
#include <stdio.h>

#include "cluster/gossip/message/post.h"
#include "net/addr.h"

/* ---- transport: connections come from cluster_dial, and from the cluster's own port ---- */

/* Where this host reaches the node's listener. */
static struct skein_addr
local_addr(const struct skein_cluster *cluster)
{
    struct skein_addr addr = cluster->bound;
    if (net_addr_is_unspecified(&addr)) {
        addr.ip[12] = addr.ip[10] ? 127 : 0;
        addr.ip[15] = 1;
    }
    return addr;
}

static int
transport_connect(const struct skein_msg_place *place, struct skein_stream **out_stream,
                  char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    const struct channel *channel = place->options;
    struct skein_cluster *cluster = channel->post->cluster;
    const struct gossip_node *member = gossip_find(cluster->gossip, &channel->to);
    if (!member)
        return -SKEIN_ENOTFOUND;
    const struct skein_addr addr = member->addr;
    /* This node may not know its address yet, and an advertised one may work only from outside. */
    if (skein_public_key_equal(&channel->to, &cluster->key.public_key) &&
        (cluster->reach == CLUSTER_REACH_NONE || cluster->reach == CLUSTER_REACH_CONFIGURED)) {
        const struct skein_addr local = local_addr(cluster);
        int rc = cluster_dial(cluster, &local, &channel->to, CLUSTER_ALPN_MESSAGE, NULL, out_stream,
                              deadline_ns);
        if (rc == 0 || net_addr_is_unspecified(&addr) || cluster_same_addr(&addr, &local))
            return rc;
    }
    return cluster_dial(cluster, &addr, &channel->to, CLUSTER_ALPN_MESSAGE, NULL, out_stream,
                        deadline_ns);
}

static int
transport_listen(const struct skein_msg_place *place, void **out_listener,
                 char out_address[SKEIN_MSG_URL_BYTES], char out_why[SKEIN_WHY_BYTES_MAX])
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

void
post_close_streams(struct post *post)
{
    (void)!skein_msg_endpoint_close(post->receiver, post->endpoint);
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

int
post_listen(struct post *post, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_msg_options options = {.name = "cluster-receive",
                                        .message_bytes_max = POST_FRAME_BYTES_MAX,
                                        .recv_bytes_max = 64u << 20,
                                        .peer_recv_bytes_max = (size_t)2 * POST_FRAME_BYTES_MAX,
                                        .heartbeat_ns = 2 * SECOND_NS};
    struct skein_msg_endpoint_options endpoint = {.transport = &post_transport,
                                                  .transport_options = post,
                                                  .dialect_mask = 1u << SKEIN_MSG_DIALECT_MSG};
    int rc = skein_msg_open(&post->receiver, SKEIN_MSG_REP, &options, out_why);
    if (rc == 0)
        rc = post->endpoint =
            skein_msg_listen(post->receiver, "cluster://node", &endpoint, out_why);
    if (rc < 0)
        return rc;
    rc = skein_spawn(&post->scope, "cluster-intake", post_intake_run, post, SKEIN_STACK_LARGE);
    if (rc == 0)
        rc =
            skein_spawn(&post->scope, "cluster-report", post_reporter_run, post, SKEIN_STACK_LARGE);
    if (rc == 0)
        rc = skein_spawn(&post->cluster->scope, "cluster-receive", post_handler_run, post,
                         SKEIN_STACK_LARGE);
    return rc < 0 ? cluster_explain(out_why, rc, "cannot start a fiber: %s", skein_error_text(rc))
                  : 0;
}
