/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_H
#define REPLICA_STATE_H

#include "base/list.h"
#include "disk/checkpoint/checkpoint.h"
#include "replica/control/internal.h"
#include "replica/edition_raise.h"
#include "replica/host.h"
#include "replica/inspect.h"
#include "replica/log_clock.h"
#include "replica/membership/member_change.h"
#include "replica/membership/member_change_groups.h"
#include "replica/membership/removal.h"
#include "replica/membership/wish.h"
#include "replica/ready.h"
#include "replica/request/reads.h"
#include "replica/request/relay.h"
#include "replica/membership/witness.h"
#include "replica/session/sessions.h"
#include "replica/txn/participant.h"

/*
 * The inside of a replica, shared by the files of this folder.
 *
 * The driver owns the raft core and the machine. Everybody else (link callbacks,
 * submitters, the log's completions, the snapshot fibers) puts something into a queue here and
 * signals it. A round of the driver:
 *
 *   ticks -> membership -> inbox -> durable writes -> lost peers -> queue of requests
 *         -> Readies until there is none -> flush forwards and replies
 */

#define REPLICA_NO_RANK UINT64_MAX

/* A change of members under way, or the last one (members.c). Arrays stand beside target.peers. */
struct member_change {
    struct replica_change_status status;
    uint64_t term; /* this node led in it when it last came on */
    bool force;
    struct roster target;
    uint8_t target_roles[REPLICA_NODES_MAX]; /* RAFT_VOTER or RAFT_LEARNER */
    uint64_t candidates[REPLICA_NODES_MAX]; /* disks of nodes that are no members yet; 0: unheard */
    uint64_t round_index[REPLICA_NODES_MAX]; /* a learner's round of catching up */
    uint64_t round_begun_ns[REPLICA_NODES_MAX];
    uint64_t matched[REPLICA_NODES_MAX];
    uint64_t moved_ns;        /* when it last came on */
    uint64_t sent_ns;         /* when a state was last being sent: it has yet to be loaded then */
    bool waits_for_groups;    /* on the first one's leader: the others go on by themselves */
    uint64_t settled_boot_ns; /* the first group is as it is since then; 0: to be noted */
};

/* What one group knows of another node; beside host.peers. */
struct peer_view {
    bool beat_answered;      /* the last tick's beat, so far */
    uint32_t beat_rank_next; /* how many answered that one before it */
    uint64_t beat_rank;      /* the same of the beat before; REPLICA_NO_RANK: did not answer */
    uint64_t accepted_index; /* thrift.h: what it acknowledged last, */
    uint64_t accepted_order; /* and replica.accepted_count then */
    struct snapshot_send *send;
    uint32_t send_refusals; /* transfers in a row that it did not take to their end */
    uint64_t send_after_ns; /* the next one */
};

/* Committed entries that wait for the machine (backlog.c). */
struct backlog {
    struct raft_entry *entries;
    size_t count, capacity;
    uint64_t gathered_bytes; /* went into the log since then */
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
    bool repairing;     /* repair.h */
    bool gathers;       /* what is queued waits for more (gather.c) */
    bool resolve_waits; /* a write waits until the whole log is applied */
    bool awaits;        /* requests wait for a disk or a peer */
    struct replica_follow follow;
    struct replica_writes writes;
    uint64_t leader_since_ns; /* who leads, as far as is known here, last changed */
    uint64_t leader_heard_ns; /* it spoke as the leader, which its node may do no more */
    uint64_t next_yield_ns;   /* card.h */

    /* requests */
    struct skein_list queue;
    struct skein_list proposals;
    struct skein_list forwarded;
    struct skein_list remotes;
    struct replica_reads reads;
    struct replica_relay relay;
    struct txn_parking parking;

    /* the machine */
    void *machine;
    struct sessions *sessions;
    uint64_t applied_index, applied_term;
    struct backlog backlog;
    uint64_t log_time_ms; /* of the last applied entry */
    struct log_clock clock;
    struct replica_edition edition; /* as of the last applied entry */
    uint64_t next_edition_ns;
    struct fence fence;
    bool wants_control;                /* REPLICA_EDITION_CONTROL is to be set */
    uint64_t edition_awaited_until_ns; /* see edition_holds_sessions; 0: not begun */

    struct peer_view views[REPLICA_NODES_MAX];
    uint64_t accepted_count; /* acknowledgements by all of them */
    struct returning writers;
    struct member_change change;
    struct replica_wish wish;
    struct replica_removal removal;
    struct raft_config config; /* as of the last applied entry */
    struct roster roster;      /* as of the last applied entry */
    struct wal_damage promise; /* of the disk, before it was damaged */

    /* checkpoints */
    char *dir; /* the host's; beyond group 0 one below it */
    struct replica_checkpoint checkpoint;
    struct snapshot_receive receive;

    struct replica_status counters; /* only its counts */
    uint64_t leader_changes, entries_applied;
    struct group_load load_now;
};

/* ---- replica.c ---- */
/* replica_create - @group's, without a machine. **Ownership**: replica_destroy. */
struct replica *replica_create(struct host *host, uint32_t group);
/* replica_open_machine - it and the sessions beside it, empty. */
int replica_open_machine(struct replica *replica) SKEIN_MUST_CHECK;
/* replica_destroy - its fibers have ended and nobody waits. */
void replica_destroy(struct replica *replica);
/* replica_signal - there is work for it: it gets a turn of the driver. */
void replica_signal(struct replica *replica);
/* replica_view - NULL: @node is no peer. */
struct peer_view *replica_view(struct replica *replica, uint32_t node);
/* replica_has_quorum_before - this node and the voters of a lower rank than @node's are a quorum.
 * @ranks: beside host.peers. Never in a joint configuration or with witnesses, nor when @node is no
 * peer. */
bool replica_has_quorum_before(struct replica *replica, uint32_t node, const uint64_t *ranks);

/* ---- stall.c ---- */
/* stall_tick - a leader whose disk does not answer hands leadership over. */
void stall_tick(struct replica *replica, uint64_t now_ns);

/* ---- apply.c ---- */
void apply_entries(struct replica *replica, const struct raft_entry *entries, size_t count);
/* apply_alone - @entry, by a replica without a core: nobody waits for it, and the configuration is
 * the only thing that its changes reach. */
void apply_alone(struct replica *replica, const struct raft_entry *entry);
/* apply_fail_unreadable - whoever wrote @entry meant something by it: to go on without it would be
 * to differ from those who know what. */
void apply_fail_unreadable(struct replica *replica, const struct raft_entry *entry);
/* apply_reads - answer the reads whose index is applied, as many as one turn may; the next one
 * goes on. */
void apply_reads(struct replica *replica);
/* apply_parked_read - answer a read that has waited for a lock, or queue it again. False if the
 * machine has failed. */
bool apply_parked_read(struct replica *replica, struct request *request);
/* apply_forget_proposals - what was proposed up to @index may or may not be in the state that a
 * snapshot brought. */
void apply_forget_proposals(struct replica *replica, uint64_t index);

/* ---- backlog.c ---- */
/* backlog_turn_end_ns - when a driver that begins to apply now is to go on with other things. */
uint64_t backlog_turn_end_ns(const struct replica *replica);
/* backlog_takes - whether @entries have to wait: the machine is full, others wait before them, or
 * @turn_end_ns has come. They are kept, and the group gets another turn. */
bool backlog_takes(struct replica *replica, const struct raft_entry *entries, size_t count,
                   uint64_t turn_end_ns);
/* backlog_turn - apply what waits, as far as it goes. Suspends as apply_entries. */
void backlog_turn(struct replica *replica);
/* backlog_drop - a snapshot has overtaken it, or the replica ends. */
void backlog_drop(struct replica *replica);
/* backlog_note_logged - @entries are on their way into the log. */
void backlog_note_logged(struct replica *replica, const struct raft_entry *entries, size_t count);
/* backlog_is_long - so much has come into the log meanwhile that nothing more is to. */
bool backlog_is_long(const struct replica *replica);

/* ---- load.c ---- */
/* load_at_start - the machine becomes what the file @path holds, and the replica stands there.
 * Suspends. */
int load_at_start(struct replica *replica, const char *path, struct checkpoint_info *out_info,
                  char out_why[512]) SKEIN_MUST_CHECK;
/* load_stand_at - the machine holds the state that @info and @roster describe. */
void load_stand_at(struct replica *replica, const struct checkpoint_info *info,
                   const struct roster *roster);
/*
 * The same beside the driver. load_begin: the core has taken @snapshot over, its file is here. The
 * fiber that receives snapshots finds load_wanted and calls load_run, which suspends; meanwhile
 * replica.load is set, the machine is nobody's, and load_holds keeps what the core hands out for
 * applying (false: nothing loads). load_complete, in the driver's turn, ends it.
 */
void load_begin(struct replica *replica, const struct raft_snapshot *snapshot);
bool load_wanted(const struct replica *replica);
void load_run(struct replica *replica);
bool load_holds(struct replica *replica, const struct raft_entry *entries, size_t count);
void load_complete(struct replica *replica);
/* load_drop - nobody runs it any more. */
void load_drop(struct replica *replica);

/* ---- persist.c: machines that keep their state on disk themselves, and fail ---- */
bool persist_is_machines(const struct replica *replica);
/* persist_take - the machine's state of the call, which @info describes, durable; its failure is
 * the replica's. Suspends. */
int persist_take(struct replica *replica, const struct checkpoint_info *info) SKEIN_MUST_CHECK;
/* persist_load - at start: stand where the machine's own state is. -SKEIN_ENOTFOUND: it has none.
 */
int persist_load(struct replica *replica, struct checkpoint_info *out_info,
                 char out_why[512]) SKEIN_MUST_CHECK;
/* persist_machine_failed - it cannot go on: the replica has failed, what it replied last counts for
 * nothing. */
bool persist_machine_failed(struct replica *replica);
/* persist_prepare_entry, _reads - let the machine read ahead. Suspend. */
void persist_prepare_entry(struct replica *replica, const struct raft_entry *entry);
void persist_prepare_reads(struct replica *replica);

/* ---- propose.c ---- */
/* propose_queue - hand every queued request to the log, the read index or the leader. */
void propose_queue(struct replica *replica);
/* propose_answered - an entry that this node proposed is applied. */
void propose_answered(struct replica *replica, const struct proposal *proposal);

/* ---- membership.c ---- */
/* membership_refresh - phase by whether this disk is in the configuration. */
void membership_refresh(struct replica *replica);

/* ---- members.c, members_begin.c, members_peers.c ---- */
/* members_roster - the one that counts. */
const struct roster *members_roster(const struct replica *replica);
/* members_find - where @node's disk stands in the configuration, or -1. */
int members_find(const struct replica *replica, uint32_t node);
/* members_present - the members as they are, with RAFT_VOTER or RAFT_LEARNER beside each. A node
 * without a disk among them has lost it and comes back a voter. */
void members_present(const struct replica *replica, struct roster *out_roster,
                     uint8_t out_roles[REPLICA_NODES_MAX]);
/* members_answers - @node was heard within an election timeout, or is this one. */
bool members_answers(const struct replica *replica, uint32_t node);
/* members_explain_silent - too few voters of @config's @half answer for a majority; says so. */
bool members_explain_silent(const struct replica *replica, const struct raft_config *config,
                            enum raft_member half, char out_why[512]);
/* members_begin - on the leader, start the change to @target and @roles. Returns its id. */
uint64_t members_begin(struct replica *replica, const struct roster *target,
                       const uint8_t roles[REPLICA_NODES_MAX], bool force);
/* members_turn - the next step of the change under way. */
void members_turn(struct replica *replica, uint64_t now_ns);
/* members_on_applicant - a disk asks to be let in. True: that is the change's business, or the node
 * is none of the cluster's. */
bool members_on_applicant(struct replica *replica, uint64_t applicant);
/* members_apply_roster - @entry changed the configuration, which was @before: the roster that came
 * with it counts; whoever went when a joint one was left is not in it any more. */
void members_apply_roster(struct replica *replica, const struct raft_entry *entry,
                          const struct raft_config *before);

/* ---- damage that is found while the node runs (scrub.c) ---- */
/* scrub_on_rot - wal_options.on_rot; @owner: the host. */
void scrub_on_rot(void *owner, uint32_t group);
/* scrub_run - a fiber of the host: reads the newest checkpoint file of each group, one after the
 * other, again and again. */
void scrub_run(void *arg);

#endif
