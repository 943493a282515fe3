/* SPDX-License-Identifier: Apache-2.0 */
/* The content of files, and what of it is durable. */
#include <errno.h>
#include <string.h>
#include <sys/inotify.h>

#include "base/amount.h"
#include "sim/world/disk_internal.h"

/* Below this index a file's array of blocks has no gaps, so that a lookup needs no search. */
#define DENSE_BLOCK_COUNT 65536u

static const uint8_t zeros[SIM_BLOCK_BYTES];

/* ---- blocks ---- */

/* Where the block @index is or would be in the array. */
static size_t
block_slot(const struct sim_inode *inode, uint64_t index)
{
    size_t low = 0, high = inode->block_count;
    if (index < high && inode->blocks[index].index == index)
        return (size_t)index;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (inode->blocks[middle].index < index)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct sim_block *
block_find(const struct sim_inode *inode, uint64_t index)
{
    size_t slot = block_slot(inode, index);
    return slot < inode->block_count && inode->blocks[slot].index == index ? &inode->blocks[slot]
                                                                           : NULL;
}

static struct sim_block *
block_get(struct sim_inode *inode, uint64_t index)
{
    struct sim_block *block = block_find(inode, index);
    for (size_t slot = block_slot(inode, index); !block || block->index != index; slot++) {
        mem_grow(&inode->blocks, &inode->block_capacity, inode->block_count, sizeof(*block));
        block = &inode->blocks[slot];
        memmove(block + 1, block, (inode->block_count++ - slot) * sizeof(*block));
        *block = (struct sim_block){.index = index < DENSE_BLOCK_COUNT ? slot : index};
    }
    return block;
}

static void
drop_older(struct sim_disk *disk, struct sim_block *block)
{
    while (block->older) {
        struct sim_block *older = block->older;
        block->older = older->older;
        block_free_data(disk, older->data);
        mem_free(older);
    }
}

void
block_settle(struct sim_disk *disk, struct sim_block *block)
{
    drop_older(disk, block);
    block_free_data(disk, block->synced);
    *block = (struct sim_block){.index = block->index, .data = block->data};
}

static void
patch(struct sim_disk *disk, uint8_t **data, size_t at, const uint8_t *from, size_t n)
{
    if (n == SIM_BLOCK_BYTES && (from == zeros || memcmp(from, zeros, n) == 0)) {
        block_free_data(disk, *data);
        *data = NULL;
    } else if (*data) {
        memcpy(*data + at, from, n);
    } else if (from != zeros) {
        *data = block_new_data(disk);
        if (n < SIM_BLOCK_BYTES)
            memset(*data, 0, SIM_BLOCK_BYTES);
        memcpy(*data + at, from, n);
    }
}

/* Whichever content of the block a power loss leaves, it has these bytes. */
static void
block_write_durably(struct sim_disk *disk, struct sim_block *block, size_t at, const uint8_t *from,
                    size_t n)
{
    if (n == SIM_BLOCK_BYTES || (!block->older && at <= block->from && block->to <= at + n))
        block_settle(disk, block);
    if (block->dirty)
        patch(disk, &block->synced, at, from, n);
    for (; block; block = block->older)
        patch(disk, &block->data, at, from, n);
}

/* Sets the present content aside, because it is durable or a sync in flight will make it so. */
static void
block_branch(struct sim_disk *disk, struct sim_block *block, bool is_replaced)
{
    const uint8_t *data = block->data;
    if (block->dirty)
        block->older = memcpy(mem_alloc(sizeof(*block)), block, sizeof(*block));
    else
        block->synced = block->data;
    block->data = data && !is_replaced ? memcpy(block_new_data(disk), data, SIM_BLOCK_BYTES) : NULL;
    block->dirty = true;
    block->written_ns = disk->world->now_ns;
    block->from = SIM_BLOCK_BYTES;
    block->to = 0;
}

static void
block_write(struct sim_disk *disk, const struct sim_inode *inode, struct sim_block *block,
            size_t at, const uint8_t *from, size_t n, uint32_t flags)
{
    if (flags & SKEIN_FILE_DSYNC) {
        block_write_durably(disk, block, at, from, n);
        return;
    }
    if (!block->dirty || block->stamp < inode->sync_stamp)
        block_branch(disk, block, n == SIM_BLOCK_BYTES);
    patch(disk, &block->data, at, from, n);
    block->from = (uint16_t)amount_min(block->from, at);
    block->to = (uint16_t)amount_max(block->to, at + n);
    block->direct = (flags & SKEIN_FILE_DIRECT) != 0;
    block->is_cut = (flags & SKEIN_FILE_TRUNC) != 0;
    block->stamp = disk->next_stamp++;
}

void
block_store(struct sim_disk *disk, struct sim_inode *inode, uint64_t index, const uint8_t *data,
            size_t count)
{
    const struct sim_block *block = block_find(inode, index);
    const uint8_t *old = block && block->data ? block->data : zeros;
    size_t at = 0;
    if (memcmp(old, data, count) == 0)
        return;
    sim_extents_add(&inode->space, index * SIM_BLOCK_BYTES, index * SIM_BLOCK_BYTES + count);
    while (old[at] == data[at])
        at++;
    while (old[count - 1] == data[count - 1])
        count--;
    block_write(disk, inode, block_get(inode, index), at, data + at, count - at, 0);
    inode_touch(disk, inode);
}

static void
write_zeros(struct sim_disk *disk, struct sim_inode *inode, uint64_t offset, uint64_t end,
            uint32_t flags)
{
    for (size_t i = block_slot(inode, offset / SIM_BLOCK_BYTES); i < inode->block_count; i++) {
        struct sim_block *block = &inode->blocks[i];
        uint64_t start = block->index * SIM_BLOCK_BYTES;
        if (start >= end)
            break;
        size_t at = amount_less(offset, start), to = amount_min(end - start, SIM_BLOCK_BYTES);
        if (!block->data && block->stamp != STAMP_LOST && !(flags & SKEIN_FILE_DSYNC))
            continue;
        block_write(disk, inode, block, at, zeros, to - at, flags);
        view_show(inode, block);
    }
}

void
blocks_drop_from(struct sim_disk *disk, struct sim_inode *inode, uint64_t offset)
{
    write_zeros(disk, inode, offset, UINT64_MAX, SKEIN_FILE_DSYNC);
    inode->block_count = block_slot(inode, (offset + SIM_BLOCK_BYTES - 1) / SIM_BLOCK_BYTES);
}

/* ---- sizes and space ---- */

/* Its content or size is another one. */
static void
note_modified(struct sim_disk *disk, struct sim_inode *inode)
{
    inode_touch(disk, inode);
    sim_watch_tell(disk, inode, IN_MODIFY);
}

static void
set_size(struct sim_disk *disk, struct sim_inode *inode, uint64_t bytes)
{
    inode->size_bytes = bytes;
    inode->size_stamp = disk->next_stamp++;
    view_show(inode, NULL);
}

static void
remember_size(struct sim_inode *inode)
{
    mem_grow(&inode->sizes, &inode->size_capacity, inode->size_count, sizeof(inode->sizes[0]));
    inode->sizes[inode->size_count++] =
        (struct sim_file_size){inode->size_bytes, inode->size_stamp};
}

/* After a durable write that ends at @end. If it has set the size, no earlier size can return. */
static void
secure_size(struct sim_disk *disk, struct sim_inode *inode, uint64_t end, bool has_grown)
{
    if (has_grown) {
        inode->size_count = 0;
        inode->synced_size_bytes = end;
        blocks_drop_from(disk, inode, end);
    }
    inode->synced_size_bytes = amount_max(inode->synced_size_bytes, end);
    for (size_t i = 0; i < inode->size_count; i++)
        inode->sizes[i].bytes = amount_max(inode->sizes[i].bytes, end);
}

static bool
take_space(struct sim_disk *disk, struct sim_inode *inode, uint64_t offset, uint64_t end)
{
    uint64_t bytes = sim_extents_missing(&inode->space, offset, end);
    if (bytes > 0 && disk_lacks_room(disk, bytes)) {
        disk->stats.full_errors++;
        return false;
    }
    sim_extents_add(&inode->space, offset, end);
    return true;
}

void
sim_disk_truncate(struct sim_disk *disk, struct sim_inode *inode, uint64_t bytes)
{
    skein_assert(!inode->is_directory);
    bool shrinks = bytes < inode->size_bytes;
    if (bytes <= inode->size_bytes) {
        sim_extents_remove(&inode->space, bytes, UINT64_MAX);
        inode->reserved_end = amount_min(inode->reserved_end, bytes);
    }
    if (bytes == inode->size_bytes)
        return;
    view_absorb(disk, inode, bytes, bytes + 1);
    if (shrinks)
        write_zeros(disk, inode, bytes, UINT64_MAX, SKEIN_FILE_TRUNC);
    set_size(disk, inode, bytes);
    if (shrinks)
        remember_size(inode);
    note_modified(disk, inode);
}

int
sim_disk_allocate(struct sim_disk *disk, struct sim_inode *inode, uint64_t offset, uint64_t bytes,
                  uint32_t flags)
{
    uint64_t end = offset + bytes;
    view_absorb(disk, inode, offset, end);
    if (flags & SKEIN_FILE_PUNCH)
        sim_extents_remove(&inode->space, offset, end);
    else if (!take_space(disk, inode, offset, end))
        return -ENOSPC;
    if (flags & SKEIN_FILE_RESERVE)
        inode->reserved_end = amount_max(inode->reserved_end, end);
    if (flags & (SKEIN_FILE_PUNCH | SKEIN_FILE_ZERO))
        write_zeros(disk, inode, offset, end, 0);
    if (!(flags & (SKEIN_FILE_PUNCH | SKEIN_FILE_RESERVE)) && end > inode->size_bytes)
        set_size(disk, inode, end);
    note_modified(disk, inode);
    return 0;
}

/* ---- reads and writes ---- */

int64_t
sim_disk_read(struct sim_disk *disk, struct sim_inode *inode, const struct iovec *iov,
              int iov_count, uint64_t offset)
{
    disk->stats.reads++;
    if (inode->is_directory)
        return -EISDIR;
    int64_t total = 0;
    for (int v = 0; v < iov_count; v++) {
        uint8_t *to = iov[v].iov_base;
        size_t left = iov[v].iov_len;
        view_absorb(disk, inode, offset, offset + left);
        while (left > 0 && offset < inode->size_bytes) {
            size_t in_block = (size_t)(offset % SIM_BLOCK_BYTES);
            size_t n = SIM_BLOCK_BYTES - in_block;
            n = n < left ? n : left;
            n = n < inode->size_bytes - offset ? n : (size_t)(inode->size_bytes - offset);
            const struct sim_block *block = block_find(inode, offset / SIM_BLOCK_BYTES);
            memcpy(to, (block && block->data ? block->data : zeros) + in_block, n);
            to += n;
            left -= n;
            offset += n;
            total += (int64_t)n;
        }
    }
    return total;
}

/* @n bytes of the vectors, @skip bytes in: where they are when they lie together, else in
 * @scratch. */
static const uint8_t *
gather(const struct iovec *iov, int iov_count, size_t skip, uint8_t *scratch, size_t n)
{
    uint8_t *out = scratch;
    for (int v = 0; v < iov_count && n > 0; v++) {
        if (skip >= iov[v].iov_len) {
            skip -= iov[v].iov_len;
            continue;
        }
        const uint8_t *from = (const uint8_t *)iov[v].iov_base + skip;
        size_t part = iov[v].iov_len - skip;
        if (part >= n && out == scratch)
            return from;
        part = part < n ? part : n;
        memcpy(out, from, part);
        out += part;
        n -= part;
        skip = 0;
    }
    return scratch;
}

int64_t
sim_disk_write(struct sim_disk *disk, struct sim_inode *inode, const struct iovec *iov,
               int iov_count, uint64_t offset, uint32_t flags, uint32_t block_per_mille)
{
    size_t bytes = 0;
    for (int v = 0; v < iov_count; v++)
        bytes += iov[v].iov_len;
    if (inode->is_directory)
        return -EISDIR;
    if (bytes == 0)
        return 0;
    disk->stats.writes++;
    uint64_t end = offset + bytes;
    view_absorb(disk, inode, offset, end);
    if (!take_space(disk, inode, offset, end))
        return -ENOSPC;
    bool grows = end > inode->size_bytes;
    if (grows)
        set_size(disk, inode, end);
    uint8_t scratch[SIM_BLOCK_BYTES];
    for (size_t done = 0; done < bytes;) {
        size_t in_block = (size_t)((offset + done) % SIM_BLOCK_BYTES);
        size_t n = SIM_BLOCK_BYTES - in_block;
        n = n < bytes - done ? n : bytes - done;
        struct sim_block *block = block_get(inode, (offset + done) / SIM_BLOCK_BYTES);
        if (block_per_mille >= 1000 || sim_chance(disk->world, block_per_mille)) {
            const uint8_t *from = gather(iov, iov_count, done, scratch, n);
            block_write(disk, inode, block, in_block, from, n, flags);
            view_show(inode, block);
        }
        done += n;
    }
    if (flags & SKEIN_FILE_DSYNC)
        secure_size(disk, inode, end, grows);
    note_modified(disk, inode);
    return (int64_t)bytes;
}

/* ---- syncs ---- */

struct sim_sync
sim_disk_sync_begin(struct sim_disk *disk, struct sim_inode *inode, uint64_t offset, uint64_t bytes)
{
    uint64_t end = bytes ? offset + bytes : UINT64_MAX;
    view_absorb(disk, inode, offset, end);
    if (inode->size_count > 0 || inode->size_bytes != inode->synced_size_bytes)
        remember_size(inode);
    inode->sync_stamp = disk->next_stamp;
    return (struct sim_sync){inode->sync_stamp, offset, end, disk->world->now_ns};
}

static bool
concerns(struct sim_sync sync, const struct sim_block *block)
{
    return block->dirty && (block->is_cut || (block->index >= sync.offset / SIM_BLOCK_BYTES &&
                                              block->index * SIM_BLOCK_BYTES < sync.end));
}

/* The oldest content of @block that is too new for @sync, which therefore covers its `older`. */
static struct sim_block *
first_uncovered(struct sim_block *block, struct sim_sync sync)
{
    while (block->older && block->older->stamp >= sync.stamp)
        block = block->older;
    return block;
}

static void
sync_block(struct sim_disk *disk, struct sim_block *block, struct sim_sync sync)
{
    struct sim_block *newer = first_uncovered(block, sync);
    if (block->stamp < sync.stamp) {
        block_settle(disk, block);
    } else if (newer->older) {
        block_free_data(disk, block->synced);
        block->synced = newer->older->data;
        newer->older->data = NULL;
        drop_older(disk, newer);
    }
}

void
sim_disk_sync_end(struct sim_disk *disk, struct sim_inode *inode, struct sim_sync sync)
{
    size_t kept = 0;
    disk->stats.syncs++;
    inode->synced_ns = amount_max(inode->synced_ns, sync.begun_ns);
    if (inode->is_directory)
        names_sync(disk, inode, sync.stamp);
    for (size_t i = 0; i < inode->block_count; i++)
        if (concerns(sync, &inode->blocks[i]))
            sync_block(disk, &inode->blocks[i], sync);
    for (size_t i = 0; i < inode->size_count; i++) {
        if (inode->sizes[i].stamp < sync.stamp)
            inode->synced_size_bytes = inode->sizes[i].bytes;
        else
            inode->sizes[kept++] = inode->sizes[i];
    }
    inode->size_count = kept;
}

void
sim_disk_sync_failed(struct sim_disk *disk, struct sim_inode *inode, struct sim_sync sync)
{
    disk->stats.sync_errors++;
    for (size_t i = 0; i < inode->block_count; i++) {
        struct sim_block *block = &inode->blocks[i];
        /* A block that was cut off whole is no longer in the page cache. */
        bool is_cached = !block->direct && (block->data || !block->is_cut);
        if (concerns(sync, block) && is_cached && block->stamp < sync.stamp)
            block->stamp = STAMP_LOST;
    }
}

void
sim_disk_sync(struct sim_disk *disk, struct sim_inode *inode)
{
    sim_disk_sync_end(disk, inode, sim_disk_sync_begin(disk, inode, 0, 0));
}
