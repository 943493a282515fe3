/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A complete server program around a handler.
 *
 * It starts telemetry, the program's hooks and the server, and stops them in the reverse order, so
 * a request always finds its shard's state, and the hooks' spans are exported.
 */
#include "http/server/main.h"

#include <signal.h>
#include <stdio.h>

#include "base/options.h"
#include "core/process/limits.h"
#include "core/sched/watchdog.h"
#include "http/server/server.h"
#include "net/notify.h"
#include "skein/http_middleware.h"
#include "skein/process.h"

#define DRAIN_NS (10 * SECOND_NS)
#define RELOAD_NS SECOND_NS
/* The time allowed for a metrics scrape that is still running after all other requests end. */
#define ADMIN_DRAIN_NS SECOND_NS

struct program {
    struct skein_http_main_options options;
    struct http_readiness readiness;
    /* False under the plain skein_http_main, which prints its address and reports nothing else. */
    bool is_service;
    const struct http_telemetry *telemetry_ops;
    struct skein_signals *signals;
    struct skein_http_router *router; /* NULL if the program has its own, or none */
    struct skein_service *telemetry, *hooks;
    struct skein_http_server *server;
    struct skein_http_router *admin_router; /* NULL without a second port */
    struct skein_http_server *admin;
    struct skein_task life; /* starts everything and then serves reloads, until it is cancelled */
    struct skein_waitq reload;
    bool reload_wanted;
    int stop_signal; /* 0 until one has come */
    char why[SKEIN_WHY_BYTES_MAX];
};

static const char *
name_of(const struct program *program)
{
    return program->options.server.name ? program->options.server.name : "http";
}

static void
watch_signals(void *arg)
{
    struct program *program = arg;
    struct skein_signal signal = {0};
    while (skein_signals_next(program->signals, &signal, SKEIN_NEVER) == 0) {
        if (signal.number != SIGHUP) {
            program->stop_signal = signal.number;
            break;
        }
        program->reload_wanted = true;
        skein_wake_all(&program->reload);
    }
    skein_task_cancel(&program->life);
}

static void
report_listening(const struct program *program)
{
    char text[SKEIN_ENDPOINT_TEXT_BYTES];
    const char *address = skein_net_format(&program->server->endpoint, text);
    if (program->admin) {
        char admin[SKEIN_ENDPOINT_TEXT_BYTES];
        skein_log(SKEIN_LOG_INFO, "main", "serving probes and metrics", "addr=%s",
                  skein_net_format(&program->admin->endpoint, admin));
    }
    if (program->is_service) {
        skein_log(SKEIN_LOG_INFO, "main", "listening", "addr=%s shards=%u", address,
                  skein_shard_count());
        notify_manager("READY=1");
    } else {
        printf("listening on %s\n", address);
        fflush(stdout);
    }
}

/* The admin port has a separate server with its own limits, so it answers while the main port is
 * full. */
static int
start_admin(struct program *program)
{
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = program->options.admin_listen;
    options.name = "admin";
    options.handler = skein_http_dispatch;
    options.arg = program->admin_router;
    options.all_shards = false;
    options.stack = program->options.server.stack;
    int rc = skein_http_server_start(&program->admin, &options, program->why);
    if (rc == 0)
        http_reserve_descriptors(program->admin);
    return rc;
}

static int
start_and_serve(void *arg)
{
    struct program *program = arg;
    const struct skein_http_main_options *options = &program->options;
    int rc = 0;
    if (program->telemetry_ops)
        rc = skein_sharded_service_start(&program->telemetry, &program->telemetry_ops->ops,
                                         (void *)name_of(program));
    if (rc == 0)
        rc = http_hooks_start(&program->hooks, options, &program->readiness, program->why);
    if (rc == 0 && program->admin_router)
        rc = start_admin(program);
    if (rc == 0)
        rc = skein_http_server_start(&program->server, &options->server, program->why);
    if (rc < 0)
        return rc;
    program->readiness.phase = HTTP_SERVING;
    report_listening(program);
    while (program->reload_wanted || skein_wait(&program->reload, SKEIN_NEVER) == 0) {
        program->reload_wanted = false;
        http_reload_now(program->server);
        if (options->reload)
            options->reload(options->arg);
    }
    return 0;
}

static void
stop_all(struct program *program)
{
    program->readiness.phase = HTTP_STOPPING;
    if (program->server && program->is_service) {
        skein_log(SKEIN_LOG_INFO, "main", "stopping", "signal=%d", program->stop_signal);
        notify_manager("STOPPING=1");
        /* Delay the stop only after SIGTERM. The delay is for load balancers, and a person who
         * presses Ctrl-C does not want it. */
        if (program->stop_signal == SIGTERM)
            (void)skein_sleep(skein_deadline_in(program->options.stop_delay_ns));
    }
    if (program->server) {
        http_server_drain(program->server, skein_deadline_in(program->options.drain_ns));
        if (program->telemetry)
            (void)skein_service_invoke_on(program->telemetry, 0, program->telemetry_ops->on_drained,
                                          NULL, SKEIN_NEVER);
        http_server_free(program->server);
    }
    skein_http_server_stop(program->admin, skein_deadline_in(ADMIN_DRAIN_NS));
    skein_service_stop(program->hooks);
    skein_service_stop(program->telemetry);
}

static int
serve_until_signal(void *arg)
{
    struct program *program = arg;
    struct skein_scope scope;
    skein_scope_init(&scope);
    skein_waitq_init(&program->reload);
    int rc = skein_task_spawn(&program->life, &scope, "http-main", start_and_serve, program,
                              SKEIN_STACK_LARGE);
    if (rc == 0)
        rc = skein_spawn(&scope, "signals", watch_signals, program, SKEIN_STACK_SMALL);
    if (rc == 0)
        (void)!skein_task_join(&program->life, SKEIN_NEVER, &rc);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    stop_all(program);
    /* A start that a signal has interrupted did not fail. */
    return program->stop_signal ? 0 : rc;
}

static int
add_rows(struct skein_http_router *router, const struct skein_http_route_row *rows,
         char out_why[SKEIN_WHY_BYTES_MAX])
{
    for (const struct skein_http_route_row *row = rows; row->pattern; row++) {
        const char *fault;
        int rc;
        if (row->method && strcmp(row->method, SKEIN_HTTP_USE) == 0) {
            rc = skein_http_use(router, row->pattern, row->handler, row->arg);
            fault = "needs a handler, and a prefix such as /users, without :name or *";
        } else {
            rc = skein_http_route(router, row->method, row->pattern, row->handler, row->arg);
            fault = "needs a handler, a method such as GET, and a pattern such as /users/:id";
        }
        if (rc == -SKEIN_EEXIST)
            fault = "matches the same requests as an earlier route; remove one of them";
        if (rc < 0) {
            snprintf(out_why, SKEIN_WHY_BYTES_MAX, "the route \"%.32s %.200s\" %s",
                     row->method ? row->method : "(any)", row->pattern, fault);
            return rc;
        }
    }
    return 0;
}

int
http_add_routes(struct skein_http_server_options *server, const struct skein_http_route_row *rows,
                struct skein_http_router **out_router, char out_why[SKEIN_WHY_BYTES_MAX])
{
    if (!server->handler) {
        server->handler = skein_http_dispatch;
        server->arg = *out_router = skein_http_router_open();
    }
    return add_rows(server->arg, rows, out_why);
}

static int
add_admin_routes(struct program *program)
{
    const struct skein_http_main_options *options = &program->options;
    static const struct skein_http_route_row usual[] = {
        {"GET", "/healthz", skein_http_serve_healthz},
        {"GET", "/readyz", skein_http_serve_readyz},
        {"GET", "/metrics", skein_http_serve_metrics},
        {NULL},
    };
    if (!options->admin_listen || !options->admin_listen[0])
        return 0;
    program->admin_router = skein_http_router_open();
    int rc = add_rows(program->admin_router, usual, program->why);
    if (rc == 0 && options->admin_routes)
        rc = add_rows(program->admin_router, options->admin_routes, program->why);
    return rc;
}

static int
run_shards(struct program *program)
{
    const struct skein_http_main_options *options = &program->options;
    if (!options->server.listen) {
        snprintf(program->why, sizeof(program->why), "the option `listen` is not set");
        return -SKEIN_EINVALID;
    }
    /* With nothing to reload, SIGHUP keeps its usual effect. */
    const int signals[] = {SIGTERM, SIGINT, SIGHUP};
    bool reloads = options->server.tls || options->reload;
    int rc = skein_signals_open(&program->signals, signals, reloads ? 3 : 2);
    if (rc < 0) {
        snprintf(program->why, sizeof(program->why), "cannot catch signals: %s",
                 skein_error_text(rc));
        return rc;
    }
    struct skein_runtime_options runtime = options->runtime;
    if (options->shard_count > 0) {
        runtime.shard_count = options->shard_count;
        /* Pin threads only if CPUs were given. Otherwise all services on a machine would be pinned
         * to its first CPUs. */
        runtime.pin = runtime.pin && runtime.cpus;
    }
    int result = 0;
    watchdog_limit_shutdown(http_after(options->stop_delay_ns, options->drain_ns));
    rc = skein_runtime_run(&runtime, serve_until_signal, program, &result, program->why);
    watchdog_limit_shutdown(0);
    return rc < 0 ? rc : result;
}

static void
report_failure(const struct program *program, int rc)
{
    const char *why = program->why[0] ? program->why : skein_error_text(rc);
    if (program->options.log_format == SKEIN_LOG_JSON && skein_log_enabled(SKEIN_LOG_ERROR))
        skein_log(SKEIN_LOG_ERROR, "main", "failed", "code=%s why=\"%s\"", skein_error_name(rc),
                  why);
    else
        fprintf(stderr, "%s: %s\n", name_of(program), why);
}

static int
run_program(struct program *program)
{
    struct skein_http_main_options *options = &program->options;
    if (options->server.tls_reload_ns == 0)
        options->server.tls_reload_ns = RELOAD_NS;
    if (options->drain_ns == 0)
        options->drain_ns = DRAIN_NS;
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_INFO);
    if (program->is_service)
        sink = skein_log_stderr_as(SKEIN_LOG_INFO, options->log_format);
    /* The plain skein_http_main has no rate limit on its log, because its programs write their own
     * access logs there. */
    else
        sink.lines_per_second = 0;
    sink.levels = options->log_levels;
    struct skein_log_sink *before = skein_log_set_sink(&sink);
    if (before)
        skein_log_set_sink(before);

    int rc = options_refuse(OPTIONS_FAULT(http_main_options, options), program->why);
    if (rc == 0 && options->routes)
        rc = http_add_routes(&options->server, options->routes, &program->router, program->why);
    if (rc == 0)
        rc = add_admin_routes(program);
    if (rc == 0)
        rc = run_shards(program);
    if (rc < 0)
        report_failure(program, rc);
    skein_signals_close(program->signals);
    skein_http_router_close(program->router);
    skein_http_router_close(program->admin_router);
    skein_log_set_sink(before);
    return rc < 0;
}

int
skein_http_main(const struct skein_http_server_options *options)
{
    struct program program = {.options = SKEIN_HTTP_MAIN_OPTIONS_INIT};
    program.options.server = *options;
    return run_program(&program);
}

int
http_main_service(const struct skein_http_main_options *options,
                  const struct http_telemetry *telemetry)
{
    struct program program = {.options = *options, .is_service = true, .telemetry_ops = telemetry};
    program.readiness.governs_grpc = options->grpc_follows_readiness;
    limits_raise_descriptors();
    return run_program(&program);
}

/* If the telemetry layer is built, it defines this function instead. */
#ifdef WITHOUT_TELEMETRY

int
skein_http_main_with(const struct skein_http_main_options *options)
{
    return http_main_service(options, NULL);
}
#endif
