/* SPDX-License-Identifier: Apache-2.0 */
/*
 * LMDB reads one page at a time, by faulting, while a disk is several times as fast with many reads
 * in flight. LMDB has no call that says where a key lies, so this file follows the branch pages
 * itself, and asks the kernel for the leaves. It only gives hints: no result depends on it, and it
 * does nothing with a file format that it does not know.
 */
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include "core/stand_in.h"
#include "table/lmdb/lmdb_page.h"

/* Version 1 of LMDB's file format, on a little-endian machine. */
#define META_MAGIC 0xbeefc0deu
#define META_VERSION 1u

/* Pages 0 and 1 hold those of the even and the odd transactions. */
struct meta {
    uint32_t magic, version;
    size_t unused[2];
    struct {
        uint16_t unused[3], depth;
        size_t counts[4], root;
    } free_tree, tree;
    size_t last_page, transaction;
};

/* Returns the offset in @file of the first key of @meta's tree, or 0 if the pages are damaged. */
static uint64_t
offset_of_first_key(int file, const struct meta *meta, size_t page_bytes)
{
    uint64_t number = meta->tree.root;
    for (unsigned depth = 1; depth <= meta->tree.depth && number <= meta->last_page; depth++) {
        uint64_t at = number * page_bytes;
        uint16_t offset;
        struct page_node node;
        if (pread(file, &offset, sizeof(offset), (off_t)(at + sizeof(struct page))) !=
            sizeof(offset))
            break;
        if (depth == meta->tree.depth)
            return at + offset + sizeof(node);
        if (pread(file, &node, sizeof(node), (off_t)(at + offset)) != sizeof(node))
            break;
        number = child_number_of(&node);
    }
    return 0;
}

/* Returns the start of the map in which the tree's first key lies at @key, or NULL. */
static const uint8_t *
find_map(int file, const struct meta *meta, size_t page_bytes, const uint8_t *key)
{
    /* A file from a machine with larger pages is mapped at no multiple of its own page size. */
    if (page_bytes > (size_t)getpagesize()) {
        uint64_t offset = offset_of_first_key(file, meta, page_bytes);
        return offset && ((uintptr_t)key - offset) % (size_t)getpagesize() == 0 ? key - offset
                                                                                : NULL;
    }
    const uint8_t *leaf = key - (uintptr_t)key % page_bytes;
    size_t number = ((const struct page *)leaf)->number;
    return number <= meta->last_page ? leaf - number * page_bytes : NULL;
}

struct lmdb_pages
lmdb_pages_of(MDB_txn *txn, MDB_dbi dbi)
{
    const struct lmdb_pages unknown = {0};
    struct meta meta;
    MDB_stat tree;
    MDB_cursor *cursor;
    MDB_val key;
    int file;
    if (__BYTE_ORDER__ != __ORDER_LITTLE_ENDIAN__ || mdb_stat(txn, dbi, &tree) != 0 ||
        mdb_env_get_fd(mdb_txn_env(txn), &file) != 0)
        return unknown;
    size_t page_bytes = tree.ms_psize, id = mdb_txn_id(txn);
    if (pread(file, &meta, sizeof(meta), (off_t)(id % 2 * page_bytes + sizeof(struct page))) !=
            sizeof(meta) ||
        meta.magic != META_MAGIC || meta.version != META_VERSION || meta.transaction != id ||
        mdb_cursor_open(txn, dbi, &cursor) != 0)
        return unknown;
    int rc = mdb_cursor_get(cursor, &key, NULL, MDB_FIRST);
    mdb_cursor_close(cursor);
    if (rc != 0)
        return unknown;
    const uint8_t *map = find_map(file, &meta, page_bytes, key.mv_data);
    if (!map)
        return unknown;
    return (struct lmdb_pages){.map = map,
                               .page_bytes = page_bytes,
                               .root = meta.tree.root,
                               .last = meta.last_page,
                               .depth = meta.tree.depth};
}

const void *
lmdb_page_of(const struct lmdb_pages *pages, uint64_t root, struct bytes key, unsigned depth)
{
    struct space_key buffer;
    bool is_link = key.count > SEGMENT_BYTES;
    MDB_val at = lmdb_key_of(&buffer, root, key.data, is_link ? SEGMENT_BYTES : key.count, is_link);
    const struct page *page = page_at(pages, pages->root);
    for (unsigned i = 1; i < depth && page; i++)
        page = child_at(pages, page, index_of(pages, page, at));
    return page;
}

void
lmdb_prefetch(const struct lmdb_pages *pages, uint64_t root, const struct bytes *keys,
              size_t key_count)
{
    if (pages->depth < 2)
        return;
    /* The higher branches are few enough to stay in memory. */
    for (unsigned depth = pages->depth - 1; depth <= pages->depth; depth++) {
        const void *previous = NULL;
        for (size_t i = 0; i < key_count; i++) {
            const void *page = lmdb_page_of(pages, root, keys[i], depth);
            if (page && page != previous)
                lmdb_prefetch_range(page, pages->page_bytes);
            previous = page;
        }
    }
}

void
lmdb_prefetch_range(const void *data, size_t count)
{
    size_t before = (uintptr_t)data % (size_t)getpagesize();
    uint8_t *begin = (uint8_t *)data - before;
    /* Linux reads no more for one call than the device's read-ahead, which is usually this. */
    const size_t step_bytes = (size_t)128 << 10;
    count += before;
    for (size_t at = 0; at < count; at += step_bytes)
        (void)madvise(begin + at, count - at < step_bytes ? count - at : step_bytes, MADV_WILLNEED);
}

uint64_t
lmdb_disk_reads(void)
{
    struct rusage usage = {0};
    if (!stand_in) /* a simulated machine has no such figures */
        (void)getrusage(RUSAGE_THREAD, &usage);
    return (uint64_t)usage.ru_inblock / 8 + (uint64_t)usage.ru_majflt;
}
