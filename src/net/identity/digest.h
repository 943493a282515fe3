/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_IDENTITY_DIGEST_H
#define NET_IDENTITY_DIGEST_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Cryptographic hashes. */

#define DIGEST_BYTES 32

/* digest_available - false in a build without the `tls` feature, where hashing ends the process. */
bool digest_available(void);

void digest_sha256(const void *data, size_t count, uint8_t out_digest[DIGEST_BYTES]);
void digest_hmac_sha256(const void *key, size_t key_bytes, const void *data, size_t count,
                        uint8_t out_digest[DIGEST_BYTES]);

/* digest_equal - compare secrets in a time that does not depend on their contents. */
bool digest_equal(const void *a, const void *b, size_t count);

#endif
