/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The world `log`: three Raft groups share a write-ahead log on a disk that tears writes, fails and
 * rots, while its process is killed or loses power. These promises of disk/wal/wal.h are judged:
 *
 * - Each start finds the state after some prefix of the writes, with all that were acknowledged or
 *   that an earlier start has found. Only a damaged log may be refused instead.
 * - Writes complete in order, and none succeeds after one has failed.
 * - wal_read gives the entries that were written.
 */
#include <inttypes.h>
#include <string.h>

#include "disk/wal/wal.h"
#include "sim/small/small.h"
#include "sim/world/disk.h"
#include "skein/fiber.h"
#include "skein/file.h"

/* Group 0 is busy. The others write little, and so pin segments until their entries are moved. */
#define GROUP_COUNT 3u
#define LIFE_COUNT 5u
#define WRITE_COUNT_MAX 40u /* in one life */
#define ENTRY_COUNT_MAX 3u  /* in one write */
#define INDEX_END (1 + LIFE_COUNT * WRITE_COUNT_MAX * (ENTRY_COUNT_MAX + 1))
#define LIFE_NS_MAX (600 * SECOND_NS)

struct group {
    struct raft_hard_state hard_state;
    uint64_t start_index, last_index;
    struct {
        uint32_t term, bytes;
    } entries[INDEX_END];
};

struct submitted {
    struct wal_write write;
    struct raft_hard_state hard_state;
    struct raft_snapshot snapshot;
    struct raft_entry entries[ENTRY_COUNT_MAX];
};

/* It lies outside the machine's memory, and so outlives a crash. */
struct model {
    struct sim_host *host;
    struct group found[GROUP_COUNT], latest[GROUP_COUNT]; /* before and after `writes` */
    uint64_t compacted[GROUP_COUNT];
    struct submitted writes[WRITE_COUNT_MAX];
    uint32_t write_count, ended_count, acknowledged_count;
    uint32_t wanted_count;
    uint64_t operations_left; /* of the disk, until the crash */
    bool has_errors, is_damaged;
};

static void
advance(struct group *groups, const struct wal_write *write)
{
    struct group *group = &groups[write->group];
    if (write->hard_state)
        group->hard_state = *write->hard_state;
    if (write->snapshot)
        group->start_index = group->last_index = write->snapshot->index;
    for (size_t i = 0; i < write->entry_count; i++) {
        group->last_index = write->entries[i].index;
        group->entries[group->last_index].term = (uint32_t)write->entries[i].term;
        group->entries[group->last_index].bytes = (uint32_t)write->entries[i].data.count;
    }
}

/* ---- judging ---- */

static uint8_t
filling_of(const struct raft_entry *entry)
{
    return (uint8_t)(entry->index + 16 * entry->term);
}

static bool
has_entry(const struct group *group, const struct raft_entry *entry)
{
    const struct bytes data = entry->data;
    return entry->index <= group->last_index && entry->term == group->entries[entry->index].term &&
           data.count == group->entries[entry->index].bytes && data.data[0] == filling_of(entry) &&
           memcmp(data.data, data.data + 1, data.count - 1) == 0;
}

static bool
matches(const struct group *group, uint64_t compacted, const struct wal_group_recovery *recovery)
{
    uint64_t index = recovery->start_index;
    if (memcmp(&group->hard_state, &recovery->hard_state, sizeof(group->hard_state)) != 0 ||
        index < group->start_index || (index > group->start_index && index > compacted))
        return false;
    for (size_t i = 0; i < recovery->entry_count; i++) {
        const struct raft_entry *entry = &recovery->entries[i];
        if (entry->index > recovery->start_index &&
            (entry->index != ++index || !has_entry(group, entry)))
            return false;
    }
    return index == group->last_index;
}

static void
check_recovery(struct model *model, struct wal_recovery *recovery)
{
    struct wal_group_recovery groups[GROUP_COUNT];
    bool is_prefix = false;
    for (uint32_t i = 0; i < GROUP_COUNT; i++)
        groups[i] = wal_recovery_take(recovery, i);
    for (uint32_t count = 0; count <= model->write_count && !is_prefix; count++) {
        if (count > 0)
            advance(model->found, &model->writes[count - 1].write);
        is_prefix = count >= model->acknowledged_count;
        for (uint32_t i = 0; i < GROUP_COUNT && is_prefix; i++)
            is_prefix = matches(&model->found[i], model->compacted[i], &groups[i]);
    }
    small_require(is_prefix, "the recovered log is not the state after %u to %u writes",
                  model->acknowledged_count, model->write_count);
    for (uint32_t i = 0; i < GROUP_COUNT; i++)
        wal_group_recovery_deinit(&groups[i]);
    memcpy(model->latest, model->found, sizeof(model->latest));
    model->write_count = model->ended_count = model->acknowledged_count = 0;
}

static void
on_durable(struct wal_write *write, int status)
{
    struct model *model = write->owner;
    small_trace(1, "durable", model->ended_count, status == 0, 0);
    small_require(write == &model->writes[model->ended_count].write, "writes end out of order");
    if (status == 0)
        small_require(model->acknowledged_count++ == model->ended_count,
                      "a write succeeds after one has failed");
    else if (!model->has_errors && !model->is_damaged)
        small_fail(SMALL_STUCK, "a write fails on a sound disk: %s", skein_error_text(status));
    model->ended_count++;
}

/* Only with all writes durable is it known what a read must give. */
static void
check_read(struct model *model, struct wal *wal, uint32_t number)
{
    const struct group *group = &model->latest[number];
    struct wal_group_recovery run;
    if (group->last_index == group->start_index)
        return;
    uint64_t index = small_draw(group->start_index + 1, group->last_index);
    if (wal_read(wal, number, index, &run) < 0)
        return;
    for (size_t i = 0; i < run.entry_count && index + i <= model->compacted[number]; i++)
        small_require(run.entries[i].index == index + i && has_entry(group, &run.entries[i]),
                      "a read gives a wrong entry %" PRIu64 " of group %u", index + i, number);
    wal_group_recovery_deinit(&run);
}

/* ---- one life ---- */

static uint64_t
committed_index(const struct model *model, uint32_t number)
{
    uint64_t index = model->latest[number].start_index;
    return index > model->compacted[number] ? index : model->compacted[number];
}

static void
compact(struct model *model, struct wal *wal, uint32_t number)
{
    const struct group *group = &model->latest[number];
    uint64_t before = committed_index(model, number);
    if (group->last_index == before)
        return;
    uint64_t index = model->compacted[number] = small_draw(before + 1, group->last_index);
    small_trace(1, "compact", number, index, 0);
    wal_hold(wal, number, small_one_in(3) ? before : 0);
    wal_compact(wal, number, index, group->entries[index].term);
}

/* The entries' memory goes with the process. */
static int
submit(struct model *model, struct wal *wal, uint32_t number)
{
    const struct group *group = &model->latest[number];
    struct submitted *one = &model->writes[model->write_count];
    struct wal_write *write = &one->write;
    uint64_t index = group->last_index + 1;
    *one = (struct submitted){
        {number, .entries = one->entries, .on_durable = on_durable, .owner = model},
        group->hard_state};
    write->entry_count = small_draw(0, ENTRY_COUNT_MAX);
    write->sync = write->entry_count > 0 || small_one_in(2);
    if (one->hard_state.term == 0 || small_one_in(8)) {
        one->hard_state.term++;
        one->hard_state.vote = small_draw(0, 3);
        write->hard_state = &one->hard_state;
        index = small_draw(committed_index(model, number) + 1, index);
        if (small_one_in(3)) {
            one->snapshot = (struct raft_snapshot){index++, one->hard_state.term};
            write->snapshot = &one->snapshot;
        }
    } else if (write->entry_count == 0) {
        one->hard_state.commit = committed_index(model, number);
        write->hard_state = &one->hard_state;
    }
    for (size_t i = 0; i < write->entry_count; i++) {
        size_t bytes = small_draw(1, number == 0 && small_one_in(30) ? 80000 : 600);
        struct skein_bytes_buf *buf = bytes_new(bytes);
        one->entries[i] =
            (struct raft_entry){one->hard_state.term, index + i, .data = bytes_of(buf, bytes)};
        memset(buf->data, filling_of(&one->entries[i]), bytes);
    }
    small_trace(1, write->snapshot ? "snapshot" : "submit", number, index, write->entry_count);
    int rc = wal_submit(wal, write);
    if (rc == 0) {
        model->write_count++;
        advance(model->latest, write);
    }
    return rc;
}

static int
log_main(void *arg)
{
    const struct wal_options options = {
        "/wal", {"cluster", 1}, 64 << 10, .queue_bytes_max = 1 << 30, .metrics = WAL_METRICS_NONE};
    struct model *model = arg;
    struct wal_recovery recovery = {0};
    struct skein_scope scope;
    struct wal *wal;
    char why[512];
    skein_scope_init(&scope);
    /* As a node does when it locks its directory, in which an earlier life may have made the log.
     */
    int rc = skein_file_sync_directory("/");
    if (rc < 0)
        return rc;
    rc = wal_open(&wal, &options, &scope, &recovery, why);
    if (rc < 0) {
        small_require(model->is_damaged || (model->has_errors && rc != -SKEIN_ECORRUPT),
                      "a log without damage is refused: %s", why);
        return rc;
    }
    check_recovery(model, &recovery);
    wal_recovery_deinit(&recovery);
    for (uint32_t i = 0; i < model->wanted_count && !small_has_failed(); i++) {
        uint32_t number = small_one_in(5) ? (uint32_t)small_draw(1, GROUP_COUNT - 1) : 0;
        if (model->acknowledged_count == model->write_count && small_one_in(3)) {
            compact(model, wal, number);
            check_read(model, wal, number);
        }
        if (submit(model, wal, number) < 0 || small_one_in(2))
            (void)!skein_sleep(skein_deadline_in(small_draw(0, SMALL_PICK(2, 20, 200) * MS_NS)));
    }
    wal_close(wal);
    skein_scope_join(&scope);
    wal_free(wal);
    return 0;
}

/* Crashes are counted in operations, so that a short window gets as many as a long wait. */
static uint64_t
on_operation(void *owner, const struct backend_op *op)
{
    struct model *model = owner;
    if (--model->operations_left == 0)
        sim_world_stop(model->host->world);
    return 0;
}

static void
on_end(struct sim_host *host, int result)
{
    sim_world_stop(host->world);
}

static void
live(struct model *model, bool is_last)
{
    struct sim_host *host = model->host;
    struct sim_disk_faults *faults = sim_disk_faults(host->disk);
    model->has_errors = !is_last && small_one_in(5);
    faults->write_error_per_mille = faults->sync_error_per_mille = model->has_errors ? 40 : 0;
    model->wanted_count = is_last ? 0 : WRITE_COUNT_MAX;
    model->operations_left = is_last ? UINT64_MAX : small_draw(1, SMALL_PICK(50, 150));
    sim_host_start(host);
    small_run_for(LIFE_NS_MAX);
    if (host->state != SIM_HOST_UP)
        return;
    if (is_last)
        small_fail(SMALL_STUCK, "the log does not open and close");
    sim_host_crash(host, !small_one_in(3));
}

void
small_log(struct sim_world *world)
{
    struct model *model = mem_zalloc(sizeof(*model));
    struct sim_host *host = model->host = sim_host_add(world, sim_disk_open(world));
    struct sim_disk_faults *faults = sim_disk_faults(host->disk);
    char path[256];
    host->main_fn = log_main;
    host->main_arg = faults->owner = model;
    host->on_exit = on_end;
    faults->delay = on_operation;
    faults->torn_per_mille = SMALL_PICK(0, 300, 800);
    for (uint32_t i = 0; i < LIFE_COUNT; i++)
        live(model, false);
    if (small_one_in(3))
        model->is_damaged = sim_disk_flip_bit(host->disk, path, sizeof(path));
    else if (small_one_in(4))
        model->is_damaged = sim_disk_misdirect(host->disk, path, sizeof(path));
    live(model, true);
    mem_free(model);
}
