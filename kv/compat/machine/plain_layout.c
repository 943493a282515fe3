/* SPDX-License-Identifier: Apache-2.0 */
/* The keyspace of release 0.1.0. */
#include "kv/compat/plain_layout.h"

#include "kv/command/edition.h"
#include "kv/machine/exec.h"
#include "kv/machine/keyspace/rows.h"

#define PLAIN_VERSION 1
#define LANES 2
_Static_assert(KV_DIGEST_BYTES == 8 * LANES, "a lane has 64 bits");

void
kv_plain_begin(struct keyspace *keys)
{
    keys->plain.is_on = true;
}

void
kv_plain_end(struct keyspace *keys)
{
    keys->plain.is_on = false;
}

void
kv_plain_before_write(struct keyspace *keys, uint8_t edition)
{
    if (edition >= KV_EDITION_TYPES)
        kv_plain_end(keys);
}

void
kv_plain_trim_head(const struct keyspace *keys, struct wire_writer *head, size_t fields_at)
{
    skein_assert(fields_at > 0 && fields_at <= head->count);
    if (!keys->plain.is_on)
        return;
    head->data[0] = PLAIN_VERSION;
    head->count = fields_at;
}

bool
kv_plain_is_trimmed(uint8_t version)
{
    return version == PLAIN_VERSION;
}

bool
kv_plain_is_required(uint8_t edition_max)
{
    return edition_max < KV_EDITION_TYPES;
}

bool
kv_plain_admits_row(const struct keyspace *keys, struct bytes key, struct bytes value)
{
    struct keyspace_entry entry;
    uint8_t kind = key.count ? key.data[0] : 0;
    if (!keys->plain.is_on || kind == ROW_INDEX)
        return true;
    return kind == ROW_KEY && kv_row_decode(value, &entry) && entry.type == KV_STRING;
}

void
kv_plain_count_keys(struct keyspace *keys, uint64_t expiring_count)
{
    struct table_stats stats;
    if (!keys->plain.is_on)
        return;
    keys->table->ops->stats(keys->table, &stats);
    keys->dbs[0].key_count = stats.key_count - expiring_count;
}

/* Mixes @word into @sum, so that every bit of either affects every bit of the result. */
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
    if (found ? entry->version > 0 : !keys->plain.is_on)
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
kv_plain_compare(const struct keyspace *keys, struct kv_arg seen, const uint8_t *now,
                 bool is_absent, bool *out_is_same)
{
    if (keys->plain.is_on) {
        *out_is_same = kv_exec_same(seen, (struct kv_arg){now, KV_DIGEST_BYTES});
        return true;
    }
    /* The keyspace may have left the plain layout since WATCH found the key absent. */
    *out_is_same = is_absent && wire_load(seen.data, 8) == fold(fold(fold(1, 0), 0), 0);
    return *out_is_same;
}

bool
kv_plain_lacks_versions(const struct keyspace *keys)
{
    return keys->plain.is_on;
}

uint64_t
kv_plain_version_salt(const struct keyspace *keys)
{
    return keys->plain.is_on ? keys->command_count : 0;
}
