/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTKIT_PROP_H
#define TESTKIT_PROP_H

#include <setjmp.h>

#include "base/prng.h"
#include "skein/test/property.h"

/*
 * A case is a sequence of choices, each a number from 0 up. Generators are written so that fewer
 * and smaller choices give simpler values; the shrinker knows nothing else about them.
 */

#define PROP_CHOICE_COUNT_MAX 65536u

enum prop_outcome { PROP_PASSED, PROP_FAILED, PROP_DISCARDED };

/* The choices that made one list element, command or value. */
struct prop_span {
    uint32_t begin, end;
};

/* What a run leaves behind. It is in shared memory, so that it survives a crashing child. */
struct prop_record {
    enum prop_outcome outcome;
    bool finished;
    char site[256], message[512];
    uint32_t choice_count, span_count;
    uint64_t choices[PROP_CHOICE_COUNT_MAX];
    struct prop_span spans[PROP_CHOICE_COUNT_MAX];
};

struct skein_prop {
    void (*property)(struct skein_prop *t, void *arg);
    void *arg;
    struct skein_prop_options options;
    struct prop_record *record;
    int error; /* of fork */

    /* Of the current run. */
    const uint64_t *replay; /* NULL: choices are random. Beyond its end they are 0 */
    uint32_t replay_count;
    struct prng prng;
    uint32_t typical_count; /* the mean length of sequences */
    uint64_t recent[8];     /* numbers that were chosen, to choose them again */
    uint32_t recent_count;
    bool describing; /* print what is drawn */
    bool in_command;
    struct prop_deferred *deferred;
    jmp_buf exit;
};

/* prop_replay - run the property on @count @choices. The result is in t->record. */
enum prop_outcome prop_replay(struct skein_prop *t, const uint64_t *choices, uint32_t count);

/* prop_choose - the next choice, up to @max. It is @random unless the case is replayed. */
uint64_t prop_choose(struct skein_prop *t, uint64_t max, uint64_t random);
/* prop_choose_number - the same with the distribution that finds bugs in arithmetic. */
uint64_t prop_choose_number(struct skein_prop *t, uint64_t max);
/* prop_choose_more - whether a sequence that has @count elements gets another one. */
bool prop_choose_more(struct skein_prop *t, size_t count, size_t count_min, size_t count_max);

/* prop_span_begin - returns the argument for prop_span_end. */
uint32_t prop_span_begin(struct skein_prop *t);
void prop_span_end(struct skein_prop *t, uint32_t span);

/* prop_shrink - search from the failure in t->record for a minimal one, and put its choices in
 * @out_choices. Returns the number of runs. */
uint32_t prop_shrink(struct skein_prop *t, uint64_t *out_choices, uint32_t *out_count);

#endif
