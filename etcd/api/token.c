/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/api/token.h"

#include <gnutls/crypto.h>

#include "etcd/wire/units.h"
#include "skein/shard.h"

#define MAC_BYTES 32

static bool
sign(struct etcd_store *store, struct etcd_span claims, uint8_t out_mac[MAC_BYTES])
{
    struct skein_bytes secret;
    if (!etcd_row_get(store, etcd_row(ETCD_ROW_SECRET), &secret))
        return false;
    int rc = gnutls_hmac_fast(GNUTLS_MAC_SHA256, secret.data, secret.count, claims.data,
                              claims.count, out_mac);
    skein_bytes_unref(&secret);
    return rc == 0;
}

static void
put_hex(struct etcd_buffer *out, const uint8_t *data, size_t count)
{
    static const char digits[] = "0123456789abcdef";
    for (size_t i = 0; i < count; i++)
        etcd_put_raw(out, (char[]){digits[data[i] >> 4], digits[data[i] & 15]}, 2);
}

bool
etcd_token_put(struct etcd_buffer *out, unsigned field, struct etcd_store *store,
               struct etcd_user user, uint64_t now_ms, uint64_t lifetime_ns)
{
    struct etcd_buffer claims = {0};
    uint8_t mac[MAC_BYTES];
    bool expires = lifetime_ns != SKEIN_NEVER;
    etcd_put_varint(&claims, expires ? (now_ms + lifetime_ns / MS_NS) / 1000 : UINT64_MAX);
    etcd_put_varint(&claims, (uint64_t)user.password_revision);
    etcd_put_raw(&claims, user.name.data, user.name.count);
    bool is_signed = !claims.failed && sign(store, etcd_buffer_span(&claims), mac);
    if (is_signed) {
        etcd_put_length(out, field, 2 * (MAC_BYTES + claims.count));
        put_hex(out, mac, MAC_BYTES);
        put_hex(out, claims.data, claims.count);
    }
    etcd_buffer_deinit(&claims);
    return is_signed;
}

bool
etcd_token_verify(struct etcd_store *store, const char *token, uint64_t now_ms,
                  struct etcd_arena *arena, struct etcd_user *out_user)
{
    static const char scheme[] = "Bearer ";
    if (strncmp(token, scheme, strlen(scheme)) == 0)
        token += strlen(scheme);
    const gnutls_datum_t text = {(uint8_t *)token, (unsigned)strlen(token)};
    size_t count = text.size / 2;
    uint8_t *bytes = etcd_arena_alloc(arena, count), mac[MAC_BYTES];
    if (!bytes || gnutls_hex_decode(&text, bytes, &count) < 0 || count <= MAC_BYTES)
        return false;
    struct etcd_span claims = {bytes + MAC_BYTES, count - MAC_BYTES};
    uint64_t expiry_s, password_revision;
    if (!sign(store, claims, mac) || gnutls_memcmp(mac, bytes, MAC_BYTES) != 0 ||
        !etcd_take_varint(&claims, &expiry_s) || !etcd_take_varint(&claims, &password_revision) ||
        expiry_s < now_ms / 1000)
        return false;
    *out_user = (struct etcd_user){claims, (int64_t)password_revision};
    return true;
}
