/* SPDX-License-Identifier: Apache-2.0 */
/* The suite's cases about streams that are passed on from one socket to another. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/units.h"
#include "conformance/backend_suite.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/net.h"

#define STREAM_BYTES ((size_t)3 << 20)
#define PIECE_BYTES ((size_t)30000)
/* What no pair of sockets holds by itself. */
#define FLOOD_BYTES ((size_t)64 << 20)

static uint64_t
soon(void)
{
    return skein_deadline_in(20000 * MS_NS);
}

static uint64_t
shortly(void)
{
    return skein_deadline_in(20 * MS_NS);
}

/* The suites of several backends run at the same time. */
static const char *
unix_address(void)
{
    static char text[64];
    snprintf(text, sizeof(text), "unix:@skein-splice-suite-%ld", (long)getpid());
    return text;
}

/* client ==> in  (passed on)  out ==> server */
struct route {
    struct check *check;
    int client, in, out, server;
    size_t ahead_bytes; /* received at `in` before anything is passed on */
    ssize_t result;
};

static void
connect_pair(struct check *check, const struct skein_endpoint *at, int out_ends[2])
{
    struct skein_endpoint bound;
    int listener = skein_net_listen(at, NULL);
    CHECK(check, skein_net_local(listener, &bound) == 0);
    out_ends[0] = skein_net_connect(&bound, NULL, soon());
    out_ends[1] = skein_socket_accept(listener, NULL, soon());
    CHECK(check, out_ends[0] >= 0);
    CHECK(check, out_ends[1] >= 0);
    CHECK(check, skein_close(listener) == 0);
}

static void
open_route(struct route *route, struct check *check, const char *address)
{
    struct skein_endpoint at;
    char why[SKEIN_WHY_BYTES_MAX];
    int ends[2];
    *route = (struct route){.check = check};
    CHECK(check, skein_net_parse(address, &at, why) == 0);
    connect_pair(check, &at, ends);
    route->client = ends[0];
    route->in = ends[1];
    connect_pair(check, &at, ends);
    route->out = ends[0];
    route->server = ends[1];
}

static void
close_route(const struct route *route)
{
    CHECK(route->check, skein_close(route->client) == 0);
    CHECK(route->check, skein_close(route->in) == 0);
    CHECK(route->check, skein_close(route->out) == 0);
    CHECK(route->check, skein_close(route->server) == 0);
}

static char
pattern(size_t i)
{
    return (char)(i * 7 + (i >> 9));
}

static void
send_pattern(void *arg)
{
    const struct route *route = arg;
    char data[PIECE_BYTES / 10];
    for (size_t at = 0; at < STREAM_BYTES; at += sizeof(data)) {
        size_t n = STREAM_BYTES - at < sizeof(data) ? STREAM_BYTES - at : sizeof(data);
        for (size_t i = 0; i < n; i++)
            data[i] = pattern(at + i);
        if (!CHECK(route->check, skein_socket_send(route->client, data, n, soon()) == 0))
            return;
    }
    CHECK(route->check, skein_socket_shutdown(route->client) == 0);
}

/* With bytes ahead, one piece in 16 is received and sent, and the shard receives ahead. */
static void
pass_on(void *arg)
{
    struct route *route = arg;
    char data[8];
    size_t passed = 0;
    ssize_t n = 1;
    for (int turn = 0; n > 0; turn++) {
        if (route->ahead_bytes > 0 && turn % 16 == 0) {
            n = skein_socket_recv(route->in, data, route->ahead_bytes, soon());
            if (n > 0)
                CHECK(route->check, skein_socket_send(route->out, data, (size_t)n, soon()) == 0);
        } else {
            n = skein_socket_splice(route->out, route->in, PIECE_BYTES, soon());
            CHECK(route->check, n <= (ssize_t)PIECE_BYTES);
        }
        passed += n > 0 ? (size_t)n : 0;
    }
    CHECK(route->check, n == 0);
    CHECK(route->check, passed == STREAM_BYTES);
    CHECK(route->check, skein_socket_splice(route->out, route->in, 1, soon()) == 0);
    CHECK(route->check, skein_socket_shutdown(route->out) == 0);
}

static void
stream_through(struct route *route)
{
    struct skein_scope scope;
    char data[5000], answer = 0;
    size_t count = 0;
    ssize_t n;
    skein_scope_init(&scope);
    CHECK(route->check, skein_spawn(&scope, "send", send_pattern, route, SKEIN_STACK_SMALL) == 0);
    CHECK(route->check, skein_spawn(&scope, "pass", pass_on, route, SKEIN_STACK_SMALL) == 0);
    /* By now everything on the way is full. */
    CHECK(route->check, skein_sleep(shortly()) == 0);
    while ((n = skein_socket_recv(route->server, data, sizeof(data), soon())) > 0)
        for (ssize_t i = 0; i < n; i++, count++)
            if (data[i] != pattern(count))
                n = CHECK(route->check, false) - 1;
    CHECK(route->check, n == 0);
    CHECK(route->check, count == STREAM_BYTES);
    skein_scope_join(&scope);
    /* The other direction is still open. */
    CHECK(route->check, skein_socket_send(route->server, "a", 1, soon()) == 0);
    CHECK(route->check, skein_socket_splice(route->in, route->out, SIZE_MAX, soon()) == 1);
    CHECK(route->check, skein_socket_recv(route->client, &answer, 1, soon()) == 1);
    CHECK(route->check, answer == 'a');
}

void
backend_suite_spliced_streams(struct backend_suite_run *run)
{
    const char *const addresses[] = {"127.0.0.1:0", unix_address()};
    struct route route;
    for (size_t i = 0; i < BASE_COUNT_OF(addresses); i++) {
        for (size_t ahead_bytes = 0; ahead_bytes < 6; ahead_bytes += 3) {
            open_route(&route, &run->check, addresses[i]);
            route.ahead_bytes = ahead_bytes;
            stream_through(&route);
            close_route(&route);
        }
    }
}

enum ending { BY_SHUTDOWN, BY_CLOSE, BY_RESET, BY_CLOSE_WITH_UNREAD_DATA, ENDING_COUNT };

/* The data and the end of the stream are both there before the receive. With @has_waited an earlier
 * receive has timed out, which may have left a request in the kernel. */
static void
end_after_backlog(struct check *check, const char *address, size_t bytes, enum ending ending,
                  bool has_waited)
{
    static char data[256 << 10];
    struct skein_endpoint at;
    char why[SKEIN_WHY_BYTES_MAX];
    int ends[2];
    size_t count = 0;
    ssize_t n;
    CHECK(check, skein_net_parse(address, &at, why) == 0);
    connect_pair(check, &at, ends);
    CHECK(check, skein_net_set(ends[1], SKEIN_SOCKET_RECV_BUFFER_BYTES, 1 << 20) == 0);
    if (has_waited)
        CHECK(check,
              skein_socket_recv(ends[1], data, 1, skein_deadline_in(MS_NS)) == -SKEIN_ETIMEDOUT);
    if (ending == BY_RESET)
        CHECK(check, skein_net_set(ends[0], SKEIN_SOCKET_LINGER_S, 0) == 0);
    if (ending == BY_CLOSE_WITH_UNREAD_DATA)
        CHECK(check, skein_socket_send(ends[1], "?", 1, soon()) == 0);
    /* Where a socket holds less, the stream is only shorter. */
    int rc = bytes ? skein_socket_send(ends[0], data, bytes, shortly()) : 0;
    if (ending == BY_SHUTDOWN)
        CHECK(check, skein_socket_shutdown(ends[0]) == 0);
    else
        CHECK(check, skein_close(ends[0]) == 0);
    while ((n = skein_socket_recv(ends[1], data, sizeof(data), soon())) > 0)
        count += (size_t)n;
    bool is_orderly = ending == BY_SHUTDOWN || ending == BY_CLOSE;
    CHECK(check, n == 0 || (n == -ECONNRESET && !is_orderly));
    CHECK(check, rc == 0 && is_orderly ? count == bytes : count <= bytes);
    CHECK(check, ending != BY_SHUTDOWN || skein_close(ends[0]) == 0);
    CHECK(check, skein_close(ends[1]) == 0);
}

void
backend_suite_ends_after_backlogs(struct backend_suite_run *run)
{
    static const size_t amounts[] = {0, 1, 4096, 20000, 40000, 131072, 135168, 140000, 200000};
    for (size_t i = 0; i < BASE_COUNT_OF(amounts); i++) {
        for (enum ending ending = 0; ending < ENDING_COUNT; ending++) {
            for (int has_waited = 0; has_waited < 2; has_waited++) {
                end_after_backlog(&run->check, "127.0.0.1:0", amounts[i], ending, has_waited);
                end_after_backlog(&run->check, unix_address(), amounts[i], ending, has_waited);
            }
        }
    }
}

/* ---- ends that come too early ---- */

static void
flood(void *arg)
{
    const struct route *route = arg;
    static const char data[16384];
    for (size_t count = 0; count < FLOOD_BYTES; count += sizeof(data))
        if (skein_socket_send(route->client, data, sizeof(data), soon()) < 0)
            return;
}

static void
splice_all(void *arg)
{
    struct route *route = arg;
    do {
        route->result = skein_socket_splice(route->out, route->in, SIZE_MAX, soon());
    } while (route->result > 0);
}

/* Nobody reads at the far end. */
static void
stuck(struct check *check, bool cancel)
{
    struct route route;
    struct skein_scope sender, passer;
    ssize_t n;
    open_route(&route, check, "127.0.0.1:0");
    skein_scope_init(&sender);
    skein_scope_init(&passer);
    CHECK(check, skein_spawn(&sender, "flood", flood, &route, SKEIN_STACK_LARGE) == 0);
    if (cancel) {
        CHECK(check, skein_spawn(&passer, "pass", splice_all, &route, SKEIN_STACK_SMALL) == 0);
        CHECK(check, skein_sleep(shortly()) == 0);
        skein_scope_cancel(&passer);
        skein_scope_join(&passer);
        CHECK(check, route.result == -SKEIN_ECANCELED);
    } else {
        while ((n = skein_socket_splice(route.out, route.in, SIZE_MAX, shortly())) > 0)
            ;
        CHECK(check, n == -EPIPE);
    }
    skein_scope_cancel(&sender);
    skein_scope_join(&sender);
    close_route(&route);
}

static void
nothing_comes(struct check *check)
{
    struct route route;
    char data[8];
    open_route(&route, check, "127.0.0.1:0");
    CHECK(check, skein_socket_splice(route.out, route.in, 9, shortly()) == -SKEIN_ETIMEDOUT);
    CHECK(check, skein_socket_splice(route.out, -1, 9, soon()) == -EBADF);
    /* Nothing is lost by that. */
    CHECK(check, skein_socket_send(route.client, "01234567", 8, soon()) == 0);
    for (size_t count = 0; count < 5;) {
        ssize_t n = skein_socket_splice(route.out, route.in, 5 - count, soon());
        if (!CHECK(check, n > 0 && n <= (ssize_t)(5 - count)))
            break;
        count += (size_t)n;
    }
    for (ssize_t n = 1, count = 0; n > 0 && count < 5; count += n)
        CHECK(check, (n = skein_socket_recv(route.server, data, sizeof(data), soon())) > 0);
    for (ssize_t n = 1, count = 0; n > 0 && count < 3; count += n)
        CHECK(check, (n = skein_socket_recv(route.in, data, sizeof(data), soon())) > 0);
    CHECK(check, data[0] >= '5');
    close_route(&route);
}

/* The far end is gone: an error, and no signal that ends the program. */
static void
nobody_there(struct check *check)
{
    struct route route;
    ssize_t n;
    open_route(&route, check, "127.0.0.1:0");
    CHECK(check, skein_close(route.server) == 0);
    do {
        CHECK(check, skein_socket_send(route.client, "x", 1, soon()) == 0);
        n = skein_socket_splice(route.out, route.in, SIZE_MAX, soon());
    } while (n > 0);
    CHECK(check, n == -EPIPE || n == -ECONNRESET);
    CHECK(check, skein_close(route.client) == 0);
    CHECK(check, skein_close(route.in) == 0);
    CHECK(check, skein_close(route.out) == 0);
}

/* The same with a backlog, where one call may both pass bytes and raise the signal. */
static void
nobody_there_for_much(struct check *check)
{
    struct route route;
    struct skein_scope sender;
    open_route(&route, check, "127.0.0.1:0");
    CHECK(check, skein_close(route.server) == 0);
    CHECK(check, skein_net_set(route.in, SKEIN_SOCKET_RECV_BUFFER_BYTES, 1 << 20) == 0);
    CHECK(check, skein_net_set(route.out, SKEIN_SOCKET_SEND_BUFFER_BYTES, 32768) == 0);
    skein_scope_init(&sender);
    CHECK(check, skein_spawn(&sender, "flood", flood, &route, SKEIN_STACK_LARGE) == 0);
    CHECK(check, skein_sleep(shortly()) == 0);
    splice_all(&route);
    CHECK(check, route.result == -EPIPE || route.result == -ECONNRESET);
    skein_scope_cancel(&sender);
    skein_scope_join(&sender);
    CHECK(check, skein_close(route.client) == 0);
    CHECK(check, skein_close(route.in) == 0);
    CHECK(check, skein_close(route.out) == 0);
}

void
backend_suite_splices_that_end(struct backend_suite_run *run)
{
    for (int i = 0; i < 4; i++)
        stuck(&run->check, i % 2 == 1);
    nothing_comes(&run->check);
    nobody_there(&run->check);
    nobody_there_for_much(&run->check);
}
