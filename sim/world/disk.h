/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_DISK_H
#define SIM_DISK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "core/backend.h"
#include "sim/world/world.h"

/*
 * A disk with a file system on it. Its calls answer as Linux does, and a power loss is as unkind as
 * POSIX allows. disk_model_test.c holds it to these rules:
 *
 * - A sync covers what was complete when it began, whatever is written while it runs. A write with
 *   SKEIN_FILE_DSYNC covers its own bytes, and the size that is needed to read them.
 * - A power loss keeps or loses the uncovered writes of each 4 KiB block separately, and with
 *   torn_per_mille those of each sector. The file gets a size that it has had since its last sync.
 * - A sync that fails loses the dirty blocks of the page cache in silence: they are read as before,
 *   and a later sync does not cover them until they are written again. What was written past the
 *   cache (SKEIN_FILE_DIRECT) is in the device, and a later sync covers it.
 * - A name is durable once its directory is synced. A power loss undoes the other changes of names
 *   from a drawn point on, or each on its own if the world has `reorders_names`.
 * - A rename never leaves a file without either name. If only the destination's directory was
 *   synced, a file may have both.
 *
 * Blocks of zeros cost no memory. A relative path starts at the root.
 */

#define SIM_BLOCK_BYTES 4096u
#define SIM_SECTOR_BYTES 512u

struct sim_inode;

struct sim_disk_faults {
    uint32_t write_error_per_mille, sync_error_per_mille, read_error_per_mille;
    bool next_write_fails;
    bool is_steady;          /* no operation takes much longer than the others */
    bool has_atomic_renames; /* syncing either directory makes all of a rename durable */
    uint32_t torn_per_mille; /* of the unsynced blocks that a crash leaves: only some sectors */
    bool is_hung;            /* an operation that begins now takes an hour */
    uint32_t slow_factor;    /* 1: as it is */
    uint64_t capacity_bytes; /* at which writes fail without warning; 0: unlimited */
    uint64_t size_bytes;     /* that it reports, and that its files cannot exceed; 0: untold */
    /* Sees every operation first, and returns the error with which it fails, or 0. May be NULL. */
    int (*intercept)(void *owner, const struct backend_op *op);
    /* How much longer an operation takes, in nanoseconds. May be NULL. */
    uint64_t (*delay)(void *owner, const struct backend_op *op);
    void *owner;
    uint64_t sync_delay_ns;
    /* The speed of checkpoint files, with which a small one stands for a large one; 0: any. */
    uint64_t copy_bytes_per_second, copy_busy_until_ns;
};

struct sim_disk_stats {
    uint64_t reads, writes, syncs, write_errors, sync_errors, full_errors;
    uint64_t lost_blocks;  /* unsynced blocks that went back to the old content in a crash */
    uint64_t undone_names; /* unsynced directory changes undone in a crash */
    uint64_t flipped_bits;
    uint64_t torn_blocks; /* of the log's segments and the checkpoints */
};

struct sim_disk *sim_disk_open(struct sim_world *world);
void sim_disk_close(struct sim_disk *disk);
struct sim_disk_faults *sim_disk_faults(struct sim_disk *disk);
const struct sim_disk_stats *sim_disk_stats(const struct sim_disk *disk);
uint64_t sim_disk_used_bytes(const struct sim_disk *disk);
/* sim_disk_file_bytes - the space of all files that have a name, including LMDB's. */
uint64_t sim_disk_file_bytes(const struct sim_disk *disk);
/* sim_disk_wipe - an empty disk, durably. Only while its host is down. */
void sim_disk_wipe(struct sim_disk *disk);
/* sim_disk_process_died - its maps are gone. With @power_loss, this draws what remains of the
 * unsynced changes, and tells the story what was lost. */
void sim_disk_process_died(struct sim_disk *disk, bool power_loss);
/* sim_disk_flip_bit - one bit of one durable, non-zero block of a drawn file whose name ends in one
 * of wal/skc. **Returns** false: there is none. */
bool sim_disk_flip_bit(struct sim_disk *disk, char *out_path, size_t path_bytes);

/* sim_disk_misdirect - a write went astray, long ago: a durable block of such a file holds what
 * belongs into another block of it; half the time, in checkpoints, that other one was never
 * written.
 * **Returns** false: there are no two that differ. */
bool sim_disk_misdirect(struct sim_disk *disk, char *out_path, size_t path_bytes);

/* sim_disk_rot - one sector in a hundred of all such files named wal holds noise. **Returns**
 * false: no sector was hit. */
bool sim_disk_rot(struct sim_disk *disk, char *out_path, size_t path_bytes);
/* sim_disk_rot_any - the same in every file, whatever its name is. */
bool sim_disk_rot_any(struct sim_disk *disk, char *out_path, size_t path_bytes);

/* sim_disk_path_of - "" if @inode has no name. */
void sim_disk_path_of(const struct sim_disk *disk, const struct sim_inode *inode, char *out_path,
                      size_t path_bytes);
/* sim_disk_name_of - a path for people, which a removed file has too. It is valid until the next
 * call on the disk. */
const char *sim_disk_name_of(struct sim_disk *disk, struct sim_inode *inode);
/* sim_disk_find_unsynced - a path that begins with @prefix, is no temporary file, and whose name or
 * bytes a power loss could take. **Returns** false if there is none. */
bool sim_disk_find_unsynced(const struct sim_disk *disk, const char *prefix, char *out_path,
                            size_t path_bytes);

/* ---- the calls behind the backend's ops; results as the op's. Memory: NULL arena current. ---- */
int sim_disk_lookup(struct sim_disk *disk, const char *path, uint32_t flags,
                    struct sim_inode **out_inode); /* open: a reference is taken */
void sim_disk_release(struct sim_disk *disk, struct sim_inode *inode, bool held_lock);
int64_t sim_disk_read(struct sim_disk *disk, struct sim_inode *inode, const struct iovec *iov,
                      int iov_count, uint64_t offset);
/* sim_disk_write - @flags: SKEIN_FILE_DSYNC, SKEIN_FILE_DIRECT. @block_per_mille: of the blocks it
 * covers, how many are written at all (1000: every one; less only for a write that a crash cut). */
int64_t sim_disk_write(struct sim_disk *disk, struct sim_inode *inode, const struct iovec *iov,
                       int iov_count, uint64_t offset, uint32_t flags, uint32_t block_per_mille);

/* What a sync covers: the changes before `stamp`, to the bytes from `offset` up to `end`. */
struct sim_sync {
    uint64_t stamp, offset, end, begun_ns;
};
/* sim_disk_sync_begin - @bytes of 0 means the whole file. */
struct sim_sync sim_disk_sync_begin(struct sim_disk *disk, struct sim_inode *inode, uint64_t offset,
                                    uint64_t bytes);
void sim_disk_sync_end(struct sim_disk *disk, struct sim_inode *inode, struct sim_sync sync);
void sim_disk_sync_failed(struct sim_disk *disk, struct sim_inode *inode, struct sim_sync sync);
/* sim_disk_sync - begin and end a sync of the whole file. */
void sim_disk_sync(struct sim_disk *disk, struct sim_inode *inode);

void sim_disk_truncate(struct sim_disk *disk, struct sim_inode *inode, uint64_t bytes);
/* sim_disk_allocate - @flags are those of BACKEND_ALLOCATE. */
int sim_disk_allocate(struct sim_disk *disk, struct sim_inode *inode, uint64_t offset,
                      uint64_t bytes, uint32_t flags);
/* sim_disk_map - carry out a BACKEND_MAP. */
int sim_disk_map(struct sim_disk *disk, struct sim_inode *inode, const struct backend_op *op);
void sim_disk_unmap(struct sim_disk *disk, const void *data);
int sim_disk_stat(struct sim_disk *disk, const char *path, struct skein_stat *out_stat);
int sim_disk_rename(struct sim_disk *disk, const char *from, const char *to);
int sim_disk_link(struct sim_disk *disk, const char *from, const char *to);
int sim_disk_space(struct sim_disk *disk, const char *path, struct backend_space *out_space);
int sim_disk_unlink(struct sim_disk *disk, const char *path, bool directory);
int sim_disk_mkdir(struct sim_disk *disk, const char *path);
/* sim_disk_list - names in byte order, allocated in @arena. */
int sim_disk_list(struct sim_disk *disk, const char *path, struct skein_names *out_names,
                  struct mem_arena *arena);
/* sim_disk_list_below - append the path of each file below @path, and a space. "" is the root. */
struct wire_writer;
void sim_disk_list_below(struct sim_disk *disk, const char *path, struct wire_writer *out);
/* sim_disk_lock - 0 or -EWOULDBLOCK. */
int sim_disk_lock(struct sim_inode *inode);

/* ---- watches: events as the kernel's inotify writes them ---- */

struct sim_watch;
struct sim_op;

struct sim_watch *sim_watch_open(struct sim_disk *disk);
void sim_watch_close(struct sim_watch *watch);
/* sim_watch_add - @kinds: SKEIN_WATCH_... **Returns** its number; -ENOENT, -ENOTDIR. */
int sim_watch_add(struct sim_watch *watch, const char *path, uint32_t kinds);
int sim_watch_remove(struct sim_watch *watch, int number);
int64_t sim_watch_read(struct sim_watch *watch, const struct iovec *iov);
/* sim_watch_poll - false: its handle is not a watch's. */
bool sim_watch_poll(struct sim_op *sop);
/* sim_watch_tell - what happened to @inode: IN_MODIFY, IN_CLOSE_WRITE, IN_DELETE_SELF,
 * IN_MOVE_SELF. */
void sim_watch_tell(struct sim_disk *disk, const struct sim_inode *inode, uint32_t mask);

/* sim_inode_memory_file - a real descriptor that lives as long as @inode, for a library that does
 * its own I/O. No fault touches its content. **Returns** it, or -errno. */
int sim_inode_memory_file(struct sim_inode *inode);
uint64_t sim_inode_bytes(const struct sim_inode *inode);
void sim_inode_stat(const struct sim_inode *inode, struct skein_stat *out_stat);

#endif
