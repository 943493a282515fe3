/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SERVER_CAPACITY_H
#define KV_SERVER_CAPACITY_H

#include <stdbool.h>
#include <stdint.h>

/*
 * How much data the process can hold: what it holds now, plus the memory that is still available.
 * A cache evicts down to this capacity, whatever --maxmemory says. An evicted key is lost, so the
 * capacity rises at once but falls only by these rules:
 *
 * 1. Memory must be missing for a whole period. A brief peak, such as a long reply, evicts nothing.
 * 2. What a snapshot holds counts as available, and time under a split does not count at all,
 *    because their memory comes back by itself.
 * 3. It falls at most an eighth below the data. It falls further only if that step has made memory
 *    available, or if much more has gone missing. Freed memory may be too scattered to be of use.
 */

#define KV_CAPACITY_PERIOD_NS UINT64_C(500000000)

struct kv_capacity_sample {
    uint64_t data_bytes;
    int64_t available_bytes; /* negative if memory is missing */
    uint64_t reserve_bytes;  /* of the process */
    bool is_pinned;          /* a split holds memory */
};

/* Zeroed before the first sample. */
struct kv_capacity {
    uint64_t bytes;
    bool is_stuck; /* memory is missing, and eviction has not helped */
    uint64_t sampled_ns, period_end_ns;
    uint64_t best_bytes;            /* the highest estimate of this period */
    struct kv_capacity_sample step; /* at the start of the step of rule 3; zeroed without one */
};

/* kv_capacity_step - take a new measurement into account. Pure. */
void kv_capacity_step(struct kv_capacity *capacity, const struct kv_capacity_sample *sample,
                      uint64_t now_ns);

#endif
