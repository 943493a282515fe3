/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_RUNTIME_H
#define SKEIN_RUNTIME_H

#include <stdbool.h>
#include <stdint.h>

#include "skein/call.h"
#include "skein/backend.h"
#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Run a program on one shard per core.
 *
 *     static int main_fiber(void *arg) { ... skein_call(1, work, &w, SKEIN_NEVER); ... return 0; }
 *
 *     struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
 *     char why[SKEIN_WHY_BYTES_MAX];
 *     int result;
 *     int rc = skein_runtime_run(&options, main_fiber, NULL, &result, why);
 *
 * Each shard is a thread pinned to its own processor. The calling thread becomes shard 0, and gets
 * its affinity back afterwards. Each shard allocates its stacks, backend and mailboxes on its own
 * thread, and so on its own NUMA node. The main function runs on shard 0, while the other shards
 * serve calls.
 *
 * **Placement.** Shards use the processors of the process's cpuset, or those in `cpus`. Whole cores
 * are used before second hardware threads. NUMA nodes are filled one by one, or in rotation with
 * `spread`.
 *
 * **Stopping.** After the main function returns, the shards stop from the highest down. Each
 * cancels and joins the fibers of skein_shard_scope. It then refuses new calls with -SKEIN_ECLOSED,
 * and cancels and joins the calls that it is running. Services are not stopped for you. Stop each
 * in the main function, or in a fiber of skein_shard_scope when that fiber is cancelled.
 *
 * **Logging.** Each shard gets a copy of the starting thread's log sink (skein/log.h), with its own
 * levels and rate limits, so the sink's write function is called from all threads. Without a sink,
 * warnings and errors go to standard error, except those about stalls. For silence, set a sink with
 * the level SKEIN_LOG_OFF.
 */

/*
 * Poll for up to 200 us on bare metal, or 2 ms on a virtual machine, where waking costs more.
 * Shards that are not pinned poll for up to 300 us, and only while they are busy for three quarters
 * of the time and get messages from each other. More shards than processors do not poll.
 */
#define SKEIN_IDLE_POLL_AUTO (UINT64_MAX - 1)
/* Never sleep, so that each shard uses a whole core. */
#define SKEIN_IDLE_POLL_ALWAYS UINT64_MAX

struct skein_runtime_options {
    unsigned shard_count; /* 0 means one per processor, if limits allow; at most 256 */
    const char *cpus;     /* such as "0-3,8"; NULL means the whole cpuset */
    bool pin;             /* pin each shard to its processor */
    bool spread;          /* rotate over NUMA nodes instead of filling each in turn */
    /* The longest that an idle shard polls before it sleeps; 0 disables polling. The actual window
     * adapts to how soon sleeps end, so an idle process uses no CPU. */
    uint64_t idle_poll_ns;
    uint32_t fiber_count_max;        /* per shard; 0 means 65536 */
    uint32_t group_count_max;        /* scheduling groups per shard; 0 means 256 */
    uint64_t stall_ns;               /* log longer turns; 0 means 25 ms, SKEIN_NEVER none */
    uint64_t memory_bytes_max;       /* per shard's heap (skein/memory.h); 0 means no limit */
    uint32_t call_count_max;         /* a group's calls that get fibers at once; 0 means 256 */
    uint32_t inbox_count_max;        /* queued posts from other threads; 0 means 1024 */
    enum skein_backend_kind backend; /* 0 means io_uring, or epoll if that is refused */
    uint64_t gather_ns;              /* see skein/backend.h; 0 means 40 us */
    unsigned helper_count;           /* per shard and kind of work, 1 to 64; 0 means 2 */
    bool measure_stacks;             /* export skein_stacks_high_water_bytes */
    const char *root;                /* for tests: a prefix for /sys and /proc, or NULL */
    uint64_t reserved[8];
};

#define SKEIN_RUNTIME_OPTIONS_INIT                                                              \
    {                                                                                           \
        0, NULL, true, false, SKEIN_IDLE_POLL_AUTO, 0, 0, 0, 0, 0, 0, SKEIN_BACKEND_AUTO, 0, 0, \
            false, NULL, SKEIN_ZEROED                                                           \
    }

/*
 * skein_runtime_run - start the shards, run @main_fn(@arg) in a fiber on shard 0, and stop them.
 * Call it on a thread that is not a shard; it returns when all shards have ended. @out_result
 * receives the result of @main_fn. @options, @out_result and @out_why may be NULL.
 * **Returns** 0, or one of these, with a message in @out_why and without running @main_fn:
 * - -SKEIN_EINVALID: an option is out of range.
 * - -EMFILE, -ENFILE: there are no descriptors for the backends.
 * - -EAGAIN: no more threads can be created.
 * - -ENOMEM: a limit on memory or locked memory is reached.
 * - -ENOSYS, -EPERM: no backend is available.
 */
int skein_runtime_run(const struct skein_runtime_options *options, int (*main_fn)(void *arg),
                      void *arg, int *out_result,
                      char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_runtime_self - get the current shard's runtime, for skein_thread_post and
 * skein_thread_call.
 */
struct skein_runtime *skein_runtime_self(void);

#ifdef __cplusplus
}
#endif

#endif
