/* SPDX-License-Identifier: Apache-2.0 */
/* What `skein msg bench` does not measure: inproc, 1,000 subscribers, and the API for threads. */
#include <string.h>

#include "bench/messaging/peer.h"
#include "skein/fiber.h"
#include "skein/msg_thread.h"
#include "skein/runtime.h"

#define BATCH_COUNT 256

static struct skein_msg_socket *
open_socket(const struct peer *peer, enum skein_msg_pattern pattern, bool listens)
{
    struct skein_msg_options options = {.overflow = SKEIN_MSG_OVERFLOW_BLOCK};
    struct skein_msg_socket *socket;
    peer_require(skein_msg_open(&socket, pattern, &options, NULL) == 0);
    peer_require((listens ? skein_msg_listen : skein_msg_connect)(socket, peer->url, NULL, NULL) >=
                 0);
    if (listens)
        peer_ready();
    return socket;
}

static void
receive(struct skein_msg_socket *socket, size_t count)
{
    struct skein_msg batch[BATCH_COUNT];
    for (int n; count > 0; count -= (size_t)n) {
        n = skein_msg_recv_batch(socket, batch, count < BATCH_COUNT ? count : BATCH_COUNT,
                                 SKEIN_NEVER);
        peer_require(n > 0);
        skein_msg_release(batch, (size_t)n);
    }
}

static int64_t
inproc_send(const struct peer *peer)
{
    struct skein_msg_socket *socket = open_socket(peer, SKEIN_MSG_PUSH, false);
    struct skein_msg batch[BATCH_COUNT];
    for (size_t i = 0; i < BATCH_COUNT; i++)
        batch[i] = skein_msg_of(peer->body, peer->size);
    for (size_t left = peer->count; left > 0;) {
        int n = skein_msg_send_batch(socket, batch, left < BATCH_COUNT ? left : BATCH_COUNT,
                                     SKEIN_NEVER);
        peer_require(n > 0);
        left -= (size_t)n;
    }
    return skein_msg_close(socket, SKEIN_NEVER, NULL);
}

static int64_t
inproc_side(void *arg)
{
    const struct peer *peer = arg;
    if (skein_shard_index() == 1)
        return inproc_send(peer);
    struct skein_msg_socket *socket = open_socket(peer, SKEIN_MSG_PULL, true);
    receive(socket, 1);
    peer_start();
    receive(socket, peer->count - 1);
    peer_report(peer->count - 1);
    return skein_msg_close(socket, SKEIN_NEVER, NULL);
}

static int
inproc_main(void *arg)
{
    int64_t results[2];
    return skein_call_all(inproc_side, arg, results, SKEIN_NEVER);
}

static int
fanout_pub_main(void *arg)
{
    const struct peer *peer = arg;
    struct skein_msg_socket *socket = open_socket(peer, SKEIN_MSG_PUB, true);
    for (size_t i = 0; i < PEER_FANOUT_TOPICS; i++)
        peer_require(skein_msg_wait_subscribers(socket, peer_fanout_topic(i), 4,
                                                PEER_FANOUT_SUBSCRIBERS / PEER_FANOUT_TOPICS,
                                                SKEIN_NEVER) == 0);
    peer_start();
    for (size_t i = 0; i < peer->count; i++) /* libzmq's 64 bytes include the topic */
        peer_require(skein_msg_publish(socket, peer_fanout_topic(i), peer->body, peer->size - 4,
                                       SKEIN_NEVER) == 0);
    peer_require(skein_msg_flush(socket, SKEIN_NEVER) == 0);
    int rc = skein_msg_close(socket, SKEIN_NEVER, NULL); /* as in libzmq, which has no flush */
    peer_report(peer->count);
    return rc;
}

static int
fanout_subscriber(void *arg, size_t index)
{
    const struct peer *peer = arg;
    struct skein_msg_socket *socket = open_socket(peer, SKEIN_MSG_SUB, false);
    peer_require(skein_msg_subscribe(socket, peer_fanout_topic(index), 4) == 0);
    receive(socket, peer->count / PEER_FANOUT_TOPICS);
    skein_msg_close(socket, SKEIN_NEVER, NULL);
    return 0;
}

static int
fanout_sub_main(void *arg)
{
    return skein_for_each(PEER_FANOUT_SUBSCRIBERS, PEER_FANOUT_SUBSCRIBERS, fanout_subscriber, arg);
}

static void
run_shards(const struct peer *peer, unsigned count, int (*main_fn)(void *arg))
{
    struct skein_runtime_options options = {.shard_count = count, .pin = true};
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    if (skein_runtime_run(&options, main_fn, (void *)peer, &result, why) < 0)
        peer_fail(why);
    peer_require(result == 0);
}

static void
inproc(const struct peer *peer)
{
    run_shards(peer, 2, inproc_main);
}

static void
fanout_pub(const struct peer *peer)
{
    run_shards(peer, 1, fanout_pub_main);
}

static void
fanout_sub(const struct peer *peer)
{
    run_shards(peer, 1, fanout_sub_main);
}

/* ---- the API for threads, one message for each call ---- */

static struct skein_msgt *
open_threaded(const struct peer *peer, enum skein_msg_pattern pattern, bool listens)
{
    struct skein_msgt *socket;
    peer_require(skein_msgt_open(&socket, pattern, NULL, NULL) == 0);
    peer_require(
        (listens ? skein_msgt_listen : skein_msgt_connect)(socket, peer->url, NULL, NULL) >= 0);
    if (listens)
        peer_ready();
    return socket;
}

static void
send_one(const struct peer *peer, void *socket)
{
    struct skein_msg message = skein_msg_of(peer->body, peer->size);
    /* Like libzmq's program, it sends a large body without copying it. */
    peer_require((peer->size < 4096 ? skein_msgt_send(socket, &message, -1)
                                    : skein_msgt_send_lent(socket, &message, NULL, NULL, -1)) == 0);
}

static void
receive_one(const struct peer *peer, void *socket)
{
    struct skein_msg *message;
    peer_require(skein_msgt_recv(socket, &message, -1) == 0 && message->body.count == peer->size);
    skein_msgt_release(message);
}

static void
rep(const struct peer *peer)
{
    struct skein_msgt *socket = open_threaded(peer, SKEIN_MSG_REP, true);
    for (struct skein_msg *request;; skein_msgt_release(request))
        peer_require(skein_msgt_recv(socket, &request, -1) == 0 &&
                     skein_msgt_reply(socket, request, request, -1) == 0);
}

static void
req(const struct peer *peer)
{
    struct skein_msgt *socket = open_threaded(peer, SKEIN_MSG_REQ, false);
    peer_requests(peer, send_one, receive_one, socket);
    skein_msgt_close(socket);
}

static void
push(const struct peer *peer)
{
    struct skein_msgt *socket = open_threaded(peer, SKEIN_MSG_PUSH, true);
    for (size_t i = 0; i < peer->count; i++)
        send_one(peer, socket);
    peer_wait_for_kill();
}

static void
pull(const struct peer *peer)
{
    struct skein_msgt *socket = open_threaded(peer, SKEIN_MSG_PULL, false);
    receive_one(peer, socket);
    peer_start();
    for (size_t i = 1; i < peer->count; i++)
        receive_one(peer, socket);
    peer_report(peer->count - 1);
    skein_msgt_close(socket);
}

static void
publish_one(const struct peer *peer, void *socket)
{
    peer_require(skein_msgt_publish(socket, "t", peer->body, peer->size, -1) == 0);
}

static void
crowd_pub(const struct peer *peer)
{
    struct peer front, back;
    peer_feed_sides(peer, &front, &back);
    struct skein_msgt *socket = open_threaded(&front, SKEIN_MSG_PUB, true);
    struct skein_msgt *pacer = open_threaded(&back, SKEIN_MSG_PULL, true);
    peer_require(skein_msgt_wait_subscribers(socket, "t", 1, PEER_FANOUT_SUBSCRIBERS, -1) == 0);
    peer_crowd_publish(peer, publish_one, receive_one, socket, pacer);
}

static void
crowd_sub(const struct peer *peer)
{
    struct peer front, back;
    void *sockets[PEER_FANOUT_SUBSCRIBERS];
    peer_feed_sides(peer, &front, &back);
    for (size_t i = 0; i < PEER_FANOUT_SUBSCRIBERS; i++) {
        sockets[i] = open_threaded(&front, SKEIN_MSG_SUB, false);
        peer_require(skein_msgt_subscribe(sockets[i], "t", 1) == 0);
    }
    peer_crowd_receive(peer, send_one, receive_one, sockets,
                       open_threaded(&back, SKEIN_MSG_PUSH, false));
}

/* ---- a feed behind a proxy, whose subscribers are threads or fibers ---- */

static struct skein_msgt *
open_xpub(const struct peer *peer, uint64_t gather_ns)
{
    struct skein_msgt *socket;
    peer_require(skein_msgt_open(&socket, SKEIN_MSG_XPUB, NULL, NULL) == 0 &&
                 skein_msgt_set(socket, SKEIN_MSG_GATHER_NS, gather_ns, NULL) == 0 &&
                 skein_msgt_listen(socket, peer->url, NULL, NULL) >= 0);
    peer_ready();
    return socket;
}

static void
run_publisher(const struct peer *peer, uint64_t gather_ns)
{
    struct skein_msgt *socket = open_xpub(peer, gather_ns);
    struct skein_msg *subscription;
    for (int count = 0; count < PEER_FEED_SUBSCRIBERS; skein_msgt_release(subscription)) {
        peer_require(skein_msgt_recv(socket, &subscription, -1) == 0);
        count += subscription->body.data[1] == 'u';
    }
    peer_start();
    for (size_t i = 0; i < peer->count; i++) {
        peer_feed_pace(peer, i);
        peer_require(
            skein_msgt_publish(socket, peer_fanout_topic(i), peer->body, peer->size - 4, -1) == 0);
    }
    peer_wait_for_kill();
}

static void
feed_pub(const struct peer *peer)
{
    run_publisher(peer, SKEIN_MS);
}

static void
prompt_feed_pub(const struct peer *peer)
{
    run_publisher(peer, 0);
}

static void
run_proxy(const struct peer *peer, uint64_t gather_ns)
{
    struct peer front, back;
    peer_feed_sides(peer, &front, &back);
    struct skein_msgt *xpub = open_xpub(&back, gather_ns);
    peer_require(skein_msgt_proxy(open_threaded(&front, SKEIN_MSG_XSUB, false), xpub, NULL, -1) ==
                 0);
}

static void
feed_proxy(const struct peer *peer)
{
    run_proxy(peer, SKEIN_MS);
}

static void
prompt_feed_proxy(const struct peer *peer)
{
    run_proxy(peer, 0);
}

static void
feed_sub(const struct peer *peer)
{
    struct skein_msgt *socket = open_threaded(peer, SKEIN_MSG_SUB, false);
    const char *own = peer_feed_own_topic();
    peer_require(skein_msgt_subscribe(socket, "t.*", 3) == 0 &&
                 skein_msgt_subscribe(socket, own, strlen(own)) == 0);
    for (size_t i = 0; i < peer->count; i++) {
        struct skein_msg *message;
        peer_require(skein_msgt_recv(socket, &message, -1) == 0 && message->gap_count == 0);
        peer_feed_note(peer, i, message->body.data);
        skein_msgt_release(message);
    }
}

static int
fiber_feed_sub_main(void *arg)
{
    const struct peer *peer = arg;
    struct skein_msg_socket *socket = open_socket(peer, SKEIN_MSG_SUB, false);
    const char *own = peer_feed_own_topic();
    peer_require(skein_msg_subscribe(socket, "t.*", 3) == 0 &&
                 skein_msg_subscribe(socket, own, strlen(own)) == 0);
    for (size_t i = 0; i < peer->count; i++) {
        struct skein_msg message;
        peer_require(skein_msg_recv(socket, &message, SKEIN_NEVER) == 0 && message.gap_count == 0);
        peer_feed_note(peer, i, message.body.data);
        skein_msg_release(&message, 1);
    }
    return skein_msg_close(socket, SKEIN_NEVER, NULL);
}

static void
fiber_feed_sub(const struct peer *peer)
{
    run_shards(peer, 1, fiber_feed_sub_main);
}

const struct peer_mode peer_modes[] = {
    {"inproc", inproc},
    {"fanout-pub", fanout_pub},
    {"fanout-sub", fanout_sub},
    {"rep", rep},
    {"req", req},
    {"push", push},
    {"pull", pull},
    {"crowd-pub", crowd_pub},
    {"crowd-sub", crowd_sub},
    {"feed-pub", feed_pub},
    {"feed-proxy", feed_proxy},
    {"prompt-feed-pub", prompt_feed_pub},
    {"prompt-feed-proxy", prompt_feed_proxy},
    {"feed-sub", feed_sub},
    {"fiber-feed-sub", fiber_feed_sub},
    {NULL, NULL},
};
