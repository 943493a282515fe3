/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_FOREIGN_CLUSTER_H
#define REPLICA_FOREIGN_CLUSTER_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "replica/membership/descent.h"
#include "replica/peer/claim.h"

/*
 * Two clusters of one name must not both serve (docs/design/membership.md).
 *
 * Before a node helps to found a cluster, it listens briefly for members that still count on an
 * earlier directory of this node. A cluster of one needs nobody's vote, so it also listens at its
 * first start or, if it was given peers as after a restore, asks them.
 *
 * Afterwards nodes make claims: in status messages, in the hello of a connection, and by gossip.
 * Both sides report a claim of another cluster, and descent_judge decides whether one yields:
 *
 *   serving --claim--> yielding: holds requests, tells its peers, writes the file "yielded"
 *           --1.5 s--> failed, and refuses to start while that file is there
 */

struct bootstrap_message;
struct host;
struct replica;

/* foreign_cluster_open - once the identity is read, and before the log is. Suspends.
 * **Returns** 0; -SKEIN_EIDENTITY if this directory's cluster has yielded; an error of the file. */
int foreign_cluster_open(struct host *host, char out_why[512]) SKEIN_MUST_CHECK;
/* foreign_cluster_turn - carry a yield on. It runs on the driver, and may suspend and fail the
 * host. */
void foreign_cluster_turn(struct host *host, uint64_t now_ns);
/* foreign_cluster_tick - note whether this node's cluster has a leader. */
void foreign_cluster_tick(struct host *host, uint64_t now_ns);

/* foreign_cluster_is_unadmitted - whether this node has only heard of its cluster: no leader has
 * sent it anything, and it has not voted. */
bool foreign_cluster_is_unadmitted(const struct host *host);
/* foreign_cluster_is_possible - whether this node is a cluster of one, and must ask its peers. */
bool foreign_cluster_is_possible(const struct host *host);
/* foreign_cluster_bars_founding - whether this empty node is still listening for members of an
 * earlier cluster, or has lately heard one. */
bool foreign_cluster_bars_founding(const struct host *host, uint64_t now_ns);
/* foreign_cluster_holds_requests - whether it is still looking for a foreign cluster, or yields to
 * one. */
bool foreign_cluster_holds_requests(const struct host *host, uint64_t now_ns);
/* foreign_cluster_on_message - judge a peer's bootstrap message. It may fail the host. */
void foreign_cluster_on_message(struct host *host, uint32_t from,
                                const struct bootstrap_message *message);
/* foreign_cluster_on_claim - judge the claim of an authenticated node, of this cluster or of
 * another. */
void foreign_cluster_on_claim(struct host *host, uint32_t from, const struct link_claim *claim);
/* foreign_cluster_on_recovery - judge the word of @from that it was recovered as @cluster, from
 * this node's cluster or, with DESCENT_UNRELATED, from the same cluster as this node. */
void foreign_cluster_on_recovery(struct host *host, uint32_t from,
                                 const uint8_t cluster[CLUSTER_ID_BYTES],
                                 enum descent_relation relation);

/* The entries of struct replica_link_handler; @owner is the host. */
void foreign_cluster_claim(void *owner, struct link_claim *out_claim);
enum link_verdict foreign_cluster_on_unknown_peer(void *owner, uint32_t node,
                                                  const struct link_claim *claim,
                                                  struct bytes credential);
void foreign_cluster_on_refusal(void *owner, uint32_t node, bool is_successor);

#endif
