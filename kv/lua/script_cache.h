/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SCRIPTS_H
#define KV_SCRIPTS_H

#include "base/bytes.h"
#include "base/hash/table.h"
#include "base/list.h"
#include "kv/command/batch.h"

/*
 * The scripts that clients of this node have sent, by the SHA-1 of their text: for EVALSHA, which
 * becomes an EVAL with the text before it goes anywhere. So other nodes and the log know nothing of
 * them, and after a restart, or when the least recently used had to go, a client is told NOSCRIPT
 * and sends the text again, as it does with Redis.
 */

#define KV_SCRIPTS_MAX 4096u
#define KV_SCRIPTS_BYTES_MAX ((size_t)32 << 20)
#define KV_SHA1_DIGITS 40u

/* Zeroed memory is an empty cache. */
struct kv_scripts {
    struct hash_table by_digest;
    struct skein_list by_use; /* least recent first; valid if count > 0 */
    uint32_t count;
    size_t bytes;
    size_t bytes_max; /* 0: KV_SCRIPTS_BYTES_MAX */
};

/* kv_sha1 - FIPS 180-4, as lower-case hexadecimal digits. Not for secrets. */
void kv_sha1(const void *data, size_t count, char out[KV_SHA1_DIGITS + 1]);
/* kv_scripts_add - keep @text; its digest. */
void kv_scripts_add(struct kv_scripts *scripts, struct kv_arg text, char out[KV_SHA1_DIGITS + 1]);
/* kv_scripts_find - by digits in any case; data NULL: not here. **Ownership**: bytes_unref. */
struct bytes kv_scripts_find(struct kv_scripts *scripts, struct kv_arg digest);
/* kv_scripts_clear - forget all; also to free them. */
void kv_scripts_clear(struct kv_scripts *scripts);

#endif
