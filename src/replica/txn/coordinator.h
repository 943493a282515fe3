/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TXN_COORDINATOR_H
#define TXN_COORDINATOR_H

#include "base/prng.h"
#include "replica/locks/protocol.h"
#include "replica/submit.h"
#include "skein/fiber.h"
#include "skein/timer.h"

/*
 * The coordinator's side of a transaction (docs/design/partitions.md). txn_run calls the
 * body once for each attempt:
 *
 *     part = txn_part(txn, id, generation);
 *     txn_want(part, hash, false), txn_ask(part, query), txn_read(txn), txn_take_reply(part)  ...
 *     txn_want(part, hash, true), txn_ask(part, check), txn_write(part, command)              ...
 *     txn_prepare(txn), compare the checks, txn_commit(txn)
 *
 * Functions that suspend return 0, or a code that the body returns at once: -SKEIN_EAGAIN and
 * -SKEIN_EMOVED make another attempt. The body also returns -SKEIN_EAGAIN if a check has failed.
 * Whatever is still locked when it returns is aborted. Everything runs on one shard.
 */

struct timeouts;

struct txn_call {
    uint32_t partition;
    struct replica_call call; /* its field `replica` is not set */
};

struct txn_stats {
    uint64_t started;
    uint64_t committed; /* including those that only read */
    uint64_t aborted;   /* ended without effect: by an error, or by the body's choice */
    uint64_t unknown;   /* the coordinator has not learned the outcome */
    uint64_t conflicts; /* attempts that were repeated */
};

/* Each shard has one coordinator. To initialize it, zero it and set its callbacks. */
struct txn_coordinator {
    /* call_all - as partition_call_all. */
    void (*call_all)(struct txn_coordinator *coordinator, struct txn_call *calls, uint32_t count,
                     uint64_t deadline_ns);
    /* await_map - wait briefly for a newer partition map. Returns as partition_await_map. */
    int (*await_map)(struct txn_coordinator *coordinator, uint64_t deadline_ns);
    /* timeouts - return the timeouts of the node. If this is NULL, those of a LAN are used. */
    struct timeouts (*timeouts)(struct txn_coordinator *coordinator);
    /* has_live_leader - whether the failure detector knows a leader of @partition that answers. If
     * this is NULL, it never does. */
    bool (*has_live_leader)(struct txn_coordinator *coordinator, uint32_t partition);
    struct txn_stats stats;
    uint64_t commit_ns; /* a moving average of the time that a round of COMMIT or ABORT takes */

    /* The rest is private. */
    uint64_t timestamp;
    uint64_t lead_us; /* how far the fastest clock among its rivals is ahead of this node's */
    struct prng prng; /* for ids, because entropy costs a system call */
    bool is_seeded;
    /* For each partition, the ids of transactions that have committed everywhere. The next request
     * tells the partition that it may delete their records. */
    struct txn_finished *finished;
    size_t finished_count, finished_capacity;
    uint32_t *silent; /* the partitions whose last call has found no leader that answers */
    size_t silent_count, silent_capacity;
    uint64_t last_round_ns; /* the last sample for commit_ns */
};

void txn_coordinator_deinit(struct txn_coordinator *coordinator);

/* txn_is_silent - whether this coordinator's last call to @partition has found no live leader. */
bool txn_is_silent(const struct txn_coordinator *coordinator, uint32_t partition);
/* txn_note_answer - record that @partition has committed a write outside any transaction, so it is
 * not silent. */
void txn_note_answer(struct txn_coordinator *coordinator, uint32_t partition);
/* txn_await_partition - wait until @partition answers. **Returns** 0, -SKEIN_ENOLEADER or
 * -SKEIN_ECANCELED. */
int txn_await_partition(struct txn_coordinator *coordinator, uint32_t partition,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* The states of an attempt (coordinator.c). */
enum txn_phase {
    TXN_PHASE_READING,    /* no lock has been asked for */
    TXN_PHASE_LOCKING,    /* participants may hold locks */
    TXN_PHASE_PREPARED,   /* all have granted their final LOCK */
    TXN_PHASE_COMMITTING, /* COMMIT is sent, and the outcome is not known */
    TXN_PHASE_SUCCEEDED   /* a participant has committed, or txn_release has succeeded */
};

/* The coordinator's view of one participant. */
struct txn_part {
    uint32_t partition, generation;
    /* Whether txn_take_reply has the last round's replies. The replies of txn_commit may be lost if
     * a leader fails. */
    bool has_replies;
    uint64_t order_version; /* set by txn_prepare with asks_order (replica/order.h) */

    /* The rest is private. */
    /* The locks wanted by all attempts. The first held_count were granted in this attempt. */
    struct txn_lock *locks;
    size_t lock_count, lock_capacity, held_count;
    struct wire_writer queries, commands;
    struct txn_once once;
    uint64_t record_number;
    uint32_t step;
    bool may_hold;  /* the participant may have a record, so it must get any ABORT */
    bool is_chosen; /* the next round calls it */
    bool is_silent; /* it has no live leader, so the next attempt first waits for one */
    bool is_late;   /* it has one, which has not answered by the deadline */
    bool is_stuck;  /* it has not let the last attempt queue, so the next waits there first */
    bool holds_exclusive, is_committed;
    struct bytes stored; /* during txn_store, the commands that the next LOCK carries */
    struct bytes answer; /* the last round's answer; the next two fields point into it */
    struct txn_reply reply;
    struct wire_reader replies;
    int status;
    struct wire_writer receipts, once_list, once_queries;
};

struct txn {
    /* The caller sets these, and zeroes the rest. */
    struct txn_coordinator *coordinator;
    uint64_t deadline_ns;
    enum replica_level level; /* the read level of txn_read; not REPLICA_STALE */
    bool locks_first;         /* txn_read takes locks; this is set after a conflict */
    bool skips_confirmation;  /* the next txn_read has replica_call.is_unconfirmed */
    uint32_t patience_ms;     /* how long participants wait for the next request; 0: the default */
    /* All participants commit with the same log time. They must all have reached
     * txn_time_edition. */
    bool is_timed;
    /* Long work renews its locks instead of asking participants for a longer timeout. Without this,
     * they are renewed only while the transaction waits for a LOCK. */
    bool renews_locks;
    /* An attempt without locks_first fails instead of waiting for a lock. */
    bool never_waits_first;
    bool asks_order; /* the final LOCKs have TXN_ASKS_ORDER */
    /* The caller, not txn_run, counts the transaction's start and outcome in txn_stats. */
    bool is_uncounted;

    /* The state of the current attempt. */
    uint64_t locked_ms;    /* with is_timed, the latest log time at which a lock was granted */
    uint64_t time_ms;      /* the body may set the time of the commit; 0: locked_ms */
    uint64_t blocked_hash; /* the hash of the first lock that was refused; TXN_ALL if unknown */
    bool has_stuck_rival;  /* the holder of that lock may keep it for long */
    enum txn_phase phase;

    uint32_t conflict_count;
    uint32_t timeout_count;  /* the attempts that a participant has not answered */
    bool is_late;            /* the deadline has passed in a round whose partitions had leaders */
    struct txn_part **parts; /* in the order of their ids */
    size_t part_count;
    struct bytes repeated; /* the session's reply after -SKEIN_EEXIST; freed with the attempt */
    struct wire_writer refusals; /* for txn_find_refusal; freed with the attempt too */

    /* The rest is private. */
    size_t part_capacity;
    struct txn_id id;
    uint32_t round_count; /* of this attempt */
    uint64_t round_begun_ns, command_bytes;
    uint64_t lapse_ns; /* from then on, recovery may have ended the prepared attempt */
    bool queues;       /* this attempt's LOCKs have TXN_QUEUE */
    bool has_met_lock;
    bool has_lost_locks;      /* recovery has aborted an earlier attempt */
    uint32_t loss_count;      /* how often; each time doubles the participants' patience */
    uint32_t overtaken_count; /* attempts that found a younger transaction in their way */
    uint32_t chase_count;     /* attempts that held all known locks, and failed on another key */
    bool is_overtaken;        /* this attempt is among them */
    bool has_first_locks;     /* this attempt's first round of LOCKs has succeeded */
    enum { TXN_RENEWAL_OFF, TXN_RENEWAL_DUE, TXN_RENEWAL_RUNNING } renewal_state;
    struct skein_timer renewal_timer;
    struct skein_scope renewal;
};

/*
 * txn_run - run @body until it ends, or until the deadline. **Returns** what the body returned
 * last. At the deadline that is -SKEIN_EBUSY after conflicts, -SKEIN_ETIMEDOUT after very many
 * or slow rounds, and -SKEIN_ENOLEADER if a partition was silent. Of all errors, only
 * -SKEIN_EUNKNOWN leaves open whether the transaction is applied.
 */
int txn_run(struct txn *txn, int (*body)(struct txn *txn, void *arg), void *arg) SKEIN_MUST_CHECK;

/*
 * txn_allow - report that the body has worked for @took_ns. As for a command in a single partition,
 * long work does not count against the deadline. In further attempts, participants wait long enough
 * for such work.
 */
void txn_allow(struct txn *txn, uint64_t took_ns);

/* txn_extend - extend the deadline to at least @ns from now, and have participants wait as long.
 * This is for a body that is about to move much data, and that limits its own time. */
void txn_extend(struct txn *txn, uint64_t ns);

/* txn_part - find or add a participant. It is valid until the body returns. */
struct txn_part *txn_part(struct txn *txn, uint32_t partition, uint32_t generation);
/* txn_part_is_late - whether @part may have received the last LOCK but has not answered in time. */
bool txn_part_is_late(const struct txn_part *part);
/* txn_part_is_older - whether @part's last round failed because that partition's log edition is too
 * old to support transactions. */
bool txn_part_is_older(const struct txn_part *part);
/* txn_want - add a lock on txn_key_hash of a key, or on TXN_ALL, to the next round that locks. */
void txn_want(struct txn_part *part, uint64_t hash, bool is_exclusive);
/* txn_holds - whether this attempt has been granted that lock, or one that covers it. */
bool txn_holds(const struct txn_part *part, uint64_t hash, bool is_exclusive);
/* txn_has_silent_part - whether the attempt has failed because a participant did not answer. */
bool txn_has_silent_part(const struct txn *txn);
/* txn_ask - add a copy of @query to the next round. txn_read allows at most one query for each
 * part. */
void txn_ask(struct txn_part *part, struct bytes query);
/* txn_write - add a copy of @command, which the commit will apply. */
void txn_write(struct txn_part *part, struct bytes command);
/* txn_has_reply - whether the last round has a reply that is not taken yet. */
bool txn_has_reply(const struct txn_part *part);
/* txn_take_reply - the next reply of the last round, as a view that lasts until the next round. */
struct bytes txn_take_reply(struct txn_part *part);

/* txn_read - answer the queries. With locks_first it takes the wanted locks first, and otherwise it
 * takes no locks. */
int txn_read(struct txn *txn) SKEIN_MUST_CHECK;
/* txn_peek - answer the queries, and take no lock even with locks_first. If any lock is held, the
 * queries must be of a kind that waits for none. */
int txn_peek(struct txn *txn) SKEIN_MUST_CHECK;
/* txn_lock - take the wanted locks, and answer the queries under them. */
int txn_lock(struct txn *txn) SKEIN_MUST_CHECK;
/* txn_store - as txn_lock, and hand @command to @part at once. The commit applies it before the
 * commands of txn_write, so together they may exceed a log entry. */
int txn_store(struct txn *txn, struct txn_part *part, struct bytes command) SKEIN_MUST_CHECK;
/* txn_release - end a transaction that has only read. It succeeds if all locks were still held. */
int txn_release(struct txn *txn) SKEIN_MUST_CHECK;

/*
 * txn_once - make the transaction a write in a session of @part, so that a retry is not applied
 * twice. @once->reply is borrowed until txn_prepare. txn_prepare can then also return the errors of
 * replica_submit_once, or -SKEIN_EEXIST with the earlier reply in txn->repeated.
 */
void txn_once(struct txn_part *part, const struct txn_once *once);
/* txn_add_once - like txn_once, for any number of writes with different sessions or sequences. It
 * copies @once. If their sessions refuse some, txn_prepare fails and leaves them in txn->refusals,
 * for txn_find_refusal. The edition must allow TXN_ONCE_LIST. */
void txn_add_once(struct txn_part *part, const struct txn_once *once);
/* txn_ask_once - have the next LOCK, which must not be the final one, lock that write and look it
 * up. A refusal is added to txn->refusals, and does not fail the LOCK. */
void txn_ask_once(struct txn_part *part, const struct txn_once *once);
/* txn_add_receipt - have @part record a copy of @receipt if the transaction commits. */
void txn_add_receipt(struct txn_part *part, const struct txn_receipt *receipt);
/* txn_prepare - send the final LOCK, with the commands, to all participants. It otherwise acts like
 * txn_lock. No further lock may be taken. */
int txn_prepare(struct txn *txn) SKEIN_MUST_CHECK;
/* txn_commit - apply the commands, whose replies can then be taken. */
int txn_commit(struct txn *txn) SKEIN_MUST_CHECK;

/* ---- control/txn_recovery.c ---- */

/*
 * txn_recovery_start - start the fiber that ends the transactions of dead coordinators while
 * @replica leads. Cancel and join @scope before freeing @coordinator or @replica. **Returns** as
 * skein_spawn.
 */
int txn_recovery_start(struct txn_coordinator *coordinator, struct replica *replica,
                       struct skein_scope *scope) SKEIN_MUST_CHECK;
/* txn_recovery_start_all - call txn_recovery_start for every Raft group of @any's host. */
int txn_recovery_start_all(struct txn_coordinator *coordinator, struct replica *any,
                           struct skein_scope *scope) SKEIN_MUST_CHECK;

#endif
