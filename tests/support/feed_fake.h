/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_FEED_FAKE_H
#define TESTS_FEED_FAKE_H

/* The clients and the partitions around a follower of feeds. These functions replace the library's,
 * so only one file of a test may include them. */
#include <string.h>

#include "cluster/partition/node.h"
#include "kv/command/service.h"
#include "kv/server/pubsub/feed.h"
#include "kv/server/pubsub/feed/filter.h"
#include "kv/server/pubsub/feed/follower.h"
#include "kv/server/server.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "replica/replica.h"
#include "replica/status.h"
#include "tests/support/clock_cases.h"

#define ARG(literal) ((struct kv_arg){(const uint8_t *)(literal), sizeof(literal) - 1})

/* What the replicas of one partition answer. The masks have a bit for each node, and bit 0 stands
 * for the leader. */
struct feed {
    struct {
        struct feed_position position;
        uint8_t kind;
        const char *name, *text;
    } records[16];
    uint32_t count;
    struct feed_position end, lacks[KV_FEED_CLASSES];
    uint8_t flags, lacking_mask, down_mask;
    bool is_narrow;   /* a reply has one record */
    bool holds_polls; /* only rounds are answered */
    uint32_t poll_counts[8], round_count;
    uint64_t polled_interest;
};

static struct {
    struct kv_server server;
    struct partition_map *map;
    struct feed feeds[4];
    char heard[256];
    bool is_removed;
    uint8_t dead_mask; /* by the failure detector */
    struct {           /* the node that leads all partitions */
        uint32_t node; /* 0: unknown, so each partition is asked alone */
        bool is_older;
        bool holds_requests;
        uint32_t request_count, alone_count, poll_count;
        struct kv_feed_filter filter;
    } source;
    uint32_t leader;
    enum replica_phase phase; /* of the root, which serves only while it is running */
} fake;

static struct kv_server *const server = &fake.server;
static struct feed *const parent = &fake.feeds[0], *const child = &fake.feeds[1];

/* ---- the clients ---- */

static void
note(const void *text, size_t count)
{
    size_t at = strlen(fake.heard);
    snprintf(fake.heard + at, sizeof(fake.heard) - at, "%s%.*s", at ? " " : "", (int)count,
             (const char *)text);
}

void
kv_notify_deliver(struct kv_server *own, const struct feed_record *record)
{
    struct kv_arg text = record->kind == KV_FEED_MESSAGE ? record->text : record->name;
    note(text.data, text.count);
}

void
kv_pubsub_report_gap(struct kv_server *own)
{
    if (own->pubsub.client_count > 0)
        note("GAP", 3);
    own->pubsub.client_count = 0;
}

void
kv_pubsub_report_gap_in(struct kv_server *own, uint32_t first_slot, uint32_t last_slot)
{
    kv_pubsub_report_gap(own);
}

void
kv_pubsub_each_topic(struct kv_pubsub *pubsub, enum kv_topic_kind kind, kv_topic_visit_fn *visit,
                     void *arg)
{
    if (pubsub->client_count > 0 && kind == KV_CHANNEL)
        visit(arg, ARG("news"), 1);
}

void
kv_tracking_invalidate(struct kv_server *own, const struct kv_arg *key, uint64_t origin)
{
    if (own->tracking.tracker_count > 0 && !strstr(fake.heard, "FLUSH"))
        note("FLUSH", 5);
}

/* ---- the root ---- */

int
kv_server_catch_up(const struct kv_server *own, uint64_t timeout_ns)
{
    return sleep_ms(1) && fake.phase == REPLICA_RUNNING ? 0 : -SKEIN_ENOLEADER;
}

void
replica_status(struct replica *replica, struct replica_status *out_status)
{
    *out_status = (struct replica_status){.phase = fake.phase, .leader_node = fake.leader};
}

bool
replica_leads(const struct replica *replica)
{
    return false;
}

uint32_t
fence_generation(const struct replica *replica)
{
    return 0;
}

struct control_figures
control_figures(const struct replica *replica)
{
    return (struct control_figures){.applied_index = 1};
}

/* ---- the partitions ---- */

struct partition_map *
partition_shard_map(struct partition_shard *shard)
{
    return fake.map;
}

bool
partition_is_removed(const struct partition_shard *shard)
{
    return fake.is_removed;
}

uint32_t
partition_leader(struct partition_shard *shard, const struct partition *partition)
{
    return fake.source.node;
}

bool
partition_node_is_up(const struct partition_shard *shard, uint32_t node)
{
    return !(fake.dead_mask >> node & 1);
}

static void
put_record(struct wire_writer *out, uint8_t kind, const void *name, size_t name_bytes,
           const char *text)
{
    wire_put_u8(out, kind);
    wire_put_u8(out, 0);
    wire_put_u32(out, (uint32_t)name_bytes);
    wire_put_u32(out, (uint32_t)strlen(text));
    wire_put_raw(out, name, name_bytes);
    wire_put_raw(out, text, strlen(text));
}

static struct bytes
reply_of(const struct feed *feed, uint32_t node, struct feed_position from,
         const struct kv_feed_filter *filter)
{
    struct wire_writer out = {0};
    bool lacks = feed->lacking_mask >> node & 1;
    uint8_t *head = wire_put_space(&out, 1 + (1 + KV_FEED_CLASSES) * FEED_POSITION_BYTES);
    memset(head, 0, out.count);
    head[0] = feed->flags | (fake.source.node && !fake.source.is_older ? FEED_LEADS : 0);
    feed_store_position(head + 1, feed->end);
    for (size_t i = 0; lacks && i < KV_FEED_CLASSES; i++)
        feed_store_position(head + 1 + (1 + i) * FEED_POSITION_BYTES, feed->lacks[i]);
    for (uint32_t i = 0; i < feed->count; i++) {
        uint8_t position[FEED_POSITION_BYTES];
        const char *name = feed->records[i].name;
        const struct feed_record record = {
            feed->records[i].kind, 0, {(const uint8_t *)name, strlen(name)}};
        if (!feed_precedes(from, feed->records[i].position) ||
            (filter && !kv_feed_filter_passes(filter, &record)))
            continue;
        feed_store_position(position, feed->records[i].position);
        put_record(&out, FEED_ENTRY, position, sizeof(position), "");
        put_record(&out, feed->records[i].kind, feed->records[i].name,
                   strlen(feed->records[i].name), feed->records[i].text);
        if (feed->is_narrow && i + 1 < feed->count) {
            out.data[0] |= FEED_MORE;
            memcpy(out.data + 1, position, sizeof(position));
            break;
        }
    }
    struct bytes reply = bytes_copy(out.data, out.count);
    wire_writer_deinit(&out);
    return reply;
}

static int
status_of(const struct feed *feed, uint32_t node)
{
    return feed->down_mask >> node & 1 ? -SKEIN_ENOLEADER : 0;
}

static void
serve(struct partition_call *call)
{
    struct feed *feed = &fake.feeds[call->partition];
    struct wire_reader in = wire_reader_of(call->call.command.data + 6, FEED_POSITION_BYTES);
    struct feed_position from = feed_get_position(&in);
    uint64_t interest = wire_load(call->call.command.data + 1, 5);
    uint64_t until_ns = skein_deadline_in(FEED_WAIT_NS);
    fake.source.alone_count++;
    if (interest & FEED_BARRIER) {
        feed->round_count++;
    } else {
        feed->poll_counts[call->node]++;
        feed->polled_interest = interest;
        while (feed->holds_polls ||
               (status_of(feed, call->node) == 0 && skein_now_ns() < until_ns &&
                from.generation != UINT32_MAX && !feed_precedes(from, feed->end)))
            if (!sleep_ms(1))
                break;
    }
    call->call.status = status_of(feed, call->node);
    if (call->call.status == 0)
        call->call.reply = reply_of(feed, call->node, from, NULL);
}

/* Returns whether any partition has news. */
static bool
put_shared_reply(struct wire_reader in, bool is_barrier, struct wire_writer *out)
{
    bool has_news = is_barrier;
    out->count = 0;
    wire_put_u8(out, 0);
    for (uint32_t place = 0; wire_left(&in) > 0; place++) {
        struct feed *feed = &fake.feeds[wire_get_u32(&in)];
        struct feed_position from = feed_get_position(&in);
        struct bytes reply = reply_of(feed, 0, from, &fake.source.filter);
        size_t bytes = status_of(feed, 0) == 0 ? reply.count : 0;
        feed->round_count += is_barrier;
        has_news |= bytes == 0 || from.generation == UINT32_MAX || feed_precedes(from, feed->end);
        wire_put_u32(out, place);
        wire_put_u32(out, (uint32_t)bytes);
        wire_put_raw(out, reply.data, bytes);
        bytes_unref(&reply);
    }
    return has_news;
}

static void
serve_shared(struct replica_call *call)
{
    struct wire_reader in = wire_reader_of(call->command.data + 18, call->command.count - 18);
    struct wire_writer out = {0};
    bool is_barrier = call->command.data[1] & FEED_BARRIER;
    uint64_t until_ns = skein_deadline_in(FEED_WAIT_NS);
    fake.source.request_count++;
    while (fake.source.holds_requests && sleep_ms(1))
        continue;
    call->status =
        fake.source.is_older ? -SKEIN_EPROTO : kv_feed_filter_take_update(&fake.source.filter, &in);
    if (call->status < 0)
        return;
    uint32_t number = fake.source.poll_count += !is_barrier;
    while (!put_shared_reply(in, is_barrier, &out) && number == fake.source.poll_count &&
           skein_now_ns() < until_ns && sleep_ms(1))
        continue;
    call->reply = bytes_copy(out.data, out.count);
    wire_writer_deinit(&out);
}

void
partition_call_all(struct partition_shard *shard, struct partition_call *calls, uint32_t count,
                   uint64_t deadline_ns)
{
    sleep_ms(1);
    EXPECT(count == 1);
    if (calls->call.command.data[0] == KV_SERVE_FEEDS)
        serve_shared(&calls->call);
    else
        serve(calls);
}

#endif
