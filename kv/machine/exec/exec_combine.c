/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Unions, intersections and differences of sets and sorted sets.
 *
 * A result that is only returned is built in a scratch keyspace, because reads may not write. The
 * members of SINTER and SDIFF mostly come in their final order, and then go straight to the reply.
 */
#include <math.h>
#include <stdlib.h>

#include "kv/command/command.h"
#include "kv/machine/types/collection.h"
#include "kv/machine/cost/repeats.h"
#include "kv/machine/cost/trial.h"

/* The estimated memory of a result's member beyond its name, allowing for partly filled pages. */
#define MEMBER_BYTES 32u
/* A difference that needs more lookups than this may first merge the sets to subtract into one. */
#define LOOKUPS_MAX (UINT64_C(1) << 16)
/* At most this many sources stay open for lookups. The others are reopened for each member. */
#define PROBES_MAX 16u

enum operation { UNION, INTERSECTION, DIFFERENCE };
enum aggregate { SUM, MIN, MAX, COUNT };

struct source {
    struct kv_arg key;
    enum kv_type type;
    uint64_t size;
    double weight;
    uint32_t position;
};

struct probe {
    struct kv_object object;
    struct tree_cursor cursor;
};

struct combination {
    struct kv_exec *exec;
    enum kv_type type; /* the type of the result */
    enum operation operation;
    enum aggregate aggregate;
    bool stores, counts, with_scores;
    int64_t limit; /* stop counting at this number; 0 means no limit */
    struct source *sources;
    uint32_t source_count;
    struct kv_object *result; /* NULL if the members are only counted */
    uint64_t count;
    struct kv_object *excluded; /* for a difference, the union of the sets to subtract, or NULL */
    struct probe *probes;       /* open cursors for lookups in the sources after the first */
    uint32_t probe_count;
    bool may_stream, streams; /* members go to the reply instead of the result */
};

static bool
find_sources(struct combination *job, const struct kv_arg *argv, uint32_t first, uint32_t count)
{
    const struct kv_arg *keys = argv + first;
    struct keyspace_entry entry;
    struct kv_object object;
    if (!kv_keyspace_reserve(job->exec->keys, count * sizeof(*job->sources)))
        return false;
    job->sources = mem_alloc(count * sizeof(*job->sources));
    /* Repeated keys are skipped, except for a repeat of the first key of a difference, which makes
     * the result empty. */
    uint32_t kept = job->operation == DIFFERENCE, i;
    bool *repeats = NULL;
    if (kv_command_skips_repeats(job->exec->command, argv))
        repeats = kv_find_repeats(job->exec->keys, keys + kept, count - kept);
    for (i = 0; i < count; i++) {
        if (repeats && i >= kept && repeats[i - kept])
            continue;
        struct source *source = &job->sources[job->source_count++];
        *source = (struct source){.key = keys[i], .type = job->type, .weight = 1, .position = i};
        if (job->type != KV_SET && kv_keyspace_get(job->exec->keys, keys[i], &entry)) {
            source->type = entry.type == KV_SET ? KV_SET : job->type;
            kv_keyspace_entry_deinit(&entry);
        }
        if (!kv_exec_open(job->exec, &object, keys[i], source->type))
            break;
        source->size = kv_object_size(&object);
        kv_object_close(&object);
    }
    mem_free(repeats);
    return i == count;
}

static int
compare_sizes(const void *a, const void *b)
{
    const struct source *x = a, *y = b;
    if (x->size != y->size)
        return x->size < y->size ? -1 : 1;
    return (x->position > y->position) - (x->position < y->position);
}

static bool
open_probe(struct probe *probe, struct keyspace *keys, const struct source *source)
{
    if (!kv_object_open(&probe->object, keys, source->key, source->type))
        return false;
    kv_tree_prepare(&probe->cursor, &probe->object);
    return true;
}

static void
close_probe(struct probe *probe)
{
    kv_tree_close(&probe->cursor);
    kv_object_close(&probe->object);
}

static void
open_probes(struct combination *job)
{
    uint32_t count = job->source_count - 1 < PROBES_MAX ? job->source_count - 1 : PROBES_MAX;
    job->probes = mem_alloc(count * sizeof(*job->probes));
    while (job->probe_count < count && open_probe(&job->probes[job->probe_count], job->exec->keys,
                                                  &job->sources[job->probe_count + 1]))
        job->probe_count++;
}

static bool
score_in(struct combination *job, uint32_t index, struct kv_arg member, double *out_score)
{
    struct probe probe;
    if (index <= job->probe_count)
        return kv_member_find_near(&job->probes[index - 1].cursor, member, out_score);
    if (job->sources[index].size == 0 || !open_probe(&probe, job->exec->keys, &job->sources[index]))
        return false;
    bool found = kv_member_find_near(&probe.cursor, member, out_score);
    close_probe(&probe);
    return found;
}

/* Infinity times zero, and the sum of opposite infinities, count as zero. */
static double
without_nan(double score)
{
    return isnan(score) ? 0 : score;
}

static double
aggregate(enum aggregate how, double a, double b)
{
    if (how == SUM || how == COUNT)
        return without_nan(a + b);
    return (how == MIN ? b < a : b > a) ? b : a;
}

/* Appends @member straight to the reply if possible, and returns whether it did. A subset of one
 * set already arrives in its final order. The exception is a small result that begins with
 * integers, which may be ordered differently and so is collected first. */
static bool
stream(struct combination *job, struct kv_arg member)
{
    struct kv_object *result = job->result;
    int64_t number;
    if (!job->streams && (result->encoding == KV_PAGED ||
                          (result->count == 0 && !kv_exec_parse_integer(member, &number)))) {
        job->streams = true;
        kv_exec_elements(job->exec, result, 0, result->count, false, KV_NAMES);
    }
    if (job->streams)
        kv_exec_arg(job->exec, member);
    return job->streams;
}

static void
add(struct combination *job, struct kv_arg member, double score)
{
    double old;
    job->count++;
    if (!job->result || (job->may_stream && stream(job, member)))
        return;
    bool is_new = true;
    if (job->type == KV_ZSET) {
        is_new = kv_zset_add(job->result, member, score, &old);
        if (!is_new)
            (void)kv_zset_put(job->result, member, aggregate(job->aggregate, old, score));
    } else if (job->count <= job->sources[0].size) { /* members of the first source are distinct */
        kv_set_add_new(job->result, member);
    } else {
        is_new = kv_map_put(job->result, member, (struct kv_arg){0});
    }
    /* A sorted set has two entries for each member. */
    uint64_t bytes = (member.count + member.count / 2 + MEMBER_BYTES) << (job->type == KV_ZSET);
    if (is_new && !job->stores)
        (void)!kv_keyspace_reserve(job->exec->keys, bytes);
}

static double
weigh(const struct combination *job, const struct source *source, double score)
{
    return job->aggregate == COUNT ? source->weight : score * source->weight;
}

static void
consider(struct combination *job, const struct source *source, const struct kv_element *element)
{
    double score = without_nan(weigh(job, source, element->score)), other = 0;
    if (job->excluded && kv_map_has(job->excluded, element->name))
        return;
    for (uint32_t i = 1; i < job->source_count && job->operation != UNION && !job->excluded; i++) {
        bool found = score_in(job, i, element->name, &other);
        if (found != (job->operation == INTERSECTION))
            return;
        if (found)
            score = aggregate(job->aggregate, score, weigh(job, &job->sources[i], other));
    }
    add(job, element->name, score);
}

static void
visit_sources(struct combination *job)
{
    struct kv_object object;
    struct tree_cursor cursor;
    struct kv_element element;
    if (job->operation == INTERSECTION || (job->operation == UNION && job->type == KV_ZSET))
        qsort(job->sources, job->source_count, sizeof(*job->sources), compare_sizes);
    if (job->operation != UNION && !job->excluded)
        open_probes(job);
    for (uint32_t i = 0; i < (job->operation == UNION ? job->source_count : 1); i++) {
        const struct source *source = &job->sources[i];
        if (!kv_object_open(&object, job->exec->keys, source->key, source->type))
            break;
        kv_elements_open(&cursor, &object, 0);
        while ((job->limit == 0 || job->count < (uint64_t)job->limit) &&
               !job->exec->keys->failure && !job->exec->too_large &&
               kv_elements_next(&cursor, &element))
            consider(job, source, &element);
        kv_tree_close(&cursor);
        kv_object_close(&object);
    }
    while (job->probe_count > 0)
        close_probe(&job->probes[--job->probe_count]);
    mem_free(job->probes);
}

/* Returns whether a difference should first merge all the sets that it subtracts. Otherwise, each
 * member of a large first set would be looked up in each of many small sets. */
static bool
should_unite_rest(const struct combination *job)
{
    uint64_t rest_size = 0, lookup_count = job->sources[0].size * (job->source_count - 1);
    for (uint32_t i = 1; i < job->source_count; i++)
        rest_size += job->sources[i].size;
    return job->operation == DIFFERENCE && lookup_count > LOOKUPS_MAX &&
           lookup_count / 8 > job->sources[0].size + rest_size;
}

static void
compute(struct combination *job)
{
    if (!should_unite_rest(job)) {
        visit_sources(job);
        return;
    }
    struct keyspace *scratch = kv_keyspace_open_scratch();
    struct kv_object excluded;
    kv_object_create(&excluded, scratch, (struct kv_arg){0}, KV_SET);
    visit_sources(&(struct combination){.exec = job->exec,
                                        .type = KV_SET,
                                        .operation = UNION,
                                        .sources = job->sources + 1,
                                        .source_count = job->source_count - 1,
                                        .result = &excluded});
    job->excluded = &excluded;
    visit_sources(job);
    job->excluded = NULL;
    kv_object_abandon(&excluded);
    kv_keyspace_close_scratch(scratch, job->exec->keys);
}

static void
compute_and_reply(struct combination *job)
{
    struct kv_exec *exec = job->exec;
    struct keyspace *scratch = kv_keyspace_open_scratch();
    struct kv_object result;
    kv_object_create(&result, scratch, (struct kv_arg){0}, job->type);
    job->result = &result;
    job->may_stream = job->type == KV_SET && job->operation != UNION && exec->out;
    size_t reply_start = kv_exec_position(exec);
    compute(job);
    uint64_t size = kv_object_size(&result);
    enum kv_shape shape = kv_exec_pairs_shape(exec, job->with_scores);
    if (job->streams) {
        kv_exec_set_at(exec, reply_start, job->count);
    } else {
        if (job->type == KV_SET)
            kv_exec_set(exec, size);
        else
            kv_exec_elements_head(exec, size, shape);
        kv_exec_elements(exec, &result, 0, size, false, shape);
    }
    kv_object_abandon(&result);
    job->result = NULL;
    kv_keyspace_close_scratch(scratch, exec->keys);
}

static void
run(struct combination *job, struct kv_arg destination)
{
    struct kv_exec *exec = job->exec;
    struct kv_object result;
    if (job->counts) {
        compute(job);
        kv_exec_integer(exec, (int64_t)job->count);
    } else if (!job->stores) {
        compute_and_reply(job);
    } else if (kv_exec_sizes_ok(exec, destination, 0)) {
        kv_object_create(&result, exec->keys, destination, job->type);
        job->result = &result;
        compute(job);
        job->result = NULL;
        kv_exec_store(exec, &result, job->type == KV_SET ? 's' : 'z', exec->command->name);
    }
}

static void
combine_sets(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc,
             enum operation operation)
{
    bool stores = exec->command->kind == KV_WRITE;
    struct combination job = {
        .exec = exec, .type = KV_SET, .operation = operation, .stores = stores};
    if (find_sources(&job, argv, 1 + stores, argc - 1 - stores))
        run(&job, argv[1]);
    mem_free(job.sources);
}

KV_EXEC_COMMAND(sunion)
{
    combine_sets(exec, argv, argc, UNION);
}

KV_EXEC_COMMAND(sinter)
{
    combine_sets(exec, argv, argc, INTERSECTION);
}

KV_EXEC_COMMAND(sdiff)
{
    combine_sets(exec, argv, argc, DIFFERENCE);
}

static bool
parse_weights(struct combination *job, const struct kv_arg *weights)
{
    for (uint32_t i = 0; i < job->source_count; i++) {
        if (!kv_exec_parse_double(weights[i], &job->sources[i].weight)) {
            kv_exec_error(job->exec, "ERR weight value is not a float");
            return false;
        }
    }
    return true;
}

static bool
parse_aggregate(struct kv_arg arg, enum aggregate *out)
{
    static const char *const names[] = {"sum", "min", "max", "count"};
    for (*out = SUM; *out < COUNT && !kv_exec_is(arg, names[*out]);)
        ++*out;
    return kv_exec_is(arg, names[*out]);
}

static bool
parse_options(struct combination *job, const struct kv_arg *argv, uint32_t at, uint32_t argc)
{
    bool weighs = job->operation != DIFFERENCE && !job->counts;
    for (; at < argc; at++) {
        uint32_t left = argc - at - 1;
        if (weighs && left >= job->source_count && kv_exec_is(argv[at], "weights")) {
            if (!parse_weights(job, argv + at + 1))
                return false;
            at += job->source_count;
        } else if (weighs && left > 0 && kv_exec_is(argv[at], "aggregate") &&
                   parse_aggregate(argv[at + 1], &job->aggregate)) {
            at++;
        } else if (!job->stores && !job->counts && kv_exec_is(argv[at], "withscores")) {
            job->with_scores = true;
        } else if (job->counts && left > 0 && kv_exec_is(argv[at], "limit")) {
            if (!kv_exec_range_arg(job->exec, argv[++at], 0, INT64_MAX,
                                   "ERR LIMIT can't be negative", &job->limit))
                return false;
        } else {
            kv_exec_syntax_error(job->exec);
            return false;
        }
    }
    return true;
}

KV_EXEC_COMMAND(sintercard)
{
    struct combination job = {
        .exec = exec, .type = KV_SET, .operation = INTERSECTION, .counts = true};
    int64_t count;
    if (!kv_exec_range_arg(exec, argv[1], 1, INT64_MAX, "ERR numkeys should be greater than 0",
                           &count))
        return;
    if (count > argc - 2)
        kv_exec_error(exec, "ERR Number of keys can't be greater than number of args");
    else if (parse_options(&job, argv, 2 + (uint32_t)count, argc) &&
             find_sources(&job, argv, 2, (uint32_t)count))
        run(&job, argv[1]);
    mem_free(job.sources);
}

/* [destination] numkeys key ... [options] */
static void
combine_zsets(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc,
              enum operation operation, bool counts)
{
    bool stores = exec->command->kind == KV_WRITE;
    struct combination job = {
        .exec = exec, .type = KV_ZSET, .operation = operation, .stores = stores, .counts = counts};
    uint32_t first = 2 + stores;
    int64_t count;
    if (!kv_exec_integer_arg(exec, argv[first - 1], &count))
        return;
    if (count < 1)
        kv_exec_errorf(exec, "ERR at least 1 input key is needed for '%s' command",
                       exec->command->name);
    else if (count > argc - first)
        kv_exec_syntax_error(exec);
    else if (find_sources(&job, argv, first, (uint32_t)count) &&
             parse_options(&job, argv, first + (uint32_t)count, argc))
        run(&job, argv[1]);
    mem_free(job.sources);
}

KV_EXEC_COMMAND(zunion)
{
    combine_zsets(exec, argv, argc, UNION, false);
}

KV_EXEC_COMMAND(zinter)
{
    combine_zsets(exec, argv, argc, INTERSECTION, false);
}

KV_EXEC_COMMAND(zdiff)
{
    combine_zsets(exec, argv, argc, DIFFERENCE, false);
}

KV_EXEC_COMMAND(zintercard)
{
    combine_zsets(exec, argv, argc, INTERSECTION, true);
}
