/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_FEED_PROTOCOL_H
#define PARTITION_FEED_PROTOCOL_H

#include "replica/feed/format.h"

/*
 * The PARTITION_SERVE calls by which a node follows the feeds of partitions (replica/feed/format.h;
 * docs/design/services.md). The feed's owner chooses their first byte, the flags 1 and 2, the
 * mask and the filter. The *interest* of a request is its flags, with the mask above them.
 *
 *   request   u8 | u8 flags | u32 mask | position | u32 bytes at which the reply is cut short
 *   reply     u8 flags | the position reached | the owner's bytes, which end with the records
 *
 * One shared request covers all the partitions that a shard leads, and goes to any one of them.
 *
 *   request   u8 | u8 flags | u32 mask | u32 bytes of the reply | u64 reader |
 *             update of the reader's filter | (u32 partition | position) ...
 *   reply     u8 FEED_MORE or 0 | (u32 place in the request | u32 bytes | reply as above) ...
 *
 * If a partition's part of the reply is empty, that partition needs a separate request. The reply
 * to a poll leaves out the partitions that have not advanced. A reader's new poll ends its previous
 * poll. The status -SKEIN_ENOTFOUND asks the reader to send its whole filter.
 */

/* How long a replica holds a request for which it has no records. This is shorter than a closing
 * replica's wait for its calls, so a node that follows the feed still learns that replica's last
 * position. */
#define FEED_WAIT_NS UINT64_C(800000000)

/* The bounds of a reply's size limit, which adapts to the link (base/link_window.h). */
#define FEED_REPLY_BYTES_MIN (1u << 20)
#define FEED_REPLY_BYTES_MAX (8u << 20)

/* Flags of a request. */
#define FEED_BARRIER 4u      /* catch up with the leader, and reply without waiting for records */
#define FEED_SEEKS_LEADER 8u /* a leader answers at once, so a shared request can follow */
/* Flags of a reply. */
#define FEED_MORE 1u  /* the reply was cut short */
#define FEED_LEADS 4u /* the replica leads, and its node takes shared requests */

#define FEED_REQUEST_BYTES (6 + FEED_POSITION_BYTES + 4)

/* feed_store_request - write the request for one partition. */
static inline void
feed_store_request(uint8_t out[FEED_REQUEST_BYTES], uint8_t service, uint64_t interest,
                   struct feed_position position, uint64_t reply_bytes)
{
    out[0] = service;
    wire_store(out + 1, interest, 5);
    feed_store_position(out + 6, position);
    wire_store(out + 6 + FEED_POSITION_BYTES, reply_bytes, 4);
}

#endif
