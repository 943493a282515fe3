/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_SERVER_SERVER_H
#define HTTP_SERVER_SERVER_H

#include "core/owner.h"
#include "http/exchange.h"
#include "http/front/front.h"
#include "net/tls/watch.h"
#include "skein/group.h"
#include "skein/listener.h"
#include "skein/sync.h"

struct http_reloader {
    struct skein_scope fiber;
    struct skein_waitq wake;
    bool asked;
};

/* Open files that a server closes to accept connections when the process is out of descriptors. */
struct http_reserve {
    bool is_wanted;
    bool is_refilling;
    uint32_t count;
    int handles[8];
};

struct skein_http_server {
    uint64_t magic; /* base/usage.h */
    struct skein_http_server_options options;
    struct skein_shard *shard;
    struct owner_hold hold;
    struct skein_tls *tls;
    _Atomic uint64_t client_bytes_max; /* of skein_http_server_limit_clients */
    struct skein_endpoint endpoint;
    bool local; /* the server runs only on the shard that started it */
    struct http_front **fronts;
    /* A TCP server on all shards uses `listener`. Every other server uses `acceptor`. */
    struct skein_listener *listener;
    struct skein_acceptor acceptor;
    struct skein_scope accepting;
    struct http_reserve reserve;
    struct http_reloader reloader;
    struct tls_expiry_metrics expiry;
};

/* ---- server.c ---- */

struct http_front *http_front_of(const struct skein_http_server *server);
/* http_serve_accepted - serve a connection of the server's own socket, which `accepted_count`
 * includes. It may return early and leave the connection parked. @place may be NULL; it is released
 * at the connection's end. */
void http_serve_accepted(struct http_front *front, struct skein_stream *stream,
                         const struct skein_addr *peer, struct listener_place *place);
/* http_conn_resume - the function of the fiber that goes on with the parked connection @conn. */
void http_conn_resume(void *conn);

/* ---- park.c ---- */

void http_parked_init(struct http_parked *parked);
/* http_park - let the idle HTTP/1 connection @conn wait without the calling fiber, which must not
 * use it again. Returns false if the fiber has to keep it. Does not suspend. */
bool http_park(struct http_conn *conn);

/* ---- auth.c ---- */

/* http_credentials_of - what follows @scheme in the request's Authorization header, or NULL. */
const char *http_credentials_of(const struct skein_http_exchange *x, const char *scheme);
/* http_count_failed_login - count a failed login, and end the connection of @x once it has had
 * @count_max of them. */
void http_count_failed_login(struct skein_http_exchange *x, uint32_t count_max);

/* ---- listen.c ---- */

int http_listen(struct skein_http_server *server,
                char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
/* http_accept_on - let a server on one shard, which has no `listen`, accept from the TCP socket
 * @handle in fibers of @priority. **Ownership**: takes @handle, also on failure. */
int http_accept_on(struct skein_http_server *server, int handle,
                   enum skein_priority priority) SKEIN_MUST_CHECK;
/* http_reserve_descriptors - give a server on one shard its reserve, until it stops accepting. */
void http_reserve_descriptors(struct skein_http_server *server);
void http_stop_accepting(struct skein_http_server *server);

/* ---- reload.c ---- */

/* http_start_reloading - read the certificates again every `tls_reload_ns`, if that is set. */
int http_start_reloading(struct skein_http_server *server) SKEIN_MUST_CHECK;
/* http_reload_now - read the certificates now, without waiting for the interval. */
void http_reload_now(struct skein_http_server *server);

/* ---- reply.c ---- */

/* http_handle - answer a request, with the status @refusal unless that is 0. */
void http_handle(struct skein_http_exchange *x, int refusal);

/* ---- router.c ---- */

/* http_route_pattern - the pattern that matched, which lives as long as its router; or NULL. */
const char *http_route_pattern(const struct skein_http_exchange *x);

/* ---- value.c ---- */

/* http_values_destroy - run the destructors of the request's values, which may suspend. */
void http_values_destroy(struct skein_http_exchange *x);

/* ---- observe.c ---- */

void http_metrics_open(struct http_front *front);
void http_metrics_close(struct http_front *front);

#endif
