/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_LOG_TIMER_H
#define REPLICA_LOG_TIMER_H

#include "skein/fiber.h"

/*
 * Timers in log time. A state machine sees no clock, so log time must move on when nobody writes.
 *
 * For each Raft group that the node leads and whose earliest timer has passed, one fiber submits a
 * command. It carries the new log time, and makes every member do a bounded amount of the work that
 * is due. While work remains, the fiber does not pause, and doubles the commands of a round for as
 * long as they are applied quickly. Otherwise rounds are LOG_TIMER_GAP_NS apart.
 *
 * The fiber looks every LOG_TIMER_CHECK_NS, and the machine wakes it for a timer that comes sooner.
 * A timer therefore fires one commit after its time, or LOG_TIMER_GAP_NS later if there are many,
 * and nothing is written while none is due.
 */

#define LOG_TIMER_CHECK_NS UINT64_C(100000000)
#define LOG_TIMER_GAP_NS UINT64_C(10000000)

struct log_timer;
struct replica;
struct wire_writer;

struct log_timer_ops {
    /* next_ms - the log time of the earliest timer, or UINT64_MAX. */
    uint64_t (*next_ms)(void *machine);
    /* set_alarm - the machine is to wake @alarm, which may be NULL, for a timer that is near. */
    void (*set_alarm)(void *machine, struct skein_waitq *alarm);
    /* put_command - append the command to submit. */
    void (*put_command)(struct log_timer *timer, struct wire_writer *out);
    /* Reads wait for a timer that is overdue (replica/request/internal.h). Any member may then
     * submit the command, and it may come early. */
    bool holds_reads;
    /* on_look - called before each round, also if this node does not lead. It may be NULL. */
    void (*on_look)(void *machine);
};

struct log_timer {
    const struct log_timer_ops *ops;
    struct replica *replica;
    uint32_t group_count; /* 1: @replica's alone; else the groups 0 to that of its process */
    uint64_t command_timeout_ns;
    uint32_t effort;    /* a round has 2^effort commands for each group; starts at 0 */
    uint64_t commit_ns; /* that the last round took */
    uint64_t work_ns;   /* the part of it in which this node applied the commands */
    struct skein_waitq alarm;
};

/* log_timer_run - the fiber's function, for a struct log_timer. It ends when it is cancelled. */
void log_timer_run(void *arg);
/* log_timer_run_machine - the same for a struct replica whose machine has `timer`. */
void log_timer_run_machine(void *arg);

#endif
