/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: as much work runs at once as there may be threads, however it comes in; what was submitted
 * is finished before the pool goes. An op that blocks does not hold up the others of its batch.
 */
#include "core/backend/descriptor.h"
#include "core/backend/io_helper.h"
#include "core/backend/io_plain.h"

#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/units.h"

#define WORKERS 4
/* Only who would wait for ever waits for so long. */
#define PATIENCE_S 20

struct meeting {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    int count, wanted;
};

static int64_t
meet(void *arg)
{
    struct meeting *meeting = arg;
    struct timespec until;
    int rc = 0;
    clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec += PATIENCE_S;
    pthread_mutex_lock(&meeting->lock);
    meeting->count++;
    pthread_cond_broadcast(&meeting->changed);
    while (meeting->count < meeting->wanted && rc == 0)
        rc = pthread_cond_timedwait(&meeting->changed, &meeting->lock, &until);
    pthread_mutex_unlock(&meeting->lock);
    return rc == 0 ? 7 : -1;
}

static void
submit(struct helper_pool *pool, struct backend_op *op, struct meeting *meeting)
{
    *op = (struct backend_op){.kind = BACKEND_WORK, .work = meet, .work_arg = meeting};
    assert_int_equal(helper_submit(pool, op), 0);
}

/* Until @count ops have ended, each with its own result. */
static void
collect(struct helper_pool *pool, const struct wakeup *wakeup, int count)
{
    struct pollfd event = {.fd = wakeup->read_fd, .events = POLLIN};
    struct skein_list done, *link;
    list_init(&done);
    while (count > 0) {
        assert_int_equal(poll(&event, 1, -1), 1);
        assert_true(wakeup_take(wakeup));
        helper_collect(pool, &done);
        for (; (link = list_pop_front(&done)); count--)
            assert_int_equal(LIST_ENTRY(link, struct backend_op, link)->result, 7);
    }
}

/* On one processor a thread that is woken does not run before this one waits. */
static void
stay_on_one_processor(void)
{
#ifdef __linux__
    cpu_set_t one;
    int cpu = sched_getcpu();
    assert_true(cpu >= 0);
    CPU_ZERO(&one);
    CPU_SET(cpu, &one);
    assert_int_equal(sched_setaffinity(0, sizeof(one), &one), 0);
#endif
}

static void
work_side_by_side(void)
{
    struct helper_pool pool;
    struct backend_op ops[WORKERS];
    struct meeting alone = {PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, 0, 1};
    struct meeting together = {PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, 0, WORKERS};
    struct wakeup wakeup;
    assert_int_equal(wakeup_open(&wakeup), 0);
    helper_init(&pool, WORKERS, wakeup.write_fd);
    submit(&pool, &ops[0], &alone);
    collect(&pool, &wakeup, 1);
    /* One thread is idle; none of these ends before all have begun. */
    assert_int_equal(pool.lanes[HELPER_LANE_OWN].started_count, 1);
    for (int i = 0; i < WORKERS; i++)
        submit(&pool, &ops[i], &together);
    collect(&pool, &wakeup, WORKERS);
    assert_int_equal(pool.lanes[HELPER_LANE_OWN].started_count, WORKERS);
    /* With all idle no more are started, and what waits at the end is done. */
    together.count = 0;
    for (int i = 0; i < WORKERS; i++)
        submit(&pool, &ops[i], &together);
    helper_deinit(&pool);
    assert_int_equal(pool.lanes[HELPER_LANE_OWN].started_count, WORKERS);
    assert_int_equal(together.count, WORKERS);
    wakeup_close(&wakeup);
}

static void
work_does_not_queue_behind_work(void **state)
{
    stay_on_one_processor();
    for (int round = 0; round < 20; round++)
        work_side_by_side();
}

/* Waits as a backend does, until @count ops have succeeded. */
static void
flush_and_collect(struct helper_pool *pool, const struct wakeup *wakeup, int count)
{
    struct pollfd event = {.fd = wakeup->read_fd, .events = POLLIN};
    uint64_t patience_ns = plain_monotonic_ns() + PATIENCE_S * SECOND_NS;
    struct skein_list done, *link;
    list_init(&done);
    while (count > 0) {
        bool is_short = helper_flush(pool, patience_ns) < patience_ns;
        if (poll(&event, 1, is_short ? 1 : PATIENCE_S * 1000) == 0)
            assert_true(is_short);
        if (wakeup_take(wakeup))
            helper_collect(pool, &done);
        for (; (link = list_pop_front(&done)); count--)
            assert_true(LIST_ENTRY(link, struct backend_op, link)->result >= 0);
    }
}

static void
a_blocked_op_does_not_hold_its_batch(void **state)
{
    char folder[] = "/tmp/skein-helper-XXXXXX";
    struct helper_pool pool;
    struct wakeup wakeup;
    struct skein_stat stats[3];
    struct backend_op ops[3];
    assert_true(mkdtemp(folder) && chdir(folder) == 0 && mkfifo("fifo", 0600) == 0);
    assert_int_equal(wakeup_open(&wakeup), 0);
    helper_init(&pool, 2, wakeup.write_fd);
    for (int round = 0; round < 30; round++) {
        struct backend_op *blocked = &ops[round % 3];
        for (int i = 0; i < 3; i++) {
            ops[i] = (struct backend_op){.kind = BACKEND_STAT, .path = ".", .stat = &stats[i]};
            if (&ops[i] == blocked) /* this open waits for a writer */
                ops[i] = (struct backend_op){.kind = BACKEND_OPEN, .path = "fifo"};
            assert_int_equal(helper_submit(&pool, &ops[i]), 0);
        }
        flush_and_collect(&pool, &wakeup, 2);
        int writer = open("fifo", O_RDWR | O_CLOEXEC);
        flush_and_collect(&pool, &wakeup, 1);
        assert_true(close(writer) == 0 && close((int)blocked->result) == 0);
        /* A quick op allows batches again. */
        ops[0] = (struct backend_op){.kind = BACKEND_STAT, .path = ".", .stat = &stats[0]};
        assert_int_equal(helper_submit(&pool, &ops[0]), 0);
        flush_and_collect(&pool, &wakeup, 1);
    }
    helper_deinit(&pool);
    wakeup_close(&wakeup);
    assert_true(unlink("fifo") == 0 && chdir("/") == 0 && rmdir(folder) == 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_blocked_op_does_not_hold_its_batch),
                                       cmocka_unit_test(work_does_not_queue_behind_work)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
