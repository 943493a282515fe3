/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_SIM_RECORD_H
#define ETCD_SIM_RECORD_H

#include "etcd/sim/model.h"

/*
 * What the clients of a simulation have seen. One watch of all keys supplies the history. The check
 * does not trust it: each revision must be what the model makes of one request or of the end of a
 * lease, and every other answer and event must agree with it.
 */

#define RECORD_REQUEST_COUNT_MAX 20000
#define RECORD_REVISION_MAX RECORD_REQUEST_COUNT_MAX
#define RECORD_DELIVERY_COUNT_MAX 200000
#define RECORD_LEASE_TTL_S 2

enum request_kind {
    REQUEST_KV,
    REQUEST_COMPACT,
    REQUEST_GRANT,
    REQUEST_REVOKE,
    REQUEST_RENEW,
    REQUEST_TIME_TO_LIVE
};

enum request_outcome {
    OUTCOME_UNKNOWN,
    OUTCOME_DONE,
    OUTCOME_NOT_APPLIED, /* such as "no leader" */
    OUTCOME_COMPACTED,
    OUTCOME_NO_LEASE
};

struct request {
    enum request_kind kind;
    struct model_txn txn;
    bool is_serializable;
    int64_t lease;     /* the only one that it names; its grant was acknowledged */
    int64_t target;    /* the revision that it compacts or reads, or 0 */
    int64_t floor;     /* the newest revision that any client had seen when it began */
    int64_t own_floor; /* the newest that its node had answered a write with by then */
    uint64_t begin_ns, end_ns;

    enum request_outcome outcome;
    int64_t revision; /* in the header */
    bool has_written; /* as the response says */
    struct model_text answer;
};

struct watch_filter {
    int64_t first, last; /* keys */
    bool wants_previous, omits_puts, omits_deletes;
};

/* A watch was told that these are all its events in the revisions `from` to `through`. */
struct delivery {
    struct watch_filter filter;
    int64_t from, through;
    struct model_pair events[MODEL_KEY_COUNT], previous[MODEL_KEY_COUNT]; /* of `through` */
    size_t event_count;
};

/* It is large, but a run touches only what it fills. */
struct record {
    int64_t last_revision;
    size_t request_count, delivery_count;
    struct model_revision revisions[RECORD_REVISION_MAX + 1];
    uint64_t seen_ns[RECORD_REVISION_MAX + 1]; /* when a client first knew of each revision */
    struct request requests[RECORD_REQUEST_COUNT_MAX];
    struct delivery deliveries[RECORD_DELIVERY_COUNT_MAX];
};

/* record_check - whether a correct server could have given all this. If not, @out_why says why. */
bool record_check(const struct record *record, struct model_text *out_why);

/* record_may_compact - whether a request may have compacted at exactly @revision. */
bool record_may_compact(const struct record *record, int64_t revision);

#endif
