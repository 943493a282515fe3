/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/directory.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cluster/partition/replica/owner.h"
#include "disk/explain.h"
#include "kv/machine/machine.h"
#include "obs/log.h"
#include "replica/membership/identity.h"

/* A node with the wrong store would fail at its old replicas, but could create new ones first. */
static int
check_stores(const char *dir, enum kv_store store, char out_why[512])
{
    struct skein_names names = {0};
    char path[4200];
    int rc = kv_store_check(dir, store, out_why);
    if (rc == 0 && (rc = partition_list_replicas(dir, &names)) < 0)
        disk_explain(rc, "cannot list the partitions in", dir, out_why);
    for (size_t i = 0; rc == 0 && i < names.count; i++) {
        snprintf(path, sizeof path, "%.4000s/" PARTITION_FOLDER "/%.64s", dir, names.names[i]);
        rc = kv_store_check(path, store, out_why);
    }
    skein_names_deinit(&names);
    return rc;
}

/* Redis' files, which a node does not load. */
static const struct {
    const char *name;
    bool is_rdb;
} redis_files[] = {{"dump.rdb", true}, {"appendonly.aof", false}, {"appendonlydir", false}};

static bool
has_file(const char *dir, const char *name, char out_path[4200])
{
    snprintf(out_path, 4200, "%.4000s/%s", dir, name);
    return skein_file_stat(out_path, &(struct skein_stat){0}) == 0;
}

void
kv_directory_note_rdb(const char *dir)
{
    for (size_t i = 0; i < BASE_COUNT_OF(redis_files); i++) {
        char path[4200];
        if (has_file(dir, redis_files[i].name, path))
            obs_log(OBS_WARN, "kv", "a Redis file in the data directory is not loaded",
                    "file=\"%s\" fix=\"%s\"", path,
                    redis_files[i].is_rdb
                        ? "import it into the running cluster with skein snapshot load FILE "
                          "--connect ADDRESS, and then move it away"
                        : "start Redis on it, and use skein follow");
    }
}

int
kv_directory_check_founding(const char *dir, uint32_t node, char out_why[512])
{
    struct identity identity;
    char path[4200], why[512];
    int rc = identity_read(dir, &identity, why);
    if (rc != -ENOENT && (rc < 0 || identity.state != BOOTSTRAP_UNINITIALIZED || identity.rejoined))
        return 0;
    for (size_t i = 0; i < BASE_COUNT_OF(redis_files); i++) {
        if (!has_file(dir, redis_files[i].name, path))
            continue;
        if (redis_files[i].is_rdb)
            snprintf(out_why, 512,
                     "%.120s would not be loaded, and the new cluster would be empty. To start "
                     "empty, move it away. To load it, run this on one node: skein snapshot "
                     "restore %.120s --data %.100s --node %u",
                     path, path, dir, node ? node : 1);
        else
            snprintf(
                out_why, 512,
                "%.200s would not be loaded, and the new cluster would be empty. Move it away; "
                "to copy its data, start Redis on it and run skein follow",
                path);
        return -SKEIN_EREFUSED;
    }
    return 0;
}

int
kv_directory_check(const struct kv_node_options *options, char out_why[512])
{
    const struct replica_options *replica = &options->replica;
    int rc = node_directory_check(replica, options->partitions.is_data_node, out_why);
    return rc < 0 ? rc : check_stores(replica->data_dir, options->store, out_why);
}
