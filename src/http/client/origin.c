/* SPDX-License-Identifier: Apache-2.0 */
/* The connections of an origin: pooled ones for HTTP/1.1, and shared ones for HTTP/2. */
#include <errno.h>

#include "base/list.h"
#include "base/mem.h"
#include "core/owner.h"
#include "http/client/client.h"
#include "http/trace.h"
#include "http/h1/h1.h"
#include "http/h2/h2.h"
#include "net/pool/pool_internal.h"
#include "skein/log.h"
#include "skein/timer.h"
#include "skein/tls.h"

/* The limit of skein_pool_acquire. */
#define AVOID_COUNT_MAX 32

struct shared {
    struct skein_list link;
    struct http_origin *origin;
    struct h2_session *session;
    struct skein_target_id target;
};

static int
secure(void *arg, struct skein_stream **stream, struct skein_target_id target, uint64_t deadline_ns)
{
    struct http_origin *origin = arg;
    struct skein_tls_peer peer = {.name = origin->host};
    struct skein_tls_error error = {0};
    struct skein_tls *tls;
    char quoted[600];
    int rc = http_client_tls(origin, &tls);
    if (rc == 0 && (rc = skein_tls_connect(tls, stream, &peer, &error, deadline_ns)) < 0)
        skein_log(SKEIN_LOG_WARN, "http", "TLS handshake failed", "host=%s error=%s", origin->host,
                  skein_log_quote(quoted, sizeof(quoted), error.text, strlen(error.text)));
    return rc;
}

int
http_origin_open_pool(struct http_origin *origin)
{
    struct skein_pool_options options = origin->client->options.pool;
    options.name = origin->name;
    options.prepare = origin->secure ? secure : NULL;
    options.greet = options.check = NULL;
    options.arg = origin;
    if (!origin->h1_only)
        options.conn_count_min = 0; /* nobody would answer an idle HTTP/2 server's settings */
    return skein_pool_open(&origin->pool, &options);
}

static int
acquire(struct http_origin *origin, const struct skein_ask *ask, struct skein_pool_conn *out_conn,
        uint64_t deadline_ns)
{
    const struct skein_http_client_options *options = &origin->client->options;
    if (origin->pool)
        return skein_pool_acquire(origin->pool, ask, out_conn, deadline_ns);
    *out_conn = (struct skein_pool_conn){.stream = origin->spare};
    origin->spare = NULL;
    return out_conn->stream ? 0 : options->connect(options->arg, &out_conn->stream, deadline_ns);
}

static void
release(struct http_origin *origin, struct skein_pool_conn *conn, enum skein_outcome outcome)
{
    if (origin->pool)
        skein_pool_release(origin->pool, conn, outcome);
    else if (outcome == SKEIN_OUTCOME_OK && !origin->spare)
        origin->spare = conn->stream;
    else
        skein_stream_close(conn->stream);
}

/* ---- HTTP/2 ---- */

static bool
speaks_h2(const struct http_origin *origin, struct skein_stream *stream)
{
    const char *protocol = skein_stream_protocol(stream);
    return !origin->h1_only && (origin->client->options.protocol == SKEIN_HTTP_2 ||
                                (protocol && strcmp(protocol, "h2") == 0));
}

static void
shared_main(void *arg)
{
    struct shared *shared = arg;
    h2_client_run(shared->session);
    list_remove(&shared->link);
    shared->origin->session_count--;
    h2_client_release(shared->session);
    mem_free(shared);
}

/* Takes the connection out of the pool and starts a session on it. */
static int
share(struct http_origin *origin, struct skein_pool_conn *conn, struct h2_session **out_session)
{
    const struct skein_http_client_options *options = &origin->client->options;
    struct h2_limits limits = {.head_bytes_max = options->head_bytes_max,
                               .idle_ns = options->pool.idle_ns_max,
                               .answer_ns = options->pool.connect_ns_max,
                               .write_ns = options->pool.idle_ns_max};
    struct shared *shared = mem_zalloc(sizeof(*shared));
    shared->origin = origin;
    shared->target = conn->target;
    shared->session = h2_client_open(origin->pool ? pool_take(origin->pool, conn) : conn->stream,
                                     &origin->client->budget, &limits);
    int rc = skein_spawn(&origin->fibers, "http2-reader", shared_main, shared, SKEIN_STACK_SMALL);
    if (rc < 0) {
        h2_client_release(shared->session);
        mem_free(shared);
        return rc;
    }
    list_push_front(&origin->sessions, &shared->link);
    origin->session_count++;
    *out_session = shared->session;
    return 0;
}

/* The session with the fewest streams; equals take turns. */
static struct h2_session *
pick_session(struct http_origin *origin)
{
    struct shared *best = NULL;
    uint32_t best_load = UINT32_MAX;
    list_for_each (link, &origin->sessions) {
        struct shared *shared = LIST_ENTRY(link, struct shared, link);
        uint32_t load = h2_client_load(shared->session);
        if (load < best_load) {
            best = shared;
            best_load = load;
        }
    }
    if (!best)
        return NULL;
    list_remove(&best->link);
    list_push_back(&origin->sessions, &best->link);
    return best->session;
}

/* Connects to the backends that have no session, without delaying any request. */
static void
spread_main(void *arg)
{
    struct http_origin *origin = arg;
    for (int rc = 0; rc == 0 && origin->session_count < AVOID_COUNT_MAX;) {
        struct skein_target_id avoid[AVOID_COUNT_MAX];
        struct skein_ask ask = {.avoid = avoid};
        struct skein_pool_conn conn;
        struct h2_session *session;
        list_for_each (link, &origin->sessions)
            avoid[ask.avoid_count++] = LIST_ENTRY(link, struct shared, link)->target;
        if (acquire(origin, &ask, &conn, SKEIN_NEVER) < 0)
            break;
        if (!speaks_h2(origin, conn.stream)) {
            release(origin, &conn, SKEIN_OUTCOME_NONE);
            break;
        }
        rc = share(origin, &conn, &session);
        if (origin->session_count >= origin->target_count || skein_cancelled())
            break;
        /* A backend that accepts and closes at once must not be dialled in a tight loop. */
        (void)skein_sleep(skein_deadline_in(HTTP_SECOND_NS / 100));
    }
    origin->spreading = false;
    origin->spread_after_ns = skein_deadline_in(HTTP_SECOND_NS);
}

static void
spread(struct http_origin *origin)
{
    if (origin->client->options.backend_count > 0 && !origin->spreading &&
        origin->session_count < origin->target_count &&
        skein_coarse_now_ns() >= origin->spread_after_ns)
        origin->spreading = skein_spawn(&origin->fibers, "http2-connect", spread_main, origin,
                                        SKEIN_STACK_SMALL) == 0;
}

/* ---- exchanges ---- */

/* Yields either a session or a connection. */
static int
connect_once(struct http_origin *origin, struct h2_session **out_session,
             struct skein_pool_conn *out_conn, uint64_t deadline_ns)
{
    if ((*out_session = pick_session(origin)))
        return 0;
    if (origin->session_count >= origin->client->options.pool.conn_count_max)
        return -SKEIN_EAGAIN;
    int rc = acquire(origin, NULL, out_conn, deadline_ns);
    if (rc < 0)
        return rc;
    origin->speaks_h1 = !speaks_h2(origin, out_conn->stream);
    return origin->speaks_h1 ? 0 : share(origin, out_conn, out_session);
}

static int
find_connection(struct http_origin *origin, struct h2_session **out_session,
                struct skein_pool_conn *out_conn, uint64_t deadline_ns)
{
    int rc = http_origin_resolve(origin, deadline_ns);
    if (rc < 0 || (*out_session = pick_session(origin)))
        return rc;
    if (!origin->speaks_h1) {
        if ((rc = skein_mutex_lock(&origin->connecting, deadline_ns)) < 0)
            return rc;
        bool first = !origin->speaks_h1;
        if (first)
            rc = connect_once(origin, out_session, out_conn, deadline_ns);
        skein_mutex_unlock(&origin->connecting);
        if (first)
            return rc;
    }
    return connect_once(origin, out_session, out_conn, deadline_ns);
}

int
http_origin_begin(struct http_origin *origin, struct skein_http_exchange **out_exchange,
                  uint64_t deadline_ns)
{
    struct skein_http_client *client = origin->client;
    struct h2_session *session = NULL;
    struct skein_pool_conn conn = {0};
    int rc = find_connection(origin, &session, &conn, deadline_ns);
    if (rc < 0)
        return rc;
    struct skein_http_exchange *x =
        session ? h2_call_open(session)
                : h1_call_open(conn.stream, &client->budget, client->options.head_bytes_max);
    /* The client's budget has no limit, and a new exchange has room for this. */
    x->call = skein_http_alloc(x, sizeof(*x->call));
    *x->call = (struct http_call){.origin = origin};
    if (session)
        spread(origin);
    else
        x->call->pooled = conn;
    origin->use_count++;
    *out_exchange = x;
    return 0;
}

void
skein_http_close(struct skein_http_exchange *x)
{
    if (!x)
        return;
    OWNER_CHECK(x->shard);
    skein_assert(x->call != NULL); /* a server's exchange ends when its handler returns */
    if (x->span)
        http_trace_close(x);
    struct http_call call = *x->call;
    bool upgraded = x->upgraded;
    enum skein_outcome outcome = x->ops->close(x);
    if (upgraded && call.origin->pool)
        (void)pool_take(call.origin->pool, &call.pooled);
    else if (!upgraded && call.pooled.stream)
        release(call.origin, &call.pooled, outcome);
    call.origin->use_count--;
}
