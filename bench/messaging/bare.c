/* SPDX-License-Identifier: Apache-2.0 */
/* Plain sockets that move the payload bytes and nothing else: the least the kernel can be asked. */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <pthread.h>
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
    for (size_t i = 0; i < PEER_WARMUP_COUNT; i++) { /* the process's CPU time includes these */
        send_one(peer, &fd);
        receive_one(peer, &fd);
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

/* ---- the least that a socket for threads must do ---- */

struct block {
    size_t at, end;
    char data[sizeof(buffer)];
};

/* The caller makes one call for each message, with a lock, because threads may share a socket. An
 * I/O thread makes the system calls, and the two exchange whole blocks. */
struct lane {
    const struct peer *peer;
    int fd;
    pthread_mutex_t call_lock, lock;
    pthread_cond_t changed;
    struct block blocks[3], *callers, *passed;
};

static struct lane out, in;

/* Swaps @own for the passed block, once that is empty if @gives, or else full. */
static void
exchange(struct lane *lane, struct block **own, bool gives)
{
    pthread_mutex_lock(&lane->lock);
    while ((lane->passed->end > 0) == gives)
        pthread_cond_wait(&lane->changed, &lane->lock);
    struct block *other = lane->passed;
    lane->passed = *own;
    *own = other;
    pthread_mutex_unlock(&lane->lock);
    pthread_cond_broadcast(&lane->changed);
}

static void *
write_blocks(void *arg)
{
    for (struct block *block = &out.blocks[2];; block->end = 0) {
        exchange(&out, &block, false);
        peer_require(send(out.fd, block->data, block->end, 0) == (ssize_t)block->end);
    }
    return NULL;
}

static void *
read_blocks(void *arg)
{
    size_t size = in.peer->size;
    for (struct block *block = &in.blocks[2];; exchange(&in, &block, true)) {
        ssize_t n = recv(in.fd, block->data, sizeof(block->data) / size * size, 0);
        if (n <= 0)
            return NULL;
        size_t rest = (size - (size_t)n % size) % size;
        peer_require(rest == 0 || recv(in.fd, block->data + n, rest, MSG_WAITALL) == (ssize_t)rest);
        block->end = (size_t)n + rest;
    }
}

static void
open_lanes(const struct peer *peer, bool listens)
{
    int fd = open_socket(peer, listens);
    struct lane *lanes[] = {&out, &in};
    pthread_t thread;
    peer_require(peer->size <= sizeof(buffer));
    for (size_t i = 0; i < 2; i++) {
        struct lane *lane = lanes[i];
        lane->peer = peer;
        lane->fd = fd;
        lane->callers = &lane->blocks[0];
        lane->passed = &lane->blocks[1];
        pthread_mutex_init(&lane->call_lock, NULL);
        pthread_mutex_init(&lane->lock, NULL);
        pthread_cond_init(&lane->changed, NULL);
        peer_require(pthread_create(&thread, NULL, i == 0 ? write_blocks : read_blocks, NULL) == 0);
    }
}

static void
flush(void)
{
    if (out.callers->end > 0)
        exchange(&out, &out.callers, true);
}

static __attribute__((noinline)) void
put(const struct peer *peer, void *arg)
{
    pthread_mutex_lock(&out.call_lock);
    if (out.callers->end + peer->size > sizeof(buffer))
        flush();
    memcpy(out.callers->data + out.callers->end, peer->body, peer->size);
    out.callers->end += peer->size;
    pthread_mutex_unlock(&out.call_lock);
}

static __attribute__((noinline)) void
get(const struct peer *peer, void *arg)
{
    pthread_mutex_lock(&in.call_lock);
    if (in.callers->at == in.callers->end) {
        in.callers->at = in.callers->end = 0;
        flush();
        exchange(&in, &in.callers, false);
    }
    in.callers->at += peer->size;
    pthread_mutex_unlock(&in.call_lock);
}

static void
threaded_rep(const struct peer *peer)
{
    for (open_lanes(peer, true);; put(peer, NULL))
        get(peer, NULL);
}

static void
threaded_req(const struct peer *peer)
{
    open_lanes(peer, false);
    peer_requests(peer, put, get, NULL);
}

static void
threaded_push(const struct peer *peer)
{
    open_lanes(peer, true);
    for (size_t i = 0; i < peer->count; i++)
        put(peer, NULL);
    flush();
    peer_wait_for_kill();
}

static void
threaded_pull(const struct peer *peer)
{
    open_lanes(peer, false);
    peer_start();
    for (size_t i = 0; i < peer->count; i++)
        get(peer, NULL);
    peer_report(peer->count);
}

/* ---- a feed ---- */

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
    {"threaded-rep", threaded_rep},
    {"threaded-req", threaded_req},
    {"threaded-push", threaded_push},
    {"threaded-pull", threaded_pull},
    {"feed-pub", feed_pub},
    {"feed-proxy", feed_proxy},
    {"feed-sub", feed_sub},
    {"prompt-feed-pub", prompt_feed_pub},
    {"prompt-feed-proxy", feed_proxy},
    {NULL, NULL},
};
