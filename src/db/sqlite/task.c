/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A call into SQLite that begins on the shard, and moves to a helper thread when it would block or
 * has run for too long. It has a stack of its own, so the helper thread continues it exactly where
 * it has stopped, and SQLite notices nothing.
 *
 * That is safe because SQLite keeps nothing in thread-local storage, and holds no mutex while it
 * calls its VFS or its progress handler, unless connections share a cache.
 */
#include <sys/mman.h>
#include <sys/resource.h>

#include "core/backend/io_plain.h"
#include "core/sched/sanitizer.h"
#include "core/stack/context.h"
#include "db/sqlite/internal.h"

#ifdef SKEIN_VALGRIND
#include <valgrind/valgrind.h>
#endif

#define GUARD_BYTES ((size_t)1 << 20)
#define STACK_BYTES ((size_t)8 << 20) /* as much as a helper thread has */

struct sqlite_task {
    struct context own, caller;
    char *mapping;
    unsigned tool_id;
    int64_t (*work)(void *arg); /* NULL between calls */
    void *arg;
    int64_t result;
    uint64_t until_ns;
};

/* The task that is running on this thread, if that is a shard. A task may change its thread at
 * every switch, so no function may use this variable both before and after one. */
static __thread struct sqlite_task *on_shard;

static void
serve_calls(void *arg)
{
    struct sqlite_task *task = arg;
    context_entered(&task->caller);
    for (;;) {
        skein_assert(task->work);
        task->result = task->work(task->arg);
        task->work = NULL;
        context_switch(&task->own, &task->caller, false);
    }
}

static bool
is_limited(int resource)
{
    struct rlimit limit;
    return getrlimit(resource, &limit) < 0 || limit.rlim_cur != RLIM_INFINITY;
}

struct sqlite_task *
db_sqlite_task_open(void)
{
#ifdef CONTEXT_UCONTEXT
    return NULL; /* swapcontext would carry the shard's signal mask to the helper thread */
#endif
    /* The program's own sanitizer would not learn of the move. An untouched stack counts fully
     * against these limits. */
    if (sanitizer_present || is_limited(RLIMIT_AS) || is_limited(RLIMIT_DATA))
        return NULL;
    char *mapping =
        mmap(NULL, GUARD_BYTES + STACK_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (mapping == MAP_FAILED)
        return NULL;
    char *low = mapping + GUARD_BYTES;
    if (mprotect(low, STACK_BYTES, PROT_READ | PROT_WRITE) < 0) {
        munmap(mapping, GUARD_BYTES + STACK_BYTES);
        return NULL;
    }
#ifdef MADV_NOHUGEPAGE
    (void)madvise(low, STACK_BYTES, MADV_NOHUGEPAGE);
#endif
    struct sqlite_task *task = mem_zalloc(sizeof(*task));
    task->mapping = mapping;
    context_init(&task->own, low, STACK_BYTES, serve_calls, task);
#ifdef SKEIN_VALGRIND
    task->tool_id = VALGRIND_STACK_REGISTER(low, low + STACK_BYTES);
#endif
    return task;
}

void
db_sqlite_task_close(struct sqlite_task *task)
{
    if (!task)
        return;
    skein_assert(!task->work);
#ifdef SKEIN_VALGRIND
    VALGRIND_STACK_DEREGISTER(task->tool_id);
#endif
    context_deinit(&task->own);
    context_forget_stack(task->mapping + GUARD_BYTES, STACK_BYTES);
    munmap(task->mapping, GUARD_BYTES + STACK_BYTES);
    mem_free(task);
}

static __attribute__((noinline)) void
enter(struct sqlite_task *task)
{
    context_init_self(&task->caller);
    context_switch(&task->caller, &task->own, false);
}

bool
db_sqlite_task_begin(struct sqlite_task *task, int64_t (*work)(void *arg), void *arg,
                     int64_t *out_result, uint64_t until_ns)
{
    skein_assert(!task->work && !on_shard);
    task->work = work;
    task->arg = arg;
    task->until_ns = until_ns;
    on_shard = task;
    enter(task);
    on_shard = NULL;
    *out_result = task->result;
    return !task->work;
}

int64_t
db_sqlite_task_finish(struct sqlite_task *task)
{
    skein_assert(task->work && !on_shard);
    enter(task);
    skein_assert(!task->work); /* it leaves only the shard */
    return task->result;
}

__attribute__((noinline)) void
db_sqlite_leave_shard(void)
{
    struct sqlite_task *task = on_shard;
    if (task)
        context_switch(&task->own, &task->caller, false);
}

bool
db_sqlite_is_on_shard(void)
{
    return on_shard != NULL;
}

void
db_sqlite_leave_shard_if_late(void)
{
    if (on_shard && plain_monotonic_ns() >= on_shard->until_ns)
        db_sqlite_leave_shard();
}
