/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_AUDIT_ACT_H
#define BASE_AUDIT_ACT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * Reports of "acts", which are the steps that a safety rule governs
 * (docs/design/safety.md). A node reports each act as it performs it, and the simulator
 * of the store then checks the rule (kv/sim/rules/rules.h). Put the report at the act itself, and
 * not at the condition that guards it, so that the act is reported even if that condition is wrong.
 * Outside a simulation each report is one branch that is never taken.
 */

struct replica;

/* Each comment says what `subject` points to and what `number` means in struct audit_act, if the
 * act uses them. "It" is the replica that acts. */
enum audit_act_kind {
    AUDIT_ACT_NONE,

    AUDIT_ACT_APPLIED,   /* a raft_entry */
    AUDIT_ACT_CAPTURES,  /* it saves its state under the index `number` */
    AUDIT_ACT_LOADED,    /* its state has been replaced */
    AUDIT_ACT_RECORDS,   /* a history_block of entries */
    AUDIT_ACT_REPLAYS,   /* a raft_entry from the history */
    AUDIT_ACT_WATERMARK, /* a history_watermark */

    AUDIT_ACT_PUBLISHED, /* the path of a file that now counts as durable */

    AUDIT_ACT_QUEUED,   /* a request */
    AUDIT_ACT_FORWARDS, /* a request */
    AUDIT_ACT_PROPOSED, /* a request */
    AUDIT_ACT_ANSWERS,  /* a request */
    AUDIT_ACT_DOUBTS,   /* the order_stamp of a write in doubt, and its origin's serial now */
    AUDIT_ACT_BYPASSES, /* the order_origin of a write that will carry no stamp */
    AUDIT_ACT_VOIDS,    /* it declares a write void that was sent after the index `number` */

    /* The replica claims that its state is current as of `number`, a time from audit_moment. The
     * subject is a text that names what relies on the claim, such as "a backup". */
    AUDIT_ACT_VOUCHES,
    /* A node deletes its replica of the partition `subject`. `number` is the audit_moment at which
     * it asked whether it may do so. */
    AUDIT_ACT_RETIRES,
    AUDIT_ACT_SUBSCRIBES, /* a kv_follower, whose filter needs the version `number` everywhere */
    AUDIT_ACT_READS_FEED, /* its feed counts as complete after the index `number` */

    AUDIT_ACT_LOCKED,   /* a txn_request */
    AUDIT_ACT_FROZE,    /* a txn_request */
    AUDIT_ACT_COMMITS,  /* a txn_request */
    AUDIT_ACT_ABORTS,   /* a txn_request */
    AUDIT_ACT_FORGETS,  /* a txn_record */
    AUDIT_ACT_DECIDES,  /* a txn, whose coordinator sends COMMIT */
    AUDIT_ACT_RELEASED, /* a txn that held its locks to the end, so its reads are valid */

    AUDIT_ACT_TELLS_TIME,  /* the log time `number` */
    AUDIT_ACT_SUSPECTS,    /* it finds a peer silent after `number` % of an election timeout */
    AUDIT_ACT_DEPOSES,     /* a peer that leads and is silent */
    AUDIT_ACT_RECONFIGURES /* the raft_config that it has proposed */
};

struct audit_act {
    enum audit_act_kind kind;
    const struct replica *replica; /* NULL if the act belongs to no replica */
    const void *subject;
    uint64_t number;
};

/* Set only by the simulator. It returns the simulator's own time. */
extern __thread uint64_t (*audit_act_hook)(const struct audit_act *act);

__attribute__((cold)) uint64_t audit_act_emit(enum audit_act_kind kind,
                                              const struct replica *replica, const void *subject,
                                              uint64_t number);

/* audit_act_if, audit_act - report an act to the simulator. Outside a simulation, they evaluate
 * none of their arguments. */
#define audit_act_if(condition, kind, replica, subject, number)           \
    do {                                                                  \
        if (__builtin_expect(audit_act_hook != NULL, 0) && (condition))   \
            (void)audit_act_emit((kind), (replica), (subject), (number)); \
    } while (0)
#define audit_act(kind, replica, subject, number) audit_act_if(1, kind, replica, subject, number)

/* audit_moment - the simulator's current time, which a later act can pass as its number. It is 0
 * outside a simulation. */
static inline uint64_t
audit_moment(void)
{
    return audit_act_hook ? audit_act_emit(AUDIT_ACT_NONE, NULL, NULL, 0) : 0;
}

/* Set only by the simulator of skein/sim.h. It returns whether a fault has held up the calling
 * machine in the last @within_ns. */
extern __thread bool (*audit_delay_hook)(uint64_t within_ns);

#endif
