/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_OUTCOMES_H
#define REPLICA_STATE_OUTCOMES_H

#include "base/list.h"
#include "replica/outcome.h"

/* The recent replies to numbered writes (replica/outcome.h). They are neither replicated nor
 * durable. The replicas of a driver share them, so that many partitions need no more memory. */

struct host;

struct outcome_queue {
    struct skein_list blocks; /* the oldest first */
    size_t bytes;
};

struct outcomes {
    struct outcome_queue records;      /* one for each write, with its reply if that is short */
    struct outcome_queue long_replies; /* a second record for each write with a long reply */
    /* For each origin, the highest write number that was dropped from `records`. */
    struct outcome_dropped *dropped;
    size_t dropped_count, dropped_capacity;
    uint64_t epoch; /* rises when `dropped` overflows and is emptied */
};

struct replica_outcomes {
    uint64_t missed_index; /* the replica has recorded only the entries after this index */
    uint64_t epoch;        /* outcomes.epoch as of missed_index */
    uint64_t inquiry_count;
};

void outcomes_init(struct outcomes *outcomes);
void outcomes_deinit(struct outcomes *outcomes);
/* outcomes_expire - drop the records that no origin is likely to ask for any more. */
void outcomes_expire(struct host *host, uint64_t now_ns);

/* outcomes_record - record that @replica has executed the write of @stamp, in the entry that it is
 * applying. @reply is NULL if no reply is available. */
void outcomes_record(struct replica *replica, struct order_stamp stamp, uint32_t ordinal,
                     const struct bytes *reply);
/* outcomes_skip - note that @replica has reached its applied index without recording outcomes, as
 * after loading a snapshot. */
void outcomes_skip(struct replica *replica);

/* outcomes_answer - append the answer to the inquiry @body, which @replica is applying. */
void outcomes_answer(struct replica *replica, struct bytes body, struct wire_writer *out);

#endif
