/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SENTINEL_H
#define KV_SENTINEL_H

#include <stdbool.h>

#include "base/wire.h"
#include "resp/arg.h"

/*
 * Every node is also a sentinel for clients of Redis Sentinel (local/local_sentinel.c). The master
 * is the leader of the root's first Raft group, and the other members are its replicas. Every node
 * takes every command, so a client with outdated knowledge only pays for one more hop.
 *
 * There is one store, so every name of a master means it. Once a client uses any of this, a fiber
 * follows the leader and publishes +switch-master to this node's subscribers, for each name that is
 * configured or that a client has asked about.
 */

struct kv_server;

/* The command that SENTINEL FAILOVER is an alias of. */
extern const struct kv_arg kv_sentinel_failover_argv[2];

void kv_sentinel_close(struct kv_server *server);
/* kv_sentinel_note_topic - a client has subscribed to a channel or a pattern. */
void kv_sentinel_note_topic(struct kv_server *server, bool is_pattern, struct kv_arg topic);

#endif
