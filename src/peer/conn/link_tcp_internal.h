/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_LINK_TCP_INTERNAL_H
#define PEER_LINK_TCP_INTERNAL_H

#include "base/list.h"
#include "base/units.h"
#include "peer/table.h"
#include "skein/dns.h"
#include "skein/fiber.h"
#include "skein/stream.h"
#include "peer/link_frame.h"
#include "peer/table/addresses.h"
#include "peer/conn/set.h"
#include "peer/conn/link_relay.h"
#include "peer/transport/link_secure.h"
#include "peer/transport/link_tcp.h"

#define LINK_TCP_INBOUND_MAX 64u
/* The additional inbound connections that a link with keys allows. */
#define LINK_TCP_INBOUND_KEYED (REPLICA_NODES_MAX * (LINK_MEMBER_END - 1u))

/* One channel to one peer. Both nodes dial it, so it has up to two connections. */
struct link_tcp_outbound {
    struct skein_list link; /* in `outbounds`, until the peer is dropped */
    enum link_channel channel;
    struct peer_dialler dialler;          /* its fiber frees an outbound that has been dropped */
    struct peer_conn *dialled, *accepted; /* each is NULL unless that connection is up */
    struct skein_waitq control_up; /* signalled when the peer's control channel is connected */
    uint32_t turn;                 /* of the listed addresses; see peer_dial.turn */
    int lookup_error; /* the last error in resolving the host name; logged when it changes */
    bool dials_given; /* the last attempt went to the address in the options */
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
    struct replica_peer self;   /* where to listen */
    struct link_secure *secure; /* NULL: plaintext only */
    const struct replica_link_handler *handler;
    struct peer_conn_set conns;
    struct link_relaying relaying;
    bool lacks_tcp_port; /* the node has no address, so only QUIC reaches it */
    /* The acceptor has no connection limit of its own. The link closes excess connections, and
     * their peers try again. */
    struct skein_acceptor acceptor;
    bool listens, started, stopping, loopback_only;
    int listen_failure;          /* the result of the setup that follows opening the TCP port */
    struct link_loading loading; /* sent in answer to hellos while there is no handler */
    struct skein_list outbounds;
};

/* link_tcp_of - return the struct link_tcp of @link, or NULL if @link is NULL or of another
 * kind. */
struct link_tcp *link_tcp_of(const struct replica_link *link);
/* link_relay_start - once the endpoint is open at @local, register with the relays or serve as one.
 */
int link_relay_start(struct link_tcp *tcp, const struct skein_addr *local) SKEIN_MUST_CHECK;

static inline struct link_tcp *
link_tcp_of_conn(const struct peer_conn *conn)
{
    return BASE_CONTAINER_OF(conn->set, struct link_tcp, conns);
}

/* ---- link_tcp.c ---- */
/* link_tcp_find - the outbound for @channel to @node; NULL if @node is not a peer on that
 * channel. */
struct link_tcp_outbound *link_tcp_find(struct link_tcp *tcp, uint32_t node,
                                        enum link_channel channel);
/* link_tcp_is_in_use - whether the end of @conn, which belongs to @out, may lose messages. */
bool link_tcp_is_in_use(const struct link_tcp_outbound *out, const struct peer_conn *conn);
/* link_tcp_on_hang_up - report @node as down, unless a connection with it is left. */
void link_tcp_on_hang_up(struct link_tcp *tcp, uint32_t node);

/* ---- link_tcp_out.c ---- */
/* link_tcp_connect, link_tcp_logs_failures - for struct peer_conn_ops. */
int link_tcp_connect(struct peer_dialler *dialler);
bool link_tcp_logs_failures(const struct peer_dialler *dialler);

/* ---- link_tcp_in.c ---- */
/* link_tcp_listen - the fiber that accepts connections for the struct link_tcp in @arg. */
void link_tcp_listen(void *arg);
/* link_tcp_on_stream - the callback for struct link_secure_handler. */
void link_tcp_on_stream(void *owner, struct skein_stream *stream);
/* link_tcp_accept - for struct peer_conn_ops. */
void link_tcp_accept(struct peer_inbound *inbound);
void link_tcp_refuse(struct peer_conn *conn, const char *why);

#endif
