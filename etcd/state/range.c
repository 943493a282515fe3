/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/state/range.h"

#include <stdlib.h>

enum response_field { KVS = 2, MORE, COUNT };

struct pick {
    struct etcd_position at;
    size_t field_bytes;
    int64_t number; /* it is sorted by this, or by `value` */
    struct skein_bytes value;
    int64_t index; /* ties stay in the order of their keys */
    bool descends;
};

static bool
descends(const Etcdserverpb__RangeRequest *request)
{
    return request->sort_order == ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
}

static bool
is_sorted(const Etcdserverpb__RangeRequest *request)
{
    return request->sort_target != ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY ||
           descends(request);
}

bool
etcd_range_is_page(const Etcdserverpb__RangeRequest *request)
{
    return request->limit > 0 && request->range_end.len > 0 && !is_sorted(request) &&
           !request->count_only && !request->min_mod_revision && !request->max_mod_revision &&
           !request->min_create_revision && !request->max_create_revision;
}

static bool
is_between(int64_t value, int64_t min, int64_t max)
{
    return value >= min && (max == 0 || value <= max);
}

static bool
passes_filters(const Etcdserverpb__RangeRequest *request, const struct etcd_change *change)
{
    return is_between(change->at.revision, request->min_mod_revision, request->max_mod_revision) &&
           is_between(change->create_revision, request->min_create_revision,
                      request->max_create_revision);
}

static size_t
field_size(const struct etcd_range *range, const struct etcd_scan *scan)
{
    if (range->request->keys_only)
        return etcd_bytes_size(etcd_pair_size(scan->key.count, 0, &scan->change));
    return etcd_bytes_size((size_t)scan->change.pair_bytes);
}

/* ---- sorting ---- */

static struct pick *
picks_of(const struct etcd_range *range)
{
    return (struct pick *)range->picked.data;
}

static int
compare_picks(const void *left, const void *right)
{
    const struct pick *a = left, *b = right;
    int order = etcd_compare(etcd_span_of_bytes(a->value), etcd_span_of_bytes(b->value));
    if (order == 0)
        order = (a->number > b->number) - (a->number < b->number);
    if (order == 0)
        return (a->index > b->index) - (a->index < b->index);
    return a->descends ? -order : order;
}

/* With LMDB a value is a copy. */
static void
count_value(struct etcd_range *range, struct pick *pick)
{
    struct etcd_buffer *picked = &range->picked;
    size_t bytes = range->held_bytes + pick->value.count;
    bool fits = !picked->pool || picked->pool->bytes_max == 0 || bytes <= etcd_buffer_room(picked);
    if (fits && etcd_pool_resize(picked->pool, range->held_bytes, bytes)) {
        range->held_bytes = bytes;
        return;
    }
    picked->failed = true;
    picked->is_short = fits;
    skein_bytes_unref(&pick->value);
    pick->value = (struct skein_bytes){0};
}

static void
release_value(struct etcd_range *range, struct pick *pick)
{
    etcd_pool_resize(range->picked.pool, range->held_bytes, range->held_bytes - pick->value.count);
    range->held_bytes -= pick->value.count;
    skein_bytes_unref(&pick->value);
}

static void
sort_and_cut(struct etcd_range *range, size_t limit)
{
    if (range->pair_count > 1)
        qsort(picks_of(range), range->pair_count, sizeof(struct pick), compare_picks);
    while (range->pair_count > limit) {
        struct pick *last = &picks_of(range)[--range->pair_count];
        range->remaining_bytes -= last->field_bytes;
        range->picked.count -= sizeof(*last);
        range->more = true;
        release_value(range, last);
    }
}

static struct skein_bytes
hold_value(struct etcd_store *store, struct etcd_position at)
{
    struct etcd_record record = etcd_record_get(store, at);
    struct etcd_span value = etcd_record_value(&record);
    struct skein_bytes held = {0};
    if (value.count > 0)
        held = skein_bytes_slice(record.row, (size_t)(value.data - record.row.data), value.count);
    etcd_record_release(&record);
    return held;
}

static void
add_pick(struct etcd_range *range, const struct etcd_scan *scan, size_t limit)
{
    const struct etcd_change *change = &scan->change;
    struct pick *pick = (struct pick *)etcd_buffer_extend(&range->picked, sizeof(*pick));
    if (!pick)
        return;
    *pick = (struct pick){.at = change->at,
                          .field_bytes = field_size(range, scan),
                          .index = range->count,
                          .descends = descends(range->request)};
    switch (range->request->sort_target) {
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VERSION:
        pick->number = change->version;
        break;
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE:
        pick->number = change->create_revision;
        break;
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD:
        pick->number = change->at.revision;
        break;
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE:
        pick->value = hold_value(range->store, change->at);
        count_value(range, pick);
        break;
    default:
        pick->number = pick->index;
    }
    range->remaining_bytes += pick->field_bytes;
    if (++range->pair_count / 2 > limit)
        sort_and_cut(range, limit);
}

/* ---- the two passes ---- */

void
etcd_range_open(struct etcd_range *range, struct etcd_store *store, struct etcd_pool *pool,
                const Etcdserverpb__RangeRequest *request, int64_t count)
{
    struct etcd_keys keys = ETCD_KEYS_OF(request);
    int64_t revision = request->revision > 0 ? request->revision : etcd_revision(store);
    size_t limit = request->limit > 0 ? (size_t)request->limit : SIZE_MAX;
    bool picks = is_sorted(request) || etcd_keys_is_single(keys);
    struct etcd_scan *scan = &range->scan;
    *range = (struct etcd_range){.store = store, .request = request, .picked.pool = pool};
    etcd_scan_open(scan, store, keys, revision);
    while (!range->picked.failed && etcd_scan_next(scan)) {
        range->count++;
        if (request->count_only || !passes_filters(request, &scan->change))
            continue;
        if (picks) {
            add_pick(range, scan, limit);
        } else if (range->pair_count < limit) {
            range->pair_count++;
            range->remaining_bytes += field_size(range, scan);
        } else {
            range->more = true;
            if (count != ETCD_COUNT_UNKNOWN) {
                range->count = count;
                break;
            }
        }
    }
    if (picks) {
        sort_and_cut(range, limit);
    } else {
        etcd_scan_close(scan);
        etcd_scan_open(scan, store, keys, revision);
    }
    range->remaining_bytes += etcd_number_size(range->more) + etcd_number_size(range->count);
}

static void
put_without_value(struct etcd_buffer *out, struct etcd_span key, const struct etcd_change *change)
{
    etcd_put_length(out, KVS, etcd_pair_size(key.count, 0, change));
    etcd_put_pair(out, key, (struct etcd_span){0}, change);
}

static void
write_picked(struct etcd_range *range, struct etcd_buffer *out)
{
    etcd_store_pace(range->store);
    struct etcd_record record =
        etcd_record_get(range->store, picks_of(range)[range->written_count].at);
    if (range->request->keys_only)
        put_without_value(out, etcd_record_key(&record), &record.change);
    else
        etcd_put_bytes(out, KVS, record.pair);
    etcd_record_release(&record);
}

static void
write_scanned(struct etcd_range *range, struct etcd_buffer *out)
{
    struct etcd_scan *scan = &range->scan;
    while (etcd_scan_next(scan)) {
        if (!passes_filters(range->request, &scan->change))
            continue;
        if (range->request->keys_only)
            put_without_value(out, scan->key, &scan->change);
        else
            etcd_put_stored_pair(out, KVS, range->store, scan->change.at);
        return;
    }
    etcd_store_fail(range->store, -SKEIN_ECORRUPT); /* the first pass found more */
}

/* The values lie in the order of their revisions, so a range finds them all over the disk. */
static void
warm_next(struct etcd_range *range)
{
    struct etcd_position positions[ETCD_WARM_COUNT];
    size_t count = 0, count_max = range->pair_count - range->written_count;
    if (!range->store->is_on_disk || (range->request->keys_only && !range->picked.data))
        return;
    if (count_max > ETCD_WARM_COUNT)
        count_max = ETCD_WARM_COUNT;
    if (range->picked.data) {
        for (; count < count_max; count++)
            positions[count] = picks_of(range)[range->written_count + count].at;
    } else {
        struct etcd_scan ahead;
        etcd_scan_open(&ahead, range->store,
                       (struct etcd_keys){range->scan.key, range->scan.keys.end},
                       range->scan.revision);
        (void)etcd_scan_next(&ahead); /* the pair that was just written */
        while (count < count_max && etcd_scan_next(&ahead))
            if (passes_filters(range->request, &ahead.change))
                positions[count++] = ahead.change.at;
        etcd_scan_close(&ahead);
    }
    etcd_records_warm(range->store, positions, count);
}

void
etcd_range_write(struct etcd_range *range, struct etcd_buffer *out, size_t bytes)
{
    size_t begin = out->count;
    if (range->picked.failed) {
        out->failed = true;
        out->is_short = range->picked.is_short;
    }
    while (range->written_count < range->pair_count && out->count < bytes && !out->failed) {
        if (range->written_count % ETCD_WARM_COUNT == 1 && range->store->is_snapshot &&
            !range->store->failure)
            warm_next(range);
        if (range->picked.data)
            write_picked(range, out);
        else
            write_scanned(range, out);
        range->written_count++;
    }
    if (range->written_count == range->pair_count) {
        etcd_put_number(out, MORE, range->more);
        etcd_put_number(out, COUNT, range->count);
    }
    range->remaining_bytes -= out->count - begin;
}

void
etcd_range_close(struct etcd_range *range)
{
    for (size_t i = 0; range->picked.data && i < range->pair_count; i++)
        release_value(range, &picks_of(range)[i]);
    etcd_buffer_deinit(&range->picked);
    etcd_scan_close(&range->scan);
}
