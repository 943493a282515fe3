/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "skein/error.h"
#include "table/memtable.h"
#include "table/runs.h"

/* When an edit grows a value of up to EDIT_SMALL_BYTES, such as a collection's page, the value gets
 * EDIT_SPARE_BYTES of spare space. Larger values get a quarter of their size, but in a small value
 * that much would stay unused for too long. */
#define EDIT_SMALL_BYTES 1024u
#define EDIT_SPARE_BYTES 96u

/* The path from the root to a leaf. Each of its nodes belongs to the current version alone. */
struct way {
    struct node *nodes[NODE_DEPTH_MAX];
    size_t at[NODE_DEPTH_MAX]; /* which child of nodes[i] is nodes[i + 1] */
    size_t depth;
};

static struct memtable *
memtable_of(struct table *base)
{
    return BASE_CONTAINER_OF(base, struct memtable, base);
}

/* Shares @record with a cloned node. The reference count is one byte, so a record that is in too
 * many versions is copied instead. */
static struct record *
share(struct memtable *table, struct record *record, bool is_in_leaf)
{
    if (record->node_refs < RECORD_REFS_MAX) {
        record->node_refs++;
        return record;
    }
    struct record *copy = record_copy(&table->slabs, record, record_value_bytes(record));
    if (!copy)
        mem_exhausted("out of memory");
    table->memory_bytes += record_memory_bytes(copy);
    if (is_in_leaf)
        table->record_bytes += record_memory_bytes(copy) - record_memory_bytes(record);
    return copy;
}

struct node *
memtable_own(struct memtable *table, struct node **slot)
{
    struct node *node = *slot;
    if (node->refs == 1)
        return node;
    struct node *clone = node_copy(table->slabs.heap, node, node->capacity);
    struct record **records = node_records(clone);
    for (size_t i = 0; i < clone->count; i++)
        __builtin_prefetch(records[i], 1);
    for (size_t i = 0; i < clone->count; i++) {
        if (records[i])
            records[i] = share(table, records[i], clone->is_leaf);
        if (!clone->is_leaf)
            node_children(clone)[i]->refs++;
    }
    table->memory_bytes += node_memory_bytes(clone);
    node->refs--;
    *slot = clone;
    return clone;
}

static struct node *
new_node(struct memtable *table, bool is_leaf, size_t count)
{
    struct node *node = node_new(table->slabs.heap, is_leaf, count);
    table->memory_bytes += node_memory_bytes(node);
    return node;
}

static void
free_empty(struct memtable *table, struct node *node)
{
    skein_assert(node->refs == 1);
    table->memory_bytes -= node_memory_bytes(node);
    heap_release(node);
}

/* Replaces the owned node at @slot by a node of the right size for these entries. */
static void
refill(struct memtable *table, struct node **slot, struct record *const *records,
       struct node *const *children, size_t count)
{
    if ((*slot)->is_leaf) {
        free_empty(table, *slot);
        *slot = new_node(table, true, count < NODE_MAX ? count + 1 : count);
    }
    node_fill(*slot, records, children, count);
}

static struct record *
new_separator(struct memtable *table, const struct record *left, const struct record *right)
{
    struct record *separator = record_new(&table->slabs, record_key(right),
                                          node_separator_bytes(left, right), (struct bytes){0});
    if (!separator)
        mem_exhausted("out of memory");
    table->memory_bytes += record_memory_bytes(separator);
    return separator;
}

/* Split the full child @at of @parent (both owned, the parent not full) before position @cut. */
static void
split_child(struct memtable *table, struct node *parent, size_t at, size_t cut)
{
    struct node **slot = &node_children(parent)[at];
    bool is_leaf = (*slot)->is_leaf;
    struct node *right = new_node(table, is_leaf, NODE_MAX - cut + 1);
    struct record *separator;
    struct record *records[NODE_MAX];
    struct node *children[NODE_MAX];
    skein_assert((*slot)->count == NODE_MAX && cut > 0 && cut < NODE_MAX);
    memcpy(records, node_records(*slot), sizeof(records));
    if (is_leaf) {
        separator = new_separator(table, records[cut - 1], records[cut]);
    } else {
        memcpy(children, node_children(*slot), sizeof(children));
        separator = records[cut];
        records[cut] = NULL;
    }
    node_fill(right, records + cut, is_leaf ? NULL : children + cut, NODE_MAX - cut);
    refill(table, slot, records, is_leaf ? NULL : children, cut);
    node_insert(parent, at + 1, separator, right);
}

static void
grow_root(struct memtable *table)
{
    struct node *root = new_node(table, false, 1);
    struct record *none = NULL;
    node_fill(root, &none, &table->root, 1);
    table->root = root;
}

/* Descends to the leaf of @key, and clones the shared nodes on the path. With @make_room, it also
 * splits full branches on the path. */
static void
descend(struct memtable *table, struct way *way, const uint8_t *key, size_t key_bytes,
        bool make_room)
{
    struct node *node = memtable_own(table, &table->root);
    way->depth = 0;
    if (make_room && !node->is_leaf && node->count == NODE_MAX) {
        grow_root(table);
        node = table->root;
        split_child(table, node, 0, NODE_MAX / 2);
    }
    while (!node->is_leaf) {
        size_t at = node_child_index(node, key, key_bytes);
        struct node *child = memtable_own(table, &node_children(node)[at]);
        if (make_room && !child->is_leaf && child->count == NODE_MAX) {
            /* If keys come in ascending order, leave the left node nearly full, because it will get
             * no more keys. */
            bool last = node_child_index(child, key, key_bytes) == NODE_MAX - 1;
            split_child(table, node, at, last ? NODE_MAX - NODE_MIN : NODE_MAX / 2);
            at = node_child_index(node, key, key_bytes);
            child = node_children(node)[at];
        }
        skein_assert(way->depth < NODE_DEPTH_MAX - 1);
        way->nodes[way->depth] = node;
        way->at[way->depth++] = at;
        node = child;
    }
    way->nodes[way->depth] = node;
}

/* Splits a full leaf, and inserts @record. If @at is NODE_MAX, the record sorts after all others in
 * the leaf. */
static void
split_and_insert(struct memtable *table, size_t at, struct record *record)
{
    const uint8_t *key = record_key(record);
    size_t key_bytes = record_key_bytes(record);
    struct way way;
    bool found;
    descend(table, &way, key, key_bytes, true);
    struct node *leaf = way.nodes[way.depth];
    if (way.depth == 0) {
        grow_root(table);
        way.nodes[0] = table->root;
        way.at[0] = 0;
        way.depth = 1;
    }
    struct node *parent = way.nodes[way.depth - 1];
    size_t child = way.at[way.depth - 1];
    if (at == NODE_MAX) {
        struct node *right = new_node(table, true, 1);
        struct record *separator = new_separator(table, node_records(leaf)[at - 1], record);
        node_fill(right, &record, NULL, 1);
        node_insert(parent, child + 1, separator, right);
        return;
    }
    split_child(table, parent, child, NODE_MAX / 2);
    /* Choose the half by the separator rather than by position, because the key may lie between the
     * two halves' keys. */
    leaf = node_children(parent)[node_child_index(parent, key, key_bytes)];
    node_insert(leaf, node_search(leaf, 0, key, key_bytes, &found), record, NULL);
}

static void
insert(struct memtable *table, const struct memtable_place *place, struct record *record)
{
    struct node *leaf = *place->leaf;
    if (leaf->count == NODE_MAX) {
        split_and_insert(table, place->at, record);
        return;
    }
    if (leaf->count == leaf->capacity) {
        *place->leaf = node_copy(table->slabs.heap, leaf, leaf->count + 1u);
        table->memory_bytes += node_memory_bytes(*place->leaf);
        free_empty(table, leaf);
    }
    node_insert(*place->leaf, place->at, record, NULL);
}

/* Puts a new @record at @place, whose leaf no snapshot may share. */
static void
install(struct memtable *table, const struct memtable_place *place, struct record *record)
{
    size_t bytes = record_memory_bytes(record);
    table->memory_bytes += bytes;
    table->record_bytes += bytes;
    if (!table->slabs.heap && table->keeper &&
        (table->memory_bytes >= MEMTABLE_HEAP_BYTES_MIN || buggify("store.small_table_compacted")))
        table->keeper->start(table);
    if (!place->found) {
        insert(table, place, record);
        return;
    }
    struct record **slot = &node_records(*place->leaf)[place->at];
    table->record_bytes -= record_memory_bytes(*slot);
    if (!record_is_packed(*slot) && record_large(*slot)->has_shortcut)
        memtable_remember(table, record);
    memtable_record_drop(table, *slot);
    *slot = record;
}

/* Like memtable_find, but first clones the nodes on the path to the key that a snapshot shares. */
static inline struct record *
find_owned(struct memtable *table, const void *key, size_t key_bytes,
           struct memtable_place *out_place)
{
    struct record *record = memtable_find(table, key, key_bytes, false, out_place);
    if (out_place->is_owned)
        return record;
    struct way way;
    descend(table, &way, key, key_bytes, false);
    record = memtable_find(table, key, key_bytes, false, out_place);
    skein_assert(out_place->is_owned);
    return record;
}

/* Returns the record of @key if the table of shortcuts has it and no snapshot shares it, or else
 * NULL. It is faster than find_owned, but does not give the record's position in the tree. */
static inline struct record *
owned_page(const struct memtable *table, const void *key, size_t key_bytes)
{
    return memtable_is_page(table, key, key_bytes) ? memtable_owned_page(table, key, key_bytes)
                                                   : NULL;
}

/* Compacts sparse slabs a little. Records can move only while the table has no other version. */
static inline void
compact_step(struct memtable *table)
{
    if (slabs_are_sparse(&table->slabs) && memtable_has_one_version(table))
        (void)memtable_merge_slabs(table);
}

static bool
is_above_all(const struct memtable *table, const void *key, size_t key_bytes)
{
    const struct node *node = table->root;
    while (!node->is_leaf)
        node = node_children(node)[node->count - 1];
    if (node->count == 0)
        return true;
    const struct record *last = node_records(node)[node->count - 1];
    size_t common = amount_min(key_bytes, record_key_bytes(last));
    int order = common ? memcmp(key, record_key(last), common) : 0;
    return order > 0 || (order == 0 && key_bytes > common);
}

/* Returns the record that table_lend_row has offered, if it is this row and can be shared.
 * Otherwise it returns NULL. */
static struct record *
borrow(struct memtable *table, const void *key, size_t key_bytes, struct bytes value)
{
    struct record *record = table->offered;
    if (!record || record_is_packed(record) || record->node_refs == RECORD_REFS_MAX)
        return NULL;
    const struct bytes own = record_large_value(record);
    if (key != record_key(record) || key_bytes != record_key_bytes(record) ||
        value.data != own.data || value.count != own.count)
        return NULL;
    record->node_refs++;
    record_large(record)->was_lent = true;
    /* A borrowed record counts as the lender's memory, so subtract the size that install() is about
     * to add. */
    table->memory_bytes -= record_memory_bytes(record);
    return record;
}

static inline __attribute__((always_inline)) int
put(struct memtable *table, const void *key, size_t key_bytes, struct bytes value,
    struct memtable_watcher *watcher)
{
    struct memtable_place place;
    skein_assert(key_bytes <= TABLE_KEY_BYTES_MAX);
    skein_assert(value.count <= TABLE_VALUE_BYTES_MAX);
    memtable_reclaim_step(table);
    table->version++;
    struct record *page = owned_page(table, key, key_bytes);
    struct record *old = page ? page : find_owned(table, key, key_bytes, &place);
    size_t old_bytes = old ? key_bytes + record_value_bytes(old) : 0;
    if (watcher)
        watcher->before_put(watcher, old);
    if (!old || !record_overwrite(&table->slabs, old, value)) {
        struct record *record = record_new(&table->slabs, key, key_bytes, value);
        if (!record)
            return -SKEIN_ENOMEM;
        if (page)
            (void)find_owned(table, key, key_bytes, &place);
        install(table, &place, record);
        table->key_count += !place.found;
        compact_step(table);
    }
    table->data_bytes += key_bytes + value.count - old_bytes;
    return 0;
}

int
memtable_put(struct table *base, const void *key, size_t key_bytes, struct bytes value)
{
    struct memtable *table = memtable_of(base);
    if (table->offered && is_above_all(table, key, key_bytes))
        return memtable_append(base, key, key_bytes, value);
    return put(table, key, key_bytes, value, NULL);
}

int
memtable_put_watched(struct table *base, const void *key, size_t key_bytes,
                     const struct bytes *value, struct memtable_watcher *watcher)
{
    return put(memtable_of(base), key, key_bytes, *value, watcher);
}

/* Checks the next value in table->shared, in round-robin order. If its row holds the only remaining
 * reference, the value is copied into the table's heap. */
static void
absorb_next_shared(struct memtable *table)
{
    if (list_is_empty(&table->shared) || !memtable_has_one_version(table))
        return;
    struct skein_list *link = list_pop_front(&table->shared);
    list_push_back(&table->shared, link);
    const struct record_listing *listing = LIST_ENTRY(link, struct record_listing, link);
    const struct record *old = listing->record;
    struct memtable_place place;
    if (listing->value.buf->refs > 1 ||
        find_owned(table, record_key(old), record_key_bytes(old), &place) != old)
        return;
    struct record *copy = record_copy(&table->slabs, old, listing->value.count);
    if (copy)
        install(table, &place, copy);
}

int
memtable_put_shared(struct table *base, const void *key, size_t key_bytes, struct bytes value)
{
    struct memtable *table = memtable_of(base);
    struct memtable_place place;
    if (!record_copies_for_heap(&table->slabs, key_bytes, value))
        return memtable_put(base, key, key_bytes, value);
    memtable_reclaim_step(table);
    table->version++;
    struct record *record = record_new_listed(&table->shared, key, key_bytes, value);
    if (!record)
        return -SKEIN_ENOMEM;
    const struct record *old = find_owned(table, key, key_bytes, &place);
    size_t old_bytes = old ? key_bytes + record_value_bytes(old) : 0;
    install(table, &place, record);
    table->key_count += !place.found;
    table->data_bytes += key_bytes + value.count - old_bytes;
    /* Check two shared values for each value that is added, so that the list of shared values can
     * shrink faster than it grows. */
    absorb_next_shared(table);
    absorb_next_shared(table);
    return 0;
}

/* Returns the position after the last key, after cloning the shared nodes on the path to it. */
static inline struct memtable_place
find_end(struct memtable *table)
{
    struct memtable_place place = {.leaf = &table->root, .is_owned = true};
    struct node *node = memtable_own(table, place.leaf);
    while (!node->is_leaf) {
        place.leaf = &node_children(node)[node->count - 1];
        node = memtable_own(table, place.leaf);
    }
    place.at = node->count;
    /* Grow the leaf to its full size at once, because further appends will fill it. */
    if (node->count == node->capacity && node->capacity < NODE_MAX) {
        *place.leaf = node_copy(table->slabs.heap, node, NODE_MAX);
        table->memory_bytes += node_memory_bytes(*place.leaf);
        free_empty(table, node);
    }
    return place;
}

int
memtable_append(struct table *base, const void *key, size_t key_bytes, struct bytes value)
{
    struct memtable *table = memtable_of(base);
    memtable_reclaim_step(table);
    table->version++;
    struct memtable_place place = find_end(table);
    struct record *record = borrow(table, key, key_bytes, value);
    if (!record)
        record = record_new(&table->slabs, key, key_bytes, value);
    if (!record)
        return -SKEIN_ENOMEM;
    install(table, &place, record);
    table->key_count++;
    table->data_bytes += key_bytes + value.count;
    return 0;
}

int
memtable_edit(struct table *base, const void *key, size_t key_bytes, size_t value_bytes,
              uint8_t **out_data)
{
    struct memtable *table = memtable_of(base);
    struct memtable_place place;
    skein_assert(value_bytes <= TABLE_VALUE_BYTES_MAX);
    table->version++;
    struct record *page = owned_page(table, key, key_bytes);
    struct record *old = page ? page : find_owned(table, key, key_bytes, &place);
    if (!old)
        return -SKEIN_ENOTFOUND;
    size_t old_bytes = record_value_bytes(old);
    *out_data = record_resize(old, value_bytes);
    if (!*out_data) {
        /* Add spare space, because a value that grows will probably grow again. */
        size_t spare_bytes = value_bytes <= EDIT_SMALL_BYTES ? EDIT_SPARE_BYTES : value_bytes / 4;
        struct record *record = record_copy(
            &table->slabs, old, value_bytes > old_bytes ? value_bytes + spare_bytes : old_bytes);
        if (!record)
            return -SKEIN_ENOMEM;
        (void)find_owned(table, key, key_bytes, &place);
        install(table, &place, record);
        *out_data = record_resize(record, value_bytes);
    }
    table->data_bytes += value_bytes - old_bytes;
    return 0;
}

/* Join the children @at and @at + 1 of @parent, or share their entries evenly. */
static void
rebalance_pair(struct memtable *table, struct node *parent, size_t at)
{
    struct node *left = memtable_own(table, &node_children(parent)[at]);
    struct node *right = memtable_own(table, &node_children(parent)[at + 1]);
    struct record *records[2 * NODE_MAX];
    struct node *children[2 * NODE_MAX];
    size_t total = (size_t)left->count + right->count;
    bool is_leaf = left->is_leaf;
    struct record *separator = node_records(parent)[at + 1];

    memcpy(records, node_records(left), left->count * sizeof(struct record *));
    memcpy(records + left->count, node_records(right), right->count * sizeof(struct record *));
    if (!is_leaf) {
        records[left->count] = separator;
        memcpy(children, node_children(left), left->count * sizeof(struct node *));
        memcpy(children + left->count, node_children(right), right->count * sizeof(struct node *));
    } else {
        memtable_record_drop(table, separator);
    }
    node_erase(parent, at + 1);
    if (total <= NODE_MAX) {
        refill(table, &node_children(parent)[at], records, is_leaf ? NULL : children, total);
        free_empty(table, right);
        return;
    }
    size_t cut = total / 2;
    if (is_leaf) {
        separator = new_separator(table, records[cut - 1], records[cut]);
    } else {
        separator = records[cut];
        records[cut] = NULL;
    }
    refill(table, &node_children(parent)[at], records, is_leaf ? NULL : children, cut);
    refill(table, &right, records + cut, is_leaf ? NULL : children + cut, total - cut);
    node_insert(parent, at + 1, separator, right);
}

static void
rebalance(struct memtable *table, struct way *way)
{
    for (size_t level = way->depth; level > 0; level--) {
        if (way->nodes[level]->count >= NODE_MIN)
            return;
        struct node *parent = way->nodes[level - 1];
        size_t at = way->at[level - 1];
        skein_assert(parent->count >= 2);
        rebalance_pair(table, parent, at > 0 ? at - 1 : at);
    }
    struct node *root = table->root;
    if (!root->is_leaf && root->count == 1) {
        table->root = node_children(root)[0];
        free_empty(table, root);
    }
}

int
memtable_remove(struct table *base, const void *key, size_t key_bytes)
{
    struct memtable *table = memtable_of(base);
    struct way way;
    struct memtable_place place;
    memtable_reclaim_step(table);
    /* Look the key up first, so that removing an absent key clones no nodes. */
    if (!memtable_find(table, key, key_bytes, false, &place))
        return -SKEIN_ENOTFOUND;
    bool is_plain = place.is_owned && (*place.leaf)->count > NODE_MIN;
    if (!is_plain)
        descend(table, &way, key, key_bytes, false);
    table->version++;
    struct node *leaf = is_plain ? *place.leaf : way.nodes[way.depth];
    struct record *record = node_records(leaf)[place.at];
    table->data_bytes -= key_bytes + record_value_bytes(record);
    size_t bytes = record_memory_bytes(record);
    table->record_bytes -= bytes;
    table->last_snapshot.removed_bytes += bytes;
    table->key_count--;
    node_erase(leaf, place.at);
    memtable_record_drop(table, record);
    if (!is_plain)
        rebalance(table, &way);
    compact_step(table);
    return 0;
}

/* ---- runs ---- */

bool
table_has_runs(const struct table *table)
{
    return table->ops->put == memtable_put && table->ops->remove == memtable_remove;
}

/* Lists the rows of @run from the key @from on, as far as they lie in one leaf. */
static size_t
list_run(const struct memtable *table, struct table_run run, const uint8_t *from, size_t from_bytes,
         struct record *out_records[NODE_MAX])
{
    const struct node *node = table->root, *next = NULL;
    bool found;
    while (!node->is_leaf) {
        size_t child = node_child_index(node, from, from_bytes);
        if (child + 1 < node->count)
            next = node_children(node)[child + 1];
        node = node_children(node)[child];
    }
    size_t at = node_search(node, 0, from, from_bytes, &found), count = 0;
    if (at == node->count && next) {
        for (node = next; !node->is_leaf;)
            node = node_children(node)[0];
        at = 0;
    }
    for (size_t i = at; i < node->count; i++)
        mem_prefetch(record_buf(node_records(node)[i]), MEM_LINE_BYTES);
    for (; at < node->count; at++) {
        struct record *record = node_records(node)[at];
        if (record_key_bytes(record) != run.key_bytes ||
            memcmp(record_key(record), run.prefix, run.prefix_bytes) != 0)
            break;
        out_records[count++] = record;
    }
    return count;
}

/* Removes @count rows of one leaf, starting at the row with the key of @first. */
static void
remove_neighbours(struct memtable *table, const struct record *first, size_t count)
{
    struct way way;
    bool found;
    descend(table, &way, record_key(first), record_key_bytes(first), false);
    struct node *leaf = way.nodes[way.depth];
    struct record **records = node_records(leaf);
    size_t at = node_search(leaf, 0, record_key(first), record_key_bytes(first), &found);
    skein_assert(found && at + count <= leaf->count);
    for (size_t i = at; i < at + count; i++) {
        table->data_bytes -= record_key_bytes(records[i]) + record_value_bytes(records[i]);
        table->record_bytes -= record_memory_bytes(records[i]);
        memtable_record_drop(table, records[i]);
    }
    leaf->count = (uint8_t)(leaf->count - count);
    memmove(leaf->heads + at, leaf->heads + at + count, (leaf->count - at) * sizeof(*leaf->heads));
    memmove(records + at, records + at + count, (leaf->count - at) * sizeof(struct record *));
    table->key_count -= count;
    table->version++;
    rebalance(table, &way);
}

uint64_t
table_remove_run(struct table *base, struct table_run run, uint64_t count_max)
{
    struct memtable *table = memtable_of(base);
    struct record *records[NODE_MAX];
    uint64_t total = 0;
    skein_assert(table_has_runs(base) && run.prefix_bytes <= run.key_bytes);
    while (total < count_max) {
        size_t count = list_run(table, run, run.prefix, run.prefix_bytes, records);
        if (count == 0)
            break;
        count = amount_min(count, count_max - total);
        remove_neighbours(table, records[0], count);
        memtable_reclaim(table, count);
        for (size_t i = 0; i < count; i++)
            compact_step(table);
        total += count;
    }
    return total;
}

/* Returns whether @key belongs at @place. @key must be above the row that precedes @place. */
static bool
belongs_at(const struct memtable_place *place, const uint8_t *key, size_t key_bytes)
{
    if (!place->leaf || place->at == (*place->leaf)->count)
        return false;
    const struct record *next = node_records(*place->leaf)[place->at];
    return memcmp(key, record_key(next), amount_min(key_bytes, record_key_bytes(next))) < 0;
}

/* Stores a copy of @original's value under @key, without moving any record in memory. @next is the
 * position after the previous copy, which often saves a search; zero it before the first call.
 * Returns false if memory is short. */
static bool
add_copy(struct memtable *table, const struct record *original, const uint8_t *key, bool is_last,
         struct memtable_place *next)
{
    uint8_t unpacked[RECORD_UNPACKED_BYTES];
    struct memtable_place place;
    size_t key_bytes = record_key_bytes(original);
    struct bytes value = record_is_packed(original)
                             ? bytes_borrow(unpacked, record_unpack(original, unpacked))
                             : record_large_value(original);
    /* Clear `buf`, so that record_new copies the value instead of sharing it. After a restart the
     * two rows would have separate copies anyway, and would then take more memory than was counted
     * when the write was admitted. */
    value.buf = NULL;
    struct record *record = record_new(&table->slabs, key, key_bytes, value);
    if (!record)
        return false;
    if (is_last)
        place = find_end(table);
    else if (belongs_at(next, key, key_bytes))
        place = *next;
    else
        (void)find_owned(table, key, key_bytes, &place);
    bool splits = (*place.leaf)->count == NODE_MAX;
    *next = (struct memtable_place){.leaf = splits ? NULL : place.leaf, .at = place.at + 1};
    if (place.found)
        table->data_bytes -= key_bytes + record_value_bytes(node_records(*place.leaf)[place.at]);
    install(table, &place, record);
    table->key_count += !place.found;
    table->data_bytes += key_bytes + value.count;
    return true;
}

int64_t
table_copy_run(struct table *base, struct table_run run, const uint8_t *new_prefix)
{
    struct memtable *table = memtable_of(base);
    struct record *records[NODE_MAX];
    uint8_t key[TABLE_RUN_KEY_BYTES_MAX + 1] = {0};
    struct memtable_place next = {0};
    int64_t total = 0;
    skein_assert(table_has_runs(base) && run.prefix_bytes <= run.key_bytes);
    skein_assert(run.key_bytes <= TABLE_RUN_KEY_BYTES_MAX);
    bool is_last = is_above_all(table, new_prefix, run.prefix_bytes);
    table->version++;
    for (size_t count = list_run(table, run, run.prefix, run.prefix_bytes, records); count > 0;) {
        for (size_t i = 0; i < count; i++, total++) {
            if (i + 2 < count)
                mem_prefetch(records[i + 2], EDIT_SMALL_BYTES);
            mem_copy(key, record_key(records[i]), run.key_bytes);
            mem_copy(key, new_prefix, run.prefix_bytes);
            if (!add_copy(table, records[i], key, is_last, &next))
                return -SKEIN_ENOMEM;
        }
        memtable_reclaim(table, count);
        /* Continue from the last key plus a zero byte, which is the lowest key that can follow
         * it. */
        mem_copy(key, run.prefix, run.prefix_bytes);
        count = list_run(table, run, key, run.key_bytes + 1, records);
    }
    return total;
}
