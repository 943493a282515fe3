/* SPDX-License-Identifier: Apache-2.0 */
#include <gnutls/crypto.h>
#include <string.h>
#include <time.h>

#include "base/units.h"
#include "net/tls/context.h"
#include "net/tls/steady.h"
#include "skein/shard.h"

static int
describe(gnutls_x509_crt_t crt, gnutls_x509_privkey_t key, const char *name)
{
    uint8_t serial[16];
    unsigned name_bytes = (unsigned)strlen(name);
    time_t now = tls_is_simulated() ? (time_t)(skein_wall_ns() / 1000000000) : time(NULL);
    int rc = gnutls_rnd(GNUTLS_RND_NONCE, serial, sizeof(serial));
    serial[0] = 1; /* positive, and without leading zeros */
    rc = rc ? rc : gnutls_x509_crt_set_version(crt, 3);
    rc = rc ? rc : gnutls_x509_crt_set_serial(crt, serial, sizeof(serial));
    rc = rc ? rc : gnutls_x509_crt_set_activation_time(crt, now - DAY_S);
    rc = rc ? rc : gnutls_x509_crt_set_expiration_time(crt, now + 3650 * DAY_S);
    rc = rc ? rc : gnutls_x509_crt_set_key(crt, key);
    rc = rc ? rc
            : gnutls_x509_crt_set_dn_by_oid(crt, GNUTLS_OID_X520_COMMON_NAME, 0, name, name_bytes);
    return rc ? rc
              : gnutls_x509_crt_set_subject_alt_name(crt, GNUTLS_SAN_DNSNAME, name, name_bytes,
                                                     GNUTLS_FSAN_SET);
}

/* A certificate of one length gives one trace in the simulator. */
static int
sign(gnutls_x509_crt_t crt, gnutls_x509_privkey_t key)
{
    for (;;) {
        char signature[128];
        size_t bytes = sizeof(signature);
        int rc = gnutls_x509_crt_sign2(crt, crt, key, GNUTLS_DIG_SHA256, 0);
        rc = rc ? rc : gnutls_x509_crt_get_signature(crt, signature, &bytes);
        if (rc < 0 || bytes == tls_usual_signature_bytes(256))
            return rc;
    }
}

int
tls_self_sign(const char *name, gnutls_datum_t *out_certificate, gnutls_datum_t *out_key)
{
    gnutls_x509_privkey_t key = NULL;
    gnutls_x509_crt_t crt = NULL;
    unsigned curve = GNUTLS_CURVE_TO_BITS(GNUTLS_ECC_CURVE_SECP256R1);
    int rc = gnutls_x509_privkey_init(&key);
    rc = rc ? rc : gnutls_x509_privkey_generate(key, GNUTLS_PK_ECDSA, curve, 0);
    rc = rc ? rc : gnutls_x509_crt_init(&crt);
    rc = rc ? rc : describe(crt, key, name);
    rc = rc ? rc : sign(crt, key);
    rc = rc ? rc : gnutls_x509_crt_export2(crt, GNUTLS_X509_FMT_PEM, out_certificate);
    rc = rc ? rc : gnutls_x509_privkey_export2(key, GNUTLS_X509_FMT_PEM, out_key);
    gnutls_x509_crt_deinit(crt);
    gnutls_x509_privkey_deinit(key);
    return rc;
}
