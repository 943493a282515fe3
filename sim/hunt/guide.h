/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_HUNT_GUIDE_H
#define SIM_HUNT_GUIDE_H

#include "base/prng.h"
#include "sim/hunt/coverage.h"

/*
 * Decides what a hunt runs next, as a coverage-guided fuzzer does. It does no I/O.
 *
 * - The kinds of runs share the processor time, not the seeds. A kind that reaches more new pairs
 *   per second than the others gets up to twice its share, and one that reaches fewer at least
 * half. That begins after a few seeds of its own.
 * - Every kind has one seed before any has a second, and the cheapest go first.
 * - Within a kind, each trial draws a value for some knobs. A trial that reaches more new pairs
 * than is usual for its kind becomes a favourite, whose settings get further seeds.
 */

#define SIM_KINDS_MAX 64u
#define SIM_BATCH_COUNT_MAX 256u
#define SIM_KNOBS_MAX 24u
#define SIM_FAVOURITES_MAX 16u
#define SIM_TRIAL_TEXT_BYTES 1024u

/* Words are separated by spaces. Those with '=' are settings, which go into one --set. */
struct sim_kind {
    const char *name;
    uint32_t share;   /* of the processor time, relative to the other kinds' */
    uint32_t cost_ms; /* of one seed, roughly, until it has been measured */
    const char *words;
    /* Each has alternatives such as "leases=on|--nodes 5", of which a trial takes one or none. NULL
     * ends them. */
    const char *const *knobs;
    /* If it is not 0, a trial runs this many seeds in one process, and cost_ms is for all of them.
     * Such a kind has too few marks to compete for new pairs, so its share is fixed. */
    uint32_t batch_count;
    /* More words for its first seed, to keep that from delaying other kinds. May be NULL. */
    const char *first_words;
};

struct sim_trial {
    uint32_t kind;
    uint8_t choices[SIM_KNOBS_MAX]; /* from 1; 0 leaves it to the seed */
    double charge;                  /* what its kind's pass was advanced by */
    bool is_first;                  /* of its kind */
};

struct sim_kind_state {
    uint64_t begun_count, seed_count, failed_count, pair_count, cpu_ns;
    double pass; /* processor time divided by weight; the kind with the least goes next */
    double rate; /* a moving average of the new pairs per second */
    uint32_t favourite_count;
    struct sim_favourite {
        uint8_t choices[SIM_KNOBS_MAX];
        uint32_t turn_count;
    } favourites[SIM_FAVOURITES_MAX];
};

struct sim_guide {
    const struct sim_kind *kinds;
    uint32_t kind_count;
    struct prng random;
    struct sim_kind_state states[SIM_KINDS_MAX];
    uint64_t pair_count;
    uint64_t pairs[SIM_PAIR_COUNT / 64];
};

/* sim_guide_init - @kinds are borrowed. One without a share is never chosen. */
void sim_guide_init(struct sim_guide *guide, const struct sim_kind *kinds, uint32_t kind_count,
                    uint64_t seed);
struct sim_trial sim_guide_next(struct sim_guide *guide);
/* sim_guide_on_result - **Returns** the number of new pairs. */
uint64_t sim_guide_on_result(struct sim_guide *guide, const struct sim_trial *trial,
                             const struct sim_coverage *coverage, bool has_passed, uint64_t cpu_ns);
/* sim_guide_flags - the command line of @trial. @last_words follow its own, and so prevail. */
void sim_guide_flags(const struct sim_guide *guide, const struct sim_trial *trial, uint64_t seed,
                     const char *last_words, char out_text[SIM_TRIAL_TEXT_BYTES]);

#endif
