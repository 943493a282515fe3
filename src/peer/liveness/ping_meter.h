/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_LINK_PING_METER_H
#define PEER_LINK_PING_METER_H

#include "peer/table/entry.h"

/*
 * Judges from the delays of a peer's pings when it is silent or unreliable
 * (docs/design/nodes.md). It does no I/O. To initialize a meter, zero it and set timeout_ns
 * to the election timeout.
 */

/* ping_meter_threshold_ns - return how long a ping may go unanswered before the peer is silent. */
uint64_t ping_meter_threshold_ns(struct ping_meter *meter, uint64_t now_ns);
/* ping_meter_is_near - whether the last round trips were those of a LAN without queues. */
bool ping_meter_is_near(const struct ping_meter *meter);
/* ping_meter_on_wait - record that a ping has gone unanswered for @waited_ns so far. */
void ping_meter_on_wait(struct ping_meter *meter, uint64_t waited_ns, uint64_t now_ns);
/* ping_meter_on_loss - record that a packet was lost during the current wait. */
void ping_meter_on_loss(struct ping_meter *meter, uint64_t now_ns);
/* ping_meter_on_answer - record that an answer has ended the wait. @round_trip_ns is the round trip
 * of the newest answered ping. */
void ping_meter_on_answer(struct ping_meter *meter, uint64_t waited_ns, uint64_t round_trip_ns,
                          uint64_t now_ns);
/* ping_meter_unreliable_until_ns - the time until which the peer counts as unreliable. It is 0 or
 * in the past if the peer is reliable. */
uint64_t ping_meter_unreliable_until_ns(const struct ping_meter *meter);

#endif
