/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_TEST_CHAOS_H
#define SKEIN_TEST_CHAOS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"
#include "skein/test/report.h"
#include "skein/test/rig.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Faults for the services of a rig, singly or on a seeded schedule. `skein chaos` does this to a
 * local cluster.
 *
 *     struct skein_fault_options options = {.seed = 7, .round_count = 20, .after = check_data};
 *     options.faults = 1u << SKEIN_FAULT_KILL | 1u << SKEIN_FAULT_PAUSE;
 *     rc = skein_fault_run(rig, &options, report);
 *
 * The seed fixes the order of the faults, their victims and their times. How the processes react to
 * them still varies from run to run; skein/sim.h has fully repeatable runs. Waiting and errors are
 * as in skein/test/rig.h.
 */

enum skein_fault {
    SKEIN_FAULT_KILL,      /* SIGKILL; healing starts the service again */
    SKEIN_FAULT_KILL_ALL,  /* the same for all of a schedule's services at once */
    SKEIN_FAULT_PAUSE,     /* SIGSTOP */
    SKEIN_FAULT_PARTITION, /* cut its host off from those of the other services; needs `host` */
    SKEIN_FAULT_DISK_FULL, /* fill its disk, so that writes get ENOSPC; needs `disk_bytes` */
    SKEIN_FAULT_CPU,       /* confine its main process to one core, with four busy threads */
    SKEIN_FAULT_MEMORY,    /* forbid its main process to grow, so that allocations fail */
    SKEIN_FAULT_COUNT
};

/* skein_fault_name - get "kill", "kill-all", "pause", "partition", "disk-full", "cpu" or "memory";
 * NULL for another number. */
const char *skein_fault_name(enum skein_fault fault);

/*
 * skein_fault_inject - begin a fault at the running service @name. Here KILL_ALL is KILL.
 * **Returns** 0; -ESRCH if it is not running; -SKEIN_EINVALID if it lacks what the fault needs, or
 * has that fault already; -errno.
 */
int skein_fault_inject(struct skein_rig *rig, const char *name,
                       enum skein_fault fault) SKEIN_MUST_CHECK;

/*
 * skein_fault_heal - end the faults of @name, or with NULL of every service. A service that was
 * killed, or that ended for lack of disk space or memory, is started again.
 * **Returns** 0, or an error of skein_rig_start.
 */
int skein_fault_heal(struct skein_rig *rig, const char *name) SKEIN_MUST_CHECK;

/* One round of a schedule. */
struct skein_fault_round {
    uint32_t number; /* from 1 */
    enum skein_fault fault;
    const char *victim;
    uint64_t random;   /* from the seed, for the callbacks' own choices */
    char message[256]; /* for the report; callbacks may write it */
    uint64_t reserved[4];
};

/* Returns 0, or a negative code to fail the round. */
typedef int skein_fault_fn(void *arg, struct skein_fault_round *round);

struct skein_fault_options {
    uint64_t seed;
    uint32_t round_count;
    uint32_t faults;            /* 1 << fault for each; all occur once before any repeats */
    const char *const *victims; /* ends with NULL; NULL: every service */
    uint64_t hold_ns;           /* the mean time before a fault and of a fault; 0 means 500 ms */
    /* Each may be NULL. `before` may change the victim. `during` runs once the fault has begun,
     * which lasts at least until it returns. `after` runs when it is healed. */
    skein_fault_fn *before, *during, *after;
    void *arg;
    uint64_t reserved[4];
};

#define SKEIN_FAULT_OPTIONS_INIT SKEIN_ZEROED

/*
 * skein_fault_run - inject and heal one fault in each round, and add the round to @report, which
 * may be NULL. A round fails if a callback fails, or if a service ends by itself or does not
 * restart. The run stops there, with the fault healed.
 * **Returns** 0; the error of the round that failed; -SKEIN_EINVALID without faults or victims.
 */
int skein_fault_run(struct skein_rig *rig, const struct skein_fault_options *options,
                    struct skein_report *report) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
