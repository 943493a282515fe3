/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_WIRE_ZMTP_HANDSHAKE_H
#define MSG_WIRE_ZMTP_HANDSHAKE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/wire.h"
#include "msg/codec/curve.h"
#include "skein/stream.h"

/* The ZMTP 3.1 greeting and security handshake (ZeroMQ RFCs 37, 24 and 26), in both roles. */

enum zmtp_mechanism { ZMTP_NULL, ZMTP_PLAIN, ZMTP_CURVE };

#define ZMTP_METADATA_BYTES_MAX 2048 /* of all properties of one side, encoded */

struct zmtp_property {
    const char *name; /* "Socket-Type", "Identity", "X-..." */
    const void *value;
    size_t value_bytes;
};

/* What the handshake learned. About 3 KiB: keep it on the stack and copy what is needed. */
struct zmtp_peer {
    unsigned minor_version; /* 0: ZMTP 3.0, which has no SUBSCRIBE, CANCEL or PING command */
    char username[256];     /* a PLAIN client's; never contains a NUL */
    uint8_t public_key[CURVE_KEY_BYTES]; /* CURVE: the peer's long-term key */
    struct curve_session curve;          /* CURVE: seals and opens every later frame */
    const char *failure;                 /* after an error: the cause as a static text, or NULL */
    size_t metadata_bytes;
    uint8_t metadata[ZMTP_METADATA_BYTES_MAX];
};

struct zmtp_config {
    enum zmtp_mechanism mechanism;
    bool as_server; /* the role in PLAIN and CURVE, independent of who listens */
    const struct zmtp_property *properties;
    size_t property_count;

    const char *username, *password; /* PLAIN client: at most 255 bytes each */
    const uint8_t *secret_key;       /* CURVE; a client without one gets a random key */
    const uint8_t *server_key;       /* CURVE client: the server's public key */

    /*
     * PLAIN and CURVE server: whether to admit the client with peer->username and @password, or
     * with peer->public_key (@password is then NULL). It may suspend. Without this function PLAIN
     * admits nobody and CURVE everybody.
     */
    bool (*admit)(void *context, const struct zmtp_peer *peer, const char *password);
    void *context;
};

/*
 * zmtp_handshake - exchange greetings and run the handshake. @seen, which may be NULL, holds bytes
 * that were already read from @stream; they are consumed first, and what remains in it afterwards
 * belongs to the first frames. Nothing beyond the handshake is read from @stream. The caller checks
 * the peer's Socket-Type. **Runs in** a fiber and suspends.
 * **Returns** 0; -SKEIN_EPROTO if the peer broke the protocol or uses another mechanism or an older
 * version; -EACCES if either side refused the other; -SKEIN_ETOOBIG if a command is too large;
 * -SKEIN_EINVALID if @config is incomplete; -SKEIN_EEOF or another error of the stream.
 */
int zmtp_handshake(struct skein_stream *stream, struct wire_reader *seen,
                   const struct zmtp_config *config, struct zmtp_peer *out_peer,
                   uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* zmtp_peer_property - find a property by its name, ignoring case. **Returns** its value, which is
 * not NUL-terminated, or NULL. */
const uint8_t *zmtp_peer_property(const struct zmtp_peer *peer, const char *name,
                                  size_t *out_bytes);

#endif
