/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/script/script_cache.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#define BLOCK_BYTES 64u

static uint32_t
rotate(uint32_t x, int by)
{
    return x << by | x >> (32 - by);
}

/* FIPS 180-4, section 6.1.2. */
static void
add_block(uint32_t h[5], const uint8_t *block)
{
    uint32_t w[80], a = h[0], b = h[1], c = h[2], d = h[3], e = h[4];
    for (int i = 0; i < 16; i++)
        w[i] = (uint32_t)block[4 * i] << 24 | (uint32_t)block[4 * i + 1] << 16 |
               (uint32_t)block[4 * i + 2] << 8 | block[4 * i + 3];
    for (int i = 16; i < 80; i++)
        w[i] = rotate(w[i - 3] ^ w[i - 8] ^ w[i - 14] ^ w[i - 16], 1);
    for (int i = 0; i < 80; i++) {
        uint32_t f = i < 20   ? ((b & c) | (~b & d)) + 0x5a827999
                     : i < 40 ? (b ^ c ^ d) + 0x6ed9eba1
                     : i < 60 ? ((b & c) | (b & d) | (c & d)) + 0x8f1bbcdc
                              : (b ^ c ^ d) + 0xca62c1d6;
        uint32_t next = rotate(a, 5) + f + e + w[i];
        e = d;
        d = c;
        c = rotate(b, 30);
        b = a;
        a = next;
    }
    h[0] += a;
    h[1] += b;
    h[2] += c;
    h[3] += d;
    h[4] += e;
}

void
kv_sha1(const void *data, size_t count, char out[KV_SHA1_DIGITS + 1])
{
    uint32_t h[5] = {0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476, 0xc3d2e1f0};
    uint8_t last[2 * BLOCK_BYTES] = {0};
    const uint8_t *p = data;
    size_t left = count;
    for (; left >= BLOCK_BYTES; left -= BLOCK_BYTES, p += BLOCK_BYTES)
        add_block(h, p);
    if (left)
        memcpy(last, p, left);
    last[left] = 0x80;
    size_t end = left + 9 > BLOCK_BYTES ? 2 * BLOCK_BYTES : BLOCK_BYTES;
    for (int i = 0; i < 8; i++)
        last[end - 1 - (size_t)i] = (uint8_t)((uint64_t)count * 8 >> (8 * i));
    for (size_t at = 0; at < end; at += BLOCK_BYTES)
        add_block(h, last + at);
    snprintf(out, KV_SHA1_DIGITS + 1, "%08x%08x%08x%08x%08x", h[0], h[1], h[2], h[3], h[4]);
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
