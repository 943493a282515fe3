/* SPDX-License-Identifier: Apache-2.0 */
/* Shrinking: edit the choices of a failure, and keep each edit that fails in the same place with
 * fewer or lexicographically smaller choices. That order is well founded, so the search ends. */
#include <string.h>

#include "base/mem.h"
#include "testkit/prop/prop.h"

/* Passes that pair choices or spans look no further than this, to stay linear. */
#define PAIR_DISTANCE_MAX 16u

struct shrinker {
    struct skein_prop *t;
    struct prop_record best;
    uint64_t trial[PROP_CHOICE_COUNT_MAX];
    uint32_t run_count, gain_count;
};

static void
keep_record(struct shrinker *s)
{
    const struct prop_record *record = s->t->record;
    struct prop_record *best = &s->best;
    memcpy(best, record, offsetof(struct prop_record, choices));
    memcpy(best->choices, record->choices, record->choice_count * sizeof(uint64_t));
    for (uint32_t i = 0; i < record->span_count; i++) {
        best->spans[i] = record->spans[i];
        if (best->spans[i].end > record->choice_count)
            best->spans[i].end = record->choice_count;
    }
}

static bool
is_simpler(const uint64_t *choices, uint32_t count, const struct prop_record *than)
{
    if (count != than->choice_count)
        return count < than->choice_count;
    for (uint32_t i = 0; i < count; i++)
        if (choices[i] != than->choices[i])
            return choices[i] < than->choices[i];
    return false;
}

static bool
has_budget(const struct shrinker *s)
{
    return s->run_count < s->t->options.shrink_count_max && s->t->error == 0;
}

static uint64_t *
begin_trial(struct shrinker *s)
{
    return memcpy(s->trial, s->best.choices, s->best.choice_count * sizeof(uint64_t));
}

/* Runs the first @count choices of the trial, and returns whether they are the new best. */
static bool
try_trial(struct shrinker *s, uint32_t count)
{
    const struct prop_record *record = s->t->record;
    if (!has_budget(s) || !is_simpler(s->trial, count, &s->best))
        return false;
    s->run_count++;
    if (prop_replay(s->t, s->trial, count) != PROP_FAILED ||
        strcmp(record->site, s->best.site) != 0 ||
        !is_simpler(record->choices, record->choice_count, &s->best))
        return false;
    keep_record(s);
    s->gain_count++;
    return true;
}

static bool
try_without(struct shrinker *s, uint32_t begin, uint32_t end)
{
    uint32_t count = s->best.choice_count;
    memmove(s->trial + begin, s->trial + end, (count - end) * sizeof(uint64_t));
    return try_trial(s, count - (end - begin));
}

/* The outermost span that begins where span @i ends, or UINT32_MAX. */
static uint32_t
next_span(const struct prop_record *record, uint32_t i)
{
    uint32_t end = record->spans[i].end;
    for (i++; i < record->span_count && record->spans[i].begin <= end; i++)
        if (record->spans[i].begin == end && record->spans[i].end > end)
            return i;
    return UINT32_MAX;
}

/* Removes span @i and the next @count - 1. */
static bool
try_without_spans(struct shrinker *s, uint32_t i, uint32_t count)
{
    uint32_t last = i;
    while (last < s->best.span_count && --count > 0)
        last = next_span(&s->best, last);
    if (last >= s->best.span_count)
        return false;
    begin_trial(s);
    return try_without(s, s->best.spans[i].begin, s->best.spans[last].end);
}

/* After a success twice as many are tried, so that a long list goes in few runs. */
static void
remove_spans(struct shrinker *s)
{
    for (uint32_t i = 0; i < s->best.span_count && has_budget(s); i++)
        for (uint32_t count = 1; count > 0;)
            count = try_without_spans(s, i, count) ? 2 * count : count / 2;
}

static void
zero_spans(struct shrinker *s)
{
    for (uint32_t i = 0; i < s->best.span_count && has_budget(s); i++) {
        struct prop_span span = s->best.spans[i];
        memset(begin_trial(s) + span.begin, 0, (span.end - span.begin) * sizeof(uint64_t));
        try_trial(s, s->best.choice_count);
    }
}

enum partner {
    ALONE,
    EQUALS,  /* every equal choice is lowered too: a key that has to match */
    LOWERED, /* choice j is lowered too: a difference that has to stay */
    RAISED,  /* choice j is raised: a sum that has to stay */
};

static bool
try_lower(struct shrinker *s, uint32_t i, enum partner partner, uint32_t j, uint64_t by)
{
    uint32_t count = s->best.choice_count;
    const uint64_t *best = s->best.choices;
    if (i >= count || j >= count || best[i] < by || (partner == LOWERED && best[j] < by))
        return false;
    uint64_t *trial = begin_trial(s);
    trial[i] -= by;
    if (partner == LOWERED || partner == RAISED)
        trial[j] += partner == RAISED ? by : -by;
    for (uint32_t k = 0; partner == EQUALS && k < count; k++)
        if (best[k] == best[i])
            trial[k] = trial[i];
    return try_trial(s, count);
}

/* Steps of falling powers of two are a binary search that also gets past filters such as "even". */
static void
lower(struct shrinker *s, uint32_t i, enum partner partner, uint32_t j)
{
    uint64_t value = s->best.choices[i];
    if (value == 0 || try_lower(s, i, partner, j, value))
        return;
    if (partner != ALONE && !try_lower(s, i, partner, j, 1))
        return;
    for (uint64_t by = UINT64_C(1) << (63 - __builtin_clzll(value)); by > 0; by /= 2)
        try_lower(s, i, partner, j, by);
    for (uint64_t small = 1; partner == ALONE && small < 4 && i < s->best.choice_count; small++)
        if (s->best.choices[i] > small + 1)
            try_lower(s, i, ALONE, i, s->best.choices[i] - small);
}

static void
lower_choices(struct shrinker *s)
{
    for (uint32_t i = 0; i < s->best.choice_count && has_budget(s); i++) {
        if (s->best.choices[i] > 1)
            lower(s, i, EQUALS, i);
        lower(s, i, ALONE, i);
        /* Two numbers that must stay close would otherwise take turns at falling by a little. Each
         * turn is a gain, so the search would never reach lower_pairs. */
        for (uint32_t j = i + 1; j < s->best.choice_count && j <= i + PAIR_DISTANCE_MAX; j++)
            if (s->best.choices[i] > 1 && s->best.choices[j] > 1)
                lower(s, i, LOWERED, j);
    }
}

static void
lower_pairs(struct shrinker *s)
{
    for (uint32_t i = 0; i < s->best.choice_count && has_budget(s); i++)
        for (uint32_t j = i + 1; j < s->best.choice_count && j <= i + PAIR_DISTANCE_MAX; j++) {
            lower(s, i, LOWERED, j);
            lower(s, i, RAISED, j);
        }
}

static void
swap_spans(struct shrinker *s)
{
    for (uint32_t i = 0; i < s->best.span_count && has_budget(s); i++) {
        uint32_t j = next_span(&s->best, i);
        if (j == UINT32_MAX)
            continue;
        struct prop_span a = s->best.spans[i], b = s->best.spans[j];
        uint64_t *to = begin_trial(s) + a.begin;
        memcpy(to, s->best.choices + b.begin, (b.end - b.begin) * sizeof(uint64_t));
        memcpy(to + (b.end - b.begin), s->best.choices + a.begin,
               (a.end - a.begin) * sizeof(uint64_t));
        try_trial(s, s->best.choice_count);
    }
}

/* Two steps that undo each other, such as a push and its pop, can only go together. */
static void
remove_span_pairs(struct shrinker *s)
{
    for (uint32_t i = 0; i < s->best.span_count && has_budget(s); i++) {
        uint32_t j = i;
        for (uint32_t n = 0; n < PAIR_DISTANCE_MAX && (j = next_span(&s->best, j)) != UINT32_MAX;
             n++) {
            struct prop_span a = s->best.spans[i], b = s->best.spans[j];
            uint32_t count = s->best.choice_count, a_count = a.end - a.begin;
            uint64_t *trial = begin_trial(s);
            memmove(trial + b.begin, trial + b.end, (count - b.end) * sizeof(uint64_t));
            count -= b.end - b.begin;
            memmove(trial + a.begin, trial + a.end, (count - a.end) * sizeof(uint64_t));
            if (try_trial(s, count - a_count))
                break;
        }
    }
}

/* An element can often go only together with a length, an index or a capacity that counts it. */
static void
remove_and_lower(struct shrinker *s)
{
    for (uint32_t i = 0; i < s->best.span_count && has_budget(s); i++) {
        struct prop_span span = s->best.spans[i];
        for (uint32_t k = 0; k < s->best.choice_count && has_budget(s); k++) {
            if ((k >= span.begin && k < span.end) || s->best.choices[k] == 0)
                continue;
            begin_trial(s)[k]--;
            if (try_without(s, span.begin, span.end))
                break;
        }
    }
}

/* Lowers choice @k by one. If the case then makes fewer choices, it has lost its last elements, so
 * this tries to remove as many choices from the first elements instead. */
static bool
try_shorter(struct shrinker *s, uint32_t k)
{
    uint32_t count = s->best.choice_count, run_count = s->run_count, try_count = 0;
    if (try_lower(s, k, ALONE, k, 1))
        return true;
    if (s->run_count == run_count || s->t->record->choice_count >= count)
        return false;
    uint32_t lost_count = count - s->t->record->choice_count;
    for (uint32_t i = 0; i < s->best.span_count && try_count < PAIR_DISTANCE_MAX; i++) {
        uint32_t begin = s->best.spans[i].begin;
        if (begin <= k || begin + lost_count >= count)
            continue;
        try_count++;
        begin_trial(s)[k]--;
        if (try_without(s, begin, begin + lost_count))
            return true;
    }
    return false;
}

/* One step of a dimension, such as the rows of a matrix, stands for several elements. */
static void
lower_dimensions(struct shrinker *s)
{
    for (uint32_t k = 0; k < s->best.choice_count && has_budget(s); k++)
        while (try_shorter(s, k))
            ;
}

/* Replaces a span by one inside it, which turns a tree into a subtree. */
static void
hoist_spans(struct shrinker *s)
{
    for (uint32_t i = 0; i < s->best.span_count && has_budget(s); i++) {
        struct prop_span outer = s->best.spans[i];
        for (uint32_t j = i + 1; j < s->best.span_count && j <= i + PAIR_DISTANCE_MAX; j++) {
            struct prop_span inner = s->best.spans[j];
            uint32_t count = inner.end - inner.begin;
            if (inner.end > outer.end)
                break;
            memcpy(begin_trial(s) + outer.begin, s->best.choices + inner.begin,
                   count * sizeof(uint64_t));
            if (try_without(s, outer.begin + count, outer.end))
                break;
        }
    }
}

uint32_t
prop_shrink(struct skein_prop *t, uint64_t *out_choices, uint32_t *out_count)
{
    /* Cheap passes first; any gain starts over. */
    static void (*const passes[])(struct shrinker * s) = {
        remove_spans, zero_spans,       lower_choices,    remove_span_pairs, swap_spans,
        hoist_spans,  lower_dimensions, remove_and_lower, lower_pairs};
    struct shrinker *s = mem_zalloc(sizeof(*s));
    s->t = t;
    keep_record(s);
    for (size_t pass = 0; pass < BASE_COUNT_OF(passes);) {
        uint32_t gain_count = s->gain_count;
        passes[pass](s);
        pass = pass > 0 && s->gain_count > gain_count ? 0 : pass + 1;
    }
    *out_count = s->best.choice_count;
    memcpy(out_choices, s->best.choices, *out_count * sizeof(uint64_t));
    uint32_t run_count = s->run_count;
    mem_free(s);
    return run_count;
}
