/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_LINK_TCP_INTERNAL_H
#define PEER_LINK_TCP_INTERNAL_H

#include "base/list.h"
#include "base/units.h"
#include "net/guard.h"
#include "peer/table.h"
#include "skein/dns.h"
#include "skein/fiber.h"
#include "skein/stream.h"
#include "peer/link_frame.h"
#include "peer/table/addresses.h"
#include "peer/conn/handshake.h"
#include "peer/conn/link_relay.h"
#include "peer/transport/link_secure.h"
#include "peer/transport/link_tcp.h"

#define LINK_TCP_INBOUND_MAX 64u
/* The additional inbound connections that a link with keys allows. */
#define LINK_TCP_INBOUND_KEYED (REPLICA_NODES_MAX * (LINK_MEMBER_END - 1u))
/* The limit on unsent bytes in a socket's buffer. It is small, so that the link's own queue shows
 * nearly all the data that a new message has to wait for. */
#define LINK_TCP_UNSENT_BYTES (128u << 10)

/* A queue of messages for a peer, which has its own writer fiber. */
struct link_tcp_lane {
    struct link_tcp_outbound *out;
    struct peer_conn *writing; /* the connection being written to, or NULL */
    struct peer_queue messages;
};

/* One channel to one peer. It has a fiber that dials the peer, and a queue of messages (a lane).
 * Only the plaintext channel and the control channel use the second lane, `ahead`. */
struct link_tcp_outbound {
    struct skein_list link;
    struct link_tcp *tcp;
    struct skein_scope scope; /* the scope of its fibers */
    bool gone;                /* the peer was dropped, and the fibers are ending */
    uint32_t live_count;      /* the number of running fibers */
    uint32_t node;
    enum link_channel channel;
    struct skein_waitq control_up; /* signalled when the peer's control channel is connected */
    struct peer_conn *dialled, *accepted; /* each is NULL unless that connection is up */
    struct link_tcp_lane main;            /* sends on the carrier connection */
    struct link_tcp_lane ahead;           /* bypasses `main` on the standby connection */
    struct skein_waitq idle;              /* signalled when a writer finishes a write */
    int last_error;                       /* the last connection error; logged when it changes */
    int lookup_error; /* the last error in resolving the host name; logged when it changes */
    bool dials_given; /* the last attempt went to the address in the options */
};

/* One accepted connection: a reader fiber in a scope of its own. */
struct link_tcp_inbound {
    struct skein_list link;
    struct net_guard_entry stranger;
    struct skein_scope scope;
    struct peer_conn conn;
    bool is_socket;                 /* it came from the TCP port, and is not a QUIC stream */
    struct skein_stream *innermost; /* the original stream, which conn.stream may wrap */
    struct skein_public_key listed; /* the listed key of its node when it was judged */
    bool done;
};

struct link_relaying {
    struct replica_relays relays;
    uint64_t election_ns;
    struct skein_quic_relay *server; /* set if this node is one of the relays */
    bool (*has_role)(void *arg, const struct skein_public_key *key);
    void *role_arg;
    struct skein_public_key stored_keys[REPLICA_NODES_MAX]; /* set by link_relay_admit_stored */
    uint32_t stored_count;
    void (*on_twin)(void *arg);
    void *twin_arg;
    link_explain_fn *explain;
    const struct link_mesh_refusals *mesh_refusals;
    void *refusals_owner;
    struct link_refusal refusals[REPLICA_RELAYS_MAX];
    struct link_addresses addresses;
};

struct link_tcp {
    struct replica_link base;
    char *cluster_name;
    uint32_t node;
    uint64_t queue_bytes_max;
    struct link_versions versions;
    struct replica_peer self;   /* where to listen */
    struct link_secure *secure; /* NULL: plaintext only */
    struct skein_dns *dns;      /* opened when the first host name is resolved */
    const struct replica_link_handler *handler;
    struct peer_table *peer_table;
    struct link_relaying relaying;
    bool lacks_tcp_port; /* the node has no address, so only QUIC reaches it */
    struct skein_scope scope;
    /* The acceptor has no connection limit of its own. The link closes excess connections, and
     * their peers try again. */
    struct skein_acceptor acceptor;
    bool listens, started, stopping, loopback_only;
    int listen_failure;          /* the result of the setup that follows opening the TCP port */
    struct link_loading loading; /* sent in answer to hellos while there is no handler */
    struct skein_list outbounds;
    struct skein_list inbounds;
    uint32_t inbound_count;
    struct replica_link_stats stats;
    struct net_guard strangers; /* the inbound connections that have not been welcomed */
};

/* link_tcp_of - return the struct link_tcp of @link, or NULL if @link is NULL or of another
 * kind. */
struct link_tcp *link_tcp_of(const struct replica_link *link);
/* link_relay_start - once the endpoint is open at @local, register with the relays or serve as one.
 */
int link_relay_start(struct link_tcp *tcp, const struct skein_addr *local) SKEIN_MUST_CHECK;

/* ---- link_tcp_conn.c; the `owner` of these connections is the struct link_tcp ---- */
struct peer_end link_tcp_end(const struct link_tcp *tcp);
/* link_tcp_conn_up - attach @conn to @out after the hello, so that it carries messages both
 * ways. */
void link_tcp_conn_up(struct peer_conn *conn, struct link_tcp_outbound *out, bool dialled);
/* link_tcp_receive - deliver the messages of @conn. **Returns** as peer_conn_receive. */
int link_tcp_receive(struct peer_conn *conn);
/*
 * link_tcp_conn_close - stop using @conn, and close it once no writer is sending on it.
 * **Runs on** the reader fiber.
 */
void link_tcp_conn_close(struct peer_conn *conn);
/*
 * link_tcp_carrier - the connection that carries the messages of @out, or NULL. Both sides prefer
 * the connection that the lower-numbered node dialled, so that TCP's acknowledgements are
 * piggybacked on answers.
 */
struct peer_conn *link_tcp_carrier(const struct link_tcp_outbound *out);
/* link_tcp_standby - the other connection, for use while the carrier is busy; or NULL. */
struct peer_conn *link_tcp_standby(const struct link_tcp_outbound *out);
/* link_tcp_on_hang_up - report @node as down, unless a connection with it is left. */
void link_tcp_on_hang_up(struct link_tcp *tcp, uint32_t node);
void link_tcp_refuse(struct peer_conn *conn, const char *why);

/* ---- link_tcp_write.c ---- */
/* link_tcp_write - the writer fiber of the struct link_tcp_lane in @arg. */
void link_tcp_write(void *arg);

/* link_tcp_dial - the dialling fiber of the struct link_tcp_outbound in @arg. */
void link_tcp_dial(void *arg);
/* link_tcp_accept - the fiber that accepts connections for the struct link_tcp in @arg. */
void link_tcp_init_inbounds(struct link_tcp *tcp);
void link_tcp_accept(void *arg);
/* link_tcp_end_inbounds - cancel, join and free every accepted connection. */
void link_tcp_end_inbounds(struct link_tcp *tcp);
/* link_tcp_find - the outbound for @channel to @node; NULL if @node is not a peer on that
 * channel. */
struct link_tcp_outbound *link_tcp_find(struct link_tcp *tcp, uint32_t node,
                                        enum link_channel channel);
/* link_tcp_stack - the stack class for the link's fibers. Cryptography needs a large stack. */
enum skein_stack_class link_tcp_stack(const struct link_tcp *tcp);
/* link_tcp_on_stream - the callback for struct link_secure_handler. */
void link_tcp_on_stream(void *owner, struct skein_stream *stream);
/* link_tcp_reap_outbounds - free the dropped outbounds whose fibers have ended. */
void link_tcp_reap_outbounds(struct link_tcp *tcp);
/* link_tcp_cancel_inbound - close the accepted connections of @out, other than @except. */
void link_tcp_cancel_inbound(const struct link_tcp_outbound *out, const struct peer_conn *except);

#endif
