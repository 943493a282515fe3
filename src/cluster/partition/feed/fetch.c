/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The requests for feeds. Each request runs on its own fiber.
 *
 * The streams that one shard of one node leads have a common source, and share its polls and
 * barriers. A shared request is tried once, and handles only success. After any other outcome, a
 * stream is requested separately: the partition library then finds a replica, and the other streams
 * do not wait. A stream gets a source again when a
 * leader replies with FEED_LEADS.
 */
#include "cluster/partition/feed/fetch.h"

#include "base/amount.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* The pause before a stream shares requests again. This shard may be wrong about a leader for a
 * while, and must not spin meanwhile. */
#define SHARE_PAUSE_NS (200 * MS_NS)
#define UNFILTERED UINT64_MAX /* the filter version of a request without a filter */

struct feed_source {
    struct skein_list link;
    uint32_t node, shard;
    uint64_t reader;           /* identifies this node's filter at the source */
    uint64_t known_version;    /* the version of that filter which the source knows */
    struct link_window window; /* the size limit of a reply */
    /* These fields are used only within feed_follower_tend. */
    struct feed_fetch *next_poll, *next_barrier;
};

struct feed_fetch {
    struct feed_follower *follower;
    struct feed_source *source; /* NULL if its only stream is requested separately */
    bool is_barrier;
    uint64_t interest, version, ticket; /* as of its last request */
    struct fetch_item {
        struct feed_stream *stream;
        struct feed_position asked;
    } * items;
    size_t count, capacity;
};

static struct link_window
first_window(const struct feed_follower *follower)
{
    const struct feed_follower_ops *ops = follower->ops;
    return link_window_of(FEED_REPLY_BYTES_MIN, ops->reply_bytes_max
                                                    ? ops->reply_bytes_max(follower)
                                                    : FEED_REPLY_BYTES_MAX);
}

static uint64_t
timeout_ns(const struct feed_follower *follower, enum timeout kind)
{
    return timeouts_ns(follower->ops->timeouts(follower), kind);
}

/* ---- streams and their tickets ---- */

void
feed_follower_init(struct feed_follower *follower, const struct feed_follower_ops *ops)
{
    *follower = (struct feed_follower){ops, .in_touch_ns = skein_now_ns()};
    list_init(&follower->sources);
    skein_scope_init(&follower->fetches);
    skein_waitq_init(&follower->wake);
}

void
feed_follower_deinit(struct feed_follower *follower)
{
    for (uint32_t id = 0; id < follower->stream_count; id++)
        mem_free(follower->streams[id]);
    mem_free(follower->streams);
}

void *
feed_stream_add(struct feed_follower *follower, uint32_t id, size_t bytes)
{
    if (id >= follower->stream_count)
        follower->streams = mem_realloc(follower->streams, (id + 1) * sizeof(struct feed_stream *));
    while (id >= follower->stream_count)
        follower->streams[follower->stream_count++] = NULL;
    struct feed_stream *stream = follower->streams[id] = mem_zalloc(bytes);
    *stream = (struct feed_stream){follower, id, .position.generation = FEED_UNKNOWN};
    skein_waitq_init(&stream->tickets.changed);
    return stream;
}

void
feed_tickets_want(struct feed_follower *follower, struct feed_tickets *tickets, uint64_t ticket)
{
    if (ticket <= tickets->wanted)
        return;
    if (!feed_tickets_are_open(tickets)) {
        tickets->since_ns = skein_now_ns();
        skein_wake_one(&follower->wake);
    }
    tickets->wanted = ticket;
}

void
feed_tickets_serve(struct feed_tickets *tickets, uint64_t ticket)
{
    tickets->served = amount_max(tickets->served, ticket);
    tickets->since_ns = skein_now_ns();
    tickets->is_overdue = false;
    skein_wake_all(&tickets->changed);
}

/* ---- sources ---- */

/* The source for the partition's leader, or NULL if this shard knows no live leader. */
static struct feed_source *
find_source(const struct feed_stream *stream)
{
    struct feed_follower *follower = stream->follower;
    struct partition_shard *partitions = follower->partitions;
    struct partition_map *map = partition_shard_map(partitions);
    if (!map)
        return NULL;
    const struct partition *partition = partition_map_find(map, stream->id);
    uint32_t node = partition_leader(partitions, partition);
    const struct partition_node *listed = partition_map_node(map, node);
    if (!listed || !follower->ops->is_up(follower, node))
        return NULL;
    uint32_t shard = listed->shard_count ? partition->lane % listed->shard_count : 0;
    list_for_each (link, &follower->sources) {
        struct feed_source *source = LIST_ENTRY(link, struct feed_source, link);
        if (source->node == node && source->shard == shard)
            return source;
    }
    struct feed_source *source = mem_alloc(sizeof(*source));
    *source = (struct feed_source){
        .node = node, .shard = shard, .reader = skein_random(), .window = first_window(follower)};
    list_push_back(&follower->sources, &source->link);
    return source;
}

static bool
may_share(const struct feed_route *route)
{
    return !route->has_failed && skein_now_ns() >= route->share_ns;
}

/* ---- any request ---- */

static struct feed_fetch **
slot_of(const struct feed_fetch *fetch, struct feed_stream *stream)
{
    return fetch->is_barrier ? &stream->route.barrier : &stream->route.poll;
}

/* Whether @fetch is still the current request for @stream. A request that has been replaced still
 * delivers its records, but does not decide how the stream is requested next. */
static bool
is_in_charge(const struct feed_fetch *fetch, struct feed_stream *stream)
{
    return *slot_of(fetch, stream) == fetch && stream->route.source == fetch->source;
}

static void
note_wishes(struct feed_fetch *fetch)
{
    const struct feed_follower *follower = fetch->follower;
    fetch->interest = follower->ops->interest(follower) | (fetch->is_barrier ? FEED_BARRIER : 0);
    fetch->version = UNFILTERED;
    if (fetch->source && follower->ops->filter_version)
        fetch->version = follower->ops->filter_version(follower);
    fetch->ticket = follower->ticket;
    for (size_t i = 0; i < fetch->count; i++)
        fetch->items[i].asked = fetch->items[i].stream->position;
}

static void
make_call(const struct feed_fetch *fetch, struct partition_call *call, struct link_window *window)
{
    const struct feed_follower *follower = fetch->follower;
    uint64_t begun_ns = skein_now_ns();
    uint64_t patience_ns = fetch->is_barrier ? timeout_ns(follower, TIMEOUT_ANSWER)
                                             : FEED_WAIT_NS + timeout_ns(follower, TIMEOUT_ROUND);
    partition_call_all(follower->partitions, call, 1, begun_ns + patience_ns);
    if (fetch->is_barrier)
        return;
    /* Only a reply that hit its size limit is used to measure the link, because the replica may
     * have delayed any other reply. */
    if (call->call.status < 0)
        *window = first_window(follower);
    else if (call->call.reply.count > 0 && call->call.reply.data[0] & FEED_MORE)
        link_window_note(window, call->call.reply.count, skein_now_ns() - begun_ns);
}

static enum feed_outcome
end_barrier(const struct feed_fetch *fetch, struct feed_stream *stream, enum feed_outcome outcome)
{
    /* Hold the stream after a split, because a child that this shard does not know yet may have
     * taken writes. */
    if (outcome == FEED_CURRENT && stream->position.generation > stream->generation)
        outcome = FEED_HELD;
    if (outcome == FEED_CURRENT)
        feed_tickets_serve(&stream->tickets, fetch->ticket);
    stream->route.has_failed = outcome > FEED_BEHIND && feed_tickets_are_open(&stream->tickets);
    return outcome;
}

/* Takes one partition's reply, and decides how that partition is asked next. */
static enum feed_outcome
take(const struct feed_fetch *fetch, const struct fetch_item *item, int status, struct bytes body,
     bool accepts_gap)
{
    struct feed_stream *stream = item->stream;
    struct feed_route *route = &stream->route;
    const struct feed_reply reply = {fetch->interest, fetch->version, item->asked, status, body};
    uint32_t generation = stream->position.generation;
    if (!route->is_open || skein_cancelled())
        return FEED_FAILED;
    enum feed_outcome outcome = fetch->follower->ops->take(stream, &reply, accepts_gap);
    if (outcome <= FEED_BEHIND)
        fetch->follower->in_touch_ns = skein_now_ns();
    if (fetch->is_barrier)
        outcome = end_barrier(fetch, stream, outcome);
    /* Wake the follower after a fence, because the children's streams may start and this stream may
     * end. */
    if (stream->position.generation != generation)
        skein_wake_one(&fetch->follower->wake);
    if (outcome != FEED_FAILED)
        route->failing_since_ns = 0;
    if (!is_in_charge(fetch, stream))
        return outcome;
    if (outcome == FEED_FAILED && route->failing_since_ns == 0)
        route->failing_since_ns = skein_now_ns();
    if (outcome > FEED_BEHIND || !(body.data[0] & FEED_LEADS)) {
        route->source = NULL;
    } else if (!route->source && may_share(route)) {
        sometimes("feed.shared_again");
        route->share_ns = skein_deadline_in(SHARE_PAUSE_NS);
        route->source = find_source(stream);
    }
    return outcome;
}

/* ---- separate requests ---- */

/* Asks the replica on @node. If @node is 0, it asks the leader, provided that is reachable. */
static enum feed_outcome
ask_replica(struct feed_fetch *fetch, uint32_t node, bool accepts_gap)
{
    struct feed_stream *stream = fetch->items->stream;
    uint8_t request[FEED_REQUEST_BYTES];
    note_wishes(fetch);
    bool seeks_leader =
        may_share(&stream->route) && partition_shard_map(fetch->follower->partitions);
    feed_store_request(request, fetch->follower->ops->service,
                       fetch->interest | (seeks_leader ? FEED_SEEKS_LEADER : 0), stream->position,
                       stream->route.window.bytes);
    /* Any replica may supply a first position. That needs no leader, so a subscription during an
     * election misses nothing. */
    bool anywhere = stream->position.generation == FEED_UNKNOWN && !fetch->is_barrier;
    struct partition_call call = {PARTITION_SERVE,
                                  stream->id,
                                  node,
                                  {.kind = REPLICA_READ,
                                   .level = anywhere ? REPLICA_STALE : REPLICA_LINEARIZABLE,
                                   .command = bytes_borrow(request, sizeof(request))}};
    make_call(fetch, &call, &stream->route.window);
    enum feed_outcome outcome =
        take(fetch, fetch->items, call.call.status, call.call.reply, accepts_gap);
    bytes_unref(&call.call.reply);
    return outcome;
}

/* Asks the other replicas for the missing records. A replica that has restarted or has been sent
 * a snapshot lacks records that another may still have. Returns false if no replica has them. */
static bool
search_replicas(struct feed_fetch *fetch)
{
    const struct feed_stream *stream = fetch->items->stream;
    struct partition_map *map = partition_map_ref(partition_shard_map(fetch->follower->partitions));
    struct partition *partition = partition_map_find(map, stream->id);
    const struct feed_position begin = stream->position;
    uint64_t until_ns = skein_deadline_in(timeout_ns(fetch->follower, TIMEOUT_FAILOVER));
    bool has_hope = true, has_found = false;
    while (has_hope && !has_found && skein_now_ns() < until_ns &&
           skein_sleep(skein_deadline_in(FEED_RETRY_NS)) == 0) {
        has_hope = false;
        for (uint32_t i = 0; i < map->node_count && !has_found; i++) {
            const struct partition_node *node = &map->nodes[i];
            if (partition_is_home(map, partition) ? node->flags & PARTITION_NODE_ROOT
                                                  : !!partition_holder(partition, node->peer.node))
                has_hope |= ask_replica(fetch, node->peer.node, false) != FEED_GAP;
            has_found = feed_precedes(begin, stream->position);
        }
    }
    partition_map_unref(map);
    return has_found;
}

static void
ask_alone(struct feed_fetch *fetch)
{
    struct feed_follower *follower = fetch->follower;
    skein_assert(fetch->count == 1);
    enum feed_outcome outcome = ask_replica(fetch, 0, false);
    if (!is_in_charge(fetch, fetch->items->stream))
        return;
    if (outcome == FEED_GAP && !fetch->is_barrier && !search_replicas(fetch))
        outcome = ask_replica(fetch, 0, true);
    if (outcome <= FEED_BEHIND)
        return;
    if (follower->ops->on_removed && partition_is_removed(follower->partitions))
        follower->ops->on_removed(follower);
    (void)!skein_sleep(skein_deadline_in(FEED_RETRY_NS));
}

/* ---- the streams of a source ---- */

static void
put_shared_request(const struct feed_fetch *fetch, struct wire_writer *out)
{
    const struct feed_follower_ops *ops = fetch->follower->ops;
    wire_put_u8(out, ops->shared_service);
    wire_store(wire_put_space(out, 5), fetch->interest, 5);
    wire_put_u32(out, (uint32_t)fetch->source->window.bytes);
    wire_put_u64(out, fetch->source->reader);
    if (ops->put_filter)
        ops->put_filter(fetch->follower, fetch->source->known_version, out);
    for (size_t i = 0; i < fetch->count; i++) {
        wire_put_u32(out, fetch->items[i].stream->id);
        feed_put_position(out, fetch->items[i].asked);
    }
}

/* Returns false if the reply is malformed. */
static bool
take_shared_reply(const struct feed_fetch *fetch, struct bytes reply)
{
    struct wire_reader in = wire_reader_of(reply.data, reply.count);
    size_t count = 0;
    for ((void)wire_get_u8(&in); wire_left(&in) > 0; count++) {
        uint32_t place = wire_get_u32(&in), bytes = wire_get_u32(&in);
        const uint8_t *body = wire_get_raw(&in, bytes);
        if (in.failed || place >= fetch->count)
            return false;
        (void)take(fetch, &fetch->items[place], 0, bytes_borrow(body, bytes), false);
    }
    if (count < fetch->count) /* the omitted partitions have leaders, but no new records */
        fetch->follower->in_touch_ns = skein_now_ns();
    return !in.failed;
}

static void
ask_source(struct feed_fetch *fetch)
{
    struct feed_source *source = fetch->source;
    struct wire_writer request = {0};
    bool has_whole_filter = source->known_version == 0;
    note_wishes(fetch);
    put_shared_request(fetch, &request);
    /* The request is addressed to the first partition only to select the shard, so that partition
     * need not have a leader. */
    struct partition_call call = {PARTITION_SERVE,
                                  fetch->items->stream->id,
                                  source->node,
                                  {.kind = REPLICA_READ,
                                   .level = REPLICA_STALE,
                                   .command = bytes_borrow(request.data, request.count)},
                                  .fails_fast = true};
    make_call(fetch, &call, &source->window);
    if (call.call.status == -SKEIN_ENOTFOUND && !has_whole_filter) {
        source->known_version = 0;
    } else if (call.call.status == 0 && take_shared_reply(fetch, call.call.reply)) {
        source->known_version = amount_max(source->known_version, fetch->version);
    } else {
        for (size_t i = 0; i < fetch->count; i++)
            (void)take(fetch, &fetch->items[i], -SKEIN_ENOLEADER, (struct bytes){0}, false);
    }
    bytes_unref(&call.call.reply);
    wire_writer_deinit(&request);
}

/* ---- fibers ---- */

static struct feed_fetch *
fetch_new(const struct feed_stream *stream, bool is_barrier)
{
    struct feed_fetch *fetch = mem_alloc(sizeof(*fetch));
    *fetch = (struct feed_fetch){stream->follower, stream->route.source, is_barrier};
    note_wishes(fetch);
    return fetch;
}

static void
fetch_add(struct feed_fetch *fetch, struct feed_stream *stream)
{
    skein_assert(stream->route.is_open && stream->route.source == fetch->source);
    mem_grow(&fetch->items, &fetch->capacity, fetch->count, sizeof(*fetch->items));
    fetch->items[fetch->count++] = (struct fetch_item){stream};
    *slot_of(fetch, stream) = fetch;
}

static void
fetch_free(struct feed_fetch *fetch)
{
    for (size_t i = 0; i < fetch->count; i++)
        if (*slot_of(fetch, fetch->items[i].stream) == fetch)
            *slot_of(fetch, fetch->items[i].stream) = NULL;
    mem_free(fetch->items);
    mem_free(fetch);
}

static bool
keeps_polling(const struct feed_fetch *fetch)
{
    for (size_t i = 0; i < fetch->count; i++)
        if (!is_in_charge(fetch, fetch->items[i].stream))
            return false;
    return !fetch->is_barrier && !skein_cancelled();
}

static void
fetch_main(void *arg)
{
    struct feed_fetch *fetch = arg;
    do {
        if (fetch->source)
            ask_source(fetch);
        else
            ask_alone(fetch);
    } while (keeps_polling(fetch));
    skein_wake_one(&fetch->follower->wake);
    fetch_free(fetch);
}

/* Starts the fiber of @fetch, which may be NULL. False if the fiber cannot be started. */
static bool
launch(struct feed_fetch *fetch)
{
    if (!fetch ||
        skein_spawn(&fetch->follower->fetches, "feed", fetch_main, fetch, SKEIN_STACK_SMALL) == 0)
        return true;
    fetch_free(fetch);
    return false;
}

static bool
launch_alone(struct feed_stream *stream, bool is_barrier)
{
    struct feed_fetch *fetch = fetch_new(stream, is_barrier);
    fetch_add(fetch, stream);
    return launch(fetch);
}

/* ---- what is due ---- */

/* No client needs the stream's records any more. If a client needs them later, the stream restarts
 * at the end of the feed. */
static void
close_route(struct feed_stream *stream)
{
    stream->route = (struct feed_route){.window = stream->route.window};
    stream->position.generation = FEED_UNKNOWN;
    stream->follower->ops->on_unwanted(stream);
    if (feed_tickets_are_open(&stream->tickets))
        feed_tickets_serve(&stream->tickets, stream->tickets.wanted);
}

/* A poll that does not ask for newly wanted records is replaced. Otherwise those records would wait
 * until the old poll is answered. */
static bool
needs_poll(const struct feed_stream *stream, uint64_t interest)
{
    const struct feed_fetch *poll = stream->route.poll;
    return !poll || poll->source != stream->route.source || interest & ~poll->interest ||
           poll->version < stream->version_min;
}

/* Detaches the stream from its source if the leader has changed or is silent. Otherwise a
 * hanging leader would hold the barrier until its deadline, long after this shard's other calls
 * or the failure detector have noticed. */
static void
leave_former_leader(struct feed_stream *stream)
{
    struct feed_follower *follower = stream->follower;
    struct partition_shard *partitions = follower->partitions;
    uint32_t leader = partition_leader(
        partitions, partition_map_find(partition_shard_map(partitions), stream->id));
    uint64_t until_ns = 0;
    if (leader == stream->route.source->node)
        until_ns = follower->ops->await_answer(follower, leader, stream->tickets.since_ns);
    if (until_ns != 0) {
        follower->tend_ns = amount_min(follower->tend_ns, until_ns);
        return;
    }
    stream->route.source = NULL;
    stream->route.barrier = NULL;
}

static bool
tend_stream(struct feed_stream *stream, uint64_t interest)
{
    struct feed_route *route = &stream->route;
    const struct feed_follower_ops *ops = stream->follower->ops;
    if (!route->is_open && ops->awaits_parent && ops->awaits_parent(stream))
        return true;
    if (!route->is_open)
        *route = (struct feed_route){.is_open = true,
                                     .source = find_source(stream),
                                     .window = first_window(stream->follower)};
    if (route->source && feed_tickets_are_open(&stream->tickets))
        leave_former_leader(stream);
    struct feed_source *source = route->source;
    bool needs_barrier = feed_tickets_are_open(&stream->tickets) && !route->barrier;
    /* version_min is raised only once per barrier, so that a burst of subscriptions shares one new
     * poll. */
    if (needs_barrier)
        stream->version_min = amount_max(stream->version_min, stream->next_version);
    if (!source)
        return (!needs_poll(stream, interest) || launch_alone(stream, false)) &&
               (!needs_barrier || launch_alone(stream, true));
    if (!source->next_poll && needs_poll(stream, interest))
        source->next_poll = fetch_new(stream, false);
    if (!source->next_barrier && needs_barrier)
        source->next_barrier = fetch_new(stream, true);
    if (needs_barrier)
        fetch_add(source->next_barrier, stream);
    return true;
}

uint64_t
feed_follower_tend(struct feed_follower *follower)
{
    uint64_t interest = follower->ops->interest(follower);
    bool has_fibers = true;
    follower->tend_ns = SKEIN_NEVER;
    for (uint32_t id = 0; id < follower->stream_count; id++) {
        struct feed_stream *stream = follower->streams[id];
        if (stream && (!follower->ops->is_wanted || follower->ops->is_wanted(stream)))
            has_fibers &= tend_stream(stream, interest);
        else if (stream)
            close_route(stream);
    }
    /* A source's new poll ends its old poll, so it must include all of the source's streams. */
    for (uint32_t id = 0; id < follower->stream_count; id++) {
        struct feed_stream *stream = follower->streams[id];
        if (stream && stream->route.source && stream->route.source->next_poll)
            fetch_add(stream->route.source->next_poll, stream);
    }
    list_for_each (link, &follower->sources) {
        struct feed_source *source = LIST_ENTRY(link, struct feed_source, link);
        has_fibers &= launch(source->next_poll);
        has_fibers &= launch(source->next_barrier);
        source->next_poll = source->next_barrier = NULL;
    }
    return has_fibers ? follower->tend_ns : skein_deadline_in(FEED_RETRY_NS);
}

void
feed_follower_stop(struct feed_follower *follower)
{
    skein_scope_cancel(&follower->fetches);
    skein_scope_join(&follower->fetches);
    list_for_each_safe (link, &follower->sources)
        mem_free(LIST_ENTRY(link, struct feed_source, link));
    list_init(&follower->sources);
}
