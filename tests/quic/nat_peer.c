/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One of the two nodes of nat_test.sh. Neither is told the other's address.
 *
 *     quic_nat_peer KEY_FILE RELAY_KEY RELAY_ADDRESS                  echoes one stream
 *     quic_nat_peer KEY_FILE RELAY_KEY RELAY_ADDRESS PEER_KEY FILE    sends numbered messages and
 *                                                                     checks them until FILE exists
 */
#include <unistd.h>

#include "skein/runtime.h"
#include "tests/quic/cases.h"

#define IN_FLIGHT_COUNT 32
#define LAST_COUNT 1000

static void
must(ssize_t rc, const char *what)
{
    if (rc >= 0)
        return;
    fprintf(stderr, "%s: %s\n", what, skein_error_text((int)rc));
    _exit(1);
}

static void
echo(struct skein_quic *quic)
{
    struct skein_quic_conn *conn;
    struct skein_stream *stream;
    char data[4096];
    ssize_t count;
    must(skein_quic_accept(quic, QUIC_TEST_PROTOCOL, &conn, PATIENT), "accept");
    must(skein_quic_stream_accept(conn, &stream, PATIENT), "stream");
    while ((count = skein_stream_read(stream, data, sizeof(data), PATIENT)) > 0)
        must(skein_stream_write(stream, data, (size_t)count, PATIENT), "write");
    must(count, "read");
    skein_stream_close(stream);
    skein_quic_conn_close(conn);
}

static void
report_path(struct skein_quic_conn *conn, bool *was_relayed, uint64_t count)
{
    struct skein_quic_conn_info info = quic_test_info(conn);
    char text[SKEIN_ENDPOINT_TEXT_BYTES];
    if (info.relayed && count == 200)
        puts("relayed 200 messages");
    if (!info.relayed && *was_relayed)
        printf("direct to %s after %llu messages\n",
               skein_net_format(&(struct skein_endpoint){.addr = info.peer}, text),
               (unsigned long long)count);
    *was_relayed = info.relayed;
}

static void
count_messages(struct skein_quic *quic, const char *peer_key, const char *stop_file)
{
    struct skein_public_key key;
    struct skein_quic_conn *conn;
    struct skein_stream *stream;
    must(skein_public_key_parse(&key, peer_key, strlen(peer_key)), "the peer's key");
    must(skein_quic_connect(quic, &(struct skein_quic_peer){.key = &key}, QUIC_TEST_PROTOCOL, &conn,
                            NULL, PATIENT),
         "connect");
    must(skein_quic_stream_open(conn, &stream, PATIENT), "stream");
    uint64_t sent = 0, received = 0, end = UINT64_MAX, message[16] = {0};
    for (bool relayed = true; received < end; report_path(conn, &relayed, ++received)) {
        for (; sent < end && sent < received + IN_FLIGHT_COUNT; sent++) {
            message[0] = sent;
            must(skein_stream_write(stream, message, sizeof(message), PATIENT), "write");
        }
        must(skein_stream_read_all(stream, message, sizeof(message), PATIENT), "read");
        must(message[0] == received ? 0 : -SKEIN_ECORRUPT, "a message is missing");
        if (received % 8 == 0)
            skein_sleep(skein_deadline_in(MS_NS));
        if (end == UINT64_MAX && access(stop_file, F_OK) == 0)
            end = sent + LAST_COUNT;
    }
    printf("sent %llu, received %llu in order\n", (unsigned long long)sent,
           (unsigned long long)received);
    skein_stream_close(stream);
    skein_quic_conn_close(conn);
}

static int
run(void *arg)
{
    char **argv = arg, why[128];
    struct quic_node node = {.addr.ip = {[10] = 0xff, [11] = 0xff}};
    struct skein_public_key relay_key;
    struct skein_endpoint relay;
    must(skein_key_load_why(&node.key, argv[1], NULL), argv[1]);
    must(skein_public_key_parse(&relay_key, argv[2], strlen(argv[2])), "the relay's key");
    must(skein_net_parse(argv[3], &relay, why), argv[3]);
    quic_node_reopen(&node, DEFAULTS);
    must(skein_quic_use_relay(node.quic, &relay_key, &relay.addr, NULL, PATIENT), "relay");
    puts("registered");
    if (argv[4])
        count_messages(node.quic, argv[4], argv[5]);
    else
        echo(node.quic);
    skein_quic_close(node.quic, skein_deadline_in(10 * SECOND_NS));
    return 0;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = {.shard_count = 1};
    char why[SKEIN_WHY_BYTES_MAX] = "wrong arguments";
    int result = 1;
    setvbuf(stdout, NULL, _IOLBF, 0);
    if ((argc != 4 && argc != 6) || skein_runtime_run(&options, run, argv, &result, why) < 0)
        fprintf(stderr, "%s\n", why);
    return result;
}
