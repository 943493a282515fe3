/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_PROCESS_BLOCKED_REPORT_H
#define CORE_PROCESS_BLOCKED_REPORT_H

#include "core/sched/watchdog.h"
#include "skein/log.h"

/* The facts that the watchdog thread collects about a blocked shard, in order to log them. */
struct blocked_report {
    struct skein_log_sink sink; /* `write` is NULL if no line is to be written */
    char fiber[64];
    char wait[64]; /* the kernel function in which the thread sleeps */
    long thread_id;
    uint64_t stuck_ns;
    bool ends_process;
};

/* blocked_report_is_runnable - whether the thread computes, or waits for a processor. */
bool blocked_report_is_runnable(long thread_id);

/* blocked_report_init - inspect the shard of @entry. It takes no lock and allocates nothing,
 * because the shard may hold any lock. */
void blocked_report_init(struct blocked_report *report, const struct watchdog_entry *entry);
/* blocked_report_log - write the report's log line. This blocks if the log does. */
void blocked_report_log(struct blocked_report *report);

#endif
