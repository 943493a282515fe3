/* SPDX-License-Identifier: Apache-2.0 */
/* Hashes. */
#include <inttypes.h>
#include <stdio.h>

#include "kv/machine/types/collection.h"
#include "kv/machine/exec/steps.h"

/* Returns how many fields are new, or -1 after an error. */
static int64_t
set_fields(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, bool only_new)
{
    struct kv_object hash;
    int64_t added = 0;
    if (argc % 2) {
        kv_exec_wrong_arity(exec);
        return -1;
    }
    if (!kv_exec_elements_ok(exec, argv, 2, argc) || !kv_exec_open(exec, &hash, argv[1], KV_HASH))
        return -1;
    for (uint32_t i = 2; i < argc; i += 2) {
        kv_field_reap(&hash, argv[i]);
        if (only_new && kv_map_has(&hash, argv[i]))
            continue;
        kv_field_set_expiry(&hash, argv[i], 0);
        added += kv_map_put(&hash, argv[i], argv[i + 1]);
    }
    kv_object_close_with(&hash, 'h', "hset");
    return added;
}

KV_EXEC_COMMAND(hset)
{
    int64_t added = set_fields(exec, argv, argc, false);
    if (added >= 0)
        kv_exec_integer(exec, added);
}

KV_EXEC_COMMAND(hsetnx)
{
    int64_t added = set_fields(exec, argv, argc, true);
    if (added >= 0)
        kv_exec_integer(exec, added);
}

KV_EXEC_COMMAND(hmset)
{
    if (set_fields(exec, argv, argc, false) >= 0)
        kv_exec_ok(exec);
}

static void
get_fields(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, bool as_array)
{
    struct kv_object hash;
    struct tree_cursor cursor;
    struct kv_arg value;
    if (!kv_exec_open(exec, &hash, argv[1], KV_HASH))
        return;
    if (as_array)
        kv_exec_array(exec, argc - 2);
    for (uint32_t i = 2; i < argc && kv_exec_replying(exec); i++) {
        if (kv_map_find(&cursor, &hash, argv[i], &value))
            kv_exec_arg(exec, value);
        else
            kv_exec_null(exec);
        kv_tree_close(&cursor);
    }
    kv_object_close(&hash);
}

KV_EXEC_COMMAND(hget)
{
    get_fields(exec, argv, argc, false);
}

KV_EXEC_COMMAND(hmget)
{
    get_fields(exec, argv, argc, true);
}

static void
measure_field(struct kv_exec *exec, const struct kv_arg *argv, bool length)
{
    struct kv_object hash;
    struct tree_cursor cursor;
    struct kv_arg value = {0};
    if (!kv_exec_open(exec, &hash, argv[1], KV_HASH))
        return;
    bool found = kv_map_find(&cursor, &hash, argv[2], &value);
    kv_exec_integer(exec, length && found ? (int64_t)value.count : found);
    kv_tree_close(&cursor);
    kv_object_close(&hash);
}

KV_EXEC_COMMAND(hexists)
{
    measure_field(exec, argv, false);
}

KV_EXEC_COMMAND(hstrlen)
{
    measure_field(exec, argv, true);
}

KV_EXEC_COMMAND(hlen)
{
    kv_exec_size(exec, argv[1], KV_HASH);
}

KV_EXEC_COMMAND(hdel)
{
    struct kv_object hash;
    int64_t removed = 0;
    if (!kv_exec_open(exec, &hash, argv[1], KV_HASH))
        return;
    for (uint32_t i = 2; i < argc; i++)
        removed += kv_field_remove(&hash, argv[i]);
    kv_object_close_with(&hash, 'h', "hdel");
    kv_exec_integer(exec, removed);
}

static void
get_all(struct kv_exec *exec, struct kv_arg key, bool fields, bool values)
{
    struct kv_object hash;
    struct tree_cursor cursor;
    struct kv_element element;
    if (!kv_exec_open(exec, &hash, key, KV_HASH))
        return;
    (fields && values ? kv_exec_map : kv_exec_array)(exec, kv_fields_size(&hash));
    kv_elements_open(&cursor, &hash, 0);
    while (kv_exec_replying(exec) && kv_elements_next(&cursor, &element)) {
        if (kv_field_is_due(&hash, element.name))
            continue;
        if (fields)
            kv_exec_arg(exec, element.name);
        if (values)
            kv_exec_arg(exec, element.value);
    }
    kv_tree_close(&cursor);
    kv_object_close(&hash);
}

KV_EXEC_COMMAND(hgetall)
{
    get_all(exec, argv[1], true, true);
}

KV_EXEC_COMMAND(hkeys)
{
    get_all(exec, argv[1], true, false);
}

KV_EXEC_COMMAND(hvals)
{
    get_all(exec, argv[1], false, true);
}

KV_EXEC_COMMAND(hincrby)
{
    struct kv_object hash;
    struct tree_cursor cursor;
    struct kv_arg old;
    int64_t by, value = 0;
    char text[24];
    if (!kv_exec_integer_arg(exec, argv[3], &by) || !kv_exec_elements_ok(exec, argv, 2, 3) ||
        !kv_exec_open(exec, &hash, argv[1], KV_HASH))
        return;
    kv_field_reap(&hash, argv[2]);
    bool valid = !kv_map_find(&cursor, &hash, argv[2], &old) || kv_exec_parse_integer(old, &value);
    kv_tree_close(&cursor);
    if (!valid) {
        kv_exec_error(exec, "ERR hash value is not an integer");
    } else if (__builtin_add_overflow(value, by, &value)) {
        kv_exec_error(exec, "ERR increment or decrement would overflow");
    } else {
        int count = snprintf(text, sizeof(text), "%" PRId64, value);
        (void)kv_map_put(&hash, argv[2], (struct kv_arg){(const uint8_t *)text, (size_t)count});
        kv_exec_integer(exec, value);
    }
    kv_object_close_with(&hash, 'h', "hincrby");
}

void
kv_exec_hincrbyfloat(struct kv_exec *exec, const struct kv_arg *argv, kv_add_fn *add)
{
    struct kv_object hash;
    struct tree_cursor cursor;
    struct kv_arg old, sum;
    uint8_t text[KV_DECIMAL_BYTES_MAX];
    /* The increment is checked before the key's type. */
    if (!add(exec, NULL, argv[3], NULL, text, &sum) || !kv_exec_elements_ok(exec, argv, 2, 3) ||
        !kv_exec_open(exec, &hash, argv[1], KV_HASH))
        return;
    kv_field_reap(&hash, argv[2]);
    bool found = kv_map_find(&cursor, &hash, argv[2], &old);
    bool valid =
        add(exec, found ? &old : NULL, argv[3], "ERR hash value is not a float", text, &sum);
    kv_tree_close(&cursor);
    if (valid) {
        (void)kv_map_put(&hash, argv[2], sum);
        kv_exec_arg(exec, sum);
    }
    kv_object_close_with(&hash, 'h', "hincrbyfloat");
}

KV_EXEC_COMMAND(hincrbyfloat)
{
    kv_exec_hincrbyfloat(exec, argv, kv_exec_add_decimal);
}
