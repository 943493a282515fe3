/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CHANGES_H
#define KV_CHANGES_H

#include "kv/machine/keyspace.h"

/*
 * The keys that a replica has changed lately, for nodes that do not apply its log and whose clients
 * cache (kv/server/tracking.h). They are kept only while somebody asks, and are not replicated. A
 * position is the id of one replica's list and an offset in it, so whoever asks notices a gap.
 *
 *   KV_INTERNAL_CHANGES   u64 id | u64 offset | u64 an id for a new list
 *   its reply             KV_CHANGES_COMPLETE or KV_CHANGES_GAP | u64 id | u64 next offset |
 * records record                u32 key_bytes, or KV_CHANGES_ALL | u64 origin | key
 */

#define KV_CHANGES_QUERY_BYTES 24u
#define KV_CHANGES_COMPLETE 'C'
#define KV_CHANGES_GAP 'G'
#define KV_CHANGES_ALL UINT32_MAX

/* kv_changes_report - tell the observer, the listener and the list. @key NULL: any key. */
void kv_changes_report(struct keyspace *keys, const struct kv_arg *key);
void kv_changes_close(struct keyspace *keys);

#endif
