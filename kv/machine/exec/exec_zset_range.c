/* SPDX-License-Identifier: Apache-2.0 */
/* Ranges of sorted sets. A range by score or by name is first turned into a range of ranks, so
 * counting it, or skipping part of it, costs O(log n). */
#include <math.h>
#include <stdlib.h>

#include "kv/command/command.h"
#include "kv/machine/types/collection.h"
#include "kv/machine/exec/steps.h"

#define SCORE_TEXT_BYTES_MAX 1024

struct bound {
    int64_t index;
    double score;
    struct kv_arg name;
    int infinite; /* of a name: -1 for "-", 1 for "+" */
    bool exclusive;
};

struct range {
    enum kv_range_by by;
    bool reverse, with_scores;
    struct bound min, max;
    kv_name_rank_fn *name_rank;
    int64_t offset, limit; /* limit < 0: none */
};

/* Bounds are read more leniently than scores: the empty string is 0, and overflow is infinite. */
static bool
parse_score(struct kv_arg arg, struct bound *out)
{
    char text[SCORE_TEXT_BYTES_MAX + 1], *end;
    if (arg.count > SCORE_TEXT_BYTES_MAX)
        return false;
    if (arg.count)
        memcpy(text, arg.data, arg.count);
    text[arg.count] = 0;
    out->exclusive = text[0] == '(';
    out->score = strtod(text + out->exclusive, &end);
    return *end == 0 && !isnan(out->score);
}

static bool
parse_name(struct kv_arg arg, struct bound *out)
{
    uint8_t first = arg.count ? arg.data[0] : 0;
    if (first == '-' || first == '+') {
        out->infinite = first == '-' ? -1 : 1;
        return arg.count == 1;
    }
    if (first != '(' && first != '[')
        return false;
    out->exclusive = first == '(';
    out->name = (struct kv_arg){arg.data + 1, arg.count - 1};
    return true;
}

static bool
parse_bounds(struct kv_exec *exec, struct kv_arg min, struct kv_arg max, struct range *range)
{
    if (range->by == KV_BY_RANK)
        return kv_exec_integer_arg(exec, min, &range->min.index) &&
               kv_exec_integer_arg(exec, max, &range->max.index);
    bool (*parse)(struct kv_arg, struct bound *) =
        range->by == KV_BY_SCORE ? parse_score : parse_name;
    if (parse(min, &range->min) && parse(max, &range->max))
        return true;
    kv_exec_error(exec, range->by == KV_BY_SCORE ? "ERR min or max is not a float"
                                                 : "ERR min or max not valid string range item");
    return false;
}

static double
score_at(struct kv_object *zset, uint64_t rank)
{
    struct tree_cursor cursor;
    struct kv_element element = {0};
    kv_elements_open(&cursor, zset, rank);
    (void)kv_elements_next(&cursor, &element);
    kv_tree_close(&cursor);
    return element.score;
}

/* A binary search that ignores the scores. */
static uint64_t
search_name(struct kv_object *zset, struct kv_arg name, bool after)
{
    uint64_t low = 0, high = kv_object_size(zset);
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        struct tree_cursor cursor;
        struct kv_element element;
        kv_elements_open(&cursor, zset, middle);
        int order = kv_elements_next(&cursor, &element) ? kv_tree_compare(element.name, name) : 1;
        kv_tree_close(&cursor);
        if (order < 0 || (order == 0 && after))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* A range by name also works where names and scores rise together. */
static uint64_t
rank_of_name(struct kv_object *zset, double lowest_score, struct kv_arg name, bool after)
{
    uint64_t size = kv_object_size(zset);
    if (size > 1 && score_at(zset, size - 1) != lowest_score)
        return search_name(zset, name, after);
    return kv_zset_rank(zset, lowest_score, name, after);
}

/* The number of elements before the bound. */
static uint64_t
rank_of(struct tree_cursor *cursor, const struct range *range, bool is_max)
{
    struct kv_object *zset = cursor->object;
    const struct bound *bound = is_max ? &range->max : &range->min;
    uint64_t size = kv_object_size(zset);
    bool after = bound->exclusive != is_max;
    if (range->by == KV_BY_SCORE)
        return kv_zset_seek_near(cursor, bound->score, after);
    if (bound->infinite)
        return bound->infinite < 0 ? 0 : size;
    return range->name_rank(zset, score_at(zset, 0), bound->name, after);
}

/* Returns the number of elements in the range, and the lowest rank among them. */
static uint64_t
resolve(struct kv_object *zset, const struct range *range, uint64_t *out_first)
{
    uint64_t size = kv_object_size(zset), count;
    if (range->by == KV_BY_RANK) {
        count = kv_exec_clamp(range->min.index, range->max.index, size, out_first);
        if (range->reverse)
            *out_first = size - *out_first - count;
        return count;
    }
    struct tree_cursor cursor;
    kv_tree_prepare(&cursor, zset);
    uint64_t first = rank_of(&cursor, range, false);
    uint64_t end = rank_of(&cursor, range, true), offset = (uint64_t)range->offset;
    kv_tree_close(&cursor);
    *out_first = 0;
    if (end <= first || offset >= end - first)
        return 0;
    count = end - first - offset;
    if (range->limit >= 0 && (uint64_t)range->limit < count)
        count = (uint64_t)range->limit;
    *out_first = range->reverse ? end - offset - count : first + offset;
    return count;
}

/* The options from argument @at on. ZRANGE and ZRANGESTORE come with KV_BY_UNSET. */
static bool
parse_options(struct kv_exec *exec, const struct kv_arg *argv, uint32_t at, uint32_t argc,
              struct range *range)
{
    bool general = range->by == KV_BY_UNSET;
    const char *error = NULL;
    for (; at < argc && !error; at++) {
        if (exec->command->kind == KV_READ && kv_exec_is(argv[at], "withscores")) {
            range->with_scores = true;
        } else if (at + 2 < argc && kv_exec_is(argv[at], "limit")) {
            if (!kv_exec_integer_arg(exec, argv[at + 1], &range->offset) ||
                !kv_exec_integer_arg(exec, argv[at + 2], &range->limit))
                return false;
            at += 2;
        } else if (general && !range->reverse && kv_exec_is(argv[at], "rev")) {
            range->reverse = true;
        } else if (range->by == KV_BY_UNSET && kv_exec_is(argv[at], "byscore")) {
            range->by = KV_BY_SCORE;
        } else if (range->by == KV_BY_UNSET && kv_exec_is(argv[at], "bylex")) {
            range->by = KV_BY_NAME;
        } else {
            error = "ERR syntax error";
        }
    }
    if (range->by == KV_BY_UNSET)
        range->by = KV_BY_RANK;
    if (!error && range->by == KV_BY_RANK && range->limit != -1)
        error = "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or "
                "BYLEX";
    if (!error && range->by == KV_BY_NAME && range->with_scores)
        error = "ERR syntax error, WITHSCORES not supported in combination with BYLEX";
    if (error)
        kv_exec_error(exec, error);
    return !error;
}

static void
store_range(struct kv_exec *exec, struct kv_arg key, struct kv_object *zset, uint64_t first,
            uint64_t count)
{
    struct kv_object result;
    struct tree_cursor cursor;
    struct kv_element element;
    if (!kv_exec_sizes_ok(exec, key, 0))
        return;
    kv_object_create(&result, exec->keys, key, KV_ZSET);
    kv_elements_open(&cursor, zset, first);
    for (; count > 0 && kv_elements_next(&cursor, &element); count--)
        (void)kv_zset_put(&result, element.name, element.score);
    kv_tree_close(&cursor);
    kv_exec_store(exec, &result, 'z', "zrangestore");
}

/* [destination] key min max [options] */
void
kv_exec_get_range(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc,
                  enum kv_range_by by, bool reverse, kv_name_rank_fn *name_rank)
{
    struct range range = {.by = by, .reverse = reverse, .name_rank = name_rank, .limit = -1};
    struct kv_object zset;
    uint64_t first;
    uint32_t at = exec->command->kind == KV_WRITE ? 2 : 1;
    if (!parse_options(exec, argv, at + 3, argc, &range))
        return;
    bool swapped = range.reverse && range.by != KV_BY_RANK;
    if (!parse_bounds(exec, argv[at + 1 + swapped], argv[at + 2 - swapped], &range) ||
        !kv_exec_open(exec, &zset, argv[at], KV_ZSET))
        return;
    uint64_t count = resolve(&zset, &range, &first);
    enum kv_shape shape = kv_exec_pairs_shape(exec, range.with_scores);
    if (at == 2) {
        store_range(exec, argv[1], &zset, first, count);
    } else {
        kv_exec_elements_head(exec, count, shape);
        kv_exec_elements(exec, &zset, first, count, range.reverse, shape);
    }
    kv_object_close(&zset);
}

KV_EXEC_COMMAND(zrange)
{
    kv_exec_get_range(exec, argv, argc, KV_BY_UNSET, false, rank_of_name);
}

KV_EXEC_COMMAND(zrevrange)
{
    kv_exec_get_range(exec, argv, argc, KV_BY_RANK, true, rank_of_name);
}

KV_EXEC_COMMAND(zrangebyscore)
{
    kv_exec_get_range(exec, argv, argc, KV_BY_SCORE, false, rank_of_name);
}

KV_EXEC_COMMAND(zrevrangebyscore)
{
    kv_exec_get_range(exec, argv, argc, KV_BY_SCORE, true, rank_of_name);
}

KV_EXEC_COMMAND(zrangebylex)
{
    kv_exec_get_range(exec, argv, argc, KV_BY_NAME, false, rank_of_name);
}

KV_EXEC_COMMAND(zrevrangebylex)
{
    kv_exec_get_range(exec, argv, argc, KV_BY_NAME, true, rank_of_name);
}

/* Replies the size of the range. A write also removes it, and its name is its event. */
void
kv_exec_count_range(struct kv_exec *exec, const struct kv_arg *argv, enum kv_range_by by,
                    kv_name_rank_fn *name_rank)
{
    struct range range = {.by = by, .name_rank = name_rank, .limit = -1};
    struct kv_object zset;
    uint64_t first;
    if (!parse_bounds(exec, argv[2], argv[3], &range) ||
        !kv_exec_open(exec, &zset, argv[1], KV_ZSET))
        return;
    uint64_t count = resolve(&zset, &range, &first);
    if (exec->command->kind == KV_WRITE)
        kv_zset_remove_range(&zset, first, count);
    kv_object_close_with(&zset, 'z', exec->command->name);
    kv_exec_integer(exec, (int64_t)count);
}

KV_EXEC_COMMAND(zcount)
{
    kv_exec_count_range(exec, argv, KV_BY_SCORE, rank_of_name);
}

KV_EXEC_COMMAND(zlexcount)
{
    kv_exec_count_range(exec, argv, KV_BY_NAME, rank_of_name);
}

KV_EXEC_COMMAND(zremrangebyrank)
{
    kv_exec_count_range(exec, argv, KV_BY_RANK, rank_of_name);
}
