/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/world/disk.h"

#include <errno.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "sim/world/disk_internal.h"

struct sim_disk *
sim_disk_open(struct sim_world *world)
{
    struct sim_disk *disk = mem_zalloc(sizeof(*disk));
    disk->world = world;
    disk->next_stamp = 1;
    disk->faults.slow_factor = 1;
    disk->root = inode_new(disk, true, "/");
    list_init(&disk->watches);
    list_init(&disk->maps);
    struct prng source = world->random;
    prng_init(&disk->random, prng_next(&source));
    return disk;
}

void
sim_disk_close(struct sim_disk *disk)
{
    if (!disk)
        return;
    names_forget(disk);
    inode_unref(disk, disk->root);
    while (disk->free_blocks) {
        uint8_t *data = disk->free_blocks;
        memcpy(&disk->free_blocks, data, sizeof(disk->free_blocks));
        mem_free(data);
    }
    mem_free(disk->changes);
    mem_free(disk);
}

void
sim_disk_wipe(struct sim_disk *disk)
{
    names_forget(disk);
    inode_unref(disk, disk->root);
    disk->root = inode_new(disk, true, "/");
}

struct sim_disk_faults *
sim_disk_faults(struct sim_disk *disk)
{
    return &disk->faults;
}

const struct sim_disk_stats *
sim_disk_stats(const struct sim_disk *disk)
{
    return &disk->stats;
}

uint64_t
sim_disk_used_bytes(const struct sim_disk *disk)
{
    return disk->block_count * SIM_BLOCK_BYTES;
}

struct sim_inode *
inode_new(struct sim_disk *disk, bool is_directory, const char *path)
{
    struct sim_inode *inode = mem_zalloc(sizeof(*inode));
    inode->number = ++disk->next_inode;
    inode->refs = 1;
    inode->path = mem_strdup(path);
    inode->is_directory = is_directory;
    inode_touch(disk, inode);
    return inode;
}

void
inode_touch(const struct sim_disk *disk, struct sim_inode *inode)
{
    inode->modified_ns = SIM_WALL_START + disk->world->now_ns;
}

uint8_t *
block_new_data(struct sim_disk *disk)
{
    uint8_t *data = disk->free_blocks;
    disk->block_count++;
    if (!data)
        return mem_alloc(SIM_BLOCK_BYTES);
    memcpy(&disk->free_blocks, data, sizeof(disk->free_blocks));
    return data;
}

void
block_free_data(struct sim_disk *disk, uint8_t *data)
{
    if (!data)
        return;
    skein_assert(disk->block_count > 0);
    disk->block_count--;
    memcpy(data, &disk->free_blocks, sizeof(disk->free_blocks));
    disk->free_blocks = data;
}

/* Directories hold only what was put in by name: no cycles, and a depth that the paths bound. */
void
inode_unref(struct sim_disk *disk, struct sim_inode *inode)
{
    if (!inode)
        return;
    skein_assert(inode->refs > 0);
    if (--inode->refs > 0)
        return;
    blocks_drop_from(disk, inode, 0);
    for (size_t i = 0; i < inode->entry_count; i++) {
        mem_free(inode->entries[i].name);
        inode_unref(disk, inode->entries[i].inode);
    }
    if (inode->memory_file > 0)
        close(inode->memory_file);
    mem_free(inode->blocks);
    mem_free(inode->sizes);
    mem_free(inode->space.list);
    mem_free(inode->path);
    mem_free(inode->entries);
    mem_free(inode);
}

int
sim_inode_memory_file(struct sim_inode *inode)
{
    if (inode->memory_file <= 0)
        inode->memory_file = memfd_create("skein-sim", MFD_CLOEXEC);
    return inode->memory_file < 0 ? -errno : inode->memory_file;
}

void
sim_disk_release(struct sim_disk *disk, struct sim_inode *inode, bool held_lock)
{
    if (held_lock)
        inode->locked = false;
    inode_unref(disk, inode);
}

uint64_t
sim_inode_bytes(const struct sim_inode *inode)
{
    return inode->size_bytes;
}

void
sim_inode_stat(const struct sim_inode *inode, struct skein_stat *out_stat)
{
    *out_stat = (struct skein_stat){.size_bytes = inode->size_bytes,
                                    .is_directory = inode->is_directory,
                                    .modified_ns = inode->modified_ns};
}

int
sim_disk_lock(struct sim_inode *inode)
{
    if (inode->locked)
        return -EWOULDBLOCK;
    inode->locked = true;
    return 0;
}
