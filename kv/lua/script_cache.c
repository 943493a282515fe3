/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/lua/script_cache.h"

#include <string.h>

#include "base/hash/sha1.h"

struct kv_cached_script {
    struct skein_list link, digest_link;
    uint64_t key;
    char digest[KV_SHA1_DIGITS];
    struct bytes text;
};

void
kv_sha1(const void *data, size_t count, char out[KV_SHA1_DIGITS + 1])
{
    static const char digits[] = "0123456789abcdef";
    uint8_t digest[SHA1_BYTES];
    sha1(data, count, digest);
    for (size_t i = 0; i < SHA1_BYTES; i++) {
        out[2 * i] = digits[digest[i] >> 4];
        out[2 * i + 1] = digits[digest[i] & 15];
    }
    out[KV_SHA1_DIGITS] = 0;
}

static uint64_t
key_of(const char *digest)
{
    return hash_bytes(0, digest, KV_SHA1_DIGITS);
}

static struct kv_cached_script *
use(struct kv_scripts *scripts, const char *digest)
{
    uint64_t key = key_of(digest);
    struct kv_cached_script *script = NULL;
    while ((script = hash_table_find(&scripts->by_digest, key, script)))
        if (memcmp(script->digest, digest, KV_SHA1_DIGITS) == 0)
            break;
    if (script) {
        list_remove(&script->link);
        list_push_back(&scripts->by_use, &script->link);
    }
    return script;
}

static void
drop_oldest(struct kv_scripts *scripts)
{
    struct kv_cached_script *script =
        LIST_ENTRY(list_pop_front(&scripts->by_use), struct kv_cached_script, link);
    hash_table_remove(&scripts->by_digest, script);
    if (--scripts->count == 0)
        hash_table_deinit(&scripts->by_digest);
    scripts->bytes -= script->text.count;
    bytes_unref(&script->text);
    mem_free(script);
}

void
kv_scripts_add(struct kv_scripts *scripts, struct kv_arg text, char out[KV_SHA1_DIGITS + 1])
{
    /* A pipeline often repeats one EVAL, and comparing its text costs far less than hashing it. */
    const struct kv_cached_script *last =
        scripts->count ? LIST_ENTRY(scripts->by_use.prev, struct kv_cached_script, link) : NULL;
    if (last && last->text.count == text.count && text.count > 0 &&
        memcmp(last->text.data, text.data, text.count) == 0) {
        memcpy(out, last->digest, KV_SHA1_DIGITS);
        out[KV_SHA1_DIGITS] = 0;
        return;
    }
    kv_sha1(text.data, text.count, out);
    if (use(scripts, out))
        return;
    size_t bytes_max = scripts->bytes_max ? scripts->bytes_max : KV_SCRIPTS_BYTES_MAX;
    while (scripts->count == KV_SCRIPTS_MAX ||
           (scripts->count && scripts->bytes + text.count > bytes_max))
        drop_oldest(scripts);
    if (scripts->count++ == 0) {
        list_init(&scripts->by_use);
        scripts->by_digest = HASH_TABLE_OF(struct kv_cached_script, digest_link, key, 0);
    }
    struct kv_cached_script *script = mem_zalloc(sizeof(*script));
    memcpy(script->digest, out, KV_SHA1_DIGITS);
    script->text = bytes_copy(text.data, text.count);
    scripts->bytes += text.count;
    script->key = key_of(out);
    hash_table_add(&scripts->by_digest, script);
    list_push_back(&scripts->by_use, &script->link);
}

struct bytes
kv_scripts_find(struct kv_scripts *scripts, struct kv_arg digest)
{
    char lower[KV_SHA1_DIGITS];
    if (digest.count != KV_SHA1_DIGITS)
        return (struct bytes){0};
    for (size_t i = 0; i < KV_SHA1_DIGITS; i++) {
        uint8_t digit = digest.data[i];
        lower[i] = (char)(digit >= 'A' && digit <= 'F' ? digit + ('a' - 'A') : digit);
    }
    const struct kv_cached_script *script = use(scripts, lower);
    return script ? bytes_ref(script->text) : (struct bytes){0};
}

void
kv_scripts_clear(struct kv_scripts *scripts)
{
    while (scripts->count)
        drop_oldest(scripts);
    skein_assert(scripts->bytes == 0);
}
