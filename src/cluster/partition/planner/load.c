/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/planner/load.h"

#include <string.h>

#include "base/mem.h"
#include "core/backoff.h"

#define FRESH_NS UINT64_C(5000000000)
/* More than a map can have, so that the reports on aborted splits do not pile up. */
#define REPORT_COUNT_MAX (4 * SKEIN_PARTITION_COUNT_MAX)
/* A split has achieved nothing if one half has less than this part of the other's measure. */
#define LOPSIDED 7u
#define BACKOFF_NS_MIN UINT64_C(250000000)
#define BACKOFF_NS_MAX (128 * BACKOFF_NS_MIN)

static size_t
place_in(const struct partition_reports *reports, uint32_t id)
{
    size_t low = 0, high = reports->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (reports->list[middle].id < id)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

void
partition_reports_put(struct partition_reports *reports, const struct partition_measure *measure)
{
    if (reports->count == REPORT_COUNT_MAX)
        reports->count = 0;
    size_t at = place_in(reports, measure->id);
    if (at == reports->count || reports->list[at].id != measure->id) {
        mem_grow(&reports->list, &reports->capacity, reports->count, sizeof *measure);
        memmove(reports->list + at + 1, reports->list + at,
                (reports->count++ - at) * sizeof *measure);
    }
    reports->list[at] = *measure;
}

void
partition_reports_deinit(struct partition_reports *reports)
{
    mem_free(reports->list);
    *reports = (struct partition_reports){0};
}

void
partition_report_encode(struct wire_writer *out, const struct partition_reports *led)
{
    wire_put_u16(out, (uint16_t)led->count);
    for (size_t i = 0; i < led->count; i++) {
        const struct partition_measure *one = &led->list[i];
        wire_put_u32(out, one->id);
        wire_put_u32(out, one->generation);
        wire_put_u64(out, one->bytes);
        wire_put_u32(out, one->requests < UINT32_MAX ? (uint32_t)one->requests : UINT32_MAX);
    }
}

bool
partition_report_take(struct partition_reports *reports, struct wire_reader *in, uint64_t now_ns)
{
    for (uint32_t count = wire_get_u16(in); count > 0 && !in->failed; count--) {
        struct partition_measure one = {.id = wire_get_u32(in), .heard_ns = now_ns};
        one.generation = wire_get_u32(in);
        one.bytes = wire_get_u64(in);
        one.requests = wire_get_u32(in);
        if (!in->failed)
            partition_reports_put(reports, &one);
    }
    return !in->failed;
}

void
partition_load_fill(struct partition_load *load, const struct partition_map *map,
                    const struct partition_reports *reports, uint64_t now_ns)
{
    load->measures = mem_zalloc(map->count * sizeof *load->measures);
    for (uint32_t i = 0; i < map->count; i++) {
        const struct partition *one = partition_at(map, i);
        size_t at = place_in(reports, one->id);
        const struct partition_measure *found = at < reports->count ? &reports->list[at] : NULL;
        if (found && found->id == one->id && found->generation == one->generation &&
            now_ns - found->heard_ns < FRESH_NS + reports->rest_ns)
            load->measures[i] = *found;
        else if (!partition_is_empty(map, one))
            load->is_complete = false;
    }
}

void
partition_load_deinit(struct partition_load *load)
{
    mem_free(load->measures);
    mem_free(load->rooms);
    mem_free(load->pressures);
}

static double
measure_of(const struct partition_measure *measure, bool of_requests)
{
    return (double)(of_requests ? measure->requests : measure->bytes);
}

/* Sets each partition's part of one measure, unless the sum is below @least. A partition without a
 * report is taken to be as dense as the others. */
static bool
divide(const struct partition_load *load, const struct partition_map *map, bool of_requests,
       double least, double *out_parts)
{
    double sum = 0, known_share = 0;
    for (uint32_t i = 0; i < map->count; i++) {
        sum += measure_of(&load->measures[i], of_requests);
        known_share += load->measures[i].heard_ns ? partition_share(map, &map->partitions[i]) : 0;
    }
    if (least == 0 || sum < least)
        return false;
    for (uint32_t i = 0; i < map->count; i++) {
        const struct partition *one = partition_at(map, i);
        out_parts[i] = load->measures[i].heard_ns
                           ? measure_of(&load->measures[i], of_requests) / sum * known_share
                           : partition_share(map, one);
    }
    return true;
}

bool
partition_load_weigh(const struct partition_load *load, const struct partition_map *map,
                     double *out_held, double *out_led)
{
    for (uint32_t i = 0; i < map->count; i++) {
        out_held[i] = partition_share(map, &map->partitions[i]);
        out_led[i] = 1.0 / map->count;
    }
    if (!load)
        return false;
    bool has_bytes = divide(load, map, false, (double)load->limits.bytes / 4, out_held);
    bool has_requests = divide(load, map, true, load->limits.requests_per_second / 2.0, out_led);
    /* Every replica applies the writes, so requests weigh on all of them. */
    for (uint32_t i = 0; has_requests && i < map->count; i++)
        out_held[i] = (out_held[i] + out_led[i]) / 2;
    return has_bytes || has_requests;
}

/* One key or tag cannot be divided, and partitions never merge. So halving ends once it has left a
 * partition a quarter as wide as the widest, and the other half got almost nothing. */
static bool
is_indivisible(const struct partition_load *load, const struct partition_map *map, uint32_t place,
               bool of_requests)
{
    double share = partition_share(map, &map->partitions[place]), widest = 0;
    for (uint32_t i = 0; i < map->count; i++) {
        double other = partition_share(map, partition_at(map, i));
        widest = other > widest ? other : widest;
        if ((i + 1 == place || i == place + 1) && other <= share &&
            LOPSIDED * measure_of(&load->measures[i], of_requests) >=
                measure_of(&load->measures[place], of_requests))
            return false;
    }
    return 4 * share <= widest;
}

double
partition_load_excess(const struct partition_load *load, const struct partition_map *map,
                      uint32_t place, double lane_count)
{
    const struct partition_measure *own = &load->measures[place];
    const struct partition_limits *limits = &load->limits;
    double all_requests = 0;
    if (limits->bytes && own->bytes > limits->bytes && !is_indivisible(load, map, place, false))
        return (double)own->bytes / (double)limits->bytes;
    if (!limits->requests_per_second || own->requests <= limits->requests_per_second)
        return 0;
    for (uint32_t i = 0; i < map->count; i++)
        all_requests += (double)load->measures[i].requests;
    /* Its halves would gain nothing unless it has more than one core's part of the work. */
    if ((double)own->requests * lane_count <= 1.5 * all_requests ||
        is_indivisible(load, map, place, true))
        return 0;
    return (double)own->requests / limits->requests_per_second;
}

/* A split that keeps failing copies its partition each time, and may fence it. */
bool
partition_backoff_holds(struct partition_backoff *backoff, const struct partition_map *map,
                        uint64_t now_ns)
{
    /* Each split takes an id, and no partition ever leaves the map. So this also counts a split
     * that began and ended between two calls. */
    uint32_t aborted_count = map->next_id - map->count - partition_child_count(map);
    if (map->count != backoff->partition_count) {
        *backoff = (struct partition_backoff){.partition_count = map->count};
    } else if (aborted_count != backoff->aborted_count) {
        backoff->until_ns =
            now_ns + backoff_doubled(BACKOFF_NS_MIN, backoff->pause_count++, BACKOFF_NS_MAX);
    }
    backoff->aborted_count = aborted_count;
    return now_ns < backoff->until_ns;
}
