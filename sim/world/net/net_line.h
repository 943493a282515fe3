/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_NET_LINE_H
#define SIM_NET_LINE_H

#include "sim/world/net/net.h"

/*
 * A host's line to the network, as a modem gives it. Each direction has a rate and one queue, which
 * all the host's peers, streams and datagrams share. A datagram that finds a queue full is dropped.
 * A stream waits instead, and so keeps the queue full as TCP does.
 *
 * A packet waits in its sender's uplink and its receiver's downlink at the same time, so the slower
 * of the two decides. The acknowledgements of streams take no room.
 */

struct sim_line_options {
    uint64_t up_bits_per_second, down_bits_per_second; /* 0: no limit */
    uint64_t queue_ns;                                 /* the longest wait in either queue */
    uint64_t delay_ns;                                 /* each way, beyond the network's latency */
};

struct sim_line_stats {
    uint64_t sent_bytes, received_bytes; /* with the headers of IP and of UDP or TCP */
    uint64_t wait_ns_max;                /* the longest wait in the uplink's queue */
};

/* sim_line_set - give @host a line, or change it. What is in its queues stays there. */
void sim_line_set(struct sim_net *net, uint32_t host, const struct sim_line_options *options);
/* sim_line_bypass - exempt all traffic to and from @host from the limits of every line. This is for
 * a host that simulates clients, each of which is on its node's local network. */
void sim_line_bypass(struct sim_net *net, uint32_t host);
/* sim_line_stats - the statistics of a host that has a line. The caller may reset them. */
struct sim_line_stats *sim_line_stats(struct sim_net *net, uint32_t host);

/* ---- for the network ---- */

/* sim_line_is_full - whether a queue between the two hosts has no room. */
bool sim_line_is_full(const struct sim_net *net, uint32_t from, uint32_t to);
/* sim_line_segment_bytes_max - the size limit of a stream's segment. A segment arrives whole, so a
 * slow line needs short segments. */
size_t sim_line_segment_bytes_max(const struct sim_net *net, uint32_t from, uint32_t to);
/* sim_line_carry - put @bytes of payload in the sender's and the receiver's queue. **Returns** the
 * delay that this adds to the network's latency. */
uint64_t sim_line_carry(struct sim_net *net, uint32_t from, uint32_t to, size_t bytes,
                        bool is_stream);

#endif
