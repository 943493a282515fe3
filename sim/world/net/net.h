/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_NET_H
#define SIM_NET_H

#include "core/backend.h"
#include "sim/world/world.h"

/*
 * The network: byte streams between hosts, and who can reach whom.
 *
 *   send --> segments in order --latency--> receive buffer --> recv (drawn pieces)
 *               |                   |
 *               |                   +-- link down: retried; reset after RESET_AFTER_NS
 *               +-- window full: send waits
 *
 * Each datagram has its own latency, so datagrams may overtake each other. Between hosts they are
 * also lost and duplicated. Unix sockets are local to a host and identified by name. A name is free
 * again once its socket is closed, because no file is created.
 *
 * A process that dies resets its connections. A machine that loses power sends nothing, so its
 * peers find out only when they send. Host n is 10.0.0.n; 127.0.0.1 is the host itself.
 */

struct sim_op;

/* How latencies are distributed between the minimum and the maximum. */
enum sim_net_shape {
    SIM_NET_UNIFORM,
    SIM_NET_FIXED,       /* always halfway between them */
    SIM_NET_EXPONENTIAL, /* most are near the minimum, and a few exceed the maximum */
    SIM_NET_HEAVY,       /* a Pareto distribution: a few are very late */
    SIM_NET_TWO_PEAKS,   /* near the minimum, but one in ten near the maximum */
    SIM_NET_SHAPE_COUNT
};

struct sim_net_options {
    enum sim_net_shape shape;
    uint64_t latency_ns_min, latency_ns_max;
    uint32_t tail_per_mille; /* the share of segments and messages delayed by up to tail_ns_max */
    uint64_t tail_ns_max;
    uint64_t heavy_ns_max;    /* SIM_NET_HEAVY's largest excess over the maximum; 0: no limit */
    uint64_t piece_bytes_max; /* the most bytes of one recv or send */
    uint64_t window_bytes;    /* the most bytes of a stream that are sent but not yet read */
    uint32_t loss_per_mille, duplicate_per_mille; /* for datagrams between hosts */
    bool delivers_one_way; /* an open connection does, while only the way back is cut */
    /* If this is not 0, no other host reaches a socket that is bound to another's loopback. */
    uint32_t loopback_guest;
};

struct sim_net *sim_net_open(struct sim_world *world);
void sim_net_close(struct sim_net *net);
struct sim_net_options *sim_net_options(struct sim_net *net);

/* sim_net_block - nothing gets from host @from to host @to (one way) until unblocked. */
void sim_net_block(struct sim_net *net, uint32_t from, uint32_t to, bool blocked);
/* What a test has done to a link in one direction. sim_net_heal does not undo it. */
struct sim_net_rule {
    bool is_cut;
    bool drops_tcp, drops_udp; /* as a firewall does, without telling the sender */
    uint64_t delay_ns;
};
/* sim_net_rule - the rule for the link from @from to @to. Both hosts must be below SIM_HOST_MAX. */
struct sim_net_rule *sim_net_rule(struct sim_net *net, uint32_t from, uint32_t to);
/* sim_net_clog - delay all traffic from @from to @to, so that it arrives after @until_ns. */
void sim_net_clog(struct sim_net *net, uint32_t from, uint32_t to, uint64_t until_ns);
/* sim_net_reset - break all connections between two hosts at both ends, as a firewall may. */
void sim_net_reset(struct sim_net *net, uint32_t a, uint32_t b);
/* sim_net_filter - until sim_net_heal, a firewall between two hosts silently drops their TCP if
 * @is_tcp, and else their UDP. */
void sim_net_filter(struct sim_net *net, uint32_t a, uint32_t b, bool is_tcp);
/* sim_net_forget - until sim_net_heal, the open connections between two hosts deliver nothing, as
 * when a firewall has lost its state. New connections work. An end finds out only by its own
 * keepalives and user timeout, or else after TCP's quarter of an hour. */
void sim_net_forget(struct sim_net *net, uint32_t a, uint32_t b);
/* sim_net_refuse - until sim_net_heal, @host refuses new connections to @port. */
void sim_net_refuse(struct sim_net *net, uint32_t host, uint16_t port);
/* sim_net_heal - nothing is blocked, filtered or clogged any more. */
void sim_net_heal(struct sim_net *net);
bool sim_net_clogged(const struct sim_net *net, uint32_t from, uint32_t to);
bool sim_net_blocked(const struct sim_net *net, uint32_t from, uint32_t to);
/* sim_net_latency_ns - draw the latency of one message. */
uint64_t sim_net_latency_ns(struct sim_net *net, uint32_t from, uint32_t to);

struct skein_addr sim_host_addr(uint32_t number, uint16_t port);

/* sim_net_submit - submit a socket op, or a CLOSE of any handle, even a file's. */
void sim_net_submit(struct sim_net *net, struct sim_op *sop);
/* sim_net_connect - make a CONNECT op's next attempt. */
void sim_net_connect(struct sim_net *net, struct sim_op *sop);
/* sim_net_host_down - drop the host's sockets. With @silent, their peers are not told. */
void sim_net_host_down(struct sim_net *net, struct sim_host *host, bool silent);

/* sim_net_hidden_port - a port that refused another host because it was bound to loopback, or 0. */
uint16_t sim_net_hidden_port(const struct sim_net *net);
/* sim_net_mistaken_port - detect a program that tries to reach another host through a loopback
 * address. Returns a port on which a host's connection to loopback was refused while another host
 * listened there on its own loopback address, or 0 if that never happened. */
uint16_t sim_net_mistaken_port(const struct sim_net *net);

#endif
