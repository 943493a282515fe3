/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TXN_PROTOCOL_H
#define TXN_PROTOCOL_H

#include "base/bytes.h"
#include "base/wire.h"

/*
 * The requests of a transaction to a participant, and their replies
 * (docs/design/partitions.md). A request is a write in TXN_SESSION with the sequence
 * SESSIONS_OPEN, so it passes in any generation, and is repeated after a change of leader.
 *
 *   request      u8 op | id | u16 count x id of a commit to forget | what the op adds
 *   LOCK         u32 generation | u32 step | u8 flags | u32 patience ms | list of locks | list of
 *                queries | list of commands | list of participants | with TXN_ONCE: once |
 *                with TXN_RECEIPTS: list of receipts | with TXN_ONCE_LIST: list of once
 *   COMMIT       u8 flags | u64 record number | list of participants
 *   reply        u8 verdict | u64 the verdict's field in struct txn_reply | list
 *
 * A request with TXN_TIMED ends with a u64 time, and so does a reply that has one.
 * The reply to a granted LOCK with TXN_ASKS_ORDER has a u64 order version after its time.
 * Before the final LOCK, a TXN_ONCE_LIST only asks: the LOCK is granted nevertheless, and the list
 * of refusals precedes the replies to its queries.
 *
 *   id           u64 timestamp | u64 random, which is not 0
 *   list         u32 bytes | its elements; a query, a command or a reply is a list of bytes
 *   lock         u64 hash | u8 exclusive, in ascending order of the hash
 *   participant  u32 partition | u64 record number, which is 0 in a LOCK
 *   once         u64 session | u64 sequence | u32 checksum of the command | its reply
 *   refusal      u64 session | u64 sequence | list: the reply that TXN_ONCE would get
 *   receipt      u64 origin | u64 number, which is not 0 | its note
 */

#define TXN_SESSION UINT64_MAX
#define TXN_LOCK_BYTES 9u
#define TXN_PARTICIPANT_BYTES 12u
#define TXN_ID_BYTES 16u
/* The hash that stands for the whole partition. */
#define TXN_ALL UINT64_C(0)
/* A txn_reply.rival_timestamp up to this one names no rival. */
#define TXN_RIVAL_UNKNOWN UINT64_C(1)

struct txn_id {
    uint64_t timestamp, random;
};

/* These numbers, the flags and the verdicts are stored or sent. */
enum txn_op { TXN_FORGET, TXN_LOCK, TXN_COMMIT, TXN_ABORT, TXN_FREEZE };

enum {
    /* The leader parks the LOCK behind any holder. With TXN_QUEUE, its transaction holds no lock,
     * and its further LOCKs queue. Old logs also have this flag alone. */
    TXN_WAIT = 1,
    TXN_ONCE = 2,        /* the transaction is a write in a session */
    TXN_FORCED = 4,      /* another participant has committed, so a frozen record commits too */
    TXN_TIMED = 8,       /* a LOCK asks for the log time, and a COMMIT gives the transaction's */
    TXN_ASKS_ORDER = 16, /* for txn_reply.order_version */
    /* The leader lets the LOCK wait for older transactions (request/lock_queue.c). */
    TXN_QUEUE = 32,
    TXN_RECEIPTS = 64,  /* the LOCK has receipts to record at the commit */
    TXN_ONCE_LIST = 128 /* the transaction has writes of several sessions */
};

enum txn_verdict {
    TXN_HELD,         /* a LOCK is granted, or an ABORT has found the locks still held */
    TXN_FROZEN,       /* recovery has taken the record over, and has not decided yet */
    TXN_COMMITTED,    /* the commands are applied */
    TXN_ABSENT,       /* there is no record that this request may use */
    TXN_CONFLICT,     /* another transaction has one of the locks */
    TXN_MOVED,        /* the partition has another generation */
    TXN_REPEATED,     /* the session has applied this write before */
    TXN_NO_SESSION,   /* the session refuses the write */
    TXN_ONCE_REFUSED, /* one of those two holds for some writes of a TXN_ONCE_LIST */
};

struct txn_lock {
    uint64_t hash;
    bool is_exclusive;
};

struct txn_participant {
    uint32_t partition;
    uint64_t record_number;
};

/* The session entry that the commit records, so that a retried write is applied only once. */
struct txn_once {
    uint64_t session, sequence;
    uint32_t checksum;
    struct bytes reply;
};

/* What every replica records at the commit, as the reply to the write with this origin and number
 * (replica/outcome.h). An empty note stands for the list of replies to the commands. */
struct txn_receipt {
    uint64_t origin, number;
    struct bytes note;
};

/* A decoded request, whose lists are views. */
struct txn_request {
    enum txn_op op;
    struct txn_id id;
    uint8_t flags;
    uint32_t generation;
    uint32_t step; /* counts the LOCKs of this attempt here, from 1; 0 only renews the locks */
    uint32_t patience_ms; /* recovery begins if the coordinator is silent for this long */
    uint64_t record_number;
    uint64_t time_ms; /* of a COMMIT with TXN_TIMED; else 0 */
    struct bytes forgotten, locks, queries, commands, participants;
    struct txn_once once;
    struct bytes receipts, once_list;
};

struct txn_reply {
    enum txn_verdict verdict;
    /* A LOCK gets the replies to its queries, or with TXN_REPEATED the session's reply, or with
     * TXN_ONCE_REFUSED the refusals. A COMMIT gets the replies to the commands, and a FREEZE gets
     * the participants. */
    struct bytes list;
    uint64_t record_number; /* with TXN_HELD */
    uint64_t floor;         /* with TXN_ABSENT: a new transaction needs a later timestamp */
    uint64_t blocked_hash;  /* with TXN_CONFLICT: a lock that is taken, if that is known */
    union {
        uint64_t time_ms; /* the log time at a timed LOCK, or for FREEZE that of a timed commit */
        uint64_t rival_timestamp; /* with TXN_CONFLICT: of the transaction in the way */
    };
    uint64_t order_version; /* of a LOCK with TXN_ASKS_ORDER (replica/order.h); else 0 */
    int session_error;      /* with TXN_NO_SESSION: a negative code */
    bool has_replies;       /* with TXN_COMMITTED: false if they were lost with a leader */
};

/* **Ownership**: bytes_unref. */
struct bytes txn_request_encode(const struct txn_request *request);
void txn_reply_encode(struct wire_writer *out, const struct txn_reply *reply);
/* Both return false if @data is malformed. */
bool txn_request_decode(struct bytes data, struct txn_request *out_request);
bool txn_reply_decode(struct bytes data, struct txn_reply *out_reply);
/* txn_locks_are_sorted - whether @locks is a well-formed list of locks. */
bool txn_locks_are_sorted(struct bytes locks);

void txn_put_once(struct wire_writer *out, const struct txn_once *once);
struct txn_once txn_get_once(struct wire_reader *in);
/* txn_next_once - take the next of a list of once. False at its end, or if it is malformed. */
bool txn_next_once(struct wire_reader *in, struct txn_once *out_once);
/* txn_put_refusal - append the @reply that a LOCK with only @once would get. */
void txn_put_refusal(struct wire_writer *out, const struct txn_once *once,
                     const struct txn_reply *reply);
/* txn_find_refusal - whether the list @refusals has that write. @out_reply points into the list. */
bool txn_find_refusal(struct bytes refusals, uint64_t session, uint64_t sequence,
                      struct txn_reply *out_reply);
void txn_put_receipt(struct wire_writer *out, const struct txn_receipt *receipt);
/* txn_next_receipt - take the next of a list of receipts. False at its end, or if it is malformed.
 */
bool txn_next_receipt(struct wire_reader *in, struct txn_receipt *out_receipt);

static inline void
txn_put_list(struct wire_writer *out, const void *data, size_t count)
{
    uint8_t *to = wire_put_space(out, 4 + count);
    wire_store(to, count, 4);
    if (count)
        memcpy(to + 4, data, count);
}

/* txn_reserve - give a writer without a buffer one of just @bytes. Most lists are written once, and
 * are far shorter than a writer's first buffer, which also takes malloc longer to find. */
static inline struct wire_writer *
txn_reserve(struct wire_writer *out, size_t bytes)
{
    if (out->capacity == 0 && bytes > 0)
        *out = (struct wire_writer){mem_alloc(bytes), .capacity = bytes};
    return out;
}

static inline void
txn_append(struct wire_writer *out, struct bytes data)
{
    wire_put_raw(txn_reserve(out, data.count), data.data, data.count);
}

/* txn_get_list - a view, which is empty if @in has failed. */
static inline struct bytes
txn_get_list(struct wire_reader *in)
{
    size_t count = wire_get_u32(in);
    const uint8_t *data = wire_get_raw(in, count);
    return bytes_borrow(data, data ? count : 0);
}

static inline void
txn_put_id(struct wire_writer *out, struct txn_id id)
{
    wire_put_u64(out, id.timestamp);
    wire_put_u64(out, id.random);
}

static inline struct txn_id
txn_get_id(struct wire_reader *in)
{
    struct txn_id id = {.timestamp = wire_get_u64(in)};
    id.random = wire_get_u64(in);
    return id;
}

/* txn_lock_at - the lock that begins at byte @offset of a list of locks. */
static inline struct txn_lock
txn_lock_at(struct bytes locks, size_t offset)
{
    return (struct txn_lock){wire_load(locks.data + offset, 8), locks.data[offset + 8] != 0};
}

static inline void
txn_put_lock(struct wire_writer *out, struct txn_lock lock)
{
    wire_put_u64(out, lock.hash);
    wire_put_u8(out, lock.is_exclusive);
}

static inline struct txn_participant
txn_participant_at(struct bytes participants, size_t index)
{
    const uint8_t *at = participants.data + index * TXN_PARTICIPANT_BYTES;
    return (struct txn_participant){(uint32_t)wire_load(at, 4), wire_load(at + 4, 8)};
}

static inline struct bytes
txn_view(const struct wire_writer *writer)
{
    return bytes_borrow(writer->data, writer->count);
}

#endif
