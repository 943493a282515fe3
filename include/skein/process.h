/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_PROCESS_H
#define SKEIN_PROCESS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "skein/error.h"
#include "skein/fiber.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Signals, child processes, graceful shutdown and backtraces.
 *
 * In the simulator, only a machine that runs a whole program has signals, and none has children.
 * Graceful shutdown works everywhere.
 */

/* ---- signals, as events ---- */

struct skein_signals;

struct skein_signal {
    int number;
    pid_t sender; /* 0: the kernel */
};

/*
 * skein_signals_open - block the signals in @numbers, and deliver them as events instead. Call it
 * before the process starts other threads, which inherit the signal mask. SIGKILL, SIGSTOP and
 * signals raised by faults are not allowed. Use each signal in only one object at a time: of two
 * objects, only one would receive it, and closing either would unblock it.
 * **Returns** 0; -SKEIN_EINVALID for a bad number; -EMFILE; -ENOSYS in a simulated node_main.
 */
int skein_signals_open(struct skein_signals **out_signals, const int *numbers,
                       size_t count) SKEIN_MUST_CHECK;

/*
 * skein_signals_next - suspend until a signal arrives. Repeats of a pending signal are merged.
 * **Returns** 0; -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED.
 */
int skein_signals_next(struct skein_signals *signals, struct skein_signal *out_signal,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_signals_close - restore the previous handling of the signals. @signals may be NULL. */
void skein_signals_close(struct skein_signals *signals);

/* ---- child processes ---- */

struct skein_child;

enum skein_child_stream { SKEIN_CHILD_STDIN, SKEIN_CHILD_STDOUT, SKEIN_CHILD_STDERR };

enum skein_child_wiring {
    SKEIN_CHILD_NULL,    /* /dev/null */
    SKEIN_CHILD_INHERIT, /* this process's own stream */
    SKEIN_CHILD_PIPE,    /* skein_child_read, skein_child_write */
    SKEIN_CHILD_HANDLE   /* a descriptor of the caller's, borrowed for the call */
};

struct skein_child_options {
    const char *path;        /* the program; PATH is not searched */
    const char *const *argv; /* starts with its name and ends with NULL */
    const char *const *envp; /* NULL inherits the environment */
    const char *directory;   /* the working directory; NULL inherits it */
    enum skein_child_wiring streams[3];
    int handles[3];          /* for SKEIN_CHILD_HANDLE */
    bool group;              /* use a new process group, out of reach of the terminal's Ctrl-C */
    int parent_death_signal; /* sent when the starting thread exits; 0 means none */
    uint64_t reserved[8];
};

#define SKEIN_CHILD_OPTIONS_INIT SKEIN_ZEROED

/* How a child ended. */
struct skein_child_status {
    bool exited; /* true: `code` is the exit status; false: it is the fatal signal */
    int code;
    bool core_dumped;
    uint64_t reserved[4];
};

/*
 * skein_child_open_why - start a program, with default signal handling. It inherits no
 * close-on-exec descriptors, which include all of Skein's. Runs in a fiber. It does not suspend,
 * but blocks the thread for some 100 us until the program is loaded.
 * @out_why: NULL, or receives the cause of an error and its fix.
 * **Returns** 0; -ENOENT, -EACCES and the like for the program, its directory or a stream; -EAGAIN,
 * -EMFILE or -ENOMEM at a limit; -ENOSYS in the simulator.
 */
int skein_child_open_why(struct skein_child **out_child, const struct skein_child_options *options,
                         char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_child_pid - get the child's process id. */
pid_t skein_child_pid(const struct skein_child *child);

/*
 * skein_child_read - read 1 to @count bytes from an output @stream that is a pipe. Suspends.
 * **Returns** the number read; 0 once the child has closed it; -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED;
 * or -errno.
 */
ssize_t skein_child_read(struct skein_child *child, enum skein_child_stream stream, void *data,
                         size_t count, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_child_write - write all @count bytes to the child's input. Suspends.
 * **Returns** 0; -EPIPE if the input is closed; or another error as for skein_child_read.
 */
int skein_child_write(struct skein_child *child, const void *data, size_t count,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_child_end_input - close the child's input. A write in progress fails with -EPIPE. */
void skein_child_end_input(struct skein_child *child);

/*
 * skein_child_wait - suspend until the child has ended. Later calls give the same status at once.
 * **Returns** 0; -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED; -ECHILD if it has ended but its status is
 * lost, because SIGCHLD is ignored or other code has called wait(2).
 */
int skein_child_wait(struct skein_child *child, struct skein_child_status *out_status,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_child_kill - send a signal to the child, unless it has ended. The signal never reaches
 * another process that reuses the id.
 * **Returns** 0; -EPERM; -SKEIN_EINVALID for a bad signal.
 */
int skein_child_kill(struct skein_child *child, int number);

/*
 * skein_child_close - kill the child if it is still running, reap it, and free @child. It suspends
 * until the child is dead, even in a cancelled fiber. No other call on the child may be in
 * progress. @child may be NULL.
 */
void skein_child_close(struct skein_child *child);

/* ---- graceful shutdown ---- */

/*
 * Resources are stopped phase by phase, and concurrently within a phase.
 *
 * Each stop function runs in its own fiber, under its own deadline (skein_deadline_push), and is
 * cancelled at that deadline. If it has not returned a second later, it is stuck: the next phase
 * starts without it, and the process should exit without waiting. A function that notices its
 * deadline before it is cancelled, and returns -SKEIN_ETIMEDOUT, has failed and is not cut short.
 *
 * If the shard has no room for more fibers, the stop functions run one by one in the calling fiber,
 * each under its deadline. A stuck function cannot be detected then, and a cancellation of the
 * calling fiber cancels the function that is running.
 */
enum skein_shutdown_phase {
    SKEIN_SHUTDOWN_ACCEPTING,
    SKEIN_SHUTDOWN_DRAIN,
    SKEIN_SHUTDOWN_TIMERS,
    SKEIN_SHUTDOWN_METRICS,
    SKEIN_SHUTDOWN_SHARDS,
    SKEIN_SHUTDOWN_CLEAN_UP
};
#define SKEIN_SHUTDOWN_PHASES 6
#define SKEIN_SHUTDOWN_RESOURCES_MAX 64

enum skein_shutdown_outcome {
    SKEIN_SHUTDOWN_PENDING, /* its phase has not started */
    SKEIN_SHUTDOWN_DONE,
    SKEIN_SHUTDOWN_FAILED,    /* it returned the error in `result` */
    SKEIN_SHUTDOWN_CUT_SHORT, /* it was cancelled at its deadline, and returned */
    SKEIN_SHUTDOWN_STUCK      /* it never returned */
};

struct skein_shutdown_entry {
    const char *name;
    enum skein_shutdown_phase phase;
    enum skein_shutdown_outcome outcome;
    int result;
    uint64_t took_ns;
    uint64_t reserved[4];
};

struct skein_shutdown;

/* skein_shutdown_open - create an empty shutdown plan. */
struct skein_shutdown *skein_shutdown_open(void);

/*
 * skein_shutdown_add - add a resource to stop in @phase. @name must be a literal, and @timeout_ns
 * may be SKEIN_NEVER. @stop receives its deadline, and returns 0 or a negative code.
 * **Returns** 0; -SKEIN_EAGAIN at SKEIN_SHUTDOWN_RESOURCES_MAX.
 */
int skein_shutdown_add(struct skein_shutdown *shutdown, enum skein_shutdown_phase phase,
                       const char *name, uint64_t timeout_ns,
                       int (*stop)(void *arg, uint64_t deadline_ns), void *arg) SKEIN_MUST_CHECK;

/*
 * skein_shutdown_run - run all phases, once. It suspends and ignores cancellation.
 * **Returns** 0 if everything stopped; -SKEIN_ETIMEDOUT if something failed or was cut short;
 * -SKEIN_EBUSY if something is stuck, in which case its fiber still runs and you should call _exit.
 */
int skein_shutdown_run(struct skein_shutdown *shutdown) SKEIN_MUST_CHECK;

/*
 * skein_shutdown_entry - get the outcome of a resource, indexed in the order of adding.
 * **Returns** false if @index is past the end.
 */
bool skein_shutdown_entry(const struct skein_shutdown *shutdown, size_t index,
                          struct skein_shutdown_entry *out_entry);

/* skein_shutdown_phase_name - get a phase's name, for logs. */
const char *skein_shutdown_phase_name(enum skein_shutdown_phase phase);

/* skein_shutdown_outcome_name - get an outcome's name, for logs. */
const char *skein_shutdown_outcome_name(enum skein_shutdown_outcome outcome);

/* skein_shutdown_close - free a shutdown plan. No resource may be stuck. */
void skein_shutdown_close(struct skein_shutdown *shutdown);

/* ---- backtraces ---- */

/*
 * skein_backtrace - get the callers' return addresses, innermost first. It follows frame pointers,
 * and stops at code compiled without them.
 * **Returns** the number of frames.
 */
size_t skein_backtrace(void **out_frames, size_t frame_count_max);

/*
 * skein_backtrace_text - format frames as "a (x.c:1) < b (y.c:2)", truncated to fit @out. Line
 * numbers need debugging information and libdw; without them it prints functions, or objects and
 * offsets. It reads files and takes milliseconds, so on a shard call it through skein_work.
 */
void skein_backtrace_text(void *const *frames, size_t frame_count, char *out, size_t out_bytes);

/*
 * skein_crash - end the process as abort does, and say why. A node of skein/node.h records
 * @message with the stack, and reports it after its restart, so it must hold no secrets. In a state
 * machine's `apply` the entry counts as fatal (docs/store/recovery.md). In the simulator only the
 * calling machine's process ends. It runs on any thread, and does not return.
 */
void skein_crash(const char *message) __attribute__((noreturn));

#ifdef __cplusplus
}
#endif

#endif
