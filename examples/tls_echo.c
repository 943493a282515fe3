/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An echo server over TLS, and its client. The server reloads its certificate at SIGHUP. The client
 * verifies that the server's certificate comes from CA and covers NAME.
 *
 *     tls_echo serve 127.0.0.1:7443 server.pem server.key
 *     tls_echo send 127.0.0.1:7443 ca.pem localhost hello
 */
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "skein/core.h"
#include "skein/listener.h"
#include "skein/process.h"
#include "skein/tls.h"

#define PATIENCE_NS (60 * SKEIN_SECOND)

static struct skein_signals *signals;
static struct skein_endpoint endpoint;

/* One context serves the connections of every shard. */
static void
echo(void *tls, struct skein_stream *stream, const struct skein_addr *peer)
{
    struct skein_tls_error error;
    char data[16384];
    int rc = skein_tls_accept(tls, &stream, &error, SKEIN_NEVER);
    if (rc < 0)
        fprintf(stderr, "tls_echo: %s\n", error.text);
    while (rc == 0) {
        uint64_t deadline_ns = skein_deadline_in(PATIENCE_NS);
        ssize_t n = skein_stream_read(stream, data, sizeof(data), deadline_ns);
        rc = n > 0 ? skein_stream_write(stream, data, (size_t)n, deadline_ns) : -SKEIN_EEOF;
    }
    skein_stream_close(stream);
}

static int
serve(struct skein_tls *tls, struct skein_tls_error *error)
{
    struct skein_listener_options options = SKEIN_LISTENER_OPTIONS_INIT;
    options.endpoint = endpoint;
    options.serve_stream = echo;
    options.arg = tls;
    struct skein_listener *listener;
    struct skein_signal signal;
    int rc = skein_listener_start_why(&listener, &options, error->text);
    if (rc < 0)
        return rc;
    fprintf(stderr, "listening on port %u\n", skein_listener_port(listener));
    while (skein_signals_next(signals, &signal, SKEIN_NEVER) == 0 && signal.number == SIGHUP)
        fprintf(stderr, "%s\n", skein_tls_reload(tls, error) < 0 ? error->text : "reloaded");
    skein_listener_stop(listener);
    return 0;
}

static int
send_line(struct skein_tls *tls, const char *name, char *text, struct skein_tls_error *error)
{
    uint64_t deadline_ns = skein_deadline_in(PATIENCE_NS);
    struct iovec line[] = {{text, strlen(text)}, {(char[]){'\n'}, 1}};
    struct skein_stream *stream = NULL;
    char byte = 0;
    int rc = skein_stream_connect(&stream, &endpoint, NULL, deadline_ns);
    if (rc == 0)
        rc = skein_tls_connect(tls, &stream, &(struct skein_tls_peer){name}, error, deadline_ns);
    if (rc == 0)
        rc = skein_stream_writev(stream, line, 2, deadline_ns);
    while (rc == 0 && byte != '\n' &&
           (rc = skein_stream_read_all(stream, &byte, 1, deadline_ns)) == 0)
        putchar(byte);
    skein_stream_close(stream);
    return rc;
}

static int
run(void *arg)
{
    char **argv = arg;
    struct skein_tls_options server = SKEIN_TLS_OPTIONS_INIT;
    server.certificate.chain_file = argv[3];
    server.certificate.key_file = argv[4];
    struct skein_tls_options client = SKEIN_TLS_OPTIONS_INIT;
    client.ca_file = argv[3];
    struct skein_tls_error error = {SKEIN_TLS_OK};
    struct skein_tls *tls = NULL;
    int rc = skein_tls_open_why(&tls, signals ? &server : &client, error.text);
    if (rc == 0)
        rc = signals ? serve(tls, &error) : send_line(tls, argv[4], argv[5], &error);
    if (rc < 0)
        fprintf(stderr, "tls_echo: %s\n", error.text[0] ? error.text : skein_error_text(rc));
    skein_tls_close(tls);
    return rc < 0;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX] = "usage: tls_echo serve ADDR CERT KEY | send ADDR CA NAME TEXT";
    bool serves = argc == 5 && strcmp(argv[1], "serve") == 0;
    bool sends = argc == 6 && strcmp(argv[1], "send") == 0;
    int result = 1;
    int rc = serves || sends ? skein_net_parse(argv[2], &endpoint, why) : -SKEIN_EINVALID;
    if (rc == 0 && serves)
        rc = skein_signals_open(&signals, (int[]){SIGTERM, SIGINT, SIGHUP}, 3);
    if (rc == 0)
        rc = skein_runtime_run(&options, run, argv, &result, why);
    if (rc < 0)
        fprintf(stderr, "tls_echo: %s\n", why);
    skein_signals_close(signals);
    return result;
}
