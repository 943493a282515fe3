/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Mutual TLS: the server greets each client by the identity that the client has proved. With
 * certificates, it accepts clients of the authority CA. With a key from `skein key new`, it uses
 * raw public keys and accepts only the client whose public key is given.
 *
 *     tls_mutual 127.0.0.1:7443 server.pem server.key ca.pem
 *     openssl s_client -quiet -connect 127.0.0.1:7443 -cert client.pem -key client.key
 *
 *     tls_mutual 127.0.0.1:7443 node.key "$(skein key show client.key)"
 */
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "skein/core.h"
#include "skein/listener.h"
#include "skein/process.h"
#include "skein/tls.h"

#define PATIENCE_NS (10 * SKEIN_SECOND)

static struct skein_signals *signals;
static struct skein_endpoint endpoint;

static void
greet(void *tls, struct skein_stream *stream, const struct skein_addr *peer)
{
    struct skein_tls_error error;
    struct skein_identity client;
    char line[SKEIN_IDENTITY_NAME_BYTES + 16];
    if (skein_tls_accept(tls, &stream, &error, SKEIN_NEVER) < 0) {
        fprintf(stderr, "refused (%s): %s\n", skein_tls_failure_name(error.failure), error.text);
    } else {
        skein_stream_identity(stream, &client);
        snprintf(line, sizeof(line), "hello, %s\n", client.name);
        if (skein_stream_write(stream, line, strlen(line), skein_deadline_in(PATIENCE_NS)) < 0)
            fprintf(stderr, "%s left early\n", client.name);
    }
    skein_stream_close(stream);
}

static int
open_with_key(struct skein_tls **out_tls, char **argv, char why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_key key;
    struct skein_public_key client = {{0}};
    struct skein_tls_pin pin;
    int rc = skein_public_key_parse(&client, argv[3], strlen(argv[3]));
    if (rc == 0)
        rc = skein_key_load_why(&key, argv[2], why);
    memcpy(pin.bytes, client.bytes, sizeof(pin.bytes));
    struct skein_tls_options options = SKEIN_TLS_OPTIONS_INIT;
    options.key = &key;
    options.pins = &pin;
    options.pin_count = 1;
    if (rc == 0)
        rc = skein_tls_open_why(out_tls, &options, why);
    skein_key_wipe(&key);
    return rc;
}

static int
run(void *arg)
{
    char **argv = arg;
    /* Giving a server authorities is what makes it require client certificates. */
    struct skein_tls_options options = SKEIN_TLS_OPTIONS_INIT;
    options.certificate.chain_file = argv[2];
    options.certificate.key_file = argv[3];
    options.ca_file = argv[4];
    char why[SKEIN_WHY_BYTES_MAX] = "";
    struct skein_tls *tls = NULL;
    struct skein_listener *listener = NULL;
    struct skein_signal signal;
    int rc = argv[4] ? skein_tls_open_why(&tls, &options, why) : open_with_key(&tls, argv, why);
    struct skein_listener_options listen = SKEIN_LISTENER_OPTIONS_INIT;
    listen.endpoint = endpoint;
    listen.serve_stream = greet;
    listen.arg = tls;
    if (rc == 0)
        rc = skein_listener_start_why(&listener, &listen, why);
    if (rc == 0) {
        fprintf(stderr, "listening on port %u\n", skein_listener_port(listener));
        rc = skein_signals_next(signals, &signal, SKEIN_NEVER);
    }
    if (rc < 0)
        fprintf(stderr, "tls_mutual: %s\n", why[0] ? why : skein_error_text(rc));
    skein_listener_stop(listener);
    skein_tls_close(tls);
    return rc < 0;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX] =
        "usage: tls_mutual ADDR CERT KEY CA | ADDR KEY CLIENT_PUBLIC_KEY";
    int result = 1;
    int rc = argc == 4 || argc == 5 ? skein_net_parse(argv[1], &endpoint, why) : -SKEIN_EINVALID;
    if (rc == 0)
        rc = skein_signals_open(&signals, (int[]){SIGTERM, SIGINT}, 2);
    if (rc == 0)
        rc = skein_runtime_run(&options, run, argv, &result, why);
    if (rc < 0)
        fprintf(stderr, "tls_mutual: %s\n", why);
    skein_signals_close(signals);
    return result;
}
