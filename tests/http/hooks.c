/* SPDX-License-Identifier: Apache-2.0 */
/* A service for main_test.py. It prints when its hooks run, and misbehaves as its options say. */
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/units.h"
#include "skein/file.h"
#include "skein/http_form.h"
#include "skein/http_main.h"
#include "skein/http_middleware.h"
#include "skein/net.h"
#include "skein/rpc.h"

enum fault { NONE, EXPLAINED, SILENT, HANG, DUPLICATE, PREFIX };

static struct settings {
    struct skein_http_main_options main;
    const char *own_listen;
    enum fault fault;
    bool own_sink;
} settings = {SKEIN_HTTP_MAIN_OPTIONS_INIT};

static const struct skein_option options[] = {
    SKEIN_HTTP_MAIN_ROWS(struct settings, main),
    {"own-listen", "ADDRESS", NULL, "The start hook serves the readiness probe here.",
     skein_option_text, SKEIN_OPTION_FIELD(struct settings, own_listen)},
    {"connections", "N", "10000", "The limit of each shard.", skein_option_number,
     SKEIN_OPTION_FIELD(struct settings, main.server.connection_count_max), 1, 10000},
    {"shards", "N", "3", "This row replaces the usual one.", skein_option_number,
     SKEIN_OPTION_FIELD(struct settings, main.shard_count), 1, 3},
    {"fault", "none|explained|silent|hang|duplicate|prefix", "none", "What goes wrong.",
     skein_option_choice, SKEIN_OPTION_FIELD(struct settings, fault)},
    {"own-sink", NULL, NULL, "Set a sink for JSON before the start.", skein_option_switch,
     SKEIN_OPTION_FIELD(struct settings, own_sink)},
};

struct shard {
    bool is_dead, is_cold;
};

static struct skein_http_server *own_server;

static void
say(const char *event)
{
    printf("hook %s %u\n", event, skein_shard_index());
    fflush(stdout);
}

static int
check_flag(void *flag, char out_detail[256])
{
    snprintf(out_detail, 256, "a \"private\" detail");
    return *(bool *)flag ? -SKEIN_EAGAIN : 0;
}

static void
idle(void *arg)
{
    (void)skein_sleep(SKEIN_NEVER);
    say("fiber");
}

static int
start(void *state, struct skein_scope *scope, void *arg, char why[SKEIN_WHY_BYTES_MAX])
{
    struct shard *shard = state;
    struct skein_health *health = skein_http_main_health();
    skein_assert(state == skein_http_main_state() && arg == &settings);
    say("start");
    skein_assert(skein_spawn(scope, "idle", idle, NULL, SKEIN_STACK_SMALL) == 0);
    skein_assert(
        skein_health_add(health, "alive", SKEIN_HEALTH_LIVE, check_flag, &shard->is_dead) == 0);
    skein_assert(
        skein_health_watch(health, scope, "warm", check_flag, &shard->is_cold, 20 * MS_NS) == 0);
    skein_assert(skein_health_watch(health, scope, "warm", check_flag, NULL, 0) == -SKEIN_EEXIST);
    if (skein_shard_index() == 0 && settings.own_listen) {
        struct skein_http_server_options own = {.listen = settings.own_listen,
                                                .handler = skein_http_serve_readyz};
        skein_assert(skein_http_server_start(&own_server, &own, NULL) == 0);
    }
    if (skein_shard_index() != 1 || settings.fault == NONE)
        return 0;
    if (settings.fault == EXPLAINED)
        snprintf(why, SKEIN_WHY_BYTES_MAX, "the \"pump\" is missing");
    return settings.fault == HANG ? skein_sleep(SKEIN_NEVER) : -SKEIN_ENOTFOUND;
}

static void
stop(void *state, void *arg)
{
    skein_assert(state == skein_http_main_state());
    say("stop");
    if (skein_shard_index() == 0)
        skein_http_server_stop(own_server, 0);
}

static void
reload(void *arg)
{
    say("reload");
}

static int64_t
set_here(void *word)
{
    struct shard *shard = skein_http_main_state();
    *shard = (struct shard){strcmp(word, "dead") == 0, strcmp(word, "cold") == 0};
    return 0;
}

static int
set(struct skein_http_exchange *x, void *arg)
{
    return (int)skein_call(2, set_here, (void *)skein_http_param(x, "word"), SKEIN_NEVER);
}

static int
save(struct skein_http_exchange *x, void *arg)
{
    struct skein_http_multipart *form;
    struct skein_http_part part;
    int64_t bytes = -SKEIN_EINVALID;
    skein_http_limit_body(x, 300000, SKEIN_NEVER);
    if (skein_http_multipart_open(x, 0, &form) < 0)
        bytes = skein_http_save_body(x, "uploads/file", SKEIN_NEVER);
    else if (skein_http_multipart_next(form, &part, SKEIN_NEVER) > 0)
        bytes = skein_http_multipart_save(form, "uploads/file", SKEIN_NEVER);
    char text[24];
    snprintf(text, sizeof(text), "%d", (int)bytes);
    return bytes < 0 ? (int)bytes : skein_http_reply_text(x, 200, text);
}

static int64_t
meet(void *arg)
{
    atomic_int *count = arg;
    for (++*count; *count < 5;)
        usleep(1000);
    return 0;
}

static void
meet_on_helper(void *count)
{
    skein_assert(skein_work(meet, count) == 0);
}

/* It answers only if five helper threads run at once. */
static int
gather(struct skein_http_exchange *x, void *arg)
{
    atomic_int count = 0;
    struct skein_scope scope;
    skein_scope_init(&scope);
    for (int i = 0; i < 5; i++)
        skein_assert(skein_spawn(&scope, "meet", meet_on_helper, &count, SKEIN_STACK_SMALL) == 0);
    skein_scope_join(&scope);
    return 0;
}

/* It takes every descriptor that becomes free, as a busy proxy does, until its client leaves. */
static int
hoard(struct skein_http_exchange *x, void *arg)
{
    struct skein_endpoint backend;
    int handles[64];
    size_t count = 0;
    skein_assert(skein_net_parse(skein_http_query(x, "to"), &backend, NULL) == 0);
    while (skein_http_wait_gone(x, skein_deadline_in(MS_NS)) == -SKEIN_ETIMEDOUT) {
        for (int i = 0; i < 1000 && count < BASE_COUNT_OF(handles); i++) {
            if ((handles[count] = skein_net_connect(&backend, NULL, SKEIN_NEVER)) >= 0)
                count++;
            skein_yield();
        }
    }
    while (count > 0)
        skein_close(handles[--count]);
    return 0;
}

int
main(int argc, char **argv)
{
    const char *accounts[] = {"ann:a:b", "bob:word", "empty:", "bare", NULL};
    struct skein_http_auth_options auth = {.check = skein_http_check_accounts, .arg = accounts};
    struct skein_config_schema schema = {"HOOKS_", options, BASE_COUNT_OF(options)};
    struct skein_config *config = skein_config_load_or_exit(&schema, argc, argv, &settings, NULL);
    struct skein_http_access_log_options log = SKEIN_HTTP_ACCESS_LOG_OPTIONS_INIT;
    log.proxies.trusted = "127.0.0.1";
    log.trace_id = true;
    const struct skein_http_route_row admin_routes[] = {{"GET", "/gather", gather}, {NULL}};
#ifdef HAVE_RPC
    struct skein_rpc_server *rpc = skein_rpc_server_open(NULL);
#endif
    const struct skein_http_route_row routes[] = {
#ifdef HAVE_RPC
        {"POST", "/grpc.health.v1.Health/Check", skein_rpc_dispatch, rpc},
#endif
        {SKEIN_HTTP_USE, "/logged", skein_http_access_log_with, &log},
        {SKEIN_HTTP_USE, settings.fault == PREFIX ? "/a/*" : "/a", skein_http_basic_auth, &auth},
        {"GET", "/a/board", skein_http_serve_dashboard},
        {"GET", "/healthz", skein_http_serve_healthz},
        {"GET", settings.fault == DUPLICATE ? "/healthz" : "/readyz", skein_http_serve_readyz},
        {NULL, "/set/:word", set},
        {"PUT", "/save", save},
        {"GET", "/hoard", hoard},
        {NULL},
    };
    struct skein_log_sink sink = skein_log_stderr_as(SKEIN_LOG_INFO, SKEIN_LOG_JSON);
    skein_log_set_sink(settings.own_sink ? &sink : NULL);
    settings.main.routes = routes;
    settings.main.state_bytes = sizeof(struct shard);
    settings.main.start = start;
    settings.main.stop = stop;
    settings.main.reload = reload;
    settings.main.arg = &settings;
    settings.main.admin_routes = admin_routes;
    settings.main.grpc_follows_readiness = true;
    int status = skein_http_main_with(&settings.main);
#ifdef HAVE_RPC
    skein_rpc_server_close(rpc);
#endif
    skein_log_set_sink(NULL);
    skein_config_close(config);
    return status;
}
