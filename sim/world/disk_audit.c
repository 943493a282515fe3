/* SPDX-License-Identifier: Apache-2.0 */
/* What is not durable yet. A power loss shows a missing sync only if it comes in time, and this
 * shows it at once. */
#include "sim/world/disk_audit.h"

#include <stdio.h>
#include <string.h>

#include "sim/world/disk_internal.h"

struct search {
    const struct sim_disk *disk;
    bool (*is_found)(const struct search *search, const struct sim_inode *directory,
                     const struct sim_entry *entry);
    const void *wanted;
    char *path;
    size_t path_bytes;
};

/* Depth first. On success the path is that of the entry. */
static bool
search_in(struct search *search, const struct sim_inode *directory) /* NOLINT(misc-no-recursion) */
{
    size_t at = strlen(search->path);
    for (size_t i = 0; i < directory->entry_count; i++) {
        const struct sim_entry *entry = &directory->entries[i];
        snprintf(search->path + at, search->path_bytes - at, "/%s", entry->name);
        if (search->is_found(search, directory, entry) || search_in(search, entry->inode))
            return true;
    }
    search->path[at] = '\0';
    return false;
}

static bool
is_inode(const struct search *search, const struct sim_inode *directory,
         const struct sim_entry *entry)
{
    return entry->inode == search->wanted;
}

void
sim_disk_path_of(const struct sim_disk *disk, const struct sim_inode *inode, char *out_path,
                 size_t path_bytes)
{
    out_path[0] = '\0';
    (void)search_in(&(struct search){disk, is_inode, inode, out_path, path_bytes}, disk->root);
}

static bool
has_unsynced_bytes(const struct sim_inode *inode)
{
    for (size_t i = 0; i < inode->block_count; i++)
        if (inode->blocks[i].dirty && inode->blocks[i].index * SIM_BLOCK_BYTES < inode->size_bytes)
            return true;
    return inode->size_bytes > inode->synced_size_bytes;
}

static bool
is_unsynced(const struct search *search, const struct sim_inode *directory,
            const struct sim_entry *entry)
{
    const struct sim_disk *disk = search->disk;
    if (strncmp(search->path, search->wanted, strlen(search->wanted)) != 0 ||
        strstr(entry->name, ".tmp"))
        return false;
    for (size_t i = 0; i < disk->change_count; i++)
        if (disk->changes[i].directory == directory &&
            strcmp(disk->changes[i].name, entry->name) == 0)
            return true;
    return has_unsynced_bytes(entry->inode);
}

bool
sim_disk_find_unsynced(const struct sim_disk *disk, const char *prefix, char *out_path,
                       size_t path_bytes)
{
    out_path[0] = '\0';
    return search_in(&(struct search){disk, is_unsynced, prefix, out_path, path_bytes}, disk->root);
}

bool
sim_disk_could_lose(struct sim_disk *disk, const char *path)
{
    struct sim_inode *inode;
    if (sim_disk_lookup(disk, path, 0, &inode) < 0)
        return false;
    const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;
    bool could_lose = has_unsynced_bytes(inode);
    /* The oldest unsynced change of the name says what a power loss could leave there. */
    for (size_t i = 0; i < disk->change_count; i++) {
        const struct sim_change *change = &disk->changes[i];
        if (strcmp(change->name, name) == 0 && entry_get(change->directory, name) == inode) {
            could_lose |= change->before == NULL;
            break;
        }
    }
    inode_unref(disk, inode);
    return could_lose;
}

uint64_t
sim_disk_deleted_bytes(const struct sim_disk *disk)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < disk->change_count; i++) {
        const struct sim_inode *inode = disk->changes[i].before;
        bool counts = inode && inode->name_count == 0;
        for (size_t earlier = 0; counts && earlier < i; earlier++)
            counts = disk->changes[earlier].before != inode;
        for (size_t n = 0; counts && n < inode->block_count; n++)
            bytes += inode->blocks[n].data ? SIM_BLOCK_BYTES : 0;
    }
    return bytes;
}
