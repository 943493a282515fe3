/* SPDX-License-Identifier: Apache-2.0 */
/* A relay: it forwards datagrams between the keys that are connected to it. */
#include "net/quic/relay_server.h"

#include "base/options.h"
#include "base/usage.h"
#include "core/why.h"
#include "net/listen.h"
#include "skein/file.h"
#include "skein/metrics.h"

#define BYTES_PER_SECOND_DEFAULT (UINT64_C(8) << 20)
/* The minimum size for which the rate limit charges a message, because a tiny message costs the
 * relay nearly as much as a full message. */
#define CHARGE_BYTES_MIN 128
/* Where the destination connection ID begins (RFC 8999, section 5). */
#define ID_AT_SHORT 1
#define ID_AT_LONG 6

#define STAT(field) SKEIN_FIELD(struct skein_quic_relay, stats.field)

/* The metrics of a relay that runs in a node. */
static const struct skein_metric metrics[] = {
    {"skein_link_relay_clients", "Nodes and tools that use this node as their relay.", SKEIN_GAUGE,
     STAT(client_count)},
    {"skein_link_relay_tcp_clients", "Clients that reach this relay by TCP, for lack of UDP.",
     SKEIN_GAUGE, SKEIN_FIELD(struct skein_quic_relay, tcp_client_count)},
    {"skein_link_relay_forwarded_bytes_total", "Bytes that this node has relayed.", SKEIN_COUNTER,
     STAT(forwarded_bytes)},
    {"skein_link_relay_limited_total",
     "Packets that the relay dropped because their sender exceeded its rate limit.", SKEIN_COUNTER,
     STAT(limited_count)},
    {"skein_link_relay_overflow_total", "Packets that the relay dropped at a full queue.",
     SKEIN_COUNTER, STAT(overflow_count)},
    {"skein_link_relay_unknown_total", "Packets for a key that is not registered with the relay.",
     SKEIN_COUNTER, STAT(unknown_count)},
    {"skein_link_relay_malformed_total", "Malformed messages to the relay.", SKEIN_COUNTER,
     STAT(malformed_count)},
};

/* ---- accounts ---- */

static uint64_t
hash_of(const struct skein_quic_relay *relay, const struct skein_public_key *key)
{
    return hash_bytes(relay->accounts.seed, key->bytes, sizeof(key->bytes));
}

static struct relay_account *
find(struct skein_quic_relay *relay, const struct skein_public_key *key)
{
    uint64_t hash = hash_of(relay, key);
    struct relay_account *account = NULL;
    while ((account = hash_table_find(&relay->accounts, hash, account)))
        if (skein_public_key_equal(&account->key, key))
            break;
    return account;
}

struct relay_account *
relay_account_acquire(struct skein_quic_relay *relay, const struct skein_public_key *key)
{
    struct relay_account *account = find(relay, key);
    if (!account) {
        account = mem_zalloc(sizeof(*account));
        account->key = *key;
        list_init(&account->clients);
        account->hash = hash_of(relay, key);
        hash_table_add(&relay->accounts, account);
    }
    account->ref_count++;
    return account;
}

void
relay_account_release(struct skein_quic_relay *relay, struct relay_account *account)
{
    if (--account->ref_count > 0)
        return;
    skein_assert(list_is_empty(&account->clients));
    hash_table_remove(&relay->accounts, account);
    mem_free(account);
}

static bool
charge(struct relay_account *account, size_t count)
{
    uint64_t now_ns = skein_coarse_now_ns();
    uint64_t paid_at_ns = MAX(account->paid_at_ns, now_ns) +
                          (uint64_t)((double)MAX(count, CHARGE_BYTES_MIN) * account->ns_per_byte);
    if (paid_at_ns - now_ns > account->burst_ns)
        return false;
    account->paid_at_ns = paid_at_ns;
    return true;
}

/* ---- forwarding ---- */

/* Returns whether the message goes to every endpoint that is registered with the destination key.
 * The replies to a RELAY_CALL do, because they carry no connection ID that would select one
 * endpoint. */
static bool
is_for_all(enum relay_kind kind, size_t body_bytes)
{
    return kind == RELAY_ANSWER || (kind == RELAY_PACKET && body_bytes == RELAY_INSIDE_BYTES);
}

static uint32_t
tag_of(enum relay_kind kind, const uint8_t *body, size_t count)
{
    if (kind != RELAY_PACKET || count < ID_AT_LONG + RELAY_TAG_BYTES)
        return 0;
    return (uint32_t)wire_load(body + (body[0] & 0x80 ? ID_AT_LONG : ID_AT_SHORT), RELAY_TAG_BYTES);
}

static void
send_to_client(struct relay_client *to, const uint8_t *header, const uint8_t *body, size_t count)
{
    struct skein_quic_relay_stats *stats = &to->relay->stats;
    const struct iovec iov[] = {{(void *)(uintptr_t)header, RELAY_HEADER_BYTES},
                                {(void *)(uintptr_t)body, count}};
    bool by_channel = to->conn->channel && header[0] == RELAY_PACKET && count > RELAY_INSIDE_BYTES;
    int rc = by_channel ? quic_channel_forward(to->conn, header + 1, body, count)
                        : quic_datagram_sendv(to->conn, iov, 2);
    if (rc < 0) {
        stats->overflow_count++;
        return;
    }
    stats->forwarded_count++;
    stats->forwarded_bytes += RELAY_HEADER_BYTES + count;
}

/* Forwards a message to the clients that have the key @to. **Returns** true if the message is for
 * the relay's own endpoint, in which case the caller must deliver it. */
static bool
send_to_key(struct skein_quic_relay *relay, const struct skein_public_key *to,
            const uint8_t *header, const uint8_t *body, size_t count)
{
    struct relay_account *account = find(relay, to);
    struct relay_client *untagged = NULL;
    if (account) {
        list_for_each (link, &account->clients) {
            struct relay_client *client = LIST_ENTRY(link, struct relay_client, link);
            if (client->tag == 0) {
                untagged = client;
            } else if (is_for_all(header[0], count)) {
                send_to_client(client, header, body, count);
            } else if (client->tag == tag_of(header[0], body, count)) {
                send_to_client(client, header, body, count);
                return false;
            }
        }
    }
    if (relay->judge && skein_public_key_equal(to, &relay->own_key))
        return true;
    if (untagged)
        send_to_client(untagged, header, body, count);
    else if (!account || !is_for_all(header[0], count))
        relay->stats.unknown_count++;
    return false;
}

void
quic_relay_forward_own(struct skein_quic_relay *relay, enum relay_kind kind,
                       const struct skein_public_key *to, const void *body, size_t count)
{
    static const uint8_t no_addr[RELAY_ADDR_BYTES];
    uint8_t header[RELAY_HEADER_BYTES] = {(uint8_t)kind};
    memcpy(header + 1, relay->own_key.bytes, SKEIN_PUBLIC_KEY_BYTES);
    /* Ignore the result of send_to_key, and so drop a message that this endpoint addresses to
     * itself. Delivering it could re-enter ngtcp2, which the caller may be running. */
    if (kind == RELAY_PACKET)
        (void)send_to_key(relay, to, header, body, count);
    else
        (void)send_to_key(relay, to, header, no_addr, sizeof(no_addr));
}

static bool
is_well_formed(const uint8_t *message, ssize_t count)
{
    if (count == RELAY_HEADER_BYTES)
        return message[0] == RELAY_CALL || message[0] == RELAY_ANSWER;
    return count > RELAY_HEADER_BYTES && message[0] == RELAY_PACKET;
}

static void
forward(struct relay_client *from, uint8_t *message, size_t count)
{
    struct skein_quic_relay *relay = from->relay;
    struct skein_public_key to;
    if (!charge(from->account, count)) {
        relay->stats.limited_count++;
        return;
    }
    memcpy(to.bytes, message + 1, sizeof(to.bytes));
    memcpy(message + 1, from->key.bytes, sizeof(from->key.bytes));
    if (message[0] != RELAY_PACKET) {
        /* Append the sender's address for hole punching. If the sender is connected over TCP, this
         * is its tunnel's placeholder address, which no peer can reach. */
        relay_addr_store(message + count, &from->conn->route.remote);
        count += RELAY_ADDR_BYTES;
    }
    bool is_own =
        send_to_key(relay, &to, message, message + RELAY_HEADER_BYTES, count - RELAY_HEADER_BYTES);
    if (is_own && !relay->quic->closing) {
        relay->quic->now_ns = skein_now_ns();
        quic_relay_receive(relay->quic, relay->own_index, message, count);
    }
}

static void
on_channel_message(struct quic_channel *channel, uint8_t *message, size_t count)
{
    forward(BASE_CONTAINER_OF(channel, struct relay_client, channel), message, count);
}

void
relay_open_channel(struct relay_client *client)
{
    skein_assert(client->account != NULL);
    skein_entropy(&client->channel.secret, sizeof(client->channel.secret));
    client->channel.on_message = on_channel_message;
    quic_channel_open(client->conn, &client->channel);
}

int
relay_forward_until(struct relay_client *client, uint64_t deadline_ns)
{
    uint8_t message[RELAY_HEADER_BYTES + RELAY_BODY_BYTES_MAX];
    while (skein_coarse_now_ns() < deadline_ns) {
        ssize_t count =
            skein_quic_datagram_recv(client->conn, message, sizeof(message), deadline_ns);
        if (count < 0 && count != -SKEIN_ETOOBIG)
            return (int)count;
        if (is_well_formed(message, count))
            forward(client, message, (size_t)count);
        else
            client->relay->stats.malformed_count++;
    }
    return -SKEIN_ETIMEDOUT;
}

/* ---- opening and closing ---- */

static void
accept_without_hello(void *relay)
{
    relay_accept_clients(relay, RELAY_PROTOCOL);
}

static void
accept_with_hello(void *relay)
{
    relay_accept_clients(relay, RELAY_PROTOCOL_HELLO);
}

static int
listen_for(struct skein_quic_relay *relay, const char *protocol, void (*accept_main)(void *relay))
{
    int rc = skein_quic_listen(relay->quic, protocol);
    if (rc < 0)
        return rc;
    rc = skein_spawn(&relay->scope, "relay", accept_main, relay, SKEIN_STACK_SMALL);
    if (rc < 0)
        quic_unlisten(relay->quic, protocol);
    return rc;
}

static int
open_relay(struct skein_quic_relay **out_relay, struct skein_quic *quic, const char *protocol,
           void (*accept_main)(void *relay), char out_why[SKEIN_WHY_BYTES_MAX])
{
    if (quic->options.shards || !tls_uses_raw_keys(quic->options.tls))
        return why_fail(out_why, -SKEIN_EINVALID,
                        "a relay needs an endpoint with a raw key and without `shards`");
    if (quic->serves_relay)
        return why_fail_code(out_why, -SKEIN_EEXIST, "cannot open the relay");
    struct skein_quic_relay *relay = mem_zalloc(sizeof(*relay));
    relay->quic = quic;
    relay->accounts = HASH_TABLE_OF(struct relay_account, link, hash, skein_random());
    skein_scope_init(&relay->scope);
    relay_admission_init(relay);
    int rc = listen_for(relay, protocol, accept_main);
    if (rc < 0) {
        mem_free(relay);
        return why_fail_code(out_why, rc, "cannot open the relay");
    }
    OBJECT_OPEN(relay);
    quic->serves_relay = true;
    owner_hold_acquire(&relay->hold, "skein_quic_relay_close");
    quic->ref_count++;
    *out_relay = relay;
    return 0;
}

int
skein_quic_relay_open_why(struct skein_quic_relay **out_relay, struct skein_quic *quic,
                          const struct skein_quic_relay_options *options,
                          char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(quic);
    OWNER_CHECK(quic->shard);
    OPTIONS_CHECK(quic_relay_options, options, out_why);
    int rc = open_relay(out_relay, quic, RELAY_PROTOCOL, accept_without_hello, out_why);
    if (rc < 0)
        return rc;
    struct skein_quic_relay *relay = *out_relay;
    if (options)
        relay->options = *options;
    if (relay->options.bytes_per_second == 0)
        relay->options.bytes_per_second = BYTES_PER_SECOND_DEFAULT;
    return 0;
}

int
quic_relay_take_hellos(struct skein_quic_relay *relay)
{
    skein_assert(!relay->takes_hellos);
    int rc = listen_for(relay, RELAY_PROTOCOL_HELLO, accept_with_hello);
    relay->takes_hellos = rc == 0;
    return rc;
}

static void
accept_tcp(void *arg)
{
    struct skein_quic_relay *relay = arg;
    int handle;
    while ((handle = skein_acceptor_accept(&relay->acceptor, NULL, SKEIN_NEVER)) >= 0) {
        /* Free the acceptor's slot at once, because tunnel.c limits these connections itself. */
        skein_acceptor_release(&relay->acceptor);
        quic_tunnel_adopt(relay->quic, handle, true);
        skein_yield();
    }
    (void)!skein_close(relay->acceptor.listener);
}

int
quic_relay_listen_tcp(struct skein_quic_relay *relay, const struct skein_addr *addr)
{
    skein_assert(relay->acceptor.live_count_max == 0);
    int listener = net_listen(addr, 128);
    if (listener < 0)
        return listener;
    skein_acceptor_init(&relay->acceptor, listener, UINT32_MAX);
    int rc = skein_spawn(&relay->scope, "relay-tcp", accept_tcp, relay, SKEIN_STACK_SMALL);
    if (rc < 0)
        (void)!skein_close(listener);
    return rc;
}

void
quic_relay_take_tcp(struct skein_quic_relay *relay, int handle)
{
    quic_tunnel_adopt(relay->quic, handle, false);
}

int
quic_relay_serve(struct skein_quic_relay **out_relay, struct skein_quic *quic,
                 const struct skein_public_key *own_key, quic_relay_judge_fn *judge, void *owner)
{
    int rc = open_relay(out_relay, quic, RELAY_PROTOCOL_HELLO, accept_with_hello, NULL);
    if (rc < 0)
        return rc;
    struct skein_quic_relay *relay = *out_relay;
    int index = quic_relay_add_own(quic, own_key, relay);
    skein_assert(index >= 0); /* the caller has checked the limit and for duplicates */
    relay->takes_hellos = true;
    relay->judge = judge;
    relay->owner = owner;
    relay->own_key = *own_key;
    relay->own_index = (size_t)index;
    (void)!skein_metrics_add(skein_shard_metrics(), relay, metrics, BASE_COUNT_OF(metrics), NULL,
                             0);
    return 0;
}

void
skein_quic_relay_stats_read(struct skein_quic_relay *relay,
                            struct skein_quic_relay_stats *out_stats)
{
    OBJECT_CHECK(relay);
    OWNER_CHECK(relay->quic->shard);
    *out_stats = relay->stats;
}

void
skein_quic_relay_close(struct skein_quic_relay *relay)
{
    OBJECT_CHECK_OR_NULL(relay);
    if (!relay)
        return;
    OWNER_CHECK(relay->quic->shard);
    skein_scope_cancel(&relay->scope);
    skein_scope_join(&relay->scope);
    skein_assert(relay->stats.client_count == 0 && relay->guest_count == 0);
    if (relay->judge) {
        skein_metrics_remove(skein_shard_metrics(), relay);
        quic_relay_remove_own(relay->quic, relay->own_index);
    } else {
        quic_unlisten(relay->quic, RELAY_PROTOCOL);
    }
    if (relay->takes_hellos)
        quic_unlisten(relay->quic, RELAY_PROTOCOL_HELLO);
    relay->quic->serves_relay = false;
    quic_unref(relay->quic);
    owner_hold_release(&relay->hold);
    hash_table_deinit(&relay->accounts);
    OBJECT_CLOSE(relay);
    mem_free(relay);
}
