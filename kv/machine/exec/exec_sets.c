/* SPDX-License-Identifier: Apache-2.0 */
/* The members of one set. */
#include "kv/machine/types/collection.h"

KV_EXEC_COMMAND(sadd)
{
    struct kv_object set;
    int64_t added = 0;
    if (!kv_exec_elements_ok(exec, argv, 2, argc) || !kv_exec_open(exec, &set, argv[1], KV_SET))
        return;
    for (uint32_t i = 2; i < argc; i++)
        added += kv_map_put(&set, argv[i], (struct kv_arg){0});
    kv_object_close_with(&set, 's', "sadd");
    kv_exec_integer(exec, added);
}

KV_EXEC_COMMAND(srem)
{
    struct kv_object set;
    int64_t removed = 0;
    if (!kv_exec_open(exec, &set, argv[1], KV_SET))
        return;
    for (uint32_t i = 2; i < argc; i++)
        removed += kv_map_remove(&set, argv[i]);
    kv_object_close_with(&set, 's', "srem");
    kv_exec_integer(exec, removed);
}

KV_EXEC_COMMAND(scard)
{
    kv_exec_size(exec, argv[1], KV_SET);
}

static void
test_members(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, bool as_array)
{
    struct kv_object set;
    if (!kv_exec_open(exec, &set, argv[1], KV_SET))
        return;
    if (as_array)
        kv_exec_array(exec, argc - 2);
    for (uint32_t i = 2; i < argc; i++)
        kv_exec_integer(exec, kv_map_has(&set, argv[i]));
    kv_object_close(&set);
}

KV_EXEC_COMMAND(sismember)
{
    test_members(exec, argv, argc, false);
}

KV_EXEC_COMMAND(smismember)
{
    test_members(exec, argv, argc, true);
}

KV_EXEC_COMMAND(smembers)
{
    struct kv_object set;
    if (!kv_exec_open(exec, &set, argv[1], KV_SET))
        return;
    kv_exec_set(exec, set.count);
    kv_exec_elements(exec, &set, 0, set.count, false, KV_NAMES);
    kv_object_close(&set);
}

KV_EXEC_COMMAND(smove)
{
    struct kv_object from, to;
    if (!kv_exec_sizes_ok(exec, argv[2], 0) || !kv_exec_open(exec, &from, argv[1], KV_SET))
        return;
    if (from.count == 0 || kv_exec_same(argv[1], argv[2])) {
        kv_exec_integer(exec, kv_map_has(&from, argv[3]));
    } else if (kv_exec_open(exec, &to, argv[2], KV_SET)) {
        bool found = kv_map_remove(&from, argv[3]);
        kv_object_close_with(&from, 's', "srem");
        if (found)
            (void)kv_map_put(&to, argv[3], (struct kv_arg){0});
        kv_object_close_with(&to, 's', "sadd");
        kv_exec_integer(exec, found);
        return;
    }
    kv_object_close(&from);
}
