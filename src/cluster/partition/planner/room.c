/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/planner/room.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/amount.h"
#include "base/assert.h"
#include "table/size.h"

/* An amount without a limit is UINT64_MAX here, and absent in the report. */
static void
put_amount(struct node_report *report, enum figure figure, uint64_t bytes)
{
    report_put_number(report, figure, bytes <= INT64_MAX ? (int64_t)bytes : -1);
}

static uint64_t
amount_of(const struct node_report *report, enum figure figure)
{
    return report_has(report, figure) ? (uint64_t)report_number(report, figure) : UINT64_MAX;
}

void
partition_room_to_report(const struct partition_room *room, struct node_report *report)
{
    report_put_flag(report, FIGURE_IS_ON_DISK, room->is_on_disk);
    report_put_flag(report, FIGURE_DIVIDES, room->divides);
    report_put_flag(report, FIGURE_EVICTS, room->evicts);
    report_put_number(report, FIGURE_STORED_PERCENT, room->percent);
    put_amount(report, FIGURE_HELD_BYTES, room->held_bytes);
    put_amount(report, FIGURE_LIMIT_BYTES, room->limit_bytes);
    put_amount(report, FIGURE_SPARE_MEMORY_BYTES, room->memory_bytes);
    put_amount(report, FIGURE_SPARE_DISK_BYTES, room->disk_bytes);
    put_amount(report, FIGURE_WRITABLE_BYTES, room->writable_bytes);
}

struct partition_room
partition_room_of_report(const struct node_report *report)
{
    if (!report)
        return (struct partition_room){0};
    return (struct partition_room){.is_known = true,
                                   .is_on_disk = report_has(report, FIGURE_IS_ON_DISK),
                                   .divides = report_has(report, FIGURE_DIVIDES),
                                   .evicts = report_has(report, FIGURE_EVICTS),
                                   .percent =
                                       (uint16_t)report_number(report, FIGURE_STORED_PERCENT),
                                   .held_bytes = amount_of(report, FIGURE_HELD_BYTES),
                                   .limit_bytes = amount_of(report, FIGURE_LIMIT_BYTES),
                                   .memory_bytes = amount_of(report, FIGURE_SPARE_MEMORY_BYTES),
                                   .disk_bytes = amount_of(report, FIGURE_SPARE_DISK_BYTES),
                                   .writable_bytes = amount_of(report, FIGURE_WRITABLE_BYTES)};
}

/*
 * For tables on disk, the needed space includes what each table reserves for its flushes. A node
 * that checkpoints often needs less, but does not report that. For tables in memory, it includes
 * the allocator's fragmentation, and disk space for two checkpoints (the current one and the next).
 */
struct partition_lack
partition_room_lack(const struct partition_room *room, uint64_t stored_bytes, uint32_t count)
{
    skein_assert(count > 0);
    if (!room->is_known || stored_bytes < PARTITION_SMALL_BYTES)
        return (struct partition_lack){0};
    uint64_t padded_bytes = stored_bytes + stored_bytes / 8;
    if (!room->is_on_disk && padded_bytes > room->memory_bytes)
        return (struct partition_lack){padded_bytes - room->memory_bytes,
                                       .resource = PARTITION_LACKS_MEMORY};
    uint64_t disk_bytes = 2 * stored_bytes;
    if (room->is_on_disk)
        disk_bytes = stored_bytes + count * table_standing_bytes(stored_bytes / count);
    return (struct partition_lack){amount_less(disk_bytes, room->disk_bytes),
                                   .resource = PARTITION_LACKS_DISK};
}

/* The inverse of partition_room_lack, for tables that are large. */
double
partition_room_capacity(const struct partition_room *room, uint64_t stored_bytes)
{
    uint64_t more_bytes = room->disk_bytes / 9 * 8;
    if (!room->is_on_disk)
        more_bytes = amount_min(room->memory_bytes / 9 * 8, room->disk_bytes / 2);
    double bytes = (double)stored_bytes + (double)more_bytes;
    if (room->limit_bytes && (double)room->limit_bytes < bytes)
        return (double)room->limit_bytes;
    return bytes;
}

const char *
partition_lack_format(const struct partition_lack *lack, char out[PARTITION_REASON_BYTES])
{
    static const char *const resources[] = {[PARTITION_LACKS_MEMORY] = "memory",
                                            [PARTITION_LACKS_DISK] = "disk space",
                                            [PARTITION_LACKS_LIMIT] = "--maxmemory"};
    char level[48] = "";
    if (lack->level_percent)
        snprintf(level, sizeof level, " and stay within %u %% of its capacity",
                 lack->level_percent);
    snprintf(out, PARTITION_REASON_BYTES,
             "node %u lacks %" PRIu64 " MiB of %s to %s partition %u%s; give it more, delete keys, "
             "or %s",
             lack->node, (lack->bytes >> 20) + 1, resources[lack->resource],
             lack->is_for_split ? "split" : "take", lack->partition, level,
             lack->is_for_split ? "rebalance into more --partitions" : "add nodes");
    return out;
}
