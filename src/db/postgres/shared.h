/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_POSTGRES_SHARED_H
#define DB_POSTGRES_SHARED_H

#include "db/postgres/internal.h"
#include "db/sql/pool.h"
#include "net/dialer.h"
#include "skein/sync.h"

/*
 * Connections that the statements of many fibers share, in libpq's pipeline mode. shared_conn.c
 * runs one such connection, and shared_call.c takes a statement through it.
 *
 * A caller sends its statement itself, with a Sync, and appends an entry to `sent`. The server
 * answers in order, so a result always belongs to the first entry. The connection's reader stores
 * the result there, and the caller interprets it in its own fiber. The invariants are:
 * - Nothing suspends between the choice of a connection and the append.
 * - An entry stays in `sent` until its Sync is answered or the connection is lost, even if its
 *   caller has given up. Only the answer to the Sync shows that the statement has committed.
 * - A cancellation hits whichever statement the server is running. So it is sent only when no entry
 *   is awaited, and the connection never takes another statement after that.
 * - Behind a pooler, `sent` has at most one entry. PgBouncer 1.18 takes a session for idle after
 * the answer to a Sync, although a later statement is running, if that statement's Sync is still on
 *   its way or its client disconnects. Another client then gets that statement's result.
 */

/* The most bytes of statements that are in flight on a connection. */
#define SHARED_WINDOW_BYTES ((size_t)64 << 10)

/* The pauses after failed attempts to connect. Ordinary connections serve meanwhile. */
#define SHARED_PAUSE_NS_MIN UINT64_C(500000000)
#define SHARED_PAUSE_NS_MAX UINT64_C(1000000000)

/* The shared connections of a pool. */
struct db_sharing {
    struct skein_db_pool *pool;
    struct skein_db_share_options options;
    struct skein_list conns; /* oldest first */
    uint32_t conn_count;
    struct skein_waitq opened; /* callers that wait for an attempt to connect */
    uint32_t waiter_count;
    uint64_t reopen_ns; /* after a failed attempt to connect, no other is made before this time */
    struct skein_gate calls;
    struct skein_scope keepers;
    struct skein_group *group;
    struct net_redial redial;
};

enum shared_state {
    SHARED_CONNECTING,
    SHARED_OPEN,
    SHARED_DRAINING, /* the connection takes no more statements, and closes after the last result */
    SHARED_CLOSED,   /* nothing is in flight, and it is freed once `holder_count` is 0 */
};

struct shared_conn {
    struct skein_list link;
    struct db_sharing *sharing;
    enum shared_state state;
    struct postgres *pg;
    /* A duplicate of libpq's descriptor, which libpq may close while our fibers wait. */
    int socket;
    bool can_cork, is_corked;
    struct skein_list sent; /* struct shared_entry, oldest first */
    size_t sent_bytes;
    uint32_t awaited_count; /* entries of `sent` whose caller is waiting */
    uint32_t holder_count;  /* callers that use this struct */
    uint64_t round_trip_ns; /* the shortest round trip so far */
    uint64_t opened_ns, used_ns, answered_ns;
    /*
     * When to give up the connection: cleanup_ns after the first cancellation was sent. It is 0 if
     * none was sent.
     */
    uint64_t give_up_ns;
    struct skein_waitq keeper;
    struct net_attempt attempt; /* its fiber goes on as the keeper */
};

/* What the server has said to the messages before one Sync. */
struct shared_reply {
    PGresult *result; /* the first error, or else the last result */
    /* The server has committed, but stopped waiting for its replicas to confirm that. */
    bool is_unconfirmed;
};

/* shared_conn_open - add a connection to @sharing, which connects in the background. */
int shared_conn_open(struct db_sharing *sharing) SKEIN_MUST_CHECK;

/* shared_conn_drain - let an open connection take no more statements. */
void shared_conn_drain(struct shared_conn *conn);

enum shared_load {
    SHARED_FREE,
    SHARED_BUSY,    /* results keep coming, but statements wait longer than slow_ns */
    SHARED_BLOCKED, /* it is not open, is full, or has a slow statement */
};

/* shared_conn_load - rate how suitable @conn is now for another statement of @bytes. */
enum shared_load shared_conn_load(struct shared_conn *conn, size_t bytes);

/* shared_conn_hold, shared_conn_release - keep @conn and its `pg` allocated between these calls. */
void shared_conn_hold(struct shared_conn *conn);
void shared_conn_release(struct shared_conn *conn);

/*
 * shared_conn_exchange - send a Sync after the messages that the caller has queued in libpq, and
 * wait for the reply. @is_queued says whether libpq accepted those messages. The caller must free
 * the reply's result with PQclear.
 * **Returns** 0; -SKEIN_ECLOSED, with the cause in the error of `pg`; -SKEIN_ETIMEDOUT;
 * -SKEIN_ECANCELED. After an error the server may have run the messages, or may still do so.
 */
int shared_conn_exchange(struct shared_conn *conn, bool is_queued, size_t bytes,
                         struct shared_reply *out_reply, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* shared_conn_forget - drop a prepared statement that is not in the connection's cache. */
void shared_conn_forget(struct shared_conn *conn, struct db_statement *statement);

#endif
