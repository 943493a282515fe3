/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: no verdict is wrong, either way: random histories are written as files of each format, read
 * and checked, and compared with a search that tries every order and shares no code with the
 * checker, its models included. "sim_linear_verdict_test FROM COUNT" tries others.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/mem.h"
#include "base/prng.h"
#include "skein/linear.h"

#define OPS_MAX 9
#define CLIENTS_MAX 6
#define TEXT_MAX 64
#define ABSENT "-"
#define NEVER INT32_MAX

enum format { JEPSEN, REGISTER, KV, FORMAT_COUNT };
enum what { READ, WRITE, CAS, APPEND };
enum end { OPEN, DONE, FAILED };

struct trial_op {
    enum what what;
    enum end end;
    int key, process, call, ret;
    char arg[8], old[8], seen[TEXT_MAX];
};

struct trial {
    enum format format;
    struct trial_op ops[OPS_MAX];
    int op_count, now, key_count;
    char live[2][TEXT_MAX]; /* what each key may hold at this moment */
    char text[16384];
    size_t text_count;
};

/* A failed cas has looked, as in Jepsen; whatever else failed was not there. */
static bool
has_looked(const struct trial_op *op)
{
    return op->end == DONE || (op->end == FAILED && op->what == CAS);
}

/* Whether @op can be executed on @state, and what is there then. */
static bool
execute(const struct trial_op *op, const char *state, char after[TEXT_MAX])
{
    bool equal = strcmp(state, op->old) == 0;
    snprintf(after, TEXT_MAX, "%s", state);
    switch (op->what) {
    case READ:
        return !has_looked(op) || strcmp(state, op->seen) == 0;
    case WRITE:
        snprintf(after, TEXT_MAX, "%s", op->arg);
        return true;
    case CAS:
        if (equal && op->end != FAILED)
            snprintf(after, TEXT_MAX, "%s", op->arg);
        return !has_looked(op) || equal == (op->end == DONE);
    case APPEND:
        strncat(after, op->arg, TEXT_MAX - strlen(after) - 1);
        return true;
    }
    return false;
}

static bool
fits(const struct trial *trial, int key, uint32_t taken, const char *state)
{
    int first_return = NEVER;
    for (int i = 0; i < trial->op_count; i++)
        if (trial->ops[i].key == key && !(taken >> i & 1) && trial->ops[i].ret < first_return)
            first_return = trial->ops[i].ret;
    if (first_return == NEVER) /* the others need not have happened */
        return true;
    for (int i = 0; i < trial->op_count; i++) {
        const struct trial_op *op = &trial->ops[i];
        char after[TEXT_MAX];
        bool there = has_looked(op) || op->end == OPEN;
        if (op->key == key && there && !(taken >> i & 1) && op->call < first_return &&
            execute(op, state, after) && fits(trial, key, taken | 1u << i, after))
            return true;
    }
    return false;
}

/* ---- a history, as it is drawn and written ---- */

static void
write_line(struct trial *trial, const struct trial_op *op, const char *type)
{
    static const char *const names[2][4] = {{"read", "write", "cas", ""},
                                            {"get", "put", "", "append"}};
    const char *name = names[trial->format == KV][op->what];
    const char *quote = trial->format == KV ? "\"" : "";
    char value[2 * TEXT_MAX] = "nil";
    if (op->what == CAS)
        snprintf(value, sizeof(value), "[%s %s]", op->old, op->arg);
    else if (op->what != READ)
        snprintf(value, sizeof(value), "%s%s%s", quote, op->arg, quote);
    else if (strcmp(type, "ok") == 0 && strcmp(op->seen, ABSENT) != 0)
        snprintf(value, sizeof(value), "%s%s%s", quote, op->seen, quote);
    trial->text_count += (size_t)snprintf(
        trial->text + trial->text_count, sizeof(trial->text) - trial->text_count,
        trial->format == JEPSEN ? "INFO  jepsen.util - %d\t:%s\t:%s\t%s%.0d\n"
                                : "{:process %d, :type :%s, :f :%s, :value %s, :key %d}\n",
        op->process, type, name, value, trial->format == JEPSEN ? 0 : op->key);
}

static void
draw_call(struct trial *trial, struct prng *prng, struct trial_op *op)
{
    static const char *const texts[] = {"a", "b", "ab", "", "<1>", "<2>", "<3>"};
    static const enum what whats[2][4] = {{READ, READ, WRITE, CAS}, {READ, READ, WRITE, APPEND}};
    bool kv = trial->format == KV;
    uint64_t framed = trial->key_count == 1 ? 4 : 0; /* what is read can be cut in one way only */
    op->what = whats[kv][prng_below(prng, 4)];
    op->key = (int)prng_below(prng, (uint64_t)trial->key_count);
    op->call = trial->now++;
    op->ret = NEVER;
    if (kv)
        snprintf(op->arg, sizeof(op->arg), "%s", texts[framed + prng_below(prng, 3)]);
    else
        snprintf(op->arg, sizeof(op->arg), "%d", (int)prng_below(prng, 3));
    snprintf(op->old, sizeof(op->old), "%d", (int)prng_below(prng, 3));
    write_line(trial, op, "invoke");
}

/* Mostly as a sound store would answer, so that both verdicts are frequent. */
static void
draw_return(struct trial *trial, struct prng *prng, struct trial_op *op)
{
    char *live = trial->live[op->key], after[TEXT_MAX];
    uint64_t how = prng_below(prng, 12);
    if (how == 0) {
        write_line(trial, op, "info");
        return;
    }
    bool other = op->what == CAS && strcmp(live, op->old) != 0 && prng_below(prng, 8) > 0;
    op->end = how == 1 || other ? FAILED : DONE;
    op->ret = has_looked(op) ? trial->now++ : NEVER;
    snprintf(op->seen, sizeof(op->seen), "%s", live);
    if (op->what == READ && prng_below(prng, 6) == 0)
        snprintf(op->seen, sizeof(op->seen), "%s", trial->format == KV ? "a" : "1");
    if (op->end == DONE && execute(op, live, after))
        snprintf(live, TEXT_MAX, "%s", after);
    write_line(trial, op, op->end == DONE ? "ok" : "fail");
}

static void
draw(struct trial *trial, enum format format, uint64_t seed)
{
    struct prng prng;
    struct trial_op *open[CLIENTS_MAX] = {0};
    prng_init(&prng, seed);
    *trial =
        (struct trial){.format = format, .key_count = format == JEPSEN ? 1 : 1 + (int)seed % 2};
    for (int key = 0; key < 2; key++)
        snprintf(trial->live[key], TEXT_MAX, "%s", format == KV ? "" : ABSENT);
    uint64_t clients = 2 + prng_below(&prng, CLIENTS_MAX - 1);
    for (int left = 2 * OPS_MAX; left > 0; left--) {
        uint64_t client = prng_below(&prng, clients);
        if (open[client]) {
            draw_return(trial, &prng, open[client]);
            open[client] = NULL;
        } else if (trial->op_count < OPS_MAX) {
            open[client] = &trial->ops[trial->op_count];
            open[client]->process = trial->op_count++; /* one whose end is unknown is gone */
            draw_call(trial, &prng, open[client]);
        }
    }
}

/* ---- */

static uint64_t first_seed = 1, seed_count = 12000;

static void
verdicts_are_those_of_every_order(void **state)
{
    enum format format = (enum format)(uintptr_t)*state;
    struct trial *trial = mem_alloc(sizeof(*trial));
    uint64_t fine = 0;
    for (uint64_t seed = first_seed; seed < first_seed + seed_count; seed++) {
        struct skein_linear_history *history = skein_linear_open(0);
        struct skein_linear_options options = {0};
        char why[SKEIN_WHY_BYTES_MAX] = "";
        draw(trial, format, seed);
        bool wanted = true;
        for (int key = 0; key < trial->key_count; key++)
            wanted = wanted && fits(trial, key, 0, format == KV ? "" : ABSENT);
        if (skein_linear_read(history, trial->text, trial->text_count, NULL, &options.model, why))
            fail_msg("seed %llu: %s\n%s", (unsigned long long)seed, why, trial->text);
        enum skein_linear_verdict got = skein_linear_check(history, &options, NULL);
        if (got != (wanted ? SKEIN_LINEAR_OK : SKEIN_LINEAR_VIOLATION))
            fail_msg("seed %llu: the verdict is %d\n%s", (unsigned long long)seed, (int)got,
                     trial->text);
        fine += wanted;
        skein_linear_close(history);
    }
    mem_free(trial);
    assert_in_range(fine, seed_count / 10, seed_count - seed_count / 10);
}

int
main(int argc, char **argv)
{
    struct CMUnitTest tests[FORMAT_COUNT];
    static const char *const names[] = {"jepsen", "register", "kv"};
    if (argc == 3) {
        first_seed = strtoull(argv[1], NULL, 10);
        seed_count = strtoull(argv[2], NULL, 10);
    }
    for (uintptr_t format = 0; format < FORMAT_COUNT; format++)
        tests[format] = (struct CMUnitTest){.name = names[format],
                                            .test_func = verdicts_are_those_of_every_order,
                                            .initial_state = (void *)format};
    return cmocka_run_group_tests_name("linear_verdict", tests, NULL, NULL);
}
