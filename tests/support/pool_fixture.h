/* SPDX-License-Identifier: Apache-2.0 */
/* A pool with three servers, for pool_cases.c and pool_slow_cases.c. */
#ifndef NET_POOL_FIXTURE_H
#define NET_POOL_FIXTURE_H

#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "base/units.h"
#include "tests/support/check.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/pool.h"

#define SERVERS 3

static const struct skein_endpoint loopback = {
    .addr = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}},
};

struct session {
    struct server *server;
    int handle;
    bool used;
};

/* A server that answers each byte with its number, and the connections it has. */
struct server {
    struct check *check;
    int listener;
    struct skein_endpoint at;
    struct skein_scope scope;
    unsigned number, accepted_count, served_count;
    bool sick; /* answers with another number */
    bool mute; /* does not answer */
    struct session sessions[64];
};

static inline struct session *
session_of(struct server *server, int handle)
{
    for (size_t i = 0; i < BASE_COUNT_OF(server->sessions); i++) {
        struct session *session = &server->sessions[i];
        if (session->used)
            continue;
        *session = (struct session){.server = server, .handle = handle, .used = true};
        return session;
    }
    return NULL;
}

static inline void
serve(void *arg)
{
    struct session *session = arg;
    struct server *server = session->server;
    char byte;
    while (skein_socket_recv(session->handle, &byte, 1, SKEIN_NEVER) == 1) {
        if (server->mute)
            continue;
        byte = (char)('0' + server->number + (server->sick ? 5 : 0));
        server->served_count++;
        if (skein_socket_send(session->handle, &byte, 1, SKEIN_NEVER) < 0)
            break;
    }
    skein_close(session->handle);
    session->used = false;
}

static inline void
accept_all(void *arg)
{
    struct server *server = arg;
    int handle;
    while ((handle = skein_socket_accept(server->listener, NULL, SKEIN_NEVER)) >= 0) {
        struct session *session = session_of(server, handle);
        server->accepted_count++;
        if (!CHECK(server->check, session != NULL))
            return;
        CHECK(server->check,
              skein_spawn(&server->scope, "session", serve, session, SKEIN_STACK_SMALL) == 0);
    }
}

static inline void
start(struct server *server, struct check *check, unsigned number)
{
    struct skein_endpoint at = server->at.addr.port ? server->at : loopback;
    *server = (struct server){.check = check, .number = number};
    server->listener = skein_net_listen(&at, NULL);
    CHECK(check, server->listener >= 0 && skein_net_local(server->listener, &server->at) == 0);
    skein_scope_init(&server->scope);
    CHECK(check, skein_spawn(&server->scope, "server", accept_all, server, SKEIN_STACK_SMALL) == 0);
}

static inline void
stop(struct server *server)
{
    skein_scope_cancel(&server->scope);
    skein_scope_join(&server->scope);
    skein_close(server->listener);
}

struct fixture {
    struct check *check;
    struct server servers[SERVERS];
    struct skein_pool *pool;
};

static inline int
check_session(void *arg, int handle, uint64_t deadline_ns)
{
    char byte = '?';
    (void)arg;
    int rc = skein_socket_send(handle, "?", 1, deadline_ns);
    if (rc < 0)
        return rc;
    ssize_t n = skein_socket_recv(handle, &byte, 1, deadline_ns);
    return n == 1 && byte < '5' ? 0 : -SKEIN_EPROTO;
}

static inline struct skein_pool_options
usual(void)
{
    struct skein_pool_options options = SKEIN_POOL_OPTIONS_INIT;
    options.conn_count_max = 8;
    options.check = check_session;
    options.balancer = SKEIN_BALANCER_ROUND_ROBIN;
    options.retry.delay_ns = 1 * MS_NS;
    return options;
}

static inline void
set_up(struct fixture *fixture, struct check *check, const struct skein_pool_options *options)
{
    *fixture = (struct fixture){.check = check};
    CHECK(check, skein_pool_open_why(&fixture->pool, options, NULL) == 0);
    for (uint32_t i = 0; i < SERVERS; i++) {
        start(&fixture->servers[i], check, i);
        CHECK(check, skein_pool_add(fixture->pool, (struct skein_target_id){i},
                                    &fixture->servers[i].at, 1) == 0);
    }
}

static inline void
tear_down(struct fixture *fixture)
{
    skein_pool_close(fixture->pool);
    for (int i = 0; i < SERVERS; i++)
        stop(&fixture->servers[i]);
}

static inline uint64_t
soon(void)
{
    return skein_deadline_in(10000 * MS_NS);
}

static inline struct skein_pool_stats
stats_of(const struct fixture *fixture)
{
    struct skein_pool_stats stats;
    skein_pool_stats_read(fixture->pool, &stats);
    return stats;
}

/* One request. **Returns** the number of the server that answered; -errno. */
static inline int
request(struct fixture *fixture, uint64_t deadline_ns)
{
    struct skein_pool_conn conn;
    char byte = 'x';
    int rc = skein_pool_acquire(fixture->pool, NULL, &conn, deadline_ns);
    if (rc < 0)
        return rc;
    rc = skein_socket_send(conn.handle, "r", 1, deadline_ns);
    if (rc == 0)
        rc = (int)skein_socket_recv(conn.handle, &byte, 1, deadline_ns);
    bool ok = rc == 1 && byte == (char)('0' + conn.target.value);
    skein_pool_release(fixture->pool, &conn, ok ? SKEIN_OUTCOME_OK : SKEIN_OUTCOME_FAILED);
    return ok ? byte - '0' : rc < 0 ? rc : -SKEIN_EPROTO;
}

#endif
