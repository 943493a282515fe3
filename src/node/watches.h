/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_WATCHES_H
#define NODE_WATCHES_H

#include "base/bytes.h"
#include "base/list.h"
#include "base/wire.h"
#include "skein/fiber.h"

/*
 * Fibers that wait until a query has another answer. One fiber repeats all their queries on the
 * node's own state, and then rests, so that idle watches take a bounded share of shard 0 however
 * much is written. Its answers are only hints, which no client sees.
 */

struct skein_node;

struct node_watches { /* zeroed before the first watch */
    struct skein_list list;
    uint32_t count;
    bool is_open;
    struct skein_scope scope;
};

/* node_watch - suspend until the answer to the user's @query may no longer have the FNV-1a hash
 * @answer_hash, and for a second at most. **Returns** 0; -SKEIN_ECANCELED. */
int node_watch(struct skein_node *node, struct bytes query, uint64_t answer_hash) SKEIN_MUST_CHECK;

/* node_query_local - append the answer to the user's @query on the state of skein_node_local, which
 * must have succeeded since the fiber last suspended. */
void node_query_local(const struct skein_node *node, struct bytes query, struct wire_writer *out);

/* node_watches_stop - once no fiber waits. */
void node_watches_stop(struct node_watches *watches);

#endif
