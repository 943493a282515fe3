/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a hunt shares its time among the kinds, returns to settings that reach new pairs, goes on
 * after failures and crashes, and prints commands that replay them. A failure shrinks. Bad flags
 * are refused.
 */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <cmocka.h>

#include "sim/hunt/hunt.h"
#include "kv/sim/kinds.h"
#include "skein/fiber.h"
#include "skein/shard.h"
#include "skein/sim.h"

static struct sim_guide guide;
static struct sim_coverage coverage;
static char output[1 << 20];

static uint64_t
pair_count(void)
{
    uint64_t count = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(coverage.pairs); i++)
        count += (uint64_t)__builtin_popcountll(coverage.pairs[i]);
    return count;
}

static void
only_close_marks_are_pairs(void **state)
{
    sim_coverage_record(&coverage);
    sim_coverage_mark("a", SECOND_NS);
    sim_coverage_mark("a", SECOND_NS);
    sim_coverage_mark("b", 2 * SECOND_NS);
    assert_int_equal(pair_count(), 0);
    sim_coverage_fault("crash", 2 * SECOND_NS + MS_NS);
    assert_int_equal(pair_count(), 1);
    sim_coverage_mark("b", 2 * SECOND_NS + 2 * MS_NS);
    assert_int_equal(pair_count(), 2);
    assert_int_equal(coverage.names_bytes, 4);
    assert_memory_equal(coverage.names, "a\0b", 4);
    sim_coverage_record(NULL);
}

static void
kinds_share_time_and_not_seeds(void **state)
{
    static const struct sim_kind kinds[] = {
        {"cheap", 1, 10, ""}, {"costly", 3, 10, ""}, {"unwanted", 0, 10, ""}};
    memset(&coverage, 0, sizeof(coverage));
    sim_guide_init(&guide, kinds, BASE_COUNT_OF(kinds), 1);
    for (int i = 0; i < 400; i++) {
        struct sim_trial trial = sim_guide_next(&guide);
        (void)sim_guide_on_result(&guide, &trial, &coverage, true, trial.kind ? 30 * MS_NS : MS_NS);
    }
    assert_in_range(guide.states[1].cpu_ns * 10 / guide.states[0].cpu_ns, 27, 33);
    assert_int_equal(guide.states[2].seed_count, 0);
}

/* Two minutes on one processor, and every kind begins in the first. Only the cheapest kind finds
 * anything new. */
static void
a_short_hunt_is_fair_to_every_kind(void **state)
{
    const uint64_t hunt_ns = 120 * SECOND_NS;
    uint64_t share_sum = 0;
    sim_guide_init(&guide, sim_kinds, sim_kind_count, 1);
    for (uint64_t ns = 0, i = 0; ns < hunt_ns; i++) {
        struct sim_trial trial = sim_guide_next(&guide);
        uint64_t cost_ns = sim_kinds[trial.kind].cost_ms * MS_NS;
        assert_true(guide.states[trial.kind].seed_count > 0 || ns < 60 * SECOND_NS);
        coverage.pairs[i] = trial.kind == 0;
        (void)sim_guide_on_result(&guide, &trial, &coverage, true, cost_ns);
        ns += cost_ns;
    }
    memset(&coverage, 0, sizeof(coverage));
    for (uint32_t i = 0; i < sim_kind_count; i++)
        share_sum += sim_kinds[i].share;
    for (uint32_t i = 0; i < sim_kind_count; i++)
        if (guide.states[i].cpu_ns < hunt_ns * sim_kinds[i].share / share_sum / 3)
            fail_msg("%s got %d seeds", sim_kinds[i].name, (int)guide.states[i].seed_count);
}

/* By chance, one trial in sixteen has the setting. */
static void
fruitful_settings_get_more_seeds(void **state)
{
    static const char *const knobs[] = {"a=1|a=2|a=3|a=4|a=5|a=6|a=7|a=8", "--x", "b=1", "c=1",
                                        NULL};
    static const struct sim_kind kind = {"all",           1,     10,
                                         "--nodes 3 d=1", knobs, .first_words = "--y --nodes 1"};
    char text[SIM_TRIAL_TEXT_BYTES];
    uint32_t count = 0;
    sim_guide_init(&guide, &kind, 1, 1);
    sim_guide_flags(&guide, &(struct sim_trial){0, {7, 1, 0, 1}}, 9, "e=1", text);
    assert_string_equal(text, "--seed 9 --x --nodes 3 --set a=7,c=1,d=1,e=1");
    sim_guide_flags(&guide, &(struct sim_trial){.is_first = true}, 9, "", text);
    assert_string_equal(text, "--seed 9 --y --nodes 1 --set d=1");
    for (uint32_t i = 0; i < 800; i++) {
        struct sim_trial trial = sim_guide_next(&guide);
        count += trial.choices[0] == 7;
        coverage.pairs[i] = trial.choices[0] == 7;
        assert_int_equal(sim_guide_on_result(&guide, &trial, &coverage, true, MS_NS),
                         trial.choices[0] == 7);
    }
    assert_in_range(count, 2 * 800 / 16, 800);
}

/* ---- a user's program ---- */

static int
node_main(struct skein_sim *sim, uint32_t node, void *arg)
{
    while (skein_sleep(skein_deadline_in(100 * MS_NS)) == 0)
        SKEIN_SOMETIMES("test.ticked");
    return 0;
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    while (!skein_sim_calm(sim))
        if (skein_sleep(skein_deadline_in(SECOND_NS)) < 0)
            SKEIN_SOMETIMES("test.never");
    return 0;
}

/* The reason tells one run from another. */
static int
run_badly(const struct skein_sim_options *options, struct skein_sim_result *out_result)
{
    int rc = skein_sim_run(options, out_result);
    if (options->seed == 12)
        raise(SIGKILL);
    /* These two need pauses and late messages for 2.5 s. */
    bool is_hit = (options->faults & SKEIN_SIM_PAUSE) && options->always.late > 0 &&
                  (options->faults_ns == 0 || options->faults_ns >= 2500 * MS_NS);
    if (options->seed == 7 && is_hit)
        raise(SIGKILL);
    if (options->seed == 8)
        out_result->verdict = is_hit ? SKEIN_SIM_SAFETY : SKEIN_SIM_LIVENESS;
    if (options->seed == 14) {
        out_result->verdict = SKEIN_SIM_SAFETY;
        snprintf(out_result->why, sizeof(out_result->why), "lost %llx.",
                 (unsigned long long)out_result->trace_hash);
    }
    return rc;
}

/* Returns the exit status, and leaves standard output in `output`. */
static int
simulate(const char *flags)
{
    struct skein_sim_program program = SKEIN_SIM_PROGRAM_INIT;
    char line[SIM_TRIAL_TEXT_BYTES], *argv[32], *rest;
    int argc = 0, saved = dup(STDOUT_FILENO);
    FILE *file = tmpfile();
    assert_true(saved >= 0 && file);
    program.options.node_main = node_main;
    program.options.workload_main = workload_main;
    program.run = run_badly;
    snprintf(line, sizeof(line), "./simulate %s", flags);
    for (char *word = strtok_r(line, " ", &rest); word; word = strtok_r(NULL, " ", &rest))
        argv[argc++] = word;
    fflush(stdout);
    dup2(fileno(file), STDOUT_FILENO);
    int status = skein_sim_main(&program, argc, argv);
    fflush(stdout);
    dup2(saved, STDOUT_FILENO);
    close(saved);
    assert_int_equal(fseek(file, 0, SEEK_SET), 0);
    output[fread(output, 1, sizeof(output) - 1, file)] = '\0';
    fclose(file);
    return status;
}

static void
bad_flags_are_refused(void **state)
{
    static const char *const bad[] = {"--hunt",
                                      "--hunt 0",
                                      "--seed -1",
                                      "--seeds 1x",
                                      "--first=yes",
                                      "7",
                                      "--hunt 1 --trace",
                                      "--jobs 2",
                                      "--set crush=on",
                                      "--shrink",
                                      "--seed 1 --seeds 2 --shrink"};
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++)
        assert_int_equal(simulate(bad[i]), 64);
    assert_int_equal(simulate("--seed=3 --seeds 2 --faults crash=40"), 0);
    assert_non_null(strstr(output, "2 of 2 seeds passed"));
}

static void
copy_line_after(const char *text, const char *start, char out[SIM_TRIAL_TEXT_BYTES])
{
    const char *at = strstr(text, start);
    assert_non_null(at);
    at += strlen(start);
    snprintf(out, SIM_TRIAL_TEXT_BYTES, "%.*s", (int)strcspn(at, "\n"), at);
}

static void
a_hunt_goes_on_and_its_failures_replay(void **state)
{
    char reason[SIM_TRIAL_TEXT_BYTES], flags[SIM_TRIAL_TEXT_BYTES];
    assert_int_equal(simulate("--hunt 1000 --seed 11 --jobs 1 --first"), 1);
    assert_non_null(strstr(output, "1 seeds passed, 1 failed"));
    assert_non_null(strstr(output, "ended by signal 9"));
    assert_int_equal(simulate("--cpu-seconds 2 --seed 11 --jobs 2 --aim"), 1);
    assert_non_null(strstr(output, "seeds passed, 2 failed"));
    assert_non_null(strstr(output, "no seed reached:\n  test.never\n"));
    copy_line_after(output, "lost ", reason);
    copy_line_after(strstr(output, "lost "), "replay: ./simulate ", flags);
    assert_int_equal(simulate(flags), 1);
    assert_non_null(strstr(output, reason));
}

static void
seeds_run_side_by_side(void **state)
{
    assert_int_equal(simulate("--seed 10 --seeds 6 --jobs 3"), 1);
    assert_non_null(strstr(output, "seed 12: FAILED: ended by signal 9"));
    assert_non_null(strstr(output, "4 of 6 seeds passed"));
}

static void
a_failure_and_a_crash_shrink(void **state)
{
    char flags[SIM_TRIAL_TEXT_BYTES];
    assert_int_equal(simulate("--seed 7 --shrink"), 0);
    for (int seed = 7; seed <= 8; seed++) {
        snprintf(flags, sizeof(flags),
                 "--seed %d --trace --aim --set late=1%%,duplicate=1%% --shrink", seed);
        assert_int_equal(simulate(flags), 1);
        copy_line_after(output, "runs:\n  replay: ./simulate ", flags);
        assert_non_null(strstr(flags, "faults-ms=2500,crash=off,power-loss=off,partition=off"));
        assert_non_null(strstr(flags, "duplicate=off"));
        assert_null(strstr(flags, ",late=off"));
        assert_null(strstr(flags, "--aim"));
        assert_int_equal(simulate(flags), 1);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(bad_flags_are_refused),
        cmocka_unit_test(only_close_marks_are_pairs),
        cmocka_unit_test(kinds_share_time_and_not_seeds),
        cmocka_unit_test(a_short_hunt_is_fair_to_every_kind),
        cmocka_unit_test(seeds_run_side_by_side),
        cmocka_unit_test(a_failure_and_a_crash_shrink),
        cmocka_unit_test(fruitful_settings_get_more_seeds),
        cmocka_unit_test(a_hunt_goes_on_and_its_failures_replay),
    };
    return cmocka_run_group_tests_name("sim/hunt", tests, NULL, NULL);
}
