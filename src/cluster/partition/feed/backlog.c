/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/feed/backlog.h"

#include "base/amount.h"
#include "base/spare.h"
#include "cluster/partition/feed/hub.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "replica/feed/log.h"
#include "skein/group.h"

#define BATCH_BYTES FEED_REPLY_BYTES_MIN
/* Several, so that a partition that is down does not keep the others waiting. */
#define FETCHER_COUNT_MAX 8u
#define RETRY_NS (100 * MS_NS)
#define UNUSED_NS (10 * SECOND_NS)
/* If readers come with ever older cursors, each fetch goes back this many records at once. */
#define STRIDE_COUNT 256u
/* The large records that stalled readers may keep alive, apart from one of any size. */
#define ORPHAN_BYTES_MAX (UINT64_C(16) << 20)

/* ---- the budget ---- */

/* This is enough for all that one partition retains, together with the items. */
static uint64_t
budget_of(const struct feed_hub *hub)
{
    return 2 * amount_max(hub->shard->feed_bytes, FEED_LOG_BYTES_DEFAULT / 2);
}

static struct feed_batch *
batch_of(struct skein_list *link)
{
    return LIST_ENTRY(link, struct feed_batch, link);
}

/* The place of the first batch that ends after @position. */
static size_t
place_after(const struct backlog_shelf *shelf, struct feed_position position)
{
    size_t low = 0, high = shelf->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (feed_precedes(position, shelf->batches[middle]->to))
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

/* Asks the readers to let go whose records no longer fit. */
static void
count_orphans(struct feed_hub *hub)
{
    uint64_t census = ++hub->backlog.census, bytes = 0;
    hub->backlog.orphaned_bytes = 0;
    list_for_each (link, &hub->observers) {
        struct hub_observer *observer = LIST_ENTRY(link, struct hub_observer, link);
        struct feed_block *block = observer->held;
        if (!block || !block->is_orphan || block->census == census)
            continue;
        if (bytes < ORPHAN_BYTES_MAX) {
            block->census = census;
            bytes += block->bytes;
        } else if (observer->on_overstay) {
            observer->on_overstay(observer->overstay_arg);
        }
    }
}

static void
release(struct feed_hub *hub, struct feed_batch *batch)
{
    hub->backlog.orphaned_bytes += feed_batch_unref(batch);
    if (hub->backlog.orphaned_bytes >= ORPHAN_BYTES_MAX / 4)
        count_orphans(hub);
}

static void
evict(struct feed_hub *hub, struct feed_batch *batch)
{
    struct backlog_shelf *shelf = &hub_stream_at(hub, batch->partition)->shelf;
    size_t place = place_after(shelf, batch->from);
    if (place < shelf->count && shelf->batches[place] == batch)
        memmove((void *)&shelf->batches[place], (void *)&shelf->batches[place + 1],
                (--shelf->count - place) * sizeof(void *));
    list_remove(&batch->link);
    skein_assert(hub->backlog.bytes >= batch->bytes);
    hub->backlog.bytes -= batch->bytes;
    /* A reader that is in a batch is not parked. */
    for (struct skein_list *link = hub->active.next; batch->refs > 1 && link != &hub->active;
         link = link->next) {
        struct hub_observer *observer = LIST_ENTRY(link, struct hub_observer, active_link);
        observer->ops->on_evicted(observer, batch);
    }
    release(hub, batch);
}

static void
shrink_to(struct feed_hub *hub, uint64_t bytes_max)
{
    while (hub->backlog.bytes > bytes_max)
        evict(hub, batch_of(hub->backlog.batches.next));
}

/* The newest batch stays whatever its size, so that its readers make progress. */
static void
keep(struct feed_hub *hub, struct feed_batch *batch)
{
    shrink_to(hub, budget_of(hub));
    batch->used_ns = skein_coarse_now_ns();
    list_push_back(&hub->backlog.batches, &batch->link);
    hub->backlog.bytes += batch->bytes;
}

void
backlog_adopt(struct feed_hub *hub, struct feed_batch *batch)
{
    if (batch->refs > 1)
        keep(hub, batch);
    else
        release(hub, batch);
}

void
backlog_init(struct backlog *backlog)
{
    list_init(&backlog->batches);
    list_init(&backlog->wanted);
}

void
backlog_clear(struct feed_hub *hub)
{
    skein_assert(list_is_empty(&hub->observers));
    shrink_to(hub, 0);
}

void
backlog_expire(struct feed_hub *hub)
{
    list_for_each_safe (link, &hub->backlog.batches)
        if (batch_of(link)->refs == 1 && skein_now_ns() >= batch_of(link)->used_ns + UNUSED_NS)
            evict(hub, batch_of(link));
}

struct feed_batch *
backlog_find(struct feed_hub *hub, uint32_t partition, struct feed_position position)
{
    const struct backlog_shelf *shelf = &hub_stream_at(hub, partition)->shelf;
    size_t place = place_after(shelf, position);
    if (place == shelf->count || feed_precedes(position, shelf->batches[place]->from))
        return NULL;
    struct feed_batch *batch = shelf->batches[place];
    batch->used_ns = skein_coarse_now_ns();
    list_remove(&batch->link);
    list_push_back(&hub->backlog.batches, &batch->link);
    return batch;
}

/* ---- fetching ---- */

/* Puts the part of the @records on the shelf that lies before its next batch. */
static void
shelve(struct feed_hub *hub, struct hub_stream *stream, struct feed_position from,
       struct feed_position to, struct wire_reader records)
{
    struct backlog_shelf *shelf = &stream->shelf;
    size_t place = place_after(shelf, from);
    while (place < shelf->count && !feed_precedes(from, shelf->batches[place]->from))
        from = shelf->batches[place++]->to;
    if (place < shelf->count && feed_precedes(shelf->batches[place]->from, to)) {
        struct wire_reader in = records;
        struct feed_position at = from;
        struct feed_record record;
        size_t count = 0;
        to = shelf->batches[place]->from;
        while (feed_next_record(&in, &record, &at) && !feed_precedes(to, at))
            count = (size_t)(in.at - records.at);
        records = wire_reader_of(records.at, count);
    }
    if (!feed_precedes(from, to))
        return;
    struct feed_batch *batch = NULL;
    if (spare_allows(wire_left(&records)))
        batch = feed_batch_open(stream->fetched.id, from, to, records);
    if (!batch) {
        shrink_to(hub, hub->backlog.bytes / 2);
        return;
    }
    keep(hub, batch);
    place = place_after(shelf, from);
    mem_grow((void *)&shelf->batches, &shelf->capacity, shelf->count, sizeof(void *));
    memmove((void *)&shelf->batches[place + 1], (void *)&shelf->batches[place],
            (shelf->count++ - place) * sizeof(void *));
    shelf->batches[place] = batch;
}

/* Joins the log's records after @from, so that a reader need not pass thousands of small batches.
 */
static void
copy_from_log(struct feed_hub *hub, struct hub_stream *stream, struct feed_position from)
{
    struct wire_writer records = {0};
    struct feed_position to = from;
    bool has_room = true;
    for (const struct feed_batch *batch = hub_batch_after(hub, stream->fetched.id, from, SIZE_MAX);
         batch && has_room; batch = batch->next) {
        if (batch->partition != stream->fetched.id || !feed_precedes(to, batch->to))
            continue;
        if (feed_precedes(to, batch->from))
            break;
        for (size_t i = feed_batch_skip(batch, to); i < batch->count && has_room; i++) {
            const struct feed_record *record = &batch->items[i].record;
            has_room = records.count < BATCH_BYTES &&
                       spare_reserve(&records, record->name.count + record->text.count);
            if (!has_room)
                break;
            feed_put_entry(&records, to = batch->items[i].position);
            feed_put_record(&records, record);
        }
        if (has_room)
            to = batch->to;
    }
    shelve(hub, stream, from, to, wire_reader_of(records.data, records.count));
    wire_writer_deinit(&records);
}

/* Sets @out_head if a replica has answered. */
static void
ask_replica(struct feed_hub *hub, struct hub_stream *stream, struct feed_position from,
            struct feed_head *out_head)
{
    struct partition_shard *shard = hub->follower.partitions;
    uint8_t request[FEED_REQUEST_BYTES];
    uint32_t lineage = hub->lineage;
    feed_store_request(request, FEED_SERVE_ONE, FEED_RECORDS, from, BATCH_BYTES);
    struct partition_call call = {PARTITION_SERVE,
                                  stream->fetched.id,
                                  0,
                                  {.kind = REPLICA_READ,
                                   .level = REPLICA_LINEARIZABLE,
                                   .command = bytes_borrow(request, sizeof request)}};
    int rc = call_one(shard, &call, timeouts_deadline(partition_timeouts(shard), TIMEOUT_COMMIT));
    struct wire_reader in = wire_reader_of(call.call.reply.data, call.call.reply.count);
    struct feed_head head;
    if (rc == 0 && lineage == hub->lineage && feed_get_head(&in, &head) && head.lineage != 0) {
        *out_head = head;
        if (feed_precedes(from, head.floor))
            from = head.floor;
        if (stream->fetched.id != 0 || head.lineage == lineage)
            shelve(hub, stream, from, head.end, in);
    }
    bytes_unref(&call.call.reply);
}

static void
fetch_after(struct feed_hub *hub, struct hub_stream *stream, struct feed_position from,
            struct feed_head *out_head)
{
    if (feed_precedes(from, stream->base))
        ask_replica(hub, stream, from, out_head);
    else
        copy_from_log(hub, stream, from);
}

/* Where to begin the fetch for a reader at @wanted. */
static struct feed_position
start_of(const struct backlog_shelf *shelf, struct feed_position wanted)
{
    size_t place = place_after(shelf, wanted);
    struct feed_position start = wanted;
    if (place < shelf->count)
        start.index -= start.index % STRIDE_COUNT;
    if (place > 0 && feed_precedes(start, shelf->batches[place - 1]->to))
        start = shelf->batches[place - 1]->to;
    return start;
}

/* **Returns** whether the fetch has settled what becomes of a reader at @wanted. */
static bool
fetch(struct feed_hub *hub, struct hub_stream *stream, struct feed_position wanted,
      struct feed_head *out_head)
{
    uint32_t id = stream->fetched.id;
    if (backlog_find(hub, id, wanted))
        return true;
    struct feed_position start = start_of(&stream->shelf, wanted);
    if (feed_precedes(start, stream->base) && !feed_precedes(wanted, stream->base))
        start = stream->base; /* which needs no replica */
    fetch_after(hub, stream, start, out_head);
    /* With large records, a batch from further back may end too early. */
    if (feed_precedes(start, wanted) && !backlog_find(hub, id, wanted) &&
        !feed_precedes(wanted, out_head->floor))
        fetch_after(hub, stream, wanted, out_head);
    return backlog_find(hub, id, wanted) || feed_precedes(wanted, out_head->floor);
}

static struct hub_observer *
waiter_of(struct skein_list *link)
{
    return LIST_ENTRY(link, struct hub_observer, waiting_link);
}

/* A reader that waits again goes to the end of the list, and is not told twice. */
static void
tell_waiters(struct feed_hub *hub, struct hub_stream *stream, const struct feed_head *head,
             bool has_failed)
{
    struct skein_list waiters, *link;
    uint32_t id = stream->fetched.id;
    list_init(&waiters);
    while ((link = list_pop_front(&stream->shelf.waiters)))
        list_push_back(&waiters, link);
    while ((link = list_pop_front(&waiters))) {
        struct hub_observer *observer = waiter_of(link);
        const struct feed_position at = observer->cursor.at[id];
        bool is_gone = feed_precedes(at, head->floor) && feed_precedes(at, stream->base) &&
                       !backlog_find(hub, id, at);
        if (is_gone || (id == 0 && head->lineage != 0 && head->lineage != observer->cursor.lineage))
            hub_end_observer(hub, observer, -SKEIN_ETRIMMED);
        else
            observer->ops->on_fetched(observer, has_failed);
        if (skein_should_yield())
            skein_yield();
    }
}

static void
want(struct feed_hub *hub, struct backlog_shelf *shelf)
{
    if (shelf->is_fetching || list_is_linked(&shelf->wanted_link) || list_is_empty(&shelf->waiters))
        return;
    list_push_back(&hub->backlog.wanted, &shelf->wanted_link);
    skein_wake_one(&hub->follower.wake);
}

static void
fetcher_main(void *arg)
{
    struct hub_stream *stream = arg;
    struct feed_hub *hub = BASE_CONTAINER_OF(stream->fetched.follower, struct feed_hub, follower);
    struct backlog_shelf *shelf = &stream->shelf;
    struct feed_head head = {0};
    bool has_failed =
        !list_is_empty(&shelf->waiters) &&
        !fetch(hub, stream, waiter_of(shelf->waiters.next)->cursor.at[stream->fetched.id], &head);
    if (has_failed)
        (void)!skein_sleep(skein_deadline_in(RETRY_NS));
    tell_waiters(hub, stream, &head, has_failed);
    shelf->is_fetching = false;
    hub->backlog.fetcher_count--;
    want(hub, shelf);
    skein_wake_one(&hub->follower.wake);
}

uint64_t
backlog_tend(struct feed_hub *hub)
{
    struct backlog *backlog = &hub->backlog;
    while (!list_is_empty(&backlog->wanted) && backlog->fetcher_count < FETCHER_COUNT_MAX) {
        struct hub_stream *stream =
            LIST_ENTRY(backlog->wanted.next, struct hub_stream, shelf.wanted_link);
        if (skein_spawn(&hub->follower.fetches, "feed-backlog", fetcher_main, stream,
                        SKEIN_STACK_LARGE) < 0)
            return skein_deadline_in(FEED_RETRY_NS);
        list_remove(&stream->shelf.wanted_link);
        stream->shelf.is_fetching = true;
        backlog->fetcher_count++;
    }
    return SKEIN_NEVER;
}

void
backlog_await(struct feed_hub *hub, struct hub_observer *observer, uint32_t partition)
{
    struct backlog_shelf *shelf = &hub_stream_at(hub, partition)->shelf;
    skein_assert(!list_is_linked(&observer->waiting_link) && partition < observer->cursor.count);
    list_push_back(&shelf->waiters, &observer->waiting_link);
    want(hub, shelf);
}
