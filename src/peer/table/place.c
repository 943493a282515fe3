/* SPDX-License-Identifier: Apache-2.0 */
#include "peer/place.h"

#include <string.h>

#include "net/addr.h"

const struct replica_peer *
replica_relays_find(const struct replica_relays *relays, const struct skein_public_key *key)
{
    for (uint32_t i = 0; i < relays->count; i++)
        if (skein_public_key_equal(&relays->list[i].key, key))
            return &relays->list[i];
    return NULL;
}

bool
replica_peer_needs_relay(const struct replica_peer *peer)
{
    return peer->addr.port == 0 && !peer->host[0] && net_addr_is_unspecified(&peer->addr) &&
           replica_key_is_set(&peer->key);
}

bool
peer_same_place(const struct replica_peer *a, const struct replica_peer *b)
{
    if (a->addr.port == 0 && a->node != b->node) /* nodes without addresses share none */
        return false;
    if (!a->host[0] && !b->host[0])
        return a->addr.port == b->addr.port &&
               memcmp(a->addr.ip, b->addr.ip, sizeof a->addr.ip) == 0;
    return a->addr.port == b->addr.port && strcmp(a->host, b->host) == 0;
}
