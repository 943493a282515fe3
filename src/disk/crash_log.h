/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_CRASH_LOG_H
#define DISK_CRASH_LOG_H

#include <stdatomic.h>

#include "core/fiber/crash.h"

/*
 * The file `crash` of a data directory records how the last process ended. This process reads it at
 * the start, and records its own crash there (docs/design/recovery.md). If the file
 * cannot be used, the node runs without it. After crash_log_attach, any shard may call these
 * functions.
 */

#define CRASH_LOG_NAME "crash"
#define CRASH_STACK_BYTES 1024

struct crash_log;

/* crash_log_open - create an empty crash log that has no file yet. It does not suspend. */
struct crash_log *crash_log_open(void);
/* crash_log_attach - read the file in @dir, whose lock the caller holds, and map it. A missing file
 * is created only if @creates is set. A second call does nothing. Suspends. */
void crash_log_attach(struct crash_log *log, const char *dir, bool creates);
/* crash_log_close - @log may be NULL. Suspends. */
void crash_log_close(struct crash_log *log);

/* crash_log_build - a number that differs between two builds of the program. */
uint64_t crash_log_build(const struct crash_log *log);
/* crash_log_record - where a crash of this process is recorded; NULL without a file. */
struct crash_record *crash_log_record(struct crash_log *log);
/* crash_log_slot - where the calling shard records the log entry that it is applying; NULL without
 * a file. */
volatile struct crash_entry *crash_log_slot(struct crash_log *log);

/* How the last process ended, if it was applying a log entry at that time. */
struct crash_death {
    struct crash_entry entry;
    uint64_t id; /* never 0, and different for each death */
    uint64_t build;
    bool is_crash; /* if false, the process may have been killed for an unrelated reason */
    const char *cause, *command; /* `command` may be empty */
};
/* crash_log_death - whether the last process ended while it applied an entry of this Raft group. */
bool crash_log_death(const struct crash_log *log, uint64_t lineage, uint32_t group,
                     struct crash_death *out_death);

/* The last crash in this directory, however long ago. Its texts are printable ASCII. */
struct crash_report {
    struct crash_record record;
    uint64_t count; /* of all crashes */
    char stack[CRASH_STACK_BYTES];
};
/* crash_log_last - the last crash in this directory, or NULL if there was none. *@out_is_new tells
 * whether that crash ended the process immediately before this one. */
const struct crash_report *crash_log_last(const struct crash_log *log, bool *out_is_new);

/* crash_log_halted - the counter of the node's replicas that have halted at a fatal entry. The
 * replicas update it, so that a search for halted replicas can be skipped while it is 0. */
atomic_uint *crash_log_halted(struct crash_log *log);

#endif
