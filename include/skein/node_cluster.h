/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_NODE_CLUSTER_H
#define SKEIN_NODE_CLUSTER_H

#include "skein/node.h"
#include "skein/quic.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * What a service of skein/node.h can see of its cluster and do in it: wait for a new leader or new
 * members, follow events, run management operations, look up roles, and speak a protocol of its own
 * with the other nodes.
 *
 *     struct skein_node_view view = SKEIN_ZEROED;
 *     while (skein_node_wait_view(node, &view, SKEIN_NEVER) == 0)
 *         printf("node %u leads %u members\n", view.leader_node, view.member_count);
 *
 * Spawn such a loop in `start`, and join it in `stop`. Both waits of this header return
 * -SKEIN_ECLOSED as soon as the node begins to stop. A function that suspends also returns
 * -SKEIN_ECANCELED, or an error of skein_spawn. See docs/library/services.md.
 */

/* ---- the leader and the members ---- */

struct skein_node_member {
    uint32_t node;
    bool votes; /* false for a learner, and while a lost data directory is being replaced */
    bool is_witness;
    struct skein_public_key key; /* all zero in a cluster without keys */
    uint64_t reserved[2];
};

/* With partitions, this describes the root. A data node knows the members, but not their leader. */
struct skein_node_view {
    uint64_t digest;       /* of the other fields; never 0 */
    uint32_t node;         /* this node's number */
    uint32_t leader_node;  /* 0: unknown */
    uint64_t term;         /* that leader's, or 0; each later leader has a higher one */
    bool leads;            /* this node leads, and has applied all writes of earlier leaders */
    uint32_t member_count; /* 0 until the node has joined */
    struct skein_node_member members[SKEIN_REPLICA_NODES_MAX]; /* in the order of their numbers */
    uint64_t reserved[4];
};

/*
 * skein_node_wait_view - suspend until the leader or the members differ from @view, and update it.
 * A zeroed view is filled at once. Any number of fibers may wait, and one wake-up may stand for
 * several changes. A leader that is cut off notices that only after up to two election timeouts, so
 * `leads` must not be used as a lock. **Runs on** any shard.
 * **Returns** 0; -SKEIN_ETIMEDOUT; -SKEIN_ECLOSED.
 */
int skein_node_wait_view(struct skein_node *node, struct skein_node_view *view,
                         uint64_t deadline_ns) SKEIN_MUST_CHECK;

enum skein_node_link { SKEIN_NODE_LINK_DOWN, SKEIN_NODE_LINK_DIRECT, SKEIN_NODE_LINK_RELAYED };

/*
 * skein_node_link - get the state of this node's link with member @number. It asks no other node,
 * so it also works while this one is offline. A link whose peer has vanished is down once its
 * connection has timed out. The operation "get-cluster" lists the links between all nodes.
 * **Runs on** shard 0. **Returns** SKEIN_NODE_LINK_DOWN also for an unknown number and for this
 * node's own.
 */
enum skein_node_link skein_node_link(struct skein_node *node, uint32_t number);

/* ---- events (docs/store/events.md) ---- */

#define SKEIN_NODE_CURSOR_BYTES 80

/* The texts are UTF-8, and are borrowed for the callback. */
struct skein_node_event {
    const char *type;    /* such as "member.added", or "events.lost" after a gap */
    uint32_t node;       /* the node that it is about */
    uint64_t time_ms;    /* since 1970 */
    const char *message; /* a line for a person */
    const char *data;    /* a JSON object */
    const char *cursor;  /* the position after this event */
    uint64_t reserved[4];
};

typedef void skein_node_event_fn(void *arg, const struct skein_node_event *event);

/*
 * skein_node_wait_events - suspend until there are events after @cursor, pass up to 1,000 of them
 * to @on_event, and advance @cursor. @on_event runs in another fiber, and may suspend.
 * @types: event types or their prefixes, as in "leader,member.added"; NULL selects all.
 * @cursor: "" selects the events from now on. It is also set after a timeout, so a call whose
 * @deadline_ns is 0 subscribes without waiting. **Runs on** shard 0.
 * **Returns** the number of events; -SKEIN_ETIMEDOUT; -SKEIN_ECLOSED; -SKEIN_EINVALID if @types or
 * @cursor is malformed; -SKEIN_EAGAIN within `start` itself; -EOPNOTSUPP for "app" or "audit" on a
 * witness, and in a build without the `json` feature.
 */
int skein_node_wait_events(struct skein_node *node, const char *types,
                           char cursor[SKEIN_NODE_CURSOR_BYTES], skein_node_event_fn *on_event,
                           void *arg, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- management (docs/store/management.md) ---- */

/*
 * skein_node_manage - run an operation of the management API, such as "invite", as an admin. It
 * needs no --http, goes to the leader if it must, and is audited under the service's name. It waits
 * for at most --command-timeout-ms at each step. **Runs on** any shard, and suspends.
 * @args: the text of a JSON object, or NULL.
 * @out_result: may be NULL. It gets the result as text, which is empty if there is none, or NULL
 * after an error. Free it with skein_free.
 * **Returns** 0, or with a line in @out_why, which may be NULL:
 * - -SKEIN_EINVALID: there is no such operation, or @args do not fit it.
 * - -SKEIN_ENOTFOUND: what the arguments name does not exist.
 * - -SKEIN_EREFUSED: the cluster refuses it.
 * - -SKEIN_ETOOBIG: the arguments exceed a limit.
 * - -SKEIN_EAGAIN: nothing was changed, as without a leader or within `start` itself; try again.
 * - -SKEIN_EUNKNOWN: a change may or may not have been made.
 * - -SKEIN_ENOMEM: it has run, but there is no memory for its result.
 * - -EOPNOTSUPP: it transfers a file or a value, a witness cannot run it, or the build lacks
 * `json`.
 */
int skein_node_manage(struct skein_node *node, const char *operation, const char *args,
                      char **out_result, char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_node_key_role, skein_node_token_role - get the role that the cluster gives to a public key
 * or to a token. A member's key is an admin unless a grant says otherwise. An unknown key, and a
 * token that is NULL, malformed, expired, revoked or an application's (skein/token.h), have
 * SKEIN_ROLE_NONE, which is also the result after an error. Both run on any shard, and may suspend.
 * A shard answers a repeated check of a token from its own memory.
 * @linearizable: first wait, for at most --command-timeout-ms, until this node has every change
 * that was acknowledged before the call. Otherwise a revocation takes effect within seconds, and a
 * node that reaches no other node goes by the newest rules that it has had.
 * **Returns** 0; -SKEIN_EAGAIN while the node loads its state or catches up, or reaches a partition
 * but no majority of the members; -EOPNOTSUPP on a witness; an error of skein_replica_read.
 */
int skein_node_key_role(struct skein_node *node, const struct skein_public_key *key,
                        bool linearizable, enum skein_role *out_role) SKEIN_MUST_CHECK;
int skein_node_token_role(struct skein_node *node, const char *token, bool linearizable,
                          enum skein_role *out_role) SKEIN_MUST_CHECK;

/* ---- protocols of your own, on the node's QUIC endpoint ---- */

#define SKEIN_NODE_PROTOCOL_COUNT_MAX 4
/* The `close_code` that a peer sees if it lacks the role, or if the node is full or stops. */
#define SKEIN_NODE_CLOSE_FORBIDDEN 403
#define SKEIN_NODE_CLOSE_UNAVAILABLE 503

/* @from is the peer's number, or 0 if its key is not that of a node of this cluster. */
typedef void skein_node_protocol_fn(void *arg, struct skein_quic_conn *conn, uint32_t from);

/*
 * skein_node_serve - accept connections for the application protocol (ALPN) @protocol on the peer
 * port. @handler runs for each in a fiber of its own, and the node closes the connection when it
 * returns. The node cancels and joins these fibers before it calls `stop`. It serves 64 connections
 * at a time, of which at most 32 come from outside the cluster. **Runs on** shard 0.
 * @role: the role that a key needs unless it belongs to a node. SKEIN_ROLE_NONE admits anybody. A
 * connection ends within a second after this node has learned that its key has lost that right.
 * **Returns** 0, or with a line in @out_why: -EOPNOTSUPP if the node has no key or the build no
 * QUIC; -SKEIN_EINVALID if the name is empty, too long, or begins with "skein-"; -SKEIN_EEXIST;
 * -SKEIN_ETOOBIG beyond SKEIN_NODE_PROTOCOL_COUNT_MAX; -SKEIN_ECLOSED; an error of skein_spawn.
 */
int skein_node_serve(struct skein_node *node, const char *protocol, enum skein_role role,
                     skein_node_protocol_fn *handler, void *arg,
                     char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_node_connect - dial @protocol on another node of the cluster, by its key, at its address or
 * through a relay. Close the connection before `stop` returns. **Runs on** shard 0, and suspends.
 * **Returns** 0; -SKEIN_ENOTFOUND if no node with a key has @number; -SKEIN_EINVALID if it is this
 * node's; -ECONNRESET if it refuses this node; -EOPNOTSUPP, as above; an error of skein_dns_lookup
 * or skein_quic_connect.
 */
int skein_node_connect(struct skein_node *node, uint32_t number, const char *protocol,
                       struct skein_quic_conn **out_conn, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_node_quic - get the endpoint itself, to dial a peer outside the cluster with this node's
 * key. The node owns it. To accept connections, prefer skein_node_serve, because the endpoint
 * accepts any key and its connections are limited in number. **Runs on** shard 0.
 * **Returns** NULL if the node has no key, or the build no QUIC.
 */
struct skein_quic *skein_node_quic(struct skein_node *node);

#ifdef __cplusplus
}
#endif

#endif
