/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/recovery/lost_quorum.h"

#include <stdio.h>

#include "replica/membership/indexes.h"
#include "replica/replica.h"
#include "replica/send/send.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

/* A request to join counts as current for this long. */
#define FRESH_NS UINT64_C(3000000000)

static bool
is_lost(const struct replica *replica, uint32_t place, uint64_t now_ns)
{
    uint64_t id = id_at(&replica->config, place);
    const struct peer *peer = host_peer(replica->host, replica_raft_node(id));
    return peer && peer->applied_ns && now_ns - peer->applied_ns < FRESH_NS &&
           peer->applicant != id;
}

static bool
is_majority_lost(const struct replica *replica, unsigned role, uint64_t now_ns)
{
    uint32_t lost = 0;
    for (uint32_t i = 0; i < replica->config.count; i++)
        lost += is_lost(replica, i, now_ns) && (replica->config.roles[i] & role);
    return lost > 0 && lost >= (raft_config_count(&replica->config, role) + 1) / 2;
}

void
lost_quorum_text(const struct replica *replica, char *out, size_t out_bytes)
{
    uint64_t now_ns = skein_now_ns();
    out[0] = '\0';
    if (replica->phase != REPLICA_RUNNING || beat_leader(replica) != 0 ||
        (!is_majority_lost(replica, RAFT_VOTER, now_ns) &&
         !is_majority_lost(replica, RAFT_OUTGOING, now_ns)))
        return;
    size_t at = (size_t)snprintf(out, out_bytes, "the former disks of nodes");
    for (uint32_t i = 0; i < replica->config.count && at < out_bytes; i++)
        if (is_lost(replica, i, now_ns))
            at += (size_t)snprintf(out + at, out_bytes - at, " %u",
                                   replica_raft_node(id_at(&replica->config, i)));
}

void
lost_quorum_note(struct host *host, uint64_t applicant)
{
    struct peer *peer = host_peer(host, replica_raft_node(applicant));
    char text[128];
    if (!peer)
        return;
    peer->applicant = applicant;
    peer->applied_ns = skein_now_ns();
    if (host->groups[0]->raft)
        lost_quorum_text(host->groups[0], text, sizeof text);
    if (!host->groups[0]->raft || !text[0] || host->lost_quorum_said)
        return;
    host->lost_quorum_said = true;
    host_log(host, OBS_ERROR, "a majority of the voters has lost its disks: nothing is served",
             "waiting_for=\"%s\" remedy=\"stop those nodes and put their directories back (skein "
             "cluster put-back, if quarantined); if that is not possible, stop all nodes and use "
             "skein cluster recover\"",
             text);
}
