/* SPDX-License-Identifier: Apache-2.0 */
#include "base/mutation.h"

#include <stddef.h>
#include <string.h>

static const char *const names[MUTATION_COUNT] = {
    [MUTATION_NONE] = "none",
    [MUTATION_VOTE_BEFORE_SYNC] = "vote-before-sync",
    [MUTATION_COMMIT_OLD_TERM] = "commit-old-term",
    [MUTATION_NO_TRUNCATE] = "no-truncate",
    [MUTATION_READ_BEFORE_COMMIT] = "read-before-commit",
    [MUTATION_BELIEVE_SENDER] = "believe-sender",
    [MUTATION_CORRUPT_IS_TORN] = "corrupt-is-torn",
    [MUTATION_SNAPSHOT_KEEPS_LOG] = "snapshot-keeps-log",
    [MUTATION_SYNC_FAILURE_HIDDEN] = "sync-failure-hidden",
    [MUTATION_SKIP_SYNC] = "skip-sync",
    [MUTATION_LEASE_AFTER_HANDOVER] = "lease-after-handover",
    [MUTATION_INDEX_WITHOUT_DATA] = "index-without-data",
    [MUTATION_PRE_VOTE_IS_CONTACT] = "pre-vote-is-contact",
    [MUTATION_CUT_BEHIND_APPEND] = "cut-behind-append",
    [MUTATION_VOTE_FOR_SHORTER] = "vote-for-shorter",
    [MUTATION_VOTE_TWICE] = "vote-twice",
    [MUTATION_VOTE_FORGOTTEN] = "vote-forgotten",
    [MUTATION_COMMIT_BEYOND_APPEND] = "commit-beyond-append",
    [MUTATION_COMMIT_WITHOUT_QUORUM] = "commit-without-quorum",
    [MUTATION_ACK_BEFORE_SYNC] = "ack-before-sync",
    [MUTATION_COUNT_OWN_UNSYNCED] = "count-own-unsynced",
    [MUTATION_STALE_SNAPSHOT] = "stale-snapshot",
    [MUTATION_READ_WITHOUT_ROUND] = "read-without-round",
    [MUTATION_READ_OWN_STATE] = "read-own-state",
    [MUTATION_LAGGING_FOLLOWER_ANSWERS] = "lagging-follower-answers",
    [MUTATION_DEDUPE_FORGOTTEN] = "dedupe-forgotten",
    [MUTATION_FORWARD_RESENT] = "forward-resent",
    [MUTATION_LATE_REFUSAL_COUNTS] = "late-refusal-counts",
    [MUTATION_ABANDONED_OVERTAKES] = "abandoned-overtakes",
    [MUTATION_WAITERS_RACE] = "waiters-race",
    [MUTATION_POP_SESSION_ABANDONED] = "pop-session-abandoned",
    [MUTATION_POP_UNPROTECTED] = "pop-unprotected",
    [MUTATION_APPLIED_POP_WITHDRAWN] = "applied-pop-withdrawn",
    [MUTATION_TEXT_MISTAKEN] = "text-mistaken",
    [MUTATION_OUTCOME_UNFENCED] = "outcome-unfenced",
    [MUTATION_OUTCOME_MISSED_IS_VOID] = "outcome-missed-is-void",
    [MUTATION_OUTCOME_DROPPED_IS_VOID] = "outcome-dropped-is-void",
    [MUTATION_OUTCOME_OF_SKIPPED] = "outcome-of-skipped",
    [MUTATION_OUTCOME_SCRIPT_UNNUMBERED] = "outcome-script-unnumbered",
    [MUTATION_SCRIPT_MISSES_LAST_ENTRY] = "script-misses-last-entry",
    [MUTATION_OUTCOME_CALL_UNASKED] = "outcome-call-unasked",
    [MUTATION_CARRY_FORGOTTEN] = "carry-forgotten",
    [MUTATION_CHECKPOINT_UNSYNCED] = "checkpoint-unsynced",
    [MUTATION_LOCAL_CLOCK] = "local-clock",
    [MUTATION_SESSIONS_FORGOTTEN] = "sessions-forgotten",
    [MUTATION_LEASE_TOO_LONG] = "lease-too-long",
    [MUTATION_STALE_UNBOUNDED] = "stale-unbounded",
    [MUTATION_EDITION_UNASKED] = "edition-unasked",
    [MUTATION_JOINT_SKIPPED] = "joint-skipped",
    [MUTATION_JOINT_ONE_HALF] = "joint-one-half",
    [MUTATION_REPLY_TO_NEXT] = "reply-to-next",
    [MUTATION_LOG_CUT_EARLY] = "log-cut-early",
    [MUTATION_LEASE_FROM_ANSWER] = "lease-from-answer",
    [MUTATION_REMOVED_TOO_SOON] = "removed-too-soon",
    [MUTATION_LAST_RELAY_REMOVED] = "last-relay-removed",
    [MUTATION_REPAIR_UNSYNCED] = "repair-unsynced",
    [MUTATION_REPLY_OF_OLD_TERM] = "reply-of-old-term",
    [MUTATION_REPLY_OF_OLD_ROUND] = "reply-of-old-round",
    [MUTATION_VOTE_FOR_LONGER] = "vote-for-longer",
    [MUTATION_REPLACED_WRITE_COUNTS] = "replaced-write-counts",
    [MUTATION_VOTE_DURING_REPAIR] = "vote-during-repair",
    [MUTATION_WATCH_UNCHECKED] = "watch-unchecked",
    [MUTATION_TWO_OWNERS] = "two-owners",
    [MUTATION_LOST_TAIL] = "lost-tail",
    [MUTATION_STALE_MAP] = "stale-map",
    [MUTATION_SPOP_DIFFERS] = "spop-differs",
    [MUTATION_LOCK_RELEASED_EARLY] = "lock-released-early",
    [MUTATION_DECISION_LOST] = "decision-lost",
    [MUTATION_TXN_TIME_IGNORED] = "txn-time-ignored",
    [MUTATION_PEEK_UNCHECKED] = "peek-unchecked",
    [MUTATION_JOB_BEFORE_DATA] = "job-before-data",
    [MUTATION_SPLIT_WATCHES_LATE] = "split-watches-late",
    [MUTATION_SPLIT_KEEPS_REMOVED] = "split-keeps-removed",
    [MUTATION_SPLIT_FIRST_CHILD] = "split-first-child",
    [MUTATION_SPLIT_DROPS_LOCKS] = "split-drops-locks",
    [MUTATION_FREEZE_WITHOUT_FLOOR] = "freeze-without-floor",
    [MUTATION_COMMIT_OF_LATE_LOCK] = "commit-of-late-lock",
    [MUTATION_COMMIT_OF_FROZEN] = "commit-of-frozen",
    [MUTATION_BACKUP_WITHOUT_LOCKS] = "backup-without-locks",
    [MUTATION_DEPOSED_READ_BELIEVED] = "deposed-read-believed",
    [MUTATION_ABSENT_KEY_UNCHECKED] = "absent-key-unchecked",
    [MUTATION_SPLIT_HIDES_NOTHING] = "split-hides-nothing",
    [MUTATION_LOCK_COVERS_ONLY_KEY] = "lock-covers-only-key",
    [MUTATION_READ_IGNORES_LOCKS] = "read-ignores-locks",
    [MUTATION_UNREADABLE_IS_DAMAGE] = "unreadable-is-damage",
    [MUTATION_QUARANTINE_UNPROVEN] = "quarantine-unproven",
    [MUTATION_ACK_OF_LAST_INDEX] = "ack-of-last-index",
    [MUTATION_FAILOVER_BREAKS_LEASE] = "failover-breaks-lease",
    [MUTATION_SILENCE_IS_PROOF] = "silence-is-proof",
    [MUTATION_RESTART_BREAKS_PROMISE] = "restart-breaks-promise",
    [MUTATION_SNAPSHOT_REPLACES_HELD] = "snapshot-replaces-held",
    [MUTATION_UNDO_TRUSTS_OLD_BASE] = "undo-trusts-old-base",
    [MUTATION_UNDO_FORGETS_BASE] = "undo-forgets-base",
    [MUTATION_UNDO_DOUBTS_RECOVERED] = "undo-doubts-recovered",
    [MUTATION_GUARD_IGNORES_STOPS] = "guard-ignores-stops",
    [MUTATION_UNDO_LATE_IS_LOST] = "undo-late-is-lost",
    [MUTATION_SHIP_UPLOAD_UNCHECKED] = "ship-upload-unchecked",
    [MUTATION_SHIP_EXPIRES_NEEDED] = "ship-expires-needed",
    [MUTATION_OUTBOX_UNLOCKED] = "outbox-unlocked",
    [MUTATION_OUTBOX_MARK_FORGOTTEN] = "outbox-mark-forgotten",
    [MUTATION_OUTBOX_MARK_TOO_WIDE] = "outbox-mark-too-wide",
    [MUTATION_OUTBOX_OVERTAKES] = "outbox-overtakes",
    [MUTATION_OUTBOX_RESULT_TWICE] = "outbox-result-twice",
    [MUTATION_OUTBOX_EARLY] = "outbox-early",
    [MUTATION_OUTBOX_ID_REUSED] = "outbox-id-reused",
    [MUTATION_OUTBOX_SPLIT_LOSES] = "outbox-split-loses",
    [MUTATION_OUTBOX_CAUSE_IGNORED] = "outbox-cause-ignored",
    [MUTATION_HEARTBEAT_QUEUED] = "heartbeat-queued",
    [MUTATION_BULK_UNPACED] = "bulk-unpaced",
    [MUTATION_SILENCE_UNNOTICED] = "silence-unnoticed",
    [MUTATION_SILENCE_IGNORES_PATHS] = "silence-ignores-paths",
    [MUTATION_DOUBT_UNPROBED] = "doubt-unprobed",
    [MUTATION_HEARD_IS_ANSWER] = "heard-is-answer",
    [MUTATION_QUEUE_IS_OUTAGE] = "queue-is-outage",
    [MUTATION_PIECES_UNHEARD] = "pieces-unheard",
    [MUTATION_OWN_STALL_COUNTS] = "own-stall-counts",
    [MUTATION_DELAYS_FORGOTTEN] = "delays-forgotten",
    [MUTATION_BUSY_UNEXCUSED] = "busy-unexcused",
    [MUTATION_UNRELIABLE_UNNOTICED] = "unreliable-unnoticed",
    [MUTATION_MUTE_UNNOTICED] = "mute-unnoticed",
    [MUTATION_SLOW_IS_MUTE] = "slow-is-mute",
    [MUTATION_HANG_UP_IGNORED] = "hang-up-ignored",
    [MUTATION_DEAD_CONNECTION_KEPT] = "dead-connection-kept",
    [MUTATION_PINGS_NOT_REDIALLED] = "pings-not-redialled",
    [MUTATION_REDIAL_UNBOUNDED] = "redial-unbounded",
    [MUTATION_TIMEOUTS_OF_LAN] = "timeouts-of-lan",
    [MUTATION_SLOW_LINE_UNALLOWED] = "slow-line-unallowed",
};

const char *
mutation_name(enum mutation which)
{
    return which < MUTATION_COUNT ? names[which] : NULL;
}

enum mutation
mutation_find(const char *name)
{
    for (enum mutation m = MUTATION_NONE; m < MUTATION_COUNT; m++)
        if (strcmp(names[m], name) == 0)
            return m;
    return MUTATION_COUNT;
}

#ifdef SKEIN_MUTATIONS
static enum mutation selected;

void
mutation_select(enum mutation which)
{
    selected = which;
}

bool
mutation_on(enum mutation which)
{
    return which == selected;
}
#endif
