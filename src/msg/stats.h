/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_STATS_H
#define MSG_STATS_H

#include "msg/peer.h"

/* The statistics of sockets and peers, and their series in the shard's metrics. */

void msg_stats_add_socket(struct skein_msg_socket *socket);
void msg_stats_remove_socket(struct skein_msg_socket *socket);
void msg_stats_add_peer(struct msg_peer *peer);
void msg_stats_remove_peer(struct msg_peer *peer);

/* msg_stats_count_unsendable - count and report a message whose send failed with @error, when no
 * call can return that. **Returns** the reason under which it was counted. */
enum skein_msg_drop msg_stats_count_unsendable(struct skein_msg_socket *socket, int error);

/* msg_stats_sample - read the TCP connection's statistics, at most once a second. May suspend. */
void msg_stats_sample(struct msg_peer *peer);

/* msg_stats_flush_latency - record the current run of equal latencies. */
void msg_stats_flush_latency(struct msg_peer *peer);

static inline void
msg_stats_latency(struct msg_peer *peer, uint64_t latency_ns)
{
    if (MSG_UNLIKELY(latency_ns != peer->latency.value_ns)) {
        msg_stats_flush_latency(peer);
        peer->latency.value_ns = latency_ns;
    }
    peer->latency.count++;
}

#endif
