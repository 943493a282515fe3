/* SPDX-License-Identifier: Apache-2.0 */
/* Implements skein/feed.h, except for skein_feed_emit. */
#include "node/feed.h"

#include <errno.h>

#include "base/amount.h"
#include "base/callback.h"
#include "base/usage.h"
#include "cluster/partition/api/commands.h"
#include "cluster/partition/feed/reader.h"
#include "cluster/partition/timeouts.h"
#include "core/failure.h"
#include "node/service.h"
#include "replica/feed/log.h"
#include "skein/feed.h"

struct skein_feed {
    uint64_t magic; /* base/usage.h */
    struct skein_shard *shard;
    struct feed_reader reader;
    struct wire_writer text;
    bool is_waiting;
};

/* ---- the node's life ---- */

struct feed_shard *
node_feed_here(struct skein_node *node)
{
    if (!node->machine.adapter->ops.feed_edition)
        return NULL;
    struct node_shard *here = &node->shards[skein_shard_index()];
    if (!here->feed) {
        here->feed = mem_alloc(sizeof *here->feed);
        feed_shard_init(here->feed, node->machine.adapter->ops.feed_bytes);
    }
    return here->feed;
}

static int64_t
drain_here(void *node)
{
    feed_shard_drain(node_feed_here(node));
    return 0;
}

static int64_t
stop_here(void *node)
{
    feed_shard_stop(node_feed_here(node));
    return 0;
}

static int64_t
deinit_here(void *node)
{
    struct feed_shard *shard = node_feed_here(node);
    feed_server_clear(&shard->server);
    mem_free(shard);
    return 0;
}

static void
on_all_shards(struct skein_node *node, int64_t (*fn)(void *node))
{
    if (node->shards && node->machine.adapter->ops.feed_edition)
        partition_on_all(fn, node);
}

void
node_feed_drain(struct skein_node *node)
{
    on_all_shards(node, drain_here);
}

void
node_feed_stop(struct skein_node *node)
{
    on_all_shards(node, stop_here);
}

void
node_feed_deinit(struct skein_node *node)
{
    on_all_shards(node, deinit_here);
}

/* ---- following ---- */

static struct partition_shard *
partitions_of(struct skein_node *node)
{
    return partition_api_shard(node->machine.partitions);
}

static int
check_has_feed(struct skein_node *node)
{
    if (!node->machine.adapter->ops.feed_edition)
        return failure_record(-EOPNOTSUPP, 0,
                              "the service has no feed; set feed_edition in skein_machine_extras");
    if (!node->shards)
        return -SKEIN_ECLOSED;
    bool is_witness = node->node.settings->replica.witness;
    return is_witness && !partition_shard_map(partitions_of(node)) ? -EOPNOTSUPP : 0;
}

static int
acquire_hub(struct skein_node *node, struct feed_hub **out_hub)
{
    int rc = check_has_feed(node);
    return rc < 0 ? rc : hub_acquire(node_feed_here(node), partitions_of(node), out_hub);
}

int
skein_feed_open(struct skein_feed **out_feed, struct skein_node *node, const void *prefix,
                size_t prefix_bytes, const char *cursor, uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    struct feed_hub *hub = NULL;
    int rc = acquire_hub(node, &hub);
    if (rc < 0)
        return rc;
    struct skein_feed *feed = mem_zalloc(sizeof *feed);
    feed->shard = skein_shard_current();
    OBJECT_OPEN(feed);
    rc = feed_reader_init(&feed->reader, hub, bytes_borrow(prefix, prefix_bytes),
                          cursor && cursor[0] ? cursor : NULL,
                          node_command_deadline(node, deadline_ns));
    if (rc < 0)
        skein_feed_close(feed);
    else
        *out_feed = feed;
    hub_release(hub);
    return rc;
}

int
skein_feed_next(struct skein_feed *feed, struct skein_feed_record *out_record, uint64_t deadline_ns)
{
    OBJECT_CHECK(feed);
    OWNER_CHECK(feed->shard);
    USAGE_REQUIRE(!feed->is_waiting, "another fiber waits at this feed; open one for each");
    const struct feed_record *record = NULL;
    feed->is_waiting = true;
    int rc = feed_reader_next(&feed->reader, &record, deadline_ns);
    feed->is_waiting = false;
    if (rc == 0)
        *out_record =
            (struct skein_feed_record){skein_bytes_static(record->name.data, record->name.count),
                                       skein_bytes_static(record->text.data, record->text.count),
                                       record->kind == FEED_REMOVAL};
    return rc;
}

const char *
skein_feed_cursor(struct skein_feed *feed)
{
    OBJECT_CHECK(feed);
    OWNER_CHECK(feed->shard);
    feed_cursor_format(feed_reader_cursor(&feed->reader), &feed->text);
    return (const char *)feed->text.data;
}

void
node_feed_on_overstay(struct skein_feed *feed, void (*fn)(void *arg), void *arg)
{
    feed->reader.observer.on_overstay = fn;
    feed->reader.observer.overstay_arg = arg;
}

void
skein_feed_close(struct skein_feed *feed)
{
    OBJECT_CHECK_OR_NULL(feed);
    if (!feed)
        return;
    OWNER_CHECK(feed->shard);
    USAGE_REQUIRE(!feed->is_waiting, "a fiber is in skein_feed_next; cancel and join it first");
    feed_reader_deinit(&feed->reader);
    wire_writer_deinit(&feed->text);
    OBJECT_CLOSE(feed);
    mem_free(feed);
}

int
skein_feed_wait(struct skein_node *node, const char *cursor, uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    struct feed_hub *hub = NULL;
    int rc = acquire_hub(node, &hub);
    if (rc < 0)
        return rc;
    if (cursor && cursor[0])
        rc = feed_await_cursor(hub, cursor, node_command_deadline(node, deadline_ns));
    hub_release(hub);
    return rc;
}

/* ---- the cursors of requests ---- */

/* Frees @cursor. The text's NUL is not counted. */
static struct skein_bytes
text_of(struct feed_cursor *cursor)
{
    struct wire_writer text = {0};
    feed_cursor_format(cursor, &text);
    struct bytes copy = bytes_copy(text.data, text.count);
    copy.count--;
    wire_writer_deinit(&text);
    feed_cursor_deinit(cursor);
    return bytes_to_public(copy);
}

struct skein_bytes
node_feed_known_cursor(struct skein_node *node)
{
    struct feed_hub *hub = NULL;
    struct feed_cursor cursor = {0};
    if (acquire_hub(node, &hub) < 0)
        return (struct skein_bytes){0};
    bool is_known = hub->lineage != 0;
    for (uint32_t id = 0; id < hub->follower.stream_count; id++)
        is_known &= !hub_stream_at(hub, id) || hub_stream_at(hub, id)->is_heard;
    if (is_known)
        hub_fill_cursor(hub, NULL, &cursor);
    hub_release(hub);
    return is_known ? text_of(&cursor) : (struct skein_bytes){0};
}

/* The request has succeeded, so this cannot fail. If the other partitions are unknown, the cursor
 * gets no lineage, and counts as too old. */
static void
fill_cursor(struct skein_node *node, const struct feed_place *place, struct feed_cursor *cursor,
            uint64_t deadline_ns)
{
    struct feed_hub *hub = NULL;
    if (place->lineage == 0)
        return;
    if (place->partition == 0 && place->position.generation == 0) {
        feed_cursor_reserve(cursor, 1);
        cursor->lineage = place->lineage;
        cursor->at[0] = place->position;
        return;
    }
    if (acquire_hub(node, &hub) < 0)
        return;
    /* If no member of the root has answered for long, not every request must wait for it again. */
    const struct hub_stream *root = hub_stream_at(hub, 0);
    uint64_t patience_ns = timeouts_ns(partition_timeouts(partitions_of(node)), TIMEOUT_FAILOVER);
    if (root && hub->lineage == 0)
        deadline_ns = amount_min(deadline_ns, root->added_ns + patience_ns);
    if (hub_await_positions(hub, deadline_ns) == 0 && hub_stream_at(hub, place->partition))
        hub_fill_cursor(hub, place, cursor);
    if (place->partition == 0 && place->lineage != cursor->lineage)
        cursor->lineage = 0;
    hub_release(hub);
}

int
skein_feed_request(struct skein_node *node, const struct skein_partition_request *request,
                   struct skein_bytes *out_reply, struct skein_bytes *out_cursor,
                   uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    struct bytes reply = {0};
    struct feed_place place = {0};
    struct feed_cursor cursor = {0};
    deadline_ns = node_command_deadline(node, deadline_ns);
    int rc = check_has_feed(node);
    if (rc == 0)
        rc = partition_api_placed_request(node->machine.partitions, request, &reply, &place,
                                          deadline_ns);
    *out_reply = bytes_to_public(reply);
    *out_cursor = (struct skein_bytes){0};
    if (rc < 0)
        return rc;
    fill_cursor(node, &place, &cursor, deadline_ns);
    *out_cursor = text_of(&cursor);
    return 0;
}

struct listing {
    void (*visit)(void *arg, const void *reply, size_t reply_bytes);
    void *arg;
    struct feed_cursor cursor;
    bool lacks_feed;
};

static void
visit_reply(void *arg, struct bytes reply, const struct feed_place *place)
{
    struct listing *listing = arg;
    feed_cursor_reserve(&listing->cursor, place->partition + 1);
    listing->cursor.at[place->partition] = place->position;
    listing->lacks_feed |= place->lineage == 0;
    if (place->partition == 0)
        listing->cursor.lineage = place->lineage;
    CALLBACK(listing->visit(listing->arg, reply.data, reply.count));
}

/* A partition that has given all its keys away was not read. That may be the root. */
static int
complete_listing(struct skein_node *node, struct feed_cursor *cursor, uint64_t deadline_ns)
{
    struct feed_hub *hub = NULL;
    int rc = acquire_hub(node, &hub);
    if (rc < 0)
        return rc;
    if (cursor->lineage == 0 && (rc = hub_await_positions(hub, deadline_ns)) == 0)
        cursor->lineage = hub->lineage;
    hub_complete_cursor(hub, cursor);
    hub_release(hub);
    return rc;
}

int
skein_feed_read_all(struct skein_node *node, const void *query, size_t count,
                    void (*visit)(void *arg, const void *reply, size_t reply_bytes), void *arg,
                    struct skein_bytes *out_cursor, uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    struct listing listing = {visit, arg};
    *out_cursor = (struct skein_bytes){0};
    int rc = check_has_feed(node);
    if (rc == 0)
        rc = partition_api_placed_read_all(node->machine.partitions, bytes_borrow(query, count),
                                           visit_reply, &listing, deadline_ns);
    if (rc == 0 && listing.lacks_feed)
        rc = -SKEIN_EFORMAT;
    if (rc == 0 && listing.cursor.count > 1)
        rc = complete_listing(node, &listing.cursor, node_command_deadline(node, deadline_ns));
    if (rc == 0)
        *out_cursor = text_of(&listing.cursor);
    feed_cursor_deinit(&listing.cursor);
    return rc;
}
