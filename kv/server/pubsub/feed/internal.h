/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_FEED_INTERNAL_H
#define KV_FEED_INTERNAL_H

#include "cluster/partition/feed/fetch.h"
#include "kv/server/pubsub/feed.h"
#include "kv/server/pubsub/feed/filter.h"
#include "kv/server/pubsub/feed/follower.h"
#include "kv/server/server.h"
#include "skein/shard.h"

/*
 * A partition whose replica is in the layout reports each entry directly (notify.c). Any other
 * partition has a stream, whose position advances only by a reply that has everything that a
 * confirmed client wants.
 */

struct kv_feed_stream {
    struct feed_stream base;
    struct kv_follower *follower;
    uint32_t first_slot;
    /* The partition's slots from its generation in the map on, and before it. */
    struct kv_slots slots, earlier_slots;
    /* The stream of the partition that this one was split from, and the generation of that split's
     * fence. */
    const struct kv_feed_stream *parent;
    uint32_t birth;
    uint32_t last_split; /* the generation of the last fence that gave or took slots */
    /* Since this generation, every child of the partition has a stream whose `parent` is this
     * one. */
    uint32_t traced_since;
    /* A subscription that depends on this stream has been confirmed. */
    bool has_subscribers;
};

/* A client that is about to subscribe. */
struct feed_joiner {
    struct skein_list link;
    enum kv_topic_kind kind;
    const struct kv_arg *names;
    uint32_t count;
};

struct kv_follower {
    struct feed_follower base;
    struct kv_server *server;
    struct skein_list joiners;
    struct feed_tickets fixed; /* for all the Raft groups of a fixed layout */
    uint32_t waiter_count;

    /* What the clients need. These sets grow immediately, but shrink only at `narrow_ns`. */
    struct kv_feed_filter filter;
    bool wants_all_slots, wants_changes;
    uint64_t wanted_slots[KV_SLOT_COUNT / 64];
    uint64_t narrow_ns;

    bool is_ending;
    uint64_t check_ns, flushed_ns;
};

/* kv_feed_stream_at - NULL if partition @id, which is below the stream_count, has no stream. */
static inline struct kv_feed_stream *
kv_feed_stream_at(const struct kv_follower *follower, uint32_t id)
{
    return (struct kv_feed_stream *)follower->base.streams[id];
}

/* ---- follower.c ---- */

/* feed_open - as kv_follower_start, even if nothing is wanted yet. **Returns** NULL on failure. */
struct kv_follower *feed_open(struct kv_server *server);
/* feed_interest - the flags of a feed request, with the event mask in the bits above them. */
uint64_t feed_interest(const struct kv_server *server);
void feed_want_topics(struct kv_follower *follower, const struct feed_joiner *joiner);
/* feed_is_wanted - whether a client may need any further record of @stream. */
bool feed_is_wanted(const struct kv_feed_stream *stream);

/* ---- catch_up.c ---- */

/* feed_has_live_majority - whether the failure detector finds most voters of @stream up. */
bool feed_has_live_majority(const struct kv_feed_stream *stream);

/* ---- stream.c ---- */

struct kv_feed_stream *kv_feed_stream_add(struct kv_follower *follower, uint32_t id,
                                          struct kv_slots slots);
/* feed_adopt_map - give each partition of this shard's map a stream. */
void feed_adopt_map(struct kv_follower *follower);
/* feed_stream_slots - the slots that the further records of @stream can concern. */
struct kv_slots feed_stream_slots(const struct kv_feed_stream *stream);
bool feed_stream_awaits_parent(const struct kv_feed_stream *stream);
/* feed_stream_take - deliver the new records of @reply. With @accepts_gap, a gap closes the
 * subscribers. */
enum feed_outcome feed_stream_take(struct kv_feed_stream *stream, const struct feed_reply *reply,
                                   bool accepts_gap);
/* feed_lose_all - close all subscribers, and empty all caches. */
void feed_lose_all(struct kv_server *server);

#endif
