/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/stat.h>

#include "base/amount.h"
#include "base/wire.h"
#include "sim/world/disk_internal.h"

#define NAME_BYTES_MAX 255
#define PATH_BYTES_MAX 4095

/* Where @name is or would be among the entries. */
static size_t
entry_slot(const struct sim_inode *directory, const char *name, bool *out_found)
{
    size_t low = 0, high = directory->entry_count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        int order = strcmp(directory->entries[middle].name, name);
        if (order == 0) {
            *out_found = true;
            return middle;
        }
        if (order < 0)
            low = middle + 1;
        else
            high = middle;
    }
    *out_found = false;
    return low;
}

struct sim_inode *
entry_get(const struct sim_inode *directory, const char *name)
{
    bool found;
    size_t slot = entry_slot(directory, name, &found);
    return found ? directory->entries[slot].inode : NULL;
}

void
entry_set(struct sim_disk *disk, struct sim_inode *directory, const char *name,
          struct sim_inode *inode)
{
    bool found;
    size_t slot = entry_slot(directory, name, &found);
    if (inode) {
        inode->refs++;
        inode->name_count++;
        inode->parent = directory;
    }
    if (found) {
        struct sim_entry *entry = &directory->entries[slot];
        struct sim_inode *old = entry->inode;
        if (inode) {
            entry->inode = inode;
        } else {
            mem_free(entry->name);
            directory->entry_count--;
            memmove(entry, entry + 1, (directory->entry_count - slot) * sizeof(*entry));
        }
        old->name_count--;
        inode_unref(disk, old);
        return;
    }
    if (!inode)
        return;
    mem_grow(&directory->entries, &directory->entry_capacity, directory->entry_count,
             sizeof(directory->entries[0]));
    struct sim_entry *entry = &directory->entries[slot];
    memmove(entry + 1, entry, (directory->entry_count - slot) * sizeof(*entry));
    *entry = (struct sim_entry){mem_strdup(name), inode};
    directory->entry_count++;
}

/* Where a path leads. */
struct place {
    const char *path;
    struct sim_inode *directory; /* that holds the last component */
    struct sim_inode *inode;     /* NULL if there is none */
    int error;                   /* why there is none */
    char name[NAME_BYTES_MAX + 1];
    bool is_entry;  /* the last component is not ".", ".." or the root */
    bool has_slash; /* at its end, which demands a directory */
};

static void
step(struct place *place, const char *name, size_t bytes)
{
    struct sim_inode *directory = place->directory = place->inode;
    place->is_entry = bytes > 2 || strspn(name, ".") != bytes;
    if (bytes > NAME_BYTES_MAX) {
        place->inode = NULL;
        place->error = -ENAMETOOLONG;
        return;
    }
    memcpy(place->name, name, bytes);
    place->name[bytes] = '\0';
    if (place->is_entry)
        place->inode = entry_get(directory, place->name);
    else if (bytes == 2 && directory->parent)
        place->inode = directory->parent;
}

/* Fails only for what precedes the last component. */
static int
locate(struct sim_disk *disk, const char *path, struct place *out)
{
    *out = (struct place){path, disk->root, disk->root, -ENOENT};
    if (!path[0])
        return -ENOENT;
    if (strlen(path) > PATH_BYTES_MAX)
        return -ENAMETOOLONG;
    for (const char *at = path + strspn(path, "/"); *at; at += strspn(at, "/")) {
        size_t bytes = strcspn(at, "/");
        if (!out->inode)
            return out->error;
        if (!out->inode->is_directory)
            return -ENOTDIR;
        step(out, at, bytes);
        at += bytes;
        out->has_slash = *at == '/';
    }
    return 0;
}

static int
check_present(const struct place *place)
{
    if (!place->inode)
        return place->error;
    return place->has_slash && !place->inode->is_directory ? -ENOTDIR : 0;
}

static int
check_vacant(const struct place *place)
{
    if (place->inode)
        return -EEXIST;
    return place->error == -ENOENT ? 0 : place->error;
}

static int
resolve(struct sim_disk *disk, const char *path, struct sim_inode **out_inode)
{
    struct place place;
    int rc = locate(disk, path, &place);
    *out_inode = place.inode;
    return rc < 0 ? rc : check_present(&place);
}

const char *
sim_disk_name_of(struct sim_disk *disk, struct sim_inode *inode)
{
    struct sim_inode *found;
    char path[256] = "";
    if (inode->name_count > 0 && (resolve(disk, inode->path, &found) < 0 || found != inode))
        sim_disk_path_of(disk, inode, path, sizeof(path));
    if (path[0]) {
        mem_free(inode->path);
        inode->path = mem_strdup(path);
    }
    return inode->path;
}

static void
change_name(struct sim_disk *disk, struct place *place, struct sim_inode *inode, bool joined)
{
    names_change(disk, (struct sim_change){place->directory, place->name, .joined = joined},
                 place->path, inode);
    place->inode = inode;
}

static void
create(struct sim_disk *disk, struct place *place, bool is_directory)
{
    change_name(disk, place, inode_new(disk, is_directory, place->path), false);
    place->inode->refs--; /* the name holds it now */
    watch_name(disk, place->directory, place->name, IN_CREATE | (is_directory ? IN_ISDIR : 0), 0);
}

static int
create_file(struct sim_disk *disk, struct place *place, uint32_t flags)
{
    int rc = place->is_entry && place->has_slash ? -EISDIR : check_vacant(place);
    if (rc < 0)
        return rc == -EEXIST && !(flags & SKEIN_FILE_EXCLUSIVE) ? 0 : rc;
    if (disk_lacks_room(disk, SIM_BLOCK_BYTES)) {
        disk->stats.full_errors++;
        return -ENOSPC;
    }
    create(disk, place, false);
    return 0;
}

int
sim_disk_lookup(struct sim_disk *disk, const char *path, uint32_t flags,
                struct sim_inode **out_inode)
{
    struct place place;
    if ((flags & SKEIN_FILE_CREATE) && (flags & SKEIN_FILE_DIRECTORY))
        return -EINVAL;
    int rc = locate(disk, path, &place);
    if (rc == 0 && (flags & SKEIN_FILE_CREATE))
        rc = create_file(disk, &place, flags);
    if (rc < 0 || (rc = check_present(&place)) < 0)
        return rc;
    struct sim_inode *inode = place.inode;
    if ((flags & SKEIN_FILE_DIRECTORY) && !inode->is_directory)
        return -ENOTDIR;
    if (inode->is_directory && (flags & (SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC)))
        return -EISDIR;
    if (flags & SKEIN_FILE_TRUNC)
        sim_disk_truncate(disk, inode, 0);
    inode->refs++;
    *out_inode = inode;
    return 0;
}

int
sim_disk_stat(struct sim_disk *disk, const char *path, struct skein_stat *out_stat)
{
    struct sim_inode *inode;
    int rc = resolve(disk, path, &inode);
    if (rc < 0)
        return rc;
    sim_inode_stat(inode, out_stat);
    return 0;
}

static bool
is_within(const struct sim_inode *directory, const struct sim_inode *top)
{
    while (directory && directory != top)
        directory = directory->parent;
    return directory != NULL;
}

static int
check_rename(const struct place *from, const struct place *to)
{
    if (!from->is_entry || !to->is_entry)
        return -EBUSY;
    if (!from->inode)
        return from->error;
    if (to->error != -ENOENT)
        return to->error;
    if (is_within(to->directory, from->inode))
        return -EINVAL;
    if (is_within(from->directory, to->inode))
        return -ENOTEMPTY;
    if (!from->inode->is_directory && (from->has_slash || to->has_slash))
        return -ENOTDIR;
    if (!to->inode || to->inode == from->inode)
        return 0;
    if (to->inode->is_directory != from->inode->is_directory)
        return to->inode->is_directory ? -EISDIR : -ENOTDIR;
    return to->inode->entry_count > 0 ? -ENOTEMPTY : 0;
}

int
sim_disk_rename(struct sim_disk *disk, const char *from, const char *to)
{
    struct place source, target;
    int rc = locate(disk, from, &source);
    if (rc < 0 || (rc = locate(disk, to, &target)) < 0 || (rc = check_rename(&source, &target)) < 0)
        return rc;
    /* The record of each change keeps the inode that has lost its name. */
    struct sim_inode *inode = source.inode, *replaced = target.inode;
    if (inode == replaced)
        return 0;
    change_name(disk, &source, NULL, false);
    change_name(disk, &target, inode, true);
    mem_free(inode->path);
    inode->path = mem_strdup(to);
    uint32_t cookie = (uint32_t)disk->next_stamp, kind = inode->is_directory ? IN_ISDIR : 0;
    watch_name(disk, source.directory, source.name, IN_MOVED_FROM | kind, cookie);
    watch_name(disk, target.directory, target.name, IN_MOVED_TO | kind, cookie);
    sim_watch_tell(disk, inode, IN_MOVE_SELF);
    if (replaced && replaced->name_count == 0)
        sim_watch_tell(disk, replaced, IN_DELETE_SELF);
    return 0;
}

int
sim_disk_link(struct sim_disk *disk, const char *from, const char *to)
{
    struct sim_inode *inode;
    struct place place;
    int rc = resolve(disk, from, &inode);
    if (rc < 0 || (rc = locate(disk, to, &place)) < 0 || (rc = check_vacant(&place)) < 0)
        return rc;
    if (inode->is_directory)
        return -EPERM;
    change_name(disk, &place, inode, false);
    watch_name(disk, place.directory, place.name, IN_CREATE, 0);
    return 0;
}

static uint64_t
bytes_below(const struct sim_inode *inode) /* NOLINT(misc-no-recursion) */
{
    struct stat file;
    uint64_t bytes = inode->space.bytes;
    if (inode->memory_file > 0 && fstat(inode->memory_file, &file) == 0)
        bytes = (uint64_t)file.st_size;
    for (size_t i = 0; i < inode->entry_count; i++)
        bytes += bytes_below(inode->entries[i].inode) / inode->entries[i].inode->name_count;
    return bytes;
}

uint64_t
sim_disk_file_bytes(const struct sim_disk *disk)
{
    return bytes_below(disk->root);
}

bool
disk_lacks_room(const struct sim_disk *disk, uint64_t bytes)
{
    const struct sim_disk_faults *faults = &disk->faults;
    return (faults->capacity_bytes && sim_disk_used_bytes(disk) + bytes > faults->capacity_bytes) ||
           (faults->size_bytes && sim_disk_file_bytes(disk) + bytes > faults->size_bytes);
}

int
sim_disk_space(struct sim_disk *disk, const char *path, struct backend_space *out_space)
{
    struct sim_inode *inode;
    int rc = resolve(disk, path, &inode);
    *out_space = (struct backend_space){.total_bytes = disk->faults.size_bytes,
                                        .link_count = rc == 0 ? inode->name_count : 0};
    if (out_space->total_bytes)
        out_space->free_bytes = amount_less(out_space->total_bytes, sim_disk_file_bytes(disk));
    return disk->world->on_space ? disk->world->on_space(path, out_space, rc) : rc;
}

int
sim_disk_unlink(struct sim_disk *disk, const char *path, bool is_directory)
{
    struct place place;
    int rc = locate(disk, path, &place);
    if (rc < 0 || (rc = check_present(&place)) < 0)
        return rc;
    struct sim_inode *inode = place.inode;
    if (inode->is_directory != is_directory)
        return is_directory ? -ENOTDIR : -EISDIR;
    if (!place.is_entry && strcmp(place.name, "..") != 0)
        return place.name[0] ? -EINVAL : -EBUSY;
    if (!place.is_entry || inode->entry_count > 0)
        return -ENOTEMPTY;
    change_name(disk, &place, NULL, false);
    sim_watch_tell(disk, inode, IN_DELETE_SELF);
    watch_name(disk, place.directory, place.name, IN_DELETE | (is_directory ? IN_ISDIR : 0), 0);
    return 0;
}

int
sim_disk_mkdir(struct sim_disk *disk, const char *path)
{
    struct place place;
    int rc = locate(disk, path, &place);
    if (rc == 0 && (rc = check_vacant(&place)) == 0)
        create(disk, &place, true);
    return rc;
}

int
sim_disk_list(struct sim_disk *disk, const char *path, struct skein_names *out_names,
              struct mem_arena *arena)
{
    struct sim_inode *inode;
    int rc = resolve(disk, path, &inode);
    if (rc < 0)
        return rc;
    if (!inode->is_directory)
        return -ENOTDIR;
    struct mem_arena *previous = mem_arena_set_current(arena);
    struct skein_names names = {.count = inode->entry_count};
    names.names = mem_alloc(names.count * sizeof(names.names[0]));
    for (size_t i = 0; i < names.count; i++)
        names.names[i] = mem_strdup(inode->entries[i].name);
    mem_arena_set_current(previous);
    *out_names = names;
    return 0;
}

void
sim_disk_list_below(struct sim_disk *disk, const char *path, /* NOLINT(misc-no-recursion) */
                    struct wire_writer *out)
{
    struct skein_names names;
    int rc = sim_disk_list(disk, path[0] ? path : "/", &names, NULL);
    if (rc == -ENOTDIR) {
        wire_put_raw(out, path, strlen(path));
        wire_put_u8(out, ' ');
    }
    for (size_t i = 0; rc == 0 && i < names.count; i++) {
        char below[512];
        snprintf(below, sizeof below, "%s/%s", path, names.names[i]);
        sim_disk_list_below(disk, below, out);
    }
    if (rc == 0)
        skein_names_deinit(&names);
}

static void
walk_below(const struct sim_inode *directory,
           struct wire_writer *path, /* NOLINT(misc-no-recursion) */
           disk_visit_fn *visit, void *owner)
{
    for (size_t i = 0, at = path->count; i < directory->entry_count; i++) {
        const struct sim_entry *entry = &directory->entries[i];
        path->count = at;
        wire_put_u8(path, '/');
        wire_put_raw(path, entry->name, strlen(entry->name) + 1);
        path->count--;
        if (entry->inode->is_directory)
            walk_below(entry->inode, path, visit, owner);
        else
            visit(owner, entry->inode, (const char *)path->data);
    }
}

void
disk_walk(const struct sim_disk *disk, disk_visit_fn *visit, void *owner)
{
    struct wire_writer path = {0};
    walk_below(disk->root, &path, visit, owner);
    wire_writer_deinit(&path);
}
