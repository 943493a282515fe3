/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/send/busy.h"

#include "base/mutation.h"
#include "base/units.h"
#include "replica/membership/indexes.h"
#include "replica/replica.h"
#include "replica/send/outbox.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

/* For the link's fibers to write the notice. */
#define SEND_NS (2 * MS_NS)
/* An estimate knows nothing of a slow or overloaded machine. */
#define SAFETY_FACTOR 10u

/* The next host of the ring that begins with @first; NULL after the last. */
static struct host *
next_host(struct host *host, const struct host *first)
{
    struct host *next = LIST_ENTRY(host->busy.ring.next, struct host, busy.ring);
    return next == first ? NULL : next;
}

static uint32_t
send_notices(struct host *host, uint64_t ms)
{
    struct wire_writer out = {0};
    uint32_t sent_count = 0;
    for (uint32_t i = 0; i < host->peer_count && host->link_started; i++) {
        if (peer_at(host, i)->is_removed)
            continue;
        wire_put_u8(&out, ENVELOPE_BEAT);
        wire_put_u16(&out, (uint16_t)ms);
        sent_count += outbox_send_ahead(host, peer_at(host, i)->node, &out) == 0;
    }
    wire_writer_deinit(&out);
    return sent_count;
}

static void
announce(struct host *first, uint64_t ms)
{
    uint64_t now_ns = skein_now_ns();
    uint32_t sent_count = 0;
    for (struct host *host = first; host; host = next_host(host, first)) {
        sent_count += send_notices(host, ms);
        host->busy.until_ns = now_ns + ms * MS_NS;
        host->busy.worked_ns = now_ns;
    }
    if (sent_count > 0 && ms > 0)
        (void)!skein_sleep(skein_deadline_in(SEND_NS));
}

static void
note_work(struct host *first, uint64_t now_ns)
{
    for (struct host *host = first; host; host = next_host(host, first)) {
        host->busy.worked_ns = now_ns;
        /* The disk's answers waited for this node, which is no reason to give up leadership. */
        bool was_held = now_ns > host->schedule.next_tick_ns + host->options.tick_ns;
        for (uint32_t i = 0; was_held && i < host->group_count; i++)
            host->groups[i]->writes.moved_ns = now_ns;
    }
}

static bool
any_is_paused(struct host *first)
{
    for (struct host *host = first; host; host = next_host(host, first))
        if (host->pause.is_active)
            return true;
    return false;
}

void
replica_share_shard(struct replica *replica, struct replica *other)
{
    struct skein_list *ring = &replica->host->busy.ring;
    if (replica->host == other->host || !list_is_empty(ring))
        return;
    list_remove(ring);
    list_push_back(&other->host->busy.ring, ring);
}

void
busy_expect(struct host *host, uint64_t ms)
{
    uint64_t timeout_ms = host->options.election_ticks * host->options.tick_ns / MS_NS;
    ms = ms < BUSY_MS_MAX ? ms : BUSY_MS_MAX;
    host->busy.round_ms += ms;
    if (ms == 0 || host->busy.round_ms < timeout_ms / 2 || !host->link_started)
        return;
    ms = ms * SAFETY_FACTOR + timeout_ms < BUSY_MS_MAX ? ms * SAFETY_FACTOR + timeout_ms
                                                       : BUSY_MS_MAX;
    /* A run of similar commands needs few notices. */
    if (skein_deadline_in(ms * MS_NS / 4 * 3) >= host->busy.until_ns)
        announce(host, ms);
}

uint64_t
busy_capture_ms(const struct replica *replica)
{
    const struct replica_upgrade_ops *upgrade = replica->host->options.machine_ops->upgrade;
    return upgrade ? upgrade->capture_ms(replica->machine) : 0;
}

void
replica_expect_work(struct replica *replica, uint64_t ms)
{
    busy_expect(replica->host, ms);
}

void
busy_end_round(struct host *host)
{
    struct busy *busy = &host->busy;
    bool has_worked = busy->round_ms > 0;
    busy->round_ms = 0;
    if (busy->until_ns == 0)
        return;
    uint64_t now_ns = skein_now_ns(), tick_ns = host->options.tick_ns;
    if (has_worked)
        note_work(host, now_ns);
    if (now_ns < busy->until_ns && (now_ns - busy->worked_ns < 2 * tick_ns || any_is_paused(host)))
        return;
    if (now_ns < busy->until_ns)
        announce(host, 0);
    busy->until_ns = 0;
}

void
busy_on_beat(struct host *host, uint32_t from, struct bytes message)
{
    struct peer *peer = message.count == 3 ? host_peer(host, from) : NULL;
    if (!peer || mutation_on(MUTATION_BUSY_UNEXCUSED))
        return;
    uint64_t ms = wire_load(message.data + 1, 2);
    peer->busy_until_ns = skein_deadline_in((ms < BUSY_MS_MAX ? ms : BUSY_MS_MAX) * MS_NS);
}

bool
busy_tick(struct replica *replica, uint64_t now_ns)
{
    struct host *host = replica->host;
    for (uint32_t i = 0; i < host->peer_count; i++) {
        const struct peer *peer = peer_at(host, i);
        if (now_ns >= peer->busy_until_ns)
            continue;
        if (peer->node == replica_raft_node(raft_leader(replica->raft)))
            return true;
        for (uint32_t m = 0; m < replica->config.count; m++)
            if (replica_raft_node(id_at(&replica->config, m)) == peer->node)
                raft_report_busy(replica->raft, id_at(&replica->config, m));
    }
    return false;
}
