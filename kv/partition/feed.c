/* SPDX-License-Identifier: Apache-2.0 */
/* The feed of one replica (kv/server/pubsub/feed.h). Every replica records its feed, even if nobody
 * asks for it, so that a node which follows the feed can continue at any other replica. The feeds
 * of a shard share one memory limit. */
#include <string.h>

#include "base/audit_act.h"
#include "base/copy.h"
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

#define CHUNK_BYTES ((size_t)32 << 10)
/* No new log entry is started in a chunk that has reached this size. The remaining quarter usually
 * holds the rest of the last entry, so the chunk is rarely reallocated. */
#define CHUNK_FULL_BYTES (CHUNK_BYTES / 4 * 3)
#define RECORD_HEAD_BYTES 10u
/* Changed keys are recorded only for this long after the last request for them. That is safe,
 * because a gap in them only makes clients empty their caches. */
#define UNASKED_NS UINT64_C(30000000000)

/* A chunk holds the records of one or more whole log entries. */
struct chunk {
    struct skein_list link, shard_link;
    struct kv_feed *feed;
    struct kv_feed_position last, last_of[KV_FEED_CLASSES];
    struct wire_writer records;
};

static struct kv_feed_position
position_of(const struct replica *replica)
{
    return (struct kv_feed_position){fence_offline_generation(replica),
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

static void
drop_chunk(struct kv_shard *shard, struct chunk *chunk)
{
    for (unsigned i = 0; i < KV_FEED_CLASSES; i++)
        if (kv_feed_precedes(chunk->feed->lacked[i], chunk->last_of[i]))
            chunk->feed->lacked[i] = chunk->last_of[i];
    shard->feed_bytes -= chunk->records.capacity;
    list_remove(&chunk->link);
    list_remove(&chunk->shard_link);
    wire_writer_deinit(&chunk->records);
    mem_free(chunk);
}

static void
put_record(struct wire_writer *out, const struct kv_feed_record *record)
{
    uint8_t *head =
        wire_put_space(out, RECORD_HEAD_BYTES + record->name.count + record->text.count);
    /* Prefetch ahead, because the chunk's memory is unlikely to be in the CPU cache. */
    __builtin_prefetch(head + 512, 1);
    head[0] = record->kind;
    head[1] = record->db;
    wire_store(head + 2, record->name.count, 4);
    wire_store(head + 6, record->text.count, 4);
    mem_copy(head + RECORD_HEAD_BYTES, record->name.data, record->name.count);
    mem_copy(head + RECORD_HEAD_BYTES + record->name.count, record->text.data, record->text.count);
}

static void
put_entry(struct wire_writer *out, struct kv_feed_position position)
{
    uint8_t name[KV_FEED_POSITION_BYTES];
    kv_feed_store_position(name, position);
    put_record(out, &(struct kv_feed_record){KV_FEED_ENTRY, 0, {name, sizeof name}});
}

/* Drops old chunks to keep within the memory limit. The oldest chunk does not count, so that
 * even a message above the limit stays for a while. */
static void
make_room(struct kv_shard *shard)
{
    while (!list_is_empty(&shard->chunks)) {
        struct chunk *oldest = LIST_ENTRY(shard->chunks.next, struct chunk, shard_link);
        if (shard->feed_bytes - oldest->records.capacity <= shard->shards->feed_bytes_max &&
            !buggify("feed.chunk_dropped"))
            return;
        drop_chunk(shard, oldest);
    }
}

static struct chunk *
newest_chunk(const struct kv_feed *feed)
{
    return list_is_empty(&feed->chunks) ? NULL : LIST_ENTRY(feed->chunks.prev, struct chunk, link);
}

/* A feed that has filled a chunk will probably fill the next, so the next chunk gets its full size
 * at once. */
static struct chunk *
add_chunk(struct kv_shard *shard, struct kv_feed *feed)
{
    struct chunk *chunk = mem_zalloc(sizeof(*chunk));
    chunk->feed = feed;
    const struct chunk *previous = newest_chunk(feed);
    if (previous) {
        bool has_long_entries = previous->records.count > CHUNK_BYTES;
        wire_put_space(&chunk->records, has_long_entries ? 2 * CHUNK_BYTES : CHUNK_BYTES);
        chunk->records.count = 0;
        shard->feed_bytes += chunk->records.capacity;
        shard->readers.recorded_bytes += chunk->records.capacity;
        kv_feed_readers_wake(&shard->readers);
    }
    list_push_back(&feed->chunks, &chunk->link);
    return chunk;
}

static void
wake_polls(struct kv_part_replica *part_replica, bool concerns_all)
{
    for (unsigned i = concerns_all ? 0 : 1; i < 2; i++) {
        skein_wake_all(&part_replica->feed.grown[i]);
        skein_wake_all(&part_replica->shard->readers.grown[i]);
    }
}

static void
append(struct kv_part_replica *part_replica, const struct kv_feed_record *record)
{
    struct kv_shard *shard = part_replica->shard;
    struct kv_feed *feed = &part_replica->feed;
    uint64_t index = replica_applied_index(part_replica->replica) + 1;
    struct chunk *chunk = newest_chunk(feed);
    bool begins_entry = !chunk || chunk->last.index != index;
    if (begins_entry && (!chunk || chunk->records.count >= CHUNK_FULL_BYTES))
        chunk = add_chunk(shard, feed);
    else if (begins_entry)
        list_remove(&chunk->shard_link);
    size_t old_capacity = chunk->records.capacity;
    if (begins_entry) {
        list_push_back(&shard->chunks, &chunk->shard_link);
        chunk->last = (struct kv_feed_position){fence_generation(part_replica->replica), index};
        put_entry(&chunk->records, chunk->last);
    }
    put_record(&chunk->records, record);
    shard->feed_bytes += chunk->records.capacity - old_capacity;
    shard->readers.recorded_bytes += chunk->records.capacity - old_capacity;
    enum kv_feed_class class = class_of(record->kind);
    if (chunk->last_of[class].index != index) {
        chunk->last_of[class] = chunk->last;
        wake_polls(part_replica, class == KV_FEED_OF_MESSAGES);
        make_room(shard);
    }
}

/* Skips a record for lack of memory. The nodes that follow this feed see the gap, and ask another
 * replica. */
static void
leave_out(struct kv_part_replica *part_replica, const struct kv_feed_record *record)
{
    struct kv_feed *feed = &part_replica->feed;
    feed->lacked[class_of(record->kind)] = (struct kv_feed_position){
        fence_generation(part_replica->replica), replica_applied_index(part_replica->replica) + 1};
    wake_polls(part_replica, true);
}

static void
report(struct kv_part_replica *part_replica, const struct kv_feed_record *record)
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
    report(part_replica, &(struct kv_feed_record){sharded ? KV_FEED_SHARD_MESSAGE : KV_FEED_MESSAGE,
                                                  0, channel, *message});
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
    struct kv_feed_position *lacked = &part_replica->feed.lacked[KV_FEED_OF_EVENTS];
    uint64_t index = replica_applied_index(part_replica->replica) + 1;
    if (lacked->index != index)
        *lacked = (struct kv_feed_position){fence_generation(part_replica->replica), index};
    return true;
}

static void
on_event(void *part_replica, char kind, const char *name, uint8_t db, struct kv_arg key)
{
    if (skips_event(part_replica))
        return;
    report(part_replica,
           &(struct kv_feed_record){(uint8_t)kind, db, {(const uint8_t *)name, strlen(name)}, key});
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
    append(part_replica,
           key ? &(struct kv_feed_record){KV_FEED_CHANGE, 0, {name, sizeof name}, *key}
               : &(struct kv_feed_record){KV_FEED_CHANGE_OF_ALL});
}

void
kv_feed_clear(struct kv_part_replica *part_replica)
{
    while (!list_is_empty(&part_replica->feed.chunks))
        drop_chunk(part_replica->shard, newest_chunk(&part_replica->feed));
}

static void
begin_at(struct kv_part_replica *part_replica, struct kv_feed_position position)
{
    kv_feed_clear(part_replica);
    for (unsigned i = 0; i < KV_FEED_CLASSES; i++)
        part_replica->feed.lacked[i] = position;
}

/* Restarts the feed at the snapshot that is being loaded. The position uses the loading index,
 * because the replica has already read the snapshot's generation, but has not yet advanced its
 * applied index. */
static void
on_load(void *owner)
{
    struct kv_part_replica *part_replica = owner;
    begin_at(part_replica,
             (struct kv_feed_position){fence_offline_generation(part_replica->replica),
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
    begin_at(part_replica, position_of(part_replica->replica));
    part_replica->feed.is_attached = true;
    kv_machine_keys(replica_machine(part_replica->replica))->listener = (struct keyspace_listener){
        part_replica, on_event, on_publish, on_change, on_question, on_load};
}

/* ---- serving ---- */

static bool
is_wanted(const struct kv_feed_request *request, uint8_t kind)
{
    if (class_of(kind) == KV_FEED_OF_EVENTS)
        return request->event_mask && kv_events_include(request->event_mask, (char)kind);
    return request->flags &
           (class_of(kind) == KV_FEED_OF_CHANGES ? KV_FEED_CHANGES : KV_FEED_SUBSCRIBED);
}

/* Appends the requested records up to @end, and moves the request's position there. Returns
 * false if the reply fills up first. */
static bool
collect(const struct kv_feed *feed, struct kv_feed_request *request, struct kv_feed_position end,
        struct wire_writer *out)
{
    const struct skein_list *link = &feed->chunks;
    while (link->prev != &feed->chunks &&
           kv_feed_precedes(request->position, LIST_ENTRY(link->prev, struct chunk, link)->last))
        link = link->prev;
    for (; link != &feed->chunks; link = link->next) {
        const struct chunk *chunk = LIST_ENTRY(link, struct chunk, link);
        struct wire_reader in = wire_reader_of(chunk->records.data, chunk->records.count);
        struct kv_feed_position at = {0}, announced = {0};
        struct kv_feed_record record;
        if (out->count >= request->reply_bytes || !spare_reserve(out, chunk->records.count))
            return false;
        /* Stop at @end, because a later entry may still be half applied. */
        while (kv_feed_next(&in, &record, &at) && at.index <= end.index) {
            if (record.kind == KV_FEED_ENTRY || !kv_feed_precedes(request->position, at) ||
                !is_wanted(request, record.kind))
                continue;
            if (request->filter && !kv_feed_filter_passes(request->filter, &record)) {
                request->has_filtered = true;
                continue;
            }
            if (announced.index != at.index)
                put_entry(out, announced = at);
            put_record(out, &record);
        }
        request->position = chunk->last.index <= end.index ? chunk->last : end;
        if (out->count >= request->reply_bytes)
            return false;
    }
    request->position = end;
    return true;
}

static bool
lacks_wanted(const struct kv_feed *feed, const struct kv_feed_request *request)
{
    const bool wants[KV_FEED_CLASSES] = {request->flags & KV_FEED_SUBSCRIBED, request->event_mask,
                                         request->flags & KV_FEED_CHANGES};
    for (unsigned i = 0; i < KV_FEED_CLASSES; i++)
        if (wants[i] && kv_feed_precedes(request->position, feed->lacked[i]))
            return true;
    return false;
}

bool
kv_feed_is_readable(const struct kv_part_replica *part_replica)
{
    return part_replica->feed.is_attached && replica_machine_is_whole(part_replica->replica);
}

bool
kv_feed_read(struct kv_part_replica *part_replica, struct kv_feed_request *request,
             struct wire_writer *out)
{
    struct kv_feed *feed = &part_replica->feed;
    struct kv_feed_position end = position_of(part_replica->replica), asked = request->position;
    if (request->flags & KV_FEED_CHANGES) {
        if (!feed->asked_ns)
            feed->lacked[KV_FEED_OF_CHANGES] = end;
        feed->asked_ns = skein_coarse_now_ns();
    }
    bool has_gap = lacks_wanted(feed, request);
    audit_act_if(!has_gap && request->flags & KV_FEED_SUBSCRIBED &&
                     asked.generation == end.generation && asked.index > 0,
                 AUDIT_ACT_READS_FEED, part_replica->replica, NULL, asked.index);
    const size_t head_bytes = 1 + (1 + KV_FEED_CLASSES) * KV_FEED_POSITION_BYTES;
    size_t begin = out->count;
    wire_put_space(out, head_bytes);
    bool is_whole = !kv_feed_precedes(asked, end) || collect(feed, request, end, out);
    uint8_t *head = out->data + begin;
    head[0] = is_whole ? 0 : KV_FEED_MORE;
    if (replica_leads(part_replica->replica) && !feed->is_closing)
        head[0] |= KV_FEED_LEADS;
    kv_feed_store_position(head + 1, is_whole ? end : request->position);
    /* Gaps are reported only if they affect this request. Records that an earlier iteration of
     * the wait has already passed are not lost. */
    for (size_t i = 0; i < KV_FEED_CLASSES; i++)
        kv_feed_store_position(head + 1 + (1 + i) * KV_FEED_POSITION_BYTES,
                               has_gap ? feed->lacked[i] : (struct kv_feed_position){0});
    return has_gap || out->count > begin + head_bytes || end.generation > asked.generation ||
           asked.generation == UINT32_MAX;
}

int
kv_feed_serve(struct kv_part_replica *part_replica, struct wire_reader *in,
              struct wire_writer *reply, uint64_t deadline_ns)
{
    struct kv_feed_request request = {.flags = wire_get_u8(in)};
    request.event_mask = wire_get_u32(in);
    request.position = kv_feed_get_position(in);
    request.reply_bytes = wire_left(in) > 0 ? wire_get_u32(in) : KV_FEED_REPLY_BYTES_MIN;
    uint64_t asked = audit_moment();
    bool is_barrier = request.flags & KV_FEED_BARRIER;
    if (in->failed || request.reply_bytes > KV_FEED_REPLY_BYTES_MAX)
        return -SKEIN_EINVALID;
    /* Start recording keyspace events for a subscriber. This shard may believe that its node is
     * alone, because the requesting node is not in its map yet. */
    if (request.flags & KV_FEED_SUBSCRIBED)
        kv_feed_expect_subscribers(part_replica->shard->shards);
    /* Only the leader serves a read barrier that asks for changed keys. Otherwise each replica that
     * is asked in turn would start recording changed keys only then, and report a gap. */
    if (is_barrier && request.flags & KV_FEED_CHANGES && !replica_leads(part_replica->replica))
        return -SKEIN_ENOTLEADER;
    int rc = is_barrier ? control_catch_up(part_replica->replica, deadline_ns) : 0;
    uint64_t until_ns = is_barrier ? 0 : skein_deadline_in(KV_FEED_WAIT_NS);
    until_ns = until_ns < deadline_ns ? until_ns : deadline_ns;
    bool wants_more = request.event_mask || request.flags & KV_FEED_CHANGES;
    while (rc == 0 || (rc == -SKEIN_ETIMEDOUT && !is_barrier)) {
        if (!kv_feed_is_readable(part_replica))
            return -SKEIN_ENOTLEADER;
        audit_act_if(is_barrier, AUDIT_ACT_VOUCHES, part_replica->replica, "a feed", asked);
        reply->count = 0;
        if (kv_feed_read(part_replica, &request, reply) || skein_now_ns() >= until_ns ||
            (request.flags & KV_FEED_SEEKS_LEADER && reply->data[0] & KV_FEED_LEADS))
            return 0;
        rc = skein_wait(&part_replica->feed.grown[wants_more], until_ns);
    }
    return rc;
}
