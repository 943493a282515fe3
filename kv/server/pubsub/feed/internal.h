/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_FEED_INTERNAL_H
#define KV_FEED_INTERNAL_H

#include "base/link_window.h"
#include "base/units.h"
#include "cluster/partition/node.h"
#include "kv/server/pubsub/feed.h"
#include "kv/server/pubsub/feed/filter.h"
#include "kv/server/pubsub/feed/follower.h"
#include "kv/server/server.h"
#include "skein/shard.h"

/*
 * A partition whose replica is in the layout reports each entry directly (notify.c). Any other
 * partition has a stream. A poll waits at the leader for the stream's next records, and a barrier
 * fetches the records of all writes that were acknowledged before it.
 *
 * - Requests overlap, and none is ever withdrawn. A stream's position decides which records are
 *   new.
 * - A position advances only by a reply that has everything that a confirmed client wants.
 * - A stream awaits one barrier at a time, and never waits for another stream, except that the
 *   child of a split waits for its parent.
 */

#define FEED_RETRY_NS (10 * MS_NS)
/* The generation of an unknown position; it sorts after all records. */
#define FEED_UNKNOWN UINT32_MAX

/* A client that needs a barrier takes a numbered ticket. A barrier serves all tickets that were
 * taken before it began. */
struct feed_tickets {
    uint64_t wanted, served;
    uint64_t since_ns; /* when the wait for the open tickets began */
    bool has_flushed;  /* the clients' caches were flushed because of that wait */
    struct skein_waitq changed;
};

struct feed_stream {
    struct kv_follower *follower;
    uint32_t id, first_slot;
    uint32_t generation; /* the partition's generation in this shard's map */
    /* The partition's slots from that generation on, and before it. */
    struct kv_slots slots, earlier_slots;
    /* The stream of the partition that this one was split from, and the generation of that split's
     * fence. */
    const struct feed_stream *parent;
    uint32_t birth;
    uint32_t last_split; /* the generation of the last fence that gave or took slots */
    /* Since this generation, every child of the partition has a stream whose `parent` is this
     * one. */
    uint32_t traced_since;
    struct kv_feed_position position; /* everything up to here is delivered */
    /* A subscription that depends on this stream has been confirmed. */
    bool has_subscribers;
    /* The filter version that the next barrier puts in force, and the lowest version that a reply
     * must have. */
    uint64_t next_version, version_min;
    struct feed_tickets tickets;

    struct feed_route { /* how fetch.c requests the stream */
        bool is_open;
        bool has_failed;            /* its last barrier has failed */
        struct feed_source *source; /* NULL if the stream is requested separately */
        uint64_t failing_since_ns;  /* 0 if its last request was answered */
        uint64_t share_ns;          /* when the stream may share a source's requests again */
        struct feed_fetch *poll, *barrier;
        struct link_window window; /* the reply size of separate requests */
    } route;
};

/* A client that is about to subscribe. */
struct feed_joiner {
    struct skein_list link;
    enum kv_topic_kind kind;
    const struct kv_arg *names;
    uint32_t count;
};

struct kv_follower {
    struct kv_server *server;
    struct feed_stream **streams; /* by partition number; NULL where there is none */
    uint32_t stream_count;
    struct skein_list sources, joiners;
    struct skein_scope fetches;
    uint64_t ticket;           /* the last ticket that was taken */
    struct feed_tickets fixed; /* for all the Raft groups of a fixed layout */
    uint32_t waiter_count;

    /* What the clients need. These sets grow immediately, but shrink only at `narrow_ns`. */
    struct kv_feed_filter filter;
    bool wants_all_slots, wants_changes;
    uint64_t wanted_slots[KV_SLOT_COUNT / 64];
    uint64_t narrow_ns;

    struct skein_waitq wake;
    bool is_ending;
    uint64_t check_ns, flushed_ns;
    uint64_t tend_ns;     /* used only within feed_fetch_tend */
    uint64_t in_touch_ns; /* when the node last had evidence that it is in the cluster */
};

/* ---- follower.c ---- */

/* feed_open - as kv_follower_start, even if nothing is wanted yet. **Returns** NULL on failure. */
struct kv_follower *feed_open(struct kv_server *server);
/* feed_interest - the flags of a feed request, with the event mask in the bits above them. */
uint64_t feed_interest(const struct kv_server *server);
void feed_want_topics(struct kv_follower *follower, const struct feed_joiner *joiner);
/* feed_is_wanted - whether a client may need any further record of @stream. */
bool feed_is_wanted(const struct feed_stream *stream);

/* ---- catch_up.c ---- */

void feed_tickets_want(struct kv_follower *follower, struct feed_tickets *tickets, uint64_t ticket);
void feed_tickets_serve(struct feed_tickets *tickets, uint64_t ticket);

/* feed_has_live_majority - whether the failure detector finds most voters of @stream up. */
bool feed_has_live_majority(const struct feed_stream *stream);

static inline bool
feed_tickets_are_open(const struct feed_tickets *tickets)
{
    return tickets->wanted > tickets->served;
}

/* ---- stream.c ---- */

enum feed_outcome {
    FEED_CURRENT,
    FEED_BEHIND, /* the stream is behind, so ask again at once */
    FEED_HELD,   /* the rest must wait for a newer map, or for the parent */
    FEED_GAP,    /* the replica that answered lacks messages */
    FEED_FAILED
};

/* A partition's reply, and the parameters of its request. */
struct feed_reply {
    uint64_t interest, version;
    struct kv_feed_position asked;
    int status;
    struct bytes body;
};

struct feed_stream *feed_stream_add(struct kv_follower *follower, uint32_t id,
                                    struct kv_slots slots);
/* feed_adopt_map - give each partition of this shard's map a stream. */
void feed_adopt_map(struct kv_follower *follower);
/* feed_stream_slots - the slots that the further records of @stream can concern. */
struct kv_slots feed_stream_slots(const struct feed_stream *stream);
bool feed_stream_awaits_parent(const struct feed_stream *stream);
/* feed_stream_take - deliver the new records of @reply. With @accepts_gap, a gap closes the
 * subscribers. */
enum feed_outcome feed_stream_take(struct feed_stream *stream, const struct feed_reply *reply,
                                   bool accepts_gap);
/* feed_lose_all - close all subscribers, and empty all caches. */
void feed_lose_all(struct kv_server *server);

/* ---- fetch.c ---- */

/* feed_fetch_tend - begin the polls and barriers that are due. **Returns** when to call it again.
 */
uint64_t feed_fetch_tend(struct kv_follower *follower);
/* feed_fetch_stop - end all requests. Suspends. */
void feed_fetch_stop(struct kv_follower *follower);

#endif
