/* SPDX-License-Identifier: Apache-2.0 */
#include "net/tls/steady.h"

#include "core/backend.h"
#include "skein/shard.h"

/* Each try succeeds with a chance of at least a quarter. */
#define TRY_COUNT_MAX 200

bool
tls_is_simulated(void)
{
    return skein_shard_current() && skein_shard_backend()->ops->virtual_time;
}

size_t
tls_usual_signature_bytes(unsigned bits)
{
    return 2 * ((bits + 7) / 8) + 7;
}

static int
sign(gnutls_privkey_t outer, void *key, const gnutls_datum_t *hash, gnutls_datum_t *out_signature)
{
    unsigned bits = 0;
    gnutls_privkey_get_pk_algorithm(key, &bits);
    gnutls_digest_algorithm_t digest = hash->size == 64   ? GNUTLS_DIG_SHA512
                                       : hash->size == 48 ? GNUTLS_DIG_SHA384
                                                          : GNUTLS_DIG_SHA256;
    for (int count = 1;; count++) {
        int rc = gnutls_privkey_sign_hash(key, digest, 0, hash, out_signature);
        if (rc < 0 || out_signature->size == tls_usual_signature_bytes(bits) ||
            count == TRY_COUNT_MAX)
            return rc;
        gnutls_free(out_signature->data);
    }
}

static void
release(gnutls_privkey_t outer, void *key)
{
    gnutls_privkey_deinit(key);
}

int
tls_steady_key(gnutls_privkey_t *key)
{
    if (!tls_is_simulated() || gnutls_privkey_get_pk_algorithm(*key, NULL) != GNUTLS_PK_ECDSA)
        return 0;
    gnutls_privkey_t outer;
    int rc = gnutls_privkey_init(&outer);
    if (rc < 0)
        return rc;
    rc = gnutls_privkey_import_ext2(outer, GNUTLS_PK_ECDSA, *key, sign, NULL, release,
                                    GNUTLS_PRIVKEY_IMPORT_AUTO_RELEASE);
    if (rc < 0)
        gnutls_privkey_deinit(outer);
    else
        *key = outer;
    return rc;
}
