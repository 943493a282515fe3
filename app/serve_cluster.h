/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SERVE_CLUSTER_H
#define APP_SERVE_CLUSTER_H

#include "app/flags.h"
#include "replica/link/link_tcp.h"

/* The options of `skein serve` for a cluster that forms and repairs itself
 * (docs/store/cluster.md). */

struct kv_node;
struct replica;
struct serve_config;

struct serve_cluster {
    const char *discover, *secret_path, *zone;
    uint32_t expect_count;
    struct skein_addr gossip; /* port 0: the default */
    bool learner;
    uint64_t replace_after_ns;

    struct pilot *pilot; /* set by serve_cluster_open */
    bool must_retire;
};

/* clang-format off */
#define SERVE_CLUSTER_ROWS                                                                         \
    {"discover", "SOURCES", NULL,                                                                  \
     "Find the other nodes and form a cluster with them, instead of --node and --peers: "          \
     "dns:NAME[:PORT], srv:NAME, mdns or seeds:HOST:PORT,HOST:PORT. Separate several with "        \
     "semicolons. The ports are gossip ports. The default of --data becomes skein-node.",          \
     flags_parse_text, FIELD(cluster.discover)},                                                   \
    {"expect", "N", NULL,                                                                          \
     "With --discover, the number of voters. The cluster forms once so many nodes have found "     \
     "each other; further nodes are spares, which take a voter's place when it is free.",          \
     flags_parse_number, FIELD(cluster.expect_count), 1, REPLICA_NODES_MAX},                       \
    {"secret-file", "FILE", NULL,                                                                  \
     "With --discover, a file with the secret that admits a node, of at least 16 bytes. White "    \
     "space around it is ignored. Make one with: openssl rand -hex 32",                            \
     flags_parse_text, FIELD(cluster.secret_path), .max = 4096},                                   \
    {"gossip", "ADDR:PORT", NULL,                                                                  \
     "With --discover, where this node listens for gossip, on UDP and TCP. The default is "        \
     "0.0.0.0:7301. Raft uses the port 200 below it, unless --peer-listen names another.",         \
     serve_parse_peer_listen, FIELD(cluster.gossip)},                                              \
    {"zone", "NAME", NULL,                                                                         \
     "This node's rack or availability zone. The replicas of a partition, and with --discover "    \
     "the voters, are in different zones where possible.",                                         \
     flags_parse_text, FIELD(cluster.zone), .max = 63},                                            \
    {"spare-learner", NULL, NULL,                                                                  \
     "With --discover, join as a learner if this node is a spare, so that it has the data and "    \
     "serves clients. By default a spare is a standby, which only gossips until it is needed.",    \
     flags_parse_switch, FIELD(cluster.learner)},                                                  \
    {"replace-after-ms", "MS", "0",                                                                \
     "With --discover, replace a voter that has been dead for this long with a spare, and remove " \
     "such a learner. 0 leaves that to the operator.",                                             \
     flags_parse_number, FIELD(cluster.replace_after_ns), 0, 2592000000, 1000000},                 \
    {"witness", NULL, NULL,                                                                        \
     "Vote, but hold no data and never lead. Two data nodes and a witness survive the loss of "    \
     "any one of them. It is fixed when the data directory is created.",                           \
     flags_parse_switch, FIELD(node.replica.witness)}
/* clang-format on */

/* serve_cluster_check - which options need and exclude each other.
 * **Returns** 0; -SKEIN_EINVALID with a line in @out_why. */
int serve_cluster_check(const struct serve_config *config, char out_why[256]) SKEIN_MUST_CHECK;

/* These suspend, and need --discover. */
int serve_cluster_open(struct serve_config *config, char out_why[512]) SKEIN_MUST_CHECK;
/* serve_cluster_take_seat - fill in the node's number, peers and key.
 * **Returns** 0; -SKEIN_EAGAIN while it is a standby; another error with a line in @out_why. */
int serve_cluster_take_seat(struct serve_config *config, char out_why[512]) SKEIN_MUST_CHECK;
/* serve_cluster_run - until it is cancelled. **Returns** 0; -SKEIN_EREMOVED with @out_why. */
int serve_cluster_run(struct serve_config *config, struct kv_node *node, char out_why[512]);

/* These do nothing without --discover. */
void serve_cluster_apply(struct serve_cluster *cluster, struct link_tcp_options *link);
/* serve_cluster_on_end - the node stops with @failure. With automatic recovery, one that was
 * removed is prepared to start again as a spare. **Returns** the failure to report, and updates
 * @why. */
int serve_cluster_on_end(struct serve_config *config, struct replica *replica, int failure,
                         char why[512]);
void serve_cluster_close(struct serve_cluster *cluster);

#endif
