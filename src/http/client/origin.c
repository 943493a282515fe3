/* SPDX-License-Identifier: Apache-2.0 */
/* The connections of an origin: opening them, lending them to exchanges, and explaining failures.
 */
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "base/callback.h"
#include "core/owner.h"
#include "http/client/client.h"
#include "http/h1/h1.h"
#include "http/h2/h2.h"
#include "http/story.h"
#include "http/trace.h"
#include "net/pool/pool_internal.h"
#include "skein/log.h"
#include "skein/tls.h"

/* How often a request tries again to connect because the host's addresses have changed. */
#define CHANGE_COUNT_MAX 2

/* ---- failures ---- */

int
http_origin_fail(struct http_origin *origin, int rc, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(origin->failure.text, sizeof(origin->failure.text), format, arguments);
    va_end(arguments);
    return origin->failure.rc = rc;
}

const char *
http_stream_error_text(struct skein_stream *stream, int rc)
{
    struct skein_tls_info info;
    if (stream && skein_tls_info(stream, &info) == 0 && info.error->failure != SKEIN_TLS_OK)
        return info.error->text;
    return skein_error_text(rc);
}

void
http_origin_explain(const struct http_origin *origin, int rc, char out_why[HTTP_REQUEST_WHY_BYTES])
{
    const struct http_failure *last = &origin->failure;
    const char *cause = rc == last->rc ? last->text : skein_error_text(rc), *lead = "";
    if (rc == -SKEIN_EBUSY && last->rc != 0 && last->rc != rc) {
        lead = "the circuit breakers are open after this failure: ";
        cause = last->text;
    } else if (rc == -SKEIN_EAGAIN && last->rc != rc) {
        cause = "too many requests wait for a connection (pool.waiter_count_max)";
    }
    char via[96] = "";
    if (origin->proxy)
        snprintf(via, sizeof(via), " through the proxy %.64s", origin->proxy->url.authority);
    /* A cause that does not fit into the buffer is truncated. */
    if (snprintf(out_why, HTTP_REQUEST_WHY_BYTES, "cannot connect to %.64s port %u%s: %s%s",
                 origin->host, (unsigned)origin->port, via, lead, cause) < 0)
        out_why[0] = '\0';
}

/* ---- the pool ---- */

bool
http_origin_tunnels(const struct http_origin *origin)
{
    return origin->proxy && (origin->secure || !origin->h1_only || origin->upgrades);
}

static int
secure(struct http_origin *origin, struct skein_stream **stream, uint64_t deadline_ns)
{
    struct skein_tls_peer peer = {.name = origin->host};
    struct skein_tls_error error = {0};
    struct skein_tls *tls;
    int rc = http_client_tls(origin, &tls);
    if (rc < 0 || (rc = skein_tls_connect(tls, stream, &peer, &error, deadline_ns)) == 0 ||
        rc == -SKEIN_ECANCELED)
        return rc;
    skein_log(SKEIN_LOG_WARN, "http", "TLS handshake failed", "host=%s error=\"%s\"", origin->host,
              error.text);
    return http_origin_fail(origin, rc, "TLS: %s", error.text);
}

static int
prepare(void *arg, struct skein_stream **stream, struct skein_target_id target,
        uint64_t deadline_ns)
{
    struct http_origin *origin = arg;
    int rc = http_origin_tunnels(origin) ? http_proxy_tunnel(origin, stream, deadline_ns) : 0;
    return rc == 0 && origin->secure ? secure(origin, stream, deadline_ns) : rc;
}

int
http_origin_open_pool(struct http_origin *origin)
{
    struct skein_pool_options options = origin->client->options.pool;
    options.name = origin->name;
    options.prepare = origin->secure || http_origin_tunnels(origin) ? prepare : NULL;
    options.greet = options.check = NULL;
    options.arg = origin;
    /* Open no connections in advance if they may speak HTTP/2. Nothing reads a connection while it
     * is in the pool, so the server's SETTINGS would go unanswered. */
    if (!origin->h1_only)
        options.conn_count_min = 0;
    int rc = skein_pool_open_why(&origin->pool, &options, NULL);
    if (rc < 0)
        return rc;
    origin->pool->never_refuses = origin->client->is_patient;
    origin->pool->races = true; /* requests have no key */
    origin->pool->group = origin->client->group;
    origin->pool->take_spare = origin->h1_only ? NULL : http_sessions_take_spare;
    return 0;
}

static int
dial_pool(struct http_origin *origin, const struct skein_ask *ask, bool verify,
          struct http_lease *lease, uint64_t deadline_ns)
{
    for (;;) {
        int rc = pool_acquire(origin->pool, ask, &lease->conn, deadline_ns);
        if (rc < 0)
            return rc;
        lease->reused = pool_was_idle(&lease->conn);
        if (!verify || !lease->reused || skein_cancelled() ||
            pool_conn_lives(origin->pool, lease->conn.owned, false))
            return 0;
        skein_pool_release(origin->pool, &lease->conn, SKEIN_OUTCOME_NONE);
    }
}

static int
dial_callback(struct http_origin *origin, struct http_lease *lease, uint64_t deadline_ns)
{
    const struct skein_http_client_options *options = &origin->client->options;
    struct skein_stream *spare = origin->spare;
    char byte;
    bool is_fresh = origin->spare_expires_ns == 0 || skein_now_ns() < origin->spare_expires_ns;
    origin->spare = NULL;
    lease->reused =
        spare && is_fresh && skein_stream_read(spare, &byte, 1, skein_now_ns()) == -SKEIN_ETIMEDOUT;
    if (lease->reused) {
        lease->conn.stream = spare;
        return 0;
    }
    skein_stream_close(spare);
    return CALLBACK(options->connect(options->arg, &lease->conn.stream, deadline_ns));
}

static bool
is_unreachable(int rc)
{
    return rc == -ECONNREFUSED || rc == -EHOSTUNREACH || rc == -ENETUNREACH;
}

int
http_origin_dial(struct http_origin *origin, const struct skein_ask *ask, bool verify,
                 struct http_lease *out_lease, uint64_t deadline_ns)
{
    *out_lease = (struct http_lease){0};
    int rc = origin->pool ? dial_pool(origin, ask, verify, out_lease, deadline_ns)
                          : dial_callback(origin, out_lease, deadline_ns);
    /* The pool's -SKEIN_ENOTFOUND means that the host exists, but that none of its addresses may be
     * tried now. */
    if (rc == -SKEIN_ENOTFOUND && origin->pool)
        return -SKEIN_EBUSY;
    if (rc == 0)
        origin->failure.rc = 0;
    else if (rc != origin->failure.rc && rc != -SKEIN_EBUSY && rc != -SKEIN_EAGAIN &&
             rc != -SKEIN_ECANCELED)
        http_origin_fail(
            origin, rc, "%s%s",
            origin->proxy && is_unreachable(rc) ? "the proxy itself cannot be reached: " : "",
            skein_error_text(rc));
    return rc;
}

void
http_origin_release(struct http_origin *origin, struct skein_pool_conn *conn,
                    enum skein_outcome outcome)
{
    if (origin->pool)
        skein_pool_release(origin->pool, conn, outcome);
    else if (outcome == SKEIN_OUTCOME_OK && !origin->spare)
        origin->spare = conn->stream;
    else
        skein_stream_close(conn->stream);
}

/* ---- exchanges ---- */

/* A failure to connect does not count if the targets have changed since the attempt began. */
static int
connect_to_host(struct http_origin *origin, bool verify, struct http_lease *lease,
                uint64_t deadline_ns)
{
    for (uint32_t i = 0;; i++) {
        int rc = http_origin_resolve(origin, deadline_ns);
        if (rc < 0)
            return rc;
        uint64_t change_count = origin->names.change_count;
        rc = origin->h1_only ? http_origin_dial(origin, NULL, verify, lease, deadline_ns)
                             : http_sessions_lease(origin, verify, lease, deadline_ns);
        if (rc == 0 || origin->names.change_count == change_count || i == CHANGE_COUNT_MAX ||
            skein_cancelled() || skein_now_ns() >= skein_deadline_nearest(deadline_ns))
            return rc;
    }
}

int
http_origin_begin(struct http_origin *origin, bool verify,
                  struct skein_http_exchange **out_exchange, uint64_t deadline_ns)
{
    struct skein_http_client *client = origin->client;
    struct http_lease lease;
    int rc = connect_to_host(origin, verify, &lease, deadline_ns);
    if (rc != 0)
        return rc;
    struct skein_http_exchange *x =
        lease.session ? h2_call_open(lease.session)
                      : h1_call_open(lease.conn.stream, lease.reused, &client->budget,
                                     client->options.head_bytes_max);
    if (!x)
        return -SKEIN_ENOMEM;
    /* This allocation cannot fail, because the client's budget has no limit and a new exchange has
     * enough space. */
    x->call = skein_http_alloc(x, sizeof(*x->call));
    *x->call =
        (struct http_call){.origin = origin, .pooled = lease.conn, .begun_ns = skein_now_ns()};
    if (!lease.session && origin->pool)
        x->on_answer = http_verdict_answered;
    origin->use_count++;
    *out_exchange = x;
    return 0;
}

/* **Returns** the seconds of "Keep-Alive: timeout=5, max=100", or -1. */
static long
keep_alive_seconds(const char *value)
{
    for (const char *at = value; at; at = strpbrk(at, ",;")) {
        at += strspn(at, ",; \t");
        if (strncasecmp(at, "timeout", 7) != 0)
            continue;
        at += 7 + strspn(at + 7, "=\" \t");
        size_t digit_count = strspn(at, "0123456789");
        if (digit_count > 0 && digit_count < 10)
            return strtol(at, NULL, 10);
    }
    return -1;
}

/* When to stop reusing the connection. That is shortly before the server's idle timeout, because a
 * request that meets the timeout fails with an unknown outcome. The time counts from the request,
 * because the server's timer starts when it has sent the response, however late that is read. */
static uint64_t
expiry_of(struct skein_http_exchange *x)
{
    long seconds = keep_alive_seconds(skein_http_header(x, "keep-alive"));
    if (seconds < 0)
        return SKEIN_NEVER;
    uint64_t timeout_ns = (uint64_t)seconds * SECOND_NS;
    return x->call->begun_ns + (seconds > 1 ? timeout_ns - SECOND_NS : timeout_ns / 2);
}

void
skein_http_close(struct skein_http_exchange *x)
{
    OBJECT_CHECK_OR_NULL(x);
    if (!x)
        return;
    OWNER_CHECK(x->shard);
    USAGE_REQUIRE(x->call != NULL,
                  "the exchange belongs to a server; return from the handler instead of closing "
                  "it"); /* a server's exchange ends when its handler returns */
    if (story_is_on())
        http_story_receive(x, 0, NULL, 0);
    if (x->span)
        http_trace_close(x);
    struct http_call call = *x->call;
    bool upgraded = x->upgraded;
    uint64_t expires_ns = expiry_of(x);
    bool is_excused = x->on_answer && http_verdict_excuses(x);
    if (x->tap)
        x->tap->attempt = NULL;
    x->tap = NULL;
    enum skein_outcome outcome = x->ops->close(x);
    if (is_excused)
        outcome = SKEIN_OUTCOME_NONE;
    if (call.pooled.stream && call.origin->pool)
        pool_set_expiry(&call.pooled, expires_ns);
    else if (!call.origin->spare)
        call.origin->spare_expires_ns = expires_ns;
    if (upgraded && call.origin->pool)
        (void)pool_take(call.origin->pool, &call.pooled);
    else if (!upgraded && call.pooled.stream)
        http_origin_release(call.origin, &call.pooled, outcome);
    call.origin->use_count--;
}
