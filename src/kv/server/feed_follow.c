/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a node hears of every write while it has subscribers or caching clients (kv/server/feed.h).
 *
 * A partition whose replica is in the layout reports each entry at once (notify.c). Any other has a
 * stream, which polls its feed. A round brings all of them up to date.
 *
 * Polls and rounds overlap. A stream's position decides which of their records are new. After a
 * round that fails, every client drops its whole cache. After a gap, subscribers are closed.
 */
#include "base/link_window.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "cluster/partition/node.h"
#include "kv/command/service.h"
#include "kv/server/server.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "skein/shard.h"

#define ROUND_NS (1000 * MS_NS)
#define POLL_NS (KV_FEED_WAIT_NS + 700 * MS_NS)
#define RETRY_NS (10 * MS_NS)
#define OLDER_RETRY_NS (200 * MS_NS)
/* The pause between two checks grows with the partitions, so that their cost is bounded. */
#define CHECK_NS (200 * MS_NS)
#define CHECK_NS_PER_PART (MS_NS / 2)
#define FLUSH_HOLD_NS (100 * MS_NS)
#define IDLE_NS (5000 * MS_NS)
#define CUT_OFF_NS (30000 * MS_NS)
#define SEARCH_NS (3000 * MS_NS)
#define REQUEST_BYTES (6 + KV_FEED_POSITION_BYTES + 4)
#define UNKNOWN UINT32_MAX /* as the generation of a position, which no record follows */

struct kv_stream {
    struct kv_server *server;
    uint32_t id, first_slot;
    uint32_t generation; /* by this shard's map */
    /* The stream that it was split from, and the generation of that fence. */
    const struct kv_stream *parent;
    uint32_t birth;
    /* Every child that it has had since this generation names it as its parent. */
    uint32_t traced_since;
    struct kv_feed_position position; /* everything up to here is delivered */
    struct link_window window;        /* the size of a reply */
    bool is_empty;                    /* it has handed all its slots to a child */
    bool is_relayed;                  /* as KV_FEED_RELAYED, so a gap loses no message */
    bool is_polled;
    bool was_answered; /* since close_if_cut_off last asked */
};

enum outcome { CURRENT, BEHIND, HELD, GAP, OLDER, FAILED };

/* The bits of a request, with the event mask above them. */
static uint64_t
interest_of(const struct kv_server *server)
{
    bool is_subscribed = server->pubsub.client_count || server->follower.joining_count;
    return (server->tracking.tracker_count ? KV_FEED_CHANGES : 0) |
           (is_subscribed ? KV_FEED_SUBSCRIBED | (uint64_t)server->pubsub.event_mask << 8 : 0);
}

static void
lose(struct kv_server *server)
{
    kv_pubsub_report_gap(server);
    kv_tracking_invalidate(server, NULL, 0);
}

/* ---- streams and splits ---- */

/* A reply's messages are all queued before any is sent, so they must not fill an outbox. */
static struct link_window
first_window(const struct kv_server *server)
{
    uint64_t bytes_max = KV_FEED_REPLY_BYTES_MAX;
    while (bytes_max > KV_FEED_REPLY_BYTES_MIN && bytes_max > server->pubsub.outbox_bytes_max / 4)
        bytes_max /= 2;
    return link_window_of(KV_FEED_REPLY_BYTES_MIN, bytes_max);
}

static struct kv_stream *
add_stream(struct kv_server *server, uint32_t id, uint32_t first_slot)
{
    struct kv_follower *follower = &server->follower;
    if (id >= follower->stream_count)
        follower->streams = mem_realloc(follower->streams, (id + 1) * sizeof(struct kv_stream *));
    while (id >= follower->stream_count)
        follower->streams[follower->stream_count++] = NULL;
    struct kv_stream *stream = follower->streams[id] = mem_alloc(sizeof(*stream));
    *stream = (struct kv_stream){server, id, first_slot, .position.generation = UNKNOWN,
                                 .window = first_window(server)};
    return stream;
}

/* A child has a higher number than its parent, and takes over the slots from its first on. */
static struct kv_stream *
owner_of(const struct kv_follower *follower, uint32_t slot)
{
    struct kv_stream *owner = NULL;
    for (uint32_t id = 0; id < follower->stream_count; id++) {
        struct kv_stream *one = follower->streams[id];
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

/* Whether @next has come with the same fence as @previous, which is new in @map too. Had it been
 * split from @previous, both would have a later generation. */
static bool
is_sibling(struct partition_map *map, const struct kv_stream *previous,
           const struct partition *next)
{
    return previous->id + 1 == next->id &&
           (next->generation == previous->birth ||
            partition_map_find(map, previous->id)->generation == previous->birth);
}

/* Repeats the splits that have led to the map, in their order, to find where each child begins. */
static void
adopt_map(struct kv_server *server)
{
    struct kv_follower *follower = &server->follower;
    struct partition_map *map = partition_shard_map(server->partitions);
    uint32_t known_count = follower->stream_count;
    for (uint32_t id = known_count; id < map->next_id; id++) {
        const struct partition *partition = partition_map_find(map, id);
        if (!partition || partition_is_child(map, partition))
            continue;
        uint32_t slot = first_slot_of(partition);
        struct kv_stream *parent = known_count ? owner_of(follower, slot) : NULL;
        struct kv_stream *stream = add_stream(server, id, slot);
        if (!parent)
            continue;
        /* The child begins at the fence, and what its keys caused before that was never read. */
        if (parent->position.generation == UNKNOWN)
            lose(server);
        if (parent->id >= known_count && is_sibling(map, parent, partition)) {
            stream->parent = parent->parent;
            stream->birth = parent->birth;
        } else {
            stream->parent = parent;
            stream->birth = ++parent->generation;
        }
        stream->generation = stream->birth;
        stream->position = (struct kv_feed_position){stream->birth, 0};
        stream->is_relayed = parent->is_relayed;
    }
    bool has_orphans = known_count == 0;
    for (const struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        skein_assert(one->id < follower->stream_count && follower->streams[one->id]);
        struct kv_stream *stream = follower->streams[one->id];
        /* This node has also missed an aborted split or a recovery, and cannot tell when. */
        if (known_count && one->id >= known_count && stream->generation != one->generation) {
            stream->parent = NULL;
            stream->position.generation = UNKNOWN;
            has_orphans = true;
            lose(server);
        }
        stream->generation = one->generation;
        stream->is_empty = partition_is_empty(map, one);
    }
    for (uint32_t i = 0; has_orphans && i < map->count; i++)
        follower->streams[map->partitions[i].id]->traced_since = map->partitions[i].generation;
}

/* An empty partition is followed only up to its last fence, and not at all from an unknown place.
 */
static bool
has_ended(const struct kv_stream *stream)
{
    return stream->is_empty && stream->position.generation >= stream->generation;
}

/* What happened to a key before a split is delivered before what happened after it. */
static bool
awaits_parent(const struct kv_stream *stream)
{
    for (; stream->parent; stream = stream->parent)
        if (stream->parent->position.generation < stream->birth)
            return true;
    return false;
}

/* After a split both halves have all keys for a while, and both would report an expiry. */
static bool
owned(const struct kv_stream *stream, uint32_t generation, struct kv_arg key)
{
    const struct kv_server *server = stream->server;
    const struct kv_stream *owner =
        server->follower.streams[kv_layout_owner(server->layout, kv_slot(key))->id];
    while (owner != stream && owner->parent && owner->birth > generation)
        owner = owner->parent;
    return owner == stream;
}

/* ---- replies ---- */

static void
deliver(const struct kv_stream *stream, uint32_t generation, const struct kv_feed_record *record)
{
    bool is_change = record->kind == KV_FEED_CHANGE || record->kind == KV_FEED_CHANGE_OF_ALL;
    bool is_event = record->kind > KV_FEED_CHANGE_OF_ALL;
    /* Its key may now belong to a child whose stream has skipped what came next. */
    if (!is_change && generation < stream->traced_since)
        kv_pubsub_report_gap(stream->server);
    else if (!is_event || owned(stream, generation, record->text))
        kv_notify_deliver(stream->server, record);
}

static enum outcome
take_records(struct kv_stream *stream, struct wire_reader *in, struct kv_feed_position end)
{
    const struct kv_feed_position begin = stream->position;
    struct kv_feed_position at = begin;
    struct kv_feed_record record;
    while (kv_feed_next(in, &record, &at)) {
        /* Beyond a fence only the next map tells whose keys these are. */
        if (at.generation > stream->generation)
            return HELD;
        if (!kv_feed_precedes(begin, at))
            continue;
        stream->position = at;
        if (record.kind != KV_FEED_ENTRY)
            deliver(stream, at.generation, &record);
    }
    if (in->failed)
        return FAILED;
    if (kv_feed_precedes(stream->position, end))
        stream->position = end;
    return CURRENT;
}

/* Version 0.2.0 has no feed. Its partition relays, and whatever a feed has later is new. */
static enum outcome
take_refusal(struct kv_stream *stream)
{
    stream->is_relayed = true;
    if (stream->position.generation == UNKNOWN || stream->position.generation < stream->generation)
        stream->position = (struct kv_feed_position){stream->generation, 0};
    return OLDER;
}

/* With @accepts_gap, a gap closes the subscribers. */
static enum outcome
take_reply(struct kv_stream *stream, const struct replica_call *call, bool accepts_gap)
{
    struct kv_server *server = stream->server;
    struct wire_reader in = wire_reader_of(call->reply.data, call->reply.count);
    uint8_t flags = wire_get_u8(&in);
    struct kv_feed_position end = kv_feed_get_position(&in);
    struct wire_reader request = wire_reader_of(call->command.data + 6, KV_FEED_POSITION_BYTES);
    bool lacks[KV_FEED_CLASSES];
    for (unsigned i = 0; i < KV_FEED_CLASSES; i++)
        lacks[i] = kv_feed_precedes(stream->position, kv_feed_get_position(&in));
    if (call->status == -SKEIN_EPROTO && !awaits_parent(stream))
        return take_refusal(stream);
    if (call->status < 0 || in.failed || skein_cancelled())
        return FAILED;
    if (stream->position.generation == UNKNOWN) {
        stream->position = end;
        lose(server); /* for clients that could not wait for this */
        return BEHIND;
    }
    if (awaits_parent(stream))
        return HELD;
    /* The request was made before the stream had a position, or before more was wanted. */
    if (kv_feed_precedes(stream->position, kv_feed_get_position(&request)) ||
        interest_of(server) & ~wire_load(call->command.data + 1, 5))
        return BEHIND;
    stream->is_relayed |= flags & KV_FEED_RELAYED;
    if (server->pubsub.client_count && !stream->is_relayed &&
        (lacks[KV_FEED_OF_MESSAGES] || (lacks[KV_FEED_OF_EVENTS] && server->pubsub.event_mask))) {
        if (!accepts_gap)
            return GAP;
        kv_pubsub_report_gap(server);
    }
    stream->is_relayed = flags & KV_FEED_RELAYED;
    if (lacks[KV_FEED_OF_CHANGES])
        kv_tracking_invalidate(server, NULL, 0);
    enum outcome outcome = take_records(stream, &in, end);
    return outcome == CURRENT && flags & KV_FEED_MORE ? BEHIND : outcome;
}

/* ---- polling ---- */

static struct partition_call
call_for(const struct kv_stream *stream, uint64_t interest, uint8_t request[REQUEST_BYTES])
{
    /* A first position needs no leader, so that a subscription during an election misses nothing.
     */
    bool anywhere = stream->position.generation == UNKNOWN && !(interest & KV_FEED_BARRIER);
    request[0] = KV_SERVE_FEED;
    wire_store(request + 1, interest, 5);
    kv_feed_store_position(request + 6, stream->position);
    wire_store(request + 6 + KV_FEED_POSITION_BYTES, stream->window.bytes, 4);
    return (struct partition_call){PARTITION_SERVE,
                                   stream->id,
                                   0,
                                   {.kind = REPLICA_READ,
                                    .level = anywhere ? REPLICA_STALE : REPLICA_LINEARIZABLE,
                                    .command = bytes_borrow(request, REQUEST_BYTES)}};
}

/* @node 0 is the leader, as far as it can be reached. */
static enum outcome
poll_at(struct kv_stream *stream, uint32_t node, bool accepts_gap)
{
    uint8_t request[REQUEST_BYTES];
    uint64_t interest = interest_of(stream->server);
    struct partition_call call = call_for(stream, interest, request);
    call.node = node;
    stream->server->follower.polled_interest &= interest;
    uint64_t begun_ns = skein_now_ns();
    partition_call_all(stream->server->partitions, &call, 1, begun_ns + POLL_NS);
    /* Only a full reply shows the link's time, because the replica may have held any other. */
    if (call.call.status < 0)
        stream->window = first_window(stream->server);
    else if (call.call.reply.count > 0 && call.call.reply.data[0] & KV_FEED_MORE)
        link_window_note(&stream->window, call.call.reply.count, skein_now_ns() - begun_ns);
    enum outcome outcome = take_reply(stream, &call.call, accepts_gap);
    bytes_unref(&call.call.reply);
    return outcome;
}

/* A replica that has restarted or has been sent a snapshot lacks what another may still have.
 * False if none does. */
static bool
search_replicas(struct kv_stream *stream)
{
    struct partition_map *map = partition_map_ref(partition_shard_map(stream->server->partitions));
    struct partition *partition = partition_map_find(map, stream->id);
    const struct kv_feed_position begin = stream->position;
    uint64_t until_ns = skein_deadline_in(SEARCH_NS);
    bool has_hope = true, has_found = false;
    while (has_hope && !has_found && skein_now_ns() < until_ns &&
           skein_sleep(skein_deadline_in(RETRY_NS)) == 0) {
        has_hope = false;
        for (uint32_t i = 0; i < map->node_count && !has_found; i++) {
            const struct partition_node *node = &map->nodes[i];
            if (partition_is_home(map, partition) ? node->flags & PARTITION_NODE_ROOT
                                                  : !!partition_holder(partition, node->peer.node))
                has_hope |= poll_at(stream, node->peer.node, false) != GAP;
            has_found = kv_feed_precedes(begin, stream->position);
        }
    }
    partition_map_unref(map);
    return has_found;
}

static void
poll_main(void *arg)
{
    struct kv_stream *stream = arg;
    skein_assert(stream->is_polled);
    while (!skein_cancelled() && !has_ended(stream)) {
        enum outcome outcome = awaits_parent(stream) ? HELD : poll_at(stream, 0, false);
        stream->was_answered |= outcome <= BEHIND || outcome == OLDER;
        if (outcome == GAP && !search_replicas(stream))
            outcome = poll_at(stream, 0, true);
        /* A removed member keeps running, but no replica will answer it again. */
        if (outcome > BEHIND && partition_is_removed(stream->server->partitions))
            kv_pubsub_report_gap(stream->server);
        if (outcome > BEHIND)
            (void)!skein_sleep(skein_deadline_in(outcome == OLDER ? OLDER_RETRY_NS : RETRY_NS));
    }
    stream->is_polled = false;
}

static void
stop_polls(struct kv_follower *follower)
{
    skein_scope_cancel(&follower->polls);
    skein_scope_join(&follower->polls);
    skein_scope_init(&follower->polls);
    follower->polled_interest = UINT64_MAX;
}

static void
tend_polls(struct kv_server *server)
{
    struct kv_follower *follower = &server->follower;
    /* A poll that asks for too little would hold up the rest until it is answered. */
    if (interest_of(server) & ~follower->polled_interest)
        stop_polls(follower);
    if (follower->stream_count == 0 && server->layout->epoch)
        adopt_map(server);
    for (uint32_t id = 0; id < follower->stream_count; id++) {
        struct kv_stream *stream = follower->streams[id];
        if (stream && !stream->is_polled && !has_ended(stream))
            stream->is_polled =
                skein_spawn(&follower->polls, "feed", poll_main, stream, SKEIN_STACK_SMALL) == 0;
    }
}

/* ---- rounds ---- */

/* Asks each stream that is not in @done yet. Returns the worst outcome. */
static enum outcome
ask_streams(struct kv_server *server, bool *done, uint32_t stream_count, uint64_t deadline_ns)
{
    struct kv_stream **const *streams = &server->follower.streams; /* a new map may move them */
    struct partition_call *calls = mem_alloc(stream_count * (sizeof(*calls) + REQUEST_BYTES));
    uint8_t(*requests)[REQUEST_BYTES] = (void *)(calls + stream_count);
    uint64_t interest = interest_of(server) | KV_FEED_BARRIER;
    enum outcome worst = CURRENT;
    uint32_t count = 0;
    for (uint32_t id = 0; id < stream_count; id++)
        if ((*streams)[id] && !done[id] && !has_ended((*streams)[id]))
            calls[count++] = call_for((*streams)[id], interest, requests[id]);
    partition_call_all(server->partitions, calls, count, deadline_ns);
    for (struct partition_call *call = calls; call < calls + count; call++) {
        struct kv_stream *stream = (*streams)[call->partition];
        enum outcome outcome = take_reply(stream, &call->call, false);
        bytes_unref(&call->call.reply);
        if (outcome == OLDER)
            kv_tracking_invalidate(server, NULL, 0);
        /* Behind a fence, a child that this shard does not know may have taken writes. */
        if (outcome == CURRENT && stream->position.generation > stream->generation)
            outcome = HELD;
        done[stream->id] = outcome == CURRENT || outcome == OLDER;
        worst = !done[stream->id] && outcome > worst ? outcome : worst;
    }
    mem_free(calls);
    return worst;
}

static bool
make_round(struct kv_server *server)
{
    uint64_t deadline_ns = skein_deadline_in(ROUND_NS);
    enum outcome outcome = BEHIND;
    uint32_t count = 0;
    bool *done = NULL;
    /* A node that lags still forwards reads, so each failure counts. */
    if (server->layout->parts->replica)
        return kv_server_catch_up(server, ROUND_NS) == 0;
    while (outcome != CURRENT || count < server->follower.stream_count) {
        if (skein_now_ns() >= deadline_ns ||
            (outcome > BEHIND && skein_sleep(skein_deadline_in(RETRY_NS)) < 0))
            break;
        done = mem_realloc(done, server->follower.stream_count);
        while (count < server->follower.stream_count)
            done[count++] = false;
        outcome = ask_streams(server, done, count, deadline_ns);
    }
    mem_free(done);
    return outcome == CURRENT && count == server->follower.stream_count;
}

/* A node cannot tell a long outage from a removal that it has missed, after which its subscribers
 * would wait for ever. One partition that answers suffices, so that the outage of another does not
 * disturb all subscribers. @in_touch_ns is when the node last had no reason for that doubt. */
static void
close_if_cut_off(struct kv_server *server, bool was_idle, uint64_t *in_touch_ns)
{
    struct replica_status own = {.phase = REPLICA_RUNNING};
    if (server->layout->parts->replica)
        replica_status(server->layout->parts->replica, &own);
    bool is_in_touch = own.leader_node != 0;
    for (uint32_t id = 0; id < server->follower.stream_count; id++) {
        struct kv_stream *stream = server->follower.streams[id];
        if (!stream)
            continue;
        is_in_touch |= stream->was_answered;
        stream->was_answered = false;
    }
    if (is_in_touch || server->pubsub.client_count == 0) {
        *in_touch_ns = skein_now_ns();
    } else if (skein_now_ns() - *in_touch_ns >= CUT_OFF_NS) {
        sometimes("pubsub.closed_when_cut_off");
        kv_pubsub_report_gap(server);
        *in_touch_ns = skein_now_ns();
    }
    /* It may never be admitted, and its subscribers should go to a node that is. */
    if (was_idle && server->pubsub.client_count &&
        (own.phase == REPLICA_JOINING || own.phase == REPLICA_FORMING))
        kv_pubsub_report_gap(server);
}

static void
follower_main(void *arg)
{
    struct kv_server *server = arg;
    struct kv_follower *follower = &server->follower;
    uint64_t in_touch_ns = skein_now_ns();
    for (int rc = 0; !skein_cancelled() && (rc == 0 || interest_of(server));) {
        tend_polls(server);
        if (server->tracking.tracker_count || follower->wanted_count > follower->ended_count) {
            follower->begun_count++;
            if (!make_round(server) && !skein_cancelled())
                kv_tracking_invalidate(server, NULL, 0);
            kv_tracking_release_flush(server, FLUSH_HOLD_NS);
            follower->ended_count++;
            skein_assert(follower->ended_count == follower->begun_count);
            skein_wake_all(&follower->ended);
            tend_polls(server);
        }
        uint64_t pause_ns = server->tracking.tracker_count
                                ? CHECK_NS + server->layout->count * CHECK_NS_PER_PART
                                : IDLE_NS;
        rc = follower->wanted_count > follower->ended_count
                 ? 0
                 : skein_wait(&follower->wanted, skein_deadline_in(pause_ns));
        close_if_cut_off(server, rc == -SKEIN_ETIMEDOUT, &in_touch_ns);
        /* This suspends, so the loop looks again whether a client has come. */
        if (rc < 0 && !interest_of(server))
            stop_polls(follower);
    }
    if (skein_cancelled())
        stop_polls(follower);
    while (follower->stream_count > 0) {
        struct kv_stream *stream = follower->streams[--follower->stream_count];
        skein_assert(!stream || !stream->is_polled);
        mem_free(stream);
    }
    mem_free(follower->streams);
    follower->streams = NULL;
    follower->is_running = false;
    skein_wake_all(&follower->ended);
}

bool
kv_follower_start(struct kv_server *server)
{
    struct kv_follower *follower = &server->follower;
    if (!follower->is_running && !server->stopping && interest_of(server))
        follower->is_running =
            skein_spawn(&server->scope, "follower", follower_main, server, SKEIN_STACK_SMALL) == 0;
    skein_wake_one(&follower->wanted);
    return follower->is_running;
}

void
kv_follower_on_map(struct kv_server *server, const struct kv_layout *old)
{
    if (old->epoch == 0 && interest_of(server) && !kv_follower_start(server))
        lose(server);
    if (!server->follower.is_running)
        return;
    /* Until this moment these replicas have reported at once, so their feeds go on from there. */
    for (const struct kv_part *part = old->parts; part < old->parts + old->count; part++)
        if (part->replica && partition_map_find(partition_shard_map(server->partitions), part->id))
            add_stream(server, part->id, part->slots.first)->position = (struct kv_feed_position){
                fence_generation(part->replica), control_figures(part->replica).applied_index};
    uint32_t known_count = server->follower.stream_count;
    adopt_map(server);
    /* A fence does not end a poll, and the child waits until its parent has reported it. */
    if (server->follower.stream_count > known_count)
        server->follower.wanted_count = server->follower.begun_count + 1;
    skein_wake_one(&server->follower.wanted);
}

/* Such a node has applied whatever it has acknowledged. */
static bool
leads_all(const struct kv_server *server)
{
    const struct kv_layout *layout = server->layout;
    for (const struct kv_part *part = layout->parts; part < layout->parts + layout->count; part++)
        if (!part->replica || !replica_leads(part->replica))
            return false;
    return true;
}

static void
await_round(struct kv_server *server)
{
    struct kv_follower *follower = &server->follower;
    uint64_t round = follower->begun_count + 1, deadline_ns = skein_deadline_in(ROUND_NS);
    if (!kv_follower_start(server))
        return;
    follower->wanted_count = round;
    while (follower->ended_count < round && follower->is_running &&
           skein_wait(&follower->ended, deadline_ns) == 0)
        continue;
}

void
kv_follower_catch_up(struct kv_server *server)
{
    if (!leads_all(server))
        await_round(server);
    kv_tracking_release_flush(server, 0);
}

static bool
has_positions(const struct kv_server *server)
{
    const struct kv_follower *follower = &server->follower;
    for (uint32_t id = 0; id < follower->stream_count; id++) {
        const struct kv_stream *stream = follower->streams[id];
        if (stream && stream->position.generation == UNKNOWN && !stream->is_empty)
            return false;
    }
    return follower->stream_count > 0 || server->layout->parts->replica;
}

void
kv_follower_join(struct kv_server *server)
{
    uint64_t until_ns = skein_deadline_in(server->options.command_timeout_ns);
    if (server->options.on_subscribe)
        server->options.on_subscribe(server->options.owner);
    server->follower.joining_count++;
    await_round(server);
    /* A position that came only later would close the subscriber. */
    while (server->partitions && !has_positions(server) && skein_now_ns() < until_ns &&
           skein_sleep(skein_deadline_in(RETRY_NS)) == 0 && !server->stopping)
        (void)kv_follower_start(server);
    server->follower.joining_count--;
}
