/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_FEED_HUB_H
#define PARTITION_FEED_HUB_H

#include "base/hash/table.h"
#include "cluster/partition/feed/backlog.h"
#include "cluster/partition/feed/cursor.h"
#include "cluster/partition/feed/fetch.h"
#include "cluster/partition/feed/service.h"

/*
 * A hub follows all partitions of a service for one shard, and keeps the latest replies as a log of
 * batches, which its readers share. Without readers it follows only the positions, from which it
 * completes the cursors of requests, and it ends when nobody has used it for a while.
 *
 * Invariants:
 * - The log has every record of a stream after its `base`, in order. Batches may overlap.
 * - A stream's `parent` has a lower number. The records of a key are in order for a reader that
 *   begins a stream only when it has read the parent up to the generation `birth`.
 * - A *parked* reader has passed all of the log, and is not told of batches that have nothing for
 *   its prefix. Its true cursor is the later of its own and the streams' `logged`. Any batch that
 *   it could not simply skip unparks it first.
 */

/* Parked readers are found by this much of their prefixes. */
#define HUB_PREFIX_BYTES_MAX 128

struct feed_place;

struct hub_stream {
    struct feed_stream fetched;
    /* The partition that it was split from, or its predecessor among the children of that split. */
    struct hub_stream *parent;
    uint32_t first_slot;
    uint64_t added_ns, progress_ns;
    struct feed_position base, logged; /* `logged` is the end of its last batch */
    uint64_t aged_bytes;               /* logged since the readers' last `on_aged` */
    struct backlog_shelf shelf;
    bool is_later; /* used only within hub_fill_cursor */
    /* As of the last reply. */
    bool is_heard, is_off;
    uint32_t birth;
    struct feed_position start, floor;
};

/* What a hub calls in a reader. No callback suspends or detaches it, but on_batch may park it. */
struct hub_observer_ops {
    /* on_batch - @batch has joined the log; or, with @is_dropped, it is leaving. */
    void (*on_batch)(struct hub_observer *observer, struct feed_batch *batch, bool is_dropped);
    /* on_fetched - see backlog_await. on_evicted - give up any reference to @batch. */
    void (*on_fetched)(struct hub_observer *observer, bool has_failed);
    void (*on_evicted)(struct hub_observer *observer, struct feed_batch *batch);
    /* on_aged - a partition has logged hub_aged_bytes since the last such call. */
    void (*on_aged)(struct hub_observer *observer);
    /* on_error - -SKEIN_ENOLEADER is a warning. After any other error, the hub has detached it. */
    void (*on_error)(struct hub_observer *observer, int error);
};

struct hub_observer {
    const struct hub_observer_ops *ops;
    struct skein_list link, active_link, parked_link, waiting_link, doubted_link;
    struct bytes prefix;
    struct feed_cursor cursor;
    uint64_t prefix_hash;    /* while it is parked */
    uint64_t ticket;         /* of the barrier that judges its cursor, while that is doubted */
    struct feed_block *held; /* of the last record that it has returned, if that is large */
    /* on_overstay - too many readers hold large records that the hub has dropped, so stop using
     * `held` soon. It may be NULL, and may neither suspend nor close the reader. */
    void (*on_overstay)(void *arg);
    void *overstay_arg;
};

struct hub_parking {
    struct hash_table by_prefix;
    uint32_t count_by_length[HUB_PREFIX_BYTES_MAX + 1];
};

struct feed_hub {
    struct feed_follower follower;
    struct feed_shard *shard;
    uint32_t lineage; /* 0 until the root has answered */
    struct feed_batch *first, *last;
    uint64_t log_bytes;
    struct skein_list observers, active; /* all, and those that are not parked */
    struct hub_parking parking;
    struct backlog backlog;
    struct skein_list doubted;  /* the readers whose cursors may be ahead of the feed */
    uint64_t served_sum;        /* of the streams' tickets, when those were last judged */
    struct skein_waitq changed; /* a stream was added, or heard for the first time */
    uint32_t user_count;
    uint64_t used_ns;
    bool is_ending;
};

/* hub_acquire - get the shard's hub, which lives until hub_release, and start it if need be.
 * **Returns** 0; -SKEIN_ECLOSED; as skein_spawn. */
int hub_acquire(struct feed_shard *shard, struct partition_shard *partitions,
                struct feed_hub **out_hub) SKEIN_MUST_CHECK;
void hub_release(struct feed_hub *hub);

/* hub_stream_at - NULL if the hub knows no partition @id. */
static inline struct hub_stream *
hub_stream_at(const struct feed_hub *hub, uint32_t id)
{
    return id < hub->follower.stream_count ? (struct hub_stream *)hub->follower.streams[id] : NULL;
}

/* hub_aged_bytes - how far a follower may pass on before it should renew its client's cursor. The
 * rest of what a partition retains is left for the time that the client takes to reconnect. */
static inline uint64_t
hub_aged_bytes(const struct feed_hub *hub)
{
    return hub->shard->feed_bytes / 4;
}

/* hub_await_positions - wait for the lineage, and a short while for the other partitions.
 * hub_await_barrier - wait until the positions include all writes that have been acknowledged.
 * **Returns** 0; -SKEIN_ENOLEADER; -SKEIN_EFORMAT if a feed is still off; -SKEIN_ECANCELED;
 * -SKEIN_ECLOSED. */
int hub_await_positions(struct feed_hub *hub, uint64_t deadline_ns) SKEIN_MUST_CHECK;
int hub_await_barrier(struct feed_hub *hub, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * hub_check_cursor - wait until the hub has reached @cursor, or a barrier has shown that the feed
 * ends before it, as it does after the data has been put back from a copy.
 * **Returns** 0; -SKEIN_ETRIMMED; -SKEIN_ECANCELED; -SKEIN_ECLOSED; -SKEIN_ENOLEADER if a partition
 * does not answer.
 */
int hub_check_cursor(struct feed_hub *hub, const struct feed_cursor *cursor,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* hub_doubt - go on with that check for @observer, which is ended if it fails. */
void hub_doubt(struct feed_hub *hub, struct hub_observer *observer);

/* hub_parse_cursor - like feed_cursor_parse. */
bool hub_parse_cursor(struct partition_shard *partitions, const char *text,
                      struct feed_cursor *cursor);
/* hub_fill_cursor - set the zeroed @cursor to the hub's positions. If @place is not NULL, the
 * cursor is exactly there for the keys that its partition had. */
void hub_fill_cursor(const struct feed_hub *hub, const struct feed_place *place,
                     struct feed_cursor *cursor);
/* hub_complete_cursor - add the partitions without keys to the @cursor of a read of all keys. */
void hub_complete_cursor(const struct feed_hub *hub, struct feed_cursor *cursor);

/* hub_attach - make the hub fetch records, until hub_detach. */
void hub_attach(struct feed_hub *hub, struct hub_observer *observer);
void hub_detach(struct feed_hub *hub, struct hub_observer *observer);
/* hub_end_observer - detach @observer, and give it @error. */
void hub_end_observer(struct feed_hub *hub, struct hub_observer *observer, int error);

/* hub_park - park @observer, which has nothing left to read, unless its cursor is behind the log's
 * end. This and unparking take a step for each partition.
 * hub_update_cursor - move the cursor of a parked @observer over what it has skipped. */
void hub_park(struct feed_hub *hub, struct hub_observer *observer);
void hub_update_cursor(const struct feed_hub *hub, struct hub_observer *observer);

/* hub_batch_after - the batch from which the log continues @position of @partition, which must lie
 * between that stream's `base` and `logged`. It takes a step for each later batch.
 * **Returns** NULL if that would be more than @step_count_max. */
struct feed_batch *hub_batch_after(const struct feed_hub *hub, uint32_t partition,
                                   struct feed_position position, size_t step_count_max);

#endif
