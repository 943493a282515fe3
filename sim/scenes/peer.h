/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_SCENES_PEER_H
#define SIM_SCENES_PEER_H

#include "cluster/node/node.h"
#include "sim/scenes/scene.h"

/* Nodes of skein/cluster.h, for cluster.c and messages.c. Node n listens on the port 7300 + n. */

#define PEER_SECRET "sixteen bytes..."

struct peer {
    struct skein_cluster *cluster;
    struct skein_cluster_member self;
    char why[SKEIN_CLUSTER_WHY_BYTES];
    /* Of messages. */
    char received[32]; /* the first byte of each */
    uint32_t received_count, refusals_left;
    uint64_t handling_ns, last_id, outcome_id;
    uint32_t outcome_count, failure_count;
    int outcome;
};

/* peer_open - @options get a secret, an address and @peer as their `arg` unless they have one. */
int peer_open(struct peer *peer, uint32_t number, struct skein_cluster_options options);
void peer_join(struct peer *peer, const struct peer *other);

#define TRY_OPEN(peer, number, ...) \
    peer_open(peer, number, (struct skein_cluster_options){__VA_ARGS__})
#define OPEN(peer, number, ...) EXPECT_IS(TRY_OPEN(peer, number, __VA_ARGS__), 0)

#endif
