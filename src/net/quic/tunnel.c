/* SPDX-License-Identifier: Apache-2.0 */
/* Datagrams over TCP. Each tunnel has a reader, a writer, and a fiber that ends both. */
#include "net/quic/tunnel.h"

#include "net/dial.h"
#include "skein/file.h"
#include "skein/net.h"

#define STRANGER_COUNT_MAX 64
#define LENGTH_BYTES 2
#define DATAGRAM_BYTES_MAX QUIC_PACKET_BYTES_DISCOVERED
#define READ_BYTES ((size_t)16 << 10)
/* Limits on a tunnel's queue. TCP loses nothing, so the QUIC connections inside would fill any
 * queue. To slow them down, their large packets are dropped once the queue's delay is too long,
 * while acknowledgements and heartbeats still pass. */
#define QUEUE_BYTES_MAX ((size_t)256 << 10)
#define QUEUE_NS_MAX (200 * MS_NS)
#define SHORT_DATAGRAM_BYTES 512
#define UNSENT_BYTES (16 << 10)
/* How long a released tunnel stays open, for the last packets to a client that has left. */
#define LINGER_NS SECOND_NS

struct tunnel {
    struct skein_quic *quic;
    /* The tunnel's placeholder address: the discard prefix, a u32 slot and a u32 serial number. */
    struct skein_addr addr;
    struct skein_addr peer;          /* the remote address of an accepted tunnel */
    struct skein_dns_addresses dial; /* the addresses to try, for a dialed tunnel */
    int handle;                      /* -1 until it has connected */
    bool owes_magic;
    unsigned hold_count;
    uint64_t end_ns;
    struct net_guard_entry stranger;
    struct skein_scope scope;
    struct skein_waitq changed, queued;
    struct wire_writer queue;
    uint64_t queued_ns; /* when the oldest queued datagram arrived */
};

struct quic_tunnels {
    struct tunnel **slots;
    size_t slot_count, slot_capacity;
    uint32_t serial;
    /* Accepted tunnels that no registered client has claimed yet. */
    struct net_guard strangers;
    struct skein_scope scope;
};

static struct tunnel *
find(const struct skein_quic *quic, const struct skein_addr *addr)
{
    size_t slot = (size_t)wire_load(addr->ip + 8, 4);
    if (!quic->tunnels || !quic_is_tunnel(addr) || slot >= quic->tunnels->slot_count)
        return NULL;
    struct tunnel *tunnel = quic->tunnels->slots[slot];
    return tunnel && tunnel->end_ns != 0 && quic_addr_equal(&tunnel->addr, addr) ? tunnel : NULL;
}

static void
end_at(struct tunnel *tunnel, uint64_t end_ns)
{
    net_guard_leave(&tunnel->stranger);
    if (tunnel->end_ns != 0)
        tunnel->end_ns = end_ns;
    skein_wake_all(&tunnel->changed);
}

/* ---- sending ---- */

void
quic_tunnel_send(struct skein_quic *quic, const struct skein_addr *addr, const void *data,
                 size_t count)
{
    struct tunnel *tunnel = find(quic, addr);
    if (!tunnel || count > DATAGRAM_BYTES_MAX) {
        quic->stats.send_error_count++;
        return;
    }
    if (tunnel->queue.count == 0 || tunnel->handle < 0)
        tunnel->queued_ns = quic->now_ns;
    bool is_late = quic->now_ns > tunnel->queued_ns + QUEUE_NS_MAX;
    if (tunnel->queue.count + count > QUEUE_BYTES_MAX ||
        (is_late && count > SHORT_DATAGRAM_BYTES)) {
        quic->stats.overflow_packet_count++;
        return;
    }
    wire_put_u16(&tunnel->queue, (uint16_t)count);
    wire_put_raw(&tunnel->queue, data, count);
    skein_wake_one(&tunnel->queued);
}

static int
await_datagram(struct tunnel *tunnel)
{
    int rc = 0;
    while (rc == 0 && tunnel->queue.count == 0)
        rc = skein_wait(&tunnel->queued, SKEIN_NEVER);
    return rc;
}

static void
write_main(void *arg)
{
    struct tunnel *tunnel = arg;
    int rc = 0;
    while (rc == 0 && await_datagram(tunnel) == 0) {
        struct wire_writer taken = tunnel->queue;
        tunnel->queue = (struct wire_writer){0};
        rc = skein_socket_send(tunnel->handle, taken.data, taken.count, SKEIN_NEVER);
        wire_writer_deinit(&taken);
    }
    end_at(tunnel, 0);
}

/* ---- receiving ---- */

/* Passes each complete datagram in @data to the endpoint. **Returns** the number of bytes consumed,
 * or an error. */
static ssize_t
deliver(struct tunnel *tunnel, uint8_t *data, size_t count)
{
    struct skein_quic *quic = tunnel->quic;
    const struct quic_route route = quic_route_to(quic, &tunnel->addr);
    size_t at = 0;
    if (tunnel->owes_magic && count >= QUIC_TUNNEL_MAGIC_BYTES) {
        if (memcmp(data, QUIC_TUNNEL_MAGIC, QUIC_TUNNEL_MAGIC_BYTES) != 0)
            return -SKEIN_EPROTO;
        tunnel->owes_magic = false;
        net_guard_hear(&tunnel->stranger);
        at = QUIC_TUNNEL_MAGIC_BYTES;
    }
    quic->now_ns = skein_now_ns();
    while (!tunnel->owes_magic && count - at >= LENGTH_BYTES && !quic->stopping) {
        size_t bytes = (size_t)wire_load(data + at, LENGTH_BYTES);
        if (bytes == 0 || bytes > DATAGRAM_BYTES_MAX)
            return -SKEIN_EPROTO;
        if (count - at - LENGTH_BYTES < bytes)
            break;
        quic_receive_datagram(quic, &route, data + at + LENGTH_BYTES, bytes);
        at += LENGTH_BYTES + bytes;
    }
    return quic->stopping ? -SKEIN_ECLOSED : (ssize_t)at;
}

static void
read_frames(struct tunnel *tunnel)
{
    uint8_t *buffer = mem_alloc(READ_BYTES);
    for (size_t count = 0;;) {
        skein_assert(count < LENGTH_BYTES + DATAGRAM_BYTES_MAX);
        ssize_t got =
            skein_socket_recv(tunnel->handle, buffer + count, READ_BYTES - count, SKEIN_NEVER);
        if (got <= 0)
            break;
        count += (size_t)got;
        ssize_t used = deliver(tunnel, buffer, count);
        tunnel->quic->stats.stray_packet_count += used == -SKEIN_EPROTO;
        if (used < 0)
            break;
        count -= (size_t)used;
        memmove(buffer, buffer + used, count);
        skein_yield(); /* let other fibers run, because the socket may never be empty */
    }
    mem_free(buffer);
}

static int
connect_to(void *arg, const struct skein_addr *addr, uint64_t deadline_ns)
{
    struct tunnel *tunnel = arg;
    int handle = skein_socket_connect(addr, deadline_ns);
    if (handle < 0)
        return handle;
    int rc = skein_socket_send(handle, QUIC_TUNNEL_MAGIC, QUIC_TUNNEL_MAGIC_BYTES, deadline_ns);
    if (rc == 0 && tunnel->handle < 0)
        tunnel->handle = handle;
    else
        (void)!skein_close(handle);
    return rc;
}

static void
read_main(void *arg)
{
    struct tunnel *tunnel = arg;
    const struct net_race race = {.addresses = &tunnel->dial, .attempt = connect_to, .arg = tunnel};
    if (tunnel->handle < 0 && await_datagram(tunnel) == 0)
        (void)!net_race_run(&race, skein_deadline_in(tunnel->quic->options.handshake_timeout_ns));
    if (tunnel->handle >= 0 && !skein_cancelled() &&
        skein_spawn(&tunnel->scope, "quic-tunnel-out", write_main, tunnel, SKEIN_STACK_SMALL) ==
            0) {
        /* Keep the kernel's send queue short, because packets in it can no longer be dropped. */
        (void)!skein_net_set(tunnel->handle, SKEIN_SOCKET_UNSENT_BYTES, UNSENT_BYTES);
        (void)!skein_net_set(tunnel->handle, SKEIN_SOCKET_NODELAY, 1);
        read_frames(tunnel);
    }
    end_at(tunnel, 0);
}

/* ---- the life of a tunnel ---- */

static void
tunnel_free(struct tunnel *tunnel)
{
    struct skein_quic *quic = tunnel->quic;
    int handle = tunnel->handle;
    /* End the connections in this tunnel with -ETIMEDOUT. A dial prefers any other error to a
     * timeout, so it reports why UDP failed rather than that the tunnel closed. */
    list_for_each_safe (link, &quic->conns) {
        struct skein_quic_conn *conn = LIST_ENTRY(link, struct skein_quic_conn, link);
        if (quic_addr_equal(&conn->route.remote, &tunnel->addr))
            quic_conn_end(conn, -ETIMEDOUT, NULL);
    }
    net_guard_leave(&tunnel->stranger);
    quic->tunnels->slots[wire_load(tunnel->addr.ip + 8, 4)] = NULL;
    wire_writer_deinit(&tunnel->queue);
    mem_free(tunnel);
    if (handle >= 0)
        (void)!skein_close(handle);
}

static void
tunnel_main(void *arg)
{
    struct tunnel *tunnel = arg;
    /* The reader needs a large stack, because the packets that it delivers may run TLS
     * handshakes. */
    int rc = skein_spawn(&tunnel->scope, "quic-tunnel-in", read_main, tunnel, SKEIN_STACK_LARGE);
    while ((rc == 0 || rc == -SKEIN_ETIMEDOUT) && skein_now_ns() < tunnel->end_ns)
        rc = skein_wait(&tunnel->changed, tunnel->end_ns);
    end_at(tunnel, 0);
    skein_scope_cancel(&tunnel->scope);
    skein_scope_join(&tunnel->scope);
    tunnel_free(tunnel);
}

static void
evict_stranger(struct net_guard_entry *entry)
{
    struct tunnel *tunnel = BASE_CONTAINER_OF(entry, struct tunnel, stranger);
    tunnel->quic->stats.refused_count++;
    end_at(tunnel, 0);
}

static struct tunnel *
tunnel_new(struct skein_quic *quic, int handle, uint64_t end_ns)
{
    if (!quic->tunnels) {
        quic->tunnels = mem_zalloc(sizeof(*quic->tunnels));
        net_guard_init(&quic->tunnels->strangers,
                       (struct net_guard_options){.count_max = STRANGER_COUNT_MAX,
                                                  .timeout_ns = quic->options.handshake_timeout_ns,
                                                  .evict = evict_stranger});
        skein_scope_init(&quic->tunnels->scope);
    }
    struct quic_tunnels *all = quic->tunnels;
    size_t slot = 0;
    while (slot < all->slot_count && all->slots[slot])
        slot++;
    if (slot == all->slot_count)
        mem_grow(&all->slots, &all->slot_capacity, all->slot_count++, sizeof(struct tunnel *));
    struct tunnel *tunnel = all->slots[slot] = mem_zalloc(sizeof(*tunnel));
    tunnel->quic = quic;
    tunnel->handle = handle;
    tunnel->end_ns = end_ns;
    tunnel->addr = (struct skein_addr){.ip = {1}, .port = QUIC_TUNNEL_PORT};
    wire_store(tunnel->addr.ip + 8, slot, 4);
    wire_store(tunnel->addr.ip + 12, ++all->serial, 4);
    skein_scope_init(&tunnel->scope);
    skein_waitq_init(&tunnel->changed);
    skein_waitq_init(&tunnel->queued);
    return tunnel;
}

static void
start(struct tunnel *tunnel)
{
    if (skein_spawn(&tunnel->quic->tunnels->scope, "quic-tunnel", tunnel_main, tunnel,
                    SKEIN_STACK_SMALL) < 0)
        tunnel_free(tunnel);
}

struct skein_addr
quic_tunnel_dial(struct skein_quic *quic, const struct skein_addr *addrs, size_t count)
{
    struct tunnel *tunnel = tunnel_new(quic, -1, SKEIN_NEVER);
    const struct skein_addr addr = tunnel->addr;
    skein_assert(count > 0 && count <= BASE_COUNT_OF(tunnel->dial.list));
    memcpy(tunnel->dial.list, addrs, count * sizeof(*addrs));
    tunnel->dial.count = (uint32_t)count;
    start(tunnel);
    return addr;
}

void
quic_tunnel_adopt(struct skein_quic *quic, int handle, bool owes_magic)
{
    struct skein_endpoint peer;
    if (skein_net_peer(handle, &peer) < 0 || quic->closing) {
        (void)!skein_close(handle);
        return;
    }
    struct tunnel *tunnel =
        tunnel_new(quic, handle, skein_deadline_in(quic->options.handshake_timeout_ns));
    tunnel->peer = peer.addr;
    tunnel->owes_magic = owes_magic;
    net_guard_admit(&quic->tunnels->strangers, &tunnel->stranger, net_guard_host(&peer.addr));
    if (!owes_magic)
        net_guard_hear(&tunnel->stranger);
    start(tunnel);
}

void
quic_tunnel_hold(struct skein_quic *quic, const struct skein_addr *addr)
{
    struct tunnel *tunnel = find(quic, addr);
    if (tunnel && tunnel->hold_count++ == 0)
        end_at(tunnel, SKEIN_NEVER);
}

void
quic_tunnel_release(struct skein_quic *quic, const struct skein_addr *addr)
{
    struct tunnel *tunnel = find(quic, addr);
    skein_assert(!tunnel || tunnel->hold_count > 0);
    if (tunnel && --tunnel->hold_count == 0)
        end_at(tunnel, skein_deadline_in(LINGER_NS));
}

void
quic_tunnel_close(struct skein_quic *quic, const struct skein_addr *addr)
{
    struct tunnel *tunnel = find(quic, addr);
    if (tunnel)
        end_at(tunnel, 0);
}

struct skein_addr
quic_tunnel_peer(struct skein_quic *quic, const struct skein_addr *addr)
{
    const struct tunnel *tunnel = find(quic, addr);
    return tunnel ? tunnel->peer : *addr;
}

void
quic_tunnels_stop(struct skein_quic *quic)
{
    struct quic_tunnels *all = quic->tunnels;
    skein_assert(quic->closing);
    if (!all)
        return;
    skein_scope_cancel(&all->scope);
    skein_scope_join(&all->scope);
    quic->tunnels = NULL;
    mem_free(all->slots);
    mem_free(all);
}
