/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A service of skein/http_main.h on two shards: options, hooks, probes, values of a request, files,
 * and a reverse proxy whose back end is the service itself. A fiber of shard 0 is its client, and
 * ends it with SIGTERM. The port is $COMPAT_PORT + 10.
 */
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <skein/core.h>
#include <skein/http_main.h>
#include <skein/http_middleware.h>
#include <skein/http_proxy.h>

#define SECOND UINT64_C(1000000000)
#define SOON skein_deadline_in(20 * SECOND)
#define CHECK(condition) \
    ((condition) ? (void)0 : (fprintf(stderr, "line %d: %s\n", __LINE__, #condition), _exit(1)))

static struct settings {
    struct skein_http_main_options service;
    struct skein_text_list accounts;
    enum { FAST, SAFE } mode;
    double share;
} settings = {SKEIN_HTTP_MAIN_OPTIONS_INIT};

static const struct skein_option rows[] = {
    SKEIN_HTTP_MAIN_ROWS(struct settings, service),
    {"accounts", "LIST", NULL, "Who may log in.", skein_option_list,
     SKEIN_OPTION_FIELD(struct settings, accounts)},
    {"mode", "fast|safe", "fast", "A choice.", skein_option_choice,
     SKEIN_OPTION_FIELD(struct settings, mode)},
    {"share", "FRACTION", "1", "A fraction.", skein_option_fraction,
     SKEIN_OPTION_FIELD(struct settings, share)},
};

static struct skein_http_proxy *proxy;
static char base[40];
static atomic_int started, stopped, reloaded, live_values, is_healthy;

/* ---- handlers ---- */

static void
forget_greeting(void *text)
{
    free(text);
    live_values--;
}

static const struct skein_local greeting = {forget_greeting};

static int
choose_greeting(struct skein_http_exchange *x, void *arg)
{
    if (skein_http_header(x, "x-greeting")) {
        live_values++;
        skein_http_set_value(x, &greeting, strdup(skein_http_header(x, "x-greeting")));
    }
    return skein_http_next(x);
}

static int
greet(struct skein_http_exchange *x, void *arg)
{
    const char *word = skein_http_value(x, &greeting),
               *from = skein_http_header(x, "x-forwarded-for");
    char text[200];
    CHECK(*(unsigned *)skein_http_main_state() == skein_shard_index() + 1);
    snprintf(text, sizeof text, "%s %s, %s via %s", word ? word : "hi", skein_http_user(x),
             skein_http_param(x, "name"), from ? from : "-");
    return skein_http_reply_text(x, 200, text);
}

static int
pass_politely(struct skein_http_exchange *x, void *arg)
{
    return skein_http_proxy_pass_with(x, proxy, &(struct skein_http_field){"x-greeting", "dear"},
                                      1);
}

static int
upload(struct skein_http_exchange *x, void *arg)
{
    CHECK(skein_http_save_body(x, "upload.txt", SOON) == 4);
    return skein_http_send_file(
        x, "upload.txt",
        &(struct skein_http_send_file_options){.root = ".", .download_name = "a.txt"});
}

/* ---- the client ---- */

/* Returns the status. @expected may be NULL. */
static int
ask(struct skein_http_client *client, const char *path, const char *word, const char *body,
    const char *expected)
{
    const struct skein_http_field fields[] = {{"authorization", "Basic Ym9iOnR3bw=="},
                                              {"x-greeting", word}}; /* bob:two */
    char url[200];
    const char *text;
    struct skein_http_exchange *x;
    snprintf(url, sizeof url, "%s%s", base, path);
    const struct skein_http_request request = {body ? "PUT" : "GET", url,  fields,
                                               word ? 2 : 1,         body, body ? strlen(body) : 0};
    if (skein_http_fetch(client, &request, &x, SOON) < 0)
        return 0;
    int status = skein_http_status(x);
    CHECK(skein_http_body(x, &text, NULL, SOON) == 0 && (!expected || strcmp(text, expected) == 0));
    skein_http_close(x);
    return status;
}

#define AWAIT(condition)               \
    for (int i = 0; !(condition); i++) \
    CHECK(i < 2000 && skein_sleep(skein_deadline_in(SECOND / 100)) == 0)

static void
client_main(void *arg)
{
    struct skein_http_client *client;
    char path[64] = "/own/";
    CHECK(skein_http_client_open(&client, NULL) == 0 &&
          skein_http_encode(path + 5, 59, "a b") == 5);
    AWAIT(ask(client, "/healthz", NULL, NULL, NULL) == 200);
    CHECK(started == 2 && ask(client, "/readyz", NULL, NULL, NULL) == 503);
    is_healthy = true;
    AWAIT(ask(client, "/readyz", NULL, NULL, NULL) == 200);
    CHECK(ask(client, path, "hello", NULL, "hello bob, a b via -") == 200);
    CHECK(ask(client, path, NULL, NULL, "hi bob, a b via -") == 200);
    CHECK(ask(client, "/plain/c", "hello", NULL, "hello bob, c via 127.0.0.1") == 200);
    CHECK(ask(client, "/polite/d", "hello", NULL, "dear bob, d via 127.0.0.1") == 200);
    CHECK(ask(client, "/upload", NULL, "text", "text") == 200 &&
          ask(client, "/dashboard", NULL, NULL, NULL) == 200);
    kill(getpid(), SIGHUP);
    AWAIT(reloaded == 1 && live_values == 0);
    skein_http_client_close(client);
    kill(getpid(), SIGTERM);
}

/* ---- hooks ---- */

static int
check_health(void *arg, char detail[256])
{
    return is_healthy ? 0 : -SKEIN_EAGAIN;
}

static int
start(void *state, struct skein_scope *scope, void *arg, char why[SKEIN_WHY_BYTES_MAX])
{
    CHECK(arg == base && *(unsigned *)state == 0 && started++ == (int)skein_shard_index());
    *(unsigned *)state = skein_shard_index() + 1;
    CHECK(skein_health_watch(skein_http_main_health(), scope, "own", check_health, NULL,
                             SECOND / 50) == 0);
    return skein_shard_index() ? 0
                               : skein_spawn(scope, "client", client_main, NULL, SKEIN_STACK_HUGE);
}

static void
stop(void *state, void *arg)
{
    CHECK(*(unsigned *)state == 2u - stopped++);
}

static void
reload(void *arg)
{
    reloaded++;
}

int
main(void)
{
    char why[SKEIN_WHY_BYTES], url[60];
    snprintf(base, sizeof base, "http://127.0.0.1:%d",
             (getenv("COMPAT_PORT") ? atoi(getenv("COMPAT_PORT")) : 7560) + 10);
    snprintf(url, sizeof url, "%s/own/", base);
    char *argv[] = {"web_service",
                    "--listen",
                    base + 7,
                    "--shards=2",
                    "--log-level=warn,http=error",
                    "--log-format=json",
                    "--drain-ms=5000",
                    "--accounts=ann:one, bob:two",
                    "--mode=safe",
                    "--share=25%",
                    NULL};
    const struct skein_config_schema schema = {.options = rows,
                                               .option_count = sizeof rows / sizeof *rows,
                                               .settings_bytes = sizeof settings};
    struct skein_config *config = skein_config_load_or_exit(&schema, 10, argv, &settings, NULL);
    CHECK(settings.accounts.count == 2 && settings.mode == SAFE && settings.share == 0.25 &&
          settings.service.drain_ns == 5 * SECOND);
    CHECK(skein_http_proxy_open(&proxy, &(struct skein_http_proxy_options){.url = url}, why) == 0);

    struct skein_http_auth_options auth = {.check = skein_http_check_accounts,
                                           .arg = settings.accounts.items};
    const struct skein_http_route_row routes[] = {
        {SKEIN_HTTP_USE, "/own", skein_http_basic_auth, &auth},
        {SKEIN_HTTP_USE, "/own", choose_greeting},
        {"GET", "/own/:name", greet},
        {NULL, "/plain/*", skein_http_proxy_pass, proxy},
        {NULL, "/polite/*", pass_politely},
        {"PUT", "/upload", upload},
        {"GET", "/healthz", skein_http_serve_healthz},
        {"GET", "/readyz", skein_http_serve_readyz},
        {"GET", "/dashboard", skein_http_serve_dashboard},
        {NULL},
    };
    struct skein_http_main_options *options = &settings.service;
    options->routes = routes;
    options->state_bytes = sizeof(unsigned);
    options->start = start;
    options->stop = stop;
    options->reload = reload;
    options->arg = base;
    CHECK(skein_http_main_with(options) == 0 && stopped == 2 && reloaded == 1);
    skein_http_proxy_close(proxy);
    skein_config_close(config);
    puts("passed");
    return 0;
}
