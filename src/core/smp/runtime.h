/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_RUNTIME_H
#define CORE_RUNTIME_H

#include <pthread.h>
#include <sched.h>

#include "base/have.h"
#include "core/backend/thread.h"
#include "core/sched/internal.h"
#include "core/smp/mailbox_port.h"
#include "core/smp/placement.h"
#include "skein/log.h"

/*
 * The state of one run of a program with many shards, which skein_runtime_run keeps on its stack,
 * and the operating system calls that the run needs (runtime_thread.c).
 *
 * A meeting is a rendezvous of all the run's threads (launch_meet). `rc` and `why` describe the
 * first failure. They are written under `lock`, and read after a meeting, when no thread writes
 * them any more.
 */

struct launch;

struct launch_shard {
    struct launch *launch;
    unsigned index;
    struct placement_cpu cpu;
    int memory_node;  /* -1: no binding */
    pthread_t thread; /* unused for shard 0, which runs on the calling thread */
    bool has_thread;
    struct skein_stack_pool *stacks;
    struct skein_backend *backend;
    struct skein_shard *shard;
    struct shard_port *port;
    struct skein_log_sink log; /* unused for shard 0; `write` is NULL if there is no sink */
    struct skein_waitq changed;
    bool stop;
    bool end;
};

struct launch {
    const struct skein_runtime_options *options;
    int (*main_fn)(void *arg);
    void *main_arg;
    int result;
    unsigned count;
    struct launch_shard *shards;
    struct skein_runtime *runtime;
    bool pin;
    const struct thread_affinity *unpinned; /* the calling thread's affinity before the run */
    uint64_t idle_poll_ns;
    bool polls_under_load; /* see poll_budget.h */
    unsigned quiet_count;  /* how many shards have stopped their work; only shard 0 uses it */
    pthread_mutex_t lock;  /* protects the fields below */
    pthread_cond_t met;
    unsigned meeting_count; /* the threads that take part in a meeting; 0 until known */
    unsigned arrived_count;
    uint64_t meeting; /* counts meetings */
    int rc;
    char *why;
};

/* ---- runtime_main.c: no call to the operating system ---- */
/*
 * launch_main_first, launch_main_other - the main functions of shard 0 and of the other shards.
 * @arg is the struct launch_shard, whose launch, index, port and changed must be set.
 */
int launch_main_first(void *arg);
int launch_main_other(void *arg);
/*
 * launch_send_rest - after the shard's loop has ended, send the items that remain in its mailbox
 * batches.
 */
void launch_send_rest(struct launch_shard *mine);
/* launch_drain - run port_drain on the shard's thread, after all shards have stopped. */
void launch_drain(struct launch_shard *mine);

/* ---- runtime_thread.c ---- */
/* launch_meet - wait until all threads of the run have come here. */
void launch_meet(struct launch *launch);
/*
 * launch_pin - pin the calling thread to @cpu and, if @memory_node >= 0, prefer that NUMA node for
 * its memory.
 * **Returns** 0 or -errno.
 */
int launch_pin(struct placement_cpu cpu, int memory_node) SKEIN_MUST_CHECK;

/* launch_idle_poll_ns - the longest window of idle polling that suits this machine. */
uint64_t launch_idle_poll_ns(void);
/* launch_preempted_count - return how often the calling thread has been preempted. */
uint64_t launch_preempted_count(void);
/* launch_yield - let another thread that is ready have this processor. */
void launch_yield(void);

#endif
