/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_COPY_H
#define NODE_COPY_H

#include <stdatomic.h>

#include "replica/membership/cluster_id.h"

/* Keeps a test copy of a service from acting on the outside world
 * (replica/session/outbox_records.h). */

struct skein_node;

/* It begins zeroed. */
struct node_copy {
    _Atomic bool handlers_may_run;     /* it never becomes false again */
    uint8_t cluster[CLUSTER_ID_BYTES]; /* the root's id, once shard 0 has learned it */
};

/* node_handlers_may_run - false in a test copy, until an operator has started its handlers, and
 * while the node cannot tell. It runs on any shard, and suspends only until it has been true. */
bool node_handlers_may_run(struct skein_node *node);

#endif
