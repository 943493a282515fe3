/* SPDX-License-Identifier: Apache-2.0 */
/* The checks on a peer's certificate or raw key. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/callback.h"
#include "core/io/work.h"
#include "core/stand_in.h"
#include "net/authorities.h"
#include "net/identity/key_der.h"
#include "net/tls/context.h"
#include "net/tls/steady.h"
#include "skein/shard.h"

/* Larger RSA keys make each signature check take long enough to stall a shard. */
#define KEY_BITS_MAX 8192

static pthread_once_t system_once = PTHREAD_ONCE_INIT;
static gnutls_x509_trust_list_t system_authorities;

static void
load_system_authorities(void)
{
    const char *path = secure_getenv("SSL_CERT_FILE");
    if (gnutls_x509_trust_list_init(&system_authorities, 0) < 0) {
        system_authorities = NULL;
        return;
    }
    if (!path || !path[0]) {
        if (gnutls_x509_trust_list_add_system_trust(system_authorities, 0, 0) > 0)
            return;
        path = net_authorities_file();
    }
    if (path)
        gnutls_x509_trust_list_add_trust_file(system_authorities, path, NULL, GNUTLS_X509_FMT_PEM,
                                              0, 0);
}

static int64_t
load_once(void *unused)
{
    return pthread_once(&system_once, load_system_authorities);
}

static bool
is_in_simulated_cluster(void)
{
    return stand_in && stand_in->cluster;
}

void
tls_system_trust_preload(void)
{
    if (!is_in_simulated_cluster())
        work_own(load_once, NULL);
}

bool
tls_checks_clients(const struct tls_session *session)
{
    return session->tls->raw_keys || session->credentials->authorities ||
           session->tls->pin_count > 0;
}

static int
explain_status(struct tls_session *session, unsigned status, const char *subject)
{
    const char *cause = "has an invalid chain";
    enum skein_tls_failure failure = SKEIN_TLS_UNTRUSTED;
    if (status & GNUTLS_CERT_REVOKED) {
        cause = "was revoked";
    } else if (status & GNUTLS_CERT_SIGNER_NOT_FOUND) {
        cause = "is not signed by a trusted authority; check the CA file, and that the peer sends "
                "its intermediate certificates";
    } else if (status & GNUTLS_CERT_INSECURE_ALGORITHM) {
        cause = "relies on a weak key or hash";
    } else if (status & GNUTLS_CERT_SIGNATURE_FAILURE) {
        cause = "has a signature that does not match the trusted authority of that name";
    } else if (status & (GNUTLS_CERT_EXPIRED | GNUTLS_CERT_NOT_ACTIVATED)) {
        failure = SKEIN_TLS_EXPIRED;
        cause = status & GNUTLS_CERT_EXPIRED ? "or its issuer has expired"
                                             : "or its issuer is not valid yet; check the clocks";
    } else if (status & GNUTLS_CERT_PURPOSE_MISMATCH) {
        cause = session->flags & TLS_SESSION_SERVER ? "lacks the extended key usage clientAuth"
                                                    : "lacks the extended key usage serverAuth";
    } else if (status & GNUTLS_CERT_UNEXPECTED_OWNER) {
        return tls_session_fail(session, SKEIN_TLS_NAME,
                                "the peer's certificate (%s) is not valid for the name \"%s\"",
                                subject, session->name);
    }
    return tls_session_fail(session, failure, "the peer's certificate (%s) %s", subject, cause);
}

static bool
has_expired(gnutls_x509_crt_t certificate)
{
    return gnutls_x509_crt_get_expiration_time(certificate) <
           (time_t)(skein_wall_ns() / 1000000000);
}

/* GnuTLS knows only the real clock, so the simulator checks dates here. It does not check the start
 * of validity, because every simulation begins on one fixed day, and most certificates were issued
 * after it. */
static unsigned
simulated_date_status(gnutls_x509_trust_list_t authorities, gnutls_x509_crt_t *chain,
                      unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        gnutls_x509_crt_t authority;
        if (has_expired(chain[i]))
            return GNUTLS_CERT_EXPIRED;
        if (gnutls_x509_trust_list_get_issuer(authorities, chain[i], &authority, 0) == 0)
            return has_expired(authority) ? GNUTLS_CERT_EXPIRED : 0;
    }
    return 0;
}

static int
check_chain(struct tls_session *session, gnutls_x509_crt_t *chain, unsigned count,
            const char *subject)
{
    gnutls_x509_trust_list_t authorities = session->credentials->authorities;
    if (!authorities && is_in_simulated_cluster()) {
        authorities = tls_simulated_authorities();
    } else if (!authorities) {
        load_once(NULL);
        authorities = system_authorities;
    }
    bool server = session->flags & TLS_SESSION_SERVER;
    const char *purpose = server ? GNUTLS_KP_TLS_WWW_CLIENT : GNUTLS_KP_TLS_WWW_SERVER;
    gnutls_typed_vdata_st expected[] = {
        {.type = GNUTLS_DT_KEY_PURPOSE_OID, .data = (unsigned char *)(uintptr_t)purpose},
        {.type = GNUTLS_DT_DNS_HOSTNAME, .data = (unsigned char *)session->name},
    };
    unsigned status = 0, flags = GNUTLS_PROFILE_TO_VFLAGS(GNUTLS_PROFILE_MEDIUM);
    if (tls_is_simulated())
        flags |= GNUTLS_VERIFY_DISABLE_TIME_CHECKS | GNUTLS_VERIFY_DISABLE_TRUSTED_TIME_CHECKS;
    int rc = !authorities ? GNUTLS_E_MEMORY_ERROR
                          : gnutls_x509_trust_list_verify_crt2(authorities, chain, count, expected,
                                                               !server && session->name[0] ? 2 : 1,
                                                               flags, &status, NULL);
    if (rc < 0)
        return tls_session_fail(session, SKEIN_TLS_UNTRUSTED,
                                "cannot verify the peer's certificate (%s): %s", subject,
                                gnutls_strerror(rc));
    if (tls_is_simulated())
        status |= simulated_date_status(authorities, chain, count);
    return status ? explain_status(session, status, subject) : 0;
}

/* Appends @separator and @text to the identity's name. If @text is empty, does not fit or has a
 * control character, this appends nothing and returns false. */
static bool
append_name(struct skein_identity *identity, const char *separator, const uint8_t *text,
            size_t bytes)
{
    size_t used = strlen(identity->name);
    bool fits = bytes > 0 && used + strlen(separator) + bytes < sizeof(identity->name);
    for (size_t i = 0; fits && i < bytes; i++)
        fits = text[i] >= ' ' && text[i] != 0x7f;
    if (fits)
        snprintf(identity->name + used, sizeof(identity->name) - used, "%s%.*s", separator,
                 (int)bytes, (const char *)text);
    return fits;
}

/* Appends the first common name (CN) in @subject to the identity's name. @subject is a
 * distinguished name in the format of RFC 4514, in which a backslash escapes a separator. */
static void
append_common_name(struct skein_identity *identity, gnutls_datum_t subject)
{
    for (size_t begin = 0, end = 0; begin < subject.size; begin = ++end) {
        while (end < subject.size && subject.data[end] != ',' && subject.data[end] != '+')
            end += subject.data[end] == '\\' && end + 1 < subject.size ? 2 : 1;
        if (end - begin >= 3 && memcmp(subject.data + begin, "CN=", 3) == 0) {
            (void)append_name(identity, ",", subject.data + begin, end - begin);
            return;
        }
    }
}

/* Fills in the identity from a certificate. A subject that is too long is replaced by the key's
 * hash, because a truncated subject could pass for another subject. The common name is appended to
 * the hash, because servers look up the user by that name. Unless an authority vouches for the
 * subject, the peer may have chosen it, and the hash alone is the name. */
static bool
identify(gnutls_x509_crt_t leaf, bool is_vouched, struct skein_identity *out_identity)
{
    gnutls_pubkey_t key = NULL;
    gnutls_datum_t spki = {0}, subject = {0};
    bool known = gnutls_pubkey_init(&key) >= 0 && gnutls_pubkey_import_x509(key, leaf, 0) >= 0 &&
                 gnutls_pubkey_export2(key, GNUTLS_X509_FMT_DER, &spki) >= 0;
    if (known) {
        struct skein_public_key hash;
        char text[SKEIN_PUBLIC_KEY_TEXT_BYTES];
        digest_sha256(spki.data, spki.size, hash.bytes);
        memcpy(out_identity->key, hash.bytes, sizeof(hash.bytes));
        out_identity->kind = SKEIN_IDENTITY_CERTIFICATE;
        out_identity->name[0] = '\0';
        if (!is_vouched || gnutls_x509_crt_get_dn3(leaf, &subject, 0) < 0 ||
            !append_name(out_identity, "", subject.data, subject.size)) {
            snprintf(out_identity->name, sizeof(out_identity->name), "sha256:%s",
                     skein_public_key_format(&hash, text));
            append_common_name(out_identity, subject);
        }
    }
    gnutls_free(subject.data);
    gnutls_free(spki.data);
    gnutls_pubkey_deinit(key);
    return known;
}

static int
check_certificates(struct tls_session *session, const gnutls_datum_t *der, unsigned count,
                   struct skein_identity *out_identity)
{
    if (count > TLS_CHAIN_COUNT_MAX)
        return tls_session_fail(session, SKEIN_TLS_TOO_BIG,
                                "the peer sent %u certificates; the limit is %d", count,
                                TLS_CHAIN_COUNT_MAX);
    gnutls_x509_crt_t chain[TLS_CHAIN_COUNT_MAX] = {0};
    bool has_authority = session->credentials->authorities || session->tls->pin_count == 0;
    int rc = 0;
    for (unsigned i = 0; i < count && rc == 0; i++) {
        unsigned bits = 0;
        if (gnutls_x509_crt_init(&chain[i]) < 0 ||
            gnutls_x509_crt_import(chain[i], &der[i], GNUTLS_X509_FMT_DER) < 0 ||
            gnutls_x509_crt_get_pk_algorithm(chain[i], &bits) < 0 ||
            (i == 0 && !identify(chain[0], has_authority, out_identity)))
            rc = tls_session_fail(session, SKEIN_TLS_UNTRUSTED,
                                  "the peer sent a malformed certificate");
        else if (bits > KEY_BITS_MAX)
            rc = tls_session_fail(session, SKEIN_TLS_TOO_BIG,
                                  "the peer's chain has a key of %u bits; the limit is %d", bits,
                                  KEY_BITS_MAX);
    }
    if (rc == 0 && has_authority)
        rc = check_chain(session, chain, count, out_identity->name);
    for (unsigned i = 0; i < count; i++)
        gnutls_x509_crt_deinit(chain[i]);
    return rc;
}

static int
check_raw_key(struct tls_session *session, const gnutls_datum_t *der,
              struct skein_identity *out_identity)
{
    struct skein_public_key key;
    char expected[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    if (!key_from_spki(&key, der->data, der->size))
        return tls_session_fail(session, SKEIN_TLS_UNTRUSTED, "the peer's key is not Ed25519");
    out_identity->kind = SKEIN_IDENTITY_KEY;
    memcpy(out_identity->key, key.bytes, sizeof(key.bytes));
    skein_public_key_format(&key, out_identity->name);
    if (session->has_expected_key && !skein_public_key_equal(&key, &session->expected_key))
        return tls_session_fail(session, SKEIN_TLS_PIN, "the peer's key is %s, not %s",
                                out_identity->name,
                                skein_public_key_format(&session->expected_key, expected));
    return 0;
}

static int
check_admission(struct tls_session *session, const struct skein_identity *identity)
{
    const struct skein_tls *tls = session->tls;
    bool pinned = tls->pin_count == 0;
    for (size_t i = 0; i < tls->pin_count && !pinned; i++)
        pinned = memcmp(tls->pins[i].bytes, identity->key, sizeof(identity->key)) == 0;
    if (!pinned) {
        struct skein_public_key pin;
        char text[SKEIN_PUBLIC_KEY_TEXT_BYTES];
        memcpy(pin.bytes, identity->key, sizeof(pin.bytes));
        return tls_session_fail(session, SKEIN_TLS_PIN, "the peer's key (%s) is not pinned",
                                skein_public_key_format(&pin, text));
    }
    if (tls->admit && !CALLBACK(tls->admit(tls->admit_arg, identity)))
        return tls_session_fail(session, SKEIN_TLS_NOT_ADMITTED, "the peer (%s) is not admitted",
                                identity->name);
    return 0;
}

int
tls_verify_peer(struct tls_session *session)
{
    const struct skein_tls *tls = session->tls;
    bool server = session->flags & TLS_SESSION_SERVER;
    if (server ? !tls_checks_clients(session) : tls->skip_verify && !session->has_expected_key)
        return 0;
    unsigned count = 0;
    const gnutls_datum_t *der = gnutls_certificate_get_peers(session->gnutls, &count);
    if (!der || count == 0)
        return server && tls->client_optional
                   ? 0
                   : tls_session_explain(session, GNUTLS_E_NO_CERTIFICATE_FOUND);
    gnutls_certificate_type_t type = tls->raw_keys ? GNUTLS_CRT_RAWPK : GNUTLS_CRT_X509;
    if (gnutls_certificate_type_get2(session->gnutls, GNUTLS_CTYPE_PEERS) != type)
        return tls_session_explain(session, GNUTLS_E_UNSUPPORTED_CERTIFICATE_TYPE);
    struct skein_identity identity = {0};
    int rc = tls->raw_keys ? check_raw_key(session, der, &identity)
                           : check_certificates(session, der, count, &identity);
    if (rc == 0)
        rc = check_admission(session, &identity);
    if (rc == 0)
        session->identity = identity;
    return rc;
}
