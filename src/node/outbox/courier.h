/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_OUTBOX_COURIER_H
#define NODE_OUTBOX_COURIER_H

#include "base/list.h"
#include "cluster/partition/api/api_outbox.h"

/*
 * The leader's side of a service's messages (docs/design/outbox.md). A courier exists while this
 * node leads a partition, or the only Raft group, in one generation, and its state is complete: not
 * being split off, loaded or replaced. It lives on that replica's shard.
 *
 * Everything that works on the partition's messages is a fiber in the courier's scope, which is
 * cancelled and joined when any of this ends, and before the node's `stop_shard` runs. A courier
 * stores nothing, and its view may be stale, so only a committed command decides anything.
 */

struct skein_node;

/* The partition's messages, as of at most about a second ago. */
struct courier_figures {
    struct outbox_slot total;
    uint64_t oldest_ms;   /* the log time since which the oldest message waits; 0 if none does */
    uint64_t limit_bytes; /* --outbox-bytes */
    uint8_t pressure;     /* outbox_pressure */
};

struct courier {
    struct skein_node *node;
    struct replica *replica;
    uint32_t partition, generation;
    struct partition_slots slots;
    struct skein_scope scope;
    struct courier_figures figures;
    struct skein_list link; /* in node_outbox_shard.couriers */
};

/* What a node keeps on each shard. */
struct node_outbox_shard {
    bool is_open;
    struct skein_list couriers;
    struct skein_waitq changed;
    struct handler_counts *handler_counts; /* for each handler; NULL without the metrics */
};

/* courier_rows - the rows, which are valid until the fiber suspends. NULL once the courier is about
 * to end, so the caller should then return. */
struct outbox_rows *courier_rows(struct courier *courier);

/* courier_wait - suspend until a message is stored, or somebody wakes the rows' `changed`.
 * **Returns** 0, also at @deadline_ns; -SKEIN_ECANCELED. */
int courier_wait(struct courier *courier, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * courier_settle - commit @command, a COMMAND_SETTLE of up to a few MiB, in the courier's
 * partition. Batch many operations, because each call takes a commit. It suspends.
 * **Returns** 0, and the rows then show its effect; otherwise an error after which it may be
 * repeated, or -SKEIN_ECANCELED.
 */
int courier_settle(struct courier *courier, const struct wire_writer *command) SKEIN_MUST_CHECK;

/* courier_is_understood - whether every node would read @command, a user's. It may suspend briefly.
 */
bool courier_is_understood(struct courier *courier, struct bytes command);

/* ---- for the node, on shard 0 ---- */

/* node_outbox_init - have the replicas of a service with an outbox_edition run couriers. */
void node_outbox_init(struct skein_node *node);
/* node_outbox_start, node_outbox_stop - let the couriers of all shards begin, and end them. Both
 * suspend, and the second may be called at any time. */
void node_outbox_start(struct skein_node *node);
void node_outbox_stop(struct skein_node *node);

#endif
