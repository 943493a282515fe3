/* SPDX-License-Identifier: Apache-2.0 */
/* Watches that move from node to node, and resume at the last revision that the server has
 * reported. */
#include <inttypes.h>

#include "etcd/proto/watch.pb-c.h"
#include "etcd/sim/client.h"

#define WATCH_COUNT_MAX 3

struct watch {
    struct watch_filter filter;
    int64_t next; /* the next revision; 0 starts at the server's current revision */
    bool is_running;
};

struct stream {
    struct clients *clients;
    struct skein_rpc_call *call;
    struct watch watches[WATCH_COUNT_MAX]; /* their ids start at 1 */
    int64_t watch_count;
    bool is_history;
};

/* ---- requests (send errors are ignored, because the next receive fails too) ---- */

static void
create(struct stream *stream, int64_t id)
{
    struct watch *watch = &stream->watches[id - 1];
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest body = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest__FilterType filter = watch->filter.omits_deletes;
    client_keys(watch->filter.first, watch->filter.last, &body.key, &body.range_end);
    body.start_revision = watch->next;
    body.progress_notify = true;
    body.prev_kv = watch->filter.wants_previous;
    body.n_filters = watch->filter.omits_puts || watch->filter.omits_deletes;
    body.filters = &filter;
    body.watch_id = id;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &body;
    watch->is_running = false;
    (void)!skein_rpc_send(stream->call, &request);
}

static void
request_progress(struct stream *stream)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchProgressRequest body = ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST;
    request.progress_request = &body;
    (void)!skein_rpc_send(stream->call, &request);
}

/* ---- responses ---- */

static void
extend_history(struct clients *clients, const struct delivery *delivery)
{
    struct record *record = clients->record;
    if (delivery->event_count == 0 || delivery->through != record->last_revision + 1 ||
        delivery->through > RECORD_REVISION_MAX) {
        skein_sim_fail(clients->sim, "the watch of all keys missed revision %" PRId64,
                       delivery->from);
        return;
    }
    struct model_revision *next = &record->revisions[++record->last_revision];
    model_begin(next, next - 1);
    for (size_t i = 0; i < delivery->event_count; i++)
        model_change(next, delivery->events[i]);
}

/* Records @events as the complete events of the revision @through. A server that wrongly splits a
 * revision over two responses thus fails the check that revisions increase. */
static void
deliver(struct stream *stream, struct watch *watch, int64_t through, Mvccpb__Event **events,
        size_t count)
{
    struct clients *clients = stream->clients;
    struct record *record = clients->record;
    struct delivery delivery = {
        .filter = watch->filter, .from = watch->next, .through = through, .event_count = count};
    if (count == 0 && through == watch->next - 1)
        return;
    if (through < watch->next || count > MODEL_KEY_COUNT) {
        skein_sim_fail(clients->sim, "a watch went back from revision %" PRId64 " to %" PRId64,
                       watch->next, through);
        return;
    }
    for (size_t i = 0; i < count; i++) {
        delivery.events[i] = client_pair(clients, events[i]->kv);
        delivery.previous[i] = client_pair(clients, events[i]->prev_kv);
        if ((events[i]->type == MVCCPB__EVENT__EVENT_TYPE__DELETE) !=
            (delivery.events[i].version == 0))
            skein_sim_fail(clients->sim, "an event of revision %" PRId64 " has the wrong type",
                           through);
    }
    watch->next = through + 1;
    if (stream->is_history)
        extend_history(clients, &delivery);
    else if (record->delivery_count < RECORD_DELIVERY_COUNT_MAX)
        record->deliveries[record->delivery_count++] = delivery;
    else
        skein_sim_fail(clients->sim, "the record of events is full; shorten the run");
}

static void
take_events(struct stream *stream, struct watch *watch, const Etcdserverpb__WatchResponse *response)
{
    Mvccpb__Event **events = response->events;
    for (size_t begin = 0, end = 0; begin < response->n_events; begin = end) {
        int64_t revision = events[begin]->kv->mod_revision;
        while (end < response->n_events && events[end]->kv->mod_revision == revision)
            end++;
        deliver(stream, watch, revision, events + begin, end - begin);
    }
    deliver(stream, watch, response->header->revision, NULL, 0);
}

/* Returns whether the stream is of further use. */
static bool
take(struct stream *stream, const Etcdserverpb__WatchResponse *response)
{
    struct clients *clients = stream->clients;
    int64_t id = response->watch_id, compacted = response->compact_revision;
    client_see(clients, response->header->revision);
    if (response->canceled && compacted == 0)
        return false; /* the node is short of memory */
    if (id == -1) {
        for (int64_t i = 0; i < stream->watch_count; i++)
            if (stream->watches[i].is_running)
                take_events(stream, &stream->watches[i], response);
        return true;
    }
    if (id < 1 || id > stream->watch_count ||
        stream->watches[id - 1].is_running == !!response->created) {
        skein_sim_fail(clients->sim, "a response for watch %" PRId64 " is out of turn", id);
        return false;
    }
    struct watch *watch = &stream->watches[id - 1];
    if (response->created) {
        watch->is_running = true;
        if (watch->next == 0)
            watch->next = response->header->revision + 1;
    } else if (response->canceled) {
        if (compacted <= watch->next || !record_may_compact(clients->record, compacted))
            skein_sim_fail(clients->sim,
                           "a watch at revision %" PRId64 " was ended for a compaction at %" PRId64,
                           watch->next, compacted);
        watch->next = compacted;
        create(stream, id);
    } else {
        take_events(stream, watch, response);
    }
    return true;
}

/* ---- streams ---- */

static bool
is_finished(const struct stream *stream)
{
    for (int64_t i = 0; i < stream->watch_count; i++)
        if (stream->watches[i].next <= stream->clients->seen)
            return false;
    return stream->clients->has_stopped;
}

static void
connect_once(struct stream *stream)
{
    static const struct skein_rpc_method method = {.path = "/etcdserverpb.Watch/Watch",
                                                   .codec = &client_codec,
                                                   .response_type =
                                                       &etcdserverpb__watch_response__descriptor,
                                                   .client_streams = true,
                                                   .server_streams = true};
    struct clients *clients = stream->clients;
    void *response;
    uint64_t life_ns = (uint64_t)client_draw(100, stream->is_history ? 1500 : 5000) * MS_NS;
    stream->call = skein_rpc_open(clients->channels[skein_random() % clients->node_count], &method,
                                  skein_deadline_in(life_ns * clients->stretch));
    for (int64_t id = 1; id <= stream->watch_count; id++)
        create(stream, id);
    if (client_one_in(2))
        request_progress(stream);
    while (!is_finished(stream) && skein_rpc_recv(stream->call, &response) == 1 &&
           take(stream, response)) {
        if (client_one_in(20))
            request_progress(stream);
        if (!stream->is_history && client_one_in(100))
            client_pause(1500);
    }
    skein_rpc_close(stream->call);
    client_pause(100);
}

void
watcher_record_history(void *clients)
{
    struct stream stream = {.clients = clients,
                            .watches = {{.filter.last = MODEL_KEY_COUNT - 1}},
                            .watch_count = 1,
                            .is_history = true};
    stream.watches[0].next = stream.clients->record->last_revision + 1;
    while (!is_finished(&stream))
        connect_once(&stream);
}

static struct watch
draw_watch(const struct clients *clients)
{
    int64_t first = client_draw(0, MODEL_KEY_COUNT - 1), omission = client_draw(0, 7);
    int64_t last = client_draw(first, MODEL_KEY_COUNT - 1);
    struct watch watch = {.filter = {first, last, client_one_in(2), omission == 0, omission == 1}};
    watch.next = client_one_in(4) ? 0 : client_draw(1, clients->seen + 5);
    return watch;
}

void
watcher_run_random(void *clients)
{
    struct stream stream = {.clients = clients, .watch_count = client_draw(1, WATCH_COUNT_MAX)};
    for (bool is_first = true; !is_finished(&stream); is_first = false) {
        for (int64_t i = 0; i < stream.watch_count; i++)
            if (is_first || client_one_in(3))
                stream.watches[i] = draw_watch(clients);
        connect_once(&stream);
    }
}
