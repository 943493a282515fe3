/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_FEED_FETCH_H
#define PARTITION_FEED_FETCH_H

#include "base/link_window.h"
#include "base/units.h"
#include "cluster/partition/feed/protocol.h"
#include "cluster/partition/node.h"
#include "peer/timeouts.h"
#include "skein/fiber.h"

/*
 * The asking side of protocol.h. A follower has a stream for each partition. A poll waits at the
 * leader for the stream's next records, and a barrier fetches the records of all writes that were
 * acknowledged before it.
 *
 * - Requests overlap, and none is ever withdrawn. A stream's position decides which records are
 *   new.
 * - A stream awaits one barrier at a time, and never waits for another stream, unless its owner
 *   makes the child of a split wait for its parent.
 */

#define FEED_RETRY_NS (10 * MS_NS)

/* A client that needs a barrier takes a numbered ticket. A barrier serves all tickets that were
 * taken before it began. */
struct feed_tickets {
    uint64_t wanted, served;
    uint64_t since_ns; /* when the wait for the open tickets began */
    bool is_overdue;   /* the owner has told its clients of that wait */
    struct skein_waitq changed;
};

struct feed_stream {
    struct feed_follower *follower;
    uint32_t id;
    uint32_t generation;           /* the partition's generation in this shard's map */
    struct feed_position position; /* everything up to here is delivered */
    /* The filter version that the next barrier puts in force, and the lowest version that a reply
     * must have. */
    uint64_t next_version, version_min;
    struct feed_tickets tickets;

    struct feed_route { /* how the stream is requested */
        bool is_open;
        bool has_failed;            /* its last barrier has failed */
        struct feed_source *source; /* NULL if the stream is requested separately */
        uint64_t failing_since_ns;  /* 0 if its last request was answered */
        uint64_t share_ns;          /* when the stream may share a source's requests again */
        struct feed_fetch *poll, *barrier;
        struct link_window window; /* the reply size of separate requests */
    } route;
};

enum feed_outcome {
    FEED_CURRENT,
    FEED_BEHIND, /* the stream is behind, so ask again at once */
    FEED_HELD,   /* the rest must wait for a newer map, or for the parent */
    FEED_GAP,    /* the replica that answered lacks records, which another may have */
    FEED_FAILED
};

/* A partition's reply, and the parameters of its request. */
struct feed_reply {
    uint64_t interest, version;
    struct feed_position asked;
    int status;
    struct bytes body;
};

/* What the feeds' owner supplies. None of it suspends. */
struct feed_follower_ops {
    uint8_t service, shared_service; /* the first bytes of the two requests */
    uint64_t (*interest)(const struct feed_follower *follower);
    struct timeouts (*timeouts)(const struct feed_follower *follower);
    /* take - deliver the new records of @reply, and advance the position. With @accepts_gap, no
     * other replica has what this one lacks. */
    enum feed_outcome (*take)(struct feed_stream *stream, const struct feed_reply *reply,
                              bool accepts_gap);
    /* is_up - whether to send shared requests to @node. */
    bool (*is_up)(const struct feed_follower *follower, uint32_t node);
    /* await_answer - when to look again at @node, which owes an answer since @since_ns; 0 if it is
     * silent. */
    uint64_t (*await_answer)(const struct feed_follower *follower, uint32_t node,
                             uint64_t since_ns);

    /* The remaining callbacks may be NULL. */

    /* is_wanted - whether a client may need any further record of @stream. If not, on_unwanted is
     * called, and the stream later begins again at the end of the feed. */
    bool (*is_wanted)(const struct feed_stream *stream);
    void (*on_unwanted)(struct feed_stream *stream);
    bool (*awaits_parent)(const struct feed_stream *stream);
    /* on_removed - this node was removed from the cluster, so no replica will answer it again. */
    void (*on_removed)(struct feed_follower *follower);
    uint64_t (*reply_bytes_max)(const struct feed_follower *follower);
    uint64_t (*filter_version)(const struct feed_follower *follower);
    /* put_filter - append the update for a copy of the filter that has @known_version. */
    void (*put_filter)(const struct feed_follower *follower, uint64_t known_version,
                       struct wire_writer *out);
};

/* It belongs to one shard, and its owner runs the fiber that waits at `wake`. */
struct feed_follower {
    const struct feed_follower_ops *ops;
    struct partition_shard *partitions; /* the owner sets it before it adds a stream */
    struct feed_stream **streams;       /* by partition number; NULL where there is none */
    uint32_t stream_count;
    struct skein_list sources;
    struct skein_scope fetches;
    uint64_t ticket; /* the last ticket that was taken */
    struct skein_waitq wake;
    uint64_t tend_ns;     /* used only within feed_follower_tend */
    uint64_t in_touch_ns; /* when the node last had evidence that it is in the cluster */
};

void feed_follower_init(struct feed_follower *follower, const struct feed_follower_ops *ops);
/* feed_follower_tend - begin the polls and barriers that are due. **Returns** when to call it
 * again. */
uint64_t feed_follower_tend(struct feed_follower *follower);
/* feed_follower_stop - end all requests. Suspends. */
void feed_follower_stop(struct feed_follower *follower);
/* feed_follower_deinit - free the streams. */
void feed_follower_deinit(struct feed_follower *follower);

/* feed_stream_add - add the stream of partition @id, at an unknown position. It begins a zeroed
 * struct of @bytes, the rest of which is the owner's. */
void *feed_stream_add(struct feed_follower *follower, uint32_t id, size_t bytes);

void feed_tickets_want(struct feed_follower *follower, struct feed_tickets *tickets,
                       uint64_t ticket);
void feed_tickets_serve(struct feed_tickets *tickets, uint64_t ticket);

static inline bool
feed_tickets_are_open(const struct feed_tickets *tickets)
{
    return tickets->wanted > tickets->served;
}

#endif
