/* SPDX-License-Identifier: Apache-2.0 */
/* The parts of skein/key.h that need no cryptographic library. */
#include <errno.h>
#include <string.h>

#include "base/text/hex.h"
#include "net/identity/digest.h"
#include "net/identity/key_der.h"
#include "net/identity/key_error.h"

static const uint8_t pkcs8_prefix[KEY_PKCS8_BYTES - SKEIN_KEY_SEED_BYTES] = {
    0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20};
static const uint8_t spki_prefix[KEY_SPKI_BYTES - SKEIN_PUBLIC_KEY_BYTES] = {
    0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00};

void
key_to_pkcs8(const uint8_t seed[SKEIN_KEY_SEED_BYTES], uint8_t out_der[KEY_PKCS8_BYTES])
{
    memcpy(out_der, pkcs8_prefix, sizeof(pkcs8_prefix));
    memcpy(out_der + sizeof(pkcs8_prefix), seed, SKEIN_KEY_SEED_BYTES);
}

void
key_to_spki(const struct skein_public_key *key, uint8_t out_der[KEY_SPKI_BYTES])
{
    memcpy(out_der, spki_prefix, sizeof(spki_prefix));
    memcpy(out_der + sizeof(spki_prefix), key->bytes, sizeof(key->bytes));
}

bool
key_from_spki(struct skein_public_key *out_key, const uint8_t *der, size_t count)
{
    if (count != KEY_SPKI_BYTES || memcmp(der, spki_prefix, sizeof(spki_prefix)) != 0)
        return false;
    memcpy(out_key->bytes, der + sizeof(spki_prefix), sizeof(out_key->bytes));
    return true;
}

bool
digest_equal(const void *a, const void *b, size_t count)
{
    const volatile uint8_t *x = a, *y = b;
    uint8_t difference = 0;
    for (size_t i = 0; i < count; i++)
        difference |= x[i] ^ y[i];
    return difference == 0;
}

void
skein_key_wipe(struct skein_key *key)
{
    explicit_bzero(key, sizeof(*key));
}

const char *
key_error_text(int code)
{
    switch (code) {
    case -SKEIN_EFORMAT:
    case -SKEIN_ETOOBIG:
        return "not an unencrypted PKCS#8 private key (`skein key new FILE` makes one)";
    case -SKEIN_EINVALID:
        return "not an Ed25519 key (`skein key new FILE` makes one)";
    case -EOPNOTSUPP:
        return "this build has no keys or TLS (configure it with -Dtls=enabled)";
    default:
        return skein_error_text(code);
    }
}

bool
skein_public_key_equal(const struct skein_public_key *a, const struct skein_public_key *b)
{
    return memcmp(a->bytes, b->bytes, sizeof(a->bytes)) == 0;
}

char *
skein_public_key_format(const struct skein_public_key *key,
                        char out_text[SKEIN_PUBLIC_KEY_TEXT_BYTES])
{
    static const char digits[] = "0123456789abcdef";
    for (size_t i = 0; i < sizeof(key->bytes); i++) {
        out_text[2 * i] = digits[key->bytes[i] >> 4];
        out_text[2 * i + 1] = digits[key->bytes[i] & 15];
    }
    out_text[2 * sizeof(key->bytes)] = '\0';
    return out_text;
}

static bool
is_space(char c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

int
skein_public_key_parse(struct skein_public_key *out_key, const char *text, size_t count)
{
    for (; count > 0 && is_space(text[0]); count--)
        text++;
    while (count > 0 && is_space(text[count - 1]))
        count--;
    struct skein_public_key key;
    if (count != 2 * sizeof(key.bytes))
        return -SKEIN_EINVALID;
    for (size_t i = 0; i < sizeof(key.bytes); i++) {
        int high = hex_digit(text[2 * i]), low = hex_digit(text[2 * i + 1]);
        if (high < 0 || low < 0)
            return -SKEIN_EINVALID;
        key.bytes[i] = (uint8_t)(high << 4 | low);
    }
    *out_key = key;
    return 0;
}
