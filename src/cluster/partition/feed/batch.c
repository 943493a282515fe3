/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/feed/batch.h"

#include <stdlib.h>

#include "base/amount.h"
#include "base/mem.h"

/* Sorting a batch by key costs about as much as this many searches without the index. */
#define SEARCH_COUNT_UNSORTED 32u
#define SORTED_COUNT_MIN 64u

/* ---- blocks ---- */

static struct feed_block *
block_of(const struct feed_record *record)
{
    skein_assert(feed_record_is_large(record));
    return (struct feed_block *)((uintptr_t)record->name.data - offsetof(struct feed_block, data));
}

struct feed_block *
feed_block_ref(const struct feed_record *record)
{
    struct feed_block *block = block_of(record);
    block->refs++;
    return block;
}

void
feed_block_unref(struct feed_block *block)
{
    if (block && --block->refs == 0)
        mem_free(block);
}

/* ---- batches ---- */

/* Copies a small record to *@small. **Returns** false if there is no memory for a large one. */
static bool
add_item(struct feed_batch *batch, struct feed_position at, struct feed_record record,
         uint8_t **small)
{
    size_t bytes = record.name.count + record.text.count;
    uint8_t *copy = *small;
    if (feed_record_is_large(&record)) {
        struct feed_block *block = mem_try_alloc(sizeof *block + bytes);
        if (!block)
            return false;
        *block = (struct feed_block){.refs = 1, .bytes = bytes};
        batch->bytes += sizeof *block + bytes;
        batch->block_count++;
        copy = block->data;
    } else {
        *small += bytes;
    }
    record.name.data = memcpy(copy, record.name.data, bytes);
    record.text.data = copy + record.name.count;
    batch->items[batch->count++] = (struct feed_item){at, record};
    return true;
}

struct feed_batch *
feed_batch_open(uint32_t partition, struct feed_position from, struct feed_position to,
                struct wire_reader records)
{
    struct wire_reader in = records;
    struct feed_position at = from;
    struct feed_record record;
    size_t count = 0, small_bytes = 0;
    while (feed_next_record(&in, &record, &at)) {
        count += record.kind != FEED_ENTRY;
        if (record.kind != FEED_ENTRY && !feed_record_is_large(&record))
            small_bytes += record.name.count + record.text.count;
    }
    if (in.failed || feed_precedes(to, at))
        return NULL;
    size_t bytes = sizeof(struct feed_batch) + count * sizeof(struct feed_item) + small_bytes;
    struct feed_batch *batch = mem_try_alloc(bytes);
    if (!batch)
        return NULL;
    *batch = (struct feed_batch){.refs = 1, .partition = partition, .from = from, .to = to};
    batch->bytes = bytes + (count >= SORTED_COUNT_MIN ? count * sizeof(void *) : 0);
    batch->record_bytes = wire_left(&records);
    uint8_t *small = (uint8_t *)(batch->items + count);
    while (feed_next_record(&records, &record, &at)) {
        if (record.kind != FEED_ENTRY && !add_item(batch, at, record, &small)) {
            (void)feed_batch_unref(batch);
            return NULL;
        }
    }
    return batch;
}

size_t
feed_batch_unref(struct feed_batch *batch)
{
    size_t orphan_bytes = 0;
    if (!batch || --batch->refs > 0)
        return 0;
    for (const struct feed_item *item = batch->items; batch->block_count > 0; item++) {
        if (!feed_record_is_large(&item->record))
            continue;
        struct feed_block *block = block_of(&item->record);
        block->is_orphan = true;
        orphan_bytes += block->refs > 1 ? block->bytes : 0;
        feed_block_unref(block);
        batch->block_count--;
    }
    mem_free((void *)batch->by_key);
    mem_free(batch);
    return orphan_bytes;
}

/* ---- searching ---- */

size_t
feed_batch_skip(const struct feed_batch *batch, struct feed_position position)
{
    size_t low = 0, high = batch->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (feed_precedes(position, batch->items[middle].position))
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

/* Orders @key against the keys that begin with the @count bytes at @prefix. */
static int
compare_with_prefix(struct kv_arg key, const void *prefix, size_t count)
{
    size_t common = amount_min(key.count, count);
    int order = common > 0 ? memcmp(key.data, prefix, common) : 0;
    return order != 0 ? order : -(key.count < count);
}

static int
compare_items(const void *a, const void *b)
{
    const struct kv_arg one = (*(const struct feed_item *const *)a)->record.name;
    const struct kv_arg other = (*(const struct feed_item *const *)b)->record.name;
    int order = compare_with_prefix(one, other.data, other.count);
    return order != 0 ? order : one.count > other.count;
}

static void
sort_by_key(struct feed_batch *batch)
{
    batch->by_key = (const struct feed_item **)mem_try_alloc(batch->count * sizeof(void *));
    if (!batch->by_key)
        return;
    for (size_t i = 0; i < batch->count; i++)
        batch->by_key[i] = &batch->items[i];
    qsort((void *)batch->by_key, batch->count, sizeof(void *), compare_items);
}

/* The first place in `by_key` whose order against @prefix is at least @order_min. */
static size_t
bound_of(const struct feed_batch *batch, struct bytes prefix, int order_min)
{
    size_t low = 0, high = batch->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        const struct kv_arg key = batch->by_key[middle]->record.name;
        if (compare_with_prefix(key, prefix.data, prefix.count) >= order_min)
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

static size_t
search_in_order(const struct feed_batch *batch, size_t first, size_t end, struct bytes prefix)
{
    while (first < end && !feed_item_matches(&batch->items[first], prefix))
        first++;
    return first;
}

size_t
feed_batch_search(struct feed_batch *batch, size_t first, struct bytes prefix)
{
    if (batch->count - first < SORTED_COUNT_MIN)
        return search_in_order(batch, first, batch->count, prefix);
    /* A frequent prefix is found sooner without the index. */
    size_t near = first + SORTED_COUNT_MIN / 8;
    if ((first = search_in_order(batch, first, near, prefix)) < near)
        return first;
    if (!batch->by_key && ++batch->search_count > SEARCH_COUNT_UNSORTED)
        sort_by_key(batch);
    if (!batch->by_key)
        return search_in_order(batch, first, batch->count, prefix);
    size_t low = bound_of(batch, prefix, 0), high = bound_of(batch, prefix, 1);
    /* Either way takes at most the root of `count` steps for each record that is found. */
    if ((high - low) * (high - low) > batch->count)
        return search_in_order(batch, first, batch->count, prefix);
    size_t found = batch->count;
    for (; low < high; low++) {
        size_t item = (size_t)(batch->by_key[low] - batch->items);
        if (item >= first && item < found)
            found = item;
    }
    return found;
}
