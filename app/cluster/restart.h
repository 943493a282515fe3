/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_CLUSTER_RESTART_H
#define APP_CLUSTER_RESTART_H

#include "app/cluster/cluster.h"
#include "app/setup/folder/revision.h"
#include "app/progress.h"

/* skein cluster restart: restart.c has its course, and restart_check.c what it checks. A function
 * that returns false has put the reason into cluster->note. */

struct restart_checks {
    struct folder_list command; /* the folder's, if the operator has given none */
    bool names_files;           /* the command is known to hand out the folder's files */
    bool logs_in;               /* the cluster has accepted the folder's application */
    int64_t unusable;           /* a node that did not, or 0 */
    int64_t node_at[NODES_MAX]; /* who has answered at each place of --connect, or 0 */
};

struct restart {
    struct cluster *cluster;
    json_t *view;       /* the last result of get-cluster; NULL if no node could give one */
    uint32_t informant; /* in --connect */
    json_t *done;       /* the numbers of the nodes that have been restarted */
    struct restart_checks checks;
    struct progress_wait wait;
    bool is_interrupted;
    uint64_t yield_until_ns;
    /* The node whose turn it is. */
    int64_t node;
    bool is_reserved;
    uint64_t begun_ns;
};

bool restart_fail(struct restart *restart, const char *format, ...) FOLDER_FORMAT(2);
/* restart_wants - whether the operator has named @node, or no node at all. */
bool restart_wants(const struct restart *restart, int64_t node);

/* restart_check_all - before the first node: choose the command, check the files, show the plan. */
bool restart_check_all(struct restart *restart);
/* restart_check_folder - before each node, because another operator may be at work. */
bool restart_check_folder(struct restart *restart);
/* restart_follow_keys - before each node: write the keys that a rotation has changed so far into
 * the nodes' files. A node that has lost its disk knows its peers' keys only from there. A failure
 * is only printed, because the other nodes do not need this. */
void restart_follow_keys(struct restart *restart);
/* restart_refresh_shipper - after the last node, if the restart has handed out the folder's files.
 */
void restart_refresh_shipper(const struct restart *restart);
/* restart_check_login - whether clients can use the node that is back. */
bool restart_check_login(struct restart *restart);

#endif
