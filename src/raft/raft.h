/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_RAFT_H
#define RAFT_RAFT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/assert.h"
#include "base/bytes.h"

/*
 * The consensus core: Raft (Ongaro and Ousterhout 2014; Ongaro's thesis) as a pure machine. No
 * clock, no I/O, no randomness of its own: ticks, messages and a seed go in, a Ready comes out.
 *
 *   raft_tick, raft_step, raft_propose, raft_read_index, raft_transfer ...
 *        |
 *        v
 *   raft_has_ready -> raft_take_ready ----> messages: send now, in order, to each peer
 *        ^                             |--> append: write to the log; when durable, raft_step
 *        |                             |            every response to this node, send the rest
 *        |                             |--> apply: committed entries; then raft_applied
 *        +-----------------------------+--> read_states: reads whose index is settled
 *
 * Storage writes are asynchronous, as in etcd: a Ready does not wait for the previous Ready.
 * `responses` holds the messages that must wait until the log write is durable: votes, append
 * acknowledgements, requests for votes, and the completion notice of the write itself. Log writes
 * become durable in the order in which they were taken. The notice of a write that has since been
 * overwritten is ignored (the ABA guard). A notice carries the term in which the write was taken
 * and its last entry's index and term, and is accepted only in that term, while the log still holds
 * that entry. An entry that was truncated in a term cannot return in the same term: it would have
 * to come from the leader, and an entry that matches the leader's log is never truncated. Each new
 * term causes a new write with its own notice.
 *
 * Everything in the log since the last compaction is kept in memory; the driver bounds that memory
 * by compacting past complete checkpoints (raft_compact) and by the limits in raft_options. Only
 * after a start may the data of some entries still be on disk (raft/unloaded.h).
 *
 * Bytes from a peer never fail an assertion here: a message that makes no sense is dropped, counted
 * and answered as Raft says.
 */

/* A member's id is never 0 (RAFT_NONE), and is never reused for another disk. */
#define RAFT_NONE 0ull
/* The limits on the voters in each half of a configuration, and on members of all kinds. */
#define RAFT_VOTERS_MAX 15
#define RAFT_MEMBERS_MAX 32
#define RAFT_RANK_MAX 64

enum raft_entry_type {
    RAFT_ENTRY_NORMAL, /* a command, or a new leader's no-op if the data is empty */
    RAFT_ENTRY_CONFIG, /* data: an encoded struct raft_conf_change of version 1 */
    /* Like RAFT_ENTRY_CONFIG, in version 2 of the encoding. An entry with empty data ends the joint
     * configuration. */
    RAFT_ENTRY_CONFIG_V2,
    /* A normal entry in a witness's log. It has no data and is never applied. */
    RAFT_ENTRY_WITNESSED,
    RAFT_ENTRY_TYPE_END
};

static inline bool
raft_entry_is_config(enum raft_entry_type type)
{
    return type == RAFT_ENTRY_CONFIG || type == RAFT_ENTRY_CONFIG_V2;
}

struct raft_entry {
    uint64_t term;
    uint64_t index;
    enum raft_entry_type type;
    struct bytes data; /* the holder of the entry owns one reference */
};

/* The state that must be durable before any message that depends on it is sent ("persistent state"
 * in Raft section 5.2). */
struct raft_hard_state {
    uint64_t term;
    uint64_t vote;
    uint64_t commit;
};

/* The roles of a member, which are the bits of raft_config.roles. */
enum raft_member {
    RAFT_VOTER = 1, /* votes in the configuration, or in the incoming half of a joint one */
    /* Votes in the outgoing half. A configuration is joint exactly if it has such a member. */
    RAFT_OUTGOING = 2,
    RAFT_LEARNER = 4, /* receives the log but does not vote; excludes the two roles above */
    /* Set only with RAFT_OUTGOING. The member becomes a learner when the joint configuration
     * ends. */
    RAFT_LEARNER_NEXT = 8,
    /*
     * Set with RAFT_VOTER or RAFT_OUTGOING. A witness votes and stores the terms and indices of the
     * log, but has neither entry data nor state, and never leads. One witness and two full voters
     * survive the loss of any one of them with only two copies of the data. A witness never becomes
     * a full member: that takes a new disk with its own id.
     */
    RAFT_WITNESS = 16
};

/*
 * The members of a Raft group. While a configuration is joint (Raft section 6), every decision
 * needs a majority of the RAFT_VOTER members and a majority of the RAFT_OUTGOING members. A member
 * with both roles counts in each.
 */
struct raft_config {
    uint64_t ids[RAFT_MEMBERS_MAX];  /* ascending, without repetition */
    uint8_t roles[RAFT_MEMBERS_MAX]; /* parallel to ids; bits of enum raft_member, never 0 */
    uint32_t count;                  /* 0 if this node knows no configuration yet */
    bool auto_leave;                 /* the leader leaves this joint configuration automatically */
};

/* raft_config_valid - whether @config follows the rules and limits above, and each half has a full
 * voter. */
bool raft_config_valid(const struct raft_config *config);
/* raft_config_of - a configuration in which @ids, in ascending order, are all plain voters. */
struct raft_config raft_config_of(const uint64_t *ids, uint32_t count);
/* raft_config_find - the position of @id among the members, or -1. */
int raft_config_find(const struct raft_config *config, uint64_t id);
/* raft_config_is - is @id a member in one of @roles (bits of enum raft_member)? */
bool raft_config_is(const struct raft_config *config, uint64_t id, unsigned roles);
/* raft_config_count - how many members are in one of @roles. */
uint32_t raft_config_count(const struct raft_config *config, unsigned roles);
bool raft_config_joint(const struct raft_config *config);
bool raft_config_equal(const struct raft_config *a, const struct raft_config *b);

/* A change of the configuration: raft/membership/confchange.h. */
struct raft_conf_change;

/* The metadata of a snapshot. The core never sees the content, which the driver transfers and
 * installs separately. */
struct raft_snapshot {
    uint64_t index; /* 0: none */
    uint64_t term;
    struct raft_config config;
};

enum raft_message_type {
    /* Leader -> follower: the entries that follow the entry at `index`, whose term is log_term. */
    RAFT_APPEND = 1,
    /* `index` is the last matched index. If `reject` is set, reject_hint and log_term say where the
     * logs may match. */
    RAFT_APPEND_RESPONSE,
    /* From a candidate. `index` and log_term describe its last entry, and `commit` and reject_hint
     * hold its commit index and that entry's term. `context` may be RAFT_CONTEXT_TRANSFER. */
    RAFT_VOTE,
    /* A rejection carries the voter's last committed entry in `index` and log_term. */
    RAFT_VOTE_RESPONSE,
    RAFT_PRE_VOTE, /* Its term is the term that the sender would start (thesis section 9.6). */
    RAFT_PRE_VOTE_RESPONSE,
    RAFT_SNAPSHOT, /* leader -> follower: snapshot */
    /* Leader -> follower. `commit` is the commit index, and `context` identifies the ReadIndex
     * round to confirm. reject_hint is the index up to which every member has the log (see
     * raft_drop_replicated). */
    RAFT_HEARTBEAT,
    RAFT_HEARTBEAT_RESPONSE, /* echoes the heartbeat's context */
    RAFT_TIMEOUT_NOW, /* leader -> its chosen successor: campaign at once (thesis section 3.10) */
    /* A local message: the entries up to (index, log_term) are durable, unless index is 0. If
     * `snapshot` is set, it is durable too. */
    RAFT_STORAGE_APPENDED,
    /* Follower -> leader: proposed entries, which have no index or term yet. The message has no
     * term either. */
    RAFT_PROPOSE,
    RAFT_READ_INDEX,          /* follower -> leader: `context` names the read; `term` is 0 */
    RAFT_READ_INDEX_RESPONSE, /* leader -> requester: context, index, commit */
    RAFT_TRANSFER_LEADER,     /* follower -> leader: context is the target's id */
    RAFT_MESSAGE_TYPE_END
};

#define RAFT_CONTEXT_TRANSFER UINT64_MAX
/* In a RAFT_APPEND_RESPONSE with reject, this asks for a snapshot. The sender has no configuration
 * and an empty log, so entries alone would not tell it who the members are. */
#define RAFT_CONTEXT_NEEDS_SNAPSHOT (UINT64_MAX - 1)
/*
 * In a RAFT_APPEND_RESPONSE with reject, this reports that the sender's disk lost acknowledged
 * entries, and that its log now ends at reject_hint. A follower sends it when a heartbeat shows
 * that the leader believes it to have more.
 */
#define RAFT_CONTEXT_SHORTER (UINT64_MAX - 2)
/* In a RAFT_HEARTBEAT, this tells the follower to sleep if its log ends at (index, log_term). */
#define RAFT_CONTEXT_SLEEP (UINT64_MAX - 3)
/* Terms and indices above this limit are refused, so that no counter can wrap. */
#define RAFT_NUMBER_MAX ((uint64_t)1 << 62)
/*
 * A message whose term exceeds this node's term by more than this is refused as corrupt, because no
 * series of elections could produce it. If accepted, that term would be stored, spread to all
 * members, and could leave no later terms in which to elect a leader.
 */
#define RAFT_TERM_LEAP_MAX ((uint64_t)1 << 32)

struct raft_message {
    enum raft_message_type type;
    uint64_t from;
    uint64_t to;
    uint64_t term;
    uint64_t index;
    uint64_t log_term;
    uint64_t commit;
    uint64_t reject_hint;
    bool reject;
    uint64_t context;
    /* Owned by the message. RAFT_SNAPSHOT always has a snapshot, and RAFT_STORAGE_APPENDED has the
     * snapshot that was written, or NULL. */
    struct raft_snapshot *snapshot;
    /* For RAFT_APPEND and RAFT_PROPOSE. The message holds a reference to each entry's data. */
    struct raft_entry *entries;
    size_t entry_count;
};

/* raft_message_deinit - drop the entries and the snapshot. Idempotent. */
void raft_message_deinit(struct raft_message *message);
/* raft_snapshot_copy - allocate a copy for a message to own. Never returns NULL. */
struct raft_snapshot *raft_snapshot_copy(const struct raft_snapshot *snapshot);

enum raft_role { RAFT_FOLLOWER, RAFT_PRE_CANDIDATE, RAFT_CANDIDATE, RAFT_LEADER };
const char *raft_role_name(enum raft_role role);

enum raft_progress_state { RAFT_PROBE, RAFT_REPLICATE, RAFT_SNAPSHOTTING };

struct raft_options {
    uint64_t id;
    /* Seeds the random election timeouts. */
    uint64_t seed;
    uint32_t election_ticks;  /* default 10; each timeout is random in [n, 2n) */
    uint32_t heartbeat_ticks; /* default 1 */
    /*
     * Among live members with equally up-to-date logs, the lowest rank campaigns first, because
     * each rank waits two more election timeouts. The rank does not affect voting or leadership
     * transfers. It is at most RAFT_RANK_MAX.
     */
    uint32_t election_rank;
    /* The most entry data in one message, 1 MiB by default. A single entry is always allowed. */
    uint64_t append_bytes_max;
    uint32_t inflight_count_max;    /* the most unacknowledged appends per follower; default 256 */
    uint64_t inflight_bytes_max;    /* default 16 MiB */
    uint64_t uncommitted_bytes_max; /* default 64 MiB; beyond it, proposals get -SKEIN_EAGAIN */
    /* The limit on entries that were handed out to be applied and are not applied yet, 4 MiB by
     * default. */
    uint64_t apply_bytes_max;
    uint32_t read_count_max;   /* the most pending ReadIndex requests; default 65536 */
    bool pre_vote;             /* true in Skein */
    bool check_quorum;         /* true in Skein */
    bool step_down_on_removal; /* true in Skein: a leader steps down when it is no longer a voter */
    bool forward_proposals;    /* a follower forwards proposals to its leader; false in Skein */
    bool lease_reads; /* a leader answers reads without a quorum round; needs check_quorum */
    /*
     * The lease for raft_read_lease: how long, on its own clock, a member that has heard from its
     * leader refuses to help elect another. It must not exceed the time of election_ticks - 2 calls
     * of raft_tick, because the first tick may come at once, and each may be up to one tick late. 0
     * disables leases, and the members' clocks then do not matter. Needs check_quorum.
     */
    uint64_t lease_ns;
    /* The most by which two members' clock rates may differ, in parts per million; at most
     * 500,000. */
    uint32_t drift_ppm;
    /* After this many idle ticks, a leader whose members all have its whole log and commit index
     * tells them to sleep, and sleeps itself (raft_asleep). 0 disables this. */
    uint32_t quiesce_ticks;
    /* Configuration changes enter the log without being checked against the current configuration.
     * An invalid change is skipped when it is applied. */
    bool no_config_check;
    /* Committed entries are handed out for apply in the same Ready that hands them out for writing,
     * and the driver must write them first. Otherwise they are handed out once durable. */
    bool apply_with_write;
    /* If this is set, a Ready with entries to write leaves the committed entries for the next
     * Ready, so that the disk can write while they are applied. They are never deferred twice in a
     * row. */
    bool write_before_apply;
    /*
     * If this is set, every event creates its messages at once, as in etcd. Otherwise messages are
     * collected until the next Ready, so that proposals travel together and one heartbeat confirms
     * all reads. In that batched mode, a follower learns a new commit index only from the next
     * append or heartbeat, unless it has requested a read or a configuration change takes effect.
     */
    bool eager_sends;
    /*
     * A witness is sent an entry only after a full voter other than the leader has it, so that the
     * witness never blocks that voter's election. The rule is suspended while all those voters lag
     * by an election timeout.
     */
    bool witnesses_trail;
    /* If this is set, the caller brings lagging peers up to date, so the leader needs no
     * checkpoint. A RAFT_SNAPSHOT message then only asks the caller to advance the peer to the
     * start of the in-memory log, by sending either entries from the disk or any snapshot. */
    bool caller_catches_up;
    /*
     * Follow etcd's rules exactly. Without this option, the core adds these rules:
     * - Vote requests wait until the candidate's own term, vote and log are durable. If a crash
     *   lost that state, the candidate would ask again in the same term with a shorter log.
     * - A node without a configuration accepts no entries and asks for a snapshot.
     * - A refused vote carries the commit index, so that members that missed a removal stop asking
     *   the removed member. A vote request from the leader itself is no evidence that it still
     *   leads.
     * - A vote request also carries the commit index, because the receiver may not know yet that
     *   the sender was added.
     * - A follower reports if its log ends before the index that it has acknowledged, and the
     *   leader believes it, because the follower's disk lost data.
     * - A member that moves to a later term tells its former leader, which thus learns at once that
     *   it is deposed, even if it cannot hear the new leader.
     * - An invalid configuration change is refused with an error, and no change is accepted before
     *   an entry of the leader's own term is committed.
     * - Each entry is charged 32 bytes in addition to its data, so that empty entries are bounded
     *   too, and a new leader charges the entries that it inherits.
     * - A pre-vote response counts only for its own round, and RAFT_TIMEOUT_NOW counts only if it
     *   comes from the leader.
     * - A removed candidate gives up. A snapshot with a later term than the hard state's counts as
     *   corruption.
     */
    bool etcd_rules;

    /* The state that was recovered from the disk. */
    struct raft_hard_state hard_state; /* all zeros on a new disk */
    struct raft_snapshot
        snapshot;     /* the newest complete checkpoint; with index 0, only its config is used */
    uint64_t applied; /* the last index that the state machine has applied; >= snapshot.index */
    /* Contiguous entries that begin at snapshot.index + 1 or earlier. */
    struct raft_entry *entries;
    size_t entry_count; /* **Ownership**: the core takes its own references */

    /* The log's last index and term before the disk was damaged, or 0 if it was not damaged. See
     * raft_repairing. */
    uint64_t promised_index, promised_term;
};

struct raft;

/*
 * raft_open - create a core that starts as a follower in hard_state.term.
 * **Returns** 0; -SKEIN_ECORRUPT: the disk's parts contradict each other (a gap between snapshot
 * and entries, commit beyond the log, terms that fall); -SKEIN_EINVALID: an option out of range.
 */
int raft_open(struct raft **out_raft, const struct raft_options *options) SKEIN_MUST_CHECK;
/* raft_open_why - like raft_open. After an error, *@out_fault is a static string with the cause. */
int raft_open_why(struct raft **out_raft, const struct raft_options *options,
                  const char **out_fault) SKEIN_MUST_CHECK;
void raft_close(struct raft *raft);

/* raft_tick - one tick of the driver's clock has passed. */
void raft_tick(struct raft *raft);

/*
 * raft_asleep - whether this Raft group is quiescent. If so, raft_tick does nothing, and need not
 * be called. Any message from another member and any request wakes it, and so does raft_wake.
 *
 *     leader:   idle for quiesce_ticks, says so ---> asleep --- proposal, read, message ---> awake
 *     follower: told so, has the same log ---------> asleep --- message, raft_wake --------> awake
 *
 * While a Raft group sleeps, none of its members notices that another has died. The driver must
 * therefore watch the links to the nodes, once for all groups, and call raft_wake for each group
 * whose leader is on a node that was lost; its followers then time out and elect a new leader.
 */
bool raft_asleep(const struct raft *raft);
void raft_wake(struct raft *raft);

/*
 * raft_clock - set the time for leases. @now_ns comes from a monotonic clock that also runs while
 * the machine is suspended, and must be read no later than this node's next send. Heartbeats carry
 * the time, and responses echo it. It is needed only with lease_ns, and once per driver round is
 * enough.
 */
void raft_clock(struct raft *raft, uint64_t now_ns);

/*
 * raft_read_lease - begin a linearizable read without contacting other members (thesis section
 * 6.4.1). @now_ns must be read after the request arrived. The state applied up to *@out_index
 * includes everything that was committed before @now_ns.
 *
 * The lease starts at the send time of the heartbeats that a quorum has answered, and lasts for
 * lease_ns minus the possible clock drift (drift_ppm). A leader that has ordered a transfer has no
 * lease for the rest of its term. A restarted member behaves for one election timeout as if it had
 * just heard from a leader.
 * **Returns** 0; -SKEIN_ENOTLEADER; -SKEIN_EAGAIN: there is no lease now, so use raft_read_index.
 */
int raft_read_lease(const struct raft *raft, uint64_t now_ns, uint64_t *out_index) SKEIN_MUST_CHECK;

/*
 * raft_step - process a message from a peer, or one of a Ready's `responses` that is addressed to
 * this node. The caller must have checked that a peer's message really comes from `from`.
 * **Ownership**: takes the entries and the snapshot, and leaves the message empty.
 * **Returns** 0, or an error if the message was dropped:
 * - -SKEIN_EPROTO: the message is invalid, such as one with an unknown type, another addressee, a
 *   gap between its entries, or decreasing terms.
 * - -SKEIN_ENOTFOUND: it is a response from a non-member.
 * - -SKEIN_ECORRUPT: the leader's log lacks entries that are committed here. A majority has then
 *   lost acknowledged entries, because directories were reset to older copies or disks lost synced
 *   writes. An operator must decide which log to keep. etcd_rules disables this error.
 * - For RAFT_PROPOSE, any error of raft_propose.
 */
int raft_step(struct raft *raft, struct raft_message *message);

/*
 * raft_propose - append one normal entry, which takes its own reference to @data. *@out_index and
 * *@out_term receive the entry's position. The proposal is committed once a Ready hands out an
 * entry with that index *and term* to be applied. With forward_proposals, a follower forwards the
 * entry; both values are then 0, and the outcome is unknown.
 * **Returns** 0; -SKEIN_ENOTLEADER: this node neither leads nor can forward, or the leader is no
 * longer a member; -SKEIN_EAGAIN: uncommitted_bytes_max is reached; -SKEIN_EBUSY: a transfer is in
 * progress.
 */
int raft_propose(struct raft *raft, struct bytes data, uint64_t *out_index,
                 uint64_t *out_term) SKEIN_MUST_CHECK;

/*
 * raft_propose_config - propose a configuration change, like raft_propose. At most one change is
 * uncommitted at a time, and none is accepted before the leader has committed an entry of its own
 * term. The change takes effect when it is applied.
 * **Returns** as raft_propose, and also -SKEIN_EBUSY: another change is not applied yet, or no
 * entry of this term is committed yet; -SKEIN_EINVALID: the current configuration does not allow
 * the change (raft_next gives the reason), or it would change nothing.
 * With etcd_rules, a change that comes at the wrong time is replaced by an empty normal entry, and
 * the result is 0. That happens if another change is pending, or if the change would enter a joint
 * configuration while in one, or leave one while not in one.
 */
int raft_propose_config(struct raft *raft, const struct raft_conf_change *change,
                        uint64_t *out_index, uint64_t *out_term) SKEIN_MUST_CHECK;

/*
 * raft_read_index - begin a linearizable read (thesis section 6.4). When a quorum has confirmed
 * that the leader still leads, a read state with @context comes out of a Ready. The caller may
 * choose any context, and each call is a separate read even if it reuses a context. The leader
 * numbers the confirmation rounds itself, so that a response for an earlier read never confirms a
 * later read. A follower asks its leader. A read waits for the term's first commit. A read whose
 * leader steps down is dropped without an answer, and raft_ready.reads_dropped says so; a read that
 * a follower forwarded may also be lost in transit, so the caller needs a deadline and must retry.
 * **Returns** 0; -SKEIN_ENOTLEADER: no leader known; -SKEIN_EAGAIN: read_count_max is reached.
 */
int raft_read_index(struct raft *raft, uint64_t context) SKEIN_MUST_CHECK;

/*
 * raft_transfer - hand leadership to @target (thesis section 3.10); RAFT_NONE: to the most
 * up-to-date voter. The transfer is abandoned after one election timeout, or when another is
 * requested. A follower asks its leader. **Returns** 0; -SKEIN_ENOTLEADER: no leader known;
 * -SKEIN_EINVALID: @target is not another voter.
 */
int raft_transfer(struct raft *raft, uint64_t target) SKEIN_MUST_CHECK;

/* raft_pace_learners - let each learner catch up by at most @tick_bytes a tick, on top of what is
 * newly proposed. After @bytes_max bytes, the rest is sent at full speed, so that log compaction
 * cannot outrun the learner forever. A @tick_bytes of 0, the default, ends the pacing. */
void raft_pace_learners(struct raft *raft, uint32_t tick_bytes, uint64_t bytes_max);

/* raft_campaign - start an election now (pre-vote first, when it is on). */
void raft_campaign(struct raft *raft);

/*
 * raft_forget_leader - make a follower forget a leader that is known to be gone, without waiting
 * for the timeout. The follower stays in its term and helps to elect the next leader. This has no
 * effect in other roles, or with leases.
 */
void raft_forget_leader(struct raft *raft);

/*
 * raft_set_election_timeout - override the random election timeout until the next change of term or
 * role chooses a new timeout. Tests use it for predictable timing, and a replica that is unfit to
 * lead uses it to delay its campaigns.
 */
void raft_set_election_timeout(struct raft *raft, uint32_t ticks);

/* raft_report_busy - report that @peer is alive but cannot answer now. The next quorum check counts
 * the peer as active. */
void raft_report_busy(struct raft *raft, uint64_t peer);
/* raft_report_unreachable - report that the link lost a message to @peer. The leader goes back to
 * probing that peer. */
void raft_report_unreachable(struct raft *raft, uint64_t peer);
/* raft_report_down - report evidence that @peer's process has ended. If it was the leader, the
 * election begins as soon as leases allow. False evidence is safe, and deposes a leader only if a
 * majority has it. Needs pre_vote and check_quorum, and excludes lease_reads. */
void raft_report_down(struct raft *raft, uint64_t peer);
/* raft_send_commit - make a leader send its commit index now to the followers that could then apply
 * more entries. */
void raft_send_commit(struct raft *raft);
/*
 * raft_report_snapshot - report that sending a snapshot to @peer has ended. @ok says whether it was
 * received in full (the peer's own RAFT_APPEND_RESPONSE says when it is installed). Without this
 * call, the peer would wait forever.
 */
void raft_report_snapshot(struct raft *raft, uint64_t peer, bool ok);

struct raft_read_state {
    uint64_t context;
    uint64_t index; /* answer the read once this index is applied */
};

/* The work that the driver must carry out. The Ready owns all its arrays, and raft_ready_deinit
 * frees them. */
struct raft_ready {
    bool leader_changed; /* role, leader or term differ from the last Ready's */

    struct raft_message *messages; /* to peers, send now */
    size_t message_count;

    /*
     * If has_append is set, the fields below describe one log write. Write the snapshot marker, the
     * entries and the hard state, in that order and as a single write. The entries replace
     * everything from their first index on.
     */
    bool has_append;
    bool hard_state_changed;
    /* False if only the commit index changed, which needs no sync. `responses` is then empty,
     * except with etcd_rules. */
    bool must_sync;
    struct raft_hard_state hard_state;
    /* If its index is not 0, the log restarts after the snapshot and drops all older entries. */
    struct raft_snapshot snapshot;
    struct raft_entry *entries; /* the Ready holds a reference to each entry's data */
    size_t entry_count;
    /* Once the write is durable, pass the responses for this node to raft_step, and send the
     * rest. */
    struct raft_message *responses;
    size_t response_count;

    /* Committed entries to apply, in order, each with a reference. */
    struct raft_entry *apply;
    size_t apply_count;
    /* Set with write_before_apply if committed entries were held back. Begin the write, and then
     * take the next Ready. */
    bool apply_deferred;

    struct raft_read_state *read_states;
    size_t read_state_count;
    /* All earlier reads that have not appeared in read_states will never be answered. */
    bool reads_dropped;
};

bool raft_has_ready(const struct raft *raft);
/* raft_take_ready - move everything pending into @out_ready. */
void raft_take_ready(struct raft *raft, struct raft_ready *out_ready);
void raft_ready_deinit(struct raft_ready *ready);
/* raft_ready_move_append - move the entries and responses of @ready's log write into the new Ready
 * @out_ready. Both keep the other fields, and both need raft_ready_deinit. */
void raft_ready_move_append(struct raft_ready *ready, struct raft_ready *out_ready);
/*
 * raft_take_messages - a fast path for when a Ready would hold only a few messages without entries
 * or snapshots, such as heartbeats. The messages count as taken. *@out_messages points into the
 * core's memory, and is valid until the next call.
 * **Returns** the number of messages; 0 if there are none, or if the caller must take a Ready.
 */
size_t raft_take_messages(struct raft *raft, const struct raft_message **out_messages);

/* raft_applied - report that the entries up to @index are applied. Call raft_apply_config first for
 * each configuration entry among them. */
void raft_applied(struct raft *raft, uint64_t index);
/* raft_apply_config - put a committed configuration change into force. @entry comes from a Ready's
 * `apply` array. **Returns** 0; -SKEIN_EPROTO: the change is malformed or invalid, and every member
 * skips it. */
int raft_apply_config(struct raft *raft, const struct raft_entry *entry);

/*
 * raft_compact - report a complete checkpoint at @snapshot.index, and allow the entries below
 * @keep_from to be dropped. @keep_from is at most snapshot.index + 1; a lower value keeps entries
 * for followers that lag slightly. The next RAFT_SNAPSHOT message names @snapshot, unless a newer
 * snapshot is known.
 */
void raft_compact(struct raft *raft, const struct raft_snapshot *snapshot, uint64_t keep_from);

/* Read-only views of the core's state. */
struct raft_peer_status {
    uint64_t id;
    uint64_t match;
    uint64_t next;
    enum raft_progress_state state;
    bool recent_active;
    bool learner;
    bool witness;
    bool paused;               /* nothing is sent until it answers */
    uint64_t pending_snapshot; /* in RAFT_SNAPSHOTTING, the index of the snapshot that was sent */
    uint32_t inflight_count;   /* unacknowledged appends */
    bool inflight_full;
};

struct raft_status {
    uint64_t id;
    uint64_t leader; /* RAFT_NONE: unknown */
    enum raft_role role;
    uint64_t transferee;
    struct raft_hard_state hard_state;
    uint64_t applied;
    uint64_t first_index; /* first entry in the log */
    uint64_t last_index;
    uint64_t last_term;
    uint64_t log_bytes;    /* payload bytes kept in memory */
    uint64_t dropped;      /* messages dropped because they made no sense */
    bool wants_checkpoint; /* raft_wants_checkpoint */
    struct raft_config config;
    struct raft_peer_status peers[RAFT_MEMBERS_MAX]; /* filled in only on the leader */
    uint32_t peer_count;
};

void raft_status(const struct raft *raft, struct raft_status *out_status);
/* raft_status_peer - the leader's view of member @id. Returns NULL if @id is not a member, or if
 * this node does not lead. */
const struct raft_peer_status *raft_status_peer(const struct raft_status *status, uint64_t id);
/* raft_wants_checkpoint - whether a peer needs a snapshot, but this leader has no snapshot that
 * reaches the start of its log. The driver should then write a checkpoint and call raft_compact. */
bool raft_wants_checkpoint(const struct raft *raft);
/* raft_snapshot_pending - whether a received snapshot is not durable yet. Nothing is applied until
 * it is. */
bool raft_snapshot_pending(const struct raft *raft);
/*
 * raft_repairing - whether this node has lost entries to disk damage, and its log has not yet
 * regained its former end (promised_index and promised_term). Until then, the node acts as a
 * follower, does not campaign, and refuses to vote for a candidate whose log is behind that end.
 */
bool raft_repairing(const struct raft *raft);
/* raft_repaired - whether the durable log has regained its promised length. Only then may the
 * driver forget promised_index and promised_term. */
bool raft_repaired(const struct raft *raft);
/* raft_figures - return only those numbers of raft_status that can be summed over Raft groups. */
struct raft_figures {
    uint64_t commit, last_index;
    uint64_t log_bytes, dropped; /* as in struct raft_status */
};
struct raft_figures raft_figures(const struct raft *raft);
/* raft_entry_is_durable - whether the log holds an entry at @index whose write has completed. */
bool raft_entry_is_durable(const struct raft *raft, uint64_t index);
/*
 * raft_prefetch, raft_prefetch_rest - prefetch the memory that a tick or heartbeat is about to use.
 * raft_prefetch_rest reads what raft_prefetch has fetched, so call it about one cache miss later.
 */
void raft_prefetch(const struct raft *raft);
void raft_prefetch_rest(const struct raft *raft);
uint64_t raft_leader(const struct raft *raft);
enum raft_role raft_role(const struct raft *raft);
uint64_t raft_term(const struct raft *raft);
/* raft_entry_term - the term of the entry at @index, which may also be the last compacted index.
 * Returns 0 if the log has no such entry. */
uint64_t raft_entry_term(const struct raft *raft, uint64_t index);

#endif
