/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_MSG_AUTH_H
#define SKEIN_MSG_AUTH_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

#include "skein/msg.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Authentication for messaging sockets: the built-in connection hooks, and CURVE keys.
 *
 *     static const struct skein_msg_token token = {.token = "open sesame"};
 *     struct skein_msg_endpoint_options options = {.hook = skein_msg_token_hook(&token)};
 *     rc = skein_msg_listen(socket, "tcp://127.0.0.1:7000", &options, why);
 *
 * Both sides of a connection use the same kind of hook. The side that listens is the server. A hook
 * authenticates the start of a connection and neither encrypts nor protects the messages after it;
 * on a network that you do not trust, use it over TLS or QUIC. Both hooks fail with
 * -EPROTONOSUPPORT on a connection that speaks the sp dialect over WebSocket.
 */

#define SKEIN_MSG_TOKEN_BYTES_MAX 8192
#define SKEIN_MSG_SECRET_BYTES_MAX 256
#define SKEIN_MSG_CURVE_KEY_BYTES 41 /* 40 characters of Z85 and a NUL */

struct skein_msg_token {
    /* What a client presents. A server without `admit` accepts exactly this token. */
    const char *token;
    size_t token_bytes; /* 0: the token ends at its NUL */
    /* Server: whether to admit the owner of @token. A name that it writes to @out_name becomes the
     * peer's identity. May suspend. */
    bool (*admit)(void *arg, const void *token, size_t token_bytes,
                  char out_name[SKEIN_IDENTITY_NAME_BYTES]);
    void *arg;
    uint64_t reserved[4];
};

/*
 * skein_msg_token_hook - make the hook in which a client sends a token, as in msg-rs. The token
 * crosses the connection as it is. @token is borrowed until the endpoint is closed. A refused
 * connection fails with -EACCES on both sides.
 */
struct skein_msg_hook skein_msg_token_hook(const struct skein_msg_token *token);

struct skein_msg_challenge {
    /* The client's secret. A server without `lookup` expects it of every client. An eavesdropper
     * can test guesses, so use at least 16 random bytes. */
    const char *secret;
    size_t secret_bytes; /* 0: the secret ends at its NUL */
    const char *name;    /* client: who it is, in at most 255 bytes; may be NULL */
    /* Server: store the secret of the client @name and return its size, or return -1 if there is no
     * such client. The name then becomes the peer's identity. (Without `lookup` it does not, since
     * every client could claim every name.) May suspend. */
    ssize_t (*lookup)(void *arg, const char *name, char out_secret[SKEIN_MSG_SECRET_BYTES_MAX]);
    void *arg;
    uint64_t reserved[4];
};

/*
 * skein_msg_challenge_hook - make the hook in which both sides prove that they know a secret,
 * without sending it (HMAC-SHA-256 of two random challenges). @challenge is borrowed until the
 * endpoint is closed. A refused connection fails with -EACCES on both sides.
 */
struct skein_msg_hook skein_msg_challenge_hook(const struct skein_msg_challenge *challenge);

/*
 * skein_msg_curve_generate - make a key pair for SKEIN_MSG_ZMTP_CURVE. Runs on any thread.
 * **Returns** 0; -errno if the system has no random bytes.
 */
int skein_msg_curve_generate(char out_public_key[SKEIN_MSG_CURVE_KEY_BYTES],
                             char out_secret_key[SKEIN_MSG_CURVE_KEY_BYTES]) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
