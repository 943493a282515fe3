/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Changing a collection's tree. A change builds the leaf's new content and then walks up the
 * cursor's path: each level stores its page, after splitting or merging it if needed, and builds
 * its parent's new content.
 *
 * Most changes neither split nor merge. If the table lends its pages (table/table.h, peek), those
 * are made in place instead, with the same bytes as their result.
 */
#include "kv/machine/types/page.h"
#include "kv/machine/cost/trial.h"

#define MERGED_BYTES_MAX (TREE_PAGE_BYTES * 3 / 4)
#define MERGE_BELOW_BYTES (TREE_PAGE_BYTES / 4)
/* A change holds three copies of a branch: as its level's content, in its parent's content, and as
 * the root. */
#define BRANCH_COPY_COUNT 3u
/* A write that may add a separator longer than a page must leave memory for this many copies of the
 * branch, because later small writes copy the branches too, and have no trial. */
#define GROWING_BRANCH_COPY_COUNT 8u

/* Where a leaf is cut. Lists and streams grow at one end, so their old pages are left full. */
enum cut { CUT_MIDDLE, CUT_AFTER_FIRST, CUT_BEFORE_LAST };

void
tree_buffer_grow(struct tree_buffer *buffer, size_t count)
{
    buffer->capacity = buffer->count + count + buffer->count / 4 + TREE_PAGE_BYTES;
    if (buffer->data == buffer->small)
        buffer->data = memcpy(mem_alloc(buffer->capacity), buffer->small, buffer->count);
    else
        buffer->data = mem_realloc(buffer->data, buffer->capacity);
}

static void
save_page(struct kv_object *object, uint64_t number, struct kv_arg page)
{
    uint8_t key[ROW_PAGE_KEY_BYTES];
    page_row_key(key, object->id, number);
    kv_row_put(object->keys, key, sizeof(key), bytes_borrow(page.data, page.count));
}

static void
drop_page(struct kv_object *object, uint64_t number)
{
    uint8_t key[ROW_PAGE_KEY_BYTES];
    page_row_key(key, object->id, number);
    kv_row_remove(object->keys, key, sizeof(key));
}

static void
put_link(struct tree_buffer *out, struct kv_arg key, uint64_t child, uint64_t count)
{
    uint8_t link[PAGE_LINK_BYTES];
    wire_store(link, child, ROW_ID_BYTES);
    wire_store(link + ROW_ID_BYTES, count, ROW_ID_BYTES);
    page_put_entry(out, key, (struct kv_arg){link, sizeof(link)});
}

/* The shortest key that is above @left and not above @right. */
static struct kv_arg
separator(struct kv_arg left, struct kv_arg right)
{
    size_t common = 0;
    while (common < left.count && common < right.count && left.data[common] == right.data[common])
        common++;
    return (struct kv_arg){right.data, common < right.count ? common + 1 : right.count};
}

/* Returns the offset at which to split @page, or 0 if it stays whole. @out_key gets the key that
 * separates the parts. */
static size_t
find_cut(struct kv_arg page, bool is_leaf, enum cut cut, struct kv_arg *out_key)
{
    struct tree_entry entry, before = {0};
    size_t total = 0, index = 0, part_min = is_leaf ? 1 : 2, end;
    if (page.count <= TREE_PAGE_BYTES)
        return 0;
    /* For a cut at the front, stop counting entries once both parts are known to get enough. */
    size_t total_max = cut == CUT_AFTER_FIRST ? 2 * part_min : SIZE_MAX;
    for (size_t at = 0; total < total_max && (at = page_read(page, at, &entry));)
        total++;
    if (total < 2 * part_min)
        return 0;
    size_t wanted = cut == CUT_MIDDLE ? page.count / 2 : cut == CUT_AFTER_FIRST ? 0 : page.count;
    for (size_t at = 0; (end = page_read(page, at, &entry)); at = end, index++) {
        if (index >= part_min && ((at + end) / 2 >= wanted || total - index == part_min)) {
            *out_key = is_leaf ? separator(before.key, entry.key) : entry.key;
            return at;
        }
        before = entry;
    }
    return 0;
}

static uint64_t
count_entries(struct kv_arg page, bool is_leaf)
{
    struct tree_entry entry;
    uint64_t count = 0;
    for (size_t at = 0;
         (at = is_leaf ? page_read(page, at, &entry) : page_read_link(page, at, &entry));)
        count += is_leaf ? 1 : page_link_count(&entry);
    return count;
}

/* Stores @page, which has @count entries in or below it, as one or more pages, and appends their
 * links to @parent. The first page gets @number, or a new number if that is 0. Only large entries
 * cause more than one cut, so the recursion is shallow. */
static void
save_split(struct kv_object *object, struct kv_arg page, uint64_t count, bool is_leaf, enum cut cut,
           uint64_t number, struct kv_arg key, struct tree_buffer *parent)
{
    struct kv_arg right_key;
    size_t at = find_cut(page, is_leaf, cut, &right_key);
    if (at) {
        struct kv_arg left = {page.data, at}, right = {page.data + at, page.count - at};
        uint64_t left_count = left.count < right.count ? count_entries(left, is_leaf)
                                                       : count - count_entries(right, is_leaf);
        save_split(object, left, left_count, is_leaf, CUT_MIDDLE, number, key, parent);
        save_split(object, right, count - left_count, is_leaf, CUT_MIDDLE, 0, right_key, parent);
        return;
    }
    if (number == 0) {
        number = ++object->page_count;
        object->keys->new_page_count++;
    }
    save_page(object, number, page);
    put_link(parent, key, number, count);
}

/* A child page, with the link by which its parent refers to it. */
struct child {
    struct tree_entry link;
    size_t at, end; /* the offsets at which the link begins and ends */
    uint64_t count;
    struct kv_arg page;
};

static void
join(struct kv_object *object, const struct child *left, const struct child *right, bool is_leaf,
     struct kv_arg parent, struct tree_buffer *out)
{
    struct tree_buffer joined;
    struct tree_entry first;
    tree_buffer_init(&joined);
    tree_buffer_put(&joined, left->page.data, left->page.count);
    /* The key of a branch's first link is unused. After the merge, the right branch's first link
     * needs a key, which it takes from the parent. */
    size_t skip = is_leaf ? 0 : page_read(right->page, 0, &first);
    if (skip)
        page_put_entry(&joined, right->link.key, first.value);
    tree_buffer_put(&joined, right->page.data + skip, right->page.count - skip);
    save_page(object, page_link_child(&left->link), tree_buffer_view(&joined));
    drop_page(object, page_link_child(&right->link));
    tree_buffer_deinit(&joined);
    tree_buffer_put(out, parent.data, left->at);
    put_link(out, left->link.key, page_link_child(&left->link), left->count + right->count);
    tree_buffer_put(out, parent.data + right->end, parent.count - right->end);
}

/* Merges @own with the sibling whose link is at offset @at, if they fit in one page. */
static bool
merge_with(struct kv_object *object, const struct child *own, size_t at, bool is_leaf,
           struct kv_arg parent, struct tree_buffer *out)
{
    struct child other = {.at = at};
    struct bytes held;
    other.end = page_read_link(parent, at, &other.link);
    if (!other.end || !kv_page_load(object, page_link_child(&other.link), &held))
        return false;
    other.page = page_view(held);
    other.count = page_link_count(&other.link);
    bool fits = other.page.count + own->page.count <= MERGED_BYTES_MAX;
    if (fits)
        join(object, at < own->at ? &other : own, at < own->at ? own : &other, is_leaf, parent,
             out);
    bytes_unref(&held);
    return fits;
}

/* A page tries to merge with a sibling each time that it shrinks below another power of two. */
static bool
seeks_merge(size_t old_bytes, size_t new_bytes)
{
    return new_bytes < MERGE_BELOW_BYTES &&
           __builtin_clzll(new_bytes) > __builtin_clzll(old_bytes | 1);
}

static bool
merge(struct kv_object *object, const struct child *own, size_t old_bytes, bool is_leaf,
      struct kv_arg parent, struct tree_buffer *out)
{
    struct tree_entry entry;
    size_t before = 0;
    if (!seeks_merge(old_bytes, own->page.count))
        return false;
    if (merge_with(object, own, own->end, is_leaf, parent, out))
        return true;
    for (size_t end; (end = page_read(parent, before, &entry)) && end < own->at;)
        before = end;
    return own->at > 0 && merge_with(object, own, before, is_leaf, parent, out);
}

/* Stores @page, the new content of the cursor's page at @depth, which gained @delta entries. Builds
 * the parent's new content in @out, or returns false if the parent stays as it is. */
static bool
save_level(struct tree_cursor *cursor, uint8_t depth, struct kv_arg page, int64_t delta,
           enum cut cut, struct tree_buffer *out)
{
    struct kv_object *object = cursor->object;
    struct tree_level *level = &cursor->levels[depth];
    struct kv_arg parent = page_view(cursor->levels[depth - 1].page);
    struct child own = {.at = cursor->levels[depth - 1].at, .page = page};
    bool is_leaf = depth == object->height;
    size_t old_bytes = level->page.count;
    own.end = page_read_link(parent, own.at, &own.link);
    skein_assert(own.end > 0);
    own.count = page_link_count(&own.link) + (uint64_t)delta;
    /* Drop our reference first, so that the table can reuse the row's memory. */
    bytes_unref(&level->page);
    if (page.count > 0 && merge(object, &own, old_bytes, is_leaf, parent, out))
        return true;
    if (page.count > 0 && page.count <= TREE_PAGE_BYTES) {
        save_page(object, level->number, page);
        if (delta == 0)
            return false;
        tree_buffer_put(out, parent.data, parent.count);
        wire_store(out->data + own.end - ROW_ID_BYTES, own.count, ROW_ID_BYTES);
        return true;
    }
    tree_buffer_put(out, parent.data, own.at);
    if (page.count == 0)
        drop_page(object, level->number);
    else
        save_split(object, page, own.count, is_leaf, is_leaf ? cut : CUT_MIDDLE, level->number,
                   own.link.key, out);
    tree_buffer_put(out, parent.data + own.end, parent.count - own.end);
    return true;
}

/* @page must not be in the object's own buffer. */
static void
set_root(struct kv_object *object, struct kv_arg page)
{
    object->buffer.count = 0;
    tree_buffer_put(&object->buffer, page.data, page.count);
    object->root = tree_buffer_view(&object->buffer);
}

static void
save_root(struct kv_object *object, struct kv_arg page, enum cut cut)
{
    struct tree_entry only = {0};
    struct kv_arg unused;
    struct bytes child;
    bool is_leaf = object->height == 0;
    cut = is_leaf ? cut : CUT_MIDDLE;
    if (object->encoding == KV_PAGED && find_cut(page, is_leaf, cut, &unused)) {
        skein_assert(object->height < TREE_HEIGHT_MAX);
        if (object->height++ == 0) {
            object->id = ++object->keys->object_count;
            object->page_count = 0;
        }
        object->buffer.count = 0;
        save_split(object, page, count_entries(page, is_leaf), is_leaf, cut, 0, (struct kv_arg){0},
                   &object->buffer);
        object->root = tree_buffer_view(&object->buffer);
        return;
    }
    set_root(object, page);
    if (page.count == 0)
        object->height = 0;
    while (object->height > 0 && page_read_link(object->root, 0, &only) == object->root.count &&
           object->root.count > 0 && kv_page_load(object, page_link_child(&only), &child)) {
        drop_page(object, page_link_child(&only));
        set_root(object, page_view(child));
        bytes_unref(&child);
        object->height--;
    }
}

/* Whether a leaf of @new_bytes would be stored without a split or a merge on any level, and all
 * pages on the way may be changed in place. */
static bool
can_splice_in_place(const struct tree_cursor *cursor, size_t new_bytes)
{
    size_t old_bytes = cursor->levels[cursor->depth - 1].page.count;
    if (cursor->depth < 2 || new_bytes > TREE_PAGE_BYTES ||
        cursor->object->root.count > TREE_PAGE_BYTES)
        return false;
    if (new_bytes == 0 || seeks_merge(old_bytes, new_bytes))
        return false;
    for (size_t i = 1; i < cursor->depth; i++)
        if (!cursor->levels[i].in_place || cursor->levels[i].page.count > TREE_PAGE_BYTES)
            return false;
    return true;
}

/* Returns the leaf with its new length, or NULL if the keyspace has failed. */
static uint8_t *
resize_leaf(struct kv_object *object, uint64_t number, size_t new_bytes)
{
    struct table *table = object->keys->table;
    uint8_t key[ROW_PAGE_KEY_BYTES], *data;
    page_row_key(key, object->id, number);
    int rc = table->ops->edit(table, key, sizeof(key), new_bytes, &data);
    skein_assert(rc != -SKEIN_ENOTFOUND);
    kv_row_note(object->keys, rc);
    return rc == 0 ? data : NULL;
}

/* A page that shrinks is stored again from time to time, to give its memory back. Doing so
 * invalidates the other pages that the table has lent. */
static void
shrink_leaf(struct kv_object *object, const struct tree_level *leaf, size_t new_bytes)
{
    uint8_t copy[TREE_PAGE_BYTES];
    if (new_bytes >= MERGE_BELOW_BYTES &&
        new_bytes / MERGE_BELOW_BYTES == leaf->page.count / MERGE_BELOW_BYTES) {
        (void)resize_leaf(object, leaf->number, new_bytes);
        return;
    }
    mem_copy(copy, leaf->in_place, new_bytes);
    save_page(object, leaf->number, (struct kv_arg){copy, new_bytes});
}

static void
add_to_links(struct tree_cursor *cursor, int64_t delta)
{
    struct kv_object *object = cursor->object;
    struct tree_entry link;
    cursor->levels[0].page.data = cursor->levels[0].in_place = kv_object_writable_root(object);
    if (!cursor->levels[0].in_place)
        return;
    for (size_t i = 0; i + 1 < cursor->depth; i++) {
        const struct tree_level *level = &cursor->levels[i];
        size_t end = page_read_link(page_view(level->page), level->at, &link);
        skein_assert(end > 0);
        /* The count is the top six bytes of the link's last word. */
        uint8_t *word = level->in_place + end - 8;
        wire_store(word, wire_load(word, 8) + ((uint64_t)delta << 16), 8);
    }
}

/* Like splice, but only in place. Returns false, and changes nothing, if that is not possible. */
static bool
splice_in_place(struct tree_cursor *cursor, size_t end, const struct tree_entry *entry,
                int64_t delta)
{
    const struct tree_level *leaf = &cursor->levels[cursor->depth - 1];
    size_t entry_bytes = entry ? 2 + entry->key.count + entry->value.count : 0;
    size_t at = leaf->at, rest_bytes = leaf->page.count - end;
    size_t new_bytes = at + entry_bytes + rest_bytes;
    uint8_t *data = leaf->in_place;
    /* The lengths of the key and the value must each fit in one byte, also in an entry that is
     * replaced. */
    if ((entry && ((entry->key.count | entry->value.count) >= 0x80 || end - at >= 0x80)) ||
        !can_splice_in_place(cursor, new_bytes))
        return false;
    if (new_bytes > leaf->page.count &&
        !(data = resize_leaf(cursor->object, leaf->number, new_bytes)))
        return true;
    if (new_bytes != leaf->page.count)
        memmove(data + at + entry_bytes, data + end, rest_bytes);
    if (entry) {
        /* Copy the key only for a new entry. A replacement keeps its key, whose old copy may have
         * been freed just now. */
        if (delta > 0)
            mem_copy(data + at + 2, entry->key.data, entry->key.count);
        data[at] = (uint8_t)entry->key.count;
        data[at + 1] = (uint8_t)entry->value.count;
        mem_copy(data + at + 2 + entry->key.count, entry->value.data, entry->value.count);
    }
    if (delta != 0)
        add_to_links(cursor, delta);
    if (new_bytes < leaf->page.count)
        shrink_leaf(cursor->object, leaf, new_bytes);
    return true;
}

/* The longest separator that a new @key can get in @leaf. */
static size_t
separator_bytes_max(struct kv_arg leaf, struct kv_arg key)
{
    struct tree_entry other;
    size_t bytes = 0;
    for (size_t at = 0; key.count > TREE_PAGE_BYTES && (at = page_read(leaf, at, &other));) {
        size_t own = separator(other.key, key).count;
        bytes = own > bytes ? own : bytes;
    }
    return bytes;
}

/* Whether there is enough working memory for the page copies that splice_copies makes (trial.h).
 * Branches count too: large elements with a long common prefix need separator keys about as long as
 * themselves, so a branch can be several times as large as any element. */
static bool
has_room_for_copies(const struct tree_cursor *cursor, const struct tree_entry *entry, bool adds)
{
    struct keyspace *keys = cursor->object->keys;
    struct kv_arg leaf = page_view(cursor->levels[cursor->depth - 1].page);
    size_t leaf_bytes = leaf.count, branch_bytes = 0, separator_bytes = 0;
    for (size_t i = 0; i + 1 < cursor->depth; i++)
        if (cursor->levels[i].page.count > branch_bytes)
            branch_bytes = cursor->levels[i].page.count;
    if (entry) {
        separator_bytes = adds ? separator_bytes_max(leaf, entry->key) : 0;
        leaf_bytes += entry->key.count + entry->value.count;
    }
    size_t copy_count =
        separator_bytes > TREE_PAGE_BYTES ? GROWING_BRANCH_COPY_COUNT : BRANCH_COPY_COUNT;
    uint64_t bytes =
        (cursor->depth == 1 ? 2 : 1) * leaf_bytes + copy_count * (branch_bytes + separator_bytes);
    if (bytes < KV_ROOM_SMALL_BYTES)
        return true;
    bool has_room = kv_keyspace_reserve(keys, bytes);
    keys->work_bytes -= bytes; /* the copies are freed before the next element */
    return has_room;
}

static __attribute__((noinline)) void
splice_copies(struct tree_cursor *cursor, size_t end, const struct tree_entry *entry, int64_t delta)
{
    struct kv_object *object = cursor->object;
    struct tree_buffer buffers[2], *page = &buffers[0], *parent = &buffers[1];
    uint8_t depth = (uint8_t)(cursor->depth - 1);
    const struct tree_level *leaf = &cursor->levels[depth];
    enum cut cut = delta <= 0                      ? CUT_MIDDLE
                   : cursor->rank == 0             ? CUT_AFTER_FIRST
                   : cursor->rank == object->count ? CUT_BEFORE_LAST
                                                   : CUT_MIDDLE;
    if (object->keys->work_bytes_max && !has_room_for_copies(cursor, entry, delta > 0))
        return;
    tree_buffer_init(page);
    tree_buffer_init(parent);
    tree_buffer_put(page, leaf->page.data, leaf->at);
    if (entry)
        page_put_entry(page, entry->key, entry->value);
    if (end < leaf->page.count)
        tree_buffer_put(page, leaf->page.data + end, leaf->page.count - end);
    for (; depth > 0 && save_level(cursor, depth, tree_buffer_view(page), delta, cut, parent);
         depth--) {
        struct tree_buffer *used = page;
        page = parent;
        parent = used;
        parent->count = 0;
    }
    if (depth == 0)
        save_root(object, tree_buffer_view(page), cut);
    tree_buffer_deinit(page);
    tree_buffer_deinit(parent);
}

/* Replaces the leaf's bytes from the cursor to @end by @entry, if given, and closes the cursor.
 * Returns whether that was done in place, so that no link has moved. */
static bool
splice(struct tree_cursor *cursor, size_t end, const struct tree_entry *entry, int64_t delta)
{
    struct kv_object *object = cursor->object;
    bool is_in_place = cursor->to_write && splice_in_place(cursor, end, entry, delta);
    if (!is_in_place && (!cursor->to_write || kv_tree_hold(cursor)))
        splice_copies(cursor, end, entry, delta);
    object->count += (uint64_t)delta;
    object->changed = true;
    kv_tree_close(cursor);
    return is_in_place;
}

void
kv_tree_insert(struct tree_cursor *cursor, struct kv_arg key, struct kv_arg value)
{
    if (cursor->depth > 0)
        splice(cursor, cursor->levels[cursor->depth - 1].at, &(struct tree_entry){key, value}, 1);
}

/* Returns the end offset of the entry after the cursor. If there is no such entry, it closes the
 * cursor and returns 0. */
static size_t
entry_end(struct tree_cursor *cursor, struct tree_entry *out_entry)
{
    const struct tree_level *leaf = cursor->depth ? &cursor->levels[cursor->depth - 1] : NULL;
    size_t end = leaf ? page_read(page_view(leaf->page), leaf->at, out_entry) : 0;
    if (!end) {
        kv_row_note(cursor->object->keys, -SKEIN_ECORRUPT);
        kv_tree_close(cursor);
    }
    return end;
}

void
kv_tree_replace(struct tree_cursor *cursor, struct kv_arg value)
{
    struct tree_entry old;
    size_t end = entry_end(cursor, &old);
    if (end)
        splice(cursor, end, &(struct tree_entry){old.key, value}, 0);
}

void
kv_tree_remove(struct tree_cursor *cursor)
{
    struct tree_entry old;
    size_t end = entry_end(cursor, &old);
    if (end)
        splice(cursor, end, NULL, -1);
}

void
kv_tree_remove_range(struct kv_object *object, uint64_t rank, uint64_t count)
{
    struct tree_cursor cursor;
    struct tree_entry entry;
    if (count > 0 && count == object->count) {
        if (object->height > 0)
            kv_page_discard_all(object->keys, object->id);
        object->root.count = 0;
        object->count = 0;
        object->height = 0;
        object->changed = true;
        return;
    }
    while (count > 0) {
        kv_tree_at_to_write(&cursor, object, rank);
        size_t end = entry_end(&cursor, &entry), next;
        uint64_t taken = 1;
        if (!end)
            return;
        struct kv_arg page = page_view(cursor.levels[cursor.depth - 1].page);
        for (; taken < count && (next = page_read(page, end, &entry)); taken++)
            end = next;
        splice(&cursor, end, NULL, -(int64_t)taken);
        count -= taken;
    }
}

bool
kv_tree_put(struct kv_object *object, struct kv_arg key, struct kv_arg value)
{
    struct tree_cursor cursor;
    bool found = kv_tree_seek_to_write(&cursor, object, key, NULL);
    if (found)
        kv_tree_replace(&cursor, value);
    else
        kv_tree_insert(&cursor, key, value);
    return !found;
}

bool
kv_tree_delete(struct kv_object *object, struct kv_arg key)
{
    struct tree_cursor cursor;
    bool found = kv_tree_seek_to_write(&cursor, object, key, NULL);
    if (found)
        kv_tree_remove(&cursor);
    kv_tree_close(&cursor);
    return found;
}

void
kv_tree_delete_each(struct kv_object *object, const struct kv_arg *keys, size_t count)
{
    struct tree_path paths[TREE_PATHS_MAX];
    struct tree_cursor cursor;
    struct tree_entry old;
    size_t i = 0;
    for (bool has_paths = kv_tree_find_paths(object, keys, count, paths); has_paths && i < count;
         i++) {
        if (kv_tree_follow_to_write(&cursor, object, keys[i], &paths[i])) {
            size_t end = entry_end(&cursor, &old);
            has_paths = end && splice(&cursor, end, NULL, -1);
        }
        kv_tree_close(&cursor);
    }
    for (; i < count; i++)
        (void)kv_tree_delete(object, keys[i]);
}
