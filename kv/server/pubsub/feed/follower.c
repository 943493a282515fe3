/* SPDX-License-Identifier: Apache-2.0 */
/* The fiber that follows the feeds while a node has subscribers or caching clients, and the
 * record of what those clients need. */
#include <string.h>

#include "base/amount.h"
#include "base/sometimes.h"
#include "kv/command/service.h"
#include "kv/server/nodes/fanout.h"
#include "kv/server/pubsub/feed/internal.h"
#include "kv/server/timeouts.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "peer/liveness/peer_table.h"
#include "replica/status.h"

/* The pause between two checks grows with the number of partitions, so that the cost of checking is
 * bounded. */
#define CHECK_NS (200 * MS_NS)
#define CHECK_NS_PER_PART (MS_NS / 2)
/* The pause before the filter is rebuilt grows with the number of subscriptions, because rebuilding
 * visits them all. */
#define NARROW_NS (200 * MS_NS)
#define NARROW_NS_PER_SUBSCRIPTION (MS_NS / 4)
#define FLUSH_HOLD_NS (100 * MS_NS)
#define IDLE_NS (5000 * MS_NS)
/* The manual promises to close a cut-off subscriber within 30 s, so these times do not grow with
 * the distance between nodes. UNREACHED_NS leaves time for IDLE_NS and for one request to fail,
 * which takes 5 s at a round trip of 700 ms. */
#define CUT_OFF_NS (29000 * MS_NS)
#define UNREACHED_NS (20000 * MS_NS)

/* ---- what is wanted ---- */

uint64_t
feed_interest(const struct kv_server *server)
{
    bool is_subscribed = server->pubsub.client_count ||
                         (server->follower && !list_is_empty(&server->follower->joiners));
    return (server->tracking.tracker_count ? KV_FEED_CHANGES : 0) |
           (is_subscribed ? KV_FEED_SUBSCRIBED | (uint64_t)server->pubsub.event_mask << 8 : 0);
}

struct topics {
    struct kv_follower *follower;
    enum kv_topic_kind kind;
};

static void
want_topic(void *arg, struct kv_arg name, uint32_t subscriber_count)
{
    const struct topics *topics = arg;
    kv_feed_filter_add(&topics->follower->filter, topics->kind, name);
    if (topics->kind != KV_SHARD_CHANNEL) {
        topics->follower->wants_all_slots = true;
        return;
    }
    uint32_t slot = kv_slot(name);
    topics->follower->wanted_slots[slot / 64] |= UINT64_C(1) << slot % 64;
}

void
feed_want_topics(struct kv_follower *follower, const struct feed_joiner *joiner)
{
    for (uint32_t i = 0; i < joiner->count; i++)
        want_topic(&(struct topics){follower, joiner->kind}, joiner->names[i], 1);
}

static uint64_t
subscription_count(const struct kv_server *server)
{
    const uint64_t *counts = server->pubsub.counts;
    return counts[KV_CHANNEL] + counts[KV_PATTERN] + counts[KV_SHARD_CHANNEL];
}

/* Rebuilds the filter and the wanted slots from the present clients. */
static void
narrow(struct kv_follower *follower)
{
    follower->narrow_ns = SKEIN_NEVER;
    /* With this many subscriptions, keep a filter that passes everything. Visiting all their topics
     * would stall the shard, and would probably give the same filter. */
    if (follower->filter.passes_all &&
        subscription_count(follower->server) > KV_FEED_FILTER_CHANNELS_MAX)
        return;
    kv_feed_filter_reset(&follower->filter);
    follower->wants_all_slots = false;
    memset(follower->wanted_slots, 0, sizeof(follower->wanted_slots));
    for (enum kv_topic_kind kind = 0; kind < KV_TOPIC_KINDS; kind++)
        kv_pubsub_each_topic(&follower->server->pubsub, kind, want_topic,
                             &(struct topics){follower, kind});
    list_for_each (link, &follower->joiners)
        feed_want_topics(follower, LIST_ENTRY(link, struct feed_joiner, link));
}

void
kv_follower_on_leave(struct kv_server *server)
{
    struct kv_follower *follower = server->follower;
    if (!follower || follower->base.stream_count == 0 || follower->narrow_ns != SKEIN_NEVER)
        return;
    follower->narrow_ns =
        skein_deadline_in(NARROW_NS + subscription_count(server) * NARROW_NS_PER_SUBSCRIPTION);
    skein_wake_one(&follower->base.wake);
}

bool
feed_is_wanted(const struct kv_feed_stream *stream)
{
    const struct kv_follower *follower = stream->follower;
    struct kv_slots slots = feed_stream_slots(stream);
    if (kv_slots_is_empty(slots))
        return false;
    if (follower->wants_all_slots || follower->wants_changes)
        return true;
    for (uint32_t slot = slots.first; slot <= slots.last; slot = (slot | 63) + 1) {
        uint64_t bits = follower->wanted_slots[slot / 64] >> slot % 64;
        if (bits != 0)
            return slot + (uint32_t)__builtin_ctzll(bits) <= slots.last;
    }
    return false;
}

/* ---- watching ---- */

bool
kv_follower_misses_key(const struct kv_server *server, struct kv_arg key)
{
    const struct kv_follower *follower = server->follower;
    if (!follower || follower->base.stream_count == 0)
        return false;
    uint32_t id = kv_layout_owner(server->layout, kv_slot(key))->id;
    return kv_feed_stream_at(follower, id)->base.tickets.is_overdue;
}

/* Flushes the caches of clients that use BCAST or REDIRECT, because they may have cached keys of a
 * partition that is down. The node does not see what a BCAST client reads, and a redirected
 * invalidation can overtake the value. */
static void
flush_indirect_trackers(struct kv_server *server)
{
    list_for_each (link, &server->tracking.trackers) {
        struct kv_tracker *tracker = LIST_ENTRY(link, struct kv_tracker, link);
        if (tracker->is_ready && (tracker->mode.broadcasts || tracker->target != tracker->conn))
            kv_tracking_flush(tracker);
    }
}

/* Only a barrier shows that the clients' caches are current, because a leader that does not know
 * it was deposed still answers polls. The caches are flushed when a barrier keeps failing. One
 * flush is enough for most clients, because each later read from that partition is invalidated
 * at once (kv_follower_misses_key). */
static void
check_caches(struct kv_follower *follower)
{
    struct kv_server *server = follower->server;
    uint64_t ticket = ++follower->base.ticket, now_ns = skein_now_ns();
    bool may_flush =
        now_ns >=
        follower->flushed_ns + timeouts_ns(kv_server_timeouts(follower->server), TIMEOUT_ANSWER);
    bool is_overdue = false, is_new_outage = false;
    if (server->layout->parts->replica)
        feed_tickets_want(&follower->base, &follower->fixed, ticket);
    for (uint32_t id = 0; id < follower->base.stream_count; id++) {
        struct kv_feed_stream *stream = kv_feed_stream_at(follower, id);
        if (!stream || !feed_is_wanted(stream))
            continue;
        feed_tickets_want(&follower->base, &stream->base.tickets, ticket);
        if (may_flush &&
            now_ns >= stream->base.tickets.since_ns +
                          timeouts_ns(kv_server_timeouts(follower->server), TIMEOUT_ANSWER)) {
            is_overdue = true;
            is_new_outage |= !stream->base.tickets.is_overdue;
            stream->base.tickets.is_overdue = true;
        }
    }
    if (is_overdue) {
        follower->flushed_ns = now_ns;
        if (is_new_outage)
            kv_tracking_invalidate(server, NULL, 0);
        else
            flush_indirect_trackers(server);
    }
    kv_tracking_release_flush(server, FLUSH_HOLD_NS);
}

static void
plan_check(struct kv_follower *follower)
{
    uint64_t pause_ns = CHECK_NS + follower->server->layout->count * CHECK_NS_PER_PART;
    follower->check_ns = skein_deadline_in(follower->wants_changes ? pause_ns : IDLE_NS);
}

/* Runs the barrier of a fixed layout. Every failure flushes the caches, because a lagging node
 * still forwards reads, whose results clients may cache. Suspends. */
static void
catch_up_fixed(struct kv_follower *follower)
{
    struct kv_server *server = follower->server;
    uint64_t ticket = follower->base.ticket;
    if (server->layout->parts->replica &&
        kv_server_catch_up(server,
                           timeouts_ns(kv_server_timeouts(follower->server), TIMEOUT_ANSWER)) < 0 &&
        !skein_cancelled())
        kv_tracking_invalidate(server, NULL, 0);
    kv_tracking_release_flush(server, FLUSH_HOLD_NS);
    feed_tickets_serve(&follower->fixed, ticket);
    plan_check(follower);
}

/* Closes the subscribers if the node has reached no partition for a long time. It cannot tell a
 * long outage from a removal that it has missed, after which they would wait forever. An answer
 * from any partition suffices, so that one partition's outage does not disturb all subscribers. */
static void
close_if_cut_off(struct kv_follower *follower, bool was_idle)
{
    struct kv_server *server = follower->server;
    struct replica_status own = {.phase = REPLICA_RUNNING};
    if (server->layout->parts->replica)
        replica_status(server->layout->parts->replica, &own);
    uint64_t now_ns = skein_now_ns(), silent_ns = now_ns - follower->base.in_touch_ns;
    if (own.leader_node != 0 || server->pubsub.client_count == 0) {
        follower->base.in_touch_ns = now_ns;
    } else if (silent_ns >= CUT_OFF_NS) {
        sometimes("pubsub.closed_when_cut_off");
        kv_pubsub_report_gap(server);
        follower->base.in_touch_ns = now_ns;
    } else if (silent_ns >= CUT_OFF_NS / 2 && !follower->wants_all_slots) {
        /* Perhaps only the partitions of the subscribed shard channels are down, so try the
         * others. */
        follower->wants_all_slots = true;
        follower->narrow_ns = follower->base.stream_count ? now_ns + IDLE_NS : SKEIN_NEVER;
    }
    /* Close the subscribers of a node that is still joining or forming its cluster. It may never
     * succeed, so they should move to another node. */
    if (was_idle && server->pubsub.client_count &&
        (own.phase == REPLICA_JOINING || own.phase == REPLICA_FORMING))
        kv_pubsub_report_gap(server);
}

/* Closes the subscribers of a partition that this node cannot reach although the root's leader
 * reports its voters as up. Such a partition probably still commits messages. If the partition is
 * really down, there are no messages to miss. */
static void
close_if_unreached(struct kv_follower *follower)
{
    uint64_t now_ns = skein_now_ns();
    for (uint32_t id = 0; id < follower->base.stream_count; id++) {
        struct kv_feed_stream *stream = kv_feed_stream_at(follower, id);
        if (!stream || stream->base.route.failing_since_ns == 0)
            continue;
        if (!feed_has_live_majority(stream)) {
            stream->base.route.failing_since_ns = now_ns;
        } else if (now_ns - stream->base.route.failing_since_ns >= UNREACHED_NS) {
            struct kv_slots slots = feed_stream_slots(stream);
            kv_pubsub_report_gap_in(follower->server, slots.first, slots.last);
            stream->base.route.failing_since_ns = now_ns;
        }
    }
}

/* ---- what the library's requests need to know ---- */

static const struct kv_follower *
follower_of(const struct feed_follower *base)
{
    return BASE_CONTAINER_OF(base, struct kv_follower, base);
}

static struct kv_feed_stream *
stream_of(const struct feed_stream *base)
{
    return BASE_CONTAINER_OF(base, struct kv_feed_stream, base);
}

static uint64_t
interest_of(const struct feed_follower *base)
{
    return feed_interest(follower_of(base)->server);
}

static struct timeouts
timeouts_of(const struct feed_follower *base)
{
    return kv_server_timeouts(follower_of(base)->server);
}

static enum feed_outcome
take(struct feed_stream *base, const struct feed_reply *reply, bool accepts_gap)
{
    /* A subscriber may have lost its right, so ask for these messages again once that is known. */
    if (!kv_access_may_deliver(stream_of(base)->follower->server))
        return FEED_FAILED;
    return feed_stream_take(stream_of(base), reply, accepts_gap);
}

static bool
is_up(const struct feed_follower *base, uint32_t node)
{
    return partition_node_is_up(base->partitions, node);
}

static uint64_t
await_answer(const struct feed_follower *base, uint32_t node, uint64_t since_ns)
{
    struct peer_table *table = link_peer_table(follower_of(base)->server->options.link);
    return peer_table_is_silent(table, node) ? 0 : peer_table_await(table, node, since_ns);
}

static bool
is_wanted(const struct feed_stream *base)
{
    return feed_is_wanted(stream_of(base));
}

static void
on_unwanted(struct feed_stream *base)
{
    stream_of(base)->has_subscribers = false;
}

static bool
awaits_parent(const struct feed_stream *base)
{
    return feed_stream_awaits_parent(stream_of(base));
}

static void
on_removed(struct feed_follower *base)
{
    kv_pubsub_report_gap(follower_of(base)->server);
}

/* All messages of a reply are queued before any is sent, so a reply must be too small to fill a
 * subscriber's outbox. */
static uint64_t
reply_bytes_max(const struct feed_follower *base)
{
    uint64_t bytes = FEED_REPLY_BYTES_MAX;
    while (bytes > FEED_REPLY_BYTES_MIN &&
           bytes > follower_of(base)->server->pubsub.outbox_bytes_max / 4)
        bytes /= 2;
    return bytes;
}

static uint64_t
filter_version(const struct feed_follower *base)
{
    return follower_of(base)->filter.version;
}

static void
put_filter(const struct feed_follower *base, uint64_t known_version, struct wire_writer *out)
{
    kv_feed_filter_put_update(&follower_of(base)->filter, known_version, out);
}

static const struct feed_follower_ops follower_ops = {.service = KV_SERVE_FEED,
                                                      .shared_service = KV_SERVE_FEEDS,
                                                      .interest = interest_of,
                                                      .timeouts = timeouts_of,
                                                      .take = take,
                                                      .is_up = is_up,
                                                      .await_answer = await_answer,
                                                      .is_wanted = is_wanted,
                                                      .on_unwanted = on_unwanted,
                                                      .awaits_parent = awaits_parent,
                                                      .on_removed = on_removed,
                                                      .reply_bytes_max = reply_bytes_max,
                                                      .filter_version = filter_version,
                                                      .put_filter = put_filter};

/* ---- the fiber ---- */

/* This function suspends only after it has detached from the server, because the server may start a
 * new follower meanwhile. */
static void
finish(struct kv_follower *follower)
{
    follower->server->follower = NULL;
    follower->is_ending = true;
    skein_wake_all(&follower->fixed.changed);
    feed_follower_stop(&follower->base);
    skein_shield(true);
    while (follower->waiter_count > 0)
        (void)!skein_wait(&follower->base.wake, SKEIN_NEVER);
    skein_shield(false);
    skein_assert(list_is_empty(&follower->joiners));
    feed_follower_deinit(&follower->base);
    kv_feed_filter_deinit(&follower->filter);
    mem_free(follower);
}

static void
follower_main(void *arg)
{
    struct kv_follower *follower = arg;
    struct kv_server *server = follower->server;
    while (!skein_cancelled()) {
        bool is_due = skein_now_ns() >= follower->check_ns;
        if (is_due && !feed_interest(server) && follower->waiter_count == 0)
            break;
        close_if_cut_off(follower, is_due);
        if (is_due) {
            close_if_unreached(follower);
            follower->wants_changes = server->tracking.tracker_count > 0;
            plan_check(follower);
            if (follower->wants_changes)
                check_caches(follower);
        }
        if (feed_tickets_are_open(&follower->fixed)) {
            catch_up_fixed(follower);
            continue;
        }
        /* Without clients, keep the filter and the positions, in case a client returns soon. */
        if (feed_interest(server) && skein_now_ns() >= follower->narrow_ns)
            narrow(follower);
        uint64_t until_ns = amount_min(follower->check_ns, follower->base.in_touch_ns + CUT_OFF_NS);
        if (feed_interest(server))
            until_ns = amount_min(until_ns, follower->narrow_ns);
        until_ns = amount_min(until_ns, feed_follower_tend(&follower->base));
        (void)!skein_wait(&follower->base.wake, until_ns);
    }
    finish(follower);
}

static struct kv_follower *
spawn(struct kv_server *server)
{
    if (server->follower || server->stopping)
        return server->follower;
    struct kv_follower *follower = mem_zalloc(sizeof(*follower));
    follower->server = server;
    follower->narrow_ns = SKEIN_NEVER;
    feed_follower_init(&follower->base, &follower_ops);
    list_init(&follower->joiners);
    skein_waitq_init(&follower->fixed.changed);
    if (skein_spawn(&server->scope, "follower", follower_main, follower, SKEIN_STACK_SMALL) < 0) {
        mem_free(follower);
        return NULL;
    }
    return server->follower = follower;
}

struct kv_follower *
feed_open(struct kv_server *server)
{
    struct kv_follower *follower = spawn(server);
    if (!follower)
        return NULL;
    if (follower->base.stream_count == 0 && server->layout->epoch) {
        narrow(follower);
        feed_adopt_map(follower);
    }
    if (!follower->wants_changes) {
        follower->wants_changes = server->tracking.tracker_count > 0;
        plan_check(follower);
        if (follower->wants_changes)
            check_caches(follower);
    }
    skein_wake_one(&follower->base.wake);
    return follower;
}

bool
kv_follower_start(struct kv_server *server)
{
    return (server->follower || feed_interest(server)) && feed_open(server);
}

void
kv_follower_on_map(struct kv_server *server, const struct kv_layout *old)
{
    if (old->epoch == 0 && feed_interest(server) && !spawn(server))
        feed_lose_all(server);
    struct kv_follower *follower = server->follower;
    if (!follower)
        return;
    if (follower->base.stream_count == 0)
        narrow(follower);
    /* These replicas have reported each entry directly until now, so their streams start here. */
    for (const struct kv_part *part = old->parts; part < old->parts + old->count; part++)
        if (part->replica && partition_map_find(partition_shard_map(server->partitions), part->id))
            kv_feed_stream_add(follower, part->id, part->slots)->base.position =
                (struct feed_position){fence_generation(part->replica),
                                       control_figures(part->replica).applied_index};
    feed_adopt_map(follower);
    /* Request a barrier to bring the stream past the fence. A fence does not end a poll, and a
     * child's stream waits until its parent's has reached the fence. */
    for (uint32_t id = 0; id < follower->base.stream_count; id++) {
        struct kv_feed_stream *stream = kv_feed_stream_at(follower, id);
        if (stream && stream->base.position.generation < stream->last_split)
            feed_tickets_want(&follower->base, &stream->base.tickets, ++follower->base.ticket);
    }
    skein_wake_one(&follower->base.wake);
}
