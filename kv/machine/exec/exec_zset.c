/* SPDX-License-Identifier: Apache-2.0 */
/* Single members of sorted sets. Ranges are in exec_zset_range.c. */
#include <math.h>

#include "kv/machine/types/collection.h"

struct zadd {
    bool nx, xx, gt, lt, ch, incr;
    int64_t added, updated;
};

/* Returns the position of the first score, or 0 after an error. */
static uint32_t
parse_zadd(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, struct zadd *out)
{
    const char *error = NULL;
    uint32_t at = 2;
    /* A score usually follows at once, and no flag begins with a digit. */
    for (; at < argc && argv[at].count > 0 && argv[at].data[0] > '9'; at++) {
        bool *flag = kv_exec_is(argv[at], "nx")     ? &out->nx
                     : kv_exec_is(argv[at], "xx")   ? &out->xx
                     : kv_exec_is(argv[at], "gt")   ? &out->gt
                     : kv_exec_is(argv[at], "lt")   ? &out->lt
                     : kv_exec_is(argv[at], "ch")   ? &out->ch
                     : kv_exec_is(argv[at], "incr") ? &out->incr
                                                    : NULL;
        if (!flag)
            break;
        *flag = true;
    }
    if (at == argc || (argc - at) % 2)
        error = "ERR syntax error";
    else if (out->nx && out->xx)
        error = "ERR XX and NX options at the same time are not compatible";
    else if (out->nx + out->gt + out->lt > 1)
        error = "ERR GT, LT, and/or NX options at the same time are not compatible";
    else if (out->incr && argc - at > 2)
        error = "ERR INCR option supports a single increment-element pair";
    if (error)
        kv_exec_error(exec, error);
    return error ? 0 : at;
}

/* Returns whether the options admit the member. *@score becomes its new score, which may be NaN. */
static bool
add_member(struct kv_object *zset, struct zadd *options, struct kv_arg member, double *score)
{
    double old = 0;
    bool conditional =
        options->nx || options->xx || options->gt || options->lt || options->ch || options->incr;
    bool found = conditional && kv_zset_score(zset, member, &old);
    if (found ? options->nx : options->xx)
        return false;
    if (found && options->incr)
        *score += old;
    if (isnan(*score) ||
        (found && ((options->gt && *score <= old) || (options->lt && *score >= old))))
        return false;
    options->added += kv_zset_put(zset, member, *score);
    options->updated += found && *score != old;
    return true;
}

static void
add_members(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, struct zadd *options)
{
    struct kv_object zset;
    uint32_t first = parse_zadd(exec, argv, argc, options);
    double score = 0;
    bool admitted = false;
    if (first == 0)
        return;
    for (uint32_t i = first; i < argc; i += 2)
        if (!kv_exec_double_arg(exec, argv[i], &score))
            return;
    if (!kv_exec_elements_ok(exec, argv, first, argc) ||
        !kv_exec_open(exec, &zset, argv[1], KV_ZSET))
        return;
    for (uint32_t i = first; i < argc; i += 2) {
        if (argc - first > 2)
            (void)kv_exec_parse_double(argv[i], &score);
        admitted = add_member(&zset, options, argv[i + 1], &score);
    }
    kv_object_close_with(&zset, 'z', options->incr ? "zincr" : "zadd");
    if (isnan(score))
        kv_exec_error(exec, "ERR resulting score is not a number (NaN)");
    else if (!options->incr)
        kv_exec_integer(exec, options->added + (options->ch ? options->updated : 0));
    else if (admitted)
        kv_exec_double(exec, score);
    else
        kv_exec_null(exec);
}

KV_EXEC_COMMAND(zadd)
{
    add_members(exec, argv, argc, &(struct zadd){0});
}

KV_EXEC_COMMAND(zincrby)
{
    add_members(exec, argv, argc, &(struct zadd){.incr = true});
}

KV_EXEC_COMMAND(zrem)
{
    struct kv_object zset;
    int64_t removed = 0;
    if (!kv_exec_open(exec, &zset, argv[1], KV_ZSET))
        return;
    for (uint32_t i = 2; i < argc; i++)
        removed += kv_zset_remove(&zset, argv[i]);
    kv_object_close_with(&zset, 'z', "zrem");
    kv_exec_integer(exec, removed);
}

KV_EXEC_COMMAND(zcard)
{
    kv_exec_size(exec, argv[1], KV_ZSET);
}

static void
reply_scores(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, bool as_array)
{
    struct kv_object zset;
    double score;
    if (!kv_exec_open(exec, &zset, argv[1], KV_ZSET))
        return;
    if (as_array)
        kv_exec_array(exec, argc - 2);
    for (uint32_t i = 2; i < argc; i++) {
        if (kv_zset_score(&zset, argv[i], &score))
            kv_exec_double(exec, score);
        else
            kv_exec_null(exec);
    }
    kv_object_close(&zset);
}

KV_EXEC_COMMAND(zscore)
{
    reply_scores(exec, argv, argc, false);
}

KV_EXEC_COMMAND(zmscore)
{
    reply_scores(exec, argv, argc, true);
}

static void
reply_rank(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, bool reverse)
{
    struct kv_object zset;
    double score;
    bool with_score = argc == 4;
    if (argc > 4 || (with_score && !kv_exec_is(argv[3], "withscore"))) {
        (argc > 4 ? kv_exec_wrong_arity : kv_exec_syntax_error)(exec);
        return;
    }
    if (!kv_exec_open(exec, &zset, argv[1], KV_ZSET))
        return;
    if (kv_zset_score(&zset, argv[2], &score)) {
        uint64_t rank = kv_zset_rank(&zset, score, argv[2], false);
        if (with_score)
            kv_exec_array(exec, 2);
        kv_exec_integer(exec, (int64_t)(reverse ? kv_object_size(&zset) - 1 - rank : rank));
        if (with_score)
            kv_exec_double(exec, score);
    } else {
        (with_score ? kv_exec_null_array : kv_exec_null)(exec);
    }
    kv_object_close(&zset);
}

KV_EXEC_COMMAND(zrank)
{
    reply_rank(exec, argv, argc, false);
}

KV_EXEC_COMMAND(zrevrank)
{
    reply_rank(exec, argv, argc, true);
}
