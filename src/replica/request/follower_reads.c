/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/request/internal.h"

#include "base/amount.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "replica/request/reads.h"
#include "replica/request/detour.h"
#include "replica/request/request.h"
#include "replica/send/send.h"
#include "replica/state/replica.h"
#include "replica/state/trusted_time.h"
#include "skein/shard.h"

/* The shortest time that a follower waits to apply a read index before it forwards the read. It may
 * lag by this much merely because its disk has synced an entry later than another healthy disk. */
#define PATIENCE_NS_MIN MS_NS
/* A follower stops waiting for a read index after this many missed heartbeats. A leader that has
 * stepped down drops such requests without a reply, and only the missing heartbeats reveal that. */
#define MISSED_HEARTBEATS_MAX 2u
/* How far a follower's clock may differ from the leader's if it is to answer reads. The limit
 * allows for a distant leader, whose clock seems late by the transit time of its report. */
#define SKEW_MS_MAX 200

static bool
has_preferring(const struct skein_list *requests)
{
    list_for_each (link, requests)
        if (LIST_ENTRY(link, struct request, link)->prefers_local)
            return true;
    return false;
}

static bool
has_usable_state(const struct replica *replica)
{
    return !replica->load && !replica->repairing && !replica_is_halted(replica) &&
           !quarantine_is_unfit(replica);
}

/* Whether this node's clock is close to the leader's. A follower may answer reads only then,
 * because a query computes a key's remaining time to live from the answering node's clock. */
static bool
shares_clock(struct host *host, const struct peer *leader)
{
    int64_t ahead_ms = trusted_offset_ms(trusted_own_ms(&host->steady_clock)) -
                       peer_table_remarks(host_table(host), leader->node).clock_offset_ms;
    return ahead_ms >= -SKEW_MS_MAX && ahead_ms <= SKEW_MS_MAX;
}

/* Whether this follower can ask the leader for a read index and answer reads itself. That needs a
 * direct path, because only forwarded requests can take a detour. The leader must also accept read
 * reports (read_report.c), or it would evict the keys that are read here as unused. */
static bool
can_ask_leader(struct replica *replica, uint64_t now_ns)
{
    struct replica_link *link = replica->host->link;
    const struct peer *leader = host_peer(replica->host, beat_leader(replica));
    if (!leader || leader->edition.log == 0 || !link->ops->connected(link, leader->node) ||
        !shares_clock(replica->host, leader))
        return false;
    return !detour_is_mute(replica, leader->node, now_ns) &&
           detour_target(replica, leader->node, now_ns) == leader->node;
}

bool
follower_reads_route(struct replica *replica, uint64_t now_ns)
{
    if (!has_preferring(&replica->queue))
        return false;
    bool lags = replica->applied_index < replica->reads.missed_index;
    sometimes_if(lags, "reads.follower_still_lags");
    if (!replica_is_leader(replica) && !lags && has_usable_state(replica) &&
        can_ask_leader(replica, now_ns) && !buggify("reads.follower_forwards"))
        return true;
    list_for_each (link, &replica->queue)
        LIST_ENTRY(link, struct request, link)->prefers_local = false;
    return false;
}

void
follower_reads_forward(struct replica *replica, struct read_batch *batch)
{
    list_for_each_safe (link, &batch->requests) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->prefers_local)
            request_requeue(replica, request);
    }
}

static bool
may_get_index(struct replica *replica, const struct read_batch *batch, uint64_t now_ns)
{
    uint64_t heard_ns = amount_max(batch->begun_ns, replica->leader_heard_ns);
    return now_ns <= heard_ns + MISSED_HEARTBEATS_MAX * replica->host->options.tick_ns &&
           can_ask_leader(replica, now_ns);
}

/* Whether to keep waiting for this follower to apply the batch's read index. It waits as long as
 * getting the index took, because forwarding the reads would take about that long too. */
static bool
may_catch_up(struct replica *replica, struct read_batch *batch, uint64_t now_ns)
{
    if (batch->apply_by_ns == 0)
        batch->apply_by_ns = now_ns + amount_max(now_ns - batch->begun_ns, PATIENCE_NS_MIN);
    return group_commit_until(replica, batch->apply_by_ns, now_ns);
}

static void
review_batch(struct replica *replica, struct read_batch *batch, uint64_t now_ns)
{
    if (!has_usable_state(replica)) {
        follower_reads_forward(replica, batch);
    } else if (batch->index == 0 && !may_get_index(replica, batch, now_ns)) {
        sometimes("reads.follower_gets_no_index");
        follower_reads_forward(replica, batch);
    } else if (batch->index > replica->applied_index && !may_catch_up(replica, batch, now_ns)) {
        sometimes("reads.follower_lags");
        replica->reads.missed_index = amount_max(replica->reads.missed_index, batch->index);
        if (mutation_on(MUTATION_LAGGING_FOLLOWER_ANSWERS)) {
            batch->index = amount_max(replica->applied_index, 1);
            replica->reads.more = true;
            replica_signal(replica);
            return;
        }
        follower_reads_forward(replica, batch);
    }
}

void
follower_reads_review(struct replica *replica)
{
    if (list_is_empty(&replica->reads.batches) || replica_is_leader(replica))
        return;
    uint64_t now_ns = skein_now_ns();
    list_for_each (link, &replica->reads.batches) {
        struct read_batch *batch = LIST_ENTRY(link, struct read_batch, link);
        if (has_preferring(&batch->requests))
            review_batch(replica, batch, now_ns);
    }
}

uint64_t
follower_reads_asked_ns(const struct replica *replica)
{
    list_for_each (link, &replica->reads.batches) {
        const struct read_batch *batch = LIST_ENTRY(link, struct read_batch, link);
        if (batch->index == 0 && has_preferring(&batch->requests))
            return batch->begun_ns;
    }
    return 0;
}
