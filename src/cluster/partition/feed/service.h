/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_FEED_SERVICE_H
#define PARTITION_FEED_SERVICE_H

#include "base/bytes.h"
#include "cluster/partition/feed/serve.h"
#include "skein/sync.h"

/*
 * The feed of a service (skein/feed.h) on one shard, as an owner of protocol.h.
 *
 *   service.c  answers the requests for this shard's replicas
 *   hub.c      fetches from all partitions, once for all the followers on this shard
 *   backlog.c  fetches and keeps older records, once for those of them that are behind
 *   batch.c    the records of a reply
 *   reader.c   one follower
 *   cursor.c   its position
 *
 * Its part of a reply is:
 *
 *   u32 lineage, or 0 if the feed is off | u32 birth |
 *   the positions `start` and `floor` | the last position that the replica lacks | records
 */

/* The first bytes of its requests. */
enum { FEED_SERVE_ONE = 1, FEED_SERVE_SHARED };

/* Flags of a request. Without either, a poll ends when the feed has filled a chunk. */
#define FEED_AWAITS 1u  /* reply as soon as the replica has reached the position */
#define FEED_RECORDS 2u /* include the records */

#define FEED_COPIES_BYTES_MAX (UINT64_C(32) << 20)

struct feed_head {
    uint8_t flags;
    uint32_t lineage, birth;
    struct feed_position end, start, floor, lacked;
};

/* feed_get_head - read a reply up to its records. **Returns** false if it is too short. */
bool feed_get_head(struct wire_reader *in, struct feed_head *out_head);

struct feed_shard {
    struct feed_server server;
    uint64_t feed_bytes;
    struct feed_hub *hub; /* NULL while nothing needs it */
    /* The bytes of the private copies that streams may make of large records. */
    struct skein_semaphore copies;
    struct skein_scope scope;  /* of the hubs' fibers */
    bool is_draining, is_over; /* the followers have been ended; so has the hub */
};

/* All these run on the shard that @shard belongs to. */

void feed_shard_init(struct feed_shard *shard, uint64_t feed_bytes);
/* feed_shard_serve - answer a request whose first byte is one of the above. @partitions is NULL
 * until the shard has a map. Suspends. */
int feed_shard_serve(struct feed_shard *shard, struct partition_shard *partitions,
                     struct replica *replica, struct bytes request, struct wire_writer *reply,
                     uint64_t deadline_ns);
/* feed_shard_release - @replica is about to close. May suspend. */
void feed_shard_release(struct feed_shard *shard, struct replica *replica);

/* ---- hub.c ---- */

void feed_shard_on_map(struct feed_shard *shard);
/* feed_shard_drain - from now on, all followers get -SKEIN_ECLOSED. */
void feed_shard_drain(struct feed_shard *shard);
/* feed_shard_stop - also end all requests to the partitions. Suspends. */
void feed_shard_stop(struct feed_shard *shard);

#endif
