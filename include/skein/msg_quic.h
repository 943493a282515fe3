/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_MSG_QUIC_H
#define SKEIN_MSG_QUIC_H

#include "skein/error.h"
#include "skein/msg.h"
#include "skein/quic.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Messaging over QUIC: quic://HOST:PORT. As in msg-rs, the protocol (ALPN) is "msg" and a peer is
 * one connection with one stream. Every pattern and dialect works as it does over tcp://, and each
 * message's `identity` is the peer's verified certificate or key.
 *
 *     struct skein_msg_quic_options secure = {.quic.tls = tls, .server.key = &server_key};
 *     struct skein_msg_endpoint_options options = {.transport_options = &secure};
 *     rc = skein_msg_connect(socket, "quic://192.0.2.1:7000", &options, why);
 *
 * Without `tls`, a listener makes a throwaway certificate, and a dialer verifies HOST against the
 * system's authorities. msg-rs always listens with a throwaway certificate, so dialing it needs a
 * context with `insecure_skip_verify`, which encrypts but does not authenticate.
 *
 * QUIC has an idle timeout of its own, which is 30 s or the socket's heartbeat_timeout_ns if that
 * is longer. With heartbeat_ns set to SKEIN_NEVER it is 30 s, because nothing else would reveal a
 * killed peer. To keep the connection of a paused process, leave the heartbeats on and set
 * heartbeat_timeout_ns to SKEIN_NEVER on both sides. The option quic.idle_timeout_ns overrides
 * these rules. The first unanswered keep-alive restarts the idle timer, so a silent peer is given
 * up about a third later, which is after 40 s by default.
 *
 * A listener without reset_key derives one from its private key, so dialers notice its restart with
 * their next packet. With a throwaway certificate, whoever sees a connection's packets can
 * therefore end it, as with TCP. Give different reset_keys to hosts that share a private key and
 * listen at the same wildcard address, or an attacker can reset one host's connections through the
 * other.
 */

/* The transport_options of quic://. They and what they point to are borrowed until the endpoint is
 * closed. */
struct skein_msg_quic_options {
    struct skein_quic_options quic;
    struct skein_tls_peer server; /* whom a dialer expects; a NULL name means HOST */
    /* The kernel does not deliver QUIC data after a close, so closing waits up to this long for the
     * peer to acknowledge what was written, within the limits of skein_msg_close. 0 means 5 s. */
    uint64_t drain_ns;
    uint64_t reserved[4];
};

#define SKEIN_MSG_QUIC_OPTIONS_INIT SKEIN_ZEROED

#ifdef __cplusplus
}
#endif

#endif
