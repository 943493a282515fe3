/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: in every order of the threads, each op that goes to the helper threads runs once, and the
 * shard is woken for its result. An op that is withdrawn does not run, ops that wait for each other
 * get a thread each, and the pool stops.
 */
#include "core/backend/io_helper.h"
#include "core/backend/io_plain.h"
#include "tests/interleavings/checker.h"

static struct helper_pool pool;
static struct backend_op ops[2];
static int run_counts[2];
static uint32_t second_has_begun;
static bool first_waits;

/* This takes the place of the system calls that an op makes (intercept.h). */
int64_t
checked_run(struct backend_op *op)
{
    if (first_waits && op == ops)
        checker_event_wait(&second_has_begun);
    else if (first_waits)
        checker_event_set(&second_has_begun);
    return ++run_counts[op - ops];
}

static void
open_pool(unsigned helper_count, bool waits)
{
    run_counts[0] = run_counts[1] = 0;
    second_has_begun = 0;
    first_waits = waits;
    helper_init(&pool, helper_count, -1);
}

static void
submit(unsigned index, enum backend_op_kind kind, uint32_t flags)
{
    ops[index] = (struct backend_op){.kind = kind, .flags = flags};
    CHECK(helper_submit(&pool, &ops[index]) == 0);
}

/* Sleeps as a backend does. A deadline that helper_flush has set may pass at once. */
static void
collect(unsigned count)
{
    struct skein_list done, *link;
    list_init(&done);
    while (count > 0) {
        if (helper_flush(&pool, SKEIN_NEVER) != SKEIN_NEVER)
            continue;
        checker_event_wait(&checked_descriptor);
        helper_collect(&pool, &done);
        for (; (link = list_pop_front(&done)); count--) {
            const struct backend_op *op = LIST_ENTRY(link, struct backend_op, link);
            CHECK(op->result == 1 && run_counts[op - ops] == 1);
        }
    }
}

static void
run_two(unsigned helper_count, enum backend_op_kind kind, bool waits)
{
    open_pool(helper_count, waits);
    submit(0, kind, 0);
    submit(1, kind, 0);
    collect(2);
    checker_branch(false);
    helper_deinit(&pool);
}

static void
one_helper_runs_two_ops(void)
{
    run_two(1, BACKEND_WORK, false);
}

static void
ops_that_meet_get_a_thread_each(void)
{
    run_two(2, BACKEND_WORK, true);
}

static void
batch_is_announced(void)
{
    run_two(1, BACKEND_STAT, false);
}

static void
blocked_op_does_not_hold_up_its_batch(void)
{
    run_two(2, BACKEND_STAT, true);
}

static void
idle_helper_is_woken_again(void)
{
    open_pool(1, false);
    for (int i = 0; i < 3; i++) {
        run_counts[0] = 0;
        submit(0, BACKEND_WORK, 0);
        collect(1);
    }
    helper_deinit(&pool);
}

static void
op_is_withdrawn_or_runs(void)
{
    open_pool(1, false);
    submit(0, BACKEND_WORK, HELPER_WITHDRAWABLE);
    bool is_withdrawn = helper_withdraw(&pool, ops);
    collect(!is_withdrawn);
    helper_deinit(&pool);
    CHECK(run_counts[0] == !is_withdrawn);
}

int
main(int argc, char **argv)
{
    static const struct checker_case cases[] = {
        {CASE(one_helper_runs_two_ops)},    {CASE(ops_that_meet_get_a_thread_each)},
        {CASE(batch_is_announced)},         {CASE(blocked_op_does_not_hold_up_its_batch)},
        {CASE(idle_helper_is_woken_again)}, {CASE(op_is_withdrawn_or_runs)},
    };
    return checker_main(cases, BASE_COUNT_OF(cases), argc, argv);
}
