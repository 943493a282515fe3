/* SPDX-License-Identifier: Apache-2.0 */
/* skein cluster init: found a cluster by a command that is run once. Every node can then have
 * --join, with which no start on an empty directory founds another. */
#include <libgen.h>
#include <stdio.h>
#include <sys/stat.h>

#include "app/cluster/cluster.h"
#include "kv/directory.h"
#include "replica/snapshot/backup.h"

/* Before a unit's first start there is no /var/lib/skein, and its user must get through it. More
 * than one missing level is rather a mistake or a missing mount, which is then reported. */
void
cluster_make_parent(const char *data_dir)
{
    char path[4096];
    snprintf(path, sizeof(path), "%s", data_dir);
    const char *parent = dirname(path);
    if (mkdir(parent, 0755) == 0)
        (void)chmod(parent, 0755);
}

int
cluster_init(struct cluster *cluster)
{
    const struct cluster_options *options = &cluster->options;
    const struct backup_restore target = {.data_dir = options->data_dir,
                                          .cluster_name = options->cluster_name,
                                          .node = options->node};
    char why[512] = "";
    cluster_make_parent(options->data_dir);
    if (kv_directory_check_founding(options->data_dir, options->node, why) < 0 ||
        backup_found_empty(&target, options->group_count, why) < 0) {
        fprintf(stderr, "skein cluster: %s\n", why);
        return 1;
    }
    if (options->json) {
        printf("{\"node\": %u, \"groups\": %u, \"cluster_name\": ", options->node,
               options->group_count);
        cluster_print_string(options->cluster_name);
        printf("}\n");
        return 0;
    }
    printf("%s is node %u of the new cluster \"%s\"; start it, and every other node, with: skein "
           "serve --join ... (or your own service with --join)\n",
           options->data_dir, options->node, options->cluster_name);
    return 0;
}
