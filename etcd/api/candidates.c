/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/api/candidates.h"

/* A range with fewer deleted keys is simply scanned. */
#define DELETED_COUNT_MIN 64
#define LIST_BYTES_MAX ((size_t)64 << 10)

struct visit {
    struct etcd_store *store;
    etcd_candidate_fn *fn;
    void *arg;
    struct etcd_buffer keys; /* those visited so far, as in a list */
};

static void
visit_key(struct visit *visit, struct etcd_span key, const struct etcd_change *change)
{
    if (visit->keys.count + key.count > LIST_BYTES_MAX)
        visit->keys.failed = true;
    if (!visit->keys.failed) {
        etcd_put_varint(&visit->keys, (uint64_t)change->create_revision);
        etcd_put_varint(&visit->keys, key.count);
        etcd_put_raw(&visit->keys, key.data, key.count);
    }
    visit->fn(visit->arg, change);
}

/* Visits @key unless it has been deleted since its creation at @create_revision. Returns whether it
 * has been deleted. */
static bool
visit_if_alive(struct visit *visit, struct etcd_span key, int64_t create_revision)
{
    struct etcd_change change;
    if (!etcd_key_get(visit->store, key, &change))
        return true;
    if (change.create_revision == create_revision)
        visit_key(visit, key, &change);
    return false;
}

/* Returns the number of deleted keys that it has passed. */
static int64_t
scan_range(struct visit *visit, struct etcd_keys keys)
{
    struct etcd_scan scan;
    etcd_scan_open(&scan, visit->store, keys, visit->store->meta.revision);
    while (etcd_scan_next(&scan))
        visit_key(visit, scan.key, &scan.change);
    etcd_scan_close(&scan);
    return scan.absent_count;
}

/* Returns the number of keys that have been deleted since @list was current. */
static int64_t
follow_history(struct visit *visit, const struct etcd_candidate_list *list, struct etcd_keys keys)
{
    struct etcd_span in = etcd_buffer_span(&list->keys), key;
    uint64_t create_revision, bytes;
    int64_t deleted_count = 0;
    while (etcd_take_varint(&in, &create_revision) && etcd_take_varint(&in, &bytes) &&
           etcd_take_raw(&in, bytes, &key))
        deleted_count += visit_if_alive(visit, key, (int64_t)create_revision);
    struct etcd_rows rows;
    struct etcd_record record;
    etcd_history_open(&rows, visit->store, (struct etcd_position){list->revision + 1, 0});
    while (etcd_history_next(&rows, &record))
        if (record.change.version == 1 && etcd_keys_contain(keys, etcd_record_key(&record)))
            deleted_count +=
                visit_if_alive(visit, etcd_record_key(&record), record.change.create_revision);
    etcd_rows_close(&rows);
    return deleted_count;
}

/* Whether the history has all changes since @list was current, and they are fewer than the keys
 * that a scan would pass. */
static bool
is_worth_following(const struct etcd_candidate_list *list, const struct etcd_meta *meta)
{
    return list->revision >= meta->floor && list->revision <= meta->revision &&
           meta->change_count - list->change_count < list->deleted_count;
}

/* Returns the list for @prefix, or else the one that has not been used for longest. */
static struct etcd_candidate_list *
find_list(struct etcd_candidates *cache, struct etcd_span prefix, bool *out_is_found)
{
    struct etcd_candidate_list *oldest = cache->lists;
    for (size_t i = 0; i < ETCD_CANDIDATE_LISTS_MAX; i++) {
        struct etcd_candidate_list *list = &cache->lists[i];
        if ((*out_is_found = etcd_compare(etcd_buffer_span(&list->prefix), prefix) == 0))
            return list;
        if (list->used_at < oldest->used_at)
            oldest = list;
    }
    return oldest;
}

static void
clear_list(struct etcd_candidate_list *list)
{
    etcd_buffer_deinit(&list->prefix);
    etcd_buffer_deinit(&list->keys);
    *list = (struct etcd_candidate_list){0};
}

void
etcd_candidates_each(struct etcd_candidates *cache, struct etcd_store *store, struct etcd_keys keys,
                     etcd_candidate_fn *fn, void *arg)
{
    const struct etcd_meta *meta = &store->meta;
    struct visit visit = {store, fn, arg};
    bool is_found;
    struct etcd_candidate_list *list = find_list(cache, keys.key, &is_found);
    int64_t deleted_count;
    if (is_found && is_worth_following(list, meta))
        deleted_count = list->deleted_count + follow_history(&visit, list, keys);
    else
        deleted_count = scan_range(&visit, keys);
    bool keeps = deleted_count >= DELETED_COUNT_MIN && !visit.keys.failed && !store->failure &&
                 !meta->is_importing;
    if (is_found || keeps)
        clear_list(list);
    if (!keeps) {
        etcd_buffer_deinit(&visit.keys);
        return;
    }
    *list = (struct etcd_candidate_list){.keys = visit.keys,
                                         .revision = meta->revision,
                                         .change_count = meta->change_count,
                                         .deleted_count = deleted_count,
                                         .used_at = ++cache->use_count};
    etcd_put_raw(&list->prefix, keys.key.data, keys.key.count);
    if (list->prefix.failed)
        clear_list(list);
}

void
etcd_candidates_deinit(struct etcd_candidates *cache)
{
    for (size_t i = 0; i < ETCD_CANDIDATE_LISTS_MAX; i++)
        clear_list(&cache->lists[i]);
}
