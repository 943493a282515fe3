/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The file `newest`: a copy of the header of the segment that is being written. A log whose last
 * segments were deleted looks like an intact shorter log, and only this file shows the loss.
 */
#include <errno.h>
#include <stdio.h>

#include "base/mem.h"
#include "disk/explain.h"
#include "disk/wal/wal_int.h"
#include "skein/error.h"
#include "skein/file.h"

static const char *
newest_path(const struct wal *wal, char out_path[WAL_PATH_BYTES])
{
    snprintf(out_path, WAL_PATH_BYTES, "%s/newest", wal->dir);
    return out_path;
}

int
wal_newest_read(const struct wal *wal, uint32_t *out_number, char out_why[512])
{
    char path[WAL_PATH_BYTES];
    struct wal_header header;
    uint32_t version;
    *out_number = 0;
    int handle = skein_file_open(newest_path(wal, path), SKEIN_FILE_RDONLY | SKEIN_FILE_DIRECT, 0);
    if (handle < 0)
        return handle == -ENOENT ? 0 : disk_explain(handle, "cannot open", path, out_why);
    uint8_t *block = mem_alloc_aligned(WAL_BLOCK_BYTES, WAL_BLOCK_BYTES);
    ssize_t got = skein_file_pread(handle, block, WAL_BLOCK_BYTES, 0);
    (void)skein_close(handle);
    /* A crash during its creation leaves any content, which proves nothing. */
    if (got == WAL_BLOCK_BYTES && wal_header_decode(block, &header, &version) == 0)
        *out_number = header.segment;
    mem_free(block);
    return got < 0 ? disk_explain((int)got, "cannot read", path, out_why) : 0;
}

int
wal_newest_explain(const struct wal *wal, uint32_t newest, char out_why[512])
{
    char path[WAL_PATH_BYTES];
    wal_path(wal, newest, "", path);
    snprintf(out_why, 512,
             "the log reached %.300s, but its last segments are missing: put them back, or delete "
             "the file `newest` there to accept the loss of their writes",
             path);
    return -SKEIN_ECORRUPT;
}

int
wal_newest_open(struct wal *wal)
{
    char path[WAL_PATH_BYTES];
    skein_assert(wal->newest_handle < 0);
    int handle = skein_file_open(newest_path(wal, path),
                                 SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_DIRECT, 0600);
    if (handle < 0)
        return handle;
    wal->newest_handle = handle;
    return 0;
}

int
wal_newest_write(struct wal *wal)
{
    struct wal_header header = {.identity = wal->options.identity,
                                .segment = wal->active.number,
                                .generation = wal->active.generation,
                                .segment_bytes =
                                    (uint64_t)wal->active.block_count * WAL_BLOCK_BYTES};
    /* Headers differ only in their first sector, so overwriting one in place is atomic. */
    uint8_t *block = mem_alloc_aligned(WAL_BLOCK_BYTES, WAL_BLOCK_BYTES);
    wal_header_encode(block, &header);
    int rc = skein_file_pwrite(wal->newest_handle, block, WAL_BLOCK_BYTES, 0, SKEIN_FILE_DSYNC);
    mem_free(block);
    return rc;
}

int
wal_newest_remove(const struct wal *wal)
{
    char path[WAL_PATH_BYTES];
    int rc = skein_file_unlink(newest_path(wal, path), 0);
    return rc == 0 || rc == -ENOENT ? skein_file_sync_directory(wal->dir) : rc;
}
