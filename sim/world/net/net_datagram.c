/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <string.h>

#include "sim/world/net/nat.h"
#include "sim/world/net/net_internal.h"
#include "sim/world/net/net_line.h"
#include "skein/error.h"

#define IPV4_BYTES_MAX 65507u
#define IPV6_BYTES_MAX 65527u
#define UNIX_OVERHEAD_BYTES 32u
/* A send to a full Unix socket is retried after this time. */
#define FULL_RETRY_NS (1 * MS_NS)

struct sim_packet {
    struct skein_list link; /* in net->packets, and later in a socket's rx */
    struct sim_event event;
    struct sim_net *net;
    struct sim_host *from_host, *to_host;
    struct skein_endpoint from;
    struct skein_endpoint to;
    struct skein_addr source, destination; /* as the receiver sees them, after the routers */
    /* The sender is told if nobody listens at the destination. */
    bool answers;
    /* The receiver of a multicast packet among the sockets that share the port, counted from the
     * oldest. */
    uint32_t rank;
    size_t bytes;
    uint8_t data[];
};

static bool
is_group(const struct skein_addr *addr)
{
    static const uint8_t mapped[12] = {[10] = 0xff, [11] = 0xff};
    if (memcmp(addr->ip, mapped, sizeof(mapped)) == 0)
        return addr->ip[12] >= 224 && addr->ip[12] <= 239;
    return addr->ip[0] == 0xff;
}

static bool
has_name(const struct sim_datagram *socket, const struct skein_endpoint *name)
{
    if (socket->is_unix != name->is_unix)
        return false;
    if (socket->is_unix)
        return strncmp(socket->unix_addr.path, name->unix_addr.path, SKEIN_UNIX_PATH_BYTES) == 0;
    return socket->addr.port == name->addr.port;
}

/* Sockets with SKEIN_SOCKET_REUSEPORT may share a name. @rank counts them from the oldest. */
static struct sim_datagram *
find_ranked(struct sim_net *net, const struct sim_host *host, const struct skein_endpoint *name,
            uint32_t rank)
{
    list_for_each (link, &net->datagrams) {
        struct sim_datagram *socket = LIST_ENTRY(link, struct sim_datagram, link);
        if (socket->host == host && has_name(socket, name) && rank-- == 0)
            return socket;
    }
    return NULL;
}

static struct sim_datagram *
find(struct sim_net *net, const struct sim_host *host, const struct skein_endpoint *name)
{
    return find_ranked(net, host, name, 0);
}

static bool
in_group(const struct sim_datagram *socket, const struct skein_addr *group)
{
    for (int i = 0; i < socket->group_count; i++)
        if (memcmp(socket->groups[i], group->ip, 16) == 0)
            return true;
    return false;
}

static struct sim_datagram *
socket_of(struct sim_op *sop)
{
    struct sim_handle *found =
        sim_handle_get(&sop->host->backend, sop->op->handle, SIM_HANDLE_DATAGRAM);
    return found ? found->datagram : NULL;
}

/* Wakes the fibers that wait for something to receive. */
static void
wake(struct sim_datagram *socket, int result)
{
    for (int i = 0; i < POLL_COUNT_MAX; i++)
        if (socket->poll_ops[i])
            sim_op_finish(socket->poll_ops[i], result, CALL_NS);
}

/* ---- opening and closing ---- */

static int64_t
do_open(struct sim_net *net, struct sim_op *sop)
{
    const struct backend_op *op = sop->op;
    struct sim_socket_options options;
    struct skein_endpoint local = {.is_unix = op->unix_addr != NULL, .addr = op->addr};
    int rc = options_init(&options, op, false);
    if (rc < 0)
        return rc;
    if (op->unix_addr)
        local.unix_addr = *op->unix_addr;
    else if (net_host_of(net, sop->host, &local.addr) != sop->host)
        return -EADDRNOTAVAIL;
    bool named = local.is_unix ? local.unix_addr.path[0] != '\0' : local.addr.port != 0;
    const struct sim_datagram *owner = named ? find(net, sop->host, &local) : NULL;
    if (owner && (local.is_unix || !owner->options.values[SKEIN_SOCKET_REUSEPORT] ||
                  !options.values[SKEIN_SOCKET_REUSEPORT]))
        return -EADDRINUSE;
    if (!local.is_unix && !named)
        local.addr.port = net_pick_port(net, sop->host);
    /* When a socket with a wildcard address is connected, bind it to the address from which it will
     * send, as a kernel does. */
    static const uint8_t any_ipv4[16] = {[10] = 0xff, [11] = 0xff};
    if (!local.is_unix && op->peer && memcmp(local.addr.ip, any_ipv4, sizeof any_ipv4) == 0) {
        const struct skein_addr own = sim_host_addr(sop->host->number, local.addr.port);
        if (net_host_of(net, sop->host, &op->peer->addr) != sop->host ||
            memcmp(op->peer->addr.ip, own.ip, sizeof own.ip) == 0)
            local.addr = own;
    }
    int handle = sim_handle_new(&sop->host->backend, SIM_HANDLE_DATAGRAM);
    if (handle < 0)
        return handle;
    struct sim_datagram *socket = mem_zalloc(sizeof(*socket));
    socket->net = net;
    socket->host = sop->host;
    socket->is_unix = local.is_unix;
    socket->addr = local.addr;
    socket->unix_addr = local.unix_addr;
    socket->options = options;
    socket->has_peer = op->peer != NULL;
    if (op->peer)
        socket->peer = *op->peer;
    list_init(&socket->rx);
    list_push_back(&net->datagrams, &socket->link);
    sim_handle_get(&sop->host->backend, handle, SIM_HANDLE_DATAGRAM)->datagram = socket;
    return handle;
}

void
datagram_close(struct sim_datagram *socket)
{
    struct skein_list *link;
    wake(socket, -ECONNRESET);
    while ((link = list_pop_front(&socket->rx)))
        mem_free(LIST_ENTRY(link, struct sim_packet, link));
    list_remove(&socket->link);
    mem_free(socket->refused);
    mem_free(socket);
}

void
datagram_host_down(struct sim_net *net, const struct sim_host *host)
{
    list_for_each_safe (link, &net->datagrams) {
        struct sim_datagram *socket = LIST_ENTRY(link, struct sim_datagram, link);
        if (socket->host == host)
            datagram_close(socket);
    }
}

static void
packet_free(struct sim_packet *packet)
{
    sim_event_cancel(packet->net->world, &packet->event);
    list_remove(&packet->link);
    mem_free(packet);
}

void
datagram_net_close(struct sim_net *net)
{
    skein_assert(list_is_empty(&net->datagrams));
    while (!list_is_empty(&net->packets))
        packet_free(LIST_ENTRY(net->packets.next, struct sim_packet, link));
}

/* ---- on the way ---- */

/* Whether @socket is connected to @remote. A host has several addresses, whereas a router's
 * address belongs to no host. */
static bool
is_connected_to(const struct sim_datagram *socket, const struct skein_addr *remote)
{
    if (!socket->has_peer || socket->peer.addr.port != remote->port)
        return false;
    const struct sim_host *host = net_host_of(socket->net, socket->host, remote);
    if (host)
        return host == net_host_of(socket->net, socket->host, &socket->peer.addr);
    return memcmp(socket->peer.addr.ip, remote->ip, sizeof remote->ip) == 0;
}

/* Chooses the socket that gets what @remote sends to a shared port. As on Linux, a socket that is
 * connected to @remote comes first, and otherwise a hash of @remote picks an unconnected one. */
static struct sim_datagram *
find_for(struct sim_net *net, const struct sim_host *host, const struct skein_endpoint *name,
         const struct skein_addr *remote)
{
    uint64_t count = 0;
    if (name->is_unix)
        return find(net, host, name);
    list_for_each (link, &net->datagrams) {
        struct sim_datagram *socket = LIST_ENTRY(link, struct sim_datagram, link);
        if (socket->host != host || !has_name(socket, name))
            continue;
        if (is_connected_to(socket, remote))
            return socket;
        count += !socket->has_peer;
    }
    uint64_t key = (uint64_t)remote->ip[14] << 24 | (uint64_t)remote->ip[15] << 16 | remote->port;
    uint64_t rank = count > 1 ? (key * UINT64_C(0x9e3779b97f4a7c15) >> 32) * count >> 32 : 0;
    list_for_each (link, &net->datagrams) {
        struct sim_datagram *socket = LIST_ENTRY(link, struct sim_datagram, link);
        if (socket->host == host && has_name(socket, name) && !socket->has_peer && rank-- == 0)
            return socket;
    }
    return find(net, host, name);
}

/* The destination host answers that nobody listens on the port. */
static void
refuse(struct sim_packet *packet)
{
    struct sim_datagram *sender =
        find_for(packet->net, packet->from_host, &packet->from, &packet->to.addr);
    if (packet->answers && sender && sender->has_peer) {
        sender->pending_error = -ECONNREFUSED;
        wake(sender, 0);
    } else if (sender && sender->keeps_refusals && !sender->refused &&
               !sim_net_blocked(packet->net, packet->to_host->number, sender->host->number)) {
        list_remove(&packet->link);
        sender->refused = packet;
        sender->pending_error = -ECONNREFUSED;
        wake(sender, 0);
        return;
    }
    packet_free(packet);
}

static bool
accepts(const struct sim_datagram *socket, const struct sim_packet *packet)
{
    size_t max_bytes = 2 * (size_t)socket->options.values[SKEIN_SOCKET_RECV_BUFFER_BYTES];
    if (socket->is_unix) /* there was room when it was sent, and nothing is lost on the way */
        return true;
    if (socket->rx_bytes + packet->bytes > max_bytes)
        return false;
    return !socket->has_peer || is_connected_to(socket, &packet->source);
}

static void
on_arrival(struct sim_event *event)
{
    struct sim_packet *packet = event->owner;
    struct sim_net *net = packet->net;
    uint32_t from = packet->from_host->number, to = packet->to_host->number;
    struct skein_endpoint name = packet->to;
    name.addr = packet->destination;
    struct sim_datagram *socket = is_group(&name.addr)
                                      ? find_ranked(net, packet->to_host, &name, packet->rank)
                                      : find_for(net, packet->to_host, &name, &packet->source);
    if (socket && !is_group(&name.addr) && net_is_hidden(net, from, to, &socket->addr))
        socket = NULL;
    bool lost = from != to && (net_drops(net, from, to, false) ||
                               sim_chance(net->world, net->options.loss_per_mille));
    SIM_TRACE_TOLD(&net->world->trace, from, "net.datagram", to, packet->bytes, lost,
                   "%zu bytes %s %s", packet->bytes, lost ? "are dropped on the way to" : "reach",
                   sim_trace_name(&net->world->trace, to));
    if (!lost && !socket) {
        refuse(packet);
        return;
    }
    if (lost || !accepts(socket, packet)) {
        packet_free(packet);
        return;
    }
    list_remove(&packet->link);
    list_push_back(&socket->rx, &packet->link);
    socket->rx_bytes += packet->bytes;
    wake(socket, 0);
}

static struct sim_packet *
post(struct sim_datagram *from, struct sim_host *to_host, const struct skein_endpoint *to,
     const uint8_t *data, size_t bytes)
{
    struct sim_net *net = from->net;
    struct sim_packet *packet = mem_zalloc(sizeof(*packet) + bytes);
    packet->event = (struct sim_event){.fire = on_arrival, .owner = packet};
    packet->net = net;
    packet->from_host = from->host;
    packet->to_host = to_host;
    packet->from = (struct skein_endpoint){
        .is_unix = from->is_unix, .addr = from->addr, .unix_addr = from->unix_addr};
    if (!from->is_unix)
        packet->from.addr = sim_host_addr(from->host->number, from->addr.port);
    if (!from->is_unix && from->host == to_host && net_is_loopback(&to->addr))
        memcpy(packet->from.addr.ip, to->addr.ip, 16);
    packet->to = *to;
    packet->source = packet->from.addr;
    packet->destination = to->addr;
    packet->answers = from->has_peer;
    packet->bytes = bytes;
    from->host->datagram_bytes += bytes;
    memcpy(packet->data, data, bytes);
    list_push_back(&net->packets, &packet->link);
    uint64_t latency_ns = sim_net_latency_ns(net, from->host->number, to_host->number) +
                          sim_line_carry(net, from->host->number, to_host->number, bytes, false);
    sim_event_at(net->world, &packet->event, net->world->now_ns + latency_ns);
    return packet;
}

/* Sends a datagram once to each of its receivers. Between hosts it is sometimes duplicated. */
static void
post_to_all(struct sim_datagram *from, const struct skein_endpoint *to, const uint8_t *data,
            size_t bytes)
{
    struct sim_net *net = from->net;
    if (!to->is_unix && is_group(&to->addr)) {
        const uint32_t router = sim_nat_router_of(net, from->host->number);
        list_for_each (link, &net->datagrams) {
            struct sim_datagram *socket = LIST_ENTRY(link, struct sim_datagram, link);
            if (!has_name(socket, to) || !in_group(socket, &to->addr) ||
                sim_nat_router_of(net, socket->host->number) != router ||
                sim_line_is_full(net, from->host->number, socket->host->number))
                continue;
            struct sim_packet *packet = post(from, socket->host, to, data, bytes);
            while (find_ranked(net, socket->host, to, packet->rank) != socket)
                packet->rank++;
        }
        return;
    }
    struct skein_addr source = sim_host_addr(from->host->number, from->addr.port);
    struct skein_addr destination = to->addr;
    struct sim_host *host =
        to->is_unix ? from->host : nat_route(net, from->host, &source, &destination);
    for (int i = 0; host && i < 2; i++) {
        if (sim_line_is_full(net, from->host->number, host->number))
            break;
        struct sim_packet *packet = post(from, host, to, data, bytes);
        if (host == from->host)
            break;
        packet->source = source;
        packet->destination = destination;
        if (i == 0 && !sim_chance(net->world, net->options.duplicate_per_mille))
            break;
    }
}

/* ---- sending and receiving ---- */

static size_t
bytes_max(const struct sim_datagram *socket, const struct skein_endpoint *to)
{
    if (socket->is_unix)
        return 2 * (size_t)socket->options.values[SKEIN_SOCKET_SEND_BUFFER_BYTES] -
               UNIX_OVERHEAD_BYTES;
    return net_is_ipv4(&to->addr) ? IPV4_BYTES_MAX : IPV6_BYTES_MAX;
}

static int
send_one(struct sim_datagram *socket, const struct skein_datagram *message)
{
    static uint8_t empty;
    struct skein_endpoint to = socket->peer;
    size_t bytes = 0, at = 0;
    if (!message->has_addr && !socket->has_peer)
        return socket->is_unix ? -ENOTCONN : -EDESTADDRREQ;
    if (message->has_addr) {
        to = (struct skein_endpoint){.is_unix = socket->is_unix, .addr = message->addr};
        if (socket->is_unix && !message->unix_addr)
            return -SKEIN_EINVALID;
        if (socket->is_unix)
            to.unix_addr = *message->unix_addr;
    }
    for (int v = 0; v < message->iov_count; v++)
        bytes += message->iov[v].iov_len;
    if (bytes > bytes_max(socket, &to))
        return -EMSGSIZE;
    if (socket->is_unix) {
        const struct sim_datagram *peer = find(socket->net, socket->host, &to);
        if (!peer)
            return to.unix_addr.path[0] == '@' ? -ECONNREFUSED : -ENOENT;
        if (peer->rx_bytes > 0 &&
            peer->rx_bytes + bytes >
                2 * (size_t)peer->options.values[SKEIN_SOCKET_RECV_BUFFER_BYTES])
            return -EAGAIN;
    }
    uint8_t *data = bytes ? mem_alloc(bytes) : &empty;
    for (int v = 0; v < message->iov_count; v++) {
        memcpy(data + at, message->iov[v].iov_base, message->iov[v].iov_len);
        at += message->iov[v].iov_len;
    }
    size_t piece = message->segment_bytes ? message->segment_bytes : bytes;
    at = 0;
    do {
        size_t n = bytes - at < piece ? bytes - at : piece;
        post_to_all(socket, &to, data + at, n);
        at += n;
    } while (at < bytes);
    if (data != &empty)
        mem_free(data);
    return 0;
}

static int
take_error(struct sim_datagram *socket)
{
    int rc = socket->pending_error;
    socket->pending_error = 0;
    return rc;
}

static int64_t
do_send(struct sim_datagram *socket, const struct backend_op *op)
{
    if (socket->pending_error)
        return take_error(socket);
    for (int i = 0; i < op->message_count; i++) {
        int rc = send_one(socket, &op->messages[i]);
        if (rc < 0)
            return i > 0 ? i : rc;
    }
    return op->message_count;
}

static void
recv_one(struct sim_datagram *socket, struct skein_datagram *message)
{
    struct sim_packet *packet = LIST_ENTRY(list_pop_front(&socket->rx), struct sim_packet, link);
    size_t at = 0;
    for (int v = 0; v < message->iov_count && at < packet->bytes; v++) {
        size_t n = message->iov[v].iov_len;
        n = n < packet->bytes - at ? n : packet->bytes - at;
        memcpy(message->iov[v].iov_base, packet->data + at, n);
        at += n;
    }
    bool named = !packet->from.is_unix || packet->from.unix_addr.path[0] != '\0';
    bool info = socket->options.values[SKEIN_SOCKET_PACKET_INFO] == 1 && !socket->is_unix;
    message->bytes = packet->bytes;
    message->truncated = at < packet->bytes;
    message->has_addr = named;
    message->addr = packet->source;
    if (message->unix_addr)
        *message->unix_addr = packet->from.unix_addr;
    message->has_local = info;
    message->local = (struct skein_addr){0};
    if (info)
        memcpy(message->local.ip, packet->destination.ip, 16);
    message->interface_index = info ? 1 : 0;
    message->segment_bytes = 0;
    socket->rx_bytes -= packet->bytes;
    mem_free(packet);
}

static int64_t
take_refusal(struct sim_datagram *socket, struct skein_datagram *message)
{
    struct sim_packet *packet = socket->refused;
    if (!packet)
        return -EAGAIN;
    message->bytes = packet->bytes < message->iov->iov_len ? packet->bytes : message->iov->iov_len;
    memcpy(message->iov->iov_base, packet->data, message->bytes);
    message->has_addr = true;
    message->addr = packet->to.addr;
    socket->refused = NULL;
    socket->pending_error = 0;
    mem_free(packet);
    return 1;
}

static int64_t
do_recv(struct sim_datagram *socket, const struct backend_op *op)
{
    int count = 0;
    if (op->flags & BACKEND_REFUSALS)
        return take_refusal(socket, op->messages);
    if (socket->pending_error)
        return take_error(socket);
    while (count < op->message_count && !list_is_empty(&socket->rx))
        recv_one(socket, &op->messages[count++]);
    return count > 0 ? count : -EAGAIN;
}

static int64_t
do_group(struct sim_datagram *socket, const struct backend_op *op)
{
    if (socket->is_unix || !is_group(&op->addr))
        return -EINVAL;
    if (op->mode > 1)
        return -ENODEV;
    bool there = in_group(socket, &op->addr);
    if (op->kind == BACKEND_JOIN) {
        if (there || socket->group_count == GROUP_COUNT_MAX)
            return there ? -EADDRINUSE : -ENOBUFS;
        memcpy(socket->groups[socket->group_count++], op->addr.ip, 16);
        return 0;
    }
    if (!there)
        return -EADDRNOTAVAIL;
    int i = 0;
    while (memcmp(socket->groups[i], op->addr.ip, 16) != 0)
        i++;
    memcpy(socket->groups[i], socket->groups[--socket->group_count], 16);
    return 0;
}

/* ---- what net.c calls ---- */

bool
datagram_is_op(enum backend_op_kind kind)
{
    return kind == BACKEND_DATAGRAM || kind == BACKEND_JOIN || kind == BACKEND_LEAVE ||
           kind == BACKEND_SEND_MESSAGES || kind == BACKEND_RECV_MESSAGES;
}

void
datagram_submit(struct sim_net *net, struct sim_op *sop)
{
    const struct backend_op *op = sop->op;
    int64_t result;
    struct sim_datagram *socket = socket_of(sop);
    if (op->kind == BACKEND_DATAGRAM)
        result = do_open(net, sop);
    else if (!socket)
        result = net_misuse(&sop->host->backend, op->handle, -EBADF);
    else if (op->kind == BACKEND_SEND_MESSAGES)
        result = do_send(socket, op);
    else if (op->kind == BACKEND_RECV_MESSAGES)
        result = do_recv(socket, op);
    else
        result = do_group(socket, op);
    sim_op_finish(sop, result, CALL_NS);
}

bool
datagram_poll(struct sim_op *sop)
{
    struct sim_datagram *socket = socket_of(sop);
    if (!socket)
        return false;
    bool readable = (sop->op->flags & SKEIN_READABLE) &&
                    (!list_is_empty(&socket->rx) || socket->pending_error || socket->refused);
    int place = 0;
    while (place < POLL_COUNT_MAX && socket->poll_ops[place])
        place++;
    if (readable || (sop->op->flags & SKEIN_WRITABLE)) {
        bool retry = !readable && socket->is_unix;
        sim_op_finish(sop, 0, retry ? FULL_RETRY_NS : CALL_NS);
    } else if (place == POLL_COUNT_MAX) {
        sim_op_finish(sop, -EBUSY, CALL_NS);
    } else {
        sop->waiting = true;
        sop->slot = &socket->poll_ops[place];
        socket->poll_ops[place] = sop;
    }
    return true;
}
