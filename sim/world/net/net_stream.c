/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <string.h>

#include "base/amount.h"
#include "sim/world/net/net_internal.h"
#include "sim/world/net/net_line.h"

static void on_arrival(struct sim_event *event);
static void on_keepalive(struct sim_event *event);

struct sim_conn *
conn_new(struct sim_net *net, struct sim_host *client, struct sim_host *server)
{
    struct sim_conn *conn = mem_zalloc(sizeof(*conn));
    conn->net = net;
    for (int i = 0; i < 2; i++) {
        struct sim_end *end = &conn->ends[i];
        end->conn = conn;
        end->host = i == 0 ? client : server;
        end->peer = &conn->ends[1 - i];
        end->arrival = (struct sim_event){.fire = on_arrival, .owner = end};
        end->keepalive = (struct sim_event){.fire = on_keepalive, .owner = end};
        list_init(&end->out);
    }
    list_push_back(&net->conns, &conn->link);
    return conn;
}

void
conn_free(struct sim_conn *conn)
{
    for (int i = 0; i < 2; i++) {
        struct sim_end *end = &conn->ends[i];
        struct skein_list *link;
        sim_event_cancel(conn->net->world, &end->arrival);
        sim_event_cancel(conn->net->world, &end->keepalive);
        list_remove(&end->accept_link);
        while ((link = list_pop_front(&end->out)))
            mem_free(LIST_ENTRY(link, struct segment, link));
        mem_free(end->rx);
    }
    list_remove(&conn->link);
    mem_free(conn);
}

/* Put a segment on its way from @end to its peer. */
static void
push_segment(struct sim_end *end, enum segment_kind kind, struct segment *segment)
{
    struct sim_net *net = end->conn->net;
    if (end->peer->gone && kind != SEGMENT_DATA) {
        mem_free(segment);
        return;
    }
    if (!segment)
        segment = mem_zalloc(sizeof(*segment));
    segment->kind = kind;
    uint32_t from = end->host->number, to = end->peer->host->number;
    segment->at_ns = net->world->now_ns + sim_net_latency_ns(net, from, to) +
                     sim_line_carry(net, from, to, segment->bytes, true);
    if (segment->at_ns < end->last_at_ns)
        segment->at_ns = end->last_at_ns;
    end->last_at_ns = segment->at_ns;
    end->out_bytes += segment->bytes;
    list_push_back(&end->out, &segment->link);
    if (end->arrival.slot == 0)
        sim_event_at(net->world, &end->arrival, segment->at_ns);
}

/* Sends an empty segment, like TCP's window and keepalive probes, so that @end finds out that its
 * peer has vanished. A peer that it reaches is not probed, because that would have no effect. */
static void
probe(struct sim_end *end)
{
    if ((end->peer->gone || end->conn->is_forgotten) && !end->gone && !end->reset &&
        list_is_empty(&end->out))
        push_segment(end, SEGMENT_DATA, NULL);
}

static void
on_keepalive(struct sim_event *event)
{
    probe(event->owner);
}

/* Arranges for @end to discover that its peer has silently vanished: by a probe now if a send is
 * blocked, or else by a keepalive later, if keepalives are on. */
static void
discover_later(struct sim_end *end)
{
    struct sim_world *world = end->conn->net->world;
    uint64_t idle_ns = (uint64_t)end->options.values[SKEIN_SOCKET_KEEPALIVE_IDLE_S] * SECOND_NS;
    if (end->send_op)
        probe(end);
    else if (end->options.values[SKEIN_SOCKET_KEEPALIVE])
        sim_event_at(world, &end->keepalive, world->now_ns + idle_ns);
}

static void
fail_ops(struct sim_end *end, int code)
{
    if (end->recv_op)
        sim_op_finish(end->recv_op, code, CALL_NS);
    if (end->send_op)
        sim_op_finish(end->send_op, code, CALL_NS);
}

static void
break_end(struct sim_end *end)
{
    if (end->gone || end->reset)
        return;
    end->reset = true;
    fail_ops(end, -ECONNRESET);
}

static bool
is_readable(const struct sim_end *end)
{
    return end->rx_count > end->rx_at || end->rx_ended;
}

/* Gives the reader some of the bytes that have arrived. Returns 0 at the end of the stream. */
static int64_t
give(struct sim_end *end, const struct backend_op *op)
{
    struct sim_world *world = end->conn->net->world;
    size_t ready = end->rx_count - end->rx_at, given = 0;
    size_t take = (size_t)sim_draw(world, 1, end->conn->net->options.piece_bytes_max);
    take = take < ready ? take : ready;
    for (int v = 0; v < op->iov_count && given < take; v++) {
        size_t n = op->iov[v].iov_len;
        n = n < take - given ? n : take - given;
        if (n > 0)
            memcpy(op->iov[v].iov_base, end->rx + end->rx_at, n);
        end->rx_at += n;
        given += n;
    }
    if (end->rx_at == end->rx_count)
        end->rx_at = end->rx_count = 0;
    return (int64_t)given;
}

static void
finish_recv(struct sim_end *end)
{
    struct sim_op *sop = end->recv_op;
    if (sop && is_readable(end))
        sim_op_finish(sop, sop->op->kind == BACKEND_POLL ? 0 : give(end, sop->op), CALL_NS);
}

static size_t
window_left(const struct sim_end *end)
{
    size_t used = end->out_bytes + (end->peer->rx_count - end->peer->rx_at);
    const struct sim_net *net = end->conn->net;
    uint32_t from = end->host->number, to = end->peer->host->number;
    /* Wait for room in the line's queue only if a segment is in flight, because only the arrival of
     * a segment makes the sender try again. */
    if (end->out_bytes > 0 && sim_line_is_full(net, from, to))
        return 0;
    return amount_min(amount_less(net->options.window_bytes, used),
                      sim_line_segment_bytes_max(net, from, to));
}

/* Sends as many of the op's bytes as the window and a random draw allow. @space must be above 0. */
static int64_t
take(struct sim_end *end, const struct backend_op *op, size_t space)
{
    struct sim_world *world = end->conn->net->world;
    size_t bytes = 0;
    for (int v = 0; v < op->iov_count; v++)
        bytes += op->iov[v].iov_len;
    size_t piece = (size_t)sim_draw(world, 1, end->conn->net->options.piece_bytes_max);
    piece = piece > bytes / 8 ? piece : bytes / 8 + 1;
    space = space < piece ? space : piece;
    bytes = bytes < space ? bytes : space;
    if (bytes > 0) {
        struct segment *segment = mem_zalloc(sizeof(*segment) + bytes);
        for (int v = 0; v < op->iov_count && segment->bytes < bytes; v++) {
            size_t n = op->iov[v].iov_len;
            n = n < bytes - segment->bytes ? n : bytes - segment->bytes;
            if (n > 0)
                memcpy(segment->data + segment->bytes, op->iov[v].iov_base, n);
            segment->bytes += n;
        }
        push_segment(end, SEGMENT_DATA, segment);
        end->host->sent_bytes += bytes;
        end->conn->net->send_counts[end->host->number][end->peer->host->number]++;
    }
    return (int64_t)bytes;
}

static void
finish_send(struct sim_end *end)
{
    size_t space = window_left(end);
    if (end->send_op && space > 0)
        sim_op_finish(end->send_op, take(end, end->send_op->op, space), CALL_NS);
}

/* Completes a waiting receive or poll at once, if the end has become readable. */
static void
wake_receiver(struct sim_end *end)
{
    struct sim_op *sop = end->recv_op;
    if (!sop || !is_readable(end))
        return;
    sim_op_decide(sop, sop->op->kind == BACKEND_POLL ? 0 : give(end, sop->op));
    sop->event.fire(&sop->event);
}

static void
deliver(struct sim_end *from, struct segment *segment)
{
    struct sim_end *to = from->peer;
    if (segment->kind == SEGMENT_RESET) {
        break_end(to);
    } else if (segment->kind == SEGMENT_END) {
        to->rx_ended = true;
    } else {
        if (to->rx_capacity - to->rx_count < segment->bytes) {
            if (to->rx_at < to->rx_count)
                memmove(to->rx, to->rx + to->rx_at, to->rx_count - to->rx_at);
            to->rx_count -= to->rx_at;
            to->rx_at = 0;
            while (to->rx_capacity - to->rx_count < segment->bytes)
                to->rx_capacity = to->rx_capacity ? 2 * to->rx_capacity : 4096;
            to->rx = mem_realloc(to->rx, to->rx_capacity);
        }
        memcpy(to->rx + to->rx_count, segment->data, segment->bytes);
        to->rx_count += segment->bytes;
    }
}

/* How long @end retransmits before it gives its connection up. */
static uint64_t
patience_ns(const struct sim_end *end)
{
    uint64_t timeout_ms = (uint64_t)end->options.values[SKEIN_SOCKET_USER_TIMEOUT_MS];
    if (!end->conn->is_forgotten)
        return RESET_AFTER_NS;
    return timeout_ms != 0 ? timeout_ms * MS_NS : FORGOTTEN_RESET_AFTER_NS;
}

/* Whether the first segment of @from's queue cannot arrive now. If so, it is retried later, or the
 * connection breaks. */
static bool
stalled(struct sim_end *from)
{
    struct sim_end *to = from->peer;
    struct sim_net *net = from->conn->net;
    uint32_t a = from->host->number, b = to->host->number;
    bool is_lost = from->conn->is_forgotten || net_drops(net, a, b, true);
    bool no_way = is_lost || net_drops(net, b, a, true);
    if (to->gone && to->host->state == SIM_HOST_UP && !no_way) {
        break_end(from); /* the other side knows nothing of this connection */
        return true;
    }
    bool passes = net->options.delivers_one_way ? !is_lost : !no_way;
    if (passes && !to->gone) {
        from->stalled_since_ns = 0;
        return false;
    }
    uint64_t now_ns = net->world->now_ns;
    if (from->stalled_since_ns == 0)
        from->stalled_since_ns = now_ns;
    if (now_ns - from->stalled_since_ns < patience_ns(from)) {
        sim_event_at(net->world, &from->arrival, now_ns + RETRY_NS);
        return true;
    }
    break_end(from);
    if (from->gone && !to->gone)
        break_end(to);
    return true;
}

static void
on_arrival(struct sim_event *event)
{
    struct sim_end *from = event->owner;
    if (stalled(from))
        return;
    struct segment *segment = LIST_ENTRY(list_pop_front(&from->out), struct segment, link);
    from->out_bytes -= segment->bytes;
    from->acked_bytes += segment->bytes;
    static const char *const kinds[] = {[SEGMENT_DATA] = "",
                                        [SEGMENT_END] = ", and the stream ends",
                                        [SEGMENT_RESET] = ", and a reset"};
    struct sim_trace *trace = &from->conn->net->world->trace;
    uint32_t to = from->peer->host->number;
    SIM_TRACE_TOLD(trace, from->host->number, "net.segment", to, (uint64_t)segment->kind,
                   segment->bytes, "%zu bytes reach %s%s", segment->bytes,
                   sim_trace_name(trace, to), kinds[segment->kind]);
    deliver(from, segment);
    mem_free(segment);
    finish_send(from);
    if (!list_is_empty(&from->out))
        sim_event_at(from->conn->net->world, event,
                     LIST_ENTRY(from->out.next, struct segment, link)->at_ns);
    wake_receiver(from->peer); /* this comes last, because it may free the connection */
}

void
end_recv(struct sim_end *end, struct sim_op *sop)
{
    if (end->reset) {
        sim_op_finish(sop, sop->op->kind == BACKEND_POLL ? 0 : -ECONNRESET, CALL_NS);
        return;
    }
    if (end->recv_op) {
        sim_op_finish(sop, -EBUSY, CALL_NS);
        return;
    }
    sop->waiting = true;
    sop->slot = &end->recv_op;
    end->recv_op = sop;
    finish_recv(end);
    finish_send(end->peer); /* the window has opened */
}

void
end_send(struct sim_end *end, struct sim_op *sop)
{
    if (end->reset || end->tx_ended) {
        sim_op_finish(sop, end->reset ? -ECONNRESET : -EPIPE, CALL_NS);
        return;
    }
    if (end->send_op) {
        sim_op_finish(sop, -EBUSY, CALL_NS);
        return;
    }
    sop->waiting = true;
    sop->slot = &end->send_op;
    end->send_op = sop;
    finish_send(end);
    if (end->send_op)
        probe(end);
}

bool
end_try_now(struct sim_end *end, struct backend_op *op)
{
    if (end->reset)
        return false;
    if (op->kind == BACKEND_SEND) {
        size_t space = window_left(end);
        if (end->send_op || end->tx_ended || space == 0)
            return false;
        op->result = take(end, op, space);
        return true;
    }
    if (end->recv_op || !is_readable(end))
        return false;
    op->result = give(end, op);
    finish_send(end->peer); /* the window has opened */
    return true;
}

void
end_shutdown(struct sim_end *end)
{
    if (end->tx_ended || end->reset)
        return;
    end->tx_ended = true;
    push_segment(end, SEGMENT_END, NULL);
}

void
end_leave(struct sim_end *end, bool silent)
{
    if (end->gone)
        return;
    fail_ops(end, -ECONNRESET);
    bool unread = end->rx_count > end->rx_at;
    if (!silent && !end->reset) {
        if (unread || end->options.values[SKEIN_SOCKET_LINGER_S] == 0)
            push_segment(end, SEGMENT_RESET, NULL);
        else
            end_shutdown(end);
    }
    end->gone = true;
    list_remove(&end->accept_link);
    if (end->peer->gone)
        conn_free(end->conn);
    else if (silent || end->reset)
        discover_later(end->peer);
}

static bool
joins(const struct sim_conn *conn, uint32_t a, uint32_t b)
{
    uint32_t client = conn->ends[0].host->number, server = conn->ends[1].host->number;
    return (client == a && server == b) || (client == b && server == a);
}

void
sim_net_reset(struct sim_net *net, uint32_t a, uint32_t b)
{
    list_for_each (link, &net->conns) {
        struct sim_conn *conn = LIST_ENTRY(link, struct sim_conn, link);
        if (!joins(conn, a, b))
            continue;
        break_end(&conn->ends[0]);
        break_end(&conn->ends[1]);
    }
}

void
sim_net_forget(struct sim_net *net, uint32_t a, uint32_t b)
{
    list_for_each (link, &net->conns) {
        struct sim_conn *conn = LIST_ENTRY(link, struct sim_conn, link);
        if (a == b || !joins(conn, a, b))
            continue;
        conn->is_forgotten = true;
        discover_later(&conn->ends[0]);
        discover_later(&conn->ends[1]);
    }
}
