/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A WebSocket connection through a reverse proxy. It copies the bytes as they are, and only follows
 * where the frames end. When the server stops, each side gets a close frame after the frame that is
 * in progress, so that it can tell a shutdown from a failure (RFC 6455, section 7.4.1).
 */
#include "http/front/front.h"
#include "http/proxy/proxy.h"
#include "skein/websocket.h"

/* At shutdown, frames in progress get LEAVE_NS to end. The answers to our close frames then get
 * ANSWER_NS. */
#define LEAVE_NS (3 * SECOND_NS)
#define ANSWER_NS SECOND_NS

#define OPCODE_CLOSE 8u
#define FINAL 0x80u
#define MASKED 0x80u

/* The position in a sequence of frames (RFC 6455, section 5.2). A zeroed struct is between two
 * frames. */
struct frames {
    uint8_t header[14];
    size_t header_bytes;
    uint64_t payload_left;
    bool has_close; /* a close frame has begun */
};

struct direction {
    struct tunnel *tunnel;
    struct skein_stream *from, *to;
    bool is_masked; /* this direction leads to the backend, so its frames are masked */
    char *buffer;
    struct http_io reading;
    struct frames frames;
};

struct tunnel {
    struct skein_scope fibers;
    const struct skein_http_proxy_options *options;
    struct direction up, down;
    uint64_t idle_deadline_ns; /* traffic in either direction postpones it */
    struct skein_timer leave_timer;
    bool is_half_closed, is_leaving;
};

static bool
is_between_frames(const struct frames *frames)
{
    return frames->header_bytes == 0 && frames->payload_left == 0;
}

static void
take_header_byte(struct frames *frames, uint8_t byte)
{
    const uint8_t *header = frames->header;
    frames->header[frames->header_bytes++] = byte;
    if (frames->header_bytes < 2)
        return;
    uint64_t length = header[1] & ~MASKED;
    size_t length_bytes = 0;
    if (length >= 126)
        length_bytes = length == 126 ? 2 : 8;
    if (frames->header_bytes < 2 + length_bytes + (header[1] & MASKED ? 4 : 0))
        return;
    if (length_bytes > 0)
        length = 0;
    for (size_t i = 0; i < length_bytes; i++)
        length = length << 8 | header[2 + i];
    frames->has_close |= (header[0] & 15) == OPCODE_CLOSE;
    frames->payload_left = length;
    frames->header_bytes = 0;
}

/* Advances to the end of the data or of the current frame. Returns by how many bytes. */
static size_t
advance(struct frames *frames, const char *data, size_t count)
{
    size_t at = 0;
    do {
        if (frames->payload_left == 0) {
            take_header_byte(frames, (uint8_t)data[at++]);
        } else {
            size_t step = http_min(count - at, frames->payload_left);
            frames->payload_left -= step;
            at += step;
        }
    } while (at < count && !is_between_frames(frames));
    return at;
}

static void
advance_through(struct frames *frames, const char *data, size_t count)
{
    for (size_t at = 0; at < count;)
        at += advance(frames, data + at, count - at);
}

static void
end_tunnel(void *arg)
{
    struct tunnel *tunnel = arg;
    skein_scope_cancel(&tunnel->fibers);
}

static void
begin_leaving(void *arg)
{
    struct tunnel *tunnel = arg;
    tunnel->is_leaving = true;
    skein_timer_arm(&tunnel->leave_timer, skein_deadline_in(LEAVE_NS));
    http_io_interrupt(&tunnel->up.reading);
    http_io_interrupt(&tunnel->down.reading);
}

static int
send_close(const struct direction *direction)
{
    uint8_t frame[8] = {FINAL | OPCODE_CLOSE, 2};
    uint8_t mask[4] = {0};
    size_t bytes = 2;
    if (direction->is_masked) {
        uint64_t random = skein_random();
        memcpy(mask, &random, sizeof(mask));
        memcpy(frame + bytes, mask, sizeof(mask));
        frame[1] |= MASKED;
        bytes += sizeof(mask);
    }
    frame[bytes++] = (uint8_t)(SKEIN_WS_GOING_AWAY >> 8) ^ mask[0];
    frame[bytes++] = (uint8_t)(SKEIN_WS_GOING_AWAY & 255) ^ mask[1];
    return skein_stream_write(direction->to, frame, bytes, SKEIN_NEVER);
}

/* Ends one direction at shutdown. @rest is the input beyond the last frame that was passed on. The
 * other direction sends our close frame to `from`, and this function waits for the answer, because
 * closing with unread input would reset the connection and could lose the close frame. */
static void
leave(struct direction *direction, const char *rest, size_t rest_bytes)
{
    struct frames *frames = &direction->frames;
    if (!frames->has_close && send_close(direction) < 0)
        return;
    advance_through(frames, rest, rest_bytes);
    uint64_t deadline_ns = skein_deadline_in(ANSWER_NS);
    while (!(frames->has_close && is_between_frames(frames)) && skein_now_ns() < deadline_ns) {
        ssize_t n =
            skein_stream_read(direction->from, direction->buffer, PROXY_PIECE_BYTES, deadline_ns);
        if (n <= 0)
            return;
        advance_through(frames, direction->buffer, (size_t)n);
    }
}

/* Passes the end of the stream on by shutting down `to`. If the other direction is still open, this
 * then sleeps, so that its close frame can pass before the tunnel ends. */
static void
pass_end_on(struct direction *direction)
{
    struct tunnel *tunnel = direction->tunnel;
    uint64_t grace_deadline_ns = skein_deadline_in(tunnel->options->timeout_ns);
    if (skein_stream_shutdown(direction->to, grace_deadline_ns) == 0 && !tunnel->is_half_closed) {
        tunnel->is_half_closed = true;
        (void)skein_sleep(grace_deadline_ns);
    }
}

static void
copy_main(void *arg)
{
    struct direction *direction = arg;
    struct tunnel *tunnel = direction->tunnel;
    char *buffer = direction->buffer;
    size_t count = 0, passed = 0;
    while (!tunnel->is_leaving || !is_between_frames(&direction->frames)) {
        uint64_t deadline_ns = tunnel->idle_deadline_ns;
        ssize_t n = http_io_read(&direction->reading, direction->from, buffer, PROXY_PIECE_BYTES,
                                 deadline_ns);
        if (n == -SKEIN_ETIMEDOUT && (tunnel->idle_deadline_ns > deadline_ns ||
                                      (tunnel->is_leaving && skein_now_ns() < deadline_ns)))
            continue;
        if (n == 0)
            pass_end_on(direction);
        if (n <= 0) {
            end_tunnel(tunnel);
            return;
        }
        tunnel->idle_deadline_ns = skein_deadline_in(tunnel->options->idle_ns);
        count = passed = (size_t)n;
        if (tunnel->is_leaving)
            passed = advance(&direction->frames, buffer, count);
        else
            advance_through(&direction->frames, buffer, count);
        if (skein_stream_write(direction->to, buffer, passed,
                               skein_deadline_in(tunnel->options->timeout_ns)) < 0) {
            end_tunnel(tunnel);
            return;
        }
    }
    leave(direction, buffer + passed, count - passed);
}

int
proxy_tunnel(struct skein_http_exchange *x, struct skein_stream *backend,
             const struct skein_http_proxy_options *options)
{
    struct skein_stream *client;
    char *buffers = skein_http_alloc(x, (size_t)2 * PROXY_PIECE_BYTES);
    if (!buffers)
        return -SKEIN_ENOMEM;
    skein_http_set_header(x, "Connection", "Upgrade");
    skein_http_set_header(x, "Upgrade", "websocket");
    int rc = skein_http_upgrade(x, &client, SKEIN_NEVER);
    if (rc < 0)
        return rc;
    struct tunnel tunnel = {.options = options,
                            .idle_deadline_ns = skein_deadline_in(options->idle_ns)};
    tunnel.up = (struct direction){&tunnel, client, backend, true, buffers};
    tunnel.down = (struct direction){&tunnel, backend, client, false, buffers + PROXY_PIECE_BYTES};
    struct skein_abort_subscription server_stop = {0};
    skein_scope_init(&tunnel.fibers);
    skein_timer_init(&tunnel.leave_timer, end_tunnel, &tunnel);
    if (!skein_abort_subscribe(&x->front->leave, &server_stop, begin_leaving, &tunnel))
        begin_leaving(&tunnel);
    if (skein_spawn(&tunnel.fibers, "proxy-tunnel", copy_main, &tunnel.up, SKEIN_STACK_SMALL) < 0 ||
        skein_spawn(&tunnel.fibers, "proxy-tunnel", copy_main, &tunnel.down, SKEIN_STACK_SMALL) < 0)
        end_tunnel(&tunnel);
    skein_scope_join(&tunnel.fibers);
    skein_timer_cancel(&tunnel.leave_timer);
    skein_abort_unsubscribe(&server_stop);
    skein_stream_close(client);
    return 0;
}
