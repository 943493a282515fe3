/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_COMPAT_PLAIN_LAYOUT_H
#define KV_COMPAT_PLAIN_LAYOUT_H

#include "kv/command/batch.h"

/*
 * The keyspace of release 0.1.0: strings in one database, without types, key versions or a record
 * of deletions. A keyspace begins in this plain layout, so that a member of 0.1.0 can read its
 * snapshots. The first batch that 0.1.0 cannot read *extends* it permanently. Rows that were
 * written before then keep their plain head until they are written again.
 */

struct keyspace;
struct keyspace_entry;

/* kv_plain_before_write - a batch of @edition is about to be applied. */
void kv_plain_before_write(struct keyspace *keys, uint8_t edition);

/* kv_plain_admits_row - whether the layout of @keys can have this row, which was just loaded. */
bool kv_plain_admits_row(const struct keyspace *keys, struct bytes key, struct bytes value);
/* kv_plain_count_keys - the plain layout stores no number of keys, so derive it from the table. */
void kv_plain_count_keys(struct keyspace *keys, uint64_t expiring_count);

/* kv_plain_digest - WATCH's digest of a key that has no version. False if it has one. */
bool kv_plain_digest(const struct keyspace *keys, const struct keyspace_entry *entry,
                     uint8_t *out_digest);
/* kv_plain_is_absent - whether kv_plain_digest made @digest for an absent key. */
bool kv_plain_is_absent(const uint8_t *digest);

#endif
