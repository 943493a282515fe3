/* SPDX-License-Identifier: Apache-2.0 */
/* What a power loss leaves of each file. */
#include <string.h>

#include "base/amount.h"
#include "sim/world/disk_internal.h"
#include "sim/world/story.h"

enum fate { FATE_UNSYNCED, FATE_SYNC_FAILED, FATE_TORN };

/* Adjacent bytes of a file with the same fate, which the story tells in one line. */
struct loss {
    struct sim_disk *disk;
    const struct sim_inode *inode;
    const char *path;
    uint64_t offset, end, written_ns;
    enum fate fate;
};

static void
tell(const struct loss *loss)
{
    char why[80] = "the file was never synced";
    if (loss->offset >= loss->end)
        return;
    if (loss->fate == FATE_SYNC_FAILED)
        snprintf(why, sizeof(why), "their sync failed, and a later sync does not make up for that");
    else if (loss->inode->synced_ns)
        snprintf(why, sizeof(why), "its last completed sync began at " SIM_TIME,
                 SIM_TIME_OF(loss->inode->synced_ns));
    sim_story_loss(loss->disk->world,
                   "%sthe writes since " SIM_TIME " to bytes %" PRIu64 "-%" PRIu64 " of %s; %s",
                   loss->fate == FATE_TORN ? "some sectors of " : "", SIM_TIME_OF(loss->written_ns),
                   loss->offset, loss->end - 1, loss->path, why);
}

static void
note_loss(struct loss *loss, const struct sim_block *block, enum fate fate)
{
    uint64_t start = block->index * SIM_BLOCK_BYTES, offset = UINT64_MAX, end = 0, written_ns = 0;
    for (; block; block = block->older) {
        offset = amount_min(offset, start + block->from);
        end = amount_max(end, start + block->to);
        written_ns = block->written_ns;
    }
    if (loss->end == 0 || loss->end != offset || loss->fate != fate) {
        tell(loss);
        loss->offset = offset;
        loss->fate = fate;
        loss->written_ns = written_ns;
    }
    loss->end = amount_min(end, loss->inode->size_bytes);
    loss->written_ns = amount_min(loss->written_ns, written_ns);
}

static void
block_back(struct sim_disk *disk, struct sim_block *block)
{
    block_free_data(disk, block->data);
    block->data = block->synced;
    block->synced = NULL;
    block_settle(disk, block);
    disk->stats.lost_blocks++;
}

/* Of the sectors of a block that was being written each is there or not. */
static void
block_torn(struct sim_disk *disk, struct sim_block *block, bool counts)
{
    uint8_t both[2][SIM_BLOCK_BYTES] = {0};
    bool differs[2] = {false};
    const uint8_t *sides[2] = {block->synced, block->data};
    for (int side = 0; side < 2; side++)
        if (sides[side])
            memcpy(both[side], sides[side], SIM_BLOCK_BYTES);
    for (size_t at = 0; at < SIM_BLOCK_BYTES; at += SIM_SECTOR_BYTES) {
        bool is_new = sim_chance(disk->world, 500);
        bool same = memcmp(both[0] + at, both[1] + at, SIM_SECTOR_BYTES) == 0;
        differs[is_new] = differs[is_new] || !same;
        memcpy(both[1] + at, both[is_new] + at, SIM_SECTOR_BYTES);
    }
    block_free_data(disk, block->data);
    block->data = block_new_data(disk);
    memcpy(block->data, both[1], SIM_BLOCK_BYTES);
    block_settle(disk, block);
    disk->stats.torn_blocks += counts && differs[0] && differs[1];
}

static void
draw_blocks(struct sim_disk *disk, struct sim_inode *inode, const char *path, uint32_t keep)
{
    struct loss loss = {disk, inode, path};
    for (size_t i = 0; i < inode->block_count; i++) {
        struct sim_block *block = &inode->blocks[i];
        if (!block->dirty)
            continue;
        bool is_kept = sim_chance(disk->world, keep), has_failed = block->stamp == STAMP_LOST;
        if (block->is_cut && !has_failed)
            continue;
        if (!is_kept || has_failed) {
            note_loss(&loss, block, has_failed ? FATE_SYNC_FAILED : FATE_UNSYNCED);
            block_back(disk, block);
        } else if (sim_chance(disk->world, disk->faults.torn_per_mille)) {
            note_loss(&loss, block, FATE_TORN);
            block_torn(disk, block, disk_is_log(path));
        } else {
            block_settle(disk, block);
        }
    }
    tell(&loss);
}

static struct sim_file_size
draw_size(struct sim_disk *disk, const struct sim_inode *inode, uint32_t keep)
{
    bool is_kept = inode->size_bytes != inode->synced_size_bytes
                       ? sim_chance(disk->world, keep)
                       : prng_chance(&disk->random, keep, 1000);
    if (is_kept)
        return (struct sim_file_size){inode->size_bytes, inode->size_stamp};
    if (inode->size_count > 0 && prng_chance(&disk->random, 1, 3)) {
        struct sim_file_size between = inode->sizes[prng_below(&disk->random, inode->size_count)];
        if (between.bytes != inode->size_bytes)
            return between;
    }
    return (struct sim_file_size){inode->synced_size_bytes};
}

/* Each file has its own chance to keep a change, so that some lose all and some keep all. */
static void
draw_file(void *owner, struct sim_inode *inode, const char *path)
{
    static const uint32_t keep_per_mille[] = {0, 0, 300, 500, 800, 1000};
    struct sim_disk *disk = owner;
    uint32_t keep = keep_per_mille[sim_draw(disk->world, 0, BASE_COUNT_OF(keep_per_mille) - 1)];
    path = sim_story_path(path);
    draw_blocks(disk, inode, path, keep);
    struct sim_file_size size = draw_size(disk, inode, keep);
    bool is_uncut = size.bytes > inode->size_bytes;
    for (size_t i = 0; i < inode->block_count; i++) {
        struct sim_block *block = &inode->blocks[i];
        if (block->dirty && block->stamp > size.stamp) {
            block_back(disk, block);
            is_uncut = true;
        }
        block_settle(disk, block);
    }
    if (is_uncut || size.bytes != inode->size_bytes)
        sim_story_loss(disk->world,
                       "the unsynced %s of %s, whose size goes from %" PRIu64 " back to %" PRIu64
                       " bytes",
                       is_uncut ? "truncation" : "growth", path, inode->size_bytes, size.bytes);
    sim_extents_add(&inode->space, inode->size_bytes, size.bytes);
    sim_extents_remove(&inode->space, amount_max(size.bytes, inode->reserved_end), UINT64_MAX);
    inode->size_bytes = inode->synced_size_bytes = size.bytes;
    inode->size_count = 0;
    blocks_drop_from(disk, inode, size.bytes);
}

void
sim_disk_process_died(struct sim_disk *disk, bool power_loss)
{
    maps_close(disk);
    if (!power_loss)
        return;
    names_lose(disk);
    disk_walk(disk, draw_file, disk);
}
