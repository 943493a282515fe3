/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/hunt/guide.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"

#define FAVOURITE_TURN_COUNT 3u
#define RATE_SEED_COUNT 4u /* in the moving average of a kind's rate */

void
sim_guide_init(struct sim_guide *guide, const struct sim_kind *kinds, uint32_t kind_count,
               uint64_t seed)
{
    skein_assert(kind_count > 0 && kind_count <= SIM_KINDS_MAX);
    memset(guide, 0, sizeof(*guide));
    guide->kinds = kinds;
    guide->kind_count = kind_count;
    prng_init(&guide->random, seed);
}

/* ---- kinds ---- */

static double
weight_of(const struct sim_guide *guide, uint32_t kind)
{
    double rate_sum = 0, share_sum = 0, factor = 1;
    if (guide->kinds[kind].batch_count > 0)
        return guide->kinds[kind].share;
    for (uint32_t i = 0; i < guide->kind_count; i++) {
        if (guide->states[i].seed_count <= RATE_SEED_COUNT || guide->kinds[i].batch_count > 0)
            continue;
        rate_sum += guide->states[i].rate * guide->kinds[i].share;
        share_sum += guide->kinds[i].share;
    }
    if (guide->states[kind].seed_count > RATE_SEED_COUNT && rate_sum > 0)
        factor = guide->states[kind].rate * share_sum / rate_sum;
    if (factor < 0.5)
        factor = 0.5;
    if (factor > 2)
        factor = 2;
    return guide->kinds[kind].share * factor;
}

static double
expected_ns(const struct sim_guide *guide, uint32_t kind)
{
    const struct sim_kind_state *state = &guide->states[kind];
    double sum_ns = (double)state->cpu_ns + guide->kinds[kind].cost_ms * 1e6;
    return sum_ns / (double)(state->seed_count + 1);
}

static double
expected_charge(const struct sim_guide *guide, uint32_t kind)
{
    return expected_ns(guide, kind) / weight_of(guide, kind);
}

/* Counting half of the next seed keeps the costly kinds from filling a short hunt. */
static uint32_t
choose_by_share(const struct sim_guide *guide)
{
    uint32_t best = guide->kind_count;
    double best_pass = 0;
    for (uint32_t i = 0; i < guide->kind_count; i++) {
        if (guide->kinds[i].share == 0)
            continue;
        double pass = guide->states[i].pass + expected_charge(guide, i) / 2;
        if (best == guide->kind_count || pass < best_pass) {
            best = i;
            best_pass = pass;
        }
    }
    skein_assert(best < guide->kind_count);
    return best;
}

/* By its share alone, a rare and costly kind would not get one seed in ten minutes. */
static uint32_t
choose_kind(struct sim_guide *guide)
{
    uint32_t best = choose_by_share(guide);
    for (uint32_t i = 0; i < guide->kind_count; i++) {
        if (guide->kinds[i].share == 0 || guide->states[i].begun_count > 0)
            continue;
        if (guide->states[best].begun_count > 0 ||
            guide->kinds[i].cost_ms < guide->kinds[best].cost_ms)
            best = i;
    }
    return best;
}

/* ---- knobs ---- */

static uint32_t
knob_count(const struct sim_kind *kind)
{
    uint32_t count = 0;
    while (kind->knobs && kind->knobs[count])
        count++;
    skein_assert(count <= SIM_KNOBS_MAX);
    return count;
}

static uint8_t
draw_choice(struct sim_guide *guide, const char *knob)
{
    uint32_t count = 1;
    for (const char *at = knob; *at; at++)
        count += *at == '|';
    return prng_chance(&guide->random, 1, 2) ? (uint8_t)prng_range(&guide->random, 1, count) : 0;
}

struct sim_trial
sim_guide_next(struct sim_guide *guide)
{
    struct sim_trial trial = {.kind = choose_kind(guide)};
    const struct sim_kind *kind = &guide->kinds[trial.kind];
    struct sim_kind_state *state = &guide->states[trial.kind];
    uint32_t count = knob_count(kind);
    trial.is_first = state->begun_count++ == 0;
    trial.charge = expected_charge(guide, trial.kind);
    state->pass += trial.charge;
    for (uint32_t i = 0; i < count; i++)
        trial.choices[i] = draw_choice(guide, kind->knobs[i]);
    if (state->favourite_count == 0 || prng_chance(&guide->random, 1, 2))
        return trial;
    struct sim_favourite *favourite =
        &state->favourites[prng_below(&guide->random, state->favourite_count)];
    /* One knob on average keeps its fresh value. */
    for (uint32_t i = 0; i < count; i++)
        if (prng_below(&guide->random, count) != 0)
            trial.choices[i] = favourite->choices[i];
    if (--favourite->turn_count == 0)
        *favourite = state->favourites[--state->favourite_count];
    return trial;
}

static void
add_favourite(struct sim_guide *guide, const struct sim_trial *trial)
{
    struct sim_kind_state *state = &guide->states[trial->kind];
    uint64_t at = state->favourite_count < SIM_FAVOURITES_MAX
                      ? state->favourite_count++
                      : prng_below(&guide->random, SIM_FAVOURITES_MAX);
    memcpy(state->favourites[at].choices, trial->choices, sizeof(trial->choices));
    state->favourites[at].turn_count = FAVOURITE_TURN_COUNT;
}

uint64_t
sim_guide_on_result(struct sim_guide *guide, const struct sim_trial *trial,
                    const struct sim_coverage *coverage, bool has_passed, uint64_t cpu_ns)
{
    struct sim_kind_state *state = &guide->states[trial->kind];
    uint64_t new_count = 0;
    for (uint32_t i = 0; i < SIM_PAIR_COUNT / 64; i++) {
        new_count += (uint64_t)__builtin_popcountll(coverage->pairs[i] & ~guide->pairs[i]);
        guide->pairs[i] |= coverage->pairs[i];
    }
    double rate = (double)new_count * 1e9 / (double)(cpu_ns + 1);
    if (has_passed && rate > state->rate)
        add_favourite(guide, trial);
    state->pass += (double)cpu_ns / weight_of(guide, trial->kind) - trial->charge;
    /* Whatever runs first finds all pairs new, so a kind's first rate says nothing about it. */
    uint64_t count = state->seed_count < RATE_SEED_COUNT ? state->seed_count : RATE_SEED_COUNT;
    if (count > 0)
        state->rate += (rate - state->rate) / (double)count;
    state->seed_count++;
    state->failed_count += !has_passed;
    state->pair_count += new_count;
    state->cpu_ns += cpu_ns;
    guide->pair_count += new_count;
    return new_count;
}

/* ---- the command line ---- */

struct line {
    char flags[SIM_TRIAL_TEXT_BYTES / 4], settings[SIM_TRIAL_TEXT_BYTES / 8 * 5];
};

static void
append(char *text, size_t capacity, const char *separator, const char *word, size_t word_bytes)
{
    size_t at = strlen(text);
    skein_assert(at + strlen(separator) + word_bytes < capacity);
    snprintf(text + at, capacity - at, "%s%.*s", separator, (int)word_bytes, word);
}

/* Removes an earlier use of the flag @name, with its value, because none may be given twice. */
static void
drop_flag(char *flags, const char *name, size_t name_bytes)
{
    for (char *at = strstr(flags, " --"); at; at = strstr(at + 1, " --")) {
        if (strcspn(at + 1, " ") != name_bytes || memcmp(at + 1, name, name_bytes) != 0)
            continue;
        const char *rest = strstr(at + 1, " --");
        rest = rest ? rest : "";
        memmove(at, rest, strlen(rest) + 1);
        return;
    }
}

/* Up to the end of @words, or of its first alternative. */
static void
add_words(struct line *line, const char *words)
{
    for (words += strspn(words, " "); *words && *words != '|'; words += strspn(words, " ")) {
        size_t bytes = strcspn(words, " |");
        drop_flag(line->flags, words, bytes);
        if (memchr(words, '=', bytes))
            append(line->settings, sizeof(line->settings), line->settings[0] ? "," : " --set ",
                   words, bytes);
        else
            append(line->flags, sizeof(line->flags), " ", words, bytes);
        words += bytes;
    }
}

void
sim_guide_flags(const struct sim_guide *guide, const struct sim_trial *trial, uint64_t seed,
                const char *last_words, char out_text[SIM_TRIAL_TEXT_BYTES])
{
    const struct sim_kind *kind = &guide->kinds[trial->kind];
    struct line line = {"", ""};
    for (uint32_t i = 0, count = knob_count(kind); i < count; i++) {
        const char *words = kind->knobs[i];
        for (uint32_t skipped = 1; skipped < trial->choices[i]; skipped++)
            words += strcspn(words, "|") + 1;
        if (trial->choices[i])
            add_words(&line, words);
    }
    add_words(&line, kind->words);
    if (trial->is_first && kind->first_words)
        add_words(&line, kind->first_words);
    add_words(&line, last_words);
    snprintf(out_text, SIM_TRIAL_TEXT_BYTES, "--seed %" PRIu64 "%s%s", seed, line.flags,
             line.settings);
}
