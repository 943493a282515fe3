/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_IO_H
#define SKEIN_IO_H

#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Disk I/O scheduling, which divides a disk among scheduling groups (skein/group.h) by their
 * shares.
 *
 * An overloaded disk queues requests in FIFO order, so one heavy user delays all others. With a
 * limit, requests beyond the disk's capacity wait in one queue per scheduling group instead, and
 * the group with the least virtual time goes next.
 *
 * `skein iotune` measures the capacity. An operation costs 1/IOPS plus bytes/bandwidth seconds of
 * disk time. A token bucket gains one second of disk time per second, and holds 2 ms. An idle group
 * earns no credit, and nested groups divide their parent's part. Only the bytes that really moved
 * count, including cached ones. Read-ahead, write-behind, skein_file_send and skein_map_load count
 * like other I/O, and a sync counts as one write of no bytes. Without a limit, nothing is queued.
 *
 * A large transfer pays 1/IOPS once, and goes in pieces of 0.5 ms or 16 KiB, whichever is more, so
 * that other groups get their turns in between. A write to an O_APPEND descriptor stays whole, and
 * one with SKEIN_FILE_DSYNC joins 16 pieces. Both first wait for a turn for each of their pieces.
 *
 * The limit does not see page faults or read-ahead after skein_map_advise. A group's turn passes to
 * the others when it has no request waiting, so a single fiber with small requests may get less
 * than its share.
 */

struct skein_io_properties {
    uint64_t read_iops;             /* random, 4 KiB */
    uint64_t write_iops;            /* random, 4 KiB */
    uint64_t read_bytes_per_second; /* sequential */
    uint64_t write_bytes_per_second;
    uint64_t reserved[4];
};

/*
 * skein_io_limit - limit the current shard's disk I/O to @properties, which are copied. NULL
 * removes the limit and releases waiting requests. If several shards use one disk, give each its
 * part of the capacity. Runs in a fiber and does not suspend.
 * **Returns** 0; -SKEIN_EINVALID if a property is 0.
 */
int skein_io_limit(const struct skein_io_properties *properties) SKEIN_MUST_CHECK;

/* The size limit of a `skein iotune` file, which has `name = number` lines and # comments. */
#define SKEIN_IO_TEXT_BYTES_MAX 4096

/*
 * skein_io_properties_parse - parse the text of a `skein iotune` file.
 * **Returns** 0; -SKEIN_EFORMAT, with the line and the cause in @out_why.
 */
int skein_io_properties_parse(const char *text, size_t bytes,
                              struct skein_io_properties *out_properties,
                              char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_io_properties_text - format properties as the text of such a file.
 * **Returns** the length.
 */
size_t skein_io_properties_text(const struct skein_io_properties *properties,
                                char out[SKEIN_IO_TEXT_BYTES_MAX]);

#ifdef __cplusplus
}
#endif

#endif
