/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/peer/peer.h"

#include "replica/membership/indexes.h"
#include "replica/replica.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "skein/error.h"

/* Which disk it has is in the upper half. */
static uint64_t
process_of(const struct host *host)
{
    return host->raft_id << 32 | (uint32_t)host->forwarding.session;
}

static bool
same_disk(uint64_t a, uint64_t b)
{
    return a >> 32 == b >> 32;
}

static bool
is_member(const struct host *host, uint32_t node, uint64_t process)
{
    const struct raft_config *config = &host->groups[0]->config;
    for (uint32_t i = 0; i < config->count; i++)
        if (replica_raft_node(id_at(config, i)) == node &&
            same_disk(id_at(config, i) << 32, process))
            return true;
    return false;
}

void
twin_tell(const struct host *host, const struct peer *peer, struct envelope_status_msg *status_msg)
{
    uint64_t first = peer->process_before;
    status_msg->process = process_of(host);
    status_msg->named = peer->named;
    status_msg->addressee = peer->process;
    if (peer->has_twin && (same_disk(first, peer->process) || (replica_is_leader(host->groups[0]) &&
                                                               is_member(host, peer->node, first))))
        status_msg->first = first;
}

static void
end_as_second(struct host *host, uint32_t by)
{
    host_fail(
        host, -SKEIN_EIDENTITY,
        "another process runs as node %u, according to node %u, and started before this one: one "
        "of their data directories is a copy of the other's, or --node is wrong. Keep one of the "
        "two; to have another node, give it a number and an empty directory of its own",
        host->options.node, by);
}

bool
twin_heard(struct host *host, struct peer *peer, const struct envelope_status_msg *status_msg)
{
    if (status_msg->process == 0)
        return false;
    uint64_t self = process_of(host);
    if (status_msg->first && status_msg->addressee == self &&
        (same_disk(status_msg->first, self) || !is_member(host, host->options.node, self)))
        end_as_second(host, peer->node);
    bool other_named = status_msg->addressee != 0 && status_msg->addressee != self &&
                       status_msg->addressee != peer->named;
    peer->named = status_msg->addressee;
    bool is_before = status_msg->process == peer->process_before;
    if (status_msg->process != peer->process && !is_before) {
        if (!peer->before_spoke)
            peer->process_before = peer->process;
        peer->process = status_msg->process;
        peer->process_since_ns = peer->path.heard_ns;
        peer->before_spoke = false;
        peer->has_twin = false;
        return true;
    }
    if (!is_before && !peer->before_spoke)
        peer->has_twin = false; /* it has spoken twice, and nobody else between */
    peer->before_spoke = is_before;
    if (is_before) {
        bool was_known = peer->has_twin;
        peer->has_twin |= status_msg->named == peer->process;
        return !was_known; /* late, or it is to name the second, or the second is to be told */
    }
    if (peer->has_twin)
        host_log(host, OBS_ERROR, "two processes run as one node",
                 "twice=%u remedy=\"the newer process is told to exit; keep only one of them\"",
                 peer->node);
    return other_named || peer->has_twin;
}
