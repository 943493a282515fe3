/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The handshake runs in a fiber of its own. That gives GnuTLS a large stack whatever the caller
 * has, and lets an overloaded server drop one handshake without cancelling the caller.
 */
#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/units.h"
#include "core/failure.h"
#include "core/owner.h"
#include "net/guard.h"
#include "net/tls/stream.h"
#include "skein/sync.h"

#define RECORD_ALERT 21
#define RECORD_HANDSHAKE 22
/* A client sends its hello right after connecting, so this need not cover a round trip. */
#define HELLO_PATIENCE_NS (100 * MS_NS)
/* For each handshake that the list may hold, this many clients may wait outside it. */
#define WAITING_FACTOR UINT64_C(3)

/* The handshakes of one context on one shard. It exists only while there are some. */
struct queue {
    struct skein_list link; /* in the context */
    struct skein_shard *shard;
    unsigned user_count;
    struct skein_mutex turn;
    struct skein_semaphore starts; /* for the first step of a server; see await_start */
    struct net_guard pending;      /* the handshakes of servers */
    uint32_t waiting_count;        /* servers that have no session yet, and are not in `pending` */
};

struct handshake {
    struct net_guard_entry entry;
    uint64_t host;
    struct skein_task task;
    struct skein_tls *tls;
    struct queue *queue;
    struct tls_stream *stream;
    const struct skein_tls_peer *peer;
    uint64_t deadline_ns;
    bool server, dropped;
};

static void
drop(struct net_guard_entry *entry)
{
    struct handshake *h = BASE_CONTAINER_OF(entry, struct handshake, entry);
    h->tls->pending_count--;
    h->dropped = true;
    skein_task_cancel(&h->task);
}

static struct queue *
queue_acquire(struct skein_tls *tls)
{
    struct queue *queue = NULL;
    pthread_mutex_lock(&tls->lock);
    list_for_each (link, &tls->queues)
        if (LIST_ENTRY(link, struct queue, link)->shard == skein_shard_current())
            queue = LIST_ENTRY(link, struct queue, link);
    if (!queue) {
        queue = mem_zalloc(sizeof(*queue));
        queue->shard = skein_shard_current();
        skein_mutex_init(&queue->turn);
        skein_semaphore_init(&queue->starts, tls->handshake_count_max / 4 + 1);
        net_guard_init(&queue->pending,
                       (struct net_guard_options){.count_max = tls->handshake_count_max,
                                                  .timeout_ns = tls->handshake_timeout_ns,
                                                  .evict = drop});
        list_push_back(&tls->queues, &queue->link);
    }
    pthread_mutex_unlock(&tls->lock);
    queue->user_count++;
    return queue;
}

static void
queue_release(struct skein_tls *tls, struct queue *queue)
{
    if (--queue->user_count > 0)
        return;
    pthread_mutex_lock(&tls->lock);
    list_remove(&queue->link);
    pthread_mutex_unlock(&tls->lock);
    mem_free(queue);
}

static void
unlist(struct handshake *h)
{
    if (h->entry.guard)
        h->tls->pending_count--;
    net_guard_leave(&h->entry);
}

static void
enlist(struct handshake *h)
{
    net_guard_admit(&h->queue->pending, &h->entry, h->host);
    net_guard_watch(&h->entry, h->stream->transport);
    h->tls->pending_count++;
}

static int
on_ticket(gnutls_session_t gnutls, unsigned type, unsigned when, unsigned incoming,
          const gnutls_datum_t *message)
{
    struct tls_stream *s = gnutls_transport_get_ptr(gnutls);
    s->ticket_arrived = true;
    return 0;
}

static int
start_session(struct handshake *h)
{
    struct tls_stream *s = h->stream;
    int rc = tls_session_init(&s->session, h->tls, h->server ? TLS_SESSION_SERVER : 0, h->peer);
    if (rc < 0)
        return rc;
    tls_stream_attach(s);
    if (h->server || !h->tls->resumption)
        return 0;
    /* Servers that share a name do not share their ticket keys, so the address counts too. */
    struct skein_endpoint endpoint;
    uint8_t address[sizeof(endpoint.addr.ip) + sizeof(endpoint.addr.port)] = {0};
    if (skein_stream_peer(s->transport, &endpoint) == 0)
        memcpy(mempcpy(address, endpoint.addr.ip, sizeof(endpoint.addr.ip)), &endpoint.addr.port,
               sizeof(endpoint.addr.port));
    digest_hmac_sha256(address, sizeof(address), s->session.name, strlen(s->session.name),
                       s->server);
    tls_ticket_offer(&s->session, s->server);
    gnutls_handshake_set_hook_function(s->session.gnutls, GNUTLS_HANDSHAKE_NEW_SESSION_TICKET,
                                       GNUTLS_HOOK_POST, on_ticket);
    return 0;
}

static void
queue_alert(struct tls_stream *s, int gnutls_code)
{
    gnutls_alert_description_t alert = GNUTLS_A_BAD_CERTIFICATE;
    switch (s->session.error.failure) {
    case SKEIN_TLS_EXPIRED:
        alert = GNUTLS_A_CERTIFICATE_EXPIRED;
        break;
    case SKEIN_TLS_NOT_ADMITTED:
        alert = GNUTLS_A_ACCESS_DENIED;
        break;
    case SKEIN_TLS_NO_CERTIFICATE:
        alert = GNUTLS_A_CERTIFICATE_REQUIRED;
        break;
    case SKEIN_TLS_UNTRUSTED:
    case SKEIN_TLS_NAME:
    case SKEIN_TLS_PIN:
    case SKEIN_TLS_TOO_BIG:
        break;
    default:
        if (gnutls_code != GNUTLS_E_FATAL_ALERT_RECEIVED)
            gnutls_alert_send_appropriate(s->session.gnutls, gnutls_code);
        return;
    }
    gnutls_alert_send(s->session.gnutls, GNUTLS_AL_FATAL, alert);
}

/* Processes the input at hand. **Returns** 1 when done, 0 for more input, or an error. */
static int
step(struct handshake *h)
{
    struct tls_stream *s = h->stream;
    int rc = s->session.gnutls ? 0 : start_session(h);
    if (rc < 0)
        return rc;
    if (s->pulled_bytes == 0 && s->in.end > 0 && s->in.data[0] != RECORD_HANDSHAKE &&
        s->in.data[0] != RECORD_ALERT)
        return tls_session_fail(&s->session, SKEIN_TLS_NOT_TLS,
                                "the peer does not speak TLS on this port");
    int code;
    do
        code = gnutls_handshake(s->session.gnutls);
    while (code < 0 && s->in.begin < s->in.end && tls_stream_tolerates(s, code));
    if (s->pulled_bytes > SKEIN_TLS_HANDSHAKE_BYTES_MAX)
        code = GNUTLS_E_HANDSHAKE_TOO_LARGE;
    if (code < 0 && tls_stream_tolerates(s, code))
        return 0;
    rc = code < 0 ? tls_session_explain(&s->session, code) : tls_session_finish(&s->session);
    if (rc < 0)
        queue_alert(s, code);
    return rc < 0 ? rc : 1;
}

/* A step costs up to a millisecond. Holding the turn across a yield allows one step for each round
 * of the scheduler, so established connections run between any two, however many are waiting. */
static int
step_in_turn(struct handshake *h)
{
    int rc = skein_mutex_lock(&h->queue->turn, h->deadline_ns);
    if (rc < 0)
        return rc;
    rc = step(h);
    if (rc == 1)
        unlist(h);
    skein_yield();
    skein_mutex_unlock(&h->queue->turn);
    return rc;
}

static bool
may_wait_unlisted(const struct handshake *h)
{
    return h->queue->waiting_count < WAITING_FACTOR * h->tls->handshake_count_max;
}

/* While the list is full, a new client is listed only if it stays silent. Otherwise a burst of
 * accepted connections would push each other out before the server has read from any of them. */
static int
receive_hello(struct handshake *h)
{
    struct queue *queue = h->queue;
    if (queue->pending.count == h->tls->handshake_count_max && may_wait_unlisted(h)) {
        uint64_t until_ns = amount_min(h->deadline_ns, skein_deadline_in(HELLO_PATIENCE_NS));
        queue->waiting_count++;
        int rc = tls_stream_fill(h->stream, until_ns);
        queue->waiting_count--;
        if (rc != -SKEIN_ETIMEDOUT || until_ns == h->deadline_ns)
            return rc;
    }
    enlist(h);
    int rc = tls_stream_fill(h->stream, h->deadline_ns);
    unlist(h);
    return h->dropped ? -SKEIN_ECANCELED : rc;
}

/*
 * Waits for a client's first bytes, and then for a permit of `starts`. Until then the server has no
 * session for the client. A client that waits for the permit is not slow, so it is not listed and
 * cannot be dropped. There are so few permits that a handshake which has begun gets its next turn
 * before newer ones push it out of the list. If too many clients wait, this one starts without a
 * permit, so that the list bounds the memory of a flood.
 */
static int
await_start(struct handshake *h, bool *out_has_permit)
{
    struct skein_endpoint peer;
    if (skein_stream_peer(h->stream->transport, &peer) == 0 && !peer.is_unix)
        h->host = net_guard_host(&peer.addr);
    int rc = receive_hello(h);
    if (rc == 0 && may_wait_unlisted(h)) {
        h->queue->waiting_count++;
        rc = skein_semaphore_acquire(&h->queue->starts, 1, h->deadline_ns);
        h->queue->waiting_count--;
        *out_has_permit = rc == 0;
    }
    if (rc < 0)
        return rc;
    enlist(h);
    net_guard_hear(&h->entry);
    return 0;
}

static int
exchange(void *arg)
{
    struct handshake *h = arg;
    struct tls_stream *s = h->stream;
    bool has_permit = false;
    int rc = h->server ? await_start(h, &has_permit) : 0;
    while (rc == 0) {
        int state = step_in_turn(h);
        if (has_permit)
            skein_semaphore_release(&h->queue->starts, 1);
        has_permit = false;
        if (state < 0) {
            tls_stream_flush_briefly(s);
            return state;
        }
        /* In TLS 1.3 a server has only tickets left, and they go out with its first write. A client
         * that never reads would otherwise block us here, or reset the connection when it closes.
         */
        if (state == 1 && h->server &&
            gnutls_protocol_get_version(s->session.gnutls) == GNUTLS_TLS1_3)
            return 0;
        rc = tls_stream_flush(s, h->deadline_ns);
        if (state == 1)
            return rc;
        if (rc == 0)
            rc = tls_stream_fill(s, h->deadline_ns);
    }
    return rc;
}

static int
exchange_in_fiber(struct handshake *h)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    int rc = skein_task_spawn(&h->task, &scope, "tls-handshake", exchange, h, SKEIN_STACK_LARGE);
    if (rc < 0)
        return rc;
    h->queue = queue_acquire(h->tls);
    int result = 0;
    rc = skein_task_join(&h->task, h->deadline_ns, &result);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    unlist(h);
    queue_release(h->tls, h->queue);
    return rc < 0 ? rc : result;
}

/* Describes a failure that was not a check of the session's. */
static int
explain_interruption(const struct handshake *h, int rc, struct skein_tls_error *error)
{
    if (h->dropped) {
        rc = -SKEIN_EBUSY;
        tls_error_set(
            error, SKEIN_TLS_OVERLOAD,
            "dropped to make room for other clients; the limit is %u unfinished TLS handshakes",
            h->tls->handshake_count_max);
    } else if (rc == -SKEIN_ETIMEDOUT) {
        tls_error_set(error, SKEIN_TLS_TIMEOUT, "the TLS handshake timed out%s",
                      h->stream->pulled_bytes ? "" : "; the peer may not speak TLS on this port");
    } else {
        tls_error_set(error, SKEIN_TLS_TRANSPORT, "the TLS handshake was interrupted: %s",
                      rc == -SKEIN_EEOF ? "the peer closed the connection" : skein_error_text(rc));
    }
    h->tls->failure_counts[error->failure]++;
    return rc;
}

static int
handshake(struct handshake *h, struct skein_stream **stream, struct skein_tls_error *out_error,
          uint64_t deadline_ns)
{
    uint64_t limit_ns = skein_deadline_in(h->tls->handshake_timeout_ns);
    h->deadline_ns = skein_deadline_nearest(deadline_ns < limit_ns ? deadline_ns : limit_ns);
    struct tls_stream *s = h->stream = tls_stream_open(*stream);
    skein_tls_retain(h->tls);
    int rc = exchange_in_fiber(h);
    if (rc < 0 && s->session.error.failure == SKEIN_TLS_OK)
        rc = explain_interruption(h, rc, &s->session.error);
    skein_tls_close(h->tls);
    if (out_error)
        *out_error = s->session.error;
    if (rc < 0) {
        tls_stream_free(s);
        return rc;
    }
    gnutls_datum_t protocol;
    if (gnutls_alpn_get_selected_protocol(s->session.gnutls, &protocol) == 0)
        snprintf(s->protocol, sizeof(s->protocol), "%.*s", (int)protocol.size, protocol.data);
    *stream = &s->base;
    return 0;
}

int
skein_tls_connect(struct skein_tls *tls, struct skein_stream **stream,
                  const struct skein_tls_peer *peer, struct skein_tls_error *out_error,
                  uint64_t deadline_ns)
{
    OBJECT_CHECK(tls);
    OWNER_CHECK((*stream)->shard);
    struct failures *paused = failure_pause();
    int rc =
        handshake(&(struct handshake){.tls = tls, .peer = peer}, stream, out_error, deadline_ns);
    failure_resume(paused);
    return failure_of(rc, FAILURE_UPSTREAM, "TLS handshake");
}

int
skein_tls_accept(struct skein_tls *tls, struct skein_stream **stream,
                 struct skein_tls_error *out_error, uint64_t deadline_ns)
{
    OBJECT_CHECK(tls);
    OWNER_CHECK((*stream)->shard);
    return handshake(&(struct handshake){.tls = tls, .server = true}, stream, out_error,
                     deadline_ns);
}
