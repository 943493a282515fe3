/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_WATCHED_H
#define KV_WATCHED_H

#include "kv/machine/keyspace/keyspace.h"

/*
 * The evidence for WATCH that a key's version cannot give (docs/design/store.md).
 *
 * An absent key has no version, so WATCH leaves a *mark* for it, which the key's creation removes.
 * A key that still has its mark has therefore been absent all the time. Anything else that removes
 * a mark only makes an EXEC fail. Marks are metadata rows, one for each of 65,536 buckets:
 *
 *   'w' u16 bucket -> u64 key, or 0 for all keys of the bucket | u64 since | u64 last watched, in
 * ms
 *
 * A key is given by its hash and its database, and `since` is a command count. A second SWAPDB
 * brings a key's version back, so one more row has the command count of each database's last swap:
 *
 *   's' -> 16 x u64
 */

/* kv_watched_mark - give the absent @key a mark, or renew its mark. */
void kv_watched_mark(struct keyspace *keys, struct kv_arg key);
/* kv_watched_is_marked - whether @key has a mark that will not be too old soon. */
bool kv_watched_is_marked(struct keyspace *keys, struct kv_arg key);
/* kv_watched_stayed_absent - whether a mark proves that @key has not existed since the keyspace had
 * applied @command_count commands. */
bool kv_watched_stayed_absent(struct keyspace *keys, struct kv_arg key, uint64_t command_count);
/* kv_watched_unmark - @key has been created. Call this only if keys->may_have_marks. */
void kv_watched_unmark(struct keyspace *keys, struct kv_arg key);

/* kv_watched_unmark_swapped - remove the marks of the keys that a swap of the databases @a and @b
 * is about to create. kv_watched_note_swap - record that swap. */
void kv_watched_unmark_swapped(struct keyspace *keys, uint8_t a, uint8_t b);
void kv_watched_note_swap(struct keyspace *keys, uint8_t a, uint8_t b);
/* kv_watched_last_swap - a number that changes whenever the current database is swapped, or 0. */
uint64_t kv_watched_last_swap(struct keyspace *keys);

/* kv_watched_find_marks - set keys->may_have_marks from the table. */
void kv_watched_find_marks(struct keyspace *keys);
/* kv_watched_is_mark - whether @row is the table key of a mark. */
bool kv_watched_is_mark(struct bytes row);

#endif
