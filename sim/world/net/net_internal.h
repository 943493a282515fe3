/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_NET_INTERNAL_H
#define SIM_NET_INTERNAL_H

#include "sim/world/backend.h"
#include "sim/world/net/net.h"

/* Shared by net.c (hosts, listeners, ops), net_stream.c (connections) and net_datagram.c. */

#define CALL_NS 2000 /* the duration of a socket call that need not wait */
#define LOOPBACK_NS 10000
#define RETRY_NS (200 * MS_NS)
#define RESET_AFTER_NS (6 * SECOND_NS)
#define FORGOTTEN_RESET_AFTER_NS (900 * SECOND_NS) /* without a user timeout */
#define BACKLOG_MAX 128

enum segment_kind { SEGMENT_DATA, SEGMENT_END, SEGMENT_RESET };

struct segment {
    struct skein_list link;
    enum segment_kind kind;
    uint64_t at_ns;
    size_t bytes;
    uint8_t data[];
};

/* The options of a socket. All are stored and can be read back, but only LINGER_S 0, keepalives,
 * the user timeout of a forgotten connection, the buffer sizes of datagram sockets and PACKET_INFO
 * have an effect. */
struct sim_socket_options {
    int64_t values[SKEIN_SOCKET_OPTION_COUNT];
    bool is_stream, is_unix, is_ipv4; /* these decide which options it has */
};

struct sim_conn;

/* One end of a connection. */
struct sim_end {
    struct sim_conn *conn;
    struct sim_host *host;
    struct sim_end *peer;
    int handle; /* 0 until the end is accepted, or handed to a connect */
    struct skein_addr addr;
    struct skein_unix_addr unix_addr;
    bool is_unix;
    struct sim_socket_options options;
    uint8_t *rx; /* received and not read: rx[rx_at .. rx_count) */
    size_t rx_at, rx_count, rx_capacity;
    bool rx_ended, reset; /* the peer has ended its stream; the connection has broken */
    bool tx_ended;        /* the sending side is shut down */
    bool gone;            /* closed, or its process died */
    struct sim_op *recv_op, *send_op;
    struct skein_list out; /* the segments in flight to the peer */
    size_t out_bytes;
    uint64_t stalled_since_ns; /* 0 if the stream is not stalled */
    uint64_t last_at_ns;
    struct sim_event arrival, keepalive;
    struct skein_list accept_link;
    uint64_t acked_bytes;
};

struct sim_conn {
    struct skein_list link;
    struct sim_net *net;
    struct sim_end ends[2];
    bool is_forgotten; /* see sim_net_forget */
};

struct sim_listener {
    struct skein_list link;
    struct sim_host *host;
    struct skein_addr addr;
    struct skein_unix_addr unix_addr;
    bool is_unix;
    struct sim_socket_options options;
    struct skein_list accepts; /* the struct sim_end that wait to be accepted */
    int accept_count, backlog;
    struct sim_op *accept_op;
};

#define GROUP_COUNT_MAX 20
#define POLL_COUNT_MAX 16

struct sim_datagram {
    struct skein_list link;
    struct sim_net *net;
    struct sim_host *host;
    struct skein_addr addr;
    struct skein_unix_addr unix_addr;
    bool is_unix;
    bool has_peer;
    struct skein_endpoint peer;
    struct sim_socket_options options;
    uint8_t groups[GROUP_COUNT_MAX][16];
    int group_count;
    int pending_error;    /* the -errno of an earlier send, which is reported once */
    struct skein_list rx; /* the struct sim_packet that were received */
    size_t rx_bytes;
    bool keeps_refusals; /* set by BACKEND_REFUSALS */
    /* Only one refusal is kept, as if ICMP were rate-limited. */
    struct sim_packet *refused;
    struct sim_op *poll_ops[POLL_COUNT_MAX]; /* fibers that wait for something to receive */
};

struct sim_net {
    struct sim_world *world;
    struct sim_net_options options;
    struct skein_list listeners, conns, datagrams;
    struct skein_list packets; /* the datagrams in flight */
    struct sim_nat *nat;       /* NULL while there are no routers */
    struct sim_line *lines;    /* indexed by host number; NULL if no host has a line */
    uint16_t next_port;
    uint16_t mistaken_port, hidden_port; /* see sim_net_mistaken_port */
    bool blocked[SIM_MACHINE_MAX + 1][SIM_MACHINE_MAX + 1];
    bool filtered[SIM_MACHINE_MAX + 1][SIM_MACHINE_MAX + 1][2]; /* the last index is 1 for TCP */
    bool has_rules;
    struct sim_net_rule rules[SIM_HOST_MAX][SIM_HOST_MAX];
    uint16_t refused_ports[SIM_MACHINE_MAX + 1];
    uint64_t clogged_until_ns[SIM_MACHINE_MAX + 1][SIM_MACHINE_MAX + 1];
    /* The number of sends on streams, indexed by the sending and the receiving host. */
    uint32_t send_counts[SIM_MACHINE_MAX + 1][SIM_MACHINE_MAX + 1];
};

struct sim_conn *conn_new(struct sim_net *net, struct sim_host *client, struct sim_host *server);
/* end_leave - call this when the owner of @end is done with it. With @silent, the peer is not told.
 * This may free the connection. */
void end_leave(struct sim_end *end, bool silent);
void end_recv(struct sim_end *end, struct sim_op *sop);
void end_send(struct sim_end *end, struct sim_op *sop);
/* end_try_now - perform a RECV or SEND that need not wait. Returns false if the op must be
 * submitted instead. */
bool end_try_now(struct sim_end *end, struct backend_op *op);
void end_shutdown(struct sim_end *end);
void conn_free(struct sim_conn *conn);

/* net_host_of - the host that @self reaches at @addr, or NULL if there is none (net.c). */
struct sim_host *net_host_of(struct sim_net *net, struct sim_host *self,
                             const struct skein_addr *addr);
/* net_drops - whether a packet of this protocol is lost on its way, by a block or by a rule. */
bool net_drops(const struct sim_net *net, uint32_t from, uint32_t to, bool is_tcp);
/* net_misuse - the error for a handle of the wrong kind, which is @error if it is a socket. */
int net_misuse(struct sim_backend *backend, int handle, int error);
bool net_is_ipv4(const struct skein_addr *addr);
bool net_is_loopback(const struct skein_addr *addr);
/* net_is_hidden - whether host @from cannot reach a socket of host @to that is bound to @addr. */
bool net_is_hidden(struct sim_net *net, uint32_t from, uint32_t to, const struct skein_addr *addr);
bool net_port_taken(struct sim_net *net, const struct sim_host *host, uint16_t port);
uint16_t net_pick_port(struct sim_net *net, struct sim_host *host);

/* options_init - set the options of a new socket, and then those that @op asks for (net_options.c).
 * **Returns** 0 or -SKEIN_EINVALID. */
int options_init(struct sim_socket_options *options, const struct backend_op *op,
                 bool is_stream) SKEIN_MUST_CHECK;
/* options_submit - perform a SET_OPTIONS or GET_OPTION on any socket. */
void options_submit(struct sim_op *sop);

/* Defined in net_datagram.c. */
bool datagram_is_op(enum backend_op_kind kind);
void datagram_submit(struct sim_net *net, struct sim_op *sop);
/* datagram_poll - wait until the socket is readable or writable, as the op asks. Returns false if
 * the handle is not a datagram socket. */
bool datagram_poll(struct sim_op *sop);
void datagram_close(struct sim_datagram *socket);
void datagram_host_down(struct sim_net *net, const struct sim_host *host);
void datagram_net_close(struct sim_net *net);

#endif
