/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_CRASH_LOG_H
#define DISK_CRASH_LOG_H

#include <stdatomic.h>

#include "core/fiber/crash.h"

/*
 * The file `crash` of a data directory: how the last process ended, and the place where this one
 * says so in turn (docs/design/0080-fatal-entries.md). A node serves without it if the file cannot
 * be used. After crash_log_attach, any shard may call these functions.
 */

#define CRASH_LOG_NAME "crash"
#define CRASH_STACK_BYTES 1024

struct crash_log;

/* crash_log_open - a log without a file, which knows nothing. It does not suspend. */
struct crash_log *crash_log_open(void);
/* crash_log_attach - read the file in @dir, whose lock the caller holds, and map it. Without
 * @creates, a missing file stays so. A second call does nothing. Suspends. */
void crash_log_attach(struct crash_log *log, const char *dir, bool creates);
/* crash_log_close - @log may be NULL. Suspends. */
void crash_log_close(struct crash_log *log);

/* crash_log_build - a number that differs between two builds of the program. */
uint64_t crash_log_build(const struct crash_log *log);
/* crash_log_record - where a crash of this process is recorded; NULL without a file. */
struct crash_record *crash_log_record(struct crash_log *log);
/* crash_log_slot - where the calling shard names the entry that it applies; NULL without a file. */
volatile struct crash_entry *crash_log_slot(struct crash_log *log);

/* The end of the last process, at an entry. */
struct crash_death {
    struct crash_entry entry;
    uint64_t id; /* never 0, and different for each death */
    uint64_t build;
    bool is_crash; /* otherwise it may have been killed for a reason of somebody else's */
    const char *cause, *command; /* the second may be empty */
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
/* crash_log_last - NULL if there was none. @out_is_new: it ended the process before this one. */
const struct crash_report *crash_log_last(const struct crash_log *log, bool *out_is_new);

/* crash_log_halted - the number of the node's replicas that have halted at a fatal entry. The
 * replicas keep it, so that nobody needs to visit them all while it is 0. */
atomic_uint *crash_log_halted(struct crash_log *log);

#endif
