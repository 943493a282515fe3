/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SUBMIT_H
#define REPLICA_SUBMIT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "skein/error.h"

/* Submitting writes and reads to a replica (replica/replica.h). */

struct order_stamp;
struct replica;
struct trace_stages;

enum replica_kind {
    REPLICA_WRITE, /* goes through the log */
    REPLICA_READ   /* the machine's query; linearizable */
};

/*
 * replica_submit - execute one command, on whichever node leads, and give its reply.
 * @command: a reference is taken. @out_reply: **Ownership**: bytes_unref.
 *
 * On a follower the command is handed to the leader, and again only if that attempt is void
 * (replica/outcome.h). Commands of one fiber are executed in its order (it waits for each);
 * writes submitted by several fibers in one turn share log entries.
 *
 * **Returns** 0: executed, @out_reply set;
 *   -SKEIN_ENOLEADER: no leader before the deadline: not applied, will not be;
 *   -SKEIN_EUNKNOWN: a write was handed to the log or the leader and its outcome is not known
 *     (deadline, or no replica can tell): may have been or may yet be applied, but not after
 * a later write of this node (replica/order.h); a read never gives this; -SKEIN_EBUSY:
 * pending_bytes_max, or replica_refuse_long_replies: not applied; -SKEIN_ETOOBIG: not applied;
 * -SKEIN_ELATCHED: the disk of this node failed, not applied; -SKEIN_ECANCELED: the fiber was
 * cancelled (a write's outcome is unknown); -SKEIN_ECLOSED: stopping, not applied.
 * **Runs on** the replica's shard, in a fiber, suspends.
 */
int replica_submit(struct replica *replica, enum replica_kind kind, struct bytes command,
                   uint64_t deadline_ns, struct bytes *out_reply) SKEIN_MUST_CHECK;

/* How fresh a read is, and what it costs (docs/design/replication.md). */
enum replica_level {
    /* Sees every write that was answered before it began. Asks a majority, at the leader. */
    REPLICA_LINEARIZABLE,
    /* The same as long as clocks keep to lease_drift_ppm and no machine is halted without its
     * clock's knowing. Asks nobody; at the leader. */
    REPLICA_LEASE,
    /* As linearizable; the leader confirms, this node answers out of its own state. */
    REPLICA_FOLLOWER,
    /* This node answers: sees every write that was answered stale_ns before it began. Asks nobody
     * while this node has asked recently. Two such reads may go back in time by way of two nodes.
     */
    REPLICA_STALE
};
/* replica_level_name - "linearizable", "lease", "follower", "stale"; NULL outside the range. */
const char *replica_level_name(enum replica_level level);

/* replica_refuse_long_replies - while @refuse is set, reads by this node whose reply is longer than
 * REPLICA_LONG_REPLY_BYTES end with -SKEIN_EBUSY: there are too many already that nobody takes. */
#define REPLICA_LONG_REPLY_BYTES (UINT64_C(16) << 10)
void replica_refuse_long_replies(struct replica *replica, bool refuse);

/* replica_has_leases - REPLICA_LEASE is not refused. */
bool replica_has_leases(const struct replica *replica);

/*
 * replica_read - as replica_submit of a read, at @level. @stale_ns: for REPLICA_STALE.
 * **Returns** in addition -SKEIN_EREFUSED: REPLICA_LEASE without lease_drift_ppm; -SKEIN_ESTALE:
 * until the deadline this node could not show that its state is fresh enough.
 */
int replica_read(struct replica *replica, enum replica_level level, uint64_t stale_ns,
                 struct bytes command, uint64_t deadline_ns,
                 struct bytes *out_reply) SKEIN_MUST_CHECK;

/*
 * Sessions (replica/session/sessions.h; docs/design/replication.md): a write that is
 * executed once, however often it is submitted.
 *
 * replica_session_open - @ttl_ms: SESSIONS_TTL_MS_MIN to _MAX; of log time without use, after which
 * it is gone. **Returns** 0, and its number, which is hard to guess; -SKEIN_EBUSY: too many of
 * them; -SKEIN_EINVALID: @ttl_ms; as replica_submit. replica_session_close - it is not needed any
 * more. **Returns** 0, also when it is gone already.
 */
int replica_session_open(struct replica *replica, uint64_t ttl_ms, uint64_t deadline_ns,
                         uint64_t *out_session) SKEIN_MUST_CHECK;
int replica_session_close(struct replica *replica, uint64_t session,
                          uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * replica_submit_once - a write in @session. @sequence: 1 and up, the caller's; the same one again,
 * by way of any node, is the same write: it is not executed again and has the same reply. At
 * most SESSIONS_WINDOW of them may be in flight. As it can do no harm, it is handed on again until
 * the deadline.
 * **Returns** as replica_submit, and -SKEIN_ESESSION: no such session, or it expired: not carried
 * out by this call, and whether by an earlier one nobody knows any more; -SKEIN_EREPEATED: an
 * earlier call was executed, or 32 higher sequences were, and the reply is not kept;
 * -SKEIN_EINVALID: a number out of range, or another command was executed under this sequence.
 */
int replica_submit_once(struct replica *replica, uint64_t session, uint64_t sequence,
                        struct bytes command, uint64_t deadline_ns,
                        struct bytes *out_reply) SKEIN_MUST_CHECK;

/*
 * The same in every group of @any's process, at the same time: one session for writes in any of
 * them. In each group it is a session of its own: what is not used there for @ttl_ms is gone there.
 * **Returns** in addition, of open: the first group's failure; in others it may be open then, until
 * its time is over.
 */
int replica_session_open_all(struct replica *any, uint64_t ttl_ms, uint64_t deadline_ns,
                             uint64_t *out_session) SKEIN_MUST_CHECK;
int replica_session_close_all(struct replica *any, uint64_t session,
                              uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* One of several commands that are submitted together, each for a group of its own choice. */
struct replica_call {
    struct replica *replica;
    enum replica_kind kind;
    enum replica_level level; /* of a read; REPLICA_LEASE only when replica_has_leases */
    uint64_t stale_ns;
    uint64_t session, sequence; /* of a write, as replica_submit_once; session 0: in none */
    uint32_t generation;        /* of the group, by the sender's partition map (replica/fence.h) */
    struct bytes command;       /* borrowed for the call */
    int status;                 /* set: as replica_submit, _read and _submit_once return */
    struct bytes reply;         /* set when status is 0. **Ownership**: bytes_unref */
    /* The leader answers this REPLICA_LINEARIZABLE read without asking a majority. It counts only
     * once a later request has been answered in the same replica_command.term. All members must
     * have the machine's txn_edition. */
    bool is_unconfirmed;
    /* A follower may answer this REPLICA_LINEARIZABLE read itself
     * (replica/request/internal.h). */
    bool prefers_local;
    /* Set, never cleared: an earlier copy of this write in a session may still be applied. A reply
     * with which the leader refuses it then speaks only of the last copy. */
    bool is_doubtful;
    /* Set with -SKEIN_EUNKNOWN: this write may have crashed its leader (outcome_is_suspect). */
    bool is_suspect;
    bool is_timer; /* a write of replica/log_timer.h */
    /* Of a write whose caller waits on another shard or node, and else NULL. Such a write can end
     * with -SKEIN_ESTALE (replica/order.h). */
    const struct order_stamp *stamp;
    /* Unless this is 0: from then on the call ends, as at its deadline, as soon as the failure
     * detector finds its Raft group without a leader that answers. */
    uint64_t silent_after_ns;
};

/* replica_has_live_leader - whether the replica leads, or knows a leader that is not silent. */
bool replica_has_live_leader(struct replica *replica);

/*
 * replica_submit_all - several commands at once, and wait for all of them. They are executed
 * beside each other: in different groups in any order, and in one group in the order given unless a
 * write waits for a lock or has to be sent again.
 * **Runs on** the replicas' shard, in a fiber, suspends.
 */
void replica_submit_all(struct replica_call *calls, uint32_t count, uint64_t deadline_ns);
/* replica_submit_any - the same, and a call may also open or close its session. */
void replica_submit_any(struct replica_call *calls, uint32_t count, uint64_t deadline_ns);

/* The outcome of replica_start. It runs in the driver, so it must not suspend; @reply is borrowed.
 */
typedef void replica_done_fn(void *arg, int status, struct bytes reply,
                             const struct trace_stages *stages);
/* replica_start - one call of replica_submit_any, without a fiber that waits for it. The deadline
 * is checked at each tick. **Returns** 0, and @done is called later; or why it was refused. */
int replica_start(const struct replica_call *call, uint64_t deadline_ns, replica_done_fn *done,
                  void *arg) SKEIN_MUST_CHECK;
/* replica_end_started - give up all calls of replica_start in this Raft group. Suspends. */
void replica_end_started(struct replica *replica);

#endif
