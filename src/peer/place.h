/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_PLACE_H
#define PEER_PLACE_H

#include "peer/link.h"

/* Where a node is reached: at an address, at a host name, or by its key through a relay
 * (docs/design/nodes.md). */

#define REPLICA_RELAYS_MAX 8

struct replica_relays {
    /* Each has a key and an address, but no node number. */
    struct replica_peer list[REPLICA_RELAYS_MAX];
    uint16_t tcp_ports[REPLICA_RELAYS_MAX]; /* 0 means the same port as for UDP */
    uint32_t count;
};

/* replica_relays_find - the relay that has @key, or NULL. */
const struct replica_peer *replica_relays_find(const struct replica_relays *relays,
                                               const struct skein_public_key *key);

/* replica_peer_needs_relay - whether @peer has a key and no address. */
bool replica_peer_needs_relay(const struct replica_peer *peer);
/* peer_same_place - both are reached at the same host name, or without one the same address. */
bool peer_same_place(const struct replica_peer *a, const struct replica_peer *b);

#endif
