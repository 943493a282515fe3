/* SPDX-License-Identifier: Apache-2.0 */
#include "node/loading.h"

#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "disk/progress.h"
#include "net/addr.h"
#include "net/listen.h"
#include "net/notify.h"
#include "node/settings.h"
#include "obs/log.h"
#include "skein/file.h"
#include "skein/http.h"
#include "skein/shard.h"
#include "skein/tls.h"

#define TURN_NS UINT64_C(1000000000)
#define IDLE_TURNS_MAX 10u
#define LOG_TURNS 10u
#define CONNECTION_COUNT_MAX 256

struct client {
    struct node_loading *loading;
    int handle;
};

/* One error ends the connection, so that the client's next attempt may go to another node. */
static void
client_main(void *arg)
{
    struct client *client = arg;
    struct skein_stream *stream = skein_stream_from_socket(client->handle);
    uint64_t deadline_ns = skein_deadline_in(2 * TURN_NS);
    char buffer[4096];
    (void)!skein_stream_read(stream, buffer, sizeof buffer, skein_deadline_in(TURN_NS));
    int count = snprintf(buffer, sizeof buffer, "-LOADING %s\r\n", client->loading->text);
    bool is_open = skein_stream_write(stream, buffer, (size_t)count, deadline_ns) == 0 &&
                   skein_stream_shutdown(stream, deadline_ns) == 0;
    /* Closing with unread input would reset the connection, and lose the error. */
    while (is_open && skein_now_ns() < deadline_ns && !skein_cancelled())
        is_open = skein_stream_read(stream, buffer, sizeof buffer, deadline_ns) > 0;
    skein_stream_close(stream);
    skein_acceptor_release(&client->loading->acceptor);
    mem_free(client);
}

static void
accept_main(void *arg)
{
    struct node_loading *loading = arg;
    int listener = net_listen(&loading->settings->listen, CONNECTION_COUNT_MAX), handle;
    if (listener < 0)
        return;
    skein_acceptor_init(&loading->acceptor, listener, CONNECTION_COUNT_MAX);
    while ((handle = skein_acceptor_accept(&loading->acceptor, NULL, SKEIN_NEVER)) >= 0) {
        struct client *client = mem_alloc(sizeof *client);
        *client = (struct client){loading, handle};
        if (skein_spawn(&loading->clients, "loading", client_main, client, SKEIN_STACK_SMALL) == 0)
            continue;
        mem_free(client);
        skein_close(handle);
        skein_acceptor_release(&loading->acceptor);
    }
    skein_close(listener);
}

/* A supervisor's liveness probe passes while the load advances, however long it takes. */
static int
answer_http(struct skein_http_exchange *x, void *arg)
{
    const struct node_loading *loading = arg;
    skein_http_set_header(x, "Connection", "close");
    skein_http_set_header(x, "Cache-Control", "no-store");
    /* A build may lack the JSON library, and our own text needs no escapes. */
    char body[sizeof loading->text + 64] = "{\"status\":\"ok\"}";
    bool is_alive = strcmp(skein_http_path(x), "/healthz") == 0 && !loading->has_stalled;
    if (!is_alive)
        snprintf(body, sizeof body, "{\"error\":\"loading\",\"message\":\"%s\"}", loading->text);
    return skein_http_reply(x, is_alive ? 200 : 503, "application/json", body, strlen(body));
}

static void
open_ports(struct node_loading *loading)
{
    const struct node_settings *settings = loading->settings;
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    const struct skein_tls_options tls = {
        .certificate = {.chain_file = settings->admin.tls_certificate_file,
                        .key_file = settings->admin.tls_key_file},
        .allow_tls12 = settings->allow_tls12};
    char listen[NET_ADDR_TEXT_BYTES];
    if (loading->speaks_resp && settings->listen.port)
        (void)!skein_spawn(&loading->clients, "loading", accept_main, loading, SKEIN_STACK_SMALL);
    if (!settings->admin.has_http || settings->admin.http.port == 0)
        return;
    options.name = "loading";
    options.listen = net_addr_format(&settings->admin.http, listen);
    options.tls = tls.certificate.chain_file ? &tls : NULL;
    options.handler = answer_http;
    options.arg = loading;
    options.all_shards = false;
    options.connection_count_max = CONNECTION_COUNT_MAX;
    if (skein_http_server_start(&loading->http, &options, NULL) < 0)
        loading->http = NULL;
}

static void
report(struct node_loading *loading, const struct progress_figures *task, bool logs)
{
    char figures[PROGRESS_TEXT_BYTES], status[sizeof loading->text + 8];
    uint32_t node = loading->settings->replica.node;
    progress_format(task->done_bytes, task->total_bytes, task->left_s, figures);
    snprintf(loading->text, sizeof loading->text, "node %u is loading its data: %s", node, figures);
    if (!logs)
        return;
    obs_log(OBS_INFO, "serve", "loading", "node=%u phase=\"%s\" progress=\"%s\"", node, task->phase,
            figures);
    snprintf(status, sizeof status, "STATUS=%s", loading->text);
    notify_manager(status);
}

static void
loading_main(void *arg)
{
    struct node_loading *loading = arg;
    struct progress_board *board = loading->settings->replica.progress;
    struct progress_watch watch = progress_watch_begin(board, PROGRESS_ANY);
    uint32_t report_count = 0, idle_count = 0;
    for (uint64_t until_ns = skein_deadline_in(2 * TURN_NS);
         !loading->is_over && skein_wait(&loading->wake, until_ns) == -SKEIN_ETIMEDOUT;
         until_ns = skein_deadline_in(TURN_NS)) {
        struct progress_figures task;
        loading->has_stalled = progress_has_stalled(&watch);
        if (progress_list(board, PROGRESS_OF(PROGRESS_LOAD), &task, 1) == 0) {
            /* The load has met damage, and the node now waits for its peers. */
            if (report_count > 0 && ++idle_count == IDLE_TURNS_MAX)
                break;
            continue;
        }
        idle_count = 0;
        report(loading, &task, report_count % LOG_TURNS == 0);
        if (report_count++ == 0)
            open_ports(loading);
    }
    skein_shield(true);
    skein_scope_cancel(&loading->clients);
    skein_scope_join(&loading->clients);
    if (loading->http)
        skein_http_server_stop(loading->http, 0);
    if (report_count > 0)
        notify_manager("STATUS=");
    skein_shield(false);
}

void
node_loading_begin(struct node_loading *loading, const struct node_settings *settings)
{
    *loading = (struct node_loading){.settings = settings};
    skein_scope_init(&loading->scope);
    skein_scope_init(&loading->clients);
    skein_waitq_init(&loading->wake);
    /* Without the fiber, the node loads in silence. */
    (void)!skein_spawn(&loading->scope, "loading", loading_main, loading, SKEIN_STACK_LARGE);
}

void
node_loading_end(struct node_loading *loading)
{
    if (loading->is_over)
        return;
    loading->is_over = true;
    skein_wake_all(&loading->wake);
    skein_scope_join(&loading->scope);
}
