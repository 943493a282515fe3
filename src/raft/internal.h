/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_INTERNAL_H
#define RAFT_INTERNAL_H

#include "base/assert.h"
#include "base/prng.h"
#include "raft/membership/confchange.h"
#include "raft/membership/quorum.h"
#include "raft/raft.h"

/*
 * The internals of the Raft core: one struct raft, and one file for each event.
 *
 *   open.c      what the disk holds -> a follower       step.c      validate, terms, dispatch
 *   log.c       the log in memory                       recv_*.c    one message type each
 *   progress.c  what is known of one peer               tick.c      time
 *   role.c      follower, candidate, leader             campaign.c  elections
 *   members.c   views of a configuration
 *   quorum.c    what it decides              confchange.c  the next configuration
 *   send.c      messages out; flush of the appends      commit.c    section 5.4.2
 *   propose.c, config.c, transfer.c, read_index.c       the driver's requests
 *   lease.c     reads by time                           quiesce.c   idle groups sleep
 *   failover.c  elections without the timeout
 *   ready.c     everything pending moves out            status.c    views
 *
 * Sends are lazy: an event only flags a peer (raft_progress.send); raft_flush, at the next Ready,
 * creates the messages, so that all proposals since the last Ready travel together.
 *
 * Log positions, always in this order:
 *
 *   base <= applied <= applying <= commit <= last        base <= stable <= taken <= last
 *
 * and entries are handed out for apply only up to min(commit, stable), or up to commit with
 * apply_with_write.
 */

/* The bytes charged for each entry in addition to its data, so that the limits also bound the
 * number of empty entries. */
#define RAFT_ENTRY_OVERHEAD_BYTES 32

/* ---- log.c ---- */

struct raft_log {
    /* Slots [head, head + count) hold the entries from base_index + 1 on. */
    struct raft_entry *entries;
    size_t head;
    size_t count;
    size_t capacity;
    uint64_t base_index; /* the last compacted index, or 0; the first entry follows it */
    uint64_t base_term;
    uint64_t stable;   /* the log is durable up to this index */
    uint64_t taken;    /* the last index handed to the driver for writing */
    uint64_t commit;   /* the last index known to be committed */
    uint64_t applying; /* the last index handed out to be applied */
    uint64_t applied;
    uint64_t unloaded;  /* the first entry whose data is only on disk (unloaded.h), or 0 */
    uint64_t bytes;     /* total payload of all entries that are loaded */
    uint64_t witnessed; /* the number of RAFT_ENTRY_WITNESSED entries */
    /* The size of the entries that were handed out but are not applied yet, and whether that size
     * has reached its limit. */
    uint64_t applying_bytes;
    bool applying_paused;
    bool etcd_sizes; /* raft_entry_size counts as etcd does */
};

/* raft_entry_size - the size that @entry counts for in a message and in a Ready. With @etcd_sizes,
 * this is the size of its protobuf encoding. */
uint64_t raft_entry_size(bool etcd_sizes, const struct raft_entry *entry);

uint64_t raft_log_last(const struct raft_log *log);
/* raft_log_term - the term at @index, which may be base_index; 0 if the term is unknown. */
uint64_t raft_log_term(const struct raft_log *log, uint64_t index);
uint64_t raft_log_last_term(const struct raft_log *log);
/* raft_log_at - the entry at @index. Requires base_index < @index <= last. */
const struct raft_entry *raft_log_at(const struct raft_log *log, uint64_t index);
bool raft_log_matches(const struct raft_log *log, uint64_t index, uint64_t term);
/*
 * raft_log_denies - whether an entry of @term at @index would contradict the entries committed
 * here. Of the compacted entries only the last term is known, and none of them has a higher term.
 */
bool raft_log_denies(const struct raft_log *log, uint64_t index, uint64_t term);
/*
 * raft_log_push - append @entry, whose index must be last + 1.
 * **Ownership**: takes over the entry's reference.
 */
void raft_log_push(struct raft_log *log, struct raft_entry entry);
/* raft_log_truncate - drop the entries from @from on; @from > base_index. */
void raft_log_truncate(struct raft_log *log, uint64_t from);
/* raft_log_compact - drop the entries below @keep_from, whose predecessor stays as the base. */
void raft_log_compact(struct raft_log *log, uint64_t keep_from);
/* raft_log_reset - empty the log and restart it after a snapshot at @index. Everything up to @index
 * counts as committed and applied. */
void raft_log_reset(struct raft_log *log, uint64_t index, uint64_t term);
/*
 * raft_log_hint - return the last index <= @index whose term is <= @term. *@out_term receives that
 * entry's term, or 0 if it is unknown. Leader and follower both use this to skip a whole term of
 * conflicting entries (end of section 5.3).
 */
uint64_t raft_log_hint(const struct raft_log *log, uint64_t index, uint64_t term,
                       uint64_t *out_term);
/* raft_log_copy - copy the entries from @from up to @to, each with a new reference. It copies as
 * many as fit into @bytes_max, but at least one. The range ends before an unloaded entry.
 * Returns NULL if it is empty. */
struct raft_entry *raft_log_copy(const struct raft_log *log, uint64_t from, uint64_t to,
                                 uint64_t bytes_max, size_t *out_count);
void raft_log_deinit(struct raft_log *log);

/* progress.c */

struct raft_inflight {
    uint64_t index; /* the last index in the message */
    uint64_t bytes;
};

struct raft_inflights {
    struct raft_inflight *slots; /* a ring */
    uint32_t capacity;
    uint32_t start;
    uint32_t count;
    uint64_t bytes;
};

enum raft_send { RAFT_SEND_NOTHING, RAFT_SEND_ENTRIES, RAFT_SEND_ALWAYS };

/*
 *                 reject, unreachable
 *        +---------------------------------+
 *        v          accepted               |
 *      PROBE --------------------------> REPLICATE
 *        |  ^                              ^
 *        |  | report, lost                 | installed
 *        v  |                              |
 *      SNAPSHOTTING -----------------------+
 */
struct raft_progress {
    uint64_t id;
    uint64_t match;            /* the highest index known to be durable on the peer */
    uint64_t next;             /* the next index to send */
    uint64_t pending_snapshot; /* in RAFT_SNAPSHOTTING, the index of the snapshot */
    uint64_t sent_commit;      /* the highest commit index sent to the peer */
    uint64_t read_seq;         /* the latest ReadIndex round that the peer has confirmed */
    uint64_t beat_ns; /* the send time of the latest heartbeat that the peer has answered */
    enum raft_progress_state state;
    enum raft_send send; /* what the next raft_flush should send */
    bool recent_active;
    bool learner;
    bool witness;
    /* With witnesses_trail, these fields detect a lagging peer. round_index is a target, which is
     * set to the leader's last index whenever the peer reaches the previous target. round_ticks
     * counts the ticks since then, and `lags` is set when they reach an election timeout. */
    uint64_t round_index;
    uint32_t round_ticks;
    bool lags;
    bool paused; /* In RAFT_PROBE, a probe is in flight. In RAFT_REPLICATE, the window is full. */
    bool needs_snapshot; /* the peer has asked for a snapshot */
    struct raft_inflights inflights;
    /* For raft_pace_learners: the bytes that may be sent now, and the bytes paced so far. */
    int64_t credit_bytes;
    uint64_t paced_bytes;
    /* The number of heartbeats that the peer has answered while catch-up data was in flight to it.
     * The count restarts whenever `match` advances. */
    uint64_t stalled_beats;
    /* Congestion control (raft/catch_up.h). It is NULL until the peer needs committed entries. */
    struct link_flow *catch_up;
};

void raft_progress_become_probe(struct raft_progress *p);
void raft_progress_become_replicate(struct raft_progress *p);
void raft_progress_become_snapshot(struct raft_progress *p, uint64_t index);
/* raft_progress_update - record that the peer matches up to @index. Returns whether match rose. */
bool raft_progress_update(struct raft_progress *p, uint64_t index);
/*
 * raft_progress_rejected - handle the rejection of the append that followed index @rejected. @hint
 * is where the logs may match. A rejection never lowers match, however late it arrives; only
 * RAFT_CONTEXT_SHORTER does. Returns whether @p changed, which is false for a stale response.
 */
bool raft_progress_rejected(struct raft_progress *p, uint64_t rejected, uint64_t hint);
/* raft_progress_sent - record that @count entries, from index next on, are in flight. */
void raft_progress_sent(struct raft_progress *p, size_t count, uint64_t bytes,
                        const struct raft_options *options);
/* raft_progress_can_bump_commit - whether sending @commit could advance the peer's commit index. */
bool raft_progress_can_bump_commit(const struct raft_progress *p, uint64_t commit);
bool raft_progress_is_paused(const struct raft_progress *p);
/* raft_progress_has_backlog - whether so much catch-up data is in flight that a new append may wait
 * long behind it. */
bool raft_progress_has_backlog(const struct raft_progress *p);
bool raft_inflights_full(const struct raft_inflights *f, const struct raft_options *options);
void raft_inflights_free_to(struct raft_inflights *f, uint64_t index);
void raft_progress_deinit(struct raft_progress *p);

/* The state of the Raft core. */

struct raft_messages {
    struct raft_message *items;
    size_t count;
    size_t capacity;
};

struct raft_read {
    /* The sequence number of this read. Heartbeats carry it, so that their responses can confirm
     * the read. Each new leader counts from 1. */
    uint64_t seq;
    uint64_t index; /* 0 while the read waits for the term's first commit */
    uint64_t context;
    uint64_t from; /* the member that requested the read */
};

/* failover.c */
struct raft_failover {
    uint32_t left_ticks;    /* ticks left in the fast failover attempt; 0 if there is none */
    uint32_t wait_ticks;    /* ticks until this node may campaign */
    uint32_t ignored_ticks; /* ticks until the request in `ignored` is too old to answer */
    uint64_t leader, term;  /* the leader that was reported down, and its term */
    /* The last pre-vote request that was left unanswered because the leader seemed alive. */
    struct raft_message ignored;
};

/* The fields that ticks and heartbeats use come first, so that they share few cache lines. With
 * thousands of Raft groups, each cache line that a tick touches is a cache miss. */
struct raft {
    uint32_t magic;
    enum raft_role role;
    uint64_t id;
    uint64_t term;
    uint64_t vote;
    uint64_t leader;
    uint64_t config_index;

    uint32_t election_elapsed;
    uint32_t heartbeat_elapsed;
    uint32_t election_timeout; /* chosen at random */
    /* quiesce.c */
    bool asleep;
    uint32_t idle_ticks;
    /* lease.c */
    /* For this many more ticks, this node refuses to vote for any member except promised_to, which
     * protects that leader's lease. */
    uint32_t promise_ticks;
    uint64_t promised_to;
    uint64_t now_ns;
    bool lease_void; /* a leadership transfer was ordered in this term, so there is no lease */
    /* Set once this node has been a witness in any configuration since raft_open. Its log entries
     * then lack their data. */
    bool was_witness;

    /* The following fields are output that waits for the next Ready. */
    bool read_round_wanted;
    bool reads_forwarded; /* Reads were forwarded to the current leader and may be unanswered. */
    bool reads_dropped;
    bool flush_wanted;
    bool apply_deferred; /* the last Ready deferred its committed entries */
    struct raft_messages messages;
    struct raft_messages after_append;
    struct raft_read_state *read_states;
    size_t read_state_count, read_state_capacity;
    struct raft_hard_state hard_taken; /* the hard state as of the last Ready */
    uint64_t seen_leader, seen_term;
    enum raft_role seen_role;

    /* Log writes are numbered, and RAFT_STORAGE_APPENDED carries the number in its context. */
    uint64_t write_seq;    /* the last write handed out */
    uint64_t durable_seq;  /* the last write known to be durable */
    uint64_t snapshot_seq; /* the write that holds the restored snapshot */

    struct raft_log log;
    uint64_t dropped;
    struct raft_failover failover;

    /* State that only a leader uses. */
    uint64_t transferee;
    /* No configuration change may be proposed until this index is applied. */
    uint64_t pending_config_index;
    uint64_t leaving_index; /* see raft_config_foresee */
    uint64_t uncommitted_bytes;
    struct raft_read *reads; /* [read_head, read_head + read_count), seq ascending */
    size_t read_head, read_count, read_capacity;
    uint64_t read_seq_last; /* the sequence number of the latest read since becoming leader */

    struct raft_options options; /* the entries and the snapshot are not kept in this copy */
    struct raft_config config;   /* the configuration in force, as of config_index */
    /* A received snapshot that the next log write must record. Its index is 0 if there is none. */
    struct raft_snapshot restored;
    uint32_t pace_tick_bytes; /* this field and the next are set by raft_pace_learners */
    uint64_t pace_bytes_max;
    uint64_t answer_ns; /* set by raft_time_answer; 0 if that was never called */
    struct raft_progress peers[RAFT_MEMBERS_MAX]; /* parallel to config.ids; used by a leader */

    enum raft_ballot ballots[RAFT_MEMBERS_MAX]; /* parallel to config.ids */
    struct raft_snapshot snapshot; /* the newest complete snapshot, for sending to peers */
    bool requires_snapshot;        /* set by raft_require_snapshot */
    /* Members whose logs are known to end below this index are ignored when replicated_index is
     * computed. */
    uint64_t abandoned_index;
    /* Every member has had the log up to this index (see raft_drop_replicated). */
    uint64_t replicated_index;
    bool is_left_behind; /* see raft_is_left_behind */
    struct prng prng;
};

#define RAFT_MAGIC 0x72616674u

/* raft_peer_at - the progress of the member at position @place in the configuration. */
static inline struct raft_progress *
raft_peer_at(struct raft *raft, uint32_t place)
{
    skein_assert(place < raft->config.count);
    return &raft->peers[place];
}

/* config.c */
/* raft_config_set - put @next into force as of @index. Remaining peers keep their progress. */
void raft_config_set(struct raft *raft, const struct raft_next *next, uint64_t index);
/* raft_config_maybe_leave - on the leader, propose to leave a joint configuration if that is
 * due. */
void raft_config_maybe_leave(struct raft *raft);
/*
 * raft_config_foresee - look ahead for an unapplied entry that removes this leader, and set
 * leaving_index to its index. leaving_index is 0 if there is no such entry or no witness. Witnesses
 * receive that entry and later entries only once a remaining full voter has them on disk. Otherwise
 * a witness could have a longer log than every member that may still lead, and would never vote for
 * any of them.
 */
void raft_config_foresee(struct raft *raft);
struct raft_progress *raft_peer(struct raft *raft, uint64_t id);
/* raft_unapplied_config - whether a committed configuration change has not been applied yet. */
bool raft_unapplied_config(const struct raft *raft);

/* role.c */
void raft_become_follower(struct raft *raft, uint64_t term, uint64_t leader);
void raft_become_pre_candidate(struct raft *raft);
void raft_become_candidate(struct raft *raft);
void raft_become_leader(struct raft *raft);

/* repair.c */
/* raft_repair_refuses - whether this node must refuse its vote because the candidate's log is
 * behind the entries that this node acknowledged and then lost. */
bool raft_repair_refuses(const struct raft *raft, uint64_t candidate_term,
                         uint64_t candidate_index);
/* raft_repair_ask - report to @leader that this node has lost entries that it had acknowledged, and
 * up to which index the two logs still match. */
void raft_repair_ask(struct raft *raft, uint64_t leader);
/* raft_repair_on_asked - handle the rejection @m, in which the peer @p reports lost entries, and
 * resend those entries. */
void raft_repair_on_asked(struct raft *raft, struct raft_progress *p, const struct raft_message *m);

/* campaign.c */
/* raft_promotable - may this node stand for election at all? */
bool raft_promotable(const struct raft *raft);
/* raft_start_campaign - start an election. It begins with a pre-vote if pre_vote is enabled and
 * this is not a leadership transfer. */
void raft_start_campaign(struct raft *raft, bool transfer);
/* raft_repeat_pre_vote - repeat a pre-candidate's requests, and keep the grants received so far. */
void raft_repeat_pre_vote(struct raft *raft);
/* raft_count_ballot - count the vote or pre-vote of @from, and decide the election once a majority
 * has granted or refused. */
void raft_count_ballot(struct raft *raft, uint64_t from, bool granted);

/* failover.c */
void raft_failover_tick(struct raft *raft);
/* raft_failover_note_ignored - remember the request @m, which gets no answer for now because the
 * leader seems alive. */
void raft_failover_note_ignored(struct raft *raft, const struct raft_message *m);
/* raft_failover_goes_first - whether this node wins a tie with the sender of the pre-vote @m. */
bool raft_failover_goes_first(const struct raft *raft, const struct raft_message *m);
/* raft_failover_yield - hold back this node's own campaign after it has granted a pre-vote, so that
 * it does not split the vote. */
void raft_failover_yield(struct raft *raft);
void raft_failover_on_elected(struct raft *raft);

/* send.c */
/* raft_send - queue @message, and fill in its sender and term if they are 0. A message that depends
 * on the log write in progress waits for that write. */
void raft_send(struct raft *raft, struct raft_message message);
/*
 * These functions send appends: at once with eager_sends, and otherwise at the next raft_flush.
 * They send nothing to this node itself or to a paused peer.
 * - raft_send_append sends one append to @p, which is empty if there are no new entries.
 * - raft_send_appends sends one append to every peer.
 * - raft_send_one sends one append to @p if there are new entries.
 * - raft_send_rest sends @p as many non-empty appends as fit into its window.
 */
void raft_send_append(struct raft *raft, struct raft_progress *p);
void raft_send_appends(struct raft *raft);
void raft_send_one(struct raft *raft, struct raft_progress *p);
void raft_send_rest(struct raft *raft, struct raft_progress *p);
/* raft_pace_tick, raft_pace_append - give each paced learner its sending credit for one tick, or
 * for a newly appended entry. */
void raft_pace_tick(struct raft *raft);
void raft_pace_append(struct raft *raft, uint64_t bytes);
void raft_send_heartbeats(struct raft *raft);
/* raft_has_usable_snapshot - whether there is a snapshot from which the log in memory continues
 * without a gap. This is always true with caller_catches_up. */
bool raft_has_usable_snapshot(const struct raft *raft);
/* raft_flush - create the appends for all peers that were flagged since the last flush. */
void raft_flush(struct raft *raft);

/* commit.c */
void raft_commit_to(struct raft *raft, uint64_t index);
/* raft_maybe_commit - commit the entries that a majority has. Returns whether commit advanced. */
bool raft_maybe_commit(struct raft *raft);
bool raft_committed_in_term(const struct raft *raft);

/* propose.c */
/* raft_append_own - append to the leader's log, using only the type and data of @entries. It takes
 * its own references. */
void raft_append_own(struct raft *raft, const struct raft_entry *entries, size_t count);
/* raft_entry_charge - the bytes that @entry counts for in windows and against
 * uncommitted_bytes_max. */
uint64_t raft_entry_charge(const struct raft *raft, const struct raft_entry *entry);
/* raft_on_propose - handle the RAFT_PROPOSE message @m. Returns the same results as
 * raft_propose. */
int raft_on_propose(struct raft *raft, struct raft_message *m);

/* lease.c */
/* raft_promise - note contact with @leader, and promise to help elect no other member for a while.
 * @leader is RAFT_NONE if this node has just started and does not know the leader. */
void raft_promise(struct raft *raft, uint64_t leader);
/* raft_promised - whether a vote for @candidate would break this node's promise to elect no other
 * leader during a lease (see raft_promise). */
bool raft_promised(const struct raft *raft, uint64_t candidate);
void raft_lease_on_answer(struct raft *raft, struct raft_progress *p, uint64_t beat_ns);

/* quiesce.c */
/* raft_quiesce_tick - count a leader's idle tick. Returns whether the leader fell asleep. */
bool raft_quiesce_tick(struct raft *raft);
/* raft_quiesce_on_heartbeat - let a follower go to sleep if the heartbeat @m asks for that. Returns
 * whether the follower fell asleep. */
bool raft_quiesce_on_heartbeat(struct raft *raft, const struct raft_message *m);

/* read_index.c */
/* raft_votes_alone - whether this node is the only voter. */
bool raft_votes_alone(const struct raft *raft);
void raft_reads_start(struct raft *raft);
void raft_reads_settle(struct raft *raft);
void raft_reads_drop(struct raft *raft);
/* raft_reads_seq - the read round that a heartbeat sent now should confirm; 0 if there is none. */
uint64_t raft_reads_seq(const struct raft *raft);
int raft_on_read_index(struct raft *raft, const struct raft_message *m);
int raft_on_read_index_response(struct raft *raft, const struct raft_message *m);

/* recv_*.c: each function handles a validated message of the current term, and returns 0 or
 * -SKEIN_EPROTO. */
int raft_on_vote(struct raft *raft, const struct raft_message *m);
int raft_on_vote_response(struct raft *raft, const struct raft_message *m);
int raft_on_append(struct raft *raft, struct raft_message *m);
int raft_on_append_response(struct raft *raft, const struct raft_message *m);
int raft_on_heartbeat(struct raft *raft, const struct raft_message *m);
/* raft_follow_commit - adopt the commit index from the leader's message @m. */
int raft_follow_commit(struct raft *raft, const struct raft_message *m);
int raft_on_heartbeat_response(struct raft *raft, const struct raft_message *m);
int raft_on_snapshot(struct raft *raft, const struct raft_message *m);
int raft_on_storage_appended(struct raft *raft, const struct raft_message *m);

/* transfer.c */
int raft_on_transfer_leader(struct raft *raft, const struct raft_message *m);
int raft_on_timeout_now(struct raft *raft, const struct raft_message *m);
void raft_transfer_maybe_finish(struct raft *raft, const struct raft_progress *p);

#endif
