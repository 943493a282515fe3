/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/peer/rival.h"

#include <string.h>

#include "obs/log.h"
#include "replica/state.h"
#include "skein/shard.h"

#define ASK_NS UINT64_C(2000000000)
/* A rival that is heard for this long has not stopped at its start, so it is serving too. */
#define SERVING_NS (3 * ASK_NS)

bool
rival_is_possible(const struct host *host)
{
    const struct identity *identity = &host->identity;
    return identity->state == GENESIS_MEMBER && identity->map.count == 1 && !identity->recovered &&
           host->configured.count > 1 && host->groups[0]->config.count == 1;
}

bool
rival_holds_requests(const struct host *host, uint64_t now_ns)
{
    return now_ns - host->started_ns < ASK_NS && rival_is_possible(host) &&
           host->rival.harmless_mask != (1u << host->peer_count) - 1;
}

void
rival_on_message(struct host *host, uint32_t from, const struct genesis_message *message)
{
    struct rival_watch *watch = &host->rival;
    const struct peer *peer = host_peer(host, from);
    uint64_t now_ns = skein_now_ns();
    if (!peer || !rival_is_possible(host))
        return;
    if (message->state == GENESIS_UNBORN ||
        memcmp(message->map.cluster, host->identity.map.cluster, 16) == 0) {
        watch->harmless_mask |= 1u << (peer - host->peers);
        return;
    }
    if (watch->heard_ns == 0 || now_ns - watch->heard_ns > ASK_NS) {
        watch->heard_since_ns = now_ns;
        obs_log(
            OBS_ERROR, "replica", "a peer belongs to another cluster",
            "node=%u peer=%u fix=\"restore a backup on one node only; start the others on empty "
            "data directories\"",
            host->options.node, from);
    }
    watch->heard_ns = now_ns;
    bool both_serve = now_ns - watch->heard_since_ns > SERVING_NS;
    if (rival_holds_requests(host, now_ns) || (both_serve && from < host->options.node))
        host_fail(
            host, -SKEIN_EIDENTITY,
            "%.200s: is a cluster of its own, as after a restore, and node %u belongs to another "
            "cluster. Restore a backup on one node only, and start all others on empty data "
            "directories. If clients have written to either cluster, save a backup of it first",
            host->data_dir, from);
}
