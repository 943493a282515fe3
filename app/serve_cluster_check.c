/* SPDX-License-Identifier: Apache-2.0 */
/* The checks of app/serve_cluster.h, which need no running node. */
#include <stdio.h>

#include "app/serve_config.h"
#include "cluster/discovery/source.h"
#include "skein/error.h"

static const char *
object(const struct serve_config *config)
{
    const struct serve_cluster *cluster = &config->cluster;
    const struct replica_options *replica = &config->node.replica;
    if (replica->witness && !replica->join && config->peers.count == 1)
        return "--witness: a witness cannot lead, so --peers needs data nodes too";
    if (!cluster->discover)
        return cluster->expect_count || cluster->secret_path || cluster->gossip.port ||
                       cluster->learner || cluster->replace_after_ns
                   ? "--expect, --secret-file, --gossip, --spare-learner and "
                     "--replace-after-ms need --discover"
                   : NULL;
    if (cluster->pilot)
        return NULL; /* the number and the peers are from its seat */
    if (replica->node || config->peers.count || serve_keys_has_ticket(&config->keys))
        return "--discover finds the node's number and peers: leave out --node, --peers and "
               "--ticket";
    if (config->keys.previous_path || config->keys.migrate)
        return "--discover cannot be combined with --previous-key or --migrate-to-keys";
    if (!cluster->secret_path)
        return "--discover needs --secret-file FILE; make one with: openssl rand -hex 32";
    if (!cluster->expect_count && !replica->join)
        return "--discover needs --expect N, the number of voters, or --join";
    if (replica->witness && cluster->learner)
        return "a witness holds no data: leave out --witness or --spare-learner";
    if (replica->witness && cluster->expect_count && cluster->expect_count < 3)
        return "--witness needs --expect 3 or more, because witnesses must be a minority";
    if (cluster->gossip.port && cluster->gossip.port <= 200 && !config->peer_listen.port)
        return "--gossip with a port up to 200 needs --peer-listen";
    return NULL;
}

int
serve_cluster_check(const struct serve_config *config, char out_why[256])
{
    const char *objection = object(config);
#ifdef SKEIN_HAVE_CLUSTER
    struct sources sources;
    char why[SKEIN_CLUSTER_WHY_BYTES];
    if (!objection && config->cluster.discover &&
        sources_parse(config->cluster.discover, &sources, why) < 0) {
        snprintf(out_why, 256, "--%.250s", why);
        return -SKEIN_EINVALID;
    }
#endif
    if (objection)
        snprintf(out_why, 256, "%s", objection);
    return objection ? -SKEIN_EINVALID : 0;
}
