/* SPDX-License-Identifier: Apache-2.0 */
/* Admits clients to a relay: reads each client's hello, registers the client, and periodically
 * checks that it is still allowed. */
#include "net/addr.h"
#include "net/quic/relay_server.h"
#include "skein/log.h"

#define BURST_BYTES_MIN 16384
/* Limits on the clients that have not registered yet (applicants), and on guests. They apply to a
 * relay with an admission callback (`judge`), because such a relay accepts handshakes from any key,
 * and shares its endpoint with other protocols. */
#define APPLICANT_COUNT_MAX 32
#define GUEST_COUNT_MAX 64
#define PARTY_GUEST_COUNT_MAX 2
#define TAGGED_COUNT_MAX 16 /* the most dial-only connections (tag other than 0) for one key */
#define JUDGE_INTERVAL_NS SECOND_NS
/* A client is dropped only after this many refusals in a row, so that a removed node's peers have
 * time to tell it of its removal. */
#define REFUSAL_COUNT_MAX 5

static void
evict_with(struct relay_client *client, uint64_t code, const uint8_t *details)
{
    if (client->account && list_is_linked(&client->link))
        client->relay->stats.client_count--;
    list_remove(&client->link);
    net_guard_leave(&client->applicant);
    quic_conn_abort_with(client->conn, code, details);
}

static void
evict(struct relay_client *client, uint64_t code)
{
    evict_with(client, code, NULL);
}

static int
read_hello(struct relay_client *client, struct skein_stream **out_stream)
{
    uint64_t deadline_ns = skein_deadline_in(client->relay->quic->options.handshake_timeout_ns);
    uint8_t hello[RELAY_TAG_BYTES + QUIC_RELAY_CREDENTIAL_BYTES_MAX + 1];
    size_t count = 0;
    int rc = skein_quic_stream_accept(client->conn, out_stream, deadline_ns);
    if (rc < 0)
        return rc;
    net_guard_hear(&client->applicant);
    for (ssize_t n = 1; n > 0 && count < sizeof(hello); count += (size_t)n) {
        n = skein_stream_read(*out_stream, hello + count, sizeof(hello) - count, deadline_ns);
        if (n < 0)
            return (int)n;
    }
    if (count < RELAY_TAG_BYTES || count == sizeof(hello)) {
        client->relay->stats.malformed_count++;
        return -SKEIN_EPROTO;
    }
    client->tag = (uint32_t)wire_load(hello, RELAY_TAG_BYTES);
    if (count > RELAY_TAG_BYTES)
        client->credential = bytes_copy(hello + RELAY_TAG_BYTES, count - RELAY_TAG_BYTES);
    return client->conn->error;
}

static struct quic_relay_grant
judge(const struct relay_client *client)
{
    const struct skein_quic_relay *relay = client->relay;
    if (!relay->judge)
        return (struct quic_relay_grant){.bytes_per_second = relay->options.bytes_per_second};
    return relay->judge(relay->owner, &client->key, client->credential);
}

static void
apply_grant(struct relay_client *client, const struct quic_relay_grant *grant)
{
    struct skein_quic_relay *relay = client->relay;
    struct relay_account *account = client->account;
    uint64_t burst = relay->options.burst_bytes;
    skein_assert(grant->bytes_per_second > 0);
    if (burst == 0)
        burst = grant->bytes_per_second / 4;
    account->ns_per_byte = 1e9 / (double)grant->bytes_per_second;
    account->burst_ns =
        (uint64_t)MIN((double)MAX(burst, BURST_BYTES_MIN) * account->ns_per_byte, 1e18);
    relay->guest_count = relay->guest_count - client->is_guest + grant->is_guest;
    client->is_guest = grant->is_guest;
    client->party = grant->party;
}

/* Evicts the key's older connection with the same tag, so that a restarted client need not wait for
 * it to time out. */
static void
replace_older(struct relay_account *account, uint32_t tag)
{
    size_t tagged_count = tag != 0;
    for (struct skein_list *link = account->clients.prev; link != &account->clients;) {
        struct relay_client *old = LIST_ENTRY(link, struct relay_client, link);
        link = link->prev;
        if (old->tag == tag || (old->tag != 0 && ++tagged_count > TAGGED_COUNT_MAX))
            evict(old, RELAY_CLOSE_REPLACED);
    }
}

/* Counts the registered guests in the group @party, except for a connection that @client would
 * replace. */
static size_t
count_party(const struct relay_client *client, uint16_t party)
{
    size_t count = 0;
    hash_table_for_each (struct relay_account, account, &client->relay->accounts) {
        bool is_own = skein_public_key_equal(&account->key, &client->key);
        list_for_each (link, &account->clients) {
            const struct relay_client *other = LIST_ENTRY(link, struct relay_client, link);
            count += other->party == party && !(is_own && other->tag == client->tag);
        }
    }
    return count;
}

/* **Returns** the code with which @client is refused, or 0. */
static uint64_t
refusal_of(const struct relay_client *client, const struct quic_relay_grant *grant)
{
    if (grant->bytes_per_second == 0)
        return grant->is_undecided ? RELAY_CLOSE_NOT_READY : RELAY_CLOSE_REFUSED + grant->reason;
    if (grant->is_guest && client->relay->guest_count >= GUEST_COUNT_MAX)
        return RELAY_CLOSE_BUSY;
    if (grant->party && count_party(client, grant->party) >= PARTY_GUEST_COUNT_MAX)
        return RELAY_CLOSE_BUSY;
    return 0;
}

static int
register_client(struct relay_client *client)
{
    struct skein_quic_relay *relay = client->relay;
    const struct quic_relay_grant grant = judge(client);
    char addr[NET_ADDR_TEXT_BYTES];
    const struct skein_addr remote = client->conn->route.remote;
    const struct skein_addr peer = quic_tunnel_peer(relay->quic, &remote);
    net_addr_format(&peer, addr);
    uint64_t refusal = refusal_of(client, &grant);
    if (refusal) {
        skein_log(SKEIN_LOG_INFO, "relay", "client refused", "key=%s address=%s",
                  client->conn->identity.name, addr);
        relay->quic->stats.refused_count++;
        evict_with(client, refusal, refusal >= RELAY_CLOSE_REFUSED ? grant.details : NULL);
        return -SKEIN_EIDENTITY;
    }
    net_guard_leave(&client->applicant);
    client->account = relay_account_acquire(relay, &client->key);
    replace_older(client->account, client->tag);
    list_push_back(&client->account->clients, &client->link);
    relay->stats.client_count++;
    apply_grant(client, &grant);
    if (quic_is_tunnel(&remote)) {
        client->tunnel = remote;
        quic_tunnel_hold(relay->quic, &remote);
        relay->tcp_client_count++;
    }
    skein_log(client->tag ? SKEIN_LOG_DEBUG : SKEIN_LOG_INFO, "relay", "client registered",
              "key=%s address=%s over=%s", client->conn->identity.name, addr,
              quic_is_tunnel(&remote) ? "tcp" : "udp");
    return 0;
}

static void
release_tunnel(struct relay_client *client)
{
    if (!quic_is_tunnel(&client->tunnel))
        return;
    quic_tunnel_release(client->relay->quic, &client->tunnel);
    client->tunnel = (struct skein_addr){0};
    client->relay->tcp_client_count--;
}

static int
forward_while_admitted(struct relay_client *client)
{
    if (!client->relay->judge)
        return relay_forward_until(client, SKEIN_NEVER);
    for (unsigned refusal_count = 0; refusal_count < REFUSAL_COUNT_MAX;) {
        int rc = relay_forward_until(client, skein_deadline_in(JUDGE_INTERVAL_NS));
        if (rc != -SKEIN_ETIMEDOUT)
            return rc;
        if (!quic_is_tunnel(&client->conn->route.remote))
            release_tunnel(client);
        const struct quic_relay_grant grant = judge(client);
        refusal_count = grant.bytes_per_second ? 0 : refusal_count + 1;
        if (grant.bytes_per_second)
            apply_grant(client, &grant);
    }
    return -SKEIN_EIDENTITY;
}

static void
serve_client(void *arg)
{
    struct relay_client *client = arg;
    struct skein_stream *stream = NULL;
    int rc = 0;
    if (strcmp(client->conn->protocol, RELAY_PROTOCOL_HELLO) == 0)
        rc = read_hello(client, &stream);
    if (rc == 0)
        rc = register_client(client);
    if (rc == 0 && stream) {
        relay_open_channel(client);
        rc = skein_stream_write(stream, &client->channel.secret, sizeof(client->channel.secret),
                                skein_deadline_in(JUDGE_INTERVAL_NS));
    }
    skein_stream_close(stream);
    if (rc == 0)
        rc = forward_while_admitted(client);
    evict(client, 0);
    release_tunnel(client);
    client->relay->guest_count -= client->is_guest;
    if (client->account) {
        skein_log(client->tag ? SKEIN_LOG_DEBUG : SKEIN_LOG_INFO, "relay", "client left",
                  "key=%s reason=%s", client->conn->identity.name, skein_error_name(rc));
        /* Keep the key's rate limiter until it has refilled, so that a client cannot gain a fresh
         * burst allowance by reconnecting. */
        skein_sleep(client->account->paid_at_ns);
        relay_account_release(client->relay, client->account);
    }
    skein_quic_conn_close(client->conn);
    bytes_unref(&client->credential);
    mem_free(client);
}

static bool
evict_if_refused(struct relay_client *client)
{
    const struct skein_quic_options *options = &client->relay->quic->options;
    if (options->admit(options->admit_arg, &client->conn->identity, client->conn->protocol))
        return false;
    evict(client, RELAY_CLOSE_REFUSED);
    return true;
}

size_t
quic_relay_admit_again(struct skein_quic_relay *relay)
{
    skein_assert(relay->quic->options.admit != NULL);
    size_t count = 0;
    list_for_each_safe (link, &relay->applicants.entries)
        count += evict_if_refused(LIST_ENTRY(link, struct relay_client, applicant.link));
    hash_table_for_each (struct relay_account, account, &relay->accounts)
        list_for_each_safe (link, &account->clients)
            count += evict_if_refused(LIST_ENTRY(link, struct relay_client, link));
    return count;
}

static void
evict_applicant(struct net_guard_entry *entry)
{
    evict(BASE_CONTAINER_OF(entry, struct relay_client, applicant), RELAY_CLOSE_BUSY);
}

void
relay_admission_init(struct skein_quic_relay *relay)
{
    net_guard_init(&relay->applicants, (struct net_guard_options){
                                           .count_max = APPLICANT_COUNT_MAX,
                                           .timeout_ns = relay->quic->options.handshake_timeout_ns,
                                           .evict = evict_applicant,
                                           .shares_socket = true});
}

static void
add_applicant(struct skein_quic_relay *relay, struct relay_client *client)
{
    const struct skein_addr peer = quic_tunnel_peer(relay->quic, &client->conn->route.remote);
    if (relay->judge)
        net_guard_admit(&relay->applicants, &client->applicant, net_guard_host(&peer));
    else
        net_guard_enter(&relay->applicants, &client->applicant, net_guard_host(&peer));
}

void
relay_accept_clients(struct skein_quic_relay *relay, const char *protocol)
{
    /* With an admission callback (`judge`), each client's fiber needs a large stack. The callback
     * verifies signatures, and the fiber may also run TLS handshakes when it delivers packets to
     * the relay's own endpoint. */
    enum skein_stack_class stack = relay->judge ? SKEIN_STACK_LARGE : SKEIN_STACK_SMALL;
    struct skein_quic_conn *conn;
    while (skein_quic_accept(relay->quic, protocol, &conn, SKEIN_NEVER) == 0) {
        struct relay_client *client = mem_zalloc(sizeof(*client));
        client->relay = relay;
        client->conn = conn;
        memcpy(client->key.bytes, conn->identity.key, sizeof(client->key.bytes));
        if (conn->identity.kind == SKEIN_IDENTITY_KEY && !conn->route.relayed &&
            skein_spawn(&relay->scope, "relay-client", serve_client, client, stack) == 0) {
            add_applicant(relay, client);
        } else {
            skein_quic_conn_close(conn);
            mem_free(client);
        }
    }
}
