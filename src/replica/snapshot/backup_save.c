/* SPDX-License-Identifier: Apache-2.0 */
/* Writes a backup to a local file. It is written as PATH.part, synced and renamed, so a crash never
 * leaves an incomplete backup at PATH. Direct I/O keeps it out of the page cache, where it would
 * evict a table on disk, and from where one long sync would stall the log. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "base/list.h"
#include "base/mem.h"
#include "disk/explain.h"
#include "replica/snapshot/backup_sink.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/file.h"

#define BUFFER_BYTES ((size_t)1 << 20)
#define ALIGNMENT_BYTES ((size_t)4096)
/* A disk with a large cache would otherwise have all the work left for the last sync. */
#define SYNC_BYTES (UINT64_C(32) << 20)
#define PATH_BYTES 4096

struct file_sink {
    struct backup_sink base;
    int handle, failure;
    uint64_t written_bytes;
    uint8_t *buffer;
    size_t count;
};

static void
flush(struct file_sink *file)
{
    size_t padded = (file->count + ALIGNMENT_BYTES - 1) / ALIGNMENT_BYTES * ALIGNMENT_BYTES;
    skein_assert(file->failure == 0 && file->count > 0);
    memset(file->buffer + file->count, 0, padded - file->count);
    file->failure = skein_file_pwrite(file->handle, file->buffer, padded, file->written_bytes, 0);
    file->written_bytes += file->count;
    file->count = 0;
    if (file->failure == 0 && file->written_bytes % SYNC_BYTES == 0)
        file->failure = skein_file_sync(file->handle, SKEIN_FILE_DATA_ONLY);
}

static int
write_file(struct backup_sink *sink, const void *data, size_t count)
{
    struct file_sink *file = BASE_CONTAINER_OF(sink, struct file_sink, base);
    for (size_t at = 0; at < count && file->failure == 0;) {
        size_t taken = amount_min(count - at, BUFFER_BYTES - file->count);
        memcpy(file->buffer + file->count, (const uint8_t *)data + at, taken);
        file->count += taken;
        at += taken;
        if (file->count == BUFFER_BYTES)
            flush(file);
    }
    return file->failure;
}

static void
finish(struct file_sink *file)
{
    if (file->count > 0)
        flush(file);
    if (file->failure == 0)
        file->failure = skein_file_truncate(file->handle, file->written_bytes);
    if (file->failure == 0)
        file->failure = skein_file_sync(file->handle, 0);
}

int
backup_fill_file(const char *path, const char *name, backup_make_fn *make, void *arg,
                 char out_why[512])
{
    struct file_sink file = {.base = {.write = write_file, .is_local = true}};
    file.handle = skein_file_open(
        path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC | SKEIN_FILE_DIRECT, 0600);
    if (file.handle < 0)
        return disk_explain(file.handle, "cannot create the backup", path, out_why);
    file.buffer = mem_alloc_aligned(ALIGNMENT_BYTES, BUFFER_BYTES);
    int rc = -SKEIN_EAGAIN;
    for (int i = 0; rc == -SKEIN_EAGAIN && i < BACKUP_ATTEMPT_COUNT; i++) {
        file.written_bytes = file.count = 0;
        out_why[0] = '\0';
        rc = make(arg, &file.base, out_why);
    }
    if (rc == 0)
        finish(&file);
    mem_free(file.buffer);
    skein_close(file.handle);
    return file.failure < 0 ? disk_explain(file.failure, "cannot write the backup", name, out_why)
                            : rc;
}

int
backup_save(const char *path, backup_make_fn *make, void *arg, char out_why[512])
{
    char part[PATH_BYTES];
    if (snprintf(part, sizeof part, "%s.part", path) >= PATH_BYTES)
        return disk_explain(-ENAMETOOLONG, "cannot write the backup", path, out_why);
    int rc = backup_fill_file(part, path, make, arg, out_why);
    if (rc == 0 && (rc = skein_file_rename_durable(part, path)) < 0)
        disk_explain(rc, "cannot write the backup", path, out_why);
    if (rc < 0) {
        skein_shield(true); /* otherwise the unlink would fail in a cancelled fiber */
        (void)!skein_file_unlink(part, 0);
        skein_shield(false);
    }
    return rc;
}
