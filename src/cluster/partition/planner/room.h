/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_ROOM_H
#define PARTITION_ROOM_H

#include "peer/figures.h"

/*
 * A node's available space ("room") for splits and moves, which is the section REPORT_SPACE of its
 * report (docs/design/partitions.md). The functions do no I/O.
 */

/*
 * Data below this size is treated as needing no space, because a copy of it costs no more than an
 * empty replica does.
 */
#define PARTITION_SMALL_BYTES (UINT64_C(256) << 10)
#define PARTITION_REASON_BYTES 240

struct partition_room {
    bool is_known;       /* the node has reported its available space */
    bool is_on_disk;     /* it keeps the data on disk, and not in memory */
    bool divides;        /* a split gives each child only its own keys */
    bool evicts;         /* it evicts at its limit instead of refusing writes */
    uint16_t percent;    /* the bytes that its store uses for 100 bytes of data; 0 if unknown */
    uint64_t held_bytes; /* the data of all its replicas */
    /* Beyond this size, the store evicts or refuses writes; 0 means no limit. */
    uint64_t limit_bytes;
    uint64_t memory_bytes, disk_bytes; /* the space that new replicas may still take */
    uint64_t writable_bytes; /* what clients may still write; at 0 the node refuses writes */
};

/* What a node is short of. */
struct partition_lack {
    uint64_t bytes; /* the amount that is missing; 0 if nothing is */
    uint32_t node, partition;
    enum { PARTITION_LACKS_MEMORY, PARTITION_LACKS_DISK, PARTITION_LACKS_LIMIT } resource;
    bool is_for_split;
    uint8_t level_percent; /* if not 0, the copy fits, but would make the node fuller than this */
};

void partition_room_to_report(const struct partition_room *room, struct node_report *report);
/* partition_room_of_report - the result is zeroed, and so not known, if @report is NULL. */
struct partition_room partition_room_of_report(const struct node_report *report);
/* partition_room_lack - what the node lacks for @count equal copies that together take
 * @stored_bytes in its store. */
struct partition_lack partition_room_lack(const struct partition_room *room, uint64_t stored_bytes,
                                          uint32_t count);
/* partition_room_capacity - how much the node's store can take in all, if it has @stored_bytes now.
 * The limit, the memory or the disk decides, whichever runs out first. */
double partition_room_capacity(const struct partition_room *room, uint64_t stored_bytes);
/* partition_lack_format - a sentence with the amount and the remedy. **Returns** @out. */
const char *partition_lack_format(const struct partition_lack *lack,
                                  char out[PARTITION_REASON_BYTES]);

#endif
