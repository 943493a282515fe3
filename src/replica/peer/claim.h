/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_CLAIM_H
#define REPLICA_CLAIM_H

#include "peer/link_frame.h"
#include "replica/membership/cluster_id.h"

/* What the layers above need so that two clusters of one name do not both serve
 * (docs/design/membership.md). */

struct replica;

/* Claims to and from nodes that the link does not meet. */
void replica_claim(struct replica *replica, struct link_claim *out_claim);
void replica_on_claim(struct replica *replica, uint32_t from, const struct link_claim *claim);
/* replica_foreign_cluster_node - a node of another cluster of this name that was heard lately, or
 * 0. */
uint32_t replica_foreign_cluster_node(const struct replica *replica);
/* replica_yields - whether this node's cluster gives way to another, and is stopping. */
bool replica_yields(const struct replica *replica);
/* replica_is_replaced - whether that other cluster is its successor. */
bool replica_is_replaced(const struct replica *replica);
/* replica_silent_members - store the keys of the members that do not answer, and count them. */
struct skein_public_key;
uint32_t replica_silent_members(const struct replica *replica, struct skein_public_key *out_keys,
                                uint32_t count_max);

/* The file "yielded" in @dir, which data nodes have too. Storing and checking suspend.
 * foreign_cluster_check_yield returns 0; -SKEIN_EIDENTITY if the cluster @id has yielded; an error
 * of the file. */
void foreign_cluster_store_yield(const char *dir, uint32_t node,
                                 const uint8_t id[CLUSTER_ID_BYTES]);
int foreign_cluster_check_yield(const char *dir, const uint8_t id[CLUSTER_ID_BYTES],
                                char out_why[512]) SKEIN_MUST_CHECK;
void foreign_cluster_explain_yield(const char *dir, char out_why[512]);

#endif
