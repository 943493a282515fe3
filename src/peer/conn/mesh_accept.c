/* SPDX-License-Identifier: Apache-2.0 */
/* The accepting end of a shard's connection. The link has read its first frame on shard 0. */
#include "peer/conn/mesh.h"

#include "base/mem.h"
#include "net/stream/borrowed.h"
#include "peer/rotation.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/net.h"
#include "skein/socket.h"
#include "skein/stream.h"

struct inbound {
    struct peer_inbound base;
    struct mesh *mesh;
    int handle;                  /* the socket of a TCP connection, or -1 */
    struct skein_stream *stream; /* a QUIC stream of shard 0, if `handle` is -1 */
    uint32_t judged_version;     /* the table's version when the node was last admitted */
};

static struct inbound *
inbound_of(struct peer_conn *conn)
{
    return BASE_CONTAINER_OF(conn, struct inbound, base.conn);
}

static struct mesh_applicant
applicant_of(const struct inbound *in, bool is_new)
{
    const struct link_hello *hello = &in->base.greeting.hello;
    return (struct mesh_applicant){hello->from, wire_load(hello->claim.cluster, 8),
                                   &in->base.conn.key, is_new};
}

static void
judge(struct peer_conn *conn, const struct peer_greeting *greeting, struct peer_answer *answer)
{
    struct inbound *in = inbound_of(conn);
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

int
mesh_receive(struct peer_conn *conn, struct bytes message)
{
    struct inbound *in = inbound_of(conn);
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
    (void)!skein_stream_write(in->base.conn.stream, &history, count, deadline_ns);
}

void
mesh_accept(struct peer_inbound *inbound)
{
    struct peer_conn *conn = &inbound->conn;
    struct inbound *in = inbound_of(conn);
    struct mesh *mesh = in->mesh;
    struct skein_endpoint source;
    conn->stream = in->stream ? stream_borrow(in->stream, 0) : skein_stream_from_socket(in->handle);
    bool has_source = !in->stream && skein_net_peer(in->handle, &source) == 0;
    inbound->stranger.host = net_guard_host(has_source ? &source.addr : NULL);
    uint64_t deadline_ns = timeouts_deadline(mesh->ops->timeouts(mesh->owner), TIMEOUT_OPERATION);
    if (peer_inbound_accept(inbound, mesh->tls, judge, deadline_ns) < 0)
        return;
    if (conn->channel == LINK_HISTORY)
        say_key_history(in, deadline_ns);
    if (conn->channel != LINK_SHARD || conn->node == mesh->shard->node->number)
        return;
    if (has_source)
        peer_mesh_peer(mesh, conn->node)->source = source.addr;
    peer_mesh_redial(mesh, conn->node);
    peer_inbound_serve(inbound);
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
    bytes_unref(&in->base.frame);
    mem_free(in);
}

static int64_t
adopt(void *arg)
{
    struct inbound *in = arg;
    struct mesh *mesh = in->mesh;
    if (mesh->closed || peer_inbound_start(&mesh->conns, &in->base) < 0) {
        turn_away(in);
        return 0;
    }
    net_guard_admit(&mesh->conns.strangers, &in->base.stranger, 0);
    net_guard_hear(&in->base.stranger); /* the link has read its first frame */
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
    in->handle = handle;
    in->stream = stream;
    in->base.frame = bytes_copy(frame.data, frame.count);
    int rc = peer_greeting_decode(in->base.frame, stream != NULL, &in->base.greeting);
    in->mesh = node->shards[in->base.greeting.shard % node->shard_count]->mesh;
    if (rc < 0 ||
        skein_spawn(&mesh->conns.fibers, "mesh-accept", hand_over, in, SKEIN_STACK_SMALL) < 0)
        turn_away(in);
}
