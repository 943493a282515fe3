/* SPDX-License-Identifier: Apache-2.0 */
/* Queued packets, and routes in the form that ngtcp2 uses. */
#include "net/quic/internal.h"

/* A relayed path has this address at both ends. It is from the discard prefix (RFC 6666). */
static const struct skein_addr relayed_addr = {.ip = {1, 0, [15] = 1}, .port = 1};

struct quic_packet *
quic_packet_new(const struct quic_route *route, const void *data, size_t count)
{
    struct quic_packet *packet = mem_try_alloc(sizeof(*packet) + count);
    if (!packet)
        return NULL;
    *packet = (struct quic_packet){.bytes = count};
    if (route)
        packet->route = *route;
    if (data)
        memcpy(packet->data, data, count);
    return packet;
}

void
quic_queue_init(struct quic_queue *queue)
{
    *queue = (struct quic_queue){0};
    list_init(&queue->packets);
}

void
quic_queue_push(struct quic_queue *queue, struct quic_packet *packet)
{
    list_push_back(&queue->packets, &packet->link);
    queue->count++;
    queue->bytes += sizeof(*packet) + packet->bytes;
}

struct quic_packet *
quic_queue_first(struct quic_queue *queue)
{
    return queue->count > 0 ? LIST_ENTRY(queue->packets.next, struct quic_packet, link) : NULL;
}

struct quic_packet *
quic_queue_pop(struct quic_queue *queue)
{
    struct skein_list *link = list_pop_front(&queue->packets);
    if (!link)
        return NULL;
    struct quic_packet *packet = LIST_ENTRY(link, struct quic_packet, link);
    queue->count--;
    queue->bytes -= sizeof(*packet) + packet->bytes;
    return packet;
}

void
quic_queue_clear(struct quic_queue *queue)
{
    while (queue->count > 0)
        mem_free(quic_queue_pop(queue));
}

bool
quic_addr_equal(const struct skein_addr *a, const struct skein_addr *b)
{
    return a->port == b->port && a->scope == b->scope && !memcmp(a->ip, b->ip, sizeof(a->ip));
}

bool
quic_route_equal(const struct quic_route *a, const struct quic_route *b)
{
    return a->relayed == b->relayed && quic_addr_equal(&a->remote, &b->remote) &&
           quic_addr_equal(&a->local, &b->local);
}

/* ngtcp2 only compares and copies addresses, so IPv4 stays in its mapped form. */
static void
to_sockaddr(const struct skein_addr *addr, ngtcp2_sockaddr_union *storage, ngtcp2_addr *out)
{
    storage->in6 = (struct sockaddr_in6){
        .sin6_family = AF_INET6, .sin6_port = htons(addr->port), .sin6_scope_id = addr->scope};
    memcpy(&storage->in6.sin6_addr, addr->ip, sizeof(addr->ip));
    *out = (ngtcp2_addr){&storage->sa, sizeof(storage->in6)};
}

static struct skein_addr
from_sockaddr(const ngtcp2_addr *from)
{
    const struct sockaddr_in6 *in6 = (const void *)from->addr;
    struct skein_addr addr = {.port = ntohs(in6->sin6_port), .scope = in6->sin6_scope_id};
    memcpy(addr.ip, &in6->sin6_addr, sizeof(addr.ip));
    return addr;
}

void
quic_route_to_path(const struct quic_route *route, ngtcp2_path_storage *out)
{
    to_sockaddr(route->relayed ? &relayed_addr : &route->local, &out->local_addrbuf,
                &out->path.local);
    to_sockaddr(route->relayed ? &relayed_addr : &route->remote, &out->remote_addrbuf,
                &out->path.remote);
    out->path.user_data = NULL;
}

void
quic_route_from_path(struct quic_route *route, const ngtcp2_path *path)
{
    route->local = from_sockaddr(&path->local);
    route->remote = from_sockaddr(&path->remote);
    route->relayed = quic_addr_equal(&route->local, &relayed_addr);
    if (route->relayed)
        route->local = route->remote = (struct skein_addr){0};
}
