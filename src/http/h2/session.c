/* SPDX-License-Identifier: Apache-2.0 */
/* The two fibers of an HTTP/2 connection, its timeouts and its end. */
#include "http/h2/session.h"

#include <dlfcn.h>
#include <errno.h>
#include <string.h>

#include "base/list.h"
#include "base/mem.h"
#include "core/fiber/fiber.h"
#include "http/front/front.h"
#include "skein/timer.h"

#define INPUT_BYTES 32768
#define BATCH_BYTES 65536
#define SHORT_BATCH_BYTES 1024
#define BULK_BYTES_MIN 16384
#define OUTPUT_KEPT_BYTES_MAX 16384
/* What a client assumes until the server's SETTINGS arrive (RFC 9113, section 6.5.2). */
#define ASSUMED_STREAM_COUNT 100
#define LAST_TURN_COUNT 20
#define QUIET_CHECK_NS (20 * SECOND_NS)

const bool h2_available = true;

typedef void set_limit_fn(nghttp2_option *option, uint64_t burst, uint64_t rate);

#if NGHTTP2_VERSION_NUM < 0x013900 && defined(__ELF__)
/* Debian 12 has added this function to its older version. */
set_limit_fn nghttp2_option_set_stream_reset_rate_limit __attribute__((weak));
#endif

/* Stores the function @name at @out_function if the loaded library, which may be newer than its
 * headers, has at least @version. */
__attribute__((unused)) static void
find_function(int version, const char *name, void *out_function)
{
    if (nghttp2_version(0)->version_num < version)
        return;
    void *symbol = dlsym(RTLD_DEFAULT, name);
    memcpy(out_function, &symbol, sizeof(symbol));
}

static set_limit_fn *
find_glitch_limit(void)
{
#if NGHTTP2_VERSION_NUM >= 0x014300
    return nghttp2_option_set_glitch_rate_limit;
#else
    set_limit_fn *found = NULL;
    find_function(0x014300, "nghttp2_option_set_glitch_rate_limit", &found);
    return found;
#endif
}

/* From version 1.71, nghttp2 ends a connection with over 5,000 queued frames, which a few thousand
 * streams need. flood.c has a limit that follows their number. */
static void
disable_queue_limit(nghttp2_option *option)
{
#if NGHTTP2_VERSION_NUM >= 0x014700
    nghttp2_option_set_max_outbound_queue_size(option, SIZE_MAX);
#else
    void (*set_limit)(nghttp2_option * option, size_t count) = NULL;
    find_function(0x014700, "nghttp2_option_set_max_outbound_queue_size", &set_limit);
    if (set_limit)
        set_limit(option, SIZE_MAX);
#endif
}

/* From version 1.72, nghttp2 resets a stream whose headers exceed the announced size. So this is
 * the size at which we reset too, and headers between our limit and that size get the status 431.
 */
static uint32_t
announced_head_bytes(const struct h2_session *session)
{
    uint64_t bytes = (uint64_t)session->limits.head_bytes_max * H2_DECODED_HEAD_FACTOR;
    return bytes < UINT32_MAX ? (uint32_t)bytes : UINT32_MAX;
}

/* nghttp2's limits on resets and on ignored frames read the real clock and punish busy peers.
 * Versions 1.67 and 1.68 even count the data of a download that we have cancelled. flood.c has its
 * own limits. */
static void
disable_rate_limits(nghttp2_option *option)
{
    set_limit_fn *const setters[] = {
#if NGHTTP2_VERSION_NUM >= 0x013900 || defined(__ELF__)
        nghttp2_option_set_stream_reset_rate_limit,
#endif
        find_glitch_limit()
    };
    for (size_t i = 0; i < BASE_COUNT_OF(setters); i++)
        if (setters[i])
            setters[i](option, UINT64_MAX / 2, 0);
}

static void
open_nghttp2(struct h2_session *session)
{
    /* nghttp2 uses Skein's allocator, so that the simulator can crash a node that uses it. */
    nghttp2_mem mem = {session->front ? &session->front->h2_blocks : NULL, h2_block_alloc,
                       h2_block_free, h2_block_calloc, h2_block_realloc};
    nghttp2_session_callbacks *callbacks;
    nghttp2_option *option;
    if (nghttp2_session_callbacks_new(&callbacks) != 0 || nghttp2_option_new(&option) != 0)
        mem_exhausted("no memory for an HTTP/2 connection");
    h2_set_callbacks(callbacks, !session->front);
    nghttp2_option_set_no_auto_window_update(option, 1);
    nghttp2_option_set_no_auto_ping_ack(option, 1);
    nghttp2_option_set_peer_max_concurrent_streams(option, ASSUMED_STREAM_COUNT);
    nghttp2_option_set_no_http_messaging(option, 1); /* validate.c does that */
    disable_rate_limits(option);
    disable_queue_limit(option);
    int rc = session->front
                 ? nghttp2_session_server_new3(&session->ng, callbacks, session, option, &mem)
                 : nghttp2_session_client_new3(&session->ng, callbacks, session, option, &mem);
    skein_assert(rc == 0);
    nghttp2_option_del(option);
    nghttp2_session_callbacks_del(callbacks);
    nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, H2_STREAM_WINDOW_BYTES},
        {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, announced_head_bytes(session)},
        {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, session->limits.stream_count_max},
        {NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
    };
    nghttp2_submit_settings(session->ng, NGHTTP2_FLAG_NONE, settings, session->front ? 3 : 4);
    nghttp2_session_set_local_window_size(session->ng, NGHTTP2_FLAG_NONE, 0,
                                          H2_CONNECTION_WINDOW_BYTES);
}

static struct h2_session *
session_open(struct skein_stream *stream, struct http_front *front, struct skein_budget *budget,
             const struct h2_limits *limits)
{
    struct h2_session *session = mem_alloc(sizeof(*session));
    *session = (struct h2_session){.stream = stream,
                                   .front = front,
                                   .budget = budget,
                                   .limits = *limits,
                                   .dirty = true,
                                   .opened_ns = skein_coarse_now_ns(),
                                   .active_ns = skein_coarse_now_ns()};
    list_init(&session->streams);
    list_init(&session->runners.waiting);
    skein_scope_init(&session->fibers);
    skein_scope_init(&session->stall_check.fiber);
    skein_waitq_init(&session->work);
    h2_note_alive(session);
    h2_ping_init(session);
    open_nghttp2(session);
    return session;
}

static void
free_if_unused(struct h2_session *session)
{
    if (!session->released || session->held_count > 0)
        return;
    skein_assert(list_is_empty(&session->streams));
    mem_free(session);
}

void
h2_let_go(struct h2_session *session)
{
    session->held_count--;
    session->active_ns = skein_coarse_now_ns();
    if (session->client.changed)
        skein_wake_one(session->client.changed);
    if (session->client.retired)
        h2_client_retire(session);
    free_if_unused(session);
}

static void
fail(struct h2_session *session, int failure)
{
    if (session->failure == 0)
        session->failure = failure;
}

/* ---- writing ---- */

static int
fill_output(struct h2_session *session)
{
    struct http_buffer *output = &session->output;
    /* While buffers are short, a connection that stalls is to hold only about one frame. */
    bool is_short = session->front && http_clients_lack_buffers(session->front);
    session->batch_bytes = is_short ? SHORT_BATCH_BYTES : BATCH_BYTES;
    while (output->end < session->batch_bytes) {
        const uint8_t *data;
        ssize_t n = nghttp2_session_mem_send(session->ng, &data);
        if (n == 0)
            break;
        if (n < 0 || http_buffer_append(output, session->budget, data, (size_t)n) < 0)
            return -SKEIN_ENOMEM;
    }
    return 0;
}

void
h2_frame_early(struct h2_session *session)
{
    /* Build frames only if the writer fiber is already woken, because it must send them and handle
     * a failure. During a graceful shutdown, leave all framing to the writer, which must send its
     * GOAWAY and PING frames in a fixed order. */
    if (session->dirty && !session->keepalive.writing && session->failure == 0 &&
        session->drain == H2_DRAIN_NONE)
        fail(session, fill_output(session));
}

/* Returns the number of bytes that were written. */
static ssize_t
write_batch(struct h2_session *session)
{
    struct http_buffer *output = &session->output;
    int rc = fill_output(session);
    if (rc < 0)
        return rc;
    size_t count = output->end;
    if (count == 0)
        return 0;
    session->keepalive.writing = true;
    session->write_began_ns = skein_coarse_now_ns();
    rc = skein_stream_write(session->stream, output->data, count,
                            http_after(session->write_began_ns, session->limits.write_ns));
    session->keepalive.writing = false;
    /* A large write that completes counts as a sign of life, because bulk data would soon fill the
     * buffers of a dead peer. */
    if (rc == 0 && count >= BULK_BYTES_MIN && session->front)
        h2_note_alive(session);
    session->keepalive.backlog.behind_bytes += count;
    session->stall_check.backlog.behind_bytes += count;
    output->end = 0;
    h2_ping_note_sent(session, count);
    return rc < 0 ? rc : (ssize_t)count;
}

static void
writer_main(void *arg)
{
    struct h2_session *session = arg;
    ssize_t rc = 0;
    while (rc >= 0 && session->failure == 0) {
        if (!session->dirty) {
            if (list_is_empty(&session->streams) &&
                session->output.capacity > OUTPUT_KEPT_BYTES_MAX)
                http_buffer_deinit(&session->output, session->budget);
            rc = skein_wait(&session->work, SKEIN_NEVER);
            continue;
        }
        session->dirty = false;
        rc = write_batch(session);
        if (session->drain == H2_DRAIN_NOTICED) {
            session->drain = H2_DRAIN_PINGED;
            nghttp2_submit_ping(session->ng, NGHTTP2_FLAG_NONE, NULL);
            session->dirty = true;
        }
        bool wants_write = nghttp2_session_want_write(session->ng);
        session->dirty |= rc > 0 && wants_write;
        if (rc >= 0 && !wants_write && !nghttp2_session_want_read(session->ng))
            fail(session, -SKEIN_ECLOSED);
    }
    /* Keep reading after a failed write. The server's last frames may still be unread, and its
     * GOAWAY says which requests are safe to send again. The reader finds the end of the connection
     * right after those frames. */
    if (!session->front && (rc == -EPIPE || rc == -ECONNRESET)) {
        session->client.retired = true;
        session->keepalive.answer_due_ns = skein_deadline_in(session->limits.answer_ns);
        return;
    }
    fail(session, (int)rc);
    http_io_interrupt(&session->reading);
}

/* ---- ending ---- */

void
h2_go_away(struct h2_session *session)
{
    if (session->drain == H2_DRAIN_FINAL)
        return;
    session->drain = H2_DRAIN_FINAL;
    nghttp2_submit_goaway(session->ng, NGHTTP2_FLAG_NONE,
                          nghttp2_session_get_last_proc_stream_id(session->ng), NGHTTP2_NO_ERROR,
                          NULL, 0);
    h2_wake(session);
}

static void
drain(void *arg)
{
    struct h2_session *session = arg;
    if (session->drain != H2_DRAIN_NONE)
        return;
    session->drain = H2_DRAIN_NOTICED;
    nghttp2_submit_shutdown_notice(session->ng);
    h2_wake(session);
    session->check_ns = skein_deadline_in(SECOND_NS);
    http_io_interrupt(&session->reading);
}

/* The GOAWAY tells the client that it may repeat a request that was on its way. */
static void
give_way(void *arg)
{
    h2_go_away(arg);
}

static void
check_age(struct h2_session *session, uint64_t now_ns)
{
    const struct h2_limits *limits = &session->limits;
    uint64_t cut_ns =
        limits->age_grace_ns ? http_after(limits->aged_ns, limits->age_grace_ns) : SKEIN_NEVER;
    session->check_ns =
        http_min(session->check_ns, now_ns < limits->aged_ns ? limits->aged_ns : cut_ns);
    if (now_ns >= cut_ns)
        fail(session, -ECONNRESET);
    else if (now_ns >= limits->aged_ns && session->front)
        drain(session);
    else if (now_ns >= limits->aged_ns)
        h2_client_retire(session);
}

static uint64_t
check_interval_ns(const struct h2_limits *limits)
{
    uint64_t shortest_ns = http_min(limits->idle_ns, http_min(limits->answer_ns, limits->write_ns));
    return http_min(shortest_ns, http_min(limits->ping_ns, limits->ping_timeout_ns)) / 4 + 1;
}

/* A server may have thousands of connections whose handlers only wait. The short timeouts for heads
 * and probes do not apply to those, so they are checked less often. */
static uint64_t
next_check_ns(const struct h2_session *session, uint64_t now_ns)
{
    const struct h2_limits *limits = &session->limits;
    uint64_t usual_ns = http_after(now_ns, check_interval_ns(limits));
    if (!session->front || session->held_count == 0 ||
        session->held_count < session->stream_count || session->drain != H2_DRAIN_NONE ||
        session->read_count != session->checked_read_count ||
        session->keepalive.answer_due_ns != SKEIN_NEVER)
        return usual_ns;
    uint64_t pause_ns = http_min(QUIET_CHECK_NS, http_min(limits->idle_ns, limits->write_ns) / 4);
    uint64_t quiet_ns =
        http_min(now_ns + pause_ns, http_after(session->keepalive.heard_ns, limits->ping_ns));
    return quiet_ns > usual_ns ? quiet_ns : usual_ns;
}

static void
check_timeouts(struct h2_session *session, uint64_t now_ns)
{
    const struct h2_limits *limits = &session->limits;
    if (!h2_check_alive(session, now_ns))
        fail(session, -ETIMEDOUT);
    session->check_ns = next_check_ns(session, now_ns);
    session->checked_read_count = session->read_count;
    check_age(session, now_ns);
    bool idle = list_is_empty(&session->streams) &&
                now_ns >= http_after(session->active_ns, limits->idle_ns);
    if (idle || session->drain == H2_DRAIN_PINGED)
        h2_go_away(session);
    /* Check the streams' timeouts here, because a stream whose handler has returned has no fiber
     * that would time out. */
    list_for_each (link, &session->streams) {
        struct h2_stream *stream = LIST_ENTRY(link, struct h2_stream, link);
        /* Free empty buffers, because a stream may live for days and should not keep the memory of
         * one burst. */
        if (http_buffer_count(&stream->in) == 0)
            http_buffer_deinit(&stream->in, session->budget);
        if (!stream->out_in_memory && http_buffer_count(&stream->out) == 0)
            http_buffer_deinit(&stream->out, session->budget);
        bool sending = stream->head_received && !stream->out_sent;
        uint64_t limit_ns = sending ? limits->write_ns : limits->answer_ns;
        if (stream->held || now_ns < http_after(stream->progress_ns, limit_ns))
            continue;
        if (session->front && !stream->head_received)
            fail(session, -ECONNRESET); /* an incomplete header block stalls all streams */
        else
            h2_stream_reset(stream, stream->out_sent ? NGHTTP2_NO_ERROR : NGHTTP2_CANCEL,
                            -SKEIN_ETIMEDOUT);
    }
}

/* ---- reading ---- */

static void
receive(struct h2_session *session, const char *data, size_t count)
{
    if (session->read_count++ == session->checked_read_count) /* a quiet spell has ended */
        session->check_ns =
            http_min(session->check_ns,
                     http_after(skein_coarse_now_ns(), check_interval_ns(&session->limits)));
    ssize_t n = nghttp2_session_mem_recv(session->ng, (const uint8_t *)data, count);
    bool is_flood = n == NGHTTP2_ERR_FLOODED || h2_flood_fills_queue(session);
    if (is_flood)
        h2_note_refusal(session, "it sends frames faster than it reads their answers");
    if (n < 0 || is_flood)
        fail(session, -SKEIN_EPROTO);
    else if (nghttp2_session_want_write(session->ng) || !nghttp2_session_want_read(session->ng))
        h2_wake(session);
    if (session->front || session->client.greeted)
        h2_note_alive(session);
}

static void
read_until_end(struct h2_session *session)
{
    char *input = mem_alloc(INPUT_BYTES);
    bool is_trimmed = false;
    while (session->failure == 0) {
        uint64_t now_ns = skein_coarse_now_ns();
        if (now_ns >= session->check_ns) {
            check_timeouts(session, now_ns);
            continue;
        }
        ssize_t n =
            http_io_read(&session->reading, session->stream, input, INPUT_BYTES, session->check_ns);
        if (n > 0 && session->failure == 0)
            receive(session, input, (size_t)n);
        else if (n != -SKEIN_ETIMEDOUT || skein_deadline_ns() <= skein_now_ns())
            fail(session, n < 0 ? (int)n : -SKEIN_EEOF);
        if (session->refusal)
            h2_log_refusal(session);
        /* Once is enough, because only the TLS handshake goes deep into this stack. */
        if (n == -SKEIN_ETIMEDOUT && !is_trimmed) {
            fiber_trim_stack();
            is_trimmed = true;
        }
        /* Yield, because a pipe or a TLS stream can keep returning input without suspending. */
        if (n == INPUT_BYTES || n == -SKEIN_ETIMEDOUT)
            skein_yield();
    }
    mem_free(input);
}

static bool
has_undeferred_write(struct h2_session *session)
{
    list_for_each (link, &session->streams) {
        const struct h2_stream *stream = LIST_ENTRY(link, struct h2_stream, link);
        if (!stream->close_timer && h2_stream_is_write(stream))
            return true;
    }
    return false;
}

/* Waits briefly, after the connection has ended, for the handlers of write requests to call
 * h2_defer_cancel. A request that arrived just before the end would otherwise be cancelled before
 * its handler could ask for that. Many short sleeps let the handlers run several times, however
 * busy the shard is. */
static void
await_last_writes(struct h2_session *session)
{
    for (int i = 0; i < LAST_TURN_COUNT && has_undeferred_write(session); i++)
        if (skein_sleep(skein_deadline_in(MS_NS)) < 0)
            return;
}

static void
close_streams(struct h2_session *session)
{
    int failure = session->failure;
    if (failure != -SKEIN_EPROTO && failure != -SKEIN_EIDENTITY && failure != -SKEIN_ENOMEM)
        failure = -ECONNRESET;
    list_for_each_safe (link, &session->streams)
        h2_stream_orphaned(LIST_ENTRY(link, struct h2_stream, link), failure);
}

static void
run(struct h2_session *session, const char *data, size_t count)
{
    struct skein_scope writer;
    skein_scope_init(&writer);
    if (count > 0)
        receive(session, data, count);
    int rc = skein_spawn(&writer, "http2-writer", writer_main, session, SKEIN_STACK_SMALL);
    if (rc < 0)
        fail(session, rc);
    read_until_end(session);
    skein_scope_cancel(&writer);
    skein_scope_cancel(&session->stall_check.fiber);
    skein_scope_join(&writer);
    skein_scope_join(&session->stall_check.fiber);
    await_last_writes(session);
    close_streams(session);
    if (session->failure == -SKEIN_ECLOSED && session->conn)
        http_clients_linger(session->conn, session->limits.write_ns);
    else if (session->failure == -SKEIN_ECLOSED)
        http_linger(session->stream, 0);
    skein_scope_join(&session->fibers);
}

static void
release(struct h2_session *session)
{
    skein_timer_cancel(&session->held_ping.timer);
    nghttp2_session_del(session->ng);
    session->ng = NULL;
    session->stream = NULL;
    http_buffer_deinit(&session->output, session->budget);
    session->released = true;
    free_if_unused(session);
}

void
h2_serve(struct http_conn *conn, const char *data, size_t count)
{
    const struct skein_http_server_options *options = conn->front->options;
    if (!http_clients_afford_http2(conn))
        return;
    struct h2_limits limits = {
        .head_bytes_max = options->head_bytes_max,
        .stream_count_max = options->stream_count_max,
        .idle_ns = options->idle_ns,
        .answer_ns = options->head_ns,
        .write_ns = options->write_ns,
        .ping_ns = options->ping_ns ? options->ping_ns : options->idle_ns,
        .ping_timeout_ns = options->ping_timeout_ns ? options->ping_timeout_ns : H2_PING_TIMEOUT_NS,
        .aged_ns = conn->aged_ns,
        .age_grace_ns = options->age_grace_ns};
    struct h2_session *session =
        session_open(conn->stream, conn->front, &conn->front->budget, &limits);
    session->conn = conn;
    session->runners.connection = skein_fiber_self();
    conn->drain = drain;
    conn->relieve = h2_relieve;
    conn->give_way = give_way;
    conn->drain_arg = session;
    if (conn->front->draining)
        drain(session);
    run(session, data, count);
    conn->drain = conn->give_way = NULL;
    conn->relieve = NULL;
    release(session);
}

struct h2_session *
h2_client_open(struct skein_stream *stream, struct skein_budget *budget,
               const struct h2_limits *limits, struct skein_waitq *changed)
{
    struct h2_session *session = session_open(stream, NULL, budget, limits);
    session->client.changed = changed;
    session->keepalive.answer_due_ns = skein_deadline_in(limits->answer_ns);
    return session;
}

int
h2_client_run(struct h2_session *session)
{
    run(session, NULL, 0);
    return session->client.greeted ? 0 : session->failure;
}

enum h2_client_state
h2_client_state(const struct h2_session *session)
{
    if (!session->client.greeted)
        return H2_CLIENT_GREETING;
    bool open = session->failure == 0 && session->drain == H2_DRAIN_NONE &&
                !session->client.retired && nghttp2_session_check_request_allowed(session->ng);
    return open ? H2_CLIENT_OPEN : H2_CLIENT_ENDING;
}

uint64_t
h2_client_heard_ns(const struct h2_session *session)
{
    return session->keepalive.heard_ns;
}

/* The GOAWAY is sent only after the last stream has ended, because some servers treat it as the end
 * of all streams. */
void
h2_client_retire(struct h2_session *session)
{
    if (!session->client.retired)
        skein_wake_all(session->client.changed);
    session->client.retired = true;
    if (session->held_count == 0 && session->failure == 0)
        h2_go_away(session);
}

uint32_t
h2_client_load(const struct h2_session *session)
{
    if (h2_client_state(session) != H2_CLIENT_OPEN)
        return UINT32_MAX;
    uint32_t allowed =
        nghttp2_session_get_remote_settings(session->ng, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);
    if (session->held_count >= allowed)
        return UINT32_MAX;
    /* Add a large penalty while a probe is unanswered, so that this connection is chosen last. A
     * frozen server would otherwise soon look least loaded. */
    return session->held_count + (session->keepalive.answer_due_ns != SKEIN_NEVER ? INT32_MAX : 0);
}

bool
h2_client_is_failing(const struct h2_session *session)
{
    return session->client.is_failing;
}

void
h2_client_release(struct h2_session *session)
{
    struct skein_stream *stream = session->stream;
    fail(session, -ECONNRESET);
    release(session);
    skein_stream_close(stream);
}
