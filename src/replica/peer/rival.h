/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_RIVAL_H
#define REPLICA_RIVAL_H

#include <stdbool.h>
#include <stdint.h>

/*
 * A restored backup is a cluster of one, which needs nobody's vote. If the backup was restored on
 * several nodes, or the old cluster still runs, clients would be served by clusters that look like
 * one. So a node that is its cluster's only member, but was given peers, asks them before it serves
 * and stops if one belongs to another cluster. It waits only briefly for peers that are down, and
 * keeps asking. Of two that are already serving, the one with the higher number stops.
 */

struct genesis_message;
struct host;

struct rival_watch {
    uint32_t harmless_mask;  /* by place in host->peers: it is new, or in our cluster */
    uint64_t heard_since_ns; /* when a rival was first heard without interruption */
    uint64_t heard_ns;
};

/* rival_is_possible - whether this node is such a cluster of one, and must ask its peers. */
bool rival_is_possible(const struct host *host);
/* rival_holds_requests - whether it is still waiting for their answers. */
bool rival_holds_requests(const struct host *host, uint64_t now_ns);
/* rival_on_message - judge a peer's bootstrap message. It may fail the host. */
void rival_on_message(struct host *host, uint32_t from, const struct genesis_message *message);

#endif
