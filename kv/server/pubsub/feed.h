/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_FEED_H
#define KV_FEED_H

#include "base/wire.h"
#include "resp/arg.h"

/*
 * With a partition map a node does not apply every log. So each replica keeps a feed of what its
 * latest entries have caused: messages, keyspace events and changed keys (kv/partition/feed.c). A
 * node with subscribers or caching clients follows the feeds that they need from a position, which
 * means the same on all replicas (feed/follower.h; docs/design/0100-feeds.md).
 *
 *   request   u8 KV_SERVE_FEED | u8 KV_FEED_ bits | u32 event mask | position |
 *             u32 bytes at which the reply is cut short
 *   reply     u8 KV_FEED_ bits | the position reached | for each class, the last position that
 *             the replica lacks | records
 *   position  u32 generation | u64 log index
 *   record    u8 kind | u8 database | u32 bytes of name | u32 bytes of text | name | text
 *
 * One shared request covers all the partitions that a shard leads, and goes to any one of them.
 *
 *   request   u8 KV_SERVE_FEEDS | u8 KV_FEED_ bits | u32 event mask | u32 bytes of the reply |
 *             u64 reader | update of the reader's filter (feed/filter.h) |
 *             (u32 partition | position) ...
 *   reply     u8 KV_FEED_MORE or 0 | (u32 place in the request | u32 bytes | reply as above) ...
 *
 * If a partition's part of the reply is empty, that partition needs a separate request. The reply
 * to a poll leaves out the partitions that have not advanced. A reader's new poll ends its previous
 * poll. The status -SKEIN_ENOTFOUND asks the reader to send its whole filter.
 */

/* How long a replica holds a request for which it has no records. This is shorter than a closing
 * replica's wait for its calls, so a node that follows the feed still learns that replica's last
 * position. */
#define KV_FEED_WAIT_NS UINT64_C(800000000)

/* The bounds of a reply's size limit, which adapts to the link (base/link_window.h). */
#define KV_FEED_REPLY_BYTES_MIN (1u << 20)
#define KV_FEED_REPLY_BYTES_MAX (8u << 20)

/* Flags of a request. */
#define KV_FEED_CHANGES 1u    /* include changed keys */
#define KV_FEED_SUBSCRIBED 2u /* include messages, and the events of the mask */
/* First catch up with the leader, then reply without waiting for records. */
#define KV_FEED_BARRIER 4u
#define KV_FEED_SEEKS_LEADER 8u /* a leader answers at once, so a shared request can follow */
/* Flags of a reply. */
#define KV_FEED_MORE 1u  /* the reply was cut short */
#define KV_FEED_LEADS 4u /* the replica leads, and its node takes shared requests */

/* Any other kind is the letter of a keyspace event, whose name and key follow. */
enum kv_feed_kind {
    KV_FEED_ENTRY, /* the name is the position of the records that follow */
    KV_FEED_MESSAGE,
    KV_FEED_SHARD_MESSAGE,
    KV_FEED_CHANGE, /* the name is the u64 origin, and the text a key */
    KV_FEED_CHANGE_OF_ALL
};
enum kv_feed_class { KV_FEED_OF_MESSAGES, KV_FEED_OF_EVENTS, KV_FEED_OF_CHANGES, KV_FEED_CLASSES };

struct kv_feed_record {
    uint8_t kind, db;
    struct kv_arg name, text;
};

/* Positions are ordered by generation first. The generation distinguishes the entries that the
 * child of a split has copied from its own, and it rises when a recovery truncates the log. */
struct kv_feed_position {
    uint32_t generation;
    uint64_t index;
};
#define KV_FEED_POSITION_BYTES 12u

static inline bool
kv_feed_precedes(struct kv_feed_position a, struct kv_feed_position b)
{
    return a.generation != b.generation ? a.generation < b.generation : a.index < b.index;
}

static inline void
kv_feed_store_position(uint8_t *to, struct kv_feed_position position)
{
    wire_store(to, position.generation, 4);
    wire_store(to + 4, position.index, 8);
}

static inline struct kv_feed_position
kv_feed_get_position(struct wire_reader *in)
{
    uint32_t generation = wire_get_u32(in);
    return (struct kv_feed_position){generation, wire_get_u64(in)};
}

/* kv_feed_next - read the next record. Returns false at the end of @in, or if the record is
 * malformed. A KV_FEED_ENTRY sets @position. */
static inline bool
kv_feed_next(struct wire_reader *in, struct kv_feed_record *out, struct kv_feed_position *position)
{
    if (wire_left(in) == 0)
        return false;
    out->kind = wire_get_u8(in);
    out->db = wire_get_u8(in);
    out->name.count = wire_get_u32(in);
    out->text.count = wire_get_u32(in);
    out->name.data = wire_get_raw(in, out->name.count);
    out->text.data = wire_get_raw(in, out->text.count);
    if (!in->failed && out->kind == KV_FEED_ENTRY) {
        struct wire_reader name = wire_reader_of(out->name.data, out->name.count);
        *position = kv_feed_get_position(&name);
    }
    return !in->failed;
}

#endif
