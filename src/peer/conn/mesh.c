/* SPDX-License-Identifier: Apache-2.0 */
/* Opens and closes a shard's mesh, queues its messages, and delivers those that arrive. */
#include "peer/conn/mesh.h"

#include "base/mem.h"
#include "core/smp/call.h"
#include "peer/table/entry.h"
#include "skein/call.h"
#include "skein/dns.h"
#include "skein/error.h"
#include "skein/group.h"
#include "skein/tls.h"
#include "skein/timer.h"

int
peer_mesh_init(struct mesh *mesh, struct peer_shard *shard, const struct mesh_owner_ops *ops,
               void *owner)
{
    *mesh = (struct mesh){.shard = shard, .table = shard->node->table, .ops = ops, .owner = owner};
    skein_assert(shard->node->home == 0 && !shard->mesh);
    shard->mesh = mesh;
    skein_scope_init(&mesh->fibers);
    skein_waitq_init(&mesh->answered);
    for (uint32_t i = 0; i < MESH_BUCKETS; i++)
        list_init(&mesh->peers[i]);
    mesh_guard_init(mesh);
    mesh_hops_init(mesh);
    if (!mesh->table->secure)
        return 0;
    const struct skein_tls_options tls = {.key = link_secure_key(mesh->table->secure, false)};
    return skein_tls_open_why(&mesh->tls, &tls, NULL);
}

static int64_t
do_nothing(void *arg)
{
    return 0;
}

void
peer_mesh_stop(struct mesh *mesh)
{
    skein_assert(!mesh->shard->node->accepts_shards);
    mesh->closed = true;
    skein_scope_cancel(&mesh->fibers);
    skein_scope_join(&mesh->fibers);
    /* Wait until the other shards have handled the messages that this shard has posted to them,
     * because those messages point to state that is about to be freed. An empty call to each shard
     * does that, since it arrives after all earlier posts. This works even if the call is refused
     * for lack of a fiber. A refused call is not retried, because the root may never free a
     * fiber. */
    if (skein_shard_count() > 1)
        (void)!call_own_all(do_nothing, NULL, SKEIN_NEVER);
}

void
peer_mesh_deinit(struct mesh *mesh)
{
    skein_assert(mesh->closed && mesh->strangers.count == 0);
    mesh->shard->mesh = NULL;
    for (uint32_t i = 0; i < MESH_BUCKETS; i++) {
        list_for_each_safe (link, &mesh->peers[i]) {
            struct mesh_peer *peer = LIST_ENTRY(link, struct mesh_peer, link);
            for (struct mesh_queue *queue = peer->queues; queue < peer->queues + 2; queue++) {
                skein_assert(!queue->running && !queue->up);
                peer_queue_clear(&queue->messages);
            }
            mem_free(peer);
        }
    }
    mesh_hops_deinit(mesh);
    skein_dns_close(mesh->dns);
    skein_tls_close(mesh->tls);
    skein_tls_close(mesh->previous_tls);
}

struct peer_end
mesh_end(const struct mesh *mesh)
{
    return (struct peer_end){mesh->shard->node->number,
                             mesh->table->cluster_name,
                             {LINK_VERSION_MIN, LINK_VERSION_MAX},
                             mesh->tls};
}

struct mesh_peer *
peer_mesh_peer(struct mesh *mesh, uint32_t node)
{
    struct skein_list *bucket = &mesh->peers[node % MESH_BUCKETS];
    list_for_each (link, bucket)
        if (LIST_ENTRY(link, struct mesh_peer, link)->queues[0].target == node)
            return LIST_ENTRY(link, struct mesh_peer, link);
    struct mesh_peer *peer = mem_zalloc(sizeof *peer);
    for (struct mesh_queue *queue = peer->queues; queue < peer->queues + 2; queue++) {
        queue->mesh = mesh;
        queue->target = node;
        peer_queue_init(&queue->messages);
        skein_waitq_init(&queue->redial);
    }
    list_init(&peer->long_polls);
    list_push_back(bucket, &peer->link);
    return peer;
}

void
peer_mesh_redial(struct mesh *mesh, uint32_t node)
{
    for (uint32_t i = 0; i < MESH_BUCKETS; i++) {
        list_for_each (link, &mesh->peers[i]) {
            struct mesh_queue *queues = LIST_ENTRY(link, struct mesh_peer, link)->queues;
            if (node != 0 && queues[0].target != node)
                continue;
            skein_wake_all(&queues[0].redial);
            skein_wake_all(&queues[1].redial);
        }
    }
}

static void
want(struct mesh_queue *queue)
{
    struct mesh *mesh = queue->mesh;
    if (queue->up || mesh->closed)
        return;
    queue->wanted_ns = skein_now_ns();
    if (!queue->running)
        queue->running = skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &mesh->fibers, "mesh", mesh_dial,
                                        queue, SKEIN_STACK_LARGE) == 0;
}

bool
peer_mesh_connected(struct mesh *mesh, uint32_t node)
{
    if (node == mesh->shard->node->number)
        return true;
    struct mesh_queue *queue = &peer_mesh_peer(mesh, node)->queues[0];
    want(queue);
    return queue->up;
}

int
peer_mesh_send(struct mesh *mesh, uint32_t node, const struct peer_head *head, struct bytes first,
               struct bytes rest, enum mesh_urgency urgency)
{
    size_t count = PEER_HEAD_BYTES + first.count + rest.count;
    if (count > MESH_MESSAGE_BYTES_MAX)
        return -SKEIN_ETOOBIG;
    if (node == mesh->shard->node->number)
        return mesh_hop(mesh, head, first, rest);
    struct mesh_queue *queue = peer_mesh_peer(mesh, node)->queues;
    want(&queue[0]);
    /* Use the second connection only while the first is busy, because one connection is cheaper. */
    if (urgency == MESH_AHEAD) {
        want(&queue[1]);
        queue += queue[1].up && peer_queue_is_busy(&queue[0].messages);
    }
    size_t waiting_bytes = queue->messages.waiting.bytes;
    if (waiting_bytes > 0 && waiting_bytes + count > MESH_QUEUE_BYTES_MAX)
        return -SKEIN_EAGAIN;
    uint8_t encoded[PEER_HEAD_BYTES];
    peer_head_store(encoded, head);
    /* The caller may reuse its buffers, so the queue must take no reference. */
    const struct peer_parts parts = {bytes_borrow(encoded, sizeof encoded), first,
                                     bytes_borrow(rest.data, rest.count)};
    return peer_queue_put(&queue->messages, &parts, urgency == MESH_BULK) ? 0 : -SKEIN_EAGAIN;
}

void
peer_mesh_on_heard(struct mesh *mesh, uint32_t node)
{
    if (node == mesh->shard->node->number)
        return;
    struct mesh_peer *peer = peer_mesh_peer(mesh, node);
    if (peer->path.asked_ns >= peer->path.heard_ns)
        skein_wake_all(&mesh->answered);
    peer_path_on_heard(&peer->path, mesh->table, node, skein_coarse_now_ns());
}

int
mesh_deliver(struct mesh *mesh, uint32_t node, struct bytes message)
{
    struct peer_shard *shard = mesh->shard;
    struct peer_head head;
    if (!peer_head_take(&message, &head) || (node != 0 && head.from != node))
        return -SKEIN_EPROTO;
    peer_mesh_on_heard(mesh, head.from);
    if (head.type == PEER_TYPE_PLACE)
        mesh_on_place(mesh, head.from, message);
    else if (head.lane % shard->node->shard_count != shard->index)
        (void)mesh_hop(mesh, &head, message, (struct bytes){0});
    else
        peer_deliver(shard, &head, message);
    return 0;
}
