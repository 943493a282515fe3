/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SCAN_CURSOR_H
#define KV_SCAN_CURSOR_H

#include "kv/command/edition.h"
#include "kv/machine/keyspace.h"

/*
 * Lua prints only 14 digits of a number, and a hash has 15. From KV_EDITION_FIELDS on, a cursor is
 * therefore the top 32 bits of the hash followed by a tag, and a step ends only where those bits
 * change. A cursor without the tag is a whole hash, so a scan survives the upgrade.
 */
#define SCAN_DROPPED_BITS 16u
#define SCAN_TAG_BITS 14u
#define SCAN_TAG 0x2b67u

static inline unsigned
kv_scan_dropped_bits(unsigned edition)
{
    return edition >= KV_EDITION_FIELDS ? SCAN_DROPPED_BITS : 0;
}

static inline uint64_t
kv_scan_hash_of(unsigned edition, uint64_t cursor)
{
    bool is_short = kv_scan_dropped_bits(edition) && cursor % (1u << SCAN_TAG_BITS) == SCAN_TAG &&
                    cursor >> SCAN_TAG_BITS <= KEYSPACE_HASH_MAX >> SCAN_DROPPED_BITS;
    return is_short ? cursor >> SCAN_TAG_BITS << SCAN_DROPPED_BITS : cursor;
}

static inline uint64_t
kv_scan_cursor_of(unsigned edition, uint64_t hash)
{
    return hash && kv_scan_dropped_bits(edition)
               ? hash >> SCAN_DROPPED_BITS << SCAN_TAG_BITS | SCAN_TAG
               : hash;
}

#endif
