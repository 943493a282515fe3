/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_STATE_KEYS_H
#define ETCD_STATE_KEYS_H

#include "etcd/wire/message.h"

#define ETCD_KEY_BYTES_MAX ((size_t)64 << 10)

/* A set of keys, as requests name it: `key` alone if `end` is empty, all from `key` on if `end` is
 * one zero byte, and otherwise those from `key` up to, but without, `end`. */
struct etcd_keys {
    struct etcd_span key, end;
};

#define ETCD_KEYS_OF(message) \
    ((struct etcd_keys){etcd_span_of((message)->key), etcd_span_of((message)->range_end)})

static inline bool
etcd_keys_is_single(struct etcd_keys keys)
{
    return keys.end.count == 0;
}

static inline bool
etcd_keys_is_endless(struct etcd_keys keys)
{
    return keys.end.count == 1 && keys.end.data[0] == 0;
}

/* etcd_keys_reach - whether @key is not beyond the end of @keys. */
static inline bool
etcd_keys_reach(struct etcd_keys keys, struct etcd_span key)
{
    if (etcd_keys_is_single(keys))
        return etcd_compare(key, keys.key) <= 0;
    return etcd_keys_is_endless(keys) || etcd_compare(key, keys.end) < 0;
}

static inline bool
etcd_keys_contain(struct etcd_keys keys, struct etcd_span key)
{
    return etcd_compare(key, keys.key) >= 0 && etcd_keys_reach(keys, key);
}

static inline bool
etcd_keys_is_empty(struct etcd_keys keys)
{
    return !etcd_keys_reach(keys, keys.key);
}

/* etcd_keys_compare - an order of sets, by their first key. */
static inline int
etcd_keys_compare(struct etcd_keys a, struct etcd_keys b)
{
    int order = etcd_compare(a.key, b.key);
    return order != 0 ? order : etcd_compare(a.end, b.end);
}

#endif
