/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/types/collection.h"

/* The most that a reply spends on an element beside its name. */
#define ELEMENT_FRAME_BYTES 8
#define SCORE_FRAME_BYTES 32
#define SEEK_NS 200u

enum kv_shape
kv_exec_pairs_shape(const struct kv_exec *exec, bool with_values)
{
    return !with_values ? KV_NAMES : exec->resp3 ? KV_NESTED_PAIRS : KV_PAIRS;
}

void
kv_exec_elements_head(struct kv_exec *exec, uint64_t count, enum kv_shape shape)
{
    kv_exec_array(exec, shape == KV_PAIRS ? 2 * count : count);
}

void
kv_exec_element(struct kv_exec *exec, enum kv_type type, const struct kv_element *element,
                enum kv_shape shape)
{
    if (shape == KV_NESTED_PAIRS)
        kv_exec_array(exec, 2);
    kv_exec_arg(exec, element->name);
    if (shape != KV_NAMES && type == KV_HASH)
        kv_exec_arg(exec, element->value);
    else if (shape != KV_NAMES)
        kv_exec_double(exec, element->score);
}

void
kv_exec_elements(struct kv_exec *exec, struct kv_object *object, uint64_t first, uint64_t count,
                 bool reverse, enum kv_shape shape)
{
    struct tree_cursor cursor;
    struct kv_element element;
    if (count == 0 || !kv_exec_replying(exec))
        return;
    kv_keyspace_pause(exec->keys, SEEK_NS);
    kv_elements_open(&cursor, object, reverse ? first + count : first);
    for (; count > 0 && kv_exec_replying(exec); count--)
        if ((reverse ? kv_elements_previous : kv_elements_next)(&cursor, &element))
            kv_exec_element(exec, object->type, &element, shape);
    kv_tree_close(&cursor);
}

bool
kv_exec_elements_fit(struct kv_exec *exec, struct kv_object *object, uint64_t first, uint64_t count)
{
    struct tree_cursor cursor;
    struct kv_element element;
    uint64_t bytes = count * (object->type == KV_ZSET ? SCORE_FRAME_BYTES : ELEMENT_FRAME_BYTES);
    kv_elements_open(&cursor, object, first);
    for (;
         count > 0 && bytes <= exec->limits->reply_bytes_max && kv_elements_next(&cursor, &element);
         count--)
        bytes += element.name.count;
    kv_tree_close(&cursor);
    return kv_exec_return_fits(exec, bytes);
}

void
kv_exec_size(struct kv_exec *exec, struct kv_arg key, enum kv_type type)
{
    struct kv_object object;
    if (!kv_exec_open(exec, &object, key, type))
        return;
    kv_exec_integer(exec, (int64_t)kv_fields_size(&object));
    kv_object_close(&object);
}

void
kv_exec_store(struct kv_exec *exec, struct kv_object *result, char kind, const char *event)
{
    uint64_t size = kv_object_size(result);
    if (size == 0)
        kv_exec_delete(exec, result->key);
    kv_object_close_with(result, kind, size ? event : NULL);
    kv_exec_integer(exec, (int64_t)size);
}
