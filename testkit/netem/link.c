/* SPDX-License-Identifier: Apache-2.0 */
/* A link is a drop-tail queue in front of a wire of limited rate, followed by a delay. */
#include <math.h>
#include <string.h>

#include "base/mem.h"
#include "testkit/netem/netem.h"

#define FLIGHT_BYTES_MAX (UINT64_C(64) << 20)
#define QUEUE_NS_DEFAULT (100 * MS_NS)
#define RETRANSMIT_NS (200 * MS_NS) /* Linux's least retransmission timeout */

struct fate {
    bool lost, duplicated, reordered;
    uint64_t delay_ns;
};

static double
uniform(struct prng *prng)
{
    return (double)(prng_next(prng) >> 11) * 0x1p-53;
}

/* Every packet takes the same number of random values, so its fate depends only on its number. */
static struct fate
draw_fate(struct netem_link *link)
{
    const struct netem_settings *s = &link->settings;
    struct fate fate;
    fate.lost = uniform(&link->prng) < s->loss;
    fate.duplicated = uniform(&link->prng) < s->duplicate;
    fate.reordered = uniform(&link->prng) < s->reorder;
    fate.delay_ns = (uint64_t)fmax(0, s->delay_ns + s->jitter_ns * (2 * uniform(&link->prng) - 1));
    return fate;
}

static struct netem_packet *
transmit(struct netem_link *link, const void *data, size_t count, uint64_t delay_ns,
         uint64_t now_ns)
{
    double rate = link->settings.bits_per_s;
    if (rate == 0 || link->idle_ns < now_ns)
        link->idle_ns = now_ns;
    if (rate > 0)
        link->idle_ns += (uint64_t)((double)count * 8e9 / rate);
    if (link->last_due_ns < link->idle_ns + delay_ns)
        link->last_due_ns = link->idle_ns + delay_ns;
    struct netem_packet *packet = mem_alloc(sizeof(*packet) + count);
    *packet = (struct netem_packet){.link = link, .due_ns = link->last_due_ns, .count = count};
    memcpy(packet->data, data, count);
    link->flight_bytes += sizeof(*packet) + count;
    return packet;
}

void
netem_packet_free(struct netem_packet *packet, bool delivered)
{
    struct netem_link *link = packet->link;
    link->flight_bytes -= sizeof(*packet) + packet->count;
    link->stats.delivered_count += delivered;
    link->stats.delivered_bytes += delivered ? packet->count : 0;
    link->stats.overflow_count += !delivered;
    mem_free(packet);
}

uint64_t
netem_room_ns(const struct netem_link *link, uint64_t now_ns)
{
    const struct netem_settings *s = &link->settings;
    uint64_t queue_ns = s->queue_ns > 0 ? (uint64_t)s->queue_ns : QUEUE_NS_DEFAULT;
    if (link->flight_bytes >= FLIGHT_BYTES_MAX)
        return UINT64_MAX;
    return s->bits_per_s > 0 && link->idle_ns > now_ns + queue_ns ? link->idle_ns - queue_ns
                                                                  : now_ns;
}

struct netem_packet *
netem_send_segment(struct netem_link *link, const void *data, size_t count, uint64_t now_ns)
{
    struct fate fate = draw_fate(link);
    struct netem_packet *packet = transmit(link, data, count, fate.delay_ns, now_ns);
    link->stats.lost_count += fate.lost;
    packet->due_ns += fate.lost ? RETRANSMIT_NS : 0;
    return packet;
}

static bool
is_before(const struct netem_packet *a, const struct netem_packet *b)
{
    return a->due_ns != b->due_ns ? a->due_ns < b->due_ns : a->sequence < b->sequence;
}

static void
queue_push(struct netem_queue *queue, struct netem_packet *packet)
{
    mem_grow(&queue->packets, &queue->capacity, queue->count, sizeof(void *));
    packet->sequence = queue->sequence++;
    size_t at = queue->count++;
    for (; at > 0 && is_before(packet, queue->packets[(at - 1) / 2]); at = (at - 1) / 2)
        queue->packets[at] = queue->packets[(at - 1) / 2];
    queue->packets[at] = packet;
}

struct netem_packet *
netem_take_due(struct netem_queue *queue, uint64_t now_ns)
{
    struct netem_packet **heap = queue->packets;
    if (queue->count == 0 || heap[0]->due_ns > now_ns)
        return NULL;
    struct netem_packet *first = heap[0], *last = heap[--queue->count];
    size_t at = 0;
    for (size_t child; (child = 2 * at + 1) < queue->count; at = child) {
        child += child + 1 < queue->count && is_before(heap[child + 1], heap[child]);
        if (!is_before(heap[child], last))
            break;
        heap[at] = heap[child];
    }
    heap[at] = last;
    return first;
}

void
netem_send(struct netem_queue *queue, struct netem_link *link, uint64_t to, const void *data,
           size_t count, uint64_t now_ns)
{
    struct fate fate = draw_fate(link);
    struct skein_netem_stats *stats = &link->stats;
    uint64_t *dropped = link->settings.partition > 0           ? &stats->partitioned_count
                        : fate.lost                            ? &stats->lost_count
                        : netem_room_ns(link, now_ns) > now_ns ? &stats->overflow_count
                                                               : NULL;
    if (dropped) {
        (*dropped)++;
        return;
    }
    stats->duplicated_count += fate.duplicated;
    stats->reordered_count += fate.reordered;
    for (int copy = 0; copy <= fate.duplicated; copy++) {
        struct netem_packet *packet = transmit(link, data, count, fate.delay_ns, now_ns);
        packet->to = to;
        if (fate.reordered)
            packet->due_ns += (uint64_t)fmax(link->settings.delay_ns, MS_NS);
        queue_push(queue, packet);
    }
}
