/* SPDX-License-Identifier: Apache-2.0 */
/* Writes a backup to a local file. It is written as PATH.part, synced and renamed, so a crash never
 * leaves an incomplete backup at PATH. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "disk/explain.h"
#include "replica/snapshot/backup.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/shard.h"

#define PIECE_BYTES ((size_t)256 << 10)
#define PATH_BYTES 4096

struct save {
    struct host *host;
    uint64_t deadline_ns;
    int handle;
    uint64_t at;
    struct replica_backup_file files[CHECKPOINT_SET_MAX];
    uint64_t sizes[CHECKPOINT_SET_MAX];
    uint8_t piece[PIECE_BYTES];
};

static int
copy_file(struct save *save, const struct replica_backup_file *file)
{
    int rc = 0;
    for (uint64_t from = 0; from < file->bytes && rc == 0;) {
        uint64_t left = file->bytes - from;
        size_t wanted = left < PIECE_BYTES ? (size_t)left : PIECE_BYTES;
        ssize_t got = skein_file_pread(file->handle, save->piece, wanted, from);
        if (save->host->ending)
            return -SKEIN_ECLOSED;
        if (skein_now_ns() >= save->deadline_ns)
            return -SKEIN_ETIMEDOUT;
        if (got <= 0)
            return got < 0 ? (int)got : -SKEIN_EEOF;
        rc = skein_file_pwrite(save->handle, save->piece, (size_t)got, save->at, 0);
        from += (uint64_t)got;
        save->at += (uint64_t)got;
    }
    return rc;
}

static int
save_all(struct save *save)
{
    uint32_t count = save->host->group_count;
    int rc = replica_backup_groups(save->host->groups, count, save->deadline_ns, save->files);
    if (rc < 0)
        return rc;
    save->at = count > 1 ? CHECKPOINT_SET_HEAD_BYTES : 0;
    for (uint32_t group = 0; group < count; group++) {
        save->sizes[group] = save->files[group].bytes;
        if (rc == 0)
            rc = copy_file(save, &save->files[group]);
        replica_backup_close(save->host->groups[group], &save->files[group]);
    }
    if (rc == 0 && count > 1) {
        checkpoint_set_head(save->piece, save->sizes, count);
        rc = skein_file_pwrite(save->handle, save->piece, CHECKPOINT_SET_HEAD_BYTES, 0, 0);
    }
    return rc == 0 ? skein_file_sync(save->handle, 0) : rc;
}

static int
save_to(struct save *save, const char *path, char out_why[512])
{
    char part[PATH_BYTES];
    int count = snprintf(part, sizeof part, "%s.part", path);
    if (count >= PATH_BYTES)
        return disk_explain(-ENAMETOOLONG, "cannot write the backup", path, out_why);
    save->handle =
        skein_file_open(part, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC, 0600);
    if (save->handle < 0)
        return disk_explain(save->handle, "cannot create the backup", part, out_why);
    int rc = save_all(save);
    skein_close(save->handle);
    if (rc == 0)
        rc = skein_file_rename_durable(part, path);
    if (rc == 0)
        return 0;
    skein_shield(true); /* otherwise the unlink would fail in a cancelled fiber */
    (void)!skein_file_unlink(part, 0);
    skein_shield(false);
    if (rc == -SKEIN_EMOVED) {
        snprintf(out_why, 512,
                 "the cluster is partitioned, and a backup of this replica would lack the data of "
                 "the partitions");
        return rc;
    }
    return disk_explain(rc, "cannot write the backup", path, out_why);
}

int
replica_backup_save(struct replica *any, const char *path, uint64_t deadline_ns, char out_why[512])
{
    struct host *host = any->host;
    if (host->group_count > CHECKPOINT_SET_MAX) {
        snprintf(out_why, 512, "a backup holds %u groups at most, and there are %u",
                 CHECKPOINT_SET_MAX, host->group_count);
        return -SKEIN_ETOOBIG;
    }
    if (host->stopping) {
        snprintf(out_why, 512, "this node is stopping");
        return -SKEIN_ECLOSED;
    }
    struct save *save = mem_zalloc(sizeof *save);
    save->host = host;
    save->deadline_ns = deadline_ns;
    host->requests.local_count++; /* makes replica_stop wait for this backup */
    int rc = save_to(save, path, out_why);
    mem_free(save);
    if (--host->requests.local_count == 0)
        skein_wake_all(&host->requests.idle_wake);
    return rc;
}
