/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_CONN_SET_H
#define PEER_CONN_SET_H

#include "net/dialer.h"
#include "net/guard.h"
#include "peer/conn/handshake.h"
#include "peer/table.h"

/*
 * The life of a connection, which is the same for the link and for the mesh. Each of them has a set
 * of connections on one shard.
 *
 *   a dialler    connect --> serve --> close --> pause --> connect ...
 *   an inbound   accept  --> serve --> close
 *
 * One fiber takes a connection through these steps, and reads from it while it is served. A second
 * fiber writes its queue. The owner of the set decides whom to dial, whom to admit, and which of
 * its connections a message takes.
 *
 * Invariants: only a connection's own fiber closes or frees it, and does so after the writer has
 * ended. The owner learns that a connection is over before any other fiber runs.
 */

struct peer_dialler;
struct peer_inbound;

struct peer_conn_ops {
    const char *log_name;
    enum peer_scope scope; /* a connection writes only while this list has its node */
    uint32_t message_bytes_max;

    /* Makes one attempt, in `conn` of @dialler. Suspends. **Returns** 0 if this node is welcome;
     * -SKEIN_EAGAIN if the failure needs no report; another error. */
    int (*connect)(struct peer_dialler *dialler);
    /* Takes @inbound through peer_inbound_accept and peer_inbound_serve. Suspends. */
    void (*accept)(struct peer_inbound *inbound);

    /* The rest must not suspend. */
    peer_conn_deliver *deliver;
    /* @conn was served, and carries nothing more. Its queue still has the unsent messages. */
    void (*on_end)(struct peer_conn *conn);
    /* Whether the failures of @dialler belong in the log. */
    bool (*logs_failures)(const struct peer_dialler *dialler);
    /* How long the peer may take none of a write, before the connection counts as stuck. */
    uint64_t (*write_timeout_ns)(const struct peer_conn_set *set);
};

struct peer_conn_set {
    const struct peer_conn_ops *ops;
    struct peer_table *table;
    enum skein_stack_class stack; /* cryptography needs a large one */
    struct skein_scope fibers;    /* to end all connections, cancel and join it */
    struct skein_dns *dns;        /* opened when the first host name is resolved */
    struct net_guard strangers;   /* the inbounds that have not been welcomed */
    uint32_t inbound_count;
    struct skein_waitq inbound_ended;
    struct replica_link_stats stats;
};

/* peer_conn_set_init - @stranger_count_max and @stranger_ns are the limits of the guard. */
void peer_conn_set_init(struct peer_conn_set *set, const struct peer_conn_ops *ops,
                        struct peer_table *table, uint32_t stranger_count_max,
                        uint64_t stranger_ns);
/* peer_conn_set_deinit - the fibers must have been joined. */
void peer_conn_set_deinit(struct peer_conn_set *set);

/* peer_conn_end - make the fiber of @conn close it soon. This does not suspend. */
void peer_conn_end(struct peer_conn *conn);

/* ---- dialling (dialler.c) ---- */

/* Keeps one connection to a node. */
struct peer_dialler {
    struct peer_conn conn; /* its queue also takes messages while an attempt is in progress */
    uint32_t node;
    uint64_t wanted_until_ns; /* a failure after this time ends the dialling */
    struct net_redial pauses;
    bool is_eager;             /* a hang-up is followed by the shortest pause */
    struct skein_waitq redial; /* ends a pause */
    bool is_running, is_stopped;

    /* `connect` sets these two for the log. */
    const char *transport;     /* "tcp", "tls" or "quic" */
    enum link_verdict verdict; /* LINK_WELCOME unless the node has refused the attempt */

    int logged_error;          /* the same error is not logged twice in a row */
    uint32_t failure_count;    /* the attempts in a row that have failed since peer_dialler_run */
    uint64_t failing_since_ns; /* 0 unless the last attempt has failed */
};

void peer_dialler_init(struct peer_dialler *dialler, struct peer_conn_set *set, uint32_t node);
/* peer_dialler_start - start the fiber @fn(@arg), which must call peer_dialler_run.
 * **Returns** as skein_spawn. */
int peer_dialler_start(struct peer_dialler *dialler, void (*fn)(void *arg),
                       void *arg) SKEIN_MUST_CHECK;
/* peer_dialler_run - dial, serve and redial, with these @pauses, until the connection is no longer
 * wanted or the dialler is stopped. */
void peer_dialler_run(struct peer_dialler *dialler, struct net_redial pauses);
/* peer_dialler_stop - make peer_dialler_run return soon, even if it has not begun yet. */
void peer_dialler_stop(struct peer_dialler *dialler);

/* ---- accepting ---- */

/* An accepted connection. It is the first field of a block from mem_alloc, whose other
 * fields are the owner's. */
struct peer_inbound {
    struct peer_conn conn;
    struct net_guard_entry stranger;
    struct bytes frame; /* the first frame, from which `greeting` borrows */
    struct peer_greeting greeting;
};

/* peer_inbound_start - give @inbound to a new fiber, which calls `accept` and then frees it. The
 * caller must enter it into `strangers` before it suspends.
 * **Returns** 0, or an error of skein_spawn, in which case the caller keeps it. */
int peer_inbound_start(struct peer_conn_set *set, struct peer_inbound *inbound) SKEIN_MUST_CHECK;
/* peer_inbound_accept - as peer_conn_accept, or -SKEIN_ECANCELED if @inbound was evicted. */
int peer_inbound_accept(struct peer_inbound *inbound, struct skein_tls *tls, peer_judge *judge,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* peer_inbound_serve - carry messages on the welcomed @inbound until it ends. Suspends. */
void peer_inbound_serve(struct peer_inbound *inbound);

/* ---- within these files ---- */

/* peer_conn_serve - carry messages on @conn, in its fiber. **Returns** why it has ended. */
int peer_conn_serve(struct peer_conn *conn);

#endif
