/* SPDX-License-Identifier: Apache-2.0 */
#include "skein/tls.h"

const char *
skein_tls_failure_name(enum skein_tls_failure failure)
{
    static const char *const names[SKEIN_TLS_FAILURE_COUNT] = {
        [SKEIN_TLS_OK] = "ok",
        [SKEIN_TLS_CONFIG] = "config",
        [SKEIN_TLS_TRANSPORT] = "transport",
        [SKEIN_TLS_TIMEOUT] = "timeout",
        [SKEIN_TLS_OVERLOAD] = "overload",
        [SKEIN_TLS_TOO_BIG] = "too_big",
        [SKEIN_TLS_NOT_TLS] = "not_tls",
        [SKEIN_TLS_PROTOCOL] = "protocol",
        [SKEIN_TLS_VERSION] = "version",
        [SKEIN_TLS_ALPN] = "alpn",
        [SKEIN_TLS_NO_CERTIFICATE] = "no_certificate",
        [SKEIN_TLS_UNTRUSTED] = "untrusted",
        [SKEIN_TLS_EXPIRED] = "expired",
        [SKEIN_TLS_NAME] = "name",
        [SKEIN_TLS_PIN] = "pin",
        [SKEIN_TLS_NOT_ADMITTED] = "not_admitted",
        [SKEIN_TLS_REFUSED] = "refused",
    };
    return (unsigned)failure < SKEIN_TLS_FAILURE_COUNT ? names[failure] : "unknown";
}
