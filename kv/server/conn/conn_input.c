/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A connection's input (docs/design/store.md).
 *
 * The connection's own fiber receives one window of input at a time. While it is busy with that, a
 * second fiber may read ahead: so that the next window is full, and so that a client which writes
 * all its commands before it reads a reply can finish writing.
 *
 * Invariants:
 * 1. Only one fiber reads from the stream at a time.
 * 2. Reading ahead never moves `data`, into which the current command points.
 * 3. The server's query_bytes include `capacity` and `ahead.count`. Reading ahead stops at half of
 *    their limit, so it never causes the refusal of another client's command.
 */
#include <string.h>

#include "base/sometimes.h"
#include "kv/command/room.h"
#include "kv/compat/features.h"
#include "kv/server/conn.h"
#include "skein/error.h"
#include "skein/timer.h"

#define IDLE_BYTES ((size_t)256)
#define BUSY_BYTES_MIN ((size_t)4 << 10)
/* With shorter round trips, a wider window would only delay the other clients. */
#define LONG_ROUND_TRIP_NS UINT64_C(5000000)
/* Windows grow while all input together is below this, so they do not fill the replica's queue. */
#define ALL_WINDOWS_BYTES (UINT64_C(32) << 20)
/* In round trips: a window that takes less doubles, and one that takes more is halved. One whose
 * size hardly shows doubles twice. */
#define GROW_BELOW 4u
#define SHRINK_ABOVE 6u
/* A wide window waits for the rest of its input for a round trip divided by this. */
#define FILL_DIVISOR 8u
/* The wide windows are halves, quarters and so on of the widest, down to 160 KiB. */
#define WINDOW_SHIFT_MAX 7u

static size_t
smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

static size_t
window_bytes(const struct kv_conn_input *input)
{
    if (input->window_shift == 0)
        return KV_WINDOW_BYTES_MIN;
    return KV_WINDOW_BYTES_MAX >> (WINDOW_SHIFT_MAX - input->window_shift);
}

/* ---- reading ahead ---- */

static bool
may_read_ahead(const struct kv_conn *conn)
{
    size_t bytes = conn->input.ahead.count - conn->input.ahead_begin;
    size_t next_window_bytes = smaller(4 * window_bytes(&conn->input), KV_WINDOW_BYTES_MAX);
    return bytes < KV_WINDOW_BYTES_MIN ||
           ((conn->input.is_held_up || bytes < next_window_bytes) &&
            conn->server->buffers.query_bytes < kv_server_query_bytes_max(conn->server) / 2);
}

bool
conn_input_fill_ahead(struct kv_conn *conn)
{
    struct wire_writer *ahead = &conn->input.ahead;
    while (may_read_ahead(conn)) {
        if (ahead->count == ahead->capacity) {
            size_t capacity = 2 * ahead->capacity + IDLE_BYTES;
            uint8_t *grown = mem_try_realloc(ahead->data, capacity);
            if (!grown)
                break;
            *ahead = (struct wire_writer){grown, ahead->count, capacity};
        }
        ssize_t n = skein_stream_read(conn->stream, ahead->data + ahead->count,
                                      smaller(ahead->capacity - ahead->count, KV_WINDOW_BYTES_MAX),
                                      SKEIN_NEVER);
        if (n <= 0)
            return skein_cancelled();
        ahead->count += (size_t)n;
        conn->server->buffers.query_bytes += (size_t)n;
        conn->active_ns = skein_coarse_now_ns();
    }
    return true;
}

/* The connection's own fiber finds the end of the stream again, after the commands before it. */
static void
reader_main(void *arg)
{
    struct kv_conn *conn = arg;
    if (conn_input_fill_ahead(conn))
        return;
    conn->input.has_ended = true;
    if (conn->receiving) /* it waits for the end of a pause */
        skein_wake_all(&conn->server->pause.ended);
}

void
conn_input_read_ahead(struct kv_conn *conn, bool is_held_up)
{
    struct kv_conn_input *input = &conn->input;
    skein_assert(!conn->receiving && !conn->block); /* invariant 1 */
    input->is_held_up = is_held_up;
    if (!input->reader)
        skein_scope_init(input->reader = mem_alloc(sizeof(*input->reader)));
    if (input->reader->live_count == 0)
        (void)!skein_spawn(input->reader, "client input", reader_main, conn, SKEIN_STACK_SMALL);
}

void
conn_input_stop_reading(struct kv_conn *conn)
{
    if (!conn->input.reader)
        return;
    skein_scope_cancel(conn->input.reader);
    skein_scope_join(conn->input.reader);
    mem_free(conn->input.reader);
    conn->input.reader = NULL;
}

/* Forgets the bytes that have been taken. */
static void
compact_ahead(struct kv_conn *conn)
{
    struct kv_conn_input *input = &conn->input;
    struct wire_writer rest = {0};
    rest.capacity = rest.count = input->ahead.count - input->ahead_begin;
    if (rest.count > 0) {
        memmove(input->ahead.data, input->ahead.data + input->ahead_begin, rest.count);
        rest.data = mem_try_realloc(input->ahead.data, rest.count);
        rest.data = rest.data ? rest.data : input->ahead.data;
    } else {
        mem_free(input->ahead.data);
    }
    conn->server->buffers.query_bytes -= input->ahead_begin;
    input->ahead = rest;
    input->ahead_begin = 0;
}

static ssize_t
take_ahead(struct kv_conn *conn, uint8_t *to, size_t room_bytes)
{
    struct kv_conn_input *input = &conn->input;
    size_t count = smaller(input->ahead.count - input->ahead_begin, room_bytes);
    memcpy(to, input->ahead.data + input->ahead_begin, count);
    input->ahead_begin += count;
    if (input->ahead_begin > input->ahead.count / 2)
        compact_ahead(conn);
    return (ssize_t)count;
}

/* ---- receiving ---- */

static int
grow(struct kv_conn *conn)
{
    struct kv_server *server = conn->server;
    struct kv_conn_input *input = &conn->input;
    size_t wanted = input->capacity == IDLE_BYTES ? BUSY_BYTES_MIN : 2 * input->capacity;
    if (wanted == 0)
        wanted = IDLE_BYTES;
    if (input->capacity < window_bytes(input))
        wanted = smaller(wanted, window_bytes(input));
    uint64_t total = server->buffers.query_bytes + wanted - input->capacity;
    if (wanted > KV_CONN_GRANTED_BYTES && total > kv_server_query_bytes_max(server))
        return -SKEIN_ENOMEM;
    if (wanted > KV_ROOM_SMALL_BYTES &&
        !kv_room_admits(server->options.room, MEMORY_FOR_BUFFER, wanted))
        return -SKEIN_ENOMEM;
    uint8_t *grown = mem_try_realloc(input->data, wanted);
    if (!grown)
        return -SKEIN_ENOMEM;
    server->buffers.query_bytes = total;
    input->data = grown;
    input->capacity = wanted;
    return 0;
}

/* A wide window that ends within a command is worth waiting for: its client is still writing, and
 * the rest would cost another round trip. */
static bool
awaits_rest(const struct kv_conn_input *input, size_t received_bytes)
{
    return input->window_shift > 0 && received_bytes >= KV_STREAM_BYTES_MIN &&
           input->data[input->end - 1] != '\n';
}

ssize_t
conn_input_receive(struct kv_conn *conn, uint64_t deadline_ns)
{
    struct kv_conn_input *input = &conn->input;
    skein_assert(!input->reader); /* invariant 1 */
    input->end -= input->begin;
    if (input->end > 0 && input->begin > 0)
        memmove(input->data, input->data + input->begin, input->end);
    input->begin = 0;
    /* An unfinished command that is larger than the window doubles with each call. */
    size_t wanted = conn->unauthenticated.until_ns ? BUSY_BYTES_MIN : window_bytes(input);
    size_t count = 0;
    uint64_t rest_deadline_ns = 0;
    bool waits = false;
    ssize_t n;
    wanted = wanted > input->end ? wanted : input->end;
    /* A read that fills the buffer may have left a part of the pipeline behind. */
    do {
        if (input->end == input->capacity && (n = grow(conn)) < 0)
            break;
        uint8_t *to = input->data + input->end;
        size_t room_bytes = smaller(input->capacity - input->end, wanted - count);
        n = input->ahead.count ? take_ahead(conn, to, room_bytes)
                               : skein_stream_read(conn->stream, to, room_bytes, deadline_ns);
        if (n <= 0)
            break;
        input->end += (size_t)n;
        count += (size_t)n;
        waits = awaits_rest(input, count);
        if (waits && rest_deadline_ns == 0)
            rest_deadline_ns = skein_deadline_in(input->round_trip_ns / FILL_DIVISOR);
        deadline_ns = waits ? rest_deadline_ns : 0;
    } while ((waits || input->end == input->capacity) && input->end < wanted);
    if (count == 0)
        return n;
    input->is_wide = input->window_shift > 0 && count > KV_WINDOW_BYTES_MIN;
    conn->server->stats.input_bytes += count;
    conn->active_ns = skein_coarse_now_ns();
    return (ssize_t)count;
}

/* As in TCP Vegas, the window grows until its size shows in the time that it takes. */
void
conn_input_adapt(struct kv_conn *conn, size_t bytes, uint64_t took_ns)
{
    const struct kv_server *server = conn->server;
    struct kv_conn_input *input = &conn->input;
    uint64_t timeout_ns = server->options.command_timeout_ns;
    bool is_full = input->window_shift == 0 || bytes >= window_bytes(input) / 4;
    bool is_crowded = server->buffers.query_bytes >
                      smaller(ALL_WINDOWS_BYTES, kv_server_query_bytes_max(server) / 4);
    /* Partitions divide a window, so their log entries stay small even on a short link. */
    bool is_divided = server->layout->count > 1 && input->window_shift == 0;
    if (input->window_shift == 0)
        input->round_trip_ns = took_ns;
    if (is_crowded || took_ns > SHRINK_ABOVE * input->round_trip_ns || took_ns > timeout_ns / 4) {
        input->window_shift -= input->window_shift > 0;
    } else if (is_full && window_bytes(input) < KV_WINDOW_BYTES_MAX &&
               (input->round_trip_ns >= LONG_ROUND_TRIP_NS || is_divided) &&
               took_ns < GROW_BELOW * input->round_trip_ns && took_ns < timeout_ns / 8 &&
               kv_server_has(server, KV_FEATURE_SHARED_BATCHES)) {
        sometimes("pipeline.window_grows");
        input->window_shift++;
        if (took_ns < input->round_trip_ns / 2 * 3 && took_ns < timeout_ns / 16 &&
            window_bytes(input) < KV_WINDOW_BYTES_MAX)
            input->window_shift++;
    }
}

static void
drop_data(struct kv_conn *conn)
{
    struct kv_conn_input *input = &conn->input;
    skein_assert(conn->server->buffers.query_bytes >= input->capacity);
    conn->server->buffers.query_bytes -= input->capacity;
    mem_free(input->data);
    input->data = NULL;
    input->begin = input->end = input->capacity = 0;
}

void
conn_input_shrink(struct kv_conn *conn)
{
    conn->input.window_shift = 0;
    if (conn->input.ahead.count == 0)
        wire_writer_deinit(&conn->input.ahead);
    if (conn->input.begin < conn->input.end)
        return;
    drop_data(conn);
    kv_resp_shrink(&conn->parser);
}

void
conn_input_deinit(struct kv_conn *conn)
{
    skein_assert(!conn->input.reader);
    conn->input.ahead_begin = conn->input.ahead.count;
    compact_ahead(conn);
    drop_data(conn);
}
