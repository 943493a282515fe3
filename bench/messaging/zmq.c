/* SPDX-License-Identifier: Apache-2.0 */
/* libzmq, set up as fast as it goes without losing messages. */
#include <pthread.h>
#include <string.h>
#include <zmq.h>

#include "bench/messaging/peer.h"

static void *context;

static void
set(void *socket, int name, int value)
{
    peer_require(zmq_setsockopt(socket, name, &value, sizeof(value)) == 0);
}

static void *
open_socket(const struct peer *peer, int type, bool listens)
{
    if (!context) {
        context = zmq_ctx_new();
        zmq_ctx_set(context, ZMQ_MAX_SOCKETS, 2 * PEER_FANOUT_SUBSCRIBERS);
    }
    void *socket = zmq_socket(context, type);
    peer_require(socket != NULL);
    /* A ROUTER drops replies at its high-water mark; the client's window is the limit instead. */
    int mark = type == ZMQ_ROUTER || type == ZMQ_DEALER ? 0 : peer->size < 4096 ? 16384 : 256;
    set(socket, ZMQ_SNDHWM, mark);
    set(socket, ZMQ_RCVHWM, mark);
    set(socket, ZMQ_BACKLOG, PEER_FANOUT_SUBSCRIBERS);
    if (type == ZMQ_XPUB) {
        set(socket, ZMQ_XPUB_NODROP, 1);
        set(socket, ZMQ_XPUB_VERBOSE, 1);
    }
    peer_require((listens ? zmq_bind : zmq_connect)(socket, peer->url) == 0);
    if (listens)
        peer_ready();
    return socket;
}

static void
send_one(const struct peer *peer, void *socket)
{
    /* Like Skein, it sends a large body without copying it. */
    peer_require(
        (peer->size < 4096 ? zmq_send : zmq_send_const)(socket, peer->body, peer->size, 0) >= 0);
}

static void
receive_one(const struct peer *peer, void *socket)
{
    zmq_msg_t message;
    zmq_msg_init(&message);
    peer_require(zmq_msg_recv(&message, socket, 0) == (int)peer->size);
    zmq_msg_close(&message);
}

static void
receive_all(const struct peer *peer, void *socket)
{
    receive_one(peer, socket);
    peer_start();
    for (size_t i = 1; i < peer->count; i++)
        receive_one(peer, socket);
    peer_report(peer->count - 1);
}

static void *
open_publisher(const struct peer *peer, int subscriber_count)
{
    void *socket = open_socket(peer, ZMQ_XPUB, true);
    char subscription[16];
    while (subscriber_count-- > 0)
        peer_require(zmq_recv(socket, subscription, sizeof(subscription), 0) > 0);
    return socket;
}

static void *
open_subscriber(const struct peer *peer, const char *prefix)
{
    void *socket = open_socket(peer, ZMQ_SUB, false);
    peer_require(zmq_setsockopt(socket, ZMQ_SUBSCRIBE, prefix, strlen(prefix)) == 0);
    return socket;
}

static void
rep(const struct peer *peer)
{
    void *socket = open_socket(peer, ZMQ_ROUTER, true);
    zmq_msg_t part;
    zmq_msg_init(&part);
    for (;;) {
        peer_require(zmq_msg_recv(&part, socket, 0) >= 0);
        peer_require(zmq_msg_send(&part, socket, zmq_msg_more(&part) ? ZMQ_SNDMORE : 0) >= 0);
    }
}

static void
req(const struct peer *peer)
{
    peer_requests(peer, send_one, receive_one, open_socket(peer, ZMQ_DEALER, false));
}

static void
send_all(const struct peer *peer, void *socket)
{
    for (size_t i = 0; i < peer->count; i++)
        send_one(peer, socket);
    peer_wait_for_kill();
}

static void
push(const struct peer *peer)
{
    send_all(peer, open_socket(peer, ZMQ_PUSH, true));
}

static void
pull(const struct peer *peer)
{
    receive_all(peer, open_socket(peer, ZMQ_PULL, false));
}

static void
pub(const struct peer *peer)
{
    send_all(peer, open_publisher(peer, 1));
}

static void
sub(const struct peer *peer)
{
    receive_all(peer, open_subscriber(peer, "xxxx"));
}

static void *
inproc_sender(void *arg)
{
    peer_pin(1);
    send_all(arg, open_socket(arg, ZMQ_PUSH, false));
    return NULL;
}

static void
inproc(const struct peer *peer)
{
    pthread_t thread;
    void *socket = open_socket(peer, ZMQ_PULL, true);
    peer_require(pthread_create(&thread, NULL, inproc_sender, (void *)peer) == 0);
    peer_pin(0);
    receive_all(peer, socket);
}

static void
fanout_pub(const struct peer *peer)
{
    void *socket = open_publisher(peer, PEER_FANOUT_SUBSCRIBERS);
    peer_start();
    for (size_t i = 0; i < peer->count; i++) {
        memcpy(peer->body, peer_fanout_topic(i), 4);
        send_one(peer, socket);
    }
    zmq_close(socket);
    zmq_ctx_term(context); /* returns when everything is written */
    peer_report(peer->count);
}

static void
fanout_sub(const struct peer *peer)
{
    void *sockets[PEER_FANOUT_SUBSCRIBERS];
    for (size_t i = 0; i < PEER_FANOUT_SUBSCRIBERS; i++)
        sockets[i] = open_subscriber(peer, peer_fanout_topic(i));
    for (size_t round = 0; round < peer->count / PEER_FANOUT_TOPICS; round++) {
        for (size_t i = 0; i < PEER_FANOUT_SUBSCRIBERS; i++)
            receive_one(peer, sockets[i]);
    }
}

static void
crowd_pub(const struct peer *peer)
{
    struct peer front, back;
    peer_feed_sides(peer, &front, &back);
    void *pacer = open_socket(&back, ZMQ_PULL, true);
    peer_crowd_publish(peer, send_one, receive_one, open_publisher(&front, PEER_FANOUT_SUBSCRIBERS),
                       pacer);
}

static void
crowd_sub(const struct peer *peer)
{
    struct peer front, back;
    void *sockets[PEER_FANOUT_SUBSCRIBERS];
    peer_feed_sides(peer, &front, &back);
    for (size_t i = 0; i < PEER_FANOUT_SUBSCRIBERS; i++)
        sockets[i] = open_subscriber(&front, "x");
    peer_crowd_receive(peer, send_one, receive_one, sockets, open_socket(&back, ZMQ_PUSH, false));
}

static void
feed_pub(const struct peer *peer)
{
    void *socket = open_socket(peer, ZMQ_XPUB, true);
    char subscription[16];
    for (int count = 0; count < PEER_FEED_SUBSCRIBERS; count += subscription[1] == 'u')
        peer_require(zmq_recv(socket, subscription, sizeof(subscription), 0) > 1);
    peer_start();
    for (size_t i = 0; i < peer->count; i++) {
        peer_feed_pace(peer, i);
        memcpy(peer->body, peer_fanout_topic(i), 4);
        send_one(peer, socket);
    }
    peer_wait_for_kill();
}

static void
feed_proxy(const struct peer *peer)
{
    struct peer front, back;
    peer_feed_sides(peer, &front, &back);
    void *xsub = open_socket(&front, ZMQ_XSUB, false);
    zmq_proxy(xsub, open_socket(&back, ZMQ_XPUB, true), NULL);
}

static void
feed_sub(const struct peer *peer)
{
    void *socket = open_subscriber(peer, "t.");
    const char *own = peer_feed_own_topic();
    peer_require(zmq_setsockopt(socket, ZMQ_SUBSCRIBE, own, strlen(own)) == 0);
    for (size_t i = 0; i < peer->count; i++) {
        peer_require(zmq_recv(socket, peer->body, peer->size, 0) == (int)peer->size);
        peer_feed_note(peer, i, peer->body);
    }
}

const struct peer_mode peer_modes[] = {
    {"rep", rep},
    {"req", req},
    {"push", push},
    {"pull", pull},
    {"pub", pub},
    {"sub", sub},
    {"inproc", inproc},
    {"fanout-pub", fanout_pub},
    {"fanout-sub", fanout_sub},
    {"crowd-pub", crowd_pub},
    {"crowd-sub", crowd_sub},
    {"feed-pub", feed_pub},
    {"feed-proxy", feed_proxy},
    {"feed-sub", feed_sub},
    {NULL, NULL},
};
