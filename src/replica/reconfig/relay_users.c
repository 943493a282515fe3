/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/reconfig/reconfig.h"

#include <stdio.h>

#include "base/mutation.h"
#include "peer/conn/link_relay.h"
#include "replica/membership/indexes.h"
#include "replica/state/replica.h"
#include "replica/membership/relays.h"

bool
relay_users_are_barred(const struct host *host, const struct roster *target, char out_why[512])
{
    const struct roster *present = members_roster(host->groups[0]);
    /* If a member already needs a relay, all members have shown before that they support relays.
     * Skip the check then, so that a member that is down does not block its own replacement. */
    if (replica_find_relay_user(present->peers, present->count))
        return false;
    for (uint32_t i = 0; i < present->count; i++) {
        const struct replica_peer *member = roster_at(present, i);
        const struct link_path path = link_path_to(host->link, &member->key);
        bool is_self = member->node == host->options.node;
        bool has_relays = is_self ? link_relays(host->link) != NULL : path.peer_has_relays;
        if (has_relays || (!is_self && !roster_find(target, member->node)))
            continue;
        snprintf(out_why, 512,
                 "a node needs an address until every node runs with "
                 "--relay, and node %u %s",
                 member->node,
                 is_self || path.kind != LINK_PATH_NONE ? "does not" : "is not connected by QUIC");
        return true;
    }
    return false;
}

static uint32_t
node_with(const struct roster *roster, const struct skein_public_key *key)
{
    for (uint32_t i = 0; i < roster->count; i++)
        if (skein_public_key_equal(&roster_at(roster, i)->key, key))
            return roster_at(roster, i)->node;
    return 0;
}

bool
relay_users_are_stranded(const struct host *host, const struct roster *target, char out_why[512])
{
    const struct replica_relays *relays = link_relays(host->link);
    const struct replica_peer *user = replica_find_relay_user(target->peers, target->count);
    uint32_t leaving = 0;
    if (mutation_on(MUTATION_LAST_RELAY_REMOVED))
        return false;
    for (uint32_t i = 0; user && relays && i < relays->count; i++) {
        uint32_t node = node_with(members_roster(host->groups[0]), &relays->list[i].key);
        if (node && !roster_find(target, node))
            leaving = node;
        else if (!link_relay_trouble(host->link, i))
            return false;
    }
    if (leaving)
        snprintf(out_why, 512,
                 "node %u is the last relay, and node %u has no address; first restart the nodes "
                 "with another --relay",
                 leaving, user->node);
    return leaving != 0;
}
