/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a disk that is left becomes a cluster that holds all it held, wherever the recovery is cut
 * off; and who was left behind ends itself.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "disk/wal/wal.h"
#include "replica/membership/identity.h"
#include "replica/membership/member_change.h"
#include "replica/replica.h"
#include "tests/support/replica_cluster.h"
#include "replica/recovery/quorum_rescue.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/group.h"
#include "skein/log.h"
#include "skein/shard.h"

#define IDS 40u

static int
rescue(struct test_cluster *cluster, uint32_t node, bool confirmed, uint32_t steps_max,
       struct rescue_report *out_report, char out_why[512])
{
    const struct rescue_options options = {.data_dir = cluster->nodes[node - 1].dir,
                                           .machine_ops = &test_machine_ops,
                                           .machine_config = cluster,
                                           .confirmed = confirmed,
                                           .steps_max = steps_max};
    return rescue_run(&options, out_report, out_why);
}

static void
write_ids(struct test_cluster *cluster, uint32_t first, uint32_t count)
{
    for (uint32_t id = first; id < first + count; id++)
        EXPECT(test_write(cluster, test_leader(cluster), id) == 0);
}

static void
expect_ids(struct test_cluster *cluster, uint32_t node, uint32_t count)
{
    for (uint32_t id = 1; id <= count; id++) {
        uint64_t times = 0;
        EXPECT(test_read(cluster, node, id, &times) == 0);
        EXPECT(times == 1);
    }
}

static bool
all_have_applied(struct test_cluster *cluster, uint64_t count)
{
    for (uint32_t node = 1; node <= cluster->count; node++)
        for (uint32_t id = 1; id <= count; id++)
            if (test_machine(cluster, node)->seen[id] != 1)
                return false;
    return true;
}

REPLICA_SCENARIO(holds_what_it_says, 3)
{
    struct rescue_report report;
    char why[512] = "";
    EXPECT(rescue(cluster, 1, false, 0, &report, why) == -ENOENT);
    EXPECT(strstr(why, cluster->nodes[0].dir) != NULL);
    test_start_all(cluster);
    write_ids(cluster, 1, IDS);
    EXPECT(rescue(cluster, 1, false, 0, &report, why) == -SKEIN_EBUSY);
    test_wait(cluster, all_have_applied, IDS);
    uint64_t commit = test_status(cluster, 2).raft.hard_state.commit;
    test_stop_all(cluster);

    EXPECT(rescue(cluster, 2, false, 0, &report, why) == 0);
    EXPECT(report.node == 2 && report.group_count == 1 && report.damage[0] == '\0');
    EXPECT(report.groups[0].last_index >= commit);
    EXPECT(report.groups[0].last_term > 0 && report.groups[0].promised_index == 0);
    EXPECT(raft_config_count(&report.config, RAFT_VOTER) == 3);
    rescue_report_deinit(&report);
    /* Looking has changed nothing. */
    test_start_all(cluster);
    expect_ids(cluster, test_leader(cluster), IDS);
    test_stop_all(cluster);
}

/* Each cut is made on a copy of the same directory, and then once more on what that left. */
REPLICA_SCENARIO(cut_off_anywhere, 3)
{
    struct rescue_report report;
    char why[512], kept[300];
    bool whole = false;
    cluster->group_count = 2;
    test_start_all(cluster);
    write_ids(cluster, 1, IDS);
    test_wait(cluster, all_have_applied, IDS);
    test_stop_all(cluster);
    snprintf(kept, sizeof kept, "%s.kept", cluster->nodes[2].dir);
    test_copy(cluster->nodes[2].dir, kept);
    uint32_t cuts = 0;
    for (uint32_t steps = 1; !whole; steps++) {
        test_copy(kept, cluster->nodes[2].dir);
        int rc = rescue(cluster, 3, true, steps, &report, why);
        rescue_report_deinit(&report);
        whole = rc == 0;
        EXPECT(whole || rc == -SKEIN_ECANCELED);
        if (!whole) {
            cuts++;
            EXPECT(test_start(cluster, 3, why) == -SKEIN_EIDENTITY);
            EXPECT(strstr(why, "skein cluster recover") != NULL);
            rc = rescue(cluster, 3, true, 1, &report, why);
            EXPECT(rc == 0 || rc == -SKEIN_ECANCELED);
            if (rc < 0) {
                EXPECT(rescue(cluster, 3, true, 0, &report, why) == 0);
                EXPECT(report.finished);
            }
        }
        EXPECT(test_start(cluster, 3, why) == 0);
        EXPECT(test_leader(cluster) == 3);
        expect_ids(cluster, 3, IDS);
        write_ids(cluster, IDS + 1, 1);
        expect_ids(cluster, 3, IDS + 1);
        test_stop(cluster, 3);
    }
    EXPECT(cuts >= 6);
    /* A second disaster, whose first recovery ends right after it has created its folder. */
    char folder[300];
    snprintf(folder, sizeof folder, "%s/recovery", cluster->nodes[2].dir);
    EXPECT(skein_file_mkdir(folder, 0700) == 0);
    EXPECT(rescue(cluster, 3, true, 0, &report, why) == 0 && !report.finished);
    EXPECT(raft_config_count(&report.config, RAFT_VOTER) == 1);
    rescue_report_deinit(&report);
    EXPECT(test_start(cluster, 3, why) == 0);
    expect_ids(cluster, 3, IDS + 1);
    test_stop(cluster, 3);
    test_copy(kept, cluster->nodes[2].dir); /* the directory beside goes with the root */
}

static void
on_durable(struct wal_write *write, int status)
{
    EXPECT(status == 0);
    *(bool *)write->owner = true;
}

/* Behind all that @node's stopped log holds. */
static void
append_raw(struct test_cluster *cluster, uint32_t node, struct raft_entry entry)
{
    char path[300], why[512];
    struct identity identity;
    struct skein_scope scope;
    struct wal_recovery recovery;
    struct wal *wal;
    bool done = false;
    EXPECT(identity_read(cluster->nodes[node - 1].dir, &identity, why) == 0);
    snprintf(path, sizeof path, "%s/wal", cluster->nodes[node - 1].dir);
    struct wal_options options = {.dir = path,
                                  .segment_bytes = 1u << 20,
                                  .queue_bytes_max = 1u << 20,
                                  .identity.node = bootstrap_raft_id(node, identity.incarnation)};
    memcpy(options.identity.cluster, identity.map.cluster, 16);
    skein_scope_init(&scope);
    EXPECT(wal_open(&wal, &options, &scope, &recovery, why) == 0);
    const struct wal_group_recovery *log = &recovery.groups[0];
    entry.index = log->entries[log->entry_count - 1].index + 1;
    entry.term = log->entries[log->entry_count - 1].term;
    struct wal_write write = {.entries = &entry,
                              .entry_count = 1,
                              .sync = true,
                              .on_durable = on_durable,
                              .owner = &done};
    EXPECT(wal_submit(wal, &write) == 0);
    while (!done)
        skein_yield();
    wal_recovery_deinit(&recovery);
    wal_close(wal);
    skein_scope_join(&scope);
    wal_free(wal);
}

/* A newer version changed the members in a way that this one cannot read: it has to be asked. */
REPLICA_SCENARIO(unknown_change, 1)
{
    struct rescue_report report;
    char why[512] = "";
    test_start_all(cluster);
    write_ids(cluster, 1, 1);
    test_stop_all(cluster);
    append_raw(cluster, 1,
               (struct raft_entry){.type = RAFT_ENTRY_CONFIG_V2, .data = bytes_borrow("\377", 1)});
    for (int confirmed = 0; confirmed < 2; confirmed++) {
        EXPECT(rescue(cluster, 1, confirmed, 0, &report, why) == -SKEIN_EFORMAT);
        EXPECT(strstr(why, "does not know") != NULL);
        rescue_report_deinit(&report);
    }
}

static bool
has_ended(struct test_cluster *cluster, uint64_t node)
{
    char why[512];
    int rc = replica_failure(cluster->nodes[node - 1].replica, why);
    EXPECT(rc == 0 || rc == -SKEIN_EREMOVED);
    EXPECT(rc == 0 || strstr(why, "was left behind") != NULL);
    return rc < 0;
}

static bool
is_voter(struct test_cluster *cluster, uint64_t node)
{
    struct replica_member members[RAFT_MEMBERS_MAX];
    uint32_t count = replica_members(cluster->nodes[0].replica, members);
    for (uint32_t i = 0; i < count; i++)
        if (members[i].node == node && members[i].roles == RAFT_VOTER)
            return true;
    return false;
}

REPLICA_SCENARIO(left_behind, 3)
{
    struct rescue_report report;
    char why[512];
    uint64_t id;
    test_start_all(cluster);
    write_ids(cluster, 1, IDS);
    test_wait(cluster, all_have_applied, IDS);
    test_stop_all(cluster);
    /* Twice, by somebody who is not sure: those who are left behind are the same. */
    for (int i = 0; i < 2; i++) {
        EXPECT(rescue(cluster, 1, true, 0, &report, why) == 0);
        rescue_report_deinit(&report);
    }
    EXPECT(test_start(cluster, 1, why) == 0);
    expect_ids(cluster, 1, IDS);
    /* One alone is told; an emptied one is admitted when it is added, and not before. */
    EXPECT(test_start(cluster, 2, why) == 0);
    test_wait(cluster, has_ended, 2);
    test_stop(cluster, 2);
    test_empty(cluster, 2);
    EXPECT(test_start(cluster, 2, why) == 0);
    EXPECT(skein_sleep(skein_deadline_in(UINT64_C(1500000000))) == 0);
    EXPECT(!is_voter(cluster, 2));
    struct replica_change change = {
        .kind = REPLICA_ADD, .peers = {cluster->peers[1]}, .peer_count = 1};
    int rc = replica_change_begin(cluster->nodes[0].replica, &change, &id, why);
    if (rc < 0)
        fprintf(stderr, "add: %s\n", why);
    EXPECT(rc == 0);
    test_wait(cluster, is_voter, 2);
    expect_ids(cluster, 2, IDS);
    write_ids(cluster, IDS + 1, 1);
    /* The one that is still away has no part in it. */
    EXPECT(test_start(cluster, 3, why) == 0);
    test_wait(cluster, has_ended, 3);
    test_stop(cluster, 3);
    expect_ids(cluster, 1, IDS + 1);
}

static bool
has_said(struct test_cluster *cluster, uint64_t count)
{
    return logged_count("met another cluster of the same name") >= count;
}

/* Each of them is a cluster of its own, and both tell the operator. */
REPLICA_SCENARIO(recovered_on_two, 3)
{
    struct rescue_report report;
    char why[512];
    test_start_all(cluster);
    write_ids(cluster, 1, 1);
    test_stop_all(cluster);
    for (uint32_t node = 1; node <= 2; node++) {
        EXPECT(rescue(cluster, node, true, 0, &report, why) == 0);
        rescue_report_deinit(&report);
    }
    for (uint32_t node = 1; node <= 2; node++)
        EXPECT(test_start(cluster, node, why) == 0);
    test_wait(cluster, has_said, 2);
}
