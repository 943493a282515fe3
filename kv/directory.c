/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/directory.h"

#include <stdio.h>
#include <string.h>

#include "cluster/partition/replica/owner.h"
#include "disk/explain.h"
#include "kv/machine/machine.h"
#include "obs/log.h"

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

void
kv_directory_note_rdb(const char *dir)
{
    static const char export_first[] = "start Redis on it, and use skein follow";
    static const struct {
        const char *name, *fix;
    } files[] = {
        {"dump.rdb", "import it into the running cluster with skein snapshot load FILE --connect "
                     "ADDRESS, and then move it away"},
        {"appendonly.aof", export_first},
        {"appendonlydir", export_first},
    };
    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        char path[4200], quoted[600];
        struct skein_stat stat;
        snprintf(path, sizeof path, "%.4000s/%s", dir, files[i].name);
        if (skein_file_stat(path, &stat) == 0)
            obs_log(OBS_WARN, "kv", "a Redis file in the data directory is not loaded",
                    "file=%s fix=\"%s\"", obs_quote(quoted, sizeof quoted, path, strlen(path)),
                    files[i].fix);
    }
}

int
kv_directory_check(const struct kv_node_options *options, char out_why[512])
{
    const struct replica_options *replica = &options->replica;
    int rc = node_directory_check(replica, options->partitions.is_data_node, out_why);
    return rc < 0 ? rc : check_stores(replica->data_dir, options->store, out_why);
}
