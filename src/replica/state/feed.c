/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/feed.h"

#include "base/hash/crc32c.h"
#include "replica/feed/log.h"
#include "replica/fence.h"
#include "replica/membership/cluster_id.h"
#include "replica/session/sessions_internal.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"

static uint32_t
lineage_of(const struct replica *replica)
{
    return crc32c(0, replica->host->identity.map.cluster, CLUSTER_ID_BYTES) | 1;
}

static bool
is_in_force(const struct replica *replica)
{
    uint16_t edition = replica->host->options.machine_ops->feed_edition;
    return edition != 0 && replica->edition.machine >= edition;
}

/* Makes the feed the replica's own, and complete after @start. */
static void
restart(const struct replica *replica, struct feed_position start, uint32_t birth)
{
    struct feed_log *log = replica->sessions->feed;
    feed_log_restart(log, start);
    log->is_on = true;
    log->lineage = lineage_of(replica);
    log->partition = replica_number(replica);
    log->birth = birth;
    log->start = start;
    log->count = 0;
    feed_ring_wake(&log->ring, true);
}

/* Whether the replica may have loaded a state that has the edition, but rightly no feed. That is a
 * seed or the backup of partitions, from which all replicas begin alike. */
static bool
may_lack_feed(const struct replica *replica)
{
    if (replica->host->options.is_partition)
        return fence_offline_generation(replica) == 0;
    return cluster_id_origin(replica->host->identity.map.cluster) != CLUSTER_FOUNDED;
}

static struct feed_log *
log_of(const struct replica *replica)
{
    struct sessions *sessions = replica->sessions;
    if (!sessions->feed)
        sessions->feed = feed_log_open(replica->host->options.machine_ops->feed_bytes);
    sessions->feed->ring.replica = (struct replica *)replica;
    return sessions->feed;
}

struct feed_log *
replica_feed(const struct replica *replica)
{
    const struct host *host = replica->host;
    if (host->options.machine_ops->feed_edition == 0)
        return NULL;
    struct feed_log *log = log_of(replica);
    if (!log->is_on)
        log->is_on = is_in_force(replica) && may_lack_feed(replica);
    if (log->is_on && !host->options.is_partition && log->lineage != lineage_of(replica))
        restart(replica, (struct feed_position){0}, 0);
    return log;
}

struct feed_log *
replica_feed_if_any(const struct replica *replica)
{
    return replica->sessions->feed;
}

bool
replica_feed_is_own(const struct replica *replica)
{
    return replica->sessions->feed->lineage == lineage_of(replica);
}

void
replica_feed_begin(const struct replica *replica, uint16_t before)
{
    if (replica->host->options.machine_ops->feed_edition <= before)
        return;
    struct feed_log *log = log_of(replica);
    uint32_t generation = fence_offline_generation(replica);
    if (!is_in_force(replica))
        return;
    /* Before any fence, a new replica may not know its cluster yet, and a partition is not born. */
    if (generation == 0)
        log->is_on = true;
    else
        restart(replica, (struct feed_position){generation, 0}, 0);
}

void
replica_feed_on_birth(const struct replica *replica)
{
    if (is_in_force(replica) && log_of(replica))
        restart(replica, (struct feed_position){0}, fence_offline_generation(replica));
}

void
replica_feed_on_fence(const struct replica *replica, uint32_t before)
{
    struct feed_log *log = replica_feed(replica);
    uint32_t generation = fence_offline_generation(replica);
    if (!log || !log->is_on)
        return;
    if (replica_feed_is_own(replica)) {
        feed_ring_wake(&log->ring, true);
    } else if (!cluster_id_is_restored(replica->host->identity.map.cluster)) {
        restart(replica, (struct feed_position){generation, 0}, 0); /* after a recovery */
    } else if ((generation - before) % 2 == 1) {
        /* A child that is a whole copy has been restored from its parent's checkpoint. It may also
         * repeat the fences of aborted splits, but each of those adds 2. */
        replica_feed_on_birth(replica);
    }
}
