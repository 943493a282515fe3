/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_H
#define REPLICA_STATE_H

#include "base/list.h"
#include "disk/checkpoint/checkpoint.h"
#include "replica/inspect.h"
#include "replica/membership/member_change.h"
#include "replica/membership/witness.h"
#include "replica/session/sessions.h"
#include "replica/state/digest_job.h"
#include "replica/state/host.h"
#include "replica/state/log_clock.h"
#include "replica/state/quarantine.h"
#include "replica/state/recorder.h"
#include "replica/state/signal.h"

/*
 * The inside of a replica, shared by the folders of src/replica.
 *
 * The driver owns the raft core and the machine. Everybody else (link callbacks,
 * submitters, the log's completions, the snapshot fibers) puts something into a queue here and
 * signals it. A round of the driver:
 *
 *   ticks -> membership -> inbox -> durable writes -> lost peers -> queue of requests
 *         -> Readies until there is none -> flush forwards and replies
 */

#define REPLICA_NO_RANK UINT64_MAX

/* The current or the last change of members. Its arrays are parallel to target.peers. */
struct member_change {
    struct replica_change_status status;
    uint64_t term; /* this node led in it when it last came on */
    bool force;
    bool is_automatic;                     /* no operator has asked for it */
    bool has_found_nodes, replaces_absent; /* as in struct guard_target */
    struct roster target;
    uint8_t target_roles[REPLICA_NODES_MAX]; /* RAFT_VOTER or RAFT_LEARNER */
    uint64_t candidates[REPLICA_NODES_MAX]; /* disks of nodes that are no members yet; 0: unheard */
    uint64_t round_index[REPLICA_NODES_MAX]; /* a learner's round of catching up */
    uint64_t round_begun_ns[REPLICA_NODES_MAX];
    uint64_t matched[REPLICA_NODES_MAX];
    uint64_t awaited_index;   /* until that is applied, only a tick takes a step */
    uint64_t proposed_index;  /* of its last entry, or that of a change which it has replaced */
    uint64_t moved_ns;        /* when it last came on */
    uint64_t sent_ns;         /* when a state was last being sent: it has yet to be loaded then */
    uint64_t progress_count;  /* of the node's board, at the last turn */
    bool waits_for_groups;    /* on the first one's leader: the others go on by themselves */
    uint64_t settled_boot_ns; /* the first group is as it is since then; 0: to be noted */
};

/* What one group knows of another node; beside host.peers. */
struct peer_view {
    bool beat_answered;      /* the last tick's beat, so far */
    bool awaits_append;      /* deferred_append.h: its own log waits for the next one */
    bool is_dense;           /* deferred_append.h: the last two appends were close together */
    uint8_t idle_tick_count; /* deferred_append.h: since it last acknowledged new entries */
    uint8_t omitted_count;   /* deferred_append.h: heartbeats in a row */
    uint32_t beat_rank_next; /* how many answered that one before it */
    uint64_t beat_rank;      /* the same of the beat before; REPLICA_NO_RANK: did not answer */
    uint64_t accepted_index; /* deferred_append.h: what it acknowledged last, */
    uint64_t accepted_order; /* and replica.accepted_count then */
    struct snapshot_send *send;
    uint32_t send_refusals;  /* transfers in a row that it did not take to their end */
    uint64_t send_after_ns;  /* the next one */
    uint64_t unserved_index; /* the log on disk has failed to bring it this entry */
    struct quarantine_view quarantine;
};

/* Committed entries that wait for the machine (backlog.c). */
struct backlog {
    struct raft_entry *entries;
    size_t count, capacity;
    uint64_t logged_bytes; /* went into the log since then */
};

/* One group's replica in this process. What a tick and a beat look at comes first. */
struct replica {
    struct host *host;
    uint32_t group, log_group; /* its numbers in the host, and in the log */
    enum replica_phase phase;
    struct raft *raft;
    struct load *load; /* a snapshot on its way into the machine, or NULL */

    /* the driver */
    struct skein_list ready_link, awake_link; /* host_schedule.ready and .awake */
    bool ready, awake;
    bool repairing;     /* recovery/log_repair.h */
    bool is_batching;   /* what is queued waits for more (group_commit.c) */
    bool resolve_waits; /* a write waits until the whole log is applied */
    bool awaits;        /* requests wait for a disk or a peer */
    struct replica_follow follow;
    struct replica_writes writes;
    struct commit_notice commit_notice;
    uint64_t leader_since_ns; /* who leads, as far as is known here, last changed */
    uint64_t leader_heard_ns; /* it spoke as the leader, which its node may do no more */
    uint64_t next_yield_ns;   /* status_msg.h */

    /* requests */
    struct skein_list queue;
    struct skein_list proposals;
    struct skein_list forwarded;
    struct skein_list remotes;
    struct replica_reads reads;
    struct replica_detour detour;
    struct replica_order order;
    struct replica_outcomes outcomes;
    struct txn_parking parking;
    struct replica_sequence sequence;
    uint32_t filling_count; /* the writes that filled the last resolved entry; 0: it had room */

    /* the machine */
    void *machine;
    struct sessions *sessions;
    uint64_t applied_index, applied_term;
    struct backlog backlog;
    struct replica_replay replay;
    struct replica_fatal fatal;
    uint64_t log_time_ms; /* of the last applied entry */
    struct log_clock clock;
    struct replica_edition edition; /* as of the last applied entry */
    uint64_t next_edition_ns;
    struct fence fence;
    bool wants_control;                /* REPLICA_EDITION_CONTROL is to be set */
    uint64_t edition_awaited_until_ns; /* see edition_holds_sessions; 0: not begun */
    uint64_t edition_drain_until_ns;   /* see edition_drains_locks; 0: not begun */

    struct peer_view views[REPLICA_NODES_MAX];
    uint64_t accepted_count; /* acknowledgements by all of them */
    struct returning writers;
    struct member_change change;
    struct replica_pending_change pending_change;
    struct replica_removal removal;
    struct raft_config config; /* as of the last applied entry */
    struct roster roster;      /* as of the last applied entry */
    struct wal_damage promise; /* of the disk, before it was damaged */

    /* checkpoints */
    char *dir; /* the host's; beyond group 0 one below it */
    struct replica_checkpoint checkpoint;
    struct log_hold hold;
    struct snapshot_receive receive;

    struct replica_room room;
    struct recorder recorder;
    struct digest_job digest;
    struct quarantine quarantine;

    struct replica_status counters; /* only its counts */
    uint64_t leader_changes, entries_applied;
    struct group_load load_now;
};

/* replica_view - NULL: @node is no peer. */
struct peer_view *replica_view(struct replica *replica, uint32_t node);
/* replica_has_quorum_before - this node and the voters of a lower rank than @node's are a quorum.
 * @ranks: beside host.peers. Never in a joint configuration or with witnesses, nor when @node is no
 * peer. */
bool replica_has_quorum_before(struct replica *replica, uint32_t node, const uint64_t *ranks);

/* backlog_is_long - so much has come into the log meanwhile that nothing more is to. */
bool backlog_is_long(const struct replica *replica);

/* persist_is_machines - whether the state machine keeps its state on disk itself. */
bool persist_is_machines(const struct replica *replica);
/* persist_machine_failed - it cannot go on: the replica has failed or is quarantined, and what it
 * replied last counts for nothing. */
bool persist_machine_failed(struct replica *replica);
/* replica_is_halted - whether it has failed or is quarantined, so that its machine must not run. */
static inline bool
replica_is_halted(const struct replica *replica)
{
    return replica->phase == REPLICA_FAILED || replica->quarantine.cause != QUARANTINE_NONE;
}

/* members_roster - the one that counts. */
const struct roster *members_roster(const struct replica *replica);
/* members_find - where @node's disk stands in the configuration, or -1. */
int members_find(const struct replica *replica, uint32_t node);
/* members_answers - @node was heard within an election timeout, or is this one. */
bool members_answers(const struct replica *replica, uint32_t node);

/* witness_is_self - this node is one. */
bool witness_is_self(const struct replica *replica);

#endif
