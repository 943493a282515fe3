/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_NODE_H
#define KV_NODE_H

#include <stdbool.h>
#include <stdint.h>

#include "kv/server/node_options.h"
#include "kv/shortage.h"
#include "skein/fiber.h"

/*
 * A whole node of the store: replica + machine + the RESP server. `skein serve` and the simulator
 * run this same function.
 */

/* kv_node_options_init - the defaults of `skein serve`, from the rows of its flags. */
void kv_node_options_init(struct kv_node_options *options);

struct kv_node;

/*
 * kv_node_open - open the replica, then listen. @out_why: one line on failure. **Ownership**: the
 * link is taken, also on failure. **Returns** as replica_open and net_listen.
 */
int kv_node_open(struct kv_node **out_node, const struct kv_node_options *options,
                 char out_why[512]) SKEIN_MUST_CHECK;
/* kv_node_update - apply those of @options that can change at run time. It does not suspend. */
void kv_node_update(struct kv_node *node, const struct kv_node_options *options);
/* kv_node_replica - the root's; NULL on a data node. */
struct replica *kv_node_replica(struct kv_node *node);
/* kv_node_server - the RESP server; NULL from kv_node_drain on. */
struct kv_server *kv_node_server(struct kv_node *node);
/* kv_node_partitions - those of shard 0, until kv_node_stop_replica; NULL without partitions. */
struct partition_shard *kv_node_partitions(struct kv_node *node);
/* kv_node_addr - where clients connect. */
struct skein_addr kv_node_addr(const struct kv_node *node);
/* kv_node_tls_addr - where clients connect with TLS; all zeros if there is no such port. */
struct skein_addr kv_node_tls_addr(const struct kv_node *node);
/* kv_node_replicas - valid until kv_node_close. */
struct node_replicas *kv_node_replicas(struct kv_node *node);
/* kv_node_wait - park until the replica failed (its code; why in @out_why) or the fiber is
 * cancelled. */
int kv_node_wait(struct kv_node *node, char out_why[512]);
/*
 * The node's end in steps, in this order, for skein_shutdown (skein/process.h); each once. Those
 * with a deadline suspend, and return -SKEIN_ETIMEDOUT when something was cut off at it.
 */
/* kv_node_stop_accepting - no more clients; those that wait for a command are closed. */
void kv_node_stop_accepting(struct kv_node *node);
/* kv_node_drain - wait for the commands in progress, then close the clients. */
int kv_node_drain(struct kv_node *node, uint64_t deadline_ns);
/* kv_node_stop_timers - keys expire no more by this node's doing. Suspends. */
void kv_node_stop_timers(struct kv_node *node);
/* kv_node_stop_replica - hand leadership over, stop it, close the log. Suspends. */
void kv_node_stop_replica(struct kv_node *node, uint64_t deadline_ns);
/* kv_node_close - free what is left. Suspends. */
void kv_node_close(struct kv_node *node);

/* kv_node_stop - all of it: stop accepting, let commands in progress finish (within
 * shutdown_timeout_ns), close the clients, stop the replica, free. */
void kv_node_stop(struct kv_node *node);

#endif
