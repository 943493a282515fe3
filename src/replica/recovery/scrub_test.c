/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: damage that comes up while a node runs is found, in its checkpoint file and in its log, and
 * is gone before the node is started again: without peers, and with nothing lost.
 */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/units.h"
#include "disk/checkpoint/checkpoint.h"
#include "tests/support/replica_cluster.h"
#include "replica/state/replica.h"

static bool
file_found(struct test_cluster *cluster, uint64_t before)
{
    struct replica_status status = test_status(cluster, 1);
    return status.scrub_findings > 0 && status.checkpoints_taken > before;
}

static bool
block_found(struct test_cluster *cluster, uint64_t findings)
{
    struct wal_stats stats;
    wal_stats(cluster->nodes[0].replica->host->wal, &stats);
    return stats.scrub_findings >= findings;
}

static bool
segments_at_most(struct test_cluster *cluster, uint64_t count)
{
    struct wal_stats stats;
    wal_stats(cluster->nodes[0].replica->host->wal, &stats);
    return stats.segment_count <= count;
}

static bool
has_file(struct test_cluster *cluster, uint64_t arg)
{
    (void)arg;
    return cluster->nodes[0].replica->checkpoint.file_index > 0 &&
           !cluster->nodes[0].replica->checkpoint.busy;
}

static bool
has_scrubbed_file(struct test_cluster *cluster, uint64_t arg)
{
    return cluster->nodes[0].replica->counters.scrubbed_bytes > 0;
}

/* The scrubber counts a file's bytes when it closes the file. Its pauses here last for days. */
REPLICA_SCENARIO(replaced_file_is_closed, 1)
{
    char why[512];
    cluster->checkpoint_log_bytes = 40000;
    cluster->scrub_period_ns = 1000 * HOUR_MS * MS_NS;
    test_start_all(cluster);
    EXPECT(test_leader(cluster) == 1);
    test_write_ids(cluster, 1, 0, 300);
    test_wait(cluster, has_file, 0);
    test_stop(cluster, 1);
    EXPECT(test_start(cluster, 1, why) == 0);
    EXPECT(test_leader(cluster) == 1);
    test_write_ids(cluster, 1, 300, 600);
    test_wait(cluster, has_scrubbed_file, 0);
}

REPLICA_SCENARIO(found_and_mended, 1)
{
    char path[4096];
    cluster->checkpoint_log_bytes = 40000;
    cluster->scrub_period_ns = SECOND_NS / 5;
    test_start_all(cluster);
    EXPECT(test_leader(cluster) == 1);
    test_write_ids(cluster, 1, 0, 300);
    test_wait(cluster, has_file, 0);
    const struct replica *replica = cluster->nodes[0].replica;
    uint64_t taken = test_status(cluster, 1).checkpoints_taken;
    checkpoint_path(replica->host->data_dir, replica->checkpoint.file_index, path, sizeof path);
    test_flip(path, 9000);
    test_wait(cluster, file_found, taken);
    test_wait(cluster, segments_at_most, 1);
    int number = 0;
    do {
        snprintf(path, sizeof path, "%s/%08d.wal", replica->host->wal_dir, ++number);
    } while (!test_exists(path));
    test_flip(path, 4096 + 50); /* in the carry of the segment that is written */
    test_wait(cluster, block_found, 1);
    EXPECT(test_write(cluster, 1, 300) == 0);
    test_wait(cluster, segments_at_most, 1);
    test_stop(cluster, 1);
    char why[512];
    EXPECT(test_start(cluster, 1, why) == 0);
    EXPECT(test_leader(cluster) == 1);
    EXPECT(test_status(cluster, 1).repairs == 0);
    test_expect_once(cluster, 1, 0, 301);
}
