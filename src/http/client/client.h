/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_CLIENT_CLIENT_H
#define HTTP_CLIENT_CLIENT_H

#include "core/owner.h"
#include "http/exchange.h"
#include "http/url.h"
#include "skein/http_client.h"
#include "skein/sync.h"

/* A "HOST:PORT" or "unix:PATH" to connect to. */
struct http_backend {
    struct skein_endpoint endpoint;
    char host[HTTP_HOST_BYTES]; /* to be looked up; "" if `endpoint` is all there is to know */
};

struct skein_http_client {
    struct skein_http_client_options options;
    struct skein_shard *shard;
    struct owner_hold hold;
    struct skein_budget budget;
    struct http_backend *backends;
    struct skein_tls *tls, *tls_h1; /* the second offers only HTTP/1.1, for upgrades */
    struct skein_dns *dns;
    struct skein_once tls_opened, dns_opened;
    struct skein_list origins; /* the one used last comes first */
    uint32_t origin_count;
};

struct http_target {
    struct skein_target_id id;
    struct skein_endpoint endpoint;
};

/* The connections to one scheme, host and port. */
struct http_origin {
    struct skein_list link;
    struct skein_http_client *client;
    bool secure, h1_only;
    uint16_t port;
    char host[HTTP_HOST_BYTES];
    char name[HTTP_AUTHORITY_BYTES + 64];
    uint32_t use_count;
    struct skein_retry_budget retry;
    struct skein_pool *pool;    /* NULL with the option `connect` */
    struct skein_stream *spare; /* with that option: an idle HTTP/1.1 connection */
    struct http_target *targets;
    uint32_t target_count, last_id;
    uint64_t resolved_until_ns;
    struct skein_mutex resolving;
    /* HTTP/2 connections leave the pool. While one may come of it, one fiber at a time connects. */
    struct skein_mutex connecting;
    bool speaks_h1, spreading;
    uint64_t spread_after_ns;
    struct skein_list sessions;
    uint32_t session_count;
    struct skein_scope fibers;
};

/* What an exchange has of its origin. */
struct http_call {
    struct http_origin *origin;
    struct skein_pool_conn pooled; /* `stream` is NULL on HTTP/2 */
};

/* ---- client.c ---- */

/* http_client_tls - the context for @origin's connections. */
int http_client_tls(struct http_origin *origin, struct skein_tls **out_tls) SKEIN_MUST_CHECK;
/* http_origin_acquire - find or make the origin of @url, and count one use of it. */
int http_origin_acquire(struct skein_http_client *client, const struct http_url *url, bool h1_only,
                        struct http_origin **out_origin) SKEIN_MUST_CHECK;

/* ---- resolve.c ---- */

bool http_backend_parse(const char *text, struct http_backend *out_backend);
/* http_origin_resolve - bring the pool's targets up to date, if they have expired. */
int http_origin_resolve(struct http_origin *origin, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- origin.c ---- */

/* http_origin_open_pool - the pool, with TLS where the origin needs it. */
int http_origin_open_pool(struct http_origin *origin) SKEIN_MUST_CHECK;
/* http_origin_begin - a new exchange on a connection of @origin, which it counts as a use. */
int http_origin_begin(struct http_origin *origin, struct skein_http_exchange **out_exchange,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
