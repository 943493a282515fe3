/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_FEED_FILTER_H
#define KV_FEED_FILTER_H

#include "kv/server/pubsub/pubsub.h"

/*
 * The channels and patterns that a node wants, as the nodes that serve its feeds know them. A
 * filter may pass too much, but never too little.
 *
 * Within an epoch a filter only grows, so an update carries just the entries that its receiver
 * lacks. To drop topics, the owner begins a new epoch and adds the remaining ones again.
 *
 *   update   u64 version before the entries | u32 bytes | entries
 *   version  the epoch << 32 | the bytes of its entries
 *   entry    u8 0 | u32 hash of a channel;  u8 1 | u16 bytes | pattern;  u8 2, for everything
 */

/* Beyond either limit a filter passes everything. */
#define KV_FEED_FILTER_CHANNELS_MAX 65536u
#define KV_FEED_FILTER_PATTERN_BYTES_MAX 4096u

/* Zeroed, it passes nothing. */
struct kv_feed_filter {
    uint64_t version;
    bool passes_all;
    uint32_t *hashes; /* with open addressing; 0 marks a free place */
    uint32_t hash_count, hash_capacity;
    struct wire_writer patterns; /* each is u16 bytes | pattern */
    struct wire_writer entries;  /* only at the owner */
};

void kv_feed_filter_deinit(struct kv_feed_filter *filter);

/* ---- at its owner ---- */

/* kv_feed_filter_reset - empty it, and begin the next epoch. */
void kv_feed_filter_reset(struct kv_feed_filter *filter);
void kv_feed_filter_add(struct kv_feed_filter *filter, enum kv_topic_kind kind, struct kv_arg name);
/* kv_feed_filter_put_update - for a copy that has at least @known_version, which may be 0. */
void kv_feed_filter_put_update(const struct kv_feed_filter *filter, uint64_t known_version,
                               struct wire_writer *out);

/* ---- at a copy ---- */

/* kv_feed_filter_take_update - updates may be repeated, and may come in any order.
 * **Returns** 0; -SKEIN_ENOTFOUND if the copy lacks earlier entries; -SKEIN_EINVALID. */
int kv_feed_filter_take_update(struct kv_feed_filter *filter,
                               struct wire_reader *in) SKEIN_MUST_CHECK;
/* kv_feed_filter_passes - whether a subscriber of the owner may want @record. */
bool kv_feed_filter_passes(const struct kv_feed_filter *filter, const struct feed_record *record);

#endif
