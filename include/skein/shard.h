/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_SHARD_H
#define SKEIN_SHARD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * A shard is one thread's fiber scheduler, with its timers and its I/O backend. Most programs let
 * skein_runtime_run (skein/runtime.h) create their shards, and use only the clock functions of this
 * header.
 *
 * In each turn a shard runs its ready fibers and its due timers. When nothing is ready, it waits in
 * the backend until the next timer. skein_shard_run drives this loop. The simulator instead drives
 * many shards on one thread with skein_shard_turn, and the code on a shard sees no difference.
 *
 * Each thread has a current shard, on which the runtime's functions act.
 *
 * For tests, a struct skein_chaos in a shard's options runs fibers in a random order, suspends at
 * random in calls that are allowed to suspend, and can cancel the program at a chosen suspension.
 */

struct skein_backend;
struct skein_metrics;
struct skein_shard;
struct skein_stack_pool;

/*
 * Randomized scheduling, for tests. With a seed, ready fibers run in a random order, and calls that
 * are allowed to suspend sometimes do so needlessly. Code that relies on an unspecified order then
 * fails, reproducibly. Simulated shards stay deterministic.
 */
struct skein_chaos {
    uint64_t seed;             /* 0: the usual order */
    uint64_t cancel_at;        /* cancel main at the n-th suspension of any fiber; 0 means never */
    uint64_t suspension_count; /* the number of suspensions so far */
};

struct skein_shard_options {
    struct skein_backend *backend;   /* borrowed; outlives the shard */
    struct skein_stack_pool *stacks; /* borrowed; may serve several shards of one thread */
    uint32_t fiber_count_max;        /* 0: 65536; millions are fine, see skein_spawn */
    uint32_t group_count_max;        /* scheduling groups; 0: 256 */
    uint64_t stall_ns;               /* log longer turns; 0 means 25 ms, SKEIN_NEVER none */
    struct skein_chaos *chaos;       /* for tests; borrowed; NULL: none */
    uint64_t reserved[4];
};

#define SKEIN_SHARD_OPTIONS_INIT SKEIN_ZEROED

/* skein_shard_open - create a shard for this thread, without making it current. **Returns** 0. */
int skein_shard_open(struct skein_shard **out_shard,
                     const struct skein_shard_options *options) SKEIN_MUST_CHECK;

/*
 * skein_shard_start - spawn @main_fn as the shard's first fiber. After it returns, the fibers in
 * skein_shard_scope are cancelled and joined, and the shard is finished.
 */
void skein_shard_start(struct skein_shard *shard, int (*main_fn)(void *arg), void *arg);

/*
 * skein_shard_run - start the shard and run it until it is finished.
 * **Returns** the result of @main_fn.
 */
int skein_shard_run(struct skein_shard *shard, int (*main_fn)(void *arg), void *arg);

/*
 * skein_shard_turn - run ready fibers and due timers, and complete the I/O that has finished,
 * without ever waiting. It returns when nothing is left to do, or after about a millisecond of
 * work. The shard is current only during the call. With it, a shard runs inside another event loop
 * (examples/libuv/guest.c): call it once after skein_shard_start, and then whenever
 * skein_shard_descriptor is readable or the returned time has come. Open, turn and close the shard
 * and its backend on one thread.
 * **Returns** when to call it again at the latest, on CLOCK_MONOTONIC, or SKEIN_NEVER.
 */
uint64_t skein_shard_turn(struct skein_shard *shard);

/*
 * skein_shard_descriptor - get a descriptor that is readable when the shard needs a turn. Ask
 * before the first turn. The backend owns it: only poll it, and stop before the backend is closed.
 * **Returns** the descriptor; -EOPNOTSUPP in the simulator, and for the poll backend off Linux; or
 * -EMFILE.
 */
int skein_shard_descriptor(struct skein_shard *shard) SKEIN_MUST_CHECK;

/*
 * skein_shard_spawn - start @fn(@arg) as a fiber in skein_shard_scope, from the shard's thread but
 * outside a turn, such as from a callback of another event loop. It makes the descriptor readable,
 * and the fiber runs in the next turn. @name is borrowed.
 * **Returns** 0; -SKEIN_ECLOSED if the main function has returned; or an error of skein_spawn.
 */
int skein_shard_spawn(struct skein_shard *shard, const char *name, void (*fn)(void *arg),
                      void *arg) SKEIN_MUST_CHECK;

/* skein_shard_finished - check whether all fibers have ended, and if so get the result of main. */
bool skein_shard_finished(const struct skein_shard *shard, int *out_result);

/* skein_shard_close - free a finished shard. */
void skein_shard_close(struct skein_shard *shard);

/* skein_shard_current - get the thread's current shard, or NULL. */
struct skein_shard *skein_shard_current(void);

/* skein_shard_backend - get the current shard's backend. */
struct skein_backend *skein_shard_backend(void);

/* skein_now_ns - get the backend's monotonic time, which deadlines are measured in. */
uint64_t skein_now_ns(void);

/*
 * skein_boot_ns - get a monotonic time that keeps running while the machine is suspended. Its
 * origin differs from that of skein_now_ns.
 */
uint64_t skein_boot_ns(void);

/* skein_wall_ns - get the wall-clock time, in nanoseconds since 1970. */
uint64_t skein_wall_ns(void);

/* skein_entropy - fill @data with @count random bytes from the backend. */
void skein_entropy(void *data, size_t count);

/* skein_random - get a random 64-bit number from the backend. */
uint64_t skein_random(void);

/* skein_shard_metrics - get the current shard's metrics registry (skein/metrics.h). */
struct skein_metrics *skein_shard_metrics(void);

/* Units for every time whose name ends in `_ns`, as in skein_deadline_in(50 * SKEIN_MS). */
#define SKEIN_US UINT64_C(1000)
#define SKEIN_MS UINT64_C(1000000)
#define SKEIN_SECOND UINT64_C(1000000000)
#define SKEIN_MINUTE (60 * SKEIN_SECOND)

/* A deadline that never passes. */
#define SKEIN_NEVER UINT64_MAX
/* skein_deadline_in - get the deadline @delay_ns from now. It saturates at SKEIN_NEVER. */
uint64_t skein_deadline_in(uint64_t delay_ns);

/*
 * ---- stacks ----
 *
 * Stacks are pooled, and have a guard page below them. Each thread has one pool, which in the
 * simulator serves all nodes.
 */

/* Stack sizes. Only the pages that a stack has touched use memory. */
enum skein_stack_class {
    SKEIN_STACK_SMALL, /* 64 KiB: ordinary code */
    SKEIN_STACK_LARGE, /* 256 KiB: third-party libraries */
    SKEIN_STACK_TINY,  /* 16 KiB: millions of fibers, when address space matters */
    SKEIN_STACK_HUGE,  /* 8 MiB, like a thread: deep recursion and large local variables */
    SKEIN_STACK_CLASS_COUNT
};

/* How the guard page is installed. */
enum skein_stack_guard {
    SKEIN_STACK_GUARD_AUTO, /* MADV_GUARD_INSTALL (Linux 6.13), else as SPLIT */
    SKEIN_STACK_GUARD_SPLIT /* mprotect: two mappings a stack, within vm.max_map_count */
};

struct skein_stack_pool_options {
    enum skein_stack_guard guard;
    /* Free stacks per class that keep their pages. 0 means 1024, and more just after a burst. */
    uint32_t free_count_max;
    /* Record the deepest use and its fiber, at the cost of a system call and a scan whenever a
     * fiber ends. */
    bool measure;
    uint64_t reserved[4];
};

#define SKEIN_STACK_POOL_OPTIONS_INIT SKEIN_ZEROED

#define SKEIN_STACK_NAME_BYTES 32

struct skein_stack_stats {
    size_t used_count;                            /* by live fibers */
    size_t free_count;                            /* free, with their pages */
    size_t mapped_count;                          /* all, including those without pages */
    size_t mapped_bytes;                          /* of address space, guards included */
    size_t high_water_bytes;                      /* the deepest use; 0: not measured */
    char high_water_name[SKEIN_STACK_NAME_BYTES]; /* that fiber's name, truncated */
    uint64_t reserved[8];
};

/*
 * skein_stack_pool_open, skein_stack_pool_open_with - create a stack pool, with default or given
 * options.
 */
struct skein_stack_pool *skein_stack_pool_open(void);
struct skein_stack_pool *skein_stack_pool_open_with(const struct skein_stack_pool_options *options);

/* skein_stack_pool_close - free a pool whose stacks are no longer in use. */
void skein_stack_pool_close(struct skein_stack_pool *pool);

/* skein_stack_pool_stats - get a pool's statistics for one class of stacks. */
void skein_stack_pool_stats(const struct skein_stack_pool *pool, enum skein_stack_class stack_class,
                            struct skein_stack_stats *out_stats);

/* ---- helper threads ---- */

/*
 * skein_work - run @work(@arg) on a helper thread, and suspend until it returns. @work must not
 * touch the shard. In the simulator it runs on this thread, at a random instant.
 * Work queues for `helper_count` threads of the shard, which Skein does not need for its own I/O.
 * **Returns** the result of @work.
 */
int64_t skein_work(int64_t (*work)(void *arg), void *arg);

/*
 * skein_work_until - the same, but @work does not start once the fiber is cancelled or the deadline
 * has passed. Work that has started is waited for.
 * **Returns** the result of @work; -SKEIN_ECANCELED or -SKEIN_ETIMEDOUT if it has not run.
 */
int64_t skein_work_until(int64_t (*work)(void *arg), void *arg, uint64_t deadline_ns);

#ifdef __cplusplus
}
#endif

#endif
