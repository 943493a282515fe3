/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Looking up a key. A large table remembers the positions that recent lookups took on each level,
 * because a write usually follows a read of its key, and the upper pages of a collection are used
 * all the time. Such a *hint* is used only if it leads to the key, or to a leaf with keys on both
 * sides of the key, so changes never have to invalidate hints. A small table remembers only its
 * last lookup, because the array of hints would outweigh its rows.
 */
#include "base/wire.h"
#include "table/memtable.h"
#include "table/node_search.h"

#define PAGE_BYTES 896u /* the bytes to prefetch; most collection pages are shorter */
#define SHORTCUT_COUNT_MIN 64u
#define HINT_BITS 12
#define HINTED_KEY_COUNT_MIN 1024
#define HINTED_BYTES_MIN (256u << 10)

/* Returns the hint slot for @key. If @back is 1, it returns the slot for the preceding page, whose
 * key ends in the previous number. */
static inline struct memtable_hint *
hint_of(struct memtable *table, const uint8_t *key, size_t key_bytes, unsigned back,
        uint16_t *out_tag)
{
    uint64_t first = key_bytes, last = 0;
    if (key_bytes >= 8) {
        first = wire_load(key, 8);
        last = wire_load(key + key_bytes - 8, 8);
    }
    /* A typed row's key begins with its table's name, and may end in a number that many share. */
    if (key_bytes > 16)
        first += __builtin_bswap64(wire_load(key + key_bytes - 16, 8));
    uint64_t hash = (first * UINT64_C(0x9e3779b97f4a7c15)) ^ (__builtin_bswap64(last) - back);
    hash *= UINT64_C(0x9e3779b97f4a7c15);
    *out_tag = (uint16_t)(hash >> 32);
    return table->hints ? &table->hints[hash >> (64 - HINT_BITS)] : &table->last_hint;
}

static inline bool
has_key(const struct record *record, const uint8_t *key, size_t key_bytes)
{
    const uint8_t *own = record_key(record);
    if (record_key_bytes(record) != key_bytes)
        return false;
    if (key_bytes < 8 || key_bytes > 32)
        return key_bytes == 0 || memcmp(own, key, key_bytes) == 0;
    for (size_t at = 0; at + 8 < key_bytes; at += 8)
        if (wire_load(own + at, 8) != wire_load(key + at, 8))
            return false;
    return wire_load(own + key_bytes - 8, 8) == wire_load(key + key_bytes - 8, 8);
}

/* Prefetches a record's value, so that its cache misses overlap with the miss on the key. */
static inline __attribute__((always_inline)) void
prefetch_page(const struct record *record)
{
#pragma GCC unroll 16
    for (size_t at = 0; at <= PAGE_BYTES + MEM_LINE_BYTES; at += MEM_LINE_BYTES)
        __builtin_prefetch((const uint8_t *)record_buf(record) + at);
}

static inline __attribute__((always_inline)) bool
follow(struct memtable *table, struct memtable_hint *hint, const uint8_t *key, size_t key_bytes,
       bool is_page, struct memtable_place *out_place)
{
    struct node **slot = &table->root, *node = *slot;
    uint8_t *at = hint->at;
    uint32_t refs = node->refs;
    for (; !node->is_leaf; at++) {
        if (*at >= node->count || at == hint->at + HINT_DEPTH_MAX - 1)
            return false;
        slot = &node_children(node)[*at];
        node = *slot;
        refs |= node->refs;
    }
    out_place->leaf = slot;
    out_place->is_owned = refs == 1;
    if (is_page && *at < node->count)
        prefetch_page(node_records(node)[*at]);
    if (*at < node->count && has_key(node_records(node)[*at], key, key_bytes)) {
        out_place->at = *at;
        out_place->found = true;
        return true;
    }
    out_place->at = node_search(node, 0, key, key_bytes, &out_place->found);
    if (out_place->found)
        *at = (uint8_t)out_place->at;
    return out_place->found || (out_place->at > 0 && out_place->at < node->count);
}

void
memtable_suggest(struct memtable *table, const void *key, size_t key_bytes,
                 struct memtable_hint path)
{
    if (!table->hints &&
        (table->key_count >= HINTED_KEY_COUNT_MIN || table->data_bytes >= HINTED_BYTES_MIN))
        table->hints = mem_zalloc(sizeof(*table->hints) << HINT_BITS);
    struct memtable_hint *hint = hint_of(table, key, key_bytes, 0, &path.tag);
    *hint = path;
}

/* Looks for the collection page @key along the tree path that was remembered for the page with the
 * previous number. That often leads to the right leaf, because a collection's pages are copied and
 * removed in the order of their numbers. A new page is often the table's last row, so the path also
 * serves if it ends in the last leaf. */
static __attribute__((noinline)) bool
follow_previous(struct memtable *table, const void *key, size_t key_bytes,
                struct memtable_place *out_place)
{
    uint16_t tag;
    struct memtable_hint path = *hint_of(table, key, key_bytes, 1, &tag);
    if (path.tag != tag)
        return false;
    out_place->leaf = NULL;
    if (!follow(table, &path, key, key_bytes, false, out_place)) {
        const struct node *last = table->root;
        while (!last->is_leaf)
            last = node_children(last)[last->count - 1];
        if (!out_place->leaf || *out_place->leaf != last || out_place->at == 0)
            return false;
    }
    memtable_suggest(table, key, key_bytes, path);
    return true;
}

/* Descends from the root, and leaves the path in @hint. */
static __attribute__((noinline)) struct record *
search(struct memtable *table, const void *key, size_t key_bytes, bool is_page,
       struct memtable_place *out_place, struct memtable_hint *hint)
{
    if (memtable_is_page(table, key, key_bytes) && table->hints &&
        follow_previous(table, key, key_bytes, out_place))
        return out_place->found ? node_records(*out_place->leaf)[out_place->at] : NULL;
    const struct node_key wanted = node_key_of(key, key_bytes);
    struct node **slot = &table->root, *node = *slot;
    uint32_t refs = node->refs;
    size_t depth = 0;
    for (; !node->is_leaf; depth++) {
        size_t at = node_child_of(node, &wanted);
        if (depth < HINT_DEPTH_MAX)
            hint->at[depth] = (uint8_t)at;
        slot = &node_children(node)[at];
        node = *slot;
        /* Prefetch the whole node. A leaf's header, heads and records would otherwise be three
         * consecutive cache misses. */
#pragma GCC unroll 16
        for (size_t offset = MEM_LINE_BYTES; offset < NODE_LEAF_BYTES_MAX; offset += MEM_LINE_BYTES)
            __builtin_prefetch((const uint8_t *)node + offset);
        refs |= node->refs;
    }
    out_place->leaf = slot;
    out_place->is_owned = refs == 1;
    bool found;
    size_t at = node_search_heads(node, 0, &wanted, &found);
    struct record *record = found ? node_records(node)[at] : NULL;
    if (found && is_page)
        prefetch_page(record);
    if (found && !has_key(record, key, key_bytes)) {
        at = node_search(node, 0, key, key_bytes, &out_place->found);
        record = out_place->found ? node_records(node)[at] : NULL;
    }
    out_place->at = at;
    out_place->found = record != NULL;
    if (depth < HINT_DEPTH_MAX)
        hint->at[depth] = record ? (uint8_t)at : HINT_ABSENT;
    if (!table->hints) /* it may have grown large enough for them */
        memtable_suggest(table, key, key_bytes, *hint);
    return record;
}

static __attribute__((noinline)) struct record *
follow_or_search(struct memtable *table, const void *key, size_t key_bytes, bool is_page,
                 struct memtable_place *out_place, struct memtable_hint *hint)
{
    if (follow(table, hint, key, key_bytes, is_page, out_place))
        return out_place->found ? node_records(*out_place->leaf)[out_place->at] : NULL;
    return search(table, key, key_bytes, is_page, out_place, hint);
}

struct record *
memtable_find(struct memtable *table, const void *key, size_t key_bytes, bool is_page,
              struct memtable_place *out_place)
{
    uint16_t tag;
    struct memtable_hint *hint = hint_of(table, key, key_bytes, 0, &tag);
    if (hint->tag == tag)
        return follow_or_search(table, key, key_bytes, is_page, out_place, hint);
    hint->tag = tag;
    return search(table, key, key_bytes, is_page, out_place, hint);
}

/*
 * A write to a collection peeks at one page on each level of its tree. A *shortcut* leads from such
 * a key straight to its record. A shortcut is dropped only when its record is freed, so shortcuts
 * are used only while the table has no other version. Every record is then current for its key, and
 * nothing shares it. Reads of pages use the shortcuts too.
 */

/* Returns the shortcut slot for @key. The last bytes of the key hold the page number, which is
 * added to the hash so that the pages of one collection do not collide. */
static inline size_t
shortcut_of(const struct memtable_shortcuts *shortcuts, const uint8_t *key, size_t key_bytes)
{
    uint64_t last = key_bytes >= 8 ? __builtin_bswap64(wire_load(key + key_bytes - 8, 8)) : 0;
    uint64_t base = (last >> 32) * UINT64_C(0x9e3779b97f4a7c15) >> 32;
    return (base + last) & (shortcuts->slot_count - 1);
}

static bool
is_crowded(const struct memtable_shortcuts *shortcuts)
{
    return shortcuts->used_count >= shortcuts->slot_count / 4 * 3;
}

void
memtable_remember(struct memtable *table, struct record *record)
{
    struct memtable_shortcuts *shortcuts = &table->shortcuts;
    if (record_is_packed(record) || table->lender)
        return;
    /* If the array is crowded, replace it by an empty array of twice the size. The old shortcuts
     * are dropped, because moving them would stall the shard. */
    if (is_crowded(shortcuts)) {
        size_t count = shortcuts->slots ? 2 * shortcuts->slot_count : SHORTCUT_COUNT_MIN;
        mem_free(shortcuts->slots);
        *shortcuts =
            (struct memtable_shortcuts){mem_zalloc(count * sizeof(struct record *)), count};
    }
    size_t at = shortcut_of(shortcuts, record_key(record), record_key_bytes(record));
    shortcuts->used_count += !shortcuts->slots[at];
    shortcuts->slots[at] = record;
    record_large(record)->has_shortcut = true;
    shortcuts->key_bytes = record_key_bytes(record);
    if (shortcuts->key_bytes > 0)
        shortcuts->first_byte = record_key(record)[0];
}

struct record *
memtable_find_page(struct memtable *table, const void *key, size_t key_bytes)
{
    struct memtable_shortcuts *shortcuts = &table->shortcuts;
    struct memtable_place place;
    if (!memtable_has_one_version(table))
        return memtable_find(table, key, key_bytes, true, &place);
    struct record *record = shortcuts->slots[shortcut_of(shortcuts, key, key_bytes)];
    if (record) {
        prefetch_page(record);
        if (has_key(record, key, key_bytes))
            return record;
    }
    record = memtable_find(table, key, key_bytes, true, &place);
    if (record && !is_crowded(shortcuts)) /* a read must not grow the array */
        memtable_remember(table, record);
    return record;
}

bool
memtable_prefetch_pages(const struct memtable *table, const struct bytes *keys, size_t count)
{
    const struct memtable_shortcuts *shortcuts = &table->shortcuts;
    const struct record *records[MEMTABLE_TOGETHER_MAX];
    size_t found_count = 0;
    skein_assert(count <= MEMTABLE_TOGETHER_MAX);
    for (size_t i = 0; i < count; i++) {
        const struct record *record =
            shortcuts->slots[shortcut_of(shortcuts, keys[i].data, keys[i].count)];
        if (record)
            records[found_count++] = record;
    }
    /* Prefetch one cache line of every record before the next line, because TLB misses overlap only
     * if they come close together. */
    for (size_t at = 0; at <= PAGE_BYTES; at += MEM_LINE_BYTES)
        for (size_t i = 0; i < found_count; i++)
            __builtin_prefetch((const uint8_t *)record_buf(records[i]) + at);
    return found_count > count / 2;
}

void
memtable_forget(struct memtable *table, const struct record *record)
{
    struct memtable_shortcuts *shortcuts = &table->shortcuts;
    size_t at = shortcut_of(shortcuts, record_key(record), record_key_bytes(record));
    if (!shortcuts->slots || shortcuts->slots[at] != record)
        return;
    shortcuts->slots[at] = NULL;
    if (--shortcuts->used_count > 0)
        return;
    mem_free(shortcuts->slots);
    *shortcuts = (struct memtable_shortcuts){0};
}

void
memtable_move_shortcut(struct memtable *table, const struct record *from, struct record *to)
{
    struct memtable_shortcuts *shortcuts = &table->shortcuts;
    size_t at = shortcut_of(shortcuts, record_key(to), record_key_bytes(to));
    if (shortcuts->slots && shortcuts->slots[at] == from)
        shortcuts->slots[at] = to;
}

struct record *
memtable_owned_page(const struct memtable *table, const void *key, size_t key_bytes)
{
    const struct memtable_shortcuts *shortcuts = &table->shortcuts;
    struct record *record = shortcuts->slots[shortcut_of(shortcuts, key, key_bytes)];
    return record && memtable_has_one_version(table) && has_key(record, key, key_bytes) ? record
                                                                                        : NULL;
}

static __attribute__((noinline)) uint8_t *
peek_by_search(struct memtable *table, const void *key, size_t key_bytes, size_t *out_value_bytes)
{
    struct memtable_place place;
    struct record *record = memtable_find(table, key, key_bytes, true, &place);
    if (!record || !place.is_owned)
        return NULL;
    memtable_remember(table, record);
    *out_value_bytes = record_value_bytes(record);
    return record_writable(record);
}

uint8_t *
memtable_peek(struct table *base, const void *key, size_t key_bytes, size_t *out_value_bytes)
{
    struct memtable *table = BASE_CONTAINER_OF(base, struct memtable, base);
    struct memtable_shortcuts *shortcuts = &table->shortcuts;
    if (!shortcuts->slots || !memtable_has_one_version(table))
        return peek_by_search(table, key, key_bytes, out_value_bytes);
    struct record *record = shortcuts->slots[shortcut_of(shortcuts, key, key_bytes)];
    if (record)
        prefetch_page(record);
    if (!record || !has_key(record, key, key_bytes))
        return peek_by_search(table, key, key_bytes, out_value_bytes);
    skein_assert(record->node_refs == 1);
    struct bytes value = record_large_value(record);
    *out_value_bytes = value.count;
    return value.buf->refs > 1 ? NULL : value.buf->data + (value.data - value.buf->data);
}
