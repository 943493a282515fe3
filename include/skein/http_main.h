/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_HTTP_MAIN_H
#define SKEIN_HTTP_MAIN_H

#include "skein/config.h"
#include "skein/fiber.h"
#include "skein/health.h"
#include "skein/http.h"
#include "skein/log.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * A whole web service around your handlers: state on each shard, logs, telemetry, health probes, a
 * dashboard and a graceful shutdown.
 *
 *     static int
 *     start(void *state, struct skein_scope *scope, void *url, char why[SKEIN_WHY_BYTES_MAX])
 *     {
 *         return skein_db_pool_open_why(&((struct shop *)state)->db, url, NULL, why);
 *     }
 *
 *     static const struct skein_http_route_row routes[] = {
 *         {SKEIN_HTTP_USE, "/items", skein_http_access_log},
 *         {"GET", "/items/:id", get_item},       // calls skein_http_main_state
 *         {"GET", "/readyz", skein_http_serve_readyz},
 *         {NULL},
 *     };
 *
 *     struct skein_http_main_options options = SKEIN_HTTP_MAIN_OPTIONS_INIT;
 *     options.server.listen = "127.0.0.1:8080";
 *     options.routes = routes;
 *     options.state_bytes = sizeof(struct shop);
 *     options.start = start;
 *     options.stop = stop;
 *     options.arg = url;
 *     return skein_http_main_with(&options);
 */

/* As the method of a row, this makes it middleware for the paths below its pattern. */
#define SKEIN_HTTP_USE "(use)"

/* The arguments of skein_http_route or skein_http_use. A zeroed row ends a table. */
struct skein_http_route_row {
    const char *method;
    const char *pattern;
    skein_http_handler *handler;
    void *arg;
};

struct skein_http_main_options {
    /* Its `name` also names the service in errors, in telemetry and on the dashboard. */
    struct skein_http_server_options server;
    /* If set, a router with these rows becomes the server's handler. If `server` already has a
     * router of yours, such as one with further media types, the rows are added to that. */
    const struct skein_http_route_row *routes;

    /* The size of each shard's state, which begins zeroed. The hooks below may be NULL. */
    size_t state_bytes;
    /* Runs on each shard in turn, from shard 0, before the server listens. It may suspend, and
     * spawn background fibers in @scope. A negative result ends the program with the text in
     * @out_why. SIGTERM or SIGINT cancels it. */
    int (*start)(void *state, struct skein_scope *scope, void *arg,
                 char out_why[SKEIN_WHY_BYTES_MAX]);
    /* Runs on each shard on which `start` ran, even if that failed, from the last shard down. By
     * then all requests have ended, and the fibers in all scopes were cancelled and joined. */
    void (*stop)(void *state, void *arg);
    /* Runs on shard 0 at SIGHUP, for example to call skein_config_reload. It may suspend. */
    void (*reload)(void *arg);
    void *arg;

    uint32_t shard_count;   /* 0: one for each processor */
    uint64_t stop_delay_ns; /* after SIGTERM, keep serving this long while /readyz fails */
    uint64_t drain_ns;      /* then the requests in flight get this long; 0: 10 s */
    /* These configure the log on standard error. They do not apply if the thread already has a
     * sink. */
    enum skein_log_format log_format;
    struct skein_log_levels log_levels;

    /* The initializer turns idle polling off. A `shard_count` above replaces the one here, and the
     * shards are then pinned only if `cpus` is set. */
    struct skein_runtime_options runtime;
    /* A second address, which serves /healthz, /readyz and /metrics without TLS or a login. It has
     * limits of its own, and stays open until the requests have drained. NULL or "": none. */
    const char *admin_listen;
    const struct skein_http_route_row *admin_routes; /* further rows for it; may be NULL */
    /* A failed readiness check also turns gRPC's health service to NOT_SERVING. Leave it off if a
     * liveness probe asks that service. */
    bool grpc_follows_readiness;
    uint64_t reserved[8];
};

/* clang-format off */
#define SKEIN_HTTP_MAIN_OPTIONS_INIT                                                              \
    {SKEIN_HTTP_SERVER_OPTIONS_INIT, NULL, 0, NULL, NULL, NULL, NULL, 0, 0, 0, SKEIN_LOG_TEXT,    \
     {SKEIN_LOG_INFO, 0, {{"", SKEIN_LOG_INFO}}},                                                 \
     {0, NULL, true, false, 0, 0, 0, 0, 0, 0, 0, SKEIN_BACKEND_AUTO, 0, 0, false, NULL, {0}},     \
     NULL, NULL, false, {0}}
/* clang-format on */

/*
 * Rows for a table of skein/config.h, which fill the struct skein_http_main_options @member of the
 * settings @type: --listen, --shards, --log-level, --log-format, --stop-delay-ms, --drain-ms,
 * --admin-listen and --helper-threads. Loading overwrites those fields, so to change a default, add
 * a row with the same name.
 */
/* clang-format off */
/* NOLINTBEGIN(bugprone-macro-parentheses): a member's name cannot stand in parentheses. */
#define SKEIN_HTTP_MAIN_ROWS(type, member)                                                        \
    SKEIN_HTTP_MAIN_ROW_("listen", "ADDRESS", "127.0.0.1:8080", skein_option_text, type,          \
        member.server.listen, 0, 0, 0, "The address and port to listen on, or unix:PATH."),       \
    SKEIN_HTTP_MAIN_ROW_("shards", "N", "0", skein_option_number, type, member.shard_count,       \
        0, 256, 0, "The number of threads that serve, or 0 for one on each processor."),          \
    SKEIN_HTTP_MAIN_ROW_("log-level", "LEVELS", "info", skein_option_log_levels, type,            \
        member.log_levels, 0, 0, 0,                                                               \
        "debug, info, warn, error or off, also for single modules, as in info,http=warn."),       \
    SKEIN_HTTP_MAIN_ROW_("log-format", "text|json", "text", skein_option_choice, type,            \
        member.log_format, 0, 0, 0, "The format of the log on standard error."),                  \
    SKEIN_HTTP_MAIN_ROW_("stop-delay-ms", "MS", "0", skein_option_number, type,                   \
        member.stop_delay_ns, 0, 3600000, 1000000,                                                \
        "How long to keep serving after SIGTERM, while the readiness probe fails."),              \
    SKEIN_HTTP_MAIN_ROW_("drain-ms", "MS", "10000", skein_option_number, type, member.drain_ns,   \
        1, 3600000, 1000000, "How long the requests in flight may take at shutdown."),            \
    SKEIN_HTTP_MAIN_ROW_("admin-listen", "ADDRESS", NULL, skein_option_text, type,                \
        member.admin_listen, 0, 0, 0, "A second address, for /healthz, /readyz and /metrics."),   \
    SKEIN_HTTP_MAIN_ROW_("helper-threads", "N", "2", skein_option_number, type,                   \
        member.runtime.helper_count, 1, 64, 0,                                                    \
        "The number of threads that each shard may use for each kind of blocking work.")
#define SKEIN_HTTP_MAIN_ROW_(name, value, fallback, parse, type, member, min, max, scale, help)   \
    {name, value, fallback, help, parse, SKEIN_OPTION_FIELD(type, member), min, max, scale,       \
     false, NULL, false, false, false, NULL, true, false, {0}}
/* NOLINTEND(bugprone-macro-parentheses) */
/* clang-format on */

/*
 * skein_http_main_with - skein_http_main with hooks and further options. It also exports traces and
 * metrics if the OTEL_* variables ask for it, adds the metrics of the process and its host, raises
 * the limit of open files, and tells systemd when it is ready. It reports its address as the log
 * event "listening", and prints nothing to standard output.
 * **Runs on** the main thread, outside any runtime. **Returns** the exit status, 0 or 1.
 */
int skein_http_main_with(const struct skein_http_main_options *options);

/* skein_http_main_state - the current shard's state, from its `start` hook to its `stop` hook. */
void *skein_http_main_state(void);

/* skein_http_main_health - the current shard's health checks, which exist as long as its state. The
 * handlers below run those of all shards. */
struct skein_health *skein_http_main_health(void);

/*
 * skein_http_serve_healthz, skein_http_serve_readyz - handlers for the liveness and the readiness
 * probe. They answer 200, or 503 with the name of a failing check but without its details.
 * Readiness also fails, on every port of the program, while it starts or stops.
 * @health: NULL, or further checks, which belong to the shard that started the server. A program
 * with its own runtime passes its checks here.
 */
int skein_http_serve_healthz(struct skein_http_exchange *x, void *health);
int skein_http_serve_readyz(struct skein_http_exchange *x, void *health);

/*
 * skein_http_serve_dashboard - a handler for a live page of the health checks, the routes that
 * skein_http_measure counts, and all metrics. It needs one route, such as "/dashboard". It shows
 * the details of failures, so put it behind authentication. @health is as for the probes.
 */
int skein_http_serve_dashboard(struct skein_http_exchange *x, void *health);

#ifdef __cplusplus
}
#endif

#endif
