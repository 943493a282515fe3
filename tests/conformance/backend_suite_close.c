/* SPDX-License-Identifier: Apache-2.0 */
/* The suite's cases about several fibers on one socket: one closes it, one waits beside another. */
#include <errno.h>
#include <string.h>

#include "base/units.h"
#include "conformance/backend_suite.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/net.h"

static const struct skein_endpoint loopback = {
    .addr = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}},
};

struct waiter {
    int handle;
    int result;
    uint64_t send_count;
};

static uint64_t
soon(void)
{
    return skein_deadline_in(60000 * MS_NS);
}

static void
send_much(void *arg)
{
    struct waiter *waiter = arg;
    char data[4096];
    memset(data, 's', sizeof(data));
    uint64_t deadline_ns = soon();
    do {
        waiter->result = skein_socket_send(waiter->handle, data, sizeof(data), deadline_ns);
        waiter->send_count++;
    } while (waiter->result == 0);
}

static void
receive(void *arg)
{
    struct waiter *waiter = arg;
    char byte;
    waiter->result = (int)skein_socket_recv(waiter->handle, &byte, 1, soon());
}

static void
wait_readable(void *arg)
{
    struct waiter *waiter = arg;
    waiter->result = skein_net_wait(waiter->handle, SKEIN_READABLE, soon());
}

static void
receive_datagram(void *arg)
{
    struct waiter *waiter = arg;
    char byte;
    struct iovec iov = {&byte, 1};
    struct skein_datagram in = {.iov = &iov, .iov_count = 1};
    waiter->result = skein_datagram_recv(waiter->handle, &in, 1, soon());
}

/* Runs @wait until it waits, and closes @handle under it. **Returns** what it was told. */
static int
close_under(struct check *check, void (*wait)(void *arg), int handle)
{
    struct waiter waiter = {.handle = handle, .result = 1};
    struct skein_scope scope;
    skein_scope_init(&scope);
    CHECK(check, skein_spawn(&scope, "waiter", wait, &waiter, SKEIN_STACK_SMALL) == 0);
    /* A sender waits only once it has filled the buffers, which takes long on a busy machine. */
    uint64_t send_count;
    do {
        send_count = waiter.send_count;
        CHECK(check, skein_sleep(skein_deadline_in(20 * MS_NS)) == 0);
    } while (waiter.send_count != send_count);
    CHECK(check, skein_close(handle) == 0);
    skein_scope_join(&scope);
    return waiter.result;
}

/* Whoever waits for something of a handle that is closed is told so, at once, and keeps nothing
 * open: the peer reads the end, the address is free. */
void
backend_suite_closed_under_waiters(struct backend_suite_run *run)
{
    struct check *check = &run->check;
    struct skein_endpoint at;
    char data[4096];
    ssize_t n;
    int listener = skein_net_listen(&loopback, NULL);
    CHECK(check, skein_net_local(listener, &at) == 0);
    int client = skein_net_connect(&at, NULL, soon());
    int server = skein_socket_accept(listener, NULL, soon());
    CHECK(check, close_under(check, send_much, server) == -ECONNRESET);
    while ((n = skein_socket_recv(client, data, sizeof(data), soon())) > 0)
        ;
    CHECK(check, n == 0 || n == -ECONNRESET);
    CHECK(check, skein_close(client) == 0);
    client = skein_net_connect(&at, NULL, soon());
    server = skein_socket_accept(listener, NULL, soon());
    CHECK(check, close_under(check, wait_readable, server) == -ECONNRESET);
    CHECK(check, skein_socket_recv(client, data, 1, soon()) == 0);
    CHECK(check, skein_close(client) == 0);
    CHECK(check, skein_close(listener) == 0);
    int datagrams = skein_datagram_open(&loopback, NULL, NULL);
    CHECK(check, skein_net_local(datagrams, &at) == 0);
    CHECK(check, close_under(check, receive_datagram, datagrams) == -ECONNRESET);
    datagrams = skein_datagram_open(&at, NULL, NULL);
    CHECK(check, datagrams >= 0 && skein_close(datagrams) == 0);
}

/* Fibers that get to their handle when its close has begun wait for nothing. */
void
backend_suite_waits_after_a_close(struct backend_suite_run *run)
{
    static void (*const waits[])(void *arg) = {receive, wait_readable};
    struct check *check = &run->check;
    struct skein_endpoint at;
    int listener = skein_net_listen(&loopback, NULL);
    CHECK(check, skein_net_local(listener, &at) == 0);
    for (size_t i = 0; i < 2; i++) {
        struct skein_scope scope;
        int client = skein_net_connect(&at, NULL, soon());
        struct waiter waiter = {.handle = skein_socket_accept(listener, NULL, soon())};
        skein_scope_init(&scope);
        CHECK(check, skein_spawn(&scope, "late", waits[i], &waiter, SKEIN_STACK_SMALL) == 0);
        CHECK(check, skein_close(waiter.handle) == 0);
        skein_scope_join(&scope);
        CHECK(check, waiter.result == -EBADF || waiter.result == -ECONNRESET);
        CHECK(check, skein_close(client) == 0);
    }
    CHECK(check, skein_close(listener) == 0);
}

/* A wait for readiness takes nothing: it does not stand in line behind a receive. */
void
backend_suite_waits_beside_receives(struct backend_suite_run *run)
{
    struct check *check = &run->check;
    struct skein_endpoint at;
    struct skein_scope scope;
    int listener = skein_net_listen(&loopback, NULL);
    CHECK(check, skein_net_local(listener, &at) == 0);
    int client = skein_net_connect(&at, NULL, soon());
    struct waiter receiver = {.handle = skein_socket_accept(listener, NULL, soon())};
    skein_scope_init(&scope);
    CHECK(check, skein_spawn(&scope, "recv", receive, &receiver, SKEIN_STACK_SMALL) == 0);
    CHECK(check, skein_sleep(skein_deadline_in(MS_NS)) == 0);
    CHECK(check, skein_net_wait(receiver.handle, SKEIN_READABLE | SKEIN_WRITABLE, soon()) == 0);
    CHECK(check, receiver.result == 0);
    CHECK(check, skein_socket_send(client, "x", 1, soon()) == 0);
    skein_scope_join(&scope);
    CHECK(check, receiver.result == 1);
    CHECK(check, skein_close(receiver.handle) == 0);
    CHECK(check, skein_close(client) == 0);
    CHECK(check, skein_close(listener) == 0);
}

/* Let go of after a receive: what was read ahead is handed out, and nothing is lost or repeated. */
void
backend_suite_released_handles(struct backend_suite_run *run)
{
    struct check *check = &run->check;
    struct skein_endpoint at;
    struct skein_scope scope;
    char data[16] = "";
    int listener = skein_net_listen(&loopback, NULL);
    CHECK(check, skein_net_local(listener, &at) == 0);
    int client = skein_net_connect(&at, NULL, soon());
    int server = skein_socket_accept(listener, NULL, soon());
    CHECK(check, skein_socket_release(server, NULL, 0) == 0);
    CHECK(check, skein_socket_send(client, "01", 2, soon()) == 0);
    CHECK(check, skein_socket_recv(server, data, 1, soon()) == 1);
    CHECK(check, skein_socket_send(client, "234", 3, soon()) == 0);
    CHECK(check, skein_sleep(skein_deadline_in(20 * MS_NS)) == 0);
    /* Where something was read ahead there is no room for it. */
    ssize_t ahead = skein_socket_release(server, data + 1, 0);
    CHECK(check, ahead == 0 || ahead == -SKEIN_ETOOBIG);
    size_t count = 1;
    if (ahead < 0) {
        ahead = skein_socket_release(server, data + 1, sizeof(data) - 1);
        CHECK(check, ahead > 0);
        count += ahead > 0 ? (size_t)ahead : 0;
    }
    CHECK(check, skein_socket_send(client, "56789", 5, soon()) == 0);
    while (count < 10) {
        ssize_t n = skein_socket_recv(server, data + count, sizeof(data) - count, soon());
        if (!CHECK(check, n > 0))
            break;
        count += (size_t)n;
    }
    CHECK(check, count == 10 && memcmp(data, "0123456789", 10) == 0);
    struct waiter receiver = {.handle = server};
    skein_scope_init(&scope);
    CHECK(check, skein_spawn(&scope, "recv", receive, &receiver, SKEIN_STACK_SMALL) == 0);
    CHECK(check, skein_sleep(skein_deadline_in(MS_NS)) == 0);
    CHECK(check, skein_socket_release(server, data, sizeof(data)) == -EBUSY);
    CHECK(check, skein_socket_send(client, "x", 1, soon()) == 0);
    skein_scope_join(&scope);
    CHECK(check, receiver.result == 1);
    CHECK(check, skein_socket_release(listener, data, sizeof(data)) == -EOPNOTSUPP);
    CHECK(check, skein_close(server) == 0);
    CHECK(check, skein_socket_release(server, data, sizeof(data)) == -EBADF);
    CHECK(check, skein_close(client) == 0);
    CHECK(check, skein_close(listener) == 0);
}
