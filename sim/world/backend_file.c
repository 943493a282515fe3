/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <string.h>
#include <sys/inotify.h>

#include "core/backend/io_storage.h"
#include "base/amount.h"
#include "sim/world/backend.h"
#include "sim/world/disk.h"
#include "sim/world/story.h"

#define DIRECT_ALIGN 4096u
/* Healing a slow disk does not speed up an operation that has begun. */
#define LATENCY_NS_MAX (5 * SECOND_NS)

bool
sim_is_file_op(enum backend_op_kind kind)
{
    return (kind <= BACKEND_LOCK && kind != BACKEND_CLOSE) || kind >= BACKEND_ALIGNMENT;
}

static uint64_t
copy_ns(struct sim_op *sop)
{
    const struct backend_op *op = sop->op;
    struct sim_host *host = sop->host;
    struct sim_disk_faults *faults = host->disk ? sim_disk_faults(host->disk) : NULL;
    if (!faults || !faults->copy_bytes_per_second ||
        (op->kind != BACKEND_READ && op->kind != BACKEND_WRITE))
        return 0;
    const struct sim_handle *file = sim_handle_get(&host->backend, op->handle, SIM_HANDLE_FILE);
    char path[256] = "";
    if (file)
        sim_disk_path_of(host->disk, file->inode, path, sizeof path);
    if (!strstr(path, "checkpoint-"))
        return 0;
    if (faults->copy_busy_until_ns < host->world->now_ns)
        faults->copy_busy_until_ns = host->world->now_ns;
    uint64_t bytes = 0;
    struct skein_stat stat = {0};
    for (int i = 0; i < op->iov_count; i++)
        bytes += op->iov[i].iov_len;
    if (op->kind == BACKEND_READ && sim_disk_stat(host->disk, path, &stat) == 0 &&
        op->offset + bytes > stat.size_bytes)
        bytes = amount_less(stat.size_bytes, op->offset);
    faults->copy_busy_until_ns += bytes * SECOND_NS / faults->copy_bytes_per_second;
    return faults->copy_busy_until_ns - host->world->now_ns;
}

uint64_t
sim_file_latency_ns(struct sim_op *sop)
{
    struct sim_world *world = sop->host->world;
    struct backend_op *op = sop->op;
    bool durable =
        op->kind == BACKEND_SYNC || (op->kind == BACKEND_WRITE && (op->flags & SKEIN_FILE_DSYNC));
    uint64_t latency_ns = durable ? sim_draw(world, 80000, 400000) : sim_draw(world, 5000, 60000);
    bool is_steady = sop->host->disk && sim_disk_faults(sop->host->disk)->is_steady;
    if (!is_steady && sim_chance(world, 10))
        latency_ns += sim_draw(world, 0, 20 * MS_NS);
    const struct sim_handle *file =
        sim_handle_get(&sop->host->backend, op->handle, SIM_HANDLE_FILE);
    if (op->kind == BACKEND_SYNC && file)
        sop->sync = sim_disk_sync_begin(sop->host->disk, file->inode, op->offset, op->bytes);
    if (sop->host->disk) {
        const struct sim_disk_faults *faults = sim_disk_faults(sop->host->disk);
        if (faults->is_hung)
            return 3600 * SECOND_NS;
        latency_ns *= faults->slow_factor;
        latency_ns += durable ? faults->sync_delay_ns : 0;
        latency_ns += faults->delay ? faults->delay(faults->owner, op) : 0;
    }
    return (latency_ns < LATENCY_NS_MAX ? latency_ns : LATENCY_NS_MAX) + copy_ns(sop);
}

static bool
is_aligned(const struct backend_op *op)
{
    bool aligned = op->offset % DIRECT_ALIGN == 0;
    for (int v = 0; v < op->iov_count; v++) {
        aligned = aligned && op->iov[v].iov_len % DIRECT_ALIGN == 0;
        aligned = aligned && (uintptr_t)op->iov[v].iov_base % DIRECT_ALIGN == 0;
    }
    return aligned;
}

static bool
is_in_range(const struct backend_op *op)
{
    return backend_op_in_range(op) && backend_op_bytes(op) <= INT64_MAX - op->offset;
}

static int64_t
perform_open(struct sim_op *sop)
{
    struct backend_op *op = sop->op;
    struct sim_inode *inode;
    int rc = sim_disk_lookup(sop->host->disk, op->path, op->flags, &inode);
    if (rc < 0)
        return rc;
    int handle = sim_handle_new(&sop->host->backend, SIM_HANDLE_FILE);
    if (handle < 0) {
        sim_disk_release(sop->host->disk, inode, false);
        return handle;
    }
    struct sim_handle *file = sim_handle_get(&sop->host->backend, handle, SIM_HANDLE_FILE);
    file->inode = inode;
    file->flags = op->flags;
    return handle;
}

static int64_t
perform_write(struct sim_op *sop, struct sim_handle *file, uint32_t block_per_mille, bool durable)
{
    struct backend_op *op = sop->op;
    struct sim_disk *disk = sop->host->disk;
    uint32_t direct = op->flags & STORAGE_UNALIGNED ? 0 : file->flags & SKEIN_FILE_DIRECT;
    uint32_t flags = (durable ? op->flags & SKEIN_FILE_DSYNC : 0) | direct;
    if (!(file->flags & SKEIN_FILE_RDWR))
        return -EBADF;
    if (!is_in_range(op) || (direct && !is_aligned(op)))
        return -EINVAL;
    return sim_disk_write(disk, file->inode, op->iov, op->iov_count, op->offset, flags,
                          block_per_mille);
}

static int
perform_lock(struct sim_op *sop, struct sim_handle *file)
{
    struct sim_inode *named;
    int rc = file->locked ? 0 : sim_disk_lock(file->inode);
    file->locked = rc == 0;
    if (rc < 0 || !sop->op->path)
        return rc;
    rc = sim_disk_lookup(sop->host->disk, sop->op->path, SKEIN_FILE_RDONLY, &named);
    if (rc < 0)
        return rc;
    rc = named == file->inode ? 0 : -ENOENT;
    sim_disk_release(sop->host->disk, named, false);
    return rc;
}

static int
perform_allocate(struct sim_op *sop, struct sim_handle *file)
{
    const struct backend_op *op = sop->op;
    if (op->bytes == 0 || op->bytes > INT64_MAX || op->offset > INT64_MAX)
        return -EINVAL;
    if (!(file->flags & SKEIN_FILE_RDWR))
        return -EBADF;
    if (op->offset + op->bytes > INT64_MAX)
        return -EFBIG;
    return sim_disk_allocate(sop->host->disk, file->inode, op->offset, op->bytes, op->flags);
}

/* A BACKEND_MAP without bytes ends a map (core/io/io_file_map.c). */
static int
perform_map(struct sim_op *sop)
{
    const struct backend_op *op = sop->op;
    const struct sim_handle *file =
        sim_handle_get(&sop->host->backend, op->handle, SIM_HANDLE_FILE);
    if (op->bytes == 0) {
        sim_disk_unmap(sop->host->disk, op->iov->iov_base);
        return 0;
    }
    if (!file)
        return -EBADF;
    if (op->flags & ~file->flags & SKEIN_FILE_RDWR)
        return -EACCES;
    return sim_disk_map(sop->host->disk, file->inode, op);
}

static int
fail_on_purpose(struct sim_op *sop, const struct sim_handle *file, const char *what)
{
    struct sim_host *host = sop->host;
    SIM_TRACE_TOLD(&host->world->trace, host->number, what, sop->op->offset, 0, 0, "in %s",
                   sim_disk_name_of(host->disk, file->inode));
    return -EIO;
}

static int64_t
perform_on_handle(struct sim_op *sop)
{
    struct backend_op *op = sop->op;
    struct sim_disk *disk = sop->host->disk;
    struct sim_world *world = sop->host->world;
    const struct sim_disk_faults *faults = sim_disk_faults(disk);
    struct sim_handle *file = sim_handle_get(&sop->host->backend, op->handle, SIM_HANDLE_FILE);
    if (!file)
        return -EBADF;
    if ((op->kind == BACKEND_READ || op->kind == BACKEND_WRITE) && !backend_op_in_range(op))
        return -EINVAL;
    if (op->kind == BACKEND_READ) {
        if (!is_in_range(op) || ((file->flags & SKEIN_FILE_DIRECT) && !is_aligned(op)))
            return -EINVAL;
        if (sim_chance(world, faults->read_error_per_mille)) {
            return fail_on_purpose(sop, file, "disk.read-error");
        }
        return sim_disk_read(disk, file->inode, op->iov, op->iov_count, op->offset);
    }
    if (op->kind == BACKEND_WRITE) {
        if (faults->next_write_fails || sim_chance(world, faults->write_error_per_mille)) {
            sim_disk_faults(disk)->next_write_fails = false;
            perform_write(sop, file, (uint32_t)sim_draw(world, 0, 1000), false);
            return fail_on_purpose(sop, file, "disk.write-error");
        }
        return perform_write(sop, file, 1000, true);
    }
    if (op->kind == BACKEND_SYNC) {
        if (sim_chance(world, faults->sync_error_per_mille)) {
            sim_disk_sync_failed(disk, file->inode, sop->sync);
            return fail_on_purpose(sop, file, "disk.sync-error");
        }
        sim_disk_sync_end(disk, file->inode, sop->sync);
        return 0;
    }
    if (op->kind == BACKEND_LOCK)
        return perform_lock(sop, file);
    if (op->kind == BACKEND_ALLOCATE)
        return perform_allocate(sop, file);
    if (op->kind == BACKEND_STAT) {
        sim_inode_stat(file->inode, op->stat);
        return 0;
    }
    if (op->kind == BACKEND_ALIGNMENT) {
        *op->alignment = (struct skein_file_alignment){DIRECT_ALIGN, DIRECT_ALIGN};
        return 0;
    }
    skein_assert(op->kind == BACKEND_TRUNCATE);
    if (!(file->flags & SKEIN_FILE_RDWR) || op->bytes > INT64_MAX)
        return -EINVAL;
    sim_disk_truncate(disk, file->inode, op->bytes);
    return 0;
}

static int64_t
perform_on_watch(struct sim_op *sop)
{
    struct backend_op *op = sop->op;
    struct sim_backend *backend = &sop->host->backend;
    if (op->kind == BACKEND_WATCH_OPEN) {
        int handle = sim_handle_new(backend, SIM_HANDLE_WATCH);
        if (handle >= 0)
            sim_handle_get(backend, handle, SIM_HANDLE_WATCH)->watch =
                sim_watch_open(sop->host->disk);
        return handle;
    }
    struct sim_handle *found = sim_handle_get(backend, op->handle, SIM_HANDLE_WATCH);
    if (!found)
        return -EBADF;
    if (op->kind == BACKEND_WATCH_ADD)
        return sim_watch_add(found->watch, op->path, op->flags);
    if (op->kind == BACKEND_WATCH_REMOVE)
        return sim_watch_remove(found->watch, (int)op->offset);
    return sim_watch_read(found->watch, op->iov);
}

void
sim_file_close(struct sim_host *host, struct sim_handle *file)
{
    if (file->flags & SKEIN_FILE_RDWR)
        sim_watch_tell(host->disk, file->inode, IN_CLOSE_WRITE);
    sim_disk_release(host->disk, file->inode, file->locked);
}

static int
intercept(struct sim_op *sop)
{
    struct sim_disk *disk = sop->host->disk;
    const struct sim_disk_faults *faults = sim_disk_faults(disk);
    int rc = faults->intercept ? faults->intercept(faults->owner, sop->op) : 0;
    if (rc == 0 || sop->op->kind != BACKEND_SYNC)
        return rc;
    struct sim_handle *file = sim_handle_get(&sop->host->backend, sop->op->handle, SIM_HANDLE_FILE);
    if (file)
        sim_disk_sync_failed(disk, file->inode, sop->sync);
    return rc;
}

int64_t
sim_file_perform(struct sim_op *sop)
{
    struct backend_op *op = sop->op;
    struct sim_disk *disk = sop->host->disk;
    if (op->kind == BACKEND_SEND_FILE)
        return -EOPNOTSUPP;
    if (op->kind == BACKEND_MAP)
        return perform_map(sop);
    if (!disk)
        return -EROFS;
    if (op->kind >= BACKEND_WATCH_OPEN)
        return perform_on_watch(sop);
    if (op->kind == BACKEND_SPACE)
        return sim_disk_space(disk, op->path, op->space);
    int rc = intercept(sop);
    if (rc < 0)
        return rc;
    if (op->kind == BACKEND_OPEN)
        return perform_open(sop);
    if (op->kind == BACKEND_STAT && op->path)
        return sim_disk_stat(disk, op->path, op->stat);
    if (op->kind == BACKEND_RENAME)
        return sim_disk_rename(disk, op->path, op->path2);
    if (op->kind == BACKEND_LINK)
        return sim_disk_link(disk, op->path, op->path2);
    if (op->kind == BACKEND_UNLINK)
        return sim_disk_unlink(disk, op->path, (op->flags & SKEIN_FILE_DIRECTORY) != 0);
    if (op->kind == BACKEND_MKDIR)
        return sim_disk_mkdir(disk, op->path);
    if (op->kind == BACKEND_LIST)
        return sim_disk_list(disk, op->path, op->names, sop->host->arena);
    return perform_on_handle(sop);
}

void
sim_file_cut(struct sim_op *sop)
{
    struct sim_world *world = sop->host->world;
    struct backend_op *op = sop->op;
    if (op->kind == BACKEND_READ || op->kind == BACKEND_LIST || op->kind == BACKEND_STAT ||
        op->kind == BACKEND_LOCK || op->kind == BACKEND_OPEN ||
        (op->kind >= BACKEND_ALIGNMENT && op->kind != BACKEND_LINK) || !sop->host->disk)
        return;
    struct sim_handle *file = sim_handle_get(&sop->host->backend, op->handle, SIM_HANDLE_FILE);
    if (op->kind == BACKEND_WRITE) {
        /* What has arrived may lie in a cache still: to be read by the next process, and lost with
         * the power. */
        uint32_t torn_per_mille = sim_disk_faults(sop->host->disk)->torn_per_mille;
        uint32_t block_per_mille = (uint32_t)sim_draw(world, 0, 4) * 250;
        bool durable = sim_chance(world, 500);
        if (sim_chance(world, torn_per_mille)) { /* whole in the cache, which tears it */
            block_per_mille = 1000;
            durable = false;
        }
        sim_story_cut(sop, block_per_mille < 1000 ? "some or all blocks of" : NULL);
        if (file)
            perform_write(sop, file, block_per_mille, durable);
        return;
    }
    bool is_done = sim_chance(world, 500);
    sim_story_cut(sop, is_done ? NULL : "the effect of");
    if (is_done)
        sim_file_perform(sop);
}
