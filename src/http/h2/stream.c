/* SPDX-License-Identifier: Apache-2.0 */
/* An HTTP/2 stream as an exchange. */
#include <errno.h>

#include "base/list.h"
#include "core/fiber/fiber.h"
#include "core/fiber/request.h"
#include "http/h2/session.h"
#include "http/front/front.h"
#include "http/memory.h"
#include "skein/memory.h"
#include "skein/timer.h"

/* Space for the pseudo-headers and the headers that Skein adds. */
#define OWN_FIELD_COUNT 6
#define STACK_FIELD_COUNT 24
/* How long a request waits for its window after the server has ended the gRPC call. */
#define ENDED_CALL_PATIENCE_NS SECOND_NS

static struct h2_stream *
stream_of(struct skein_http_exchange *x)
{
    return (struct h2_stream *)x;
}

static void
free_if_unused(struct h2_stream *stream)
{
    if (stream->open || stream->held)
        return;
    struct skein_budget *budget = stream->x.budget;
    list_remove(&stream->link);
    if (--stream->session->stream_count == 0 && stream->session->conn)
        stream->session->conn->share.idle_since_ns = skein_coarse_now_ns();
    http_buffer_deinit(&stream->in, budget);
    if (!stream->out_in_memory)
        http_buffer_deinit(&stream->out, budget);
    http_exchange_deinit(&stream->x);
    skein_budget_give(budget, sizeof(*stream));
    if (stream->x.front)
        h2_block_free(stream, &stream->x.front->h2_blocks);
    else
        skein_free(stream);
}

static void
fail(struct h2_stream *stream, int failure)
{
    if (stream->failure == 0)
        stream->failure = failure;
    h2_stream_wake_reader(stream);
    skein_wake_all(&stream->writable);
}

void
h2_stream_reset(struct h2_stream *stream, uint32_t code, int failure)
{
    struct h2_session *session = stream->session;
    if (stream->open && stream->failure == 0) {
        nghttp2_submit_rst_stream(session->ng, NGHTTP2_FLAG_NONE, stream->id, code);
        stream->x.reset_code = code;
        h2_wake(session);
    }
    fail(stream, failure);
}

static void
note_unprocessed(struct h2_stream *stream)
{
    const struct h2_session *session = stream->session;
    if (session->client.served_some && h2_client_state(session) == H2_CLIENT_ENDING)
        stream->x.loss = HTTP_LOSS_DISPLACED;
}

void
h2_stream_closed(struct h2_stream *stream, int failure)
{
    stream->open = false;
    stream->session->found = NULL;
    if (stream->held) {
        if (!stream->x.front && (!stream->head_left || failure == -SKEIN_EAGAIN)) {
            failure = -SKEIN_EAGAIN;
            note_unprocessed(stream);
        }
        fail(stream, failure);
        if (!stream->out_sent || !stream->in_ended)
            skein_abort_request(&stream->reset);
    }
    free_if_unused(stream);
}

static bool
receives_grpc(const struct skein_http_exchange *x)
{
    const char *type = skein_http_header(x, "content-type");
    return type && http_skip_prefix(type, "application/grpc");
}

/* A gRPC call does not count as a write, because gRPC cancels a call when its connection ends. */
bool
h2_stream_is_write(const struct h2_stream *stream)
{
    const struct skein_http_exchange *x = &stream->x;
    if (!x->front || !stream->held || !stream->in_ended || stream->out_ended || stream->failure)
        return false;
    return !http_list_find("GET,HEAD,OPTIONS,TRACE", x->method) && !receives_grpc(x);
}

void
h2_stream_orphaned(struct h2_stream *stream, int failure)
{
    if (!stream->close_timer || !h2_stream_is_write(stream)) {
        h2_stream_closed(stream, failure);
        return;
    }
    stream->open = false;
    stream->session->found = NULL;
    fail(stream, failure);
    skein_timer_arm(stream->close_timer, skein_now_ns());
}

void
h2_defer_cancel(struct skein_http_exchange *x, struct skein_timer *timer)
{
    struct h2_stream *stream = stream_of(x);
    if (stream->close_timer && !timer && !stream->open && !stream->out_sent)
        skein_abort_request(&stream->reset);
    stream->close_timer = timer;
}

static void
release(struct h2_stream *stream)
{
    struct h2_session *session = stream->session;
    size_t unread = http_buffer_count(&stream->in);
    if (unread > 0 && stream->open && !stream->in_ended) {
        nghttp2_session_consume_stream(session->ng, stream->id, unread);
        h2_wake(session);
    }
    if (session->front) {
        session->front->clients.fiber_count--;
        http_clients_end_request(session->conn);
    }
    stream->held = false;
    stream->progress_ns = skein_coarse_now_ns();
    free_if_unused(stream);
    h2_let_go(session);
}

/* ---- reading ---- */

static nghttp2_nv
field(const char *name, const char *value)
{
    return (nghttp2_nv){(uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value, strlen(name),
                        strlen(value), NGHTTP2_NV_FLAG_NONE};
}

/* @name is a constant in lower case, which nghttp2 need neither copy nor convert. */
static nghttp2_nv
own_field(const char *name, const char *value)
{
    nghttp2_nv nv = field(name, value);
    nv.flags = NGHTTP2_NV_FLAG_NO_COPY_NAME;
    return nv;
}

/* The value, too, is not copied, so it must outlast the connection. */
static nghttp2_nv
lasting_field(const char *name, const char *value, size_t value_bytes)
{
    return (nghttp2_nv){(uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value, strlen(name),
                        value_bytes, NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE};
}

static void
send_continue(struct h2_stream *stream)
{
    nghttp2_nv status = field(":status", "100");
    stream->x.in.wants_continue = false;
    if (!stream->open || stream->in_ended || stream->x.out.head_sent)
        return;
    nghttp2_submit_headers(stream->session->ng, NGHTTP2_FLAG_NONE, stream->id, NULL, &status, 1,
                           NULL);
    h2_wake(stream->session);
}

static ssize_t
stream_read(struct skein_http_exchange *x, void *data, size_t count, uint64_t deadline_ns)
{
    struct h2_stream *stream = stream_of(x);
    if (x->in.wants_continue)
        send_continue(stream);
    while (http_buffer_count(&stream->in) == 0) {
        if (stream->in_ended)
            return 0;
        int rc = stream->failure ? stream->failure : skein_wait(&stream->readable, deadline_ns);
        if (rc < 0)
            return rc;
    }
    count = http_min(count, http_buffer_count(&stream->in));
    memcpy(data, stream->in.data + stream->in.begin, count);
    http_buffer_drop(&stream->in, count);
    if (stream->open && !stream->in_ended) {
        nghttp2_session_consume_stream(stream->session->ng, stream->id, count);
        h2_window_note_read(stream, count);
        if (nghttp2_session_want_write(stream->session->ng))
            h2_wake(stream->session);
    }
    return (ssize_t)count;
}

static bool
has_input(const struct h2_stream *stream)
{
    return http_buffer_count(&stream->in) > 0 || stream->in_ended || stream->failure != 0;
}

int
h2_wait_input(struct skein_http_exchange *x, struct skein_waitq *queue, uint64_t deadline_ns)
{
    struct h2_stream *stream = stream_of(x);
    if (has_input(stream))
        return 1;
    if (deadline_ns == 0)
        return -SKEIN_ETIMEDOUT;
    http_buffer_deinit(&stream->in, x->budget);
    stream->listener = queue;
    int rc = skein_wait(queue, deadline_ns);
    stream->listener = NULL;
    return has_input(stream) ? 1 : rc;
}

static int
stream_await(struct skein_http_exchange *x, uint64_t deadline_ns)
{
    struct h2_stream *stream = stream_of(x);
    int rc = 0;
    while (rc == 0 && !stream->head_received && !http_has_hints(x))
        rc = stream->failure ? stream->failure : skein_wait(&stream->readable, deadline_ns);
    return rc;
}

/* ---- writing ---- */

/* Whether HTTP/2 forbids this field as specific to one connection (RFC 9113, section 8.2.2). */
static bool
is_connection_specific(const nghttp2_nv *nv)
{
    const char *name = (const char *)nv->name;
    switch (nv->namelen) {
    case 2:
        return http_same(name, "te") && !http_same((const char *)nv->value, "trailers");
    case 7:
        return http_same(name, "upgrade");
    case 10:
        return http_same(name, "connection") || http_same(name, "keep-alive");
    case 16:
        return http_same(name, "proxy-connection");
    default:
        return false;
    }
}

static size_t
put_fields(nghttp2_nv *nvs, size_t count, const struct http_fields *fields)
{
    for (uint32_t i = 0; i < fields->count; i++) {
        nghttp2_nv *nv = &nvs[count];
        *nv = field(fields->at[i].name, fields->at[i].value);
        /* Nearly every message has this field, whose name nghttp2 would convert byte by byte. */
        if (nv->namelen == 12 && memcmp(nv->name, "Content-Type", 12) == 0) {
            nv->name = (uint8_t *)(uintptr_t) "content-type";
            nv->flags = NGHTTP2_NV_FLAG_NO_COPY_NAME;
        }
        count += !is_connection_specific(nv);
    }
    return count;
}

static nghttp2_nv *
room_for(struct skein_http_exchange *x, size_t count, nghttp2_nv *on_stack)
{
    return count <= STACK_FIELD_COUNT ? on_stack : skein_http_alloc(x, count * sizeof(*on_stack));
}

static int
stream_send_hints(struct skein_http_exchange *x, const struct http_fields *hints)
{
    struct h2_stream *stream = stream_of(x);
    nghttp2_nv on_stack[STACK_FIELD_COUNT];
    if (stream->failure != 0)
        return stream->failure;
    nghttp2_nv *nvs = room_for(x, hints->count + 1, on_stack);
    if (!nvs)
        return -SKEIN_ENOMEM;
    nvs[0] = own_field(":status", "103");
    int rc = nghttp2_submit_headers(stream->session->ng, NGHTTP2_FLAG_NONE, stream->id, NULL, nvs,
                                    put_fields(nvs, 1, hints), NULL);
    h2_wake(stream->session);
    return rc < 0 ? -ECONNRESET : 0;
}

static bool
has_trailers(const struct skein_http_exchange *x)
{
    return x->out.trailers.count > 0 && http_sends_body(x);
}

static ssize_t
provide(nghttp2_session *ng, int32_t id, uint8_t *unused, size_t count, uint32_t *flags,
        nghttp2_data_source *source, void *arg)
{
    struct h2_stream *stream = source->ptr;
    struct skein_http_exchange *x = &stream->x;
    size_t have = http_buffer_count(&stream->out);
    if (have == 0 && !stream->out_ended) {
        stream->deferred = true;
        return NGHTTP2_ERR_DEFERRED;
    }
    if (have > 0)
        *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
    if (have > count || !stream->out_ended)
        return (ssize_t)http_min(have, count);
    *flags |= NGHTTP2_DATA_FLAG_EOF;
    if (has_trailers(x)) {
        nghttp2_nv on_stack[STACK_FIELD_COUNT];
        nghttp2_nv *nvs = room_for(x, x->out.trailers.count, on_stack);
        if (!nvs || nghttp2_submit_trailer(ng, id, nvs, put_fields(nvs, 0, &x->out.trailers)) != 0)
            return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
        *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
    }
    return (ssize_t)have;
}

static int
submit_head(struct h2_stream *stream)
{
    struct skein_http_exchange *x = &stream->x;
    nghttp2_session *ng = stream->session->ng;
    nghttp2_nv on_stack[STACK_FIELD_COUNT];
    nghttp2_nv *nvs = room_for(x, x->out.headers.count + OWN_FIELD_COUNT, on_stack);
    if (!nvs)
        return -SKEIN_ENOMEM;
    char status[4] = "", length[HTTP_NUMBER_BYTES_MAX + 1];
    size_t count = 0;
    if (x->front) {
        if (x->status == 200) {
            nvs[count++] = lasting_field(":status", "200", 3);
        } else {
            http_format_number(status, (uint64_t)x->status);
            nvs[count++] = own_field(":status", status);
        }
        if (!x->out.has_date)
            nvs[count++] = lasting_field("date", http_front_date(x->front), HTTP_DATE_BYTES);
    } else {
        nvs[count++] = field(":method", x->method);
        nvs[count++] = field(":scheme", x->secure ? "https" : "http");
        nvs[count++] = field(":authority", x->authority);
        nvs[count++] = field(":path", x->target);
    }
    bool empty = stream->out_ended && http_buffer_count(&stream->out) == 0 && !has_trailers(x);
    /* The end of the stream implies a length of zero, except in an answer to HEAD. */
    bool is_implied = x->out.length == 0 && !(x->front && x->is_head);
    if (x->out.length != HTTP_LENGTH_UNKNOWN && !is_implied &&
        (!x->front || http_status_has_body(x->status))) {
        length[http_format_number(length, x->out.length)] = '\0';
        nvs[count++] = own_field("content-length", length);
    }
    count = put_fields(nvs, count, &x->out.headers);
    nghttp2_data_provider provider = {.source.ptr = stream, .read_callback = provide};
    if (x->front) {
        int rc = nghttp2_submit_response(ng, stream->id, nvs, count, empty ? NULL : &provider);
        return rc == 0 ? 0 : -ECONNRESET;
    }
    int32_t id = nghttp2_submit_request(ng, NULL, nvs, count, empty ? NULL : &provider, stream);
    if (id < 0) {
        note_unprocessed(stream);
        return -SKEIN_EAGAIN;
    }
    stream->id = id;
    stream->open = true;
    stream->read_count = stream->session->read_count;
    return 0;
}

/* Appends to the stream's output. A short body that comes in one piece is stored in the exchange's
 * free memory, which saves an allocation. */
static int
queue_body(struct h2_stream *stream, const void *data, size_t count, bool last)
{
    struct skein_http_exchange *x = &stream->x;
    if (last && count > 0 && !stream->out.data &&
        count <= (size_t)(x->free_end - x->free_begin) / 2) {
        stream->out = (struct http_buffer){.data = http_allocate(x, count), .capacity = count};
        stream->out_in_memory = true;
    }
    return http_buffer_append(&stream->out, x->budget, data, count);
}

/* A server that has refused a request, or has ended a gRPC call, need neither reset the stream nor
 * open its window again. The sender then gets -EPIPE, so that it reads the answer. A call's sender
 * first waits a little, because a server that discards the rest still lets it finish. */
static int
await_room(struct h2_stream *stream, uint64_t deadline_ns)
{
    const struct skein_http_exchange *x = &stream->x;
    if (!x->front && x->status >= 300)
        return -EPIPE;
    if (x->front || !stream->in_ended || !receives_grpc(x))
        return skein_wait(&stream->writable, deadline_ns);
    uint64_t patience_ns = skein_deadline_in(ENDED_CALL_PATIENCE_NS);
    int rc = skein_wait(&stream->writable, http_min(patience_ns, deadline_ns));
    return rc == -SKEIN_ETIMEDOUT ? -EPIPE : rc;
}

static int
stream_send(struct skein_http_exchange *x, const void *data, size_t count, bool last,
            uint64_t deadline_ns)
{
    struct h2_stream *stream = stream_of(x);
    int rc = stream->failure;
    while (rc == 0 && count > 0 && http_buffer_count(&stream->out) >= HTTP_PIECE_BYTES) {
        rc = await_room(stream, deadline_ns);
        if (stream->failure != 0 && rc != -SKEIN_ECANCELED)
            rc = stream->failure;
    }
    if (rc == 0 && x->front) {
        if (count > stream->out.capacity - stream->out.end)
            http_clients_await_buffer(x->front, count, deadline_ns);
        /* The time without output is no stall of the client. */
        if (http_buffer_count(&stream->out) == 0)
            stream->progress_ns = skein_coarse_now_ns();
        rc = stream->failure;
    }
    if (rc == 0)
        rc = queue_body(stream, data, count, last);
    if (rc < 0)
        return rc;
    stream->out_ended = last;
    if (!x->out.head_sent) {
        x->out.head_sent = true;
        if ((rc = submit_head(stream)) < 0)
            h2_stream_reset(stream, NGHTTP2_INTERNAL_ERROR, rc);
    } else if (stream->deferred) {
        stream->deferred = false;
        nghttp2_session_resume_data(stream->session->ng, stream->id);
    }
    h2_wake(stream->session);
    return rc;
}

/* ---- the rest of an exchange ---- */

static void
stream_abort(struct skein_http_exchange *x, uint32_t code)
{
    h2_stream_reset(stream_of(x), code, -ECONNABORTED);
}

static struct skein_stream *
stream_transport(struct skein_http_exchange *x)
{
    return stream_of(x)->session->stream;
}

const char *
h2_grpc_status(const struct skein_http_exchange *x)
{
    if (!((const struct h2_stream *)x)->in_ended)
        return NULL;
    const char *status = http_fields_find(&x->in.trailers, "grpc-status");
    return status ? status : http_fields_find(&x->in.headers, "grpc-status");
}

/* Returns whether the response reports a fault of the server, and not one of the request. */
static bool
reports_failure(const struct skein_http_exchange *x)
{
    /* UNKNOWN, RESOURCE_EXHAUSTED, UNIMPLEMENTED, INTERNAL, UNAVAILABLE and DATA_LOSS. */
    static const char grpc_failures[] = "2,8,12,13,14,15";
    if (x->status >= 500 || x->status == 429)
        return true;
    const char *status = h2_grpc_status(x);
    return status && status[0] != '0' && http_list_find(grpc_failures, status);
}

static enum skein_outcome
stream_close(struct skein_http_exchange *x)
{
    struct h2_stream *stream = stream_of(x);
    if (stream->head_received)
        stream->session->client.is_failing = reports_failure(x);
    else if (x->reset_code != NGHTTP2_NO_ERROR && x->reset_code != NGHTTP2_CANCEL)
        stream->session->client.is_failing = true;
    /* Probe the peer if nothing at all has arrived since the request, because the connection may be
     * dead. */
    if (stream->open && stream->read_count == stream->session->read_count)
        h2_probe_early(stream->session);
    h2_stream_reset(stream, NGHTTP2_CANCEL, -ECONNABORTED);
    release(stream);
    return SKEIN_OUTCOME_NONE;
}

static const struct http_exchange_ops stream_ops = {.read = stream_read,
                                                    .send = stream_send,
                                                    .abort = stream_abort,
                                                    .transport = stream_transport,
                                                    .send_hints = stream_send_hints,
                                                    .await = stream_await,
                                                    .close = stream_close};

struct h2_stream *
h2_stream_open(struct h2_session *session)
{
    if (skein_budget_take(session->budget, sizeof(struct h2_stream)) < 0)
        return NULL;
    /* A server recycles its streams like nghttp2's own. A client uses the shard's heap, because
     * malloc would consolidate its free lists for an object this large. */
    struct h2_stream *stream = session->front
                                   ? h2_block_alloc(sizeof(*stream), &session->front->h2_blocks)
                                   : skein_alloc(sizeof(*stream));
    if (!stream) {
        skein_budget_give(session->budget, sizeof(*stream));
        return NULL;
    }
    memset(&stream->session, 0,
           offsetof(struct h2_stream, fields) - offsetof(struct h2_stream, session));
    http_exchange_init(&stream->x, &stream_ops, session->budget, stream->memory,
                       sizeof(stream->memory));
    stream->x.version = 20;
    stream->x.in.headers = (struct http_fields){stream->fields, 0, BASE_COUNT_OF(stream->fields)};
    if (session->front)
        http_front_adopt(session->conn, &stream->x);
    stream->session = session;
    stream->opened_ns = stream->progress_ns = session->active_ns = skein_coarse_now_ns();
    skein_waitq_init(&stream->readable);
    skein_waitq_init(&stream->writable);
    skein_abort_init(&stream->reset);
    list_push_back(&session->streams, &stream->link);
    if (session->stream_count++ == 0 && session->conn)
        session->conn->share.idle_since_ns = SKEIN_NEVER;
    return stream;
}

struct skein_http_exchange *
h2_call_open(struct h2_session *session)
{
    struct h2_stream *stream = h2_stream_open(session);
    if (!stream)
        return NULL;
    stream->held = true;
    session->held_count++;
    return &stream->x;
}

static int
refusal_of(const struct h2_stream *stream)
{
    const struct skein_http_exchange *x = &stream->x;
    if (stream->refusal != 0)
        return stream->refusal == -SKEIN_ETOOBIG ? 431 : 503;
    if (!x->target[0])
        return 501; /* CONNECT */
    bool path = x->target[0] == '/' || strcmp(x->target, "*") == 0;
    return path && !strchr(x->target, '#') && http_is_authority(x->authority) ? 0 : 400;
}

static void
run_handler(struct h2_stream *stream)
{
    if (stream->failure == 0) {
        struct skein_abort_subscription subscription = {0};
        skein_abort_attach(&stream->reset, &subscription);
        stream->x.front->handle(&stream->x, refusal_of(stream));
        skein_abort_unsubscribe(&subscription);
    }
    release(stream);
}

/*
 * A new fiber for each request would touch a cold stack each time. So one runner fiber calls the
 * handlers of a burst in turn, and a standby fiber is queued after it. If the standby still finds
 * waiting requests, a handler has suspended. The other handlers probably will too, so each request
 * then gets its own fiber at once.
 */

static const char runner_name[] = "http2-request";
static void standby_main(void *arg);

static bool
spawn_runner(struct h2_session *session, void (*fn)(void *arg))
{
    enum skein_stack_class stack = session->front->options->stack;
    if (fiber_admit(&session->fibers, runner_name, fn, session, stack) < 0)
        return false;
    session->runners.spawned_count++;
    return true;
}

static struct h2_stream *
take_waiting(struct h2_runners *runners)
{
    struct h2_stream *stream = LIST_ENTRY(runners->waiting.next, struct h2_stream, waiting_link);
    list_remove(&stream->waiting_link);
    runners->waiting_count--;
    return stream;
}

static void
refuse(struct h2_stream *stream)
{
    if (stream->open)
        h2_flood_excuse(stream->session);
    h2_stream_reset(stream, NGHTTP2_REFUSED_STREAM, -ECONNRESET);
}

static void
refuse_waiting(struct h2_runners *runners)
{
    while (runners->waiting_count > 0) {
        struct h2_stream *stream = take_waiting(runners);
        refuse(stream);
        release(stream);
    }
}

static void
runner_main(void *arg)
{
    struct h2_session *session = arg;
    struct h2_runners *runners = &session->runners;
    const struct skein_group *group = skein_group_self();
    fiber_locals_borrow(runners->connection);
    runners->spawned_count--;
    while (runners->waiting_count > 0) {
        struct h2_stream *stream = take_waiting(runners);
        if (runners->waiting_count > 0 && runners->spawned_count == 0 &&
            !spawn_runner(session, standby_main))
            refuse_waiting(runners);
        run_handler(stream);
        if (!fiber_is_reusable(&session->fibers, group, runner_name))
            break;
    }
    skein_assert(runners->waiting_count == 0 || runners->spawned_count > 0);
}

/* Runs the waiting handlers, and then builds the frames of their responses without waiting for the
 * writer fiber. That frees their streams early, so that the next connection's streams reuse the
 * memory while it is still in the CPU cache. */
static void
first_runner_main(void *arg)
{
    runner_main(arg);
    h2_frame_early(arg);
}

static void
standby_main(void *arg)
{
    struct h2_session *session = arg;
    struct h2_runners *runners = &session->runners;
    while (runners->spawned_count < runners->waiting_count && spawn_runner(session, runner_main))
        continue;
    runner_main(session);
}

/* Every request is charged for a fiber, because all of a burst get theirs at once. */
static bool
find_runner(struct h2_session *session)
{
    if (session->front->clients.bytes_max > 0 && !http_clients_afford_fiber(session->front))
        return false;
    if (session->runners.spawned_count == 0) {
        if (!spawn_runner(session, first_runner_main))
            return false;
        fiber_run_newest_next();
    }
    session->front->clients.fiber_count++;
    return true;
}

void
h2_stream_start(struct h2_stream *stream)
{
    struct h2_session *session = stream->session;
    struct h2_runners *runners = &session->runners;
    http_clients_begin_request(session->conn);
    if (!find_runner(session)) {
        refuse(stream);
        http_clients_end_request(session->conn);
        return;
    }
    list_push_back(&runners->waiting, &stream->waiting_link);
    runners->waiting_count++;
    stream->held = true;
    session->held_count++;
}
