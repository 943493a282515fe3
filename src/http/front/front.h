/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_FRONT_H
#define HTTP_FRONT_H

#include "core/io/poll_set.h"
#include "http/exchange.h"
#include "http/front/blocks.h"
#include "http/front/clients.h"
#include "http/front/file_facts.h"
#include "skein/sync.h"

/* What HTTP/1 and HTTP/2 know of the server whose connections they serve. */

#define HTTP_SPARE_COUNT_MAX 256

struct http_front_stats {
    uint64_t response_counts[5]; /* by the first digit of the status */
    uint64_t aborted_count, flood_count, handshake_failed_count, client_refused_count;
    uint32_t connection_count, request_count;
};

/* The connections of one reverse proxy on one shard. */
struct http_proxy_client {
    struct http_proxy_client *next;
    const struct skein_http_proxy *proxy;
    struct skein_http_client *client;
};

/* The idle connections that wait without a fiber (server/park.c). */
struct http_parked {
    struct poll_set set;
    struct skein_list waiting; /* those that have not been woken, the longest idle first */
    struct skein_waitq changed;
    uint32_t count;
    bool has_keeper;
};

/* One connection's part of that. */
struct http_parking {
    struct poll_entry *entry; /* NULL unless it is parked */
    struct skein_list link;
    struct skein_group *group; /* of its fiber */
};

struct http_front {
    struct skein_http_server *server;
    const struct skein_http_server_options *options;
    /* Answers a request, with the status @refusal unless that is 0. */
    void (*handle)(struct skein_http_exchange *x, int refusal);
    struct skein_budget budget;
    struct http_clients clients;
    struct skein_list conns;
    struct skein_waitq conn_ended;
    struct skein_abort leave;    /* tells WebSockets that the server is stopping */
    struct skein_abort stop;     /* cancels the fibers of all connections */
    struct skein_scope accepted; /* the fibers of connections that no skein_listener serves */
    uint32_t accepted_count;
    struct http_parked parked;
    bool draining;
    char date[HTTP_DATE_BYTES + 1];
    uint64_t date_until_ns;
    struct h1_exchange *spares[HTTP_SPARE_COUNT_MAX];
    uint32_t spare_count;
    struct h2_blocks h2_blocks;
    struct http_proxy_client *proxy_clients;
    struct http_front_stats stats;
    struct http_route_stats *route_stats; /* the counters of the metrics middleware */
    struct http_file_facts file_facts;
};

struct http_conn {
    struct skein_list link;
    struct http_front *front;
    struct skein_stream *stream; /* NULL after an upgrade */
    uint64_t aged_ns;            /* when the connection reaches `age_ns_max` */
    /* Makes the connection end once its requests are answered. Does not suspend; may be NULL. */
    void (*drain)(void *arg);
    /* Frees spare buffers, and ends the responses that have not moved for @stall_ns. It gets
     * `drain_arg`. Does not suspend; may be NULL. */
    void (*relieve)(void *arg, uint64_t stall_ns);
    void *drain_arg;
    struct http_client_share share;
    uint32_t failed_login_count;
    struct skein_endpoint *peer; /* NULL until http_front_peer has cached it */
    /* Ends a connection that is idle. It gets `drain_arg`. Does not suspend; may be NULL. */
    void (*give_way)(void *arg);
    struct http_parking parking;
    struct listener_place *place; /* NULL unless a skein_listener has accepted it */
};

/* http_front_adopt - attach the new exchange @x to the server's connection @conn, and give it the
 * server's limits. */
void http_front_adopt(struct http_conn *conn, struct skein_http_exchange *x);
/* http_front_peer - like skein_http_peer, but it caches the address for the connection. Returns
 * NULL on failure. */
const struct skein_endpoint *http_front_peer(struct skein_http_exchange *x);
/* http_front_client_left - whether the client of @x has closed the connection, has reset the stream
 * or has stopped reading. Call it in the request's fiber. */
bool http_front_client_left(const struct skein_http_exchange *x);
/* http_front_date - the value of the Date header. */
const char *http_front_date(struct http_front *front);

#endif
