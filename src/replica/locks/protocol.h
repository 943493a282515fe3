/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TXN_PROTOCOL_H
#define TXN_PROTOCOL_H

#include "base/bytes.h"
#include "base/wire.h"

/*
 * The requests of a transaction to a participant, and their replies
 * (docs/design/0049-transactions.md). A request is a write in TXN_SESSION with the sequence
 * SESSIONS_OPEN, so it passes in any generation, and is repeated after a change of leader.
 *
 *   request   u8 op | id | u16 count x id of a commit to forget | what the op adds
 *   LOCK      u32 generation | u32 step | u8 flags | u32 patience ms | list of locks | list of
 *             queries | list of commands | list of members | with TXN_ONCE: once
 *   COMMIT    u8 flags | u64 ticket | list of members
 *   reply     u8 verdict | u64 number | list
 *
 *   id        u64 timestamp | u64 random, which is not 0
 *   list      u32 bytes | its elements; a query, a command or a reply is a list of bytes
 *   lock      u64 hash | u8 exclusive, in ascending order of the hash
 *   member    u32 partition | u64 ticket, which is 0 in a LOCK
 *   once      u64 session | u64 sequence | u32 checksum of the command | its reply
 */

#define TXN_SESSION UINT64_MAX
#define TXN_LOCK_BYTES 9u
#define TXN_MEMBER_BYTES 12u
#define TXN_ID_BYTES 16u
/* The hash that stands for the whole partition. */
#define TXN_ALL UINT64_C(0)

struct txn_id {
    uint64_t timestamp, random;
};

/* These numbers, the flags and the verdicts are stored or sent. */
enum txn_op { TXN_FORGET, TXN_LOCK, TXN_COMMIT, TXN_ABORT, TXN_FREEZE };

enum {
    TXN_WAIT = 1,  /* park the LOCK instead of answering TXN_CONFLICT */
    TXN_ONCE = 2,  /* the transaction is a write in a session */
    TXN_FORCED = 4 /* another participant has committed, so a frozen record commits too */
};

enum txn_verdict {
    TXN_HELD,       /* the locks were held until now; the ticket, and the replies to the queries */
    TXN_FROZEN,     /* the members, if the final LOCK was granted */
    TXN_COMMITTED,  /* to COMMIT the replies, with number 1 if they are kept; else the members */
    TXN_ABSENT,     /* there is no record; the floor */
    TXN_CONFLICT,   /* another transaction has one of the locks */
    TXN_MOVED,      /* the partition has another generation */
    TXN_REPEATED,   /* the session has the reply already */
    TXN_NO_SESSION, /* the number is the code with which the session refuses the write */
};

struct txn_once {
    uint64_t session, sequence;
    uint32_t checksum;
    struct bytes reply;
};

/* A decoded request, whose lists are views. */
struct txn_request {
    enum txn_op op;
    struct txn_id id;
    uint8_t flags;
    uint32_t generation, step, patience_ms;
    uint64_t ticket;
    struct bytes forgotten, locks, queries, commands, members;
    struct txn_once once;
};

struct txn_reply {
    enum txn_verdict verdict;
    uint64_t number;
    struct bytes list;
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

static inline struct bytes
txn_view(const struct wire_writer *writer)
{
    return bytes_borrow(writer->data, writer->count);
}

#endif
