/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_EVICT_H
#define KV_EVICT_H

#include "kv/machine/keyspace/keyspace.h"

/*
 * Eviction takes two internal commands. A query asks the leader for victims, because the leader
 * serves or hears of all reads, and so knows which keys are in use. A write then names those keys,
 * so every member removes the same ones.
 *
 *   KV_INTERNAL_VICTIMS u8 policy, u64 bytes  ->  u8 has garbage | u8 db | ( u32 bytes | key )*
 *   KV_INTERNAL_EVICT   u8 policy, key ...    ->  the number of keys removed
 */

/* These numbers are stored in the log. The VOLATILE policies, which have the odd numbers, evict
 * only keys with an expiry. */
enum kv_evict_policy {
    KV_EVICT_NONE,
    KV_EVICT_VOLATILE_LRU,
    KV_EVICT_ALLKEYS_LRU,
    KV_EVICT_VOLATILE_LFU,
    KV_EVICT_ALLKEYS_LFU,
    KV_EVICT_VOLATILE_RANDOM,
    KV_EVICT_ALLKEYS_RANDOM,
    KV_EVICT_VOLATILE_TTL,
    KV_EVICT_POLICY_COUNT
};
#define KV_VICTIMS_MAX 256u

/* kv_evict_policy_name - as Redis' maxmemory-policy. */
const char *kv_evict_policy_name(enum kv_evict_policy policy);

/* kv_usage_track - record on this node what @policy needs to know about the use of keys. */
void kv_usage_track(struct keyspace *keys, enum kv_evict_policy policy);
/* kv_usage_touch - record a use of @key. keys->usage must not be NULL. */
void kv_usage_touch(struct keyspace *keys, struct kv_arg key);
/* kv_usage_record - from now on, also append the low 32 bits of each used key's hash to
 * @usage_records. Pass NULL to stop. keys->usage must not be NULL. */
void kv_usage_record(struct keyspace *keys, struct wire_writer *usage_records);
/* kv_usage_take_records - count the uses that another node has recorded. */
void kv_usage_take_records(struct keyspace *keys, struct bytes usage_records);
/* kv_usage_worth - a score that is higher for a key that was used more recently, or more often. */
uint64_t kv_usage_worth(const struct keyspace *keys, const struct keyspace_item *item);

#endif
