/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_LINK_WINDOW_H
#define BASE_LINK_WINDOW_H

#include <stdbool.h>
#include <stdint.h>

/*
 * The congestion control for bulk data (docs/design/0017-snapshots.md). Like LEDBAT (RFC 6817), it
 * takes the fastest round trip for the length of the path, and any more for a queue. It sets the
 * window to what the path delivers in the fastest round trip plus a target delay. The window thus
 * fills a long line, and shrinks as soon as other traffic makes the queue longer than the target.
 *
 * Nothing here reads a clock or suspends.
 */

/* ---- for a client that sends one batch at a time, and waits for its answer ---- */

struct link_window {
    uint64_t bytes; /* between the two limits */
    uint64_t bytes_min, bytes_max;
    uint64_t round_ns_min; /* the fastest answer so far; 0: none yet */
};

/* link_window_of - a window that begins at @bytes_min, which should fill a local network. */
struct link_window link_window_of(uint64_t bytes_min, uint64_t bytes_max);

/* link_window_note - the answer to a batch of @bytes took @round_ns. */
void link_window_note(struct link_window *window, uint64_t bytes, uint64_t round_ns);

/* ---- for a node, whose transfers must leave the line to heartbeats and clients ---- */

#define LINK_FLOW_PIECES_MAX 64u
#define LINK_FLOW_BYTES_MAX (UINT64_C(16) << 20)

struct link_piece {
    uint64_t end, sent_ns;
    uint32_t bytes;
    uint32_t flight_bytes, window_bytes; /* when it was sent, itself included */
};

enum link_flow_phase {
    LINK_FLOW_SENDING,
    LINK_FLOW_DRAINING, /* an epoch has begun, so nothing is sent until all is acknowledged */
    LINK_FLOW_MEASURING /* one small piece is crossing the empty line */
};

/* The pieces of one transfer that are in flight. A zeroed flow is ready for use. A position is any
 * number that grows with the data, such as an offset or a log index. */
struct link_flow {
    struct link_window window;
    enum link_flow_phase phase;
    uint64_t epoch, epoch_round_ns_min;
    uint64_t flight_bytes;
    uint32_t first, count;
    struct link_piece pieces[LINK_FLOW_PIECES_MAX];
};

/* link_flow_next_bytes - the size of the piece to send now. It is 0 if the sender must wait for an
 * acknowledgement, and never while nothing is in flight. */
uint64_t link_flow_next_bytes(struct link_flow *flow, uint64_t now_ns);
/* link_flow_round_bytes - the same for a sender that has only one piece in flight at a time. */
uint64_t link_flow_round_bytes(struct link_flow *flow, uint64_t now_ns);
/* link_flow_send - a piece that the flow has allowed leaves, and ends at the position @end. It may
 * be larger than allowed if it cannot be divided. */
void link_flow_send(struct link_flow *flow, uint64_t end, uint64_t bytes, uint64_t now_ns);
/* link_flow_ack - the receiver has everything up to @position. @now_ns is 0 if it is unknown since
 * when. */
void link_flow_ack(struct link_flow *flow, uint64_t position, uint64_t now_ns);
/* link_flow_restart - what is in flight is lost, and the path may be another one. */
void link_flow_restart(struct link_flow *flow);

#endif
