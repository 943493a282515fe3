/* SPDX-License-Identifier: Apache-2.0 */
/* Opens and closes a shard's mesh, queues its messages, and delivers those that arrive. */
#include "peer/conn/mesh.h"

#include "base/mem.h"
#include "core/smp/call.h"
#include "peer/durations.h"
#include "peer/previous/interface/handshake.h"
#include "peer/table/entry.h"
#include "skein/call.h"
#include "skein/error.h"
#include "skein/group.h"
#include "skein/tls.h"
#include "skein/timer.h"

/* The limit, for each shard, on connections whose node has not been admitted yet. */
#define HANDSHAKE_COUNT_MAX 256u

/* ---- the connections ---- */

void
mesh_on_hang_up(struct mesh *mesh, uint32_t node)
{
    const struct peer_dialler *diallers = peer_mesh_peer(mesh, node)->diallers;
    if (!diallers[0].conn.is_up && !diallers[1].conn.is_up)
        mesh->ops->on_down(mesh->owner, node);
}

static void
on_end(struct peer_conn *conn)
{
    struct mesh *mesh = mesh_of(conn->set);
    if (conn->is_dialled) {
        BASE_CONTAINER_OF(conn, struct peer_dialler, conn)->wanted_until_ns =
            skein_deadline_in(PEER_UNWANTED_NS);
        if (conn->hung_up)
            mesh_on_hang_up(mesh, conn->node);
        /* Forget the unanswered probes, because the node may return at once as a new process, which
         * has had no chance to answer. */
        peer_path_forget(&peer_mesh_peer(mesh, conn->node)->path);
        skein_wake_all(&mesh->answered);
    }
    mesh->ops->on_lost(mesh->owner, conn->node, conn->is_dialled);
    peer_on_lost(mesh->shard, conn->node);
}

/* Every shard dials, and lists that lag behind cause brief refusals. So only failures that last are
 * logged. */
static bool
logs_failures(const struct peer_dialler *dialler)
{
    const struct mesh *mesh = mesh_of(dialler->conn.set);
    return dialler->failure_count > 0 && net_redial_is_slowest(&dialler->pauses) &&
           mesh->ops->needs_connections(mesh->owner);
}

static uint64_t
write_timeout_ns(const struct peer_conn_set *conns)
{
    const struct mesh *mesh = mesh_of(conns);
    return timeouts_ns(mesh->ops->timeouts(mesh->owner), TIMEOUT_ABANDON);
}

static const struct peer_conn_ops conn_ops = {.log_name = "partition",
                                              .scope = PEER_CLUSTER,
                                              .message_bytes_max = MESH_MESSAGE_BYTES_MAX,
                                              .connect = mesh_connect,
                                              .accept = mesh_accept,
                                              .deliver = mesh_receive,
                                              .on_end = on_end,
                                              .logs_failures = logs_failures,
                                              .write_timeout_ns = write_timeout_ns};

/* ---- opening and closing ---- */

int
peer_mesh_init(struct mesh *mesh, struct peer_shard *shard, const struct mesh_owner_ops *ops,
               void *owner)
{
    *mesh = (struct mesh){.shard = shard, .table = shard->node->table, .ops = ops, .owner = owner};
    skein_assert(shard->node->home == 0 && !shard->mesh);
    shard->mesh = mesh;
    peer_conn_set_init(&mesh->conns, &conn_ops, mesh->table, HANDSHAKE_COUNT_MAX, PEER_DEAD_NS);
    skein_waitq_init(&mesh->answered);
    for (uint32_t i = 0; i < MESH_BUCKETS; i++)
        list_init(&mesh->peers[i]);
    mesh_hops_init(mesh);
    previous_mesh_open(mesh);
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
    skein_scope_cancel(&mesh->conns.fibers);
    skein_scope_join(&mesh->conns.fibers);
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
    skein_assert(mesh->closed);
    mesh->shard->mesh = NULL;
    for (uint32_t i = 0; i < MESH_BUCKETS; i++) {
        list_for_each_safe (link, &mesh->peers[i]) {
            struct mesh_peer *peer = LIST_ENTRY(link, struct mesh_peer, link);
            peer_queue_clear(&peer->diallers[0].conn.queue);
            peer_queue_clear(&peer->diallers[1].conn.queue);
            mem_free(peer);
        }
    }
    mesh_hops_deinit(mesh);
    peer_conn_set_deinit(&mesh->conns);
    skein_tls_close(mesh->tls);
    previous_mesh_close(mesh);
}

/* ---- messages ---- */

struct mesh_peer *
peer_mesh_peer(struct mesh *mesh, uint32_t node)
{
    struct skein_list *bucket = &mesh->peers[node % MESH_BUCKETS];
    list_for_each (link, bucket)
        if (LIST_ENTRY(link, struct mesh_peer, link)->diallers[0].node == node)
            return LIST_ENTRY(link, struct mesh_peer, link);
    struct mesh_peer *peer = mem_zalloc(sizeof *peer);
    peer_dialler_init(&peer->diallers[0], &mesh->conns, node);
    peer_dialler_init(&peer->diallers[1], &mesh->conns, node);
    list_init(&peer->long_polls);
    list_push_back(bucket, &peer->link);
    return peer;
}

void
peer_mesh_redial(struct mesh *mesh, uint32_t node)
{
    for (uint32_t i = 0; i < MESH_BUCKETS; i++) {
        list_for_each (link, &mesh->peers[i]) {
            struct peer_dialler *diallers = LIST_ENTRY(link, struct mesh_peer, link)->diallers;
            if (node != 0 && diallers[0].node != node)
                continue;
            skein_wake_all(&diallers[0].redial);
            skein_wake_all(&diallers[1].redial);
        }
    }
}

static void
dial_main(void *dialler)
{
    peer_dialler_run(dialler, net_redial_of(PEER_SHARD_BACKOFF_NS_MIN, PEER_SHARD_BACKOFF_NS_MAX));
}

/* Returns the connection of @dialler, and has it dialled unless it is up. */
static struct peer_conn *
want(struct mesh *mesh, struct peer_dialler *dialler)
{
    if (dialler->conn.is_up || mesh->closed)
        return &dialler->conn;
    dialler->wanted_until_ns = skein_deadline_in(PEER_UNWANTED_NS);
    if (!dialler->is_running)
        (void)!peer_dialler_start(dialler, dial_main, dialler);
    return &dialler->conn;
}

bool
peer_mesh_connected(struct mesh *mesh, uint32_t node)
{
    if (node == mesh->shard->node->number)
        return true;
    return want(mesh, &peer_mesh_peer(mesh, node)->diallers[0])->is_up;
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
    struct peer_dialler *diallers = peer_mesh_peer(mesh, node)->diallers;
    struct peer_queue *queue = &want(mesh, &diallers[0])->queue;
    /* Use the second connection only while the first is busy, because one connection is cheaper. */
    if (urgency == MESH_AHEAD && want(mesh, &diallers[1])->is_up && peer_queue_is_busy(queue))
        queue = &diallers[1].conn.queue;
    size_t waiting_bytes = queue->waiting.bytes;
    if (waiting_bytes > 0 && waiting_bytes + count > MESH_QUEUE_BYTES_MAX)
        return -SKEIN_EAGAIN;
    uint8_t encoded[PEER_HEAD_BYTES];
    peer_head_store(encoded, head);
    /* The caller may reuse its buffers, so the queue must take no reference. */
    const struct peer_parts parts = {bytes_borrow(encoded, sizeof encoded), first,
                                     bytes_borrow(rest.data, rest.count)};
    return peer_queue_put(queue, &parts, urgency == MESH_BULK) ? 0 : -SKEIN_EAGAIN;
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
