/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TLS_SESSION_H
#define NET_TLS_SESSION_H

#include <gnutls/gnutls.h>

#include "skein/tls.h"

/*
 * A GnuTLS session that is set up from a context: credentials, priorities, SNI, ALPN and the
 * verification of the peer. The TLS stream and QUIC share it. Nothing here does I/O or suspends.
 *
 * The session's user pointer (gnutls_session_set_ptr) and transport are left to the caller; this
 * module finds its state through the db pointer. The struct must not move after tls_session_init.
 */

#define TLS_SESSION_SERVER 1u
/* TLS 1.3 only, without compatibility mode, EndOfEarlyData and tickets, as RFC 9001 asks. The
 * caller then runs ngtcp2_crypto_gnutls_configure_*_session, and may set its own ALPN list. */
#define TLS_SESSION_QUIC 2u

#define TLS_NAME_BYTES 256

struct tls_credentials;

struct tls_session {
    gnutls_session_t gnutls;
    struct skein_identity identity; /* the peer, once it was verified */
    struct skein_tls_error error;   /* the first check that failed */

    struct skein_tls *tls;               /* a reference */
    struct tls_credentials *credentials; /* a reference; a reload does not affect the session */
    unsigned flags;
    bool verified;
    bool has_expected_key;
    struct skein_public_key expected_key;
    char name[TLS_NAME_BYTES]; /* the server's name: expected by a client, asked of a server */
};

/*
 * tls_session_init - @peer is for clients, as in skein_tls_connect.
 * **Returns** 0; -SKEIN_EINVALID or -SKEIN_ENOMEM, with the reason in session->error.
 */
int tls_session_init(struct tls_session *session, struct skein_tls *tls, unsigned flags,
                     const struct skein_tls_peer *peer) SKEIN_MUST_CHECK;

/* tls_session_deinit - also valid for zeroed memory and after a failed tls_session_init. */
void tls_session_deinit(struct tls_session *session);

/*
 * tls_session_finish - call when the handshake is complete, before trusting session->identity. It
 * covers the cases in which GnuTLS skips the verification callback, such as resumption.
 * **Returns** 0; -SKEIN_EIDENTITY, with the reason in session->error.
 */
int tls_session_finish(struct tls_session *session) SKEIN_MUST_CHECK;

/*
 * tls_session_explain - fill session->error from a fatal GnuTLS error code, or from an @alert that
 * the peer sent, unless it names a failed check already. **Returns** the matching Skein error.
 */
int tls_session_explain(struct tls_session *session, int gnutls_code);
int tls_session_explain_alert(struct tls_session *session, int alert);

/* tls_uses_raw_keys - whether the context was opened with `key`. */
bool tls_uses_raw_keys(const struct skein_tls *tls);

#endif
