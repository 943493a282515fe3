/* SPDX-License-Identifier: Apache-2.0 */
/* Staying registered with relays, and the messages to and from them. punch.c chooses the paths. */
#include <stdio.h>

#include "base/usage.h"
#include "core/backoff.h"
#include "net/addr.h"
#include "net/dialer.h"
#include "net/local_addr.h"
#include "net/quic/address_book.h"
#include "net/quic/tunnel.h"
#include "skein/dns.h"
#include "skein/log.h"

#define RECONNECT_NS_MIN (200 * MS_NS)
/* The keep-alive interval toward a relay, which also caps the backoff between attempts to register.
 * It is well below the lifetime of a NAT mapping. SHORT_INTERVAL_NS replaces it after a call of
 * quic_relay_set_silence. */
#define INTERVAL_NS (5 * SECOND_NS)
#define SHORT_INTERVAL_NS SECOND_NS
#define IDLE_NS_MIN (5 * SECOND_NS)
#define INSIDE_REFRESH_NS (2 * SECOND_NS)
/* While a client reaches its relay over TCP, it retries UDP with exponential backoff between these
 * limits. */
#define UDP_PROBE_NS_MIN (2 * SECOND_NS)
#define UDP_PROBE_NS_MAX (16 * SECOND_NS)
#define TUNNEL_LOOK_NS SECOND_NS
#define FLUSH_NS (100 * MS_NS)
/* A second endpoint with this key (a twin) is assumed only after it has replaced this endpoint's
 * registration this many times, because a single replacement may come from a delayed hello of this
 * endpoint or of its predecessor. */
#define REPLACED_COUNT_MAX 2u

/* The state of the fallback to TCP for one relay, and of the return to UDP. */
struct fallback {
    struct skein_addr tunnel; /* zero if there is none */
    bool is_left;             /* the connection has moved to UDP */
    size_t probe_count;
    uint64_t probe_ns, pause_ns;
};

struct quic_relay_client {
    struct skein_quic *quic;
    size_t index;
    struct quic_relay_use use;
    struct skein_addr addrs[SKEIN_QUIC_ADDR_COUNT_MAX]; /* given, or as last resolved */
    size_t addr_count;
    struct skein_quic_conn *conn; /* NULL unless it is registered */
    struct skein_quic_relay *own; /* replaces `conn` if the relay runs on this endpoint */
    /* This host's own IPv4 and IPv6 addresses, which are sent to peers in this order. A port of 0
     * means unknown. The address in the relay's family comes second. */
    struct skein_addr inside[2];
    struct fallback fallback;
    struct quic_channel channel;
    struct skein_scope scope;
    unsigned replaced_count; /* brief registrations in a row that another endpoint took over */
    bool has_lasted;         /* some registration has lasted longer than INTERVAL_NS */
    /* The outcome of the last attempt. */
    bool tried;
    int result;
    struct skein_tls_error error;
};

static bool
is_registered(const struct quic_relay_client *relay)
{
    return relay->conn || relay->own;
}

/* ---- messages ---- */

static bool
send_through(struct quic_relay_client *relay, enum relay_kind kind,
             const struct skein_public_key *to, const void *body, size_t count)
{
    if (relay->own) {
        quic_relay_forward_own(relay->own, kind, to, body, count);
        return true;
    }
    uint8_t header[RELAY_HEADER_BYTES] = {(uint8_t)kind};
    memcpy(header + 1, to->bytes, sizeof(to->bytes));
    struct iovec iov[] = {{header, sizeof(header)}, {(void *)(uintptr_t)body, count}};
    if (relay->conn && relay->conn->asked_ns == 0)
        relay->conn->asked_ns = skein_now_ns();
    return relay->conn && quic_datagram_sendv(relay->conn, iov, 2) == 0;
}

struct skein_quic_conn *
quic_relay_carrier(struct skein_quic *quic, const struct quic_route *route)
{
    if (route->relay == 0 || route->relay > quic->relay_count)
        return NULL;
    struct skein_quic_conn *conn = quic->relays[route->relay - 1]->conn;
    return conn && conn->channel ? conn : NULL;
}

void
quic_relay_send(struct skein_quic *quic, const struct quic_route *route, enum relay_kind kind,
                const void *body, size_t count)
{
    size_t first = 0, end = count <= RELAY_BODY_BYTES_MAX ? quic->relay_count : 0;
    if (route->relay && route->relay <= end && is_registered(quic->relays[route->relay - 1])) {
        end = route->relay;
        first = end - 1;
    }
    bool is_sent = false;
    for (size_t i = first; i < end; i++)
        is_sent |= send_through(quic->relays[i], kind, &route->key, body, count);
    quic->stats.send_error_count += !is_sent;
}

void
quic_relay_receive(struct skein_quic *quic, size_t index, const uint8_t *message, size_t count)
{
    skein_assert(index < quic->relay_count && count >= RELAY_HEADER_BYTES);
    const struct quic_relay_client *relay = quic->relays[index];
    const uint8_t *body = message + RELAY_HEADER_BYTES;
    size_t body_bytes = count - RELAY_HEADER_BYTES;
    struct quic_route route = {.relayed = true, .relay = (uint8_t)(index + 1)};
    memcpy(route.key.bytes, message + 1, sizeof(route.key.bytes));
    bool is_packet = message[0] == RELAY_PACKET;
    if (is_packet && body_bytes != RELAY_INSIDE_BYTES) {
        quic_receive(quic, &route, body, body_bytes);
        return;
    }
    if ((!is_packet && body_bytes != RELAY_ADDR_BYTES) || !quic_stateless_allowed(quic))
        return;
    struct skein_addr addr = relay_addr_load(body + is_packet);
    /* A port of 0 means that the sender is the relay's own endpoint, which does not know its public
     * address. Use the address at which this client reaches the relay instead. */
    if (addr.port == 0 && relay->conn)
        addr = relay->conn->route.remote;
    /* Ignore a peer's local address that equals one of ours. It is in another network, and would
     * only lead back to this endpoint. */
    bool is_own =
        quic_addr_equal(&addr, &relay->inside[0]) || quic_addr_equal(&addr, &relay->inside[1]);
    if (is_packet && !is_own && !net_addr_is_loopback(&addr))
        quic_book_note(quic, &route.key,
                       quic_addr_is_v4(&addr) ? QUIC_ADDRESS_INSIDE_V4 : QUIC_ADDRESS_INSIDE_V6,
                       &addr);
    else if (message[0] == RELAY_CALL)
        quic_punch_on_call(quic, &route, &addr, relay->inside);
    else if (message[0] == RELAY_ANSWER)
        quic_punch_on_answer(quic, &route, &addr);
}

static void
on_channel_message(struct quic_channel *channel, uint8_t *message, size_t count)
{
    struct quic_relay_client *relay = BASE_CONTAINER_OF(channel, struct quic_relay_client, channel);
    quic_relay_receive(relay->quic, relay->index, message, count);
}

/* ---- falling back to TCP ---- */

/* Creates the TCP tunnel to the relay, and returns its address. The dial tries the tunnel last, so
 * the tunnel connects only if UDP is slow to answer. */
static const struct skein_addr *
open_fallback(struct quic_relay_client *relay)
{
    struct skein_addr addrs[SKEIN_QUIC_ADDR_COUNT_MAX];
    if (relay->addr_count == 0)
        return NULL;
    for (size_t i = 0; i < relay->addr_count; i++) {
        addrs[i] = relay->addrs[i];
        if (relay->use.tcp_port != 0)
            addrs[i].port = relay->use.tcp_port;
    }
    relay->fallback =
        (struct fallback){.tunnel = quic_tunnel_dial(relay->quic, addrs, relay->addr_count)};
    return &relay->fallback.tunnel;
}

static void
close_fallback(struct quic_relay_client *relay)
{
    quic_tunnel_close(relay->quic, &relay->fallback.tunnel);
    relay->fallback = (struct fallback){0};
}

/* Tries to migrate to UDP. The connection moves only once the relay has answered on the new path,
 * and loses nothing. */
static void
probe_udp(struct quic_relay_client *relay)
{
    struct skein_quic *quic = relay->quic;
    struct fallback *fallback = &relay->fallback;
    const struct skein_addr *addr = &relay->addrs[fallback->probe_count++ % relay->addr_count];
    const struct quic_route route = quic_route_to(quic, addr);
    quic->now_ns = skein_now_ns();
    quic_conn_migrate(relay->conn, &route, false);
}

/* Checks whether the connection can leave its TCP tunnel for UDP. **Returns** when to call it
 * again. */
static uint64_t
tend_fallback(struct quic_relay_client *relay)
{
    struct fallback *fallback = &relay->fallback;
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    bool is_in_tunnel = quic_is_tunnel(&relay->conn->route.remote);
    if (!relay->conn->ng || (!is_in_tunnel && (fallback->pause_ns == 0 || fallback->is_left))) {
        close_fallback(relay);
        return SKEIN_NEVER;
    }
    if (!is_in_tunnel) {
        /* The tunnel stays until the next check, because the relay may still be sending there. */
        fallback->is_left = true;
        quic_punch_again(relay->quic);
        if (relay->use.owner)
            skein_log(SKEIN_LOG_INFO, "relay", "moved from TCP to UDP", "relay=%s",
                      skein_public_key_format(&relay->use.key, key));
    } else if (skein_now_ns() >= fallback->probe_ns) {
        if (fallback->pause_ns != 0)
            probe_udp(relay);
        fallback->pause_ns =
            MAX(backoff_doubled(fallback->pause_ns, 1, UDP_PROBE_NS_MAX), UDP_PROBE_NS_MIN);
        fallback->probe_ns = skein_deadline_in(fallback->pause_ns);
    }
    return skein_deadline_in(TUNNEL_LOOK_NS);
}

/* ---- registering ---- */

/* Returns the local address that would be used to reach @target. It only asks the kernel for a
 * route, and sends nothing. */
static struct skein_addr
own_addr_toward(const struct skein_quic *quic, struct skein_addr target)
{
    struct skein_addr addr = quic->local;
    if (!quic_addr_is_usable(quic, &target) ||
        (quic->wildcard && net_host_source_toward(target, &addr) < 0) || addr.scope != 0)
        return (struct skein_addr){0};
    addr.port = quic->local.port;
    return addr;
}

/* Finds this host's address in both families, because a relay sees only one family, and a peer may
 * share only the other with this host. */
static void
find_inside_addrs(struct quic_relay_client *relay)
{
    /* These addresses are reserved for documentation, so they match only the default route. */
    static const struct skein_addr far_v4 = {.ip = {[10] = 0xff, 0xff, 192, 0, 2, 1}, .port = 9};
    static const struct skein_addr far_v6 = {.ip = {0x20, 0x01, 0x0d, 0xb8, [15] = 1}, .port = 9};
    struct skein_addr target = relay->conn->route.remote;
    if (quic_is_tunnel(&target))
        target = relay->addrs[0];
    relay->inside[1] = own_addr_toward(relay->quic, target);
    if (!net_addr_is_loopback(&target))
        relay->inside[0] = own_addr_toward(relay->quic, quic_addr_is_v4(&target) ? far_v6 : far_v4);
}

static void
serve(struct quic_relay_client *relay)
{
    uint8_t message[RELAY_HEADER_BYTES + RELAY_BODY_BYTES_MAX];
    uint64_t refresh_ns = 0, look_ns = 0;
    for (;;) {
        if (skein_now_ns() >= look_ns)
            look_ns = tend_fallback(relay);
        /* With a long keep-alive interval (quiet_ns), the idle timeout would detect a dead relay
         * too late. So give up the connection once a message has gone unanswered for
         * IDLE_NS_MIN. */
        uint64_t wake_ns = look_ns, asked_ns = relay->conn->asked_ns;
        if (relay->quic->quiet_ns) {
            if (asked_ns && skein_now_ns() >= asked_ns + IDLE_NS_MIN)
                return;
            wake_ns = MIN(look_ns, skein_deadline_in(SHORT_INTERVAL_NS));
        }
        ssize_t count = skein_quic_datagram_recv(relay->conn, message, sizeof(message), wake_ns);
        if (count < 0 && count != -SKEIN_ETOOBIG && count != -SKEIN_ETIMEDOUT)
            return;
        if (count < RELAY_HEADER_BYTES)
            continue;
        /* Refresh this host's addresses before answering a RELAY_CALL with them, because the host
         * may have moved to another network. */
        if (message[0] == RELAY_CALL && skein_now_ns() >= refresh_ns) {
            refresh_ns = skein_deadline_in(INSIDE_REFRESH_NS);
            find_inside_addrs(relay);
        }
        relay->quic->now_ns = skein_now_ns();
        quic_relay_receive(relay->quic, relay->index, message, (size_t)count);
    }
}

static int
say_hello(struct quic_relay_client *relay, struct skein_quic_conn *conn,
          struct skein_tls_error *out_error)
{
    const struct quic_relay_use *use = &relay->use;
    uint64_t deadline_ns = skein_deadline_in(relay->quic->options.handshake_timeout_ns);
    struct skein_stream *stream = NULL;
    struct wire_writer hello = {0};
    struct quic_channel *channel = &relay->channel;
    wire_put_u32(&hello, relay->quic->id_tag);
    if (use->credential)
        use->credential(use->owner, &use->key, &hello);
    int rc = skein_quic_stream_open(conn, &stream, deadline_ns);
    if (rc == 0)
        rc = skein_stream_write(stream, hello.data, hello.count, deadline_ns);
    if (rc == 0)
        rc = skein_stream_shutdown(stream, deadline_ns);
    if (rc == 0)
        rc = skein_stream_read_all(stream, &channel->secret, sizeof(channel->secret), deadline_ns);
    skein_stream_close(stream);
    wire_writer_deinit(&hello);
    if (rc == 0) {
        channel->on_message = on_channel_message;
        quic_channel_open(conn, channel);
        return 0;
    }
    if (conn->close_code == RELAY_CLOSE_NOT_READY) {
        *out_error = (struct skein_tls_error){
            SKEIN_TLS_OVERLOAD,
            "its node is loading its data or stopping, and cannot check this key now"};
        return -SKEIN_EAGAIN;
    }
    if (conn->close_code < RELAY_CLOSE_REFUSED) {
        *out_error = (struct skein_tls_error){SKEIN_TLS_OVERLOAD, "it is busy, or has stopped"};
        return -ECONNREFUSED;
    }
    *out_error = (struct skein_tls_error){
        SKEIN_TLS_NOT_ADMITTED,
        "it admits only its cluster's nodes, holders of a valid ticket, and keys with a role"};
    if (use->on_refused)
        use->on_refused(use->owner, &use->key, (uint8_t)conn->close_code, conn->close_details);
    return -SKEIN_EIDENTITY;
}

/* Connects to the relay and registers. The caller must close *@out_conn even after a failure. */
static int
dial_relay(struct quic_relay_client *relay, uint64_t interval_ns, struct skein_quic_conn **out_conn,
           struct skein_tls_error *out_error)
{
    struct skein_quic_peer peer = {.key = &relay->use.key, .addrs = relay->addrs, .addr_count = 1};
    struct quic_dial dial = {.peer = &peer,
                             .protocol = RELAY_PROTOCOL,
                             .idle_timeout_ns = MAX(3 * interval_ns, IDLE_NS_MIN),
                             .keep_alive_ns = interval_ns,
                             .packet_bytes_min = QUIC_PACKET_BYTES_RELAY};
    /* Only relays from quic_relay_add have `resolve`, and only they are offered the protocol with a
     * hello. A relay from skein_quic_use_relay has no tag or credential to send in a hello. */
    if (relay->use.resolve) {
        int count = relay->use.resolve(relay->use.place, relay->addrs);
        if (count < 0) {
            out_error->failure = SKEIN_TLS_TRANSPORT;
            snprintf(out_error->text, sizeof(out_error->text), "its name does not resolve: %s",
                     skein_dns_error_text(count));
            return count;
        }
        peer.addr_count = relay->addr_count = (size_t)count;
        dial.tunnel = open_fallback(relay);
        dial.protocol = RELAY_PROTOCOL_HELLO;
        dial.older_protocol = RELAY_PROTOCOL;
    }
    int rc = quic_dial(relay->quic, &dial, out_conn, out_error, SKEIN_NEVER);
    if (rc == 0 && strcmp((*out_conn)->protocol, RELAY_PROTOCOL_HELLO) == 0)
        rc = say_hello(relay, *out_conn, out_error);
    return rc;
}

/* Logs an attempt to register, but only for a relay with an owner. The caller of
 * skein_quic_use_relay gets the outcome as a result, and a tool reports the outcome itself. */
static void
log_attempt(const struct quic_relay_client *relay, int rc, bool is_over_tcp,
            const struct skein_tls_error *error)
{
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    if (!relay->use.owner || relay->quic->closing)
        return;
    skein_public_key_format(&relay->use.key, key);
    if (rc == 0)
        skein_log(SKEIN_LOG_INFO, "relay", "registered", "relay=%s over=%s", key,
                  is_over_tcp ? "tcp" : "udp");
    else if (rc != relay->result)
        skein_log(SKEIN_LOG_WARN, "relay", "cannot register", "relay=%s why=\"%s\"", key,
                  error->text);
}

/*
 * Returns whether to give up the registration to another endpoint with the same key (a twin). Twins
 * keep replacing each other's registration, and the twin that started later reaches
 * REPLACED_COUNT_MAX first and gives up. After a restart of the relay either twin may reconnect
 * first, so the limit is one higher for an endpoint that has once stayed registered for long.
 * Replacements in protocol version 1 do not count, because in that version a tool with the node's
 * key also replaces the node.
 */
static bool
yields_to_twin(struct quic_relay_client *relay, const struct skein_quic_conn *conn, bool lasted)
{
    bool is_replaced = conn->close_code == RELAY_CLOSE_REPLACED &&
                       strcmp(conn->protocol, RELAY_PROTOCOL_HELLO) == 0;
    relay->has_lasted |= lasted;
    relay->replaced_count = is_replaced && !lasted ? relay->replaced_count + 1 : 0;
    return relay->replaced_count >= REPLACED_COUNT_MAX + relay->has_lasted && relay->use.on_twin &&
           relay->use.on_twin(relay->use.owner);
}

static void
stay_registered(void *arg)
{
    struct quic_relay_client *relay = arg;
    uint64_t interval_ns = relay->quic->silence_ns ? SHORT_INTERVAL_NS : INTERVAL_NS;
    struct net_redial redial = net_redial_of(RECONNECT_NS_MIN, interval_ns);
    bool lasted;
    do {
        struct skein_quic_conn *conn = NULL;
        struct skein_tls_error error = {0};
        int rc = dial_relay(relay, MAX(interval_ns, relay->quic->quiet_ns), &conn, &error);
        log_attempt(relay, rc, rc == 0 && quic_is_tunnel(&conn->route.remote), &error);
        relay->result = rc;
        relay->error = error;
        relay->tried = true;
        skein_wake_all(&relay->quic->relay_tried);
        uint64_t begun_ns = skein_now_ns();
        if (rc == 0) {
            relay->conn = conn;
            quic_punch_again(relay->quic);
            serve(relay);
            relay->conn = NULL;
        }
        lasted = skein_now_ns() - begun_ns > INTERVAL_NS;
        bool yields = rc == 0 && yields_to_twin(relay, conn, lasted);
        if (conn)
            skein_quic_conn_abort(conn, 0);
        skein_quic_conn_close(conn);
        close_fallback(relay);
        if (yields)
            return;
    } while (skein_sleep(net_redial_at(&redial, lasted)) == 0);
}

/* ---- the list ---- */

/* Adds a copy of @given to the endpoint's relays. **Returns** its index, or an error. */
static int
add(struct skein_quic *quic, const struct quic_relay_client *given)
{
    if (quic->options.shards || !tls_uses_raw_keys(quic->options.tls))
        return -SKEIN_EINVALID;
    for (size_t i = 0; i < quic->relay_count; i++)
        if (skein_public_key_equal(&quic->relays[i]->use.key, &given->use.key))
            return -SKEIN_EEXIST;
    if (quic->relay_count == QUIC_RELAY_COUNT_MAX)
        return -SKEIN_ETOOBIG;
    struct quic_relay_client *relay = mem_alloc(sizeof(*relay));
    *relay = *given;
    relay->quic = quic;
    relay->index = quic->relay_count;
    skein_scope_init(&relay->scope);
    int rc = 0;
    if (!relay->own)
        rc = skein_spawn(&relay->scope, "quic-relay", stay_registered, relay, SKEIN_STACK_LARGE);
    if (rc < 0) {
        mem_free(relay);
        return rc;
    }
    quic->relays[quic->relay_count++] = relay;
    return (int)relay->index;
}

int
quic_relay_add(struct skein_quic *quic, const struct quic_relay_use *use)
{
    int index = add(quic, &(struct quic_relay_client){.use = *use});
    return MIN(index, 0);
}

int
quic_relay_add_own(struct skein_quic *quic, const struct skein_public_key *key,
                   struct skein_quic_relay *server)
{
    return add(quic, &(struct quic_relay_client){.use.key = *key, .own = server});
}

void
quic_relay_remove_own(struct skein_quic *quic, size_t index)
{
    if (index < quic->relay_count) /* the endpoint may have been closed first */
        quic->relays[index]->own = NULL;
}

void
quic_relay_only_dial(struct skein_quic *quic)
{
    skein_assert(list_is_empty(&quic->conns));
    skein_entropy(&quic->id_tag, sizeof(quic->id_tag));
    quic->id_tag |= 1;
}

bool
quic_relay_owns(const struct skein_quic *quic, const struct skein_quic_conn *conn)
{
    for (size_t i = 0; i < quic->relay_count; i++)
        if (quic->relays[i]->conn == conn)
            return true;
    return false;
}

const char *
quic_relay_trouble(const struct skein_quic *quic, size_t index)
{
    if (index >= quic->relay_count)
        return "the endpoint is closed";
    const struct quic_relay_client *relay = quic->relays[index];
    if (is_registered(relay))
        return NULL;
    if (relay->result == 0 || relay->error.failure == SKEIN_TLS_TIMEOUT)
        return "it does not answer";
    return relay->error.text;
}

bool
quic_relay_is_over_tcp(const struct skein_quic *quic, size_t index)
{
    const struct skein_quic_conn *conn =
        index < quic->relay_count ? quic->relays[index]->conn : NULL;
    return conn && quic_is_tunnel(&conn->route.remote);
}

int
quic_relay_await(struct skein_quic *quic, uint64_t deadline_ns)
{
    int rc = 0;
    while (rc == 0 && quic->relay_count > 0) {
        size_t failed_count = 0;
        for (size_t i = 0; i < quic->relay_count; i++) {
            if (is_registered(quic->relays[i]))
                return 0;
            failed_count += quic->relays[i]->result < 0;
        }
        if (failed_count == quic->relay_count)
            return quic->relays[0]->result;
        rc = skein_wait(&quic->relay_tried, deadline_ns);
    }
    return rc < 0 ? rc : -SKEIN_ECLOSED;
}

void
quic_relay_stop(struct skein_quic *quic)
{
    /* Flush first, because the CONNECTION_CLOSE packets of relayed connections are still queued. */
    uint64_t deadline_ns = skein_deadline_in(FLUSH_NS);
    while (quic->relay_count > 0) {
        struct quic_relay_client *relay = quic->relays[quic->relay_count - 1];
        if (relay->conn)
            quic_conn_finish(relay->conn, deadline_ns);
        for (int rc = 0; rc == 0 && relay->conn && !relay->conn->error;)
            rc = skein_wait(&quic->conn_ended, deadline_ns);
        skein_scope_cancel(&relay->scope);
        skein_scope_join(&relay->scope);
        quic->relay_count--;
        mem_free(relay);
    }
    skein_wake_all(&quic->relay_tried);
}

int
skein_quic_use_relay(struct skein_quic *quic, const struct skein_public_key *key,
                     const struct skein_addr *addr, struct skein_tls_error *out_error,
                     uint64_t deadline_ns)
{
    OBJECT_CHECK(quic);
    OWNER_CHECK(quic->shard);
    struct skein_tls_error ignored, *error = out_error ? out_error : &ignored;
    *error = (struct skein_tls_error){
        SKEIN_TLS_CONFIG,
        "an endpoint takes up to 8 different relays, and needs raw keys and its own port"};
    int index =
        add(quic, &(struct quic_relay_client){.use.key = *key, .addrs = {*addr}, .addr_count = 1});
    if (index < 0)
        return index;
    *error = (struct skein_tls_error){SKEIN_TLS_TIMEOUT, "the relay has not answered yet"};
    int rc = 0;
    quic->ref_count++;
    while (rc == 0 && !quic->closing && !quic->relays[index]->tried)
        rc = skein_wait(&quic->relay_tried, deadline_ns);
    if (rc == 0 && quic->closing)
        rc = -SKEIN_ECLOSED;
    if (rc == 0) {
        *error = quic->relays[index]->error;
        rc = quic->relays[index]->result;
    }
    quic_unref(quic);
    return rc;
}
