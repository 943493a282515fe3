/* SPDX-License-Identifier: Apache-2.0 */
#include "table_array.h"

#include <stdlib.h>
#include <string.h>

struct array {
    struct entry {
        struct skein_bytes key, value;
    } * entries;
    size_t count;
};

struct cursor {
    const struct array *array;
    size_t at;
};

static struct array *disk;
static struct skein_bytes disk_note;

static void *
must(void *memory)
{
    if (!memory)
        abort();
    return memory;
}

static struct skein_bytes
copy(const void *data, size_t count)
{
    struct skein_bytes bytes;
    if (skein_bytes_copy(data, count, &bytes) < 0)
        abort();
    return bytes;
}

static bool
find(const struct array *array, const void *key, size_t key_bytes, size_t *out_at)
{
    size_t low = 0, high = array->count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        struct skein_bytes own = array->entries[middle].key;
        size_t common = own.count < key_bytes ? own.count : key_bytes;
        int order = common ? memcmp(own.data, key, common) : 0;
        if (order < 0 || (order == 0 && own.count < key_bytes))
            low = middle + 1;
        else
            high = middle;
    }
    *out_at = low;
    return low < array->count &&
           skein_bytes_equal(array->entries[low].key, skein_bytes_static(key, key_bytes));
}

static void
erase(struct array *array, size_t at)
{
    struct entry *entry = &array->entries[at];
    skein_bytes_unref(&entry->key);
    skein_bytes_unref(&entry->value);
    memmove(entry, entry + 1, (--array->count - at) * sizeof(*entry));
}

static void
clear(void *table)
{
    struct array *array = table;
    while (array->count > 0)
        erase(array, array->count - 1);
}

static void
close_array(void *table)
{
    struct array *array = table;
    clear(array);
    free(array->entries);
    free(array);
}

static int
get(void *table, const void *key, size_t key_bytes, struct skein_bytes *out_value)
{
    struct array *array = table;
    size_t at;
    if (!find(array, key, key_bytes, &at))
        return -SKEIN_ENOTFOUND;
    *out_value = skein_bytes_ref(array->entries[at].value);
    return 0;
}

static int
put(void *table, const void *key, size_t key_bytes, struct skein_bytes value)
{
    struct array *array = table;
    struct entry entry = {copy(key, key_bytes), copy(value.data, value.count)};
    size_t at;
    if (find(array, key, key_bytes, &at))
        erase(array, at);
    if (array->count % 256 == 0)
        array->entries = must(realloc(array->entries, (array->count + 256) * sizeof(entry)));
    memmove(array->entries + at + 1, array->entries + at, (array->count++ - at) * sizeof(entry));
    array->entries[at] = entry;
    return 0;
}

static int
remove_key(void *table, const void *key, size_t key_bytes)
{
    size_t at;
    if (!find(table, key, key_bytes, &at))
        return -SKEIN_ENOTFOUND;
    erase(table, at);
    return 0;
}

static void
stats(void *table, struct skein_table_stats *out_stats)
{
    const struct array *array = table;
    out_stats->key_count = array->count;
    for (size_t i = 0; i < array->count; i++)
        out_stats->data_bytes += array->entries[i].key.count + array->entries[i].value.count;
}

static void *
snapshot(void *table)
{
    const struct array *array = table;
    struct array *twin = must(malloc(sizeof(*twin)));
    *twin = (struct array){must(calloc(array->count + 256, sizeof(struct entry))), array->count};
    for (size_t i = 0; i < array->count; i++)
        twin->entries[i] = (struct entry){skein_bytes_ref(array->entries[i].key),
                                          skein_bytes_ref(array->entries[i].value)};
    return twin;
}

static void *
cursor_open(void *table, const void *key, size_t key_bytes)
{
    struct cursor *cursor = must(malloc(sizeof(*cursor)));
    cursor->array = table;
    find(table, key, key_bytes, &cursor->at);
    return cursor;
}

static int
cursor_next(void *state, struct skein_bytes *out_key, struct skein_bytes *out_value)
{
    struct cursor *cursor = state;
    if (cursor->at >= cursor->array->count)
        return -SKEIN_ENOTFOUND;
    *out_key = cursor->array->entries[cursor->at].key;
    *out_value = cursor->array->entries[cursor->at++].value;
    return 0;
}

static int
persist(void *table, const void *note, size_t note_bytes)
{
    array_wipe_disk();
    disk = snapshot(table);
    disk_note = copy(note, note_bytes);
    return 0;
}

static int
note(void *table, struct skein_bytes *out_note)
{
    if (!disk)
        return -SKEIN_ENOTFOUND;
    *out_note = skein_bytes_ref(disk_note);
    return 0;
}

const struct skein_table_ops array_ops = {
    .close = close_array,
    .get = get,
    .put = put,
    .remove = remove_key,
    .clear = clear,
    .stats = stats,
    .snapshot = snapshot,
    .cursor_open = cursor_open,
    .cursor_next = cursor_next,
    .cursor_close = free,
    .persist = persist,
    .note = note,
};

void *
array_open(void)
{
    return snapshot(disk ? disk : &(struct array){0});
}

void
array_wipe_disk(void)
{
    if (disk)
        close_array(disk);
    disk = NULL;
    skein_bytes_unref(&disk_note);
}
