/* SPDX-License-Identifier: Apache-2.0 */
/* Opening, moving and closing an endpoint, and routing its connections by protocol. */
#include <stdio.h>

#include "base/options.h"
#include "base/usage.h"
#include "core/why.h"
#include "net/addr.h"
#include "net/quic/address_book.h"
#include "net/quic/tunnel.h"
#include "skein/file.h"

#define SOCKET_BUFFER_BYTES (4 << 20)
#define WINDOW_BYTES_MAX ((size_t)1 << 30)
#define TIMEOUT_NS_MAX (UINT64_C(365) * 86400 * SECOND_NS)

#define DEFAULT(option, value) ((option) = (option) ? (option) : (value))

static bool
complete_options(struct skein_quic_options *options)
{
    DEFAULT(options->handshake_timeout_ns, 10 * SECOND_NS);
    DEFAULT(options->idle_timeout_ns, 30 * SECOND_NS);
    DEFAULT(options->stream_window_bytes, (size_t)2 << 20);
    DEFAULT(options->connection_window_bytes, (size_t)8 << 20);
    DEFAULT(options->budget_bytes, (size_t)512 << 20);
    DEFAULT(options->stream_count_max, 1024);
    DEFAULT(options->connection_count_max, 4096);
    DEFAULT(options->handshake_count_max, 256);
    /* Clamp the timeouts, because the peer is told whole milliseconds, and ngtcp2 adds them to its
     * clock, which must not overflow. */
    options->idle_timeout_ns = MAX(MIN(options->idle_timeout_ns, TIMEOUT_NS_MAX), MS_NS);
    if (options->keep_alive_ns > TIMEOUT_NS_MAX)
        options->keep_alive_ns = SKEIN_NEVER;
    return options->tls && options->stream_window_bytes >= 1024 &&
           options->stream_window_bytes <= WINDOW_BYTES_MAX &&
           options->connection_window_bytes >= QUIC_WINDOW_BYTES_MIN &&
           options->connection_window_bytes <= WINDOW_BYTES_MAX &&
           options->budget_bytes >= 4 * QUIC_WINDOW_BYTES_MIN &&
           (options->packet_bytes == 0 || (options->packet_bytes >= QUIC_PACKET_BYTES_MIN &&
                                           options->packet_bytes <= QUIC_PACKET_BYTES_MAX));
}

static int
open_socket(const struct skein_addr *local, bool shared, struct skein_addr *out_bound)
{
    struct skein_socket_option required[3];
    struct skein_net_options options = SKEIN_NET_OPTIONS_INIT;
    options.options = required;
    if (shared)
        required[options.option_count++] = (struct skein_socket_option){SKEIN_SOCKET_REUSEPORT, 1};
    if (net_addr_is_unspecified(local)) {
        required[options.option_count++] =
            (struct skein_socket_option){SKEIN_SOCKET_PACKET_INFO, 1};
        if (local->ip[10] == 0)
            required[options.option_count++] = (struct skein_socket_option){SKEIN_SOCKET_V6ONLY, 0};
    }
    struct skein_endpoint endpoint = {.addr = *local};
    int socket = skein_datagram_open(&endpoint, NULL, &options);
    if (socket < 0)
        return socket;
    /* Ignore failures, because these options only improve speed. Older kernels refuse GRO. */
    (void)!skein_net_set(socket, SKEIN_SOCKET_GRO, 1);
    (void)!skein_net_set(socket, SKEIN_SOCKET_RECV_BUFFER_BYTES, SOCKET_BUFFER_BYTES);
    (void)!skein_net_set(socket, SKEIN_SOCKET_SEND_BUFFER_BYTES, SOCKET_BUFFER_BYTES);
    int rc = skein_net_local(socket, &endpoint);
    if (rc < 0) {
        (void)!skein_close(socket);
        return rc;
    }
    *out_bound = endpoint.addr;
    return socket;
}

static int
start_io(struct skein_quic *quic)
{
    quic->stopping = false;
    quic->wildcard = net_addr_is_unspecified(&quic->local);
    int rc = skein_task_spawn(&quic->receiver, &quic->scope, "quic-receiver", quic_receiver_main,
                              quic, SKEIN_STACK_LARGE);
    if (rc == 0)
        rc = skein_task_spawn(&quic->sender, &quic->scope, "quic-sender", quic_sender_main, quic,
                              SKEIN_STACK_LARGE);
    if (rc == 0)
        rc = skein_task_spawn(&quic->greeter, &quic->scope, "quic-greeter", quic_greeter_main, quic,
                              SKEIN_STACK_LARGE);
    return rc;
}

/* The sender is not cancelled, because it still has to send the CONNECTION_CLOSE packets. */
static void
stop_io(struct skein_quic *quic)
{
    quic->stopping = true;
    skein_wake_one(&quic->sender_idle);
    skein_task_cancel(&quic->receiver);
    skein_task_cancel(&quic->greeter);
    skein_scope_join(&quic->scope);
    (void)!skein_close(quic->socket);
    quic_queue_clear(&quic->first_packets);
}

/* Derives the secret for stateless resets. It depends on the address as well as the key, because
 * endpoints that share a key must not reset each other's connections. */
static void
derive_secret(struct skein_quic *quic, const struct skein_key *key)
{
    char text[32 + NET_ADDR_TEXT_BYTES] = "skein quic stateless reset ";
    net_addr_format(&quic->local, text + strlen(text));
    digest_hmac_sha256(key->seed, sizeof(key->seed), text, strlen(text), quic->secret);
}

void
quic_reset_by_key(struct skein_quic *quic, const struct skein_key *key)
{
    static const char text[] = "skein quic stateless reset by key";
    skein_assert(list_is_empty(&quic->conns));
    digest_hmac_sha256(key->seed, sizeof(key->seed), text, strlen(text), quic->secret);
}

static struct skein_quic *
endpoint_new(const struct skein_quic_options *options)
{
    struct skein_quic *quic = mem_zalloc(sizeof(*quic));
    OBJECT_OPEN(quic);
    quic->shard = skein_shard_current();
    quic->ref_count = 1;
    quic->options = *options;
    quic->options.reset_key = NULL;
    skein_tls_retain(options->tls);
    skein_entropy(quic->secret, sizeof(quic->secret));
    skein_entropy(quic->retry_secret, sizeof(quic->retry_secret));
    skein_scope_init(&quic->scope);
    owner_hold_acquire(&quic->hold, "skein_quic_close");
    quic_ids_init(&quic->ids);
    list_init(&quic->conns);
    quic_greeter_init(quic);
    for (size_t i = 0; i < BASE_COUNT_OF(quic->farewells); i++)
        list_init(&quic->farewells[i].conns);
    list_init(&quic->due);
    quic_queue_init(&quic->first_packets);
    quic_queue_init(&quic->loose);
    quic_queue_init(&quic->forwarded);
    skein_waitq_init(&quic->conn_ended);
    skein_waitq_init(&quic->relay_tried);
    skein_waitq_init(&quic->first_packet_arrived);
    skein_waitq_init(&quic->sender_idle);
    return quic;
}

int
skein_quic_open_why(struct skein_quic **out_quic, const struct skein_addr *local,
                    const struct skein_quic_options *given, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK_OR_NULL(given->tls);
    OBJECT_CHECK_OR_NULL(given->shards);
    OPTIONS_CHECK(quic_options, given, out_why);
    struct skein_quic_options options = *given;
    struct skein_addr bound;
    if (!options.tls)
        return why_fail(out_why, -SKEIN_EINVALID, "set the option `tls`, from skein_tls_open_why");
    if (!compat_is_safe())
        return why_fail(
            out_why, -EOPNOTSUPP,
            "a peer could end the process through ngtcp2 %s; use version 0.12.1, or 1.4 "
            "or later",
            ngtcp2_version(0)->version_str);
    if (!complete_options(&options))
        return why_fail(out_why, -SKEIN_EINVALID,
                        "a size is out of range: stream_window_bytes is at least 1024, "
                        "connection_window_bytes at least %zu, both at most %zu; budget_bytes is "
                        "at least %zu; packet_bytes is 1200 to 32000",
                        (size_t)QUIC_WINDOW_BYTES_MIN, (size_t)WINDOW_BYTES_MAX,
                        (size_t)(4 * QUIC_WINDOW_BYTES_MIN));
    int socket = open_socket(local, options.shards != NULL, &bound);
    if (socket < 0)
        return why_fail(out_why, socket, "cannot open a QUIC endpoint on UDP port %u: %s",
                        local->port, skein_error_text(socket));
    struct skein_quic *quic = endpoint_new(&options);
    quic->socket = socket;
    quic->local = bound;
    int rc = options.shards ? quic_shards_join(quic) : 0;
    if (options.reset_key)
        derive_secret(quic, options.reset_key);
    if (rc == 0)
        rc = start_io(quic);
    if (rc < 0) {
        skein_quic_close(quic, 0);
        return why_fail(out_why, rc, "cannot open a QUIC endpoint on UDP port %u: %s", local->port,
                        skein_error_text(rc));
    }
    *out_quic = quic;
    return 0;
}

void
quic_unref(struct skein_quic *quic)
{
    if (--quic->ref_count > 0)
        return;
    skein_assert(quic->stats.promised_bytes == 0 && quic->stats.memory_bytes == 0);
    quic_queue_clear(&quic->loose);
    quic_queue_clear(&quic->forwarded);
    quic_book_close(quic);
    quic_ids_deinit(&quic->ids);
    quic_chunks_deinit(&quic->chunks);
    skein_tls_close(quic->options.tls);
    explicit_bzero(quic, sizeof(*quic));
    OBJECT_CLOSE(quic);
    mem_free(quic);
}

/* Returns the first connection that does not lead to a relay. Connections to relays are closed
 * last, because they carry the others. */
static struct skein_quic_conn *
first_own_conn(struct skein_quic *quic)
{
    list_for_each (link, &quic->conns) {
        struct skein_quic_conn *conn = LIST_ENTRY(link, struct skein_quic_conn, link);
        if (!quic_relay_owns(quic, conn))
            return conn;
    }
    return NULL;
}

static void
drain(struct skein_quic *quic, uint64_t deadline_ns)
{
    list_for_each_safe (link, &quic->conns) {
        struct skein_quic_conn *conn = LIST_ENTRY(link, struct skein_quic_conn, link);
        if (!conn->established)
            skein_quic_conn_abort(conn, 0);
        else if (!quic_relay_owns(quic, conn))
            quic_conn_finish(conn, deadline_ns);
    }
    for (int rc = 0; rc == 0 && first_own_conn(quic);)
        rc = skein_wait(&quic->conn_ended, deadline_ns);
    for (struct skein_quic_conn *conn; (conn = first_own_conn(quic));)
        skein_quic_conn_abort(conn, 0);
}

int
skein_quic_close(struct skein_quic *quic, uint64_t deadline_ns)
{
    OBJECT_CHECK_OR_NULL(quic);
    if (!quic)
        return 0;
    OWNER_CHECK(quic->shard);
    USAGE_REQUIRE(!quic->closing && !quic->rebinding,
                  "the endpoint is closed or being rebound; close it once, after skein_quic_rebind "
                  "has returned");
    quic->closing = true;
    for (size_t i = 0; i < BASE_COUNT_OF(quic->listeners); i++)
        quic_unlisten(quic, quic->listeners[i].protocol);
    drain(quic, deadline_ns);
    skein_shield(true);
    quic_relay_stop(quic);
    if (quic->options.shards)
        quic_shards_leave(quic);
    stop_io(quic);
    quic_tunnels_stop(quic);
    skein_shield(false);
    owner_hold_release(&quic->hold);
    for (size_t i = 0; i < BASE_COUNT_OF(quic->farewells); i++)
        list_for_each_safe (link, &quic->farewells[i].conns)
            quic_conn_end_farewell(LIST_ENTRY(link, struct skein_quic_conn, link));
    int rc = quic->has_lost_data ? -SKEIN_ETIMEDOUT : 0;
    quic_unref(quic);
    return rc;
}

int
skein_quic_rebind(struct skein_quic *quic, const struct skein_addr *local)
{
    OBJECT_CHECK(quic);
    OWNER_CHECK(quic->shard);
    if (quic->options.shards || quic->rebinding)
        return quic->rebinding ? -SKEIN_EBUSY : -SKEIN_EINVALID;
    struct skein_addr bound;
    quic->rebinding = true;
    skein_shield(true);
    int rc = open_socket(local, false, &bound);
    if (rc >= 0) {
        stop_io(quic);
        quic->socket = rc;
        quic->local = bound;
        quic->now_ns = skein_now_ns();
        list_for_each_safe (link, &quic->conns) {
            struct skein_quic_conn *conn = LIST_ENTRY(link, struct skein_quic_conn, link);
            if (conn->dialed && !conn->route.relayed)
                quic_conn_follow_endpoint(conn);
        }
        rc = start_io(quic);
    }
    skein_shield(false);
    quic->rebinding = false;
    return rc;
}

void
skein_quic_local(struct skein_quic *quic, struct skein_addr *out_addr)
{
    OBJECT_CHECK(quic);
    OWNER_CHECK(quic->shard);
    *out_addr = quic->local;
}

void
skein_quic_stats_read(struct skein_quic *quic, struct skein_quic_stats *out_stats)
{
    OBJECT_CHECK(quic);
    OWNER_CHECK(quic->shard);
    *out_stats = quic->stats;
    out_stats->memory_bytes += quic->chunks.used_bytes;
}

char *
skein_quic_libraries(char out_text[SKEIN_QUIC_LIBRARIES_BYTES])
{
    snprintf(out_text, SKEIN_QUIC_LIBRARIES_BYTES, "ngtcp2 %s, GnuTLS %s",
             ngtcp2_version(0)->version_str, gnutls_check_version(NULL));
    return out_text;
}

bool
quic_protocol_is_valid(const char *protocol)
{
    return protocol[0] != '\0' && strlen(protocol) <= SKEIN_TLS_PROTOCOL_BYTES_MAX;
}

struct quic_listener *
quic_find_listener(struct skein_quic *quic, const char *protocol)
{
    for (size_t i = 0; i < BASE_COUNT_OF(quic->listeners) && protocol[0]; i++)
        if (strcmp(quic->listeners[i].protocol, protocol) == 0)
            return &quic->listeners[i];
    return NULL;
}

int
skein_quic_listen(struct skein_quic *quic, const char *protocol)
{
    OBJECT_CHECK(quic);
    OWNER_CHECK(quic->shard);
    if (!quic_protocol_is_valid(protocol))
        return -SKEIN_EINVALID;
    if (quic_find_listener(quic, protocol))
        return -SKEIN_EEXIST;
    if (quic->listener_count == SKEIN_TLS_PROTOCOL_COUNT_MAX)
        return -SKEIN_ETOOBIG;
    struct quic_listener *listener = quic->listeners;
    while (listener->protocol[0])
        listener++;
    quic->listener_count++;
    memcpy(listener->protocol, protocol, strlen(protocol) + 1);
    list_init(&listener->conns);
    skein_waitq_init(&listener->arrived);
    return 0;
}

void
quic_unlisten(struct skein_quic *quic, const char *protocol)
{
    struct quic_listener *listener = quic_find_listener(quic, protocol);
    if (!listener)
        return;
    listener->protocol[0] = '\0';
    quic->listener_count--;
    for (struct skein_list *link; (link = list_pop_front(&listener->conns));)
        skein_quic_conn_close(LIST_ENTRY(link, struct skein_quic_conn, wait_link));
    skein_wake_all(&listener->arrived);
}

int
skein_quic_accept(struct skein_quic *quic, const char *protocol, struct skein_quic_conn **out_conn,
                  uint64_t deadline_ns)
{
    OBJECT_CHECK(quic);
    OWNER_CHECK(quic->shard);
    struct quic_listener *listener = quic_find_listener(quic, protocol);
    if (!listener)
        return quic->closing ? -SKEIN_ECLOSED : -SKEIN_ENOTFOUND;
    int rc = 0;
    quic->ref_count++;
    while (rc == 0 && list_is_empty(&listener->conns))
        rc = quic->closing ? -SKEIN_ECLOSED : skein_wait(&listener->arrived, deadline_ns);
    if (rc == 0)
        *out_conn = LIST_ENTRY(list_pop_front(&listener->conns), struct skein_quic_conn, wait_link);
    quic_unref(quic);
    return rc;
}
