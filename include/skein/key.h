/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_KEY_H
#define SKEIN_KEY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Ed25519 keys (RFC 8032). A node's public key is its identity.
 *
 *     struct skein_key key;
 *     char id[SKEIN_PUBLIC_KEY_TEXT_BYTES];
 *     rc = skein_key_generate(&key);
 *     rc = skein_key_store(&key, "node.key");
 *     puts(skein_public_key_format(&key.public_key, id));
 *
 * Keys are plain values that may be copied and used on any thread. Only loading and storing
 * suspend. Signatures are deterministic, and in the simulator so are generated keys. Call these
 * functions on a stack of at least 64 KiB (SKEIN_STACK_LARGE is safe).
 *
 * In a build without the `tls` feature, the functions that make a key return -EOPNOTSUPP and
 * skein_public_key_verify returns false.
 */

#define SKEIN_KEY_SEED_BYTES 32
#define SKEIN_PUBLIC_KEY_BYTES 32
#define SKEIN_PUBLIC_KEY_TEXT_BYTES 65 /* 64 hexadecimal digits and a NUL */
#define SKEIN_SIGNATURE_BYTES 64

struct skein_public_key {
    uint8_t bytes[SKEIN_PUBLIC_KEY_BYTES];
};

struct skein_key {
    uint8_t seed[SKEIN_KEY_SEED_BYTES]; /* the secret */
    struct skein_public_key public_key;
};

/* skein_key_generate - make a key from the backend's entropy, or from the kernel's when the thread
 * runs no shard. **Returns** 0; -SKEIN_ENOMEM. */
int skein_key_generate(struct skein_key *out_key) SKEIN_MUST_CHECK;

/* skein_key_from_seed - derive the key of @seed. **Returns** 0; -SKEIN_ENOMEM. */
int skein_key_from_seed(struct skein_key *out_key,
                        const uint8_t seed[SKEIN_KEY_SEED_BYTES]) SKEIN_MUST_CHECK;

/*
 * skein_key_load_why - read an unencrypted PKCS#8 file, PEM or DER, such as skein_key_store and
 * `openssl genpkey -algorithm ed25519` write. **Runs on** a fiber, suspends.
 * @out_why: NULL, or receives the cause of an error and its fix.
 * **Returns** 0; -SKEIN_EFORMAT if the file holds no unencrypted private key; -SKEIN_EINVALID if
 * the key is not Ed25519; an error of skein_file_load.
 */
int skein_key_load_why(struct skein_key *out_key, const char *path,
                       char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_key_store - write @key durably to a new PEM file with mode 0600. After a crash the file is
 * either absent or complete. To replace a key, store the new one under another name and rename it.
 * **Runs on** a fiber, suspends. **Returns** 0; -EEXIST if @path exists; an error of skein/file.h.
 */
int skein_key_store(const struct skein_key *key, const char *path) SKEIN_MUST_CHECK;

/* skein_key_sign - sign @count bytes. */
void skein_key_sign(const struct skein_key *key, const void *data, size_t count,
                    uint8_t out_signature[SKEIN_SIGNATURE_BYTES]);

/* skein_key_wipe - overwrite the key in memory. */
void skein_key_wipe(struct skein_key *key);

/* skein_public_key_verify - whether @signature is the key's signature of the @count bytes. */
bool skein_public_key_verify(const struct skein_public_key *key, const void *data, size_t count,
                             const uint8_t signature[SKEIN_SIGNATURE_BYTES]) SKEIN_MUST_CHECK;

/* skein_public_key_equal - whether two public keys are the same. */
bool skein_public_key_equal(const struct skein_public_key *a, const struct skein_public_key *b);

/* skein_public_key_format - write the key in lower-case hexadecimal. **Returns** @out_text. */
char *skein_public_key_format(const struct skein_public_key *key,
                              char out_text[SKEIN_PUBLIC_KEY_TEXT_BYTES]);

/* skein_public_key_parse - read 64 hexadecimal digits of either case from @count bytes of text.
 * White space around them is ignored. **Returns** 0; -SKEIN_EINVALID for anything else. */
int skein_public_key_parse(struct skein_public_key *out_key, const char *text,
                           size_t count) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
