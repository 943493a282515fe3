/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One echo over QUIC on 127.0.0.1, for trying Skein against other implementations.
 *
 *     quic_echo server PORT ALPN [PEER_KEY|x509]       echoes the first stream of one connection
 *     quic_echo client PORT ALPN [PEER_KEY|any|nokey|x509]       sends "hello" from port PORT + 1
 *
 * Each side makes an Ed25519 key and prints it. With "x509" the server uses cert.pem and key.pem
 * instead, and the client does not verify them. With "nokey" the client has no credentials.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "skein/core.h"
#include "skein/quic.h"

static bool serves;
static const char *protocol, *wanted = "any";
static struct skein_addr server = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}};

static bool
admit(void *arg, const struct skein_identity *peer)
{
    printf("peer %s\n", peer->name);
    return strlen(wanted) != 64 || strcmp(wanted, peer->name) == 0;
}

static int
open_endpoint(struct skein_quic **out_quic, struct skein_tls_error *error)
{
    struct skein_key key;
    char text[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    int rc = skein_key_generate(&key);
    if (rc < 0)
        return rc;
    struct skein_tls_options tls = SKEIN_TLS_OPTIONS_INIT;
    if (serves && strcmp(wanted, "x509") == 0) {
        tls.certificate.chain_file = "cert.pem";
        tls.certificate.key_file = "key.pem";
    } else if (!serves && (strcmp(wanted, "x509") == 0 || strcmp(wanted, "nokey") == 0)) {
        tls.insecure_skip_verify = true;
    } else {
        tls.key = &key;
        tls.admit = admit;
    }
    struct skein_quic_options options = SKEIN_QUIC_OPTIONS_INIT;
    options.handshake_timeout_ns = 8 * SKEIN_SECOND;
    struct skein_addr local = server;
    local.port += !serves;
    if ((rc = skein_tls_open_why(&options.tls, &tls, error->text)) == 0)
        rc = skein_quic_open_why(out_quic, &local, &options, error->text);
    skein_tls_close(options.tls);
    if (rc == 0 && serves)
        rc = skein_quic_listen(*out_quic, protocol);
    printf("self %s\n", skein_public_key_format(&key.public_key, text));
    return rc;
}

/* A server would ignore refused clients. This one reports the first and stops. */
static int
accept_one(struct skein_quic *quic, struct skein_quic_conn **out_conn,
           struct skein_tls_error *error)
{
    for (uint64_t end_ns = skein_deadline_in(15 * SKEIN_SECOND); skein_now_ns() < end_ns;) {
        struct skein_quic_stats stats;
        if (skein_quic_accept(quic, protocol, out_conn, skein_deadline_in(20 * SKEIN_MS)) == 0)
            return 0;
        skein_quic_stats_read(quic, &stats);
        for (int i = 0; i < SKEIN_TLS_FAILURE_COUNT; i++)
            if (stats.handshake_failure_counts[i] > 0) {
                snprintf(error->text, sizeof(error->text), "%s", skein_tls_failure_name(i));
                error->failure = i;
                return -SKEIN_EIDENTITY;
            }
    }
    puts("FAIL no client");
    return -SKEIN_ETIMEDOUT;
}

static int
say(struct skein_stream *stream, const char *text, size_t count, uint64_t deadline_ns)
{
    int rc = skein_stream_write(stream, text, count, deadline_ns);
    return rc < 0 ? rc : skein_stream_shutdown(stream, deadline_ns);
}

static int
echo(struct skein_quic_conn *conn, uint64_t deadline_ns)
{
    struct skein_stream *stream = NULL;
    char body[257];
    size_t count = 0;
    ssize_t rc =
        (serves ? skein_quic_stream_accept : skein_quic_stream_open)(conn, &stream, deadline_ns);
    if (rc == 0 && !serves)
        rc = say(stream, "hello", 5, deadline_ns);
    while (rc >= 0 && (rc = skein_stream_read(stream, body + count, 257 - count, deadline_ns)) > 0)
        rc = (count += (size_t)rc) > 256 ? -SKEIN_ETOOBIG : 0;
    if (rc == 0)
        printf("received %.*s\n", (int)count, body);
    if (rc == 0 && serves)
        rc = say(stream, body, count, deadline_ns);
    skein_stream_close(stream);
    if (rc == 0)
        puts("stream 0 closed");
    return (int)rc;
}

static int
run(void *arg)
{
    struct skein_quic *quic = NULL;
    struct skein_quic_conn *conn = NULL;
    struct skein_quic_conn_info info;
    struct skein_quic_peer peer = {.addrs = &server, .addr_count = 1};
    struct skein_tls_error error = {0};
    char libraries[SKEIN_QUIC_LIBRARIES_BYTES];
    int rc = open_endpoint(&quic, &error);
    if (rc < 0) {
        printf("FAIL %s\n", error.text[0] ? error.text : skein_error_text(rc));
        return 2;
    }
    rc = serves ? accept_one(quic, &conn, &error)
                : skein_quic_connect(quic, &peer, protocol, &conn, &error, SKEIN_NEVER);
    if (rc == 0) {
        skein_quic_conn_info(conn, &info);
        printf("handshake %s\n", info.algorithms);
        rc = echo(conn, skein_deadline_in(8 * SKEIN_SECOND));
    }
    if (rc == 0 && serves) /* some clients drop unread data when the connection closes */
        skein_quic_conn_wait(conn, skein_deadline_in(2 * SKEIN_SECOND));
    if (rc == -ECONNRESET || error.failure == SKEIN_TLS_REFUSED)
        puts("closed by the peer");
    else if (error.failure)
        printf("refused: %s\n", error.text);
    skein_quic_conn_close(conn);
    skein_quic_close(quic, skein_deadline_in(8 * SKEIN_SECOND));
    printf("%s (%s)\n", rc == 0 ? "ECHO OK" : "NO ECHO", skein_quic_libraries(libraries));
    return rc < 0;
}

int
main(int argc, char **argv)
{
    char why[SKEIN_WHY_BYTES_MAX] = "usage: quic_echo server|client PORT ALPN [KEY|any|nokey|x509]";
    char *end = NULL;
    long port = argc == 4 || argc == 5 ? strtol(argv[2], &end, 10) : 0;
    int result = 2;
    setvbuf(stdout, NULL, _IOLBF, 0);
    if (port > 0 && port < 65535 && !*end && (argv[1][0] == 's' || argv[1][0] == 'c')) {
        serves = argv[1][0] == 's';
        server.port = (uint16_t)port;
        protocol = argv[3];
        wanted = argc == 5 ? argv[4] : wanted;
        struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
        options.shard_count = 1;
        options.pin = false; /* several of these processes may share a machine */
        if (skein_runtime_run(&options, run, NULL, &result, why) == 0)
            return result;
    }
    fprintf(stderr, "quic_echo: %s\n", why);
    return 2;
}
