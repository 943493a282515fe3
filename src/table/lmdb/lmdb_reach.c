/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Foresees the pages that a call of LMDB will touch, by following LMDB's path through the tree and
 * looking at each page only once it is known to be in memory. On a damaged page it gives up, and
 * lets LMDB report the damage.
 *
 * A reader that waits also reads ahead. A cursor doubles the amount at each miss. For lookups, the
 * more of a page's children have missed, the more of them are read ahead, because the rows of one
 * collection lie together even if they are visited in no order.
 */
#include "base/amount.h"
#include "base/hash/crc32c.h"
#include "base/mem.h"
#include "skein/error.h"
#include "skein/timer.h"
#include "table/lmdb/lmdb_page.h"

#define AHEAD_PAGES_MAX 128u
/* The lower read-ahead limit of a cursor whose misses block the shard. The shard has to start those
 * reads itself, instead of leaving that to a helper thread. */
#define BLOCKING_AHEAD_PAGES_MAX 64u
/* Up to this many misses among the children of one page are taken as coincidence, and cause no
 * read-ahead. */
#define CHANCE_MISSES 2u
#define MISS_COUNTERS 4093u
/* The limit on the pages fetched for one pass of a dry run, because they must all still be in
 * memory at the next pass. */
#define WANTED_PAGES_MAX 8192u
#define TREE_DEPTH_MAX 32u
#define FOUND_COUNT 4096u

/* A cache of the leaf nodes of recently found small values, indexed by a hash of their keys. It
 * saves time because each pass of a dry run looks up the same rows, and the real commands then look
 * them up again. */
struct lmdb_found {
    uint64_t until_ns;
    const struct page_node *nodes[FOUND_COUNT];
    /* Further bits of each key's hash. They reject most colliding keys without touching the node's
     * page. */
    uint8_t tags[FOUND_COUNT];
};

/* The path from the root to a leaf. */
struct path {
    unsigned depth; /* the number of pages so far, all known to be in memory */
    const struct page *pages[TREE_DEPTH_MAX];
    size_t indexes[TREE_DEPTH_MAX];
};

/* Returns whether to check for misses before calling LMDB. A lookup that blocks gains nothing from
 * that check, except that the simulator counts such misses. */
static bool
foresees(const struct lmdb_access *access)
{
    unsigned depth = access->view->pages.depth;
    if (depth == 0 || depth > TREE_DEPTH_MAX)
        return false;
    if (access->reader->on_miss != TABLE_MISS_BLOCKS)
        return true;
    if (access->table->simulator)
        return access->table->residence.judge && table_cold_judge_get();
    return access->has_stepped && lmdb_is_cold(&access->table->base);
}

static uint64_t
number_of(const struct lmdb_pages *pages, const void *address)
{
    return (uint64_t)((const uint8_t *)address - pages->map) / pages->page_bytes;
}

/* Returns the run of pages that holds a value. The run is empty if the value would lie outside the
 * file. */
static struct lmdb_run
run_of_value(const struct lmdb_pages *pages, uint64_t first, uint64_t value_bytes)
{
    uint64_t count = (sizeof(struct page) + value_bytes - 1) / pages->page_bytes + 1;
    if (first > pages->last || count > pages->last + 1 - first)
        return (struct lmdb_run){0};
    return (struct lmdb_run){first, count};
}

/* Returns the run of pages that a node refers to, which is a branch's child or the pages of a
 * value. The run may be empty. */
static struct lmdb_run
run_below(const struct lmdb_pages *pages, const struct page *page, size_t index)
{
    const struct page *child = child_at(pages, page, index);
    if (child)
        return (struct lmdb_run){number_of(pages, child), 1};
    const struct page_node *node = node_at(pages, page, index);
    size_t first;
    if (!node || !(page->flags & PAGE_IS_LEAF) || !(node->words[2] & NODE_HAS_OWN_PAGES) ||
        node->key + node->key_bytes + sizeof first > (const uint8_t *)page + pages->page_bytes)
        return (struct lmdb_run){0};
    memcpy(&first, node->key + node->key_bytes, sizeof first);
    return run_of_value(pages, first, node->words[0] | (uint64_t)node->words[1] << 16);
}

static bool
is_absent(const struct lmdb_access *access, struct lmdb_run run)
{
    return run.count > 0 && !lmdb_is_resident(access->table, access->view, run);
}

static void
want(struct lmdb_reader *reader, struct lmdb_run run)
{
    if (reader->wanted_count == TABLE_MISS_COUNT_MAX ||
        reader->wanted_page_count >= WANTED_PAGES_MAX ||
        (reader->wanted_count > 0 && reader->wanted[reader->wanted_count - 1].first == run.first))
        return;
    mem_grow(&reader->wanted, &reader->wanted_capacity, reader->wanted_count, sizeof run);
    reader->wanted[reader->wanted_count++] = run;
    reader->wanted_page_count += run.count;
}

/* ---- reading ahead ---- */

/* Returns how many pages to read ahead after a miss on a page below @parent. */
static uint64_t
count_ahead(struct lmdb_access *access, const struct page *parent, size_t index)
{
    struct lmdb_reader *reader = access->reader;
    if (access->has_stepped)
        access->ahead_count = (uint32_t)amount_min(2 * access->ahead_count + 2, AHEAD_PAGES_MAX);
    if (reader->on_miss == TABLE_MISS_BLOCKS)
        return amount_min(access->ahead_count, BLOCKING_AHEAD_PAGES_MAX);
    if (!reader->miss_counts)
        reader->miss_counts = mem_zalloc(MISS_COUNTERS * sizeof(*reader->miss_counts));
    const MDB_val prefix = access->collection;
    uint32_t collection = prefix.mv_size ? crc32c(0, prefix.mv_data, prefix.mv_size) : 0;
    uint64_t hash = number_of(&access->view->pages, parent) + collection;
    struct lmdb_misses *misses = &reader->miss_counts[hash % MISS_COUNTERS];
    const struct lmdb_misses none = {.collection = (uint8_t)collection};
    if (misses->collection != none.collection)
        *misses = none;
    if (reader->most_misses.collection != none.collection)
        reader->most_misses = none;
    /* A miss on a page's first child suggests a walk in key order, so keep the amount of read-ahead
     * that the previous pages reached. */
    if (misses->count == 0 && index == 0)
        *misses = reader->most_misses;
    misses->count += misses->count < AHEAD_PAGES_MAX / 4;
    if (misses->count > reader->most_misses.count)
        reader->most_misses = *misses;
    return amount_max(access->ahead_count, 4 * amount_less(misses->count, CHANCE_MISSES));
}

/* Returns whether the node belongs to another collection than the lookup's. That is unknown for the
 * first node of a branch, which has no key. */
static bool
is_foreign(const struct lmdb_access *access, const struct page *page, size_t index)
{
    const MDB_val prefix = access->collection;
    const struct page_node *node = node_at(&access->view->pages, page, index);
    if (prefix.mv_size == 0 || !node || node->key_bytes == 0)
        return false;
    return node->key_bytes < prefix.mv_size ||
           memcmp(node->key, prefix.mv_data, prefix.mv_size) != 0;
}

/* Requests the missing pages below the nodes of @page from @index up to @end. It requests at most
 * *@left pages, and reduces *@left. */
static void
want_below(struct lmdb_access *access, const struct page *page, size_t index, size_t end,
           uint64_t *left)
{
    for (; index<end && * left> 0; index++) {
        struct lmdb_run run = run_below(&access->view->pages, page, index);
        if (run.count <= *left && !is_foreign(access, page, index) && is_absent(access, run)) {
            want(access->reader, run);
            *left -= run.count;
        }
    }
}

static void
want_ahead(struct lmdb_access *access, const struct path *path)
{
    const struct lmdb_pages *pages = &access->view->pages;
    const struct page *parent = path->pages[path->depth - 1];
    size_t index = path->indexes[path->depth - 1];
    uint64_t left = count_ahead(access, parent, index);
    want_below(access, parent, index + 1, node_count_of(pages, parent), &left);
    if (!access->has_stepped) {
        want_below(access, parent, 0, index, &left);
        return;
    }
    if (path->depth < pages->depth || path->depth < 2)
        return;
    /* A leaf may have only a few large values, so continue with the values of the following leaves
     * that are already in memory. */
    const struct page *branch = path->pages[path->depth - 2], *leaf;
    for (size_t i = path->indexes[path->depth - 2] + 1;
         left > 0 && (leaf = child_at(pages, branch, i)); i++) {
        if (is_absent(access, run_below(pages, branch, i)))
            break;
        want_below(access, leaf, 0, node_count_of(pages, leaf), &left);
    }
}

/* Handles a miss if @run is not in memory. @run is the root, or the pages that the last node of
 * @path refers to. */
static int
need(struct lmdb_access *access, const struct path *path, struct lmdb_run run)
{
    struct lmdb_reader *reader = access->reader;
    if (!is_absent(access, run))
        return 0;
    if (reader->on_miss == TABLE_MISS_FAILS) {
        if (reader != &access->table->reader)
            want(reader, run);
        return -SKEIN_EAGAIN;
    }
    want(reader, run);
    if (path->depth > 0 && path->depth + 1 >= access->view->pages.depth)
        want_ahead(access, path);
    if (reader->on_miss == TABLE_MISS_WAITS)
        (void)lmdb_fetch(access);
    else
        lmdb_fetch_blocking(access);
    return 0;
}

/* ---- paths through the tree ---- */

/* Extends @path toward @key, or to the first leaf if @key is NULL. **Returns** 1 at a leaf; 0 if
 * the tree is damaged; -SKEIN_EAGAIN. */
static int
descend(struct lmdb_access *access, struct path *path, const MDB_val *key)
{
    const struct lmdb_pages *pages = &access->view->pages;
    while (path->depth < pages->depth) {
        const struct page *page = page_at(pages, pages->root);
        if (path->depth > 0)
            page = child_at(pages, path->pages[path->depth - 1], path->indexes[path->depth - 1]);
        if (!page)
            return 0;
        int rc = need(access, path, (struct lmdb_run){number_of(pages, page), 1});
        if (rc < 0)
            return rc;
        path->pages[path->depth] = page;
        path->indexes[path->depth++] = key ? index_of(pages, page, *key) : 0;
    }
    return path->depth > 0;
}

static int
reach_next_leaf(struct lmdb_access *access, struct path *path)
{
    while (--path->depth > 0) {
        unsigned at = path->depth - 1;
        if (++path->indexes[at] < node_count_of(&access->view->pages, path->pages[at]))
            return descend(access, path, NULL) < 0 ? -SKEIN_EAGAIN : 0;
    }
    return 0;
}

static const struct page_node *
last_node_of(const struct lmdb_pages *pages, const struct page *leaf)
{
    return leaf ? node_at(pages, leaf, node_count_of(pages, leaf) - 1) : NULL;
}

int
lmdb_reach_seek(struct lmdb_access *access, MDB_val at)
{
    struct path path;
    path.depth = 0;
    int rc = foresees(access) ? descend(access, &path, &at) : 0;
    if (rc <= 0)
        return rc;
    const struct page_node *last = last_node_of(&access->view->pages, path.pages[path.depth - 1]);
    return last && compare_node(last, at) < 0 ? reach_next_leaf(access, &path) : 0;
}

int
lmdb_reach_next(struct lmdb_access *access, MDB_val current)
{
    const struct lmdb_pages *pages = &access->view->pages;
    access->has_stepped = true;
    if (!foresees(access))
        return 0;
    const struct page_node *last =
        last_node_of(pages, page_at(pages, number_of(pages, current.mv_data)));
    if (!last || last->key != current.mv_data)
        return 0;
    struct path path;
    path.depth = 0;
    int rc = descend(access, &path, &current);
    return rc <= 0 ? rc : reach_next_leaf(access, &path);
}

/* A value has pages of its own exactly if it starts directly after a page header. A value inside a
 * leaf cannot start there, because a leaf keeps its node offsets in that position. */
bool
lmdb_has_own_pages(const struct lmdb_view *view, MDB_val stored)
{
    return view->pages.depth > 0 && stored.mv_size > ENTRY_CRC_BYTES &&
           ((size_t)((const uint8_t *)stored.mv_data - view->pages.map) &
            (view->pages.page_bytes - 1)) == sizeof(struct page);
}

static MDB_val
value_of(const struct page_node *node)
{
    return (MDB_val){node->words[0], (void *)(node->key + node->key_bytes)};
}

/* Handles the misses on the path to the leaf for the key @at and, if that key exists, on the pages
 * of its value. If @out_node is not NULL and the value is stored inside the leaf, *@out_node
 * receives the key's node. */
static int
reach_node(struct lmdb_access *access, MDB_val at, const struct page_node **out_node)
{
    const struct lmdb_pages *pages = &access->view->pages;
    struct path path;
    path.depth = 0;
    int rc = descend(access, &path, &at);
    if (rc <= 0)
        return rc;
    const struct page *leaf = path.pages[path.depth - 1];
    size_t index = path.indexes[path.depth - 1];
    const struct page_node *node = node_at(pages, leaf, index);
    if (!node || compare_node(node, at) != 0)
        return 0;
    if (out_node && leaf->flags & PAGE_IS_LEAF && node->words[1] == 0 && node->words[2] == 0 &&
        node->key + node->key_bytes + node->words[0] <= (const uint8_t *)leaf + pages->page_bytes)
        *out_node = node;
    return need(access, &path, run_below(pages, leaf, index));
}

int
lmdb_reach_value(struct lmdb_access *access, MDB_val at, MDB_val stored)
{
    const struct lmdb_pages *pages = &access->view->pages;
    if (!lmdb_has_own_pages(access->view, stored) || !foresees(access) ||
        !is_absent(access, run_of_value(pages, number_of(pages, stored.mv_data), stored.mv_size)))
        return 0;
    return reach_node(access, at, NULL);
}

static int
reach_long_entry(struct lmdb_access *access, struct bytes key)
{
    struct space_key buffer;
    uint64_t space = access->view->root;
    while (key.count > SEGMENT_BYTES) {
        MDB_val at = lmdb_key_of(&buffer, space, key.data, SEGMENT_BYTES, true), link;
        int rc = reach_node(access, at, NULL);
        if (rc < 0 || mdb_get(access->view->txn, access->table->dbi, &at, &link) != 0 ||
            lmdb_link_check(at, link, &space) < 0)
            return rc;
        key = bytes_borrow(key.data + SEGMENT_BYTES, key.count - SEGMENT_BYTES);
    }
    return reach_node(access, lmdb_key_of(&buffer, space, key.data, key.count, false), NULL);
}

static void
note_found(struct lmdb_view *view, uint32_t hash, const struct page_node *node)
{
    uint64_t now_ns = skein_coarse_now_ns();
    if (!view->found)
        view->found = mem_zalloc(sizeof(*view->found));
    if (now_ns >= view->found->until_ns) {
        memset(view->found, 0, sizeof(*view->found));
        view->found->until_ns = now_ns + LMDB_SEEN_NS;
    }
    view->found->nodes[hash % FOUND_COUNT] = node;
    view->found->tags[hash % FOUND_COUNT] = (uint8_t)(hash >> 24);
}

void
lmdb_forget_found(struct lmdb_view *view)
{
    mem_free(view->found);
    view->found = NULL;
}

int
lmdb_reach_entry(struct lmdb_access *access, struct bytes key, MDB_val *out_stored)
{
    const struct lmdb_found *found = access->view->found;
    const struct page_node *node = NULL;
    struct space_key buffer;
    const struct table_lmdb_collections collections = access->table->collections;
    bool looks = foresees(access);
    if (key.count > SEGMENT_BYTES)
        return looks ? reach_long_entry(access, key) : 0;
    if (found && skein_coarse_now_ns() >= found->until_ns)
        found = NULL;
    if (!found && !looks)
        return 0;
    const MDB_val at = lmdb_key_of(&buffer, access->view->root, key.data, key.count, false);
    uint32_t hash = crc32c(0, key.data, key.count);
    if (found && found->tags[hash % FOUND_COUNT] == hash >> 24)
        node = found->nodes[hash % FOUND_COUNT];
    if (!node || compare_node(node, at) != 0) {
        node = NULL;
        if (collections.bytes && key.count > collections.bytes && key.data[0] == collections.kind)
            access->collection = (MDB_val){SPACE_BYTES + collections.bytes, at.mv_data};
        int rc = looks ? reach_node(access, at, &node) : 0;
        access->collection = (MDB_val){0};
        if (!node)
            return rc;
        note_found(access->view, hash, node);
    }
    *out_stored = value_of(node);
    return 1;
}
