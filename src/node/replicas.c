/* SPDX-License-Identifier: Apache-2.0 */
#include "node/replicas.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cluster/partition/node.h"
#include "cluster/partition/replica/owner.h"
#include "core/housekeeping.h"
#include "disk/account.h"
#include "disk/crash_log.h"
#include "net/addr.h"
#include "node/loading.h"
#include "replica/replica.h"
#include "skein/shard.h"

/* replica.h has no call to wait for a failure; the failed replica serves nothing meanwhile. */
#define FAILURE_CHECK_NS UINT64_C(200000000)

int
node_directory_check(const struct replica_options *options, bool is_data_node, char out_why[512])
{
    struct partition_owner wanted = partition_owner_of(options, !is_data_node);
    struct identity identity;
    char why[512];
    int rc = rescue_check(options->data_dir, out_why);
    if (rc == 0 && !is_data_node && identity_read(options->data_dir, &identity, why) == 0)
        rc = identity_check(&identity, options, out_why);
    return rc < 0 ? rc : partition_owner_check(options->data_dir, &wanted, out_why);
}

int
node_replicas_open(struct node_replicas *replicas, const struct replica_options *options,
                   const struct node_partition_options *partitions, char out_why[512])
{
    bool is_data_node = partitions->is_data_node;
    *replicas = (struct node_replicas){.options = options, .lock = -1};
    replicas->detector.replace_after_ns = partitions->replace_after_ns;
    replicas->link = is_data_node ? options->link : NULL;
    struct replica_options root = *options;
    root.progress = replicas->progress =
        options->progress ? options->progress : progress_board_open();
    root.crash_log = replicas->crash_log = crash_log_open();
    root.account = replicas->account = account_open(options->data_dir, options->segment_bytes);
    if (partitions->enabled)
        replicas->history = history_keeper_open(&partitions->history, options, root.account);
    root.history = history_keeper_folder(replicas->history);
    int rc = is_data_node ? (replicas->lock = partition_lock_directory(options, out_why))
                          : replica_open(&replicas->root, &root, out_why);
    if (is_data_node && rc >= 0)
        crash_log_attach(replicas->crash_log, options->data_dir, true);
    if (rc >= 0 && (rc = account_start(replicas->account)) < 0)
        snprintf(out_why, 512, "cannot start another fiber: %s", skein_error_text(rc));
    if (partitions->loading)
        node_loading_end(partitions->loading);
    root_access_init(&replicas->access, replicas->root);
    replicas->access.history = replicas->history;
    if (rc >= 0 && (rc = root_access_start(&replicas->access, options->data_dir)) < 0)
        snprintf(out_why, 512, "cannot start another fiber: %s", skein_error_text(rc));
    return rc < 0 ? rc : 0;
}

void
node_replicas_advertise(struct node_replicas *replicas, const struct replica_peer *given,
                        const struct skein_addr *bound)
{
    const struct replica_options *options = replicas->options;
    struct replica_peer place = *given;
    if (place.addr.port == 0)
        place.addr = *bound;
    if (place.host[0]) /* nodes of the first release report only addresses */
        memcpy(place.addr.ip, bound->ip, sizeof place.addr.ip);
    bool is_known = place.host[0] || !net_addr_is_unspecified(&place.addr);
    if (replicas->root && place.host[0])
        replica_advertise_host(replicas->root, place.host);
    if (replicas->root && is_known)
        replica_advertise(replicas->root, &place.addr);
    /* A node that listens on every address is most likely reached where its peers reach it. */
    uint16_t port = place.addr.port;
    for (uint32_t i = 0; i < options->peer_count && !is_known; i++)
        if (options->peers[i].node == options->node)
            place = options->peers[i];
    place.addr.port = port;
    replica_place_format(&place, replicas->client);
}

int
node_replicas_open_partitions(struct node_replicas *replicas,
                              const struct node_partition_options *options,
                              const struct partition_hooks *hooks, void *owner, char out_why[512])
{
    const struct replica_options *replica = replicas->options;
    const struct skein_partition_policy *policy = &options->policy;
    struct partition_options host = {.root = replicas->root,
                                     .link = replica->link,
                                     .replica = *replica,
                                     .self.flags = replica->witness ? PARTITION_NODE_NO_DATA : 0,
                                     .key = options->key,
                                     .detector = &replicas->detector,
                                     .creates_map = policy->replica_count ||
                                                    policy->partition_count ||
                                                    policy->read_replica_count,
                                     .promotes_learners = options->promotes_learners,
                                     .scheme = SKEIN_PARTITION_SLOTS,
                                     .policy = *policy,
                                     .limits = options->limits,
                                     .hooks = hooks,
                                     .owner = owner};
    host.replica.history = history_keeper_folder(replicas->history);
    host.replica.progress = replicas->progress;
    host.replica.account = replicas->account;
    host.replica.crash_log = replicas->crash_log;
    snprintf(host.self.zone, sizeof(host.self.zone), "%s", options->zone ? options->zone : "");
    snprintf(host.self.client, sizeof(host.self.client), "%s", replicas->client);
    for (uint32_t i = 0; i < replica->peer_count; i++) {
        if (replica->peers[i].node == replica->node)
            host.self.peer = replica->peers[i];
        else
            host.seeds.list[host.seeds.count++] = replica->peers[i];
    }
    if (options->key)
        host.self.peer.key = options->key->public_key;
    replicas->link = NULL;
    int rc = partition_host_open(&replicas->host, &host, out_why);
    if (rc < 0)
        return rc;
    root_access_connect(&replicas->access, partition_host_shard(replicas->host));
    if ((rc = history_keeper_start(replicas->history, replicas->root, replicas->host)) < 0)
        snprintf(out_why, 512, "cannot start another fiber: %s", skein_error_text(rc));
    return rc;
}

int
node_replicas_manage(struct node_replicas *replicas, const struct skein_admin_options *options,
                     backup_make_fn *save, void *save_arg, struct skein_admin **out_admin,
                     char out_why[512])
{
    int rc = admin_open(out_admin, &replicas->access, options, out_why);
    if (rc == 0 && replicas->host)
        admin_set_partitioned_backup(*out_admin, save, save_arg);
    if (rc != -EOPNOTSUPP || options->http_listen)
        return rc;
    out_why[0] = '\0';
    return 0;
}

int
node_replicas_wait(struct node_replicas *replicas, char out_why[512])
{
    int rc = 0;
    while (rc == 0) {
        rc = replicas->root ? replica_failure(replicas->root, out_why) : 0;
        if (rc == 0 && replicas->host)
            rc = partition_host_failure(replicas->host, out_why);
        if (rc == 0)
            rc = skein_sleep(housekeeping_deadline(FAILURE_CHECK_NS));
    }
    return rc;
}

void
node_replicas_stop_partitions(struct node_replicas *replicas, uint64_t deadline_ns)
{
    struct partition_host *host = replicas->host;
    replicas->host = NULL;
    if (!host)
        return;
    history_keeper_stop(replicas->history);
    root_access_stop(&replicas->access);
    partition_host_stop(host, deadline_ns);
}

void
node_replicas_stop(struct node_replicas *replicas, uint64_t deadline_ns)
{
    node_replicas_stop_partitions(replicas, deadline_ns);
    if (replicas->options)
        root_access_stop(&replicas->access);
    if (replicas->root)
        replica_stop(replicas->root, deadline_ns);
    crash_log_close(replicas->crash_log);
    account_close(replicas->account); /* its fiber may be waiting for the keeper */
    history_keeper_close(replicas->history);
    if (replicas->link)
        replicas->link->ops->stop(replicas->link);
    if (replicas->lock >= 0)
        skein_close(replicas->lock);
    root_access_deinit(&replicas->access);
    if (replicas->progress && !replicas->options->progress)
        progress_board_close(replicas->progress);
    *replicas = (struct node_replicas){.lock = -1};
}
