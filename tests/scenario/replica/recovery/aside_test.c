/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: sound data is never quarantined, damaged data only when a majority serves without it, and a
 * quarantine can be undone until its successor may have been admitted. */
#include "tests/scenario/fixture/replicas.h"

#include "disk/smallfile.h"
#include "replica/recovery/put_back.h"

#define FLIPPED_AT 5000

static char checkpoint[512];
static uint64_t old_id;

/* Node 1 leads, and then crashes with a checkpoint. */
static void
prepare(struct test_cluster *cluster)
{
    fixture_start_led_by(cluster, 1);
    test_write_ids(cluster, 1, 0, 10);
    fixture_checkpoint(cluster, 1);
    snprintf(checkpoint, sizeof checkpoint, "%s", fixture_checkpoint_path(cluster, 1));
    old_id = fixture_replica(cluster, 1)->host->raft_id;
    sleep_ms(2000);
    test_cut(cluster, 1);
}

static void
expect_kept(struct test_cluster *cluster, int code, const char *text)
{
    EXPECT_IS(fixture_try_start(cluster, 1), code);
    EXPECT_HAS(fixture_why, text);
    EXPECT(fixture_file_count("/test/1", ".damaged") == 0);
}

static void
expect_old_replica(struct test_cluster *cluster)
{
    test_write_ids(cluster, fixture_start_all(cluster), 10, 12);
    fixture_await(cluster, fixture_has_caught_up, 1);
    EXPECT(fixture_replica(cluster, 1)->host->raft_id == old_id);
}

static int
refuse_state(void *machine, struct replica_source *source)
{
    return -SKEIN_ECORRUPT;
}

REPLICA_SCENARIO(unreadable_is_not_damaged, 3)
{
    static const char long_content[9000];
    prepare(cluster);
    struct replica_options options = fixture_options(cluster, 1);
    cluster->machine_ops[0].snapshot_load = refuse_state;
    EXPECT_IS(fixture_open(cluster, &options), -SKEIN_EFORMAT);

    fixture_break(BACKEND_LIST, "/1/wal", -EACCES);
    expect_kept(cluster, -EACCES, "permission denied");
    fixture_break(BACKEND_LIST, "", 0);

    EXPECT(skein_file_rename("/test/1/identity", "/test/saved") == 0);
    EXPECT(smallfile_write("/test/1", "identity", "SKEINIDN", 9, long_content,
                           sizeof long_content) == 0);
    expect_kept(cluster, -SKEIN_EFORMAT, "format version 9");
    EXPECT(skein_file_rename("/test/saved", "/test/1/identity") == 0);

    EXPECT(skein_file_rename(checkpoint, "/test/1/table") == 0);
    expect_kept(cluster, -SKEIN_EFORMAT, "which this program does not read");
    EXPECT(skein_file_rename("/test/1/table", checkpoint) == 0);
    expect_old_replica(cluster);
}

/* The leader still believes that it leads when the damaged node asks. */
REPLICA_SCENARIO(leader_without_majority, 3)
{
    prepare(cluster);
    test_flip(checkpoint, FLIPPED_AT);
    sleep_ms(2000);
    test_cut(cluster, fixture_leads(cluster, 2) ? 3 : 2);
    uint64_t sent_count = fixture.sent[1][ENVELOPE_RAFT].count;
    expect_kept(cluster, -SKEIN_ECORRUPT, "no majority has answered");
    EXPECT(fixture.sent[1][ENVELOPE_RAFT].count == sent_count);
    test_flip(checkpoint, FLIPPED_AT);
    expect_old_replica(cluster);
}

REPLICA_SCENARIO(majority_of_another_cluster, 3)
{
    prepare(cluster);
    test_flip(checkpoint, FLIPPED_AT);
    EXPECT(skein_file_rename("/test/1", "/test/saved") == 0);
    for (uint32_t node = 2; node <= 3; node++) {
        test_stop(cluster, node);
        test_empty(cluster, node);
    }
    fixture_start_all(cluster);
    test_stop(cluster, 1);
    test_remove("/test/1");
    EXPECT(skein_file_rename("/test/saved", "/test/1") == 0);
    expect_kept(cluster, -SKEIN_ECORRUPT, "no majority has answered");
}

static void
tune_quiescent(struct replica_options *options)
{
    options->quiesce_ticks = 20;
    options->group_count = 3;
}

REPLICA_SCENARIO(admitted_successor_stays, 3)
{
    fixture.tune = tune_quiescent;
    prepare(cluster);
    test_flip(checkpoint, FLIPPED_AT);
    fixture_start(cluster, 1);
    fixture_await(cluster, fixture_has_caught_up, 1);
    test_stop(cluster, 1);
    EXPECT_IS(put_back_replica("/test/1", true, fixture_why), -SKEIN_EREFUSED);
    EXPECT_HAS(fixture_why, "skein cluster recover");
    test_remove("/test/1/identity");
    EXPECT_IS(put_back_replica("/test/1", true, fixture_why), -SKEIN_EREFUSED);
    EXPECT(test_exists("/test/1/wal.damaged") && !test_exists("/test/1/" PUT_BACK_NAME));
}

/* The majority is lost right after the barrier. */
static void
quarantine_without_admission(struct test_cluster *cluster)
{
    prepare(cluster);
    test_flip(checkpoint, FLIPPED_AT);
    fixture_start(cluster, 1);
    fixture_mute(1);
    for (uint32_t node = 1; node <= 3; node++)
        test_cut(cluster, node);
    fixture_mute(0);
}

REPLICA_SCENARIO(put_back_resumes, 3)
{
    static const char *const steps[] = {"/1/identity", ".skc.damaged", "/identity.damaged",
                                        "/put-back"};
    quarantine_without_admission(cluster);
    for (size_t i = 0; i < BASE_COUNT_OF(steps); i++) {
        fixture_break(BACKEND_RENAME, steps[i], -EIO);
        EXPECT_IS(put_back_replica("/test/1", false, fixture_why), -EIO);
        fixture_break(BACKEND_RENAME, "", 0);
        EXPECT_IS(fixture_try_start(cluster, 1), -SKEIN_EIDENTITY);
        EXPECT_HAS(fixture_why, "only partly put back");
    }
    EXPECT_IS(put_back_replica("/test/1", false, fixture_why), 1);
    EXPECT_DURABLE("/test/1/identity");
    EXPECT_IS(put_back_replica("/test/1", false, fixture_why), 0);
    test_flip(checkpoint, FLIPPED_AT);
    expect_old_replica(cluster);
}

REPLICA_SCENARIO(applicant_needs_force, 3)
{
    quarantine_without_admission(cluster);
    fixture_start(cluster, 1);
    fixture_start(cluster, 2);
    sleep_ms(3000);
    test_stop(cluster, 1);
    EXPECT_IS(put_back_replica("/test/1", false, fixture_why), -SKEIN_EREFUSED);
    EXPECT_HAS(fixture_why, "--force");
    EXPECT_IS(put_back_replica("/test/1", true, fixture_why), 1);
    test_flip(checkpoint, FLIPPED_AT);
    expect_old_replica(cluster);
}
