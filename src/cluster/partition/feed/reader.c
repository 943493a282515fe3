/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/feed/reader.h"

#include "base/amount.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "skein/group.h"

#define CATCH_UP_PAUSE_NS (100 * MS_NS)

static void advance(struct feed_reader *reader);

static struct feed_position *
at_of(struct feed_reader *reader, uint32_t id)
{
    if (id >= reader->observer.cursor.count)
        feed_cursor_reserve(&reader->observer.cursor, id + 1);
    return &reader->observer.cursor.at[id];
}

static void
set_behind(struct feed_reader *reader, uint32_t id, bool is_behind)
{
    if (id >= reader->behind_capacity)
        reader->is_behind = mem_realloc(reader->is_behind, (id + 1) * sizeof(bool));
    while (id >= reader->behind_capacity)
        reader->is_behind[reader->behind_capacity++] = false;
    reader->behind_count += is_behind;
    reader->behind_count -= reader->is_behind[id];
    reader->is_behind[id] = is_behind;
}

static bool
awaits_parent(struct feed_reader *reader, const struct hub_stream *stream)
{
    return stream->parent && at_of(reader, stream->parent->fetched.id)->generation < stream->birth;
}

/* ---- errors ---- */

struct catch_up {
    struct feed_reader *reader; /* NULL once that has no use for the reply */
    struct feed_hub *hub;
    uint32_t partition;
    struct feed_position from;
};

static void
leave_hub(struct feed_reader *reader)
{
    if (reader->catch_up)
        reader->catch_up->reader = NULL;
    feed_batch_unref(reader->current);
    feed_batch_unref(reader->fetched);
    reader->catch_up = NULL;
    reader->next = reader->current = reader->fetched = NULL;
    reader->hub = NULL;
}

static void
on_error(struct hub_observer *observer, int error)
{
    struct feed_reader *reader = BASE_CONTAINER_OF(observer, struct feed_reader, observer);
    if (error == -SKEIN_ENOLEADER) {
        reader->is_out_of_touch = true;
    } else {
        reader->error = error;
        leave_hub(reader);
    }
    skein_wake_all(&reader->ready);
}

static void
fail(struct feed_reader *reader, int error)
{
    hub_detach(reader->hub, &reader->observer);
    on_error(&reader->observer, error);
}

/* ---- catching up ---- */

static struct partition_call
call_of(uint32_t partition, uint32_t node, enum replica_level level, const uint8_t *request)
{
    return (struct partition_call){PARTITION_SERVE,
                                   partition,
                                   node,
                                   {.kind = REPLICA_READ,
                                    .level = level,
                                    .command = bytes_borrow(request, FEED_REQUEST_BYTES)}};
}

/* **Returns** false if the reply is of no use. */
static bool
take_reply(const struct catch_up *catch_up, struct bytes reply)
{
    struct feed_reader *reader = catch_up->reader;
    struct wire_reader in = wire_reader_of(reply.data, reply.count);
    struct feed_head head;
    if (!feed_get_head(&in, &head) || head.lineage == 0)
        return false;
    if (feed_precedes(*at_of(reader, catch_up->partition), head.floor) ||
        (catch_up->partition == 0 && head.lineage != reader->observer.cursor.lineage))
        fail(reader, -SKEIN_ETRIMMED);
    else if (feed_precedes(catch_up->from, head.end))
        reader->fetched = feed_batch_open(catch_up->partition, catch_up->from, head.end, in);
    return !reader->hub || reader->fetched;
}

static void
catch_up_main(void *arg)
{
    struct catch_up *catch_up = arg;
    struct partition_shard *shard = catch_up->hub->follower.partitions;
    uint8_t request[FEED_REQUEST_BYTES];
    feed_store_request(request, FEED_SERVE_ONE, FEED_RECORDS, catch_up->from, FEED_REPLY_BYTES_MIN);
    struct partition_call call = call_of(catch_up->partition, 0, REPLICA_LINEARIZABLE, request);
    int rc = call_one(shard, &call, timeouts_deadline(partition_timeouts(shard), TIMEOUT_COMMIT));
    bool has_failed = catch_up->reader && (rc < 0 || !take_reply(catch_up, call.call.reply));
    bytes_unref(&call.call.reply);
    if (has_failed)
        (void)!skein_sleep(skein_deadline_in(CATCH_UP_PAUSE_NS));
    if (catch_up->reader) {
        catch_up->reader->catch_up = NULL;
        advance(catch_up->reader);
    }
    mem_free(catch_up);
}

static void
begin_catch_up(struct feed_reader *reader, uint32_t id)
{
    struct catch_up *catch_up = mem_alloc(sizeof *catch_up);
    *catch_up = (struct catch_up){reader, reader->hub, id, *at_of(reader, id)};
    if (skein_spawn_at(SKEIN_PRIORITY_NORMAL, &reader->hub->follower.fetches, "feed-catch-up",
                       catch_up_main, catch_up, SKEIN_STACK_SMALL) == 0) {
        reader->catch_up = catch_up;
        return;
    }
    /* Nothing else would tell the fiber that waits, which tries again with its next call. */
    mem_free(catch_up);
    on_error(&reader->observer, -SKEIN_ENOLEADER);
}

/* Goes through the partitions in which the reader is behind, in turn, so that one that is down does
 * not keep the others waiting for ever. */
static void
sweep(struct feed_reader *reader)
{
    for (uint32_t left = reader->behind_capacity; left > 0 && reader->behind_count > 0; left--) {
        uint32_t id = reader->swept_id = (reader->swept_id + 1) % reader->behind_capacity;
        const struct hub_stream *stream = hub_stream_at(reader->hub, id);
        if (!reader->is_behind[id] || awaits_parent(reader, stream))
            continue;
        if (feed_precedes(*at_of(reader, id), stream->base)) {
            begin_catch_up(reader, id);
            return;
        }
        set_behind(reader, id, false);
        if (!feed_precedes(*at_of(reader, id), stream->logged))
            continue;
        struct feed_batch *batch = hub_batch_after(reader->hub, id, *at_of(reader, id));
        if (batch && (!reader->next || batch->number < reader->next->number))
            reader->next = batch;
    }
}

/* ---- reading ---- */

/* Moves on to the next record of `current` that is wanted, or else past that batch. */
static void
scan(struct feed_reader *reader)
{
    struct feed_batch *batch = reader->current;
    struct feed_position *at = &reader->observer.cursor.at[batch->partition];
    const struct bytes prefix = reader->observer.prefix;
    for (; reader->item < batch->count; reader->item++) {
        const struct feed_item *item = &batch->items[reader->item];
        if (!feed_precedes(*at, item->position))
            continue;
        if (item->record.name.count >= prefix.count &&
            (prefix.count == 0 || memcmp(item->record.name.data, prefix.data, prefix.count) == 0))
            return;
        *at = item->position;
    }
    *at = batch->to;
    reader->current = NULL;
    feed_batch_unref(batch);
}

static void
begin_batch(struct feed_reader *reader, struct feed_batch *batch)
{
    const struct feed_position at = *at_of(reader, batch->partition);
    if (!feed_precedes(at, batch->to))
        return;
    if (feed_precedes(at, batch->from) ||
        awaits_parent(reader, hub_stream_at(reader->hub, batch->partition))) {
        set_behind(reader, batch->partition, true);
        return;
    }
    batch->refs++;
    reader->current = batch;
    reader->item = 0;
    scan(reader);
}

/* Looks for the next record, unless one is pending. */
static void
advance(struct feed_reader *reader)
{
    while (!reader->current) {
        struct feed_batch *batch = reader->fetched;
        if (batch) {
            reader->fetched = NULL;
            begin_batch(reader, batch);
            feed_batch_unref(batch);
            continue;
        }
        if (reader->behind_count > 0 && !reader->catch_up)
            sweep(reader);
        if (!(batch = reader->next))
            return;
        reader->next = batch->next;
        begin_batch(reader, batch);
    }
    skein_wake_all(&reader->ready);
}

/* Parking takes a step for each partition, so it waits until skipping has cost as much. */
static void
consider_parking(struct feed_reader *reader)
{
    if (reader->current || reader->behind_count > 0 || reader->catch_up) {
        reader->skipped_count = 0;
    } else if (++reader->skipped_count >= reader->hub->follower.stream_count) {
        skein_assert(!reader->next && !reader->fetched);
        reader->skipped_count = 0;
        hub_park(reader->hub, &reader->observer);
    }
}

static void
on_batch(struct hub_observer *observer, struct feed_batch *batch, bool is_dropped)
{
    struct feed_reader *reader = BASE_CONTAINER_OF(observer, struct feed_reader, observer);
    if (!reader->is_open)
        return;
    if (!is_dropped && !reader->next) {
        reader->next = batch;
        advance(reader);
        consider_parking(reader);
    } else if (is_dropped && reader->next == batch) {
        reader->next = batch->next;
        set_behind(reader, batch->partition, true);
    }
}

int
feed_reader_next(struct feed_reader *reader, const struct feed_record **out_record,
                 uint64_t deadline_ns)
{
    feed_batch_unref(reader->returned);
    reader->returned = NULL;
    /* The last attempt to catch up may have lacked a fiber. */
    if (!reader->current && reader->hub && reader->behind_count > 0)
        advance(reader);
    while (!reader->current && reader->error == 0 && !reader->is_out_of_touch) {
        int rc = deadline_ns == 0 ? -SKEIN_ETIMEDOUT : skein_wait(&reader->ready, deadline_ns);
        if (rc < 0)
            return rc;
    }
    if (reader->error < 0)
        return reader->error;
    if (reader->is_out_of_touch) {
        reader->is_out_of_touch = false;
        return -SKEIN_ENOLEADER;
    }
    struct feed_batch *batch = reader->returned = reader->current;
    const struct feed_item *item = &batch->items[reader->item++];
    batch->refs++;
    reader->observer.cursor.at[batch->partition] = item->position;
    *out_record = &item->record;
    scan(reader);
    if (!reader->current)
        advance(reader);
    return 0;
}

const struct feed_cursor *
feed_reader_cursor(struct feed_reader *reader)
{
    if (reader->hub)
        hub_update_cursor(reader->hub, &reader->observer);
    return &reader->observer.cursor;
}

/* ---- opening ---- */

/* Whether the cursor is known to be from before a restore or a recovery, or, with @needs_records,
 * to be too old. */
static bool
is_trimmed(const struct feed_hub *hub, struct feed_cursor *cursor, bool needs_records)
{
    feed_cursor_reserve(cursor, hub->follower.stream_count);
    for (uint32_t id = 0; id < hub->follower.stream_count; id++) {
        const struct hub_stream *stream = hub_stream_at(hub, id);
        /* A wait does not concern the partitions that the cursor leaves out. */
        if (!stream || (!needs_records && cursor->at[id].generation == 0))
            continue;
        if (feed_precedes(cursor->at[id], needs_records ? stream->floor : stream->start))
            return true;
    }
    return cursor->lineage != hub->lineage;
}

int
feed_reader_init(struct feed_reader *reader, struct feed_hub *hub, struct bytes prefix,
                 const char *text, uint64_t deadline_ns)
{
    *reader = (struct feed_reader){.observer = {.on_batch = on_batch, .on_error = on_error}};
    reader->observer.prefix = bytes_copy(prefix.data, prefix.count);
    skein_waitq_init(&reader->ready);
    if (text && !hub_parse_cursor(hub->follower.partitions, text, &reader->observer.cursor))
        return -SKEIN_EINVALID;
    if (hub->shard->is_draining)
        return -SKEIN_ECLOSED;
    hub_attach(reader->hub = hub, &reader->observer);
    int rc = text ? hub_await_positions(hub, deadline_ns) : hub_await_barrier(hub, deadline_ns);
    if (rc < 0 || reader->error < 0)
        return rc < 0 ? rc : reader->error;
    if (!text)
        hub_fill_cursor(hub, NULL, &reader->observer.cursor);
    else if (is_trimmed(hub, &reader->observer.cursor, true))
        return -SKEIN_ETRIMMED;
    for (uint32_t id = 0; id < hub->follower.stream_count; id++) {
        const struct feed_stream *stream = hub->follower.streams[id];
        if (stream && stream->position.generation != FEED_UNKNOWN &&
            feed_precedes(*at_of(reader, id), stream->position))
            set_behind(reader, id, true);
    }
    reader->is_open = true;
    reader->is_out_of_touch = false;
    advance(reader);
    return 0;
}

void
feed_reader_deinit(struct feed_reader *reader)
{
    if (reader->hub)
        hub_detach(reader->hub, &reader->observer);
    leave_hub(reader);
    feed_batch_unref(reader->returned);
    feed_cursor_deinit(&reader->observer.cursor);
    bytes_unref(&reader->observer.prefix);
    mem_free(reader->is_behind);
}

/* ---- waiting for a cursor ---- */

static bool
is_held_here(struct partition_shard *shard, uint32_t id)
{
    struct partition_map *map = partition_shard_map(shard);
    struct partition *partition = map ? partition_map_find(map, id) : NULL;
    if (id == 0)
        return shard->host->options.root && !shard->host->options.replica.witness;
    const struct partition_holder *holder =
        partition ? partition_holder(partition, shard->node) : NULL;
    return holder && holder->role != PARTITION_LEAVING;
}

/* **Returns** 1 if this node's replica has yet to reach @position; 0; an error. */
static int
ask_own_replica(struct partition_shard *shard, uint32_t id, struct feed_position position,
                uint64_t deadline_ns)
{
    uint8_t request[FEED_REQUEST_BYTES];
    struct feed_head head;
    feed_store_request(request, FEED_SERVE_ONE, FEED_AWAITS, position, FEED_REPLY_BYTES_MIN);
    struct partition_call call = call_of(id, shard->node, REPLICA_STALE, request);
    uint64_t until_ns = timeouts_deadline(partition_timeouts(shard), TIMEOUT_COMMIT);
    int rc = call_one(shard, &call, amount_min(until_ns, deadline_ns));
    struct wire_reader in = wire_reader_of(call.call.reply.data, call.call.reply.count);
    if (rc == 0 && feed_get_head(&in, &head) && head.lineage != 0)
        rc = feed_precedes(position, head.start) ? -SKEIN_ETRIMMED
                                                 : feed_precedes(head.end, position);
    else if (rc != -SKEIN_ECANCELED && rc != -SKEIN_ECLOSED)
        rc = skein_sleep(skein_deadline_in(FEED_RETRY_NS)) == -SKEIN_ECANCELED ? -SKEIN_ECANCELED
                                                                               : 1;
    bytes_unref(&call.call.reply);
    return rc;
}

/* Whether the cursor names a partition that is newer than the shard's map. */
static bool
is_ahead_of_map(const struct feed_hub *hub, const struct feed_cursor *cursor)
{
    for (uint32_t id = 0; id < cursor->count; id++)
        if (cursor->at[id].generation > 0 && !hub_stream_at(hub, id))
            return true;
    return false;
}

int
feed_await_cursor(struct feed_hub *hub, const char *text, uint64_t deadline_ns)
{
    struct partition_shard *shard = hub->follower.partitions;
    struct feed_cursor cursor = {0};
    deadline_ns = skein_deadline_nearest(deadline_ns);
    int rc = hub_parse_cursor(shard, text, &cursor) ? hub_await_positions(hub, deadline_ns)
                                                    : -SKEIN_EINVALID;
    if (rc == 0 && is_trimmed(hub, &cursor, false))
        rc = -SKEIN_ETRIMMED;
    while (rc == 0 && is_ahead_of_map(hub, &cursor))
        rc = hub->is_ending ? -SKEIN_ECLOSED : skein_wait(&hub->changed, deadline_ns);
    for (uint32_t id = 0; id < cursor.count && rc == 0; id++) {
        if (!feed_precedes((struct feed_position){0}, cursor.at[id]))
            continue;
        do {
            rc = is_held_here(shard, id) ? ask_own_replica(shard, id, cursor.at[id], deadline_ns)
                                         : 0;
            if (rc == 1 && (hub->is_ending || skein_now_ns() >= deadline_ns))
                rc = hub->is_ending ? -SKEIN_ECLOSED : -SKEIN_ETIMEDOUT;
        } while (rc == 1);
    }
    feed_cursor_deinit(&cursor);
    return rc == -SKEIN_ENOLEADER ? -SKEIN_ETIMEDOUT : rc;
}
