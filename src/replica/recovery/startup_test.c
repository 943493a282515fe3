/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a checkpoint that an earlier process has renamed, and died before it could sync that, may
 * be gone with the power: no group's log goes on behind it before its name is durable.
 */
#include "tests/support/disk_fixture.h"

#include <stdio.h>
#include <string.h>

#include "tests/support/replica_cluster.h"

#define GROUPS 3u

static bool
is_in(const char *path, const char *dir)
{
    return strncmp(path, dir, strlen(dir)) == 0;
}

/* The directories of all groups were synced before anything is written to the log. */
static void
names_first(struct test_cluster *cluster)
{
    const char *root = cluster->nodes[0].dir;
    char wal[300], dir[300];
    uint32_t synced = 0;
    cluster->group_count = GROUPS;
    test_start_all(cluster);
    test_write_ids(cluster, test_leader(cluster), 1, 2);
    test_cut(cluster, 1);
    disk_test_record()->on = true;
    test_start_all(cluster);
    disk_test_record()->on = false;
    snprintf(wal, sizeof wal, "%s/wal/", root);
    const struct disk_test_record *record = disk_test_record();
    size_t at = 0;
    for (; at < record->count &&
           !(record->events[at].kind == BACKEND_WRITE && is_in(record->events[at].path, wal));
         at++)
        for (uint32_t group = 0; group < GROUPS; group++) {
            snprintf(dir, sizeof dir, group ? "%s/groups/%u" : "%s", root, group);
            if (record->events[at].kind == BACKEND_SYNC &&
                strcmp(record->events[at].path, dir) == 0)
                synced |= 1u << group;
        }
    EXPECT(at < record->count);
    EXPECT(synced == (1u << GROUPS) - 1);
    disk_test_record_clear();
}

SCENARIO(test_names_first)
{
    test_run_on(disk_test_run_steady, 1, names_first);
}
