/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SHARED_H
#define KV_SHARED_H

#include "kv/command/batch.h"

struct keyspace;

/*
 * Markers on a batch whose commands share it only to save commits (docs/design/replication.md).
 * They ask the leader to discard the batch rather than let a command fail because of its
 * neighbours. Each marker is a KV_INTERNAL_SHARED command at the end of the batch, and does nothing
 * when it is applied.
 */

struct kv_shared {
    bool is_strict; /* the leader runs a trial unless it can prove that the batch fits */
    /* If this is not 0, the leader runs a trial when the replies may be long, and the trial may
     * add only this much to the data. UINT64_MAX is no limit. This needs KV_EDITION_DIVIDED. */
    uint64_t growth_bytes_max;
};

/* kv_shared_put_markers - append the markers, if there are any, to @batch. */
void kv_shared_put_markers(struct wire_writer *batch, struct kv_shared markers);
/* kv_shared_markers_of - the markers of @batch, which need not be a valid batch. */
struct kv_shared kv_shared_markers_of(struct bytes batch);
/* kv_shared_note - record a command in @markers if it is a marker. Reads at most two arguments. */
void kv_shared_note(struct kv_shared *markers, const struct kv_arg *argv, uint32_t argc,
                    bool is_last);
/* kv_shared_is_limit - whether a command is the marker that carries growth_bytes_max. */
bool kv_shared_is_limit(const struct kv_arg *argv, uint32_t argc);

/* kv_shared_reply_bytes_max - the limit on the total reply size of a batch with markers. */
uint64_t kv_shared_reply_bytes_max(struct keyspace *keys, const struct kv_limits *limits);
/* kv_shared_replies_fit - whether @bytes are within that limit. For a small size it does not
 * measure the memory. */
bool kv_shared_replies_fit(struct keyspace *keys, const struct kv_limits *limits, uint64_t bytes);
/* kv_shared_may_overflow - whether @batch has a growth limit, and its replies may come near
 * kv_shared_reply_bytes_max, judging by the present sizes of its keys. */
bool kv_shared_may_overflow(struct keyspace *keys, struct bytes batch);

#endif
