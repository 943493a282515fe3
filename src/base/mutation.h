/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_MUTATION_H
#define BASE_MUTATION_H

#include <stdbool.h>

/*
 * Known bugs that a test build can put back in, one at a time, to prove that the simulator finds
 * them (the mutation gate). The code at the site of each bug calls mutation_on(...). In a build
 * without -Dmutations=true that is the constant false, and the compiler removes the branch.
 */

enum mutation {
    MUTATION_NONE,
    MUTATION_VOTE_BEFORE_SYNC,     /* a vote is answered before term and vote are durable */
    MUTATION_COMMIT_OLD_TERM,      /* an older term's entry is committed by counting (Fig. 8) */
    MUTATION_NO_TRUNCATE,          /* a conflicting suffix is not truncated */
    MUTATION_READ_BEFORE_COMMIT,   /* ReadIndex answered before a commit in the leader's term */
    MUTATION_BELIEVE_SENDER,       /* a message's claimed sender is believed over the link's peer */
    MUTATION_CORRUPT_IS_TORN,      /* a damaged middle of the log is treated as a torn tail */
    MUTATION_SNAPSHOT_KEEPS_LOG,   /* a snapshot is installed without resetting the log */
    MUTATION_SYNC_FAILURE_HIDDEN,  /* a failed sync is reported as success */
    MUTATION_SKIP_SYNC,            /* log writes are acknowledged without being synced */
    MUTATION_LEASE_AFTER_HANDOVER, /* lease reads continue during a leadership transfer */
    MUTATION_INDEX_WITHOUT_DATA,   /* a checkpoint's index does not match its data */
    MUTATION_PRE_VOTE_IS_CONTACT,  /* granting a pre-vote counts as having heard from a leader */
    MUTATION_CUT_BEHIND_APPEND,    /* matching entries after an append are truncated */
    MUTATION_VOTE_FOR_SHORTER,     /* a vote is granted whatever the candidate's log is */
    MUTATION_VOTE_TWICE,           /* a node votes for several candidates in one term */
    MUTATION_VOTE_FORGOTTEN,       /* the vote is forgotten at a restart */
    MUTATION_COMMIT_BEYOND_APPEND, /* commit goes beyond what the leader's append covered */
    MUTATION_COMMIT_WITHOUT_QUORUM, /* an entry is committed once a single node has it */
    MUTATION_ACK_BEFORE_SYNC,       /* an append is acknowledged before it is durable */
    MUTATION_COUNT_OWN_UNSYNCED,    /* a leader counts its own log before it is durable */
    MUTATION_STALE_SNAPSHOT,        /* a snapshot older than what is committed is installed */
    MUTATION_READ_WITHOUT_ROUND, /* a leader answers reads without asking whether it still leads */
    MUTATION_READ_OWN_STATE,     /* a follower answers reads out of its own state */
    /* a lagging follower answers a read that it should forward */
    MUTATION_LAGGING_FOLLOWER_ANSWERS,
    MUTATION_DEDUPE_FORGOTTEN, /* a write that is forwarded twice is executed twice */
    MUTATION_FORWARD_RESENT,   /* a write of unknown outcome is forwarded again */
    /* a late refusal of an earlier attempt is mistaken for a refusal of the latest attempt */
    MUTATION_LATE_REFUSAL_COUNTS,
    MUTATION_ABANDONED_OVERTAKES, /* a leader appends an abandoned write after later ones */
    MUTATION_CARRY_FORGOTTEN,     /* term and vote are not carried into a new segment */
    MUTATION_CHECKPOINT_UNSYNCED, /* a checkpoint gets its name before it is durable */
    MUTATION_LOCAL_CLOCK, /* keys expire by each node's own clock instead of the log's time */
    MUTATION_SESSIONS_FORGOTTEN, /* checkpoints hold no sessions */
    MUTATION_JOINT_SKIPPED,      /* many members change at once, without a joint configuration */
    MUTATION_LEASE_TOO_LONG,     /* a lease is kept four times as long as the voters promised */
    MUTATION_STALE_UNBOUNDED,    /* stale reads are answered however old the state is */
    MUTATION_JOINT_ONE_HALF,     /* a joint configuration commits with only its new majority */
    MUTATION_REPLY_TO_NEXT,      /* the reply to an abandoned command goes to the next waiter */
    MUTATION_LOG_CUT_EARLY,   /* the log is truncated before the checkpoint that covers it exists */
    MUTATION_EDITION_UNASKED, /* newer entries are written though a member cannot read them */
    MUTATION_LEASE_FROM_ANSWER,  /* a lease starts when heartbeats are answered, not sent */
    MUTATION_REMOVED_TOO_SOON,   /* a node leaves and stops while other groups count on its vote */
    MUTATION_LAST_RELAY_REMOVED, /* the only relay is removed while members have no address */
    MUTATION_REPAIR_UNSYNCED,    /* a log repair ends before the fetched entries are durable */
    MUTATION_REPLY_OF_OLD_TERM,  /* a response from an earlier term counts in this one */
    MUTATION_REPLY_OF_OLD_ROUND, /* any heartbeat response confirms all waiting reads */
    MUTATION_VOTE_FOR_LONGER,    /* a longer log wins a vote, whatever its last term is */
    /* when a disk write from an earlier term completes, the entries that have replaced it count as
     * durable */
    MUTATION_REPLACED_WRITE_COUNTS,
    MUTATION_VOTE_DURING_REPAIR, /* a node votes by its damaged log, not by what it had acknowledged
                                  */
    MUTATION_WATCH_UNCHECKED,    /* a transaction is applied although a watched key has changed */
    MUTATION_TWO_OWNERS,         /* a partition takes writes for keys that it has handed over */
    MUTATION_LOST_TAIL,          /* a split loses the last entries before the fence */
    MUTATION_STALE_MAP,          /* a partition answers reads that were routed by an older map */
    MUTATION_SPOP_DIFFERS,       /* SPOP removes another member on each replica */
    MUTATION_LOCK_RELEASED_EARLY,   /* a transaction's locks are released before its commit */
    MUTATION_DECISION_LOST,         /* a participant forgets a commit at once */
    MUTATION_TXN_TIME_IGNORED,      /* each participant commits at its own log time */
    MUTATION_PEEK_UNCHECKED,        /* a read that ignored locks is not validated */
    MUTATION_JOB_BEFORE_DATA,       /* a pipelined push overtakes the writes before it */
    MUTATION_SPLIT_WATCHES_LATE,    /* a split misses what is written during its scan */
    MUTATION_SPLIT_KEEPS_REMOVED,   /* a split's deltas lack the removed rows */
    MUTATION_SPLIT_FIRST_CHILD,     /* a split commits once one of its children has the fence */
    MUTATION_SPLIT_DROPS_LOCKS,     /* the fence of a split releases all locks */
    MUTATION_FREEZE_WITHOUT_FLOOR,  /* FREEZE does not raise the floor that refuses late locks */
    MUTATION_COMMIT_OF_LATE_LOCK,   /* COMMIT applies a record that a late LOCK has made */
    MUTATION_COMMIT_OF_FROZEN,      /* a coordinator commits a frozen record */
    MUTATION_BACKUP_WITHOUT_LOCKS,  /* a backup is accepted although recovery released its locks */
    MUTATION_DEPOSED_READ_BELIEVED, /* a transaction believes a deposed leader's read */
    MUTATION_ABSENT_KEY_UNCHECKED,  /* a read without locks misses a key that came and went */
    MUTATION_SPLIT_HIDES_NOTHING,   /* a service sees the entries that a split is removing */
    MUTATION_LOCK_COVERS_ONLY_KEY,  /* a service's command passes a lock on its tag */
    MUTATION_READ_IGNORES_LOCKS,    /* a read does not wait for a pending commit */
    MUTATION_UNREADABLE_IS_DAMAGE,  /* a state that the machine refuses counts as corrupt */
    MUTATION_QUARANTINE_UNPROVEN,   /* a damaged replica is quarantined without a read barrier */
    MUTATION_ACK_OF_LAST_INDEX,     /* a follower acknowledges its whole log, not what matched */
    MUTATION_FAILOVER_BREAKS_LEASE, /* a closed connection ends a voter's promise to its leader */
    MUTATION_SILENCE_IS_PROOF,      /* one follower that finds its leader silent takes over */
    /* undo treats a transaction's part as lost if a recovered partition applies it after the target
     * time */
    MUTATION_UNDO_LATE_IS_LOST,
    MUTATION_SHIP_UPLOAD_UNCHECKED, /* the cursor moves past a piece whose upload has failed */
    MUTATION_SHIP_EXPIRES_NEEDED,   /* the backup needed for the oldest retained time is removed */

    MUTATION_WAITERS_RACE, /* a leader logs the attempts of blocked clients as they arrive */
    MUTATION_POP_SESSION_ABANDONED, /* a node forgets a spare session without closing it */
    MUTATION_POP_UNPROTECTED,       /* a pop that gets no session runs without one */
    MUTATION_APPLIED_POP_WITHDRAWN, /* a pop that has been applied counts as withdrawn */
    MUTATION_TEXT_MISTAKEN, /* a node that lacks a script's text runs another in its place */

    /* a restarted voter forgets the promise that a lease relies on */
    MUTATION_RESTART_BREAKS_PROMISE,
    /* a snapshot replaces the log although the log already has the snapshot's last entry */
    MUTATION_SNAPSHOT_REPLACES_HELD,
    /* undo does not complete a transaction that is already committed in a base (a state from which
     * the history is replayed) */
    MUTATION_UNDO_FORGETS_BASE,
    /* undo does not complete a transaction whose record is already gone from the base of a
     * recovered partition */
    MUTATION_UNDO_DOUBTS_RECOVERED,
    /* a membership change relies on a node that is reserved for a stop */
    MUTATION_GUARD_IGNORES_STOPS,

    /* a write can still be applied after an inquiry about its outcome */
    MUTATION_OUTCOME_UNFENCED,
    /* a replica declares a write void although it has not executed all entries that may hold it */
    MUTATION_OUTCOME_MISSED_IS_VOID,
    MUTATION_OUTCOME_DROPPED_IS_VOID,   /* a write whose record was dropped counts as void */
    MUTATION_OUTCOME_OF_SKIPPED,        /* a write that was skipped for a lock counts as applied */
    MUTATION_OUTCOME_SCRIPT_UNNUMBERED, /* an entry with a script lacks the numbers of its writes */
    MUTATION_SCRIPT_MISSES_LAST_ENTRY,  /* a script does not see the entry that is in flight */
    MUTATION_OUTCOME_CALL_UNASKED,      /* a write is sent again whatever its inquiry finds */
    /* undo assumes that a base long before the target time is early enough */
    MUTATION_UNDO_TRUSTS_OLD_BASE,

    /* Messages that commands send (docs/design/outbox.md). */
    MUTATION_OUTBOX_UNLOCKED,       /* without transactions, a backup takes no locks */
    MUTATION_OUTBOX_MARK_FORGOTTEN, /* a receiver applies a message that comes again */
    MUTATION_OUTBOX_MARK_TOO_WIDE,  /* after a split, each half claims the other's messages too */
    MUTATION_OUTBOX_OVERTAKES,      /* after a split, new messages pass those that wait */
    MUTATION_OUTBOX_RESULT_TWICE,   /* a message stays after its first result */
    MUTATION_OUTBOX_EARLY,          /* a message for later leaves before its time */
    MUTATION_OUTBOX_ID_REUSED,      /* a restored cluster gives out the original's ids again */
    MUTATION_OUTBOX_SPLIT_LOSES,    /* the child of a split gets no messages for later */
    MUTATION_OUTBOX_CAUSE_IGNORED,  /* a restore to a moment cuts each log by its own time */

    /* Liveness and slow lines (docs/design/nodes.md). */
    MUTATION_HEARTBEAT_QUEUED,      /* a heartbeat waits behind long messages */
    MUTATION_BULK_UNPACED,          /* bulk data fills a slow line's queue */
    MUTATION_SILENCE_UNNOTICED,     /* unanswered pings never make a peer silent */
    MUTATION_SILENCE_IGNORES_PATHS, /* a peer is silent although another path answers */
    MUTATION_DOUBT_UNPROBED,        /* an overdue ping causes no probe on the other paths */
    MUTATION_HEARD_IS_ANSWER,       /* a peer that sends but cannot receive counts as answering */
    MUTATION_QUEUE_IS_OUTAGE,       /* time in a slow line's queue counts as silence */
    MUTATION_PIECES_UNHEARD,        /* a peer is not heard while its long message arrives */
    MUTATION_OWN_STALL_COUNTS,      /* the observer's own stall counts as the peer's silence */
    MUTATION_DELAYS_FORGOTTEN,      /* recent delays do not raise the threshold of silence */
    MUTATION_BUSY_UNEXCUSED,        /* a peer that has announced long work gets no more time */
    MUTATION_UNRELIABLE_UNNOTICED,  /* repeated outages never make a peer unreliable */
    MUTATION_MUTE_UNNOTICED,        /* unanswered probes never make a path mute */
    MUTATION_SLOW_IS_MUTE,          /* a path's distance and queue earn its probes no more time */
    MUTATION_HANG_UP_IGNORED,       /* a closed connection is no sign that the peer has ended */
    MUTATION_DEAD_CONNECTION_KEPT,  /* a connection that delivers nothing is kept for minutes */
    MUTATION_PINGS_NOT_REDIALLED,   /* pings stay on a connection that has long been unanswered */
    MUTATION_REDIAL_UNBOUNDED,      /* the pause between attempts to connect keeps doubling */
    MUTATION_TIMEOUTS_OF_LAN,       /* timeouts do not follow the round trip */
    MUTATION_SLOW_LINE_UNALLOWED,   /* long commands get no extra time on a slow line */
    MUTATION_COUNT
};

/* mutation_name - return a name such as "vote-before-sync", or NULL if @which is invalid. */
const char *mutation_name(enum mutation which);
/* mutation_find - the mutation of a name, or MUTATION_COUNT. */
enum mutation mutation_find(const char *name);

#ifdef SKEIN_MUTATIONS
/* mutation_select - enable one bug in this process. MUTATION_NONE disables all bugs. */
void mutation_select(enum mutation which);
bool mutation_on(enum mutation which);
#else
static inline bool
mutation_on(enum mutation which)
{
    (void)which;
    return false;
}
#endif

#endif
