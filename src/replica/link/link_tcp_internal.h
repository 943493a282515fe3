/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_LINK_TCP_INTERNAL_H
#define REPLICA_LINK_TCP_INTERNAL_H

#include "base/list.h"
#include "base/units.h"
#include "skein/dns.h"
#include "skein/fiber.h"
#include "skein/stream.h"
#include "replica/link_frame.h"
#include "replica/link/addresses.h"
#include "replica/link/link_relay.h"
#include "replica/link/link_secure.h"
#include "replica/link/link_tcp.h"
#include "replica/membership/roster.h"

#define LINK_TCP_INBOUND_MAX 64u
/* In addition, on a link with keys. */
#define LINK_TCP_INBOUND_KEYED (REPLICA_NODES_MAX * (LINK_CHANNEL_END - 1u))
#define LINK_TCP_RECEIVE_BYTES ((size_t)32 << 10)
#define LINK_TCP_HELLO_NS (5 * SECOND_NS)
#define LINK_TCP_SEND_NS (10 * SECOND_NS)
/* So much may wait in a connection's own buffer, behind what is on its way: what counts as queued
 * here is then all that a message has to wait for. */
#define LINK_TCP_UNSENT_BYTES (128u << 10)
#define LINK_TCP_BACKOFF_MIN_NS (50 * MS_NS)
#define LINK_TCP_BACKOFF_MAX_NS (1000 * MS_NS)
/* The longest pause between two packets of a peer that dials a node which is down. A QUIC handshake
 * is repeated after 1 s and 3 s, and begins anew after 5 s and a backoff. */
#define LINK_TCP_REDIAL_NS (LINK_TCP_BACKOFF_MAX_NS + 200 * MS_NS)
#define LINK_TCP_REDIAL_KEYED_NS (LINK_TCP_REDIAL_NS + 2000 * MS_NS)

struct link_tcp_message {
    uint8_t header[LINK_FRAME_HEADER_BYTES];
    bool is_bulk; /* link_send_bulk */
    struct bytes payload;
};

/*
 * One connection, dialled or accepted, once both sides know each other: it carries messages both
 * ways. A reader fiber owns it; the writer of the peer may be sending on it.
 */
struct link_tcp_conn {
    struct link_tcp *tcp;
    struct skein_scope *scope; /* the reader's: to cancel it alone */
    struct skein_stream *stream;
    uint32_t node; /* 0 before the hello */
    enum link_channel channel;
    struct skein_public_key key; /* that the peer has proved; all zero on plaintext */
    struct link_frame_parser parser;
    uint8_t *buffer;
    struct bulk_writer *bulk; /* NULL until it has carried a bulk message */
    bool hung_up;             /* link_is_hang_up, of a read or a write */
};

/* What is queued for a peer, and a fiber that writes it. */
struct link_tcp_lane {
    struct link_tcp_outbound *out;
    struct link_tcp_conn *writing; /* it is sending on this one */
    struct link_tcp_message *queue;
    size_t count;
    size_t capacity;
    uint64_t bytes;      /* with those that are being sent */
    uint32_t bulk_count; /* likewise */
    struct skein_waitq wake;
};

/* One channel to one peer: a fiber that dials it, and a lane. Plaintext and the control channel
 * have a second lane. */
struct link_tcp_outbound {
    struct skein_list link;
    struct link_tcp *tcp;
    struct skein_scope scope; /* of its fibers */
    bool gone;                /* dropped: is no peer any more and ends */
    uint32_t live_count;      /* fibers */
    struct replica_peer peer;
    enum link_channel channel;
    struct skein_waitq control_up;            /* the peer's control channel has been dialled */
    struct link_tcp_conn *dialled, *accepted; /* that are up; NULL: none */
    struct link_tcp_lane main;                /* by the connection that carries */
    struct link_tcp_lane ahead;               /* past it, by the one that stands by */
    struct skein_waitq idle;                  /* a writer has stopped writing on a connection */
    struct skein_addr dialled_addr;           /* of the last attempt */
    int last_error;                           /* logged when it changes */
    int lookup_error;                         /* of its name; logged when it changes */
    bool dials_given; /* the last attempt went to the address in the options */
};

/* One accepted connection: a reader fiber in a scope of its own. */
struct link_tcp_inbound {
    struct skein_list link;
    struct skein_scope scope;
    struct link_tcp_conn conn;
    bool is_socket;                 /* from the TCP port, and not a QUIC stream */
    struct skein_stream *innermost; /* of conn.stream, which may have been wrapped */
    bool done;
};

struct link_relaying {
    struct replica_relays relays;
    uint64_t election_ns;
    struct skein_quic_relay *server; /* if this node is one of the relays */
    bool (*has_role)(void *arg, const struct skein_public_key *key);
    void *role_arg;
    struct skein_public_key stored_keys[REPLICA_NODES_MAX]; /* link_relay_admit_stored */
    uint32_t stored_count;
    void (*on_twin)(void *arg);
    void *twin_arg;
    link_explain_fn *explain;
    const struct link_guest_refusals *guest_refusals;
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
    struct roster given;        /* the peers in the options */
    struct link_secure *secure; /* NULL: plaintext only */
    struct skein_dns *dns;      /* opened when the first host name is resolved */
    const struct replica_link_handler *handler;
    struct link_guest *guest;
    struct peer_table *peer_table; /* may be NULL */
    struct link_relaying relaying;
    bool lacks_tcp_port; /* the node has no address, so only QUIC reaches it */
    struct skein_scope scope;
    struct skein_acceptor acceptor; /* the limit is kept by refusing: a peer then tries again */
    bool listens, started, stopping, loopback_only;
    int listen_failure;          /* after the TCP port was opened */
    struct link_loading loading; /* the answer while there is no handler */
    void (*locate)(void *arg, const struct skein_public_key *key, struct skein_addr *addr);
    void *locate_arg;
    struct skein_list outbounds;
    struct skein_list inbounds;
    uint32_t inbound_count;
    struct replica_link_stats stats;
};

/* link_tcp_of - NULL if @link is NULL or of another kind. */
struct link_tcp *link_tcp_of(const struct replica_link *link);
/* link_relay_start - once the endpoint is open at @local, register with the relays or serve as one.
 */
int link_relay_start(struct link_tcp *tcp, const struct skein_addr *local) SKEIN_MUST_CHECK;

/* ---- link_tcp_conn.c ---- */
void link_tcp_conn_init(struct link_tcp_conn *conn, struct link_tcp *tcp, struct skein_scope *scope,
                        struct skein_stream *stream);
void link_tcp_conn_deinit(struct link_tcp_conn *conn);
/* link_tcp_conn_up - messages may go both ways from now on. */
void link_tcp_conn_up(struct link_tcp_conn *conn, struct link_tcp_outbound *out, bool dialled);
/* link_tcp_conn_read - into its buffer, or into a long frame.
 * **Returns** the count of bytes at *@out_data; -SKEIN_EEOF; the stream's error. */
ssize_t link_tcp_conn_read(struct link_tcp_conn *conn, uint8_t **out_data, uint64_t deadline_ns);
/* link_tcp_conn_take - frames out of @count bytes; before the hello, one goes to @on_hello.
 * Negative: the connection is to end. */
int link_tcp_conn_take(struct link_tcp_conn *conn, const uint8_t *data, size_t count,
                       int (*on_hello)(struct link_tcp_conn *conn, struct bytes payload));
/* link_tcp_conn_close - out of use, and closed when nobody writes on it. **Runs on** the reader. */
void link_tcp_conn_close(struct link_tcp_conn *conn);
/* link_tcp_carrier - the connection that messages for @out go by. Both sides prefer the one that
 * the lower node dialled, so that answers travel with acknowledgements; NULL: there is none. */
struct link_tcp_conn *link_tcp_carrier(const struct link_tcp_outbound *out);
/* link_tcp_standby - one that messages may go by while the other one is busy; NULL: there is none.
 */
struct link_tcp_conn *link_tcp_standby(const struct link_tcp_outbound *out);
/* link_tcp_on_hang_up - report @node as down, unless a connection with it is left. */
void link_tcp_on_hang_up(struct link_tcp *tcp, uint32_t node);
void link_tcp_refuse(struct link_tcp_conn *conn, const char *why);

/* ---- link_tcp_write.c ---- */
/* link_tcp_write - the writer fiber of one lane (arg). */
void link_tcp_write(void *arg);

/* link_tcp_dial - the fiber of one outbound (arg). */
void link_tcp_dial(void *arg);
/* link_tcp_accept - the fiber that accepts; arg: the struct link_tcp. */
void link_tcp_accept(void *arg);
/* link_tcp_end_inbounds - cancel, join and free every accepted connection. */
void link_tcp_end_inbounds(struct link_tcp *tcp);
/* link_tcp_find - @channel to @node; NULL if that is no peer, or not one on this channel. */
struct link_tcp_outbound *link_tcp_find(struct link_tcp *tcp, uint32_t node,
                                        enum link_channel channel);
/* link_tcp_stack - for the link's fibers: cryptography needs more than plaintext. */
enum skein_stack_class link_tcp_stack(const struct link_tcp *tcp);
/* link_tcp_on_stream, link_tcp_knows_key - for struct link_secure_handler. */
void link_tcp_on_stream(void *owner, struct skein_stream *stream);
bool link_tcp_knows_key(void *owner, const struct skein_public_key *key);
/* link_tcp_reap_outbounds - free those that are dropped and done. */
void link_tcp_reap_outbounds(struct link_tcp *tcp);
/* link_tcp_cancel_inbound - end the connections of @out that its peer dialled, but @except. */
void link_tcp_cancel_inbound(const struct link_tcp_outbound *out,
                             const struct link_tcp_conn *except);

#endif
