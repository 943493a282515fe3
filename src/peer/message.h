/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_MESSAGE_H
#define PEER_MESSAGE_H

#include "base/list.h"
#include "base/wire.h"
#include "peer/link.h"

/*
 * Typed messages between the shards of all nodes. A message arrives at most once, in any order, and
 * from an authenticated node. On the wire it is a frame of peer/link_frame.h that begins with
 *
 *   u8 type | u16 sender | u16 lane | u32 subject
 *
 * These functions run on the shard that they are given, and do not suspend.
 */

#define PEER_HEAD_BYTES 9u

/* The numbers are part of the wire format. A node ignores a type that has no handler. The others
 * below PEER_TYPE_FIRST belong to the partitions. */
enum peer_type {
    PEER_TYPE_PLACE = 7, /* where the sender listens (peer/conn/mesh_dial.c) */
    PEER_TYPE_FIRST = 16,
    PEER_TYPE_CALL = PEER_TYPE_FIRST, /* peer/call/internal.h */
    PEER_TYPE_REPLY,

    PEER_REPORT = 20, /* peer/reports.h */

    PEER_TYPE_END = 32
};

struct peer_head {
    uint8_t type;
    uint32_t from;
    uint32_t lane;    /* modulo the receiver's shard count, it selects the shard */
    uint32_t subject; /* its meaning depends on the type */
};

static inline void
peer_head_store(uint8_t out[PEER_HEAD_BYTES], const struct peer_head *head)
{
    out[0] = head->type;
    wire_store(out + 1, head->from, 2);
    wire_store(out + 3, head->lane, 2);
    wire_store(out + 5, head->subject, 4);
}

/* peer_head_take - remove the head from *@message. **Returns** false unless a body follows it. */
static inline bool
peer_head_take(struct bytes *message, struct peer_head *out_head)
{
    const uint8_t *in = message->data;
    if (message->count <= PEER_HEAD_BYTES)
        return false;
    *out_head = (struct peer_head){in[0], (uint32_t)wire_load(in + 1, 2),
                                   (uint32_t)wire_load(in + 3, 2), (uint32_t)wire_load(in + 5, 4)};
    message->data += PEER_HEAD_BYTES;
    message->count -= PEER_HEAD_BYTES;
    return true;
}

struct peer_path;
struct peer_shard;

/* peer_shard_here - the current shard's part of @node. It is NULL if @node is NULL, and on a shard
 * that the node does not use. The shard of the node's link always has one. */
struct peer_shard *peer_shard_here(const struct peer_node *node);

enum peer_way {
    PEER_WAY_NONE,     /* there is no connection now */
    PEER_WAY_PREVIOUS, /* the node runs the last release, which ignores the newer types */
    PEER_WAY_CURRENT
};
/* peer_way_to - what a message that is sent to @node now would reach. Without a connection, this
 * starts dialling. */
enum peer_way peer_way_to(struct peer_shard *shard, uint32_t node);

/*
 * peer_send - queue a copy of @first + @rest, which together are not empty, for @node. That may be
 * this node. Two members use their link, and other nodes a connection of this shard, which is
 * dialled on demand. A short message that is sent @ahead does not wait behind long ones.
 * **Returns** 0; -SKEIN_EAGAIN if the queue is full; -SKEIN_ETOOBIG; -SKEIN_ENOTFOUND.
 */
int peer_send(struct peer_shard *shard, uint32_t node, const struct peer_head *head,
              struct bytes first, struct bytes rest, bool ahead);

/* peer_path_to - what is known about whether @node answers on the connection that peer_send takes.
 * **Returns** false if there can be no such connection. */
bool peer_path_to(struct peer_shard *shard, uint32_t node, struct peer_path *out_path);

/* These three are like those above, but take this shard's own connection also between members. */
enum peer_way peer_way_apart(struct peer_shard *shard, uint32_t node);
int peer_send_apart(struct peer_shard *shard, uint32_t node, const struct peer_head *head,
                    struct bytes first, struct bytes rest, bool ahead);
bool peer_path_apart(struct peer_shard *shard, uint32_t node, struct peer_path *out_path);

/* A handler must not suspend. @body is borrowed, so take a reference to keep it. */
typedef void peer_handler(void *arg, const struct peer_head *head, struct bytes body);
/* peer_handle - pass this shard's messages of @type to @handler, or drop them if that is NULL. */
void peer_handle(struct peer_shard *shard, uint8_t type, peer_handler *handler, void *arg);

struct peer_listener {
    /* What this shard has lately sent to @node, or @node to it, may be lost. */
    void (*on_lost)(struct peer_listener *listener, uint32_t node);
    struct skein_list link; /* private */
};
/* peer_listen - @listener is borrowed until peer_unlisten. */
void peer_listen(struct peer_shard *shard, struct peer_listener *listener);
void peer_unlisten(struct peer_listener *listener);

/* ---- for the handler of a node's link, which decides whose messages count ---- */

/* peer_on_link_message - deliver a @message of the kind LINK_KIND_PEER. @node may be NULL. */
void peer_on_link_message(struct peer_node *node, uint32_t from, struct bytes message);
/* peer_on_link_lost - tell the listeners of the link's shard. @node may be NULL. */
void peer_on_link_lost(struct peer_node *node, uint32_t lost);

#endif
