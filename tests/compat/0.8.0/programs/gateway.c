/* SPDX-License-Identifier: Apache-2.0 */
/*
 * skein_http_main_with_extras and the other options that begin with struct_bytes: a second port for
 * probes, a proxy with a hook and trusted headers, and an access log with the real client. Each
 * struct claims the size that it has in this release, as it would in a program that was not
 * compiled again. A fiber of the service is its client. The ports are $COMPAT_PORT + 10 and 11.
 */
#define SKEIN_NO_OLD_FORMS
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <skein/core.h>
#include <skein/http_main.h>
#include <skein/http_middleware.h>
#include <skein/http_proxy.h>
#include <skein/json.h>

#define SOON skein_deadline_in(20 * SKEIN_SECOND)
#define CHECK(condition)   \
    ((condition) ? (void)0 \
                 : (fprintf(stderr, "line %d: %s: %s\n", __LINE__, #condition, last), _exit(1)))
#define AWAIT(condition)               \
    for (int i = 0; !(condition); i++) \
    CHECK(i < 2000 && skein_sleep(skein_deadline_in(10 * SKEIN_MS)) == 0)
#define BYTES_UP_TO(value, field) \
    ((offsetof(typeof(value), field) + sizeof(value).field + 7) / 8 * 8)
#define TRACE_ID "4bf92f3577b34da6a3ce929d0e0e4736"

static struct settings {
    struct skein_http_main_options service;
    struct skein_http_main_extras extras;
} settings = {SKEIN_HTTP_MAIN_OPTIONS_INIT, SKEIN_HTTP_MAIN_EXTRAS_INIT};

static const struct skein_option rows[] = {SKEIN_HTTP_MAIN_ROWS(struct settings, service),
                                           SKEIN_HTTP_MAIN_EXTRAS_ROWS(struct settings, extras)};

static char own[32], admin[32],
    last[SKEIN_WHY_BYTES_MAX]; /* `last` is the latest response, as "its x-seen header|its body" */
static bool has_logged, has_finished;

static int
show_headers(struct skein_http_exchange *x, void *arg)
{
    struct skein_json json;
    skein_http_begin_json(x, &json);
    skein_json_array(&json, NULL);
    skein_json_text(&json, NULL, skein_http_header(x, "x-forwarded-port"));
    skein_json_text(&json, NULL, skein_http_header(x, "x-scheme"));
    if (!skein_http_query(x, "unfinished"))
        skein_json_end(&json);
    return skein_http_end_json(x, 200, &json);
}

static int
refuse(struct skein_http_exchange *x, void *arg)
{
    return skein_http_reply_problem(x, 403, "not \"here\"");
}

static int
on_response(struct skein_http_exchange *x, const struct skein_http_exchange *backend, void *arg)
{
    return skein_http_status(backend) == 200 ? skein_http_set_header(x, "x-seen", arg)
                                             : -SKEIN_ENOTFOUND;
}

static void
on_log_line(void *owner, const char *line, uint64_t bytes)
{
    char text[1024];
    snprintf(text, sizeof text, "%.*s", (int)bytes, line);
    has_logged |= strstr(text, "client=203.0.113.9") && strstr(text, TRACE_ID);
}

static int
ask(const char *address, const char *path)
{
    const struct skein_http_field fields[] = {
        {"x-forwarded-for", "203.0.113.9"},
        {"x-forwarded-port", "443"},
        {"x-scheme", "https"},
        {"traceparent", "00-" TRACE_ID "-00f067aa0ba902b7-01"}};
    char url[100];
    const char *text;
    struct skein_http_client *client;
    struct skein_http_exchange *x;
    int status = 0;
    snprintf(url, sizeof url, "http://%s%s", address, path);
    CHECK(skein_http_client_open_why(&client, NULL, last) == 0);
    if (skein_http_fetch(client, &(struct skein_http_request){"GET", url, fields, 4}, &x, SOON) ==
        0) {
        CHECK(skein_http_body(x, &text, NULL, SOON) == 0);
        snprintf(last, sizeof last, "%s|%s", skein_http_header(x, "x-seen") ?: "", text);
        status = skein_http_status(x);
        skein_http_close(x);
    }
    skein_http_client_close(client);
    return status;
}

static void
client_main(void *arg)
{
    AWAIT(ask(admin, "/readyz") == 200);
    CHECK(ask(admin, "/healthz") == 200 && ask(admin, "/metrics") == 200 &&
          ask(admin, "/own/headers") == 404);
    CHECK(ask(admin, "/extra") == 403 && strcmp(last, "|{\"error\":\"not \\\"here\\\"\"}") == 0);
    CHECK(ask(own, "/metrics") == 404 && strcmp(last, "|{\"error\":\"Not Found\"}") == 0);
    CHECK(ask(own, "/own/headers") == 200 && strcmp(last, "|[\"443\",\"https\"]") == 0 &&
          ask(own, "/own/headers?unfinished=1") == 500);
    CHECK(ask(own, "/via/headers") == 200 && strcmp(last, "by the hook|[\"443\",null]") == 0);
    CHECK(ask(own, "/own/refusal") == 403 && ask(own, "/via/refusal") == 404);
    AWAIT(has_logged);
    has_finished = true;
    kill(getpid(), SIGTERM);
}

static int
start(void *state, struct skein_scope *scope, void *arg, char why[SKEIN_WHY_BYTES_MAX])
{
    return skein_spawn(scope, "client", client_main, NULL, SKEIN_STACK_HUGE);
}

int
main(void)
{
    int port = (getenv("COMPAT_PORT") ? atoi(getenv("COMPAT_PORT")) : 7560) + 10;
    char url[60];
    snprintf(own, sizeof own, "127.0.0.1:%d", port),
        snprintf(admin, sizeof admin, "127.0.0.1:%d", port + 1);
    snprintf(url, sizeof url, "http://%s/own/", own);
    char *argv[] = {"gateway",    "--listen",           own, "--admin-listen", admin,
                    "--shards=1", "--helper-threads=3", NULL};
    const struct skein_config_schema schema = {.options = rows,
                                               .option_count = sizeof rows / sizeof *rows,
                                               .settings_bytes = sizeof settings};
    struct skein_config *config = skein_config_load_or_exit(&schema, 7, argv, &settings, NULL);
    CHECK(settings.extras.runtime.helper_count == 3 &&
          strcmp(settings.extras.admin_listen, admin) == 0);

    const struct skein_http_proxy_options backend = {.url = url, .proxies.trusted = "127.0.0.1"};
    struct skein_http_proxy_extras extras = SKEIN_HTTP_PROXY_EXTRAS_INIT;
    struct skein_http_proxy *proxy;
    CHECK(skein_http_proxy_open_with(&proxy, &backend, &(struct skein_http_proxy_extras){0},
                                     last) == -SKEIN_EINVALID);
    extras.struct_bytes = BYTES_UP_TO(extras, arg);
    extras.trusted_headers = "X-Forwarded-Port";
    extras.on_response = on_response;
    extras.arg = "by the hook";
    CHECK(skein_http_proxy_open_with(&proxy, &backend, &extras, last) == 0);

    struct skein_http_access_log_options log = SKEIN_HTTP_ACCESS_LOG_OPTIONS_INIT;
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_INFO);
    log.struct_bytes = BYTES_UP_TO(log, trace_id);
    log.proxies.trusted = "127.0.0.1";
    log.trace_id = true;
    sink.write = on_log_line;
    skein_log_set_sink(&sink);

    const struct skein_http_route_row routes[] = {
        {SKEIN_HTTP_USE, "/via", skein_http_access_log_with, &log},
        {NULL, "/via/*", skein_http_proxy_pass, proxy},
        {"GET", "/own/headers", show_headers},
        {"GET", "/own/refusal", refuse},
        {NULL},
    };
    settings.service.routes = routes;
    settings.service.server.on_error = skein_http_errors_as_json;
    settings.service.start = start;
    settings.extras.struct_bytes = BYTES_UP_TO(settings.extras, admin_routes);
    settings.extras.admin_routes =
        (const struct skein_http_route_row[]){{"GET", "/extra", refuse}, {NULL}};
    CHECK(skein_http_main_with_extras(&settings.service, &settings.extras) == 0 && has_finished);
    skein_http_proxy_close(proxy);
    skein_config_close(config);
    puts("passed");
    return 0;
}
