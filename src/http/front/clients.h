/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_FRONT_CLIENTS_H
#define HTTP_FRONT_CLIENTS_H

#include "skein/http.h"
#include "skein/timer.h"

/*
 * Counts what a shard's clients hold apart from heads and bodies, and keeps it within the limit of
 * skein_http_server_limit_clients.
 *
 * A new connection does not tell whether it brings a health probe, so it may use the reserve above
 * the tier of lasting requests. But it is then provisional: while it has no request, it is closed
 * when others need its memory.
 */

struct http_conn;
struct http_front;

struct http_clients {
    uint64_t bytes_max;                     /* 0: no limit */
    uint64_t fiber_bytes, connection_bytes; /* what each one is charged */
    uint64_t fiber_count;                   /* of requests */
    uint64_t connection_count;
    struct skein_list idle; /* the provisional connections without a request, oldest first */
    uint32_t idle_count;
    struct skein_timer relief; /* armed while buffers are short */
};

enum http_standing { HTTP_UNCOUNTED, HTTP_SETTLED, HTTP_PROVISIONAL };

/* One connection's part. */
struct http_client_share {
    enum http_standing standing;
    uint32_t request_count; /* counted only while it is provisional */
    struct skein_list idle_link;
    struct skein_fiber *fiber;
};

void http_clients_init(struct http_front *front);
void http_clients_deinit(struct http_front *front);
void http_clients_limit(struct http_front *front, uint64_t bytes_max, bool has_tls);

/* http_clients_enter - count the connection that the calling fiber serves. Returns false if it is
 * refused. Call http_clients_leave in either case. */
bool http_clients_enter(struct http_conn *conn);
void http_clients_leave(struct http_conn *conn);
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
