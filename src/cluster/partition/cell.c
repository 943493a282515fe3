/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The life of a cell on one node: opened when the map lists it, and closed when it no longer does.
 * retire.c then decides what becomes of its directory.
 *
 * A new directory only ever joins. The founder of a cell is the copy that a split makes, or the
 * replica that an operator has chosen for a recovery.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/crc32c.h"
#include "cluster/partition/internal.h"
#include "core/backoff.h"
#include "core/housekeeping.h"
#include "disk/explain.h"
#include "disk/wal/wal_shared.h"
#include "obs/log.h"
#include "replica/inspect.h"
#include "replica/membership/identity.h"
#include "replica/reconfig/steer.h"
#include "replica/options.h"
#include "skein/file.h"

#define TURN_NS_MIN (2 * PARTITION_MS)
#define TURN_NS (20 * PARTITION_MS)
#define IDLE_TURN_NS (250 * PARTITION_MS)
#define CLOSE_NS PARTITION_SECOND
#define REOPEN_AFTER_NS (2 * PARTITION_SECOND)
#define RECOVER_RETRY_NS (2 * PARTITION_SECOND)
#define ROOM_RETRY_NS (500 * PARTITION_MS)
#define QUIESCE_TIMEOUTS 2u
/* A node has many shards, and each preallocates segments. */
#define SEGMENT_BYTES_MAX (UINT64_C(32) << 20)
#define SEGMENT_SHARES_MAX 4u
#define REPLAY_BYTES_MAX (UINT64_C(32) << 20)
#define REPLAY_BYTES_PER_SECOND_MAX (UINT64_C(10) << 20)

/* Member lists need distinct addresses, and the real ones may change. */
struct replica_peer
cell_peer(uint32_t node)
{
    return (struct replica_peer){.node = node, .addr.port = (uint16_t)node};
}

struct cell *
cell_find(struct partition_shard *shard, uint32_t id)
{
    list_for_each (link, &shard->cells_by_id[id % PARTITION_CALL_BUCKETS])
        if (LIST_ENTRY(link, struct cell, bucket_link)->id == id)
            return LIST_ENTRY(link, struct cell, bucket_link);
    return NULL;
}

struct replica *
partition_local(struct partition_shard *shard, uint32_t id)
{
    struct cell *cell = cell_find(shard, id);
    return cell ? cell->replica : NULL;
}

int
partition_spawn(struct partition_shard *shard, uint32_t id, const char *name, void (*fn)(void *arg),
                void *arg)
{
    struct cell *cell = cell_find(shard, id);
    skein_assert(cell && cell->replica);
    return skein_spawn(&cell->users, name, fn, arg, SKEIN_STACK_LARGE);
}

struct partition *
cell_partition(const struct cell *cell, struct partition_map *map)
{
    struct partition *partition = partition_map_find(map, cell->id);
    if (!partition || cell->is_home)
        return partition;
    const struct partition_holder *holder = partition_holder(partition, cell->shard->node);
    return holder && holder->since == cell->since ? partition : NULL;
}

static bool
is_wanted(const struct cell *cell)
{
    struct partition *partition = cell_partition(cell, cell->shard->map);
    return partition && (cell->is_home ||
                         partition_holder(partition, cell->shard->node)->role != PARTITION_LEAVING);
}

static uint32_t
holders_checksum(const struct partition *partition)
{
    uint32_t sum = 0;
    for (uint32_t i = 0; i < partition->holder_count; i++)
        sum += crc32c(0, &partition_holder_at(partition, i)->node, sizeof(uint16_t));
    return sum;
}

static uint64_t
at_most(uint64_t value, uint64_t limit)
{
    return value < limit ? value : limit;
}

void
cells_update(struct partition_shard *shard, const struct replica_options *options)
{
    struct replica_options *own = &shard->cell_options;
    unsigned shares = shard->host->shard_count > 2 ? SEGMENT_SHARES_MAX : shard->host->shard_count;
    replica_options_copy_live(own, options);
    own->segment_bytes = at_most(own->segment_bytes, SEGMENT_BYTES_MAX / shares);
    own->checkpoint_log_bytes = options->checkpoint_log_bytes / shard->host->shard_count + 1;
    own->keep_log_bytes = options->keep_log_bytes / shard->host->shard_count;
    list_for_each (link, &shard->cells) {
        const struct cell *cell = LIST_ENTRY(link, struct cell, link);
        if (cell->replica && !cell->is_home)
            replica_update(cell->replica, own);
    }
}

static int
open_replica(struct cell *cell, const struct partition *partition, bool is_founder,
             char out_why[512])
{
    const struct partition_options *given = &cell->shard->host->options;
    struct replica_options options = cell->shard->cell_options;
    struct replica_peer peers[PARTITION_HOLDERS_MAX] = {cell_peer(cell->shard->node)};
    char name[32];
    skein_assert(!cell->replica && !cell->users.cancelled);
    snprintf(name, sizeof name, "partition-%u", cell->id);
    /* Until the first change of members, these peers are the member list. */
    options.peer_count = is_founder ? 1 : partition->holder_count;
    for (uint32_t i = 0; !is_founder && i < partition->holder_count; i++)
        peers[i] = cell_peer(partition_holder_at(partition, i)->node);
    cell->opened_with = is_founder ? 0 : holders_checksum(partition);
    options.peers = peers;
    options.cluster_name = name;
    options.data_dir = cell->dir;
    options.join = !(is_founder && partition->recovering);
    /* A replica that has once joined believes that others have its data. The map knows better. */
    options.refuse_damaged |= !partition_has_other_voters(partition, cell->shard->node);
    options.no_metrics = true;
    options.is_partition = true;
    options.group_count = 1;
    options.election_rank = 0;
    options.balance_load = 0;
    if (options.quiesce_ticks == 0)
        options.quiesce_ticks = QUIESCE_TIMEOUTS * options.election_ticks;
    options.ticket = (struct bytes){0};
    options.link = &cell->peers;
    struct replica *replica = NULL;
    bool is_copy = partition == &cell->shard->map->split.child;
    uint32_t least_generation = is_copy ? partition->generation + 1 : 0;
    skein_shield(true);
    int rc = given->hooks->open
                 ? given->hooks->open(given->owner, cell->id, &options, &replica, out_why)
                 : replica_open(&replica, &options, out_why);
    skein_shield(false);
    cell->replica = rc == 0 ? replica : NULL;
    if (cell->replica)
        fence_await(replica, least_generation);
    if (cell->replica &&
        txn_recovery_start(partition_coordinator(cell->shard), replica, &cell->users) < 0)
        partition_fail(cell->shard->host, -SKEIN_ENOMEM, "cannot start a fiber of a partition");
    cell->opened_ns = skein_now_ns();
    cell->currency.proven_ns = 0;
    cell->is_unfenced = false;
    return rc;
}

/* While a partition is recovered, its other replicas stay closed but keep their directories. */
static bool
awaits_recovery(const struct cell *cell)
{
    const struct partition *partition = cell_partition(cell, cell->shard->map);
    return partition && partition->recovering &&
           cell->recovered_generation != partition->generation;
}

/* Opens the replica if there is, or should be, one. **Returns** 0 also if there is none yet. */
static int
try_to_open(struct cell *cell, char out_why[512])
{
    struct identity identity;
    int found = identity_read(cell->dir, &identity, out_why);
    struct partition_map *map = cell->shard->map;
    const struct partition *partition = cell_partition(cell, map);
    if (!partition || skein_cancelled() || awaits_recovery(cell))
        return 0;
    bool is_seed =
        partition == &map->split.child && partition->holders[0].node == cell->shard->node;
    if (found == -ENOENT && (is_seed || !is_wanted(cell)))
        return 0;
    if (found < 0 && found != -ENOENT && found != -SKEIN_ECORRUPT)
        return found;
    bool is_founder = partition->recovering || (found == 0 && identity.state == GENESIS_MEMBER);
    int rc = open_replica(cell, partition, is_founder, out_why);
    return rc == -SKEIN_ECORRUPT ? cell_dir_quarantine(cell, out_why) : rc;
}

/* The cell stays listed until the node stops, so that it is not started again. */
static void
give_up(struct cell *cell, int code, const char *why)
{
    partition_fail(cell->shard->host, code, why);
    (void)!skein_sleep(SKEIN_NEVER);
}

static void
stop_replica(struct cell *cell)
{
    const struct partition_options *options = &cell->shard->host->options;
    struct replica *replica = cell->replica;
    uint64_t deadline_ns = skein_deadline_in(CLOSE_NS);
    if (!replica)
        return;
    cell->replica = NULL;
    skein_shield(true);
    if (cell->shard->stopping)
        deadline_ns = at_most(deadline_ns, cell->shard->stop_deadline_ns);
    while (cell->user_count > 0 && skein_now_ns() < deadline_ns)
        (void)!skein_sleep(skein_deadline_in(5 * PARTITION_MS));
    replica_end_started(replica);
    skein_scope_cancel(&cell->users);
    skein_scope_join(&cell->users);
    skein_scope_init(&cell->users);
    skein_assert(cell->user_count == 0 && cell->currency.barrier_count == 0);
    if (!cell->is_home && options->hooks->close)
        options->hooks->close(options->owner, cell->id, replica);
    if (!cell->is_home)
        replica_stop(replica, cell->shard->stopping ? cell->shard->stop_deadline_ns
                                                    : skein_deadline_in(CLOSE_NS));
    skein_shield(false);
}

/* Draining is how an operator gets room, so a full disk must not end the node here. **Returns**
 * false if the node stops. */
static bool
await_room(struct cell *cell, const char *why)
{
    char quoted[600];
    if (!cell->awaits_room)
        obs_log(OBS_WARN, "partition", "a replica waits for disk space",
                "node=%u partition=%u why=%s", cell->shard->node, cell->id,
                obs_quote(quoted, sizeof quoted, why, strlen(why)));
    cell->awaits_room = true;
    return skein_sleep(skein_deadline_in(ROOM_RETRY_NS)) == 0;
}

static void
remove_dir(void *cell)
{
    cell_dir_remove(((struct cell *)cell)->dir);
}

/* A closed directory is complete by itself, so that it can be recovered, quarantined or deleted.
 * Only a node that stops leaves its replicas in the shard's log. **Returns** whether it is. */
static bool
close_replica(struct cell *cell)
{
    struct partition_shard *shard = cell->shard;
    char log[4096], why[512];
    if (cell->replica)
        cell->is_unfenced = fence_is_missing(cell->replica, cell->fence_generation);
    stop_replica(cell);
    if (cell->is_home || (shard->stopping && cell_partition(cell, shard->map)))
        return cell->is_home;
    snprintf(log, sizeof log, "%.4000s/wal", cell->dir);
    int rc;
    while (disk_is_full(rc = wal_shared_export(shard->cell_options.log, log, why))) {
        bool is_spare =
            partition_map_find(shard->map, cell->id) ? retire_may_delete(cell) : cell->is_unfenced;
        if (is_spare && wal_shared_discard(shard->cell_options.log, log, remove_dir, cell))
            return true;
        if (!await_room(cell, why))
            return false;
    }
    if (rc < 0)
        give_up(cell, rc, why);
    return rc == 0;
}

/* A replica that has not joined yet knows only the peers that it was opened with. */
static bool
has_outdated_peers(const struct cell *cell)
{
    return !cell->is_home && replica_phase(cell->replica) != REPLICA_RUNNING && is_wanted(cell) &&
           skein_now_ns() - cell->opened_ns > REOPEN_AFTER_NS &&
           cell->opened_with != holders_checksum(cell_partition(cell, cell->shard->map));
}

/* A new replica also replays the log since the last checkpoint. In one burst, that would stall the
 * syncs of the other partitions on its disk. */
static void
follow_rate(struct cell *cell)
{
    const struct replica_options *options = &cell->shard->cell_options;
    const struct partition *partition = cell_partition(cell, cell->shard->map);
    uint64_t rate = cell->shard->map->policy.move_bytes_per_second;
    if (cell->is_home)
        return;
    if (rate == 0)
        rate = options->snapshot_bytes_per_second;
    struct replica_pace pace = {rate, .learner_bytes_max = REPLAY_BYTES_MAX};
    if (rate == 0 || rate > REPLAY_BYTES_PER_SECOND_MAX)
        rate = REPLAY_BYTES_PER_SECOND_MAX;
    uint64_t tick_bytes = at_most(rate * (options->tick_ns / PARTITION_MS) / 1000 + 1, UINT32_MAX);
    pace.learner_bytes_per_tick = partition && partition->moving ? (uint32_t)tick_bytes : 0;
    replica_pace(cell->replica, pace);
}

/* A replica that has missed a move knows neither the new voter nor, it may be, any other that could
 * introduce the two. */
static void
introduce_holders(struct cell *cell)
{
    const struct partition *partition = cell_partition(cell, cell->shard->map);
    struct roster roster = {0};
    if (cell->is_home || !partition || replica_is_leader(cell->replica))
        return;
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        struct replica_peer peer = cell_peer(partition->holders[i].node);
        (void)roster_put(&roster, &peer);
    }
    replica_introduce(cell->replica, &roster);
}

static void
recover(struct cell *cell)
{
    struct partition_shard *shard = cell->shard;
    struct partition_map *map = NULL;
    if (!close_replica(cell))
        return;
    /* A stale map may show a recovery that has long ended, and a second would fork the partition.
     */
    int rc = is_wanted(cell) ? partition_read_map(shard, skein_deadline_in(RECOVER_RETRY_NS), &map)
                             : -SKEIN_EAGAIN;
    partition_map_unref(map);
    if (!awaits_recovery(cell))
        return;
    uint32_t generation = cell_partition(cell, shard->map)->generation;
    if (rc == 0 && is_wanted(cell) && cell_dir_recover(cell) == 0)
        cell->recovered_generation = generation;
    else
        (void)!skein_wait(&shard->map_changed, skein_deadline_in(RECOVER_RETRY_NS));
}

/* Whether nothing is left to do until the map or the replica changes. */
static bool
is_settled(const struct cell *cell, bool busy)
{
    const struct partition *partition = cell_partition(cell, cell->shard->map);
    if (busy || !partition || !cell->replica || cell->is_home)
        return false;
    return !replica_leads(cell->replica) ||
           (partition->holders[0].node == cell->shard->node &&
            fence_generation(cell->replica) >= partition->generation);
}

/* **Returns** 0 when the cell is no longer listed or is cancelled, or else its failure. */
static int
run(struct cell *cell, char out_why[512])
{
    struct partition_shard *shard = cell->shard;
    while (!skein_cancelled() && cell_partition(cell, shard->map)) {
        uint32_t epoch = shard->map->epoch;
        if (awaits_recovery(cell)) {
            recover(cell);
            continue;
        }
        int rc = cell->replica ? 0 : try_to_open(cell, out_why);
        if (rc == 0 && cell->replica && !cell->is_home)
            rc = replica_failure(cell->replica, out_why);
        /* A replica that has not opened, or not joined, has left nothing half done. */
        if (disk_is_full(rc) &&
            (!cell->replica ||
             cell_dir_content(shard->host, cell->dir, &(uint64_t){0}) == CELL_NOTHING)) {
            stop_replica(cell);
            (void)await_room(cell, out_why);
            continue;
        }
        if (rc < 0 && rc != -SKEIN_EREMOVED)
            return rc;
        /* A removed replica is reopened while it is listed. A member that has crashed may have
         * forgotten the removal, and needs its vote. */
        if (cell->replica && (rc == -SKEIN_EREMOVED || has_outdated_peers(cell))) {
            (void)close_replica(cell);
            continue;
        }
        if (cell->replica && !awaits_recovery(cell)) {
            follow_rate(cell);
            introduce_holders(cell);
            split_follow_map(cell);
            if (cell_lead(cell))
                continue;
        }
        const struct partition *partition = cell_partition(cell, shard->map);
        bool busy = partition && (partition->moving || partition->pruning ||
                                  partition == &shard->map->split.child);
        struct skein_waitq *dormancy =
            is_settled(cell, busy) ? replica_dormancy(cell->replica) : NULL;
        if (shard->map->epoch == epoch && dormancy)
            (void)!skein_wait(dormancy, SKEIN_NEVER);
        else if (shard->map->epoch == epoch)
            (void)!skein_wait(
                &shard->map_changed,
                busy ? skein_deadline_in(backoff_since(cell->opened_ns, TURN_NS_MIN, TURN_NS))
                     : housekeeping_deadline(IDLE_TURN_NS));
    }
    return 0;
}

static void
cell_main(void *arg)
{
    struct cell *cell = arg;
    struct partition_shard *shard = cell->shard;
    char why[512] = "";
    int rc = cell->is_home ? 0 : partition_make_dir(shard->host);
    if (rc < 0)
        snprintf(why, sizeof why, "cannot create %.300s: %s", shard->host->data_dir,
                 skein_error_text(rc));
    else
        rc = run(cell, why);
    if (rc < 0 && cell_partition(cell, shard->map) && !skein_cancelled()) {
        stop_replica(cell);
        give_up(cell, rc, why);
    }
    if (close_replica(cell) && !partition_map_find(shard->map, cell->id))
        cell_dir_drop_copy(cell);
    skein_assert(!cell->replica && !cell->handler);
    list_remove(&cell->link);
    list_remove(&cell->bucket_link);
    wire_writer_deinit(&cell->prune_cursor);
    mem_free(cell->dir);
    mem_free(cell);
}

static void
start_if_missing(struct partition_shard *shard, struct partition *partition)
{
    struct partition_host *host = shard->host;
    bool is_home = partition_is_home(shard->map, partition);
    const struct partition_holder *holder = partition_holder(partition, shard->node);
    struct replica *home = is_home && host->options.root && shard->index == 0
                               ? replica_group(host->options.root, partition->id)
                               : NULL;
    if (!home && !(holder && partition_shard_of(host, partition->lane) == shard->index))
        return;
    struct cell *cell = cell_find(shard, partition->id);
    if (cell && cell_partition(cell, shard->map))
        return;
    cell = mem_alloc(sizeof *cell);
    *cell = (struct cell){.shard = shard,
                          .id = partition->id,
                          .since = home ? 0 : holder->since,
                          .lane = partition->lane,
                          .peers.ops = &mesh_link_ops,
                          .is_home = is_home,
                          .opened_ns = skein_now_ns(),
                          .replica = home};
    if (partition == &shard->map->split.child)
        cell->fence_generation = partition->generation + 1;
    skein_scope_init(&cell->users);
    int rc = skein_spawn(&shard->cell_fibers, "cell", cell_main, cell, SKEIN_STACK_LARGE);
    if (rc < 0) {
        mem_free(cell);
        partition_fail(host, rc, "no room for the fiber of another partition");
        return;
    }
    cell->dir = partition_cell_dir(host->options.replica.data_dir, cell->id, cell->since);
    list_push_back(&shard->cells, &cell->link);
    /* In front, because an earlier replica of the partition may still be closing. */
    list_push_front(&shard->cells_by_id[cell->id % PARTITION_CALL_BUCKETS], &cell->bucket_link);
}

void
cells_follow_map(struct partition_shard *shard)
{
    struct partition_map *map = shard->map;
    if (shard->stopping)
        return;
    list_for_each (link, &shard->cells) {
        struct replica *replica = LIST_ENTRY(link, struct cell, link)->replica;
        if (replica && replica_dormancy(replica))
            skein_wake_all(replica_dormancy(replica));
    }
    for (uint32_t i = 0; i < map->count; i++)
        start_if_missing(shard, partition_at(map, i));
    if (map->split.pending)
        start_if_missing(shard, &map->split.child);
}
