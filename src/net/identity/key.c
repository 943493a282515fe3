/* SPDX-License-Identifier: Apache-2.0 */
/* Keys, signatures and hashes through GnuTLS. No GnuTLS object lives across a suspension, so a
 * simulated crash leaks nothing. */
#include <errno.h>
#include <gnutls/abstract.h>
#include <gnutls/crypto.h>
#include <gnutls/x509.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "core/why.h"
#include "net/identity/digest.h"
#include "net/identity/key_der.h"
#include "net/identity/key_error.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/memory.h"
#include "skein/shard.h"

#define KEY_FILE_BYTES_MAX 65536
#define PATH_BYTES 4096

static gnutls_datum_t
datum(const void *data, size_t count)
{
    skein_assert(count <= UINT32_MAX);
    return (gnutls_datum_t){(unsigned char *)(uintptr_t)data, (unsigned)count};
}

/* With valid arguments, GnuTLS fails only for lack of memory. */
static void
must(int gnutls_code)
{
    if (gnutls_code < 0)
        mem_exhausted(gnutls_strerror(gnutls_code));
}

bool
digest_available(void)
{
    return true;
}

void
digest_sha256(const void *data, size_t count, uint8_t out_digest[DIGEST_BYTES])
{
    must(gnutls_hash_fast(GNUTLS_DIG_SHA256, data, count, out_digest));
}

void
digest_hmac_sha256(const void *key, size_t key_bytes, const void *data, size_t count,
                   uint8_t out_digest[DIGEST_BYTES])
{
    must(gnutls_hmac_fast(GNUTLS_MAC_SHA256, key, key_bytes, data, count, out_digest));
}

static int
export_key(gnutls_x509_privkey_t parsed, struct skein_key *out_key)
{
    gnutls_datum_t public_key, seed;
    if (gnutls_x509_privkey_get_pk_algorithm(parsed) != GNUTLS_PK_EDDSA_ED25519)
        return -SKEIN_EINVALID;
    if (gnutls_x509_privkey_export_ecc_raw(parsed, NULL, &public_key, NULL, &seed) < 0)
        return -SKEIN_ENOMEM;
    bool valid = public_key.size == SKEIN_PUBLIC_KEY_BYTES && seed.size == SKEIN_KEY_SEED_BYTES;
    if (valid) {
        memcpy(out_key->public_key.bytes, public_key.data, public_key.size);
        memcpy(out_key->seed, seed.data, seed.size);
    }
    explicit_bzero(seed.data, seed.size);
    gnutls_free(seed.data);
    gnutls_free(public_key.data);
    return valid ? 0 : -SKEIN_EFORMAT;
}

static int
parse_key(struct skein_key *out_key, const void *data, size_t count)
{
    gnutls_x509_privkey_t parsed;
    gnutls_datum_t input = datum(data, count);
    bool pem = memmem(data, count, "-----BEGIN ", 11) != NULL;
    if (gnutls_x509_privkey_init(&parsed) < 0)
        return -SKEIN_ENOMEM;
    int rc = gnutls_x509_privkey_import2(
        parsed, &input, pem ? GNUTLS_X509_FMT_PEM : GNUTLS_X509_FMT_DER, NULL, GNUTLS_PKCS_PLAIN);
    rc = rc < 0 ? -SKEIN_EFORMAT : export_key(parsed, out_key);
    gnutls_x509_privkey_deinit(parsed);
    return rc;
}

int
skein_key_from_seed(struct skein_key *out_key, const uint8_t seed[SKEIN_KEY_SEED_BYTES])
{
    uint8_t der[KEY_PKCS8_BYTES];
    gnutls_x509_privkey_t parsed;
    gnutls_datum_t input = {der, sizeof(der)};
    if (gnutls_x509_privkey_init(&parsed) < 0)
        return -SKEIN_ENOMEM;
    key_to_pkcs8(seed, der);
    int rc = gnutls_x509_privkey_import_pkcs8(parsed, &input, GNUTLS_X509_FMT_DER, NULL,
                                              GNUTLS_PKCS_PLAIN);
    rc = rc < 0 ? -SKEIN_ENOMEM : export_key(parsed, out_key);
    gnutls_x509_privkey_deinit(parsed);
    explicit_bzero(der, sizeof(der));
    return rc;
}

int
skein_key_generate(struct skein_key *out_key)
{
    uint8_t seed[SKEIN_KEY_SEED_BYTES];
    if (skein_shard_current())
        skein_entropy(seed, sizeof(seed));
    else
        must(gnutls_rnd(GNUTLS_RND_KEY, seed, sizeof(seed)));
    int rc = skein_key_from_seed(out_key, seed);
    explicit_bzero(seed, sizeof(seed));
    return rc;
}

int
skein_key_load_why(struct skein_key *out_key, const char *path, char out_why[SKEIN_WHY_BYTES_MAX])
{
    void *data;
    size_t count;
    if (out_why)
        out_why[0] = '\0';
    int rc = skein_file_load(path, KEY_FILE_BYTES_MAX, &data, &count);
    if (rc == 0) {
        rc = parse_key(out_key, data, count);
        explicit_bzero(data, count);
        skein_free(data);
    }
    return rc < 0 ? why_fail(out_why, rc, "%s: %s", path, key_error_text(rc)) : 0;
}

static size_t
format_pem(const struct skein_key *key, char *out_text, size_t bytes_max)
{
    uint8_t der[KEY_PKCS8_BYTES];
    gnutls_datum_t input = {der, sizeof(der)};
    key_to_pkcs8(key->seed, der);
    must(gnutls_pem_base64_encode("PRIVATE KEY", &input, out_text, &bytes_max));
    explicit_bzero(der, sizeof(der));
    return bytes_max;
}

int
skein_key_store(const struct skein_key *key, const char *path)
{
    struct skein_stat stat;
    int rc = skein_file_stat(path, &stat);
    if (rc != -ENOENT)
        return rc < 0 ? rc : -EEXIST;
    /* The temporary file is created exclusively, so it cannot inherit a wider mode or a link. */
    char temporary[PATH_BYTES], pem[256];
    if (snprintf(temporary, sizeof(temporary), "%s.%016" PRIx64, path, skein_random()) >=
        (int)sizeof(temporary))
        return -ENAMETOOLONG;
    int handle = skein_file_open(temporary,
                                 SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_EXCLUSIVE, 0600);
    if (handle < 0)
        return handle;
    rc = skein_file_pwrite(handle, pem, format_pem(key, pem, sizeof(pem)), 0, 0);
    explicit_bzero(pem, sizeof(pem));
    if (rc == 0)
        rc = skein_file_sync(handle, 0);
    skein_close(handle);
    if (rc == 0)
        rc = skein_file_rename_durable(temporary, path);
    if (rc < 0) {
        skein_shield(true);
        (void)!skein_file_unlink(temporary, 0);
        skein_shield(false);
    }
    return rc;
}

void
skein_key_sign(const struct skein_key *key, const void *data, size_t count,
               uint8_t out_signature[SKEIN_SIGNATURE_BYTES])
{
    gnutls_privkey_t signer;
    gnutls_datum_t public_key = datum(key->public_key.bytes, SKEIN_PUBLIC_KEY_BYTES);
    gnutls_datum_t seed = datum(key->seed, SKEIN_KEY_SEED_BYTES);
    gnutls_datum_t message = datum(count ? data : "", count), signature;
    must(gnutls_privkey_init(&signer));
    must(gnutls_privkey_import_ecc_raw(signer, GNUTLS_ECC_CURVE_ED25519, &public_key, NULL, &seed));
    must(gnutls_privkey_sign_data2(signer, GNUTLS_SIGN_EDDSA_ED25519, 0, &message, &signature));
    skein_assert(signature.size == SKEIN_SIGNATURE_BYTES);
    memcpy(out_signature, signature.data, SKEIN_SIGNATURE_BYTES);
    gnutls_free(signature.data);
    gnutls_privkey_deinit(signer);
}

bool
skein_public_key_verify(const struct skein_public_key *key, const void *data, size_t count,
                        const uint8_t signature[SKEIN_SIGNATURE_BYTES])
{
    gnutls_pubkey_t verifier;
    gnutls_datum_t public_key = datum(key->bytes, SKEIN_PUBLIC_KEY_BYTES);
    gnutls_datum_t message = datum(count ? data : "", count);
    gnutls_datum_t signed_by = datum(signature, SKEIN_SIGNATURE_BYTES);
    must(gnutls_pubkey_init(&verifier));
    int rc = gnutls_pubkey_import_ecc_raw(verifier, GNUTLS_ECC_CURVE_ED25519, &public_key, NULL);
    if (rc >= 0)
        rc = gnutls_pubkey_verify_data2(verifier, GNUTLS_SIGN_EDDSA_ED25519, 0, &message,
                                        &signed_by);
    gnutls_pubkey_deinit(verifier);
    return rc >= 0;
}
