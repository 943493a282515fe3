/* SPDX-License-Identifier: Apache-2.0 */
/* The accepting end of a shard's connection. The link has read its first frame on shard 0. */
#include "peer/conn/mesh.h"

#include "base/mem.h"
#include "core/sched/internal.h"
#include "net/stream/borrowed.h"
#include "peer/durations.h"
#include "peer/rotation.h"
#include "peer/transport/link_tcp.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/group.h"
#include "skein/net.h"
#include "skein/socket.h"
#include "skein/stream.h"

/* The limit, for each shard, on connections whose node has not been admitted yet. */
#define HANDSHAKE_COUNT_MAX 256u

struct inbound {
    struct peer_conn conn;
    struct mesh *mesh;
    struct net_guard_entry stranger;
    struct skein_fiber *fiber;   /* NULL until it runs */
    int handle;                  /* the socket of a TCP connection, or -1 */
    struct skein_stream *stream; /* a QUIC stream of shard 0, if `handle` is -1 */
    struct bytes frame;          /* the first frame, from which `greeting` borrows */
    struct peer_greeting greeting;
    uint32_t judged_version; /* the table's version when the node was last admitted */
};

static struct mesh_applicant
applicant_of(const struct inbound *in, bool is_new)
{
    const struct link_hello *hello = &in->greeting.hello;
    return (struct mesh_applicant){hello->from, wire_load(hello->claim.cluster, 8), &in->conn.key,
                                   is_new};
}

static void
judge(struct peer_conn *conn, const struct peer_greeting *greeting, struct peer_answer *answer)
{
    struct inbound *in = conn->owner;
    struct mesh *mesh = in->mesh;
    struct mesh_applicant applicant = applicant_of(in, true);
    /* Anybody may read the key history, which is signed. */
    if (answer->verdict != LINK_WELCOME || greeting->channel == LINK_HISTORY)
        return;
    if (applicant.node == mesh->shard->node->number) { /* it looks for a twin */
        if (applicant.cluster_id == 0 || applicant.cluster_id != mesh->ops->cluster_id(mesh->owner))
            answer->verdict = LINK_WRONG_CLUSTER;
        return;
    }
    /* Record an endorsement first, so that the owner finds the new key in the table. */
    if (replica_key_is_set(&conn->key))
        (void)peer_table_admits(mesh->table, PEER_CLUSTER, applicant.node, &conn->key,
                                greeting->credential);
    in->judged_version = peer_table_version(mesh->table);
    answer->verdict = mesh->ops->admit(mesh->owner, &applicant);
    if (answer->verdict == LINK_WRONG_NODE && applicant.epoch != 0) {
        wire_store(answer->details, applicant.epoch, 4);
        answer->details_bytes = 4;
    }
}

static int
deliver(struct peer_conn *conn, struct bytes message)
{
    struct inbound *in = conn->owner;
    struct mesh *mesh = in->mesh;
    uint32_t version = peer_table_version(mesh->table);
    if (version != in->judged_version) {
        struct mesh_applicant applicant = applicant_of(in, false);
        in->judged_version = version;
        if (mesh->ops->admit(mesh->owner, &applicant) != LINK_WELCOME)
            return -SKEIN_EREFUSED;
    }
    return mesh_deliver(mesh, conn->node, message);
}

static void
say_key_history(struct inbound *in, uint64_t deadline_ns)
{
    struct key_history history;
    peer_table_own_history(in->mesh->table, &history);
    size_t count = offsetof(struct key_history, list) + history.count * sizeof history.list[0];
    (void)!skein_stream_write(in->conn.stream, &history, count, deadline_ns);
}

static void
free_inbound(struct inbound *in)
{
    bytes_unref(&in->frame);
    mem_free(in);
}

static void
inbound_main(void *arg)
{
    struct inbound *in = arg;
    struct mesh *mesh = in->mesh;
    struct peer_conn *conn = &in->conn;
    const struct peer_end end = mesh_end(mesh);
    struct skein_endpoint source;
    conn->stream = in->stream ? stream_borrow(in->stream, 0) : skein_stream_from_socket(in->handle);
    in->fiber = skein_fiber_self();
    link_watch(in->handle);
    bool has_source = !in->stream && skein_net_peer(in->handle, &source) == 0;
    in->stranger.host = net_guard_host(has_source ? &source.addr : NULL);
    uint64_t deadline_ns = timeouts_deadline(mesh->ops->timeouts(mesh->owner), TIMEOUT_OPERATION);
    /* The entry has no guard once it has been evicted, which can happen during each wait. */
    bool is_admitted = in->stranger.guard &&
                       peer_conn_accept(conn, &end, &in->greeting, judge, deadline_ns) == 0 &&
                       in->stranger.guard;
    if (is_admitted && conn->channel == LINK_HISTORY)
        say_key_history(in, deadline_ns);
    net_guard_leave(&in->stranger);
    if (is_admitted && conn->channel == LINK_SHARD && conn->node != end.node) {
        if (has_source)
            peer_mesh_peer(mesh, conn->node)->source = source.addr;
        peer_mesh_redial(mesh, conn->node);
        (void)peer_conn_receive(conn, mesh->table, MESH_MESSAGE_BYTES_MAX, deliver);
        mesh->ops->on_lost(mesh->owner, conn->node, false);
        peer_on_lost(mesh->shard, conn->node);
    }
    peer_conn_close(conn);
    free_inbound(in);
}

static int64_t
close_stream(void *stream)
{
    skein_stream_close(stream);
    return 0;
}

static void
turn_away(struct inbound *in)
{
    if (in->stream)
        peer_on_shard(0, close_stream, in->stream);
    else
        skein_close(in->handle);
    free_inbound(in);
}

static void
evict(struct net_guard_entry *entry)
{
    struct inbound *in = BASE_CONTAINER_OF(entry, struct inbound, stranger);
    if (in->fiber)
        fiber_cancel(in->fiber);
}

void
mesh_guard_init(struct mesh *mesh)
{
    net_guard_init(&mesh->strangers, (struct net_guard_options){.count_max = HANDSHAKE_COUNT_MAX,
                                                                .timeout_ns = PEER_DEAD_NS,
                                                                .evict = evict});
}

static int64_t
adopt(void *arg)
{
    struct inbound *in = arg;
    struct mesh *mesh = in->mesh;
    if (mesh->closed || skein_spawn_at(SKEIN_PRIORITY_CRITICAL, &mesh->fibers, "mesh-read",
                                       inbound_main, in, SKEIN_STACK_LARGE) < 0) {
        turn_away(in);
        return 0;
    }
    net_guard_admit(&mesh->strangers, &in->stranger, 0);
    net_guard_hear(&in->stranger); /* the link has read its first frame */
    return 0;
}

static void
hand_over(void *arg)
{
    struct inbound *in = arg;
    unsigned shard = in->mesh->shard->index;
    uint8_t early;
    if (!in->stream && shard != 0 && skein_socket_release(in->handle, &early, 1) != 0)
        turn_away(in);
    else
        peer_on_shard(shard, adopt, in);
}

void
mesh_take(struct mesh *mesh, int handle, struct skein_stream *stream, struct bytes frame)
{
    const struct peer_node *node = mesh->shard->node;
    struct inbound *in = mem_zalloc(sizeof *in);
    skein_assert(node->accepts_shards && mesh->shard->index == 0);
    in->conn.owner = in;
    in->handle = handle;
    in->stream = stream;
    in->frame = bytes_copy(frame.data, frame.count);
    int rc = peer_greeting_decode(in->frame, stream != NULL, &in->greeting);
    in->mesh = node->shards[in->greeting.shard % node->shard_count]->mesh;
    if (rc < 0 || skein_spawn(&mesh->fibers, "mesh-accept", hand_over, in, SKEIN_STACK_SMALL) < 0)
        turn_away(in);
}
