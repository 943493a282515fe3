/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TXN_LOCKS_H
#define TXN_LOCKS_H

#include "base/hash/table.h"
#include "base/list.h"
#include "replica/locks/protocol.h"

/*
 * What a participant knows of transactions: their records, and the locks that these hold. It is
 * replicated state, and is saved with the sessions (docs/design/partitions.md).
 */

/* A LOCK that would exceed one of these limits gets TXN_CONFLICT. */
#define TXN_RECORDS_MAX 65536u
#define TXN_STORED_BYTES_MAX ((uint64_t)256 << 20)

/* The states of a record (txn/participant.c). These numbers are stored. */
enum txn_state { TXN_STATE_OPEN, TXN_STATE_FROZEN, TXN_STATE_COMMITTED };

/* Which transactions a holder of locks may itself be waiting for, as its first LOCK has shown. A
 * checkpoint does not tell, so a record that was loaded from one may wait for any. */
enum txn_waits { TXN_WAITS_FOR_ANY, TXN_WAITS_FOR_OLDER, TXN_WAITS_FOR_NONE };

struct txn_record {
    struct skein_list link; /* oldest first, among those that hold locks or the committed ones */
    struct skein_list table_link;
    struct txn_id id;
    enum txn_state state;
    uint64_t number;            /* never reused, so it distinguishes two records with one id */
    uint32_t step, patience_ms; /* of the last LOCK that was granted */
    uint64_t time_ms;           /* of a timed commit; else 0 */
    struct wire_writer locks;
    struct bytes commands; /* a part of the log entry that brought them, or else a view of `copy` */
    struct wire_writer participants; /* empty until the final LOCK */
    struct wire_writer once;         /* empty without a session */
    struct wire_writer trial;        /* of the commands, if replica_trial_ops has made one */

    /* The rest is not replicated. */
    uint64_t due_ns; /* when recovery begins; 0 after each change */
    bool has_replies;
    struct wire_writer replies; /* to the commands, after the commit */
    enum txn_waits waits;
    struct wire_writer copy;
    /* A checkpoint lacks these, because a replica that loads one decides no earlier inquiry. */
    struct wire_writer receipts;
};

struct txn_slot {
    uint64_t hash;   /* TXN_ALL: the slot is free */
    uint64_t holder; /* the random part of the id that took it last */
    uint32_t shared_count;
    bool is_exclusive;
};

struct txn_locks {
    uint64_t held_count, exclusive_count; /* of all locks */
    struct txn_slot all;                  /* the lock on the whole partition */
    struct txn_slot *slots;               /* open addressing */
    size_t slot_count, slot_capacity;
    uint64_t floor; /* no record is created for an id with this timestamp or an earlier one */
    uint64_t last_record_number;
    uint64_t stored_bytes; /* of the commands that await a commit */
    uint32_t record_count;
    struct skein_list holding, committed; /* their order is replicated */
    struct hash_table records;            /* of both lists, by the random part of the id */
};

void txn_locks_init(struct txn_locks *locks);
/* txn_locks_clear - free everything, and leave it as after txn_locks_init. */
void txn_locks_clear(struct txn_locks *locks);

/* txn_locks_blocker - 0 if a command may read the key with @hash, or with @writes change it.
 * Otherwise the random part of the id of a transaction that blocks it. @hash may be TXN_ALL. */
uint64_t txn_locks_blocker(const struct txn_locks *locks, uint64_t hash, bool writes);
/* txn_locks_list_blocker - the same for a list of locks. */
uint64_t txn_locks_list_blocker(const struct txn_locks *locks, struct bytes list);

/* txn_locks_first_blocked - the hash of the first lock in @list that another transaction than that
 * of @own, which may be NULL, seems to block. It is only a hint; TXN_ALL if there is none. */
uint64_t txn_locks_first_blocked(const struct txn_locks *locks, const struct txn_record *own,
                                 struct bytes list);

/* txn_locks_collide - whether two transactions cannot hold these lists of locks at once. If so,
 * @out_hash is a lock that both need, or TXN_ALL if one of them needs the whole partition. */
bool txn_locks_collide(struct bytes a, struct bytes b, uint64_t *out_hash);

/* txn_key_hash - the lock of a key, which is never TXN_ALL. Logs store it, so it must never change.
 */
uint64_t txn_key_hash(const void *key, size_t count);
/* txn_locks_await_receipt - whether a transaction that has not ended holds this receipt. */
bool txn_locks_await_receipt(const struct txn_locks *locks, uint64_t origin, uint64_t number);
/* txn_once_hash - the lock of a write in a session. */
uint64_t txn_once_hash(uint64_t session, uint64_t sequence);

struct txn_record *txn_record_find(const struct txn_locks *locks, struct txn_id id);
/* txn_record_add - an open record without locks. */
struct txn_record *txn_record_add(struct txn_locks *locks, struct txn_id id,
                                  uint64_t record_number);
void txn_record_remove(struct txn_locks *locks, struct txn_record *record);
/* txn_record_lock - add a list of locks, or none if another record is in the way. **Returns** as
 * txn_locks_blocker. */
uint64_t txn_record_lock(struct txn_locks *locks, struct txn_record *record, struct bytes list);
void txn_record_unlock(struct txn_locks *locks, struct txn_record *record);
/* txn_record_store - append @commands. It may take a reference to their buffer. */
void txn_record_store(struct txn_locks *locks, struct txn_record *record, struct bytes commands);
void txn_record_drop_commands(struct txn_locks *locks, struct txn_record *record);
/* txn_record_commit - release its locks and commands, and keep only the decision. */
void txn_record_commit(struct txn_locks *locks, struct txn_record *record);

/* txn_locks_save - append the state; nothing if no transaction has ever come (locks_stream.c). */
void txn_locks_save(const struct txn_locks *locks, struct wire_writer *out);
/* txn_locks_load - into an empty state. False if @data is malformed. */
bool txn_locks_load(struct txn_locks *locks, struct bytes data);

#endif
