/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a tool's deadline moves exactly when the work that it waits for advances. */
#include "app/progress.h"

#include <string.h>

#include "base/units.h"
#include "tests/support/clock_cases.h"

static struct progress_wait waiting;

static void
begin(bool is_fixed)
{
    progress_wait_begin(&waiting, 60 * SECOND_NS, is_fixed);
    waiting.bar.next_ns = SKEIN_NEVER;
}

static json_t *
task(int node, const char *kind, int peer, int done_bytes)
{
    return json_pack("{s:i,s:s,s:i,s:i}", "node", node, "kind", kind, "peer", peer, "done_bytes",
                     done_bytes);
}

/* Of a wait for node 3 to catch up, a second later. Either task may be NULL. */
static bool
moves(json_t *one, json_t *other)
{
    json_t *view = json_pack("{s:[o*,o*]}", "work", one, other);
    uint64_t before_ns = waiting.deadline_ns;
    EXPECT(skein_sleep(skein_deadline_in(SECOND_NS)) == 0);
    (void)progress_wait_follow(&waiting, view, PROGRESS_CATCHING_UP, 3);
    json_decref(view);
    return waiting.deadline_ns > before_ns;
}

static void
only_its_own_work_counts(void)
{
    begin(false);
    EXPECT(!progress_wait_follow(&waiting, NULL, PROGRESS_ANY, 0));
    EXPECT(!moves(json_string("nonsense"), task(3, "of a later release", 0, 9)));
    EXPECT(!moves(task(2, "load", 0, 9), task(3, "checkpoint", 0, 9)));
    EXPECT(moves(task(1, "send", 3, 0), task(1, "checkpoint", 0, 9)));
    EXPECT(moves(task(1, "send", 3, 100), NULL));
    EXPECT(!moves(task(1, "send", 3, 100), task(1, "checkpoint", 0, 99)));
    EXPECT(!moves(task(1, "send", 3, 90), NULL) && !moves(task(1, "send", 3, 100), NULL));
    begin(true);
    EXPECT(!moves(task(3, "load", 0, 9), NULL));
}

static void
starting_over_counts_only_a_few_times(void)
{
    unsigned count = 0;
    begin(false);
    for (int i = 0; i < 20; i++) {
        (void)moves(task(3, "load", 0, 1), NULL);
        count += moves(task(3, "load", 0, 100), NULL);
    }
    EXPECT(count > 1 && count < 10);
}

static json_t *
aged(json_t *one, int elapsed_s)
{
    json_object_set_new(one, "elapsed_seconds", json_integer(elapsed_s));
    return one;
}

static void
a_task_may_repeat_its_phase(void)
{
    begin(false);
    for (int i = 0; i < 40; i++)
        EXPECT(moves(aged(task(3, "load", 0, i % 2 ? 100 : 1 + 2 * i), i), NULL));
    EXPECT(!moves(aged(task(3, "load", 0, 100), 41), NULL));
}

static void
a_task_may_run_again_after_each_step(void)
{
    begin(false);
    for (unsigned i = 1; i < 20; i++) {
        (void)moves(task(3, "load", 0, 1), NULL);
        EXPECT(moves(aged(task(3, "load", 0, 100), 9), NULL));
        progress_wait_count(&waiting, "partitions", i);
    }
}

static void
figures(void)
{
    char text[PROGRESS_TEXT_BYTES];
    EXPECT(strcmp(progress_format(0, 0, -1, text), "0.0 KiB") == 0);
    int64_t left_s = progress_left_s(1u << 30, 3u << 30, 300 * SECOND_NS);
    EXPECT(strcmp(progress_format(1u << 30, 3u << 30, left_s, text),
                  "1.0 of 3.0 GiB, 10 min left") == 0);
    EXPECT(progress_left_s(1, UINT64_MAX, SECOND_NS) == -1 &&
           progress_left_s(9, 0, SECOND_NS) == -1);
}

static void
run(clock_case_fn *body)
{
    body();
}

int
main(void)
{
    static clock_case_fn *cases[] = {
        only_its_own_work_counts, starting_over_counts_only_a_few_times,
        a_task_may_repeat_its_phase, a_task_may_run_again_after_each_step, figures};
    return CLOCK_CASES_RUN(cases, run);
}
