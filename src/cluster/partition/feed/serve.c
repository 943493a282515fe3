/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A shared request brings all its positions. Only the filter is kept between requests, and its
 * owner sends it again if it is lost.
 */
#include "cluster/partition/feed/serve.h"

#include "base/amount.h"
#include "base/audit_act.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "cluster/partition/node.h"
#include "replica/control.h"
#include "replica/inspect.h"
#include "replica/replica.h"
#include "skein/shard.h"
#include "skein/timer.h"

#define READER_IDLE_NS (2 * SECOND_NS)
/* How long a barrier's partitions wait for the slowest, which may have lost its majority. */
#define STRAGGLER_NS (100 * MS_NS)
#define ITEM_BYTES (4 + FEED_POSITION_BYTES)
#define ITEM_COUNT_MAX 65536u

/* A node that follows feeds of this shard. */
struct reader {
    struct skein_list link;
    uint64_t id, poll_count;
    uint32_t request_count; /* in progress */
    const struct feed_server_ops *ops;
    void *filter;
    struct skein_timer expiry;
};

struct item {
    struct request *request;
    uint32_t id;
    struct feed_position asked, position;
    struct replica *replica; /* for its barrier */
    bool has_caught_up;
    struct feed_ring *ring; /* NULL: it is to be asked alone */
};

struct request {
    struct feed_server *server;
    struct partition_shard *partitions;
    struct feed_request common;
    uint64_t deadline_ns;
    uint32_t refs; /* the barrier of a straggler outlives the reply */
    struct skein_waitq released;
    uint32_t count;
    struct item items[];
};

/* ---- readers ---- */

void
feed_server_init(struct feed_server *server, const struct feed_server_ops *ops)
{
    *server = (struct feed_server){ops};
    list_init(&server->readers);
    feed_signals_init(&server->signals);
}

static void
drop_reader(void *arg)
{
    struct reader *reader = arg;
    skein_assert(reader->request_count == 0);
    skein_timer_cancel(&reader->expiry);
    list_remove(&reader->link);
    if (reader->filter)
        reader->ops->free_filter(reader->filter);
    mem_free(reader);
}

void
feed_server_clear(struct feed_server *server)
{
    list_for_each_safe (link, &server->readers)
        drop_reader(LIST_ENTRY(link, struct reader, link));
}

static struct reader *
reader_of(struct feed_server *server, uint64_t id)
{
    list_for_each (link, &server->readers)
        if (LIST_ENTRY(link, struct reader, link)->id == id)
            return LIST_ENTRY(link, struct reader, link);
    struct reader *reader = mem_zalloc(sizeof(*reader));
    reader->id = id;
    reader->ops = server->ops;
    skein_timer_init(&reader->expiry, drop_reader, reader);
    list_push_back(&server->readers, &reader->link);
    return reader;
}

/* ---- replicas ---- */

/* NULL unless this shard has a replica that takes part in its Raft group. */
static struct feed_ring *
find_ring(const struct request *request, uint32_t id)
{
    struct replica *replica = partition_local(request->partitions, id);
    if (!replica || replica_phase(replica) != REPLICA_RUNNING || replica_leader(replica) == 0)
        return NULL;
    return request->server->ops->find(request->server, id, replica);
}

/* Its readers leave with its last position, because the next replica may have no earlier one. */
void
feed_server_release(struct feed_server *server, struct feed_ring *ring)
{
    ring->is_closing = true;
    while (ring->user_count > 0) {
        feed_signals_wake(&server->signals);
        skein_yield();
    }
}

uint8_t
feed_reply_flags(const struct feed_ring *ring, bool is_whole)
{
    bool leads = replica_leads(ring->replica) && !ring->is_closing;
    return (is_whole ? 0 : FEED_MORE) | (leads ? FEED_LEADS : 0);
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
    struct partition_shard *partitions = request->partitions;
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
    const struct feed_server_ops *ops = request->server->ops;
    struct item *item = &request->items[place];
    wire_put_u32(out, place);
    wire_put_u32(out, 0);
    size_t begin = out->count;
    if (!item->ring || !ops->is_readable(item->ring))
        return true;
    request->common.position = item->position;
    bool is_urgent = ops->read(item->ring, &request->common, out) ||
                     !(out->data[begin] & FEED_LEADS) || request->common.flags & FEED_BARRIER;
    item->position = request->common.position;
    wire_store(out->data + begin - 4, out->count - begin, 4);
    if (!is_urgent && !feed_precedes(item->asked, item->position))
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
        out->data[0] = FEED_MORE;
    return is_urgent;
}

static void
hold_poll(struct request *request, struct reader *reader, struct wire_writer *out)
{
    struct feed_signals *signals = &request->server->signals;
    uint64_t until_ns = amount_min(skein_deadline_in(FEED_WAIT_NS), request->deadline_ns);
    /* The reader must learn that it has passed the records that it does not want before the
     * replicas drop them, or its next request would meet a gap. */
    uint64_t until_bytes = signals->recorded_bytes + request->common.filtered_bytes_max;
    uint64_t number = ++reader->poll_count;
    if (reader->request_count > 1) /* its previous poll may still be waiting */
        feed_signals_wake(signals);
    for (int rc = 0; !make_reply(request, out) && rc == 0 && number == reader->poll_count;) {
        if (request->common.has_filtered && signals->recorded_bytes >= until_bytes)
            return;
        rc = skein_wait(&signals->grown[request->common.wants_any], until_ns);
    }
}

static void
answer(struct request *request, struct reader *reader, struct wire_writer *out)
{
    struct item *end = request->items + request->count;
    uint64_t asked = audit_moment();
    bool is_barrier = request->common.flags & FEED_BARRIER;
    request->server->ops->prepare(request->server, &request->common);
    if (is_barrier)
        catch_up(request);
    for (struct item *item = request->items; item < end; item++) {
        struct feed_ring *found = find_ring(request, item->id);
        if (!found || (is_barrier && !(item->has_caught_up && found->replica == item->replica)))
            continue;
        audit_act_if(is_barrier, AUDIT_ACT_VOUCHES, found->replica, "a feed", asked);
        item->ring = found;
        found->user_count++;
    }
    if (is_barrier)
        (void)make_reply(request, out);
    else
        hold_poll(request, reader, out);
    sometimes_if(request->common.has_filtered, "feed.record_filtered");
    for (struct item *item = request->items; item < end; item++)
        if (item->ring)
            item->ring->user_count--;
}

/* NULL if the partitions are malformed. */
static struct request *
request_new(struct feed_server *server, struct partition_shard *partitions,
            struct feed_request common, struct wire_reader *in, uint64_t deadline_ns)
{
    size_t count = wire_left(in) / ITEM_BYTES;
    if (count == 0 || count > ITEM_COUNT_MAX || wire_left(in) % ITEM_BYTES != 0)
        return NULL;
    struct request *request = mem_alloc(sizeof(*request) + count * sizeof(struct item));
    *request = (struct request){server,      partitions, common,
                                deadline_ns, .refs = 1,  .count = (uint32_t)count};
    skein_waitq_init(&request->released);
    for (struct item *item = request->items; item < request->items + count; item++) {
        *item = (struct item){request, wire_get_u32(in)};
        item->position = item->asked = feed_get_position(in);
    }
    return request;
}

int
feed_serve_shared(struct feed_server *server, struct partition_shard *partitions,
                  struct wire_reader *in, struct wire_writer *reply, uint64_t deadline_ns)
{
    struct feed_request common = {.flags = wire_get_u8(in)};
    common.mask = wire_get_u32(in);
    common.reply_bytes = wire_get_u32(in);
    uint64_t id = wire_get_u64(in);
    if (in->failed || common.reply_bytes > FEED_REPLY_BYTES_MAX)
        return -SKEIN_EINVALID;
    struct reader *reader = reader_of(server, id);
    skein_timer_cancel(&reader->expiry);
    reader->request_count++;
    int rc = server->ops->take_filter ? server->ops->take_filter(&reader->filter, in) : 0;
    common.filter = reader->filter;
    struct request *request =
        rc == 0 ? request_new(server, partitions, common, in, deadline_ns) : NULL;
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

/* ---- one partition ---- */

int
feed_serve(struct feed_server *server, struct feed_ring *ring, struct wire_reader *in,
           struct wire_writer *reply, uint64_t deadline_ns)
{
    struct feed_request request = {.flags = wire_get_u8(in)};
    request.mask = wire_get_u32(in);
    request.position = feed_get_position(in);
    request.reply_bytes = wire_left(in) > 0 ? wire_get_u32(in) : FEED_REPLY_BYTES_MIN;
    uint64_t asked = audit_moment();
    bool is_barrier = request.flags & FEED_BARRIER;
    if (in->failed || request.reply_bytes > FEED_REPLY_BYTES_MAX)
        return -SKEIN_EINVALID;
    server->ops->prepare(server, &request);
    if (request.needs_leader && !replica_leads(ring->replica))
        return -SKEIN_ENOTLEADER;
    int rc = is_barrier ? control_catch_up(ring->replica, deadline_ns) : 0;
    uint64_t until_ns = amount_min(is_barrier ? 0 : skein_deadline_in(FEED_WAIT_NS), deadline_ns);
    while (rc == 0 || (rc == -SKEIN_ETIMEDOUT && !is_barrier)) {
        if (!server->ops->is_readable(ring))
            return -SKEIN_ENOTLEADER;
        audit_act_if(is_barrier, AUDIT_ACT_VOUCHES, ring->replica, "a feed", asked);
        reply->count = 0;
        if (server->ops->read(ring, &request, reply) || skein_now_ns() >= until_ns ||
            (request.flags & FEED_SEEKS_LEADER && reply->data[0] & FEED_LEADS))
            return 0;
        rc = skein_wait(&ring->grown[request.wants_any], until_ns);
    }
    return rc;
}
