/* SPDX-License-Identifier: Apache-2.0 */
/* Queued packets and their routes. */
#include "net/quic/internal.h"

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
