/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_TLS_PAIR_H
#define TESTS_TLS_PAIR_H

#include "skein/tls.h"

/* Both ends of a TLS connection on the current shard. Index 0 is the client, 1 the server. */

struct tls_pair {
    struct skein_tls *contexts[2];
    struct skein_tls_peer peer;
    bool over_tcp; /* else over an in-memory pipe */
    size_t pipe_bytes;

    struct skein_stream *transports[2]; /* under the ends, borrowed */
    struct skein_stream *ends[2];
    int results[2];
    struct skein_tls_error errors[2];
};

/* tls_pair_open - open both contexts; the client expects "localhost". Aborts on failure. */
void tls_pair_open(struct tls_pair *pair, const struct skein_tls_options *client,
                   const struct skein_tls_options *server);
/* tls_pair_connect - close earlier ends, then run both handshakes. Returns whether both passed. */
bool tls_pair_connect(struct tls_pair *pair);
/* tls_pair_talks - whether a byte gets from each end to the other. */
bool tls_pair_talks(struct tls_pair *pair);
void tls_pair_close(struct tls_pair *pair);

/* tls_pair_subject - the `open` of a stream_subject. @pair: a struct tls_pair. */
int tls_pair_subject(void *pair, struct skein_stream *out_ends[2]);

#endif
