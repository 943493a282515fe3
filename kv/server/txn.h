/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_TXN_H
#define KV_TXN_H

#include "replica/txn/contention.h"
#include "replica/texts.h"
#include "replica/txn/coordinator.h"

/* Batches for several partitions, as transactions (docs/design/partitions.md). */

#define KV_TXN_SPARE_MAX 8u

struct kv_conn;
struct kv_server;
struct kv_scripting;

#define KV_TXN_VIEW_COUNT 64u

/* State that keeps a forwarded request from overtaking its client's later writes
 * (txn/forward.c). */
struct kv_txn_views {
    /* This server's view: a number that grows from `first` whenever an entry of `versions` changes.
     * It is 0 before its first use. */
    uint64_t own, first;
    bool are_settled; /* the last final LOCK that asked has found no version changed */
    struct kv_txn_version *versions;
    size_t version_count, version_capacity;
    /* The last views that other servers reported, indexed by partition id modulo the array's
     * size. */
    uint64_t told[KV_TXN_VIEW_COUNT];
    uint64_t surveyed_ns; /* when the leaders were last asked for their versions */
    bool is_surveying;
    struct skein_waitq surveyed;
};

struct kv_server_txn {
    struct txn_coordinator coordinator;
    struct txn_contention contention;
    struct kv_txn_views views;
    /* The function libraries as last fetched, by the digests of their names. */
    struct texts libraries;
    /* The transaction groups, latest first, and the number of their lines so far (txn/group.c). */
    struct kv_txn_group *groups;
    uint64_t line_count;
    /* A write has timed out at a lock that is still held (txn/explain.c). Parallel batches of
     * writes are not combined meanwhile, because one with that key would make all its clients wait.
     */
    bool has_stuck_lock;
    /* Spare interpreters. A script may suspend in a transaction, so each running script needs its
     * own. */
    struct kv_scripting *spares[KV_TXN_SPARE_MAX];
    uint32_t spare_count;
    uint32_t lent_count; /* interpreters in use */
    /* The last request to borrow an interpreter, while it still has it. Otherwise NULL. */
    const struct kv_txn_request *last_borrower;
    uint8_t *scratch;      /* a spare for keyspace.scratch, or NULL */
    uint32_t paused_count; /* long-running scripts that have paused */
    uint64_t kill_count;
    struct {
        uint32_t count;
        bool is_stopped;
        struct skein_waitq ended;
    } serving; /* requests that other servers have forwarded */
};

struct kv_conn_txn {
    struct txn_key_name locked_key; /* the cause of the last KV_TXN_LOCKED */
};

void kv_txn_init(struct kv_server *server);
void kv_txn_deinit(struct kv_server *server);

/* kv_txn_kill - stop the long scripts in this server's transactions. Returns false if there is
 * none. */
static inline bool
kv_txn_kill(struct kv_server_txn *txn)
{
    txn->kill_count++;
    return txn->paused_count > 0;
}

/*
 * kv_txn_submit - run the batch of @call atomically, wherever its keys are, and set its reply.
 * Suspends. **Returns** as kv_submit, or an enum kv_txn_outcome (txn/outcome.h); -SKEIN_EMOVED,
 * with nothing applied, while the cluster has no transactions.
 */
int kv_txn_submit(struct kv_conn *conn, struct replica_call *call,
                  uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * kv_txn_submit_alone - like kv_txn_submit, but the batch joins no transaction group, so its
 * commands run where their keys are. If it has committed but some partitions have not replied, it
 * returns -SKEIN_EUNKNOWN and sets the reply nevertheless, with KV_TXN_REPLY_LOST for their
 * commands.
 */
int kv_txn_submit_alone(struct kv_conn *conn, struct replica_call *call,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* The options of a bulk transaction, which combines pipelined commands only to need fewer commits.
 * The commands could also run one after another. */
struct kv_txn_bulk {
    uint64_t fetched_bytes_max; /* above this it ends with KV_TXN_TOO_LARGE */
    bool yields;                /* it ends with -SKEIN_EBUSY at its first conflict */
    /* It has the commands of several clients, so it ends with -SKEIN_EBUSY instead of waiting for a
     * stuck lock or a silent partition, which only some of them may need. */
    bool is_shared;
    /* It contains a MULTI across partitions, whose reads must all use the same time. */
    bool needs_one_clock;
};
/* kv_txn_submit_bulk - like kv_txn_submit_alone, with the options in @bulk. */
int kv_txn_submit_bulk(struct kv_conn *conn, struct replica_call *call,
                       const struct kv_txn_bulk *bulk, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* kv_txn_serve - answer a KV_SERVE_TRANSACTION (txn/forward.c). @in is past the first byte, and
 * @server may be NULL. Suspends. */
int kv_txn_serve(struct kv_server *server, struct wire_reader *in, struct wire_writer *reply,
                 uint64_t deadline_ns);
/* kv_txn_stop_serving - decline further forwarded requests, and wait for those in progress. */
void kv_txn_stop_serving(struct kv_server *server);

/* kv_txn_explain - if @call has failed because one of its keys is locked, change its status to
 * KV_TXN_LOCKED. @begun_ns is when it was submitted. Suspends briefly. */
void kv_txn_explain(struct kv_conn *conn, struct replica_call *call, uint64_t begun_ns);

#endif
