/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_STAND_IN_H
#define CORE_STAND_IN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * The simulator's substitute for an operating system process, on a machine of skein/sim.h. Unlike a
 * backend, which belongs to a shard, it also exists before the shards start, and within skein_work.
 */

struct backend_op;
struct skein_runtime_options;
struct skein_signal;
struct stand_in_cluster;
struct story;

#define STAND_IN_SHARDS_MAX 4
#define STAND_IN_SIGNAL(number) (UINT64_C(1) << ((number)-1))

struct stand_in_ops {
    /*
     * These three callbacks exist only for a machine that runs a program's main. @signals are
     * bits of STAND_IN_SIGNAL.
     */
    int (*run_shards)(const struct skein_runtime_options *options, int (*main_fn)(void *arg),
                      void *arg);
    void (*block_signals)(uint64_t signals, bool are_blocked);
    int (*next_signal)(uint64_t signals, struct skein_signal *out_signal, uint64_t deadline_ns);

    /* Performs a file operation without suspending, and returns its result. */
    int64_t (*perform)(struct backend_op *op);
    uint64_t (*wall_ns)(void);
    void (*entropy)(void *data, size_t count);
    /* @abandon(@user) is called if the machine crashes before forget_crash(@user). */
    void (*on_crash)(void (*abandon)(void *user), void *user);
    void (*forget_crash)(const void *user);
    /* Whether the running fiber is to act as if it had used up its time slice. */
    bool (*ends_slice)(void);
    /* The code at @caller has called @name, a clock or a source of entropy, during `pure`. */
    void (*note_impure)(const char *name, void *caller);
    /* The program has called skein_crash. */
    void (*note_crash)(const char *message);
};

/* A state machine's callback that is running, and must do the same on every replica. */
struct stand_in_pure {
    const char *name;   /* NULL if there is none */
    void (*code)(void); /* NULL: an impure call is allowed, and only clears `name` */
};

struct stand_in {
    const struct stand_in_ops *ops;
    bool has_main; /* the machine runs a program's main, and not a node_main */
    struct stand_in_pure pure;
    const char *hosts; /* the machines' names, in the format of /etc/hosts; may be NULL */
    /* __cxa_get_globals, if the C++ runtime was loaded only with the program. */
    void *(*get_exceptions)(void);
    /*
     * The HTTP layer's state for each shard. A real process keeps it in a thread-local variable,
     * but in the simulator the shards of all machines share one thread.
     */
    void *http_parts[STAND_IN_SHARDS_MAX];
    uint32_t number;                  /* the machine's, from 1 */
    struct story *story;              /* core/story.h; NULL if nobody reads it */
    struct stand_in_cluster *cluster; /* core/stand_in_cluster.h; NULL if the run has none */
};

/* NULL unless the code of a simulated machine is running. */
extern __thread struct stand_in *stand_in;

static inline bool
stand_in_has_main(void)
{
    return stand_in && stand_in->has_main;
}

/* Begins each public function whose result differs between the replicas of a state machine. */
#define STAND_IN_NOTE_IMPURE()                                                 \
    do {                                                                       \
        if (__builtin_expect(stand_in != NULL, 0) && stand_in->pure.name)      \
            stand_in->ops->note_impure(__func__, __builtin_return_address(0)); \
    } while (0)

/*
 * stand_in_leave - until stand_in_return, calls to the C library reach the real library, and the
 * simulator does not report them.
 */
static inline struct stand_in *
stand_in_leave(void)
{
    struct stand_in *left = stand_in;
    stand_in = NULL;
    return left;
}

static inline void
stand_in_return(struct stand_in *left)
{
    stand_in = left;
}

#endif
