/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_MESH_H
#define PARTITION_MESH_H

#include "peer/conn/mesh.h"
#include "replica/texts.h"

/* How the partitions use a shard's mesh (peer/conn/mesh.h), and whom they admit to it. */

/* The partitions' types of messages (peer/message.h), whose subject is a partition. */
enum mesh_type {
    MESH_RAFT,
    MESH_CALL,
    MESH_REPLY,
    MESH_NOTE, /* only of release 0.10.0 (peer/previous) */
    MESH_WORKING,
    MESH_YIELD,
    MESH_PIECE, /* a part of a reply that is too long for one message (serve.c) */
    MESH_PACKED_CALL = PEER_TYPE_PLACE + 1, /* a call whose command is packed (replica/texts.h) */
    MESH_TYPE_END
};

struct partition_shard;

/* ---- mesh.c ---- */
/* mesh_init, mesh_stop - as peer_mesh_init and peer_mesh_stop, with the partitions' handlers. */
int mesh_init(struct partition_shard *shard) SKEIN_MUST_CHECK;
void mesh_stop(struct partition_shard *shard);
/* mesh_uses_seeds - whether a data node uses its configured seed nodes. It does without a map, and
 * until the root has answered, because the members in a saved map may all have been replaced. */
bool mesh_uses_seeds(const struct partition_shard *shard);

/* The link of every partition replica. Each message of the replica is preceded by a u32, the epoch
 * at which the sender became a holder. */
extern const struct replica_link_ops mesh_link_ops;

/* ---- mesh_probe.c ---- */
/* partition_peer_path - the path of this shard's calls to @node. */
struct peer_path partition_peer_path(struct partition_shard *shard, uint32_t node);
/* mesh_reach - whether @node, which is connected, answers. It is probed if that is in doubt. */
enum peer_reach mesh_reach(struct partition_shard *shard, uint32_t node, uint64_t now_ns);
/* mesh_await_answer - wait while a probe to @node is unanswered (PEER_ASKED), at most until
 * @deadline_ns. **Returns** -SKEIN_ECANCELED if the fiber is cancelled, and otherwise 0. */
int mesh_await_answer(struct partition_shard *shard, uint32_t node,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* mesh_watch - probe @node, because a call to it is overdue (peer/liveness/peer_path.h). */
void mesh_watch(struct partition_shard *shard, uint32_t node, uint64_t now_ns);
/* mesh_is_mute - whether @node, which is another node, is known not to answer calls. */
bool mesh_is_mute(struct partition_shard *shard, uint32_t node, uint64_t now_ns);
/* mesh_on_answer - record that @node has sent a reply, or a part of a reply. */
void mesh_on_answer(struct partition_shard *shard, uint32_t node, bool is_probe);

#endif
