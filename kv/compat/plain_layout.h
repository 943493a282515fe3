/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_COMPAT_PLAIN_LAYOUT_H
#define KV_COMPAT_PLAIN_LAYOUT_H

#include "kv/command/batch.h"

/*
 * The keyspace of release 0.1.0: strings in one database, without types, key versions or a record
 * of deletions. A keyspace begins in this plain layout, so that a member of 0.1.0 can read its
 * snapshots. The first batch that 0.1.0 cannot read ends the layout permanently. Rows that were
 * written before then keep their plain head until they are written again.
 */

struct keyspace;
struct keyspace_entry;

/* Zeroed, it stands for the present layout, so a temporary keyspace can ignore it. */
struct kv_plain {
    bool is_on;
};

/* kv_plain_begin - @keys is the empty keyspace of a state machine. */
void kv_plain_begin(struct keyspace *keys);
/* kv_plain_end - @keys is about to get contents that do not come from a batch. */
void kv_plain_end(struct keyspace *keys);
/* kv_plain_before_write - a batch of @edition is about to be applied. */
void kv_plain_before_write(struct keyspace *keys, uint8_t edition);

/* The head of a row is its expiry alone. */
#define ROW_PLAIN_HEAD_BYTES 8

/* kv_plain_head_bytes - the size of a new row's head, which is otherwise @full_bytes. */
static inline size_t
kv_plain_head_bytes(struct kv_plain plain, size_t full_bytes)
{
    return plain.is_on ? ROW_PLAIN_HEAD_BYTES : full_bytes;
}

/* kv_plain_put_head - write the head of a new row. False if it needs the full head. */
static inline bool
kv_plain_put_head(struct kv_plain plain, uint8_t *row, bool is_string, uint64_t expiry_ms)
{
    if (!plain.is_on)
        return false;
    skein_assert(is_string);
    wire_store(row, expiry_ms, ROW_PLAIN_HEAD_BYTES);
    return true;
}

/* kv_plain_ignores_removals - 0.1.0 records no deletion, and does not count an expired key that is
 * overwritten. All members must agree on both. */
static inline bool
kv_plain_ignores_removals(struct kv_plain plain)
{
    return plain.is_on;
}

/* Its snapshots and notes begin with another version, and lack kv_keyspace_save's fields. */

/* kv_plain_trim_head - make @head such a one if need be. The fields begin at @fields_at. */
void kv_plain_trim_head(const struct keyspace *keys, struct wire_writer *head, size_t fields_at);
bool kv_plain_is_trimmed(uint8_t version);
/* kv_plain_is_required - whether a machine that is limited to @edition_max reads no others. */
bool kv_plain_is_required(uint8_t edition_max);

/* kv_plain_admits_row - whether the layout of @keys can have this row, which was just loaded. */
bool kv_plain_admits_row(const struct keyspace *keys, struct bytes key, struct bytes value);
/* kv_plain_count_keys - the plain layout stores no number of keys, so derive it from the table. */
void kv_plain_count_keys(struct keyspace *keys, uint64_t expiring_count);

/* kv_plain_digest - WATCH's digest of a key that has no version. False if it has one. */
bool kv_plain_digest(const struct keyspace *keys, const struct keyspace_entry *entry,
                     uint8_t *out_digest);
/* kv_plain_compare - compare a key's digest @now with a digest of this layout. False if the usual
 * comparison applies. */
bool kv_plain_compare(const struct keyspace *keys, struct kv_arg seen, const uint8_t *now,
                      bool is_absent, bool *out_is_same);

/* kv_plain_lacks_versions - whether writes leave no key versions. */
bool kv_plain_lacks_versions(const struct keyspace *keys);
/* kv_plain_version_salt - a part of every key version that a transaction reads. It is 0 if rows
 * store their versions, and otherwise changes with every write. */
uint64_t kv_plain_version_salt(const struct keyspace *keys);

#endif
