/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/api/slices.h"

#include <assert.h>

#include "etcd/state/history.h"
#include "skein/memory.h"

/* A slice that reaches one of these limits ends after its current revision. */
#define SLICE_BYTES ((size_t)60 << 10)
#define SLICE_CHANGE_COUNT 4096
/* A walk over the history gives up and uses the index instead, if fewer than PROBE_MATCH_COUNT_MIN
 * of its first PROBE_COUNT changes concern the watched keys. */
#define PROBE_COUNT 256
#define PROBE_MATCH_COUNT_MIN 16

enum event_field { TYPE = 1, KV, PREV_KV };

/* Returns the key and value for an event's prev_kv. As in etcd, that is the state before the whole
 * revision, even if the revision changes the key several times. */
static struct etcd_record
get_previous(struct etcd_store *store, struct etcd_change change)
{
    while (change.previous.revision == change.at.revision && !store->failure) {
        struct etcd_record earlier = etcd_record_get(store, change.previous);
        change = earlier.change;
        etcd_record_release(&earlier);
    }
    return change.version == 1 ? (struct etcd_record){0} : etcd_record_get(store, change.previous);
}

static void
add_event(struct etcd_slice *slice, struct etcd_store *store, const struct etcd_record *record)
{
    const struct etcd_change *change = &record->change;
    bool is_delete = !etcd_is_put(change);
    if (slice->flags & (is_delete ? ETCD_NO_DELETES : ETCD_NO_PUTS) || slice->events.failed)
        return;
    bool is_compacted =
        (slice->flags & ETCD_FIRST_IS_COMPACTED) && change->at.revision == slice->first;
    struct etcd_record previous = {0};
    if ((slice->flags & ETCD_PREVIOUS) && change->version != 1 && !is_compacted)
        previous = get_previous(store, *change);
    struct etcd_buffer *out = &slice->events;
    etcd_put_length(out, ETCD_EVENTS_FIELD,
                    etcd_number_size(is_delete) + etcd_bytes_size(record->pair.count) +
                        etcd_bytes_size(previous.pair.count));
    etcd_put_number(out, TYPE, is_delete);
    etcd_put_bytes(out, KV, record->pair);
    etcd_put_bytes(out, PREV_KV, previous.pair);
    etcd_record_release(&previous);
    slice->event_count++;
}

/* Fills the slice by reading every change in the history. With @may_give_up, it stops early and
 * returns false if hardly any of the changes concern @keys. */
static bool
fill_by_walk(struct etcd_slice *slice, struct etcd_store *store, struct etcd_keys keys,
             bool may_give_up)
{
    struct etcd_rows rows;
    struct etcd_record record;
    int64_t revision = slice->first;
    size_t match_count = 0;
    bool gives_up = false;
    etcd_history_open(&rows, store, (struct etcd_position){slice->first, 0});
    for (size_t count = 0;
         !gives_up && etcd_history_next(&rows, &record) && record.change.at.revision <= slice->last;
         count++) {
        if (record.change.at.revision > revision &&
            (slice->events.count >= SLICE_BYTES || count >= SLICE_CHANGE_COUNT)) {
            slice->last = revision;
            break;
        }
        revision = record.change.at.revision;
        if (etcd_keys_contain(keys, etcd_record_key(&record))) {
            match_count++;
            add_event(slice, store, &record);
        }
        gives_up = may_give_up && count == PROBE_COUNT && match_count < PROBE_MATCH_COUNT_MIN;
    }
    etcd_rows_close(&rows);
    return !gives_up;
}

/* Adds the changes at @positions to the slice, until the slice is full or has reached the revision
 * @last. Returns the revision up to which the slice is then complete. */
static int64_t
add_events_at(struct etcd_slice *slice, struct etcd_store *store,
              const struct etcd_buffer *positions, int64_t last)
{
    const struct etcd_position *at = (const struct etcd_position *)positions->data;
    for (size_t i = 0; i < positions->count / sizeof(*at) && at[i].revision <= last; i++) {
        if (i > 0 && at[i].revision > at[i - 1].revision && slice->events.count >= SLICE_BYTES)
            return at[i].revision - 1;
        struct etcd_record record = etcd_record_get(store, at[i]);
        add_event(slice, store, &record);
        etcd_record_release(&record);
    }
    return last;
}

/* Fills the slice from consecutive blocks of the index. It stops at a block that is missing, or for
 * which reading the history is cheaper. Returns false if it could use no block. */
static bool
fill_by_index(struct etcd_slice *slice, struct etcd_index *index, struct etcd_store *store,
              struct etcd_keys keys)
{
    struct etcd_buffer positions = {0};
    const struct etcd_block *block;
    int64_t next = slice->first;
    size_t change_count = 0;
    while (next <= slice->last && slice->events.count < SLICE_BYTES &&
           change_count < SLICE_CHANGE_COUNT && (block = etcd_index_find(index, next)) &&
           etcd_block_select(block, keys, next, &positions)) {
        int64_t last = block->last < slice->last ? block->last : slice->last;
        next = add_events_at(slice, store, &positions, last) + 1;
        change_count += positions.count / sizeof(struct etcd_position);
    }
    etcd_buffer_deinit(&positions);
    if (next == slice->first)
        return false;
    slice->last = next - 1;
    return true;
}

static void
fill(struct etcd_slice *slice, struct etcd_index *index, struct etcd_store *store,
     struct etcd_keys keys)
{
    if (!etcd_index_find(index, slice->first)) {
        if (fill_by_walk(slice, store, keys, true))
            return;
        etcd_buffer_deinit(&slice->events);
        slice->event_count = 0;
        etcd_index_build(index, store, slice->first);
    }
    if (!fill_by_index(slice, index, store, keys))
        (void)fill_by_walk(slice, store, keys, false);
}

void
etcd_slices_init(struct etcd_slices *slices, struct etcd_pool *pool,
                 const struct etcd_interests *interests, size_t index_bytes_max)
{
    memset(slices, 0, sizeof(*slices));
    slices->pool = pool;
    slices->interests = interests;
    etcd_index_init(&slices->index, index_bytes_max);
}

static struct etcd_slice *
slot_of(struct etcd_slices *slices, const struct etcd_interest *interest, unsigned flags,
        int64_t first)
{
    uint64_t hash =
        (interest->id * 1021 + (uint64_t)first * 16 + flags) * UINT64_C(0x9e3779b97f4a7c15);
    return &slices->recent[(hash >> 48) % ETCD_COUNT_OF(slices->recent)];
}

/* The input of a dry run that reads a slice's rows into memory. The run must not use the shared
 * index, because other fibers may change the index while the run is suspended. */
struct dry_run {
    struct etcd_slice empty;
    struct etcd_keys keys;
    bool is_indexed;
    struct etcd_buffer positions; /* the changes to read, if is_indexed is set */
    size_t index_bytes_max;
};

static void
dry_run_fill(struct etcd_store *scratch, const void *arg, size_t unused)
{
    const struct dry_run *dry_run = arg;
    struct etcd_slice slice = dry_run->empty;
    struct etcd_index *index;
    if (dry_run->is_indexed) {
        (void)add_events_at(&slice, scratch, &dry_run->positions, slice.last);
    } else if ((index = skein_alloc(sizeof(*index)))) {
        etcd_index_init(index, dry_run->index_bytes_max);
        fill(&slice, index, scratch, dry_run->keys);
        etcd_index_clear(index);
        skein_free(index);
    }
    etcd_buffer_deinit(&slice.events);
}

void
etcd_slice_read_ahead(struct etcd_slices *slices, struct etcd_store *store,
                      const struct etcd_interest *interest, unsigned flags, int64_t first,
                      int64_t last)
{
    const struct etcd_slice *cached = slot_of(slices, interest, flags, first);
    if (first > last || last > store->meta.revision || first < store->meta.floor ||
        (cached->interest_id == interest->id && cached->flags == flags && cached->first == first))
        return;
    struct dry_run dry_run = {
        .empty = {.flags = flags, .first = first, .last = last, .events.pool = slices->pool},
        .keys = interest->keys,
        .index_bytes_max = slices->index.bytes_max};
    struct etcd_buffer selected = {0};
    const struct etcd_block *block;
    while (first <= last &&
           dry_run.positions.count < SLICE_CHANGE_COUNT * sizeof(struct etcd_position) &&
           (block = etcd_index_find(&slices->index, first)) &&
           etcd_block_select(block, interest->keys, first, &selected)) {
        etcd_put_raw(&dry_run.positions, selected.data, selected.count);
        dry_run.is_indexed = true;
        first = block->last + 1;
    }
    etcd_buffer_deinit(&selected);
    etcd_store_dry_run(store, dry_run_fill, &dry_run, 1);
    etcd_buffer_deinit(&dry_run.positions);
}

const struct etcd_slice *
etcd_slice_get(struct etcd_slices *slices, struct etcd_store *store,
               const struct etcd_interest *interest, unsigned flags, int64_t first, int64_t last)
{
    assert(first >= store->meta.floor && first <= last && last <= store->meta.revision);
    /* Drop the caches if the state has been replaced, as by a repair, because the new state may
     * have a different history. */
    if (slices->reset_count != slices->interests->reset_count) {
        slices->reset_count = slices->interests->reset_count;
        etcd_slices_clear(slices);
        etcd_index_clear(&slices->index);
    }
    struct etcd_slice *slice = slot_of(slices, interest, flags, first);
    if (slice->interest_id == interest->id && slice->flags == flags && slice->first == first &&
        slice->last <= last && !slice->events.is_short)
        return slice;
    /* Drop the cached slices when their memory pool fills up, because responses need that pool. */
    if (slices->pool->used_bytes > slices->pool->bytes_max / 4)
        etcd_slices_clear(slices);
    etcd_buffer_deinit(&slice->events);
    *slice = (struct etcd_slice){.interest_id = interest->id,
                                 .flags = flags,
                                 .first = first,
                                 .last = last,
                                 .events.pool = slices->pool};
    fill(slice, &slices->index, store, interest->keys);
    return slice;
}

void
etcd_slices_clear(struct etcd_slices *slices)
{
    for (size_t i = 0; i < ETCD_COUNT_OF(slices->recent); i++) {
        etcd_buffer_deinit(&slices->recent[i].events);
        slices->recent[i].interest_id = 0;
    }
}
