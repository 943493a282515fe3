/* SPDX-License-Identifier: Apache-2.0 */
/* The source of a case's choices, and command sequences. */
#include "base/usage.h"
#include "testkit/prop/prop.h"

static uint64_t
record_choice(struct skein_prop *t, uint64_t choice)
{
    struct prop_record *record = t->record;
    skein_prop_assume(t, record->choice_count < PROP_CHOICE_COUNT_MAX);
    return record->choices[record->choice_count++] = choice;
}

uint64_t
prop_choose(struct skein_prop *t, uint64_t max, uint64_t random)
{
    uint32_t at = t->record->choice_count;
    uint64_t choice = !t->replay ? random : at < t->replay_count ? t->replay[at] : 0;
    return record_choice(t, choice < max ? choice : max);
}

static uint64_t
random_number(struct skein_prop *t, uint64_t max)
{
    struct prng *prng = &t->prng;
    uint64_t style = prng_below(prng, 10), uniform = prng_range(prng, 0, max), number = uniform;
    if (style == 0) {
        const uint64_t edges[] = {0, 1, max - 1, max};
        number = edges[prng_below(prng, BASE_COUNT_OF(edges))];
    } else if (style <= 2 && t->recent_count > 0) {
        /* Equal and adjacent values are where comparisons go wrong. */
        size_t known = BASE_COUNT_OF(t->recent);
        number = t->recent[prng_below(prng, t->recent_count < known ? t->recent_count : known)];
        number += style == 1 ? 0 : prng_below(prng, 3) - 1;
    } else if (style <= 5) {
        number = uniform >> prng_below(prng, 64 - (uint64_t)__builtin_clzll(max | 1));
    }
    return number <= max ? number : uniform;
}

uint64_t
prop_choose_number(struct skein_prop *t, uint64_t max)
{
    uint64_t number = prop_choose(t, max, random_number(t, max));
    t->recent[t->recent_count++ % BASE_COUNT_OF(t->recent)] = number;
    return number;
}

/* A forced answer is recorded too, so that removing any element leaves the rest aligned. */
bool
prop_choose_more(struct skein_prop *t, size_t count, size_t count_min, size_t count_max)
{
    if (count < count_min || count >= count_max)
        return record_choice(t, count < count_min);
    uint64_t typical = 1 + (count_max - count_min) / 2;
    typical = typical < t->typical_count ? typical : t->typical_count;
    return prop_choose(t, 1, !prng_chance(&t->prng, 1, typical + 1));
}

/* A span that a failure interrupts keeps this end, which the shrinker clamps. */
uint32_t
prop_span_begin(struct skein_prop *t)
{
    struct prop_record *record = t->record;
    if (record->span_count == PROP_CHOICE_COUNT_MAX)
        return UINT32_MAX;
    record->spans[record->span_count] = (struct prop_span){record->choice_count, UINT32_MAX};
    return record->span_count++;
}

void
prop_span_end(struct skein_prop *t, uint32_t span)
{
    if (span != UINT32_MAX)
        t->record->spans[span].end = t->record->choice_count;
}

static size_t
random_command(struct skein_prop *t, const struct skein_prop_command *commands, size_t count)
{
    uint64_t total = 0;
    size_t chosen = 0;
    for (size_t i = 0; i < count; i++) {
        uint64_t weight = commands[i].weight ? commands[i].weight : 1;
        total += weight;
        if (prng_chance(&t->prng, weight, total))
            chosen = i;
    }
    return chosen;
}

void
skein_prop_commands(struct skein_prop *t, const struct skein_prop_command *commands, size_t count,
                    void *state, size_t step_count_max)
{
    OBJECT_CHECK_LENT(t);
    USAGE_REQUIRE(count > 0, "`count` is 0; pass at least 1");
    size_t run_count = 0;
    for (size_t step = 0;; step++) {
        uint32_t span = prop_span_begin(t);
        if (!prop_choose_more(t, step, 0, step_count_max)) {
            prop_span_end(t, span);
            return;
        }
        /* The choice is among all commands, so that it keeps its meaning when earlier steps go. */
        const struct skein_prop_command *command =
            &commands[prop_choose(t, count - 1, random_command(t, commands, count))];
        if (!command->enabled || command->enabled(state)) {
            skein_prop_note(t, "%zu. %s", ++run_count, command->name);
            t->in_command = true;
            command->run(t, state);
            t->in_command = false;
        }
        prop_span_end(t, span);
    }
}
