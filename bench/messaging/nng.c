/* SPDX-License-Identifier: Apache-2.0 */
/* nng. Raw sockets let one thread keep many requests outstanding. Its publisher cannot wait for a
 * subscriber, so it takes no part in the runs that must not lose messages. */
#include <nng/nng.h>
#include <nng/protocol/pipeline0/pull.h>
#include <nng/protocol/pipeline0/push.h>
#include <nng/protocol/reqrep0/rep.h>
#include <nng/protocol/reqrep0/req.h>
#include <pthread.h>

#include "bench/messaging/peer.h"

static nng_socket
open_socket(const struct peer *peer, int (*open)(nng_socket *), bool listens)
{
    nng_socket socket;
    peer_require(open(&socket) == 0);
    /* Not every protocol has both buffers. */
    nng_socket_set_int(socket, NNG_OPT_SENDBUF, 8192);
    nng_socket_set_int(socket, NNG_OPT_RECVBUF, 8192);
    if (listens) {
        peer_require(nng_listen(socket, peer->url, NULL, 0) == 0);
        peer_ready();
    } else {
        peer_require(nng_dial(socket, peer->url, NULL, 0) == 0);
    }
    return socket;
}

static void
send_request(const struct peer *peer, void *socket)
{
    nng_msg *message;
    peer_require(nng_msg_alloc(&message, 0) == 0 &&
                 nng_msg_append(message, peer->body, peer->size) == 0 &&
                 nng_msg_header_append_u32(message, 0x80000000u) == 0 &&
                 nng_sendmsg(*(nng_socket *)socket, message, 0) == 0);
}

static void
receive_one(const struct peer *peer, void *socket)
{
    nng_msg *message;
    peer_require(nng_recvmsg(*(nng_socket *)socket, &message, 0) == 0);
    peer_require(nng_msg_len(message) == peer->size);
    nng_msg_free(message);
}

static void
rep(const struct peer *peer)
{
    /* The raw replier drops what exceeds 64 queued replies; this one waits instead. */
    nng_socket socket = open_socket(peer, nng_rep0_open, true);
    for (nng_msg *message;;)
        peer_require(nng_recvmsg(socket, &message, 0) == 0 && nng_sendmsg(socket, message, 0) == 0);
}

static void
req(const struct peer *peer)
{
    nng_socket socket = open_socket(peer, nng_req0_open_raw, false);
    peer_requests(peer, send_request, receive_one, &socket);
}

static void
send_all(const struct peer *peer, nng_socket socket)
{
    for (size_t i = 0; i < peer->count; i++)
        peer_require(nng_send(socket, peer->body, peer->size, 0) == 0);
    peer_wait_for_kill();
}

static void
receive_all(const struct peer *peer, nng_socket socket)
{
    receive_one(peer, &socket);
    peer_start();
    for (size_t i = 1; i < peer->count; i++)
        receive_one(peer, &socket);
    peer_report(peer->count - 1);
}

static void
push(const struct peer *peer)
{
    send_all(peer, open_socket(peer, nng_push0_open, true));
}

static void
pull(const struct peer *peer)
{
    receive_all(peer, open_socket(peer, nng_pull0_open, false));
}

static void *
inproc_sender(void *arg)
{
    send_all(arg, open_socket(arg, nng_push0_open, false));
    return NULL;
}

static void
inproc(const struct peer *peer)
{
    pthread_t thread;
    nng_socket socket = open_socket(peer, nng_pull0_open, true);
    peer_require(pthread_create(&thread, NULL, inproc_sender, (void *)peer) == 0);
    receive_all(peer, socket);
}

const struct peer_mode peer_modes[] = {
    {"rep", rep}, {"req", req}, {"push", push}, {"pull", pull}, {"inproc", inproc}, {NULL, NULL},
};
