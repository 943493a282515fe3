/* SPDX-License-Identifier: Apache-2.0 */
/* The code that dialled and accepted connections share. */
#include <errno.h>

#include "base/mem.h"
#include "net/socket.h"
#include "obs/log.h"
#include "peer/conn/link_tcp_internal.h"
#include "skein/error.h"
#include "skein/fiber.h"

void
link_tcp_conn_init(struct link_tcp_conn *conn, struct link_tcp *tcp, struct skein_scope *scope,
                   struct skein_stream *stream)
{
    *conn = (struct link_tcp_conn){.tcp = tcp, .scope = scope, .stream = stream};
    conn->parser.limit_bytes = LINK_HELLO_BYTES_MAX;
    conn->buffer = mem_alloc(LINK_TCP_RECEIVE_BYTES);
}

void
link_tcp_conn_deinit(struct link_tcp_conn *conn)
{
    link_frame_parser_deinit(&conn->parser);
    mem_free(conn->buffer);
    mem_free(conn->bulk);
}

void
link_tcp_conn_up(struct link_tcp_conn *conn, struct link_tcp_outbound *out, bool dialled)
{
    conn->node = out->node;
    conn->channel = out->channel;
    conn->parser.trusted = out->channel != LINK_PLAIN;
    conn->parser.limit_bytes = REPLICA_MESSAGE_BYTES_MAX;
    link_secure_prioritize(conn->stream, out->channel);
    if (dialled)
        out->dialled = conn;
    else
        out->accepted = conn;
    if (dialled && out->channel == LINK_CONTROL)
        list_for_each (link, &out->tcp->outbounds)
            skein_wake_all(&LIST_ENTRY(link, struct link_tcp_outbound, link)->control_up);
    int handle = skein_stream_socket(conn->stream);
    link_watch(handle); /* this may suspend, so @out may be gone afterwards */
    /* Limit the socket's unsent bytes, and if that works, enlarge its send buffer. The buffer then
     * holds mostly unacknowledged data, so its size limits the throughput on a link with a long
     * round trip. */
    if (handle >= 0 && skein_net_set(handle, SKEIN_SOCKET_UNSENT_BYTES, LINK_TCP_UNSENT_BYTES) == 0)
        (void)!net_enlarge_send_buffer(handle);
}

struct link_tcp_conn *
link_tcp_carrier(const struct link_tcp_outbound *out)
{
    bool lower = out->tcp->node < out->node;
    struct link_tcp_conn *first = lower ? out->dialled : out->accepted;
    struct link_tcp_conn *second = lower ? out->accepted : out->dialled;
    return first ? first : second;
}

struct link_tcp_conn *
link_tcp_standby(const struct link_tcp_outbound *out)
{
    /* Prefer the connection that is actually being written, because the carrier may have changed
     * during that write. */
    const struct link_tcp_conn *busy =
        out->main.writing ? out->main.writing : link_tcp_carrier(out);
    return busy == out->dialled ? out->accepted : out->dialled;
}

void
link_tcp_refuse(struct link_tcp_conn *conn, const char *why)
{
    conn->tcp->stats.refused++;
    obs_log(OBS_WARN, "link", "connection refused", "node=%u from=%u why=\"%s\"", conn->tcp->node,
            conn->node, why);
}

void
link_tcp_on_hang_up(struct link_tcp *tcp, uint32_t node)
{
    for (enum link_channel channel = LINK_PLAIN; channel < LINK_CHANNEL_END; channel++) {
        const struct link_tcp_outbound *out = link_tcp_find(tcp, node, channel);
        if (out && link_tcp_carrier(out))
            return;
    }
    if (!tcp->stopping && tcp->handler->on_down)
        tcp->handler->on_down(tcp->handler->owner, node);
}

ssize_t
link_tcp_conn_read(struct link_tcp_conn *conn, uint8_t **out_data, uint64_t deadline_ns)
{
    size_t space_bytes = link_frame_space(&conn->parser, out_data);
    /* If little of the current frame remains, read into the connection's buffer instead of the
     * frame's payload, so that the same read also gets the following frames. */
    if (space_bytes < LINK_TCP_RECEIVE_BYTES) {
        *out_data = conn->buffer;
        space_bytes = LINK_TCP_RECEIVE_BYTES;
    }
    ssize_t n = skein_stream_read(conn->stream, *out_data, space_bytes, deadline_ns);
    if (n > 0)
        return n;
    int error = n == 0 ? -SKEIN_EEOF : (int)n;
    conn->hung_up |= link_is_hang_up(error);
    return error;
}

int
link_tcp_conn_take(struct link_tcp_conn *conn, const uint8_t *data, size_t count,
                   int (*on_hello)(struct link_tcp_conn *conn, struct bytes payload))
{
    struct link_tcp *tcp = conn->tcp;
    for (;;) {
        struct bytes payload;
        int rc = link_frame_feed(&conn->parser, &data, &count, &payload);
        if (rc < 0)
            link_tcp_refuse(conn, rc == -SKEIN_ETOOBIG ? "the peer sent an empty or oversized frame"
                                  : rc == -SKEIN_ENOMEM
                                      ? "there is no memory for the peer's frame"
                                      : "the peer sent a frame with a wrong checksum");
        if (rc <= 0)
            return rc;
        if (conn->node == 0) {
            rc = on_hello(conn, payload);
        } else if (conn->channel != LINK_PLAIN && skein_cancelled()) {
            /* The key was revoked. Check explicitly, because buffered data is read without
             * suspending. */
            rc = -SKEIN_ECANCELED;
        } else {
            tcp->stats.received++;
            tcp->stats.received_bytes += payload.count + LINK_FRAME_HEADER_BYTES;
            tcp->handler->on_message(tcp->handler->owner, conn->node, payload);
        }
        bytes_unref(&payload);
        if (rc < 0)
            return rc;
    }
}

/* Returns the outbound that is writing on @conn, or NULL. It searches all outbounds, because
 * link_tcp_find does not find a dropped peer. */
static struct link_tcp_outbound *
writer_on(const struct link_tcp_conn *conn)
{
    list_for_each (link, &conn->tcp->outbounds) {
        struct link_tcp_outbound *out = LIST_ENTRY(link, struct link_tcp_outbound, link);
        if (out->main.writing == conn || out->ahead.writing == conn)
            return out;
    }
    return NULL;
}

static void
forget(const struct link_tcp_conn *conn)
{
    list_for_each (link, &conn->tcp->outbounds) {
        struct link_tcp_outbound *out = LIST_ENTRY(link, struct link_tcp_outbound, link);
        if (out->dialled == conn)
            out->dialled = NULL;
        if (out->accepted == conn)
            out->accepted = NULL;
    }
}

void
link_tcp_conn_close(struct link_tcp_conn *conn)
{
    struct link_tcp_outbound *out =
        conn->node ? link_tcp_find(conn->tcp, conn->node, conn->channel) : NULL;
    bool carried = out && link_tcp_carrier(out) == conn;
    skein_shield(true);
    forget(conn);
    if (carried && conn->hung_up)
        link_tcp_on_hang_up(conn->tcp, conn->node);
    if (carried && conn->hung_up && conn->channel == LINK_PLAIN && out->dialled &&
        !conn->tcp->stopping && conn->tcp->handler->on_doubt)
        conn->tcp->handler->on_doubt(conn->tcp->handler->owner, conn->node);
    if (writer_on(conn))
        (void)!skein_stream_shutdown(conn->stream, skein_deadline_in(LINK_TCP_SEND_NS));
    while ((out = writer_on(conn)))
        (void)!skein_wait(&out->idle, SKEIN_NEVER);
    skein_stream_close(conn->stream);
    skein_shield(false);
    /* Report the loss even if this reader was cancelled because a send failed or a key was
     * revoked. */
    if (carried && !conn->tcp->stopping)
        conn->tcp->handler->on_lost(conn->tcp->handler->owner, conn->node);
}
