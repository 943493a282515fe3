/* SPDX-License-Identifier: Apache-2.0 */
/* The code that dialled and accepted connections share. */
#include "net/socket.h"
#include "obs/log.h"
#include "peer/conn/link_tcp_internal.h"
#include "peer/durations.h"
#include "skein/error.h"
#include "skein/fiber.h"

struct peer_end
link_tcp_end(const struct link_tcp *tcp)
{
    return (struct peer_end){tcp->node, tcp->cluster_name, tcp->versions,
                             link_secure_tls(tcp->secure)};
}

void
link_tcp_conn_up(struct peer_conn *conn, struct link_tcp_outbound *out, bool dialled)
{
    skein_assert(conn->node == out->node && conn->channel == out->channel);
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

struct peer_conn *
link_tcp_carrier(const struct link_tcp_outbound *out)
{
    bool lower = out->tcp->node < out->node;
    struct peer_conn *first = lower ? out->dialled : out->accepted;
    struct peer_conn *second = lower ? out->accepted : out->dialled;
    return first ? first : second;
}

struct peer_conn *
link_tcp_standby(const struct link_tcp_outbound *out)
{
    /* Prefer the connection that is actually being written, because the carrier may have changed
     * during that write. */
    const struct peer_conn *busy = out->main.writing ? out->main.writing : link_tcp_carrier(out);
    return busy == out->dialled ? out->accepted : out->dialled;
}

void
link_tcp_refuse(struct peer_conn *conn, const char *why)
{
    struct link_tcp *tcp = conn->owner;
    tcp->stats.refused++;
    obs_log(OBS_WARN, "link", "connection refused", "node=%u from=%u why=\"%s\"", tcp->node,
            conn->node, why);
}

void
link_tcp_on_hang_up(struct link_tcp *tcp, uint32_t node)
{
    for (enum link_channel channel = LINK_PLAIN; channel < LINK_MEMBER_END; channel++) {
        const struct link_tcp_outbound *out = link_tcp_find(tcp, node, channel);
        if (out && link_tcp_carrier(out))
            return;
    }
    if (!tcp->stopping && tcp->handler->on_down)
        tcp->handler->on_down(tcp->handler->owner, node);
}

static int
deliver(struct peer_conn *conn, struct bytes message)
{
    struct link_tcp *tcp = conn->owner;
    /* Check for a revoked key here, because buffered data is read without suspending. */
    if (conn->channel != LINK_PLAIN && skein_cancelled())
        return -SKEIN_EEOF;
    tcp->stats.received++;
    tcp->stats.received_bytes += message.count + LINK_FRAME_HEADER_BYTES;
    tcp->handler->on_message(tcp->handler->owner, conn->node, message);
    return 0;
}

int
link_tcp_receive(struct peer_conn *conn)
{
    const struct link_tcp *tcp = conn->owner;
    conn->fault = NULL;
    int rc = peer_conn_receive(conn, tcp->peer_table, REPLICA_MESSAGE_BYTES_MAX, deliver);
    if (conn->fault)
        link_tcp_refuse(conn, conn->fault);
    return rc;
}

/* Returns the outbound that is writing on @conn, or NULL. It searches all outbounds, because
 * link_tcp_find does not find a dropped peer. */
static struct link_tcp_outbound *
writer_on(const struct peer_conn *conn)
{
    struct link_tcp *tcp = conn->owner;
    list_for_each (link, &tcp->outbounds) {
        struct link_tcp_outbound *out = LIST_ENTRY(link, struct link_tcp_outbound, link);
        if (out->main.writing == conn || out->ahead.writing == conn)
            return out;
    }
    return NULL;
}

static void
forget(const struct peer_conn *conn)
{
    struct link_tcp *tcp = conn->owner;
    list_for_each (link, &tcp->outbounds) {
        struct link_tcp_outbound *out = LIST_ENTRY(link, struct link_tcp_outbound, link);
        if (out->dialled == conn)
            out->dialled = NULL;
        if (out->accepted == conn)
            out->accepted = NULL;
    }
}

void
link_tcp_conn_close(struct peer_conn *conn)
{
    struct link_tcp *tcp = conn->owner;
    struct link_tcp_outbound *out =
        conn->node ? link_tcp_find(tcp, conn->node, conn->channel) : NULL;
    bool carried = out && link_tcp_carrier(out) == conn;
    skein_shield(true);
    forget(conn);
    if (carried && conn->hung_up)
        link_tcp_on_hang_up(tcp, conn->node);
    if (carried && conn->hung_up && conn->channel == LINK_PLAIN && out->dialled && !tcp->stopping &&
        tcp->handler->on_doubt)
        tcp->handler->on_doubt(tcp->handler->owner, conn->node);
    if (writer_on(conn))
        (void)!skein_stream_shutdown(conn->stream, skein_deadline_in(PEER_DEAD_NS));
    while ((out = writer_on(conn)))
        (void)!skein_wait(&out->idle, SKEIN_NEVER);
    peer_conn_close(conn);
    skein_shield(false);
    /* Report the loss even if this reader was cancelled because a send failed or a key was
     * revoked. */
    if (carried && !tcp->stopping)
        tcp->handler->on_lost(tcp->handler->owner, conn->node);
}
