/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/script/script_cache.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/sha1.h"

void
kv_sha1(const void *data, size_t count, char out[KV_SHA1_DIGITS + 1])
{
    uint8_t digest[SHA1_BYTES];
    sha1(data, count, digest);
    for (size_t i = 0; i < SHA1_BYTES; i++)
        snprintf(out + 2 * i, 3, "%02x", digest[i]);
}

static int
place_of(const struct kv_scripts *scripts, const char *digest)
{
    for (uint32_t i = 0; i < KV_SCRIPTS_MAX; i++)
        if (scripts->entries[i].text.buf && strcasecmp(scripts->entries[i].digest, digest) == 0)
            return (int)i;
    return -1;
}

void
kv_scripts_add(struct kv_scripts *scripts, struct kv_arg text, char out[KV_SHA1_DIGITS + 1])
{
    kv_sha1(text.data, text.count, out);
    if (place_of(scripts, out) >= 0)
        return;
    uint32_t at = scripts->next;
    scripts->next = (at + 1) % KV_SCRIPTS_MAX;
    bytes_unref(&scripts->entries[at].text);
    scripts->entries[at].text = bytes_copy(text.data, text.count);
    memcpy(scripts->entries[at].digest, out, KV_SHA1_DIGITS + 1);
}

struct bytes
kv_scripts_find(const struct kv_scripts *scripts, struct kv_arg digest)
{
    char text[KV_SHA1_DIGITS + 1] = "";
    if (digest.count != KV_SHA1_DIGITS)
        return (struct bytes){0};
    memcpy(text, digest.data, KV_SHA1_DIGITS);
    int at = place_of(scripts, text);
    return at < 0 ? (struct bytes){0} : bytes_ref(scripts->entries[at].text);
}

void
kv_scripts_clear(struct kv_scripts *scripts)
{
    for (uint32_t i = 0; i < KV_SCRIPTS_MAX; i++)
        bytes_unref(&scripts->entries[i].text);
    scripts->next = 0;
}
