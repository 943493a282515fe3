/* SPDX-License-Identifier: Apache-2.0 */
/* The sending half of a connection: its queue of frames and the fiber that writes them. */
#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "base/surplus.h"
#include "base/usage.h"
#include "core/io/bulk.h"
#include "http/ws/conn.h"
#include "net/stream/socket.h"

#define WRITE_FRAMES_MAX 64
#define WRITE_BYTES_MAX ((size_t)256 << 10)
/* Small frames are copied into one buffer of up to this size. */
#define JOINED_BYTES_MAX (2 * WS_BURST_BYTES)
/* Control frames may exceed the limit of the queue by this much. */
#define CONTROL_SLACK_BYTES ((size_t)64 << 10)
/* Shorter messages are cheaper to copy, and to write together. */
#define DIRECT_BYTES_MIN ((size_t)32 << 10)

struct ws_queued {
    struct skein_list link;
    struct bytes frame; /* what is left of it */
};

/* A frame comes from ws_frame_encode, and the members of a group may share it. */
static void
release_frame(struct bytes *frame)
{
    if (frame->buf->refs == 1)
        surplus_give(frame->buf, frame->buf->capacity_bytes);
    else
        bytes_unref(frame);
}

/* Drops the first @count bytes. */
static void
consume(struct ws_queue *queue, size_t count)
{
    while (count > 0 && !list_is_empty(&queue->frames)) {
        struct ws_queued *first = LIST_ENTRY(queue->frames.next, struct ws_queued, link);
        size_t taken = count < first->frame.count ? count : first->frame.count;
        first->frame.data += taken;
        first->frame.count -= taken;
        queue->bytes -= taken;
        count -= taken;
        if (first->frame.count > 0)
            return;
        queue->bytes -= sizeof(*first);
        list_remove(&first->link);
        release_frame(&first->frame);
        mem_free(first);
    }
}

void
ws_queue_clear(struct ws_queue *queue)
{
    consume(queue, SIZE_MAX);
    skein_assert(queue->bytes == 0);
}

/* Copies the start of the queue into @out, and returns the number of bytes. */
static size_t
join_frames(const struct ws_queue *queue, uint8_t *out, size_t out_bytes)
{
    size_t bytes = 0;
    list_for_each (link, &queue->frames) {
        struct bytes frame = LIST_ENTRY(link, struct ws_queued, link)->frame;
        size_t piece = frame.count < out_bytes - bytes ? frame.count : out_bytes - bytes;
        memcpy(out + bytes, frame.data, piece);
        bytes += piece;
        if (bytes == out_bytes)
            break;
    }
    return bytes;
}

static int
write_some(struct skein_ws *ws)
{
    struct iovec iov[WRITE_FRAMES_MAX];
    int count = 0;
    size_t bytes = 0;
    list_for_each (link, &ws->queue.frames) {
        struct bytes frame = LIST_ENTRY(link, struct ws_queued, link)->frame;
        size_t piece =
            frame.count < WRITE_BYTES_MAX - bytes ? frame.count : WRITE_BYTES_MAX - bytes;
        iov[count++] = (struct iovec){(void *)(uintptr_t)frame.data, piece};
        bytes += piece;
        if (count == WRITE_FRAMES_MAX || bytes == WRITE_BYTES_MAX)
            break;
    }
    /* WRITE_FRAMES_MAX small frames are much less than a burst, so join them. */
    size_t room = ws->queue.bytes < JOINED_BYTES_MAX ? ws->queue.bytes : JOINED_BYTES_MAX;
    uint8_t *joined = count == WRITE_FRAMES_MAX && bytes < room ? mem_try_alloc(room) : NULL;
    if (joined) {
        bytes = join_frames(&ws->queue, joined, room);
        iov[0] = (struct iovec){joined, bytes};
        count = 1;
    }
    int rc = skein_stream_writev(ws->stream, iov, count, skein_deadline_in(ws->options.write_ns));
    mem_free(joined);
    ws->backlog.behind_bytes += bytes;
    ws->stalled_since_ns = 0;
    consume(&ws->queue, bytes);
    return rc;
}

static void
fail_writing(struct skein_ws *ws, int rc)
{
    ws->write_failed = true;
    ws_queue_clear(&ws->queue);
    /* The peer's last messages and its close frame may still be waiting to be read. */
    if (rc != -EPIPE && rc != -ECONNRESET)
        ws_fail(ws, rc == -SKEIN_ETIMEDOUT ? -ETIMEDOUT : rc);
}

static void
write_queue(void *arg)
{
    struct skein_ws *ws = arg;
    int rc = 0;
    while (rc == 0 && !list_is_empty(&ws->queue.frames)) {
        rc = write_some(ws);
        skein_wake_all(&ws->drained);
    }
    ws->writing = false;
    if (rc < 0)
        fail_writing(ws, rc);
}

static int
push(struct skein_ws *ws, struct ws_queue *queue, struct bytes frame)
{
    if (!frame.buf) {
        ws_fail(ws, -SKEIN_ENOMEM);
        return ws->failure;
    }
    if (ws->write_failed) {
        bytes_unref(&frame);
        return -EPIPE;
    }
    struct ws_queued *queued = mem_zalloc(sizeof(*queued));
    queued->frame = frame;
    list_push_back(&queue->frames, &queued->link);
    queue->bytes += sizeof(*queued) + frame.count;
    if (ws->writing || queue != &ws->queue)
        return 0;
    int rc = skein_spawn(&ws->writer, "ws-write", write_queue, ws, SKEIN_STACK_SMALL);
    ws->writing = rc == 0;
    if (rc < 0)
        ws_fail(ws, -SKEIN_ENOMEM);
    return ws->failure;
}

struct bytes
ws_encode(const struct skein_ws *ws, uint8_t first, const void *data, size_t count, int window_bits)
{
    uint8_t mask[4];
    if (ws->is_client)
        skein_entropy(mask, sizeof(mask));
    return ws_frame_encode(first, data, count, ws->is_client ? mask : NULL, window_bits);
}

size_t
ws_bytes_behind_first(const struct skein_ws *ws)
{
    if (list_is_empty(&ws->queue.frames))
        return 0;
    return ws->queue.bytes - LIST_ENTRY(ws->queue.frames.next, struct ws_queued, link)->frame.count;
}

void
ws_queue_control(struct skein_ws *ws, enum ws_opcode opcode, const void *data, size_t count)
{
    /* A stream that we have shut down may wait long for the peer's data, so it still needs pings.
     * Only data frames are forbidden after a close frame (RFC 6455, section 5.5.1). */
    if (ws->close_queued && !(ws->half_close && opcode == WS_PING))
        return;
    /* One large message may exceed the limit by itself, and must not silence our pongs. */
    size_t behind = ws_bytes_behind_first(ws);
    if (behind < CONTROL_SLACK_BYTES || behind - CONTROL_SLACK_BYTES < ws->options.queue_bytes_max)
        push(ws, &ws->queue, ws_encode(ws, WS_FINAL | opcode, data, count, 0));
}

void
ws_queue_close(struct skein_ws *ws, int code, const char *reason)
{
    uint8_t body[WS_CONTROL_BYTES_MAX + 1] = {(uint8_t)(code >> 8), (uint8_t)code};
    size_t length = reason ? strlen(reason) : 0;
    skein_assert(2 + length <= WS_CONTROL_BYTES_MAX);
    if (ws->close_queued || ws->failure < 0)
        return;
    if (reason)
        memcpy(body + 2, reason, length + 1);
    push(ws, &ws->queue, ws_encode(ws, WS_FINAL | WS_CLOSE, body, 2 + length, 0));
    ws->close_queued = true;
    ws->own_close_code = code;
    skein_wake_all(&ws->drained);
}

static bool
fits(const struct skein_ws *ws, size_t queued_bytes, size_t count)
{
    size_t limit = ws->options.queue_bytes_max;
    return queued_bytes == 0 || (queued_bytes <= limit && count <= limit - queued_bytes);
}

bool
ws_has_room(const struct skein_ws *ws, size_t count)
{
    return fits(ws, ws->queue.bytes + ws->held.bytes, count);
}

int
ws_queue_message(struct skein_ws *ws, struct bytes frame)
{
    return push(ws, ws->fragment_opcode ? &ws->held : &ws->queue, frame);
}

/* A fragment does not count the messages held behind it, because they wait for its end. */
static int
wait_for_room(struct skein_ws *ws, size_t count, bool is_fragment, uint64_t deadline_ns)
{
    for (;;) {
        if (ws->failure < 0)
            return ws->failure;
        if (ws->close_queued || ws->write_failed)
            return ws->close_queued ? -SKEIN_ECLOSED : -EPIPE;
        if (is_fragment ? fits(ws, ws->queue.bytes, count) : ws_has_room(ws, count))
            return 0;
        int rc = deadline_ns == 0 ? -SKEIN_ETIMEDOUT : skein_wait(&ws->drained, deadline_ns);
        if (rc < 0)
            return rc;
    }
}

/* The socket, if the caller's bytes can go to it unchanged and nothing must precede them; or -1. */
static int
direct_handle(const struct skein_ws *ws, size_t count)
{
    if (count < DIRECT_BYTES_MIN || ws->is_client || ws->window_bits || ws->writing ||
        ws->fragment_opcode)
        return -1;
    skein_assert(ws->queue.bytes == 0 && ws->held.bytes == 0);
    return socket_stream_plain_handle(ws->stream);
}

/* Writes a message from the caller's memory, and queues a copy of only what the socket leaves. */
static int
send_directly(struct skein_ws *ws, int handle, uint8_t first, const uint8_t *data, size_t count)
{
    uint8_t space[WS_HEADER_BYTES_MAX], *end = space + sizeof(space);
    uint8_t *header = ws_put_header(end, first, count, NULL);
    size_t header_bytes = (size_t)(end - header);
    struct iovec iov[] = {{header, header_bytes}, {(void *)(uintptr_t)data, count}};
    ssize_t n = socket_send_now(handle, iov, 2);
    if (n < 0) {
        fail_writing(ws, (int)n);
        return ws->failure < 0 ? ws->failure : -EPIPE;
    }
    ws->backlog.behind_bytes += (size_t)n;
    size_t rest_bytes = header_bytes + count - (size_t)n;
    if (rest_bytes == 0)
        return 0;
    /* The rest is the end of a frame whose header is either the same or skipped entirely. */
    size_t copied = rest_bytes < count ? rest_bytes : count;
    struct bytes rest = ws_encode(ws, first, data + count - copied, copied, 0);
    if (rest.buf) {
        rest.data += rest.count - rest_bytes;
        rest.count = rest_bytes;
    }
    return push(ws, &ws->queue, rest);
}

bool
ws_message_valid(enum skein_ws_type type, const void *data, size_t count)
{
    return type == SKEIN_WS_BINARY || (type == SKEIN_WS_TEXT && utf8_valid(data, count));
}

int
skein_ws_send(struct skein_ws *ws, enum skein_ws_type type, const void *data, size_t count,
              uint64_t deadline_ns)
{
    OBJECT_CHECK(ws);
    OWNER_CHECK(ws->shard);
    if (!ws_message_valid(type, data, count))
        return -SKEIN_EINVALID;
    int rc = wait_for_room(ws, count, false, deadline_ns);
    if (rc < 0)
        return rc;
    int handle = direct_handle(ws, count);
    if (handle >= 0)
        return send_directly(ws, handle, WS_FINAL | type, data, count);
    return ws_queue_message(ws, ws_encode(ws, WS_FINAL | type, data, count, ws->window_bits));
}

int
skein_ws_send_fragment(struct skein_ws *ws, enum skein_ws_type type, const void *data, size_t count,
                       bool last, uint64_t deadline_ns)
{
    OBJECT_CHECK(ws);
    OWNER_CHECK(ws->shard);
    int rc = wait_for_room(ws, count, true, deadline_ns);
    if (rc < 0)
        return rc;
    struct utf8_state utf8 = ws->fragment_utf8;
    bool valid =
        type == SKEIN_WS_BINARY || (type == SKEIN_WS_TEXT && utf8_feed(&utf8, data, count) &&
                                    !(last && utf8.missing_count > 0));
    if (!valid || (ws->fragment_opcode && ws->fragment_opcode != type))
        return -SKEIN_EINVALID;
    uint8_t first = (last ? WS_FINAL : 0) | (ws->fragment_opcode ? WS_CONTINUATION : (uint8_t)type);
    ws->fragment_utf8 = utf8;
    ws->fragment_opcode = last ? 0 : (uint8_t)type;
    rc = push(ws, &ws->queue, ws_encode(ws, first, data, count, 0));
    if (rc < 0 || !last)
        return rc;
    while (!list_is_empty(&ws->held.frames))
        list_push_back(&ws->queue.frames, list_pop_front(&ws->held.frames));
    ws->queue.bytes += ws->held.bytes;
    ws->held.bytes = 0;
    return 0;
}

int
ws_queue_drain(struct skein_ws *ws, uint64_t deadline_ns)
{
    int rc = 0;
    while (ws->writing && rc == 0)
        rc = skein_wait(&ws->drained, deadline_ns);
    return rc;
}

int
skein_ws_flush(struct skein_ws *ws, uint64_t deadline_ns)
{
    OBJECT_CHECK(ws);
    OWNER_CHECK(ws->shard);
    int rc = 0;
    while (ws->writing && ws->failure == 0 && rc == 0)
        rc = skein_wait(&ws->drained, deadline_ns);
    return ws->failure < 0 ? ws->failure : ws->write_failed ? -EPIPE : rc;
}

int
skein_ws_shutdown(struct skein_ws *ws, int code, const char *reason)
{
    OBJECT_CHECK(ws);
    OWNER_CHECK(ws->shard);
    size_t length = reason ? strlen(reason) : 0;
    if (!ws_close_code_valid(code) || length > WS_CONTROL_BYTES_MAX - 2 ||
        !utf8_valid(reason, length))
        return -SKEIN_EINVALID;
    ws_queue_close(ws, code, reason);
    return ws->failure;
}
