/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_PROCESS_H
#define SIM_PROCESS_H

#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/amount.h"
#include "sim/libc/hooks.h"
#include "sim/program/command.h"
#include "sim/program/image.h"
#include "sim/program/output.h"
#include "sim/world/world.h"
#include "skein/fiber.h"

/*
 * The process on a machine of skein/sim.h, which runs a program, a node_main or the workload.
 *
 * A program's life always ends by sim_process_doom. From then on nothing leaves the machine, and an
 * event at the same instant runs the exit handlers and discards the shards, outside of any fiber.
 */

#define SIM_NAME_BYTES 32

enum sim_end_kind { SIM_END_EXIT, SIM_END_QUICK_EXIT, SIM_END_CRASH, SIM_END_POWER_LOSS };

struct sim_exit_handler {
    void (*fn)(void *arg);
    void *arg;
};

/* The state that is reset at each start of the process. */
struct sim_life {
    uint64_t started_ns;
    struct sim_command command; /* a program may change its arguments */
    struct sim_array variables; /* of char *, as `environ` */
    struct sim_array exit_handlers, keys, devices;
    /* While the program's main runs outside Skein's runtime, there is no current shard, so that
     * main looks like a plain thread. The shard is saved here meanwhile. Otherwise this is NULL. */
    struct skein_shard *hidden_shard;
    jmp_buf *way_out; /* where to jump to stop code that runs on no fiber */
    enum sim_end_kind end;
    int status;

    uint64_t pending_signals, blocked_signals, handled_count;
    struct skein_waitq signalled;
    struct sigaction actions[NSIG];

    /* The time of the latest clock reading, which read_count counts repetitions of. */
    uint64_t read_ns;
    uint32_t read_count;
#ifdef __GLIBC__
    struct random_data generator;
    int32_t generator_state[32];
    struct drand48_data generator48;
#endif
};

struct sim_process {
    struct sim_host_process base; /* must be the first field */
    struct skein_sim *sim;
    struct sim_host *host;
    char name[SIM_NAME_BYTES];
    bool is_node;        /* false for the workload */
    bool simulates_libc; /* the clocks and the entropy of the C library follow the machine */
    uint32_t allowed;    /* bits of enum skein_sim_allowance */
    uint32_t shard_count;
    bool yields; /* skein_should_yield is true now and then */
    /* Called after a file operation that did not suspend. May be NULL. */
    void (*on_file_op)(struct sim_process *process, const struct backend_op *op);
    /* Carries out SIM_END_CRASH and SIM_END_POWER_LOSS. */
    void (*crash)(struct sim_process *process, bool power_loss);

    struct sim_image *image; /* NULL unless it runs a program */
    struct sim_life life;
    struct sim_output output;
    char **outer_variables;
    struct sim_event end_event, signal_event;
    struct sim_call calls[16]; /* the calls of this turn that must be reported */
    size_t call_count;
};

/* sim_process_init - initialize @process for @host, which must be down. The caller then sets the
 * fields up to `crash`. */
void sim_process_init(struct sim_process *process, struct sim_host *host);
/* sim_process_deinit - call this after the world has been closed. */
void sim_process_deinit(struct sim_process *process);

/* sim_process_start_program - start the host with a program's command line.
 * **Returns** false if the program cannot be loaded, with the cause in @out_why. */
bool sim_process_start_program(struct sim_process *process, const char *line,
                               char out_why[SKEIN_WHY_BYTES_MAX]);

static inline struct sim_process *
sim_process_current(void)
{
    return (struct sim_process *)stand_in;
}

/* sim_process_doom - end the process after this turn. Only the first call counts. */
void sim_process_doom(struct sim_process *process, enum sim_end_kind end, int status);
/* sim_process_halt - stop the calling code of a doomed process. It returns only in a callback of
 * the scheduler, such as a timer's. */
void sim_process_halt(struct sim_process *process);
_Noreturn void sim_process_exit(struct sim_process *process, enum sim_end_kind end, int status);
/* sim_process_call - call @fn on the machine, outside of its fibers. */
void sim_process_call(struct sim_process *process, void (*fn)(void *arg), void *arg);

/* sim_process_sleep - block the calling thread. **Returns** the time that was left if a signal
 * interrupted the sleep. */
uint64_t sim_process_sleep(struct sim_process *process, uint64_t ns);

/* ---- signals.c ---- */

/* sim_process_signal - send a signal to a program that is up. */
void sim_process_signal(struct sim_process *process, int number);
void sim_signals_deliver(struct sim_event *event);
void sim_signals_block(uint64_t signals, bool are_blocked);
int sim_signals_next(uint64_t signals, struct skein_signal *out_signal, uint64_t deadline_ns);

#endif
