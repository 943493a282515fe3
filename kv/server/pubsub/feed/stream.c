/* SPDX-License-Identifier: Apache-2.0 */
/* Tracks the position in one partition's feed: each record is delivered once and in order, also
 * across splits. After a gap, subscribers are closed and caches are emptied. */
#include "kv/server/pubsub/feed/internal.h"

void
feed_lose_all(struct kv_server *server)
{
    kv_pubsub_report_gap(server);
    kv_tracking_invalidate(server, NULL, 0);
}

/* An emptied partition has no slots after its last fence, so it is followed only up to there. */
struct kv_slots
feed_stream_slots(const struct kv_feed_stream *stream)
{
    return stream->base.position.generation >= stream->base.generation ? stream->slots
                                                                       : stream->earlier_slots;
}

static void
close_subscribers(const struct kv_feed_stream *stream)
{
    struct kv_slots slots = feed_stream_slots(stream);
    kv_pubsub_report_gap_in(stream->follower->server, slots.first, slots.last);
}

/* Reports a gap to the clients that stopped waiting before @stream had a position. */
static void
lose(const struct kv_feed_stream *stream)
{
    if (stream->has_subscribers)
        close_subscribers(stream);
    kv_tracking_invalidate(stream->follower->server, NULL, 0);
}

/* ---- splits ---- */

struct kv_feed_stream *
kv_feed_stream_add(struct kv_follower *follower, uint32_t id, struct kv_slots slots)
{
    struct kv_feed_stream *stream = feed_stream_add(&follower->base, id, sizeof(*stream));
    follower->base.partitions = follower->server->partitions;
    stream->follower = follower;
    stream->first_slot = slots.first;
    stream->slots = stream->earlier_slots = slots;
    stream->has_subscribers = follower->server->pubsub.client_count > 0;
    return stream;
}

/* The stream of the partition that owns @slot: the stream with the highest first_slot that is not
 * above @slot. In a tie the higher partition number wins, because a child has a higher number than
 * its parent, and takes over the slots from its first_slot on. */
static struct kv_feed_stream *
owner_of(const struct kv_follower *follower, uint32_t slot)
{
    struct kv_feed_stream *owner = NULL;
    for (uint32_t id = 0; id < follower->base.stream_count; id++) {
        struct kv_feed_stream *one = kv_feed_stream_at(follower, id);
        if (one && one->first_slot <= slot && (!owner || one->first_slot >= owner->first_slot))
            owner = one;
    }
    return owner;
}

static uint32_t
first_slot_of(const struct partition *partition)
{
    return (uint32_t)(partition_bound_number(&partition->start) >> PARTITION_SLOT_SHIFT);
}

/* Whether @next was created by the same fence as @previous, which is also new in @map. If @next
 * had been split from @previous, both would have a later generation. */
static bool
is_sibling(struct partition_map *map, const struct kv_feed_stream *previous,
           const struct partition *next)
{
    return previous->base.id + 1 == next->id &&
           (next->generation == previous->birth ||
            partition_map_find(map, previous->base.id)->generation == previous->birth);
}

/* Whether the replayed splits give each new partition the generation that it has in @map. If not,
 * this node has also missed an aborted split or a recovery. It then cannot tell where any new
 * stream begins, because each step of the replay builds on the one before. */
static bool
replay_matches(const struct kv_follower *follower, const struct partition_map *map,
               uint32_t known_count)
{
    for (const struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        skein_assert(one->id < follower->base.stream_count && kv_feed_stream_at(follower, one->id));
        if (one->id >= known_count &&
            kv_feed_stream_at(follower, one->id)->base.generation != one->generation)
            return false;
    }
    return true;
}

/* Replays the splits that have led to the map, in their order, to find where each child begins. */
void
feed_adopt_map(struct kv_follower *follower)
{
    struct kv_server *server = follower->server;
    struct partition_map *map = partition_shard_map(server->partitions);
    uint32_t known_count = follower->base.stream_count;
    for (uint32_t id = 0; id < known_count; id++)
        if (kv_feed_stream_at(follower, id))
            kv_feed_stream_at(follower, id)->earlier_slots =
                feed_stream_slots(kv_feed_stream_at(follower, id));
    for (uint32_t id = known_count; id < map->next_id; id++) {
        const struct partition *partition = partition_map_find(map, id);
        if (!partition || partition_is_child(map, partition))
            continue;
        uint32_t slot = first_slot_of(partition);
        struct kv_feed_stream *parent = known_count ? owner_of(follower, slot) : NULL;
        struct kv_slots slots = parent ? parent->slots : KV_SLOTS_ALL;
        slots.first = (uint16_t)slot;
        struct kv_feed_stream *stream = kv_feed_stream_add(follower, id, slots);
        if (!parent)
            continue;
        /* If the parent has no position yet, report a gap. The child begins at the fence, so
         * earlier records about its keys would never be read. */
        if (parent->base.position.generation == FEED_UNKNOWN)
            lose(parent);
        if (parent->base.id >= known_count && is_sibling(map, parent, partition)) {
            stream->parent = parent->parent;
            stream->birth = parent->birth;
        } else {
            stream->parent = parent;
            stream->birth = parent->last_split = ++parent->base.generation;
        }
        stream->base.generation = stream->last_split = stream->birth;
        stream->base.position = (struct feed_position){stream->birth, 0};
    }
    bool has_orphans = known_count == 0 || !replay_matches(follower, map, known_count);
    if (has_orphans && known_count)
        feed_lose_all(server);
    for (const struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        struct kv_feed_stream *stream = kv_feed_stream_at(follower, one->id);
        if (has_orphans && one->id >= known_count) {
            stream->parent = NULL;
            stream->birth = stream->last_split = 0;
            stream->base.position.generation = FEED_UNKNOWN;
        }
        if (has_orphans)
            stream->traced_since = one->generation;
        stream->base.generation = one->generation;
        stream->slots = partition_is_empty(map, one) ? KV_SLOTS_NONE : kv_layout_slots(map, one);
        /* A stream that began at a fence in the future would skip all records in silence. */
        skein_assert(stream->last_split <= stream->base.generation);
    }
}

/* Whether @stream must wait, so that a key's records from before a split are delivered first. */
bool
feed_stream_awaits_parent(const struct kv_feed_stream *stream)
{
    for (; stream->parent; stream = stream->parent)
        if (stream->parent->base.position.generation < stream->birth)
            return true;
    return false;
}

/* Whether @stream's partition owned @key in @generation. After a split both halves hold all keys
 * for a while, and both would report an expiry. */
static bool
owned(const struct kv_feed_stream *stream, uint32_t generation, struct kv_arg key)
{
    const struct kv_server *server = stream->follower->server;
    const struct kv_feed_stream *owner =
        kv_feed_stream_at(stream->follower, kv_layout_owner(server->layout, kv_slot(key))->id);
    while (owner != stream && owner->parent && owner->birth > generation)
        owner = owner->parent;
    return owner == stream;
}

/* ---- replies ---- */

static void
deliver(const struct kv_feed_stream *stream, uint32_t generation, const struct feed_record *record)
{
    bool is_change = record->kind == KV_FEED_CHANGE || record->kind == KV_FEED_CHANGE_OF_ALL;
    skein_assert(generation <= stream->base.generation);
    bool is_event = record->kind > KV_FEED_CHANGE_OF_ALL;
    /* A message or event from before traced_since is reported as a gap instead of being delivered.
     * Its key may now belong to a child whose stream has skipped the records that follow. */
    if (!is_change && generation < stream->traced_since)
        kv_pubsub_report_gap(stream->follower->server);
    else if (!is_event || owned(stream, generation, record->text))
        kv_notify_deliver(stream->follower->server, record);
}

static enum feed_outcome
take_records(struct kv_feed_stream *stream, const struct feed_reply *reply, struct wire_reader *in,
             struct feed_position end)
{
    const struct feed_position begin = stream->base.position;
    struct feed_position at = begin;
    struct feed_record record;
    /* The position may advance only over entries that the reply has covered for all confirmed
     * subscribers. */
    skein_assert(reply->version >= stream->base.version_min && !feed_stream_awaits_parent(stream));
    skein_assert(!feed_precedes(begin, reply->asked) || !feed_precedes(begin, end));
    while (feed_next_record(in, &record, &at)) {
        /* After a fence, only the next map tells which partition owns these keys. */
        if (at.generation > stream->base.generation)
            return FEED_HELD;
        if (!feed_precedes(begin, at))
            continue;
        stream->base.position = at;
        if (record.kind != FEED_ENTRY)
            deliver(stream, at.generation, &record);
    }
    if (in->failed)
        return FEED_FAILED;
    if (feed_precedes(stream->base.position, end))
        stream->base.position = end;
    return FEED_CURRENT;
}

/* Sets the first position, but not before the last split. Otherwise a lagging replica would take
 * the stream back to slots that a child is delivering. */
static void
begin_at(struct kv_feed_stream *stream, struct feed_position end)
{
    const struct feed_position fence = {stream->last_split, 0};
    lose(stream);
    stream->base.position = feed_precedes(end, fence) ? fence : end;
    skein_wake_all(&stream->base.tickets.changed);
}

enum feed_outcome
feed_stream_take(struct kv_feed_stream *stream, const struct feed_reply *reply, bool accepts_gap)
{
    struct kv_server *server = stream->follower->server;
    struct wire_reader in = wire_reader_of(reply->body.data, reply->body.count);
    uint8_t flags = wire_get_u8(&in);
    struct feed_position end = feed_get_position(&in);
    bool lacks[KV_FEED_CLASSES];
    for (unsigned i = 0; i < KV_FEED_CLASSES; i++)
        lacks[i] = feed_precedes(stream->base.position, feed_get_position(&in));
    if (reply->status < 0 || in.failed)
        return FEED_FAILED;
    if (stream->base.position.generation == FEED_UNKNOWN)
        begin_at(stream, end);
    if (feed_stream_awaits_parent(stream))
        return FEED_HELD;
    /* The request is outdated, because the clients now need records that it did not ask for. */
    if (feed_interest(server) & ~reply->interest || reply->version < stream->base.version_min)
        return FEED_BEHIND;
    /* The request asked for records from a position beyond the stream's present one, so the reply
     * may skip entries. */
    if (feed_precedes(stream->base.position, reply->asked) &&
        feed_precedes(stream->base.position, end))
        return FEED_BEHIND;
    if (server->pubsub.client_count &&
        (lacks[KV_FEED_OF_MESSAGES] || (lacks[KV_FEED_OF_EVENTS] && server->pubsub.event_mask))) {
        if (!accepts_gap)
            return FEED_GAP;
        close_subscribers(stream);
    }
    if (lacks[KV_FEED_OF_CHANGES])
        kv_tracking_invalidate(server, NULL, 0);
    enum feed_outcome outcome = take_records(stream, reply, &in, end);
    return outcome == FEED_CURRENT && flags & FEED_MORE ? FEED_BEHIND : outcome;
}
