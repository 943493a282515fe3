/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_FANOUT_H
#define KV_FANOUT_H

#include "peer/call.h"

/*
 * Asking the servers of all other nodes (docs/design/nodes.md).
 *
 * Connections, subscriptions and cached scripts are not replicated. Under --redis-mode standalone
 * a node asks the others about theirs, so that an application sees one server. In the other modes
 * it only answers, because cluster clients ask every node themselves.
 *
 * A request is a call for PEER_PROGRAM: u8 kind | the rest. It is sent at most once, and needs no
 * leader. Everything here runs on shard 0.
 */

struct kv_server;

/* These values are sent to peers. */
enum kv_fanout_kind {
    KV_FANOUT_COMMAND = 1,
    KV_FANOUT_SCRIPT,
    KV_FANOUT_CENSUS, /* asked in every --redis-mode (kv/server/nodes/census.h) */
    KV_FANOUT_SUBSCRIPTIONS,
    KV_FANOUT_REFRESH,
    KV_FANOUT_RUNNING, /* asked in every --redis-mode (kv/server/monitor.h) */
    /* Asked in every --redis-mode. If there is a map, the answer is kv_server_edition as a u8. */
    KV_FANOUT_EDITION,
    KV_FANOUT_SETTINGS /* kv/server/local/settings.h */
};

/* kv_fanout_is_on - whether this server speaks for the whole cluster. */
bool kv_fanout_is_on(const struct kv_server *server);

/* Receives one node's answer. @answer is borrowed, and is empty if the node does not understand the
 * request. */
typedef void kv_fanout_take_fn(void *arg, struct bytes answer);
/* kv_fanout_ask - send @request to all other nodes, and pass each answer to @take, which may be
 * NULL and must not suspend. It asks nobody unless kv_fanout_is_on, or @kind is asked in every
 * mode. Suspends.
 * **Returns** 0, or a node that seems to be up and has not answered. */
uint32_t kv_fanout_ask(struct kv_server *server, enum kv_fanout_kind kind, struct bytes request,
                       kv_fanout_take_fn *take, void *arg);

/* kv_fanout_serve - answer a request; its argument is the server (local/local_fanout.c). */
peer_service_fn kv_fanout_serve;

#endif
