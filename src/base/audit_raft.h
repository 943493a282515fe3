/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_AUDIT_RAFT_H
#define BASE_AUDIT_RAFT_H

#include "base/audit.h"

/* Events by which the simulator judges Raft's promises (sim/world/raft_judge.h). Like those of
 * audit.h, they are made only if audit_is_on. Each has the core's state after what it tells. */

#define AUDIT_VOTERS_MAX 32u

enum audit_raft_kind {
    AUDIT_RAFT_OPEN,      /* the core has been made from what the disk holds */
    AUDIT_RAFT_STATE,     /* anything may have changed */
    AUDIT_RAFT_ASKED,     /* `peer`, whose log ends `at`, has asked for a vote in `term` */
    AUDIT_RAFT_HEARD,     /* it has accepted a heartbeat on which its leader may base a lease */
    AUDIT_RAFT_WRITE,     /* its log has changed from at.index on */
    AUDIT_RAFT_SYNCED,    /* `term`, the vote for `peer` and any entries up to `at` are durable */
    AUDIT_RAFT_VOTE,      /* it sends its vote in `term` to `peer`, or asks for votes as `peer` */
    AUDIT_RAFT_ACK,       /* it acknowledges at.index to the leader of `term` */
    AUDIT_RAFT_HAND_OVER, /* as the leader of `term`, it tells another voter to campaign */
};

struct audit_position {
    uint64_t index, term;
};

struct audit_voters {
    uint64_t count, ids[AUDIT_VOTERS_MAX];
};

struct audit_core {
    uint64_t cluster, id, term, vote, commit;
    uint32_t node, group;
    bool leads;
    struct audit_position last;
    struct audit_position lost; /* the former end of a log that is being repaired, or zero */
    /* The term of an entry, or 0 if the log does not have it. */
    uint64_t (*term_at)(const void *log, uint64_t index);
    const void *log;
    uint64_t promise_ns, drift_ns; /* how long a heartbeat binds it, and its clock's error then */
    uint64_t lease_left_ns;
    bool is_unbound; /* no promise would keep it from voting for anybody now */
    struct audit_voters voters, outgoing;
};

struct audit_raft_event {
    enum audit_raft_kind kind;
    uint64_t term, peer;
    struct audit_position at;
};

/* Set only by the simulator. */
extern __thread void (*audit_raft_hook)(const struct audit_core *core,
                                        const struct audit_raft_event *event);

#endif
