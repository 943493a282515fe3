/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_SERVER_MAIN_H
#define HTTP_SERVER_MAIN_H

#include <stdatomic.h>

#include "skein/http_main.h"
#include "skein/service.h"

/* A program is ready only in HTTP_SERVING, regardless of the port on which it is probed. */
enum http_phase { HTTP_STARTING, HTTP_SERVING, HTTP_STOPPING };

#define HTTP_CHECK_NAME_BYTES 64

/* What all shards of a program read to answer probes. */
struct http_readiness {
    _Atomic enum http_phase phase;
    bool governs_grpc; /* gRPC's health service follows /readyz */
    /* A node that has the program's shards and ports, or NULL. Its own checks run on shard 0. */
    void *owner;
    bool (*is_owner_healthy)(void *owner, enum skein_health_probe probe,
                             char out_failed[HTTP_CHECK_NAME_BYTES]);
};

/* Telemetry is a higher layer that this code cannot call, so it is passed as a sharded service. */
struct http_telemetry {
    /* The service gets the server's name, and stops after the program's stop hooks. */
    struct skein_service_ops ops;
    /* Runs on shard 0 after the last request, while the server and the hooks still have their
     * metrics. */
    int64_t (*on_drained)(void *local, void *unused);
};

/* ---- server.c ---- */

/* http_open_tls - open a TLS context that offers the protocols of HTTP. Suspends. */
int http_open_tls(struct skein_tls **out_tls, const struct skein_tls_options *options, bool http2,
                  char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
/* http_server_start_with - like skein_http_server_start. Unless @tls is NULL, the server takes a
 * reference to that context of http_open_tls, and leaves its files and metrics to the caller. */
int http_server_start_with(struct skein_http_server **out_server,
                           const struct skein_http_server_options *options, struct skein_tls *tls,
                           char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* http_server_drain, http_server_free - the two halves of skein_http_server_stop. Between them, all
 * requests have ended. */
void http_server_drain(struct skein_http_server *server, uint64_t deadline_ns);
void http_server_free(struct skein_http_server *server);

/* ---- main.c ---- */

/* http_add_routes - add @rows to the router of @server. If it has no handler yet, it gets a new
 * router, which the caller closes through *@out_router, also after an error. */
int http_add_routes(struct skein_http_server_options *server,
                    const struct skein_http_route_row *rows, struct skein_http_router **out_router,
                    char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* http_main_service - the implementation of skein_http_main_with. @telemetry may be NULL. */
int http_main_service(const struct skein_http_main_options *options,
                      const struct http_telemetry *telemetry);

/* ---- hooks.c ---- */

/* http_hooks_start - run the start hooks. Stopping *@out_service runs the stop hooks. All shards
 * read *@readiness until then. */
int http_hooks_start(struct skein_service **out_service,
                     const struct skein_http_main_options *options,
                     const struct http_readiness *readiness,
                     char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
/* http_hooks_health - this shard's checks, or NULL in a program with its own runtime. */
struct skein_health *http_hooks_health(void);
/* http_hooks_phase - the program's phase, or HTTP_SERVING in a program with its own runtime. */
enum http_phase http_hooks_phase(void);
/* http_hooks_readiness - what http_hooks_start was given, or NULL without hooks on this shard. */
const struct http_readiness *http_hooks_readiness(void);
/* http_hooks_govern_grpc - whether the program has asked that gRPC's health follows /readyz. */
bool http_hooks_govern_grpc(void);

/* ---- probes.c ---- */

/* http_is_serving - whether the port of @x is healthy in the sense of gRPC. It may suspend. */
bool http_is_serving(struct skein_http_exchange *x);

/* http_run_checks - run the hooks' checks on all shards. Suspends. **Returns** whether all pass, or
 * else the name of the first that fails in @out_failed. */
bool http_run_checks(enum skein_health_probe probe, char out_failed[HTTP_CHECK_NAME_BYTES]);

/* http_reply_checks - answer with the result of every check, as JSON for the dashboard. */
int http_reply_checks(struct skein_http_exchange *x, const struct skein_health *health);

#endif
