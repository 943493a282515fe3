/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/world/net/net_line.h"

#include "base/amount.h"
#include "sim/world/net/net_internal.h"

#define SEGMENT_BYTES 1448u
#define TCP_HEADER_BYTES 52u
#define UDP_HEADER_BYTES 28u
#define SEGMENT_NS (5 * MS_NS)

struct sim_line {
    struct sim_line_options options;
    struct sim_line_stats stats;
    uint64_t up_free_ns, down_free_ns; /* when each queue will be empty */
    bool is_bypassed;
};

static struct sim_line *
line_of(struct sim_net *net, uint32_t host)
{
    skein_assert(host <= SIM_MACHINE_MAX);
    if (!net->lines)
        net->lines = mem_zalloc((SIM_MACHINE_MAX + 1) * sizeof *net->lines);
    return &net->lines[host];
}

void
sim_line_set(struct sim_net *net, uint32_t host, const struct sim_line_options *options)
{
    line_of(net, host)->options = *options;
}

void
sim_line_bypass(struct sim_net *net, uint32_t host)
{
    line_of(net, host)->is_bypassed = true;
}

struct sim_line_stats *
sim_line_stats(struct sim_net *net, uint32_t host)
{
    return &line_of(net, host)->stats;
}

static bool
crosses_lines(const struct sim_net *net, uint32_t from, uint32_t to)
{
    return net->lines && from != to && !net->lines[from].is_bypassed && !net->lines[to].is_bypassed;
}

bool
sim_line_is_full(const struct sim_net *net, uint32_t from, uint32_t to)
{
    if (!crosses_lines(net, from, to))
        return false;
    const struct sim_line *up = &net->lines[from], *down = &net->lines[to];
    uint64_t now_ns = net->world->now_ns;
    return (up->options.up_bits_per_second && up->up_free_ns > now_ns + up->options.queue_ns) ||
           (down->options.down_bits_per_second &&
            down->down_free_ns > now_ns + down->options.queue_ns);
}

size_t
sim_line_segment_bytes_max(const struct sim_net *net, uint32_t from, uint32_t to)
{
    size_t bytes = SIZE_MAX;
    if (!crosses_lines(net, from, to))
        return bytes;
    const uint64_t rates[] = {net->lines[from].options.up_bits_per_second,
                              net->lines[to].options.down_bits_per_second};
    for (size_t i = 0; i < BASE_COUNT_OF(rates); i++)
        if (rates[i] != 0)
            bytes = amount_min(bytes, rates[i] / 8 / (SECOND_NS / SEGMENT_NS));
    return amount_max(bytes, SEGMENT_BYTES);
}

/* **Returns** how long the bytes take to leave the queue. */
static uint64_t
enqueue(uint64_t *free_ns, uint64_t bits_per_second, uint64_t bytes, uint64_t now_ns)
{
    if (bits_per_second == 0)
        return 0;
    *free_ns = amount_max(*free_ns, now_ns) + bytes * 8 * SECOND_NS / bits_per_second;
    return *free_ns - now_ns;
}

uint64_t
sim_line_carry(struct sim_net *net, uint32_t from, uint32_t to, size_t bytes, bool is_stream)
{
    if (!crosses_lines(net, from, to))
        return 0;
    struct sim_line *up = &net->lines[from], *down = &net->lines[to];
    uint64_t now_ns = net->world->now_ns;
    if (is_stream)
        bytes += TCP_HEADER_BYTES * amount_max(1, (bytes + SEGMENT_BYTES - 1) / SEGMENT_BYTES);
    else
        bytes += UDP_HEADER_BYTES;
    uint64_t up_ns = enqueue(&up->up_free_ns, up->options.up_bits_per_second, bytes, now_ns);
    uint64_t down_ns =
        enqueue(&down->down_free_ns, down->options.down_bits_per_second, bytes, now_ns);
    up->stats.sent_bytes += bytes;
    up->stats.wait_ns_max = amount_max(up->stats.wait_ns_max, up_ns);
    down->stats.received_bytes += bytes;
    return amount_max(up_ns, down_ns) + up->options.delay_ns + down->options.delay_ns;
}
