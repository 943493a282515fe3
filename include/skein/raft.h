/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_RAFT_H
#define SKEIN_RAFT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * The Raft consensus core (Ongaro and Ousterhout 2014, and Ongaro's thesis), as a pure state
 * machine. It has no clock, file, socket or randomness of its own. It behaves like etcd's, is
 * checked against etcd's test data, and is stricter where that costs nothing. Use this header to
 * supply your own storage and transport; skein/replica.h supplies both.
 *
 * Feed in events with skein_raft_tick, skein_raft_receive, skein_raft_propose and the like. Then,
 * while skein_raft_has_ready is true, take a Ready and do its work:
 *
 * - Send its messages now.
 * - Write its entries and state to the log, and call skein_raft_written once they are durable.
 * - Apply its committed entries, and call skein_raft_applied.
 * - Answer its reads once their index is applied.
 * - Call skein_raft_release.
 *
 * You may take the next Ready before the last write is durable. Messages that depend on a write
 * appear only after skein_raft_written. There are two ordering rules: writes must become durable in
 * the order they were taken, and entries must be applied in order.
 *
 * Treat a failed write as a crash. Transfer leadership if this node leads, do not call
 * skein_raft_written for this or any later write, close the core, and reopen it from what is
 * durable. Re-reading the file does not show what is durable, because a cache may return data that
 * never reached the disk. Nothing that depended on the write has left the node. A core that
 * continues instead counts toward no majority and applies nothing more, but remains leader.
 *
 * Malformed messages are dropped, counted and reported. Well-formed messages are trusted, so the
 * transport must verify their integrity and their sender. Call skein_raft_tick about ten times per
 * election timeout. Use a core from one thread at a time.
 *
 * A witness has no state, so a snapshot's transfer to it consists of the message alone. A state
 * machine that is durable by itself passes its index as "applied" at a start, which may be above
 * the stored commit index.
 */

struct skein_raft;

/*
 * A member id identifies one incarnation of a replica's storage. It is never SKEIN_RAFT_NONE, and a
 * machine that loses its disk must get a new id.
 */
#define SKEIN_RAFT_NONE 0ull
#define SKEIN_RAFT_VOTERS_MAX 15 /* in each half of a joint configuration */
#define SKEIN_RAFT_MEMBERS_MAX 32

/* A member's roles, as bits. */
enum skein_raft_member {
    SKEIN_RAFT_VOTER = 1,        /* a voter; if joint, of the incoming half */
    SKEIN_RAFT_OUTGOING = 2,     /* a voter of the outgoing half of a joint configuration */
    SKEIN_RAFT_LEARNER = 4,      /* gets the log, does not vote */
    SKEIN_RAFT_LEARNER_NEXT = 8, /* with OUTGOING: a learner after the joint configuration */
    SKEIN_RAFT_WITNESS = 16      /* votes and stores terms and indices, no data; never leads */
};

/* A configuration. While it is joint, every decision needs a majority of both halves. */
struct skein_raft_members {
    uint64_t ids[SKEIN_RAFT_MEMBERS_MAX];  /* ascending */
    uint8_t roles[SKEIN_RAFT_MEMBERS_MAX]; /* for each id; never 0 */
    uint32_t count;                        /* 0 if no configuration is known yet */
    bool auto_leave;                       /* the leader leaves the joint state by itself */
};

/* What a restarted node must remember; one record of the log. */
struct skein_raft_hard_state {
    uint64_t term;
    uint64_t vote;
    uint64_t commit;
};

/* The log position of a snapshot of the state machine. The core never sees its contents. */
struct skein_raft_snapshot {
    uint64_t index; /* 0: none */
    uint64_t term;
    struct skein_raft_members members;
};

enum skein_raft_entry_type {
    SKEIN_RAFT_ENTRY_NORMAL = 0, /* a proposal, or without data a new leader's no-op */
    /* Types 1 and 2 change the configuration; pass them to skein_raft_applied like any other. Type
     * 3 is an entry without data in a witness's log. */
    SKEIN_RAFT_ENTRY_WITNESSED = 3
};

struct skein_raft_entry {
    uint64_t term;
    uint64_t index;
    uint8_t type;     /* an entry type; store it unchanged */
    const void *data; /* valid until the Ready is released */
    size_t bytes;
};

struct skein_raft_options {
    uint64_t id;
    uint64_t seed;                  /* 0 draws one; else it must differ at each start */
    uint32_t election_ticks;        /* a timeout is random in [n, 2n); 0 means 10 */
    uint32_t heartbeat_ticks;       /* 0 means 1 */
    uint32_t election_rank;         /* lower ranks campaign first; at most 64 */
    uint32_t quiesce_ticks;         /* sleep after this many idle ticks; 0 means never */
    uint64_t lease_ns;              /* see skein_raft_read_lease; 0 disables leases */
    uint32_t drift_ppm;             /* the bound on differences in clock rate */
    uint64_t append_bytes_max;      /* per message, but at least one entry; 0 means 1 MiB */
    uint32_t inflight_count_max;    /* unacknowledged messages per follower; 0 means 256 */
    uint64_t inflight_bytes_max;    /* their total size; 0 means 16 MiB */
    uint64_t uncommitted_bytes_max; /* proposals beyond it are refused; 0 means 64 MiB */
    uint64_t apply_bytes_max;       /* handed out but not yet applied; 0 means 4 MiB */
    bool forward_proposals;         /* to the leader, with no report; the same on every member */

    /* The stored state. It is all zero for a new member that waits to be added. The founding
     * members of a Raft group each start with a snapshot of index 0 that lists them all. */
    struct skein_raft_hard_state hard_state;
    struct skein_raft_snapshot snapshot;
    uint64_t applied;                       /* the state machine's index; >= snapshot.index */
    const struct skein_raft_entry *entries; /* from snapshot.index + 1 (or lower) on, contiguous */
    size_t entry_count;
    uint64_t reserved[8];
};

#define SKEIN_RAFT_OPTIONS_INIT SKEIN_ZEROED

/*
 * skein_raft_open_why - create a core, as a follower. It copies what it needs from @options.
 * @out_why: NULL, or receives the cause of an error and its fix.
 * **Returns** 0; -SKEIN_EINVALID if an option is out of range; -SKEIN_ECORRUPT if the stored state
 * is inconsistent (a gap between snapshot and entries, a commit index beyond the log, or decreasing
 * terms).
 */
int skein_raft_open_why(struct skein_raft **out_raft, const struct skein_raft_options *options,
                        char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_raft_close - free a core. */
void skein_raft_close(struct skein_raft *raft);

/* ---- events ---- */

/* skein_raft_tick - advance the core's time by one tick. */
void skein_raft_tick(struct skein_raft *raft);

/*
 * skein_raft_receive - process a message that the transport has verified to come from @from.
 * **Returns** 0, or:
 * - -SKEIN_EPROTO: the message is malformed, is not for this node, or is not from @from.
 * - -SKEIN_ENOTFOUND: it is a response from a node that is not a member.
 * - -SKEIN_ENOMEM: memory ran out.
 * - -SKEIN_ECORRUPT: @from leads without an entry that is committed here. A majority has lost
 *   acknowledged data, and an operator must decide which log to keep.
 * - With forward_proposals, an error of skein_raft_propose.
 */
int skein_raft_receive(struct skein_raft *raft, uint64_t from, const void *data,
                       size_t bytes) SKEIN_MUST_CHECK;

/* skein_raft_unreachable - report that the link to @member is down and messages were lost. */
void skein_raft_unreachable(struct skein_raft *raft, uint64_t member);

/*
 * skein_raft_snapshot_sent - report that a snapshot transfer to @member has ended, successfully if
 * @ok.
 */
void skein_raft_snapshot_sent(struct skein_raft *raft, uint64_t member, bool ok);

/* ---- requests ---- */

/*
 * skein_raft_propose - append an entry. It is committed when a Ready applies an entry with both
 * *@out_index and *@out_term, and lost if another entry has that index. Both are 0 if the proposal
 * was forwarded.
 * **Returns** 0; -SKEIN_ENOTLEADER; -SKEIN_EAGAIN at uncommitted_bytes_max; -SKEIN_EBUSY during a
 * leadership transfer.
 */
int skein_raft_propose(struct skein_raft *raft, const void *data, size_t bytes, uint64_t *out_index,
                       uint64_t *out_term) SKEIN_MUST_CHECK;

enum skein_raft_change_type {
    SKEIN_RAFT_ADD_VOTER = 0, /* also promotes a learner; see skein_raft_progress */
    SKEIN_RAFT_REMOVE = 1,
    SKEIN_RAFT_ADD_LEARNER = 3, /* also demotes a voter */
    SKEIN_RAFT_ADD_WITNESS = 4  /* only for a node that is not a member */
};
struct skein_raft_change {
    enum skein_raft_change_type type;
    uint64_t member;
};

/*
 * skein_raft_change - propose all @changes as one membership change. If more than one voter
 * changes, it passes through a joint configuration automatically. A change takes effect when it is
 * applied. Keep a removed member running until the others have applied its removal.
 * **Returns** the same as skein_raft_propose; -SKEIN_EBUSY also if another change is in progress or
 * nothing of this term is committed yet; -SKEIN_EINVALID if the change is impossible or has no
 * effect.
 */
int skein_raft_change(struct skein_raft *raft, const struct skein_raft_change *changes,
                      uint32_t count, uint64_t *out_index, uint64_t *out_term) SKEIN_MUST_CHECK;

/*
 * skein_raft_change_joint - like skein_raft_change, but always through a joint configuration.
 * Without @auto_leave, the configuration stays joint until skein_raft_leave_joint.
 */
int skein_raft_change_joint(struct skein_raft *raft, const struct skein_raft_change *changes,
                            uint32_t count, bool auto_leave, uint64_t *out_index,
                            uint64_t *out_term) SKEIN_MUST_CHECK;

/*
 * skein_raft_leave_joint - propose leaving the joint configuration.
 * **Returns** the same as skein_raft_change; -SKEIN_EINVALID if the configuration is not joint.
 */
int skein_raft_leave_joint(struct skein_raft *raft, uint64_t *out_index,
                           uint64_t *out_term) SKEIN_MUST_CHECK;

/*
 * skein_raft_read - start a linearizable read (ReadIndex). @context is any number that you choose.
 * Once a quorum has confirmed the leader, a Ready returns @context with an index, at most once for
 * each call; answer the read when that index is applied. Reads that are in progress together need
 * different contexts. A context may be used again after a restart, unless a test has set the same
 * `seed` again.
 * **Returns** 0; -SKEIN_ENOTLEADER if no leader is known; -SKEIN_EAGAIN if 65,536 reads are
 * waiting.
 */
int skein_raft_read(struct skein_raft *raft, uint64_t context) SKEIN_MUST_CHECK;

/*
 * skein_raft_read_lease - get a read index without any messages, if the leader's lease holds at
 * @now_ns. Read the clock after the request has arrived. lease_ns must not exceed election_ticks -
 * 2 ticks of any member, and the clock must keep running while the machine is suspended.
 * **Returns** 0; -SKEIN_ENOTLEADER; -SKEIN_EAGAIN if there is no valid lease.
 */
int skein_raft_read_lease(const struct skein_raft *raft, uint64_t now_ns,
                          uint64_t *out_index) SKEIN_MUST_CHECK;

/*
 * skein_raft_clock - give the core the time on the lease clock. @now_ns must not be later than the
 * sending of the next messages.
 */
void skein_raft_clock(struct skein_raft *raft, uint64_t now_ns);

/*
 * skein_raft_transfer - transfer leadership to @member. SKEIN_RAFT_NONE chooses the most up-to-date
 * voter. A follower forwards the request to its leader, and gets no report of the outcome.
 * **Returns** 0; -SKEIN_ENOTLEADER if no leader is known; on the leader, -SKEIN_EINVALID unless
 * @member is another voter that may lead.
 */
int skein_raft_transfer(struct skein_raft *raft, uint64_t member) SKEIN_MUST_CHECK;

/* skein_raft_campaign - start an election now, beginning with a pre-vote. */
void skein_raft_campaign(struct skein_raft *raft);

/*
 * skein_raft_forget_leader - tell a follower that its leader is gone, so that it can vote at once.
 * It does nothing in other roles, or if lease_ns is set.
 */
void skein_raft_forget_leader(struct skein_raft *raft);

/* skein_raft_asleep - check whether the Raft group is quiescent, in which case ticks do nothing. */
bool skein_raft_asleep(const struct skein_raft *raft);

/*
 * skein_raft_wake - wake a quiescent Raft group. Call it when the link to the leader is lost, which
 * a sleeping group does not notice.
 */
void skein_raft_wake(struct skein_raft *raft);

/* ---- output ---- */

struct skein_raft_send {
    uint64_t to;
    const void *data; /* valid until the Ready is released */
    size_t bytes;
    /* If not 0, transfer the snapshot with this index completely before this message reaches the
     * receiver's skein_raft_receive. Then, or on failure, call skein_raft_snapshot_sent. */
    uint64_t snapshot_index;
};

struct skein_raft_read_state {
    uint64_t context;
    uint64_t index;
};

/* A batch of work. Everything that it points to is valid until skein_raft_release. */
struct skein_raft_ready {
    bool leader_changed; /* role, leader or term */

    const struct skein_raft_send *sends; /* send now, in order per member; loss is allowed */
    size_t send_count;

    /* If not 0, sync the following as one write, then pass this number to skein_raft_written. If 0,
     * at most the commit index has changed, which need not be synced. */
    uint64_t write;
    bool hard_state_changed;
    struct skein_raft_hard_state hard_state;
    /* If its index is not 0, restart the log after it and load the state machine from it. Do both
     * before skein_raft_written. */
    struct skein_raft_snapshot snapshot;
    const struct skein_raft_entry *entries; /* replace everything from the first one's index on */
    size_t entry_count;

    const struct skein_raft_entry *apply; /* committed entries, to apply after any snapshot */
    size_t apply_count;

    const struct skein_raft_read_state *reads;
    size_t read_count;
    bool reads_dropped; /* earlier reads that are still unanswered will never be answered */

    void *inside; /* internal */
    uint64_t reserved[8];
};

/* skein_raft_has_ready - check whether the core has work to hand out. */
bool skein_raft_has_ready(const struct skein_raft *raft);

/*
 * skein_raft_take - take the pending work. Always release @out_ready, even after skein_raft_close.
 */
void skein_raft_take(struct skein_raft *raft, struct skein_raft_ready *out_ready);

/* skein_raft_release - free a Ready. */
void skein_raft_release(struct skein_raft_ready *ready);

/*
 * skein_raft_written - report that all writes up to @write are durable. An unknown or repeated
 * number is ignored.
 */
void skein_raft_written(struct skein_raft *raft, uint64_t write);

/*
 * skein_raft_applied - report that @entry, as given by a Ready, and all earlier entries are
 * applied. Only its index is read, so a copy serves after the Ready is released.
 */
void skein_raft_applied(struct skein_raft *raft, const struct skein_raft_entry *entry);

/*
 * skein_raft_snapshot_point - get the position to store with a snapshot of the current state
 * machine. Its index is 0 while a received snapshot is not yet installed.
 */
void skein_raft_snapshot_point(const struct skein_raft *raft,
                               struct skein_raft_snapshot *out_snapshot);

/*
 * skein_raft_compact - report that the snapshot at @snapshot is durable. Lagging members will be
 * sent that snapshot, and the core drops the entries that it covers, except the last @keep_count.
 * The call is ignored unless the snapshot is newer than the last one and is a position of this log.
 */
void skein_raft_compact(struct skein_raft *raft, const struct skein_raft_snapshot *snapshot,
                        uint64_t keep_count);

/* ---- status ---- */

enum skein_raft_role {
    SKEIN_RAFT_FOLLOWER,
    SKEIN_RAFT_PRE_CANDIDATE,
    SKEIN_RAFT_CANDIDATE,
    SKEIN_RAFT_LEADER
};

struct skein_raft_status {
    uint64_t id;
    uint64_t leader; /* SKEIN_RAFT_NONE: unknown */
    enum skein_raft_role role;
    struct skein_raft_hard_state hard_state;
    uint64_t applied;
    uint64_t first_index; /* of the entries in memory */
    uint64_t last_index;
    uint64_t log_bytes;
    uint64_t dropped;    /* messages that skein_raft_receive has refused */
    bool wants_snapshot; /* a member needs a snapshot: take one, then skein_raft_compact */
    struct skein_raft_members members;
    uint64_t reserved[8];
};
/* skein_raft_status - get the core's role, log position and configuration. */
void skein_raft_status(const struct skein_raft *raft, struct skein_raft_status *out_status);

/*
 * The leader's view of a member. A learner has caught up when match is near the leader's
 * last_index.
 */
struct skein_raft_progress {
    uint64_t match;        /* the member's log is durable at least up to this index */
    bool active;           /* it responded within the last one to two election timeouts */
    bool takes_a_snapshot; /* the core is waiting for skein_raft_snapshot_sent */
    uint64_t reserved[4];
};

/*
 * skein_raft_progress - get the replication progress of @member.
 * **Returns** 0; -SKEIN_ENOTLEADER; -SKEIN_ENOTFOUND if it is not a member.
 */
int skein_raft_progress(const struct skein_raft *raft, uint64_t member,
                        struct skein_raft_progress *out_progress) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif
#endif
