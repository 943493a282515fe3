/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_FILE_MAP_H
#define SKEIN_FILE_MAP_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Memory-mapped files, shared with other processes that map them.
 *
 *     rc = skein_map_open(&map, handle, 0, bytes, SKEIN_FILE_RDONLY);
 *     rc = skein_map_load(map, 0, bytes);
 *     const char *data = skein_map_data(map);
 *
 * A page fault blocks the thread and all fibers of the shard, so skein_map_load first touches the
 * pages on a helper thread. It does not pin them: the kernel may evict them under memory pressure.
 * Touching a page past the end of the file raises SIGBUS. skein_map_read and skein_map_write avoid
 * both problems by going through the handle, so open that without SKEIN_FILE_DIRECT.
 *
 * Where a file cannot be mapped, as on some file systems, the map is a private copy that is read at
 * open and written back by skein_map_flush.
 *
 * The handle is borrowed and must stay open until the map is closed. Unless noted otherwise, every
 * function runs in a fiber and suspends until its operation is complete. A range outside the map
 * fails with -SKEIN_EINVALID.
 *
 * A store through the address into a hole raises SIGBUS if the disk is full, so call
 * skein_file_allocate for the range first.
 */

struct skein_map;

enum skein_map_advice {
    SKEIN_MAP_NORMAL,
    SKEIN_MAP_SEQUENTIAL, /* read ahead aggressively, and evict pages after use */
    SKEIN_MAP_RANDOM,     /* do not read ahead */
    SKEIN_MAP_WILL_NEED,  /* begin to read the range */
    SKEIN_MAP_DONT_NEED   /* the range may be evicted; writes are kept in the file */
};

/*
 * skein_map_open - map @bytes (at least 1) of a file from @offset, a multiple of 4096. @flags is
 * SKEIN_FILE_RDONLY or SKEIN_FILE_RDWR, as the handle was opened.
 * **Returns** 0; -EACCES; -EINVAL; -EBADF; -ENOMEM if address space or memory runs out;
 * -SKEIN_ETOOBIG if a copy of more than 1 GiB would be needed.
 */
int skein_map_open(struct skein_map **out_map, int handle, uint64_t offset, uint64_t bytes,
                   uint32_t flags) SKEIN_MUST_CHECK;

/*
 * skein_map_close - unmap the file. Unflushed writes reach it eventually, unless the map is a copy.
 */
void skein_map_close(struct skein_map *map);

/* skein_map_data - get the address of the first mapped byte. Does not suspend. */
void *skein_map_data(const struct skein_map *map);

/*
 * skein_map_load - bring a range into memory.
 * **Returns** 0; -ENODATA if the file ends within the range; -EIO if the disk failed.
 */
int skein_map_load(struct skein_map *map, uint64_t offset, uint64_t bytes) SKEIN_MUST_CHECK;

/*
 * skein_map_read - copy bytes out of the map.
 * **Returns** the number copied, which is smaller than @count at the end of the file.
 */
ssize_t skein_map_read(struct skein_map *map, uint64_t offset, void *data,
                       size_t count) SKEIN_MUST_CHECK;

/*
 * skein_map_write - copy bytes into the map, extending the file if needed.
 * **Returns** 0; -EBADF if the map is read-only.
 */
int skein_map_write(struct skein_map *map, uint64_t offset, const void *data,
                    size_t count) SKEIN_MUST_CHECK;

/* skein_map_flush - make a range durable. */
int skein_map_flush(struct skein_map *map, uint64_t offset, uint64_t bytes) SKEIN_MUST_CHECK;

/* skein_map_advise - tell the kernel how a range will be used. */
int skein_map_advise(struct skein_map *map, uint64_t offset, uint64_t bytes,
                     enum skein_map_advice advice) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
