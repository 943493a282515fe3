/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Using a relay, and leaving it. To ngtcp2 the relay is just another path, so the move to a direct
 * path is an ordinary QUIC migration: validated by the peer, and without loss.
 *
 *     dialer                      relay                     acceptor
 *       CALL ------------------> + dialer's address ------> sends a byte there, opening its NAT
 *       <----------------------- + acceptor's address <---- ANSWER
 *       PATH_CHALLENGE, opening its own NAT --------------->
 *       <-------------------------------------------------- PATH_RESPONSE
 */
#include "base/usage.h"
#include "core/backoff.h"
#include "net/quic/internal.h"
#include "net/quic/relay_wire.h"

#define RECONNECT_NS_MIN (100 * MS_NS)
#define RECONNECT_NS_MAX (5 * SECOND_NS)
#define KEEP_ALIVE_NS (5 * SECOND_NS) /* well within the lifetime of a NAT's mapping */
#define FLUSH_NS (100 * MS_NS)
/* Longer than ngtcp2 takes to give up on a path. */
#define PUNCH_INTERVAL_NS (1500 * MS_NS)
#define PUNCH_SLOW_INTERVAL_NS (30 * SECOND_NS)
#define CALL_INTERVAL_NS (500 * MS_NS)
#define PUNCH_FAST_ROUND_COUNT 4
/* A direct path has failed when this many sends over this long a time got no answer. */
#define SILENT_SEND_COUNT 3
#define SILENT_NS (2 * SECOND_NS)

struct quic_relay_client {
    struct skein_public_key key;
    struct skein_addr addr;
    struct skein_quic_conn *conn; /* NULL between attempts */
    struct skein_scope scope;
    /* The outcome of the first attempt. */
    bool tried;
    int result;
    struct skein_tls_error error;
    struct skein_waitq tried_changed;
};

static void
send_message(struct skein_quic *quic, enum relay_kind kind, const struct skein_public_key *to,
             const void *body, size_t count)
{
    uint8_t header[RELAY_HEADER_BYTES] = {(uint8_t)kind};
    memcpy(header + 1, to->bytes, sizeof(to->bytes));
    struct iovec iov[] = {{header, sizeof(header)}, {(void *)(uintptr_t)body, count}};
    if (!quic->relay || !quic->relay->conn || count > RELAY_BODY_BYTES_MAX ||
        quic_datagram_sendv(quic->relay->conn, iov, 2) < 0)
        quic->stats.send_error_count++;
}

void
quic_relay_send(struct skein_quic *quic, const struct skein_public_key *to, const void *data,
                size_t count)
{
    send_message(quic, RELAY_PACKET, to, data, count);
}

bool
quic_relay_owns(const struct skein_quic *quic, const struct skein_quic_conn *conn)
{
    return quic->relay && quic->relay->conn == conn;
}

static bool
is_silent(struct quic_punch *punch, uint64_t now_ns)
{
    /* A lone acknowledgement gets no answer either, so only sends in quick succession count. */
    if (punch->unanswered_count == 0 || now_ns - punch->last_unanswered_ns > 2 * SILENT_NS) {
        punch->unanswered_count = 0;
        punch->first_unanswered_ns = now_ns;
    }
    punch->last_unanswered_ns = now_ns;
    return ++punch->unanswered_count >= SILENT_SEND_COUNT &&
           now_ns - punch->first_unanswered_ns >= SILENT_NS;
}

static void
return_to_relay(struct skein_quic_conn *conn)
{
    uint64_t now_ns = conn->quic->now_ns;
    ngtcp2_path_storage path;
    quic_route_to_path(&(struct quic_route){.relayed = true}, &path);
    if (ngtcp2_conn_initiate_immediate_migration(conn->ng, &path.path, now_ns) < 0)
        return;
    conn->punch->attempt_count = conn->punch->unanswered_count = 0;
    conn->punch->is_suspect = false;
    conn->punch->next_ns = now_ns + PUNCH_INTERVAL_NS;
    quic_conn_schedule(conn);
}

/* Only the dialer can migrate (RFC 9000, section 9). If it merely receives, it needs pings to tell
 * a dead path from a quiet peer, and well before the idle timeout. */
uint64_t
quic_relay_watch(struct skein_quic_conn *conn, uint64_t keep_alive_ns)
{
    conn->punch->heard_ns = conn->quic->now_ns;
    conn->punch->ping_ns = MIN(keep_alive_ns, SILENT_NS);
    return conn->punch->ping_ns;
}

/* It leaves time for a ping and its answer. */
static uint64_t
quiet_deadline_ns(const struct quic_punch *punch)
{
    return punch->ping_ns ? punch->heard_ns + MAX(SILENT_NS, 2 * punch->ping_ns) : SKEIN_NEVER;
}

/* A silent path is left only once the peer answers a call. If the relay cannot reach the peer
 * either, the direct path may still come back. */
static uint64_t
tend_direct_path(struct skein_quic_conn *conn, bool has_sent)
{
    struct skein_quic *quic = conn->quic;
    struct quic_punch *punch = conn->punch;
    if (has_sent && is_silent(punch, quic->now_ns))
        punch->is_suspect = true;
    if (quic->now_ns >= quiet_deadline_ns(punch))
        punch->is_suspect = true;
    if (!punch->is_suspect) {
        punch->next_ns = 0;
        return quiet_deadline_ns(punch);
    }
    if (punch->next_ns <= quic->now_ns) {
        punch->next_ns = quic->now_ns + CALL_INTERVAL_NS;
        send_message(quic, RELAY_CALL, &conn->route.key, NULL, 0);
    }
    return punch->next_ns;
}

uint64_t
quic_relay_tend(struct skein_quic_conn *conn, bool has_sent)
{
    struct skein_quic *quic = conn->quic;
    struct quic_punch *punch = conn->punch;
    if (!conn->established || !quic->relay)
        return SKEIN_NEVER;
    if (!conn->route.relayed)
        return tend_direct_path(conn, has_sent);
    punch->heard_ns = quic->now_ns; /* a new direct path gets its whole time */
    if (punch->next_ns <= quic->now_ns) {
        bool fast = ++punch->attempt_count < PUNCH_FAST_ROUND_COUNT * (punch->hint_count + 1);
        punch->next_ns = quic->now_ns + (fast ? PUNCH_INTERVAL_NS : PUNCH_SLOW_INTERVAL_NS);
        send_message(quic, RELAY_CALL, &conn->route.key, NULL, 0);
    }
    return punch->next_ns;
}

/* Attempts take turns between the address that the relay sees and the dialer's hints. */
static void
try_direct_path(struct skein_quic_conn *conn, const struct skein_addr *observed)
{
    const struct quic_punch *punch = conn->punch;
    size_t turn = (punch->attempt_count + punch->hint_count) % (punch->hint_count + 1);
    struct quic_route route = {.local = conn->quic->local,
                               .remote = turn == 0 ? *observed : punch->hints[turn - 1]};
    ngtcp2_path_storage path;
    quic_route_to_path(&route, &path);
    if (ngtcp2_conn_initiate_migration(conn->ng, &path.path, conn->quic->now_ns) == 0)
        quic_conn_schedule(conn);
}

static void
on_signal(struct skein_quic *quic, enum relay_kind kind, const struct skein_public_key *from,
          const uint8_t *body)
{
    struct quic_route route = {.local = quic->local, .remote.port = body[16] << 8 | body[17]};
    memcpy(route.remote.ip, body, sizeof(route.remote.ip));
    list_for_each (link, &quic->conns) {
        struct skein_quic_conn *conn = LIST_ENTRY(link, struct skein_quic_conn, link);
        /* Only a peer that was admitted may learn our address. */
        if (!conn->established || !quic_conn_has_peer_key(conn, from))
            continue;
        if (kind == RELAY_ANSWER && conn->punch && conn->route.relayed) {
            try_direct_path(conn, &route.remote);
        } else if (kind == RELAY_ANSWER && conn->punch && conn->punch->is_suspect) {
            return_to_relay(conn);
        } else if (kind == RELAY_CALL && !conn->dialed) {
            quic_send_loose(quic, &route, "", 1);
            send_message(quic, RELAY_ANSWER, from, NULL, 0);
            return;
        }
    }
}

static void
serve(struct skein_quic *quic, struct skein_quic_conn *conn)
{
    uint8_t message[RELAY_HEADER_BYTES + RELAY_BODY_BYTES_MAX];
    for (;;) {
        ssize_t count = skein_quic_datagram_recv(conn, message, sizeof(message), SKEIN_NEVER);
        if (count < 0 && count != -SKEIN_ETOOBIG)
            return;
        if (count < RELAY_HEADER_BYTES)
            continue;
        struct quic_route route = {.relayed = true};
        memcpy(route.key.bytes, message + 1, sizeof(route.key.bytes));
        const uint8_t *body = message + RELAY_HEADER_BYTES;
        size_t body_bytes = (size_t)count - RELAY_HEADER_BYTES;
        quic->now_ns = skein_now_ns();
        if (message[0] == RELAY_PACKET)
            quic_receive(quic, &route, body, body_bytes);
        else if (body_bytes == RELAY_ADDR_BYTES && quic_stateless_allowed(quic))
            on_signal(quic, message[0], &route.key, body);
    }
}

static void
stay_registered(void *arg)
{
    struct skein_quic *quic = arg;
    struct quic_relay_client *relay = quic->relay;
    struct skein_quic_peer peer = {.key = &relay->key, .addrs = &relay->addr, .addr_count = 1};
    struct quic_dial dial = {.peer = &peer,
                             .protocol = RELAY_PROTOCOL,
                             .idle_timeout_ns = 3 * KEEP_ALIVE_NS,
                             .keep_alive_ns = KEEP_ALIVE_NS,
                             .packet_bytes_min = QUIC_PACKET_BYTES_RELAY};
    uint64_t pause_ns = RECONNECT_NS_MIN;
    do {
        relay->result = quic_dial(quic, &dial, &relay->conn, &relay->error, SKEIN_NEVER);
        relay->tried = true;
        skein_wake_all(&relay->tried_changed);
        uint64_t begun_ns = skein_now_ns();
        if (relay->result == 0)
            serve(quic, relay->conn);
        if (relay->conn)
            skein_quic_conn_abort(relay->conn, 0);
        skein_quic_conn_close(relay->conn);
        relay->conn = NULL;
        bool lasted = skein_now_ns() - begun_ns > RECONNECT_NS_MAX;
        pause_ns = lasted ? RECONNECT_NS_MIN : backoff_doubled(pause_ns, 1, RECONNECT_NS_MAX);
    } while (skein_sleep(skein_deadline_in(pause_ns / 2 + skein_random() % pause_ns)) == 0);
}

void
quic_relay_stop(struct skein_quic *quic)
{
    struct quic_relay_client *relay = quic->relay;
    if (!relay)
        return;
    /* The farewells of relayed connections are still in its queue. */
    uint64_t deadline_ns = skein_deadline_in(FLUSH_NS);
    if (relay->conn)
        quic_conn_finish(relay->conn, deadline_ns);
    for (int rc = 0; rc == 0 && relay->conn && !relay->conn->error;)
        rc = skein_wait(&quic->conn_ended, deadline_ns);
    skein_scope_cancel(&relay->scope);
    skein_scope_join(&relay->scope);
    skein_wake_all(&relay->tried_changed);
    mem_free(relay);
    quic->relay = NULL;
}

int
skein_quic_use_relay(struct skein_quic *quic, const struct skein_public_key *key,
                     const struct skein_addr *addr, struct skein_tls_error *out_error,
                     uint64_t deadline_ns)
{
    OBJECT_CHECK(quic);
    OWNER_CHECK(quic->shard);
    if (out_error)
        *out_error = (struct skein_tls_error){
            SKEIN_TLS_CONFIG, "an endpoint takes one relay, and needs raw keys and its own port"};
    if (quic->relay || quic->options.shards || !tls_uses_raw_keys(quic->options.tls))
        return quic->relay ? -SKEIN_EEXIST : -SKEIN_EINVALID;
    struct quic_relay_client *relay = mem_zalloc(sizeof(*relay));
    relay->key = *key;
    relay->addr = *addr;
    skein_scope_init(&relay->scope);
    skein_waitq_init(&relay->tried_changed);
    int rc = skein_spawn(&relay->scope, "quic-relay", stay_registered, quic, SKEIN_STACK_LARGE);
    if (rc < 0) {
        mem_free(relay);
        return rc;
    }
    quic->relay = relay;
    quic->ref_count++;
    while (rc == 0 && quic->relay && !relay->tried)
        rc = skein_wait(&relay->tried_changed, deadline_ns);
    bool answered = rc == 0 && quic->relay;
    if (out_error)
        *out_error = answered ? relay->error
                              : (struct skein_tls_error){SKEIN_TLS_TIMEOUT,
                                                         "the relay has not answered yet"};
    rc = answered ? relay->result : rc < 0 ? rc : -SKEIN_ECLOSED;
    quic_unref(quic);
    return rc;
}
