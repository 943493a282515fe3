/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/upgrade/upgrade.h"

#include "peer/oldest.h"
#include "replica/membership/indexes.h"
#include "replica/replica.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/version.h"

uint32_t
refusal_own_release(const struct host *host)
{
    return host->options.release ? host->options.release : SKEIN_VERSION_NUMBER;
}

bool
refusal_applies(const struct host *host, uint32_t release)
{
    /* A host that itself imitates an old release accepts old peers. */
    return release < OLDEST_PEER_NUMBER && refusal_own_release(host) >= OLDEST_PEER_NUMBER;
}

/*
 * Returns whether at least half of the voters are too old, which means that this node was upgraded
 * too far ahead of its cluster. If the log edition is already beyond the old releases, the other
 * nodes are at fault, and this node must not stop.
 */
static bool
is_outnumbered(struct host *host)
{
    const struct replica *replica = host->groups[0];
    uint32_t voter_count = 0, refused_count = 0;
    /* Partitions are exempt. A partition's failure ends the process, so one outdated data node
     * would stop every member with which it shares a partition of two replicas. */
    if (host->options.is_partition || replica->edition.log >= OLDEST_PEER_LOG_EDITION)
        return false;
    for (uint32_t i = 0; i < replica->config.count; i++) {
        const struct peer *peer = host_peer(host, replica_raft_node(id_at(&replica->config, i)));
        if (!(replica->config.roles[i] & RAFT_VOTER))
            continue;
        voter_count++;
        refused_count += peer && peer->is_refused;
    }
    return refused_count > 0 && 2 * refused_count >= voter_count;
}

void
refusal_note(struct host *host, struct peer *peer, struct replica_edition edition)
{
    if (!peer->is_refused)
        host_log(host, OBS_ERROR, "refusing a peer of a release before " OLDEST_PEER_RELEASE,
                 "peer=%u reads=%u.%u remedy=\"" OLDEST_PEER_REMEDY "\"", peer->node, edition.log,
                 edition.machine);
    peer->is_refused = true;
    peer->edition = edition;
    peer->path.heard_ns = 0; /* its status messages must not make it count as up */
    if (is_outnumbered(host))
        host_fail(host, -SKEIN_EFORMAT, OLDEST_PEER_FAILURE, peer->node);
}
