/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/shortage.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/amount.h"
#include "base/units.h"
#include "core/housekeeping.h"
#include "core/io/space.h"
#include "disk/account.h"
#include "kv/group/group.h"
#include "kv/partition/shards.h"
#include "kv/server/conn/evict.h"
#include "obs/log.h"
#include "replica/options.h"
#include "replica/replica.h"
#include "replica/status.h"
#include "skein/metrics.h"
#include "skein/shard.h"
#include "table/compactor.h"

#define MIB (UINT64_C(1) << 20)
/* A follower sees writes only as they are applied, so it must measure often when little space is
 * left. */
#define NEAR_BYTES ACCOUNT_NEAR_BYTES
#define LOOK_NEAR_NS (10 * MS_NS)
#define LOOK_NS (100 * MS_NS)
#define LOOK_IDLE_DISK_NS (1000 * MS_NS)
#define COMPACT_GAP_NS (500 * MS_NS)
/* If the data has shrunk by less than this, that is not worth a checkpoint or a walk over the
 * heap. */
#define SHRUNK_BYTES_MIN (32 * MIB)
#define TRIM_BYTES_PER_MS (2 * MIB)
/* Near the limit the heap is trimmed at this interval, but trimming takes at most a twentieth of
 * the time. */
#define RELEASE_GAP_NS (200 * MS_NS)
#define RELEASE_TIME_SHARE 20u
/* The data may always take an eighth of the process's limit, however much else the process
 * needs. */
#define DATA_DIVISOR_MAX 8u
/* If less memory than this is held beyond the counted data, it is only the overhead of an empty
 * table, and not a split's copy of a partition. */
#define SPLIT_BYTES_MIN MIB
/* Writes wait this long for memory that only a snapshot or a compaction can free. */
#define PATIENCE_NS (2 * SECOND_NS)
/* After keys were evicted because of the process's limit, the health check reports it for this
 * long. */
#define EVICTED_EARLY_NS (60 * SECOND_NS)
/* The length of the periods over which this node tracks its peak of available memory. A peer's
 * report may be out of date, so it is assumed to lack what this node has applied in the last one or
 * two periods. */
#define LAG_NS (500 * MS_NS)
/* The bytes that a node with a shortage may admit between measurements, for writes to other nodes'
 * partitions. */
#define FORWARDED_BYTES MIB

/* NOLINTNEXTLINE(misc-redundant-expression) */
_Static_assert(KV_LIMIT_AUTO == ACCOUNT_RESERVE_AUTO, "the setting is passed on as it is");

static uint32_t
group_count(const struct kv_shortage *shortage)
{
    return shortage->replica ? replica_group_count(shortage->replica) : 0;
}

/* Returns NULL if the cluster has no partition map. */
static const struct partition_map *
map_of(const struct kv_shortage *shortage)
{
    return shortage->shards ? partition_shard_map(shortage->shards->of[0]->partitions) : NULL;
}

/* ---- limits ---- */

void
kv_resources_fit(const struct kv_resources *resources, struct replica_options *replica)
{
    replica_options_fit(replica, resources->process_bytes_max);
}

uint32_t
kv_resources_clients_max(const struct kv_resources *resources, uint32_t group_count)
{
    uint32_t count = resources->descriptor_count;
    return count ? count - (uint32_t)amount_min(count / 2, 256 + 8 * group_count) : UINT32_MAX;
}

/* The default of --maxmemory is half of the process's limit after fixed costs. The rest is needed
 * for the log since the last checkpoint (up to a quarter of a large data set), for old versions
 * while a checkpoint is written, and for the allocator's gaps. */
static uint64_t
default_maxmemory(uint64_t process_bytes_max, const struct replica_options *options)
{
    uint64_t fixed = 32 * MIB + 2 * options->checkpoint_log_bytes + options->keep_log_bytes;
    uint64_t bytes = amount_less(process_bytes_max, fixed) / 2;
    return amount_max(bytes, process_bytes_max / DATA_DIVISOR_MAX);
}

static void
derive_maxmemory(struct kv_shortage *shortage)
{
    shortage->maxmemory_bytes = shortage->resources.maxmemory_bytes;
    if (shortage->maxmemory_bytes == KV_LIMIT_AUTO)
        shortage->maxmemory_bytes =
            default_maxmemory(shortage->memory.limits.limit_bytes, shortage->options);
}

static void
follow_limits(struct kv_shortage *shortage)
{
    struct kv_room_watch *memory = &shortage->memory;
    if (!shortage->resources.read_limits)
        return;
    const struct headroom_limits before = memory->limits, now = shortage->resources.read_limits();
    memory->limits = now;
    if (memory->room) {
        memory->room->reserve_bytes = admission_reserve_bytes(now.bound_bytes);
        memory->room->throttled_bytes = now.throttled_bytes;
    }
    if (now.limit_bytes == before.limit_bytes && now.hard_bytes == before.hard_bytes)
        return;
    /* Discard the measurements, because those taken under the old limit say nothing about the new
     * limit. */
    if (memory->room)
        memory->room->measured_ns = 0;
    memory->peak_bytes = memory->earlier_peak_bytes = 0;
    memory->capacity = (struct kv_capacity){0};
    if (shortage->resources.on_limit)
        shortage->resources.on_limit(shortage);
    derive_maxmemory(shortage);
    if (shortage->policy != KV_EVICT_NONE && shortage->maxmemory_bytes &&
        shortage->memory_bytes > shortage->maxmemory_bytes)
        shortage->evicted_early_ns = skein_now_ns();
    if (shortage->shards && shortage->shards->of[0]->server)
        kv_server_recall(shortage->shards->of[0]->server);
    obs_log(OBS_INFO, "kv", "adapting to a new memory limit",
            "limit_bytes=%" PRIu64 " maxmemory=%" PRIu64, now.limit_bytes,
            shortage->maxmemory_bytes);
}

void
kv_shortage_set_limits(struct kv_shortage *shortage, const struct kv_resources *resources)
{
    shortage->resources.maxmemory_bytes = resources->maxmemory_bytes;
    derive_maxmemory(shortage);
    shortage->has_no_victims = false;
    account_set_reserve(shortage->resources.account, resources->disk_reserve_bytes);
    shortage->disk_reserve_bytes = account_disk(shortage->resources.account).reserve_bytes;
    shortage->allowance_bytes = 0;
    shortage->policy = resources->policy;
    for (uint32_t i = 0; i < group_count(shortage); i++)
        kv_usage_track(kv_machine_keys(replica_machine(replica_group(shortage->replica, i))),
                       shortage->policy);
}

/* ---- measuring ---- */

static struct kv_machine_stats
stats_of(const struct kv_shortage *shortage)
{
    struct kv_machine_stats stats;
    kv_group_stats(shortage->replica, group_count(shortage), &stats);
    kv_stats_add(&stats, &shortage->part_replica_stats);
    return stats;
}

/* Surveys the partition replicas, and also frees the memory of their deleted data. Suspends. */
static void
survey_part_replicas(struct kv_shortage *shortage)
{
    struct kv_survey survey = {.tends = true,
                               .policy = shortage->policy,
                               .checkpoints = shortage->part_replicas_want_checkpoint,
                               .may_reuse = true};
    shortage->part_replicas_want_checkpoint = false;
    kv_part_replicas_survey(shortage->shards, &survey);
    shortage->part_replica_stats = survey.stats;
    shortage->part_replica_surplus = survey.surplus;
}

/* With a map, every node that reports a shortage or a limit concerns some partition. */
static shortage_filter *
filter_of(const struct kv_shortage *shortage)
{
    return map_of(shortage) ? NULL : replica_is_live_voter;
}

static bool
has_peers(const struct kv_shortage *shortage)
{
    return shortage->replica || map_of(shortage);
}

static void
tell_peers(struct kv_shortage *shortage, uint8_t reasons)
{
    const struct partition_map *map = map_of(shortage);
    struct shortage_report own = {reasons, shortage->memory.reported_bytes};
    if (map)
        own = kv_holders_limit(map, shortage->options->node, own);
    shortage_publish(shortage->reports, own);
}

static void
exchange_with_peers(struct kv_shortage *shortage)
{
    struct kv_shards *shards = shortage->shards;
    const uint8_t reclaims = SHORT_OF_MEMORY | SHORT_RECLAIMS;
    uint8_t before = shortage->peer_reclaims ? reclaims : shortage->peers;
    uint8_t own = shortage->own_reclaims && !shortage->own ? reclaims : shortage->own;
    struct short_node worst = {0};
    if (has_peers(shortage)) {
        tell_peers(shortage, own);
        worst = shortage_worst(shortage->reports, filter_of(shortage), shortage->replica);
    }
    uint8_t peers = worst.reasons;
    bool has_map = map_of(shortage) != NULL;
    if (shards)
        shards->own_shortage = own;
    shortage->peer_node = worst.node;
    shortage->is_by_partition = has_map && (own || peers) && !shortage->has_lost_files;
    shortage->peer_reclaims = peers == reclaims;
    shortage->peers = shortage->peer_reclaims ? 0 : peers;
    /* Recall the migrated connections, because they have write allowances of their own. */
    if (shards && shards->of[0]->server && (own || peers > before))
        kv_server_recall(shards->of[0]->server);
}

/* The memory available for changes, allowing for the copy that LMDB makes while it writes them. */
static uint64_t
room_for_changes(struct kv_room *room, const struct kv_machine_stats *stats)
{
    uint64_t bytes = kv_room_own(room);
    return stats->on_disk ? amount_less(bytes, stats->disk.active_bytes) / 3 * 2 : bytes;
}

/* The available memory to report to peers. Small changes are ignored, because each new figure costs
 * a message to every peer. A witness reports no limit, because it applies no commands. */
static uint64_t
room_to_report(const struct kv_shortage *shortage, const struct kv_machine_stats *stats)
{
    const struct kv_room_watch *memory = &shortage->memory;
    if (!memory->room->process_bytes_max || shortage->options->witness)
        return 0;
    uint64_t bytes = room_for_changes(memory->room, stats) + 1, last = memory->reported_bytes;
    uint64_t change = bytes > last ? bytes - last : last - bytes;
    return last == 0 || change > last / 8 + MIB ? bytes : last;
}

/* Compares this node's available memory with the voters'. A voter's report is slightly old, and the
 * voter may lag. So the memory that this node has used up lately, or uses until the next call, is
 * subtracted from the voter's figure too. */
static void
compare_room(struct kv_shortage *shortage, const struct kv_machine_stats *stats)
{
    struct kv_room_watch *memory = &shortage->memory;
    struct kv_room *room = memory->room;
    uint64_t peers_bytes = UINT64_MAX, now_ns = skein_now_ns();
    memory->reported_bytes = room_to_report(shortage, stats);
    if (has_peers(shortage))
        peers_bytes =
            shortage_least_room(shortage->reports, filter_of(shortage), shortage->replica);
    if (shortage->shards)
        shortage->shards->own_room_bytes = stats->on_disk ? memory->reported_bytes : 0;
    room->has_several_leaders = group_count(shortage) > 1 || map_of(shortage);
    if (stats->on_disk && memory->reported_bytes)
        peers_bytes = amount_min(peers_bytes, memory->reported_bytes);
    memory->least_bytes = 0;
    if (!room->process_bytes_max && peers_bytes == UINT64_MAX) {
        room->is_limited = false;
        return;
    }
    if (now_ns >= memory->period_end_ns) {
        memory->earlier_peak_bytes = memory->peak_bytes;
        memory->peak_bytes = 0;
        memory->period_end_ns = now_ns + LAG_NS;
    }
    memory->peak_bytes = amount_max(memory->peak_bytes, kv_room_own(room));
    room->peak_bytes = amount_max(memory->peak_bytes, memory->earlier_peak_bytes);
    room->surplus_bytes = amount_less(room->peak_bytes, peers_bytes);
    room->is_limited = true;
    memory->least_bytes = kv_room_least(room);
}

/* What small writes may still take of the process's memory, whatever --maxmemory says. */
static int64_t
available_in_process(struct kv_shortage *shortage, const struct kv_machine_stats *stats)
{
    struct kv_room_watch *memory = &shortage->memory;
    if (!memory->room)
        return INT64_MAX;
    compare_room(shortage, stats);
    if (!memory->room->process_bytes_max)
        return INT64_MAX;
    int64_t bytes = kv_room_available(memory->room, MEMORY_FOR_SMALL_WRITE);
    if (!memory->is_exhausted)
        memory->exhausted_ns = skein_now_ns();
    memory->is_exhausted = bytes <= 0;
    return bytes;
}

static struct account_disk
disk_of(const struct kv_shortage *shortage)
{
    return account_disk(shortage->resources.account);
}

static void
log_change(const struct kv_shortage *shortage, uint8_t own)
{
    uint8_t begun = own & ~shortage->own;
    if ((begun & SHORT_OF_MEMORY) && shortage->memory.is_exhausted)
        obs_log(OBS_WARN, "kv",
                "the process is near its memory limit: refusing writes that add data",
                "used_bytes=%" PRIu64 " limit_bytes=%" PRIu64
                " fix=\"delete keys, or raise the limit\"",
                shortage->memory_bytes, shortage->memory.limits.bound_bytes);
    else if (begun & SHORT_OF_MEMORY)
        obs_log(OBS_WARN, "kv", "memory is short: refusing writes that add data",
                "used_bytes=%" PRIu64 " maxmemory=%" PRIu64
                " fix=\"delete keys, or raise --maxmemory\"",
                shortage->memory_bytes, shortage->maxmemory_bytes);
    if ((begun & SHORT_OF_DISK) && !shortage->has_lost_files)
        obs_log(OBS_WARN, "kv", "disk space is short: refusing writes that add data",
                "free_bytes=%" PRIu64 " reserve_bytes=%" PRIu64
                " fix=\"delete keys, or make room for the reserve and the next checkpoint\"",
                disk_of(shortage).free_bytes, shortage->disk_reserve_bytes);
    if (shortage->own && !own)
        obs_log(OBS_INFO, "kv", "there is room for writes again", NULL);
}

/* The memory that counts against --maxmemory. Memory that only a checkpoint, a backup or a split
 * holds counts against the process's limit instead. */
static uint64_t
counted_bytes(const struct kv_shortage *shortage, const struct table_stats *table)
{
    struct kv_surplus surplus = {0};
    if (shortage->shards)
        surplus = kv_part_replicas_surplus(shortage->shards, shortage->part_replica_surplus);
    uint64_t bytes = amount_less(table->memory_bytes, surplus.memory_bytes);
    if (table->snapshot_count > 0)
        bytes = amount_min(bytes, amount_less(table->current_bytes, surplus.current_bytes));
    if (!surplus.is_mixed)
        return bytes;
    /* The surplus includes keys that should count, so `bytes` may be too low. Use the previous
     * measurement if it is higher, so that a full node stays full. Cap that figure at the eviction
     * level, because no eviction could lower it. */
    uint64_t last_bytes = amount_min(shortage->memory_bytes, kv_shortage_level(shortage));
    return amount_max(bytes, amount_min(last_bytes, table->memory_bytes));
}

static uint64_t
capacity_bytes_min(const struct kv_shortage *shortage)
{
    return shortage->memory.limits.bound_bytes / DATA_DIVISOR_MAX;
}

static bool
is_settled(const struct kv_shortage *shortage)
{
    const struct partition_map *map = map_of(shortage);
    return !map || partition_map_is_settled(map);
}

static uint64_t
kept_room_bytes(const struct kv_shortage *shortage)
{
    const struct kv_server *server = shortage->shards ? shortage->shards->of[0]->server : NULL;
    return server && shortage->policy != KV_EVICT_NONE ? kv_server_kept_room_bytes(server) : 0;
}

/* Estimates how much data the process can hold. Memory that will be freed anyway counts as
 * available, so that no key is evicted for it. The estimate can wait for a split to end, but not
 * for snapshots to close, because with partitions some snapshot is nearly always open. */
static uint64_t
measure_capacity(struct kv_shortage *shortage, const struct kv_machine_stats *stats)
{
    struct kv_room *room = shortage->memory.room;
    if (!room || !shortage->memory.limits.limit_bytes || stats->on_disk)
        return 0;
    enum memory_use use =
        shortage->policy == KV_EVICT_NONE ? MEMORY_FOR_SMALL_WRITE : MEMORY_FOR_CACHE;
    const struct table_memory gaps = table_memory();
    uint64_t gap_bytes = stats->table.snapshot_count > 0 ? gaps.free_bytes : gaps.reclaimable_bytes;
    uint64_t held_bytes = stats->table.memory_bytes - shortage->memory_bytes;
    const struct kv_capacity_sample sample = {
        .data_bytes = shortage->memory_bytes,
        .available_bytes = kv_room_available(room, use) + (int64_t)(gap_bytes + held_bytes) -
                           (int64_t)kept_room_bytes(shortage),
        .reserve_bytes = room->reserve_bytes,
        .is_pinned = held_bytes >= SPLIT_BYTES_MIN && !is_settled(shortage)};
    kv_capacity_step(&shortage->memory.capacity, &sample, skein_now_ns());
    return amount_max(shortage->memory.capacity.bytes, capacity_bytes_min(shortage));
}

static uint64_t
evictable_bytes(const struct kv_shortage *shortage)
{
    return shortage->evicts && !shortage->has_no_victims ? shortage->memory_bytes : 0;
}

static uint64_t
reclaimable_in_process(const struct kv_shortage *shortage, const struct kv_machine_stats *stats)
{
    const struct kv_room_watch *memory = &shortage->memory;
    const struct table_memory gaps = table_memory();
    uint64_t held_bytes = stats->table.memory_bytes - shortage->memory_bytes;
    uint64_t bytes = 0;
    if (shortage->capacity_bytes && !memory->capacity.is_stuck)
        bytes = amount_less(evictable_bytes(shortage), capacity_bytes_min(shortage));
    if (bytes > 0 || skein_now_ns() - memory->exhausted_ns < PATIENCE_NS)
        bytes += held_bytes + gaps.reclaimable_bytes + gaps.delayed_bytes;
    return bytes;
}

/* Decides on a small write, by --maxmemory and by the process's limit. */
static enum admission
judge_memory(struct kv_shortage *shortage, uint64_t *out_available_bytes)
{
    const struct kv_machine_stats stats = stats_of(shortage);
    /* The limit does not apply to a table on disk, which bounds its own memory by holding writers
     * back. */
    bool limited = shortage->maxmemory_bytes && !stats.on_disk;
    if (stats.table.memory_bytes > shortage->highest_memory_bytes)
        shortage->highest_memory_bytes = stats.table.memory_bytes;
    shortage->memory_bytes =
        stats.on_disk ? stats.table.memory_bytes : counted_bytes(shortage, &stats.table);
    skein_assert(shortage->memory_bytes <= stats.table.memory_bytes);
    shortage->capacity_bytes = measure_capacity(shortage, &stats);
    shortage->evicts = (limited || shortage->capacity_bytes) && shortage->policy != KV_EVICT_NONE;
    if (kv_shortage_excess(shortage) > 0)
        skein_wake_all(&shortage->above_level);
    else
        shortage->has_no_victims = false;

    int64_t data_bytes =
        limited ? (int64_t)shortage->maxmemory_bytes - (int64_t)shortage->memory_bytes : INT64_MAX;
    int64_t process_bytes = available_in_process(shortage, &stats);
    enum admission by_data = admission_decide(data_bytes, evictable_bytes(shortage), 1);
    enum admission by_process =
        admission_decide(process_bytes, reclaimable_in_process(shortage, &stats), 1);
    *out_available_bytes =
        amount_min(admission_amount(data_bytes), admission_amount(process_bytes));
    return by_data > by_process ? by_data : by_process;
}

/* Judges the present data against the last measurement of the disk. Returns the room left. */
static uint64_t
judge(struct kv_shortage *shortage)
{
    uint64_t memory_room;
    follow_limits(shortage);
    enum admission memory = judge_memory(shortage, &memory_room);
    skein_assert((memory == ADMISSION_ADMIT) == (memory_room > 0));
    shortage->disk_room_bytes = shortage->has_lost_files ? 0 : disk_of(shortage).room_bytes;
    uint8_t own = (memory == ADMISSION_REFUSE ? SHORT_OF_MEMORY : 0) |
                  (shortage->disk_room_bytes ? 0 : SHORT_OF_DISK);
    log_change(shortage, own);
    shortage->own = own;
    shortage->own_reclaims = memory == ADMISSION_WAIT;
    exchange_with_peers(shortage);
    /* The allowance is only a fraction of the space left, because each written byte takes space in
     * the log and in the data, with their overheads. */
    uint64_t room = amount_min(memory_room, shortage->disk_room_bytes);
    if (shortage->is_by_partition)
        shortage->allowance_bytes = room ? room / 4 : FORWARDED_BYTES;
    else
        shortage->allowance_bytes =
            kv_shortage_admission(shortage) == ADMISSION_ADMIT ? room / 4 : 0;
    /* Writes within the allowance skip all checks. So unless each write is checked by partition,
     * the allowance must fit the available space, and be 0 during a shortage. */
    bool is_short = own || shortage->own_reclaims || shortage->peers || shortage->peer_reclaims;
    skein_assert(shortage->is_by_partition || shortage->allowance_bytes <= (is_short ? 0 : room));
    if (shortage->shards) {
        shortage->shards->room_bytes = room;
        shortage->shards->limit_bytes = kv_shortage_level(shortage);
        shortage->shards->evicts = shortage->evicts;
    }
    return room;
}

/* Records that the node's files were deleted. Writes to them still succeed, but are gone at the
 * next start. The node does not exit, because its memory may now hold the last copy. */
static void
note_lost_files(struct kv_shortage *shortage)
{
    shortage->has_lost_files = true;
    obs_log(OBS_ERROR, "kv", "the data directory was deleted: refusing writes that add data",
            "node=%u fix=\"if other nodes have the data, stop this node, empty its directory and "
            "start it; otherwise save a backup now, while it runs\"",
            shortage->options->node);
    if (shortage->shards && shortage->shards->host)
        partition_host_note_lost_files(shortage->shards->host);
}

/* The folders that must exist: those that were seen before, and the log's as soon as it is in
 * use. */
static uint8_t
expected_folders(const struct kv_shortage *shortage)
{
    struct replica_status status = {0};
    if (shortage->replica && !(shortage->folders & KV_FOLDER_LOG))
        replica_status(shortage->replica, &status);
    return shortage->folders | (status.raft.last_index ? KV_FOLDER_LOG : 0);
}

/* Only the folder's absence counts here. Any other error is left for writes to discover. */
static bool
has_folder(const struct kv_shortage *shortage, const char *name)
{
    char path[4200];
    snprintf(path, sizeof path, "%.4000s/%s", shortage->options->data_dir, name);
    return file_space(path, &(struct backend_space){0}) != -ENOENT;
}

static void
check_folders(struct kv_shortage *shortage)
{
    uint8_t expected = expected_folders(shortage);
    shortage->folders_ns = skein_now_ns();
    shortage->folders = has_folder(shortage, "wal") ? KV_FOLDER_LOG : 0;
    shortage->folders |= has_folder(shortage, "partitions") ? KV_FOLDER_PARTITIONS : 0;
    if ((expected & ~shortage->folders) && !shortage->has_lost_files)
        note_lost_files(shortage);
}

/* Frees a little of the memory of deleted data. Returns whether more remains. */
static bool
reclaim_some(struct kv_shortage *shortage)
{
    for (uint32_t i = 0; i < group_count(shortage); i++)
        if (kv_machine_reclaim(replica_machine(replica_group(shortage->replica, i)),
                               KV_RECLAIM_NODES))
            return true;
    return false;
}

static void
reclaim_all(struct kv_shortage *shortage)
{
    while (reclaim_some(shortage) && !skein_cancelled())
        skein_yield();
    if (shortage->shards)
        survey_part_replicas(shortage);
}

/* Measures for a client's write. It first frees deleted data, so that the write is not refused for
 * memory that the client has just released. */
static void
measure(struct kv_shortage *shortage)
{
    reclaim_all(shortage);
    if (disk_of(shortage).room_bytes < NEAR_BYTES && !shortage->own &&
        (!shortage->peers || shortage->is_by_partition))
        account_measure(shortage->resources.account);
    (void)judge(shortage);
}

/* ---- giving room back ---- */

static bool
has_shrunk(uint64_t *peak_bytes, uint64_t bytes)
{
    *peak_bytes = bytes > *peak_bytes ? bytes : *peak_bytes;
    return bytes < *peak_bytes / 2 && *peak_bytes - bytes >= SHRUNK_BYTES_MIN;
}

/* Requests a checkpoint if that is likely to free space. The new checkpoint replaces the file that
 * still holds deleted data, and lets the log be truncated. */
static void
compact(struct kv_shortage *shortage, const struct kv_machine_stats *stats, uint64_t now_ns)
{
    bool due = has_shrunk(&shortage->peak_data_bytes, stats->table.data_bytes);
    /* Count the disk's used bytes too, because LMDB frees only a bounded number of pages in each
     * transaction. */
    uint64_t state = 1 + stats->commands_total + stats->disk.used_bytes;
    /* A checkpoint also frees the log's memory, and a table's unwritten changes. */
    if (!(shortage->own & SHORT_OF_DISK) && !shortage->memory.is_exhausted)
        shortage->compacted_state = 0;
    else if (stats->on_disk)
        due |= state != shortage->compacted_state;
    else
        due |= shortage->compacted_state == 0 ||
               stats->table.data_bytes < shortage->peak_data_bytes / 8 * 7;
    if (!due || shortage->has_lost_files || now_ns - shortage->compacted_ns < COMPACT_GAP_NS)
        return;
    shortage->compacted_state = state;
    shortage->compacted_ns = now_ns;
    shortage->part_replicas_want_checkpoint = true;
    shortage->peak_data_bytes = stats->table.data_bytes;
    for (uint32_t i = 0; i < group_count(shortage); i++)
        replica_want_checkpoint(replica_group(shortage->replica, i));
}

/* Trims the heap once the data has shrunk. It waits for the checkpoint that the shrinking has
 * caused, so that the log's memory is free too. Trimming stalls the node for a while, so it also
 * waits for a settled map: a split or move would use the memory again. */
static void
trim(struct kv_shortage *shortage, const struct kv_machine_stats *stats, uint64_t now_ns)
{
    if (!has_shrunk(&shortage->peak_memory_bytes, stats->table.memory_bytes) ||
        !is_settled(shortage) || stats->on_disk ||
        now_ns - shortage->compacted_ns < COMPACT_GAP_NS || !shortage->resources.trim_heap)
        return;
    uint64_t ms = shortage->peak_memory_bytes / TRIM_BYTES_PER_MS;
    if (shortage->shards)
        kv_part_replicas_expect_work(shortage->shards, ms);
    if (shortage->replica)
        replica_expect_work(shortage->replica, ms);
    shortage->peak_memory_bytes = stats->table.memory_bytes;
    shortage->resources.trim_heap();
}

/* Returns unused memory to the kernel when the process is near its limit. Until then, the kernel
 * counts the tables' gaps and malloc's free blocks as used. */
static void
release_near_limit(struct kv_shortage *shortage, uint64_t now_ns)
{
    struct kv_room_watch *memory = &shortage->memory;
    if (!memory->room || !memory->room->process_bytes_max || !shortage->resources.trim_heap ||
        now_ns < memory->next_release_ns ||
        kv_room_admits(memory->room, MEMORY_FOR_SPLIT, 1 + kept_room_bytes(shortage)))
        return;
    table_compactor_hurry();
    shortage->resources.trim_heap();
    memory->next_release_ns =
        now_ns + amount_max(RELEASE_GAP_NS, RELEASE_TIME_SHARE * (skein_now_ns() - now_ns));
}

static void
watch(void *arg)
{
    struct kv_shortage *shortage = arg;
    uint64_t pause_ns = LOOK_NS;
    while (skein_sleep(housekeeping_deadline(pause_ns)) == 0) {
        reclaim_all(shortage);
        struct kv_machine_stats stats = stats_of(shortage);
        uint64_t now_ns = skein_now_ns();
        bool busy = stats.commands_total != shortage->commands_total;
        shortage->commands_total = stats.commands_total;
        compact(shortage, &stats, now_ns);
        trim(shortage, &stats, now_ns);
        if (now_ns - shortage->folders_ns > (busy ? LOOK_NS : LOOK_IDLE_DISK_NS) - LOOK_NEAR_NS)
            check_folders(shortage);
        release_near_limit(shortage, skein_now_ns());
        /* Measure the disk's use again first, because a shortage begins only after the history and
         * the retained logs have given up their space. */
        if (shortage->disk_room_bytes && disk_of(shortage).room_bytes == 0)
            account_measure(shortage->resources.account);
        pause_ns = judge(shortage) < NEAR_BYTES && busy ? LOOK_NEAR_NS : LOOK_NS;
    }
}

/* ---- reporting ---- */

void
kv_shortage_describe(const struct kv_shortage *shortage, char *out_text, size_t text_bytes)
{
    uint64_t limit_mib = shortage->memory.limits.bound_bytes / MIB;
    uint64_t evicted_ns = shortage->evicted_early_ns;
    bool refuses = shortage->own & SHORT_OF_MEMORY;
    if (refuses && shortage->memory.is_exhausted)
        snprintf(out_text, text_bytes,
                 "writes are refused: the process is near its memory limit of %" PRIu64 " MiB",
                 limit_mib);
    else if (refuses && shortage->resources.maxmemory_bytes == KV_LIMIT_AUTO)
        snprintf(out_text, text_bytes,
                 "writes are refused: --maxmemory is reached, which is derived from the memory "
                 "limit of %" PRIu64 " MiB",
                 limit_mib);
    else if (refuses)
        snprintf(out_text, text_bytes, "writes are refused: --maxmemory is reached");
    else if (shortage->own)
        snprintf(out_text, text_bytes, "writes are refused: the disk is nearly full");
    else if (evicted_ns && shortage->evicts && skein_now_ns() - evicted_ns < EVICTED_EARLY_NS)
        snprintf(out_text, text_bytes,
                 "keys were evicted to keep within the process's memory limit, which is %" PRIu64
                 " MiB; raise it, or set --maxmemory to under half of it",
                 limit_mib);
    else
        out_text[0] = '\0';
}

static int64_t
read_limit(const void *shortage)
{
    return (int64_t)kv_shortage_limit(shortage);
}

static int64_t
read_short(const void *object)
{
    const struct kv_shortage *shortage = object;
    return shortage->own | shortage->peers;
}

static int64_t
read_free(const void *shortage)
{
    return (int64_t)disk_of(shortage).free_bytes;
}

static const struct skein_metric rows[] = {
    {"skein_kv_shortage", "Why writes are refused: 1 memory, 2 disk space, 3 both, or 0.",
     SKEIN_GAUGE, .read = read_short},
    {"skein_kv_shortage_refused_total", "Writes refused for lack of memory or disk space.",
     SKEIN_COUNTER, offsetof(struct kv_shortage, refused_total), sizeof(uint64_t)},
    {"skein_kv_maxmemory_bytes",
     "The memory limit for keys and values: --maxmemory, or less if the process can hold no more; "
     "0 if there is none.",
     SKEIN_GAUGE, .read = read_limit},
    {"skein_kv_memory_room_bytes",
     "Memory available to large writes, on the voter that has the least of it.", SKEIN_GAUGE,
     offsetof(struct kv_shortage, memory.least_bytes), sizeof(uint64_t)},
    {"skein_kv_disk_free_bytes", "Free space on the file system of the data directory.",
     SKEIN_GAUGE, .read = read_free},
};

int
kv_shortage_start(struct kv_shortage *shortage, struct replica *replica, struct kv_shards *shards,
                  const struct replica_options *options, const struct kv_resources *resources,
                  struct skein_scope *scope)
{
    *shortage = (struct kv_shortage){.measure = measure,
                                     .find_short = kv_holders_shortage,
                                     .replica = replica,
                                     .shards = shards,
                                     .reports = reports_of(options->link),
                                     .options = options,
                                     .resources = *resources,
                                     .memory.room = resources->room};
    uint64_t limit_bytes = resources->process_bytes_max;
    shortage->memory.limits = (struct headroom_limits){limit_bytes, limit_bytes, limit_bytes};
    skein_waitq_init(&shortage->above_level);
    kv_shortage_set_limits(shortage, resources);
    check_folders(shortage);
    (void)judge(shortage);
    (void)!skein_metrics_add(skein_shard_metrics(), shortage, rows, BASE_COUNT_OF(rows), NULL, 0);
    return skein_spawn(scope, "shortage", watch, shortage, SKEIN_STACK_SMALL);
}
