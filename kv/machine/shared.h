/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SHARED_H
#define KV_SHARED_H

#include "kv/command/batch.h"

struct keyspace;

/*
 * Marks on a batch whose commands share it only to save commits (docs/design/0095-writes.md).
 * They ask the leader to discard the batch rather than let a command fail for its neighbours. Each
 * is a KV_INTERNAL_SHARED at the end of the batch, and does nothing when it is applied.
 */

struct kv_shared {
    bool is_strict; /* the leader tries the batch unless it can prove that it fits */
    /* If not 0, it tries the batch when the replies may be long, and a trial may add only so much
     * to the data. UINT64_MAX is no limit. This needs KV_EDITION_DIVIDED. */
    uint64_t growth_bytes_max;
};

/* kv_shared_mark - end @batch with the marks, if there are any. */
void kv_shared_mark(struct wire_writer *batch, struct kv_shared marks);
/* kv_shared_marks_of - @batch may be any bytes. */
struct kv_shared kv_shared_marks_of(struct bytes batch);
/* kv_shared_note - add a command to @marks if it is one. It reads two arguments at most. */
void kv_shared_note(struct kv_shared *marks, const struct kv_arg *argv, uint32_t argc,
                    bool is_last);
/* kv_shared_is_limit - whether a command is the mark that has growth_bytes_max. */
bool kv_shared_is_limit(const struct kv_arg *argv, uint32_t argc);

/* kv_shared_reply_bytes_max - how long the replies of a marked batch may be together. */
uint64_t kv_shared_reply_bytes_max(struct keyspace *keys, const struct kv_limits *limits);
/* kv_shared_replies_fit - whether @bytes are within that. For few it does not measure the memory.
 */
bool kv_shared_replies_fit(struct keyspace *keys, const struct kv_limits *limits, uint64_t bytes);
/* kv_shared_may_overflow - whether @batch has a limit, and by the present sizes of its keys its
 * replies may come near that length. */
bool kv_shared_may_overflow(struct keyspace *keys, struct bytes batch);

#endif
