/* SPDX-License-Identifier: Apache-2.0 */
/* The feed of one replica (kv/server/pubsub/feed.h). Every replica records its feed, even if nobody
 * asks for it, so that a node which follows the feed can continue at any other replica. The feeds
 * of a shard share one memory limit. */
#include <string.h>

#include "base/audit_act.h"
#include "base/sometimes.h"
#include "base/spare.h"
#include "kv/partition/shards.h"
#include "kv/server/pubsub/feed/filter.h"
#include "replica/inspect.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "replica/replica.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* Changed keys are recorded only for this long after the last request for them. That is safe,
 * because a gap in them only makes clients empty their caches. */
#define UNASKED_NS UINT64_C(30000000000)

_Static_assert(KV_FEED_CLASSES == FEED_CLASSES, "a ring tracks the gaps of each class");

static struct feed_position
position_of(const struct replica *replica)
{
    return (struct feed_position){fence_offline_generation(replica),
                                  control_figures(replica).applied_index};
}

static enum kv_feed_class
class_of(uint8_t kind)
{
    return kind > KV_FEED_CHANGE_OF_ALL ? KV_FEED_OF_EVENTS
           : kind >= KV_FEED_CHANGE     ? KV_FEED_OF_CHANGES
                                        : KV_FEED_OF_MESSAGES;
}

/* ---- recording ---- */

/* Drops old chunks to keep within the memory limit. The oldest chunk does not count, so that
 * even a message above the limit stays for a while. */
static void
make_room(struct kv_shard *shard)
{
    struct feed_pool *pool = &shard->feeds.pool;
    for (struct feed_chunk *oldest; (oldest = feed_pool_oldest(pool)); feed_chunk_drop(oldest))
        if (pool->bytes - oldest->records.capacity <= shard->shards->feed_bytes_max &&
            !buggify("feed.chunk_dropped"))
            return;
}

static void
append(struct kv_part_replica *part_replica, const struct feed_record *record)
{
    struct feed_ring *ring = &part_replica->feed.ring;
    uint64_t index = replica_applied_index(part_replica->replica) + 1;
    const struct feed_chunk *chunk = feed_ring_newest(ring);
    if (!chunk || chunk->last.index != index)
        feed_ring_begin_entry(
            ring, (struct feed_position){fence_generation(part_replica->replica), index});
    if (feed_ring_append(ring, class_of(record->kind), record))
        make_room(part_replica->shard);
}

/* Skips a record for lack of memory. The nodes that follow this feed see the gap, and ask another
 * replica. */
static void
leave_out(struct kv_part_replica *part_replica, const struct feed_record *record)
{
    struct feed_ring *ring = &part_replica->feed.ring;
    ring->lacked[class_of(record->kind)] = (struct feed_position){
        fence_generation(part_replica->replica), replica_applied_index(part_replica->replica) + 1};
    feed_ring_wake(ring, true);
}

static void
report(struct kv_part_replica *part_replica, const struct feed_record *record)
{
    if (spare_allows(record->text.count))
        append(part_replica, record);
    else
        leave_out(part_replica, record);
}

static uint64_t
on_publish(void *owner, bool sharded, struct kv_arg channel, const struct kv_arg *message)
{
    struct kv_part_replica *part_replica = owner;
    struct kv_server *server = part_replica->shard->server;
    if (!message)
        return server ? kv_pubsub_publish(&server->pubsub, sharded, channel, NULL) : 0;
    report(part_replica, &(struct feed_record){sharded ? KV_FEED_SHARD_MESSAGE : KV_FEED_MESSAGE, 0,
                                               channel, *message});
    return 0;
}

void
kv_feed_expect_subscribers(void *owner)
{
    struct kv_shards *shards = owner;
    /* The flag is written only once, because every shard reads it for each event. */
    if (!atomic_load(&shards->has_had_subscribers))
        atomic_store(&shards->has_had_subscribers, true);
}

/* Whether a keyspace event can be left unrecorded. That is so in a cluster of one node that has
 * never had a subscriber, because the first subscriber starts at the end of the feed and cannot ask
 * for earlier events. The event is still noted as missing, so that a mistake here would show as a
 * gap. */
static bool
skips_event(struct kv_part_replica *part_replica)
{
    const struct kv_shard *shard = part_replica->shard;
    if (!shard->is_alone || atomic_load(&shard->shards->has_had_subscribers))
        return false;
    struct feed_position *lacked = &part_replica->feed.ring.lacked[KV_FEED_OF_EVENTS];
    uint64_t index = replica_applied_index(part_replica->replica) + 1;
    if (lacked->index != index)
        *lacked = (struct feed_position){fence_generation(part_replica->replica), index};
    return true;
}

static void
on_event(void *part_replica, char kind, const char *name, uint8_t db, struct kv_arg key)
{
    if (skips_event(part_replica))
        return;
    report(part_replica,
           &(struct feed_record){(uint8_t)kind, db, {(const uint8_t *)name, strlen(name)}, key});
}

static void
on_change(void *owner, const struct kv_arg *key, uint64_t origin)
{
    struct kv_part_replica *part_replica = owner;
    uint8_t name[8];
    if (part_replica->feed.asked_ns &&
        skein_coarse_now_ns() > part_replica->feed.asked_ns + UNASKED_NS)
        part_replica->feed.asked_ns = 0;
    if (!part_replica->feed.asked_ns || !replica_machine_is_whole(part_replica->replica))
        return;
    wire_store(name, origin, sizeof name);
    append(part_replica, key ? &(struct feed_record){KV_FEED_CHANGE, 0, {name, sizeof name}, *key}
                             : &(struct feed_record){KV_FEED_CHANGE_OF_ALL});
}

void
kv_feed_clear(struct kv_part_replica *part_replica)
{
    feed_ring_restart(&part_replica->feed.ring, (struct feed_position){0});
}

/* Restarts the feed at the snapshot that is being loaded. The position uses the loading index,
 * because the replica has already read the snapshot's generation, but has not yet advanced its
 * applied index. */
static void
on_load(void *owner)
{
    struct kv_part_replica *part_replica = owner;
    feed_ring_restart(&part_replica->feed.ring,
                      (struct feed_position){fence_offline_generation(part_replica->replica),
                                             replica_loading_index(part_replica->replica)});
}

static bool
on_question(void *owner, const struct kv_arg *argv, uint32_t argc, struct wire_writer *out)
{
    struct kv_server *server = ((const struct kv_part_replica *)owner)->shard->server;
    if (server)
        kv_server_answer_script(server, argv, argc, out);
    return server != NULL;
}

void
kv_feed_attach(struct kv_part_replica *part_replica)
{
    feed_ring_restart(&part_replica->feed.ring, position_of(part_replica->replica));
    part_replica->feed.is_attached = true;
    kv_machine_keys(replica_machine(part_replica->replica))->listener = (struct keyspace_listener){
        part_replica, on_event, on_publish, on_change, on_question, on_load};
}

/* ---- serving ---- */

static struct kv_shard *
shard_of(struct feed_server *server)
{
    return BASE_CONTAINER_OF(server, struct kv_shard, feeds.server);
}

static bool
is_asked_for(const struct feed_request *request, uint8_t kind)
{
    if (class_of(kind) == KV_FEED_OF_EVENTS)
        return request->mask && kv_events_include(request->mask, (char)kind);
    return request->flags &
           (class_of(kind) == KV_FEED_OF_CHANGES ? KV_FEED_CHANGES : KV_FEED_SUBSCRIBED);
}

static bool
is_wanted(struct feed_request *request, const struct feed_record *record)
{
    if (!is_asked_for(request, record->kind))
        return false;
    bool passes = !request->filter || kv_feed_filter_passes(request->filter, record);
    request->has_filtered |= !passes;
    return passes;
}

static bool
lacks_wanted(const struct feed_ring *ring, const struct feed_request *request)
{
    const bool wants[KV_FEED_CLASSES] = {request->flags & KV_FEED_SUBSCRIBED, request->mask,
                                         request->flags & KV_FEED_CHANGES};
    for (unsigned i = 0; i < KV_FEED_CLASSES; i++)
        if (wants[i] && feed_precedes(request->position, ring->lacked[i]))
            return true;
    return false;
}

static bool
is_readable(struct feed_ring *ring)
{
    return BASE_CONTAINER_OF(ring, struct kv_feed, ring)->is_attached &&
           replica_machine_is_whole(ring->replica);
}

static bool
read_ring(struct feed_ring *ring, struct feed_request *request, struct wire_writer *out)
{
    struct kv_feed *feed = BASE_CONTAINER_OF(ring, struct kv_feed, ring);
    struct feed_position end = position_of(ring->replica), asked = request->position;
    if (request->flags & KV_FEED_CHANGES) {
        if (!feed->asked_ns)
            ring->lacked[KV_FEED_OF_CHANGES] = end;
        feed->asked_ns = skein_coarse_now_ns();
    }
    bool has_gap = lacks_wanted(ring, request);
    audit_act_if(!has_gap && request->flags & KV_FEED_SUBSCRIBED &&
                     asked.generation == end.generation && asked.index > 0,
                 AUDIT_ACT_READS_FEED, ring->replica, NULL, asked.index);
    const size_t head_bytes = 1 + (1 + KV_FEED_CLASSES) * FEED_POSITION_BYTES;
    size_t begin = out->count;
    wire_put_space(out, head_bytes);
    bool is_whole =
        !feed_precedes(asked, end) || feed_ring_collect(ring, request, end, is_wanted, out);
    uint8_t *head = out->data + begin;
    head[0] = feed_reply_flags(ring, is_whole);
    feed_store_position(head + 1, is_whole ? end : request->position);
    /* Gaps are reported only if they affect this request. Records that an earlier iteration of
     * the wait has already passed are not lost. */
    for (size_t i = 0; i < KV_FEED_CLASSES; i++)
        feed_store_position(head + 1 + (1 + i) * FEED_POSITION_BYTES,
                            has_gap ? ring->lacked[i] : (struct feed_position){0});
    return has_gap || out->count > begin + head_bytes || end.generation > asked.generation ||
           asked.generation == FEED_UNKNOWN;
}

static void
prepare(struct feed_server *server, struct feed_request *request)
{
    struct kv_shards *shards = shard_of(server)->shards;
    /* Start recording keyspace events for a subscriber. This shard may believe that its node is
     * alone, because the requesting node is not in its map yet. */
    if (request->flags & KV_FEED_SUBSCRIBED)
        kv_feed_expect_subscribers(shards);
    request->wants_any = request->mask || request->flags & KV_FEED_CHANGES;
    /* Only the leader serves a read barrier that asks for changed keys. Otherwise each replica that
     * is asked in turn would start recording changed keys only then, and report a gap. */
    request->needs_leader = request->flags & FEED_BARRIER && request->flags & KV_FEED_CHANGES;
    request->filtered_bytes_max = shards->feed_bytes_max / 8;
}

static struct kv_part_replica **
cached(struct kv_shard *shard, uint32_t id)
{
    return &shard->feeds.found[id % BASE_COUNT_OF(shard->feeds.found)];
}

static struct feed_ring *
find(struct feed_server *server, uint32_t id, struct replica *replica)
{
    struct kv_part_replica **found = cached(shard_of(server), id);
    if (!*found || (*found)->replica != replica)
        *found = kv_part_replica_of(shard_of(server), replica);
    return &(*found)->feed.ring;
}

static int
take_filter(void **filter, struct wire_reader *in)
{
    if (!*filter)
        *filter = mem_zalloc(sizeof(struct kv_feed_filter));
    return kv_feed_filter_take_update(*filter, in);
}

static void
free_filter(void *filter)
{
    kv_feed_filter_deinit(filter);
    mem_free(filter);
}

void
kv_feeds_init(struct kv_feeds *feeds)
{
    static const struct feed_server_ops ops = {prepare,   find,        is_readable,
                                               read_ring, take_filter, free_filter};
    feed_pool_init(&feeds->pool, FEED_CHUNK_BYTES);
    feed_server_init(&feeds->server, &ops);
}

void
kv_feed_init(struct kv_part_replica *part_replica)
{
    struct kv_feeds *feeds = &part_replica->shard->feeds;
    feed_ring_init(&part_replica->feed.ring, &feeds->pool, part_replica->replica);
    part_replica->feed.ring.signals = &feeds->server.signals;
}

void
kv_feed_release(struct kv_part_replica *part_replica)
{
    feed_server_release(&part_replica->shard->feeds.server, &part_replica->feed.ring);
    *cached(part_replica->shard, part_replica->id) = NULL;
}
