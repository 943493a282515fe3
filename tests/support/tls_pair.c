/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/support/tls_pair.h"

#include <stdio.h>

#include "base/assert.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/shard.h"

#define PATIENCE_NS UINT64_C(60000000000)

void
tls_pair_open(struct tls_pair *pair, const struct skein_tls_options *client,
              const struct skein_tls_options *server)
{
    *pair = (struct tls_pair){.peer.name = "localhost"};
    for (size_t i = 0; i < 2; i++) {
        struct skein_tls_options options = i == 0 ? *client : *server;
        if (options.handshake_timeout_ns == 0)
            options.handshake_timeout_ns = PATIENCE_NS;
        int rc = skein_tls_open_why(&pair->contexts[i], &options, pair->errors[i].text);
        if (rc < 0)
            fprintf(stderr, "%s\n", pair->errors[i].text);
        skein_assert(rc == 0);
    }
}

static void
open_sockets(struct skein_stream *out_ends[2])
{
    struct skein_endpoint endpoint = {
        .addr = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}}};
    int listener = skein_net_listen(&endpoint, NULL);
    skein_assert(listener >= 0 && skein_net_local(listener, &endpoint) == 0);
    skein_assert(skein_stream_connect(&out_ends[0], &endpoint, NULL, SKEIN_NEVER) == 0);
    out_ends[1] = skein_stream_from_socket(skein_socket_accept(listener, NULL, SKEIN_NEVER));
    skein_close(listener);
}

static void
close_end(struct tls_pair *pair, size_t i)
{
    skein_stream_close(pair->ends[i]);
    pair->ends[i] = NULL;
}

static int
shake_hands(void *arg, size_t i)
{
    struct tls_pair *p = arg;
    p->results[i] =
        i == 0
            ? skein_tls_connect(p->contexts[0], &p->ends[0], &p->peer, &p->errors[0], SKEIN_NEVER)
            : skein_tls_accept(p->contexts[1], &p->ends[1], &p->errors[1], SKEIN_NEVER);
    if (p->results[i] < 0)
        close_end(p, i);
    return 0;
}

bool
tls_pair_connect(struct tls_pair *pair)
{
    close_end(pair, 0);
    close_end(pair, 1);
    if (pair->over_tcp)
        open_sockets(pair->ends);
    else
        skein_assert(skein_stream_pipe(pair->ends, pair->pipe_bytes) == 0);
    pair->transports[0] = pair->ends[0];
    pair->transports[1] = pair->ends[1];
    skein_assert(skein_for_each(2, 2, shake_hands, pair) == 0);
    return pair->results[0] == 0 && pair->results[1] == 0;
}

bool
tls_pair_talks(struct tls_pair *pair)
{
    uint64_t deadline_ns = skein_deadline_in(PATIENCE_NS);
    for (size_t i = 0; i < 2; i++) {
        char byte = 0;
        if (!pair->ends[0] || !pair->ends[1] ||
            skein_stream_write(pair->ends[i], "x", 1, deadline_ns) < 0 ||
            skein_stream_read(pair->ends[1 - i], &byte, 1, deadline_ns) != 1 || byte != 'x')
            return false;
    }
    return true;
}

void
tls_pair_close(struct tls_pair *pair)
{
    /* The contexts go first, because streams must be able to outlive them. */
    skein_tls_close(pair->contexts[0]);
    skein_tls_close(pair->contexts[1]);
    close_end(pair, 0);
    close_end(pair, 1);
}

int
tls_pair_subject(void *arg, struct skein_stream *out_ends[2])
{
    struct tls_pair *pair = arg;
    if (!tls_pair_connect(pair)) {
        fprintf(stderr, "client: %s\nserver: %s\n", pair->errors[0].text, pair->errors[1].text);
        return -SKEIN_EPROTO;
    }
    for (size_t i = 0; i < 2; i++) {
        out_ends[i] = pair->ends[i];
        pair->ends[i] = NULL;
    }
    return 0;
}
