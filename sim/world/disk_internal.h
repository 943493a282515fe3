/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_DISK_INTERNAL_H
#define SIM_DISK_INTERNAL_H

#include "sim/world/disk.h"

/* Shared by disk.c (objects, data), disk_names.c (directories) and disk_crash.c. */

#define STAMP_LOST UINT64_MAX

struct sim_block {
    uint8_t *data;   /* as read now; NULL: zeros */
    uint8_t *synced; /* while dirty: what is durable; NULL: zeros */
    uint64_t stamp;  /* of the last write while dirty; STAMP_LOST: no sync covers it any more */
    bool dirty;
    bool direct; /* that write went past the page cache */
};

struct sim_entry {
    char *name;
    struct sim_inode *inode; /* a reference */
};

struct sim_inode {
    uint64_t number;
    uint32_t refs; /* names, undo records and handles */
    uint32_t name_count;
    bool is_directory, locked;
    uint64_t size_bytes, synced_size_bytes, size_stamp;
    uint64_t modified_ns; /* wall time */
    int memory_file;      /* sim_inode_memory_file; 0: none */
    struct sim_block *blocks;
    size_t block_count, block_capacity;
    struct sim_entry *entries; /* of a directory, in byte order */
    size_t entry_count, entry_capacity;
};

/* One change of one name, to be undone when a crash comes before the directory's sync. A rename is
 * two that go together (the second has joined set). */
struct sim_change {
    struct sim_inode *directory; /* a reference */
    char *name;
    struct sim_inode *before; /* a reference; NULL: the name was absent */
    uint64_t stamp;
    bool joined;
};

struct sim_disk {
    struct sim_world *world;
    struct sim_inode *root;
    struct sim_change *changes; /* in order */
    size_t change_count, change_capacity;
    uint64_t next_stamp, next_inode;
    uint64_t block_count; /* with data */
    uint8_t *free_blocks;
    struct skein_list watches;
    struct sim_disk_faults faults;
    struct sim_disk_stats stats;
};

/* disk_lacks_room - whether the files cannot grow by @bytes. */
bool disk_lacks_room(const struct sim_disk *disk, uint64_t bytes);

struct sim_inode *inode_new(struct sim_disk *disk, bool is_directory);
void inode_unref(struct sim_disk *disk, struct sim_inode *inode);
/* entry_set - make @name mean @inode (a reference is taken; NULL: nothing). No undo record. */
void entry_set(struct sim_disk *disk, struct sim_inode *directory, const char *name,
               struct sim_inode *inode);
struct sim_inode *entry_get(const struct sim_inode *directory, const char *name);
void change_deinit(struct sim_disk *disk, struct sim_change *change);
/* names_sync - the changes of @directory up to @stamp are durable. */
void names_sync(struct sim_disk *disk, struct sim_inode *directory, uint64_t stamp);
/* inode_touch - it has changed now. */
void inode_touch(const struct sim_disk *disk, struct sim_inode *inode);
/* watch_name - @name in @directory: IN_CREATE, IN_DELETE, IN_MOVED_FROM, IN_MOVED_TO. */
void watch_name(struct sim_disk *disk, const struct sim_inode *directory, const char *name,
                uint32_t mask, uint32_t cookie);
/* block_new_data - SIM_BLOCK_BYTES of anything; block_free_data - NULL is fine. Both account for
 * the space; what is freed is kept, linked by its first bytes, for the next one. */
uint8_t *block_new_data(struct sim_disk *disk);
void block_free_data(struct sim_disk *disk, uint8_t *data);

#endif
