/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_CLIENT_CLIENT_H
#define HTTP_CLIENT_CLIENT_H

#include "core/owner.h"
#include "http/client/proxy.h"
#include "http/exchange.h"
#include "http/url.h"
#include "skein/http_client.h"
#include "skein/sync.h"

/* The size of `out_why` in struct skein_http_request. */
#define HTTP_REQUEST_WHY_BYTES 256

struct pool_target;

/* A "HOST:PORT" or "unix:PATH" to connect to. */
struct http_backend {
    struct skein_endpoint endpoint;
    char host[HTTP_HOST_BYTES]; /* the name to resolve; "" if `endpoint` is already complete */
};

struct skein_http_client {
    uint64_t magic; /* base/usage.h */
    struct skein_http_client_options options;
    struct skein_shard *shard;
    /* The scheduling group of the client's own fibers (core/fiber/fiber.h). */
    struct skein_group *group;
    struct owner_hold hold;
    struct skein_budget budget;
    struct http_backend *backends;
    struct http_proxies proxies;
    char *user_agent;               /* NULL if no User-Agent is sent */
    struct skein_tls *tls, *tls_h1; /* tls_h1 offers only HTTP/1.1, for upgrades */
    struct skein_dns *dns;
    struct skein_once tls_opened, dns_opened;
    struct skein_list origins; /* the most recently used origin comes first */
    uint32_t origin_count;
    /* Makes the circuit breakers lenient: they only choose among servers and never refuse a
     * request, and they do not blame a server for a slow route (verdict.c). A reverse proxy sets
     * this before its first request, because its requests are unrelated to each other. */
    bool is_patient;
};

struct http_target {
    struct skein_target_id id;
    struct skein_endpoint endpoint;
    /* The value of the origin's `ungreeted_count` just after a connection to this target last ended
     * without the server's HTTP/2 SETTINGS. */
    uint64_t ungreeted_at;
    bool speaks_h1; /* its last handshake chose HTTP/1.1 */
};

/* The HTTP/2 connections of an origin. Each belongs to a target, and all requests share them. */
struct http_sessions {
    struct skein_list list;
    struct skein_scope fibers;
    struct skein_waitq changed;
    uint32_t waiting_count;
    bool dialing; /* while a connection may become HTTP/2, only one request at a time opens one */
    bool spreading;
    uint64_t spread_after_ns;
    struct skein_target_id *spread_avoid; /* room for all targets; NULL until it is needed */
    uint64_t lease_count;
    uint64_t turn_count;      /* of requests, while only some of the targets offer HTTP/2 */
    uint64_t ungreeted_count; /* connections that ended before the server's SETTINGS */
    int ungreeted_rc;         /* the error of the last such connection */
};

/* The lookups that keep an origin's targets up to date (resolve.c). */
struct http_names {
    struct http_lookup *lookups; /* two for each name, IPv6 first; NULL before the first request */
    uint32_t lookup_count;
    uint64_t due_ns;           /* when the next lookup may begin */
    uint64_t awaited_until_ns; /* until when requests wait for those in progress */
    uint64_t ended_count;      /* of lookups */
    uint64_t change_count;     /* of the targets */
    struct skein_scope fibers;
    struct skein_waitq ended;
};

/* Why the last attempt to connect has failed. */
struct http_failure {
    int rc; /* 0 after a success */
    char text[HTTP_REQUEST_WHY_BYTES];
};

/* The time at which any server of an origin last answered a request for a route (a method and a
 * path). These records form a hash table, in which colliding routes replace each other. */
#define HTTP_ANSWER_COUNT 64
struct http_answer {
    uint64_t route_hash, answered_ns;
};

/* The connections to one scheme, host and port. */
struct http_origin {
    struct skein_list link;
    struct skein_http_client *client;
    bool secure, h1_only;
    bool upgrades; /* requests to this origin upgrade their connections and keep them */
    uint16_t port;
    char host[HTTP_HOST_BYTES];
    char name[HTTP_AUTHORITY_BYTES + 64];
    /* If not NULL, the pool connects to this proxy instead of the host. */
    const struct http_proxy *proxy;
    uint32_t use_count;
    struct skein_retry_budget retry;
    struct skein_pool *pool;    /* NULL with the option `connect` */
    struct skein_stream *spare; /* with the option `connect`: an idle HTTP/1.1 connection */
    uint64_t spare_expires_ns;
    struct http_target *targets;
    uint32_t target_count, last_id;
    uint32_t h1_count; /* of the targets, those with `speaks_h1` */
    struct http_names names;
    bool speaks_h1;
    struct http_sessions sessions;
    struct http_failure failure;
    struct http_answer answers[HTTP_ANSWER_COUNT];
};

/* The connection that one request uses: a shared HTTP/2 session, or else an HTTP/1.1 connection of
 * its own. */
struct http_lease {
    struct h2_session *session;
    struct skein_pool_conn conn;
    bool reused; /* `conn` was an idle connection, not a new one */
};

/* An exchange's link to its origin and its connection. */
struct http_call {
    struct http_origin *origin;
    struct skein_pool_conn pooled; /* `stream` is NULL on HTTP/2 */
    uint64_t begun_ns;
};

/* ---- client.c ---- */

/* http_client_options_complete - @options, which may be NULL, with the defaults filled in. */
struct skein_http_client_options
http_client_options_complete(const struct skein_http_client_options *options);
/* http_client_tls - the context for @origin's connections. */
int http_client_tls(struct http_origin *origin, struct skein_tls **out_tls) SKEIN_MUST_CHECK;
/* http_origin_acquire - find or make the origin of @url, and count one use of it. */
int http_origin_acquire(struct skein_http_client *client, const struct http_url *url, bool upgrade,
                        struct http_origin **out_origin) SKEIN_MUST_CHECK;

/* ---- fetch.c ---- */

/* http_fetch_tapped, http_begin_tapped - like skein_http_fetch and skein_http_begin, but they keep
 * @tap pointed at the current attempt. @tap may be NULL, and must outlive the exchange. They return
 * -ECONNABORTED if the tap's `is_abandoned` is set. */
int http_fetch_tapped(struct skein_http_client *client, const struct skein_http_request *request,
                      struct http_tap *tap, struct skein_http_exchange **out_exchange,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;
int http_begin_tapped(struct skein_http_client *client, const struct skein_http_request *request,
                      struct http_tap *tap, struct skein_http_exchange **out_exchange,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- verdict.c: for exchanges on a connection of the pool ---- */

/* http_verdict_answered - record that the head of the response has arrived. */
void http_verdict_answered(struct skein_http_exchange *x);
/* http_verdict_excuses - whether @x has timed out for a reason that is not its server's fault. */
bool http_verdict_excuses(const struct skein_http_exchange *x);

/* ---- resolve.c ---- */

bool http_backend_parse(const char *text, struct http_backend *out_backend);
void http_names_init(struct http_names *names);
/* http_names_close - end the lookups. Suspends. */
void http_names_close(struct http_names *names);
/* http_origin_resolve - bring the pool's targets up to date. It fails only if there are none. */
int http_origin_resolve(struct http_origin *origin, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- origin.c ---- */

/* http_origin_open_pool - open the origin's pool, with TLS if the origin needs it. */
int http_origin_open_pool(struct http_origin *origin) SKEIN_MUST_CHECK;
/* http_origin_tunnels - whether the origin's connections go through a proxy in a CONNECT tunnel.
 * With a proxy, all do except those for unencrypted HTTP/1.1 without upgrades, whose requests the
 * proxy forwards itself. */
bool http_origin_tunnels(const struct http_origin *origin);
/* http_origin_dial - take a connection from the pool or from the option `connect`. With @verify, an
 * idle connection is checked even within the pool's `trust_ns`. */
int http_origin_dial(struct http_origin *origin, const struct skein_ask *ask, bool verify,
                     struct http_lease *out_lease, uint64_t deadline_ns) SKEIN_MUST_CHECK;
void http_origin_release(struct http_origin *origin, struct skein_pool_conn *conn,
                         enum skein_outcome outcome);
/* http_origin_begin - a new exchange on a connection of @origin, which it counts as a use. */
int http_origin_begin(struct http_origin *origin, bool verify,
                      struct skein_http_exchange **out_exchange,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* http_origin_fail - note the cause of a failure to connect. Returns @rc. */
int http_origin_fail(struct http_origin *origin, int rc, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* http_origin_explain - put an error of http_origin_begin into words. */
void http_origin_explain(const struct http_origin *origin, int rc,
                         char out_why[HTTP_REQUEST_WHY_BYTES]);
/* http_stream_error_text - the TLS error of @stream if there is one, or else the text of @rc.
 * @stream may be NULL. */
const char *http_stream_error_text(struct skein_stream *stream, int rc);

/* ---- sessions.c ---- */

void http_sessions_init(struct http_sessions *sessions);
/* http_sessions_close - close all connections. Suspends. */
void http_sessions_close(struct http_sessions *sessions);
/* http_sessions_take_spare - the pool's `take_spare`. It starts a session on a connection that
 * speaks HTTP/2, because nothing would answer the server's SETTINGS in the pool. */
bool http_sessions_take_spare(void *arg, struct pool_target *target, struct skein_stream *stream);
/* http_sessions_lease - find or open a connection of an origin that may speak HTTP/2. */
int http_sessions_lease(struct http_origin *origin, bool verify, struct http_lease *out_lease,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
