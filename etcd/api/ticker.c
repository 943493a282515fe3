/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Periodic work. The leader writes a tick whenever an expiry, the quota or the history needs one.
 * Followers keep the same measurements, so that a new leader goes on at once.
 * A follower that is short of memory writes ticks too, because the leader may have a higher limit
 * or keep its history on disk.
 */
#include "etcd/api/server.h"
#include "etcd/state/history.h"
#include "etcd/state/lease.h"
#include "skein/sim.h"

/* History is freed between one and two such periods after its compaction. */
#define SETTLE_NS (2000 * MS_NS)
/* The index is freed between one and two such periods after its last use. */
#define INDEX_IDLE_NS (10000 * MS_NS)
#define SWEEP_COUNT_MIN 2000
#define SWEEP_COUNT_MAX 100000

struct ticker {
    struct etcd_server *server;
    /* Two earlier copies of the store's `meta`. `settled` is at least SETTLE_NS old. */
    struct etcd_meta recent, settled;
    uint64_t sampled_ns;
    int64_t change_count; /* the store's count at the previous step */
    uint64_t index_use_count, index_look_ns;
};

static void
observe(struct ticker *ticker, const struct etcd_meta *meta, uint64_t now_ns)
{
    if (now_ns - ticker->sampled_ns >= SETTLE_NS) {
        ticker->settled = ticker->recent;
        ticker->recent = *meta;
        ticker->sampled_ns = now_ns;
    }
}

static int64_t
choose_floor(const struct ticker *ticker, struct etcd_store *store)
{
    const struct etcd_meta *meta = &store->meta;
    bool is_long = meta->history_bytes > (int64_t)ticker->server->limits->history_bytes ||
                   (etcd_memory_wants_compaction(&ticker->server->memory, store) &&
                    !etcd_stalls_pin_table(ticker->server));
    int64_t floor = meta->floor > 0 ? meta->floor : 0;
    /* If the history is too long, compact a sixteenth of its revisions at a time. */
    if (is_long && etcd_history_is_swept(meta) && ticker->settled.revision > floor)
        floor += (ticker->settled.revision - floor + 15) / 16;
    if (floor < ticker->settled.compacted)
        floor = ticker->settled.compacted;
    return floor > meta->floor ? floor : 0;
}

/* Returns whether the tick has anything to do. */
static bool
plan(struct ticker *ticker, struct etcd_store *store, Skeinetcd__Tick *tick)
{
    const struct etcd_meta *meta = &store->meta;
    /* Sweep twice as many changes as were added since the last step, so that the sweep outruns the
     * writers. */
    uint64_t sweep_count =
        SWEEP_COUNT_MIN + 2 * (uint64_t)(meta->change_count - ticker->change_count);
    tick->quota_bytes = (int64_t)ticker->server->limits->quota_bytes;
    tick->floor = choose_floor(ticker, store);
    tick->sweep_count = sweep_count < SWEEP_COUNT_MAX ? sweep_count : SWEEP_COUNT_MAX;
    if (tick->quota_bytes != meta->quota_bytes)
        return true;
    return !meta->is_importing &&
           (tick->floor > 0 || !etcd_history_is_swept(meta) || etcd_lease_first_due(store) != 0);
}

/* Plans the tick of a follower that is short of memory. Such a tick only frees history. Returns
 * whether the tick is needed. */
static bool
plan_relief(struct ticker *ticker, struct etcd_store *store, Skeinetcd__Tick *tick)
{
    if (store->meta.is_importing || !etcd_memory_wants_compaction(&ticker->server->memory, store))
        return false;
    /* Catch up first, because a lagging follower would free more history than necessary, and bring
     * back an old quota. */
    if (etcd_server_store(ticker->server, ETCD_LINEARIZABLE, &store))
        return false;
    tick->quota_bytes = store->meta.quota_bytes;
    tick->floor = choose_floor(ticker, store);
    tick->sweep_count = SWEEP_COUNT_MIN;
    return tick->floor > 0;
}

/* Returns whether a tick was applied, in which case more work may be waiting. */
static bool
step(struct ticker *ticker, bool leads)
{
    struct etcd_server *server = ticker->server;
    struct etcd_store *store;
    if (etcd_server_ready(server) || etcd_server_store(server, ETCD_ANY_AGE, &store))
        return false;
    uint64_t now_ns = skein_now_ns();
    Skeinetcd__Tick tick = SKEINETCD__TICK__INIT;
    observe(ticker, &store->meta, now_ns);
    etcd_memory_exchange(&server->memory, server->node, store);
    int64_t change_count = store->meta.change_count;
    bool is_needed = leads ? plan(ticker, store, &tick) : plan_relief(ticker, store, &tick);
    ticker->change_count = change_count;
    if (!is_needed || etcd_server_write_own(server, ETCD_COMMAND_TICK, &tick.base))
        return false;
    if (tick.floor > 0)
        SKEIN_SOMETIMES("history.floor_raised");
    return true;
}

static void
free_caches(struct ticker *ticker)
{
    struct etcd_index *index = &ticker->server->slices.index;
    etcd_slices_clear(&ticker->server->slices);
    if (skein_now_ns() - ticker->index_look_ns < INDEX_IDLE_NS)
        return;
    if (index->use_count == ticker->index_use_count)
        etcd_index_clear(index);
    ticker->index_use_count = index->use_count;
    ticker->index_look_ns = skein_now_ns();
}

/* Counts leader changes for the metrics. It does so only once the node is ready, because a node
 * that replays its log passes through old terms. */
static void
count_leaders(struct etcd_server *server, uint64_t term)
{
    if (!server->is_ready || term == server->metrics.term)
        return;
    server->metrics.term = term;
    server->metrics.leader_count++;
}

void
etcd_ticker_main(void *server)
{
    struct ticker ticker = {.server = server};
    bool is_busy;
    do {
        struct skein_node_status status;
        skein_node_status(ticker.server->node, &status);
        count_leaders(ticker.server, status.term);
        free_caches(&ticker);
        is_busy = step(&ticker, status.leads);
        etcd_members_publish(ticker.server);
    } while (is_busy || etcd_sleep_to_beat() == 0);
}
