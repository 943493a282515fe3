/* SPDX-License-Identifier: Apache-2.0 */
/* Popping from lists and sorted sets, with and without blocking. A sorted set's left end is its
 * lowest score. */
#include "kv/machine/types/collection.h"

static const char *
pop_event(enum kv_type type, enum kv_side side)
{
    if (type == KV_LIST)
        return side == KV_LEFT ? "lpop" : "rpop";
    return side == KV_LEFT ? "zpopmin" : "zpopmax";
}

/* What precedes the popped elements in a reply. */
enum frame {
    FRAME_NONE,
    FRAME_ARRAY,
    FRAME_KEY,       /* one array of the key and the element */
    FRAME_KEY_ARRAY, /* the key, and an array of the elements */
};

/* Pops at most @count elements, and closes @object. */
static void
pop(struct kv_exec *exec, struct kv_object *object, enum kv_side side, uint64_t count,
    enum frame frame, enum kv_shape shape)
{
    uint64_t size = kv_object_size(object);
    count = count < size ? count : size;
    uint64_t first = side == KV_LEFT ? 0 : size - count;
    if (kv_exec_elements_fit(exec, object, first, count)) {
        if (frame == FRAME_KEY || frame == FRAME_KEY_ARRAY) {
            kv_exec_array(exec, frame == FRAME_KEY && shape == KV_PAIRS ? 3 : 2);
            kv_exec_arg(exec, object->key);
        }
        if (frame == FRAME_ARRAY || frame == FRAME_KEY_ARRAY)
            kv_exec_elements_head(exec, count, shape);
        kv_exec_elements(exec, object, first, count, side == KV_RIGHT, shape);
        if (object->type == KV_LIST)
            kv_tree_remove_range(object, first, count);
        else
            kv_zset_remove_range(object, first, count);
    }
    kv_object_close_with(object, object->type == KV_LIST ? 'l' : 'z',
                         pop_event(object->type, side));
}

static void
pop_list(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, enum kv_side side)
{
    struct kv_object list;
    int64_t count = 1;
    if (argc > 3) {
        kv_exec_wrong_arity(exec);
        return;
    }
    if ((argc == 3 &&
         !kv_exec_range_arg(exec, argv[2], 0, INT64_MAX, KV_ERROR_NOT_POSITIVE, &count)) ||
        !kv_exec_open(exec, &list, argv[1], KV_LIST))
        return;
    if (list.count > 0) {
        pop(exec, &list, side, (uint64_t)count, argc == 3 ? FRAME_ARRAY : FRAME_NONE, KV_NAMES);
        return;
    }
    (argc == 3 ? kv_exec_null_array : kv_exec_null)(exec);
    kv_object_close(&list);
}

KV_EXEC_COMMAND(lpop)
{
    pop_list(exec, argv, argc, KV_LEFT);
}

KV_EXEC_COMMAND(rpop)
{
    pop_list(exec, argv, argc, KV_RIGHT);
}

static void
pop_zset(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, enum kv_side side)
{
    struct kv_object zset;
    int64_t count = 1;
    if (argc > 3) {
        kv_exec_syntax_error(exec);
        return;
    }
    if ((argc == 2 ||
         kv_exec_range_arg(exec, argv[2], 0, INT64_MAX, KV_ERROR_NOT_POSITIVE, &count)) &&
        kv_exec_open(exec, &zset, argv[1], KV_ZSET))
        pop(exec, &zset, side, (uint64_t)count, FRAME_ARRAY,
            argc == 3 ? kv_exec_pairs_shape(exec, true) : KV_PAIRS);
}

KV_EXEC_COMMAND(zpopmin)
{
    pop_zset(exec, argv, argc, KV_LEFT);
}

KV_EXEC_COMMAND(zpopmax)
{
    pop_zset(exec, argv, argc, KV_RIGHT);
}

/* A pop from the first of several keys that is not empty. */
struct choice {
    enum kv_type type;
    enum kv_side side;
    const struct kv_arg *keys;
    uint32_t key_count;
    int64_t count; /* 0: one element, without an array around it */
    uint64_t timeout_ms;
};

static void
pop_first(struct kv_exec *exec, const struct choice *choice)
{
    struct kv_object object;
    enum kv_shape shape = choice->type == KV_LIST ? KV_NAMES
                          : choice->count         ? KV_NESTED_PAIRS
                                                  : KV_PAIRS;
    for (uint32_t i = 0; i < choice->key_count; i++) {
        if (!kv_exec_open(exec, &object, choice->keys[i], choice->type))
            return;
        if (object.count > 0) {
            pop(exec, &object, choice->side, choice->count ? (uint64_t)choice->count : 1,
                choice->count ? FRAME_KEY_ARRAY : FRAME_KEY, shape);
            return;
        }
        kv_object_close(&object);
    }
    if (!kv_exec_block(exec, choice->type, choice->keys, choice->key_count, (struct kv_arg){0},
                       false, choice->timeout_ms))
        kv_exec_null_array(exec);
}

static void
pop_blocking(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, enum kv_type type,
             enum kv_side side)
{
    struct choice choice = {.type = type, .side = side, .keys = argv + 1, .key_count = argc - 2};
    if (kv_exec_timeout_arg(exec, argv[argc - 1], &choice.timeout_ms))
        pop_first(exec, &choice);
}

KV_EXEC_COMMAND(blpop)
{
    pop_blocking(exec, argv, argc, KV_LIST, KV_LEFT);
}

KV_EXEC_COMMAND(brpop)
{
    pop_blocking(exec, argv, argc, KV_LIST, KV_RIGHT);
}

KV_EXEC_COMMAND(bzpopmin)
{
    pop_blocking(exec, argv, argc, KV_ZSET, KV_LEFT);
}

KV_EXEC_COMMAND(bzpopmax)
{
    pop_blocking(exec, argv, argc, KV_ZSET, KV_RIGHT);
}

static bool
parse_side(struct kv_exec *exec, struct kv_arg arg, enum kv_type type, enum kv_side *out_side)
{
    *out_side = kv_exec_is(arg, type == KV_LIST ? "left" : "min") ? KV_LEFT : KV_RIGHT;
    if (*out_side == KV_LEFT || kv_exec_is(arg, type == KV_LIST ? "right" : "max"))
        return true;
    kv_exec_syntax_error(exec);
    return false;
}

/* [timeout] numkeys key ... side [COUNT count] */
static void
pop_multiple(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, enum kv_type type,
             bool blocking)
{
    struct choice choice = {.type = type, .keys = argv + 2 + blocking};
    int64_t key_count;
    if (!kv_exec_range_arg(exec, argv[1 + blocking], 1, INT64_MAX,
                           "ERR numkeys should be greater than 0", &key_count))
        return;
    if (key_count >= argc - 2 - blocking) {
        kv_exec_syntax_error(exec);
        return;
    }
    choice.key_count = (uint32_t)key_count;
    uint32_t at = 2 + blocking + choice.key_count;
    if (!parse_side(exec, argv[at], type, &choice.side))
        return;
    for (at++; at < argc; at += 2) {
        if (choice.count || at + 1 == argc || !kv_exec_is(argv[at], "count")) {
            kv_exec_syntax_error(exec);
            return;
        }
        if (!kv_exec_range_arg(exec, argv[at + 1], 1, INT64_MAX,
                               "ERR count should be greater than 0", &choice.count))
            return;
    }
    choice.count += choice.count == 0;
    if (!blocking || kv_exec_timeout_arg(exec, argv[1], &choice.timeout_ms))
        pop_first(exec, &choice);
}

KV_EXEC_COMMAND(lmpop)
{
    pop_multiple(exec, argv, argc, KV_LIST, false);
}

KV_EXEC_COMMAND(blmpop)
{
    pop_multiple(exec, argv, argc, KV_LIST, true);
}

KV_EXEC_COMMAND(zmpop)
{
    pop_multiple(exec, argv, argc, KV_ZSET, false);
}

KV_EXEC_COMMAND(bzmpop)
{
    pop_multiple(exec, argv, argc, KV_ZSET, true);
}

/* Moves the element at @source's end @from onto the list @key. */
static void
push_from(struct kv_exec *exec, struct kv_object *source, enum kv_side from, struct kv_arg key,
          enum kv_side to)
{
    struct kv_object other, *target = kv_exec_same(source->key, key) ? source : &other;
    struct tree_cursor cursor;
    struct tree_entry entry = {0};
    struct tree_buffer element;
    const char *event = to == KV_LEFT ? "lpush" : "rpush";
    if (!kv_exec_sizes_ok(exec, key, 0) ||
        (target == &other && !kv_exec_open(exec, &other, key, KV_LIST)))
        return;
    kv_tree_at(&cursor, source, from == KV_LEFT ? 0 : source->count - 1);
    (void)kv_tree_next(&cursor, &entry);
    tree_buffer_init(&element);
    tree_buffer_put(&element, entry.value.data, entry.value.count);
    kv_tree_close(&cursor);
    bool fits = kv_exec_return_fits(exec, element.count);
    if (fits) {
        kv_tree_remove_range(source, from == KV_LEFT ? 0 : source->count - 1, 1);
        kv_list_push(target, to, tree_buffer_view(&element));
        kv_exec_arg(exec, tree_buffer_view(&element));
    }
    tree_buffer_deinit(&element);
    if (target == &other)
        kv_object_close_with(&other, 'l', event);
    else if (fits)
        kv_keyspace_event(exec->keys, 'l', event, key);
}

/* @timeout: NULL unless the command blocks. */
static void
move(struct kv_exec *exec, const struct kv_arg *argv, enum kv_side from, enum kv_side to,
     const struct kv_arg *timeout)
{
    struct kv_object source;
    uint64_t timeout_ms = 0;
    if ((timeout && !kv_exec_timeout_arg(exec, *timeout, &timeout_ms)) ||
        !kv_exec_open(exec, &source, argv[1], KV_LIST))
        return;
    if (source.count > 0)
        push_from(exec, &source, from, argv[2], to);
    else if (!kv_exec_block(exec, KV_LIST, argv + 1, 1, (struct kv_arg){0}, false, timeout_ms))
        kv_exec_null(exec);
    kv_object_close_with(&source, 'l', pop_event(KV_LIST, from));
}

KV_EXEC_COMMAND(lmove)
{
    enum kv_side from, to;
    if (parse_side(exec, argv[3], KV_LIST, &from) && parse_side(exec, argv[4], KV_LIST, &to))
        move(exec, argv, from, to, argc == 6 ? &argv[5] : NULL);
}

KV_EXEC_COMMAND(rpoplpush)
{
    move(exec, argv, KV_RIGHT, KV_LEFT, argc == 4 ? &argv[3] : NULL);
}
