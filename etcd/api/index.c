/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/api/index.h"

#include <assert.h>
#include <stdlib.h>

/* A block ends with the revision in which it reaches one of these. */
#define BLOCK_ENTRY_COUNT 8192
#define BLOCK_BYTES ((size_t)1 << 20)
/* Looking a change up costs about as much as passing over this many. */
#define LOOKUP_COST 8

struct entry {
    union {
        size_t offset; /* in `keys`, while that buffer may still move */
        const uint8_t *data;
    } key;
    uint32_t key_bytes, step;
    int64_t revision;
};

static size_t
entry_count(const struct etcd_block *block)
{
    return block->entries.count / sizeof(struct entry);
}

static struct etcd_span
key_of(const struct entry *entry)
{
    return (struct etcd_span){entry->key.data, entry->key_bytes};
}

static void
free_entries(struct etcd_block *block)
{
    etcd_buffer_deinit(&block->entries);
    etcd_buffer_deinit(&block->keys);
}

void
etcd_index_init(struct etcd_index *index, size_t bytes_max)
{
    memset(index, 0, sizeof(*index));
    index->pool = (struct etcd_pool){.bytes_max = SIZE_MAX, .buffer_bytes_max = bytes_max / 2};
    index->bytes_max = bytes_max;
}

void
etcd_index_clear(struct etcd_index *index)
{
    while (index->block_count > 0)
        free_entries(&index->blocks[--index->block_count]);
}

/* The first block that ends at @revision or later. */
static size_t
place_of(const struct etcd_index *index, int64_t revision)
{
    size_t low = 0, high = index->block_count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (index->blocks[middle].last < revision)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

const struct etcd_block *
etcd_index_find(struct etcd_index *index, int64_t revision)
{
    size_t at = place_of(index, revision);
    if (at == index->block_count || index->blocks[at].first > revision)
        return NULL;
    index->blocks[at].used_at = ++index->use_count;
    return &index->blocks[at];
}

/* ---- building ---- */

static bool
is_full(const struct etcd_index *index, const struct etcd_block *block)
{
    size_t bytes = block->entries.count + block->keys.count;
    return entry_count(block) >= BLOCK_ENTRY_COUNT || bytes >= BLOCK_BYTES ||
           bytes >= index->bytes_max / 8 || block->entries.failed || block->keys.failed;
}

/* Reads the changes from block->first on, and lowers block->last if they do not all fit. */
static void
read_changes(struct etcd_index *index, struct etcd_store *store, struct etcd_block *block)
{
    struct etcd_rows rows;
    struct etcd_record record;
    int64_t revision = block->first;
    bool has_filled = false;
    etcd_history_open(&rows, store, (struct etcd_position){block->first, 0});
    while (etcd_history_next(&rows, &record) && record.change.at.revision <= block->last) {
        if (record.change.at.revision > revision && (has_filled = is_full(index, block))) {
            block->last = revision;
            break;
        }
        struct etcd_span key = etcd_record_key(&record);
        revision = record.change.at.revision;
        const struct entry entry = {.key.offset = block->keys.count,
                                    .key_bytes = (uint32_t)key.count,
                                    .step = (uint32_t)record.change.at.step,
                                    .revision = revision};
        etcd_put_raw(&block->entries, &entry, sizeof(entry));
        etcd_put_raw(&block->keys, key.data, key.count);
        index->read_count++;
    }
    etcd_rows_close(&rows);
    int64_t revision_count = block->last - block->first + 1;
    index->block_revision_count = has_filled ? revision_count : 2 * revision_count;
}

static int
compare_entries(const void *a, const void *b)
{
    return etcd_compare(key_of(a), key_of(b));
}

static void
sort_entries(struct etcd_block *block)
{
    if (block->entries.failed || block->keys.failed)
        free_entries(block);
    struct entry *entries = (struct entry *)block->entries.data;
    for (size_t i = 0; i < entry_count(block); i++)
        entries[i].key.data = block->keys.data + entries[i].key.offset;
    if (entry_count(block) > 1)
        qsort(entries, entry_count(block), sizeof(*entries), compare_entries);
}

static void
drop_least_recent(struct etcd_index *index)
{
    size_t at = 0;
    for (size_t i = 1; i < index->block_count; i++)
        if (index->blocks[i].used_at < index->blocks[at].used_at)
            at = i;
    free_entries(&index->blocks[at]);
    memmove(index->blocks + at, index->blocks + at + 1,
            (--index->block_count - at) * sizeof(index->blocks[0]));
}

static void
insert(struct etcd_index *index, struct etcd_block block)
{
    while (index->block_count == ETCD_INDEX_BLOCK_COUNT_MAX ||
           (index->block_count > 0 && index->pool.used_bytes > index->bytes_max))
        drop_least_recent(index);
    size_t at = place_of(index, block.first);
    assert(at == index->block_count || index->blocks[at].first > block.last);
    memmove(index->blocks + at + 1, index->blocks + at,
            (index->block_count++ - at) * sizeof(block));
    index->blocks[at] = block;
}

static int64_t
later(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

void
etcd_index_build(struct etcd_index *index, struct etcd_store *store, int64_t revision)
{
    const struct etcd_meta *meta = &store->meta;
    size_t at = place_of(index, revision);
    struct etcd_block empty = {.last = meta->revision,
                               .entries.pool = &index->pool,
                               .keys.pool = &index->pool,
                               .used_at = ++index->use_count};
    if (at < index->block_count && index->blocks[at].first <= empty.last)
        empty.last = index->blocks[at].first - 1;
    /* It begins earlier, or watches that each resume a little before the last would each leave a
     * tiny block. */
    empty.first = later(revision - index->block_revision_count / 2, later(meta->floor, 1));
    if (at > 0)
        empty.first = later(empty.first, index->blocks[at - 1].last + 1);
    assert(empty.first <= revision && revision <= empty.last);

    struct etcd_block block = empty;
    read_changes(index, store, &block);
    if (block.last < revision) { /* the revisions here are larger than the last ones */
        free_entries(&block);
        block = empty;
        block.first = revision;
        read_changes(index, store, &block);
    }
    sort_entries(&block);
    if (store->failure)
        free_entries(&block);
    else
        insert(index, block);
}

/* ---- searching ---- */

static int
compare_positions(const void *left, const void *right)
{
    const struct etcd_position *a = left, *b = right;
    if (a->revision != b->revision)
        return a->revision < b->revision ? -1 : 1;
    return (a->step > b->step) - (a->step < b->step);
}

bool
etcd_block_select(const struct etcd_block *block, struct etcd_keys keys, int64_t first,
                  struct etcd_buffer *out_positions)
{
    const struct entry *entries = (const struct entry *)block->entries.data;
    size_t count = entry_count(block), low = 0, selected_count = 0;
    for (size_t high = count; low < high;) {
        size_t middle = (low + high) / 2;
        if (etcd_compare(key_of(&entries[middle]), keys.key) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    etcd_buffer_clear(out_positions);
    for (size_t i = low; i < count && etcd_keys_reach(keys, key_of(&entries[i])); i++) {
        const struct etcd_position at = {entries[i].revision, entries[i].step};
        if (at.revision < first)
            continue;
        if (++selected_count > count / LOOKUP_COST)
            return false;
        etcd_put_raw(out_positions, &at, sizeof(at));
    }
    if (count == 0 || out_positions->failed)
        return false;
    if (selected_count > 1)
        qsort(out_positions->data, selected_count, sizeof(struct etcd_position), compare_positions);
    return true;
}
