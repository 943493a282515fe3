/* SPDX-License-Identifier: Apache-2.0 */
/* Lists, except for popping (exec_pop.c). */
#include "kv/machine/types/collection.h"

static void
push(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, enum kv_side side,
     bool only_existing)
{
    struct kv_object list;
    if (!kv_exec_elements_ok(exec, argv, 2, argc) || !kv_exec_open(exec, &list, argv[1], KV_LIST))
        return;
    for (uint32_t i = 2; i < argc && (list.count > 0 || !only_existing); i++)
        kv_list_push(&list, side, argv[i]);
    kv_exec_integer(exec, (int64_t)list.count);
    kv_object_close_with(&list, 'l', side == KV_LEFT ? "lpush" : "rpush");
}

KV_EXEC_COMMAND(lpush)
{
    push(exec, argv, argc, KV_LEFT, false);
}

KV_EXEC_COMMAND(rpush)
{
    push(exec, argv, argc, KV_RIGHT, false);
}

KV_EXEC_COMMAND(lpushx)
{
    push(exec, argv, argc, KV_LEFT, true);
}

KV_EXEC_COMMAND(rpushx)
{
    push(exec, argv, argc, KV_RIGHT, true);
}

KV_EXEC_COMMAND(llen)
{
    kv_exec_size(exec, argv[1], KV_LIST);
}

/* Converts @index, which counts from the end if negative. Returns false if it is out of range. */
static bool
rank_of(const struct kv_object *list, int64_t index, uint64_t *out_rank)
{
    *out_rank = (uint64_t)index + (index < 0 ? list->count : 0);
    return *out_rank < list->count;
}

KV_EXEC_COMMAND(lindex)
{
    struct kv_object list;
    int64_t index = 0;
    uint64_t rank;
    if (!kv_exec_open(exec, &list, argv[1], KV_LIST))
        return;
    if (list.count == 0 || kv_exec_integer_arg(exec, argv[2], &index)) {
        if (rank_of(&list, index, &rank))
            kv_exec_elements(exec, &list, rank, 1, false, KV_NAMES);
        else
            kv_exec_null(exec);
    }
    kv_object_close(&list);
}

KV_EXEC_COMMAND(lset)
{
    struct kv_object list;
    struct tree_cursor cursor;
    int64_t index;
    uint64_t rank;
    if (!kv_exec_elements_ok(exec, argv, 3, 4) || !kv_exec_open(exec, &list, argv[1], KV_LIST))
        return;
    if (list.count == 0) {
        kv_exec_error(exec, "ERR no such key");
    } else if (kv_exec_integer_arg(exec, argv[2], &index)) {
        if (rank_of(&list, index, &rank)) {
            kv_tree_at(&cursor, &list, rank);
            kv_tree_replace(&cursor, argv[3]);
            kv_exec_ok(exec);
        } else {
            kv_exec_error(exec, "ERR index out of range");
        }
    }
    kv_object_close_with(&list, 'l', "lset");
}

/* Opens the list of LRANGE and LTRIM, and finds their range. */
static bool
open_range(struct kv_exec *exec, const struct kv_arg *argv, struct kv_object *list,
           uint64_t *out_first, uint64_t *out_count)
{
    int64_t start, stop;
    if (!kv_exec_integer_arg(exec, argv[2], &start) || !kv_exec_integer_arg(exec, argv[3], &stop) ||
        !kv_exec_open(exec, list, argv[1], KV_LIST))
        return false;
    *out_count = kv_exec_clamp(start, stop, list->count, out_first);
    return true;
}

KV_EXEC_COMMAND(lrange)
{
    struct kv_object list;
    uint64_t first, count;
    if (!open_range(exec, argv, &list, &first, &count))
        return;
    kv_exec_array(exec, count);
    kv_exec_elements(exec, &list, first, count, false, KV_NAMES);
    kv_object_close(&list);
}

KV_EXEC_COMMAND(ltrim)
{
    struct kv_object list;
    uint64_t first, count;
    if (!open_range(exec, argv, &list, &first, &count))
        return;
    /* As in Redis, trimming nothing still counts as a write. */
    list.changed = list.count > 0;
    kv_tree_remove_range(&list, first + count, list.count - first - count);
    kv_tree_remove_range(&list, 0, first);
    kv_object_close_with(&list, 'l', "ltrim");
    kv_exec_ok(exec);
}

/* Moves the cursor over the next occurrence of @wanted, looking at no more than *@budget elements.
 * Returns its rank, or -1. */
static int64_t
find(struct tree_cursor *cursor, struct kv_arg wanted, bool backward, uint64_t *budget)
{
    struct tree_entry entry;
    while (*budget > 0 && (backward ? kv_tree_previous : kv_tree_next)(cursor, &entry)) {
        --*budget;
        if (kv_exec_same(entry.value, wanted))
            return (int64_t)cursor->rank - !backward;
    }
    return -1;
}

static int64_t
find_from(struct kv_object *list, uint64_t rank, struct kv_arg wanted, bool backward)
{
    struct tree_cursor cursor;
    uint64_t budget = UINT64_MAX;
    kv_tree_at(&cursor, list, rank);
    int64_t found = find(&cursor, wanted, backward, &budget);
    kv_tree_close(&cursor);
    return found;
}

KV_EXEC_COMMAND(linsert)
{
    struct kv_object list;
    struct tree_cursor cursor;
    bool after = kv_exec_is(argv[2], "after");
    if (!after && !kv_exec_is(argv[2], "before")) {
        kv_exec_syntax_error(exec);
        return;
    }
    if (!kv_exec_elements_ok(exec, argv, 4, 5) || !kv_exec_open(exec, &list, argv[1], KV_LIST))
        return;
    int64_t pivot = find_from(&list, 0, argv[3], false);
    if (pivot >= 0) {
        kv_tree_at(&cursor, &list, (uint64_t)pivot + after);
        kv_tree_insert(&cursor, (struct kv_arg){0}, argv[4]);
    }
    kv_exec_integer(exec, pivot < 0 && list.count > 0 ? -1 : (int64_t)list.count);
    kv_object_close_with(&list, 'l', "linsert");
}

KV_EXEC_COMMAND(lrem)
{
    struct kv_object list;
    int64_t wanted, removed = 0;
    if (!kv_exec_integer_arg(exec, argv[2], &wanted) ||
        !kv_exec_open(exec, &list, argv[1], KV_LIST))
        return;
    int64_t rank = wanted < 0 ? (int64_t)list.count : 0;
    while ((wanted == 0 || (wanted < 0 ? -removed : removed) != wanted) && !exec->keys->failure &&
           (rank = find_from(&list, (uint64_t)rank, argv[3], wanted < 0)) >= 0) {
        kv_tree_remove_range(&list, (uint64_t)rank, 1);
        removed++;
    }
    kv_object_close_with(&list, 'l', "lrem");
    kv_exec_integer(exec, removed);
}

struct lpos {
    int64_t rank, count, length_max; /* count -1: not given */
};

static bool
parse_lpos(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, struct lpos *out)
{
    bool valid = true;
    for (uint32_t i = 3; i < argc && valid; i += 2) {
        if (i + 1 < argc && kv_exec_is(argv[i], "rank")) {
            valid = kv_exec_range_arg(exec, argv[i + 1], -INT64_MAX, INT64_MAX, NULL, &out->rank);
            if (valid && out->rank == 0) {
                kv_exec_error(exec,
                              "ERR RANK can't be zero: use 1 to start from the first match, 2 "
                              "from the second ... or use negative to start from the end of "
                              "the list");
                return false;
            }
        } else if (i + 1 < argc && kv_exec_is(argv[i], "count")) {
            valid = kv_exec_range_arg(exec, argv[i + 1], 0, INT64_MAX,
                                      "ERR COUNT can't be negative", &out->count);
        } else if (i + 1 < argc && kv_exec_is(argv[i], "maxlen")) {
            valid = kv_exec_range_arg(exec, argv[i + 1], 0, INT64_MAX,
                                      "ERR MAXLEN can't be negative", &out->length_max);
        } else {
            kv_exec_syntax_error(exec);
            return false;
        }
    }
    return valid;
}

KV_EXEC_COMMAND(lpos)
{
    struct lpos options = {.rank = 1, .count = -1};
    struct kv_object list;
    struct tree_cursor cursor;
    if (!parse_lpos(exec, argv, argc, &options) || !kv_exec_open(exec, &list, argv[1], KV_LIST))
        return;
    bool backward = options.rank < 0;
    uint64_t budget = options.length_max ? (uint64_t)options.length_max : UINT64_MAX, found = 0;
    uint64_t wanted = options.count < 0 ? 1 : options.count ? (uint64_t)options.count : UINT64_MAX;
    int64_t skip = (backward ? -options.rank : options.rank) - 1, rank;
    size_t reply_start = kv_exec_position(exec);
    kv_tree_at(&cursor, &list, backward ? list.count : 0);
    while (found < wanted && !exec->too_large &&
           (rank = find(&cursor, argv[2], backward, &budget)) >= 0) {
        if (skip-- > 0)
            continue;
        kv_exec_integer(exec, rank);
        exec->too_large = found++ > 0 && kv_exec_room(exec) == 0;
    }
    kv_tree_close(&cursor);
    kv_object_close(&list);
    if (options.count >= 0)
        kv_exec_array_at(exec, reply_start, found);
    else if (found == 0)
        kv_exec_null(exec);
}
