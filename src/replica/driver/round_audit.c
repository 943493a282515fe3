/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A round skips the parts that have noted no work (struct host_schedule). A forgotten note would
 * only delay that work until some later round, which no client could tell from a slow network. So
 * in the simulator, each round ends with a look at all parts.
 */
#include "replica/driver/driver.h"

#include "peer/liveness/internal.h"
#include "peer/liveness/peer_table.h"
#include "replica/membership/indexes.h"
#include "replica/peer/peer.h"
#include "replica/replica.h"
#include "replica/request/request.h"

static bool
wakes_by(const struct host *host, uint64_t due_ns)
{
    return host->schedule.is_signalled || skein_timer_deadline_ns(&host->schedule.timer) <= due_ns;
}

static void
audit_peer(const struct host *host, const struct peer *peer)
{
    const struct host_schedule *schedule = &host->schedule;
    const struct peer_table *table = host->driver->peer_table;
    skein_assert(!peer->has_dropped_messages || schedule->has_dropped_messages);
    skein_assert(peer->forwards.count + peer->replies.count == 0 || schedule->has_forwards);
    skein_assert(peer->signs.count == 0 || schedule->outbox_due_ns == 0);
    skein_assert(peer->appends.count == 0 || schedule->outbox_due_ns <= peer->appends_due_ns);
    if (peer->is_removed || !peer->has_status_msg)
        return;
    bool is_in_doubt = peer_table_is_pinging(table, peer->node) ||
                       peer_table_is_silent(table, peer->node) != peer->silence.is_noticed;
    skein_assert(!is_in_doubt || silence_has_work(host, 0));
}

static void
audit_group(const struct host *host, const struct replica *replica)
{
    skein_assert(replica->ready == list_is_linked(&replica->ready_link));
    skein_assert(!replica->ready || host->schedule.is_signalled);
    if (replica->ready || !replica->raft)
        return;
    skein_assert(list_is_empty(&replica->writes.durable) && !replica->reads.more);
    skein_assert(!replica->is_batching || wakes_by(host, host->schedule.batch_end_ns));
    /* Everything else that waits is tried again at each tick, which only an awake group gets. */
    if (replica->awake) {
        skein_assert(wakes_by(host, host->schedule.next_tick_ns));
        return;
    }
    skein_assert(raft_asleep(replica->raft) && replica->backlog.count == 0);
    /* A wave has its own timer, and signals the groups whose writes it releases. */
    list_for_each (link, &replica->queue)
        skein_assert(wave_holds(LIST_ENTRY(link, struct request, link)));
}

void
round_audit(struct host *host)
{
    if (host->failure < 0 || host->ending)
        return;
    skein_assert(host->inbox.count == 0 || host->schedule.is_signalled);
    skein_assert(wakes_by(host, host->schedule.outbox_due_ns));
    skein_assert(wakes_by(host, host->next_gossip_ns));
    for (uint32_t i = 0; i < host->peer_count; i++)
        audit_peer(host, peer_at(host, i));
    for (uint32_t i = 0; i < host->group_count; i++)
        audit_group(host, host->groups[i]);
}
