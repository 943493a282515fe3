/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_TEST_PROPERTY_H
#define SKEIN_TEST_PROPERTY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Property-based tests. A property is a function that draws inputs and asserts something about
 * them. It runs on many random inputs, and a failing input is shrunk to a minimal one.
 *
 *     static void
 *     decodes_what_was_encoded(struct skein_prop *t, void *arg)
 *     {
 *         const struct skein_value *text = skein_prop_draw(t, "text", skein_gen_bytes(t, 0, 100));
 *         ...
 *         SKEIN_PROP_ASSERT(t, count == text->count);
 *     }
 *
 *     rc = skein_prop_check("round trip", decodes_what_was_encoded, NULL, NULL);
 *
 * Shrinking simplifies the random choices that the generators consumed and runs the property again
 * (MacIver and Donaldson, ECOOP 2020). It therefore works for any generator without further code,
 * and never produces a value that the generator could not. A property must depend only on what it
 * draws.
 *
 * Generators and values belong to the current case and are freed after it. A failed assertion
 * leaves the property with longjmp, so release other resources with skein_prop_defer. In a cmocka
 * test, use SKEIN_PROP_ASSERT inside the property and assert that skein_prop_check returns 0.
 *
 * Generated lists and strings tend to be short, whatever their upper bound. To test long ones, draw
 * a length with skein_prop_int and pass it as both bounds.
 */

struct skein_gen;
struct skein_prop;

/* ---- running a property ---- */

/* Zero selects the default of every field. */
struct skein_prop_options {
    uint64_t seed;       /* of the first case; default: random. SKEIN_PROP_SEED overrides it */
    uint32_t case_count; /* 200. SKEIN_PROP_CASES overrides it */
    uint32_t shrink_count_max; /* runs spent on shrinking; 20,000 */
    bool isolate; /* run each case in a child process, so that crashes and hangs are shrunk too */
    uint32_t timeout_s; /* of an isolated case; 10 */
    FILE *output;       /* where a failure is explained; standard error */
    uint64_t reserved[4];
};

#define SKEIN_PROP_OPTIONS_INIT                \
    {                                          \
        0, 0, 0, false, 0, NULL, SKEIN_ZEROED, \
    }

/*
 * skein_prop_check - run @property on random cases. After a failure it prints the minimal case and
 * the seed that replays it. @options may be NULL. It needs no shard.
 * **Returns** 0 if every case passed; 1 if one failed; -SKEIN_ENOTFOUND if more than nine cases in
 * ten were discarded; -SKEIN_EINVALID if one of the two variables is not a number; -errno if an
 * isolated case could not be started.
 */
int skein_prop_check(const char *name, void (*property)(struct skein_prop *t, void *arg), void *arg,
                     const struct skein_prop_options *options) SKEIN_MUST_CHECK;

/* Fails the case unless @condition holds. */
#define SKEIN_PROP_ASSERT(t, condition) \
    ((condition) ? (void)0 : skein_prop_fail(t, __FILE__, __LINE__, "%s", #condition))

/* skein_prop_fail - fail the case. Shrinking keeps to failures at the same @file and @line. */
void skein_prop_fail(struct skein_prop *t, const char *file, int line, const char *format, ...)
    __attribute__((noreturn, format(printf, 4, 5)));

/* skein_prop_assume - discard the case unless @condition holds. */
void skein_prop_assume(struct skein_prop *t, bool condition);

/* skein_prop_note - add a line to the description of the minimal case. */
void skein_prop_note(struct skein_prop *t, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* skein_prop_alloc - get zeroed memory that is freed after the case. Never NULL. */
void *skein_prop_alloc(struct skein_prop *t, size_t bytes);

/* skein_prop_defer - call @release after the case, however it ends, the latest first. @arg must
 * not point into the property's stack frame; use skein_prop_alloc. */
void skein_prop_defer(struct skein_prop *t, void (*release)(void *arg), void *arg);

/* ---- values ---- */

enum skein_value_kind {
    SKEIN_VALUE_INTEGER,
    SKEIN_VALUE_BYTES, /* also a string */
    SKEIN_VALUE_LIST,
    SKEIN_VALUE_RECORD
};

struct skein_value {
    enum skein_value_kind kind;
    int64_t integer;
    const char *data;                /* BYTES: followed by a NUL */
    const struct skein_value *items; /* LIST and RECORD */
    size_t count;                    /* of data or items */
    const char *name;                /* of a record's field */
    size_t choice;                   /* which alternative of skein_gen_choice made it */
};

/* skein_prop_draw - get a value from @gen. It appears as @name in the minimal case, or not at all
 * if @name is NULL. Later generators may depend on earlier values. */
const struct skein_value *skein_prop_draw(struct skein_prop *t, const char *name,
                                          const struct skein_gen *gen);

/* skein_prop_int - draw from skein_gen_int. */
int64_t skein_prop_int(struct skein_prop *t, const char *name, int64_t min, int64_t max);

/*
 * ---- generators ----
 *
 * Bounds are inclusive. A case that needs more than 65,536 choices, which is two for each byte or
 * list element, is discarded. Lists, strings and command sequences tend to be short: most exceed
 * their minimum by a few dozen elements at most, and hardly any by 1,000. To test long lists and
 * strings, draw a length with skein_prop_int and pass it as both bounds.
 */

/* skein_gen_int - generate integers, with a bias toward small ones, the bounds, and values near
 * earlier ones. They shrink toward 0. */
const struct skein_gen *skein_gen_int(struct skein_prop *t, int64_t min, int64_t max);

/* skein_gen_bytes - generate arbitrary bytes. */
const struct skein_gen *skein_gen_bytes(struct skein_prop *t, size_t count_min, size_t count_max);

/* skein_gen_string - generate strings of the bytes in @alphabet, which shrink toward its first.
 * With NULL they are valid UTF-8 without NUL, and the bounds count characters. */
const struct skein_gen *skein_gen_string(struct skein_prop *t, const char *alphabet,
                                         size_t count_min, size_t count_max);

/* skein_gen_list - generate lists of values from @item. */
const struct skein_gen *skein_gen_list(struct skein_prop *t, const struct skein_gen *item,
                                       size_t count_min, size_t count_max);

struct skein_gen_field {
    const char *name;
    const struct skein_gen *gen;
};

/* skein_gen_record - generate records whose items are the @count @fields, in order. */
const struct skein_gen *skein_gen_record(struct skein_prop *t, const struct skein_gen_field *fields,
                                         size_t count);

/* skein_gen_choice - generate from one of @count alternatives, shrinking toward the first. */
const struct skein_gen *skein_gen_choice(struct skein_prop *t,
                                         const struct skein_gen *const *alternatives, size_t count);

/* skein_gen_filter - generate the values of @gen that @keep accepts. After 20 refusals in a row the
 * case is discarded. */
const struct skein_gen *skein_gen_filter(struct skein_prop *t, const struct skein_gen *gen,
                                         bool (*keep)(const struct skein_value *value, void *arg),
                                         void *arg);

/* skein_gen_custom - generate whatever @build returns. It draws its parts without names, and may
 * transform them or recurse. */
const struct skein_gen *
skein_gen_custom(struct skein_prop *t, struct skein_value (*build)(struct skein_prop *t, void *arg),
                 void *arg);

/* ---- stateful tests ---- */

struct skein_prop_command {
    const char *name;
    /* Draws its arguments, applies them to the system and the model, and compares the two. */
    void (*run)(struct skein_prop *t, void *state);
    bool (*enabled)(const void *state); /* the precondition; NULL: always */
    uint32_t weight;                    /* its relative frequency; 0 means 1 */
};

/* skein_prop_commands - run a random sequence of up to @step_count_max of the @count @commands on
 * @state. A failure shrinks to a minimal sequence with minimal arguments. */
void skein_prop_commands(struct skein_prop *t, const struct skein_prop_command *commands,
                         size_t count, void *state, size_t step_count_max);

#ifdef __cplusplus
}
#endif

#endif
