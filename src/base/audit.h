/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_AUDIT_H
#define BASE_AUDIT_H

#include <stdbool.h>
#include <stdint.h>

/*
 * Events by which the simulator judges each answer when it is given (sim/world/judge.h). They hold
 * plain values, so the judge needs no code of the layers that it watches. Outside a simulation each
 * place costs one branch that is never taken:
 *
 *     if (audit_is_on())
 *         describe_and_emit();
 */

enum audit_kind {
    AUDIT_BEGIN,    /* a request has reached a replica, or the routing of partitions */
    AUDIT_ANSWER,   /* a replica has answered it from its own state */
    AUDIT_PASS_ON,  /* it has ended with a reply that came from elsewhere */
    AUDIT_REFUSAL,  /* it has ended with an error that says "not applied" */
    AUDIT_DOUBT,    /* it has ended with any other error */
    AUDIT_OFFER,    /* a write in a session begins, and may follow its key through splits */
    AUDIT_WITHDRAW, /* its caller is told that it was not applied */
    AUDIT_STEP,     /* a replica takes a Raft message */
    AUDIT_APPLY,    /* it has applied an entry */
    AUDIT_EXECUTE,  /* its machine has executed a write */
    AUDIT_PREPARE,  /* a coordinator sends the final LOCKs of an attempt */
    AUDIT_COMMIT,   /* a replica has committed a transaction's record */
    AUDIT_ABORT,    /* it has dropped a record that was not committed */
    AUDIT_RETRY,    /* a coordinator takes an attempt for not applied, and makes another */
    AUDIT_SHORTCUT, /* a machine has answered a write without executing it */

    AUDIT_NUMBERED, /* a replica has executed a numbered write (replica/outcome.h) */
    AUDIT_VOID,     /* its origin has learned that it will never be applied */
    AUDIT_RECOVER,  /* its origin has got its reply by an inquiry */

    AUDIT_DAMAGE,     /* a replica finds that its directory is damaged */
    AUDIT_QUARANTINE, /* it gives that directory up */
};

enum audit_promise {
    AUDIT_WRITE,
    AUDIT_CONFIRMED, /* a majority confirms the leader after the read has begun */
    AUDIT_LEASED,
    AUDIT_BOUNDED,    /* by stale_ns */
    AUDIT_UNCONFIRMED /* it is current unless the leader is deposed */
};

struct audit_replica {
    uint64_t cluster;                    /* from the id of its Raft cluster */
    uint64_t index, index_term, time_ms; /* of the last applied entry */
    uint64_t term, election_ns;
    uint32_t node, group; /* a partition's number, or else a Raft group's */
    uint32_t generation;
    uint32_t voter_count; /* 0 in a joint configuration */
    bool leads;
};

struct audit_request {
    const void *address; /* identifies it from its beginning to its end */
    enum audit_promise promise;
    uint64_t stale_ns, session, sequence;
    uint64_t command, reply; /* hashes; the command is without its session's head */
    uint64_t number;         /* a hash of its origin and its number; 0 if it has none */
    uint32_t group, generation;
    bool is_routed;   /* it is a call to a partition, which may make several requests */
    bool is_original; /* no other replica has forwarded it */
    bool is_blocked;  /* a transaction's lock is in its way */
    bool is_keyless;  /* it is valid in any generation */
    bool may_repeat;  /* it is in a session, and could be submitted again now */
};

struct audit_event {
    enum audit_kind kind;
    struct audit_replica replica;
    struct audit_request request;
    uint32_t ordinal; /* of an executed command in its entry */
    bool is_heartbeat;
    struct {
        uint64_t id, time_ms;
        uint64_t record; /* its number in `partition` */
        uint32_t partition;
    } txn;
    const void *shortcut; /* what only the machine's own oracle understands */
};

/* Set only by the simulator. It returns whether the reply is to be dropped, as if it were lost. */
extern __thread bool (*audit_hook)(const struct audit_event *event);

static inline bool
audit_is_on(void)
{
    return __builtin_expect(audit_hook != 0, 0);
}

__attribute__((cold)) uint64_t audit_hash(const void *data, uint64_t count);

/* audit_end_of - the event for a request that has failed with @status. */
__attribute__((cold)) enum audit_kind audit_end_of(int status);

#endif
