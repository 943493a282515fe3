/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_MSG_TLS_H
#define SKEIN_MSG_TLS_H

#include "skein/error.h"
#include "skein/msg.h"
#include "skein/tls.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Messaging over TLS: tls://HOST:PORT, or tls+tcp://HOST:PORT as nng writes it. Every pattern and
 * dialect works as it does over tcp://, and each message's `identity` is the peer's verified
 * certificate or key.
 *
 *     struct skein_msg_tls_options secure = {.tls = tls};
 *     struct skein_msg_endpoint_options options = {.transport_options = &secure};
 *     rc = skein_msg_listen(socket, "tls://0.0.0.0:7000", &options, why);
 *
 * A listener needs a context with a certificate or a key. A dialer without options verifies HOST
 * against the system's authorities. Builds of nng with Mbed TLS 2 need `allow_tls12`.
 */

/* The transport_options of tls://. They and what they point to are borrowed until the endpoint is
 * closed. */
struct skein_msg_tls_options {
    struct skein_tls *tls;
    struct skein_tls_peer server;        /* whom a dialer expects; a NULL name means HOST */
    const struct skein_net_options *net; /* may be NULL */
    uint64_t reserved[4];
};

#define SKEIN_MSG_TLS_OPTIONS_INIT SKEIN_ZEROED

#ifdef __cplusplus
}
#endif

#endif
