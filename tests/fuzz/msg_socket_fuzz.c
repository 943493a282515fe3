/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A messaging socket of any pattern, whose one peer sends the input: this reaches the hooks, the
 * handshakes and the decoders of all dialects. The first three bytes choose the pattern, the
 * endpoint's options and the size of the reads.
 */
#include <string.h>

#include "base/mem.h"
#include "base/wire.h"
#include "skein/backend.h"
#include "skein/fiber.h"
#include "skein/msg_auth.h"
#include "skein/msg_transport.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count);

static struct {
    struct skein_stream stream;
    struct wire_reader input;
    size_t piece_bytes;
    bool opened, closed;
} peer;

static ssize_t
peer_read(struct skein_stream *stream, void *data, size_t count, uint64_t deadline_ns)
{
    skein_yield();
    if (count > peer.piece_bytes)
        count = peer.piece_bytes;
    if (count > wire_left(&peer.input))
        count = wire_left(&peer.input);
    memcpy(data, wire_get_raw(&peer.input, count), count);
    return (ssize_t)count;
}

static int
peer_writev(struct skein_stream *stream, struct iovec *iov, int iov_count, uint64_t deadline_ns)
{
    return 0;
}

static int
peer_shutdown(struct skein_stream *stream, uint64_t deadline_ns)
{
    return 0;
}

static void
peer_close(struct skein_stream *stream)
{
    peer.closed = true;
}

static int
accept_once(void *listener, struct skein_stream **out_stream)
{
    static const struct skein_stream_ops ops = {peer_read, peer_writev, peer_shutdown, peer_close};
    if (peer.opened)
        return skein_sleep(SKEIN_NEVER);
    peer.opened = true;
    skein_stream_init(&peer.stream, &ops);
    *out_stream = &peer.stream;
    return 0;
}

static int
connect_once(const struct skein_msg_place *place, struct skein_stream **out_stream,
             char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    return accept_once(NULL, out_stream);
}

static int
listen_nowhere(const struct skein_msg_place *place, void **out_listener,
               char out_address[SKEIN_MSG_URL_BYTES], char out_why[SKEIN_WHY_BYTES_MAX])
{
    *out_listener = &peer;
    return 0;
}

static void
close_listener(void *listener)
{
}

static int
add_endpoint(struct skein_msg_socket *socket, unsigned choice)
{
    static const char key[] = "0123456789012345678901234567890123456789";
    static const struct skein_msg_token token = {.token = "t"};
    static const struct skein_msg_challenge challenge = {.secret = "s"};
    static const struct skein_msg_transport transports[] = {
        {"fuzz", false, NULL, connect_once, listen_nowhere, accept_once, NULL, close_listener},
        {"fuzz", true, NULL, connect_once, listen_nowhere, accept_once, NULL, close_listener}};
    unsigned side = choice & 3, security = choice >> 3 & 7;
    struct skein_msg_endpoint_options options = {.transport = &transports[choice >> 2 & 1],
                                                 .dialect = side ? side - 1 : 0};
    if (security == 1)
        options.hook = skein_msg_token_hook(&token);
    if (security == 2)
        options.hook = skein_msg_challenge_hook(&challenge);
    if (security == 3)
        options.zmtp = (struct skein_msg_zmtp_options){SKEIN_MSG_ZMTP_PLAIN, false, "u", "p"};
    if (security == 4)
        options.zmtp = (struct skein_msg_zmtp_options){SKEIN_MSG_ZMTP_CURVE, .secret_key = key,
                                                       .server_key = key};
    return (side ? skein_msg_connect : skein_msg_listen)(socket, "fuzz://peer", &options, NULL);
}

/* Read all of a message, so that the sanitizer sees it, and send it back in every possible way. */
static void
use(struct skein_msg_socket *socket, struct skein_msg *message)
{
    static char copy[1 << 17];
    struct skein_bytes views[] = {message->body, message->topic};
    for (uint32_t i = 0; i < 2 + message->part_count; i++) {
        struct skein_bytes view = i < 2 ? views[i] : message->parts[i - 2];
        skein_assert(view.count <= sizeof(copy));
        if (view.count > 0)
            memcpy(copy, view.data, view.count);
    }
    if (message->status == 0 && skein_msg_reply(socket, message, message, SKEIN_MSG_NOW) < 0) {
        int rc = skein_msg_send_batch(socket, message, 1, SKEIN_MSG_NOW);
        skein_assert(rc <= 1);
    }
    skein_msg_release(message, 1);
}

static int
main_fiber(void *arg)
{
    const uint8_t *choices = arg;
    enum skein_msg_pattern pattern = choices[0] % SKEIN_MSG_PATTERN_COUNT;
    struct skein_msg_options options = {.message_bytes_max = 1 << 16,
                                        .last_value_bytes_max = pattern == SKEIN_MSG_PUB ? 4096 : 0,
                                        .resend = pattern == SKEIN_MSG_REQ && choices[0] >= 128};
    options.raw = (pattern == SKEIN_MSG_ROUTER || pattern == SKEIN_MSG_DEALER) && choices[0] >= 128;
    if (pattern == SKEIN_MSG_SUB && choices[0] >= 128)
        options.overflow = SKEIN_MSG_OVERFLOW_CONFLATE;
    struct skein_msg_socket *socket;
    int rc = skein_msg_open(&socket, pattern, &options, NULL);
    skein_assert(rc == 0 && (pattern != SKEIN_MSG_SUB || skein_msg_subscribe(socket, "", 0) == 0));
    for (unsigned turn = 0, ok = add_endpoint(socket, choices[1]) >= 0; ok && !peer.closed;
         turn++) {
        struct skein_msg message = skein_msg_of("body", 4);
        if (pattern == SKEIN_MSG_PUB)
            message.topic = skein_bytes_static("a.b", 3);
        if (turn < 32) {
            rc = skein_msg_send_batch(socket, &message, 1, SKEIN_MSG_NOW);
            skein_assert(rc <= 1);
        }
        skein_yield();
        for (int i = 0; i < 4096 && skein_msg_recv(socket, &message, SKEIN_MSG_NOW) == 0; i++)
            use(socket, &message);
    }
    skein_msg_close(socket, SKEIN_MSG_NOW, NULL);
    return 0;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    static struct skein_shard_options options = {.stall_ns = SKEIN_NEVER};
    if (count < 3)
        return 0;
    int rc = 0;
    if (!options.backend) {
        struct skein_backend_options wanted = {.kind = SKEIN_BACKEND_EPOLL};
        rc = skein_backend_open(&options.backend, &wanted, &(struct skein_backend_choice){0});
        options.stacks = skein_stack_pool_open();
    }
    memset(&peer, 0, sizeof(peer));
    peer.input = wire_reader_of(data + 3, count - 3);
    peer.piece_bytes = data[2] ? data[2] : SIZE_MAX;
    struct skein_shard *shard;
    if (rc == 0)
        rc = skein_shard_open(&shard, &options);
    skein_assert(rc == 0);
    skein_shard_run(shard, main_fiber, (void *)data);
    skein_shard_close(shard);
    return 0;
}
