/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_FANOUT_H
#define KV_FANOUT_H

#include "base/bytes.h"
#include "base/wire.h"

/*
 * Asking the servers of all other nodes (docs/design/0044-lua-and-pubsub.md#one-server).
 *
 * Connections, subscriptions and cached scripts are not replicated. Under --redis-mode standalone
 * a node asks the others about theirs, so that an application sees one server. In the other modes
 * it only answers, because cluster clients ask every node themselves.
 *
 * A request is sent at most once, and needs no leader. Everything here runs on shard 0.
 */

#define KV_FANOUT_TAG 0xff                    /* the first byte of every frame */
#define KV_FANOUT_BYTES_MAX ((size_t)8 << 20) /* the size limit of a request or an answer */

struct kv_server;
struct peer_path;
struct peer_table;

/* These values are sent to peers. */
enum kv_fanout_kind {
    KV_FANOUT_ANSWER,
    KV_FANOUT_COMMAND,
    KV_FANOUT_SCRIPT,
    KV_FANOUT_CENSUS, /* asked in every --redis-mode (kv/server/nodes/census.h) */
    KV_FANOUT_SUBSCRIPTIONS,
    KV_FANOUT_REFRESH,
    KV_FANOUT_RUNNING, /* asked in every --redis-mode (kv/server/monitor.h) */
    /* Asked in every --redis-mode. If there is a map, the answer is kv_server_edition as a u8. */
    KV_FANOUT_EDITION,
    KV_FANOUT_SETTINGS /* kv/server/local/settings.h */
};

/* How frames travel (kv/fanout_link.c). No function suspends. */
struct kv_fanout_link {
    /* Appends the u32 number of every other node that is up and serves clients. */
    void (*list_nodes)(struct kv_server *server, struct wire_writer *out);
    /* Sends a frame. Frames arrive in order or not at all. Returns false if there is no connection
     * to @node. */
    bool (*send)(struct kv_server *server, uint32_t node, struct bytes frame);
    /* Finds the path that frames take to @node, or returns false if there is none. */
    bool (*path_to)(struct kv_server *server, uint32_t node, struct peer_path *out_path);
    struct peer_table *(*peer_table)(const struct kv_server *server); /* may be NULL */
};

/* kv_fanout_peer_table - the node's table of peers (peer/liveness/peer_table.h), or NULL. */
struct peer_table *kv_fanout_peer_table(const struct kv_server *server);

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

/* kv_fanout_census - where the latest census is kept, or NULL before the first. */
struct kv_census **kv_fanout_census(struct kv_server *server);

/* kv_fanout_on_frame - a frame has come from the node @from. Does not suspend. */
void kv_fanout_on_frame(void *server, uint32_t from, struct bytes frame);
/* kv_fanout_close - free the state, after the server's fibers have ended. */
void kv_fanout_close(struct kv_server *server);

/* kv_fanout_serve - answer a request, on a fiber of its own (local/local_fanout.c). */
void kv_fanout_serve(struct kv_server *server, uint32_t from, enum kv_fanout_kind kind,
                     struct bytes request, struct wire_writer *out_answer);

#endif
