/* SPDX-License-Identifier: Apache-2.0 */
#include "app/backup/snapshot/internal.h"

#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <sys/statfs.h>

#include "app/backup/snapshot/pipe.h"
#include "app/backup/snapshot/rdb.h"
#include "core/io/space.h"
#include "kv/machine/keyspace/keyspace.h"
#include "kv/rdb/rdb.h"
#include "replica/snapshot/backup_size.h"
#include "skein/file.h"
#include "table/disk_size.h"

/* An RDB file is compressed, but hardly ever by more than this factor. */
#define RDB_FACTOR 32u
#define ROW_HEAD_BYTES 8u
#define BTRFS_MAGIC 0x9123683eu
#define ZFS_MAGIC 0x2fc12fc1u

struct measuring {
    struct kv_import_visitor visitor;
    struct table_disk_size table;
    uint64_t checkpoint_bytes;
};

static bool
add_key(struct kv_import_visitor *visitor, struct keyspace *keys, struct kv_arg name, size_t offset)
{
    struct measuring *job = BASE_CONTAINER_OF(visitor, struct measuring, visitor);
    const struct table_ops *ops = keys->table->ops;
    struct bytes key, value;
    /* Start at 'g', because the rows that sort earlier belong to no key, and stay in the table from
     * one key to the next. */
    struct table_cursor *cursor = ops->cursor_open(keys->table, NULL, "g", 1);
    while (ops->cursor_next(cursor, &key, &value) == 0) {
        table_disk_size_add_row(&job->table, key.count, value.count);
        job->checkpoint_bytes += ROW_HEAD_BYTES + key.count + value.count;
    }
    ops->cursor_close(cursor);
    return true;
}

static void
ignore_module(void *owner, const struct rdb_module_data *data)
{
}

static uint64_t
measure_rdb(const struct backup_restore *target)
{
    static const struct rdb_module_skipper skipper = {ignore_module};
    struct measuring job = {{add_key, .yield = snapshot_yield, .skipper = &skipper}};
    struct kv_import import = {0};
    char why[512];
    int rc = snapshot_read_rdb(target->path, 1, &job.visitor, &import, why);
    kv_import_close(&import);
    if (rc < 0)
        return 0;
    return target->table_ops ? job.table.bytes : job.checkpoint_bytes;
}

/* **Returns** the disk space that the restore needs, or 0 without measuring if it certainly fits
 * into @free_bytes. */
static uint64_t
needed_bytes(const struct backup_restore *target, uint64_t file_bytes, uint64_t free_bytes)
{
    if (snapshot_is_rdb(target->path))
        return free_bytes / RDB_FACTOR >= file_bytes ? 0 : measure_rdb(target);
    if (!target->table_ops)
        return file_bytes;
    if (free_bytes / TABLE_DISK_SIZE_FACTOR_MAX >= file_bytes)
        return 0;
    return backup_table_bytes(target->path, target->progress);
}

static bool
may_compress(const char *dir)
{
    struct statfs status;
    return statfs(dir, &status) == 0 &&
           ((uint32_t)status.f_type == BTRFS_MAGIC || (uint32_t)status.f_type == ZFS_MAGIC);
}

bool
snapshot_has_room(const struct backup_restore *target, struct progress_bar *bar)
{
    struct backend_space space;
    struct skein_stat stat;
    char path[4096];
    snprintf(path, sizeof path, "%s", target->data_dir);
    const char *dir = skein_file_stat(path, &stat) == 0 ? path : dirname(path);
    if (file_space(dir, &space) < 0 || space.total_bytes == 0 ||
        skein_file_stat(target->path, &stat) < 0)
        return true;
    if (!snapshot_is_rdb(target->path) && snapshot_pipe_shares_disk(dir))
        space.free_bytes += stat.size_bytes;
    uint64_t bytes = needed_bytes(target, stat.size_bytes, space.free_bytes);
    progress_bar_clear(bar);
    if (bytes <= space.free_bytes)
        return true;
    bool tries = may_compress(dir);
    fprintf(stderr,
            "skein snapshot: %s%s: the disk lacks at least %" PRIu64
            " MiB: the restored %s needs %" PRIu64 " MiB, and %" PRIu64 " MiB are free; %s\n",
            tries ? "warning: " : "", target->data_dir, ((bytes - space.free_bytes) >> 20) + 1,
            target->table_ops ? "table" : "state", (bytes >> 20) + 1, space.free_bytes >> 20,
            tries ? "trying anyway, because the file system may compress it"
                  : "nothing was written; enlarge the disk or free some space, and restore again");
    return tries;
}
