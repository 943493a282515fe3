/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>

#include "cluster/compat/peers.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/replica/owner.h"
#include "cluster/partition/timeouts.h"
#include "cluster/partition/transport/ask.h"
#include "replica/upgrade/oldest.h"
#include "replica/membership/identity.h"

/* Recognizes a peer of release 0.2.0 by its "not leader" reply to a request that is addressed to
 * the node itself. That release mistakes such a request for a call to a partition. Later releases
 * give that reply only while they are stopping. */
int
compat_reply_status(const struct partition_call *call, int status)
{
    if (call->partition == PARTITION_ASK && status == -SKEIN_ENOTLEADER)
        return -SKEIN_EFORMAT;
    return status;
}

static bool
has_unconverted_replica(const struct partition_host *host)
{
    struct skein_names names;
    bool is_found = false;
    if (partition_list_replicas(host->root_dir, &names) < 0)
        return false;
    for (size_t i = 0; i < names.count && !is_found; i++) {
        struct identity identity;
        char path[4200], why[512];
        snprintf(path, sizeof path, "%.4000s/%.64s", host->data_dir, names.names[i]);
        is_found =
            identity_read(path, &identity, why) == 0 && identity.log_begun && !identity.shares_log;
    }
    skein_names_deinit(&names);
    return is_found;
}

int
compat_check_peers(struct partition_host *host, char out_why[512])
{
    static const uint8_t asks_readiness = false;
    struct node_list nodes = {0};
    int rc = 0;
    if (!host->lacks_owner_file || !has_unconverted_replica(host))
        return 0;
    node_list_add_cluster(&nodes, host->options.root, NULL, 0);
    for (uint32_t i = 0; i < host->options.seeds.count; i++)
        node_list_add(&nodes, host->options.seeds.list[i].node);
    /* The timeout is long, because each peer must dial this node before it can answer. A peer that
     * is down therefore delays this one start by the whole timeout. */
    struct ask_replies replies =
        ask_all(host->shards[0], &nodes, ASK_PRESENCE, bytes_borrow(&asks_readiness, 1),
                timeouts_deadline(partition_timeouts(host->shards[0]), TIMEOUT_FAILOVER));
    for (uint32_t i = 0; i < replies.count && rc == 0; i++) {
        if (replies.list[i].status != -SKEIN_EFORMAT)
            continue;
        snprintf(out_why, 512, OLDEST_PEER_FAILURE, replies.list[i].node);
        rc = -SKEIN_EFORMAT;
    }
    ask_replies_deinit(&replies);
    return rc;
}
