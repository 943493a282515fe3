/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_COLLECTION_H
#define KV_COLLECTION_H

#include "kv/machine/exec.h"
#include "kv/machine/types/fields.h"

/* What the commands on lists, hashes, sets and sorted sets share. */

#define KV_ERROR_NOT_POSITIVE "ERR value is out of range, must be positive"

/* How an element appears in a reply. */
enum kv_shape {
    KV_NAMES,
    KV_PAIRS,        /* the name, and then its value or score */
    KV_NESTED_PAIRS, /* the same as an array of two */
};

/* kv_exec_pairs_shape - of WITHSCORES and WITHVALUES, which nest only in RESP3. */
enum kv_shape kv_exec_pairs_shape(const struct kv_exec *exec, bool with_values);
/* kv_exec_elements_head - the head of an array of @count elements in @shape. */
void kv_exec_elements_head(struct kv_exec *exec, uint64_t count, enum kv_shape shape);
void kv_exec_element(struct kv_exec *exec, enum kv_type type, const struct kv_element *element,
                     enum kv_shape shape);
/* kv_exec_elements - reply @count elements from @first on, the last one first if @reverse. */
void kv_exec_elements(struct kv_exec *exec, struct kv_object *object, uint64_t first,
                      uint64_t count, bool reverse, enum kv_shape shape);
/* kv_exec_elements_fit - kv_exec_return_fits for a write that returns these elements. */
bool kv_exec_elements_fit(struct kv_exec *exec, struct kv_object *object, uint64_t first,
                          uint64_t count);
/* kv_exec_size - LLEN and its relatives. */
void kv_exec_size(struct kv_exec *exec, struct kv_arg key, enum kv_type type);
/* kv_exec_store - close @result, from kv_object_create, in place of its key, and reply its size. An
 * empty result deletes the key. */
void kv_exec_store(struct kv_exec *exec, struct kv_object *result, char kind, const char *event);

#endif
