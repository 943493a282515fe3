/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/support/quic_fixture.h"

#include <string.h>
#include <sys/param.h>

#include "base/mem.h"
#include "skein/file.h"

#define PACKET_BYTES 65536
#define PIECE_BYTES 40000

const struct skein_addr quic_test_loopback = {
    .ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}};

uint64_t
quic_test_patient(void)
{
    return skein_deadline_in(100 * SECOND_NS);
}

void
quic_node_reopen(struct quic_node *node, struct skein_quic_options options)
{
    struct skein_tls_options tls_options = {.key = &node->key};
    skein_assert(skein_tls_open_why(&options.tls, &tls_options, NULL) == 0);
    options.reset_key = &node->key;
    skein_assert(skein_quic_open_why(&node->quic, &node->addr, &options, NULL) == 0);
    skein_tls_close(options.tls);
    skein_quic_local(node->quic, &node->addr);
    skein_assert(skein_quic_listen(node->quic, QUIC_TEST_PROTOCOL) == 0);
}

void
quic_node_open(struct quic_node *node, struct skein_quic_options options)
{
    skein_assert(skein_key_generate(&node->key) == 0);
    node->addr = quic_test_loopback;
    quic_node_reopen(node, options);
}

struct skein_quic_stats
quic_node_stats(const struct quic_node *node)
{
    struct skein_quic_stats stats;
    skein_quic_stats_read(node->quic, &stats);
    return stats;
}

int
quic_node_dial(struct quic_node *from, const struct quic_node *to, const struct skein_addr *at,
               struct skein_quic_conn **out_conn, struct skein_tls_error *out_error)
{
    struct skein_quic_peer peer = {.key = &to->key.public_key, .addrs = at, .addr_count = !!at};
    return skein_quic_connect(from->quic, &peer, QUIC_TEST_PROTOCOL, out_conn, out_error,
                              quic_test_patient());
}

struct skein_quic_conn_info
quic_test_info(struct skein_quic_conn *conn)
{
    struct skein_quic_conn_info info;
    skein_quic_conn_info(conn, &info);
    return info;
}

void
quic_pair_connect(struct quic_pair *pair, const struct skein_addr *at)
{
    struct skein_tls_error error;
    if (quic_node_dial(&pair->nodes[0], &pair->nodes[1], at, &pair->conns[0], &error) < 0)
        base_die(__FILE__, __LINE__, error.text);
    skein_assert(skein_quic_accept(pair->nodes[1].quic, QUIC_TEST_PROTOCOL, &pair->conns[1],
                                   quic_test_patient()) == 0);
}

void
quic_pair_open(struct quic_pair *pair, struct skein_quic_options options)
{
    quic_node_open(&pair->nodes[0], options);
    quic_node_open(&pair->nodes[1], options);
    quic_pair_connect(pair, &pair->nodes[1].addr);
}

int
quic_pair_streams(struct quic_pair *pair, struct skein_stream *out_ends[2])
{
    int rc = skein_quic_stream_open(pair->conns[0], &out_ends[0], quic_test_patient());
    return rc < 0 ? rc
                  : skein_quic_stream_accept(pair->conns[1], &out_ends[1], quic_test_patient());
}

void
quic_pair_close(struct quic_pair *pair)
{
    for (size_t i = 0; i < 2; i++) {
        skein_quic_close(pair->nodes[i].quic, 0);
        skein_quic_conn_close(pair->conns[i]);
    }
}

struct transfer {
    struct skein_stream *stream;
    size_t bytes;
};

static void
fill(uint8_t *data, size_t at, size_t count)
{
    for (size_t i = 0; i < count; i++)
        data[i] = (uint8_t)((at + i) * 31 + ((at + i) >> 11));
}

static int
write_pattern(void *arg)
{
    const struct transfer *transfer = arg;
    uint8_t *data = mem_alloc(PIECE_BYTES);
    int rc = 0;
    for (size_t at = 0; at < transfer->bytes && rc == 0; at += PIECE_BYTES) {
        size_t count = MIN(PIECE_BYTES, transfer->bytes - at);
        fill(data, at, count);
        rc = skein_stream_write(transfer->stream, data, count, quic_test_patient());
    }
    mem_free(data);
    return rc;
}

bool
quic_test_transfer(struct skein_stream *from, struct skein_stream *to, size_t bytes)
{
    struct transfer transfer = {from, bytes};
    struct skein_scope scope;
    struct skein_task writer;
    skein_scope_init(&scope);
    skein_assert(skein_task_spawn(&writer, &scope, "pattern", write_pattern, &transfer,
                                  SKEIN_STACK_SMALL) == 0);
    uint8_t *got = mem_alloc(PIECE_BYTES), *wanted = mem_alloc(PIECE_BYTES);
    bool same = true;
    for (size_t at = 0; at < bytes && same; at += PIECE_BYTES) {
        size_t count = MIN(PIECE_BYTES, bytes - at);
        fill(wanted, at, count);
        same = skein_stream_read_all(to, got, count, quic_test_patient()) == 0 &&
               memcmp(got, wanted, count) == 0;
    }
    mem_free(got);
    mem_free(wanted);
    if (!same)
        skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    return same && writer.result == 0;
}

struct delayed {
    struct quic_wire *wire;
    struct skein_addr to;
    uint64_t due_ns;
    size_t bytes;
    uint8_t data[];
};

static void
pass(struct quic_wire *wire, const struct skein_addr *to, void *data, size_t bytes)
{
    struct iovec iov = {data, bytes};
    struct skein_datagram message = {.iov = &iov, .iov_count = 1, .has_addr = true, .addr = *to};
    wire->passed_count += skein_datagram_send(wire->socket, &message, 1, SKEIN_NEVER) == 1;
}

static void
pass_later(void *arg)
{
    struct delayed *packet = arg;
    if (skein_sleep(packet->due_ns) == 0)
        pass(packet->wire, &packet->to, packet->data, packet->bytes);
    mem_free(packet);
}

static bool
chance(unsigned percent)
{
    return percent > 0 && skein_random() % 100 < percent;
}

static void
impair(struct quic_wire *wire, const struct skein_addr *to, uint8_t *data, size_t bytes)
{
    if (chance(wire->loss_percent)) {
        wire->lost_count++;
        return;
    }
    if (chance(wire->duplicate_percent))
        pass(wire, to, data, bytes);
    if (bytes > 0 && chance(wire->corrupt_percent))
        data[skein_random() % bytes] ^= 0x10;
    bool reorders = chance(wire->reorder_percent);
    if (!reorders && wire->delay_ns == 0) {
        pass(wire, to, data, bytes);
        return;
    }
    struct delayed *packet = mem_alloc(sizeof(*packet) + bytes);
    uint64_t delay_ns = wire->delay_ns + (reorders ? skein_random() % (5 * MS_NS) : 0);
    *packet = (struct delayed){wire, *to, skein_deadline_in(delay_ns), bytes};
    memcpy(packet->data, data, bytes);
    wire->reordered_count += reorders;
    skein_assert(skein_spawn(&wire->scope, "delay", pass_later, packet, SKEIN_STACK_SMALL) == 0);
}

static void
run_wire(void *arg)
{
    struct quic_wire *wire = arg;
    struct iovec iov = {mem_alloc(PACKET_BYTES), PACKET_BYTES};
    struct skein_datagram message = {.iov = &iov, .iov_count = 1};
    while (skein_datagram_recv(wire->socket, &message, 1, SKEIN_NEVER) == 1) {
        bool from_server = message.addr.port == wire->server.port;
        if (wire->client.port == 0)
            wire->client = message.addr;
        if (!from_server && message.addr.port != wire->client.port)
            continue;
        if (from_server && wire->drops_replies)
            continue;
        if (from_server && wire->reply_bytes_max && message.bytes > wire->reply_bytes_max)
            continue;
        wire->largest_bytes = MAX(wire->largest_bytes, message.bytes);
        wire->secret_count +=
            wire->secret && memmem(iov.iov_base, message.bytes, wire->secret, strlen(wire->secret));
        impair(wire, from_server ? &wire->client : &wire->server, iov.iov_base, message.bytes);
    }
    mem_free(iov.iov_base);
}

void
quic_wire_open(struct quic_wire *wire, const struct skein_addr *server)
{
    struct skein_endpoint local = {.addr = quic_test_loopback};
    *wire =
        (struct quic_wire){.server = *server, .socket = skein_datagram_open(&local, NULL, NULL)};
    skein_assert(wire->socket >= 0 && skein_net_local(wire->socket, &local) == 0);
    wire->addr = local.addr;
    skein_scope_init(&wire->scope);
    skein_assert(skein_spawn(&wire->scope, "wire", run_wire, wire, SKEIN_STACK_SMALL) == 0);
}

void
quic_wire_close(struct quic_wire *wire)
{
    skein_scope_cancel(&wire->scope);
    skein_scope_join(&wire->scope);
    skein_assert(skein_close(wire->socket) == 0);
}
