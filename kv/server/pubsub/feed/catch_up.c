/* SPDX-License-Identifier: Apache-2.0 */
/* Clients that wait for read barriers. Each client waits only for the partitions that it needs,
 * and skips a partition that is down. That partition's barrier stays open, and the partition
 * counts as up again once the barrier succeeds. */
#include "base/amount.h"
#include "base/audit_act.h"
#include "base/sometimes.h"
#include "kv/server/pubsub/feed/internal.h"
#include "kv/server/timeouts.h"
#include "replica/replica.h"

/* The failure detector can be wrong, so a partition reported as down gets this long to answer. */
#define GRACE_NS (100 * MS_NS)

struct wait {
    struct kv_follower *follower;
    const struct kv_slots *ranges;
    size_t range_count;
    uint64_t ticket, begun_ns;
    bool joins;
    uint64_t version; /* the version of the first filter that includes the topics being joined */
    bool has_missed;
};

/* ---- one partition ---- */

struct census {
    uint32_t voter_count, live_voter_count, live_count;
};

static void
count_node(struct census *census, struct partition_shard *shard, uint32_t node, bool votes)
{
    bool is_up = partition_node_is_up(shard, node);
    census->voter_count += votes;
    census->live_voter_count += votes && is_up;
    census->live_count += is_up;
}

static struct census
census_of(const struct kv_feed_stream *stream)
{
    struct partition_shard *shard = stream->follower->server->partitions;
    struct partition_map *map = partition_shard_map(shard);
    const struct partition *partition = partition_map_find(map, stream->base.id);
    struct census census = {0};
    for (uint32_t i = 0; i < partition->holder_count; i++)
        count_node(&census, shard, partition->holders[i].node,
                   partition->holders[i].role == PARTITION_VOTER);
    for (uint32_t i = 0; partition_is_home(map, partition) && i < map->node_count; i++)
        if (map->nodes[i].flags & PARTITION_NODE_ROOT)
            count_node(&census, shard, map->nodes[i].peer.node,
                       !(map->nodes[i].flags & PARTITION_NODE_LEARNER));
    return census;
}

bool
feed_has_live_majority(const struct kv_feed_stream *stream)
{
    struct census census = census_of(stream);
    return 2 * census.live_voter_count > census.voter_count;
}

/* The time at which the client gives up on @stream, whose barrier has been open since @since_ns. */
static uint64_t
deadline_of(const struct wait *wait, const struct kv_feed_stream *stream, uint64_t since_ns)
{
    struct census census = census_of(stream);
    /* Wait longer for the stream's first position, which any live replica can provide. If it
     * arrived only after the subscription, the subscriber would be closed. */
    if (wait->joins && stream->base.position.generation == FEED_UNKNOWN && census.live_count > 0)
        return since_ns + wait->follower->server->options.command_timeout_ns;
    if (!feed_has_live_majority(stream))
        return since_ns + GRACE_NS;
    if (stream->base.route.has_failed || feed_stream_awaits_parent(stream))
        return since_ns + timeouts_ns(kv_server_timeouts(wait->follower->server), TIMEOUT_ANSWER);
    /* The partition is only slow, as with a backlog, so each client gets the whole timeout. */
    return wait->begun_ns + timeouts_ns(kv_server_timeouts(wait->follower->server), TIMEOUT_ANSWER);
}

static bool
is_interrupted(const struct wait *wait)
{
    return wait->follower->is_ending || skein_cancelled() ||
           (wait->joins && wait->follower->server->stopping);
}

static void
want_stream(struct wait *wait, struct kv_feed_stream *stream)
{
    stream->base.next_version = amount_max(stream->base.next_version, wait->version);
    feed_tickets_want(&wait->follower->base, &stream->base.tickets, wait->ticket);
}

static void
await_stream(struct wait *wait, struct kv_feed_stream *stream)
{
    struct feed_tickets *tickets = &stream->base.tickets;
    while (tickets->served < wait->ticket && feed_tickets_are_open(tickets)) {
        uint64_t since_ns = amount_min(tickets->since_ns, wait->begun_ns), now_ns = skein_now_ns();
        uint64_t until_ns = since_ns + GRACE_NS;
        if (now_ns >= until_ns)
            until_ns = amount_min(deadline_of(wait, stream, since_ns), now_ns + GRACE_NS);
        if (now_ns >= until_ns || is_interrupted(wait)) {
            sometimes("feed.partition_left_out");
            wait->has_missed = true;
            return;
        }
        (void)!skein_wait(&tickets->changed, until_ns);
    }
}

/* Puts the subscription in force. If the stream's barrier has not begun, a poll without the new
 * topics is still in flight and must be replaced. */
static void
confirm_stream(struct wait *wait, struct kv_feed_stream *stream)
{
    stream->has_subscribers = true;
    if (stream->base.version_min >= wait->version)
        return;
    stream->base.version_min = wait->version;
    skein_wake_one(&wait->follower->base.wake);
}

/* ---- one client ---- */

static void
visit_streams(struct wait *wait, const struct kv_layout *layout,
              void (*visit)(struct wait *wait, struct kv_feed_stream *stream))
{
    for (size_t i = 0; i < wait->range_count; i++) {
        const struct kv_part *last = kv_layout_owner(layout, wait->ranges[i].last);
        for (const struct kv_part *part = kv_layout_owner(layout, wait->ranges[i].first);
             part <= last; part++) {
            struct kv_feed_stream *stream = kv_feed_stream_at(wait->follower, part->id);
            if (feed_is_wanted(stream))
                visit(wait, stream);
        }
    }
}

static void
await_streams(struct wait *wait)
{
    struct kv_server *server = wait->follower->server;
    wait->version = wait->joins ? wait->follower->filter.version : 0;
    /* Repeat if the map changed, because a new child may have taken writes before the wait
     * began. */
    for (bool is_done = false; !is_done;) {
        struct kv_layout *layout = kv_layout_ref(server->layout);
        wait->has_missed = false;
        visit_streams(wait, layout, want_stream);
        visit_streams(wait, layout, await_stream);
        is_done = layout == server->layout || wait->follower->is_ending;
        if (is_done && wait->joins)
            visit_streams(wait, layout, confirm_stream);
        kv_layout_unref(layout);
    }
}

/* Waits for the barrier of a layout without a partition map. If that barrier fails, follower.c
 * empties all client caches, so no failure is handled here. */
static void
await_fixed(struct wait *wait)
{
    struct feed_tickets *tickets = &wait->follower->fixed;
    feed_tickets_want(&wait->follower->base, tickets, wait->ticket);
    while (tickets->served < wait->ticket && !wait->follower->is_ending &&
           skein_wait(&tickets->changed,
                      wait->begun_ns + timeouts_ns(kv_server_timeouts(wait->follower->server),
                                                   TIMEOUT_ANSWER)) == 0)
        continue;
    wait->has_missed = tickets->served < wait->ticket;
}

/* Waits for the first partition map, because until then a data node has neither replicas nor
 * streams from which a subscriber could get messages. */
static void
await_map(const struct wait *wait)
{
    const struct kv_server *server = wait->follower->server;
    uint64_t until_ns = wait->begun_ns + server->options.command_timeout_ns;
    while (server->partitions && server->layout->epoch == 0 && skein_now_ns() < until_ns &&
           !is_interrupted(wait))
        (void)!skein_sleep(skein_deadline_in(FEED_RETRY_NS));
}

static void
run_wait(struct wait *wait)
{
    struct kv_follower *follower = wait->follower;
    wait->ticket = ++follower->base.ticket;
    wait->begun_ns = skein_now_ns();
    follower->waiter_count++;
    if (follower->server->layout->parts->replica)
        await_fixed(wait);
    else if (wait->joins)
        await_map(wait);
    if (follower->base.stream_count > 0 && !follower->is_ending)
        await_streams(wait);
    follower->waiter_count--;
    if (follower->is_ending)
        skein_wake_one(&follower->base.wake);
}

bool
kv_follower_catch_up(struct kv_server *server, const struct kv_slots *ranges, size_t count)
{
    struct wait wait = {.ranges = ranges, .range_count = count};
    if (kv_follower_start(server)) {
        wait.follower = server->follower;
        run_wait(&wait);
    }
    kv_tracking_release_flush(server, 0);
    return !wait.has_missed;
}

static bool
leads_all(const struct kv_server *server)
{
    const struct kv_layout *layout = server->layout;
    for (const struct kv_part *part = layout->parts; part < layout->parts + layout->count; part++)
        if (!part->replica || !replica_leads(part->replica))
            return false;
    return true;
}

bool
kv_follower_catch_up_own(struct kv_server *server, const struct kv_slots *ranges, size_t count)
{
    if (!leads_all(server))
        return kv_follower_catch_up(server, ranges, count);
    kv_tracking_release_flush(server, 0);
    return true;
}

/* The slots that the topics depend on. An ordinary channel depends on all slots, because a script
 * or a transaction can publish to it in any partition. **Ownership**: mem_free the result. */
static struct kv_slots *
ranges_of(enum kv_topic_kind kind, const struct kv_arg *names, uint32_t count, size_t *out_count)
{
    bool is_sharded = kind == KV_SHARD_CHANNEL && count > 0;
    *out_count = is_sharded ? count : 1;
    struct kv_slots *ranges = mem_alloc(*out_count * sizeof(*ranges));
    for (size_t i = 0; i < *out_count; i++)
        ranges[i] = is_sharded ? kv_slots_of(names[i]) : KV_SLOTS_ALL;
    return ranges;
}

void
kv_follower_drain(struct kv_server *server, enum kv_topic_kind kind, const struct kv_arg *names,
                  uint32_t count)
{
    size_t range_count;
    struct kv_slots *ranges = ranges_of(kind, names, count, &range_count);
    (void)kv_follower_catch_up(server, ranges, range_count);
    mem_free(ranges);
}

void
kv_follower_join(struct kv_server *server, enum kv_topic_kind kind, const struct kv_arg *names,
                 uint32_t count)
{
    struct feed_joiner joiner = {.kind = kind, .names = names, .count = count};
    struct wait wait = {feed_open(server), .joins = true};
    if (server->options.on_subscribe)
        server->options.on_subscribe(server->options.owner);
    if (!wait.follower)
        return;
    struct kv_slots *ranges = ranges_of(kind, names, count, &wait.range_count);
    wait.ranges = ranges;
    list_push_back(&wait.follower->joiners, &joiner.link);
    if (wait.follower->base.stream_count > 0)
        feed_want_topics(wait.follower, &joiner);
    run_wait(&wait);
    audit_act_if(kind != KV_SHARD_CHANNEL && count > 0, AUDIT_ACT_SUBSCRIBES, NULL, wait.follower,
                 wait.version);
    list_remove(&joiner.link);
    mem_free(ranges);
}

uint32_t
kv_follower_waiter_count(const struct kv_server *server)
{
    return server->follower ? server->follower->waiter_count : 0;
}
