/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_PROGRESS_H
#define NET_PROGRESS_H

#include "skein/stream.h"

/*
 * Tells a slow peer from a dead one, by what the local kernel knows of a TCP connection. A silent
 * peer is alive while it takes the data that was written to it, and its machine is alive while it
 * answers TCP. Nothing is sent for this, and all functions may suspend.
 */

/* net_unacked_bytes - count the bytes written to @stream that the peer has not taken yet.
 * **Returns** an error for a stream without a TCP socket, and on systems that cannot tell. */
int64_t net_unacked_bytes(struct skein_stream *stream);
/* net_acked_bytes - count the bytes that the peer has taken in all; 0 where that is unknown. */
uint64_t net_acked_bytes(struct skein_stream *stream);

/*
 * The data that waits in the kernel at some moment, such as ahead of a ping. On a slow link it can
 * take minutes, and the peer cannot answer before it has all of it. It counts as empty where
 * net_unacked_bytes fails.
 */
struct net_progress {
    uint64_t ahead_bytes;  /* at the last check */
    uint64_t behind_bytes; /* written since the mark; the writer adds to it */
    uint64_t acked_bytes;  /* the socket's total at the last check, or 0 */
};

/* A frozen peer's kernel still acknowledges a few small messages, so less is no progress. */
#define NET_PROGRESS_BYTES_MIN 16384

/* net_progress_mark - measure the waiting data. */
void net_progress_mark(struct net_progress *progress, struct skein_stream *stream);
/* net_progress_moves - whether the peer has taken a fair part of it since the last check. */
bool net_progress_moves(struct net_progress *progress, struct skein_stream *stream);

/*
 * The latest sample of a peer that may rightly take nothing for long. TCP probes a full window at
 * growing intervals, of up to two minutes. Such a peer can therefore have its kernel send a
 * keepalive every NET_PULSE_NS, called the pulse. We rely on the pulse only after we have seen it,
 * because a middlebox that terminates TCP does not pass it on.
 */
struct net_liveness {
    bool is_suspect; /* a segment was unanswered */
    bool has_pulse;  /* the peer's TCP keepalives are known to arrive here */
    uint32_t segment_count;
    uint64_t sampled_ns, pulse_ns;
};

#define NET_PULSE_NS UINT64_C(1000000000)

/* net_has_vanished - take a sample of the socket @handle; call it about every NET_PULSE_NS.
 * **Returns** 1 if the peer's machine has not answered for @timeout_ns; 0; an error if this is no
 * TCP connection. */
int net_has_vanished(struct net_liveness *liveness, int handle, bool expects_pulse,
                     uint64_t timeout_ns);

#endif
