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
 * The internal state of a replica, which the folders of src/replica share.
 *
 * Only the driver touches the Raft core and the state machine. All other code (link callbacks,
 * submitters, the log's completions, the snapshot fibers) adds work to a queue here and signals the
 * driver. A round of the driver runs these steps:
 *
 *   ticks -> membership -> inbox -> durable writes -> lost peers -> queue of requests
 *         -> Readies until there is none -> flush forwards and replies
 */

#define REPLICA_NO_RANK UINT64_MAX

/* The current or the last change of members. Its arrays are parallel to target.peers. */
struct member_change {
    struct replica_change_status status;
    uint64_t term; /* the term in which this node last drove the change as the leader */
    bool force;
    bool is_automatic;                     /* no operator has asked for it */
    bool has_found_nodes, replaces_absent; /* as in struct guard_target */
    struct roster target;
    uint8_t target_roles[REPLICA_NODES_MAX]; /* RAFT_VOTER or RAFT_LEARNER */
    /* The Raft ids of the nodes that are not members yet; 0 until such a node is heard. */
    uint64_t candidates[REPLICA_NODES_MAX];
    /* The index that ends each learner's current round of catching up. */
    uint64_t round_index[REPLICA_NODES_MAX];
    uint64_t round_begun_ns[REPLICA_NODES_MAX];
    uint64_t matched[REPLICA_NODES_MAX];
    uint64_t awaited_index; /* until this is applied, the change advances only at ticks */
    /* The last entry proposed by this change, or by one that it replaced. */
    uint64_t proposed_index;
    uint64_t moved_ns; /* when the change last made progress */
    /* When a snapshot was last being sent. That extends the timeout, because the receiver still has
     * to load it. */
    uint64_t sent_ns;
    uint64_t progress_count; /* the count of the node's progress board at the last turn */
    /* The first Raft group's leader waits for the other groups to follow the change. */
    bool waits_for_groups;
    /* Since when, by the boot clock, the first Raft group's members are unchanged; 0 if that is not
     * recorded yet. */
    uint64_t settled_boot_ns;
};

/* What one Raft group knows about another node. The array of views is parallel to host.peers. */
struct peer_view {
    bool beat_answered;      /* it has answered the last tick's heartbeat */
    bool awaits_append;      /* deferred_append.h: the next append to it must not be deferred */
    uint32_t beat_rank_next; /* how many peers answered the last tick's heartbeat before it */
    /* beat_rank_next for the previous tick; REPLICA_NO_RANK if the peer did not answer. */
    uint64_t beat_rank;
    uint64_t accepted_index; /* deferred_append.h: the last index that it acknowledged */
    uint64_t accepted_ns;    /* when it did so, less any head start */
    struct snapshot_send *send;
    uint32_t send_refusals;  /* consecutive snapshot transfers that were refused or failed */
    uint64_t send_after_ns;  /* the earliest time for the next transfer */
    uint64_t unserved_index; /* an entry that could not be sent to it from the log on disk */
    struct quarantine_view quarantine;
};

/* Committed entries that wait to be applied to the state machine (backlog.c). */
struct backlog {
    struct raft_entry *entries;
    size_t count, capacity;
    uint64_t logged_bytes; /* the bytes appended to the log while entries were waiting here */
};

/* One Raft group's replica in this process. The fields that each tick and heartbeat reads come
 * first. */
struct replica {
    struct host *host;
    uint32_t group, log_group; /* its numbers in the host, and in the log */
    enum replica_phase phase;
    struct raft *raft;
    struct load *load; /* the snapshot that is being loaded into the state machine, or NULL */

    /* the driver */
    struct skein_list ready_link, awake_link; /* host_schedule.ready and .awake */
    bool ready, awake;
    bool repairing;     /* recovery/recovery.h */
    bool is_batching;   /* queued requests wait for more to join them (group_commit.c) */
    bool resolve_waits; /* a write waits until the whole log is applied */
    bool awaits;        /* requests wait for a disk or a peer */
    struct replica_follow follow;
    struct replica_writes writes;
    struct commit_notice commit_notice;
    uint64_t leader_since_ns; /* when this replica last saw the leader change */
    uint64_t token_term;      /* the last term whose leader it has asked for its token */
    /* When the last message from this Raft group's leader arrived. Other messages from its node do
     * not count, because that node may no longer lead. */
    uint64_t leader_heard_ns;
    uint64_t next_yield_ns; /* the earliest time to transfer leadership (status_msg.h) */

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
    /* How many writes filled the last resolved entry (propose/resolve.h); 0 if it was not full. */
    uint32_t filling_count;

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
    bool has_enough_peers;  /* see propose/lone_disk.c */
    uint64_t timer_work_ns; /* spent applying the timers' entries that this replica has proposed */
    uint64_t edition_awaited_until_ns; /* see edition_holds_sessions; 0: not begun */
    uint64_t edition_drain_until_ns;   /* see edition_drains_locks; 0: not begun */

    struct peer_view views[REPLICA_NODES_MAX];
    uint64_t accepted_ns; /* the time of the last acknowledgement from any peer */
    struct returning writers;
    struct member_change change;
    struct replica_pending_change pending_change;
    struct replica_removal removal;
    struct raft_config config; /* as of the last applied entry */
    struct roster roster;      /* as of the last applied entry */
    struct wal_damage promise; /* what the log had promised before it was damaged */

    /* checkpoints */
    char *dir; /* the host's directory for group 0, and a subdirectory of it for other groups */
    struct replica_checkpoint checkpoint;
    struct log_hold hold;
    struct snapshot_receive receive;

    struct replica_room room;
    struct recorder recorder;
    struct digest_job digest;
    struct quarantine quarantine;

    struct replica_status counters; /* only its counters are used */
    uint64_t leader_changes, entries_applied;
    struct group_load load_now;
};

/* replica_view - this Raft group's view of @node, or NULL if @node is not a peer. */
struct peer_view *replica_view(struct replica *replica, uint32_t node);
/* replica_has_quorum_before - whether this node and the voters with a lower rank than @node form a
 * quorum. @ranks is parallel to host.peers. It returns false in a joint configuration, with
 * witnesses, and if @node is not a peer. */
bool replica_has_quorum_before(struct replica *replica, uint32_t node, const uint64_t *ranks);

/* replica_is_held - whether entries must wait, because the machine is saving its live state. */
bool replica_is_held(const struct replica *replica);
/* backlog_is_long - whether so much was logged while committed entries waited to be applied that
 * the log should take no more entries. */
bool backlog_is_long(const struct replica *replica);

/* persist_is_machines - whether the state machine keeps its state on disk itself. */
bool persist_is_machines(const struct replica *replica);
/* persist_machine_failed - whether the state machine reports a failure. If so, this fails or
 * quarantines the replica, and the machine's last reply must be discarded. */
bool persist_machine_failed(struct replica *replica);
/* replica_is_halted - whether it has failed or is quarantined, so that its machine must not run. */
static inline bool
replica_is_halted(const struct replica *replica)
{
    return replica->phase == REPLICA_FAILED || replica->quarantine.cause != QUARANTINE_NONE;
}

/* members_roster - the current roster, or the peers in the options if the log has recorded no
 * roster yet. */
const struct roster *members_roster(const struct replica *replica);
/* members_find - the position of @node in the Raft configuration, or -1. */
int members_find(const struct replica *replica, uint32_t node);
/* members_answers - whether @node was heard within an election timeout, or is this node. */
bool members_answers(const struct replica *replica, uint32_t node);

/* witness_is_self - whether this node is a witness. */
bool witness_is_self(const struct replica *replica);

#endif
