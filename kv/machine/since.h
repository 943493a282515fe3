/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SINCE_H
#define KV_SINCE_H

#include <string.h>

#include "kv/machine/exec.h"

/*
 * Reads that tell whether their keys have changed since an earlier query. A server uses them to
 * keep a pipeline's reads in order, although partitions answer in parallel
 * (kv/server/turn/stamps.h).
 *
 *   KV_INTERNAL_SINCE [stamp]
 *
 * In a query, this command replies with the stamp of the present state, as a bulk string. Each
 * later reply of the query is then preceded by KV_SINCE_CHANGED, unless all keys that its command
 * has read are certain to be as they were at the given stamp. Without a stamp, none is.
 *
 *   stamp: u8 rows have versions | u64 commands applied | u64 keys expired | u64 log time
 *
 * A stamp is valid on any replica of its partition, in the same generation.
 */

#define KV_STAMP_BYTES 25u
#define KV_STAMP_REPLY_HEAD "$25\r\n"
#define KV_STAMP_REPLY_BYTES (sizeof(KV_STAMP_REPLY_HEAD) - 1 + KV_STAMP_BYTES + 2)
/* With the reply that follows, this is one value of RESP, so replies can be counted as usual. */
#define KV_SINCE_CHANGED "*2\r\n-CHANGED\r\n"
#define KV_SINCE_CHANGED_BYTES (sizeof(KV_SINCE_CHANGED) - 1)

/* kv_since_note_read - note that the running command reads @key, whose row is @stored. That is NULL
 * if there is no row. Call it only if keys->since.is_on. */
void kv_since_note_read(struct keyspace *keys, struct kv_arg key,
                        const struct keyspace_entry *stored);
/* kv_since_note_expiry - call this just before @key is counted in keys->expired_total. */
void kv_since_note_expiry(struct keyspace *keys, struct kv_arg key);
/* kv_since_mark_reply - call this after a command that has set keys->since.has_changed, and whose
 * reply begins at @reply_at. */
void kv_since_mark_reply(struct kv_exec *exec, size_t reply_at);

/* kv_since_take_mark - remove KV_SINCE_CHANGED from the front of @replies, if it is there. */
static inline bool
kv_since_take_mark(struct bytes *replies)
{
    if (replies->count <= KV_SINCE_CHANGED_BYTES ||
        memcmp(replies->data, KV_SINCE_CHANGED, KV_SINCE_CHANGED_BYTES) != 0)
        return false;
    replies->data += KV_SINCE_CHANGED_BYTES;
    replies->count -= KV_SINCE_CHANGED_BYTES;
    return true;
}

#endif
