/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_FEED_HUB_H
#define PARTITION_FEED_HUB_H

#include "base/hash/table.h"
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

struct feed_item {
    struct feed_position position;
    struct feed_record record;
};

/* All the records of one partition after `from`, and up to `to`. */
struct feed_batch {
    struct feed_batch *next, *previous; /* in the log */
    uint64_t number;                    /* rises along the log */
    uint32_t refs, partition;
    struct feed_position from, to;
    size_t bytes, count;
    struct feed_item items[];
};

struct hub_stream {
    struct feed_stream fetched;
    /* The partition that it was split from, or its predecessor among the children of that split. */
    struct hub_stream *parent;
    uint32_t first_slot;
    uint64_t added_ns, progress_ns;
    struct feed_position base, logged; /* `logged` is the end of its last batch */
    bool is_later;                     /* used only within hub_fill_cursor */
    /* As of the last reply. */
    bool is_heard, is_off;
    uint32_t birth;
    struct feed_position start, floor;
};

/* What a hub calls in a reader. Neither callback suspends or detaches it, but on_batch may park it.
 */
struct hub_observer {
    struct skein_list link, active_link, parked_link;
    struct bytes prefix;
    struct feed_cursor cursor;
    uint64_t prefix_hash; /* while it is parked */
    /* on_batch - @batch has joined the log; or, with @is_dropped, it is leaving. */
    void (*on_batch)(struct hub_observer *observer, struct feed_batch *batch, bool is_dropped);
    /* on_error - -SKEIN_ENOLEADER is a warning. After any other error, the hub has detached it. */
    void (*on_error)(struct hub_observer *observer, int error);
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

/* hub_await_positions - wait for the lineage, and a short while for the other partitions.
 * hub_await_barrier - wait until the positions include all writes that have been acknowledged.
 * **Returns** 0; -SKEIN_ENOLEADER; -SKEIN_EFORMAT if a feed is still off; -SKEIN_ECANCELED;
 * -SKEIN_ECLOSED. */
int hub_await_positions(struct feed_hub *hub, uint64_t deadline_ns) SKEIN_MUST_CHECK;
int hub_await_barrier(struct feed_hub *hub, uint64_t deadline_ns) SKEIN_MUST_CHECK;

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

/* hub_park - park @observer, which has nothing left to read, unless its cursor is behind the log's
 * end. This and unparking take a step for each partition.
 * hub_update_cursor - move the cursor of a parked @observer over what it has skipped. */
void hub_park(struct feed_hub *hub, struct hub_observer *observer);
void hub_update_cursor(const struct feed_hub *hub, struct hub_observer *observer);

/* hub_batch_after - the batch from which the log continues @position of @partition, which must lie
 * between that stream's `base` and `logged`. It takes a step for each later batch. */
struct feed_batch *hub_batch_after(const struct feed_hub *hub, uint32_t partition,
                                   struct feed_position position);

/* feed_batch_open - copy the records of a reply. **Returns** NULL if they are malformed. */
struct feed_batch *feed_batch_open(uint32_t partition, struct feed_position from,
                                   struct feed_position to, struct wire_reader records);
/* feed_batch_unref - @batch may be NULL. */
void feed_batch_unref(struct feed_batch *batch);

#endif
