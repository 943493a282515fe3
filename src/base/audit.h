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
    AUDIT_PASS_ON,  /* a request has ended with a reply from another replica */
    AUDIT_REFUSAL,  /* a request has ended with an error that says "not applied" */
    AUDIT_DOUBT,    /* a request has ended with any other error */
    AUDIT_OFFER,    /* a write in a session begins; it may try several partitions */
    AUDIT_WITHDRAW, /* that write's caller is told that it was not applied */
    AUDIT_STEP,     /* a replica takes a Raft message */
    AUDIT_APPLY,    /* it has applied an entry */
    AUDIT_EXECUTE,  /* its machine has executed a write */
    AUDIT_PREPARE,  /* a coordinator sends the final LOCKs of an attempt */
    AUDIT_COMMIT,   /* a replica has committed a transaction's record */
    AUDIT_ABORT,    /* it has dropped a record that was not committed */
    AUDIT_TORN,     /* it has undone one command of a commit */
    AUDIT_RETRY,    /* a coordinator concludes that an attempt was not applied, and retries */
    AUDIT_SHORTCUT, /* a machine has answered a write without executing it */

    AUDIT_NUMBERED, /* a replica has executed a numbered write (replica/outcome.h) */
    AUDIT_VOID,     /* a numbered write's sender has learned that it will never be applied */
    AUDIT_RECOVER,  /* a numbered write's sender has recovered the lost reply by an inquiry */

    AUDIT_DAMAGE,     /* a replica finds that its directory is damaged */
    AUDIT_QUARANTINE, /* it gives that directory up */

    /* In the first two, request.command is the hash of a key's tag. */
    AUDIT_KEYED,       /* a service's table gets a command with that key */
    AUDIT_FOREIGN,     /* it writes an entry with that routing key, which a split is removing */
    AUDIT_EFFECT,      /* a user's machine has applied the command `ordinal` at replica.index */
    AUDIT_MAY_DISTURB, /* asks whether faults are being injected, which the hook returns */

    /* These compare machines that are not tables. request.address is a struct audit_probe. */
    AUDIT_QUERY,  /* a replica is answering a client's query */
    AUDIT_PROBE,  /* it offers to answer one more, after `ordinal` others; request.reply is the hash
                     of its answer to the last of those, or 0 */
    AUDIT_DIGEST, /* it has taken a digest unasked, which is request.reply; there is no probe */
};

struct audit_probe {
    const void *query; /* for AUDIT_PROBE, the hook sets it, or makes it NULL */
    uint64_t query_bytes;
    bool has_applied; /* an entry, just now */
    /* The hook sets these. */
    bool compares;
    bool is_idle; /* the Raft group has applied nothing for a while */
};

/* What a command has done to a table. It is the request.address of AUDIT_EFFECT, whose
 * request.reply is 0 without a reply. */
struct audit_changes {
    uint64_t key_sum, sum; /* of the net changes, without their values and with them */
    const void *list;
    uint64_t list_bytes;
    /* is_equivalent - whether another replica's list has the same effect, although its sum differs.
     * It is NULL unless the program can store one value as different bytes. */
    bool (*is_equivalent)(const struct audit_changes *own, const void *list, uint64_t list_bytes);
    const void *owner;
};

enum audit_promise {
    AUDIT_WRITE,
    AUDIT_CONFIRMED, /* a majority confirms the leader after the read has begun */
    AUDIT_LEASED,
    AUDIT_BOUNDED,    /* the read may be stale by at most stale_ns */
    AUDIT_UNCONFIRMED /* the read is current unless the leader has been deposed */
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
    const void *address; /* identifies the request from its beginning to its end */
    enum audit_promise promise;
    uint64_t stale_ns, session, sequence;
    uint64_t command, reply; /* hashes; that of the command leaves out its session header */
    uint64_t number;         /* a hash of the write's sender and number; 0 if it has no number */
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
    uint32_t ordinal; /* the position of an executed command in its entry */
    bool is_heartbeat;
    struct {
        uint64_t id, time_ms;
        uint64_t record; /* its number in `partition` */
        uint32_t partition;
    } txn;
    uint16_t version; /* of a user's program: the newest edition that it knows */
    /* For AUDIT_SHORTCUT: the write that was not executed, in a form that only the state machine's
     * own checker in the simulator understands. */
    const void *shortcut;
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
