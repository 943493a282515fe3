/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_LINK_WINDOW_H
#define BASE_LINK_WINDOW_H

#include <stdbool.h>
#include <stdint.h>

/*
 * Congestion control for bulk data (docs/design/replication.md). Like LEDBAT (RFC 6817), it
 * treats the fastest round trip as the path's latency, and any additional time as queueing delay.
 * It sets the window to what the path delivers in the fastest round trip plus a target delay. The
 * window thus fills a link with high latency, and shrinks as soon as other traffic pushes the
 * queueing delay above the target.
 *
 * Nothing here reads a clock or suspends.
 */

/* ---- for a client that sends one batch at a time, and waits for its answer ---- */

struct link_window {
    uint64_t bytes; /* the window, from bytes_min to bytes_max */
    uint64_t bytes_min, bytes_max;
    uint64_t round_ns_min; /* the fastest round trip so far, or 0 before the first */
};

/* link_window_of - create a window that starts at @bytes_min. Choose @bytes_min large enough to
 * keep a local network busy. */
struct link_window link_window_of(uint64_t bytes_min, uint64_t bytes_max);

/* link_window_note - adjust the window after a batch of @bytes was answered in @round_ns. */
void link_window_note(struct link_window *window, uint64_t bytes, uint64_t round_ns);

/* ---- for a node, whose transfers must leave bandwidth for heartbeats and clients ---- */

#define LINK_FLOW_PIECES_MAX 64u
#define LINK_FLOW_BYTES_MAX (UINT64_C(16) << 20)

struct link_piece {
    uint64_t end, sent_ns;
    uint32_t bytes;
    /* The flow's bytes in flight, including this piece, and its window when this piece was sent. */
    uint32_t flight_bytes, window_bytes;
};

enum link_flow_phase {
    LINK_FLOW_SENDING,
    LINK_FLOW_DRAINING, /* a new epoch: nothing is sent until all pieces are acknowledged */
    LINK_FLOW_MEASURING /* one small piece measures the round trip of the idle link */
};

/* The pieces of one transfer that are in flight. A zeroed flow is ready for use. A position is any
 * number that grows with the data, such as an offset or a log index. */
struct link_flow {
    struct link_window window;
    enum link_flow_phase phase;
    uint64_t epoch, epoch_round_ns_min;
    uint64_t flight_bytes;
    uint64_t late_ns; /* since when all acknowledgements have been late; 0 if the last was not */
    bool was_late;    /* whether any acknowledgement has been late since the flow began */
    uint32_t first, count;
    struct link_piece pieces[LINK_FLOW_PIECES_MAX];
};

/*
 * link_flow_next_bytes - return the size of the piece to send now, or 0 if the sender must wait for
 * an acknowledgement. It never returns 0 while nothing is in flight.
 */
uint64_t link_flow_next_bytes(struct link_flow *flow, uint64_t now_ns);
/*
 * link_flow_round_bytes - like link_flow_next_bytes, for a sender that has only one piece in flight
 * at a time.
 */
uint64_t link_flow_round_bytes(struct link_flow *flow, uint64_t now_ns);
/*
 * link_flow_send - record that a piece of @bytes, which ends at the position @end, is being sent.
 * The piece may be larger than the flow allowed if it cannot be divided.
 */
void link_flow_send(struct link_flow *flow, uint64_t end, uint64_t bytes, uint64_t now_ns);
/*
 * link_flow_ack - record that the receiver has everything up to @position. Pass 0 as @now_ns if the
 * time of arrival is unknown, so that no round trip is measured.
 */
void link_flow_ack(struct link_flow *flow, uint64_t position, uint64_t now_ns);
/*
 * link_flow_restart - forget the pieces in flight, which are lost, and the measurements, since the
 * path may have changed.
 */
void link_flow_restart(struct link_flow *flow);

#endif
