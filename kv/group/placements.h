/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_PLACEMENTS_H
#define KV_PLACEMENTS_H

#include <string.h>

#include "kv/group/layout.h"
#include "skein/partition.h"

/*
 * A set of placements (kv_part.placement) in one layout. Clients share a transaction only if their
 * commands have equal sets. A transaction in doubt keeps its locks until all its partitions answer,
 * so whichever nodes fail, it then waits only if each client's own transaction would.
 */
struct kv_placements {
    uint64_t words[(SKEIN_PARTITION_COUNT_MAX + KV_GROUPS_MAX + 63) / 64];
};

static inline void
kv_placements_add(struct kv_placements *set, const struct kv_part *part)
{
    skein_assert(part->placement < 8 * sizeof(set->words));
    set->words[part->placement / 64] |= UINT64_C(1) << part->placement % 64;
}

static inline bool
kv_placements_has(const struct kv_placements *set, const struct kv_part *part)
{
    return set->words[part->placement / 64] >> part->placement % 64 & 1;
}

static inline bool
kv_placements_equal(const struct kv_placements *a, const struct kv_placements *b)
{
    return memcmp(a->words, b->words, sizeof(a->words)) == 0;
}

#endif
