/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_WIRE_CURVE_H
#define MSG_WIRE_CURVE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"

/*
 * CurveZMQ (ZeroMQ RFC 26): keys, and the encryption of frames after the handshake.
 *
 * Every frame, command or not, travels as one ordinary ZMTP frame whose only flag is LONG and whose
 * body is:
 *
 *     | 07 "MESSAGE" | nonce (8) | MAC (16) | flags (1) | payload |
 *     |<----------- CURVE_OVERHEAD_BYTES ------------->|
 *
 * Frames must be sent in the order in which they were sealed, so seal after any queue that drops or
 * reorders. Gaps are allowed.
 */

#define CURVE_KEY_BYTES 32
#define CURVE_KEY_TEXT_BYTES 41 /* Z85 and a NUL */
#define CURVE_OVERHEAD_BYTES 33

/* The encrypted flags. They differ from those of a plain ZMTP frame. */
#define CURVE_FLAG_MORE 1
#define CURVE_FLAG_COMMAND 2

struct curve_session {
    uint8_t key[CURVE_KEY_BYTES];
    uint64_t sent_nonce, received_nonce; /* the last ones used */
    bool is_server;
};

/* curve_seal - encrypt in place. The payload is at @body + CURVE_OVERHEAD_BYTES, and the bytes
 * before it are overwritten. */
void curve_seal(struct curve_session *session, unsigned flags, uint8_t *body, size_t payload_bytes);

/*
 * curve_open - decrypt in place. The payload is then at @body + CURVE_OVERHEAD_BYTES.
 * **Returns** the flags; -SKEIN_EPROTO if the frame is malformed, replayed or forged.
 */
int curve_open(struct curve_session *session, uint8_t *body, size_t body_bytes) SKEIN_MUST_CHECK;

/* curve_session_deinit - erase the key. */
void curve_session_deinit(struct curve_session *session);

/* curve_public_key - derive the public key. Any 32 random bytes are a secret key. */
void curve_public_key(const uint8_t secret_key[CURVE_KEY_BYTES], uint8_t out_key[CURVE_KEY_BYTES]);

/* curve_key_format - write a key as ZeroMQ does, in Z85 (ZeroMQ RFC 32). */
void curve_key_format(const uint8_t key[CURVE_KEY_BYTES], char out_text[CURVE_KEY_TEXT_BYTES]);

/* curve_key_parse - read 40 characters of Z85, ignoring white space around them.
 * **Returns** 0; -SKEIN_EINVALID. */
int curve_key_parse(const char *text, uint8_t out_key[CURVE_KEY_BYTES]) SKEIN_MUST_CHECK;

#endif
