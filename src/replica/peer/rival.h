/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_RIVAL_H
#define REPLICA_RIVAL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "replica/peer/claim.h"

/*
 * Two clusters of one name must not both serve (docs/design/0047-one-cluster.md).
 *
 * A cluster of one needs nobody's vote, so it looks for a rival before it serves. If it was given
 * peers, as after a restore, it asks them. If it lists only itself, it listens at its first start
 * for members that still count on an earlier directory of this node. Either wait is brief.
 *
 * Afterwards nodes make claims: in status messages, in the hello of a connection, and by gossip.
 * Both sides report a claim of another cluster, and the younger cluster yields if the older serves:
 *
 *   serving --claim--> yielding: holds requests, tells its peers, writes the file "yielded"
 *           --1.5 s--> failed, and refuses to start while that file is there
 */

struct genesis_message;
struct host;
struct replica;

/* rival_open - once the identity is read, and before the log is. Suspends.
 * **Returns** 0; -SKEIN_EIDENTITY if this directory's cluster has yielded; an error of the file. */
int rival_open(struct host *host, char out_why[512]) SKEIN_MUST_CHECK;
/* rival_turn - carry a yield on. It runs on the driver, and may suspend and fail the host. */
void rival_turn(struct host *host, uint64_t now_ns);

/* rival_is_possible - whether this node is a cluster of one, and must ask its peers. */
bool rival_is_possible(const struct host *host);
/* rival_awaits_members - whether it lists only itself and is still listening. */
bool rival_awaits_members(const struct host *host, uint64_t now_ns);
/* rival_holds_requests - whether it is still looking for a rival, or yields to one. */
bool rival_holds_requests(const struct host *host, uint64_t now_ns);
/* rival_on_message - judge a peer's bootstrap message. It may fail the host. */
void rival_on_message(struct host *host, uint32_t from, const struct genesis_message *message);
/* rival_on_claim - judge the claim of an authenticated node, of this cluster or of another. */
void rival_on_claim(struct host *host, uint32_t from, const struct link_claim *claim);

/* The entries of struct replica_link_handler; @owner is the host. */
void rival_claim(void *owner, struct link_claim *out_claim);
bool rival_on_unknown_peer(void *owner, uint32_t node, const struct link_claim *claim,
                           struct bytes credential);
void rival_on_refusal(void *owner, uint32_t node);

#endif
