/* SPDX-License-Identifier: Apache-2.0 */
/* GEOSEARCH, GEOSEARCHSTORE, and the older GEORADIUS and GEORADIUSBYMEMBER. */
#include <stdlib.h>

#include "kv/command/command.h"
#include "kv/machine/types/collection.h"
#include "kv/machine/exec/exec_geo.h"
#include "kv/machine/cost/trial.h"

/* The most that a reply spends on a match beside its name. */
#define MATCH_FRAME_BYTES 128
/* A name up to this size is kept with its match, which saves finding it again. */
#define KEPT_NAME_BYTES 24

struct match {
    uint64_t rank;
    double distance_m, score;
    size_t name_bytes;
    uint8_t name[KEPT_NAME_BYTES];
};

struct search {
    struct kv_exec *exec;
    struct kv_object zset;
    struct geo_shape shape;
    double unit_m;
    bool is_general; /* the center and the shape are options */
    bool from_member, from_point, by_radius, by_box;
    bool with_distance, with_hash, with_point, any, store_distance;
    int order; /* 1: nearest first; -1: farthest first; 0: any */
    int64_t count_max;
    const struct kv_arg *store;
    struct match *matches;
    size_t count, capacity;
};

static bool
fail(struct search *search, const char *error)
{
    kv_exec_error(search->exec, error);
    return false;
}

/* Without the key there are no matches, so the center does not matter. */
static bool
parse_member(struct search *search, struct kv_arg member)
{
    double score = 0;
    if (search->zset.count > 0 && !kv_zset_score(&search->zset, member, &score))
        return fail(search, "ERR could not decode requested zset member");
    search->shape.center = kv_geo_decode(score);
    return true;
}

/* "radius unit", or "width height unit". */
static bool
parse_shape(struct search *search, const struct kv_arg *args, bool is_box)
{
    double width, height = 0;
    if (!kv_exec_parse_double(args[0], &width))
        return fail(search, is_box ? "ERR need numeric width" : "ERR need numeric radius");
    if (is_box && !kv_exec_parse_double(args[1], &height))
        return fail(search, "ERR need numeric height");
    if (width < 0 || height < 0)
        return fail(search, is_box ? "ERR height or width cannot be negative"
                                   : "ERR radius cannot be negative");
    if (!kv_exec_unit_arg(search->exec, args[1 + is_box], &search->unit_m))
        return false;
    search->shape.width_m = width * search->unit_m;
    search->shape.height_m = is_box ? height * search->unit_m : -1;
    return true;
}

/* These two return how many arguments the option takes: 0 after an error, -1 if it is not theirs.
 */
static int
parse_area(struct search *search, const struct kv_arg *args, uint32_t left)
{
    if (left >= 1 && !search->from_point && kv_exec_is(args[0], "frommember"))
        return (search->from_member = parse_member(search, args[1])) ? 2 : 0;
    if (left >= 2 && !search->from_member && kv_exec_is(args[0], "fromlonlat"))
        return (search->from_point =
                    kv_exec_point_args(search->exec, args + 1, &search->shape.center))
                   ? 3
                   : 0;
    if (left >= 2 && !search->by_box && kv_exec_is(args[0], "byradius"))
        return (search->by_radius = parse_shape(search, args + 1, false)) ? 3 : 0;
    if (left >= 3 && !search->by_radius && kv_exec_is(args[0], "bybox"))
        return (search->by_box = parse_shape(search, args + 1, true)) ? 4 : 0;
    return -1;
}

static int
parse_option(struct search *search, const struct kv_arg *args, uint32_t left)
{
    bool writes = search->exec->command->kind == KV_WRITE;
    bool is_distance = kv_exec_is(args[0], "storedist");
    bool *flag = kv_exec_is(args[0], "withdist")               ? &search->with_distance
                 : kv_exec_is(args[0], "withhash")             ? &search->with_hash
                 : kv_exec_is(args[0], "withcoord")            ? &search->with_point
                 : kv_exec_is(args[0], "any")                  ? &search->any
                 : is_distance && writes && search->is_general ? &search->store_distance
                                                               : NULL;
    if (flag)
        return *flag = true;
    if (kv_exec_is(args[0], "asc") || kv_exec_is(args[0], "desc")) {
        search->order = args[0].count == 3 ? 1 : -1;
        return 1;
    }
    if (left >= 1 && kv_exec_is(args[0], "count"))
        return kv_exec_integer_arg(search->exec, args[1], &search->count_max) &&
                       (search->count_max > 0 || fail(search, "ERR COUNT must be > 0"))
                   ? 2
                   : 0;
    if (search->is_general)
        return parse_area(search, args, left);
    if (left == 0 || !writes || (!is_distance && !kv_exec_is(args[0], "store")))
        return -1;
    search->store = &args[1];
    search->store_distance = is_distance;
    return 2;
}

static bool
parse_options(struct search *search, const struct kv_arg *argv, uint32_t at, uint32_t argc)
{
    struct kv_exec *exec = search->exec;
    for (int taken; at < argc; at += (uint32_t)taken) {
        taken = parse_option(search, argv + at, argc - at - 1);
        if (taken <= 0)
            return taken < 0 && fail(search, "ERR syntax error");
    }
    int name_bytes = (int)argv[0].count;
    if (search->store && (search->with_distance || search->with_hash || search->with_point))
        kv_exec_errorf(exec,
                       "ERR %s is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
                       search->is_general ? "GEOSEARCHSTORE" : "STORE option in GEORADIUS");
    else if (search->is_general && !search->from_member && !search->from_point)
        kv_exec_errorf(exec,
                       "ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for %.*s",
                       name_bytes, (const char *)argv[0].data);
    else if (search->is_general && !search->by_radius && !search->by_box)
        kv_exec_errorf(exec, "ERR exactly one of BYRADIUS and BYBOX can be specified for %.*s",
                       name_bytes, (const char *)argv[0].data);
    else
        return !search->any || search->count_max > 0 ||
               fail(search, "ERR the ANY argument requires COUNT argument");
    return false;
}

static bool
is_sorted(const struct search *search)
{
    return search->order || (search->count_max > 0 && !search->any);
}

static void
search_range(struct search *search, struct tree_cursor *cursor, struct geo_range range)
{
    struct kv_element element;
    struct match match = {.rank = kv_zset_seek_near(cursor, range.first, false)};
    bool needs_distance = is_sorted(search) || search->with_distance || search->store_distance;
    skein_assert(range.first < range.end);
    for (; !(search->any && search->count == (size_t)search->count_max) &&
           kv_elements_next(cursor, &element) && element.score < range.end;
         match.rank++) {
        if (!kv_geo_contains(&search->shape, kv_geo_decode(element.score),
                             needs_distance ? &match.distance_m : NULL))
            continue;
        match.score = element.score;
        match.name_bytes = element.name.count;
        if (match.name_bytes <= KEPT_NAME_BYTES)
            memcpy(match.name, element.name.data, match.name_bytes);
        /* The array doubles, and qsort copies it. */
        if (!kv_keyspace_reserve(search->exec->keys, 3 * sizeof(match)))
            break;
        mem_grow(&search->matches, &search->capacity, search->count, sizeof(match));
        search->matches[search->count++] = match;
    }
}

static int
compare_matches(const void *a, const void *b)
{
    const struct match *x = a, *y = b;
    if (x->distance_m != y->distance_m)
        return x->distance_m < y->distance_m ? -1 : 1;
    return (x->rank > y->rank) - (x->rank < y->rank);
}

/* Returns the number of matches to give. */
static size_t
find_matches(struct search *search)
{
    struct geo_range ranges[GEO_RANGES_MAX];
    size_t range_count = search->zset.count ? kv_geo_cover(&search->shape, ranges) : 0;
    struct tree_cursor cursor;
    kv_tree_prepare(&cursor, &search->zset);
    for (size_t i = 0; i < range_count; i++)
        search_range(search, &cursor, ranges[i]);
    kv_tree_close(&cursor);
    if (search->count > 1 && is_sorted(search))
        qsort(search->matches, search->count, sizeof(*search->matches), compare_matches);
    return search->count_max > 0 && (size_t)search->count_max < search->count
               ? (size_t)search->count_max
               : search->count;
}

static const struct match *
match_at(const struct search *search, size_t n)
{
    return &search->matches[search->order < 0 ? search->count - 1 - n : n];
}

static void
reply_matches(struct search *search, size_t count)
{
    struct kv_exec *exec = search->exec;
    size_t extra = (size_t)search->with_distance + search->with_hash + search->with_point,
           bytes = 0;
    for (size_t n = 0; n < count; n++)
        bytes += match_at(search, n)->name_bytes + MATCH_FRAME_BYTES;
    if (exec->command->kind == KV_WRITE && !kv_exec_return_fits(exec, bytes))
        return;
    kv_exec_array(exec, count);
    for (size_t n = 0; n < count && kv_exec_replying(exec); n++) {
        const struct match *match = match_at(search, n);
        if (extra)
            kv_exec_array(exec, 1 + extra);
        if (match->name_bytes <= KEPT_NAME_BYTES)
            kv_exec_bulk(exec, match->name, match->name_bytes);
        else
            kv_exec_elements(exec, &search->zset, match->rank, 1, false, KV_NAMES);
        if (search->with_distance)
            kv_exec_distance(exec, match->distance_m / search->unit_m);
        if (search->with_hash)
            kv_exec_integer(exec, (int64_t)match->score);
        if (search->with_point)
            kv_exec_point(exec, kv_geo_decode(match->score));
    }
}

static void
store_matches(struct search *search, size_t count)
{
    struct kv_object result;
    struct tree_cursor cursor;
    struct kv_element element;
    if (!kv_exec_sizes_ok(search->exec, *search->store, 0))
        return;
    kv_object_create(&result, search->exec->keys, *search->store, KV_ZSET);
    for (size_t n = 0; n < count; n++) {
        const struct match *match = match_at(search, n);
        kv_elements_open(&cursor, &search->zset, match->rank);
        if (kv_elements_next(&cursor, &element))
            (void)kv_zset_put(&result, element.name,
                              search->store_distance ? match->distance_m / search->unit_m
                                                     : match->score);
        kv_tree_close(&cursor);
    }
    kv_exec_store(search->exec, &result, 'z',
                  search->is_general ? "geosearchstore" : "georadiusstore");
}

/* Closes the search. @valid: the arguments before @at were. */
static void
run(struct search *search, bool valid, const struct kv_arg *argv, uint32_t at, uint32_t argc)
{
    if (valid && parse_options(search, argv, at, argc))
        (search->store ? store_matches : reply_matches)(search, find_matches(search));
    kv_object_close(&search->zset);
    mem_free(search->matches);
}

KV_EXEC_COMMAND(geosearch)
{
    bool stores = exec->command->kind == KV_WRITE;
    struct search search = {.exec = exec, .is_general = true, .store = stores ? &argv[1] : NULL};
    if (kv_exec_open(exec, &search.zset, argv[1 + stores], KV_ZSET))
        run(&search, true, argv, 2 + stores, argc);
}

KV_EXEC_COMMAND(georadius)
{
    struct search search = {.exec = exec};
    if (kv_exec_open(exec, &search.zset, argv[1], KV_ZSET))
        run(&search,
            kv_exec_point_args(exec, argv + 2, &search.shape.center) &&
                parse_shape(&search, argv + 4, false),
            argv, 6, argc);
}

KV_EXEC_COMMAND(georadiusbymember)
{
    struct search search = {.exec = exec};
    if (kv_exec_open(exec, &search.zset, argv[1], KV_ZSET))
        run(&search,
            search.zset.count == 0 ||
                (parse_member(&search, argv[2]) && parse_shape(&search, argv + 3, false)),
            argv, 5, argc);
}
