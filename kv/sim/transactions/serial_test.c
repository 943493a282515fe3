/* SPDX-License-Identifier: Apache-2.0 */
/* The checker of strict serializability names each known anomaly, accepts what is legal, and agrees
 * with a search of all serial orders. */
#include "kv/sim/transactions/serial.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/mem.h"
#include "base/prng.h"

/*
 * A history as words. "b0" begins T0 and "s0" begins it as stale; "c0" commits and "a0" aborts it.
 * "0+x" appends the next element, counted from 1, to list x, and "0x=12" reads it as [1, 2].
 */
static bool
check_words(const char *text, char why[SERIAL_WHY_BYTES])
{
    struct serial_history *history = serial_open();
    uint32_t step = 0, elements[9];
    for (const char *at = text; *at; at += strcspn(at, " "), at += *at == ' ') {
        uint32_t first = (uint32_t)(at[0] - '0'), second = (uint32_t)(at[1] - '0');
        size_t count = 0;
        if (at[0] == 'b' || at[0] == 's') {
            assert_int_equal(serial_begin(history, at[0] == 's'), second);
        } else if (at[0] == 'c' || at[0] == 'a') {
            serial_end(history, second, at[0] == 'c' ? SERIAL_COMMITTED : SERIAL_ABORTED);
        } else if (at[1] == '+') {
            (void)serial_append(history, first, step++, (uint32_t)(at[2] - 'x'));
        } else {
            for (; at[3 + count] > ' '; count++)
                elements[count] = (uint32_t)(at[3 + count] - '0');
            serial_read(history, first, step++, (uint32_t)(at[1] - 'x'), elements, count);
        }
    }
    bool holds = serial_check(history, why);
    serial_close(history);
    return holds;
}

static void
test_anomalies_are_named(void **state)
{
    static const char *const cases[][3] = {
        {"garbage", "b0 0x=7 c0", "nobody appended"},
        {"another list's element", "b0 0+y c0 b1 1x=1 c1", "nobody appended"},
        {"a duplicate", "b0 0+x c0 b1 1x=11 c1", "twice"},
        {"an aborted read (G1a)", "b0 0+x a0 b1 1x=1 c1", "aborted T0"},
        {"divergence", "b0 b1 0+x 1+x b2 b3 2x=12 3x=21 c2 c3", "incompatible"},
        {"an own write is missed", "b0 0+x 0x= c0", "its own append"},
        {"an own write is seen early", "b0 0x=1 0+x c0", "its own append"},
        {"own writes are swapped", "b0 0+x 0+x c0 b1 1x=21 c1", "its own append"},
        {"a write cycle (G0)", "b0 b1 0+x 1+x 1+y 0+y c0 c1 b2 2x=12 2y=34 c2",
         "T0 -ww-> T1 -ww-> T0"},
        {"an intermediate read (G1b)", "b0 b1 0+x 1x=1 0+x c0 c1", "T0 -wr-> T1 -rw-> T0"},
        {"circular flow (G1c)", "b0 b1 0+x 1+y 0y=2 1x=1 c0 c1", "T0 -wr-> T1 -wr-> T0"},
        {"a fractured read", "b0 b1 0+x 0+y 1x=1 1y= c1 c0", "T0 -wr-> T1 -rw-> T0"},
        {"half of an unknown write", "b0 0+x 0+y b1 1x=1 1y= c1", "T0 -wr-> T1 -rw-> T0"},
        {"a fractured stale read", "b0 0+x 0+y c0 s1 1x=1 1y= c1", "T0 -wr-> T1 -rw-> T0"},
        {"a lost update", "b0 b1 0x= 1x= 0+x 1+x c0 c1", "T0 -rw-> T1 -rw-> T0"},
        {"write skew (G2)", "b0 b1 0x= 1y= 0+y 1+x c0 c1", "T0 -rw-> T1 -rw-> T0"},
        {"a long fork", "b0 b1 b2 b3 0+x 1+y 2x=1 2y= 3x= 3y=2 c0 c1 c2 c3",
         "T0 -wr-> T2 -rw-> T1 -wr-> T3 -rw-> T0"},
        {"a stale read", "b0 0+x c0 b1 1x= c1", "T0 -rt-> T1 -rw-> T0"},
        {"a lost write", "b0 0+x c0 b1 1+x c1 b2 2x=2 c2", "cycle"},
        {"an immortal write", "b0 0+x c0 b1 1+x c1 b2 2x=21 c2", "T0 -rt-> T1 -ww-> T0"},
        {"a read from the future", "b0 0x=1 c0 b1 1+x c1", "T0 -rt-> T1 -wr-> T0"},
        {"a causal reverse", "b0 b1 1+x c1 b2 2+y c2 0x= 0y=2 c0", "T0 -rw-> T1 -rt-> T2 -wr-> T0"},
        {"a pending commit is ignored", "b0 0+x 0+y b1 1x=1 c1 b2 2y= c2 c0",
         "T0 -wr-> T1 -rt-> T2 -rw-> T0"},
    };
    char why[SERIAL_WHY_BYTES];
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++)
        if (check_words(cases[i][1], why) || !strstr(why, cases[i][2]))
            fail_msg("%s: \"%s\" instead of \"%s\"", cases[i][0], why, cases[i][2]);
}

static void
test_legal_histories_pass(void **state)
{
    static const char *const cases[] = {
        "",
        "b0 0x= 0+x 0x=1 0+x 0+y c0 b1 1x=12 1y=3 c1",
        "b0 0x= 0+x c0",                       /* nobody sees its element */
        "b0 b1 0+x 1+x c0 c1 b2 2x=21 c2",     /* concurrent, so in either order */
        "b0 0+x 0+y b1 1x= 1y= c1",            /* an unknown write never happens */
        "b0 0+x b1 1+x c1 b2 2x=21 c2",        /* or happens late */
        "b0 0+x c0 s1 1x= c1",                 /* a read that may be stale */
        "b0 0x= b1 1+x c1 0+x a0 b2 2x=1 c2"}; /* WATCH */
    char why[SERIAL_WHY_BYTES];
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++)
        if (!check_words(cases[i], why))
            fail_msg("\"%s\": %s", cases[i], why);
}

/* ---- random histories ---- */

#define TXNS 4
#define STEPS 2
#define LISTS 2
#define OPS (TXNS * STEPS)

struct list {
    uint32_t count, elements[OPS];
};

/* Operation i is step i % STEPS of transaction i / STEPS. */
struct trial {
    uint32_t keys[OPS], appended[OPS]; /* 0: a read */
    struct list seen[OPS];
    uint32_t begun[TXNS], ended[TXNS];
};

/* Runs the transactions' steps in a random interleaving, without any isolation. */
static bool
record_trial(struct trial *trial, struct prng *random)
{
    struct serial_history *history = serial_open();
    struct list lists[LISTS] = {0};
    uint32_t done[TXNS] = {0}, begun_count = 0;
    char why[SERIAL_WHY_BYTES];
    for (int op = 0; op < OPS; op++)
        trial->keys[op] = (uint32_t)prng_below(random, LISTS);
    for (uint32_t clock = 0; clock < TXNS * (STEPS + 2);) {
        uint32_t txn = (uint32_t)prng_below(random, TXNS);
        if (txn > begun_count || done[txn] == STEPS + 2)
            continue;
        uint32_t stage = done[txn]++, op = txn * STEPS + stage - 1;
        clock++;
        if (stage == 0) {
            begun_count = serial_begin(history, false) + 1;
            trial->begun[txn] = clock;
        } else if (stage > STEPS) {
            serial_end(history, txn, SERIAL_COMMITTED);
            trial->ended[txn] = clock;
        } else if (prng_chance(random, 1, 2)) {
            struct list *list = &lists[trial->keys[op]];
            trial->appended[op] = serial_append(history, txn, stage, trial->keys[op]);
            list->elements[list->count++] = trial->appended[op];
        } else {
            struct list *seen = &trial->seen[op];
            *seen = lists[trial->keys[op]];
            seen->count -= seen->count > 0 && prng_chance(random, 1, 8); /* a lagging replica */
            serial_read(history, txn, stage, trial->keys[op], seen->elements, seen->count);
        }
    }
    bool holds = serial_check(history, why);
    serial_close(history);
    return holds;
}

static bool
fits_order(const struct trial *trial, uint32_t order)
{
    struct list lists[LISTS] = {0};
    uint32_t used = 0, latest_begun = 0;
    for (int i = 0; i < TXNS; i++, order /= TXNS) {
        uint32_t txn = order % TXNS;
        if (used >> txn & 1 || trial->ended[txn] < latest_begun)
            return false;
        used |= 1u << txn;
        latest_begun = trial->begun[txn] > latest_begun ? trial->begun[txn] : latest_begun;
        for (uint32_t op = txn * STEPS; op < (txn + 1) * STEPS; op++) {
            struct list *list = &lists[trial->keys[op]];
            if (trial->appended[op])
                list->elements[list->count++] = trial->appended[op];
            else if (memcmp(list, &trial->seen[op], (1 + list->count) * sizeof(uint32_t)) != 0)
                return false;
        }
    }
    return true;
}

static void
test_agrees_with_exhaustive_search(void **state)
{
    uint32_t legal_count = 0;
    for (uint64_t seed = 1; seed <= 20000; seed++) {
        struct trial trial = {0};
        struct prng random;
        bool fits = false;
        prng_init(&random, seed);
        bool holds = record_trial(&trial, &random);
        for (uint32_t order = 0; order < TXNS * TXNS * TXNS * TXNS && !fits; order++)
            fits = fits_order(&trial, order);
        if (holds != fits)
            fail_msg("seed %d: the checker says %d, the search %d", (int)seed, holds, fits);
        legal_count += fits;
    }
    assert_in_range(legal_count, 4000, 16000);
}

static void
test_long_history(void **state)
{
    struct serial_history *history = serial_open();
    char why[SERIAL_WHY_BYTES];
    for (uint32_t key = 0; key < 100000; key++) {
        uint32_t txn = serial_begin(history, false), element = serial_append(history, txn, 0, key);
        serial_read(history, txn, 1, key, &element, 1);
        serial_end(history, txn, SERIAL_COMMITTED);
    }
    assert_true(serial_check(history, why));
    uint32_t late = serial_begin(history, false);
    serial_read(history, late, 0, 0, NULL, 0);
    serial_end(history, late, SERIAL_COMMITTED);
    assert_false(serial_check(history, why));
    assert_string_equal(why, "a cycle: T0 -rt-> T100000 -rw-> T0");
    serial_close(history);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_anomalies_are_named),
        cmocka_unit_test(test_legal_histories_pass),
        cmocka_unit_test(test_agrees_with_exhaustive_search),
        cmocka_unit_test(test_long_history),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
