/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SCAN_CURSOR_H
#define KV_SCAN_CURSOR_H

#include "kv/machine/keyspace/keyspace.h"

/*
 * Lua prints only 14 digits of a number, and a hash has 15. A cursor is therefore the top 32 bits
 * of the hash followed by a tag, and a step ends only where those bits change. A cursor without the
 * tag is a whole hash. @dropped_bits is SCAN_DROPPED_BITS, or 0 for whole hashes only.
 */
#define SCAN_DROPPED_BITS 16u
#define SCAN_TAG_BITS 14u
#define SCAN_TAG 0x2b67u

static inline uint64_t
kv_scan_hash_of(unsigned dropped_bits, uint64_t cursor)
{
    bool is_short = dropped_bits && cursor % (1u << SCAN_TAG_BITS) == SCAN_TAG &&
                    cursor >> SCAN_TAG_BITS <= KEYSPACE_HASH_MAX >> SCAN_DROPPED_BITS;
    return is_short ? cursor >> SCAN_TAG_BITS << SCAN_DROPPED_BITS : cursor;
}

static inline uint64_t
kv_scan_cursor_of(unsigned dropped_bits, uint64_t hash)
{
    return hash && dropped_bits ? hash >> SCAN_DROPPED_BITS << SCAN_TAG_BITS | SCAN_TAG : hash;
}

#endif
