/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/feed/hub.h"

#include "base/amount.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "replica/api/adapter.h"
#include "replica/feed/log.h"
#include "skein/group.h"

#define IDLE_NS (10 * SECOND_NS)
/* A deposed leader may go on answering polls, so only a barrier shows that a stream is current. */
#define CHECK_NS (3 * SECOND_NS)
/* A cursor that is ahead is usually just newer than the last poll, which is cheaper to wait for
 * than a barrier. */
#define POLL_GRACE_NS (5 * MS_NS)
#define LOG_BYTES_MIN ((uint64_t)256 << 10)

static struct feed_hub *
hub_of(const struct feed_follower *follower)
{
    return BASE_CONTAINER_OF(follower, struct feed_hub, follower);
}

static struct hub_observer *
observer_of(struct skein_list *link)
{
    return LIST_ENTRY(link, struct hub_observer, link);
}

static struct hub_observer *
active_of(struct skein_list *link)
{
    return LIST_ENTRY(link, struct hub_observer, active_link);
}

/* ---- parked readers ---- */

static size_t
indexed_bytes(size_t count)
{
    return amount_min(count, HUB_PREFIX_BYTES_MAX);
}

void
hub_park(struct feed_hub *hub, struct hub_observer *observer)
{
    struct hub_parking *parking = &hub->parking;
    feed_cursor_reserve(&observer->cursor, hub->follower.stream_count);
    for (uint32_t id = 0; id < hub->follower.stream_count; id++) {
        const struct hub_stream *stream = hub_stream_at(hub, id);
        if (stream && feed_precedes(observer->cursor.at[id], stream->logged))
            return;
    }
    size_t bytes = indexed_bytes(observer->prefix.count);
    observer->prefix_hash = hash_bytes(parking->by_prefix.seed, observer->prefix.data, bytes);
    hash_table_add(&parking->by_prefix, observer);
    parking->count_by_length[bytes]++;
    list_remove(&observer->active_link);
}

void
hub_update_cursor(const struct feed_hub *hub, struct hub_observer *observer)
{
    if (!list_is_linked(&observer->parked_link))
        return;
    feed_cursor_reserve(&observer->cursor, hub->follower.stream_count);
    for (uint32_t id = 0; id < hub->follower.stream_count; id++) {
        const struct hub_stream *stream = hub_stream_at(hub, id);
        if (stream && feed_precedes(observer->cursor.at[id], stream->logged))
            observer->cursor.at[id] = stream->logged;
    }
}

static void
unpark(struct feed_hub *hub, struct hub_observer *observer)
{
    if (!list_is_linked(&observer->parked_link))
        return;
    hub_update_cursor(hub, observer);
    hash_table_remove(&hub->parking.by_prefix, observer);
    hub->parking.count_by_length[indexed_bytes(observer->prefix.count)]--;
    list_push_back(&hub->active, &observer->active_link);
}

/* A reader whose prefix only has the same hash skips the record by itself. */
static void
unpark_readers_of(struct feed_hub *hub, struct kv_arg key)
{
    struct hub_parking *parking = &hub->parking;
    for (size_t bytes = 0; bytes <= indexed_bytes(key.count); bytes++) {
        if (parking->count_by_length[bytes] == 0)
            continue;
        uint64_t hash = hash_bytes(parking->by_prefix.seed, key.data, bytes);
        for (struct hub_observer *one; (one = hash_table_find(&parking->by_prefix, hash, NULL));)
            unpark(hub, one);
    }
}

static void
unpark_for(struct feed_hub *hub, const struct feed_batch *batch)
{
    const struct hub_stream *stream = hub_stream_at(hub, batch->partition);
    bool follows_gap = feed_precedes(stream->logged, batch->from);
    bool awaits_parent = stream->parent && stream->parent->logged.generation < stream->birth;
    if (hub->parking.by_prefix.count > 0 && (follows_gap || awaits_parent)) {
        list_for_each (link, &hub->observers)
            unpark(hub, observer_of(link));
    }
    for (size_t i = 0; i < batch->count && hub->parking.by_prefix.count > 0; i++)
        unpark_readers_of(hub, batch->items[i].record.name);
}

/* ---- the log ---- */

static void
drop_first(struct feed_hub *hub)
{
    struct feed_batch *batch = hub->first;
    struct hub_stream *stream = hub_stream_at(hub, batch->partition);
    if (feed_precedes(stream->base, batch->to))
        stream->base = batch->to;
    hub->first = batch->next;
    if (hub->first)
        hub->first->previous = NULL;
    else
        hub->last = NULL;
    hub->log_bytes -= batch->bytes;
    list_for_each (link, &hub->active)
        active_of(link)->ops->on_batch(active_of(link), batch, true);
    backlog_adopt(hub, batch);
}

static void
trim(struct feed_hub *hub)
{
    uint64_t bytes_max = amount_max(hub->shard->feed_bytes, LOG_BYTES_MIN);
    while (hub->first &&
           (list_is_empty(&hub->observers) || hub->log_bytes - hub->first->bytes > bytes_max))
        drop_first(hub);
}

/* All cursors are renewed together, so each partition's count begins again. */
static void
note_age(struct feed_hub *hub, const struct feed_batch *batch)
{
    struct hub_stream *stream = hub_stream_at(hub, batch->partition);
    stream->aged_bytes += batch->record_bytes;
    if (stream->aged_bytes <= hub_aged_bytes(hub))
        return;
    for (uint32_t id = 0; id < hub->follower.stream_count; id++)
        if ((stream = hub_stream_at(hub, id)))
            stream->aged_bytes = 0;
    list_for_each (link, &hub->observers)
        observer_of(link)->ops->on_aged(observer_of(link));
}

static void
append(struct feed_hub *hub, struct feed_batch *batch)
{
    unpark_for(hub, batch);
    hub_stream_at(hub, batch->partition)->logged = batch->to;
    batch->previous = hub->last;
    batch->number = hub->last ? hub->last->number + 1 : 0;
    if (hub->last)
        hub->last->next = batch;
    else
        hub->first = batch;
    hub->last = batch;
    hub->log_bytes += batch->bytes;
    list_for_each_safe (link, &hub->active)
        active_of(link)->ops->on_batch(active_of(link), batch, false);
    note_age(hub, batch);
    trim(hub);
}

struct feed_batch *
hub_batch_after(const struct feed_hub *hub, uint32_t partition, struct feed_position position,
                size_t step_count_max)
{
    struct feed_batch *batch = hub->last;
    while (batch != hub->first &&
           (batch->partition != partition || feed_precedes(position, batch->from))) {
        if (step_count_max-- == 0)
            return NULL;
        batch = batch->previous;
    }
    return batch;
}

/* ---- readers ---- */

void
hub_attach(struct feed_hub *hub, struct hub_observer *observer)
{
    if (list_is_empty(&hub->observers))
        skein_wake_one(&hub->follower.wake);
    list_push_back(&hub->observers, &observer->link);
    list_push_back(&hub->active, &observer->active_link);
}

static void
remove_observer(struct feed_hub *hub, struct hub_observer *observer)
{
    unpark(hub, observer);
    list_remove(&observer->active_link);
    list_remove(&observer->waiting_link);
    list_remove(&observer->doubted_link);
    list_remove(&observer->link);
}

void
hub_detach(struct feed_hub *hub, struct hub_observer *observer)
{
    remove_observer(hub, observer);
    hub->used_ns = skein_now_ns();
    trim(hub);
}

void
hub_end_observer(struct feed_hub *hub, struct hub_observer *observer, int error)
{
    hub_detach(hub, observer);
    observer->ops->on_error(observer, error);
}

static void
end_observers(struct feed_hub *hub, int error)
{
    while (!list_is_empty(&hub->observers)) {
        struct hub_observer *observer = observer_of(hub->observers.next);
        remove_observer(hub, observer);
        observer->ops->on_error(observer, error);
    }
    trim(hub);
    backlog_clear(hub);
}

/* ---- fetching ---- */

static uint64_t
interest(const struct feed_follower *follower)
{
    return list_is_empty(&hub_of(follower)->observers) ? 0 : FEED_RECORDS;
}

static struct timeouts
timeouts_of(const struct feed_follower *follower)
{
    return partition_timeouts(follower->partitions);
}

static bool
is_up(const struct feed_follower *follower, uint32_t node)
{
    struct partition_shard *shard = follower->partitions;
    return node == shard->node ||
           (mesh_connected(shard, node) && !mesh_is_mute(shard, node, skein_now_ns()));
}

static uint64_t
await_answer(const struct feed_follower *follower, uint32_t node, uint64_t since_ns)
{
    return is_up(follower, node) ? SKEIN_NEVER : 0;
}

/* The root has another lineage if it was recovered while this data node kept running. */
static void
note_lineage(struct feed_hub *hub, struct hub_stream *root, uint32_t lineage)
{
    if (hub->lineage != 0 && hub->lineage != lineage) {
        end_observers(hub, -SKEIN_ETRIMMED);
        root->fetched.position.generation = FEED_UNKNOWN;
    }
    hub->lineage = lineage;
}

static enum feed_outcome
take(struct feed_stream *fetched, const struct feed_reply *reply, bool accepts_gap)
{
    struct hub_stream *stream = BASE_CONTAINER_OF(fetched, struct hub_stream, fetched);
    struct feed_hub *hub = hub_of(fetched->follower);
    struct wire_reader in = wire_reader_of(reply->body.data, reply->body.count);
    struct feed_head head = {0};
    bool is_answer = reply->status == 0 && feed_get_head(&in, &head);
    /* A node whose program has no feed yet does not know the request. */
    if (is_answer || reply->status == -SKEIN_EPROTO)
        stream->is_off = head.lineage == 0;
    if (!is_answer || stream->is_off)
        return FEED_FAILED;
    if (fetched->id == 0)
        note_lineage(hub, stream, head.lineage);
    if (!stream->is_heard)
        skein_wake_all(&hub->changed);
    stream->is_heard = true;
    bool is_first = fetched->position.generation == FEED_UNKNOWN;
    if (!is_first && interest(fetched->follower) & ~reply->interest)
        return FEED_BEHIND;
    if (is_first || !feed_precedes(head.end, fetched->position)) {
        stream->birth = head.birth;
        stream->start = head.start;
        stream->floor = head.floor;
    }
    if (is_first || feed_precedes(fetched->position, head.end)) {
        struct feed_position from = reply->asked;
        if (feed_precedes(from, head.lacked))
            from = head.lacked;
        if (!(reply->interest & FEED_RECORDS) || feed_precedes(head.end, from))
            from = head.end;
        /* A slow reply to the first request has none of the records since the position. */
        if (!is_first && reply->asked.generation == FEED_UNKNOWN)
            return FEED_BEHIND;
        struct feed_batch *batch = feed_batch_open(fetched->id, from, head.end, in);
        if (!batch)
            return FEED_FAILED;
        if (is_first || feed_precedes(fetched->position, from))
            stream->base = from;
        fetched->position = head.end;
        if (batch->count > 0)
            stream->progress_ns = skein_now_ns();
        append(hub, batch);
        skein_wake_all(&fetched->tickets.changed);
    }
    return head.flags & FEED_MORE ? FEED_BEHIND : FEED_CURRENT;
}

static const struct feed_follower_ops follower_ops = {
    FEED_SERVE_ONE, FEED_SERVE_SHARED, interest, timeouts_of, take, is_up, await_answer};

/* ---- the map ---- */

/* A child takes over the slots from its first one on, and has a higher number than all the
 * partitions before it. So its parent is the latest of those that begin nearest below it. */
static void
add_stream(struct feed_hub *hub, uint32_t id, uint32_t first_slot)
{
    struct hub_stream *parent = NULL;
    for (uint32_t other = 0; other < id; other++) {
        struct hub_stream *one = hub_stream_at(hub, other);
        if (one && one->first_slot <= first_slot &&
            (!parent || one->first_slot >= parent->first_slot))
            parent = one;
    }
    struct hub_stream *stream = feed_stream_add(&hub->follower, id, sizeof *stream);
    list_init(&stream->shelf.waiters);
    stream->parent = parent;
    stream->first_slot = first_slot;
    stream->added_ns = skein_now_ns();
    /* The readers need a new child from its birth on, and would otherwise fall behind. */
    if (parent && parent->fetched.position.generation != FEED_UNKNOWN &&
        !list_is_empty(&hub->observers))
        stream->fetched.position = (struct feed_position){0};
}

static void
adopt_map(struct feed_hub *hub)
{
    struct partition_shard *shard = hub->follower.partitions;
    struct partition_map *map = partition_shard_map(shard);
    if (!map && shard->host->options.root && hub->follower.stream_count == 0)
        add_stream(hub, 0, 0);
    for (uint32_t id = 0; map && id < map->next_id; id++) {
        const struct partition *partition = partition_map_find(map, id);
        if (!partition || partition_is_child(map, partition))
            continue;
        if (!hub_stream_at(hub, id))
            add_stream(
                hub, id,
                (uint32_t)(partition_bound_number(&partition->start) >> PARTITION_SLOT_SHIFT));
        hub_stream_at(hub, id)->fetched.generation = partition->generation;
    }
    skein_wake_all(&hub->changed);
    skein_wake_one(&hub->follower.wake);
}

void
feed_shard_on_map(struct feed_shard *shard)
{
    if (shard->hub)
        adopt_map(shard->hub);
}

/* ---- cursors that are ahead ---- */

/* A position without an index only names a fence of the map, and has passed no record. */
static bool
is_ahead(const struct feed_hub *hub, const struct feed_cursor *cursor, uint32_t id)
{
    const struct hub_stream *stream = hub_stream_at(hub, id);
    if (id >= cursor->count || cursor->at[id].index == 0)
        return false;
    return !stream || stream->fetched.position.generation == FEED_UNKNOWN ||
           feed_precedes(stream->fetched.position, cursor->at[id]);
}

/*
 * Judges @cursor by the barriers that have served @ticket, and with @may_ask asks for the missing
 * ones. A partition that the hub does not know could be the child of any other, and needs them all.
 * **Returns** 0 or -SKEIN_ETRIMMED; 1 if the verdict depends on @out_stream.
 */
static int
judge_cursor(struct feed_hub *hub, const struct feed_cursor *cursor, uint64_t ticket, bool may_ask,
             struct hub_stream **out_stream)
{
    bool names_unknown = false;
    *out_stream = NULL;
    for (uint32_t id = 0; id < cursor->count; id++)
        names_unknown |= !hub_stream_at(hub, id) && is_ahead(hub, cursor, id);
    for (uint32_t id = 0; id < hub->follower.stream_count; id++) {
        struct hub_stream *stream = hub_stream_at(hub, id);
        if (!stream || !(names_unknown || is_ahead(hub, cursor, id)))
            continue;
        if (stream->fetched.tickets.served < ticket) {
            *out_stream = stream;
            if (may_ask)
                feed_tickets_want(&hub->follower, &stream->fetched.tickets, ticket);
        } else if (is_ahead(hub, cursor, id)) {
            return -SKEIN_ETRIMMED;
        }
    }
    if (*out_stream)
        return 1;
    return names_unknown ? -SKEIN_ETRIMMED : 0;
}

void
hub_doubt(struct feed_hub *hub, struct hub_observer *observer)
{
    struct hub_stream *stream;
    observer->ticket = ++hub->follower.ticket;
    if (judge_cursor(hub, &observer->cursor, observer->ticket, true, &stream) != 0)
        list_push_back(&hub->doubted, &observer->doubted_link);
}

static void
judge_doubted(struct feed_hub *hub)
{
    uint64_t served_sum = 0;
    if (list_is_empty(&hub->doubted))
        return;
    for (uint32_t id = 0; id < hub->follower.stream_count; id++)
        if (hub->follower.streams[id])
            served_sum += hub->follower.streams[id]->tickets.served;
    if (served_sum == hub->served_sum)
        return;
    hub->served_sum = served_sum;
    list_for_each_safe (link, &hub->doubted) {
        struct hub_observer *observer = LIST_ENTRY(link, struct hub_observer, doubted_link);
        struct hub_stream *stream;
        int rc = judge_cursor(hub, &observer->cursor, observer->ticket, true, &stream);
        if (rc < 0)
            hub_end_observer(hub, observer, rc);
        else if (rc == 0)
            list_remove(link);
    }
}

/* ---- the fiber ---- */

/* Asks for a barrier on every stream, and warns the readers if one has long been without. */
static void
check_streams(struct feed_hub *hub)
{
    uint64_t ticket = ++hub->follower.ticket, now_ns = skein_now_ns();
    uint64_t patience_ns = timeouts_ns(timeouts_of(&hub->follower), TIMEOUT_ABANDON);
    bool is_out_of_touch = false;
    for (uint32_t id = 0; id < hub->follower.stream_count; id++) {
        struct hub_stream *stream = hub_stream_at(hub, id);
        if (!stream)
            continue;
        struct feed_tickets *tickets = &stream->fetched.tickets;
        feed_tickets_want(&hub->follower, tickets, ticket);
        if (now_ns >= amount_max(tickets->since_ns, stream->progress_ns) + patience_ns) {
            stream->progress_ns = now_ns;
            is_out_of_touch = true;
        }
    }
    if (!is_out_of_touch)
        return;
    list_for_each (link, &hub->observers)
        observer_of(link)->ops->on_error(observer_of(link), -SKEIN_ENOLEADER);
}

static bool
is_idle(const struct feed_hub *hub)
{
    return hub->user_count == 0 && list_is_empty(&hub->observers) &&
           skein_now_ns() >= hub->used_ns + IDLE_NS;
}

/* It suspends only after it has left the shard, which may start another hub meanwhile. */
static void
finish(struct feed_hub *hub)
{
    hub->shard->hub = NULL;
    hub->is_ending = true;
    end_observers(hub, -SKEIN_ECLOSED);
    skein_wake_all(&hub->changed);
    for (uint32_t id = 0; id < hub->follower.stream_count; id++)
        if (hub->follower.streams[id])
            skein_wake_all(&hub->follower.streams[id]->tickets.changed);
    feed_follower_stop(&hub->follower);
    skein_shield(true);
    while (hub->user_count > 0)
        (void)!skein_wait(&hub->follower.wake, SKEIN_NEVER);
    skein_shield(false);
    skein_assert(!hub->first && list_is_empty(&hub->observers));
    skein_assert(hub->backlog.fetcher_count == 0);
    backlog_clear(hub);
    for (uint32_t id = 0; id < hub->follower.stream_count; id++)
        if (hub_stream_at(hub, id))
            mem_free((void *)hub_stream_at(hub, id)->shelf.batches);
    feed_follower_deinit(&hub->follower);
    hash_table_deinit(&hub->parking.by_prefix);
    mem_free(hub);
}

static void
hub_main(void *arg)
{
    struct feed_hub *hub = arg;
    uint64_t check_ns = skein_deadline_in(CHECK_NS);
    while (!skein_cancelled() && !is_idle(hub)) {
        if (skein_now_ns() >= check_ns) {
            if (!list_is_empty(&hub->observers))
                check_streams(hub);
            backlog_expire(hub);
            check_ns = skein_deadline_in(CHECK_NS);
        }
        judge_doubted(hub);
        uint64_t until_ns = amount_min(check_ns, feed_follower_tend(&hub->follower));
        until_ns = amount_min(until_ns, backlog_tend(hub));
        (void)!skein_wait(&hub->follower.wake, until_ns);
    }
    finish(hub);
}

int
hub_acquire(struct feed_shard *shard, struct partition_shard *partitions, struct feed_hub **out_hub)
{
    struct feed_hub *hub = shard->hub;
    if (shard->is_over)
        return -SKEIN_ECLOSED;
    if (!hub) {
        hub = mem_alloc(sizeof *hub);
        *hub = (struct feed_hub){.shard = shard};
        feed_follower_init(&hub->follower, &follower_ops);
        hub->follower.partitions = partitions;
        list_init(&hub->observers);
        list_init(&hub->active);
        list_init(&hub->doubted);
        backlog_init(&hub->backlog);
        /* Clients may choose the prefixes. */
        hub->parking.by_prefix =
            HASH_TABLE_OF(struct hub_observer, parked_link, prefix_hash, skein_random());
        skein_waitq_init(&hub->changed);
        /* It serves all callers, so it must not run in the scheduling group of the first. */
        int rc = skein_spawn_at(SKEIN_PRIORITY_NORMAL, &shard->scope, "feed-hub", hub_main, hub,
                                SKEIN_STACK_SMALL);
        if (rc < 0) {
            mem_free(hub);
            return rc;
        }
        adopt_map(shard->hub = hub);
    }
    hub->user_count++;
    *out_hub = hub;
    return 0;
}

void
hub_release(struct feed_hub *hub)
{
    hub->used_ns = skein_coarse_now_ns();
    if (--hub->user_count == 0 && hub->is_ending)
        skein_wake_one(&hub->follower.wake);
}

void
feed_shard_drain(struct feed_shard *shard)
{
    shard->is_draining = true;
    if (shard->hub)
        end_observers(shard->hub, -SKEIN_ECLOSED);
}

void
feed_shard_stop(struct feed_shard *shard)
{
    feed_shard_drain(shard);
    shard->is_over = true;
    skein_scope_cancel(&shard->scope);
    skein_scope_join(&shard->scope);
}

/* ---- waiting ---- */

/* Waits at @queue for news of @stream, which may be NULL. */
static int
await_news(struct feed_hub *hub, const struct hub_stream *stream, struct skein_waitq *queue,
           uint64_t deadline_ns)
{
    int rc = hub->is_ending ? -SKEIN_ECLOSED : skein_wait(queue, deadline_ns);
    if (rc != -SKEIN_ETIMEDOUT)
        return hub->is_ending ? -SKEIN_ECLOSED : rc;
    return stream && stream->is_off ? -SKEIN_EFORMAT : -SKEIN_ENOLEADER;
}

int
hub_await_positions(struct feed_hub *hub, uint64_t deadline_ns)
{
    int rc = 0;
    while (rc == 0 && hub->lineage == 0)
        rc = await_news(hub, hub_stream_at(hub, 0), &hub->changed, deadline_ns);
    for (uint32_t id = 1; id < hub->follower.stream_count && rc == 0; id++) {
        const struct hub_stream *stream = hub_stream_at(hub, id);
        if (!stream || stream->is_heard)
            continue;
        uint64_t until_ns =
            amount_min(deadline_ns,
                       stream->added_ns + timeouts_ns(timeouts_of(&hub->follower), TIMEOUT_ANSWER));
        while (rc == 0 && !stream->is_heard)
            rc = await_news(hub, stream, &hub->changed, until_ns);
        if (rc == -SKEIN_ENOLEADER)
            rc = 0;
    }
    return rc;
}

int
hub_await_barrier(struct feed_hub *hub, uint64_t deadline_ns)
{
    int rc = hub_await_positions(hub, deadline_ns);
    uint64_t ticket = ++hub->follower.ticket;
    /* Streams are only ever added, and each may have taken writes before this call. */
    for (uint32_t done = 0; rc == 0 && done < hub->follower.stream_count;) {
        uint32_t count = hub->follower.stream_count;
        for (uint32_t id = done; id < count; id++)
            if (hub->follower.streams[id])
                feed_tickets_want(&hub->follower, &hub->follower.streams[id]->tickets, ticket);
        for (; done < count; done++) {
            struct hub_stream *stream = hub_stream_at(hub, done);
            while (rc == 0 && stream && stream->fetched.tickets.served < ticket)
                rc = await_news(hub, stream, &stream->fetched.tickets.changed, deadline_ns);
        }
    }
    return rc;
}

int
hub_check_cursor(struct feed_hub *hub, const struct feed_cursor *cursor, uint64_t deadline_ns)
{
    struct hub_stream *stream;
    uint64_t ticket = ++hub->follower.ticket;
    uint64_t until_ns = amount_min(deadline_ns, skein_deadline_in(POLL_GRACE_NS));
    int rc;
    while ((rc = judge_cursor(hub, cursor, ticket, until_ns == deadline_ns, &stream)) == 1) {
        rc = await_news(hub, NULL, &stream->fetched.tickets.changed, until_ns);
        if (rc == -SKEIN_ENOLEADER && until_ns != deadline_ns)
            until_ns = deadline_ns;
        else if (rc < 0)
            break;
    }
    return rc;
}

/* ---- cursors ---- */

bool
hub_parse_cursor(struct partition_shard *partitions, const char *text, struct feed_cursor *cursor)
{
    /* The cursor may be of a newer map, or of a cluster that had many more partitions. */
    const struct partition_map *map = partition_shard_map(partitions);
    return feed_cursor_parse(cursor, text,
                             (map ? map->next_id : 0) + 4 * SKEIN_PARTITION_COUNT_MAX);
}

void
hub_fill_cursor(const struct feed_hub *hub, const struct feed_place *place,
                struct feed_cursor *cursor)
{
    uint32_t count = hub->follower.stream_count;
    const struct hub_stream *own = place ? hub_stream_at(hub, place->partition) : NULL;
    cursor->lineage = hub->lineage;
    feed_cursor_reserve(cursor, count);
    for (uint32_t id = 0; id < count; id++) {
        struct hub_stream *stream = hub_stream_at(hub, id);
        if (!stream)
            continue;
        /* What has been split from the place's partition since is wanted from its birth on. */
        if (own && stream->parent == own)
            stream->is_later = !stream->is_heard || stream->birth > place->position.generation;
        else
            stream->is_later = stream->parent && stream->parent->is_later;
        if (!stream->is_later && stream->fetched.position.generation != FEED_UNKNOWN)
            cursor->at[id] = stream->fetched.position;
    }
    if (own)
        cursor->at[place->partition] = place->position;
    /* A parent's records from before a split must not follow those of its children. */
    for (uint32_t id = count; id-- > 0;) {
        const struct hub_stream *stream = hub_stream_at(hub, id);
        if (!stream || !stream->parent || cursor->at[id].generation == 0)
            continue;
        const struct feed_position fence = {stream->is_heard ? stream->birth
                                                             : stream->parent->fetched.generation};
        struct feed_position *parent_at = &cursor->at[stream->parent->fetched.id];
        if (stream->parent != own && feed_precedes(*parent_at, fence))
            *parent_at = fence;
    }
}

void
hub_complete_cursor(const struct feed_hub *hub, struct feed_cursor *cursor)
{
    for (uint32_t id = cursor->count; id-- > 0;) {
        const struct hub_stream *stream = hub_stream_at(hub, id);
        if (!stream || !stream->parent || cursor->at[id].generation == 0)
            continue;
        struct feed_position *parent_at = &cursor->at[stream->parent->fetched.id];
        if (parent_at->generation == 0)
            *parent_at = (struct feed_position){stream->parent->fetched.generation};
    }
}
