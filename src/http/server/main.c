/* SPDX-License-Identifier: Apache-2.0 */
/* A complete server program around a handler. */
#include <signal.h>
#include <stdio.h>

#include "http/server/server.h"
#include "skein/log.h"
#include "skein/process.h"

#define DRAIN_NS (10 * SECOND_NS)
#define RELOAD_NS SECOND_NS

struct program {
    const struct skein_http_server_options *options;
    struct skein_signals *signals;
    char why[SKEIN_WHY_BYTES];
};

static int
serve_until_signal(void *arg)
{
    struct program *program = arg;
    struct skein_http_server *server;
    struct skein_signal signal;
    char text[SKEIN_ENDPOINT_TEXT_BYTES];
    struct skein_http_server_options options = *program->options;
    if (options.tls_reload_ns == 0)
        options.tls_reload_ns = RELOAD_NS;
    int rc = skein_http_server_start(&server, &options, program->why);
    if (rc < 0)
        return rc;
    printf("listening on %s\n", skein_net_format(&server->endpoint, text));
    fflush(stdout);
    while (skein_signals_next(program->signals, &signal, SKEIN_NEVER) == 0 &&
           signal.number == SIGHUP)
        http_reload_now(server);
    skein_http_server_stop(server, skein_deadline_in(DRAIN_NS));
    return 0;
}

int
skein_http_main(const struct skein_http_server_options *options)
{
    struct skein_runtime_options runtime = SKEIN_RUNTIME_OPTIONS_INIT;
    struct program program = {options, NULL, "the option `listen` is not set"};
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_INFO);
    struct skein_log_sink *before = skein_log_set_sink(&sink);
    sink.lines_per_second = 0; /* an access log has to be complete */
    if (before)
        skein_log_set_sink(before);
    /* Polling speeds up calls between shards. Requests make none, so it would only burn CPU. */
    runtime.idle_poll_ns = 0;
    int result = 0;
    int rc = options->listen ? 0 : -SKEIN_EINVALID;
    /* Without TLS there is nothing to reload, and SIGHUP keeps its usual effect. */
    const int signals[] = {SIGTERM, SIGINT, SIGHUP};
    if (rc == 0 && (rc = skein_signals_open(&program.signals, signals, options->tls ? 3 : 2)) < 0)
        snprintf(program.why, sizeof(program.why), "cannot catch signals: %s",
                 skein_error_text(rc));
    if (rc == 0)
        rc = skein_runtime_run(&runtime, serve_until_signal, &program, &result, program.why);
    if (rc < 0 || result < 0)
        fprintf(stderr, "%s: %s\n", options->name ? options->name : "http", program.why);
    skein_signals_close(program.signals);
    skein_log_set_sink(before);
    return rc < 0 || result < 0;
}
