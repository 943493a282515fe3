/* SPDX-License-Identifier: Apache-2.0 */
/* Plain sockets that move the payload bytes and nothing else: the least the kernel can be asked. */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "bench/messaging/peer.h"

static char buffer[256 << 10];

/* Returns a connection, or a listener. */
static int
open_endpoint(const struct peer *peer, bool listens)
{
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_port = htons((uint16_t)atoi(strrchr(peer->url, ':') + 1)),
                                  .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int one = 1, fd = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
    if (!listens) {
        peer_require(connect(fd, (struct sockaddr *)&address, sizeof(address)) == 0);
        return fd;
    }
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
    peer_require(bind(fd, (struct sockaddr *)&address, sizeof(address)) == 0 &&
                 listen(fd, PEER_FEED_SUBSCRIBERS) == 0);
    peer_ready();
    return fd;
}

static int
open_socket(const struct peer *peer, bool listens)
{
    int fd = open_endpoint(peer, listens);
    return listens ? accept(fd, NULL, NULL) : fd;
}

static size_t
smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

/* Returns 0 when the peer has closed. */
static size_t
receive_some(const struct peer *peer, int fd)
{
    ssize_t n;
    do
        n = recv(fd, buffer, sizeof(buffer), peer->poll ? MSG_DONTWAIT : 0);
    while (n < 0 && errno == EAGAIN);
    return n < 0 ? 0 : (size_t)n;
}

static void
rep(const struct peer *peer)
{
    int fd = open_socket(peer, true);
    for (size_t n; (n = receive_some(peer, fd)) > 0;)
        peer_require(send(fd, buffer, n, 0) == (ssize_t)n);
}

static void
send_one(const struct peer *peer, void *fd)
{
    peer_require(send(*(int *)fd, peer->body, peer->size, 0) == (ssize_t)peer->size);
}

static void
receive_bytes(const struct peer *peer, int fd, size_t count)
{
    for (size_t n; count > 0; count -= n)
        peer_require((n = receive_some(peer, fd)) > 0);
}

static void
receive_one(const struct peer *peer, void *fd)
{
    receive_bytes(peer, *(int *)fd, peer->size);
}

static void
req(const struct peer *peer)
{
    int fd = open_socket(peer, false);
    if (peer->outstanding == 1) {
        peer_requests(peer, send_one, receive_one, &fd);
        return;
    }
    size_t total = peer->count * peer->size, window = peer->outstanding * peer->size;
    peer_start();
    for (size_t sent = 0, received = 0, n; received < total; received += n) {
        size_t room = smaller(smaller(total - sent, window - (sent - received)), sizeof(buffer));
        ssize_t written = room ? send(fd, buffer, room, MSG_DONTWAIT) : 0;
        sent += written > 0 ? (size_t)written : 0;
        peer_require((n = receive_some(peer, fd)) > 0);
    }
    peer_report(peer->count);
}

static void
push(const struct peer *peer)
{
    int fd = open_socket(peer, true);
    for (size_t left = peer->count * peer->size, n; left > 0; left -= n) {
        n = smaller(left, sizeof(buffer));
        peer_require(send(fd, buffer, n, 0) == (ssize_t)n);
    }
}

static void
pull(const struct peer *peer)
{
    int fd = open_socket(peer, false);
    peer_start();
    receive_bytes(peer, fd, peer->count * peer->size);
    peer_report(peer->count);
}

static void
publish(const struct peer *peer, size_t batch_count)
{
    int fd = open_socket(peer, true);
    peer_require(batch_count * peer->size <= sizeof(buffer));
    peer_start();
    for (size_t i = 0, bytes = 0; i < peer->count; i++) {
        peer_feed_pace(peer, i);
        memcpy(buffer + bytes, peer->body, peer->size);
        bytes += peer->size;
        if (bytes == batch_count * peer->size || i + 1 == peer->count) {
            peer_require(send(fd, buffer, bytes, 0) == (ssize_t)bytes);
            bytes = 0;
        }
    }
    peer_wait_for_kill();
}

/* It gathers the publications of a millisecond, as Skein does. */
static void
feed_pub(const struct peer *peer)
{
    publish(peer, PEER_FEED_PER_SECOND / 1000);
}

static void
prompt_feed_pub(const struct peer *peer)
{
    publish(peer, 1);
}

/* The publisher starts when the proxy connects, so the proxy waits for its subscribers first. */
static void
feed_proxy(const struct peer *peer)
{
    struct peer front, back;
    peer_feed_sides(peer, &front, &back);
    int listener = open_endpoint(&back, true), subscribers[PEER_FEED_SUBSCRIBERS];
    for (size_t i = 0; i < PEER_FEED_SUBSCRIBERS; i++)
        peer_require((subscribers[i] = accept(listener, NULL, NULL)) >= 0);
    int fd = open_socket(&front, false);
    for (size_t n; (n = receive_some(peer, fd)) > 0;)
        for (size_t i = 0; i < PEER_FEED_SUBSCRIBERS; i++)
            peer_require(send(subscribers[i], buffer, n, 0) == (ssize_t)n);
}

static void
feed_sub(const struct peer *peer)
{
    int fd = open_socket(peer, false);
    for (size_t index = 0, bytes = 0; index < peer->count;) {
        ssize_t n = recv(fd, buffer + bytes, sizeof(buffer) - bytes, 0);
        peer_require(n > 0);
        const char *at = buffer;
        for (bytes += (size_t)n; bytes >= peer->size; bytes -= peer->size, at += peer->size)
            peer_feed_note(peer, index++, at);
        memmove(buffer, at, bytes);
    }
}

const struct peer_mode peer_modes[] = {
    {"rep", rep},
    {"req", req},
    {"push", push},
    {"pull", pull},
    {"pub", push},
    {"sub", pull},
    {"feed-pub", feed_pub},
    {"feed-proxy", feed_proxy},
    {"feed-sub", feed_sub},
    {"prompt-feed-pub", prompt_feed_pub},
    {"prompt-feed-proxy", feed_proxy},
    {NULL, NULL},
};
