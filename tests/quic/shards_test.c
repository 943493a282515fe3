/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: shards share one port, and a connection stays with its shard when its packets do not. */
#include "skein/call.h"
#include "skein/runtime.h"
#include "tests/quic/cases.h"

#define SHARD_COUNT 3

static struct quic_node nodes[SHARD_COUNT];
static struct skein_scope scopes[SHARD_COUNT];
static struct skein_quic_stats stats[SHARD_COUNT];
static struct skein_quic_shards *shards;

static void
echo(void *conn)
{
    struct skein_stream *stream = NULL;
    char data[4096];
    ssize_t count = skein_quic_stream_accept(conn, &stream, SKEIN_NEVER);
    while (count >= 0 && (count = skein_stream_read(stream, data, sizeof(data), SKEIN_NEVER)) > 0)
        count = skein_stream_write(stream, data, (size_t)count, SKEIN_NEVER);
    skein_stream_close(stream);
    skein_quic_conn_close(conn);
}

static void
accept_all(void *quic)
{
    struct skein_scope *scope = &scopes[skein_shard_index()];
    for (struct skein_quic_conn *conn;
         !skein_quic_accept(quic, QUIC_TEST_PROTOCOL, &conn, PATIENT);)
        skein_assert(skein_spawn(scope, "echo", echo, conn, SKEIN_STACK_SMALL) == 0);
}

static int64_t
start(void *arg)
{
    unsigned i = skein_shard_index();
    nodes[i] = nodes[0];
    quic_node_reopen(&nodes[i],
                     (struct skein_quic_options){.shards = shards, .always_retry = true});
    skein_scope_init(&scopes[i]);
    return skein_spawn(&scopes[i], "accept", accept_all, nodes[i].quic, SKEIN_STACK_SMALL);
}

static int64_t
stop(void *arg)
{
    unsigned i = skein_shard_index();
    stats[i] = quic_node_stats(&nodes[i]);
    skein_scope_cancel(&scopes[i]);
    skein_scope_join(&scopes[i]);
    skein_quic_close(nodes[i].quic, 0);
    return 0;
}

static void
talk_from_two_ports(struct check *check)
{
    struct quic_node client;
    struct skein_quic_conn *conn;
    struct skein_stream *stream;
    quic_node_open(&client, DEFAULTS);
    skein_assert(quic_node_dial(&client, &nodes[0], &nodes[0].addr, &conn, NULL) == 0);
    skein_assert(skein_quic_stream_open(conn, &stream, PATIENT) == 0);
    CHECK(check, quic_test_transfer(stream, stream, 1000));
    CHECK(check, skein_quic_rebind(client.quic, &quic_test_loopback) == 0);
    CHECK(check, quic_test_transfer(stream, stream, 50000));
    skein_stream_close(stream);
    skein_quic_conn_close(conn);
    skein_quic_close(client.quic, 0);
}

static int
run(void *arg)
{
    struct check check = {0};
    shards = skein_quic_shards_open();
    nodes[0].addr = quic_test_loopback;
    skein_assert(skein_key_generate(&nodes[0].key) == 0);
    for (unsigned i = 0; i < SHARD_COUNT; i++)
        skein_assert(skein_call(i, start, NULL, PATIENT) == 0);
    CHECK(&check, skein_quic_rebind(nodes[0].quic, &quic_test_loopback) == -SKEIN_EINVALID);
    /* The kernel picks shards by a hash. With this many, chance alone fails once in 10^10 runs. */
    for (int i = 0; i < 24; i++)
        talk_from_two_ports(&check);
    CHECK(&check, skein_call_all(stop, NULL, NULL, PATIENT) == 0);
    skein_quic_shards_close(shards);
    uint64_t forwarded_count = 0;
    for (unsigned i = 0; i < SHARD_COUNT; i++) {
        CHECK(&check, stats[i].established_count < 24);
        forwarded_count += stats[i].forwarded_packet_count;
    }
    CHECK(&check, forwarded_count > 0);
    return check.failed_count > 0;
}

int
main(void)
{
    struct skein_runtime_options options = {.shard_count = SHARD_COUNT};
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    if (skein_runtime_run(&options, run, NULL, &result, why) == 0)
        return result;
    fprintf(stderr, "%s\n", why);
    return 1;
}
