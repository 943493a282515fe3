/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/feed/reader.h"

#include "base/amount.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "skein/group.h"

/* A reader that is further back in the log than this many batches uses the backlog. */
#define LOG_STEP_COUNT_MAX 256u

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

static struct feed_reader *
reader_of(struct hub_observer *observer)
{
    return BASE_CONTAINER_OF(observer, struct feed_reader, observer);
}

static void
leave_batch(struct feed_reader *reader)
{
    (void)feed_batch_unref(reader->current);
    reader->current = NULL;
}

static void
leave_hub(struct feed_reader *reader)
{
    leave_batch(reader);
    reader->next = NULL;
    reader->hub = NULL;
}

static void
on_error(struct hub_observer *observer, int error)
{
    struct feed_reader *reader = reader_of(observer);
    if (error == -SKEIN_ENOLEADER) {
        reader->is_out_of_touch = true;
    } else {
        reader->error = error;
        leave_hub(reader);
    }
    skein_wake_all(&reader->ready);
}

/* ---- reading ---- */

static void
on_aged(struct hub_observer *observer)
{
    struct feed_reader *reader = reader_of(observer);
    if (reader->given != CURSOR_FRESH)
        return;
    reader->given = CURSOR_AGED;
    skein_wake_all(&reader->ready);
}

/* Moves on to the next record of `current` that is wanted, or else past that batch. */
static void
scan(struct feed_reader *reader)
{
    struct feed_batch *batch = reader->current;
    struct feed_position *at = &reader->observer.cursor.at[batch->partition];
    const struct bytes prefix = reader->observer.prefix;
    if (reader->item < batch->count) {
        if (feed_item_matches(&batch->items[reader->item], prefix))
            return;
        reader->item = feed_batch_search(batch, reader->item + 1, prefix);
        *at = batch->items[reader->item - 1].position;
        if (reader->item < batch->count)
            return;
    }
    *at = batch->to;
    reader->passed_bytes += batch->record_bytes;
    if (reader->passed_bytes > hub_aged_bytes(reader->hub))
        on_aged(&reader->observer);
    leave_batch(reader);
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
    bool is_inside = batch->count > 0 && !feed_precedes(at, batch->items[0].position);
    reader->item = is_inside ? feed_batch_skip(batch, at) : 0;
    scan(reader);
}

/* Goes on in the log, if the reader is near its end in partition @id. **Returns** whether it is. */
static bool
rejoin_log(struct feed_reader *reader, uint32_t id)
{
    const struct hub_stream *stream = hub_stream_at(reader->hub, id);
    const struct feed_position at = *at_of(reader, id);
    if (feed_precedes(at, stream->base))
        return false;
    if (feed_precedes(at, stream->logged)) {
        struct feed_batch *batch = hub_batch_after(reader->hub, id, at, LOG_STEP_COUNT_MAX);
        if (!batch)
            return false;
        if (!reader->next || batch->number < reader->next->number)
            reader->next = batch;
    }
    set_behind(reader, id, false);
    return true;
}

/* Goes through the partitions in which the reader is behind, in turn, so that one that is down does
 * not keep the others waiting for ever. **Returns** a batch of the backlog to read, or NULL. */
static struct feed_batch *
sweep(struct feed_reader *reader)
{
    for (uint32_t left = reader->behind_capacity; left > 0 && reader->behind_count > 0; left--) {
        uint32_t id = reader->swept_id = (reader->swept_id + 1) % reader->behind_capacity;
        if (!reader->is_behind[id] || awaits_parent(reader, hub_stream_at(reader->hub, id)))
            continue;
        struct feed_batch *batch = backlog_find(reader->hub, id, *at_of(reader, id));
        if (batch)
            return batch;
        if (!rejoin_log(reader, id)) {
            backlog_await(reader->hub, &reader->observer, id);
            break;
        }
    }
    return NULL;
}

/* Looks for the next record, unless one is pending. */
static void
advance(struct feed_reader *reader)
{
    if (reader->is_stalled)
        return;
    while (!reader->current) {
        struct feed_batch *batch = NULL;
        if (reader->behind_count > 0 && !list_is_linked(&reader->observer.waiting_link))
            batch = sweep(reader);
        if (!batch) {
            if (!(batch = reader->next))
                return;
            reader->next = batch->next;
        }
        begin_batch(reader, batch);
    }
    skein_wake_all(&reader->ready);
}

/* The sweep returns to the partition that it has waited for, unless that is down. Otherwise the
 * fetches for the other partitions could evict each batch before the reader came back to it. */
static void
on_fetched(struct hub_observer *observer, bool has_failed)
{
    struct feed_reader *reader = reader_of(observer);
    if (!has_failed)
        reader->swept_id =
            (reader->swept_id + reader->behind_capacity - 1) % reader->behind_capacity;
    advance(reader);
}

static void
on_evicted(struct hub_observer *observer, struct feed_batch *batch)
{
    struct feed_reader *reader = reader_of(observer);
    if (reader->current != batch)
        return;
    set_behind(reader, batch->partition, true);
    reader->is_stalled = true;
    leave_batch(reader);
}

/* Parking takes a step for each partition, so it waits until skipping has cost as much. */
static void
consider_parking(struct feed_reader *reader)
{
    if (reader->current || reader->behind_count > 0) {
        reader->skipped_count = 0;
    } else if (++reader->skipped_count >= reader->hub->follower.stream_count) {
        skein_assert(!reader->next && !list_is_linked(&reader->observer.waiting_link));
        reader->skipped_count = 0;
        hub_park(reader->hub, &reader->observer);
    }
}

static void
on_batch(struct hub_observer *observer, struct feed_batch *batch, bool is_dropped)
{
    struct feed_reader *reader = reader_of(observer);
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

static const struct hub_observer_ops observer_ops = {on_batch, on_fetched, on_evicted, on_aged,
                                                     on_error};

/* **Returns** 0 once a record is pending; as skein_feed_next. */
static int
await_record(struct feed_reader *reader, uint64_t deadline_ns)
{
    while (reader->error == 0 && !reader->is_out_of_touch) {
        if (reader->is_stalled) {
            reader->is_stalled = false;
            advance(reader);
        }
        if (reader->current)
            return 0;
        if (deadline_ns == 0)
            return -SKEIN_ETIMEDOUT;
        if (reader->given == CURSOR_AGED && deadline_ns != SKEIN_NEVER) {
            reader->given = CURSOR_UNUSED;
            return -SKEIN_ETIMEDOUT;
        }
        int rc = skein_wait(&reader->ready, deadline_ns);
        if (rc < 0)
            return rc;
    }
    if (reader->error < 0)
        return reader->error;
    reader->is_out_of_touch = false;
    return -SKEIN_ENOLEADER;
}

/* Makes @record independent of its batch. */
static void
hold(struct feed_reader *reader, const struct feed_record *record)
{
    reader->returned = *record;
    if (feed_record_is_large(record)) {
        reader->observer.held = feed_block_ref(record);
        return;
    }
    size_t bytes = record->name.count + record->text.count;
    reader->copy.count = 0;
    uint8_t *copy = wire_put_space(&reader->copy, bytes + 1); /* never NULL */
    reader->returned.name.data = memcpy(copy, record->name.data, bytes);
    reader->returned.text.data = copy + record->name.count;
}

int
feed_reader_next(struct feed_reader *reader, const struct feed_record **out_record,
                 uint64_t deadline_ns)
{
    if (reader->observer.held) {
        feed_block_unref(reader->observer.held);
        reader->observer.held = NULL;
    }
    int rc = await_record(reader, deadline_ns);
    if (rc < 0)
        return rc;
    const struct feed_item *item = &reader->current->items[reader->item++];
    reader->observer.cursor.at[reader->current->partition] = item->position;
    hold(reader, &item->record);
    *out_record = &reader->returned;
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
    reader->given = CURSOR_FRESH;
    reader->passed_bytes = 0;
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

/* A partition that is down must not keep the follower from the others, so the hub checks the cursor
 * for that one later. */
static int
check_cursor(struct feed_reader *reader, struct feed_hub *hub, uint64_t deadline_ns)
{
    if (is_trimmed(hub, &reader->observer.cursor, true))
        return -SKEIN_ETRIMMED;
    uint64_t until_ns =
        timeouts_deadline(partition_timeouts(hub->follower.partitions), TIMEOUT_ANSWER);
    int rc = hub_check_cursor(hub, &reader->observer.cursor, amount_min(deadline_ns, until_ns));
    if (reader->error < 0)
        return reader->error;
    if (rc != -SKEIN_ENOLEADER)
        return rc;
    hub_doubt(hub, &reader->observer);
    return 0;
}

int
feed_reader_init(struct feed_reader *reader, struct feed_hub *hub, struct bytes prefix,
                 const char *text, uint64_t deadline_ns)
{
    *reader = (struct feed_reader){.observer = {&observer_ops}};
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
    else if ((rc = check_cursor(reader, hub, deadline_ns)) < 0)
        return rc;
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
    feed_block_unref(reader->observer.held);
    wire_writer_deinit(&reader->copy);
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
    struct partition_call call = {PARTITION_SERVE,
                                  id,
                                  shard->node,
                                  {.kind = REPLICA_READ,
                                   .level = REPLICA_STALE,
                                   .command = bytes_borrow(request, sizeof request)}};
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

/* Ends a wait for a cursor that the feed has never reached. The wait needs no barrier to succeed,
 * so it spends little time on one. */
static int
check_slow_wait(struct feed_hub *hub, const struct feed_cursor *cursor, uint64_t deadline_ns)
{
    uint64_t until_ns =
        timeouts_deadline(partition_timeouts(hub->follower.partitions), TIMEOUT_ROUND);
    int rc = hub_check_cursor(hub, cursor, amount_min(deadline_ns, until_ns));
    return rc == -SKEIN_ENOLEADER ? 0 : rc;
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
    if (rc == 0 && is_ahead_of_map(hub, &cursor))
        rc = check_slow_wait(hub, &cursor, deadline_ns);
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
            if (rc == 1 && (rc = check_slow_wait(hub, &cursor, deadline_ns)) == 0)
                rc = 1;
        } while (rc == 1);
    }
    feed_cursor_deinit(&cursor);
    return rc == -SKEIN_ENOLEADER ? -SKEIN_ETIMEDOUT : rc;
}
