/* SPDX-License-Identifier: Apache-2.0 */
/* The keyspace of release 0.1.0. */
#include "kv/compat/plain_layout.h"

#include "kv/command/edition.h"
#include "kv/machine/exec.h"
#include "kv/machine/rows.h"

#define LANES 2
_Static_assert(KV_DIGEST_BYTES == 8 * LANES, "a lane has 64 bits");

void
kv_plain_before_write(struct keyspace *keys, uint8_t edition)
{
    keys->extended |= edition >= KV_EDITION_TYPES;
}

bool
kv_plain_admits_row(const struct keyspace *keys, struct bytes key, struct bytes value)
{
    struct keyspace_entry entry;
    uint8_t kind = key.count ? key.data[0] : 0;
    if (keys->extended || kind == ROW_INDEX)
        return true;
    return kind == ROW_KEY && kv_row_decode(value, &entry) && entry.type == KV_STRING;
}

void
kv_plain_count_keys(struct keyspace *keys, uint64_t expiring_count)
{
    struct store_stats stats;
    if (keys->extended)
        return;
    keys->table->ops->stats(keys->table, &stats);
    keys->dbs[0].key_count = stats.key_count - expiring_count;
}

/* Multiply and fold: all bits of both count in all of the result. */
static uint64_t
fold(uint64_t sum, uint64_t word)
{
    uint64_t x = (sum ^ word) * UINT64_C(0x9e3779b97f4a7c15);
    x ^= x >> 32;
    x *= UINT64_C(0xd6e8feb86659fd93);
    return x ^ (x >> 29);
}

/* A hash of the value and the expiry. It is not cryptographic. */
bool
kv_plain_digest(const struct keyspace *keys, const struct keyspace_entry *entry,
                uint8_t *out_digest)
{
    bool found = entry->type != KV_NONE;
    if (found ? entry->version > 0 : keys->extended)
        return false;
    for (uint64_t lane = 0; lane < LANES; lane++) {
        uint64_t sum = fold(lane + 1, found ? entry->expiry_ms + 1 : 0);
        size_t at = 0;
        for (; entry->value_bytes - at >= 8; at += 8)
            sum = fold(sum, wire_load(entry->value + at, 8));
        uint8_t rest[8] = {0};
        if (entry->value_bytes > at)
            memcpy(rest, entry->value + at, entry->value_bytes - at);
        sum = fold(fold(sum, wire_load(rest, 8)), entry->value_bytes);
        wire_store(out_digest + 8 * lane, sum, 8);
    }
    return true;
}

bool
kv_plain_is_absent(const uint8_t *digest)
{
    return wire_load(digest, 8) == fold(fold(fold(1, 0), 0), 0);
}
