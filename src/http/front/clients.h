/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_FRONT_CLIENTS_H
#define HTTP_FRONT_CLIENTS_H

#include "net/guard.h"
#include "skein/http.h"
#include "skein/timer.h"

/*
 * Counts what a shard's clients hold apart from heads and bodies, and keeps it within a limit.
 * That is a share of the process's memory, unless skein_http_server_limit_clients has set it.
 *
 * Until its first request, a connection is in a guard. If it stalls there, it gives up its place
 * and its memory before anybody else waits or is refused. After those, the same holds
 * for a connection that has let the server wait for a further request.
 *
 * A new connection does not tell whether it brings a health probe, so it may use the reserve above
 * the tier of lasting requests. But it is then provisional: while it has no request, it is closed
 * when others need its memory.
 */

struct http_conn;
struct http_front;

struct http_clients {
    uint64_t bytes_max;   /* 0: no limit */
    bool follows_memory;  /* bytes_max is a share of the process's memory */
    uint64_t measured_ns; /* when the limit and the charges were last derived */
    uint64_t fiber_bytes, connection_bytes, http2_bytes; /* what each one is charged */
    uint64_t fiber_count;                                /* of requests */
    uint64_t connection_count, http2_count;
    struct net_guard strangers; /* the connections that have sent no request yet */
    uint64_t stalled_count;     /* those that were evicted */
    struct skein_list idle;     /* the provisional connections without a request, oldest first */
    uint32_t idle_count;
    struct skein_timer relief; /* armed while buffers are short */
};

enum http_standing { HTTP_UNCOUNTED, HTTP_SETTLED, HTTP_PROVISIONAL };

/* One connection's part. */
struct http_client_share {
    enum http_standing standing;
    uint32_t request_count; /* counted only while it is provisional */
    struct skein_list idle_link;
    struct skein_fiber *fiber; /* NULL while the connection is parked */
    struct net_guard_entry stranger;
    bool is_http2;
    bool is_accepted; /* by the server's listener, and not handed over by the program */
    /* Since when it has had nothing to do but wait for its client; otherwise SKEIN_NEVER. */
    uint64_t idle_since_ns;
};

void http_clients_init(struct http_front *front);
void http_clients_deinit(struct http_front *front);
void http_clients_limit(struct http_front *front, uint64_t bytes_max);

/* http_clients_enter - count the connection that the calling fiber serves. Returns false if it is
 * refused. Call http_clients_leave in either case. @peer may be NULL. */
bool http_clients_enter(struct http_conn *conn, const struct skein_addr *peer);
/* http_clients_afford_http2 - count the session of a connection that has turned out to be HTTP/2.
 * Returns false if it is refused. */
bool http_clients_afford_http2(struct http_conn *conn);
void http_clients_leave(struct http_conn *conn);
/* http_clients_linger - like http_linger, but brief if another client waits for the place. */
void http_clients_linger(struct http_conn *conn, uint64_t write_ns);
/* http_clients_afford_fiber - whether one more fiber fits the limit, which must not be 0. */
bool http_clients_afford_fiber(struct http_front *front);

/* A provisional connection is not closed between these two calls, which may nest. */
void http_clients_begin_request(struct http_conn *conn);
void http_clients_end_request(struct http_conn *conn);

/* http_clients_lack_buffers - whether half of the budget is in use. */
bool http_clients_lack_buffers(const struct http_front *front);
/* http_clients_await_buffer - call this before a response's buffer grows by @bytes.
 * If buffers are short, it has stalled responses ended, and may wait a little for their memory. */
void http_clients_await_buffer(struct http_front *front, size_t bytes, uint64_t deadline_ns);

#endif
