/* SPDX-License-Identifier: Apache-2.0 */
/* The faults that corrupt durable data. A power loss alone never does that. */
#include <stdio.h>
#include <string.h>

#include "sim/world/disk_internal.h"

struct walk {
    void (*visit)(struct walk *walk, struct sim_inode *inode, const char *path);
    struct sim_disk *disk;
    uint64_t count, chosen;
    char *out_path;
    size_t path_bytes;
    bool any_file; /* not only those of the log and checkpoints */
};

static void
visit_file(void *owner, struct sim_inode *inode, const char *path)
{
    struct walk *walk = owner;
    walk->visit(walk, inode, path);
}

static bool
has_suffix(const char *path, const char *suffix)
{
    size_t n = strlen(path), m = strlen(suffix);
    return n >= m && strcmp(path + n - m, suffix) == 0;
}

/* What the damage that is drawn is for: the log's segments and the checkpoints. */
bool
disk_is_log(const char *path)
{
    return has_suffix(path, ".wal") || has_suffix(path, ".skc");
}

static bool
can_flip(const struct walk *walk, const struct sim_inode *inode, const char *path, size_t block)
{
    return (walk->any_file || disk_is_log(path)) && inode->blocks[block].data &&
           !inode->blocks[block].dirty;
}

static void
count_blocks(struct walk *walk, struct sim_inode *inode, const char *path)
{
    for (size_t i = 0; i < inode->block_count; i++)
        walk->count += can_flip(walk, inode, path, i);
}

static void
flip_chosen(struct walk *walk, struct sim_inode *inode, const char *path)
{
    for (size_t i = 0; i < inode->block_count; i++) {
        if (!can_flip(walk, inode, path, i) || walk->count++ != walk->chosen)
            continue;
        uint64_t bit = sim_draw(walk->disk->world, 0, SIM_BLOCK_BYTES * 8 - 1);
        inode->blocks[i].data[bit / 8] ^= (uint8_t)(1u << (bit % 8));
        snprintf(walk->out_path, walk->path_bytes, "%s block %zu bit %llu", path, i,
                 (unsigned long long)bit);
        walk->disk->stats.flipped_bits++;
    }
}

static bool
block_is_blank(const struct sim_block *block)
{
    for (size_t i = 0; i < SIM_BLOCK_BYTES; i++)
        if (block->data[i])
            return false;
    return true;
}

/*
 * Block @to holds what belongs behind or before it, in the same file. Where that belongs may be
 * left as it was before only in a checkpoint: of a log's last batch nobody could tell that from a
 * write that was never made (docs/design/storage.md), and no more if zeros had gone astray.
 */
static void
misdirect(struct walk *walk, struct sim_inode *inode, const char *path, size_t to)
{
    struct sim_disk *disk = walk->disk;
    size_t other = (size_t)sim_draw(disk->world, 0, inode->block_count - 1);
    struct sim_block *source = &inode->blocks[other];
    if (!source->data || block_is_blank(source) ||
        memcmp(source->data, inode->blocks[to].data, SIM_BLOCK_BYTES) == 0)
        return;
    memcpy(inode->blocks[to].data, source->data, SIM_BLOCK_BYTES);
    bool lost = has_suffix(path, ".skc") && !source->dirty && sim_chance(disk->world, 500);
    if (lost) {
        block_free_data(disk, source->data);
        source->data = NULL;
    }
    snprintf(walk->out_path, walk->path_bytes, "%s block %zu holds block %zu%s", path, to, other,
             lost ? ", which is blank" : "");
}

static void
misdirect_chosen(struct walk *walk, struct sim_inode *inode, const char *path)
{
    for (size_t i = 0; i < inode->block_count; i++)
        if (can_flip(walk, inode, path, i) && walk->count++ == walk->chosen)
            misdirect(walk, inode, path, i);
}

static void
rot_sectors(struct walk *walk, struct sim_inode *inode, const char *path)
{
    struct prng *random = &walk->disk->world->random;
    bool meant = walk->any_file || has_suffix(path, ".wal");
    for (size_t i = 0; meant && i < inode->block_count; i++) {
        if (!can_flip(walk, inode, path, i))
            continue;
        for (size_t at = 0; at < SIM_BLOCK_BYTES; at += SIM_SECTOR_BYTES) {
            if (!prng_chance(random, 1, 100))
                continue;
            prng_fill(random, inode->blocks[i].data + at, SIM_SECTOR_BYTES);
            size_t used = strlen(walk->out_path);
            snprintf(walk->out_path + used, walk->path_bytes - used, "%s%s block %zu sector %zu",
                     used ? ", " : "", path, (size_t)inode->blocks[i].index, at / SIM_SECTOR_BYTES);
            walk->count++;
        }
    }
}

/* One block of all, drawn; @visit looks for the one whose turn it is. */
static bool
strike(struct sim_disk *disk,
       void (*visit)(struct walk *walk, struct sim_inode *inode, const char *path), char *out_path,
       size_t path_bytes)
{
    struct walk walk = {.visit = count_blocks, .disk = disk};
    out_path[0] = '\0';
    disk_walk(disk, visit_file, &walk);
    if (walk.count == 0)
        return false;
    walk.chosen = sim_draw(disk->world, 0, walk.count - 1);
    walk.count = 0;
    walk.out_path = out_path;
    walk.path_bytes = path_bytes;
    walk.visit = visit;
    disk_walk(disk, visit_file, &walk);
    return out_path[0] != '\0';
}

bool
sim_disk_misdirect(struct sim_disk *disk, char *out_path, size_t path_bytes)
{
    return strike(disk, misdirect_chosen, out_path, path_bytes);
}

bool
sim_disk_flip_bit(struct sim_disk *disk, char *out_path, size_t path_bytes)
{
    return strike(disk, flip_chosen, out_path, path_bytes);
}

static bool
rot(struct sim_disk *disk, bool any_file, char *out_path, size_t path_bytes)
{
    struct walk walk = {.visit = rot_sectors,
                        .disk = disk,
                        .out_path = out_path,
                        .path_bytes = path_bytes,
                        .any_file = any_file};
    out_path[0] = '\0';
    disk_walk(disk, visit_file, &walk);
    return walk.count > 0;
}

bool
sim_disk_rot(struct sim_disk *disk, char *out_path, size_t path_bytes)
{
    return rot(disk, false, out_path, path_bytes);
}

bool
sim_disk_rot_any(struct sim_disk *disk, char *out_path, size_t path_bytes)
{
    return rot(disk, true, out_path, path_bytes);
}
