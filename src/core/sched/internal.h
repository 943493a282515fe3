/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_INTERNAL_H
#define CORE_INTERNAL_H

#include "core/backend.h"
#include "core/stack/context.h"
#include "core/stack/exceptions.h"
#include "core/owner.h"
#include "core/sched/group.h"
#include "skein/fiber.h"
#include "core/sched/sanitizer.h"
#include "core/stack/stack.h"
#include "core/sched/timer.h"
#include "core/sched/watch.h"

/*
 * The internals that the files of core share: the structs of a shard and a fiber, and parking.
 *
 *      fiber_ready                              runs, in FIFO order
 *   parked ------------------------> ready ------------------------> running
 *      ^   fiber_interrupt (timer, cancel):                             |
 *      |   the park's own handler decides            fiber_park         |
 *      +----------------------------------------------------------------+
 *
 * A wake-up takes the fiber off its queue and disarms its timer. So if a wake-up, a deadline and a
 * cancellation coincide, the first one takes effect and the others do nothing.
 */

#define FIBER_MAGIC 0x736b66696265723full
#define SHARD_MAGIC OBJECT_MAGIC(OBJECT_shard)

enum fiber_state { FIBER_READY, FIBER_RUNNING, FIBER_PARKED, FIBER_DONE };

/*
 * The fields that a wake-up touches come first and fill two cache lines. With a thousand
 * connections that wake in turn, a fiber's data is no longer in the L1 cache when it wakes.
 */
struct skein_fiber {
    struct skein_list link; /* in the ready list, or in the queue it is parked on */
    uint64_t magic;
    struct skein_shard *shard;
    struct skein_group *group;
    enum fiber_state state;
    int saved_errno;
    uint32_t shield_depth;
    bool cancelled;
    /* The handler that a parked fiber's deadline (-SKEIN_ETIMEDOUT) or cancellation
     * (-SKEIN_ECANCELED) calls.
     */
    void (*interrupt)(struct skein_fiber *fiber, int reason);
    void *interrupt_arg;
    uint64_t deadline_ns; /* the earliest of the pushed deadlines and the scope's */
    struct context context;
    struct skein_timer_node timer;
    struct skein_list scope_link;
    struct skein_list shard_link;
    struct skein_scope *scope;
    struct core_stack *stack;
    const char *name;
    void (*fn)(void *arg);
    void *arg;
    struct skein_deadline *deadlines; /* the innermost pushed deadline */
    struct skein_span *span;          /* the current span (core/trace/trace.h) */
    struct trace_stages *stages;      /* set by trace_watch_stages */
    struct fiber_local *locals;       /* fiber-local values, newest first */
    /* The tail of `locals` that this fiber may only read (fiber/request.h). */
    struct fiber_local *outer_locals;
    struct skein_fiber *host;        /* the fiber whose stack holds this fiber's scope, or NULL */
    uint32_t hosted_count;           /* how many fibers have this fiber as their host */
    uint32_t mutex_count;            /* how many struct skein_mutex it holds */
    struct failures *failures;       /* NULL outside a request (core/failure.h) */
    struct crash_activity *activity; /* for crash reports (core/fiber/crash.h) */
    struct fiber_sanitizer sanitizer;
};

#ifdef CONTEXT_TAIL
_Static_assert(offsetof(struct skein_fiber, timer) + sizeof(struct skein_list) == 128,
               "what a wake-up touches fills two lines");
#endif
_Static_assert(sizeof(struct skein_fiber) <= STACK_ROOM_BYTES, "a fiber's record fits its room");

#define SHARD_OP_KINDS (BACKEND_WATCH_READ + 1)
/* A bit set of the kinds of op whose result is a number of bytes. */
#define SHARD_OP_MOVES_BYTES                                                                    \
    (UINT64_C(1) << BACKEND_READ | UINT64_C(1) << BACKEND_WRITE | UINT64_C(1) << BACKEND_RECV | \
     UINT64_C(1) << BACKEND_SEND | UINT64_C(1) << BACKEND_SEND_FILE |                           \
     UINT64_C(1) << BACKEND_SPLICE)
_Static_assert(SHARD_OP_KINDS <= 64, "a bit for each kind");

/*
 * The things other than ops that a fiber may wait for. Their metric labels are in shard_metrics.c.
 */
enum wait_kind {
    WAIT_ABORT,
    WAIT_BARRIER,
    WAIT_CHANNEL,
    WAIT_COND,
    WAIT_FUTURE,
    WAIT_GATE,
    WAIT_MUTEX,
    WAIT_ONCE,
    WAIT_READ_AHEAD,
    WAIT_RWLOCK,
    WAIT_SEMAPHORE,
    WAIT_WAITGROUP,
    WAIT_WRITE_BEHIND,
    WAIT_KINDS
};

struct wait_stats {
    uint64_t count;   /* waits that have begun */
    uint64_t gave_up; /* ended by a deadline or a cancellation */
    uint64_t ns;      /* the total time of finished waits, by the coarse clock */
    uint32_t waiting; /* fibers that are waiting now */
};

struct shard_stats {
    uint64_t switches, turns, spawns, timers_fired;
    uint64_t ops[SHARD_OP_KINDS], op_errors[SHARD_OP_KINDS];
    struct wait_stats waits[WAIT_KINDS];
    uint64_t futures_made, futures_failed, futures_live;
    uint64_t children_started, children_failed, children_live, signals;
    uint64_t op_bytes[SHARD_OP_KINDS]; /* only for the kinds in SHARD_OP_MOVES_BYTES */
    uint64_t opened_ns, sleep_ns;
};

/* The shard's scheduling groups and their ready fibers (core/sched/run_queue.h). */
struct shard_sched {
    struct skein_group *single; /* the only scheduling group, or NULL if there are several */
    struct skein_group *normal;
    struct skein_group *spawn_in;  /* the next spawned fiber's group; NULL: the spawner's */
    struct skein_group *submit_in; /* the group of the op being submitted; NULL: the fiber's */
    /* The group to which the running fiber has switched in this run, or NULL. */
    struct skein_group *switched_to;
    uint64_t charged_until_ns; /* groups have been charged for the processor up to this time */
    struct group_level level;  /* the top-level groups; unused while `single` is set */
    struct skein_list groups;
    uint32_t group_count, group_count_max, id_next;
};

struct skein_shard {
    uint64_t magic;
    struct skein_backend *backend;
    struct skein_stack_pool *stacks;
    uint32_t fiber_count_max; /* 0 once the shard of a runtime has finished */
    uint32_t fiber_count;
    struct shard_sched sched;
    struct shard_watch watch;
    struct skein_list fibers; /* all live fibers */
    struct timer_wheel timers;
    uint64_t coarse_now_ns; /* cached by skein_coarse_now_ns; 0 until it is read in this turn */
    /*
     * The random offset of this shard's housekeeping deadlines (core/housekeeping.h), or 0 until it
     * is first used.
     */
    uint64_t phase_ns;
    struct skein_fiber *running;
    struct context scheduler;
    int *errno_at; /* the thread's errno */
    /*
     * The thread's record of the C++ exceptions in progress. It is empty while the scheduler runs.
     */
    struct exceptions *exceptions;
    const char *suspend_forbidden;          /* see owner_forbid_suspending */
    struct skein_list holds;                /* the open objects, as a list of struct owner_hold */
    struct skein_timer_node leftover_timer; /* armed by owner_check_holds */
    struct skein_scope main_scope;          /* holds only the main fiber */
    struct skein_scope root_scope;          /* returned by skein_shard_scope */
    int (*main_fn)(void *arg);
    void *main_arg;
    int main_result;
    bool started;
    struct chaos_state *chaos;     /* NULL without chaos scheduling (core/sched/chaos.h) */
    struct skein_list future_work; /* futures to deliver or to free: core/sync/future.h */
    bool future_working;
    uint32_t future_depth; /* how many callbacks of complete futures are nested */
    uint64_t stall_ns;
    struct shard_stats stats;
    struct skein_metrics *metrics;
    struct io_limiter *io;   /* NULL: disk I/O is not rate-limited */
    struct shard_port *port; /* NULL: no other shards (core/smp/mailbox_port.h) */
    struct pool *pool;       /* NULL: nothing was allocated yet (core/mem/heap.h) */
    struct tracer *tracer;   /* NULL: no traces are exported (core/trace/trace.h) */
    struct msg_shard *msg;   /* NULL: no messaging socket is open (msg/socket.h) */
    /* NULL until the first gRPC call (rpc/metrics.c). */
    struct rpc_metrics *rpc_metrics;
    void (*close_rpc_metrics)(struct rpc_metrics *metrics);
    struct skein_list net_guards;     /* zeroed until its first use (net/guard.c) */
    struct token_cache *token_caches; /* one for each node (node/token/cache.h) */
};

/* shard_count_result - add the result of @op to the statistics of the shard that submitted it. */
static inline void
shard_count_result(struct skein_shard *shard, const struct backend_op *op)
{
    if (op->result > 0 && (SHARD_OP_MOVES_BYTES >> op->kind & 1))
        shard->stats.op_bytes[op->kind] += (uint64_t)op->result;
    else if (op->result < 0)
        shard->stats.op_errors[op->kind] += op->result != -SKEIN_ECANCELED;
}

/* The thread's shard; skein_shard_current returns it. */
extern __thread struct skein_shard *shard_current;

/* shard_set_current - make @shard the thread's current shard, and return the previous shard. */
struct skein_shard *shard_set_current(struct skein_shard *shard);

/*
 * shard_metrics_open - create the shard's metrics registry, and register the shard's own metrics
 * (shard_metrics.c).
 */
void shard_metrics_open(struct skein_shard *shard);

/* fiber_spawn - as skein_spawn, on @shard. */
int fiber_spawn(struct skein_shard *shard, struct skein_scope *scope, const char *name,
                void (*fn)(void *arg), void *arg,
                enum skein_stack_class stack_class) SKEIN_MUST_CHECK;
/* fiber_end - clean up a fiber whose function has returned. It runs on the scheduler's stack. */
void fiber_end(struct skein_fiber *fiber);
/* fiber_drop - take a live fiber out of the shard; its stack goes back to the pool. */
void fiber_drop(struct skein_fiber *fiber);
/* fiber_cancel - like skein_scope_cancel, for a single fiber. */
void fiber_cancel(struct skein_fiber *fiber);
/* scope_enter - append @fiber to the fibers of @scope. */
void scope_enter(struct skein_scope *scope, struct skein_fiber *fiber);
/* scope_leave - remove @fiber from its scope, and wake the joiner if it was the last. */
void scope_leave(struct skein_fiber *fiber);
/* fiber_locals_destroy - run the destructors of the running fiber's own fiber-local values. */
void fiber_locals_destroy(struct skein_fiber *fiber);
/*
 * fiber_park - suspend the running fiber until fiber_ready is called. If there is a wait queue, the
 * caller has put fiber->link on it. @interrupt is called at the deadline and on cancellation, at
 * most once for each. The deadlines that the fiber has pushed apply too.
 * **Returns** the result that was passed to fiber_ready.
 */
int fiber_park(uint64_t deadline_ns, void (*interrupt)(struct skein_fiber *fiber, int reason),
               void *interrupt_arg);
/* fiber_park_alone - like fiber_park, but ignores the fiber's own deadlines. */
int fiber_park_alone(uint64_t deadline_ns, void (*interrupt)(struct skein_fiber *fiber, int reason),
                     void *interrupt_arg);
/*
 * fiber_park_counted - like fiber_park, and counts the wait in the shard's metrics. It is called
 * only when the fiber really has to wait, so for a lock the count measures contention.
 */
int fiber_park_counted(enum wait_kind kind, uint64_t deadline_ns,
                       void (*interrupt)(struct skein_fiber *fiber, int reason),
                       void *interrupt_arg) SKEIN_MUST_CHECK;
/* wait_counted - like skein_wait, and counts the wait in the shard's metrics. */
int wait_counted(struct skein_waitq *q, enum wait_kind kind, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/*
 * fiber_ready - move a parked fiber from its wait queue to the run queue. Its fiber_park returns
 * @result.
 */
void fiber_ready(struct skein_fiber *fiber, int result);
/* fiber_not_interruptible - an interrupt handler that lets the wait go on. */
void fiber_not_interruptible(struct skein_fiber *fiber, int reason);

/*
 * fiber_run - run a ready fiber until it parks, yields or ends. It is inline, because switches are
 * cheapest when no call or return lies between them. Unless the fiber has ended, shard->running
 * still points to it afterwards. The caller clears that field after the last fiber that it runs.
 */
static inline void
fiber_run(struct skein_shard *shard, struct skein_fiber *fiber)
{
    skein_assert(fiber->state == FIBER_READY);
    fiber->state = FIBER_RUNNING;
    shard->running = fiber;
    *shard->errno_at = fiber->saved_errno;
    if (__builtin_expect(sanitizer_present, 0))
        sanitizer_resume(shard, fiber);
    else
        context_resume(&shard->scheduler, &fiber->context);
    fiber = shard->running;
    skein_assert(fiber->magic == FIBER_MAGIC);
    if (shard->watch.skip_count && --shard->watch.skip_count == 0)
        watch_read_clock(shard, fiber->name);
    if (fiber->state == FIBER_DONE) {
        shard->running = NULL;
        fiber_end(fiber);
    }
}

/*
 * fiber_suspend_slowly - the slow path of fiber_suspend, for when suspending is forbidden or a C++
 * exception is being handled.
 */
__attribute__((cold)) int fiber_suspend_slowly(struct skein_fiber *fiber, bool ends);

/*
 * fiber_suspend - switch from the running fiber to its scheduler. When the fiber runs again, this
 * returns the result that was passed to fiber_ready. Call it as a tail call (see
 * core/stack/context.h).
 */
static inline __attribute__((always_inline)) int
fiber_suspend(struct skein_fiber *fiber, bool ends)
{
    struct skein_shard *shard = shard_current; /* faster than loading fiber->shard */
    fiber->saved_errno = *shard->errno_at;
    if (__builtin_expect((uintptr_t)shard->suspend_forbidden |
                             (uintptr_t)shard->exceptions->caught |
                             shard->exceptions->uncaught_count,
                         0))
        return fiber_suspend_slowly(fiber, ends);
    return context_suspend(&fiber->context, &shard->scheduler, ends);
}

static inline struct skein_shard *
shard_self(void)
{
    if (!shard_current)
        owner_needs_fiber();
    return shard_current;
}

static inline struct skein_fiber *
fiber_self(void)
{
    if (!shard_self()->running)
        owner_needs_fiber();
    return shard_current->running;
}

#endif
