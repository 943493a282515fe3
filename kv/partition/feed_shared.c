/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One request for the feeds of all the partitions that this shard leads (kv/server/pubsub/feed.h).
 * The positions come with each request. Only the filter is kept between them, and its owner sends
 * it again if it is lost.
 */
#include "base/amount.h"
#include "base/audit_act.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "kv/partition/shards.h"
#include "kv/server/pubsub/feed/filter.h"
#include "replica/control.h"
#include "replica/inspect.h"
#include "replica/replica.h"
#include "skein/shard.h"
#include "skein/timer.h"

#define READER_IDLE_NS (2 * SECOND_NS)
/* How long a barrier's partitions wait for the slowest, which may have lost its majority. */
#define STRAGGLER_NS (100 * MS_NS)
#define ITEM_BYTES (4 + KV_FEED_POSITION_BYTES)
#define ITEM_COUNT_MAX 65536u

/* A node that follows feeds of this shard. */
struct reader {
    struct skein_list link;
    uint64_t id, poll_count;
    uint32_t request_count; /* in progress */
    struct kv_feed_filter filter;
    struct skein_timer expiry;
};

struct item {
    struct request *request;
    uint32_t id;
    struct kv_feed_position asked, position;
    struct replica *replica; /* for its barrier */
    bool has_caught_up;
    struct kv_part_replica *part_replica; /* NULL: it is to be asked alone */
};

struct request {
    struct kv_shard *shard;
    struct kv_feed_request common;
    uint64_t deadline_ns;
    uint32_t refs; /* the barrier of a straggler outlives the reply */
    struct skein_waitq released;
    uint32_t count;
    struct item items[];
};

/* ---- readers ---- */

void
kv_feed_readers_init(struct kv_feed_readers *readers)
{
    list_init(&readers->list);
    skein_waitq_init(&readers->grown[0]);
    skein_waitq_init(&readers->grown[1]);
}

void
kv_feed_readers_wake(struct kv_feed_readers *readers)
{
    skein_wake_all(&readers->grown[0]);
    skein_wake_all(&readers->grown[1]);
}

static void
drop_reader(void *arg)
{
    struct reader *reader = arg;
    skein_assert(reader->request_count == 0);
    skein_timer_cancel(&reader->expiry);
    list_remove(&reader->link);
    kv_feed_filter_deinit(&reader->filter);
    mem_free(reader);
}

void
kv_feed_readers_clear(struct kv_feed_readers *readers)
{
    list_for_each_safe (link, &readers->list)
        drop_reader(LIST_ENTRY(link, struct reader, link));
}

static struct reader *
reader_of(struct kv_feed_readers *readers, uint64_t id)
{
    list_for_each (link, &readers->list)
        if (LIST_ENTRY(link, struct reader, link)->id == id)
            return LIST_ENTRY(link, struct reader, link);
    struct reader *reader = mem_zalloc(sizeof(*reader));
    reader->id = id;
    skein_timer_init(&reader->expiry, drop_reader, reader);
    list_push_back(&readers->list, &reader->link);
    return reader;
}

/* ---- replicas ---- */

static struct kv_part_replica **
cached(struct kv_shard *shard, uint32_t id)
{
    return &shard->readers.found[id % BASE_COUNT_OF(shard->readers.found)];
}

/* NULL unless this shard has a replica that takes part in its Raft group. */
static struct kv_part_replica *
find_replica(struct kv_shard *shard, uint32_t id)
{
    struct replica *replica = partition_local(shard->partitions, id);
    struct kv_part_replica **found = cached(shard, id);
    if (!replica || replica_phase(replica) != REPLICA_RUNNING || replica_leader(replica) == 0)
        return NULL;
    if (!*found || (*found)->replica != replica)
        *found = kv_part_replica_of(shard, replica);
    return *found;
}

/* Its readers leave with its last position, because the next replica may have no earlier one. */
void
kv_feed_release(struct kv_part_replica *part_replica)
{
    part_replica->feed.is_closing = true;
    while (part_replica->feed.user_count > 0) {
        kv_feed_readers_wake(&part_replica->shard->readers);
        skein_yield();
    }
    *cached(part_replica->shard, part_replica->id) = NULL;
}

/* ---- barriers ---- */

static void
release_request(struct request *request)
{
    skein_wake_one(&request->released);
    if (--request->refs == 0)
        mem_free(request);
}

static void
barrier_main(void *arg)
{
    struct item *item = arg;
    item->has_caught_up = control_catch_up(item->replica, item->request->deadline_ns) == 0;
    release_request(item->request);
}

/* All begin in one round of the driver, so their heartbeats share a packet for each peer. */
static void
catch_up(struct request *request)
{
    struct partition_shard *partitions = request->shard->partitions;
    for (struct item *item = request->items; item < request->items + request->count; item++) {
        item->replica = partition_local(partitions, item->id);
        if (item->replica && replica_leads(item->replica) &&
            partition_spawn(partitions, item->id, "feed-barrier", barrier_main, item) == 0)
            request->refs++;
    }
    uint64_t until_ns = request->deadline_ns;
    while (request->refs > 1 && skein_wait(&request->released, until_ns) == 0)
        until_ns = amount_min(until_ns, skein_deadline_in(STRAGGLER_NS));
}

/* ---- replies ---- */

/* Returns whether the reply is worth sending before the wait is over. */
static bool
put_item(struct request *request, uint32_t place, struct wire_writer *out)
{
    struct item *item = &request->items[place];
    wire_put_u32(out, place);
    wire_put_u32(out, 0);
    size_t begin = out->count;
    if (!item->part_replica || !kv_feed_is_readable(item->part_replica))
        return true;
    request->common.position = item->position;
    bool is_urgent = kv_feed_read(item->part_replica, &request->common, out) ||
                     !(out->data[begin] & KV_FEED_LEADS) || request->common.flags & KV_FEED_BARRIER;
    item->position = request->common.position;
    wire_store(out->data + begin - 4, out->count - begin, 4);
    if (!is_urgent && !kv_feed_precedes(item->asked, item->position))
        out->count = begin - 8;
    return is_urgent;
}

/* It begins with any partition, so that one with a backlog cannot crowd out the others. */
static bool
make_reply(struct request *request, struct wire_writer *out)
{
    skein_assert(request->count > 0);
    uint32_t first = (uint32_t)(skein_random() % request->count);
    bool is_urgent = false;
    out->count = 0;
    wire_put_u8(out, 0);
    for (uint32_t i = 0; i < request->count; i++)
        is_urgent |= put_item(request, (first + i) % request->count, out);
    if (out->count >= request->common.reply_bytes)
        out->data[0] = KV_FEED_MORE;
    return is_urgent;
}

static void
hold_poll(struct request *request, struct reader *reader, struct wire_writer *out)
{
    struct kv_feed_readers *readers = &request->shard->readers;
    uint64_t until_ns = amount_min(skein_deadline_in(KV_FEED_WAIT_NS), request->deadline_ns);
    /* The reader must learn that it has passed the records that it does not want before the
     * replicas drop them, or its next request would meet a gap. */
    uint64_t until_bytes = readers->recorded_bytes + request->shard->shards->feed_bytes_max / 8;
    uint64_t number = ++reader->poll_count;
    bool wants_more = request->common.event_mask || request->common.flags & KV_FEED_CHANGES;
    if (reader->request_count > 1) /* its previous poll may still be waiting */
        kv_feed_readers_wake(readers);
    for (int rc = 0; !make_reply(request, out) && rc == 0 && number == reader->poll_count;) {
        if (request->common.has_filtered && readers->recorded_bytes >= until_bytes)
            return;
        rc = skein_wait(&readers->grown[wants_more], until_ns);
    }
}

static void
answer(struct request *request, struct reader *reader, struct wire_writer *out)
{
    struct item *end = request->items + request->count;
    uint64_t asked = audit_moment();
    bool is_barrier = request->common.flags & KV_FEED_BARRIER;
    if (request->common.flags & KV_FEED_SUBSCRIBED)
        kv_feed_expect_subscribers(request->shard->shards);
    if (is_barrier)
        catch_up(request);
    for (struct item *item = request->items; item < end; item++) {
        struct kv_part_replica *found = find_replica(request->shard, item->id);
        if (!found || (is_barrier && !(item->has_caught_up && found->replica == item->replica)))
            continue;
        audit_act_if(is_barrier, AUDIT_ACT_VOUCHES, found->replica, "a feed", asked);
        item->part_replica = found;
        found->feed.user_count++;
    }
    if (is_barrier)
        (void)make_reply(request, out);
    else
        hold_poll(request, reader, out);
    sometimes_if(request->common.has_filtered, "feed.record_filtered");
    for (struct item *item = request->items; item < end; item++)
        if (item->part_replica)
            item->part_replica->feed.user_count--;
}

/* NULL if the partitions are malformed. */
static struct request *
request_new(struct kv_shard *shard, struct kv_feed_request common, struct wire_reader *in,
            uint64_t deadline_ns)
{
    size_t count = wire_left(in) / ITEM_BYTES;
    if (count == 0 || count > ITEM_COUNT_MAX || wire_left(in) % ITEM_BYTES != 0)
        return NULL;
    struct request *request = mem_alloc(sizeof(*request) + count * sizeof(struct item));
    *request = (struct request){shard, common, deadline_ns, .refs = 1, .count = (uint32_t)count};
    skein_waitq_init(&request->released);
    for (struct item *item = request->items; item < request->items + count; item++) {
        *item = (struct item){request, wire_get_u32(in)};
        item->position = item->asked = kv_feed_get_position(in);
    }
    return request;
}

int
kv_feed_serve_shared(struct kv_shard *shard, struct wire_reader *in, struct wire_writer *reply,
                     uint64_t deadline_ns)
{
    struct kv_feed_request common = {.flags = wire_get_u8(in)};
    common.event_mask = wire_get_u32(in);
    common.reply_bytes = wire_get_u32(in);
    uint64_t id = wire_get_u64(in);
    if (in->failed || common.reply_bytes > KV_FEED_REPLY_BYTES_MAX)
        return -SKEIN_EINVALID;
    struct reader *reader = reader_of(&shard->readers, id);
    skein_timer_cancel(&reader->expiry);
    reader->request_count++;
    common.filter = &reader->filter;
    int rc = kv_feed_filter_take_update(&reader->filter, in);
    struct request *request = rc == 0 ? request_new(shard, common, in, deadline_ns) : NULL;
    if (request) {
        answer(request, reader, reply);
        release_request(request);
    } else if (rc == 0) {
        rc = -SKEIN_EINVALID;
    }
    if (--reader->request_count == 0)
        skein_timer_arm(&reader->expiry, skein_deadline_in(READER_IDLE_NS));
    return rc;
}
