/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The life of a partition replica on one node: opened when the map lists it, and closed when it no
 * longer does. retire.c then decides what becomes of its directory.
 *
 * Invariant: an empty directory joins its partition's Raft cluster, and never founds a second one.
 * Only the copy that a split makes, or the replica chosen for a recovery, founds a cluster.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "base/hash/crc32c.h"
#include "base/sometimes.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/split/split_seed.h"
#include "cluster/partition/timeouts.h"
#include "core/backoff.h"
#include "core/housekeeping.h"
#include "disk/explain.h"
#include "disk/wal/wal_shared.h"
#include "obs/log.h"
#include "replica/inspect.h"
#include "replica/membership/identity.h"
#include "replica/reconfig/steer.h"
#include "replica/options.h"
#include "replica/replica.h"
#include "skein/file.h"

#define TURN_NS_MIN (2 * MS_NS)
#define TURN_NS (20 * MS_NS)
#define IDLE_TURN_NS (250 * MS_NS)
#define REOPEN_AFTER_NS (2 * SECOND_NS)
#define RECOVER_RETRY_NS (2 * SECOND_NS)
#define ROOM_RETRY_NS (500 * MS_NS)
#define QUIESCE_TIMEOUTS 2u
/* Segments are kept small, because every shard of a node preallocates its own. */
#define SEGMENT_BYTES_MAX (UINT64_C(32) << 20)
#define SEGMENT_SHARES_MAX 4u
#define REPLAY_BYTES_MAX (UINT64_C(32) << 20)
#define REPLAY_BYTES_PER_SECOND_MAX (UINT64_C(10) << 20)

/* The address is a placeholder. Member lists need distinct addresses, but the real ones are in the
 * map and may change. */
struct replica_peer
part_replica_peer(uint32_t node)
{
    return (struct replica_peer){.node = node, .addr.port = (uint16_t)node};
}

struct part_replica *
part_replica_find(struct partition_shard *shard, uint32_t id)
{
    list_for_each (link, &shard->part_replicas_by_id[id % PARTITION_REPLICA_BUCKETS])
        if (LIST_ENTRY(link, struct part_replica, bucket_link)->id == id)
            return LIST_ENTRY(link, struct part_replica, bucket_link);
    return NULL;
}

struct replica *
partition_local(struct partition_shard *shard, uint32_t id)
{
    struct part_replica *part_replica = part_replica_find(shard, id);
    return part_replica ? part_replica->replica : NULL;
}

int
partition_spawn(struct partition_shard *shard, uint32_t id, const char *name, void (*fn)(void *arg),
                void *arg)
{
    struct part_replica *part_replica = part_replica_find(shard, id);
    skein_assert(part_replica && part_replica->replica);
    return skein_spawn(&part_replica->users, name, fn, arg, SKEIN_STACK_LARGE);
}

struct partition *
part_replica_partition(const struct part_replica *part_replica, struct partition_map *map)
{
    struct partition *partition = partition_map_find(map, part_replica->id);
    if (!partition || part_replica->is_home)
        return partition;
    const struct partition_holder *holder = partition_holder(partition, part_replica->shard->node);
    return holder && holder->since == part_replica->since ? partition : NULL;
}

static bool
is_wanted(const struct part_replica *part_replica)
{
    struct partition *partition = part_replica_partition(part_replica, part_replica->shard->map);
    return partition &&
           (part_replica->is_home ||
            partition_holder(partition, part_replica->shard->node)->role != PARTITION_LEAVING);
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
part_replicas_update(struct partition_shard *shard, const struct replica_options *options)
{
    struct replica_options *own = &shard->part_replica_options;
    unsigned shares = shard->host->shard_count > 2 ? SEGMENT_SHARES_MAX : shard->host->shard_count;
    replica_options_copy_live(own, options);
    own->segment_bytes = at_most(own->segment_bytes, SEGMENT_BYTES_MAX / shares);
    own->checkpoint_log_bytes = options->checkpoint_log_bytes / shard->host->shard_count + 1;
    own->keep_log_bytes = options->keep_log_bytes / shard->host->shard_count;
    list_for_each (link, &shard->part_replicas) {
        const struct part_replica *part_replica = LIST_ENTRY(link, struct part_replica, link);
        if (part_replica->replica && !part_replica->is_home)
            replica_update(part_replica->replica, own);
    }
}

static int
open_replica(struct part_replica *part_replica, const struct partition *partition, bool is_founder,
             bool is_dispensable, char out_why[512])
{
    const struct partition_options *given = &part_replica->shard->host->options;
    struct replica_options options = part_replica->shard->part_replica_options;
    struct replica_peer peers[PARTITION_HOLDERS_MAX] = {
        part_replica_peer(part_replica->shard->node)};
    char name[32];
    skein_assert(!part_replica->replica && !part_replica->users.cancelled);
    snprintf(name, sizeof name, "partition-%u", part_replica->id);
    /* The replica uses these peers as its Raft member list until the first membership change. */
    options.peer_count = is_founder ? 1 : partition->holder_count;
    for (uint32_t i = 0; !is_founder && i < partition->holder_count; i++)
        peers[i] = part_replica_peer(partition_holder_at(partition, i)->node);
    part_replica->opened_with = is_founder ? 0 : holders_checksum(partition);
    options.peers = peers;
    options.cluster_name = name;
    options.data_dir = part_replica->dir;
    options.join = !(is_founder && partition->recovering);
    options.refuse_damaged = !is_dispensable;
    options.no_metrics = true;
    options.is_partition = true;
    options.root_edition = &part_replica->shard->host->root_edition;
    options.partition = part_replica->id;
    options.group_count = 1;
    options.election_rank = 0;
    options.balance_load = 0;
    if (options.quiesce_ticks == 0)
        options.quiesce_ticks = QUIESCE_TIMEOUTS * options.election_ticks;
    options.ticket = (struct bytes){0};
    options.link = &part_replica->peers;
    struct replica *replica = NULL;
    bool is_copy = partition_is_child(part_replica->shard->map, partition);
    uint32_t least_generation = is_copy ? partition->generation + 1 : 0;
    skein_shield(true);
    int rc = given->hooks->open
                 ? given->hooks->open(given->owner, part_replica->id, &options, &replica, out_why)
                 : replica_open(&replica, &options, out_why);
    skein_shield(false);
    part_replica->replica = rc == 0 ? replica : NULL;
    if (part_replica->replica) {
        fence_await(replica, least_generation);
        fence_set_disposable(replica, is_copy);
    }
    if (part_replica->replica && txn_recovery_start(partition_coordinator(part_replica->shard),
                                                    replica, &part_replica->users) < 0)
        partition_fail(part_replica->shard->host, -SKEIN_ENOMEM,
                       "cannot start a fiber of a partition");
    part_replica->opened_ns = skein_now_ns();
    part_replica->currency.proven_ns = 0;
    part_replica->posted = (struct control_figures){0};
    part_replica->is_unfenced = false;
    part_replica->is_corrupt = rc == -SKEIN_ECORRUPT;
    return rc;
}

/* While a partition is recovered, its other replicas stay closed but keep their directories. */
static bool
awaits_recovery(const struct part_replica *part_replica)
{
    const struct partition *partition =
        part_replica_partition(part_replica, part_replica->shard->map);
    return partition && partition->recovering &&
           part_replica->recovered_generation != partition->generation;
}

/*
 * Opens the replica if it exists or should be created. With @is_dispensable, a corrupt state is
 * quarantined. **Returns** 0 also if there is no replica yet.
 */
static int
open_if_listed(struct part_replica *part_replica, bool is_dispensable, char out_why[512])
{
    struct identity identity;
    struct partition_map *map = part_replica->shard->map;
    bool is_child = partition_map_child(map, part_replica->id) != NULL;
    /* A split's child waits for its local copy of the data (its "seed"). Opening an empty directory
     * would fetch a snapshot of data that this node is about to have. */
    bool awaits_seed = is_child && (!map->split.begun || map->split.is_seeding);
    int found = is_child && !awaits_seed ? seeding_adopt(part_replica, out_why) : 0;
    if (found == 0)
        found = identity_read(part_replica->dir, &identity, out_why);
    map = part_replica->shard->map;
    const struct partition *partition = part_replica_partition(part_replica, map);
    if (!partition || skein_cancelled() || awaits_recovery(part_replica))
        return 0;
    bool is_split_source = partition_is_child(map, partition) &&
                           partition->holders[0].node == part_replica->shard->node;
    if (found == -ENOENT && (is_split_source || awaits_seed || !is_wanted(part_replica)))
        return 0;
    if (found < 0 && found != -ENOENT && found != -SKEIN_ECORRUPT)
        return found;
    bool is_founder = partition->recovering || (found == 0 && identity.state == BOOTSTRAP_MEMBER);
    return open_replica(part_replica, partition, is_founder, is_dispensable, out_why);
}

/* **Returns** 0 also if the replica stays closed for now. */
static int
try_to_open(struct part_replica *part_replica, char out_why[512])
{
    int rc = damage_replace_log(part_replica, out_why);
    if (rc < 0 || wal_shared_is_damaged(part_replica->shard->part_replica_options.log))
        return rc;
    rc = open_if_listed(part_replica, false, out_why);
    if (rc != -SKEIN_ECORRUPT)
        return rc;
    rc = part_replica_dir_check_replaceable(part_replica, out_why);
    if (rc < 0 || !damage_await_barrier(part_replica, out_why))
        return rc;
    rc = open_if_listed(part_replica, true, out_why);
    return rc == -SKEIN_ECORRUPT ? part_replica_dir_quarantine_corrupt(part_replica, out_why) : rc;
}

/* Fails the node. The fiber sleeps until the node stops, so that the replica is not restarted. */
static void
give_up(struct part_replica *part_replica, int code, const char *why)
{
    partition_fail(part_replica->shard->host, code, why);
    (void)!skein_sleep(SKEIN_NEVER);
}

/* When the calls that use a closing replica are given up. After a move they may be waiting for the
 * new leader, and ending them makes their outcome unknown, so they get a command's timeout. */
static uint64_t
calls_deadline(struct part_replica *part_replica, uint64_t since_ns)
{
    struct partition_shard *shard = part_replica->shard;
    uint64_t wait_ns = timeouts_ns(partition_timeouts(shard), TIMEOUT_ANSWER);
    if (shard->stopping)
        return at_most(since_ns + wait_ns, shard->stop_deadline_ns);
    if (!part_replica_partition(part_replica, shard->map))
        wait_ns = amount_max(wait_ns, timeouts_ns(partition_timeouts(shard), TIMEOUT_COMMAND));
    return since_ns + wait_ns;
}

static void
stop_replica(struct part_replica *part_replica)
{
    const struct partition_options *options = &part_replica->shard->host->options;
    struct replica *replica = part_replica->replica;
    uint64_t since_ns = skein_now_ns();
    if (!replica)
        return;
    part_replica->replica = NULL;
    skein_shield(true);
    while (part_replica->user_count > 0 && skein_now_ns() < calls_deadline(part_replica, since_ns))
        (void)!skein_sleep(skein_deadline_in(5 * MS_NS));
    replica_end_started(replica);
    skein_scope_cancel(&part_replica->users);
    skein_scope_join(&part_replica->users);
    skein_scope_init(&part_replica->users);
    skein_assert(part_replica->user_count == 0 && part_replica->currency.barrier_count == 0);
    if (!part_replica->is_home && options->hooks->close)
        options->hooks->close(options->owner, part_replica->id, replica);
    if (!part_replica->is_home)
        replica_stop(replica, part_replica->shard->stopping
                                  ? part_replica->shard->stop_deadline_ns
                                  : calls_deadline(part_replica, skein_now_ns()));
    skein_shield(false);
}

/* Waits for disk space. The node must keep running, because an operator frees space by draining it.
 * **Returns** false if the node is stopping. */
static bool
await_room(struct part_replica *part_replica, const char *why)
{
    if (!part_replica->awaits_room)
        obs_log(OBS_WARN, "partition", "a replica waits for disk space",
                "node=%u partition=%u why=\"%s\"", part_replica->shard->node, part_replica->id,
                why);
    part_replica->awaits_room = true;
    return skein_sleep(skein_deadline_in(ROOM_RETRY_NS)) == 0;
}

/* Whether a replica that has met a full disk can be opened again later, instead of failing the
 * node. That holds until its log has begun, which a new replica attempts only after it has opened
 * and heard from its peers. A failed shard log needs a restart, so waiting would never end. */
static bool
may_await_room(const struct part_replica *part_replica)
{
    struct identity identity;
    if (wal_shared_has_failed(part_replica->shard->part_replica_options.log))
        return false;
    if (!part_replica->replica)
        return true;
    int rc = identity_read(part_replica->dir, &identity, (char[512]){0});
    return rc == -ENOENT || (rc == 0 && !identity.log_begun);
}

static void
remove_dir(void *part_replica)
{
    part_replica_dir_remove(((struct part_replica *)part_replica)->dir);
}

/* Closes the replica and exports its entries from the shard's log, so that the directory is
 * self-contained and can be recovered, quarantined or deleted. A stopping node skips the export,
 * and after a crash shard_logs_open repeats it. **Returns** whether the replica has left the
 * log. */
static bool
close_replica(struct part_replica *part_replica)
{
    struct partition_shard *shard = part_replica->shard;
    char log[4096], why[512];
    if (part_replica->replica)
        part_replica->is_unfenced =
            fence_is_missing(part_replica->replica, part_replica->fence_generation);
    stop_replica(part_replica);
    if (part_replica->is_home ||
        (shard->stopping && part_replica_partition(part_replica, shard->map)))
        return part_replica->is_home;
    snprintf(log, sizeof log, "%.4000s/wal", part_replica->dir);
    int rc;
    while (disk_is_full(rc = wal_shared_export(shard->part_replica_options.log, log, why))) {
        sometimes("move.export_on_full_disk");
        bool is_spare = partition_map_find(shard->map, part_replica->id)
                            ? retire_may_delete(part_replica)
                            : part_replica->is_unfenced;
        if (is_spare &&
            wal_shared_discard(shard->part_replica_options.log, log, remove_dir, part_replica))
            return true;
        if (!await_room(part_replica, why))
            return false;
    }
    if (rc < 0)
        give_up(part_replica, rc, why);
    return rc == 0;
}

/*
 * Whether the replica has not joined yet and the map's peers have changed. Such a replica knows
 * only the peers that it was opened with.
 */
static bool
has_outdated_peers(const struct part_replica *part_replica)
{
    return !part_replica->is_home && replica_phase(part_replica->replica) != REPLICA_RUNNING &&
           is_wanted(part_replica) && skein_now_ns() - part_replica->opened_ns > REOPEN_AFTER_NS &&
           part_replica->opened_with !=
               holders_checksum(part_replica_partition(part_replica, part_replica->shard->map));
}

/* Limits the rate at which a new replica receives the checkpoint and the log after it. A burst
 * would stall the syncs of the other partitions on its disk. */
static void
follow_rate(struct part_replica *part_replica)
{
    const struct replica_options *options = &part_replica->shard->part_replica_options;
    const struct partition *partition =
        part_replica_partition(part_replica, part_replica->shard->map);
    uint64_t rate = part_replica->shard->map->policy.move_bytes_per_second;
    if (part_replica->is_home)
        return;
    if (rate == 0)
        rate = options->snapshot_bytes_per_second;
    struct replica_pace pace = {rate, .learner_bytes_max = REPLAY_BYTES_MAX};
    /*
     * Without a rate in the policy, all replicas share one rate limiter, because the command-line
     * option limits the whole node. The policy's rate limits each move separately.
     */
    if (part_replica->shard->map->policy.move_bytes_per_second == 0)
        pace.shared_clock_ns = &part_replica->shard->host->snapshot_clock_ns;
    if (rate == 0 || rate > REPLAY_BYTES_PER_SECOND_MAX)
        rate = REPLAY_BYTES_PER_SECOND_MAX;
    uint64_t tick_bytes = at_most(rate * (options->tick_ns / MS_NS) / 1000 + 1, UINT32_MAX);
    pace.learner_bytes_per_tick = partition && partition->moving ? (uint32_t)tick_bytes : 0;
    replica_pace(part_replica->replica, pace);
}

/* Tells the replica about the holders in the map. If it was offline during a move, it may know none
 * of the current members, and would reject their messages. */
static void
introduce_holders(struct part_replica *part_replica)
{
    const struct partition *partition =
        part_replica_partition(part_replica, part_replica->shard->map);
    struct roster roster = {0};
    if (part_replica->is_home || !partition || replica_is_leader(part_replica->replica))
        return;
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        struct replica_peer peer = part_replica_peer(partition->holders[i].node);
        (void)roster_put(&roster, &peer);
    }
    replica_introduce(part_replica->replica, &roster);
}

static void
recover(struct part_replica *part_replica)
{
    struct partition_shard *shard = part_replica->shard;
    struct partition_map *map = NULL;
    if (!close_replica(part_replica))
        return;
    /* Read the current map first. A stale map may show a recovery that has ended, and repeating
     * that recovery would fork the partition. */
    uint64_t deadline_ns = timeouts_deadline(partition_timeouts(shard), TIMEOUT_COMMIT);
    int rc = is_wanted(part_replica) ? partition_read_map(shard, deadline_ns, &map) : -SKEIN_EAGAIN;
    partition_map_unref(map);
    if (!awaits_recovery(part_replica))
        return;
    uint32_t generation = part_replica_partition(part_replica, shard->map)->generation;
    if (rc == 0 && is_wanted(part_replica) && part_replica_dir_recover(part_replica) == 0)
        part_replica->recovered_generation = generation;
    else
        (void)!skein_wait(&shard->map_changed, skein_deadline_in(RECOVER_RETRY_NS));
}

/* Whether nothing is left to do until the map or the replica changes. */
static bool
is_settled(const struct part_replica *part_replica, bool busy)
{
    const struct partition *partition =
        part_replica_partition(part_replica, part_replica->shard->map);
    if (busy || !partition || !part_replica->replica || part_replica->is_home ||
        part_replica->pruned.generation != partition->generation ||
        part_replica->pruned.shrinks_until_ns || news_is_due(part_replica))
        return false;
    return !replica_leads(part_replica->replica) ||
           (partition->holders[0].node == part_replica->shard->node &&
            fence_generation(part_replica->replica) >= partition->generation);
}

/*
 * **Returns** 0 once the map no longer lists the replica or its fiber is cancelled, and otherwise
 * the replica's failure.
 */
static int
run(struct part_replica *part_replica, char out_why[512])
{
    struct partition_shard *shard = part_replica->shard;
    while (!skein_cancelled() && part_replica_partition(part_replica, shard->map)) {
        uint32_t epoch = shard->map->epoch;
        if (awaits_recovery(part_replica)) {
            recover(part_replica);
            continue;
        }
        int rc = part_replica->replica ? 0 : try_to_open(part_replica, out_why);
        if (rc == 0 && part_replica->replica && !part_replica->is_home)
            rc = replica_failure(part_replica->replica, out_why);
        if (disk_is_full(rc) && may_await_room(part_replica)) {
            stop_replica(part_replica);
            (void)await_room(part_replica, out_why);
            continue;
        }
        if (rc < 0 && rc != -SKEIN_EREMOVED)
            return rc;
        /*
         * Reopen a removed replica as long as the map lists it. A member that has crashed may have
         * forgotten the removal, and then needs this replica's vote.
         */
        if (part_replica->replica && (rc == -SKEIN_EREMOVED || has_outdated_peers(part_replica))) {
            sometimes_if(rc == -SKEIN_EREMOVED, "move.removed_replica_reopened");
            sometimes_if(rc == 0, "move.joiner_had_outdated_peers");
            (void)close_replica(part_replica);
            continue;
        }
        if (part_replica->replica && !awaits_recovery(part_replica)) {
            follow_rate(part_replica);
            introduce_holders(part_replica);
            split_follow_map(part_replica);
            part_replica_follow_shrinking(part_replica);
            if (part_replica_lead(part_replica))
                continue;
            split_tend_copy(part_replica);
            part_replica_follow_pruning(part_replica);
            news_post(part_replica);
        }
        const struct partition *partition = part_replica_partition(part_replica, shard->map);
        bool busy = partition && (partition->moving || partition->pruning ||
                                  partition_is_child(shard->map, partition));
        struct skein_waitq *dormancy =
            is_settled(part_replica, busy) ? replica_dormancy(part_replica->replica) : NULL;
        if (shard->map->epoch == epoch && dormancy)
            (void)!skein_wait(dormancy, SKEIN_NEVER);
        else if (shard->map->epoch == epoch)
            (void)!skein_wait(&shard->map_changed,
                              busy ? skein_deadline_in(backoff_since(part_replica->opened_ns,
                                                                     TURN_NS_MIN, TURN_NS))
                                   : housekeeping_deadline(IDLE_TURN_NS));
    }
    return 0;
}

/* Makes the folder of all replicas. On a full disk, it waits while the map lists this replica. */
static int
make_folder(struct part_replica *part_replica, char out_why[512])
{
    struct partition_shard *shard = part_replica->shard;
    int rc;
    while ((rc = partition_make_dir(shard->host)) < 0) {
        snprintf(out_why, 512, "cannot create %.300s: %s", shard->host->data_dir,
                 skein_error_text(rc));
        if (!disk_is_full(rc) || !await_room(part_replica, out_why) ||
            !part_replica_partition(part_replica, shard->map))
            break;
    }
    return rc;
}

static void
part_replica_main(void *arg)
{
    struct part_replica *part_replica = arg;
    struct partition_shard *shard = part_replica->shard;
    char why[512] = "";
    int rc = part_replica->is_home ? 0 : make_folder(part_replica, why);
    if (rc == 0)
        rc = run(part_replica, why);
    if (rc < 0 && part_replica_partition(part_replica, shard->map) && !skein_cancelled()) {
        stop_replica(part_replica);
        give_up(part_replica, rc, why);
    }
    if (close_replica(part_replica) && !partition_map_find(shard->map, part_replica->id))
        part_replica_dir_drop_copy(part_replica);
    skein_assert(!part_replica->replica && !part_replica->handler);
    list_remove(&part_replica->link);
    list_remove(&part_replica->bucket_link);
    wire_writer_deinit(&part_replica->prune_cursor);
    mem_free(part_replica->dir);
    mem_free(part_replica);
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
    struct part_replica *part_replica = part_replica_find(shard, partition->id);
    if (part_replica && part_replica_partition(part_replica, shard->map))
        return;
    part_replica = mem_alloc(sizeof *part_replica);
    *part_replica = (struct part_replica){.shard = shard,
                                          .id = partition->id,
                                          .since = home ? 0 : holder->since,
                                          .lane = partition->lane,
                                          .peers.ops = &mesh_link_ops,
                                          .is_home = is_home,
                                          .opened_ns = skein_now_ns(),
                                          .replica = home};
    if (partition_is_child(shard->map, partition))
        part_replica->fence_generation = partition->generation + 1;
    part_replica->pruned.generation = partition->generation - partition->pruning;
    skein_scope_init(&part_replica->users);
    int rc = skein_spawn(&shard->part_replica_fibers, "partition-replica", part_replica_main,
                         part_replica, SKEIN_STACK_LARGE);
    if (rc < 0) {
        mem_free(part_replica);
        partition_fail(host, rc, "cannot start the fiber of another partition");
        return;
    }
    part_replica->dir = partition_replica_dir(host->options.replica.data_dir, part_replica->id,
                                              part_replica->since);
    list_push_back(&shard->part_replicas, &part_replica->link);
    /* Insert at the front, so that lookups do not find an earlier replica of the partition that is
     * still closing. */
    list_push_front(&shard->part_replicas_by_id[part_replica->id % PARTITION_REPLICA_BUCKETS],
                    &part_replica->bucket_link);
}

void
part_replicas_follow_map(struct partition_shard *shard)
{
    struct partition_map *map = shard->map;
    if (shard->stopping)
        return;
    list_for_each (link, &shard->part_replicas) {
        struct replica *replica = LIST_ENTRY(link, struct part_replica, link)->replica;
        if (replica && replica_dormancy(replica))
            skein_wake_all(replica_dormancy(replica));
    }
    if (admission_has_ended(shard->host))
        return;
    for (uint32_t i = 0; i < map->count; i++)
        start_if_missing(shard, partition_at(map, i));
    for (uint32_t i = 0; i < partition_child_count(map); i++)
        start_if_missing(shard, partition_child_at(map, i));
}
