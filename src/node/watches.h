/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_WATCHES_H
#define NODE_WATCHES_H

#include "base/bytes.h"
#include "base/list.h"
#include "base/wire.h"
#include "skein/fiber.h"

/*
 * A watch is a fiber that waits until the answer to a query changes. One background fiber re-runs
 * all watched queries on the node's local state. It sleeps after each pass, so that idle watches
 * use a bounded share of shard 0's CPU time at any write rate. The answers that it computes only
 * decide which watches to wake, and are never sent to a client.
 */

struct skein_node;

struct node_watches { /* must be zeroed before the first watch */
    struct skein_list list;
    uint32_t count;
    bool is_open;
    struct skein_scope scope;
};

/* node_watch - suspend until the FNV-1a hash of the answer to the user's @query may differ from
 * @answer_hash, or for at most a second. **Returns** 0; -SKEIN_ECANCELED. */
int node_watch(struct skein_node *node, struct bytes query, uint64_t answer_hash) SKEIN_MUST_CHECK;

/* node_query_local - run the user's @query on the local state, and append the answer to @out.
 * skein_node_local must have succeeded since the fiber last suspended. */
void node_query_local(const struct skein_node *node, struct bytes query, struct wire_writer *out);

/* node_watches_stop - stop the background fiber. No fiber may be in node_watch. */
void node_watches_stop(struct node_watches *watches);

#endif
