/* SPDX-License-Identifier: Apache-2.0 */
/* Opens and closes a WebSocket connection, and receives its messages. */
#include "http/ws/conn.h"

#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "base/usage.h"
#include "core/failure.h"
#include "core/fiber/fiber.h"
#include "http/io.h"

/* The longest single wait for input. Even a read without a timeout needs a finite deadline, because
 * fiber_expire cannot interrupt it otherwise. */
#define WAIT_NS_MAX (UINT64_C(86400) * 1000000000)
/* About what a message takes in a send queue beyond its payload. */
#define MESSAGE_COST_BYTES 64

struct skein_ws *
ws_open(struct skein_stream *stream, const struct skein_ws_options *options,
        const struct ws_agreement *agreement)
{
    struct skein_ws *ws = mem_alloc(sizeof(*ws));
    memset(ws, 0, offsetof(struct skein_ws, input));
    OBJECT_OPEN(ws);
    ws->shard = skein_shard_current();
    ws->stream = stream;
    ws->options = *options;
    ws->options.protocols = ws->options.origins = NULL;
    ws->is_client = agreement->is_client;
    ws->protocol = agreement->protocol ? mem_strdup(agreement->protocol) : NULL;
    ws->decoder = (struct ws_decoder){.masked = !agreement->is_client,
                                      .compression = agreement->compression,
                                      .keeps_context = agreement->peer_keeps_context,
                                      .message_bytes_max = options->message_bytes_max};
    /* Send uncompressed if the agreed window has 8 bits, because zlib cannot compress with that
     * size. */
    if (agreement->compression && agreement->window_bits != 8)
        ws->window_bits = agreement->window_bits ? agreement->window_bits : 15;
    ws->silent_since_ns = skein_now_ns();
    list_init(&ws->queue.frames);
    list_init(&ws->held.frames);
    skein_scope_init(&ws->writer);
    skein_waitq_init(&ws->drained);
    ws_leaving_init(ws);
    ws_read_ahead_init(ws);
    return ws;
}

void
ws_fail(struct skein_ws *ws, int rc)
{
    skein_assert(rc < 0);
    if (ws->failure == 0)
        ws->failure = rc;
    if (ws->reader)
        fiber_expire(ws->reader);
    skein_wake_all(&ws->drained);
}

static void
queue_ping(struct skein_ws *ws)
{
    uint64_t now_ns = skein_now_ns();
    ws_queue_control(ws, WS_PING, &now_ns, sizeof(now_ns));
}

int
skein_ws_ping(struct skein_ws *ws)
{
    OBJECT_CHECK(ws);
    OWNER_CHECK(ws->shard);
    if (ws->failure < 0 || ws->close_queued)
        return ws->failure < 0 ? ws->failure : -SKEIN_ECLOSED;
    queue_ping(ws);
    return ws->failure;
}

static void
probe(struct skein_ws *ws)
{
    net_progress_mark(&ws->backlog, ws->stream);
    ws->probed = true;
    queue_ping(ws);
}

static void
on_silence(struct skein_ws *ws)
{
    /* If a write is in progress, send no ping. The ping would only queue behind that write, whose
     * own timeout (`write_ns`) already detects a dead peer. */
    if (ws->writing)
        ws->probed = false;
    else if (!ws->probed)
        probe(ws);
    else if (!net_progress_moves(&ws->backlog, ws->stream))
        ws_fail(ws, -ETIMEDOUT);
    ws->silent_since_ns = skein_now_ns();
}

/* Sets `input_at` to the buffer for the next read, and returns its size. */
static size_t
choose_input(struct skein_ws *ws)
{
    size_t offered_bytes;
    /* An allowance is checked after each read, which must therefore be short. */
    if (ws->allowed_bytes == 0 && (ws->input_at = ws_decoder_offer(&ws->decoder, &offered_bytes)))
        return offered_bytes;
    bool expects_more = ws->is_input_full || ws->decoder.in_payload;
    if (expects_more && !ws->large_input) {
        ws->large_input = mem_try_alloc(WS_INPUT_BYTES);
    } else if (!expects_more && ws->large_input) {
        mem_free(ws->large_input);
        ws->large_input = NULL;
    }
    ws->input_at = ws->large_input ? ws->large_input : ws->input;
    return ws->large_input ? WS_INPUT_BYTES : sizeof(ws->input);
}

ssize_t
ws_fill(struct skein_ws *ws, uint64_t deadline_ns)
{
    size_t capacity = choose_input(ws);
    ssize_t n = skein_stream_read(ws->stream, ws->input_at, capacity, deadline_ns);
    ws->input_count = n > 0 ? (size_t)n : 0;
    bool is_own_buffer = ws->input_at == ws->input || ws->input_at == ws->large_input;
    ws->is_input_full = is_own_buffer && ws->input_count == capacity;
    if (n > 0) {
        ws->silent_since_ns = skein_now_ns();
        ws->probed = ws->is_trimmed = false;
    }
    return n;
}

/* Gives up the last message's buffer, and the pages that earlier calls have left on the stack. */
static void
trim(struct skein_ws *ws)
{
    ws->is_trimmed = true;
    mem_free(ws_decoder_detach(&ws->decoder));
    fiber_trim_stack();
}

/* Reads once from the stream. Returns an error only if the caller's deadline has passed or its
 * fiber was cancelled. A connection error is stored in ws->failure instead. */
static int
receive(struct skein_ws *ws, uint64_t deadline_ns)
{
    uint64_t ping_ns = ws->options.ping_ns;
    bool pings = ping_ns > 0 && ping_ns <= WAIT_NS_MAX;
    uint64_t own_ns = pings ? ws->silent_since_ns + ping_ns : skein_deadline_in(WAIT_NS_MAX);
    uint64_t trim_ns = ws->silent_since_ns + HTTP_TRIM_NS;
    bool trims = !ws->is_trimmed && trim_ns < own_ns;
    if (trims)
        own_ns = trim_ns;
    deadline_ns = skein_deadline_nearest(deadline_ns);
    struct skein_deadline own;
    skein_deadline_push(&own, own_ns);
    ws->reader = skein_fiber_self();
    ssize_t n = ws_fill(ws, own_ns < deadline_ns ? own_ns : deadline_ns);
    ws->reader = NULL;
    skein_deadline_pop(&own);
    if (n > 0)
        return 0;
    if (n == -SKEIN_ECANCELED) {
        return -SKEIN_ECANCELED;
    } else if (n != -SKEIN_ETIMEDOUT) {
        ws_fail(ws, n < 0 ? (int)n : -SKEIN_EEOF);
    } else if (ws->failure == 0 && deadline_ns < own_ns) {
        return -SKEIN_ETIMEDOUT;
    } else if (trims) {
        trim(ws);
    } else if (ws->failure == 0 && pings) {
        on_silence(ws);
    }
    return 0;
}

void
ws_on_control(struct skein_ws *ws, const struct ws_event *event)
{
    uint64_t sent_ns;
    if (event->opcode == WS_PING) {
        ws_queue_control(ws, WS_PONG, event->data, event->count);
    } else if (event->opcode == WS_CLOSE) {
        ws->close_code = event->count ? event->data[0] << 8 | event->data[1] : SKEIN_WS_NO_CODE;
        if (event->count > 2)
            memcpy(ws->close_reason, event->data + 2, event->count - 2);
        /* A peer that we have told to go away may answer with any code. */
        ws->is_cut = (ws->close_code != SKEIN_WS_NORMAL && ws->close_code != SKEIN_WS_NO_CODE) ||
                     (ws->close_queued && ws->own_close_code != SKEIN_WS_NORMAL) ||
                     ws->decoder.message_opcode != 0;
        if (!ws->half_close)
            ws_queue_close(ws, event->count ? ws->close_code : SKEIN_WS_NORMAL, NULL);
    } else if (event->count == sizeof(sent_ns)) {
        memcpy(&sent_ns, event->data, sizeof(sent_ns));
        if (sent_ns <= ws->silent_since_ns)
            ws->round_trip_ns = ws->silent_since_ns - sent_ns;
    }
}

static int
next_message(struct skein_ws *ws, struct skein_ws_message *out_message, uint64_t deadline_ns)
{
    while (ws->close_code == 0 && ws->failure == 0) {
        struct ws_event event;
        int rc = ws_read_ahead_take(ws, &event);
        if (rc == 0)
            rc = ws_decoder_feed(&ws->decoder, &ws->input_at, &ws->input_count, &event);
        if (rc < 0) {
            if (ws->decoder.close_code != 0)
                ws_queue_close(ws, ws->decoder.close_code, NULL);
            ws_fail(ws, rc);
        } else if (rc == 0 && ws_is_over_allowance(ws)) {
            ws->allowed_bytes *= 2;
            return -SKEIN_EAGAIN;
        } else if (rc == 0) {
            ws_leave_if_due(ws);
            if (ws->failure == 0 && (rc = receive(ws, deadline_ns)) < 0)
                return rc;
        } else if (event.opcode >= WS_CLOSE) {
            ws_on_control(ws, &event);
        } else {
            ws->leaving.has_received = true;
            ws->allowed_bytes = ws->first_allowed_bytes;
            ws->burst_bytes += MESSAGE_COST_BYTES + event.count;
            *out_message = (struct skein_ws_message){(enum skein_ws_type)event.opcode,
                                                     (const char *)event.data, event.count};
            return 0;
        }
    }
    return ws->close_code ? -SKEIN_ECLOSED : ws->failure;
}

/* Reads need not suspend, and one read can decompress to megabytes. If the user broadcast all of
 * that before any member's writer ran, healthy members would be disconnected as slow. A yield is
 * not enough, because most writes wait for the end of the turn. */
static void
pause_after_burst(struct skein_ws *ws, uint64_t deadline_ns)
{
    for (; ws->burst_bytes >= WS_BURST_BYTES; ws->burst_bytes -= WS_BURST_BYTES)
        if (skein_now_ns() < deadline_ns)
            (void)skein_sleep(0);
}

int
skein_ws_recv(struct skein_ws *ws, struct skein_ws_message *out_message, uint64_t deadline_ns)
{
    OBJECT_CHECK(ws);
    OWNER_CHECK(ws->shard);
    USAGE_REQUIRE(
        ws->reader == NULL,
        "another fiber is receiving; let one fiber receive, and join it before skein_ws_close");
    ws_read_ahead_pause(ws);
    pause_after_burst(ws, deadline_ns);
    int rc = next_message(ws, out_message, deadline_ns);
    ws_read_ahead_resume(ws);
    if (rc >= 0)
        return rc;
    if (!ws->is_client)
        return failure_forget(rc);
    /* These close codes are a deliberate answer from the server, rather than a fault. Codes from
     * 3000 on are defined by applications, such as 4401 for a wrong token. */
    bool is_answer = ws->close_code == SKEIN_WS_NORMAL || ws->close_code == SKEIN_WS_POLICY ||
                     ws->close_code >= 3000;
    unsigned flags = FAILURE_UPSTREAM | FAILURE_MAY_HAVE_ACTED | (is_answer ? FAILURE_ANSWER : 0);
    return failure_of(rc, flags, "receiving from a WebSocket");
}

/* Discards input until the peer closes. Closing a socket with unread bytes would reset it, and the
 * peer might miss our close frame. */
static void
linger(struct skein_ws *ws, uint64_t deadline_ns)
{
    if (skein_stream_shutdown(ws->stream, deadline_ns) < 0)
        return;
    while (skein_now_ns() < deadline_ns && ws_fill(ws, deadline_ns) > 0)
        continue;
}

void
skein_ws_close(struct skein_ws *ws, uint64_t deadline_ns)
{
    OBJECT_CHECK_OR_NULL(ws);
    if (!ws)
        return;
    OWNER_CHECK(ws->shard);
    struct skein_ws_message ignored;
    ws_leave_groups(ws);
    ws_queue_close(ws, skein_cancelled() || ws->leaving.due ? SKEIN_WS_GOING_AWAY : SKEIN_WS_NORMAL,
                   NULL);
    ws_leaving_deinit(ws);
    /* Let the writer fiber try to send the close frame, even if the deadline has passed. */
    skein_yield();
    while (skein_now_ns() < deadline_ns && skein_ws_recv(ws, &ignored, deadline_ns) == 0)
        continue;
    ws_read_ahead_deinit(ws);
    bool peer_reads = ws->failure == 0 || ws->decoder.close_code != 0;
    if (peer_reads && ws_queue_drain(ws, deadline_ns) == 0 && ws->decoder.close_code != 0)
        linger(ws, deadline_ns);
    skein_scope_cancel(&ws->writer);
    skein_scope_join(&ws->writer);
    skein_stream_close(ws->stream);
    ws_queue_clear(&ws->queue);
    ws_queue_clear(&ws->held);
    ws_decoder_deinit(&ws->decoder);
    mem_free(ws->protocol);
    OBJECT_CLOSE(ws);
    mem_free(ws->large_input);
    mem_free(ws);
}

void
skein_ws_info(const struct skein_ws *ws, struct skein_ws_info *out_info)
{
    OBJECT_CHECK(ws);
    OWNER_CHECK(ws->shard);
    *out_info = (struct skein_ws_info){.protocol = ws->protocol,
                                       .compressed = ws->decoder.compression,
                                       .close_code = ws->close_code,
                                       .close_reason = ws->close_reason,
                                       .queued_bytes = ws->queue.bytes + ws->held.bytes,
                                       .round_trip_ns = ws->round_trip_ns};
}
