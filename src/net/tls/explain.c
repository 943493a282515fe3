/* SPDX-License-Identifier: Apache-2.0 */
/* Turning GnuTLS's codes and the peer's alerts into the check that failed. */
#include <stdarg.h>
#include <stdio.h>

#include "net/tls/context.h"

__attribute__((format(printf, 3, 0))) static void
fill(struct skein_tls_error *error, enum skein_tls_failure failure, const char *format,
     va_list args)
{
    error->failure = failure;
    vsnprintf(error->text, sizeof(error->text), format, args);
    for (char *c = error->text; *c; c++)
        if ((unsigned char)*c < ' ' || *c == 0x7f)
            *c = '?';
}

void
tls_error_set(struct skein_tls_error *error, enum skein_tls_failure failure, const char *format,
              ...)
{
    if (!error)
        return;
    va_list args;
    va_start(args, format);
    fill(error, failure, format, args);
    va_end(args);
}

static int
code_of(enum skein_tls_failure failure)
{
    switch (failure) {
    case SKEIN_TLS_CONFIG:
        return -SKEIN_EINVALID;
    case SKEIN_TLS_TRANSPORT:
        return -SKEIN_EEOF;
    case SKEIN_TLS_TIMEOUT:
        return -SKEIN_ETIMEDOUT;
    case SKEIN_TLS_OVERLOAD:
        return -SKEIN_EBUSY;
    case SKEIN_TLS_TOO_BIG:
        return -SKEIN_ETOOBIG;
    case SKEIN_TLS_NOT_TLS:
    case SKEIN_TLS_PROTOCOL:
    case SKEIN_TLS_VERSION:
    case SKEIN_TLS_ALPN:
        return -SKEIN_EPROTO;
    default:
        return -SKEIN_EIDENTITY;
    }
}

int
tls_session_fail(struct tls_session *session, enum skein_tls_failure failure, const char *format,
                 ...)
{
    if (session->error.failure == SKEIN_TLS_OK) {
        va_list args;
        va_start(args, format);
        fill(&session->error, failure, format, args);
        va_end(args);
        if (session->tls)
            session->tls->failure_counts[failure]++;
    }
    return code_of(session->error.failure);
}

int
tls_session_explain_alert(struct tls_session *session, int alert)
{
    const char *name = gnutls_alert_get_name((gnutls_alert_description_t)alert);
    if (!name)
        name = "unknown";
    switch (alert) {
    case GNUTLS_A_NO_APPLICATION_PROTOCOL:
        return tls_session_fail(session, SKEIN_TLS_ALPN,
                                "the peer supports none of our application protocols (ALPN)");
    case GNUTLS_A_PROTOCOL_VERSION:
    case GNUTLS_A_HANDSHAKE_FAILURE:
    case GNUTLS_A_INSUFFICIENT_SECURITY:
    case GNUTLS_A_UNSUPPORTED_CERTIFICATE:
        return tls_session_fail(session, SKEIN_TLS_VERSION,
                                "the peer accepts none of our TLS versions, ciphers or kinds of "
                                "credential (alert: %s)",
                                name);
    case GNUTLS_A_CERTIFICATE_REQUIRED:
        return tls_session_fail(session, SKEIN_TLS_REFUSED,
                                "the server requires a client certificate");
    case GNUTLS_A_BAD_CERTIFICATE:
    case GNUTLS_A_CERTIFICATE_REVOKED:
    case GNUTLS_A_CERTIFICATE_EXPIRED:
    case GNUTLS_A_CERTIFICATE_UNKNOWN:
    case GNUTLS_A_UNKNOWN_CA:
    case GNUTLS_A_ACCESS_DENIED:
        return tls_session_fail(session, SKEIN_TLS_REFUSED,
                                "the peer refused our certificate or key (alert: %s)", name);
    default:
        return tls_session_fail(session, SKEIN_TLS_PROTOCOL, "the peer sent alert %d (%s)", alert,
                                name);
    }
}

int
tls_session_explain(struct tls_session *session, int gnutls_code)
{
    switch (gnutls_code) {
    case GNUTLS_E_FATAL_ALERT_RECEIVED:
    case GNUTLS_E_WARNING_ALERT_RECEIVED:
        return tls_session_explain_alert(session, (int)gnutls_alert_get(session->gnutls));
    case GNUTLS_E_HANDSHAKE_TOO_LARGE:
        return tls_session_fail(session, SKEIN_TLS_TOO_BIG,
                                "the peer's handshake, with its certificates, exceeds %d bytes",
                                SKEIN_TLS_HANDSHAKE_BYTES_MAX);
    case GNUTLS_E_NO_APPLICATION_PROTOCOL:
        return tls_session_explain_alert(session, GNUTLS_A_NO_APPLICATION_PROTOCOL);
    case GNUTLS_E_NO_CERTIFICATE_FOUND:
    case GNUTLS_E_CERTIFICATE_REQUIRED:
        return tls_session_fail(session, SKEIN_TLS_NO_CERTIFICATE, "the peer presented no %s",
                                session->tls->raw_keys ? "key" : "certificate");
    case GNUTLS_E_UNSUPPORTED_CERTIFICATE_TYPE:
        return tls_session_fail(session, SKEIN_TLS_VERSION, "the peer does not use %s",
                                session->tls->raw_keys ? "raw public keys" : "X.509 certificates");
    case GNUTLS_E_UNSUPPORTED_VERSION_PACKET:
    case GNUTLS_E_UNKNOWN_CIPHER_SUITE:
    case GNUTLS_E_NO_CIPHER_SUITES:
    case GNUTLS_E_NO_COMMON_KEY_SHARE:
    case GNUTLS_E_INSUFFICIENT_CREDENTIALS:
        return tls_session_fail(session, SKEIN_TLS_VERSION,
                                "no TLS version, cipher or kind of credential in common with the "
                                "peer (TLS 1.2 is off unless it is requested)");
    case GNUTLS_E_PK_SIG_VERIFY_FAILED:
        return tls_session_fail(session, SKEIN_TLS_UNTRUSTED,
                                "the peer does not hold the private key of its certificate or key");
    default:
        return tls_session_fail(session, SKEIN_TLS_PROTOCOL, "TLS protocol error: %s",
                                gnutls_strerror(gnutls_code));
    }
}
