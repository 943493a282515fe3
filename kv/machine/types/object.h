/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_OBJECT_H
#define KV_OBJECT_H

#include "base/usage.h"
#include "kv/machine/types/tree.h"

/*
 * Lists, hashes, sets and sorted sets as entries of a tree (tree.h). Streams are in stream.h.
 *
 *   list          "" -> element, found by rank
 *   hash, set     hash(6) name -> value; while small: name -> value, in insertion order
 *   sorted set    'm' hash(6) member -> score, and then 's' score(8) member -> ""; while small,
 *                 only the second half
 *
 * "Small" has the limits of Redis' listpack and intset, so that small collections come out in the
 * same order.
 */

enum kv_side { KV_LEFT, KV_RIGHT };

/* An element of any of the four types. */
struct kv_element {
    struct kv_arg name;  /* a list's element, a hash's field, or a member */
    struct kv_arg value; /* in a hash */
    double score;        /* in a sorted set; 1 in a set */
};

/* kv_object_size - the number of elements. */
uint64_t kv_object_size(const struct kv_object *object);
/* kv_object_encoding - the name of what Redis would use. */
const char *kv_object_encoding(const struct kv_object *object);

/* kv_elements_open - a cursor before the element @rank; sorted sets are in order of score. Close it
 * with kv_tree_close. An element stays valid until the cursor is used again. */
void kv_elements_open(struct tree_cursor *cursor, struct kv_object *object, uint64_t rank);
bool kv_elements_next(struct tree_cursor *cursor, struct kv_element *out_element);
bool kv_elements_previous(struct tree_cursor *cursor, struct kv_element *out_element);

/* kv_elements_scan - visit about @count elements of a hash, set or sorted set whose names have a
 * hash of at least @position, or all of a small one. Returns the next position, or 0 at the end.
 * It does not stop between hashes that differ only in their low @dropped_bits. */
typedef void kv_element_fn(void *owner, const struct kv_element *element);
uint64_t kv_elements_scan(struct kv_object *object, uint64_t position, uint64_t count,
                          unsigned dropped_bits, kv_element_fn *visit, void *owner);

/* kv_object_enlarge - move a small collection to the layout of a large one. */
void kv_object_enlarge(struct kv_object *object);

void kv_list_push(struct kv_object *list, enum kv_side side, struct kv_arg element);

/* Hashes and sets; a set's values are empty. find opens @cursor, which holds the value until it is
 * closed. put returns whether the name is new, and remove whether it existed. find and has do not
 * see a field that is due (fields.h), and such a field must be reaped before put or remove. */
bool kv_map_find(struct tree_cursor *cursor, struct kv_object *map, struct kv_arg name,
                 struct kv_arg *out_value);
bool kv_map_has(struct kv_object *map, struct kv_arg name);
bool kv_map_put(struct kv_object *map, struct kv_arg name, struct kv_arg value);
bool kv_map_remove(struct kv_object *map, struct kv_arg name);
/* kv_set_add_new - as kv_map_put, for a member that is known to be absent. */
void kv_set_add_new(struct kv_object *set, struct kv_arg member);

/* kv_member_find_near - look up a member of a set or a sorted set, as kv_tree_seek_near does. It is
 * quickest in the order in which a large set lists its members. */
bool kv_member_find_near(struct tree_cursor *cursor, struct kv_arg member, double *out_score);

/* Sorted sets. Scores are never NaN. */
bool kv_zset_score(struct kv_object *zset, struct kv_arg member, double *out_score);
/* kv_zset_put - returns whether the member is new. */
bool kv_zset_put(struct kv_object *zset, struct kv_arg member, double score);
/* kv_zset_add - the same, but a member that exists keeps its score, which *@out_old gets. */
bool kv_zset_add(struct kv_object *zset, struct kv_arg member, double score, double *out_old);
bool kv_zset_remove(struct kv_object *zset, struct kv_arg member);
void kv_zset_remove_range(struct kv_object *zset, uint64_t rank, uint64_t count);
/* kv_zset_rank - the number of elements below (@score, @member), including that one if @after. */
uint64_t kv_zset_rank(struct kv_object *zset, double score, struct kv_arg member, bool after);
/* kv_zset_seek_near - as kv_tree_seek_near, to the first element that is not below @score, or that
 * is above it if @after. Returns its rank. */
uint64_t kv_zset_seek_near(struct tree_cursor *cursor, double score, bool after);

#endif
