/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_IDENTITY_KEY_DER_H
#define NET_IDENTITY_KEY_DER_H

#include "skein/key.h"

/* The DER encodings of Ed25519 keys (RFC 8410): a fixed prefix, then the 32 bytes. */

#define KEY_PKCS8_BYTES 48
#define KEY_SPKI_BYTES 44

void key_to_pkcs8(const uint8_t seed[SKEIN_KEY_SEED_BYTES], uint8_t out_der[KEY_PKCS8_BYTES]);
void key_to_spki(const struct skein_public_key *key, uint8_t out_der[KEY_SPKI_BYTES]);
/* key_from_spki - false if the bytes are not an Ed25519 SubjectPublicKeyInfo. */
bool key_from_spki(struct skein_public_key *out_key, const uint8_t *der, size_t count);

#endif
