/* SPDX-License-Identifier: Apache-2.0 */
/* A server's life: its part on each shard, its connections, and the graceful drain. */
#include "http/server/server.h"

#include <stdio.h>

#include "base/list.h"
#include "base/mem.h"
#include "base/options.h"
#include "core/owner.h"
#include "core/smp/call.h"
#include "http/h1/h1.h"
#include "http/h2/h2.h"
#include "http/server/main.h"
#include "net/listener.h"
#include "skein/http_client.h"
#include "skein/log.h"
#include "skein/timer.h"
#include "skein/tls.h"

struct http_front *
http_front_of(const struct skein_http_server *server)
{
    if (server->local)
        OWNER_CHECK(server->shard);
    return server->fronts[server->local ? 0 : skein_shard_index()];
}

/* Without an answer, a client that has used http:// could not know that nothing was done. */
static void
refuse_plaintext(struct http_conn *conn)
{
    static const char response[] =
        "HTTP/1.1 400 Bad Request\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n"
        "{\"error\":\"tls_required\",\"message\":\"this port requires TLS; use https://\"}\n";
    (void)!skein_stream_write(conn->stream, response, sizeof response - 1,
                              skein_deadline_in(conn->front->options->head_ns));
}

/* Out of line, so that its error text is not on the stack of every connection. */
static __attribute__((noinline)) int
shake_hands(struct http_conn *conn)
{
    struct skein_tls_error error;
    int rc = skein_tls_accept(conn->front->server->tls, &conn->stream, &error,
                              skein_deadline_in(conn->front->options->head_ns));
    if (rc < 0) {
        conn->front->stats.handshake_failed_count++;
        skein_log(SKEIN_LOG_INFO, "http", "TLS handshake failed", "error=\"%s\"", error.text);
        if (error.failure == SKEIN_TLS_NOT_TLS)
            refuse_plaintext(conn);
    }
    return rc;
}

/* Returns whether the connection is idle, and not at its end. */
static bool
begin_serving(struct http_conn *conn, const struct skein_addr *peer)
{
    bool is_secure = peer && conn->front->server->tls;
    if (!http_clients_enter(conn, peer) || (is_secure && shake_hands(conn) < 0))
        return false;
    const char *protocol = skein_stream_protocol(conn->stream);
    if (!conn->front->options->http2 || !protocol || strcmp(protocol, "h2") != 0)
        return h1_serve(conn, false);
    h2_serve(conn, NULL, 0);
    return false;
}

/* Parks an idle connection, or else serves it further. Returns false once it has ended. */
static bool
park_or_serve(struct http_conn *conn)
{
    while (!http_park(conn))
        if (!h1_serve(conn, true))
            return false;
    return true;
}

static void
close_conn(struct http_conn *conn)
{
    struct http_front *front = conn->front;
    http_clients_leave(conn);
    skein_stream_close(conn->stream);
    front->stats.connection_count--;
    front->accepted_count -= conn->share.is_accepted;
    if (conn->place)
        listener_release(conn->place);
    list_remove(&conn->link);
    mem_free(conn->peer);
    mem_free(conn);
    skein_wake_all(&front->conn_ended);
}

void
http_conn_resume(void *arg)
{
    struct http_conn *conn = arg;
    struct skein_abort_subscription stop = {0};
    conn->share.fiber = skein_fiber_self();
    skein_abort_attach(&conn->front->stop, &stop);
    if (!h1_serve(conn, true) || !park_or_serve(conn))
        close_conn(conn);
    skein_abort_unsubscribe(&stop);
}

/* @peer is NULL for a stream that the program has handed over. */
static void
serve(struct http_front *front, struct skein_stream *stream, const struct skein_addr *peer,
      struct listener_place *place)
{
    struct http_conn *conn = mem_alloc(sizeof(*conn));
    *conn = (struct http_conn){.front = front,
                               .stream = stream,
                               .aged_ns = http_age_deadline(front->options->age_ns_max),
                               .share.is_accepted = peer != NULL,
                               .parking.group = skein_group_self(),
                               .place = place};
    struct skein_abort_subscription stop = {0};
    list_push_back(&front->conns, &conn->link);
    front->stats.connection_count++;
    skein_abort_attach(&front->stop, &stop);
    if (!begin_serving(conn, peer) || !park_or_serve(conn))
        close_conn(conn);
    skein_abort_unsubscribe(&stop);
}

void
http_serve_accepted(struct http_front *front, struct skein_stream *stream,
                    const struct skein_addr *peer, struct listener_place *place)
{
    skein_assert(peer != NULL);
    serve(front, stream, peer, place);
}

void
skein_http_server_serve(struct skein_http_server *server, struct skein_stream *stream)
{
    OBJECT_CHECK(server);
    USAGE_INITIALIZED(stream, ops, "skein_stream_connect or skein_stream_init");
    serve(http_front_of(server), stream, NULL, NULL);
}

/* ---- on every shard ---- */

struct visit {
    struct skein_http_server *server;
    uint64_t deadline_ns;
};

static int64_t
front_open(void *arg)
{
    struct skein_http_server *server = ((struct visit *)arg)->server;
    struct http_front *front = mem_zalloc(sizeof(*front));
    front->server = server;
    front->options = &server->options;
    front->handle = http_handle;
    skein_budget_init(&front->budget, NULL, server->options.memory_bytes_max);
    list_init(&front->conns);
    skein_waitq_init(&front->conn_ended);
    skein_abort_init(&front->leave);
    skein_abort_init(&front->stop);
    skein_scope_init(&front->accepted);
    http_parked_init(&front->parked);
    http_clients_init(front);
    http_metrics_open(front);
    server->fronts[server->local ? 0 : skein_shard_index()] = front;
    return 0;
}

static int64_t
front_drain(void *arg)
{
    const struct visit *visit = arg;
    struct http_front *front = http_front_of(visit->server);
    if (!front)
        return 0;
    front->draining = true;
    skein_abort_request(&front->leave);
    list_for_each (link, &front->conns) {
        struct http_conn *conn = LIST_ENTRY(link, struct http_conn, link);
        if (conn->drain)
            conn->drain(conn->drain_arg);
    }
    while (!list_is_empty(&front->conns) && skein_wait(&front->conn_ended, visit->deadline_ns) == 0)
        continue;
    skein_abort_request(&front->stop);
    while (!list_is_empty(&front->conns))
        (void)!skein_wait(&front->conn_ended, SKEIN_NEVER);
    skein_scope_join(&front->accepted);
    return 0;
}

static int64_t
front_close(void *arg)
{
    struct http_front *front = http_front_of(((struct visit *)arg)->server);
    if (!front)
        return 0;
    while (front->proxy_clients) {
        struct http_proxy_client *entry = front->proxy_clients;
        front->proxy_clients = entry->next;
        skein_http_client_close(entry->client);
        mem_free(entry);
    }
    http_clients_deinit(front);
    http_metrics_close(front);
    h1_drop_spares(front);
    h2_blocks_deinit(&front->h2_blocks);
    http_facts_deinit(&front->file_facts);
    skein_budget_deinit(&front->budget);
    mem_free(front);
    return 0;
}

static int64_t
front_limit(void *arg)
{
    struct skein_http_server *server = ((struct visit *)arg)->server;
    http_clients_limit(http_front_of(server), server->client_bytes_max);
    return 0;
}

static int
on_shards(struct skein_http_server *server, int64_t (*fn)(void *arg), uint64_t deadline_ns)
{
    struct visit visit = {server, deadline_ns};
    return server->local ? (int)fn(&visit) : call_own_all(fn, &visit, SKEIN_NEVER);
}

/* For steps that must not be left out. A call fails only while its shard has no fiber to spare. */
static void
on_every_shard(struct skein_http_server *server, int64_t (*fn)(void *arg))
{
    struct visit visit = {server, 0};
    for (unsigned shard = 0; !server->local && shard < skein_shard_count(); shard++) {
        int64_t rc;
        while ((rc = call_own(shard, fn, &visit, SKEIN_NEVER)) < 0 && rc != -SKEIN_ECLOSED)
            (void)skein_sleep(skein_deadline_in(SECOND_NS / 100));
    }
    if (server->local)
        fn(&visit);
}

/* ---- starting and stopping ---- */

static const char *
fault_of(const struct skein_http_server_options *options, bool has_tls)
{
    if (!options->handler)
        return "the option `handler` is not set";
    if (options->head_bytes_max < 256 || options->head_bytes_max > 1 << 20)
        return "the option `head_bytes_max` must be 256 to 1048576";
    if (has_tls && options->stack == SKEIN_STACK_TINY)
        return "TLS needs a larger stack than SKEIN_STACK_TINY";
    return NULL;
}

int
http_open_tls(struct skein_tls **out_tls, const struct skein_tls_options *options, bool http2,
              char out_why[SKEIN_WHY_BYTES_MAX])
{
    static const char *const protocols[] = {"h2", "http/1.1", "http/1.0"};
    struct skein_tls_options own = *options;
    size_t skipped_count = http2 && h2_available ? 0 : 1;
    char why[SKEIN_WHY_BYTES_MAX] = "";
    own.protocols = protocols + skipped_count;
    own.protocol_count = BASE_COUNT_OF(protocols) - skipped_count;
    int rc = skein_tls_open_why(out_tls, &own, why);
    if (rc < 0)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%.255s", why);
    return rc;
}

static struct skein_http_server_options
http_server_options_complete(const struct skein_http_server_options *options)
{
    static const struct skein_http_server_options usual = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_http_server_options own = options ? *options : usual;
    if (!own.name) { /* sparse */
        OPTION_DEFAULT(body_bytes_max);
    }
    OPTION_DEFAULT(name);
    OPTION_DEFAULT(connection_count_max);
    OPTION_DEFAULT(stream_count_max);
    OPTION_DEFAULT(head_bytes_max);
    OPTION_DEFAULT(memory_bytes_max);
    OPTION_DEFAULT(idle_ns);
    OPTION_DEFAULT(head_ns);
    OPTION_DEFAULT(body_ns);
    OPTION_DEFAULT(write_ns);
    return own;
}

int
skein_http_server_start(struct skein_http_server **out_server,
                        const struct skein_http_server_options *options,
                        char out_why[SKEIN_WHY_BYTES_MAX])
{
    return http_server_start_with(out_server, options, NULL, out_why);
}

int
http_server_start_with(struct skein_http_server **out_server,
                       const struct skein_http_server_options *options, struct skein_tls *tls,
                       char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(http_server_options, options, out_why);
    const struct skein_http_server_options own = http_server_options_complete(options);
    options = &own;
    char unwanted[SKEIN_WHY_BYTES_MAX];
    char *why = out_why ? out_why : unwanted;
    skein_assert(!tls || !options->tls);
    const char *fault = fault_of(options, options->tls || tls);
    if (fault) {
        snprintf(why, SKEIN_WHY_BYTES_MAX, "%s", fault);
        return -SKEIN_EINVALID;
    }
    struct skein_http_server *server = mem_zalloc(sizeof(*server));
    OBJECT_OPEN(server);
    server->options = *options;
    server->options.http2 = options->http2 && h2_available;
    server->shard = skein_shard_current();
    owner_hold_acquire(&server->hold, "skein_http_server_stop");
    server->local = !options->all_shards || skein_shard_count() == 1;
    server->fronts = mem_zalloc(skein_shard_count() * sizeof(struct http_front *));
    server->acceptor.listener = -1;
    skein_scope_init(&server->accepting);
    skein_scope_init(&server->reloader.fiber);
    skein_waitq_init(&server->reloader.wake);
    server->tls = tls ? skein_tls_retain(tls) : NULL;
    int rc = options->tls ? http_open_tls(&server->tls, options->tls, options->http2, why) : 0;
    if (rc == 0 && (rc = on_shards(server, front_open, 0)) < 0)
        snprintf(why, SKEIN_WHY_BYTES_MAX, "cannot start on all shards: %s", skein_error_text(rc));
    if (rc == 0 && !tls && (rc = http_start_reloading(server)) < 0)
        snprintf(why, SKEIN_WHY_BYTES_MAX, "cannot start a fiber: %s", skein_error_text(rc));
    if (rc == 0 && options->listen)
        rc = http_listen(server, why);
    if (rc < 0) {
        skein_http_server_stop(server, 0);
        return rc;
    }
    *out_server = server;
    return 0;
}

void
skein_http_server_limit_clients(struct skein_http_server *server, uint64_t bytes_max)
{
    OBJECT_CHECK(server);
    OWNER_CHECK(server->shard);
    server->client_bytes_max = bytes_max;
    skein_shield(true);
    on_every_shard(server, front_limit);
    skein_shield(false);
}

uint16_t
skein_http_server_port(const struct skein_http_server *server)
{
    OBJECT_CHECK(server);
    return server->endpoint.is_unix ? 0 : server->endpoint.addr.port;
}

struct skein_tls *
skein_http_server_tls(const struct skein_http_server *server)
{
    OBJECT_CHECK(server);
    return server->tls;
}

void
http_server_drain(struct skein_http_server *server, uint64_t deadline_ns)
{
    deadline_ns = skein_cancelled() ? 0 : skein_deadline_nearest(deadline_ns);
    skein_shield(true);
    http_stop_accepting(server);
    if (on_shards(server, front_drain, deadline_ns) < 0)
        on_every_shard(server, front_drain);
    skein_shield(false);
}

void
http_server_free(struct skein_http_server *server)
{
    skein_shield(true);
    skein_listener_stop(server->listener);
    on_every_shard(server, front_close);
    skein_scope_cancel(&server->reloader.fiber);
    skein_scope_join(&server->reloader.fiber);
    skein_shield(false);
    tls_expiry_metrics_remove(&server->expiry);
    owner_hold_release(&server->hold);
    skein_tls_close(server->tls);
    mem_free((void *)server->fronts);
    OBJECT_CLOSE(server);
    mem_free(server);
}

void
skein_http_server_stop(struct skein_http_server *server, uint64_t deadline_ns)
{
    OBJECT_CHECK_OR_NULL(server);
    if (!server)
        return;
    OWNER_CHECK(server->shard);
    http_server_drain(server, deadline_ns);
    http_server_free(server);
}
