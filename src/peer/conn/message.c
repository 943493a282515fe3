/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses the connection for a typed message, and passes arriving messages to their handlers. */
#include <string.h>

#include "base/copy.h"
#include "peer/conn/mesh.h"
#include "skein/error.h"

/* On the link, a message is: u8 LINK_KIND_PEER | 16 bytes cluster id | head | body */
#define CLUSTER_ID_BYTES 16u
#define PREFIX_BYTES (1 + CLUSTER_ID_BYTES)

/* Whether the link reaches @node, and that node understands LINK_KIND_PEER. */
static bool
goes_by_link(const struct peer_shard *shard, uint32_t node)
{
    struct replica_link *link = shard->node->link;
    if (shard->index != shard->node->home || node == shard->node->number ||
        !shard->node->cluster_id || !link->ops->connected(link, node))
        return false;
    return !link->ops->is_previous || !link->ops->is_previous(link, node);
}

enum peer_way
peer_way_to(struct peer_shard *shard, uint32_t node)
{
    struct replica_link *link = shard->node->link;
    if (node == shard->node->number || goes_by_link(shard, node))
        return PEER_WAY_CURRENT;
    if (shard->index == shard->node->home && shard->node->cluster_id &&
        link->ops->connected(link, node))
        return PEER_WAY_PREVIOUS;
    return peer_way_apart(shard, node);
}

enum peer_way
peer_way_apart(struct peer_shard *shard, uint32_t node)
{
    if (!shard->mesh || !peer_mesh_connected(shard->mesh, node))
        return PEER_WAY_NONE;
    if (node == shard->node->number)
        return PEER_WAY_CURRENT;
    uint16_t version = peer_mesh_peer(shard->mesh, node)->diallers[0].conn.version;
    return version < LINK_VERSION_MAX ? PEER_WAY_PREVIOUS : PEER_WAY_CURRENT;
}

bool
peer_path_to(struct peer_shard *shard, uint32_t node, struct peer_path *out_path)
{
    const struct peer_node *self = shard->node;
    if (shard->index == self->home && self->cluster_id &&
        (!shard->mesh || self->link->ops->connected(self->link, node)))
        return self->link_path_to(self->link_owner, node, out_path);
    return peer_path_apart(shard, node, out_path);
}

bool
peer_path_apart(struct peer_shard *shard, uint32_t node, struct peer_path *out_path)
{
    if (shard->mesh)
        *out_path = shard->mesh->ops->path_to(shard->mesh->owner, node);
    return shard->mesh != NULL;
}

static int
send_by_link(struct replica_link *link, uint32_t node, const struct peer_head *head,
             struct bytes first, struct bytes rest, bool ahead)
{
    size_t count = PREFIX_BYTES + PEER_HEAD_BYTES + first.count + rest.count;
    if (count > REPLICA_MESSAGE_BYTES_MAX)
        return -SKEIN_ETOOBIG;
    struct skein_bytes_buf *buf = bytes_try_new(count);
    if (!buf)
        return -SKEIN_EAGAIN;
    uint8_t *out = buf->data;
    out[0] = LINK_KIND_PEER;
    memcpy(out + 1, link->node->cluster_id, CLUSTER_ID_BYTES);
    peer_head_store(out + PREFIX_BYTES, head);
    mem_copy(out + PREFIX_BYTES + PEER_HEAD_BYTES, first.data, first.count);
    mem_copy(out + PREFIX_BYTES + PEER_HEAD_BYTES + first.count, rest.data, rest.count);
    struct bytes message = bytes_of(buf, count);
    int rc = (ahead ? link->ops->send_ahead : link->ops->send)(link, node, message);
    bytes_unref(&message);
    return rc;
}

int
peer_send(struct peer_shard *shard, uint32_t node, const struct peer_head *head, struct bytes first,
          struct bytes rest, bool ahead)
{
    skein_assert(head->type < PEER_TYPE_END && first.count + rest.count > 0);
    if (goes_by_link(shard, node))
        return send_by_link(shard->node->link, node, head, first, rest, ahead);
    return peer_send_apart(shard, node, head, first, rest, ahead);
}

int
peer_send_apart(struct peer_shard *shard, uint32_t node, const struct peer_head *head,
                struct bytes first, struct bytes rest, bool ahead)
{
    if (!shard->mesh)
        return -SKEIN_ENOTFOUND;
    return peer_mesh_send(shard->mesh, node, head, first, rest, ahead ? MESH_AHEAD : MESH_IN_TURN);
}

void
peer_handle(struct peer_shard *shard, uint8_t type, peer_handler *handler, void *arg)
{
    skein_assert(type < PEER_TYPE_END && (!handler || !shard->handlers[type].fn));
    shard->handlers[type].fn = handler;
    shard->handlers[type].arg = arg;
}

void
peer_deliver(struct peer_shard *shard, const struct peer_head *head, struct bytes body)
{
    if (head->type < PEER_TYPE_END && shard->handlers[head->type].fn)
        shard->handlers[head->type].fn(shard->handlers[head->type].arg, head, body);
}

void
peer_on_link_message(struct peer_node *node, uint32_t from, struct bytes message)
{
    struct peer_head head;
    if (!node || !node->cluster_id || message.count < PREFIX_BYTES ||
        memcmp(message.data + 1, node->cluster_id, CLUSTER_ID_BYTES) != 0)
        return;
    message.data += PREFIX_BYTES;
    message.count -= PREFIX_BYTES;
    if (!peer_head_take(&message, &head) || head.from != from)
        return;
    struct peer_shard *shard = node->shards[node->home];
    if (node->accepts_shards && head.lane % node->shard_count != shard->index)
        (void)mesh_hop(shard->mesh, &head, message, (struct bytes){0});
    else
        peer_deliver(shard, &head, message);
}

void
peer_listen(struct peer_shard *shard, struct peer_listener *listener)
{
    list_push_back(&shard->listeners, &listener->link);
}

void
peer_unlisten(struct peer_listener *listener)
{
    list_remove(&listener->link);
}

void
peer_on_lost(struct peer_shard *shard, uint32_t node)
{
    list_for_each_safe (link, &shard->listeners) {
        struct peer_listener *listener = LIST_ENTRY(link, struct peer_listener, link);
        listener->on_lost(listener, node);
    }
}

void
peer_on_link_lost(struct peer_node *node, uint32_t lost)
{
    if (node)
        peer_on_lost(node->shards[node->home], lost);
}
