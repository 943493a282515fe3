/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/pubsub/feed/filter.h"

#include <stdio.h>
#include <string.h>

#include "base/hash/crc32c.h"
#include "base/spare.h"
#include "kv/command/glob.h"
#include "kv/server/pubsub/feed.h"

#define HASH_CAPACITY_MIN 16u
/* A longer name is passed unexamined, so that no client's pattern can hold up another node. */
#define MATCHED_BYTES_MAX 512u

enum entry_kind { ENTRY_CHANNEL, ENTRY_PATTERN, ENTRY_ALL };

static uint64_t
epoch_start(uint64_t version)
{
    return version >> 32 << 32;
}

void
kv_feed_filter_deinit(struct kv_feed_filter *filter)
{
    mem_free(filter->hashes);
    wire_writer_deinit(&filter->patterns);
    wire_writer_deinit(&filter->entries);
    *filter = (struct kv_feed_filter){0};
}

/* ---- the sets ---- */

static uint32_t
hash_of(enum kv_topic_kind kind, struct kv_arg name)
{
    return crc32c(kind, name.data, name.count) | UINT32_C(1) << 31;
}

/* The place that has @hash, or else the free one where it belongs. The filter keeps only four bytes
 * of each channel, so it has no objects for base/hash/table.h to link. */
static uint32_t *
place_of(const struct kv_feed_filter *filter, uint32_t hash)
{
    uint32_t mask = filter->hash_capacity - 1, at = hash & mask;
    skein_assert(filter->hash_count < filter->hash_capacity);
    while (filter->hashes[at] != 0 && filter->hashes[at] != hash)
        at = (at + 1) & mask;
    return &filter->hashes[at];
}

static bool
has_hash(const struct kv_feed_filter *filter, uint32_t hash)
{
    return filter->hash_count > 0 && *place_of(filter, hash) == hash;
}

/* False if there is no room for it. */
static bool
add_hash(struct kv_feed_filter *filter, uint32_t hash)
{
    if (2 * filter->hash_count == filter->hash_capacity) {
        uint32_t *old = filter->hashes, old_capacity = filter->hash_capacity;
        uint32_t capacity = old_capacity ? 2 * old_capacity : HASH_CAPACITY_MIN;
        if (filter->hash_count >= KV_FEED_FILTER_CHANNELS_MAX ||
            !spare_allows(capacity * sizeof(*old)))
            return false;
        filter->hashes = mem_zalloc(capacity * sizeof(*old));
        filter->hash_capacity = capacity;
        for (uint32_t i = 0; i < old_capacity; i++)
            if (old[i] != 0)
                *place_of(filter, old[i]) = old[i];
        mem_free(old);
    }
    *place_of(filter, hash) = hash;
    filter->hash_count++;
    return true;
}

static struct kv_arg
get_pattern(struct wire_reader *in)
{
    struct kv_arg pattern = {.count = wire_get_u16(in)};
    pattern.data = wire_get_raw(in, pattern.count);
    return pattern;
}

static void
put_pattern(struct wire_writer *out, struct kv_arg pattern)
{
    wire_put_u16(out, (uint16_t)pattern.count);
    wire_put_raw(out, pattern.data, pattern.count);
}

static bool
has_pattern(const struct kv_feed_filter *filter, struct kv_arg pattern)
{
    struct wire_reader in = wire_reader_of(filter->patterns.data, filter->patterns.count);
    while (wire_left(&in) > 0) {
        struct kv_arg one = get_pattern(&in);
        skein_assert(one.data); /* only put_pattern has written these bytes */
        if (one.count == pattern.count &&
            (one.count == 0 || memcmp(one.data, pattern.data, one.count) == 0))
            return true;
    }
    return false;
}

/* False if there is no room for it. */
static bool
add_pattern(struct kv_feed_filter *filter, struct kv_arg pattern)
{
    if (filter->patterns.count + pattern.count > KV_FEED_FILTER_PATTERN_BYTES_MAX)
        return false;
    put_pattern(&filter->patterns, pattern);
    return true;
}

/* ---- the owner ---- */

void
kv_feed_filter_reset(struct kv_feed_filter *filter)
{
    uint64_t version = epoch_start(filter->version) + (UINT64_C(1) << 32);
    kv_feed_filter_deinit(filter);
    filter->version = version;
}

void
kv_feed_filter_add(struct kv_feed_filter *filter, enum kv_topic_kind kind, struct kv_arg name)
{
    uint32_t hash = hash_of(kind, name);
    bool is_pattern = kind == KV_PATTERN;
    if (filter->passes_all || (is_pattern ? has_pattern(filter, name) : has_hash(filter, hash)))
        return;
    if (is_pattern && add_pattern(filter, name)) {
        wire_put_u8(&filter->entries, ENTRY_PATTERN);
        put_pattern(&filter->entries, name);
    } else if (!is_pattern && add_hash(filter, hash)) {
        wire_put_u8(&filter->entries, ENTRY_CHANNEL);
        wire_put_u32(&filter->entries, hash);
    } else {
        /* The other entries need not travel any more. */
        kv_feed_filter_reset(filter);
        wire_put_u8(&filter->entries, ENTRY_ALL);
        filter->passes_all = true;
    }
    filter->version = epoch_start(filter->version) + filter->entries.count;
}

void
kv_feed_filter_put_update(const struct kv_feed_filter *filter, uint64_t known_version,
                          struct wire_writer *out)
{
    uint64_t start = epoch_start(filter->version);
    skein_assert(known_version <= filter->version);
    size_t known_bytes = known_version > start ? known_version - start : 0;
    size_t bytes = filter->entries.count - known_bytes;
    wire_put_u64(out, start + known_bytes);
    wire_put_u32(out, (uint32_t)bytes);
    if (bytes > 0)
        wire_put_raw(out, filter->entries.data + known_bytes, bytes);
}

/* ---- a copy ---- */

/* False if the entry means everything, or cannot be read or stored. */
static bool
take_entry(struct kv_feed_filter *filter, struct wire_reader *in)
{
    uint8_t kind = wire_get_u8(in);
    if (kind == ENTRY_CHANNEL) {
        uint32_t hash = wire_get_u32(in);
        return !in->failed && add_hash(filter, hash);
    }
    struct kv_arg pattern = get_pattern(in);
    return kind == ENTRY_PATTERN && !in->failed && add_pattern(filter, pattern);
}

int
kv_feed_filter_take_update(struct kv_feed_filter *filter, struct wire_reader *in)
{
    uint64_t begin = wire_get_u64(in), bytes = wire_get_u32(in), end = begin + bytes;
    const uint8_t *data = wire_get_raw(in, bytes);
    if (in->failed || epoch_start(end) != epoch_start(begin))
        return -SKEIN_EINVALID;
    /* A later version has every topic of this one that still has a subscriber. */
    if (end <= filter->version)
        return 0;
    if (begin > filter->version) {
        if (begin != epoch_start(begin))
            return -SKEIN_ENOTFOUND;
        kv_feed_filter_deinit(filter);
        filter->version = begin;
    }
    struct wire_reader entries =
        wire_reader_of(data + (filter->version - begin), end - filter->version);
    while (wire_left(&entries) > 0 && !filter->passes_all)
        filter->passes_all = !take_entry(filter, &entries);
    filter->version = end;
    return 0;
}

static bool
passes_channel(const struct kv_feed_filter *filter, struct kv_arg channel)
{
    struct wire_reader in = wire_reader_of(filter->patterns.data, filter->patterns.count);
    if (has_hash(filter, hash_of(KV_CHANNEL, channel)))
        return true;
    while (wire_left(&in) > 0) {
        struct kv_arg pattern = get_pattern(&in);
        if (channel.count > MATCHED_BYTES_MAX ||
            kv_glob_match(pattern.data, pattern.count, channel.data, channel.count))
            return true;
    }
    return false;
}

/* The channel is named as in notify.c. */
static bool
passes_event(const struct kv_feed_filter *filter, const char *prefix, uint8_t db,
             struct kv_arg subject)
{
    char channel[MATCHED_BYTES_MAX];
    size_t at = (size_t)snprintf(channel, sizeof(channel), "__%s@%u__:", prefix, db);
    if (subject.count > sizeof(channel) - at)
        return true;
    memcpy(channel + at, subject.data, subject.count);
    return passes_channel(filter, (struct kv_arg){(const uint8_t *)channel, at + subject.count});
}

bool
kv_feed_filter_passes(const struct kv_feed_filter *filter, const struct feed_record *record)
{
    if (filter->passes_all)
        return true;
    if (record->kind == KV_FEED_MESSAGE)
        return passes_channel(filter, record->name);
    if (record->kind == KV_FEED_SHARD_MESSAGE)
        return has_hash(filter, hash_of(KV_SHARD_CHANNEL, record->name));
    if (record->kind <= KV_FEED_CHANGE_OF_ALL)
        return true;
    return passes_event(filter, "keyspace", record->db, record->text) ||
           passes_event(filter, "keyevent", record->db, record->name);
}
