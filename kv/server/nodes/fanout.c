/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests to all other nodes, and their answers (kv/server/nodes/fanout.h).
 *
 *   frame = u8 KV_FANOUT_TAG | u8 kind | u64 call | u32 bytes of the message | u32 offset | piece
 *
 * A sender does not suspend between the frames of a message, so a receiver assembles one message
 * per node at a time, and drops a message that has lost a frame.
 */
#include "kv/server/nodes/fanout.h"

#include "cluster/partition/transport/ask.h"
#include "kv/server/nodes/census.h"
#include "kv/server/server.h"
#include "skein/shard.h"

#define PIECE_BYTES ((size_t)60 << 10)
/* The limits on requests being served. Requests beyond them are dropped, and their senders time
 * out. */
#define SERVING_COUNT_MAX 1024u
#define SERVING_BYTES_MAX (8 * KV_FANOUT_BYTES_MAX)

struct peer {
    uint32_t node;
    uint64_t partial_call_id;
    struct wire_writer partial; /* the message that is arriving */
};

struct kv_fanout {
    struct peer *peers;
    size_t peer_count, peer_capacity;
    struct pending_table calls;
    uint32_t serving_count;
    size_t serving_bytes;
    struct kv_census *census;
};

struct message {
    struct kv_server *server;
    uint32_t node; /* the node at the other end */
    enum kv_fanout_kind kind;
    uint64_t call_id;
    struct bytes body;
};

struct call {
    struct message request;
    kv_fanout_take_fn *take;
    void *arg;
};

bool
kv_fanout_is_on(const struct kv_server *server)
{
    return server->options.redis_mode == KV_REDIS_STANDALONE && server->options.fanout_link;
}

struct peer_table *
kv_fanout_peer_table(const struct kv_server *server)
{
    const struct kv_fanout_link *link = server->options.fanout_link;
    return link && link->peer_table ? link->peer_table(server) : NULL;
}

static struct kv_fanout *
fanout_of(struct kv_server *server)
{
    if (!server->fanout) {
        server->fanout = mem_zalloc(sizeof(*server->fanout));
        pending_init(&server->fanout->calls);
    }
    return server->fanout;
}

struct kv_census **
kv_fanout_census(struct kv_server *server)
{
    return &fanout_of(server)->census;
}

/* The result is valid until the next call. */
static struct peer *
peer_of(struct kv_fanout *fanout, uint32_t node)
{
    for (size_t i = 0; i < fanout->peer_count; i++)
        if (fanout->peers[i].node == node)
            return &fanout->peers[i];
    mem_grow(&fanout->peers, &fanout->peer_capacity, fanout->peer_count, sizeof(*fanout->peers));
    fanout->peers[fanout->peer_count] = (struct peer){.node = node};
    return &fanout->peers[fanout->peer_count++];
}

void
kv_fanout_close(struct kv_server *server)
{
    struct kv_fanout *fanout = server->fanout;
    if (!fanout)
        return;
    skein_assert(pending_is_empty(&fanout->calls) && fanout->serving_count == 0);
    for (size_t i = 0; i < fanout->peer_count; i++)
        wire_writer_deinit(&fanout->peers[i].partial);
    kv_census_unref(fanout->census);
    mem_free(fanout->peers);
    mem_free(fanout);
    server->fanout = NULL;
}

static bool
send_message(const struct message *message)
{
    const struct kv_fanout_link *link = message->server->options.fanout_link;
    struct wire_writer frame = {0};
    size_t offset = 0;
    bool is_sent;
    if (message->body.count > KV_FANOUT_BYTES_MAX)
        return false;
    do {
        size_t left = message->body.count - offset;
        size_t count = left < PIECE_BYTES ? left : PIECE_BYTES;
        frame.count = 0;
        wire_put_u8(&frame, KV_FANOUT_TAG);
        wire_put_u8(&frame, (uint8_t)message->kind);
        wire_put_u64(&frame, message->call_id);
        wire_put_u32(&frame, (uint32_t)message->body.count);
        wire_put_u32(&frame, (uint32_t)offset);
        if (count > 0)
            wire_put_raw(&frame, message->body.data + offset, count);
        is_sent = link->send(message->server, message->node, bytes_borrow(frame.data, frame.count));
        offset += count;
    } while (is_sent && offset < message->body.count);
    wire_writer_deinit(&frame);
    return is_sent;
}

/* ---- asking ---- */

static bool
send_request(void *arg, uint32_t node, uint64_t id)
{
    struct message request = ((const struct call *)arg)->request;
    request.node = node;
    request.call_id = id;
    return send_message(&request);
}

static bool
path_to(void *arg, uint32_t node, struct peer_path *out_path)
{
    struct kv_server *server = ((const struct call *)arg)->request.server;
    return server->options.fanout_link->path_to(server, node, out_path);
}

uint32_t
kv_fanout_ask(struct kv_server *server, enum kv_fanout_kind kind, struct bytes request,
              kv_fanout_take_fn *take, void *arg)
{
    bool is_for_all_modes =
        kind == KV_FANOUT_RUNNING || kind == KV_FANOUT_CENSUS || kind == KV_FANOUT_EDITION;
    bool asks = is_for_all_modes ? server->options.fanout_link != NULL : kv_fanout_is_on(server);
    if (!asks || server->stopping)
        return 0;
    struct call call = {{server, .kind = kind, .body = request}, take, arg};
    struct wire_writer listed = {0};
    server->options.fanout_link->list_nodes(server, &listed);
    /* Only requests about subscriptions give up early on a suspected node. There a false
     * suspicion merely makes a node count a subscriber late, but the other requests would fail. */
    struct ask_once question = {.nodes = mem_alloc(listed.count),
                                .patience = TIMEOUT_COMMIT,
                                .is_hasty =
                                    kind == KV_FANOUT_SUBSCRIPTIONS || kind == KV_FANOUT_REFRESH,
                                .arg = &call,
                                .send = send_request,
                                .path_to = path_to};
    for (size_t at = 0; at < listed.count; at += sizeof(uint32_t))
        question.nodes[question.count++] = (uint32_t)wire_load(listed.data + at, sizeof(uint32_t));
    wire_writer_deinit(&listed);
    uint32_t missing_node = ask_once(&fanout_of(server)->calls, &question, SKEIN_NEVER);
    mem_free(question.nodes);
    return missing_node;
}

static void
on_answer(const struct message *answer)
{
    struct kv_server *server = answer->server;
    struct peer_path path;
    /* Even a late answer shows that the node is worth waiting for again. */
    if (server->options.fanout_link &&
        server->options.fanout_link->path_to(server, answer->node, &path))
        peer_path_on_answer(&path, false, skein_now_ns());
    const struct call *call =
        ask_once_on_answer(&server->fanout->calls, answer->call_id, answer->node);
    if (call && call->take)
        call->take(call->arg, answer->body);
}

/* ---- answering ---- */

static void
free_request(struct message *request)
{
    struct kv_fanout *fanout = request->server->fanout;
    fanout->serving_count--;
    fanout->serving_bytes -= request->body.count;
    bytes_unref(&request->body);
    mem_free(request);
}

static void
serve_main(void *arg)
{
    struct message *request = arg;
    struct wire_writer answer = {0};
    kv_fanout_serve(request->server, request->node, request->kind, request->body, &answer);
    send_message(&(struct message){request->server, request->node, KV_FANOUT_ANSWER,
                                   request->call_id, bytes_borrow(answer.data, answer.count)});
    wire_writer_deinit(&answer);
    free_request(request);
}

/* Frames arrive on the fiber that also sends heartbeats, so a new fiber serves the request. */
static void
on_request(const struct message *borrowed)
{
    struct kv_server *server = borrowed->server;
    struct kv_fanout *fanout = server->fanout;
    /* A stopping node sends an empty answer, because it is closing its clients and has nothing to
     * add. */
    if (server->stopping) {
        send_message(
            &(struct message){server, borrowed->node, KV_FANOUT_ANSWER, borrowed->call_id});
        return;
    }
    if (fanout->serving_count >= SERVING_COUNT_MAX || fanout->serving_bytes >= SERVING_BYTES_MAX)
        return;
    struct message *request = mem_alloc(sizeof(*request));
    *request = *borrowed;
    request->body = bytes_copy(borrowed->body.data, borrowed->body.count);
    fanout->serving_count++;
    fanout->serving_bytes += request->body.count;
    if (skein_spawn(&server->scope, "fanout", serve_main, request, SKEIN_STACK_SMALL) < 0)
        free_request(request);
}

void
kv_fanout_on_frame(void *server, uint32_t from, struct bytes frame)
{
    struct wire_reader in = wire_reader_of(frame.data, frame.count);
    struct message message = {server, from};
    uint8_t tag = wire_get_u8(&in);
    message.kind = wire_get_u8(&in);
    message.call_id = wire_get_u64(&in);
    size_t total_bytes = wire_get_u32(&in);
    size_t offset = wire_get_u32(&in);
    if (in.failed || tag != KV_FANOUT_TAG || total_bytes > KV_FANOUT_BYTES_MAX ||
        offset + wire_left(&in) > total_bytes)
        return;
    struct peer *peer = peer_of(fanout_of(server), from);
    if (offset == 0) {
        peer->partial.count = 0;
        peer->partial_call_id = message.call_id;
    }
    if (offset != peer->partial.count || message.call_id != peer->partial_call_id)
        return;
    wire_put_raw(&peer->partial, in.at, wire_left(&in));
    if (peer->partial.count < total_bytes)
        return;
    message.body = bytes_borrow(peer->partial.data, peer->partial.count);
    if (message.kind == KV_FANOUT_ANSWER)
        on_answer(&message);
    else
        on_request(&message);
    wire_writer_deinit(&peer->partial);
}
