/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_DISK_INTERNAL_H
#define SIM_DISK_INTERNAL_H

#include "sim/world/disk.h"
#include "sim/world/extents.h"

/* Shared by the files disk*.c. */

#define STAMP_LOST UINT64_MAX

struct sim_block {
    uint64_t index;  /* in its file */
    uint8_t *data;   /* as read now; NULL: zeros */
    uint8_t *synced; /* while dirty: what is durable; NULL: zeros */
    uint64_t stamp;  /* of the last write while dirty; STAMP_LOST: no sync covers it any more */
    /* While dirty: its earlier contents that syncs in flight will make durable, newest first. */
    struct sim_block *older;
    uint64_t written_ns; /* the first write since `older`, or since it was clean */
    uint16_t from, to;   /* the bytes that were written since then */
    bool dirty;
    bool direct; /* the last write went past the page cache */
    bool is_cut; /* the last write was a truncation, and so shares the fate of the size */
};

struct sim_file_size {
    uint64_t bytes, stamp;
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
    /* The unsynced sizes that a truncation has left or a sync has seen, oldest first. */
    struct sim_file_size *sizes;
    size_t size_count, size_capacity;
    uint64_t sync_stamp;      /* of the latest sync that has begun */
    uint64_t synced_ns;       /* when the latest successful sync began; 0: there was none */
    struct sim_extents space; /* the bytes that can be written on a full disk */
    uint64_t reserved_end;    /* of the space that was asked for in advance */
    uint32_t map_count, writable_map_count;
    int view;                 /* while it is mapped: a real file with its content */
    char *path;               /* the last one that it was known by */
    struct sim_inode *parent; /* of a directory that has a name; the root has none */
    uint64_t settling_stamp;  /* for names_sync */
    uint64_t revived_ns;      /* when a power loss last undid the removal of one of its names */
    struct sim_block *blocks; /* by index; only large files have gaps */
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
    char *path;               /* as the caller wrote it */
    uint64_t stamp, at_ns;
    bool joined, is_removal;
    bool stays; /* for names_lose */
};

struct sim_disk {
    struct sim_world *world;
    struct sim_inode *root;
    struct sim_change *changes; /* in order */
    size_t change_count, change_capacity;
    uint64_t next_stamp, next_inode;
    uint64_t block_count; /* with data */
    uint8_t *free_blocks;
    struct skein_list watches, maps;
    struct prng random; /* for the finer choices of a power loss */
    struct sim_disk_faults faults;
    struct sim_disk_stats stats;
};

/* disk_lacks_room - whether the files cannot grow by @bytes. */
bool disk_lacks_room(const struct sim_disk *disk, uint64_t bytes);

struct sim_inode *inode_new(struct sim_disk *disk, bool is_directory, const char *path);
void inode_unref(struct sim_disk *disk, struct sim_inode *inode);
/* entry_set - make @name mean @inode (a reference is taken; NULL: nothing). No undo record. */
void entry_set(struct sim_disk *disk, struct sim_inode *directory, const char *name,
               struct sim_inode *inode);
struct sim_inode *entry_get(const struct sim_inode *directory, const char *name);
/* names_change - like entry_set, but a power loss can undo it. @change gives the directory, the
 * name and `joined`. */
void names_change(struct sim_disk *disk, struct sim_change change, const char *path,
                  struct sim_inode *inode);
/* names_forget - make all changes durable. */
void names_forget(struct sim_disk *disk);
/* names_lose - undo some of the changes, as a power loss does. */
void names_lose(struct sim_disk *disk);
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
/* block_find - NULL if nothing was ever written there. */
struct sim_block *block_find(const struct sim_inode *inode, uint64_t index);
/* block_settle - make its present content the durable one. */
void block_settle(struct sim_disk *disk, struct sim_block *block);
/* block_store - write the first @count bytes of a block, as far as they differ. */
void block_store(struct sim_disk *disk, struct sim_inode *inode, uint64_t index,
                 const uint8_t *data, size_t count);
/* blocks_drop_from - durably discard all that lies at @offset and after it. */
void blocks_drop_from(struct sim_disk *disk, struct sim_inode *inode, uint64_t offset);

/* view_absorb - turn what was stored through maps, from @offset up to @end, into writes. */
void view_absorb(struct sim_disk *disk, struct sim_inode *inode, uint64_t offset, uint64_t end);
/* view_show - let the maps see the file's size, and the content of @block unless that is NULL. */
void view_show(const struct sim_inode *inode, const struct sim_block *block);
void maps_close(struct sim_disk *disk);

/* disk_walk - call @visit for each name of a file, at any depth. */
typedef void disk_visit_fn(void *owner, struct sim_inode *inode, const char *path);
void disk_walk(const struct sim_disk *disk, disk_visit_fn *visit, void *owner);
/* disk_is_log - whether @path is a segment of Skein's log, or a checkpoint. */
bool disk_is_log(const char *path);

#endif
