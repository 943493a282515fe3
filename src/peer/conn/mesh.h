/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_CONN_MESH_H
#define PEER_CONN_MESH_H

#include "peer/conn/set.h"
#include "peer/liveness/peer_path.h"
#include "peer/node.h"
#include "peer/table.h"
#include "peer/timeouts.h"

/*
 * The connections of one shard to all nodes, for the messages of peer/message.h. Each shard dials
 * each node that it talks to, and only sends on that connection. The connection ends on the shard
 * with the same number, modulo the shard count, so a message between two replicas of a partition
 * usually needs no hop between shards.
 *
 * Where a node has no address, the connection is a stream of the link's QUIC connection instead,
 * which the shard borrows from shard 0 (docs/design/nodes.md).
 */

#define MESH_MESSAGE_BYTES_MAX (REPLICA_MESSAGE_BYTES_MAX + 4096u)
#define MESH_QUEUE_BYTES_MAX ((size_t)64 << 20)
#define MESH_BUCKETS 64u

struct mesh_peer {
    struct skein_list link;
    /* Heartbeats and votes use the second connection while the first is busy, so that they never
     * wait behind long messages. */
    struct peer_dialler diallers[2];
    struct path_evidence path;
    struct skein_addr source; /* the address from which the peer last connected */

    /* The rest belongs to the mesh's owner. */
    bool was_mute;                /* the path was silent when it was last checked */
    struct skein_list long_polls; /* the calls that wait there; the first watches the peer */
};

/* A node that asks to be admitted, and the owner's judgement of it. */
struct mesh_applicant {
    uint32_t node;
    uint64_t cluster_id;                /* 0 if it has none yet */
    const struct skein_public_key *key; /* all zero in plaintext */
    bool is_new; /* false if its connection is open, and a list has changed */
    /* With LINK_WRONG_NODE, the owner may set the version of its list that lacks the node. */
    uint32_t epoch;
};

/* What the mesh needs from the layer that knows the cluster. None of these may suspend. */
struct mesh_owner_ops {
    uint64_t (*cluster_id)(void *owner); /* 0 if this node has none yet */
    struct timeouts (*timeouts)(void *owner);
    /* Returns LINK_OTHER_CLUSTER only if the applicant should give its own cluster up. */
    enum link_verdict (*admit)(void *owner, struct mesh_applicant *applicant);
    /* @node has refused this node, with LINK_OTHER_CLUSTER, or with LINK_WRONG_NODE and @epoch. */
    void (*on_refusal)(void *owner, uint32_t node, enum link_verdict verdict, uint32_t epoch);
    /* A connection has ended, which this shard had dialled if @was_dialled. */
    void (*on_lost)(void *owner, uint32_t node, bool was_dialled);
    void (*on_down)(void *owner, uint32_t node); /* as in struct replica_link_handler */
    /* Whether a failure to connect is worth a warning. */
    bool (*needs_connections)(void *owner);
    struct peer_path (*path_to)(void *owner, uint32_t node);
    /* A bit for each type whose handler needs no fiber, so that a shard can post it to another. */
    uint32_t posted_types;
};

struct mesh {
    struct peer_shard *shard;
    struct peer_table *table; /* the node's */
    const struct mesh_owner_ops *ops;
    void *owner;
    struct replica_peer place; /* set by the owner: this node, until the table lists it */
    struct peer_conn_set conns;
    bool closed;
    struct skein_list peers[MESH_BUCKETS];
    struct mesh_hop *hops;          /* the queues to this node's shards, indexed by shard */
    struct skein_tls *tls;          /* NULL without a key */
    struct skein_tls *previous_tls; /* peer/previous/handshake.c */
    struct skein_waitq answered;    /* woken when a probed node is heard */
};

/*
 * A node opens a mesh on all its shards, and then sets `accepts_shards` in struct peer_node. It
 * clears that flag, stops all the meshes, and only then frees them. Its link must be on shard 0.
 */

/* peer_mesh_init - **Returns** 0, or an error of skein_tls_open_why. Stop and free it even then. */
int peer_mesh_init(struct mesh *mesh, struct peer_shard *shard, const struct mesh_owner_ops *ops,
                   void *owner) SKEIN_MUST_CHECK;
/* peer_mesh_stop - end the mesh's fibers. Suspends. */
void peer_mesh_stop(struct mesh *mesh);
void peer_mesh_deinit(struct mesh *mesh);

/* peer_mesh_peer - this shard's record of @node, which is created if it is missing. */
struct mesh_peer *peer_mesh_peer(struct mesh *mesh, uint32_t node);
/* peer_mesh_connected - whether a message can be sent to @node now. If not, this starts dialling.
 */
bool peer_mesh_connected(struct mesh *mesh, uint32_t node);

enum mesh_urgency { MESH_IN_TURN, MESH_AHEAD, MESH_BULK };
/* peer_mesh_send - as peer_send. It also queues a message while @node is being dialled. */
int peer_mesh_send(struct mesh *mesh, uint32_t node, const struct peer_head *head,
                   struct bytes first, struct bytes rest, enum mesh_urgency urgency);
/* peer_mesh_on_heard - record that a message of @node has arrived. */
void peer_mesh_on_heard(struct mesh *mesh, uint32_t node);

/*
 * peer_mesh_redial - connect to @node, or to every node if @node is 0, without waiting for the
 * backoff to end. Otherwise a newly admitted node, whose earlier attempts were refused, would keep
 * its first clients waiting for the rest of the backoff.
 */
void peer_mesh_redial(struct mesh *mesh, uint32_t node);
/* peer_mesh_finds_twin - whether another process at the address @place runs with this node's number
 * in the cluster @cluster_id. Suspends. */
bool peer_mesh_finds_twin(struct mesh *mesh, const struct replica_peer *place, uint64_t cluster_id);

/* peer_on_shard - run @fn, which returns 0, on @shard. It waits even in a cancelled fiber. */
void peer_on_shard(unsigned shard, int64_t (*fn)(void *arg), void *arg);

/* ---- within src/peer ---- */

static inline struct mesh *
mesh_of(const struct peer_conn_set *conns)
{
    return BASE_CONTAINER_OF(conns, struct mesh, conns);
}

/* mesh_deliver - handle a @message from @node's connection, or from another shard if @node is 0.
 * **Returns** 0, or -SKEIN_EPROTO if it is malformed. */
int mesh_deliver(struct mesh *mesh, uint32_t node, struct bytes message);

void mesh_hops_init(struct mesh *mesh);
void mesh_hops_deinit(struct mesh *mesh);
/* mesh_hop - as peer_mesh_send, to the shard of this node that the lane selects. */
int mesh_hop(struct mesh *mesh, const struct peer_head *head, struct bytes first,
             struct bytes rest);

/* mesh_connect, mesh_accept, mesh_receive - for struct peer_conn_ops. */
int mesh_connect(struct peer_dialler *dialler);
void mesh_accept(struct peer_inbound *inbound);
int mesh_receive(struct peer_conn *conn, struct bytes message);
/* mesh_open_stream - as peer_conn_open, but QUIC is a stream of the link's connection. */
int mesh_open_stream(struct mesh *mesh, struct peer_conn *conn,
                     struct peer_dial *dial) SKEIN_MUST_CHECK;
/* mesh_on_hang_up - report @node as down, unless this shard still has a connection to it. */
void mesh_on_hang_up(struct mesh *mesh, uint32_t node);
/* mesh_on_place - handle a message of the type PEER_TYPE_PLACE. */
void mesh_on_place(struct mesh *mesh, uint32_t from, struct bytes message);

/* mesh_take - on shard 0, take over the socket @handle, or if that is -1 the QUIC @stream, whose
 * first frame was @frame. */
void mesh_take(struct mesh *mesh, int handle, struct skein_stream *stream, struct bytes frame);

#endif
