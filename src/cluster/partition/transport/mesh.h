/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_MESH_H
#define PARTITION_MESH_H

#include "base/list.h"
#include "base/wire.h"
#include "net/guard.h"
#include "peer/message.h"
#include "peer/liveness/peer_path.h"
#include "peer/table.h"
#include "replica/texts.h"
#include "skein/fiber.h"

/*
 * Messages between the shards of all nodes: at most once, from an authenticated node. Each shard
 * dials each node that it talks to, on that node's peer port, and only sends on that connection.
 * The connection ends on the shard with the same number, modulo the shard count, so a message
 * between two replicas of a partition usually needs no hop between shards.
 *
 * Where a node has no address, the connection is a stream of the link's QUIC connection instead,
 * which the shard borrows from shard 0 (docs/design/0096-relays.md).
 *
 * A message is a frame of peer/link_frame.h that begins with
 *
 *   u8 type | u16 sender | u16 lane, which selects the shard | u32 partition
 */

#define MESH_HEAD_BYTES 9u
#define MESH_MESSAGE_BYTES_MAX (REPLICA_MESSAGE_BYTES_MAX + 4096u)
#define MESH_VERSION 1
#define MESH_BUCKETS 64u

/* The kind of connection that a dialler requests in its hello (mesh_dial.c). */
enum mesh_greeting { MESH_PLAINTEXT, MESH_KEYED, MESH_KEY_HISTORY };

/* The acceptor's last byte in the handshake (mesh_dial.c). */
#define MESH_ADMITTED 1
#define MESH_UNLISTED 2
#define MESH_FOREIGN 3

/* A node ignores a type that it does not know. */
enum mesh_type {
    MESH_RAFT,
    MESH_CALL,
    MESH_REPLY,
    MESH_NOTE,
    MESH_WORKING,
    MESH_YIELD,
    MESH_PIECE,       /* a part of a reply that is too long for one message (serve.c) */
    MESH_PLACE,       /* where the sender listens (mesh_dial.c) */
    MESH_PACKED_CALL, /* a call whose command is packed (replica/texts.h) */
    MESH_OFFER_TEXTS, /* offers to send MESH_PACKED_CALL; body: u16 the sender's shard */
    MESH_TAKES_TEXTS, /* accepts MESH_OFFER_TEXTS, and echoes its bytes */
    MESH_TYPE_END
};

struct mesh_head {
    enum mesh_type type;
    uint32_t from, lane, partition;
};

struct partition_shard;
struct link_guest;

/* The frames for one connection or one shard, and the fiber that sends them. */
struct mesh_queue {
    struct partition_shard *shard;
    uint32_t target; /* a node, or a shard if the queue leads to another local shard */
    struct wire_writer frames;
    size_t writing_bytes;
    uint32_t bulk_count; /* queued or in-flight messages to be paced (peer/conn/bulk.h) */
    struct skein_waitq wake;
    struct skein_waitq redial; /* ends the pause after a failed attempt to connect */
    bool running, up;
    bool has_failed; /* the last attempt to connect has failed */
    uint64_t failing_since_ns, wanted_ns;
    struct skein_stream *stream;
};

struct mesh_peer {
    struct skein_list link;
    /* Heartbeats and votes use the second queue while the first is congested, so that they never
     * wait behind long messages. */
    struct mesh_queue queues[2];
    struct path_evidence path;
    bool was_mute;            /* the last result of mesh_is_mute */
    bool is_previous;         /* its last handshake was that of the last release */
    bool takes_texts;         /* it has sent MESH_TAKES_TEXTS on this connection */
    struct skein_addr source; /* the address from which the peer last connected */
    /* The calls that wait there in a long poll (struct attempt). The first watches the peer. */
    struct skein_list long_polls;
};

struct mesh {
    struct peer_table *table; /* the node's */
    struct skein_scope fibers;
    bool closed;
    struct skein_list peers[MESH_BUCKETS];
    struct mesh_queue *hops; /* the queues to this node's shards, indexed by shard */
    struct skein_dns *dns;
    struct skein_tls *tls;          /* NULL without a key */
    struct skein_tls *previous_tls; /* the previous key's TLS, on shard 0 during a key rotation */
    struct skein_waitq answered;    /* woken when a probed node answers */
    struct texts texts;         /* script texts of the calls that this shard sends and receives */
    struct net_guard strangers; /* the inbound connections whose node is not admitted yet */
    uint64_t sent_bytes;
};

/* ---- mesh.c ---- */
int mesh_init(struct partition_shard *shard) SKEIN_MUST_CHECK;
/* mesh_stop - end the mesh's fibers. Call mesh_deinit once every shard has stopped its mesh. */
void mesh_stop(struct mesh *mesh);
void mesh_guard_init(struct mesh *mesh);
void mesh_deinit(struct mesh *mesh);
struct mesh_peer *mesh_peer(struct partition_shard *shard, uint32_t node);
/*
 * mesh_connected - whether a message can be sent to @node now. If not, this starts dialling the
 * node.
 */
bool mesh_connected(struct partition_shard *shard, uint32_t node);
/* mesh_send - queue the message @first + @rest, also while dialling. @node may be this node.
 * **Returns** 0; -SKEIN_EAGAIN if the queue is full; -SKEIN_ETOOBIG. */
int mesh_send(struct partition_shard *shard, uint32_t node, const struct mesh_head *head,
              struct bytes first, struct bytes rest, bool ahead);
/*
 * mesh_receive - handle frames from @node's connection, or from another shard if @node is 0.
 * **Returns** a negative value if they are malformed.
 */
int mesh_receive(struct partition_shard *shard, struct link_frame_parser *parser, uint32_t node,
                 const uint8_t *data, size_t count);
void mesh_on_lost(struct partition_shard *shard, uint32_t node);
/* mesh_on_error - the connection of @queue has failed. Tells the replicas if that is evidence that
 * the node is down (peer/link.h). */
void mesh_on_error(const struct mesh_queue *queue, int error);

/* The link of every partition replica. Each message of the replica is preceded by a u32, the epoch
 * at which the sender became a holder. */
extern const struct replica_link_ops mesh_link_ops;

/* ---- mesh_probe.c ---- */
/* mesh_reach - whether @node, which is connected, answers. It is probed if that is in doubt. */
enum peer_reach mesh_reach(struct partition_shard *shard, uint32_t node, uint64_t now_ns);
/* mesh_await_answer - wait while a probe to @node is unanswered (PEER_ASKED), at most until
 * @deadline_ns. **Returns** -SKEIN_ECANCELED if the fiber is cancelled, and otherwise 0. */
int mesh_await_answer(struct partition_shard *shard, uint32_t node,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;
void mesh_on_heard(struct partition_shard *shard, uint32_t node);
/* mesh_watch - probe @node, because a call to it is overdue (peer/liveness/peer_path.h). */
void mesh_watch(struct partition_shard *shard, uint32_t node, uint64_t now_ns);
/* mesh_is_mute - whether @node, which is another node, is known not to answer calls. */
bool mesh_is_mute(struct partition_shard *shard, uint32_t node, uint64_t now_ns);
/* mesh_on_answer - record that @node has sent a reply, or a part of a reply. */
void mesh_on_answer(struct partition_shard *shard, uint32_t node, bool is_probe);

/* ---- mesh_dial.c ---- */
/* mesh_on_place - handle a MESH_PLACE message, in which the node @from announces its listening
 * address. */
void mesh_on_place(struct partition_shard *shard, uint32_t from, struct bytes message);
/*
 * mesh_redial - connect to @node, or to every node if @node is 0, without waiting for the backoff
 * to end. Otherwise a newly admitted node, whose earlier attempts were refused, would keep its
 * first clients waiting for the rest of the backoff.
 */
void mesh_redial(struct partition_shard *shard, uint32_t node);
/* mesh_dial - the fiber that dials a node and sends its frames. @arg is the mesh_queue. */
void mesh_dial(void *arg);
/* mesh_finds_twin - whether another process at the address @place runs with this node's number in
 * the cluster of @map_id. Suspends. */
bool mesh_finds_twin(struct partition_shard *shard, const struct replica_peer *place,
                     uint64_t map_id);
/* mesh_uses_seeds - whether a data node uses its configured seed nodes. It does without a map, and
 * until the root has answered, because the members in a saved map may all have been replaced. */
bool mesh_uses_seeds(const struct partition_shard *shard);

/* ---- mesh_accept.c ---- */
void mesh_on_connection(struct link_guest *guest, int handle, struct bytes frame);
void mesh_on_stream(struct link_guest *guest, struct skein_stream *stream, struct bytes frame);

#endif
