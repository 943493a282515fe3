/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One fiber scans the history folder (a "look") whenever enough was written or enough time has
 * passed, and deletes the files that retention.c selects. Another fiber stores the bases
 * (checkpoints) that are due, one after another.
 *
 * The file `hold` (disk/smallfile.h) is: u64 since | u64 until, in ms of the wall clock.
 */
#include <errno.h>
#include <inttypes.h>

#include "base/amount.h"
#include "cluster/history/keeper_internal.h"
#include "core/backend.h"
#include "core/housekeeping.h"
#include "disk/smallfile.h"
#include "obs/log.h"
#include "replica/replica.h"
#include "skein/file.h"
#include "skein/metrics.h"
#include "skein/shard.h"

#define KIB UINT64_C(1024)
#define MIB (1024 * KIB)
#define TURN_NS (200 * MS_NS)
#define LOOK_MS_MAX 10000u
#define AWAIT_NS (3000 * MS_NS)
/* For this long after its start, a node may lack the map, and so not know its partitions. */
#define SETTLE_NS (5000 * MS_NS)
/*
 * The bounds of the grace period after a start, which otherwise lasts one retention window. No
 * history expires during that period, so that an operator has time to put a hold on it.
 */
#define GRACE_MS_MIN 30000u
#define GRACE_MS_MAX 900000u
/* A problem with the history is reported as HISTORY_STARTING until it has lasted this long. */
#define LASTING_NS (3000 * MS_NS)
/*
 * The history's disk budget, as a multiple of the state's size. A full retention window holds three
 * bases (stored checkpoints) and the entries between them.
 */
#define BUDGET_PER_STATE 4u
#define FILE_BYTES_MIN (4 * KIB)
#define FILE_BYTES_MAX (64 * MIB)
/* The free space assumed for a file system that does not report it, such as the simulator's. */
#define ASSUMED_FREE_BYTES (4096 * MIB)
#define HOLD_NAME "hold"
#define HOLD_MAGIC "SKEINHLD"
#define HOLD_VERSION 1

static uint64_t
clamp(uint64_t value, uint64_t least, uint64_t most)
{
    if (value < least)
        return least;
    return value > most ? most : value;
}

static bool
is_simulated(void)
{
    return skein_shard_backend()->ops->virtual_time;
}

/* ---- the node's replicas ---- */

static struct partition_map *
map_of(const struct history_keeper *keeper)
{
    return partition_shard_map(partition_host_shard(keeper->host));
}

static uint32_t
group_count(const struct history_keeper *keeper)
{
    return keeper->root ? replica_group_count(keeper->root) : 0;
}

static bool
holds(const struct history_keeper *keeper, uint32_t id)
{
    struct partition *partition = map_of(keeper) ? partition_map_find(map_of(keeper), id) : NULL;
    return id < group_count(keeper) ||
           (partition && partition_holder(partition, keeper->replica->node));
}

static bool
is_hosted(const struct retention *retention, uint32_t partition)
{
    const struct history_keeper *keeper =
        BASE_CONTAINER_OF(retention, struct history_keeper, retention);
    return skein_now_ns() - keeper->started_ns < SETTLE_NS || holds(keeper, partition);
}

uint32_t *
keeper_partitions(const struct history_keeper *keeper, size_t *out_count)
{
    uint32_t end = map_of(keeper) ? map_of(keeper)->next_id + 1 : 0;
    end = end > group_count(keeper) ? end : group_count(keeper);
    uint32_t *ids = mem_alloc((end + 1) * sizeof *ids);
    *out_count = 0;
    for (uint32_t id = 0; id < end && !keeper->replica->witness; id++)
        if (holds(keeper, id))
            ids[(*out_count)++] = id;
    return ids;
}

int
keeper_visit(const struct history_keeper *keeper, uint32_t partition,
             void (*visit)(void *arg, struct replica *replica), void *arg)
{
    if (!keeper->host)
        return -SKEIN_ECLOSED;
    if (partition >= group_count(keeper))
        return partition_visit(keeper->host, partition, visit, arg);
    visit(arg, replica_group(keeper->root, partition));
    return 0;
}

/* ---- bases ---- */

struct storing {
    struct history_keeper *keeper;
    size_t count, capacity;
    struct base_job {
        uint32_t partition;
        struct history_base_order order;
        int rc;
    } * jobs;
};

static void
run_job(void *arg, struct replica *replica)
{
    struct base_job *job = arg;
    job->rc = history_store_base(replica, &job->order);
}

static enum history_condition
state_after(int failure)
{
    switch (failure) {
    case -EFBIG:
        return HISTORY_LARGE_TABLE;
    case -SKEIN_ETOOBIG:
    case -ENOSPC:
    case -EDQUOT:
        return HISTORY_NO_ROOM;
    case -EIO:
    case -EACCES:
    case -EPERM:
    case -EROFS:
    case -ENOTDIR:
        return HISTORY_WRITE_FAILED;
    default:
        return HISTORY_STARTING;
    }
}

static void
note_unchanged(struct history_keeper *keeper, uint32_t partition)
{
    while (keeper->unchanged_count <= partition) {
        mem_grow(&keeper->unchanged_ms, &keeper->unchanged_capacity, keeper->unchanged_count,
                 sizeof *keeper->unchanged_ms);
        keeper->unchanged_ms[keeper->unchanged_count++] = 0;
    }
    keeper->unchanged_ms[partition] = skein_wall_ns() / MS_NS;
    keeper->retention.unchanged_ms = keeper->unchanged_ms;
}

static void
storing_main(void *arg)
{
    struct storing *storing = arg;
    struct history_keeper *keeper = storing->keeper;
    int first_failure = 0;
    bool has_failed = false;
    for (size_t i = 0; i < storing->count && keeper->folder.is_on && !skein_cancelled(); i++) {
        struct base_job *job = &storing->jobs[i];
        if (keeper_visit(keeper, job->partition, run_job, job) < 0 || job->rc < 0) {
            has_failed = true;
            bool is_too_large = job->rc == -SKEIN_ETOOBIG || job->rc == -EFBIG;
            keeper->has_missed_bases |= !job->order.has_base && !is_too_large;
            if (!job->order.has_base && state_after(job->rc) != HISTORY_STARTING)
                first_failure = job->rc;
            continue;
        }
        if (job->rc == HISTORY_UNCHANGED) {
            note_unchanged(keeper, job->partition);
            continue;
        }
        keeper->wants_look = true;
        /*
         * Stop if space is getting short. The remaining jobs were planned before this base was
         * stored, and it may have used the space meant for them.
         */
        if (keeper->kept_bytes + keeper->base_bytes > keeper->retention.limit_bytes / 4)
            break;
    }
    mem_free(storing->jobs);
    mem_free(storing);
    keeper->is_storing = keeper->is_storing_first = false;
    keeper->first_failure = first_failure;
    keeper->has_failed_bases = has_failed;
    skein_wake_all(&keeper->stored);
    if (keeper->wants_look)
        skein_wake_one(&keeper->wake);
}

static void
add_job(struct storing *storing, const struct base_job *job)
{
    mem_grow(&storing->jobs, &storing->capacity, storing->count, sizeof *job);
    storing->jobs[storing->count++] = *job;
}

static void
order_bases(struct history_keeper *keeper, const struct history_files *files)
{
    struct storing *storing = mem_zalloc(sizeof *storing);
    size_t count;
    uint32_t *ids = keeper_partitions(keeper, &count);
    storing->keeper = keeper;
    keeper->has_missed_bases = false;
    for (size_t i = 0; i < count; i++) {
        struct base_job job = {ids[i]};
        if (retention_wants_base(&keeper->retention, files, ids[i], &job.order))
            add_job(storing, &job);
    }
    mem_free(ids);
    for (size_t i = 0; i < keeper->borrowed_count; i++) {
        const struct history_shelf shelf = retention_current(files, keeper->borrowed[i]);
        const struct base_job job = {
            keeper->borrowed[i],
            {.index_min = shelf.run_index,
             .wants_fresh = true,
             .is_lent = true,
             .bytes_max = keeper->retention.room_bytes - keeper->kept_bytes}};
        if (!shelf.newest_base)
            add_job(storing, &job);
    }
    keeper->borrowed_count = 0;
    keeper->is_storing =
        storing->count > 0 &&
        skein_spawn(&keeper->scope, "history-base", storing_main, storing, SKEIN_STACK_LARGE) == 0;
    for (size_t i = 0; keeper->is_storing && i < storing->count; i++)
        keeper->is_storing_first |= !storing->jobs[i].order.has_base;
    if (keeper->is_storing)
        return;
    mem_free(storing->jobs);
    mem_free(storing);
}

/* ---- looking at the folder ---- */

/* Tracks the recent peak size of the state. The budget shrinks only after a delay, because a
 * deletion shrinks the data just when the old bases are needed to undo it. */
static void
follow_state(struct history_keeper *keeper, uint64_t kept_bytes, uint64_t now_ms)
{
    uint64_t bytes = keeper->folder.state_bytes;
    uint64_t since_ms = amount_max(keeper->peak_ms, keeper->retention.last_held_ms);
    /* After a restart the peak is unknown, so estimate it from the size of the history on disk. */
    if (keeper->peak_ms == 0)
        bytes = amount_max(bytes, kept_bytes / (BUDGET_PER_STATE - 1));
    if (bytes >= keeper->peak_bytes || now_ms > since_ms + 2 * keeper->options.window_ms) {
        keeper->peak_bytes = bytes;
        keeper->peak_ms = now_ms;
    }
}

/*
 * Returns the history's disk budget. A history that has no base (a stored checkpoint) and cannot
 * get one is useful only for shipping, so it gets at most a quarter of the space.
 */
static uint64_t
budget_of(const struct history_keeper *keeper, uint64_t all_bytes, uint64_t room_bytes,
          bool has_base)
{
    if (keeper->options.budget_bytes)
        return keeper->options.budget_bytes;
    bool may_get_base = keeper->first_failure != -EFBIG &&
                        retention_needed_bytes(keeper->folder.state_bytes) <= room_bytes;
    if (!has_base && !may_get_base)
        return all_bytes / 4;
    return amount_max(all_bytes / 4, BUDGET_PER_STATE * keeper->peak_bytes);
}

static void
plan(struct history_keeper *keeper, const struct history_files *files)
{
    account_refresh(keeper->account);
    const struct account_disk disk = account_disk(keeper->account);
    uint64_t free_bytes = disk.total_bytes ? disk.free_bytes : ASSUMED_FREE_BYTES, bytes = 0;
    bool has_base = false;
    keeper->base_bytes = 0;
    for (struct history_shelf shelf = {0}; history_shelf_next(files, &shelf);) {
        bytes += shelf.bytes;
        has_base |= shelf.newest_base != NULL;
        keeper->base_bytes += shelf.newest_base ? shelf.newest_base->bytes : 0;
    }
    keeper->looked_free_bytes = disk.free_bytes;
    uint64_t all_bytes = free_bytes + bytes, now_ms = skein_wall_ns() / MS_NS;
    uint64_t room_bytes = amount_less(all_bytes, disk.floor_bytes + disk.floor_bytes / 8);
    follow_state(keeper, bytes, now_ms);
    uint64_t budget = budget_of(keeper, all_bytes, room_bytes, has_base);
    uint64_t last_held_ms =
        keeper->held_since_ms || keeper->is_in_grace ? now_ms : keeper->retention.last_held_ms;
    keeper->is_in_grace &= (skein_now_ns() - keeper->started_ns) / MS_NS <
                           clamp(keeper->options.window_ms, GRACE_MS_MIN, GRACE_MS_MAX);
    /* Nothing expires by a jump of the clock until the jump has lasted, as with keys. */
    (void)trusted_own_ms(&keeper->clock);
    bool has_jumped = keeper->clock.jumped_at_ms != 0;
    if (now_ms >= keeper->held_until_ms && !has_jumped)
        keeper->held_since_ms = keeper->held_until_ms = keeper->given_up_bytes = 0;
    keeper->retention = (struct retention){
        .now_ms = now_ms,
        .window_ms = keeper->options.window_ms,
        .limit_bytes = budget < room_bytes ? budget : room_bytes,
        .room_bytes = room_bytes,
        .state_bytes = keeper->folder.state_bytes,
        .shipped_ms = keeper->shipped_ms,
        .is_held = keeper->held_since_ms != 0,
        .last_held_ms = last_held_ms,
        .is_in_grace = keeper->is_in_grace || has_jumped,
        .has_failed_bases = keeper->has_failed_bases,
        .lent_since_ms =
            skein_now_ns() < keeper->lent_until_ns ? keeper->lent_since_ms : UINT64_MAX,
        .keeps_lent = keeper->is_storing || skein_now_ns() < keeper->lent_until_ns,
        .is_hosted = is_hosted,
        .unchanged_ms = keeper->unchanged_ms,
        .unchanged_count = keeper->unchanged_count};
}

/* Bases are deleted first, so that no base is left without the entries after it. */
static void
delete_doomed(struct history_keeper *keeper, struct history_files *files)
{
    size_t count = 0;
    for (int logs = 0; logs < 2; logs++) {
        for (size_t i = 0; i < files->count; i++) {
            const struct history_file *file = &files->list[i];
            if (!file->is_doomed || (file->name.kind == HISTORY_FILE_LOG) != logs)
                continue;
            char *path = history_name_path(keeper->folder.dir, &file->name);
            (void)!skein_file_unlink(path, 0); /* the next scan tries again */
            mem_free(path);
        }
    }
    for (size_t i = 0; i < files->count; i++)
        if (!files->list[i].is_doomed)
            files->list[count++] = files->list[i];
    files->count = count;
}

static void
note_given_up(struct history_keeper *keeper, uint64_t bytes)
{
    if (!keeper->retention.is_held || bytes == 0)
        return;
    if (keeper->given_up_bytes == 0)
        obs_log(OBS_WARN, "history", "disk space is short: the hold gives up its oldest history",
                "node=%u kept_bytes=%" PRIu64, keeper->replica->node, keeper->kept_bytes);
    keeper->given_up_bytes += bytes;
}

static void
steer_recorders(struct history_keeper *keeper)
{
    const struct retention *retention = &keeper->retention;
    struct history_folder *folder = &keeper->folder;
    uint64_t file_bytes = clamp(retention->limit_bytes / 64, FILE_BYTES_MIN, FILE_BYTES_MAX);
    bool has_room = retention->room_bytes > 0;
    bool is_on = retention->window_ms > 0 && has_room && keeper->erasing_count == 0;
    if (folder->is_on && retention->window_ms > 0 && !has_room)
        obs_log(OBS_WARN, "history", "disk space is short: no history is recorded",
                "node=%u kept_bytes=%" PRIu64, keeper->replica->node, keeper->kept_bytes);
    folder->is_on = is_on;
    folder->file_bytes_max = file_bytes;
    /* A file is closed by age only so that it can expire. Nothing expires during a hold, and a
     * fetch takes a round trip for each file since the base from before the hold. */
    folder->file_ms_max = retention->is_held ? UINT64_MAX : retention->window_ms / 8;
}

/* @files is NULL if the folder cannot be listed. */
static void
note_standing(struct history_keeper *keeper, const struct history_files *files)
{
    struct history_standing standing = {keeper->options.window_ms};
    size_t count;
    uint32_t *ids = keeper_partitions(keeper, &count);
    for (size_t i = 0; files && i < count && standing.state == HISTORY_KEPT; i++) {
        const struct history_shelf shelf = retention_current(files, ids[i]);
        uint64_t from_ms = shelf.oldest_base ? history_shelf_begin_ms(&shelf) : UINT64_MAX;
        if (from_ms == 0) /* the history from before the partition's split may be on other nodes */
            from_ms = standing.from_ms ? standing.from_ms : shelf.oldest_base->name.kept_ms;
        if (from_ms > standing.from_ms) {
            standing.from_ms = from_ms;
            standing.partition = ids[i];
        }
        if (!shelf.oldest_base)
            standing.state = HISTORY_STARTING;
    }
    mem_free(ids);
    if (standing.window_ms == 0 || count == 0)
        standing.state = HISTORY_OFF;
    else if (!keeper->folder.is_on && keeper->erasing_count == 0)
        standing.state = HISTORY_NO_ROOM;
    else if (!files || keeper->folder.failing_count > 0)
        standing.state = HISTORY_WRITE_FAILED;
    else
        standing.is_recording = true;
    if (standing.state != HISTORY_KEPT)
        standing.from_ms = 0;
    if (keeper->standing.state == HISTORY_KEPT || keeper->standing.state == HISTORY_OFF)
        keeper->lacking_ns = skein_now_ns();
    keeper->standing = standing;
}

struct history_standing
history_keeper_standing(const struct history_keeper *keeper)
{
    if (!keeper)
        return (struct history_standing){.state = HISTORY_OFF};
    struct history_standing standing = keeper->standing;
    standing.given_up_bytes = keeper->held_until_ms ? keeper->given_up_bytes : 0;
    if (standing.state == HISTORY_KEPT || standing.state == HISTORY_OFF)
        return standing;
    if (skein_now_ns() - keeper->lacking_ns < LASTING_NS)
        standing.state = HISTORY_STARTING;
    else if (standing.state == HISTORY_STARTING)
        standing.state = state_after(keeper->first_failure);
    standing.wanted_bytes = retention_needed_bytes(keeper->folder.state_bytes);
    standing.is_budget = keeper->options.budget_bytes > 0 &&
                         keeper->options.budget_bytes < keeper->retention.room_bytes;
    return standing;
}

static void
look(struct history_keeper *keeper)
{
    struct history_files files;
    /*
     * Request no bases while some are being stored. Those may be missing from the list of files,
     * and would be requested twice.
     */
    bool may_order = !keeper->is_storing;
    keeper->begun_count++;
    keeper->wants_look = false;
    keeper->has_missed_bases |= atomic_exchange(&keeper->folder.has_new_run, false);
    keeper->looked_ns = skein_now_ns();
    keeper->looked_written_bytes = keeper->folder.written_bytes;
    int rc = history_files_list(keeper->folder.dir, keeper->replica->node, &files);
    if (rc == 0) {
        plan(keeper, &files);
        const struct retention_outcome outcome = retention_doom(&keeper->retention, &files);
        keeper->kept_bytes = outcome.kept_bytes;
        note_given_up(keeper, outcome.crowded_out_bytes);
        delete_doomed(keeper, &files);
        /*
         * Report how much space deleting the history would free. The newest bases are left out,
         * because they may be hard links to the replicas' checkpoints.
         */
        account_post(keeper->account, ACCOUNT_HISTORY, &keeper->posted,
                     amount_less(keeper->kept_bytes, keeper->base_bytes));
        steer_recorders(keeper);
        if (keeper->folder.is_on && may_order)
            order_bases(keeper, &files);
    }
    note_standing(keeper, rc == 0 ? &files : NULL);
    history_files_deinit(&files);
    keeper->done_count++;
    skein_wake_all(&keeper->looked);
}

static bool
is_due(const struct history_keeper *keeper)
{
    uint64_t written_bytes = keeper->folder.written_bytes - keeper->looked_written_bytes;
    uint64_t passed_ms = (skein_now_ns() - keeper->looked_ns) / MS_NS;
    uint64_t period_ms = clamp(keeper->options.window_ms / 16, 200, 6 * LOOK_MS_MAX);
    if (keeper->wants_look || keeper->folder.has_new_run ||
        (keeper->borrowed_count > 0 && !keeper->is_storing))
        return true;
    if (keeper->options.window_ms == 0 && keeper->kept_bytes == 0)
        return false;
    /* Scan again if free space has grown, as after a split, because the bases that did not fit may
     * fit now. */
    if (keeper->first_failure == -SKEIN_ETOOBIG &&
        account_disk(keeper->account).free_bytes / 9 * 8 > keeper->looked_free_bytes)
        return true;
    if (keeper->has_missed_bases || (written_bytes > 0 && period_ms > LOOK_MS_MAX))
        period_ms = keeper->has_missed_bases ? 1000 : LOOK_MS_MAX;
    return passed_ms >= period_ms || written_bytes >= keeper->folder.file_bytes_max;
}

static void
keeper_main(void *arg)
{
    struct history_keeper *keeper = arg;
    char *temporary = history_path(keeper->folder.dir, HISTORY_TEMPORARY_NAME);
    (void)!skein_file_unlink(temporary, 0);
    mem_free(temporary);
    while (!skein_cancelled()) {
        if (is_due(keeper))
            look(keeper);
        keeper_close_streams(keeper);
        if (!keeper->wants_look)
            (void)!skein_wait(&keeper->wake, housekeeping_deadline(TURN_NS));
    }
}

void
keeper_await_look(struct history_keeper *keeper)
{
    uint64_t awaited = keeper->begun_count + 1, deadline_ns = skein_deadline_in(AWAIT_NS);
    keeper->wants_look = true;
    skein_wake_one(&keeper->wake);
    while (keeper->host && keeper->done_count < awaited &&
           skein_wait(&keeper->looked, deadline_ns) == 0)
        continue;
}

static bool
give_way(void *arg)
{
    struct history_keeper *keeper = arg;
    bool has_files =
        keeper->kept_bytes > 0 || keeper->folder.written_bytes != keeper->looked_written_bytes;
    if (!has_files || !keeper->host)
        return false;
    keeper_await_look(keeper);
    return true;
}

/* ---- holding ---- */

static void
read_hold(struct history_keeper *keeper)
{
    struct bytes data = {0};
    char why[512];
    if (smallfile_read(keeper->folder.dir, HOLD_NAME, HOLD_MAGIC, HOLD_VERSION, 16, &data, why) ==
            0 &&
        data.count == 16) {
        keeper->held_since_ms = wire_load(data.data, 8);
        keeper->held_until_ms = wire_load(data.data + 8, 8);
    }
    bytes_unref(&data);
}

int
keeper_hold(struct history_keeper *keeper, uint64_t duration_ms)
{
    uint64_t now_ms = skein_wall_ns() / MS_NS;
    uint8_t data[16];
    if (keeper->held_since_ms == 0 || duration_ms == 0)
        keeper->held_since_ms = duration_ms ? now_ms : 0;
    keeper->held_until_ms = duration_ms ? now_ms + duration_ms : 0;
    keeper->is_in_grace = false;
    keeper->wants_look = true;
    wire_store(data, keeper->held_since_ms, 8);
    wire_store(data + 8, keeper->held_until_ms, 8);
    int rc =
        smallfile_write(keeper->folder.dir, HOLD_NAME, HOLD_MAGIC, HOLD_VERSION, data, sizeof data);
    /* Without a folder, there is no history that the hold must protect. */
    return rc == -ENOENT ? 0 : rc;
}

/* ---- opening and closing ---- */

static bool
exists(const char *dir, const char *name)
{
    char *path = history_path(dir, name);
    int rc = skein_file_stat(path, &(struct skein_stat){0});
    mem_free(path);
    return rc != -ENOENT;
}

void
history_keeper_update(struct history_keeper *keeper, const struct history_options *options)
{
    if (!keeper)
        return;
    keeper->options = *options;
    keeper->wants_look = true;
}

struct history_keeper *
history_keeper_open(const struct history_options *options, const struct replica_options *replica,
                    struct account *account)
{
    if (is_simulated() && options->budget_bytes == 0)
        return NULL;
    struct history_keeper *keeper = mem_zalloc(sizeof *keeper);
    const char *data_dir = replica->data_dir;
    keeper->replica = replica;
    keeper->account = account;
    keeper->folder.dir = history_path(data_dir, HISTORY_FOLDER_NAME);
    history_keeper_update(keeper, options);
    /* Start recording before the first scan, to include the entries that are applied again at
     * startup. */
    keeper->folder.is_on = options->window_ms > 0;
    keeper->folder.file_bytes_max = FILE_BYTES_MAX;
    keeper->folder.file_ms_max = options->window_ms / 8;
    skein_scope_init(&keeper->scope);
    skein_waitq_init(&keeper->wake);
    skein_waitq_init(&keeper->looked);
    skein_waitq_init(&keeper->stored);
    skein_waitq_init(&keeper->streamed);
    keeper->standing.state = HISTORY_OFF;
    /* Delete the history of a node that was emptied, because the node may now join another
     * cluster. */
    if (exists(data_dir, "identity") || exists(data_dir, "partitions") || exists(data_dir, "wal"))
        read_hold(keeper);
    else if (exists(data_dir, HISTORY_FOLDER_NAME))
        (void)!skein_file_remove_tree(keeper->folder.dir);
    keeper->is_in_grace = exists(data_dir, HISTORY_FOLDER_NAME);
    return keeper;
}

struct history_folder *
history_keeper_folder(struct history_keeper *keeper)
{
    return keeper ? &keeper->folder : NULL;
}

int
history_keeper_start(struct history_keeper *keeper, struct replica *root,
                     struct partition_host *host)
{
    static const struct skein_metric metric = {
        "skein_history_bytes", "The disk space that this node's history takes.", SKEIN_GAUGE,
        SKEIN_FIELD(struct history_keeper, kept_bytes)};
    if (!keeper)
        return 0;
    keeper->root = root;
    keeper->host = host;
    account_on_tight(keeper->account, give_way, keeper);
    keeper->started_ns = skein_now_ns();
    peer_serve(keeper->replica->link->node, PEER_HISTORY, history_keeper_serve, keeper,
               &keeper->scope);
    (void)!skein_metrics_add(skein_shard_metrics(), keeper, &metric, 1, NULL, 0);
    return skein_spawn(&keeper->scope, "history-keeper", keeper_main, keeper, SKEIN_STACK_LARGE);
}

void
history_keeper_stop(struct history_keeper *keeper)
{
    if (!keeper || !keeper->host)
        return;
    keeper->folder.is_closing = true;
    peer_withdraw(keeper->replica->link->node, PEER_HISTORY);
    skein_scope_cancel(&keeper->scope);
    skein_scope_join(&keeper->scope);
    keeper_close_streams(keeper);
    skein_metrics_remove(skein_shard_metrics(), keeper);
    account_post(keeper->account, ACCOUNT_HISTORY, &keeper->posted, 0);
    keeper->host = NULL;
    skein_wake_all(&keeper->looked);
}

void
history_keeper_close(struct history_keeper *keeper)
{
    if (!keeper)
        return;
    skein_assert(!keeper->host && keeper->folder.queued_bytes == 0);
    mem_free(keeper->borrowed);
    mem_free(keeper->unchanged_ms);
    mem_free(keeper->folder.dir);
    mem_free(keeper);
}
