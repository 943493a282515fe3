/* SPDX-License-Identifier: Apache-2.0 */
/* Finding entries of a collection's tree by rank and by key. */
#include "kv/machine/types/page.h"

/* Compares eight bytes inline first. Keys mostly differ there, which saves a call to memcmp. */
static inline __attribute__((always_inline)) int
compare(struct kv_arg a, struct kv_arg b)
{
    size_t common = a.count < b.count ? a.count : b.count, at = 0;
    for (; at + 8 <= common && at < 32; at += 8) {
        uint64_t x = wire_load(a.data + at, 8), y = wire_load(b.data + at, 8);
        if (x != y)
            return __builtin_bswap64(x) < __builtin_bswap64(y) ? -1 : 1;
    }
    if (common - at >= 8) {
        int order = memcmp(a.data + at, b.data + at, common - at);
        if (order)
            return order;
        at = common;
    } else if (at > 0) {
        /* Compare the last eight bytes. They overlap bytes that are known to be equal. */
        uint64_t x = wire_load(a.data + common - 8, 8), y = wire_load(b.data + common - 8, 8);
        if (x != y)
            return __builtin_bswap64(x) < __builtin_bswap64(y) ? -1 : 1;
        at = common;
    }
    for (; at < common; at++)
        if (a.data[at] != b.data[at])
            return a.data[at] < b.data[at] ? -1 : 1;
    return (a.count > b.count) - (a.count < b.count);
}

int
kv_tree_compare(struct kv_arg a, struct kv_arg b)
{
    return compare(a, b);
}

bool
kv_page_load(struct kv_object *object, uint64_t number, struct bytes *out_page)
{
    uint8_t key[ROW_PAGE_KEY_BYTES];
    page_row_key(key, object->id, number);
    if (kv_row_get(object->keys, key, sizeof(key), out_page))
        return true;
    kv_row_note(object->keys, -SKEIN_ECORRUPT);
    return false;
}

static inline void
ascend(struct tree_cursor *cursor, uint8_t depth)
{
    for (size_t i = depth; i < cursor->depth; i++)
        if (cursor->levels[i].page.buf)
            bytes_unref(&cursor->levels[i].page);
    cursor->depth = depth;
}

void
kv_tree_close(struct tree_cursor *cursor)
{
    ascend(cursor, 1);
    cursor->depth = 0;
}

static struct tree_level *
begin(struct tree_cursor *cursor, struct kv_object *object, bool to_write)
{
    cursor->to_write = to_write;
    cursor->object = object;
    cursor->rank = 0;
    cursor->depth = 1;
    cursor->levels[0] =
        (struct tree_level){.page = bytes_borrow(object->root.data, object->root.count)};
    return &cursor->levels[0];
}

static inline bool
peek_page(struct kv_object *object, struct tree_level *level)
{
    struct table *table = object->keys->table;
    uint8_t key[ROW_PAGE_KEY_BYTES];
    if (!table->ops->peek)
        return false;
    page_row_key(key, object->id, level->number);
    level->page.data = level->in_place =
        table->ops->peek(table, key, sizeof(key), &level->page.count);
    return level->in_place != NULL;
}

/* Follows @link, which is NULL if the branch was malformed. On failure the cursor is closed. */
static inline __attribute__((always_inline)) struct tree_level *
descend(struct tree_cursor *cursor, const struct tree_entry *link)
{
    struct kv_object *object = cursor->object;
    struct tree_level *level = &cursor->levels[cursor->depth];
    *level = (struct tree_level){.number = link ? page_link_child(link) : 0};
    if (link && ((cursor->to_write && peek_page(object, level)) ||
                 kv_page_load(object, level->number, &level->page))) {
        /* Prefetch only a page near the leaves that was loaded with kv_page_load. The table itself
         * prefetches a page that it returns from `peek`, and the few pages higher up stay in the
         * CPU cache. */
        if (!level->in_place && cursor->depth + 1 >= object->height)
            mem_prefetch(level->page.data,
                         level->page.count < TREE_PAGE_BYTES ? level->page.count : TREE_PAGE_BYTES);
        cursor->depth++;
        return level;
    }
    kv_row_note(object->keys, -SKEIN_ECORRUPT);
    kv_tree_close(cursor);
    return NULL;
}

bool
kv_tree_hold(struct tree_cursor *cursor)
{
    struct tree_entry entry;
    skein_assert(cursor->to_write);
    cursor->to_write = false;
    cursor->rank = 0;
    for (size_t i = 0; i < cursor->depth; i++) {
        struct tree_level *level = &cursor->levels[i];
        bool is_leaf = i + 1 == cursor->depth;
        if (level->in_place && !kv_page_load(cursor->object, level->number, &level->page)) {
            kv_tree_close(cursor);
            return false;
        }
        level->in_place = NULL;
        for (size_t at = 0; at < level->at && (at = page_read(page_view(level->page), at, &entry));)
            cursor->rank += is_leaf ? 1 : page_link_count(&entry);
    }
    return true;
}

/* Skips links of a list towards entry number *@left. These links have no keys, so their offsets are
 * known without reading them in turn. Returns the offset of a link at or before that entry's link,
 * and subtracts the skipped entries from *@left. */
static inline size_t
skip_bare_links(struct kv_arg page, uint64_t *left)
{
    const size_t step = 2 + PAGE_LINK_BYTES;
    size_t at = 0;
    for (; at + step < page.count && wire_load(page.data + at, 2) == PAGE_LINK_BYTES << 8;
         at += step) {
        uint64_t count = wire_load(page.data + at + step - 8, 8) >> 16;
        if (*left < count)
            break;
        *left -= count;
    }
    return at;
}

static struct tree_level *
open_leaf(struct tree_cursor *cursor, struct kv_object *object, uint64_t rank, bool to_write)
{
    struct tree_level *level = begin(cursor, object, to_write);
    struct tree_entry entry;
    uint64_t left = rank;
    while (cursor->depth <= object->height) {
        struct kv_arg page = page_view(level->page);
        size_t at = skip_bare_links(page, &left), end;
        while ((end = page_read_link(page, at, &entry)) && end < page.count &&
               left >= page_link_count(&entry)) {
            left -= page_link_count(&entry);
            at = end;
        }
        level->at = at;
        level = descend(cursor, end ? &entry : NULL);
        if (!level)
            break;
    }
    cursor->rank = rank - left;
    return level;
}

void
kv_tree_at_leaf(struct tree_cursor *cursor, struct kv_object *object, uint64_t rank)
{
    (void)open_leaf(cursor, object, rank, false);
}

static void
open_at(struct tree_cursor *cursor, struct kv_object *object, uint64_t rank, bool to_write)
{
    struct tree_level *level = open_leaf(cursor, object, rank, to_write);
    struct tree_entry entry;
    uint64_t left = rank - cursor->rank;
    cursor->rank = rank;
    if (!level)
        return;
    struct kv_arg page = page_view(level->page);
    size_t at = rank >= object->count ? page.count : 0;
    for (size_t end; left > 0 && (end = page_read(page, at, &entry)); left--)
        at = end;
    level->at = at;
}

void
kv_tree_at(struct tree_cursor *cursor, struct kv_object *object, uint64_t rank)
{
    open_at(cursor, object, rank, false);
}

void
kv_tree_at_to_write(struct tree_cursor *cursor, struct kv_object *object, uint64_t rank)
{
    open_at(cursor, object, rank, true);
}

/*
 * A search spends most of its time stepping over entries, so special loops do that. They compare
 * the first eight bytes at an entry's key with @head, the first eight bytes of the wanted key,
 * padded with zeros. If the entry's key is shorter, the bytes after it in the page are compared
 * too. That is harmless: if they make the number smaller, the entry's key is a prefix of the wanted
 * key, and so is below it as well. The loops stop at the first entry that is in any way unusual.
 */
#define HEAD_END 10u

static inline uint64_t
head_at(const uint8_t *entry)
{
    return __builtin_bswap64(wire_load(entry + 2, 8));
}

/* Whether the key of @entry is below @key. If their first eight bytes are equal, as is common for
 * pending entries and expiries, further words are compared in the same way. False may also mean
 * that the page's @end is too near to tell. */
static inline __attribute__((always_inline)) bool
is_below(const uint8_t *entry, const uint8_t *end, struct kv_arg key, uint64_t head)
{
    if (__builtin_expect(head_at(entry) < head, 1))
        return true;
    if (head_at(entry) > head || key.count <= 8 || (size_t)(end - entry) < 2 + key.count)
        return false;
    size_t at = 8, last = key.count - 8;
    while (at < last && wire_load(entry + 2 + at, 8) == wire_load(key.data + at, 8))
        at += 8;
    if (at > last)
        at = last;
    return head_at(entry + at) < kv_load_big_endian(key.data + at, 8);
}

/* Skips quickly over the links whose keys are below @key, and returns the offset of the last such
 * link, or 0 if there is none. The page's first link must be intact and end at offset @second. If
 * @rank is given, the number of entries before the returned link is added to it. */
static inline __attribute__((always_inline)) size_t
skip_links(struct kv_arg page, size_t second, struct kv_arg key, uint64_t head, uint64_t *rank)
{
    const uint8_t *last = page.data, *at = page.data + second, *end = page.data + page.count;
    for (const uint8_t *limit = end - HEAD_END; at <= limit;) {
        uint64_t sizes = wire_load(at, 2);
        size_t step = 2 + PAGE_LINK_BYTES + (sizes & 0xff);
        if ((sizes & 0xff80) != PAGE_LINK_BYTES << 8)
            break;
        /* Most links have the same size. Assuming that size lets the processor find the next link
         * without waiting for the current link to load. */
        do {
            if (!is_below(at, end, key, head))
                return (size_t)(last - page.data);
            if (rank)
                *rank += wire_load(at - 8, 8) >> 16;
            last = at;
            at += step;
        } while (at <= limit && wire_load(at, 2) == sizes);
    }
    return (size_t)(last - page.data);
}

/* Returns an offset before which all entries of the leaf are below the key, and counts them. */
static inline __attribute__((always_inline)) size_t
skip_entries(struct kv_arg page, struct kv_arg key, uint64_t head, uint64_t *rank)
{
    const uint8_t *end = page.data + page.count;
    size_t at = 0;
    while (at + HEAD_END <= page.count) {
        uint64_t sizes = wire_load(page.data + at, 2);
        size_t step = 2 + (sizes & 0xff) + (sizes >> 8);
        if (sizes & 0x8080)
            break;
        do { /* assume entries of equal size, as skip_links does */
            if (!is_below(page.data + at, end, key, head))
                return at;
            at += step;
            ++*rank;
        } while (at + HEAD_END <= page.count && wire_load(page.data + at, 2) == sizes);
    }
    return at <= page.count ? at : page.count;
}

static inline uint64_t
head_of(struct kv_arg key)
{
    uint8_t padded[8] = {0};
    if (key.count >= sizeof(padded))
        return kv_load_big_endian(key.data, sizeof(padded));
    mem_copy(padded, key.data, key.count);
    return kv_load_big_endian(padded, sizeof(padded));
}

/* Finds the link that leads to @key, and adds the entries before it to *@rank, if given. False if
 * the branch is malformed. */
static inline __attribute__((always_inline)) bool
find_link(struct kv_arg page, struct kv_arg key, uint64_t head, uint64_t *rank, size_t *out_at,
          struct tree_entry *out_link)
{
    struct tree_entry entry;
    size_t at = 0, next = page_read_link(page, 0, out_link), end;
    if (next && (at = skip_links(page, next, key, head, rank)))
        next = page_read_link(page, at, out_link);
    while (next && (end = page_read_link(page, next, &entry)) && compare(entry.key, key) <= 0) {
        if (rank)
            *rank += page_link_count(out_link);
        *out_link = entry;
        at = next;
        next = end;
    }
    *out_at = at;
    return next != 0;
}

/* Like find_link, but finds the first entry of a leaf that is not below @key. Returns whether that
 * entry has @key. */
static inline __attribute__((always_inline)) bool
find_entry(struct kv_arg page, struct kv_arg key, uint64_t head, uint64_t *rank, size_t *out_at,
           struct kv_arg *out_value)
{
    struct tree_entry entry;
    size_t at = skip_entries(page, key, head, rank);
    int order = -1;
    for (size_t end; (end = page_read(page, at, &entry)) && (order = compare(entry.key, key)) < 0;
         at = end)
        ++*rank;
    *out_at = at;
    if (order == 0 && out_value)
        *out_value = entry.value;
    return order == 0;
}

static inline __attribute__((always_inline)) bool
seek(struct tree_cursor *cursor, struct kv_object *object, struct kv_arg key,
     struct kv_arg *out_value, bool to_write)
{
    struct tree_level *level = begin(cursor, object, to_write);
    struct tree_entry link;
    uint64_t rank = 0, head = head_of(key);
    while (cursor->depth <= object->height) {
        bool is_intact = find_link(page_view(level->page), key, head, to_write ? NULL : &rank,
                                   &level->at, &link);
        level = descend(cursor, is_intact ? &link : NULL);
        if (!level)
            return false;
    }
    bool found = find_entry(page_view(level->page), key, head, &rank, &level->at, out_value);
    cursor->rank = to_write ? 0 : rank;
    return found;
}

void
kv_tree_prepare(struct tree_cursor *cursor, struct kv_object *object)
{
    (void)begin(cursor, object, false);
}

/* The part of a page in which to search: from the last result on, unless that is above @key. */
static inline __attribute__((always_inline)) struct kv_arg
rest_of(struct tree_level *level, struct kv_arg key)
{
    struct tree_entry entry;
    if (level->found_at && (!page_read(page_view(level->page), level->found_at, &entry) ||
                            compare(entry.key, key) > 0))
        level->found_rank = level->found_at = 0;
    return (struct kv_arg){level->page.data + level->found_at, level->page.count - level->found_at};
}

bool
kv_tree_seek_near(struct tree_cursor *cursor, struct kv_arg key, struct kv_arg *out_value)
{
    struct tree_level *level = cursor->levels;
    struct tree_entry link;
    uint64_t head = head_of(key);
    skein_assert(!cursor->to_write);
    cursor->rank = 0;
    for (uint8_t depth = 1; depth <= cursor->depth; depth++, level++) {
        struct kv_arg rest = rest_of(level, key);
        uint64_t passed = 0;
        size_t at;
        bool is_leaf = depth > cursor->object->height;
        bool found = is_leaf ? find_entry(rest, key, head, &passed, &at, out_value)
                             : find_link(rest, key, head, &passed, &at, &link);
        level->at = level->found_at += at;
        level->found_rank += passed;
        cursor->rank += level->found_rank;
        if (is_leaf)
            return found;
        if (!found || depth == cursor->depth || page_link_child(&link) != level[1].number) {
            ascend(cursor, depth);
            (void)descend(cursor, found ? &link : NULL);
        }
    }
    return false; /* the keyspace has failed */
}

bool
kv_tree_seek(struct tree_cursor *cursor, struct kv_object *object, struct kv_arg key,
             struct kv_arg *out_value)
{
    return seek(cursor, object, key, out_value, false);
}

bool
kv_tree_seek_to_write(struct tree_cursor *cursor, struct kv_object *object, struct kv_arg key,
                      struct kv_arg *out_value)
{
    return seek(cursor, object, key, out_value, true);
}

bool
kv_tree_find_paths(struct kv_object *object, const struct kv_arg *keys, size_t count,
                   struct tree_path *out_paths)
{
    struct table *table = object->keys->table;
    uint8_t row_keys[TREE_PATHS_MAX][ROW_PAGE_KEY_BYTES];
    struct bytes rows[TREE_PATHS_MAX];
    struct tree_entry link;
    skein_assert(count <= TREE_PATHS_MAX);
    if (count < 2 || object->height < 2 || object->height > TREE_PATH_HEIGHT_MAX ||
        !table->ops->prefetch || !table->ops->peek)
        return false;
    for (size_t depth = 0; depth < object->height; depth++) {
        for (size_t i = 0; i < count; i++) {
            struct kv_arg page = object->root;
            if (depth > 0)
                page.data = table->ops->peek(table, row_keys[i], ROW_PAGE_KEY_BYTES, &page.count);
            if (!page.data ||
                !find_link(page, keys[i], head_of(keys[i]), NULL, &out_paths[i].at[depth], &link))
                return false;
            page_row_key(row_keys[i], object->id, page_link_child(&link));
            rows[i] = bytes_borrow(row_keys[i], ROW_PAGE_KEY_BYTES);
        }
        if (depth + 2 >= object->height)
            table->ops->prefetch(table, rows, count);
    }
    return true;
}

bool
kv_tree_follow_to_write(struct tree_cursor *cursor, struct kv_object *object, struct kv_arg key,
                        const struct tree_path *path)
{
    struct tree_level *level = begin(cursor, object, true);
    struct tree_entry link;
    uint64_t rank = 0;
    while (level && cursor->depth <= object->height) {
        level->at = path->at[cursor->depth - 1];
        level = descend(cursor,
                        page_read_link(page_view(level->page), level->at, &link) ? &link : NULL);
    }
    return level && find_entry(page_view(level->page), key, head_of(key), &rank, &level->at, NULL);
}

bool
kv_tree_search(struct tree_cursor *cursor, struct kv_object *object, size_t skip,
               struct kv_arg wanted, struct tree_entry *out_entry)
{
    struct tree_level *level = begin(cursor, object, false);
    struct kv_arg root = object->root;
    struct tree_entry entry;
    size_t at = 0, rank = 0, end;
    for (; (end = page_read(root, at, &entry)); at = end, rank++) {
        /* Compare the last byte first, because names often share a prefix but seldom a suffix. */
        if (entry.key.count == skip + wanted.count &&
            (wanted.count == 0 ||
             (entry.key.data[entry.key.count - 1] == wanted.data[wanted.count - 1] &&
              compare((struct kv_arg){entry.key.data + skip, wanted.count}, wanted) == 0))) {
            *out_entry = entry;
            break;
        }
    }
    level->at = at;
    cursor->rank = rank;
    return end != 0;
}

uint64_t
kv_tree_rank(struct kv_object *object, struct kv_arg key)
{
    struct tree_cursor cursor;
    (void)kv_tree_seek(&cursor, object, key, NULL);
    kv_tree_close(&cursor);
    return cursor.rank;
}

/* Pages have no links to their neighbours, so another leaf is reached from the root. */
static struct tree_level *
reopen(struct tree_cursor *cursor, uint64_t rank)
{
    kv_tree_close(cursor);
    kv_tree_at(cursor, cursor->object, rank);
    return cursor->depth ? &cursor->levels[cursor->depth - 1] : NULL;
}

/* Moves to the next leaf, which is usually under the same branch. */
static __attribute__((noinline)) struct tree_level *
next_leaf(struct tree_cursor *cursor)
{
    struct tree_entry link;
    if (cursor->depth < 2)
        return reopen(cursor, cursor->rank);
    struct tree_level *branch = &cursor->levels[cursor->depth - 2];
    size_t next = page_read_link(page_view(branch->page), branch->at, &link);
    if (!next || !page_read_link(page_view(branch->page), next, &link))
        return reopen(cursor, cursor->rank);
    branch->at = next;
    ascend(cursor, (uint8_t)(cursor->depth - 1));
    return descend(cursor, &link);
}

bool
kv_tree_next(struct tree_cursor *cursor, struct tree_entry *out_entry)
{
    if (cursor->depth == 0 || cursor->rank >= cursor->object->count)
        return false;
    struct tree_level *leaf = &cursor->levels[cursor->depth - 1];
    if (leaf->at == leaf->page.count)
        leaf = next_leaf(cursor);
    size_t end = leaf ? page_read(page_view(leaf->page), leaf->at, out_entry) : 0;
    if (!end) {
        kv_row_note(cursor->object->keys, -SKEIN_ECORRUPT);
        return false;
    }
    leaf->at = end;
    cursor->rank++;
    return true;
}

bool
kv_tree_previous(struct tree_cursor *cursor, struct tree_entry *out_entry)
{
    if (cursor->depth == 0 || cursor->rank == 0)
        return false;
    struct tree_level *leaf = &cursor->levels[cursor->depth - 1];
    size_t end = 0;
    if (leaf->at == 0) {
        leaf = reopen(cursor, cursor->rank - 1);
        end = leaf ? page_read(page_view(leaf->page), leaf->at, out_entry) : 0;
    } else {
        size_t at = 0;
        while ((end = page_read(page_view(leaf->page), at, out_entry)) && end < leaf->at)
            at = end;
        leaf->at = at;
        cursor->rank--;
    }
    if (!end)
        kv_row_note(cursor->object->keys, -SKEIN_ECORRUPT);
    return end != 0;
}
