/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/types/object.h"

#include "kv/machine/types/fields.h"
#include "kv/machine/types/page.h"
#include "resp/resp.h"

/* The limits of small collections decide what is stored, so they never change. */
#define FLAT_COUNT_MAX 128
#define FLAT_BYTES_MAX 64
#define INTEGERS_COUNT_MAX 512
/* Redis keeps a list in one listpack up to 8 KiB. */
#define LISTPACK_PAGES_MAX 8

#define BY_MEMBER 'm'
#define BY_SCORE 's'
#define SCORE_HEAD_BYTES 9
#define SIGN (UINT64_C(1) << 63)

/* Scores as numbers of the same order. Minus zero counts as zero. */
static uint64_t
encode_score(double score)
{
    uint64_t bits = 0;
    if (score != 0)
        memcpy(&bits, &score, 8);
    return bits & SIGN ? ~bits : bits | SIGN;
}

static double
decode_score(const uint8_t *from)
{
    uint64_t bits = kv_load_big_endian(from, 8);
    double score;
    bits = bits & SIGN ? bits & ~SIGN : ~bits;
    memcpy(&score, &bits, 8);
    return score;
}

/* The rank in the tree of the first element. */
static uint64_t
first_rank(const struct kv_object *object)
{
    return object->type == KV_ZSET && object->encoding == KV_PAGED ? object->count / 2
                                                                   : 2 * object->expiring_count;
}

uint64_t
kv_object_size(const struct kv_object *object)
{
    return object->count - first_rank(object);
}

const char *
kv_object_encoding(const struct kv_object *object)
{
    if (object->type == KV_STREAM)
        return "stream";
    if (object->type == KV_LIST)
        return object->height > 1 ||
                       (object->height == 1 &&
                        object->root.count > LISTPACK_PAGES_MAX * (PAGE_LINK_BYTES + 2))
                   ? "quicklist"
                   : "listpack";
    if (object->encoding != KV_PAGED)
        return object->encoding == KV_FLAT ? "listpack" : "intset";
    return object->type == KV_ZSET ? "skiplist" : "hashtable";
}

static bool
decode(struct kv_object *object, const struct tree_entry *entry, struct kv_element *out)
{
    size_t skip = object->encoding == KV_PAGED ? KEYSPACE_HASH_BYTES : 0;
    const uint8_t *score = NULL;
    if (object->type == KV_LIST) {
        *out = (struct kv_element){.name = entry->value};
        return true;
    }
    if (object->type == KV_ZSET) {
        bool by_member = entry->value.count == 8;
        skip = by_member ? 1 + KEYSPACE_HASH_BYTES : SCORE_HEAD_BYTES;
        score = by_member ? entry->value.data : entry->key.data + 1;
    }
    if (entry->key.count < skip) {
        kv_row_note(object->keys, -SKEIN_ECORRUPT);
        return false;
    }
    *out = (struct kv_element){.name = {entry->key.data + skip, entry->key.count - skip},
                               .value = entry->value,
                               .score = score ? decode_score(score) : 1};
    return true;
}

void
kv_elements_open(struct tree_cursor *cursor, struct kv_object *object, uint64_t rank)
{
    kv_tree_at(cursor, object, first_rank(object) + rank);
}

bool
kv_elements_next(struct tree_cursor *cursor, struct kv_element *out_element)
{
    struct tree_entry entry;
    return kv_tree_next(cursor, &entry) && decode(cursor->object, &entry, out_element);
}

bool
kv_elements_previous(struct tree_cursor *cursor, struct kv_element *out_element)
{
    struct tree_entry entry;
    return cursor->rank > first_rank(cursor->object) && kv_tree_previous(cursor, &entry) &&
           decode(cursor->object, &entry, out_element);
}

/* Builds the key under which a large collection finds @name. The caller deinitialises @key. */
static struct kv_arg
hashed_key(struct tree_buffer *key, const struct kv_object *object, uint64_t hash,
           struct kv_arg name)
{
    tree_buffer_init(key);
    if (object->type == KV_ZSET)
        *tree_buffer_space(key, 1) = BY_MEMBER;
    kv_store_big_endian(tree_buffer_space(key, KEYSPACE_HASH_BYTES), hash, KEYSPACE_HASH_BYTES);
    tree_buffer_put(key, name.data, name.count);
    return tree_buffer_view(key);
}

static struct kv_arg
name_key(struct tree_buffer *key, const struct kv_object *object, struct kv_arg name)
{
    return hashed_key(key, object, kv_keyspace_hash(name), name);
}

uint64_t
kv_elements_scan(struct kv_object *object, uint64_t position, uint64_t count, unsigned dropped_bits,
                 kv_element_fn *visit, void *owner)
{
    struct tree_cursor cursor;
    struct tree_buffer key;
    struct kv_element element;
    bool paged = object->encoding == KV_PAGED;
    uint64_t last = 0, next = 0;
    if (paged && position > KEYSPACE_HASH_MAX)
        return 0;
    /* A sorted set has each member again behind these. No name has the hash 0. */
    uint64_t end = object->type == KV_ZSET ? kv_object_size(object) : object->count;
    if (paged)
        (void)kv_tree_seek(&cursor, object,
                           hashed_key(&key, object, position ? position : 1, (struct kv_arg){0}),
                           NULL);
    else
        kv_tree_at(&cursor, object, 0);
    for (uint64_t seen = 0; cursor.rank < end && kv_elements_next(&cursor, &element); seen++) {
        uint64_t hash = paged ? kv_keyspace_hash(element.name) : 0;
        if (seen >= count && (hash ^ last) >> dropped_bits) {
            next = hash;
            break;
        }
        last = hash;
        if (!kv_field_is_due(object, element.name))
            visit(owner, &element);
    }
    kv_tree_close(&cursor);
    return next;
}

void
kv_list_push(struct kv_object *list, enum kv_side side, struct kv_arg element)
{
    struct tree_cursor cursor;
    kv_tree_at_to_write(&cursor, list, side == KV_LEFT ? 0 : list->count);
    kv_tree_insert(&cursor, (struct kv_arg){0}, element);
}

void
kv_object_enlarge(struct kv_object *object)
{
    struct bytes old = bytes_copy(object->root.data, object->root.count);
    struct kv_object small;
    struct tree_entry entry;
    struct kv_element element;
    kv_object_create(&small, object->keys, object->key, object->type);
    kv_tree_remove_range(object, 0, object->count);
    object->encoding = KV_PAGED;
    for (size_t at = 0; (at = page_read(page_view(old), at, &entry));) {
        if (!decode(&small, &entry, &element))
            break;
        if (object->type == KV_ZSET)
            (void)kv_zset_put(object, element.name, element.score);
        else
            (void)kv_map_put(object, element.name, element.value);
    }
    bytes_unref(&old);
}

/* ---- hashes and sets ---- */

bool
kv_map_find(struct tree_cursor *cursor, struct kv_object *map, struct kv_arg name,
            struct kv_arg *out_value)
{
    struct tree_buffer key;
    struct tree_entry entry;
    if (map->encoding != KV_PAGED) {
        bool found = kv_tree_search(cursor, map, 0, name, &entry);
        if (found && out_value)
            *out_value = entry.value;
        return found;
    }
    bool found = kv_tree_seek(cursor, map, name_key(&key, map, name), out_value);
    tree_buffer_deinit(&key);
    return found && !kv_field_is_due(map, name);
}

bool
kv_map_has(struct kv_object *map, struct kv_arg name)
{
    struct tree_cursor cursor;
    bool found = kv_map_find(&cursor, map, name, NULL);
    kv_tree_close(&cursor);
    return found;
}

/* The numeric order of two integers in canonical decimal form. */
static bool
is_less(struct kv_arg a, struct kv_arg b)
{
    bool a_negative = a.count > 0 && a.data[0] == '-', b_negative = b.data[0] == '-';
    if (a_negative != b_negative)
        return a_negative;
    int order = a.count != b.count ? (a.count < b.count ? -1 : 1) : memcmp(a.data, b.data, a.count);
    return a_negative ? order > 0 : order < 0;
}

/* Adds a new name to a small collection; false: the collection has to be enlarged for it. */
static bool
add_to_small(struct kv_object *map, struct kv_arg name, struct kv_arg value)
{
    struct tree_cursor cursor;
    struct tree_entry entry;
    uint64_t rank = 0;
    int64_t number;
    if (map->encoding == KV_INTEGERS && kv_resp_integer(name.data, name.count, &number)) {
        if (map->count >= INTEGERS_COUNT_MAX)
            return false;
        for (size_t at = 0; (at = page_read(map->root, at, &entry)) && is_less(entry.key, name);)
            rank++;
    } else {
        if (map->count >= FLAT_COUNT_MAX || name.count > FLAT_BYTES_MAX)
            return false;
        map->encoding = KV_FLAT;
        rank = map->count;
    }
    kv_tree_at(&cursor, map, rank);
    kv_tree_insert(&cursor, name, value);
    return true;
}

bool
kv_map_put(struct kv_object *map, struct kv_arg name, struct kv_arg value)
{
    struct tree_cursor cursor;
    struct tree_buffer key;
    if (map->encoding != KV_PAGED && value.count > FLAT_BYTES_MAX)
        kv_object_enlarge(map);
    bool paged = map->encoding == KV_PAGED;
    tree_buffer_init(&key);
    bool found = paged ? kv_tree_seek_to_write(&cursor, map, name_key(&key, map, name), NULL)
                       : kv_map_find(&cursor, map, name, NULL);
    if (found && map->type == KV_HASH)
        kv_tree_replace(&cursor, value);
    else if (!found && paged)
        kv_tree_insert(&cursor, tree_buffer_view(&key), value);
    kv_tree_close(&cursor);
    tree_buffer_deinit(&key);
    if (!found && !paged && !add_to_small(map, name, value)) {
        kv_object_enlarge(map);
        (void)kv_map_put(map, name, value);
    }
    return !found;
}

void
kv_set_add_new(struct kv_object *set, struct kv_arg member)
{
    if (set->encoding == KV_PAGED || !add_to_small(set, member, (struct kv_arg){0}))
        (void)kv_map_put(set, member, (struct kv_arg){0});
}

bool
kv_map_remove(struct kv_object *map, struct kv_arg name)
{
    struct tree_cursor cursor;
    struct tree_buffer key;
    if (map->encoding == KV_PAGED) {
        struct kv_arg by_name = name_key(&key, map, name);
        bool found = !kv_field_is_due(map, name) && kv_tree_delete(map, by_name);
        tree_buffer_deinit(&key);
        return found;
    }
    bool found = kv_map_find(&cursor, map, name, NULL);
    if (found)
        kv_tree_remove(&cursor);
    kv_tree_close(&cursor);
    return found;
}

/* ---- sorted sets ---- */

static struct kv_arg
score_key(struct tree_buffer *key, uint64_t encoded, struct kv_arg member)
{
    tree_buffer_init(key);
    *tree_buffer_space(key, 1) = BY_SCORE;
    kv_store_big_endian(tree_buffer_space(key, 8), encoded, 8);
    tree_buffer_put(key, member.data, member.count);
    return tree_buffer_view(key);
}

/* Opens @cursor at the entry by which @member is found, or where it would be in a large set. */
static bool
find_member(struct tree_cursor *cursor, struct kv_object *zset, struct kv_arg member,
            double *out_score)
{
    struct tree_entry entry;
    if (zset->encoding != KV_PAGED) {
        bool found = kv_tree_search(cursor, zset, SCORE_HEAD_BYTES, member, &entry);
        *out_score = found ? decode_score(entry.key.data + 1) : 0;
        return found;
    }
    bool found = kv_map_find(cursor, zset, member, &entry.value) && entry.value.count == 8;
    *out_score = found ? decode_score(entry.value.data) : 0;
    return found;
}

bool
kv_zset_score(struct kv_object *zset, struct kv_arg member, double *out_score)
{
    struct tree_cursor cursor;
    bool found = find_member(&cursor, zset, member, out_score);
    kv_tree_close(&cursor);
    return found;
}

bool
kv_member_find_near(struct tree_cursor *cursor, struct kv_arg member, double *out_score)
{
    struct kv_object *object = cursor->object;
    struct tree_buffer key;
    struct kv_arg value;
    *out_score = 1;
    if (object->encoding != KV_PAGED)
        return object->type == KV_SET ? kv_map_has(object, member)
                                      : kv_zset_score(object, member, out_score);
    bool found = kv_tree_seek_near(cursor, name_key(&key, object, member), &value);
    tree_buffer_deinit(&key);
    if (found && value.count == 8)
        *out_score = decode_score(value.data);
    return found;
}

static void
remove_by_score(struct kv_object *zset, double score, struct kv_arg member)
{
    struct tree_buffer key;
    (void)kv_tree_delete(zset, score_key(&key, encode_score(score), member));
    tree_buffer_deinit(&key);
}

/* Gives @member of a large set its entry by name, and returns whether it had one, with *@out_old.
 * An old score changes only if @replaces. */
static bool
put_by_member(struct kv_object *zset, struct kv_arg member, double score, bool replaces,
              double *out_old)
{
    struct tree_cursor cursor;
    struct tree_buffer key;
    struct kv_arg by_member = name_key(&key, zset, member), value;
    uint8_t encoded[8];
    bool found = kv_tree_seek_to_write(&cursor, zset, by_member, &value) && value.count == 8;
    *out_old = found ? decode_score(value.data) : 0;
    kv_store_big_endian(encoded, encode_score(score), 8);
    if (!found)
        kv_tree_insert(&cursor, by_member, (struct kv_arg){encoded, 8});
    else if (replaces && *out_old != score)
        kv_tree_replace(&cursor, (struct kv_arg){encoded, 8});
    kv_tree_close(&cursor);
    tree_buffer_deinit(&key);
    return found;
}

static inline bool
put_member(struct kv_object *zset, struct kv_arg member, double score, bool replaces,
           double *out_old)
{
    struct tree_buffer key;
    bool paged = zset->encoding == KV_PAGED;
    bool found = paged ? put_by_member(zset, member, score, replaces, out_old)
                       : kv_zset_score(zset, member, out_old);
    if (found && (!replaces || *out_old == score))
        return false;
    if (!paged && !found && (zset->count >= FLAT_COUNT_MAX || member.count > FLAT_BYTES_MAX)) {
        kv_object_enlarge(zset);
        return kv_zset_put(zset, member, score);
    }
    if (found)
        remove_by_score(zset, *out_old, member);
    (void)kv_tree_put(zset, score_key(&key, encode_score(score), member), (struct kv_arg){0});
    tree_buffer_deinit(&key);
    return !found;
}

bool
kv_zset_put(struct kv_object *zset, struct kv_arg member, double score)
{
    double old;
    return put_member(zset, member, score, true, &old);
}

bool
kv_zset_add(struct kv_object *zset, struct kv_arg member, double score, double *out_old)
{
    return put_member(zset, member, score, false, out_old);
}

bool
kv_zset_remove(struct kv_object *zset, struct kv_arg member)
{
    struct tree_cursor cursor;
    double score;
    bool found = find_member(&cursor, zset, member, &score);
    if (found)
        kv_tree_remove(&cursor);
    kv_tree_close(&cursor);
    if (found && zset->encoding == KV_PAGED)
        remove_by_score(zset, score, member);
    return found;
}

/* Removes the entries by member of about a page of the @count elements at @tree_rank. Returns how
 * many. Their keys are copied first, because a change invalidates the cursor. */
static uint64_t
remove_by_member(struct kv_object *zset, uint64_t tree_rank, uint64_t count)
{
    struct tree_cursor cursor;
    struct tree_buffer names, key;
    struct kv_element element;
    struct tree_entry entry;
    uint64_t taken = 0;
    tree_buffer_init(&names);
    kv_tree_at(&cursor, zset, tree_rank);
    for (; taken < count && names.count < TREE_PAGE_BYTES && kv_elements_next(&cursor, &element);
         taken++) {
        struct kv_arg head =
            hashed_key(&key, zset, kv_keyspace_hash(element.name), (struct kv_arg){0});
        page_put_entry(&names, head, element.name);
    }
    kv_tree_close(&cursor);
    struct kv_arg keys[TREE_PATHS_MAX];
    for (size_t at = 0, key_count = 0; (at = page_read(tree_buffer_view(&names), at, &entry));) {
        keys[key_count++] = (struct kv_arg){entry.key.data, entry.key.count + entry.value.count};
        if (key_count == TREE_PATHS_MAX || at == names.count) {
            kv_tree_delete_each(zset, keys, key_count);
            key_count = 0;
        }
    }
    tree_buffer_deinit(&names);
    return taken;
}

void
kv_zset_remove_range(struct kv_object *zset, uint64_t rank, uint64_t count)
{
    uint64_t first = first_rank(zset);
    if (count == kv_object_size(zset)) {
        kv_tree_remove_range(zset, 0, zset->count);
        return;
    }
    /* Each entry that leaves the first half moves the second half down by one. */
    for (uint64_t done = 0; done < count && zset->encoding == KV_PAGED;) {
        uint64_t taken = remove_by_member(zset, first + rank + done, count - done);
        if (taken == 0)
            return;
        done += taken;
        first -= taken;
    }
    kv_tree_remove_range(zset, first + rank, count);
}

uint64_t
kv_zset_rank(struct kv_object *zset, double score, struct kv_arg member, bool after)
{
    struct tree_buffer key;
    (void)score_key(&key, encode_score(score), member);
    if (after)
        *tree_buffer_space(&key, 1) = 0;
    uint64_t rank = kv_tree_rank(zset, tree_buffer_view(&key));
    tree_buffer_deinit(&key);
    return rank > first_rank(zset) ? rank - first_rank(zset) : 0;
}

uint64_t
kv_zset_seek_near(struct tree_cursor *cursor, double score, bool after)
{
    struct tree_buffer key;
    uint64_t first = first_rank(cursor->object);
    (void)kv_tree_seek_near(cursor,
                            score_key(&key, encode_score(score) + after, (struct kv_arg){0}), NULL);
    return cursor->rank > first ? cursor->rank - first : 0;
}
