/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_CRASH_H
#define CORE_CRASH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * The record that a crashing process leaves behind (docs/design/recovery.md). The records
 * are stored in a mapped file (disk/crash_log.h), so changing these structs needs a new version of
 * that file's format.
 */

#define CRASH_FRAME_COUNT_MAX 24
#define CRASH_CAUSE_BYTES 200

/* The position of a command in a Raft log. */
struct crash_entry {
    uint64_t lineage;     /* identifies the Raft cluster; derived from its id */
    uint64_t index, term; /* index is 0 if there is no entry */
    uint32_t group;       /* the Raft group: the root's or a partition's */
    uint32_t ordinal;     /* the command's position within its entry */
};

/* An address, in a form that outlives the process. */
struct crash_frame {
    char object[32]; /* the file's base name; empty for the program */
    uint64_t offset;
};

/* A record never holds a command's arguments. A string is empty if its value is unknown. */
struct crash_record {
    uint64_t wall_ms; /* 0: there is no record */
    struct crash_entry entry;
    uint32_t has_group;   /* entry.group is valid, even without an entry */
    uint32_t origin_node; /* the node that forwarded the request, or 0 */
    char cause[CRASH_CAUSE_BYTES];
    char fiber[32], command[40];
    char script[48]; /* the script's digest, or a function's name */
    char user[72], client[64];
    uint64_t frame_count;
    struct crash_frame frames[CRASH_FRAME_COUNT_MAX];
};

/*
 * Describes what a fiber is working on, for crash records. Both functions run in a signal handler,
 * so they must not allocate.
 */
struct crash_activity {
    void (*describe)(const void *subject, struct crash_record *record);
    /* Returns the record of the subject's node. If the function or its result is NULL, the record
     * that was passed to crash_watch is used.
     */
    struct crash_record *(*find_record)(const void *subject);
    const void *subject; /* the argument of both functions; NULL if there is nothing to report */
};

/*
 * crash_set_activity - set the calling fiber's activity, or clear it with NULL.
 * **Returns** the previous activity.
 */
struct crash_activity *crash_set_activity(struct crash_activity *activity);

struct skein_waitq;
/* crash_describe_waiter - add the activity of the first fiber that waits on @queue, if any. */
void crash_describe_waiter(const struct skein_waitq *queue, struct crash_record *record);

/*
 * crash_watch - from now on a fatal signal fills @record, unless the program handles that signal
 * itself. A process watches at most one record, and in the simulator this does nothing.
 * crash_unwatch stops watching.
 */
void crash_watch(struct crash_record *record);
void crash_unwatch(struct crash_record *record);

/* crash_note - fill the record as a crash here would, for a process that is about to exit. */
void crash_note(const char *cause);
/*
 * crash_on_signal - fill the record from a handler of the signal @number. @machine is the handler's
 * third argument.
 * **Returns** false if there is no record to fill.
 */
bool crash_on_signal(int number, void *machine);

/*
 * crash_format - append " in Raft group 0 at entry 57 while running sort ..." to the string @out.
 * Unknown parts are left out.
 */
void crash_format(const struct crash_record *record, char *out, size_t out_bytes);
/*
 * crash_format_stack - write the record's backtrace as symbol_list does. Unless @is_same_build, it
 * gives only objects and offsets.
 */
void crash_format_stack(const struct crash_record *record, bool is_same_build, char *out,
                        size_t out_bytes);

#endif
