/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: backups, restores and the recovery of a lost quorum report what is on the disk, are durable
 * when they return, and leave nothing behind when they fail (docs/design/0010, 0023).
 */
#include "sim/cases/cases.h"

#include "base/crc32c.h"
#include "disk/smallfile.h"
#include "disk/wal/wal_int.h"
#include "replica/control.h"
#include "replica/membership/cluster_id.h"
#include "replica/recovery/quorum_rescue.h"
#include "replica/snapshot/backup.h"

#define GROUP_COUNT 3
#define FILE_BYTES 536576 /* of the test machine */
#define BACKUP "/test/backup"

static int
save(struct test_cluster *cluster, uint64_t deadline_ns)
{
    return replica_backup_save(case_replica(cluster, 1), BACKUP, deadline_ns, case_why);
}

/* Group N gets N + 1 writes. */
static void
write_groups(struct test_cluster *cluster)
{
    cluster->group_count = GROUP_COUNT;
    case_start_all(cluster);
    for (cluster->group = 0; cluster->group < GROUP_COUNT; cluster->group++)
        test_write_ids(cluster, 1, 0, cluster->group + 1);
    cluster->group = 0;
}

static void
expect_groups(struct test_cluster *cluster)
{
    case_start(cluster, 1);
    case_sleep(100);
    for (uint32_t group = 0; group < GROUP_COUNT; group++) {
        const struct test_machine *machine =
            replica_machine(replica_group(case_replica(cluster, 1), group));
        skein_assert(machine->total == group + 1);
    }
}

struct progress {
    uint64_t verified_bytes, restored_bytes, all_bytes;
};

static void
on_progress(void *owner, const char *what, uint64_t done_bytes, uint64_t all_bytes)
{
    struct progress *progress = owner;
    uint64_t *done =
        strcmp(what, "verified") == 0 ? &progress->verified_bytes : &progress->restored_bytes;
    skein_assert(done_bytes > *done && done_bytes <= all_bytes);
    *done = done_bytes;
    progress->all_bytes = all_bytes;
}

static void
save_and_restore(struct test_cluster *cluster)
{
    struct progress seen = {0};
    const struct backup_progress progress = {on_progress, &seen};
    const struct backup_restore restore = {BACKUP, "/test/1", "test", 1, &progress};
    struct checkpoint_info info;
    uint32_t group_count;
    write_groups(cluster);
    skein_assert(save(cluster, SKEIN_NEVER) == 0);
    CASE_DURABLE(BACKUP);
    /* The files are still new enough for a second one. */
    skein_assert(save(cluster, SKEIN_NEVER) == 0 && test_status(cluster, 1).checkpoints_taken == 1);
    const struct host *host = case_replica(cluster, 1)->host;
    skein_assert(host->checkpoints.backups_open == 0 && host->requests.local_count == 0);
    struct replica_status before = test_status(cluster, 1);
    test_stop(cluster, 1);
    test_empty(cluster, 1);
    case_why[0] = '\0';
    skein_assert(backup_restore(&restore, &info, &group_count, case_why) == 0 && !case_why[0]);
    CASE_DURABLE("/test/1");
    skein_assert(group_count == GROUP_COUNT && info.snapshot.index == before.raft.applied);
    skein_assert(seen.all_bytes == CHECKPOINT_SET_HEAD_BYTES + GROUP_COUNT * FILE_BYTES);
    CASE_IN(seen.verified_bytes, seen.all_bytes / 100 * 95, seen.all_bytes);
    CASE_IN(seen.restored_bytes, seen.all_bytes / 100 * 95, seen.all_bytes);
    expect_groups(cluster);
    skein_assert(memcmp(test_status(cluster, 1).cluster_id, before.cluster_id, 16) != 0);
}

/* Log time that is ahead is set back only on request. */
static void
restore_resets_clock(struct test_cluster *cluster)
{
    struct checkpoint_info info;
    uint32_t group_count;
    test_write_ids(cluster, case_start_all(cluster), 0, 1);
    skein_assert(save(cluster, SKEIN_NEVER) == 0);
    uint64_t time_ms = test_status(cluster, 1).log_time_ms;
    for (uint32_t i = 0; i < 3; i++) {
        const struct backup_restore restore = {BACKUP, "/test/1", "test", 1,
                                               .resets_clock = i != 1};
        test_stop(cluster, 1);
        test_empty(cluster, 1);
        case_state.host->wall_offset_ns -= i == 1 ? (int64_t)(100 * SIM_SECOND) : 0;
        skein_assert(backup_restore(&restore, &info, &group_count, case_why) == 0);
        skein_assert(!test_exists("/test/1/groups"));
        case_start(cluster, 1);
        CASE_IN(time_ms - test_status(cluster, 1).log_time_ms, i == 2 ? 99000 : 0,
                i == 2 ? 100000 : 0);
    }
}

static void
save_in_fiber(void *cluster)
{
    skein_assert(save(cluster, SKEIN_NEVER) == 0);
}

static void
save_too_late(void *cluster)
{
    case_sleep(1);
    char why[512];
    skein_assert(replica_backup_save(case_replica(cluster, 1), "/test/late", SKEIN_NEVER, why) ==
                 -SKEIN_ECLOSED);
    CASE_HAS(why, "this node is stopping");
}

static void
save_fails(struct test_cluster *cluster)
{
    static const struct {
        enum backend_op_kind kind;
        const char *word;
    } faults[] = {{BACKEND_OPEN, "backup"}, {BACKEND_WRITE, "backup"},  {BACKEND_SYNC, "backup"},
                  {BACKEND_READ, "/2/"},    {BACKEND_RENAME, "backup"}, {BACKEND_OPEN, "/2/"},
                  {BACKEND_STAT, "/2/"}};
    struct skein_scope scope;
    write_groups(cluster);
    skein_assert(save(cluster, SKEIN_NEVER) == 0);
    test_remove(BACKUP);
    for (size_t i = 0; i < BASE_COUNT_OF(faults); i++) {
        case_break(faults[i].kind, faults[i].word, -EIO);
        skein_assert(save(cluster, SKEIN_NEVER) == -EIO);
        CASE_HAS(case_why, "the backup /test/backup");
        case_break(faults[i].kind, "", 0);
        skein_assert(!test_exists(BACKUP) && !test_exists(BACKUP ".part"));
        skein_assert(case_replica(cluster, 1)->host->checkpoints.backups_open == 0);
    }
    sim_disk_faults(case_state.host->disk)->slow_factor = 100;
    skein_assert(save(cluster, skein_deadline_in(20 * SIM_MS)) == -SKEIN_ETIMEDOUT);
    /* A stop waits for the backup in flight, and admits no other. */
    skein_scope_init(&scope);
    skein_assert(skein_spawn(&scope, "save", save_in_fiber, cluster, SKEIN_STACK_LARGE) == 0);
    case_sleep(20);
    skein_assert(skein_spawn(&scope, "late", save_too_late, cluster, SKEIN_STACK_LARGE) == 0);
    uint64_t begun_ms = case_now_ms();
    test_stop(cluster, 1);
    CASE_IN(case_now_ms() - begun_ms, 2, 1000);
    skein_scope_join(&scope);
    skein_assert(test_exists(BACKUP));
}

/* A claim waits for the checkpoint in flight, and keeps later ones back. */
static void
claims(struct test_cluster *cluster)
{
    struct replica_backup_file file;
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    replica_want_checkpoint(replica);
    case_sleep(1);
    skein_assert(replica_backup_claim(replica, skein_now_ns()) == -SKEIN_ETIMEDOUT);
    skein_assert(replica_backup_claim(replica, skein_deadline_in(SIM_SECOND)) == 0);
    skein_assert(replica->counters.checkpoints_taken == 1);
    skein_assert(replica_backup_claim(replica, skein_deadline_in(SIM_MS)) == -SKEIN_ETIMEDOUT);
    replica_want_checkpoint(replica);
    test_write_ids(cluster, 1, 0, 2);
    case_sleep(100);
    uint64_t index = replica->applied_index;
    skein_assert(replica->counters.checkpoints_taken == 1 && replica_backup_begin(replica) == 0);
    test_write_ids(cluster, 1, 2, 4);
    skein_assert(replica_backup_finish(replica, SKEIN_NEVER, &file) == 0);
    skein_assert(file.index == index && file.bytes == FILE_BYTES);
    replica_backup_close(replica, &file);
    case_break(BACKEND_WRITE, ".skc", -ENOSPC);
    skein_assert(replica_backup_begin(replica) == 0);
    skein_assert(replica_backup_finish(replica, SKEIN_NEVER, &file) == -ENOSPC);
    case_break(BACKEND_WRITE, "", 0);
    skein_assert(case_file_count("/test/1", ".tmp") == 0);
    replica_backup_unclaim(replica);
    case_sleep(100);
    skein_assert(replica->counters.checkpoints_taken == 3 && replica->checkpoint.failure == 0);
    skein_assert(test_log_count("no checkpoint can be written") == 1);
    skein_assert(test_log_count("checkpoints succeed again") == 1);
}

static void
write_small_file(void *arg)
{
    skein_assert(smallfile_write("/test", "small", "SKEINTST", 1, "x", 1) == -SKEIN_ECANCELED);
}

/* A stop cancels the fibers that write files, and they still remove what they have begun. */
static void
cancelled_writes(struct test_cluster *cluster)
{
    struct skein_scope scope;
    replica_want_checkpoint(case_replica(cluster, case_start_all(cluster)));
    case_delay(BACKEND_WRITE, ".tmp", 50);
    skein_scope_init(&scope);
    skein_assert(skein_spawn(&scope, "write", write_small_file, NULL, SKEIN_STACK_LARGE) == 0);
    case_sleep(10);
    skein_assert(case_file_count("/test", ".tmp") == 1 && case_file_count("/test/1", ".tmp") == 1);
    skein_scope_cancel(&scope);
    test_stop(cluster, 1);
    skein_scope_join(&scope);
    skein_assert(case_file_count("/test/1", ".tmp") == 0);
    skein_assert(case_file_count("/test", ".tmp") == 0);
}

/* It sets a field in the head of the backup, and keeps the checksum right. */
static void
forge_head(uint32_t at, uint32_t value)
{
    uint8_t head[CHECKPOINT_SET_HEAD_BYTES];
    int handle = skein_file_open(BACKUP, SKEIN_FILE_RDWR, 0);
    skein_assert(handle >= 0 && skein_file_pread(handle, head, sizeof head, 0) == sizeof head);
    wire_store(head + at, value, 4);
    wire_store(head, crc32c(0, head + 4, sizeof head - 4), 4);
    skein_assert(skein_file_pwrite(handle, head, sizeof head, 0, 0) == 0);
    skein_close(handle);
}

static void
expect_refused(int code, const char *text)
{
    const struct backup_restore restore = {BACKUP, "/test/new", "test", 1};
    struct checkpoint_info info;
    uint32_t group_count = 9;
    skein_assert(backup_restore(&restore, &info, &group_count, case_why) == code);
    CASE_HAS(case_why, text);
    skein_assert(group_count == 0 && !test_exists("/test/new"));
    test_copy("/test/good", BACKUP);
}

static void
damaged_backups(struct test_cluster *cluster)
{
    write_groups(cluster);
    skein_assert(save(cluster, SKEIN_NEVER) == 0);
    test_copy(BACKUP, "/test/good");
    test_flip(BACKUP, 100);
    expect_refused(-SKEIN_ECORRUPT, "the head's checksum does not match");
    forge_head(12, 2);
    expect_refused(-SKEIN_EFORMAT, "has format version 2");
    forge_head(16, GROUP_COUNT - 1);
    expect_refused(-SKEIN_ECORRUPT, "not as long as the file");
    forge_head(16, CHECKPOINT_SET_MAX + 1);
    expect_refused(-SKEIN_ECORRUPT, "not as long as the file");
    test_flip(BACKUP, CHECKPOINT_SET_HEAD_BYTES + 2 * FILE_BYTES + 100);
    expect_refused(-SKEIN_ECORRUPT, "at byte 1077248: the header's checksum");
    test_flip(BACKUP, CHECKPOINT_SET_HEAD_BYTES + 2 * FILE_BYTES - 100);
    expect_refused(-SKEIN_ECORRUPT, "at byte 1073152: checksum does not match");
}

static int
save_never(void *machine, struct replica_sink *sink)
{
    return -SKEIN_ENOMEM;
}

static int
read_total(void *out_total, const struct checkpoint_info *info, struct checkpoint_reader *reader)
{
    skein_assert(info->time_ms == 77 && info->snapshot.index == 1 && info->cluster[0] == 1);
    return out_total ? checkpoint_read(reader, out_total, 8) : -SKEIN_ENOMEM;
}

/* As an import does it. */
static void
from_a_state(struct test_cluster *cluster)
{
    static struct test_machine machines[GROUP_COUNT] = {{.total = 1}, {.total = 2}, {.total = 3}};
    static const uint8_t id[16] = {1};
    void *each[] = {machines, machines + 1, machines + 2};
    struct replica_machine_ops failing = test_machine_ops;
    struct backup_state state = {&test_machine_ops, each, GROUP_COUNT, 1, 77};
    struct backup_restore restore = {NULL, "/test/1", "test", 1};
    uint64_t total = 0;
    cluster->group_count = GROUP_COUNT;
    case_why[0] = '\0';
    skein_assert(backup_create(&restore, &state, case_why) == 0 && !case_why[0]);
    CASE_DURABLE("/test/1");
    skein_assert(backup_create(&restore, &state, case_why) == -SKEIN_EEXIST);
    skein_assert(backup_found_empty(&restore, 1, case_why) == -SKEIN_EEXIST);
    expect_groups(cluster);

    state.group_count = 1;
    skein_assert(backup_write(BACKUP, &state, id, case_why) == 0 && !test_exists(BACKUP ".parts"));
    CASE_DURABLE(BACKUP);
    skein_assert(backup_read_state(BACKUP, read_total, &total, case_why) == 0 && total == 1);
    skein_assert(!case_why[0]);
    skein_assert(backup_read_state(BACKUP, read_total, NULL, case_why) == -SKEIN_ENOMEM);
    CASE_HAS(case_why, BACKUP ": ");
    skein_assert(backup_write("/none/backup", &state, id, case_why) == -ENOENT);
    CASE_HAS(case_why, "cannot create /none/backup.parts");
    case_break(BACKEND_RENAME, ".skc.tmp", -EIO);
    skein_assert(backup_write("/test/other", &state, id, case_why) == -EIO);
    case_break(BACKEND_RENAME, "", 0);
    skein_assert(skein_file_mkdir("/test/taken", 0700) == 0);
    skein_assert(skein_file_mkdir("/test/taken/inside", 0700) == 0);
    skein_assert(backup_write("/test/taken", &state, id, case_why) < 0);
    CASE_HAS(case_why, "cannot write the backup /test/taken");
    skein_assert(!test_exists("/test/other.parts") && !test_exists("/test/taken.parts"));
    failing.snapshot_save = save_never;
    state.ops = &failing;
    skein_assert(backup_write("/test/other", &state, id, case_why) == -SKEIN_ENOMEM);
    skein_assert(!test_exists("/test/other") && !test_exists("/test/other.parts"));
    restore.data_dir = "/test/other";
    skein_assert(backup_create(&restore, &state, case_why) == -SKEIN_ENOMEM);
    CASE_HAS(case_why, "cannot write the state to /test/other");
    skein_assert(case_file_count("/test/other", "") == 0);
    case_break(BACKEND_WRITE, "identity", -ENOSPC);
    skein_assert(backup_found_empty(&restore, 1, case_why) == -ENOSPC);
    CASE_HAS(case_why, "cannot write the identity in /test/other");
}

/* Only a node's own files make a directory unfit. */
static void
target_directories(struct test_cluster *cluster)
{
    static const char *const names[] = {
        "identity",   "identity.damaged", "wal",        "groups",       "checkpoint-1",
        "repair",     "machine",          "recovery",   "table",        "partitions",
        "lost+found", "wallet",           "checkpoint", "identity-card"};
    const struct backup_restore restore = {NULL, "/test/1", "test", 1};
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++) {
        skein_assert(skein_file_make_path(case_path(1, names[i]), 0700) == 0);
        case_why[0] = '\0';
        skein_assert(backup_found_empty(&restore, 1, case_why) == (i < 10 ? -SKEIN_EEXIST : 0));
        skein_assert(i < 10 ? strstr(case_why, names[i]) != NULL : !case_why[0]);
        test_remove("/test/1");
    }
}

static void
set_total(uint8_t *head, uint64_t time_ms)
{
    CASE_IN(skein_wall_ns() / SIM_MS - time_ms, 0, 100);
    wire_store(head, 77, 8);
}

/* A backup on a follower has all that was acknowledged, or fails. The restored cluster has the
 * registry but not the members, and its machine hears that the clock was set back. */
static void
backup_of_a_follower(struct test_cluster *cluster)
{
    const struct registry_update update = {REGISTRY_PUT, bytes_borrow("k", 1)};
    const struct backup_restore restore = {BACKUP, "/test/1", "test", 1, NULL, true, set_total};
    struct replica_member members[RAFT_MEMBERS_MAX];
    struct checkpoint_info info;
    struct bytes value;
    uint32_t group_count;
    case_start_led_by(cluster, 2);
    test_change(cluster, REPLICA_DEMOTE, TEST_NODES(1));
    skein_assert(control_update(case_replica(cluster, 2), &update, SKEIN_NEVER) == 0);
    case_mute(2);
    test_write_ids(cluster, 2, 0, 3);
    skein_assert(save(cluster, skein_deadline_in(100 * SIM_MS)) == -SKEIN_ENOLEADER);
    case_mute(0);
    skein_assert(save(cluster, SKEIN_NEVER) == 0);
    test_stop_all(cluster);
    test_empty(cluster, 1);
    case_state.host->wall_offset_ns -= (int64_t)(100 * SIM_SECOND);
    skein_assert(backup_restore(&restore, &info, &group_count, case_why) == 0);
    cluster->founder_count = 1;
    case_start(cluster, 1);
    const struct replica *restored = case_replica(cluster, 1);
    skein_assert(test_machine(cluster, 1)->total == 77 && test_machine(cluster, 1)->seen[2] == 1);
    skein_assert(replica_members(restored, members) == 1 && members->roles == RAFT_VOTER);
    skein_assert(registry_get(control_registry(restored), "k", &value));
    bytes_unref(&value);
    skein_assert(cluster_id_is_set(test_status(cluster, 1).cluster_id));
}

/* ---- a lost quorum ---- */

static struct rescue_report report;

static int
rescue(struct test_cluster *cluster, bool confirmed, uint32_t steps_max)
{
    const struct rescue_options options = {"/test/1", cluster->machine_ops, cluster, confirmed,
                                           steps_max};
    rescue_report_deinit(&report);
    snprintf(case_why, sizeof case_why, "junk");
    int rc = rescue_run(&options, &report, case_why);
    skein_assert(rc == 0 ? !case_why[0] : case_why[0] && !strstr(case_why, "junk"));
    return rc;
}

static void
recovery_reports(struct test_cluster *cluster)
{
    struct replica_status known[GROUP_COUNT];
    write_groups(cluster);
    case_checkpoint(cluster, 1);
    case_sleep(1500);
    test_cut(cluster, 2);
    test_cut(cluster, 3);
    case_sleep(CASE_TICK_MS);
    for (uint32_t group = 0; group < GROUP_COUNT; group++)
        replica_status(replica_group(case_replica(cluster, 1), group), &known[group]);
    test_cut(cluster, 1);
    skein_assert(rescue(cluster, false, 0) == 0 && !test_exists("/test/1/recovery"));
    skein_assert(report.node == 1 && report.state == BOOTSTRAP_MEMBER && report.config.count == 3);
    skein_assert(report.group_count == GROUP_COUNT && !report.damage[0] && !report.finished);
    skein_assert(!strcmp(report.cluster_name, "test") &&
                 !memcmp(report.cluster, known->cluster_id, 16));
    for (uint32_t i = 0; i < GROUP_COUNT; i++) {
        const struct rescue_group *group = &report.groups[i];
        const struct raft_status *raft = &known[i].raft;
        skein_assert(group->term == raft->hard_state.term && group->promised_index == 0);
        skein_assert(group->vote_node == replica_raft_node(raft->hard_state.vote));
        skein_assert(group->last_index == raft->last_index && group->last_term == raft->last_term);
        skein_assert(group->commit_index == raft->hard_state.commit);
        skein_assert(group->checkpoint_index == known[i].checkpoint_index);
    }
    /* One that was cut off keeps the node from starting, until it is finished. */
    skein_assert(rescue(cluster, true, 2) == -SKEIN_ECANCELED);
    CASE_DURABLE("/test/1/recovery");
    skein_assert(case_try_start(cluster, 1) == -SKEIN_EIDENTITY);
    CASE_HAS(case_why, "skein cluster recover --data /test/1 --accept-loss");
    skein_assert(rescue(cluster, false, 0) == -SKEIN_EIDENTITY);
    skein_assert(rescue(cluster, true, 0) == 0 && report.finished && report.node == 1);
    CASE_DURABLE("/test/1");
    skein_assert(!strcmp(report.cluster_name, "test") &&
                 test_exists(case_path(1, report.former_dir)));
    expect_groups(cluster);
    skein_assert(memcmp(test_status(cluster, 1).cluster_id, report.new_cluster, 16) == 0);
    rescue_report_deinit(&report);
}

/* What an interrupted recovery had prepared is discarded, but no deeper tree than it makes. */
static void
recovery_begins_again(struct test_cluster *cluster)
{
    write_groups(cluster);
    test_stop(cluster, 1);
    skein_assert(skein_file_make_path("/test/1/recovery/groups/1/table/foreign", 0700) == 0);
    skein_assert(skein_file_store("/test/1/recovery/groups/1/table/data", "", 0, 0600) == 0);
    skein_assert(rescue(cluster, true, 0) < 0);
    CASE_HAS(case_why, "cannot remove /test/1/recovery");
    test_remove("/test/1/recovery/groups/1/table/foreign");
    skein_assert(rescue(cluster, true, 0) == 0 && !test_exists("/test/1/groups/1/table"));
    expect_groups(cluster);
    skein_assert(memcmp(test_status(cluster, 1).cluster_id, report.new_cluster, 16) == 0);
    /* The start of a second recovery is not taken for the end of the first. */
    test_stop(cluster, 1);
    skein_assert(skein_file_make_path("/test/1/recovery/groups", 0700) == 0);
    skein_assert(rescue(cluster, true, 0) == 0 && !report.finished);
    rescue_report_deinit(&report);
}

static int
open_nothing(void **out_machine, const char *dir, void *config)
{
    return -SKEIN_ENOMEM;
}

static void
recovery_of_damage(struct test_cluster *cluster)
{
    char checkpoint[512];
    case_start_all(cluster);
    test_write_ids(cluster, 1, 0, 3);
    case_await(cluster, case_has_caught_up, 1);
    case_checkpoint(cluster, 1);
    snprintf(checkpoint, sizeof checkpoint, "%s", case_checkpoint_path(cluster, 1));
    test_stop(cluster, 1);
    case_start_all(cluster);
    for (uint32_t id = 3; id < 9; id++, case_sleep(10))
        skein_assert(test_write(cluster, 1, id) == 0);
    struct replica_status known = test_status(cluster, 1);
    char segment[32];
    snprintf(segment, sizeof segment, "wal/%08u.wal",
             case_replica(cluster, 1)->host->wal->first_own);
    test_cut(cluster, 1);
    test_copy("/test/1", "/test/good");

    test_flip(case_path(1, segment), 2 * 4096 + 100);
    skein_assert(rescue(cluster, false, 0) == 0);
    CASE_HAS(report.damage, ".wal is damaged at byte 8192");
    skein_assert(report.groups->promised_index == known.raft.last_index);
    skein_assert(report.groups->last_index < known.raft.last_index);
    /* A start gives the damaged part up, and the promise stays until peers have repaired it. */
    test_stop_all(cluster);
    case_start(cluster, 1);
    skein_assert(test_status(cluster, 1).repairing && !replica_is_intact(case_replica(cluster, 1)));
    test_stop(cluster, 1);
    skein_assert(rescue(cluster, false, 0) == 0 && !report.damage[0]);
    skein_assert(report.groups->promised_index == known.raft.last_index);
    test_copy("/test/1/repair", "/test/repair");
    case_start_all(cluster);
    skein_assert(test_status(cluster, 1).repairs == 1 && !test_exists("/test/1/repair"));
    skein_assert(case_file_count("/test/1/wal", ".damaged") == 0);
    test_stop_all(cluster);
    /* A promise that the log has kept is not reported. */
    test_copy("/test/repair", "/test/1/repair");
    skein_assert(rescue(cluster, false, 0) == 0 && report.groups->promised_index == 0);

    test_copy("/test/good", "/test/1");
    test_remove("/test/1/wal");
    skein_assert(rescue(cluster, false, 0) == 0 &&
                 report.groups->last_index == known.checkpoint_index);
    CASE_HAS(report.damage, "/test/1/wal: the log is gone");
    cluster->machine_ops->snapshot_save = save_never;
    skein_assert(rescue(cluster, true, 0) == -SKEIN_ENOMEM);
    skein_assert(case_file_count("/test/1/recovery", "") == 0);
    test_copy("/test/good", "/test/1");
    test_remove(checkpoint);
    skein_assert(rescue(cluster, false, 0) == -SKEIN_ECORRUPT);
    CASE_HAS(case_why, "a checkpoint file or the table is missing");
    cluster->machine_ops->open = open_nothing;
    skein_assert(rescue(cluster, false, 0) == -SKEIN_ENOMEM);
    CASE_HAS(case_why, skein_error_text(-SKEIN_ENOMEM));
    cluster->machine_ops->name = "other";
    skein_assert(rescue(cluster, false, 0) == -SKEIN_EIDENTITY);
    rescue_report_deinit(&report);
}

static void
tune_witness(struct replica_options *options)
{
    options->witness = options->node == 1;
}

static void
nothing_to_recover(struct test_cluster *cluster)
{
    struct replica_backup_file file;
    case_state.tune = tune_witness;
    case_start(cluster, 1);
    test_stop(cluster, 1);
    skein_assert(rescue(cluster, true, 0) == -SKEIN_ENOTFOUND);
    CASE_HAS(case_why, "never was in a cluster");
    case_start_all(cluster);
    skein_assert(replica_backup(case_replica(cluster, 1), SKEIN_NEVER, &file) == -EOPNOTSUPP);
    skein_assert(replica_backup_claim(case_replica(cluster, 1), SKEIN_NEVER) == -EOPNOTSUPP);
    test_stop(cluster, 1);
    skein_assert(rescue(cluster, true, 0) == -SKEIN_ENOTFOUND);
    CASE_HAS(case_why, "belongs to a witness");
    /* Quarantined, it comes back as a witness. */
    test_remove("/test/1/wal");
    case_start(cluster, 1);
    skein_assert(witness_is_self(case_replica(cluster, 1)));
}

/* The log says that more was committed than it holds. */
static void
commit_beyond_the_log(struct test_cluster *cluster)
{
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    struct wal_options options = replica->host->wal->options;
    struct wal_recovery recovery;
    struct skein_scope scope;
    struct wal *wal;
    test_write_ids(cluster, 1, 0, 3);
    struct raft_hard_state hard_state = test_status(cluster, 1).raft.hard_state;
    test_cut(cluster, 1);
    options.dir = "/test/1/wal";
    hard_state.commit = 1000;
    skein_scope_init(&scope);
    skein_assert(wal_open(&wal, &options, &scope, &recovery, case_why) == 0);
    wal_recovery_deinit(&recovery);
    skein_assert(wal_write_now(wal, (struct wal_write){.hard_state = &hard_state}) == 0);
    wal_close(wal);
    skein_scope_join(&scope);
    wal_free(wal);
    skein_assert(case_try_start(cluster, 1) == -SKEIN_ECORRUPT);
    CASE_HAS(case_why, "/test/1/wal: log and checkpoint contradict each other");
    skein_assert(rescue(cluster, false, 0) == 0 && report.groups->promised_index == 1000);
    rescue_report_deinit(&report);
}

static void
damage_once(void *is_done, const char *what, uint64_t done_bytes, uint64_t all_bytes)
{
    if (strcmp(what, "restored") != 0 || *(bool *)is_done)
        return;
    *(bool *)is_done = true;
    test_flip(BACKUP, all_bytes - FILE_BYTES / 2);
}

/* A restore that fails says where, and leaves neither an identity nor half a checkpoint. */
static void
restore_fails(struct test_cluster *cluster)
{
    static const struct {
        enum backend_op_kind kind;
        const char *word, *text;
    } faults[] = {{BACKEND_WRITE, "identity", "cannot write the identity in /test/new"},
                  {BACKEND_MKDIR, "new/groups", "cannot write the restored state to /test/new"},
                  {BACKEND_MKDIR, "new/groups/2", "cannot write the restored state to /test/new"},
                  {BACKEND_OPEN, "new/groups/1/", "cannot write the restored state to /test/new"},
                  {BACKEND_WRITE, "new/check", "cannot write the restored state to /test/new"},
                  {BACKEND_RENAME, "new/check", "cannot write the restored state to /test/new"},
                  {BACKEND_SYNC, "new/groups", "cannot write the restored state to /test/new"},
                  {BACKEND_MKDIR, "/test/new", "/test/new"},
                  {BACKEND_STAT, BACKUP, BACKUP},
                  {BACKEND_READ, BACKUP, BACKUP}};
    bool is_damaged = false;
    const struct backup_progress progress = {damage_once, &is_damaged};
    struct backup_restore restore = {BACKUP, "/test/new", "test", 1};
    struct checkpoint_info info;
    uint32_t group_count;
    write_groups(cluster);
    skein_assert(save(cluster, SKEIN_NEVER) == 0);
    test_stop(cluster, 1);
    for (size_t i = 0; i < BASE_COUNT_OF(faults); i++) {
        case_why[0] = '\0';
        case_break(faults[i].kind, faults[i].word, -EIO);
        skein_assert(backup_restore(&restore, &info, &group_count, case_why) == -EIO);
        case_break(faults[i].kind, "", 0);
        CASE_HAS(case_why, faults[i].text);
        if (!test_exists("/test/new"))
            continue;
        skein_assert(!test_exists("/test/new/identity") && !case_file_count("/test/new", ".tmp"));
        test_remove("/test/new");
    }
    /* It was intact when it was verified. */
    restore.progress = &progress;
    case_why[0] = '\0';
    skein_assert(backup_restore(&restore, &info, &group_count, case_why) == -SKEIN_ECORRUPT);
    CASE_HAS(case_why, BACKUP " is damaged at byte");
    skein_assert(!test_exists("/test/new/identity") && !case_file_count("/test/new/groups/2", ""));
}

static void
tune_transactions(struct replica_options *options)
{
    struct test_cluster *cluster = options->machine_config;
    cluster->machine_ops[options->node - 1].txn_edition = 1;
}

static const struct txn_locks *
locks_of(struct test_cluster *cluster, uint32_t node, uint32_t group)
{
    return &replica_group(case_replica(cluster, node), group)->sessions->locks;
}

/* A backup locks several groups for an instant, and the restored ones do not keep its locks. */
static void
backup_of_an_instant(struct test_cluster *cluster)
{
    const struct backup_restore restore = {BACKUP, "/test/1", "test", 1};
    struct checkpoint_info info;
    uint32_t group_count;
    case_state.tune = tune_transactions;
    test_write_ids(cluster, case_start_all(cluster), 0, 1);
    skein_assert(save(cluster, SKEIN_NEVER) == 0 && locks_of(cluster, 1, 0)->ticket_count == 0);
    test_stop(cluster, 1);
    test_empty(cluster, 1);
    write_groups(cluster);
    struct host *host = case_replica(cluster, 1)->host;
    case_break(BACKEND_STAT, "/2/", -EIO);
    skein_assert(save(cluster, SKEIN_NEVER) == -EIO && host->checkpoints.backups_open == 0);
    case_break(BACKEND_STAT, "", 0);
    skein_assert(save(cluster, SKEIN_NEVER) == 0 && locks_of(cluster, 1, 0)->ticket_count == 2);
    host->group_count = CHECKPOINT_SET_MAX + 1;
    skein_assert(save(cluster, SKEIN_NEVER) == -SKEIN_ETOOBIG);
    CASE_HAS(case_why, " groups at most, and there are ");
    /* The most groups pass that check, and get the next refusal. */
    host->group_count = CHECKPOINT_SET_MAX;
    host->stopping = true;
    skein_assert(save(cluster, SKEIN_NEVER) == -SKEIN_ECLOSED);
    host->stopping = false;
    host->group_count = GROUP_COUNT;
    test_stop(cluster, 1);
    test_empty(cluster, 1);
    skein_assert(backup_restore(&restore, &info, &group_count, case_why) == 0);
    expect_groups(cluster);
    for (uint32_t group = 0; group < GROUP_COUNT; group++)
        skein_assert(locks_of(cluster, 1, group)->record_count == 0);
}

static bool
loses_read_indexes(uint32_t from, uint32_t to, struct bytes message)
{
    return case_raft_count(message, RAFT_READ_INDEX) == 0;
}

/* A node that cannot catch up takes no locks, for which the writers would wait. */
static void
backup_of_a_laggard(struct test_cluster *cluster)
{
    case_state.tune = tune_transactions;
    cluster->group_count = 2;
    cluster->ranks[0] = REPLICA_RANK_MAX;
    case_start_all(cluster);
    case_sleep(3000);
    case_state.passes = loses_read_indexes;
    skein_assert(save(cluster, skein_deadline_in(SIM_SECOND)) == -SKEIN_ENOLEADER);
    skein_assert(locks_of(cluster, 2, 0)->ticket_count == 0);
}

/* The recovery of a partition is told its map and generation. A new cluster that is made from its
 * state gets the registry, and neither of those. */
static void
state_of_a_partition(struct test_cluster *cluster)
{
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    const struct backup_restore restore = {NULL, "/test/new", "test", 1};
    struct bytes value;
    for (const char *name = "ab"; *name; name++) {
        const struct registry_update update = {REGISTRY_PUT, bytes_borrow(name, 1)};
        skein_assert(control_update(replica, &update, SKEIN_NEVER) == 0);
    }
    skein_assert(fence_store_map(replica, 1, bytes_borrow("map", 3), SKEIN_NEVER) == 0);
    skein_assert(fence_raise(replica, 7, SKEIN_NEVER) == 0);
    const struct backup_state state = {&test_machine_ops,        &replica->machine, 1, 1, 77,
                                       control_registry(replica)};
    skein_assert(backup_create(&restore, &state, case_why) == 0);
    test_stop(cluster, 1);
    skein_assert(rescue(cluster, false, 0) == 0 && report.map_epoch == 1 && report.generation == 7);
    rescue_report_deinit(&report);

    test_copy("/test/new", "/test/1");
    replica = case_replica(cluster, case_start_all(cluster));
    skein_assert(fence_generation(replica) == 0 && fence_map(replica, NULL) == 0);
    skein_assert(registry_get(control_registry(replica), "b", &value));
    bytes_unref(&value);
}

CASE(save_and_restore, 1)
CASE(restore_resets_clock, 1)
CASE(save_fails, 1)
CASE(claims, 1)
CASE(cancelled_writes, 1)
CASE(damaged_backups, 1)
CASE(from_a_state, 1)
CASE(recovery_reports, 3)
CASE(recovery_of_damage, 3)
CASE(nothing_to_recover, 3)
CASE(commit_beyond_the_log, 1)
CASE(restore_fails, 1)
CASE(target_directories, 1)
CASE(backup_of_a_follower, 2)
CASE(recovery_begins_again, 1)
CASE(backup_of_an_instant, 1)
CASE(backup_of_a_laggard, 3)
CASE(state_of_a_partition, 1)

int
cases_tools(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_save_and_restore),
                                       cmocka_unit_test(test_restore_resets_clock),
                                       cmocka_unit_test(test_save_fails),
                                       cmocka_unit_test(test_claims),
                                       cmocka_unit_test(test_cancelled_writes),
                                       cmocka_unit_test(test_damaged_backups),
                                       cmocka_unit_test(test_from_a_state),
                                       cmocka_unit_test(test_recovery_reports),
                                       cmocka_unit_test(test_recovery_of_damage),
                                       cmocka_unit_test(test_nothing_to_recover),
                                       cmocka_unit_test(test_commit_beyond_the_log),
                                       cmocka_unit_test(test_restore_fails),
                                       cmocka_unit_test(test_target_directories),
                                       cmocka_unit_test(test_backup_of_a_follower),
                                       cmocka_unit_test(test_recovery_begins_again),
                                       cmocka_unit_test(test_backup_of_an_instant),
                                       cmocka_unit_test(test_backup_of_a_laggard),
                                       cmocka_unit_test(test_state_of_a_partition)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
