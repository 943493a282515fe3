/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_DIGEST_JOB_H
#define REPLICA_STATE_DIGEST_JOB_H

#include "replica/digest.h"
#include "skein/fiber.h"

/* A Raft group's newest digest (digest/digest.c). */
struct digest_job {
    uint64_t index; /* of the state that it is of; 0: there is none */
    uint64_t bytes_per_second;
    uint64_t asked_ns; /* when its result was last asked for */
    struct digest_result result;
    uint64_t range_bytes; /* 0: it reads the whole state at once */
    uint64_t range_index; /* of the state that the present range is of */
    bool awaits_capture;  /* no further entry is applied until the fiber has captured the state */
    bool is_running;      /* the fiber exists, and may be reading the machine */
    bool is_sample;       /* only the simulator has asked for it */
    /* In a round, the leader takes no digest, and the others capture one after another. */
    bool is_round;
    uint64_t turn_ns; /* it captures at this time, or earlier if the verifier says so */
    uint64_t
        lent_until_ns; /* until then it leads only in place of a replica that is being compared */
    struct skein_waitq changed;
};

#endif
