/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/state/quarantine.h"

#include <inttypes.h>
#include <string.h>

#include "base/mem.h"
#include "replica/replica.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

void
quarantine_begin(struct replica *replica, enum quarantine_cause cause, const char *why)
{
    struct quarantine *quarantine = &replica->quarantine;
    skein_assert(cause != QUARANTINE_NONE && !replica->load);
    if (quarantine->cause != QUARANTINE_NONE)
        return;
    quarantine->cause = cause;
    quarantine->why = mem_strdup(why);
    quarantine->has_requests = true;
    quarantine->distrusted_count = quarantine->source = 0;
    quarantine->source_until_ns = quarantine->next_announcement_ns = 0;
    quarantine->useless_since_ns = quarantine->hopeless_since_ns = 0;
    replica_log(replica, OBS_ERROR, "the state is quarantined until a peer's state replaces it",
                "applied=%" PRIu64 " dir=%s why=\"%s\"", replica->applied_index, replica->dir, why);
    replica_signal(replica);
}

void
quarantine_lift(struct replica *replica)
{
    struct quarantine *quarantine = &replica->quarantine;
    quarantine->cause = QUARANTINE_NONE;
    quarantine->next_announcement_ns = 0;
    mem_free(quarantine->why);
    quarantine->why = NULL;
    replica_signal(replica);
}

enum quarantine_cause
replica_quarantine(const struct replica *replica, const char **out_why)
{
    if (out_why)
        *out_why = replica->quarantine.why;
    return replica->quarantine.cause;
}

bool
quarantine_is_unfit(const struct replica *replica)
{
    const struct quarantine *quarantine = &replica->quarantine;
    return quarantine->cause != QUARANTINE_NONE ||
           (quarantine->odd_until_ns && skein_now_ns() < quarantine->odd_until_ns);
}

bool
quarantine_peer_is_unfit(const struct replica *replica, uint32_t node)
{
    const struct peer *peer = host_peer(replica->host, node);
    return peer && skein_now_ns() < replica->views[peer - replica->host->peers].quarantine.until_ns;
}

bool
quarantine_is_other_copy(const struct replica *replica, uint32_t place)
{
    skein_assert(place < replica->config.count);
    uint64_t id = replica->config.ids[place];
    return replica_raft_node(id) != replica->host->options.node && !witness_is(id);
}

bool
quarantine_can_repair(const struct replica *replica, int failure)
{
    /* Only a machine that has opted in promises that loading a snapshot ends its failure. */
    if (failure != -SKEIN_ECORRUPT || !replica->host->options.machine_ops->digest ||
        !replica->raft || replica->load)
        return false;
    for (uint32_t i = 0; i < replica->config.count; i++)
        if (quarantine_is_other_copy(replica, i))
            return true;
    return false;
}
