/* SPDX-License-Identifier: Apache-2.0 */
/* A relay: it forwards datagrams between the keys that are connected to it. */
#include "base/usage.h"
#include "base/wire.h"
#include "core/why.h"
#include "net/addr.h"
#include "net/quic/internal.h"
#include "net/quic/relay_wire.h"
#include "skein/log.h"

#define BUCKET_COUNT 1024
#define BURST_BYTES_MIN 16384
/* A tiny message costs the relay nearly as much as a full one. */
#define CHARGE_BYTES_MIN 128
#define CLOSE_REPLACED 1

struct client {
    struct skein_list link;
    struct skein_quic_relay *relay;
    struct skein_quic_conn *conn;
    /* The rate limit (GCRA): when the key will have paid for everything that it has sent. */
    uint64_t paid_at_ns;
    bool left;
};

struct skein_quic_relay {
    uint64_t magic; /* base/usage.h */
    struct owner_hold hold;
    struct skein_quic *quic;
    struct skein_quic_relay_stats stats;
    double ns_per_byte;
    uint64_t burst_ns;
    uint64_t seed;
    struct skein_scope scope;
    struct skein_list buckets[BUCKET_COUNT];
};

static struct skein_list *
bucket_of(struct skein_quic_relay *relay, const uint8_t *key)
{
    return &relay->buckets[(wire_load(key, 8) * relay->seed >> 48) % BUCKET_COUNT];
}

static struct client *
find(struct skein_quic_relay *relay, const uint8_t *key)
{
    list_for_each (link, bucket_of(relay, key)) {
        struct client *client = LIST_ENTRY(link, struct client, link);
        if (memcmp(client->conn->identity.key, key, SKEIN_PUBLIC_KEY_BYTES) == 0)
            return client;
    }
    return NULL;
}

static bool
charge(struct client *client, size_t count)
{
    const struct skein_quic_relay *relay = client->relay;
    uint64_t now_ns = skein_coarse_now_ns();
    uint64_t paid_at_ns = MAX(client->paid_at_ns, now_ns) +
                          (uint64_t)((double)MAX(count, CHARGE_BYTES_MIN) * relay->ns_per_byte);
    if (paid_at_ns - now_ns > relay->burst_ns)
        return false;
    client->paid_at_ns = paid_at_ns;
    return true;
}

static bool
is_well_formed(const uint8_t *message, ssize_t count)
{
    if (count == RELAY_HEADER_BYTES)
        return message[0] == RELAY_CALL || message[0] == RELAY_ANSWER;
    return count > RELAY_HEADER_BYTES && message[0] == RELAY_PACKET;
}

static void
forward(struct client *from, uint8_t *message, size_t count)
{
    struct skein_quic_relay_stats *stats = &from->relay->stats;
    if (!charge(from, count)) {
        stats->limited_count++;
        return;
    }
    struct client *to = find(from->relay, message + 1);
    if (!to || to->left) {
        stats->unknown_count++;
        return;
    }
    memcpy(message + 1, from->conn->identity.key, SKEIN_PUBLIC_KEY_BYTES);
    if (message[0] != RELAY_PACKET) {
        const struct skein_addr *addr = &from->conn->route.remote;
        memcpy(message + count, addr->ip, sizeof(addr->ip));
        message[count + 16] = (uint8_t)(addr->port >> 8);
        message[count + 17] = (uint8_t)addr->port;
        count += RELAY_ADDR_BYTES;
    }
    if (skein_quic_datagram_send(to->conn, message, count) < 0) {
        stats->overflow_count++;
        return;
    }
    stats->forwarded_count++;
    stats->forwarded_bytes += count;
}

static void
serve_client(void *arg)
{
    struct client *client = arg;
    struct skein_quic_relay *relay = client->relay;
    uint8_t message[RELAY_HEADER_BYTES + RELAY_BODY_BYTES_MAX];
    ssize_t count;
    while ((count = skein_quic_datagram_recv(client->conn, message, sizeof(message),
                                             SKEIN_NEVER)) >= 0 ||
           count == -SKEIN_ETOOBIG) {
        if (is_well_formed(message, count))
            forward(client, message, (size_t)count);
        else
            relay->stats.malformed_count++;
    }
    skein_log(SKEIN_LOG_INFO, "relay", "client left", "key=%s reason=%s",
              client->conn->identity.name, skein_error_name((int)count));
    skein_quic_conn_abort(client->conn, 0);
    /* The entry stays until its debt is paid, so that reconnecting does not refill the burst. */
    if (list_is_linked(&client->link)) {
        client->left = true;
        relay->stats.client_count--;
        skein_sleep(client->paid_at_ns);
    }
    list_remove(&client->link);
    skein_quic_conn_close(client->conn);
    mem_free(client);
}

static void
register_client(struct skein_quic_relay *relay, struct skein_quic_conn *conn)
{
    struct client *client = mem_zalloc(sizeof(*client));
    client->relay = relay;
    client->conn = conn;
    if (conn->identity.kind != SKEIN_IDENTITY_KEY ||
        skein_spawn(&relay->scope, "relay-client", serve_client, client, SKEIN_STACK_SMALL) < 0) {
        skein_quic_conn_close(conn);
        mem_free(client);
        return;
    }
    /* A key that restarted must not wait for its old connection to time out. */
    struct client *old = find(relay, conn->identity.key);
    if (old) {
        client->paid_at_ns = old->paid_at_ns;
        relay->stats.client_count -= !old->left;
        list_remove(&old->link);
        skein_quic_conn_abort(old->conn, CLOSE_REPLACED);
    }
    list_push_front(bucket_of(relay, conn->identity.key), &client->link);
    relay->stats.client_count++;
    char addr[NET_ADDR_TEXT_BYTES];
    skein_log(SKEIN_LOG_INFO, "relay", "client registered", "key=%s address=%s",
              conn->identity.name, net_addr_format(&conn->route.remote, addr));
}

static void
accept_clients(void *arg)
{
    struct skein_quic_relay *relay = arg;
    struct skein_quic_conn *conn;
    while (skein_quic_accept(relay->quic, RELAY_PROTOCOL, &conn, SKEIN_NEVER) == 0)
        register_client(relay, conn);
}

int
skein_quic_relay_open(struct skein_quic_relay **out_relay, struct skein_quic *quic,
                      const struct skein_quic_relay_options *options)
{
    OBJECT_CHECK(quic);
    OWNER_CHECK(quic->shard);
    if (quic->options.shards || !tls_uses_raw_keys(quic->options.tls))
        return why_fail(-SKEIN_EINVALID,
                        "a relay needs an endpoint with a raw key and without `shards`");
    int rc = skein_quic_listen(quic, RELAY_PROTOCOL);
    if (rc < 0)
        return rc;
    uint64_t rate = options && options->bytes_per_second ? options->bytes_per_second : 8 << 20;
    uint64_t burst = options && options->burst_bytes ? options->burst_bytes : rate / 4;
    struct skein_quic_relay *relay = mem_zalloc(sizeof(*relay));
    OBJECT_OPEN(relay);
    relay->quic = quic;
    relay->ns_per_byte = 1e9 / (double)rate;
    relay->burst_ns = (uint64_t)MIN((double)MAX(burst, BURST_BYTES_MIN) * relay->ns_per_byte, 1e18);
    relay->seed = skein_random() | 1;
    skein_scope_init(&relay->scope);
    for (size_t i = 0; i < BUCKET_COUNT; i++)
        list_init(&relay->buckets[i]);
    rc = skein_spawn(&relay->scope, "relay", accept_clients, relay, SKEIN_STACK_SMALL);
    if (rc < 0) {
        quic_unlisten(quic, RELAY_PROTOCOL);
        mem_free(relay);
        return rc;
    }
    quic->serves_relay = true;
    owner_hold_acquire(&relay->hold, "skein_quic_relay_close");
    quic->ref_count++;
    *out_relay = relay;
    return 0;
}

int
skein_quic_relay_open_why(struct skein_quic_relay **out_relay, struct skein_quic *quic,
                          const struct skein_quic_relay_options *options,
                          char out_why[SKEIN_WHY_BYTES])
{
    OBJECT_CHECK(quic);
    return WHY_EXPLAIN(out_why, skein_quic_relay_open(out_relay, quic, options),
                       "cannot open the relay");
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
    quic_unlisten(relay->quic, RELAY_PROTOCOL);
    relay->quic->serves_relay = false;
    quic_unref(relay->quic);
    owner_hold_release(&relay->hold);
    OBJECT_CLOSE(relay);
    mem_free(relay);
}
