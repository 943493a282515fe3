/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_SCHED_WATCHDOG_H
#define CORE_SCHED_WATCHDOG_H

#include <stdatomic.h>
#include <stdint.h>

#include "skein/list.h"

/*
 * A shard that is blocked on a lock or in a system call cannot report its own stall, or react to a
 * shutdown signal. So while a process has shards, a watchdog thread checks twice a second that
 * their event loops advance. That thread takes no backtraces, because the signal needed for one
 * would make sleep or poll return early. core/process/watchdog.c implements this.
 */

struct skein_log_sink;
struct skein_shard;

/* The watchdog's record of one shard. */
struct watchdog_entry {
    /* The shard stores the time at which its turn began, and 0 between turns. */
    _Atomic uint64_t turn_ns;

    /* These are constant while the shard is watched. */
    const struct skein_shard *shard;
    struct skein_log_sink *const *sink;
    long thread_id;

    /* The watchdog's lock guards these. */
    struct skein_list link;
    uint64_t seen_turn_ns;
    uint64_t stuck_ns;  /* for how long the watchdog has seen that same turn */
    uint64_t slept_ns;  /* the part of that in which the thread was not runnable */
    uint64_t report_ns; /* the value of `stuck_ns` at which the next report is due */
};

/* watchdog_add, watchdog_remove - begin and end watching @shard, on the thread that runs it. */
void watchdog_add(struct watchdog_entry *entry, const struct skein_shard *shard);
void watchdog_remove(struct watchdog_entry *entry);

/* watchdog_without_pause - how much of the last @ns of real time the process has not spent paused,
 * as by SIGSTOP or by its virtual machine. It is for rare reports, and runs on any thread. */
uint64_t watchdog_without_pause(uint64_t ns);

/*
 * watchdog_limit_shutdown - for a program whose signals Skein handles: once SIGTERM or SIGINT has
 * arrived, end the process if a shard stays in one turn for @timeout_ns. In a turn that began after
 * the signal, only sleeping counts. A @timeout_ns of 0 turns the limit off.
 */
void watchdog_limit_shutdown(uint64_t timeout_ns);
/*
 * watchdog_note_signal - tell the watchdog that signal @number has arrived. The watchdog sees only
 * pending signals by itself, so call this after consuming a signal. It is safe in a signal handler.
 */
void watchdog_note_signal(int number);

#endif
