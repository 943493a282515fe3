/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_WATCH_H
#define CORE_WATCH_H

#include <stdbool.h>
#include <stdint.h>

/*
 * The watch on a shard's thread detects a turn that takes far too long (core/sched/stall.h). It
 * must never interrupt a system call of the program, because sleep and poll would return early. So
 * it uses two mechanisms:
 *
 *   a timer on the thread's CPU time   Its signal (SIGURG) comes only while the thread computes,
 *                                      and records the backtrace. An idle shard is not woken.
 *   the coarse clock, after a fiber    It detects a fiber that blocked, and records only its name.
 *
 * The clock is read after every fiber, until WATCH_READS_MAX fibers have run within one clock tick.
 * It is then read only rarely until the next tick, so that a shard that switches very fast does not
 * pay for the readings.
 */

struct preempt;
struct skein_shard;
struct watch;

/* The part of the watch that is embedded in the shard. */
struct shard_watch {
    struct watch *watch; /* may be NULL */
    uint32_t skip_count; /* fibers until the clock is read again; 0: never */
    bool used_up;        /* this slice has used up its quota */
    uint64_t until_ns;   /* the slice's end; if 0, the first skein_should_yield sets it */
};

/*
 * watch_open - create a watch for the calling thread, which may serve several shards in turn.
 * Returns NULL if @stall_ns is SKEIN_NEVER, or under valgrind, where each turn would be a stall.
 * Reports lack backtraces if the program uses SIGURG itself, or if the system has no CPU-time
 * timers for threads.
 */
struct watch *watch_open(uint64_t stall_ns);
/* watch_close - free @watch, which may be NULL, on the thread that opened it. */
void watch_close(struct watch *watch);
/*
 * watch_preempt - return the preemption state that the watch's signal drives
 * (core/sched/preempt.h).
 */
struct preempt *watch_preempt(struct watch *watch);
/* watch_attach - give @shard its own watch, with metrics, until watch_detach. */
void watch_attach(struct skein_shard *shard);
void watch_detach(struct skein_shard *shard);
/* watch_begin, watch_end - call these around each turn. watch_end reports a stall. */
void watch_begin(struct skein_shard *shard);
void watch_end(struct skein_shard *shard);
/*
 * watch_read_clock - measure the time since the last reading. Call it when the fiber @name has just
 * run and skip_count has reached 0.
 */
void watch_read_clock(struct skein_shard *shard, const char *name);
/*
 * watch_is_reporting - whether a stall report is being logged right now. Such a log line depends on
 * real time, so it can differ between two runs of the same simulation.
 */
bool watch_is_reporting(const struct watch *watch);

/* watch_slice - start a new slice or turn, whose quota ends at @until_ns. */
static inline void
watch_slice(struct shard_watch *watch, uint64_t until_ns)
{
    watch->until_ns = until_ns;
    watch->used_up = false;
}

#endif
