/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/planner/room.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/amount.h"
#include "base/assert.h"
#include "table/size.h"

enum { FLAG_ON_DISK = 1, FLAG_DIVIDES = 2, FLAG_EVICTS = 4 };

void
partition_room_encode(struct wire_writer *out, const struct partition_room *room)
{
    wire_put_u8(out, (room->is_on_disk ? FLAG_ON_DISK : 0) | (room->divides ? FLAG_DIVIDES : 0) |
                         (room->evicts ? FLAG_EVICTS : 0));
    wire_put_u16(out, room->percent);
    wire_put_u64(out, room->held_bytes);
    wire_put_u64(out, room->limit_bytes);
    wire_put_u64(out, room->memory_bytes);
    wire_put_u64(out, room->disk_bytes);
}

struct partition_room
partition_room_decode(struct wire_reader *in)
{
    uint8_t flags = wire_get_u8(in);
    struct partition_room room = {.is_known = true,
                                  .is_on_disk = flags & FLAG_ON_DISK,
                                  .divides = flags & FLAG_DIVIDES,
                                  .evicts = flags & FLAG_EVICTS};
    room.percent = wire_get_u16(in);
    room.held_bytes = wire_get_u64(in);
    room.limit_bytes = wire_get_u64(in);
    room.memory_bytes = wire_get_u64(in);
    room.disk_bytes = wire_get_u64(in);
    return in->failed ? (struct partition_room){0} : room;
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
