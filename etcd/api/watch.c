/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service Watch. One fiber has all watches of a stream, and sends all its responses.
 *
 * Every event of a watch before its `next` revision has been sent, or is being sent. A watch is
 * either in its stream's `ready` queue, or asleep with no unsent events. So the stream may report
 * progress up to a revision once every ready watch has a `next` above that revision.
 */
#include <assert.h>

#include "etcd/api/inbox.h"
#include "etcd/proto/watch.pb-c.h"
#include "skein/group.h"
#include "skein/sim.h"

#define NO_WATCH_ID (-1)
#define CATCH_UP_NS (200 * MS_NS)

enum response_field { WATCH_ID = 2, CREATED, CANCELED, COMPACT_REVISION, CANCEL_REASON, FRAGMENT };

struct watch {
    struct etcd_subscriber subscriber; /* must be the first member, for on_wake */
    struct stream *stream;
    TAILQ_ENTRY(watch) link;
    int64_t id;
    int64_t start, next; /* revisions; `start` is the value that the client asked for */
    int64_t compacted;   /* the compacted revision when the watch was created */
    int64_t auth_epoch;  /* the auth_epoch at which the watch's permission was last checked */
    unsigned flags;      /* enum etcd_slice_flag */
    bool fragments, wants_progress;
    bool had_events; /* events were sent since the last periodic progress report */
};

struct stream {
    struct etcd_call *call;
    struct etcd_server *server;
    struct etcd_inbox inbox;
    struct etcd_buffer by_id; /* a sorted array of pointers to the watches */
    size_t watch_count;
    TAILQ_HEAD(, watch) ready;
    size_t ready_count;
    int64_t next_id;
    uint64_t notified_ns;
    bool has_tried_catch_up; /* since the requests in progress were taken from the inbox */
};

/* ---- the watches of a stream ---- */

static struct watch **
watches_of(const struct stream *stream)
{
    return (struct watch **)stream->by_id.data;
}

static size_t
place_of(const struct stream *stream, int64_t id)
{
    size_t low = 0, high = stream->watch_count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (watches_of(stream)[middle]->id < id)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static struct watch *
find_watch(const struct stream *stream, int64_t id)
{
    size_t at = place_of(stream, id);
    return at < stream->watch_count && watches_of(stream)[at]->id == id ? watches_of(stream)[at]
                                                                        : NULL;
}

static void
enqueue(struct watch *watch)
{
    TAILQ_INSERT_TAIL(&watch->stream->ready, watch, link);
    watch->stream->ready_count++;
}

static void
dequeue(struct watch *watch)
{
    TAILQ_REMOVE(&watch->stream->ready, watch, link);
    watch->stream->ready_count--;
}

static void
on_wake(struct etcd_subscriber *subscriber, int64_t revision)
{
    struct watch *watch = (struct watch *)subscriber;
    if (watch->next < revision)
        watch->next = revision;
    enqueue(watch);
    skein_wake_one(&watch->stream->inbox.wake);
}

static struct watch *
add_watch(struct stream *stream, int64_t id, struct etcd_keys keys)
{
    struct etcd_interests *interests = &stream->server->interests;
    struct watch *watch;
    if (skein_budget_alloc(&interests->budget, sizeof(*watch), (void **)&watch) < 0)
        return NULL;
    *watch = (struct watch){.subscriber.wake = on_wake, .stream = stream, .id = id};
    if (!etcd_subscribe(interests, &watch->subscriber, keys) ||
        !etcd_buffer_extend(&stream->by_id, sizeof(void *))) {
        etcd_unsubscribe(interests, &watch->subscriber);
        skein_budget_free(&interests->budget, watch);
        return NULL;
    }
    struct watch **watches = watches_of(stream);
    size_t at = place_of(stream, id);
    memmove(watches + at + 1, watches + at, (stream->watch_count++ - at) * sizeof(void *));
    watches[at] = watch;
    stream->server->watch_count++;
    enqueue(watch);
    return watch;
}

static void
remove_watch(struct stream *stream, struct watch *watch)
{
    struct watch **watches = watches_of(stream);
    size_t at = place_of(stream, watch->id);
    assert(watches[at] == watch);
    memmove(watches + at, watches + at + 1, (--stream->watch_count - at) * sizeof(void *));
    stream->by_id.count -= sizeof(void *);
    stream->server->watch_count--;
    if (!watch->subscriber.sleeps)
        dequeue(watch);
    etcd_unsubscribe(&stream->server->interests, &watch->subscriber);
    skein_budget_free(&stream->server->interests.budget, watch);
}

/* ---- responses ---- */

static struct etcd_buffer *
begin_response(struct stream *stream, int64_t id, int64_t revision)
{
    struct etcd_buffer *out = etcd_call_begin(stream->call, revision);
    etcd_put_number(out, WATCH_ID, id);
    return out;
}

static enum etcd_error
end_watch(struct stream *stream, struct watch *watch, int64_t compacted, const char *reason)
{
    struct etcd_buffer *out = begin_response(stream, watch->id, stream->server->meta->revision);
    etcd_put_number(out, CANCELED, true);
    etcd_put_number(out, COMPACT_REVISION, compacted);
    etcd_put_bytes(out, CANCEL_REASON, etcd_text(reason));
    remove_watch(stream, watch);
    return etcd_call_send(stream->call, 0);
}

static enum etcd_error
send_fragments(struct stream *stream, int64_t id, int64_t revision, struct etcd_span events)
{
    /* Copy the events, because the slice may be freed while a send suspends. */
    struct etcd_buffer copy = {.pool = &stream->server->memory.pool};
    etcd_put_raw(&copy, events.data, events.count);
    struct etcd_span rest = etcd_buffer_span(&copy);
    enum etcd_error error = etcd_buffer_error(&copy, ETCD_NO_MEMORY);
    while (!error && rest.count > 0) {
        struct etcd_buffer *out = begin_response(stream, id, revision);
        struct etcd_span after = rest;
        struct etcd_field event;
        for (bool is_first = true; etcd_take_field(&after, &event); is_first = false) {
            if (!is_first && out->count + rest.count - after.count >=
                                 etcd_server_request_bytes_max(stream->server))
                break;
            etcd_put_bytes(out, ETCD_EVENTS_FIELD, event.bytes);
            rest = after;
        }
        etcd_put_number(out, FRAGMENT, rest.count > 0);
        error = etcd_call_send(stream->call, 0);
    }
    etcd_buffer_deinit(&copy);
    return error;
}

static enum etcd_error
send_slice(struct stream *stream, struct watch *watch, const struct etcd_slice *slice)
{
    /* Some clients resume after the header's revision, so it must not be ahead of the events. */
    int64_t revision = watch->next - 1;
    if (slice->events.is_short)
        return ETCD_MEMORY_IN_USE;
    if (slice->events.failed)
        return end_watch(stream, watch, 0, "skein-etcd: the events of one revision are too large");
    watch->had_events = true;
    stream->server->event_count += slice->event_count;
    if (watch->fragments && slice->events.count > etcd_server_request_bytes_max(stream->server))
        return send_fragments(stream, watch->id, revision, etcd_buffer_span(&slice->events));
    etcd_put_raw(begin_response(stream, watch->id, revision), slice->events.data,
                 slice->events.count);
    return etcd_call_send(stream->call, 0);
}

/* ---- permissions ---- */

/* The reason for a cancelled watch. Its text must be exact, because clientv3 compares it with a Go
 * error to decide whether to log in again. */
static const char *
reason_for(enum etcd_error error)
{
    switch (error) {
    case ETCD_PERMISSION_DENIED:
        return "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    case ETCD_INVALID_TOKEN:
        return "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
    case ETCD_USER_EMPTY:
        return "rpc error: code = InvalidArgument desc = etcdserver: user name is empty";
    default:
        return NULL;
    }
}

/* This and handle_request are not inlined, so that an idle stream has no arena on its stack. */
__attribute__((noinline)) static enum etcd_error
check_permission(struct stream *stream, struct etcd_store *store, struct watch *watch)
{
    struct etcd_context context;
    etcd_context_init(&context, store, NULL);
    enum etcd_error error = etcd_call_login(stream->call, &context);
    if (!error && !etcd_may(&context, ETCD_READ, watch->subscriber.interest->keys))
        error = ETCD_PERMISSION_DENIED;
    etcd_context_deinit(&context);
    watch->auth_epoch = etcd_auth_epoch(&store->meta);
    return error;
}

/* Ends the stream if its client has to log in again. A lost permission ends only the watches that
 * need it, at their next events. */
static enum etcd_error
check_login(struct stream *stream)
{
    struct etcd_store *store;
    enum etcd_error error = etcd_call_as_user(stream->call, ETCD_ANY_AGE, &store);
    return reason_for(error) ? ETCD_OK : error;
}

/* ---- events and progress ---- */

static unsigned
slice_flags(const struct watch *watch, const struct etcd_meta *meta)
{
    if (watch->next == meta->floor || watch->next == watch->compacted)
        return watch->flags | ETCD_FIRST_IS_COMPACTED;
    return watch->flags;
}

/* Sends the watch's next slice of events, up to the revision @ceiling. The watch then sleeps if it
 * has caught up, and otherwise goes to the end of the ready queue. */
static enum etcd_error
serve(struct stream *stream, struct watch *watch, int64_t ceiling)
{
    struct etcd_store *store;
    enum etcd_error error = etcd_server_store(stream->server, ETCD_ANY_AGE, &store);
    const struct etcd_interest *interest = watch->subscriber.interest;
    if (!error && store->is_on_disk) {
        etcd_slice_read_ahead(
            &stream->server->slices, store, interest, slice_flags(watch, &store->meta), watch->next,
            interest->last_revision < store->meta.revision ? interest->last_revision
                                                           : store->meta.revision);
        error = etcd_server_store(stream->server, ETCD_ANY_AGE, &store);
    }
    if (error)
        return error;
    const struct etcd_meta *meta = &store->meta;
    const struct etcd_slice *slice = NULL;
    if (watch->auth_epoch != etcd_auth_epoch(meta) &&
        (error = check_permission(stream, store, watch)))
        return reason_for(error) ? end_watch(stream, watch, 0, reason_for(error)) : error;
    if (ceiling > meta->revision)
        ceiling = meta->revision;
    int64_t last = interest->last_revision < ceiling ? interest->last_revision : ceiling;
    if (watch->next <= last) {
        if (watch->next < meta->floor) {
            SKEIN_SOMETIMES("watch.overtaken_by_compaction");
            return end_watch(stream, watch, meta->compacted, "");
        }
        if (watch->next < last)
            SKEIN_SOMETIMES("watch.catches_up");
        unsigned flags = slice_flags(watch, meta);
        slice = etcd_slice_get(&stream->server->slices, store, interest, flags, watch->next, last);
        if ((error = etcd_store_error(store, ETCD_OK)))
            return error;
        watch->next = slice->last + 1;
    }
    if (watch->next > last && watch->next <= ceiling)
        watch->next = ceiling + 1;
    /* Update the watch's state before the send, because further changes are applied while the send
     * suspends. */
    dequeue(watch);
    if (watch->next > meta->revision)
        etcd_subscriber_sleep(&watch->subscriber);
    else
        enqueue(watch);
    return slice && slice->event_count > 0 ? send_slice(stream, watch, slice) : ETCD_OK;
}

static enum etcd_error
serve_round(struct stream *stream, int64_t ceiling)
{
    enum etcd_error error = ETCD_OK;
    for (size_t count = stream->ready_count; count > 0 && !error; count--) {
        error = serve(stream, TAILQ_FIRST(&stream->ready), ceiling);
        /* Sometimes pause, to simulate a slow client whose stream blocks in a send. */
        if (SKEIN_BUGGIFY("watch.send_is_slow"))
            (void)!skein_sleep(skein_deadline_in(skein_random() % (100 * MS_NS)));
        if (skein_should_yield())
            skein_yield();
    }
    return error;
}

static bool
has_sent_all(const struct stream *stream, int64_t revision)
{
    for (const struct watch *watch = TAILQ_FIRST(&stream->ready); watch;
         watch = TAILQ_NEXT(watch, link))
        if (watch->next <= revision)
            return false;
    return true;
}

static enum etcd_error
answer_progress(struct stream *stream)
{
    struct etcd_store *store;
    enum etcd_error error = etcd_server_store(stream->server, ETCD_OWN_WRITES, &store);
    if (error)
        return error;
    int64_t revision = store->meta.revision;
    while (!has_sent_all(stream, revision)) {
        SKEIN_SOMETIMES("watch.progress_waits_for_events");
        if ((error = serve_round(stream, revision)) || (error = etcd_call_check(stream->call)))
            return error;
    }
    /* Report no progress if any watch starts after this revision. The client would take the
     * reported revision as its resume point, and then get events from before its start. */
    for (size_t i = 0; i < stream->watch_count; i++)
        if (watches_of(stream)[i]->start > revision)
            return ETCD_OK;
    begin_response(stream, NO_WATCH_ID, revision);
    return stream->watch_count > 0 ? etcd_call_send(stream->call, 0) : ETCD_OK;
}

static enum etcd_error
notify_idle_watches(struct stream *stream)
{
    enum etcd_error error = ETCD_OK;
    for (size_t i = 0; i < stream->watch_count && !error; i++) {
        struct watch *watch = watches_of(stream)[i];
        int64_t revision = stream->server->meta->revision;
        if (watch->wants_progress && !watch->had_events && watch->subscriber.sleeps &&
            watch->start <= revision) {
            SKEIN_SOMETIMES("watch.idle_progress");
            begin_response(stream, watch->id, revision);
            error = etcd_call_send(stream->call, 0);
        }
        watch->had_events = false;
    }
    stream->notified_ns = skein_now_ns();
    return error;
}

/* ---- requests ---- */

static enum etcd_error
refuse(struct stream *stream, const char *reason)
{
    struct etcd_buffer *out = begin_response(stream, NO_WATCH_ID, stream->server->meta->revision);
    etcd_put_number(out, CREATED, true);
    etcd_put_number(out, CANCELED, true);
    etcd_put_bytes(out, CANCEL_REASON, etcd_text(reason));
    return etcd_call_send(stream->call, 0);
}

static unsigned
flags_of(const Etcdserverpb__WatchCreateRequest *request)
{
    unsigned flags = request->prev_kv ? ETCD_PREVIOUS : 0;
    for (size_t i = 0; i < request->n_filters; i++) {
        if (request->filters[i] == ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT)
            flags |= ETCD_NO_PUTS;
        if (request->filters[i] == ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NODELETE)
            flags |= ETCD_NO_DELETES;
    }
    return flags;
}

static int64_t
unused_id(struct stream *stream)
{
    while (find_watch(stream, stream->next_id))
        stream->next_id++;
    return stream->next_id++;
}

/* Tries to catch up with the leader, so that a watch without a start revision does not report a
 * write that was acknowledged before the watch was created. This is best effort, because etcd does
 * not promise it and needs no leader for a watch. One round trip serves all requests that had
 * arrived before it. */
static void
try_to_catch_up(struct stream *stream)
{
    struct etcd_server *server = stream->server;
    struct skein_node_status status;
    void *machine;
    if (stream->has_tried_catch_up)
        return;
    stream->has_tried_catch_up = true;
    skein_node_status(server->node, &status);
    if (status.leader_node != 0 && !status.leads)
        (void)!skein_node_local(server->node, true, &machine, skein_deadline_in(CATCH_UP_NS));
}

static enum etcd_error
create(struct stream *stream, const Etcdserverpb__WatchCreateRequest *request)
{
    struct etcd_keys keys = ETCD_KEYS_OF(request);
    struct etcd_store *store;
    if (keys.key.count == 0)
        keys.key = (struct etcd_span){(const uint8_t *)"", 1};
    if (request->start_revision < 0)
        return refuse(stream, etcd_error_text(ETCD_COMPACTED));
    if (request->start_revision == 0)
        try_to_catch_up(stream);
    enum etcd_error error = etcd_call_as_reader(stream->call, ETCD_OWN_WRITES, keys, &store);
    if (error)
        return reason_for(error) ? refuse(stream, reason_for(error)) : error;
    if (etcd_keys_is_empty(keys))
        return refuse(stream, "mvcc: watcher range is empty");
    if (request->watch_id != 0 && find_watch(stream, request->watch_id))
        return refuse(stream, "mvcc: duplicate watch ID provided on the WatchStream");
    struct watch *watch =
        add_watch(stream, request->watch_id != 0 ? request->watch_id : unused_id(stream), keys);
    if (!watch)
        return refuse(stream, etcd_error_text(ETCD_TOO_MANY_REQUESTS));

    const struct etcd_meta *meta = &store->meta;
    watch->start = request->start_revision;
    watch->next = watch->start > 0 ? watch->start : meta->revision + 1;
    watch->compacted = meta->compacted;
    watch->auth_epoch = etcd_auth_epoch(meta);
    watch->flags = flags_of(request);
    watch->fragments = request->fragment;
    watch->wants_progress = request->progress_notify;
    bool is_compacted = watch->next < meta->compacted;
    etcd_put_number(begin_response(stream, watch->id, meta->revision), CREATED, true);
    error = etcd_call_send(stream->call, 0);
    return !error && is_compacted ? end_watch(stream, watch, meta->compacted, "") : error;
}

static enum etcd_error
dispatch(struct stream *stream, const Etcdserverpb__WatchRequest *request)
{
    struct watch *watch;
    switch (request->request_union_case) {
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST:
        return create(stream, request->create_request);
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CANCEL_REQUEST:
        watch = find_watch(stream, request->cancel_request->watch_id);
        return watch ? end_watch(stream, watch, 0, "") : ETCD_OK;
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST:
        return answer_progress(stream);
    default:
        return ETCD_OK;
    }
}

__attribute__((noinline)) static enum etcd_error
handle_request(struct stream *stream, struct etcd_span bytes)
{
    Etcdserverpb__WatchRequest *request;
    struct etcd_arena arena;
    etcd_arena_init(&arena);
    arena.pool = &stream->server->memory.pool;
    enum etcd_error error =
        etcd_decode(&arena, &etcdserverpb__watch_request__descriptor, bytes, &request);
    if (!error)
        error = dispatch(stream, request);
    etcd_arena_deinit(&arena);
    return error;
}

static enum etcd_error
handle_requests(struct stream *stream)
{
    struct etcd_span requests;
    struct etcd_field field;
    enum etcd_error error = etcd_inbox_take(&stream->inbox, &requests);
    stream->has_tried_catch_up = false;
    while (!error && etcd_take_field(&requests, &field)) {
        error = handle_request(stream, field.bytes);
        if (skein_should_yield())
            skein_yield();
    }
    return error;
}

enum etcd_error
etcd_handle_watch(struct etcd_call *call, void *message)
{
    struct stream stream = {.call = call, .server = call->server, .notified_ns = skein_now_ns()};
    enum etcd_error error = ETCD_OK;
    call->awaits_changes = true;
    TAILQ_INIT(&stream.ready);
    etcd_inbox_open(&stream.inbox, call);
    while (!error && !(error = handle_requests(&stream)) &&
           !(error = serve_round(&stream, INT64_MAX))) {
        uint64_t notify_ns = stream.notified_ns + call->server->limits->progress_ns;
        if (call->was_logged_in && etcd_call_has_old_login(call))
            error = check_login(&stream);
        else if (skein_now_ns() >= notify_ns)
            error = notify_idle_watches(&stream);
        else if (stream.ready_count == 0)
            error = etcd_inbox_wait(&stream.inbox, notify_ns);
    }
    while (stream.watch_count > 0)
        remove_watch(&stream, watches_of(&stream)[stream.watch_count - 1]);
    etcd_inbox_close(&stream.inbox);
    etcd_buffer_deinit(&stream.by_id);
    return error;
}
