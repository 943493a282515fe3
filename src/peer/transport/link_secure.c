/* SPDX-License-Identifier: Apache-2.0 */
#include "peer/transport/link_secure.h"

#include <errno.h>
#include <string.h>
#include <sys/param.h>

#include "base/amount.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/units.h"
#include "net/addr.h"
#include "net/quic/refusal.h"
#include "net/quic/relay.h"
#include "obs/log.h"
#include "peer/durations.h"
#include "skein/error.h"
#include "peer/timeouts.h"
#include "skein/group.h"
#include "skein/quic.h"
#include "skein/shard.h"

/*
 * The flow control window only has to exceed the data in flight on a long link, because congestion
 * control adapts the rate. Windows and the budget are only limits: memory is used only for data
 * that is waiting.
 */
#define LINK_QUIC_WINDOW_BYTES ((size_t)16 << 20)
/* A connection whose key belongs to no peer is closed after PEER_HANDSHAKE_NS, or once this many
 * newer such connections have arrived. */
#define UNKNOWN_COUNT_MAX 32u
/* The limits with relays. Streams: two for each of 256 shards, and as many again that are closing.
 * Connections: one link connection and one relay connection for each node, plus those of tools. */
#define RELAYED_STREAM_COUNT (LINK_STREAM_COUNT + 1024u)
#define RELAYED_CONNECTION_COUNT 1024u

struct link_secure {
    struct replica_keys keys;
    struct skein_key key, previous;
    bool has_relays;
    uint64_t keep_alive_ns;
    struct link_secure_handler handler;
    struct skein_tls *tls;
    struct skein_quic *quic;
    struct skein_quic_pool *pool;
    struct skein_scope scope;
    struct skein_list accepted; /* oldest first */
};

struct accepted {
    struct skein_list link;
    struct link_secure *secure;
    struct skein_quic_conn *conn;
    struct skein_public_key key;
};

static void
sign(const struct replica_keys *keys, bool with_previous, const void *data, size_t count,
     uint8_t out_signature[SKEIN_SIGNATURE_BYTES])
{
    const struct link_secure *secure = (const struct link_secure *)keys;
    skein_key_sign(with_previous ? &secure->previous : &secure->key, data, count, out_signature);
}

struct link_secure *
link_secure_open(const struct link_tcp_options *options)
{
    struct link_secure *secure = mem_zalloc(sizeof *secure);
    secure->key = *options->key;
    secure->keep_alive_ns = timeout_keep_alive_ns(options->tick_ns);
    secure->has_relays = options->relays && options->relays->count > 0;
    if (options->previous_key)
        secure->previous = *options->previous_key;
    secure->keys = (struct replica_keys){.key = secure->key.public_key,
                                         .previous = secure->previous.public_key,
                                         .migrating = options->migrating,
                                         .over_tcp = options->over_tcp,
                                         .sign = sign,
                                         .verify = skein_public_key_verify};
    skein_scope_init(&secure->scope);
    list_init(&secure->accepted);
    return secure;
}

const struct replica_keys *
link_secure_keys(struct link_secure *secure)
{
    return &secure->keys;
}

const struct skein_key *
link_secure_key(const struct link_secure *secure, bool previous)
{
    if (!previous)
        return &secure->key;
    return replica_key_is_set(&secure->keys.previous) ? &secure->previous : NULL;
}

struct skein_tls *
link_secure_tls(const struct link_secure *secure)
{
    return secure ? secure->tls : NULL;
}

/* ---- QUIC ---- */

struct skein_quic *
link_secure_quic(const struct replica_link *link)
{
    /* Check the type of the keys, because the simulator's links use a different implementation. */
    return link->keys && link->keys->sign == sign ? ((const struct link_secure *)link->keys)->quic
                                                  : NULL;
}

static bool
is_known(const struct accepted *accepted)
{
    const struct link_secure_handler *handler = &accepted->secure->handler;
    return handler->knows_key(handler->owner, &accepted->key);
}

static void
accept_streams(void *arg)
{
    struct accepted *accepted = arg;
    const struct link_secure_handler *handler = &accepted->secure->handler;
    uint64_t check_ns = skein_deadline_in(PEER_HANDSHAKE_NS);
    int rc = 0;
    while (rc == 0 || rc == -SKEIN_ETIMEDOUT) {
        struct skein_stream *stream;
        if (skein_now_ns() >= check_ns) {
            if (!is_known(accepted))
                skein_quic_conn_abort(accepted->conn, 0);
            check_ns = skein_deadline_in(PEER_HANDSHAKE_NS);
        }
        rc = skein_quic_stream_accept(accepted->conn, &stream, check_ns);
        if (rc == 0)
            handler->on_stream(handler->owner, stream);
    }
    list_remove(&accepted->link);
    skein_quic_conn_close(accepted->conn);
    mem_free(accepted);
}

static void
limit_unknown(struct link_secure *secure)
{
    uint32_t count = 0;
    for (struct skein_list *link = secure->accepted.prev; link != &secure->accepted;
         link = link->prev) {
        struct accepted *accepted = LIST_ENTRY(link, struct accepted, link);
        if (!is_known(accepted) && ++count > UNKNOWN_COUNT_MAX)
            skein_quic_conn_abort(accepted->conn, 0);
    }
}

static void
accept_connections(void *arg)
{
    struct link_secure *secure = arg;
    struct skein_quic_conn *conn;
    while (skein_quic_accept(secure->quic, LINK_PROTOCOL, &conn, SKEIN_NEVER) == 0) {
        struct skein_quic_conn_info info;
        struct accepted *accepted = mem_zalloc(sizeof *accepted);
        *accepted = (struct accepted){.secure = secure, .conn = conn};
        skein_quic_conn_info(conn, &info);
        memcpy(accepted->key.bytes, info.identity->key, sizeof accepted->key.bytes);
        if (skein_spawn(&secure->scope, "link-streams", accept_streams, accepted,
                        SKEIN_STACK_SMALL) < 0) {
            skein_quic_conn_close(conn);
            mem_free(accepted);
            continue;
        }
        list_push_back(&secure->accepted, &accepted->link);
        limit_unknown(secure);
    }
}

/* Opens the endpoint in the critical scheduling group, which its fibers inherit. They carry the
 * heartbeats, which must not wait behind all busy clients. */
static int
open_endpoint(struct link_secure *secure, const struct skein_addr *local,
              const struct skein_quic_options *options)
{
    struct skein_group *critical = skein_group_preset(SKEIN_PRIORITY_CRITICAL);
    struct skein_group *own = skein_group_switch(critical ? critical : skein_group_self());
    int rc = skein_quic_open_why(&secure->quic, local, options, NULL);
    if (rc < 0 && secure->has_relays && net_addr_is_unspecified(local)) { /* a host without IPv6 */
        const struct skein_addr ipv4 = {.ip = {[10] = 0xff, 0xff}, .port = local->port};
        rc = skein_quic_open_why(&secure->quic, &ipv4, options, NULL);
    }
    /* Make QUIC's stateless resets depend on the node's key and not on its address, so that peers
     * still accept them if the node restarts at another address. */
    if (rc == 0 && secure->has_relays)
        quic_reset_by_key(secure->quic, &secure->key);
    skein_group_switch(own);
    return rc;
}

int
link_secure_start(struct link_secure *secure, const struct skein_addr *local, uint16_t last_port,
                  const struct link_secure_handler *handler)
{
    static const char *const protocols[] = {LINK_PROTOCOL};
    const struct skein_tls_options tls = {
        .key = &secure->key, .protocols = protocols, .protocol_count = 1};
    secure->handler = *handler;
    int rc = skein_tls_open_why(&secure->tls, &tls, NULL);
    if (rc < 0)
        return rc;
    const uint64_t idle_ns =
        amount_max(PEER_HANDSHAKE_NS, PEER_IDLE_KEEP_ALIVES * secure->keep_alive_ns);
    struct skein_quic_options quic = {.tls = secure->tls,
                                      .reset_key = &secure->key,
                                      .handshake_timeout_ns = PEER_HANDSHAKE_NS,
                                      .idle_timeout_ns = idle_ns,
                                      .stream_window_bytes = LINK_QUIC_WINDOW_BYTES,
                                      .connection_window_bytes = 2 * LINK_QUIC_WINDOW_BYTES,
                                      .budget_bytes = 256 * LINK_QUIC_WINDOW_BYTES,
                                      .stream_count_max = LINK_STREAM_COUNT,
                                      .connection_count_max = 256};
    if (secure->has_relays) {
        quic.stream_count_max = RELAYED_STREAM_COUNT;
        quic.connection_count_max = RELAYED_CONNECTION_COUNT;
    }
    /* Prefer the last port, which the peers remember. If another program has taken it, use any
     * port. */
    struct skein_addr wanted = *local;
    if (wanted.port == 0)
        wanted.port = last_port;
    rc = open_endpoint(secure, &wanted, &quic);
    if (rc < 0 && wanted.port != local->port)
        rc = open_endpoint(secure, local, &quic);
    if (rc == -EOPNOTSUPP && !secure->has_relays) {
        if (!secure->keys.over_tcp)
            obs_log(OBS_WARN, "link", "this build has no QUIC and dials with TLS over TCP", NULL);
        secure->keys.over_tcp = true;
        return 0;
    }
    if (rc == 0)
        rc = skein_quic_listen(secure->quic, LINK_PROTOCOL);
    if (rc < 0)
        return rc;
    quic_heed_refusals(secure->quic);
    quic_relay_set_keep_alive(secure->quic, secure->keep_alive_ns);
    /* Ping idle connections. A peer that has restarted answers with a stateless reset, and is then
     * dialled again. */
    const struct skein_quic_pool_options pool = {.health_interval_ns =
                                                     idle_ns / PEER_IDLE_KEEP_ALIVES};
    secure->pool = skein_quic_pool_open(secure->quic, &pool);
    return skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &secure->scope, "link-accept-quic",
                          accept_connections, secure, SKEIN_STACK_SMALL);
}

void
link_secure_stop_accepting(struct link_secure *secure)
{
    if (!secure)
        return;
    skein_scope_cancel(&secure->scope);
    skein_scope_join(&secure->scope);
}

void
link_secure_close(struct link_secure *secure)
{
    if (!secure)
        return;
    skein_assert(list_is_empty(&secure->accepted)); /* link_secure_stop_accepting came first */
    if (secure->pool)
        skein_quic_pool_close(secure->pool);
    skein_quic_close(secure->quic, skein_deadline_in(PEER_LINGER_NS));
    skein_tls_close(secure->tls);
    skein_key_wipe(&secure->key);
    skein_key_wipe(&secure->previous);
    mem_free(secure);
}

int
link_secure_dial(struct link_secure *secure, const struct skein_public_key *key,
                 const struct skein_addr *addrs, size_t addr_count,
                 struct skein_stream **out_stream, uint64_t deadline_ns)
{
    const struct skein_quic_peer peer = {.key = key,
                                         .addrs = addrs,
                                         .addr_count = addr_count < SKEIN_QUIC_ADDR_COUNT_MAX
                                                           ? addr_count
                                                           : SKEIN_QUIC_ADDR_COUNT_MAX};
    /* With no address to dial, first wait for a relay. A first packet that is sent without a relay
     * is lost, and is retransmitted only after a backoff. */
    if (addr_count == 0 && quic_paths_to(secure->quic, key, LINK_PROTOCOL).direct_count == 0) {
        bool is_known = quic_book_knows(secure->quic, key);
        uint64_t until_ns =
            is_known ? MIN(deadline_ns, skein_deadline_in(PEER_RELAY_WAIT_NS)) : deadline_ns;
        if (quic_relay_await(secure->quic, until_ns) < 0 && (!is_known || skein_cancelled()))
            return skein_cancelled() ? -SKEIN_ECANCELED : -EHOSTUNREACH;
    }
    return skein_quic_pool_stream(secure->pool, &peer, LINK_PROTOCOL, out_stream, NULL,
                                  deadline_ns);
}

void
link_secure_prioritize(struct skein_stream *stream, enum link_channel channel)
{
    struct skein_tls_info info;
    if (channel == LINK_PLAIN || skein_tls_info(stream, &info) == 0)
        return;
    /* Only the control channel is urgent. Snapshots have the same priority as the remaining
     * traffic, because a follower must be able to catch up under any load. */
    if (channel == LINK_CONTROL)
        skein_quic_stream_set_priority(stream, SKEIN_QUIC_URGENT);
}

/* ---- TLS, on the same TCP port as plaintext ---- */

/* A stream whose first bytes have been read already, and are delivered again. */
struct peeked {
    struct skein_stream base;
    struct skein_stream *inner;
    uint8_t head[2];
    size_t at;
};

static struct skein_stream *
inner_of(struct skein_stream *stream)
{
    return ((struct peeked *)stream)->inner;
}

static ssize_t
peeked_read(struct skein_stream *stream, void *data, size_t count, uint64_t deadline_ns)
{
    struct peeked *peeked = (struct peeked *)stream;
    if (peeked->at == sizeof peeked->head)
        return skein_stream_read(peeked->inner, data, count, deadline_ns);
    *(uint8_t *)data = peeked->head[peeked->at++];
    return 1;
}

static int
peeked_writev(struct skein_stream *stream, struct iovec *iov, int iov_count, uint64_t deadline_ns)
{
    return skein_stream_writev(inner_of(stream), iov, iov_count, deadline_ns);
}

static int
peeked_shutdown(struct skein_stream *stream, uint64_t deadline_ns)
{
    return skein_stream_shutdown(inner_of(stream), deadline_ns);
}

static void
peeked_close(struct skein_stream *stream)
{
    skein_stream_close(inner_of(stream));
    mem_free(stream);
}

static int
peeked_socket(struct skein_stream *stream)
{
    return skein_stream_socket(inner_of(stream));
}

int
link_secure_accept(struct link_secure *secure, struct skein_stream **stream, uint64_t deadline_ns)
{
    static const struct skein_stream_ops ops = {.read = peeked_read,
                                                .writev = peeked_writev,
                                                .shutdown = peeked_shutdown,
                                                .close = peeked_close,
                                                .socket = peeked_socket};
    struct peeked *peeked = mem_zalloc(sizeof *peeked);
    skein_stream_init(&peeked->base, &ops);
    peeked->inner = *stream;
    *stream = &peeked->base;
    int rc = skein_stream_read_all(peeked->inner, peeked->head, sizeof peeked->head, deadline_ns);
    if (rc == 0 && memcmp(peeked->head, QUIC_TUNNEL_MAGIC, sizeof peeked->head) == 0)
        return LINK_SECURE_TUNNEL;
    /* A TLS record begins with the bytes 22 and 3. A plaintext hello begins with its length, which
     * is below 256, so its second byte is 0. */
    if (rc < 0 || peeked->head[0] != 22 || peeked->head[1] != 3)
        return rc;
    return skein_tls_accept(secure->tls, stream, NULL, deadline_ns);
}
