/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_TXN_REQUEST_H
#define KV_TXN_REQUEST_H

#include "kv/machine/exec.h"
#include "kv/server/conn.h"
#include "kv/server/txn/outcome.h"

/* One client's batch for several partitions. A transaction runs one request, or a group of them. */

#define KV_TXN_GROUP_BYTES_MAX ((size_t)4 << 20)

enum kv_txn_state {
    KV_TXN_FREE,    /* in no group, or its group has ended */
    KV_TXN_WAITING, /* in an open group, which it may leave */
    KV_TXN_RUNNING  /* in a closed group, whose leader uses it */
};

/* The guard of WATCH that begins a batch, as the current attempt knows it (watch.c). */
struct kv_txn_guard {
    uint8_t mode;    /* 0 without a guard */
    bool is_broken;  /* the verdict of the validation */
    bool was_broken; /* in a group, the verdict of the first round */
};

struct kv_txn_request {
    struct kv_conn *conn;
    const struct replica_call *call;
    uint64_t deadline_ns;
    uint64_t spare_ns;              /* the time beyond the deadline that only its commit may use */
    const struct kv_txn_bulk *bulk; /* may be NULL */
    bool may_group;
    bool was_forwarded;  /* and has come back undone */
    bool was_large;      /* in any attempt (large.c) */
    bool has_long_reads; /* too long for a commit, so it is not divided (mixed.c) */
    bool is_served;      /* for another server, so `conn` has no client */
    uint64_t view;       /* that a served request has named (forward.c); 0: none */
    uint32_t forward_count;
    uint32_t
        stalled_count; /* of its groups that have ended at a silent partition or a stuck lock */
    /* Lists of keys: those that its commands name, and then those that its last attempt used. */
    struct wire_writer keys;
    size_t named_bytes;
    struct wire_writer conflict_key; /* a list: the key of its last conflict; or empty */
    struct wire_writer shared_keys;  /* a list: its contended keys that others in its line use */
    /* For each script that must not run again: u32 its place in the batch | list: its reply. */
    struct wire_writer stopped; /* killed or too long, in any attempt */
    struct wire_writer undone;  /* failed at another limit, in this attempt */

    enum kv_txn_state state;
    bool is_postponed; /* it has left a group that it cannot share, and joins another */
    bool strays;       /* it has used a placement that its keys do not name (group.c) */
    bool is_withdrawn; /* its client has gone, so its group must not commit it */
    struct skein_waitq freed;

    int status;
    bool has_succeeded;
    bool has_shared;     /* its group had other requests */
    bool has_lost_reply; /* its divided group has committed, but one of its partitions has not said
                            so */
    struct wire_writer reply;
    struct slow_transaction measured;

    /* A pop's attempts leave a mark in a session of its home partition, because the
     * participants may finish and forget a transaction while its coordinator is cut off. */
    bool is_pop;
    uint16_t pop_slot;
    struct kv_block_session pop_session; /* its id is 0 while there is none */

    /* What the commit records for the sender of a served request (receipt.c). */
    struct {
        uint64_t origin, number; /* the number is 0 if the sender asks for none */
        uint32_t partition;
        struct wire_writer pieces; /* where its replies are, if the attempt is divided */
    } receipt;
    struct kv_txn_guard guard;
    uint64_t origin;        /* of its KV_INTERNAL_ORIGIN, once an attempt has read that; else 0 */
    uint64_t given_back_ns; /* the part of deadline_ns that makes up for lost attempts */
};

/* kv_txn_give_time_back - an attempt that meets a rival or an outdated view pays for its commits
 * and applies nothing. Where commits are slow, this moves the deadline on by @lost_ns, up to half
 * the command timeout in all. */
void kv_txn_give_time_back(struct kv_txn_request *request, uint64_t lost_ns);

/* kv_txn_home_slot - a slot of the partition that records @batch for its session. The same batch
 * also goes there when it needs no transaction, so that partition sees every retry of the write. */
uint16_t kv_txn_home_slot(struct kv_batch_reader batch, struct kv_arg **argv,
                          size_t *argv_capacity);

/* kv_txn_next_key - take the next of a list of keys. False at its end. */
static inline bool
kv_txn_next_key(struct wire_reader *keys, struct kv_arg *out_key)
{
    if (wire_left(keys) == 0)
        return false;
    struct bytes key = txn_get_list(keys);
    *out_key = (struct kv_arg){key.data, key.count};
    return true;
}

static inline struct wire_reader
kv_txn_keys_of(const struct kv_txn_request *request)
{
    return wire_reader_of(request->keys.data, request->keys.count);
}

/* kv_txn_lists_key - whether the list @keys has a key whose txn_key_hash is @hash. */
bool kv_txn_lists_key(struct bytes keys, uint64_t hash);
/* kv_txn_is_hot, kv_txn_note_contended - as in contention.h, for this server and its commits. */
bool kv_txn_is_hot(const struct kv_server *server, struct kv_arg key);
void kv_txn_note_contended(struct kv_server *server, struct kv_arg key, uint64_t wait_count);
/* kv_txn_has_slow_commits - whether the commits that a conflict costs could use up a client's time.
 */
bool kv_txn_has_slow_commits(const struct kv_server *server);
/* kv_txn_groups_all - whether all writes join one line, whatever their keys. They do while commits
 * are slow and contention is spreading, because finding each rival by a conflict takes too long. */
bool kv_txn_groups_all(const struct kv_server *server);

/* kv_txn_run_in_group - run it in one group of this server (group.c). Suspends. **Returns** its
 * status. */
int kv_txn_run_in_group(struct kv_txn_request *request, struct kv_arg hot_key) SKEIN_MUST_CHECK;
/* kv_txn_drop_groups - free what the server keeps of its groups, which must all have ended. */
void kv_txn_drop_groups(struct kv_server *server);

void kv_txn_request_deinit(struct kv_txn_request *request);
/* kv_txn_run_served - run it in one group, because its sender has found @key contended. Suspends.
 */
int kv_txn_run_served(struct kv_txn_request *request, struct kv_arg key) SKEIN_MUST_CHECK;
/* kv_txn_forward - have it run where the groups form (forward.c), because of @key. Suspends.
 * **Returns** false if it is to run here, and else sets its status. */
bool kv_txn_forward(struct kv_txn_request *request, struct kv_arg key);

struct partition_call;
struct partition_receipt;
/* kv_txn_learn_outcome - find out what has become of a request whose forwarding @call has ended
 * without an answer (receipt.c). Suspends. **Returns** 0 with its reply; KV_TXN_RESTART if it will
 * never be applied; -SKEIN_EUNKNOWN. */
int kv_txn_learn_outcome(struct kv_txn_request *request, const struct partition_receipt *receipt,
                         const struct partition_call *call) SKEIN_MUST_CHECK;

/* kv_txn_assume_versions - bring the view up to date with the terms that this server has heard of.
 */
void kv_txn_assume_versions(struct kv_server *server);
/* kv_txn_has_old_view - whether it is a forwarded request that kv_attempt_check_views will refuse.
 */
bool kv_txn_has_old_view(const struct kv_txn_request *request);

/* kv_txn_is_origin - whether a command names the client that writes, for tracking's NOLOOP. */
static inline bool
kv_txn_is_origin(const struct kv_arg *argv)
{
    return argv[0].count == 1 && argv[0].data[0] == KV_INTERNAL_ORIGIN;
}

/* kv_txn_is_exec_guard - whether a command is the guard with which EXEC begins after WATCH. */
bool kv_txn_is_exec_guard(const struct kv_arg *argv, uint32_t argc);
/* kv_txn_list_keys - append the keys that the commands of @batch name or that its EXEC watches.
 * **Returns** whether these commands may run in a group. */
bool kv_txn_list_keys(struct bytes batch, struct wire_writer *out_keys);
/* kv_txn_note_common_key - if two requests use the same key, note it as contended. */
void kv_txn_note_common_key(const struct kv_txn_request *request,
                            const struct kv_txn_request *other);
/* kv_txn_explain_request - translate the coordinator's code @rc into one of kv_txn_submit. Suspends
 * briefly (explain.c). */
int kv_txn_explain_request(struct kv_txn_request *request, int rc,
                           uint64_t begun_ns) SKEIN_MUST_CHECK;

#endif
