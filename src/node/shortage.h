/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_SHORTAGE_H
#define NODE_SHORTAGE_H

#include <stdatomic.h>
#include <stdbool.h>

#include "base/bytes.h"

/*
 * Decides when a service's writes must not add data (docs/design/0036-shortage.md). A node measures
 * its own memory and disk, and hears of the others': of the root's voters in their status messages,
 * and with a partition map in notes.
 */

struct skein_node;

#define NODE_SHORT_PEERS_MAX 32

struct node_shortage {
    /* These are read on any shard. */
    _Atomic uint8_t own;   /* bits of enum node_short */
    _Atomic bool in_root;  /* another voter of the root is short */
    _Atomic bool in_notes; /* some entry of `peers` is in use */
    struct {
        _Atomic uint32_t node; /* 0: free */
        uint64_t until_ns;
    } peers[NODE_SHORT_PEERS_MAX];

    uint8_t reported;
    uint64_t number; /* of this node's shortages so far */
    uint64_t next_note_ns, next_relief_ns;
    uint64_t seen_bytes, changed_ns; /* the spare memory and space, and when they last changed */
};

/* node_shortage_start - once the replicas are open. **Returns** as skein_spawn. */
int node_shortage_start(struct skein_node *node) SKEIN_MUST_CHECK;
/* node_shortage_on_note - the hook of struct partition_hooks. */
void node_shortage_on_note(void *node, uint32_t from, struct bytes note);
/* node_shortage_applies - whether a write of @bytes for @key meets a shortage. Runs on any shard.
 */
bool node_shortage_applies(void *node, struct bytes key, size_t bytes);

#endif
