/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A follower learns of a commit from the next entry or heartbeat, so its watches would get the last
 * write of a burst up to --tick-ms late. When writes pause, the leader therefore announces it.
 */
#include "etcd/api/server.h"

#define PAUSE_NS_MIN ETCD_MS
#define PAUSE_NS_MAX (16 * ETCD_MS)

/* A heartbeat commits only what its follower is known to have. */
static bool
all_have(struct skein_replica *replica, uint64_t index)
{
    struct skein_member members[SKEIN_REPLICA_NODES_MAX];
    uint32_t count = skein_members_list(replica, members);
    for (uint32_t i = 0; i < count; i++)
        if (members[i].answers && members[i].match_index < index)
            return false;
    return true;
}

/* Returns false if further entries have come, so that there will be another change. */
static bool
announce(struct etcd_server *server, uint64_t index)
{
    struct skein_replica *replica = skein_node_replica(server->node);
    bool is_done = false;
    for (uint64_t pause_ns = PAUSE_NS_MIN; pause_ns <= PAUSE_NS_MAX && !is_done; pause_ns *= 2) {
        struct skein_replica_status status;
        skein_sleep(skein_deadline_in(pause_ns));
        skein_replica_status(replica, &status);
        if (status.last_index > index)
            return false;
        is_done = all_have(replica, index);
        if (skein_node_announce(server->node, SKEIN_NEVER) < 0)
            break;
    }
    return true;
}

void
etcd_announcer_main(void *arg)
{
    struct etcd_server *server = arg;
    uint64_t seen = 0;
    int64_t announced = 0;
    while (skein_node_wait_change(server->node, &seen, SKEIN_NEVER) == 0) {
        struct skein_node_status status;
        int64_t revision = server->meta->revision;
        skein_node_status(server->node, &status);
        if (status.leads && revision != announced && announce(server, status.applied_index))
            announced = revision;
    }
}
