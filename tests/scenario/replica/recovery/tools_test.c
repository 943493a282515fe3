/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: backups, restores and the recovery of a lost quorum report what is on the disk, are durable
 * when they return, and leave nothing behind when they fail (docs/design/recovery.md).
 */
#include "tests/scenario/fixture/replicas.h"

#include "base/hash/crc32c.h"
#include "disk/smallfile.h"
#include "disk/wal/wal_int.h"
#include "replica/control.h"
#include "replica/membership/cluster_id.h"
#include "replica/recovery/quorum_rescue.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"

#define GROUP_COUNT 3
#define FILE_BYTES 536576 /* of the test machine */
#define BACKUP "/test/backup"

static int
save(struct test_cluster *cluster, uint64_t deadline_ns)
{
    return replica_backup_save(fixture_replica(cluster, 1), BACKUP, deadline_ns, fixture_why);
}

/* Group N gets N + 1 writes. */
static void
write_groups(struct test_cluster *cluster)
{
    cluster->group_count = GROUP_COUNT;
    fixture_start_all(cluster);
    for (cluster->group = 0; cluster->group < GROUP_COUNT; cluster->group++)
        test_write_ids(cluster, 1, 0, cluster->group + 1);
    cluster->group = 0;
}

static void
expect_groups(struct test_cluster *cluster)
{
    fixture_start(cluster, 1);
    sleep_ms(100);
    for (uint32_t group = 0; group < GROUP_COUNT; group++) {
        const struct test_machine *machine =
            replica_machine(replica_group(fixture_replica(cluster, 1), group));
        EXPECT(machine->total == group + 1);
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
    EXPECT(done_bytes > *done && done_bytes <= all_bytes);
    *done = done_bytes;
    progress->all_bytes = all_bytes;
}

REPLICA_SCENARIO(save_and_restore, 1)
{
    struct progress seen = {0};
    const struct backup_progress progress = {on_progress, &seen};
    const struct backup_restore restore = {BACKUP, "/test/1", "test", 1, &progress};
    struct checkpoint_info info;
    uint32_t group_count;
    write_groups(cluster);
    EXPECT(save(cluster, SKEIN_NEVER) == 0);
    EXPECT_DURABLE(BACKUP);
    /* The files are still new enough for a second one. */
    EXPECT(save(cluster, SKEIN_NEVER) == 0 && test_status(cluster, 1).checkpoints_taken == 1);
    const struct host *host = fixture_replica(cluster, 1)->host;
    EXPECT(host->checkpoints.backups_open == 0 && host->requests.local_count == 0);
    struct replica_status before = test_status(cluster, 1);
    test_stop(cluster, 1);
    test_empty(cluster, 1);
    fixture_why[0] = '\0';
    EXPECT(backup_restore(&restore, &info, &group_count, fixture_why) == 0 && !fixture_why[0]);
    EXPECT_DURABLE("/test/1");
    EXPECT(group_count == GROUP_COUNT && info.snapshot.index == before.raft.applied);
    EXPECT(seen.all_bytes == CHECKPOINT_SET_HEAD_BYTES + GROUP_COUNT * FILE_BYTES);
    EXPECT_IN(seen.verified_bytes, seen.all_bytes / 100 * 95, seen.all_bytes);
    EXPECT_IN(seen.restored_bytes, seen.all_bytes / 100 * 95, seen.all_bytes);
    expect_groups(cluster);
    EXPECT(memcmp(test_status(cluster, 1).cluster_id, before.cluster_id, 16) != 0);
}

static void
replace_backup(void *owner, const char *what, uint64_t done_bytes, uint64_t all_bytes)
{
    if (strcmp(what, "restored") == 0 && test_exists(BACKUP ".old"))
        EXPECT(skein_file_rename_durable(BACKUP ".old", BACKUP) == 0);
}

REPLICA_SCENARIO(restore_mixes_no_backups, 1)
{
    const struct backup_progress progress = {replace_backup};
    const struct backup_restore restore = {BACKUP, "/test/new", "test", 1, &progress};
    struct checkpoint_info info;
    uint32_t group_count;
    write_groups(cluster);
    EXPECT(save(cluster, SKEIN_NEVER) == 0);
    EXPECT(skein_file_rename_durable(BACKUP, BACKUP ".old") == 0);
    test_stop(cluster, 1);
    test_empty(cluster, 1);
    write_groups(cluster);
    EXPECT(save(cluster, SKEIN_NEVER) == 0);
    EXPECT(backup_restore(&restore, &info, &group_count, fixture_why) == -SKEIN_ESTALE);
    EXPECT_HAS(fixture_why, "was replaced");
    EXPECT(!test_exists("/test/new/identity"));
}

/* Log time that is ahead is set back only on request. */
REPLICA_SCENARIO(restore_resets_clock, 1)
{
    struct checkpoint_info info;
    uint32_t group_count;
    test_write_ids(cluster, fixture_start_all(cluster), 0, 1);
    EXPECT(save(cluster, SKEIN_NEVER) == 0);
    uint64_t time_ms = test_status(cluster, 1).log_time_ms;
    for (uint32_t i = 0; i < 3; i++) {
        const struct backup_restore restore = {BACKUP, "/test/1", "test", 1,
                                               .resets_clock = i != 1};
        test_stop(cluster, 1);
        test_empty(cluster, 1);
        fixture_host()->wall_offset_ns -= i == 1 ? (int64_t)(100 * SECOND_NS) : 0;
        EXPECT(backup_restore(&restore, &info, &group_count, fixture_why) == 0);
        EXPECT(!test_exists("/test/1/groups"));
        fixture_start(cluster, 1);
        EXPECT_IN(time_ms - test_status(cluster, 1).log_time_ms, i == 2 ? 99000 : 0,
                  i == 2 ? 100000 : 0);
    }
}

static void
save_in_fiber(void *cluster)
{
    EXPECT(save(cluster, SKEIN_NEVER) == 0);
}

static void
save_too_late(void *cluster)
{
    sleep_ms(1);
    char why[512];
    EXPECT(replica_backup_save(fixture_replica(cluster, 1), "/test/late", SKEIN_NEVER, why) ==
           -SKEIN_ECLOSED);
    EXPECT_HAS(why, "this node is stopping");
}

REPLICA_SCENARIO(save_fails, 1)
{
    static const struct {
        enum backend_op_kind kind;
        const char *word;
    } faults[] = {{BACKEND_OPEN, "backup"}, {BACKEND_WRITE, "backup"},  {BACKEND_SYNC, "backup"},
                  {BACKEND_READ, "/2/"},    {BACKEND_RENAME, "backup"}, {BACKEND_OPEN, "/2/"},
                  {BACKEND_STAT, "/2/"}};
    struct skein_scope scope;
    write_groups(cluster);
    EXPECT(save(cluster, SKEIN_NEVER) == 0);
    test_remove(BACKUP);
    for (size_t i = 0; i < BASE_COUNT_OF(faults); i++) {
        fixture_break(faults[i].kind, faults[i].word, -EIO);
        EXPECT(save(cluster, SKEIN_NEVER) == -EIO);
        EXPECT_HAS(fixture_why, "the backup /test/backup");
        fixture_break(faults[i].kind, "", 0);
        EXPECT(!test_exists(BACKUP) && !test_exists(BACKUP ".part"));
        EXPECT(fixture_replica(cluster, 1)->host->checkpoints.backups_open == 0);
    }
    sim_disk_faults(fixture_host()->disk)->slow_factor = 100;
    EXPECT(save(cluster, skein_deadline_in(20 * MS_NS)) == -SKEIN_ETIMEDOUT);
    /* A stop waits for the backup in flight, and admits no other. */
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "save", save_in_fiber, cluster, SKEIN_STACK_LARGE) == 0);
    sleep_ms(20);
    EXPECT(skein_spawn(&scope, "late", save_too_late, cluster, SKEIN_STACK_LARGE) == 0);
    uint64_t begun_ms = clock_ms();
    test_stop(cluster, 1);
    EXPECT_IN(clock_ms() - begun_ms, 2, 1000);
    skein_scope_join(&scope);
    EXPECT(test_exists(BACKUP));
}

struct overlap {
    struct test_cluster *cluster;
    int rc;
};

/* Once a call has reported success, the file must be a whole backup, and stay one. */
static void
save_and_verify(void *arg)
{
    struct overlap *overlap = arg;
    struct checkpoint_info info;
    uint32_t group_count;
    char why[512];
    overlap->rc =
        replica_backup_save(fixture_replica(overlap->cluster, 1), BACKUP, SKEIN_NEVER, why);
    if (overlap->rc < 0) {
        EXPECT_HAS(why, "another backup");
        return;
    }
    for (uint64_t end_ms = clock_ms() + 40; clock_ms() < end_ms; sleep_ms(1)) {
        struct skein_stat stat;
        EXPECT(skein_file_stat(BACKUP, &stat) == 0);
        EXPECT(stat.size_bytes == CHECKPOINT_SET_HEAD_BYTES + GROUP_COUNT * FILE_BYTES);
    }
    EXPECT(backup_verify(BACKUP, NULL, &info, &group_count, why) == 0);
}

/* Backups to one path do not share their temporary file, however they overlap. */
REPLICA_SCENARIO(saves_overlap, 1)
{
    unsigned refused_count = 0;
    write_groups(cluster);
    /* A file that a crash has left is reused, and may be longer than the backup. */
    int handle = skein_file_open(BACKUP ".part", SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
    EXPECT(handle >= 0 && skein_file_truncate(handle, 8 * FILE_BYTES) == 0);
    skein_close(handle);
    /* The second call thus opens the file before the first one renames it, and locks it after. */
    fixture_delay(BACKEND_LOCK, ".part", 20);
    for (uint64_t gap_ms = 0; gap_ms < 60; gap_ms += 5) {
        struct overlap first = {cluster}, second = {cluster};
        struct skein_scope scope;
        skein_scope_init(&scope);
        EXPECT(skein_spawn(&scope, "first", save_and_verify, &first, SKEIN_STACK_LARGE) == 0);
        sleep_ms(gap_ms);
        EXPECT(skein_spawn(&scope, "second", save_and_verify, &second, SKEIN_STACK_LARGE) == 0);
        skein_scope_join(&scope);
        EXPECT(first.rc == 0 || second.rc == 0);
        EXPECT(first.rc + second.rc == 0 || first.rc + second.rc == -SKEIN_EBUSY);
        EXPECT(!test_exists(BACKUP ".part"));
        refused_count += first.rc + second.rc != 0;
    }
    EXPECT(refused_count > 1);
}

/* A claim waits for the checkpoint in flight, and keeps later ones back. */
REPLICA_SCENARIO(claims, 1)
{
    struct replica_backup_file file;
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    replica_want_checkpoint(replica);
    sleep_ms(1);
    EXPECT(replica_backup_claim(replica, skein_now_ns()) == -SKEIN_ETIMEDOUT);
    EXPECT(replica_backup_claim(replica, skein_deadline_in(SECOND_NS)) == 0);
    EXPECT(replica->counters.checkpoints_taken == 1);
    EXPECT(replica_backup_claim(replica, skein_deadline_in(MS_NS)) == -SKEIN_ETIMEDOUT);
    replica_want_checkpoint(replica);
    test_write_ids(cluster, 1, 0, 2);
    sleep_ms(100);
    uint64_t index = replica->applied_index;
    EXPECT(replica->counters.checkpoints_taken == 1 && replica_backup_begin(replica) == 0);
    test_write_ids(cluster, 1, 2, 4);
    EXPECT(replica_backup_finish(replica, SKEIN_NEVER, &file) == 0);
    EXPECT(file.index == index && file.bytes == FILE_BYTES);
    replica_backup_close(replica, &file);
    fixture_break(BACKEND_WRITE, ".skc", -ENOSPC);
    EXPECT(replica_backup_begin(replica) == 0);
    EXPECT(replica_backup_finish(replica, SKEIN_NEVER, &file) == -ENOSPC);
    fixture_break(BACKEND_WRITE, "", 0);
    EXPECT(fixture_file_count("/test/1", ".tmp") == 0);
    replica_backup_unclaim(replica);
    sleep_ms(100);
    EXPECT(replica->counters.checkpoints_taken == 3 && replica->checkpoint.failure == 0);
    EXPECT(logged_count("no checkpoint can be written") == 1);
    EXPECT(logged_count("checkpoints succeed again") == 1);
}

static void
write_small_file(void *arg)
{
    EXPECT(smallfile_write("/test", "small", "SKEINTST", 1, "x", 1) == -SKEIN_ECANCELED);
}

/* A stop cancels the fibers that write files, and they still remove what they have begun. */
REPLICA_SCENARIO(cancelled_writes, 1)
{
    struct skein_scope scope;
    replica_want_checkpoint(fixture_replica(cluster, fixture_start_all(cluster)));
    fixture_delay(BACKEND_WRITE, ".tmp", 50);
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "write", write_small_file, NULL, SKEIN_STACK_LARGE) == 0);
    sleep_ms(10);
    EXPECT(fixture_file_count("/test", ".tmp") == 1 && fixture_file_count("/test/1", ".tmp") == 1);
    skein_scope_cancel(&scope);
    test_stop(cluster, 1);
    skein_scope_join(&scope);
    EXPECT(fixture_file_count("/test/1", ".tmp") == 0);
    EXPECT(fixture_file_count("/test", ".tmp") == 0);
}

/* It sets a field in the head of the backup, and keeps the checksum right. */
static void
forge_head(uint32_t at, uint32_t value)
{
    uint8_t head[CHECKPOINT_SET_HEAD_BYTES];
    int handle = skein_file_open(BACKUP, SKEIN_FILE_RDWR, 0);
    EXPECT(handle >= 0 && skein_file_pread(handle, head, sizeof head, 0) == sizeof head);
    wire_store(head + at, value, 4);
    wire_store(head, crc32c(0, head + 4, sizeof head - 4), 4);
    EXPECT(skein_file_pwrite(handle, head, sizeof head, 0, 0) == 0);
    skein_close(handle);
}

static void
expect_refused(int code, const char *text)
{
    const struct backup_restore restore = {BACKUP, "/test/new", "test", 1};
    struct checkpoint_info info;
    uint32_t group_count = 9;
    EXPECT(backup_restore(&restore, &info, &group_count, fixture_why) == code);
    EXPECT_HAS(fixture_why, text);
    EXPECT(group_count == 0 && !test_exists("/test/new"));
    test_copy("/test/good", BACKUP);
}

REPLICA_SCENARIO(damaged_backups, 1)
{
    write_groups(cluster);
    EXPECT(save(cluster, SKEIN_NEVER) == 0);
    test_copy(BACKUP, "/test/good");
    test_flip(BACKUP, 100);
    expect_refused(-SKEIN_ECORRUPT, "the head's checksum does not match");
    forge_head(12, 2);
    expect_refused(-SKEIN_EFORMAT, "has format version 2");
    forge_head(16, GROUP_COUNT - 1);
    expect_refused(-SKEIN_ECORRUPT, "do not add up");
    forge_head(16, CHECKPOINT_SET_MAX + 1);
    expect_refused(-SKEIN_ECORRUPT, "do not add up");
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
    EXPECT(info->time_ms == 77 && info->snapshot.index == 1 && info->cluster[0] == 1);
    return out_total ? checkpoint_read(reader, out_total, 8) : -SKEIN_ENOMEM;
}

/* As an import does it. */
REPLICA_SCENARIO(from_a_state, 1)
{
    static struct test_machine machines[GROUP_COUNT] = {{.total = 1}, {.total = 2}, {.total = 3}};
    static const uint8_t id[16] = {1};
    void *each[] = {machines, machines + 1, machines + 2};
    struct replica_machine_ops failing = test_machine_ops;
    struct backup_state state = {&test_machine_ops, each, GROUP_COUNT, 1, 77};
    struct backup_restore restore = {NULL, "/test/1", "test", 1};
    uint64_t total = 0;
    cluster->group_count = GROUP_COUNT;
    fixture_why[0] = '\0';
    EXPECT(backup_create(&restore, &state, fixture_why) == 0 && !fixture_why[0]);
    EXPECT_DURABLE("/test/1");
    EXPECT(backup_create(&restore, &state, fixture_why) == -SKEIN_EEXIST);
    EXPECT(backup_found_empty(&restore, 1, fixture_why) == -SKEIN_EEXIST);
    expect_groups(cluster);

    state.group_count = 1;
    EXPECT(backup_write(BACKUP, &state, id, fixture_why) == 0 && !test_exists(BACKUP ".part"));
    EXPECT_DURABLE(BACKUP);
    EXPECT(backup_read_state(BACKUP, read_total, &total, fixture_why) == 0 && total == 1);
    EXPECT(!fixture_why[0]);
    EXPECT(backup_read_state(BACKUP, read_total, NULL, fixture_why) == -SKEIN_ENOMEM);
    EXPECT_HAS(fixture_why, BACKUP ": ");
    EXPECT(backup_write("/none/backup", &state, id, fixture_why) == -ENOENT);
    EXPECT_HAS(fixture_why, "cannot create the backup /none/backup.part");
    fixture_break(BACKEND_RENAME, ".part", -EIO);
    EXPECT(backup_write("/test/other", &state, id, fixture_why) == -EIO);
    fixture_break(BACKEND_RENAME, "", 0);
    EXPECT(skein_file_mkdir("/test/taken", 0700) == 0);
    EXPECT(skein_file_mkdir("/test/taken/inside", 0700) == 0);
    EXPECT(backup_write("/test/taken", &state, id, fixture_why) < 0);
    EXPECT_HAS(fixture_why, "cannot write the backup /test/taken");
    EXPECT(!test_exists("/test/other.part") && !test_exists("/test/taken.part"));
    failing.snapshot_save = save_never;
    state.ops = &failing;
    EXPECT(backup_write("/test/other", &state, id, fixture_why) == -SKEIN_ENOMEM);
    EXPECT(!test_exists("/test/other") && !test_exists("/test/other.part"));
    restore.data_dir = "/test/other";
    EXPECT(backup_create(&restore, &state, fixture_why) == -SKEIN_ENOMEM);
    EXPECT_HAS(fixture_why, "cannot write the state to /test/other");
    EXPECT(fixture_file_count("/test/other", "") == 0);
    fixture_break(BACKEND_WRITE, "identity", -ENOSPC);
    EXPECT(backup_found_empty(&restore, 1, fixture_why) == -ENOSPC);
    EXPECT_HAS(fixture_why, "cannot write the identity in /test/other");
}

/* Only a node's own files make a directory unfit. */
REPLICA_SCENARIO(target_directories, 1)
{
    static const char *const names[] = {
        "identity",   "identity.damaged", "wal",        "groups",       "checkpoint-1",
        "repair",     "machine",          "recovery",   "table",        "partitions",
        "lost+found", "wallet",           "checkpoint", "identity-card"};
    const struct backup_restore restore = {NULL, "/test/1", "test", 1};
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++) {
        EXPECT(skein_file_make_path(fixture_path(1, names[i]), 0700) == 0);
        fixture_why[0] = '\0';
        EXPECT(backup_found_empty(&restore, 1, fixture_why) == (i < 10 ? -SKEIN_EEXIST : 0));
        EXPECT(i < 10 ? strstr(fixture_why, names[i]) != NULL : !fixture_why[0]);
        test_remove("/test/1");
    }
}

static void
set_total(uint8_t *head, uint64_t time_ms)
{
    EXPECT_IN(skein_wall_ns() / MS_NS - time_ms, 0, 100);
    wire_store(head, 77, 8);
}

/* A backup on a follower has all that was acknowledged, or fails. The restored cluster has the
 * registry but not the members, and its machine hears that the clock was set back. */
REPLICA_SCENARIO(backup_of_a_follower, 2)
{
    const struct registry_update update = {REGISTRY_PUT, bytes_borrow("k", 1)};
    const struct backup_restore restore = {BACKUP, "/test/1", "test", 1, NULL, true, set_total};
    struct replica_member members[RAFT_MEMBERS_MAX];
    struct checkpoint_info info;
    struct bytes value;
    uint32_t group_count;
    fixture_start_led_by(cluster, 2);
    test_change(cluster, REPLICA_DEMOTE, TEST_NODES(1));
    EXPECT(control_update(fixture_replica(cluster, 2), &update, SKEIN_NEVER) == 0);
    fixture_mute(2);
    test_write_ids(cluster, 2, 0, 3);
    EXPECT(save(cluster, skein_deadline_in(100 * MS_NS)) == -SKEIN_ENOLEADER);
    fixture_mute(0);
    EXPECT(save(cluster, SKEIN_NEVER) == 0);
    test_stop_all(cluster);
    test_empty(cluster, 1);
    fixture_host()->wall_offset_ns -= (int64_t)(100 * SECOND_NS);
    EXPECT(backup_restore(&restore, &info, &group_count, fixture_why) == 0);
    cluster->founder_count = 1;
    fixture_start(cluster, 1);
    const struct replica *restored = fixture_replica(cluster, 1);
    EXPECT(test_machine(cluster, 1)->total == 77 && test_machine(cluster, 1)->seen[2] == 1);
    EXPECT(replica_members(restored, members) == 1 && members->roles == RAFT_VOTER);
    EXPECT(registry_get(control_registry(restored), "k", &value));
    bytes_unref(&value);
    EXPECT(cluster_id_is_set(test_status(cluster, 1).cluster_id));
}

/* ---- a lost quorum ---- */

static struct rescue_report report;

static int
rescue(struct test_cluster *cluster, bool confirmed, uint32_t steps_max)
{
    const struct rescue_options options = {"/test/1", cluster->machine_ops, cluster, confirmed,
                                           steps_max};
    rescue_report_deinit(&report);
    snprintf(fixture_why, sizeof fixture_why, "junk");
    int rc = rescue_run(&options, &report, fixture_why);
    EXPECT(rc == 0 ? !fixture_why[0] : fixture_why[0] && !strstr(fixture_why, "junk"));
    return rc;
}

REPLICA_SCENARIO(recovery_reports, 3)
{
    struct replica_status known[GROUP_COUNT];
    write_groups(cluster);
    fixture_checkpoint(cluster, 1);
    sleep_ms(1500);
    test_cut(cluster, 2);
    test_cut(cluster, 3);
    sleep_ms(FIXTURE_TICK_MS);
    for (uint32_t group = 0; group < GROUP_COUNT; group++)
        replica_status(replica_group(fixture_replica(cluster, 1), group), &known[group]);
    test_cut(cluster, 1);
    EXPECT(rescue(cluster, false, 0) == 0 && !test_exists("/test/1/recovery"));
    EXPECT(report.node == 1 && report.state == BOOTSTRAP_MEMBER && report.config.count == 3);
    EXPECT(report.group_count == GROUP_COUNT && !report.damage[0] && !report.finished);
    EXPECT(!strcmp(report.cluster_name, "test") && !memcmp(report.cluster, known->cluster_id, 16));
    for (uint32_t i = 0; i < GROUP_COUNT; i++) {
        const struct rescue_group *group = &report.groups[i];
        const struct raft_status *raft = &known[i].raft;
        EXPECT(group->term == raft->hard_state.term && group->promised_index == 0);
        EXPECT(group->vote_node == replica_raft_node(raft->hard_state.vote));
        EXPECT(group->last_index == raft->last_index && group->last_term == raft->last_term);
        EXPECT(group->commit_index == raft->hard_state.commit);
        EXPECT(group->checkpoint_index == known[i].checkpoint_index);
    }
    /* One that was cut off keeps the node from starting, until it is finished. */
    EXPECT(rescue(cluster, true, 2) == -SKEIN_ECANCELED);
    EXPECT_DURABLE("/test/1/recovery");
    EXPECT(fixture_try_start(cluster, 1) == -SKEIN_EIDENTITY);
    EXPECT_HAS(fixture_why, "skein cluster recover --data /test/1 --accept-loss");
    EXPECT(rescue(cluster, false, 0) == -SKEIN_EIDENTITY);
    EXPECT(rescue(cluster, true, 0) == 0 && report.finished && report.node == 1);
    EXPECT_DURABLE("/test/1");
    EXPECT(!strcmp(report.cluster_name, "test") && test_exists(fixture_path(1, report.former_dir)));
    expect_groups(cluster);
    EXPECT(memcmp(test_status(cluster, 1).cluster_id, report.new_cluster, 16) == 0);
    rescue_report_deinit(&report);
}

/* What an interrupted recovery had prepared is discarded, but no deeper tree than it makes. */
REPLICA_SCENARIO(recovery_begins_again, 1)
{
    write_groups(cluster);
    test_stop(cluster, 1);
    EXPECT(skein_file_make_path("/test/1/recovery/groups/1/table/foreign", 0700) == 0);
    EXPECT(skein_file_store("/test/1/recovery/groups/1/table/data", "", 0, 0600) == 0);
    EXPECT(rescue(cluster, true, 0) < 0);
    EXPECT_HAS(fixture_why, "cannot remove /test/1/recovery");
    test_remove("/test/1/recovery/groups/1/table/foreign");
    EXPECT(rescue(cluster, true, 0) == 0 && !test_exists("/test/1/groups/1/table"));
    expect_groups(cluster);
    EXPECT(memcmp(test_status(cluster, 1).cluster_id, report.new_cluster, 16) == 0);
    /* The start of a second recovery is not taken for the end of the first. */
    test_stop(cluster, 1);
    EXPECT(skein_file_make_path("/test/1/recovery/groups", 0700) == 0);
    EXPECT(rescue(cluster, true, 0) == 0 && !report.finished);
    rescue_report_deinit(&report);
}

static int
open_nothing(void **out_machine, const char *dir, void *config)
{
    return -SKEIN_ENOMEM;
}

REPLICA_SCENARIO(recovery_of_damage, 3)
{
    char checkpoint[512];
    fixture_start_all(cluster);
    test_write_ids(cluster, 1, 0, 3);
    fixture_await(cluster, fixture_has_caught_up, 1);
    fixture_checkpoint(cluster, 1);
    snprintf(checkpoint, sizeof checkpoint, "%s", fixture_checkpoint_path(cluster, 1));
    test_stop(cluster, 1);
    fixture_start_all(cluster);
    for (uint32_t id = 3; id < 9; id++, sleep_ms(10))
        EXPECT(test_write(cluster, 1, id) == 0);
    struct replica_status known = test_status(cluster, 1);
    char segment[32];
    snprintf(segment, sizeof segment, "wal/%08u.wal",
             fixture_replica(cluster, 1)->host->wal->active.first_number);
    test_cut(cluster, 1);
    test_copy("/test/1", "/test/good");

    test_flip(fixture_path(1, segment), 2 * 4096 + 100);
    EXPECT(rescue(cluster, false, 0) == 0);
    EXPECT_HAS(report.damage, ".wal is damaged at byte 8192");
    EXPECT(report.groups->promised_index == known.raft.last_index);
    EXPECT(report.groups->last_index < known.raft.last_index);
    /* A start gives the damaged part up, and the promise stays until peers have repaired it. */
    test_stop_all(cluster);
    fixture_start(cluster, 1);
    EXPECT(test_status(cluster, 1).repairing && !replica_is_intact(fixture_replica(cluster, 1)));
    test_stop(cluster, 1);
    EXPECT(rescue(cluster, false, 0) == 0 && !report.damage[0]);
    EXPECT(report.groups->promised_index == known.raft.last_index);
    test_copy("/test/1/repair", "/test/repair");
    fixture_start_all(cluster);
    EXPECT(test_status(cluster, 1).repairs == 1 && !test_exists("/test/1/repair"));
    EXPECT(fixture_file_count("/test/1/wal", ".damaged") == 0);
    test_stop_all(cluster);
    /* A promise that the log has kept is not reported. */
    test_copy("/test/repair", "/test/1/repair");
    EXPECT(rescue(cluster, false, 0) == 0 && report.groups->promised_index == 0);

    test_copy("/test/good", "/test/1");
    test_remove("/test/1/wal");
    EXPECT(rescue(cluster, false, 0) == 0 && report.groups->last_index == known.checkpoint_index);
    EXPECT_HAS(report.damage, "/test/1/wal: the log is gone");
    cluster->machine_ops->snapshot_save = save_never;
    EXPECT(rescue(cluster, true, 0) == -SKEIN_ENOMEM);
    EXPECT(fixture_file_count("/test/1/recovery", "") == 0);
    test_copy("/test/good", "/test/1");
    test_remove(checkpoint);
    EXPECT(rescue(cluster, false, 0) == -SKEIN_ECORRUPT);
    EXPECT_HAS(fixture_why, "a checkpoint file or the table is missing");
    cluster->machine_ops->open = open_nothing;
    EXPECT(rescue(cluster, false, 0) == -SKEIN_ENOMEM);
    EXPECT_HAS(fixture_why, skein_error_text(-SKEIN_ENOMEM));
    cluster->machine_ops->name = "other";
    EXPECT(rescue(cluster, false, 0) == -SKEIN_EIDENTITY);
    rescue_report_deinit(&report);
}

static void
tune_witness(struct replica_options *options)
{
    options->witness = options->node == 1;
}

REPLICA_SCENARIO(nothing_to_recover, 3)
{
    struct replica_backup_file file;
    fixture.tune = tune_witness;
    fixture_start(cluster, 1);
    test_stop(cluster, 1);
    EXPECT(rescue(cluster, true, 0) == -SKEIN_ENOTFOUND);
    EXPECT_HAS(fixture_why, "never been part of a cluster");
    fixture_start_all(cluster);
    EXPECT(replica_backup(fixture_replica(cluster, 1), SKEIN_NEVER, &file) == -EOPNOTSUPP);
    EXPECT(replica_backup_claim(fixture_replica(cluster, 1), SKEIN_NEVER) == -EOPNOTSUPP);
    test_stop(cluster, 1);
    EXPECT(rescue(cluster, true, 0) == -SKEIN_ENOTFOUND);
    EXPECT_HAS(fixture_why, "belongs to a witness");
    /* Quarantined, it comes back as a witness. */
    test_remove("/test/1/wal");
    fixture_start(cluster, 1);
    EXPECT(witness_is_self(fixture_replica(cluster, 1)));
}

/* The log says that more was committed than it holds. */
REPLICA_SCENARIO(commit_beyond_the_log, 1)
{
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    struct wal_options options = replica->host->wal->options;
    struct wal_recovery recovery;
    struct skein_scope scope;
    struct wal *wal;
    options.progress = NULL; /* it ends with the node */
    test_write_ids(cluster, 1, 0, 3);
    struct raft_hard_state hard_state = test_status(cluster, 1).raft.hard_state;
    test_cut(cluster, 1);
    options.dir = "/test/1/wal";
    hard_state.commit = 1000;
    skein_scope_init(&scope);
    EXPECT(wal_open(&wal, &options, &scope, &recovery, fixture_why) == 0);
    wal_recovery_deinit(&recovery);
    EXPECT(wal_write_now(wal, (struct wal_write){.hard_state = &hard_state}) == 0);
    wal_close(wal);
    skein_scope_join(&scope);
    wal_free(wal);
    EXPECT(fixture_try_start(cluster, 1) == -SKEIN_ECORRUPT);
    EXPECT_HAS(fixture_why, "/test/1/wal: log and checkpoint contradict each other");
    EXPECT(rescue(cluster, false, 0) == 0 && report.groups->promised_index == 1000);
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
REPLICA_SCENARIO(restore_fails, 1)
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
    EXPECT(save(cluster, SKEIN_NEVER) == 0);
    test_stop(cluster, 1);
    for (size_t i = 0; i < BASE_COUNT_OF(faults); i++) {
        fixture_why[0] = '\0';
        fixture_break(faults[i].kind, faults[i].word, -EIO);
        EXPECT(backup_restore(&restore, &info, &group_count, fixture_why) == -EIO);
        fixture_break(faults[i].kind, "", 0);
        EXPECT_HAS(fixture_why, faults[i].text);
        if (!test_exists("/test/new"))
            continue;
        EXPECT(!test_exists("/test/new/identity") && !fixture_file_count("/test/new", ".tmp"));
        test_remove("/test/new");
    }
    /* It was intact when it was verified. */
    restore.progress = &progress;
    fixture_why[0] = '\0';
    EXPECT(backup_restore(&restore, &info, &group_count, fixture_why) == -SKEIN_ECORRUPT);
    EXPECT_HAS(fixture_why, BACKUP " is damaged at byte");
    EXPECT(!test_exists("/test/new/identity") && !fixture_file_count("/test/new/groups/2", ""));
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
    return &replica_group(fixture_replica(cluster, node), group)->sessions->locks;
}

/* A backup locks several groups for an instant, and the restored ones do not keep its locks. */
REPLICA_SCENARIO(backup_of_an_instant, 1)
{
    const struct backup_restore restore = {BACKUP, "/test/1", "test", 1};
    struct checkpoint_info info;
    uint32_t group_count;
    fixture.tune = tune_transactions;
    test_write_ids(cluster, fixture_start_all(cluster), 0, 1);
    EXPECT(save(cluster, SKEIN_NEVER) == 0 && locks_of(cluster, 1, 0)->last_record_number == 0);
    test_stop(cluster, 1);
    test_empty(cluster, 1);
    write_groups(cluster);
    struct host *host = fixture_replica(cluster, 1)->host;
    fixture_break(BACKEND_STAT, "/2/", -EIO);
    EXPECT(save(cluster, SKEIN_NEVER) == -EIO && host->checkpoints.backups_open == 0);
    fixture_break(BACKEND_STAT, "", 0);
    EXPECT(save(cluster, SKEIN_NEVER) == 0 && locks_of(cluster, 1, 0)->last_record_number == 2);
    host->group_count = CHECKPOINT_SET_MAX + 1;
    EXPECT(save(cluster, SKEIN_NEVER) == -SKEIN_ETOOBIG);
    EXPECT_HAS(fixture_why, " Raft groups, and there are ");
    /* The most groups pass that check, and get the next refusal. */
    host->group_count = CHECKPOINT_SET_MAX;
    host->stopping = true;
    EXPECT(save(cluster, SKEIN_NEVER) == -SKEIN_ECLOSED);
    host->stopping = false;
    host->group_count = GROUP_COUNT;
    test_stop(cluster, 1);
    test_empty(cluster, 1);
    EXPECT(backup_restore(&restore, &info, &group_count, fixture_why) == 0);
    expect_groups(cluster);
    for (uint32_t group = 0; group < GROUP_COUNT; group++)
        EXPECT(locks_of(cluster, 1, group)->record_count == 0);
}

static const struct replica *laggard;

static bool
loses_read_indexes(uint32_t from, uint32_t to, struct bytes message)
{
    EXPECT(!laggard->checkpoint.is_claimed);
    return fixture_raft_count(message, RAFT_READ_INDEX) == 0;
}

/* A node that cannot catch up takes no locks, for which the writers would wait. Nor does it hold
 * back checkpoints, which a member may need before its group can commit. */
REPLICA_SCENARIO(backup_of_a_laggard, 3)
{
    fixture.tune = tune_transactions;
    cluster->group_count = 2;
    cluster->ranks[0] = REPLICA_RANK_MAX;
    fixture_start_all(cluster);
    sleep_ms(3000);
    laggard = fixture_replica(cluster, 1);
    fixture.passes = loses_read_indexes;
    EXPECT(save(cluster, skein_deadline_in(SECOND_NS)) == -SKEIN_ENOLEADER);
    fixture.passes = NULL;
    EXPECT(locks_of(cluster, 2, 0)->last_record_number == 0);
}

/* The recovery of a partition is told its map and generation. A new cluster that is made from its
 * state gets the registry, and neither of those. */
REPLICA_SCENARIO(state_of_a_partition, 1)
{
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    const struct backup_restore restore = {NULL, "/test/new", "test", 1};
    struct bytes value;
    for (const char *name = "ab"; *name; name++) {
        const struct registry_update update = {REGISTRY_PUT, bytes_borrow(name, 1)};
        EXPECT(control_update(replica, &update, SKEIN_NEVER) == 0);
    }
    EXPECT(fence_store_map(replica, 1, bytes_borrow("map", 3), SKEIN_NEVER) == 0);
    EXPECT(fence_raise(replica, 7, SKEIN_NEVER) == 0);
    const struct backup_state state = {&test_machine_ops,        &replica->machine, 1, 1, 77,
                                       control_registry(replica)};
    EXPECT(backup_create(&restore, &state, fixture_why) == 0);
    test_stop(cluster, 1);
    EXPECT(rescue(cluster, false, 0) == 0 && report.map_epoch == 1 && report.generation == 7);
    rescue_report_deinit(&report);

    test_copy("/test/new", "/test/1");
    replica = fixture_replica(cluster, fixture_start_all(cluster));
    EXPECT(fence_generation(replica) == 0 && fence_map(replica, NULL) == 0);
    EXPECT(registry_get(control_registry(replica), "b", &value));
    bytes_unref(&value);
}
