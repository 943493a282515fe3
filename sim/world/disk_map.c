/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Mapped files. While a file is mapped, a real file in memory, its view, has the same content, and
 * the maps are real maps of that. The disk cannot see a store into a map, so it compares the view
 * with its blocks whenever it is about to use them.
 */
#include <errno.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/amount.h"
#include "sim/world/disk_internal.h"

struct sim_map {
    struct skein_list link;
    struct sim_inode *inode; /* a reference */
    void *data;
    uint64_t offset, bytes;
    bool is_writable;
};

static void
require(bool has_worked)
{
    if (!has_worked)
        base_die(__FILE__, __LINE__,
                 "the simulator lacks the memory or a descriptor for a mapped file");
}

void
view_absorb(struct sim_disk *disk, struct sim_inode *inode, uint64_t offset, uint64_t end)
{
    if (inode->writable_map_count == 0)
        return;
    struct stand_in *left = stand_in_leave();
    uint8_t *data = block_new_data(disk);
    off_t at = (off_t)(offset - offset % SIM_BLOCK_BYTES);
    while ((at = lseek(inode->view, at, SEEK_DATA)) >= 0 && (uint64_t)at < end) {
        ssize_t count = pread(inode->view, data,
                              amount_min(SIM_BLOCK_BYTES, inode->size_bytes - (uint64_t)at), at);
        require(count > 0);
        block_store(disk, inode, (uint64_t)at / SIM_BLOCK_BYTES, data, (size_t)count);
        at += count;
    }
    block_free_data(disk, data);
    stand_in_return(left);
}

void
view_show(const struct sim_inode *inode, const struct sim_block *block)
{
    static const uint8_t zeros[SIM_BLOCK_BYTES];
    if (inode->map_count == 0)
        return;
    struct stand_in *left = stand_in_leave();
    if (block) {
        uint64_t at = block->index * SIM_BLOCK_BYTES;
        size_t count = amount_min(SIM_BLOCK_BYTES, amount_less(inode->size_bytes, at));
        require(pwrite(inode->view, block->data ? block->data : zeros, count, (off_t)at) ==
                (ssize_t)count);
    } else {
        require(ftruncate(inode->view, (off_t)inode->size_bytes) == 0);
    }
    stand_in_return(left);
}

static void
view_acquire(struct sim_inode *inode)
{
    if (inode->map_count++ > 0)
        return;
    inode->view = memfd_create("skein-sim-map", MFD_CLOEXEC);
    view_show(inode, NULL);
    for (size_t i = 0; i < inode->block_count; i++)
        if (inode->blocks[i].data)
            view_show(inode, &inode->blocks[i]);
}

static void
view_release(struct sim_inode *inode)
{
    if (--inode->map_count == 0)
        close(inode->view);
}

int
sim_disk_map(struct sim_disk *disk, struct sim_inode *inode, const struct backend_op *op)
{
    bool is_writable = op->flags & SKEIN_FILE_RDWR;
    if (inode->is_directory)
        return -EOPNOTSUPP;
    view_acquire(inode);
    void *data = mmap(NULL, op->bytes, PROT_READ | (is_writable ? PROT_WRITE : 0), MAP_SHARED,
                      inode->view, (off_t)op->offset);
    if (data == MAP_FAILED) {
        int rc = -errno;
        view_release(inode);
        return rc;
    }
    struct sim_map *map = mem_alloc(sizeof(*map));
    *map = (struct sim_map){{0}, inode, data, op->offset, op->bytes, is_writable};
    list_push_back(&disk->maps, &map->link);
    inode->refs++;
    inode->writable_map_count += is_writable;
    op->iov->iov_base = data;
    return 0;
}

static void
map_close(struct sim_disk *disk, struct sim_map *map)
{
    view_absorb(disk, map->inode, map->offset, map->offset + map->bytes);
    munmap(map->data, map->bytes);
    map->inode->writable_map_count -= map->is_writable;
    view_release(map->inode);
    inode_unref(disk, map->inode);
    list_remove(&map->link);
    mem_free(map);
}

void
sim_disk_unmap(struct sim_disk *disk, const void *data)
{
    list_for_each_safe (link, &disk->maps)
        if (LIST_ENTRY(link, struct sim_map, link)->data == data)
            map_close(disk, LIST_ENTRY(link, struct sim_map, link));
}

void
maps_close(struct sim_disk *disk)
{
    list_for_each_safe (link, &disk->maps)
        map_close(disk, LIST_ENTRY(link, struct sim_map, link));
}
