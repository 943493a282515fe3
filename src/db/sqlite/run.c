/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs SQLite on the shard's helper threads. If the database is locked, the statement's fiber
 * sleeps and tries again. It does not wait on the helper thread, because the lock's holder may need
 * that thread to finish.
 *
 * A trip to a helper thread costs many times as much as a simple statement. So a statement that was
 * quick the last time begins on the shard, as a task (task.c) that moves only if it has to.
 */
#include "core/backend/io_plain.h"
#include "core/backoff.h"
#include "core/io/work.h"
#include "core/stand_in.h"
#include "db/sqlite/connection.h"
#include "skein/group.h"
#include "skein/shard.h"

#define PAUSE_NS_MIN UINT64_C(250000)
#define PAUSE_NS_MAX UINT64_C(32000000)
#define QUICK_NS SKEIN_GROUP_QUOTA_NS
#define STUCK_NS UINT64_C(2000000)

void
db_sqlite_ask_to_stop(void *arg)
{
    atomic_store_explicit(&((struct sqlite *)arg)->stop, true, memory_order_relaxed);
}

/* The shard's calls that are on helper threads, or wait for one. */
static __thread struct {
    size_t count;
    uint64_t moved_ns; /* when the first of them began, or when the latest call ended */
} trips;

static int64_t
run_on_helper(struct sqlite *lite, int64_t (*work)(void *arg), int *out_reason)
{
    /* A simulated crash would never return here. */
    if (stand_in)
        return work_statement(work, db_sqlite_ask_to_stop, lite, out_reason,
                              lite->base.deadline_ns);
    if (trips.count++ == 0)
        trips.moved_ns = skein_now_ns();
    int64_t result =
        work_statement(work, db_sqlite_ask_to_stop, lite, out_reason, lite->base.deadline_ns);
    trips.count--;
    if (result >= 0)
        trips.moved_ns = skein_now_ns();
    return result;
}

static int64_t
finish_task(void *arg)
{
    struct sqlite *lite = arg;
    uint64_t begun_ns = plain_monotonic_ns();
    int64_t result = db_sqlite_task_finish(lite->task);
    lite->work_ns += plain_monotonic_ns() - begun_ns;
    return result;
}

/* A task that has begun cannot be withdrawn at its deadline. So none begins while the helper
 * threads may be stuck, as they are when the disk hangs. */
static bool
may_begin_on_shard(struct sqlite *lite)
{
    if (!lite->begins_on_shard || !lite->task || !lite->has_own_vfs)
        return false;
    if (skein_should_yield())
        skein_yield();
    return db_due(&lite->base) == 0 &&
           (trips.count == 0 || skein_now_ns() - trips.moved_ns < STUCK_NS);
}

static int64_t
run_as_task(struct sqlite *lite, int64_t (*work)(void *arg), int *out_reason)
{
    int64_t result;
    uint64_t begun_ns = plain_monotonic_ns();
    bool has_ended = db_sqlite_task_begin(lite->task, work, lite, &result, begun_ns + QUICK_NS);
    lite->work_ns = plain_monotonic_ns() - begun_ns;
    *out_reason = 0;
    if (has_ended || (result = run_on_helper(lite, finish_task, out_reason)) >= 0)
        return result;
    /* The rest was withdrawn, or has found no thread. */
    if (*out_reason)
        db_sqlite_ask_to_stop(lite);
    result = work_own(finish_task, lite);
    return result >= 0 ? result : finish_task(lite);
}

static int64_t
work_with_timing(void *arg)
{
    struct sqlite *lite = arg;
    uint64_t begun_ns = plain_monotonic_ns();
    int64_t result = lite->timed_work(lite);
    lite->work_ns = plain_monotonic_ns() - begun_ns;
    return result;
}

static int64_t
run_once(struct sqlite *lite, int64_t (*work)(void *arg), int *out_reason)
{
    if (work != lite->timed_work || !lite->task)
        return run_on_helper(lite, work, out_reason);
    if (may_begin_on_shard(lite))
        return run_as_task(lite, work, out_reason);
    return run_on_helper(lite, work_with_timing, out_reason);
}

int
db_sqlite_run(struct sqlite *lite, int64_t (*work)(void *arg))
{
    struct skein_db *db = &lite->base;
    for (struct backoff backoff = backoff_of(PAUSE_NS_MIN, PAUSE_NS_MAX);;) {
        int reason;
        lite->may_wait = false;
        int status = (int)run_once(lite, work, &reason);
        atomic_store_explicit(&lite->stop, false, memory_order_relaxed);
        /* A statement starts over after it was blocked, so it would repeat the delivered rows. */
        bool may_repeat = !db->running || db->row_count == 0;
        bool blocked = status > 0 && (status & 0xff) == SQLITE_BUSY && may_repeat &&
                       (lite->may_wait || sqlite3_get_autocommit(lite->conn));
        if (blocked && !reason)
            reason = backoff_sleep(&backoff, SKEIN_NEVER);
        if (blocked && !reason)
            reason = db_due(db);
        if (reason)
            db_interrupt(db, reason);
        if (!blocked || reason)
            return status;
    }
}

int
db_sqlite_run_chunk(struct sqlite *lite, int64_t (*work)(void *arg))
{
    lite->timed_work = work;
    int status = db_sqlite_run(lite, work);
    lite->statement->was_quick &= lite->work_ns <= QUICK_NS;
    lite->begins_on_shard = lite->statement->was_quick;
    return status;
}
