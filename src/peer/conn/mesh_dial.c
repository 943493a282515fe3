/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The dialling end of a shard's connection. Its hello claims the cluster's id, in the first eight
 * bytes of the claim. A hello from a node to its own number asks whether that node runs.
 *
 * After the handshake, the dialler announces its address in a PEER_TYPE_PLACE: 16 bytes address |
 * u16 port. Replies travel on a separate connection, so without this a node that has moved would
 * get no replies until the cluster's list had its new address.
 */
#include "peer/conn/mesh.h"

#include <errno.h>
#include <string.h>

#include "core/smp/call.h"
#include "net/addr.h"
#include "net/stream/borrowed.h"
#include "peer/conn/link_relay.h"
#include "peer/liveness/peer_table.h"
#include "peer/previous/interface/handshake.h"
#include "peer/rotation.h"
#include "skein/call.h"
#include "skein/error.h"
#include "skein/net.h"
#include "skein/stream.h"

#define PLACE_BYTES 18u

static uint64_t
timeout_ns(const struct mesh *mesh, enum timeout kind)
{
    return timeouts_ns(mesh->ops->timeouts(mesh->owner), kind);
}

/* ---- the handshake ---- */

struct link_dial {
    struct replica_link *link;
    const struct replica_peer *peer;
    uint64_t timeout_ns;
    struct skein_stream *stream;
};

static int
dial_link(void *arg)
{
    struct link_dial *dial = arg;
    return link_relay_dial(dial->link, dial->peer, &dial->stream,
                           skein_deadline_in(dial->timeout_ns));
}

/* Dials in a separate task, because QUIC needs a larger stack than a call between shards has. */
static int64_t
dial_link_in_task(void *arg)
{
    struct skein_scope scope;
    struct skein_task task;
    skein_scope_init(&scope);
    int rc = skein_task_spawn(&task, &scope, "mesh-dial", dial_link, arg, SKEIN_STACK_LARGE);
    skein_scope_join(&scope);
    return rc < 0 ? rc : task.result;
}

int
mesh_open_stream(struct mesh *mesh, struct peer_conn *conn, struct peer_dial *dial)
{
    if (!dial->is_quic)
        return peer_conn_open(conn, dial);
    struct link_dial quic = {mesh->shard->node->link, &dial->peer,
                             timeout_ns(mesh, TIMEOUT_FAILOVER)};
    int rc = mesh->shard->index == 0 ? dial_link(&quic)
                                     : (int)call_own(0, dial_link_in_task, &quic, SKEIN_NEVER);
    if (rc == 0)
        conn->stream = stream_borrow(quic.stream, 0);
    return rc;
}

static struct peer_dial
dial_of(struct mesh *mesh, const struct replica_peer *peer, enum link_channel channel,
        enum timeout patience)
{
    return (struct peer_dial){.end = peer_end_of(mesh->table, mesh->tls),
                              .peer = *peer,
                              .channel = channel,
                              .deadline_ns = skein_deadline_in(timeout_ns(mesh, patience)),
                              .dns = &mesh->conns.dns,
                              .connect_ns = timeout_ns(mesh, TIMEOUT_ANSWER),
                              .shard = mesh->shard->index,
                              .wants_details = true};
}

/* **Returns** as peer_conn_greet, but never PEER_UNANSWERED. The caller closes @conn. */
static int
connect_to(struct mesh *mesh, struct peer_conn *conn, struct peer_dial *dial,
           uint32_t failure_count)
{
    dial->turn = (failure_count + 1) / 2; /* only every second attempt need use the name */
    int rc = mesh_open_stream(mesh, conn, dial);
    if (rc == 0)
        rc = peer_conn_greet(conn, dial);
    return rc == PEER_UNANSWERED ? previous_connect(mesh, conn, dial, failure_count) : rc;
}

bool
peer_mesh_finds_twin(struct mesh *mesh, const struct replica_peer *place, uint64_t cluster_id)
{
    struct peer_dial dial = dial_of(mesh, place, LINK_SHARD, TIMEOUT_COMMIT);
    struct peer_conn conn = {0};
    dial.peer.node = dial.end.node;
    wire_store(dial.claim.cluster, cluster_id, 8);
    int rc = connect_to(mesh, &conn, &dial, 0);
    peer_conn_close(&conn);
    return rc == 0 && dial.answer.verdict == LINK_WELCOME;
}

/* Asks @peer for its key history, to learn a new key that the listed key has endorsed. */
static void
ask_for_successor(struct mesh *mesh, const struct replica_peer *peer, uint32_t failure_count)
{
    struct peer_dial dial = dial_of(mesh, peer, LINK_HISTORY, TIMEOUT_COMMIT);
    struct peer_conn conn = {0};
    struct key_history history = {0};
    bool has_history =
        connect_to(mesh, &conn, &dial, failure_count) == 0 && dial.answer.verdict == LINK_WELCOME &&
        skein_stream_read_all(conn.stream, &history, offsetof(struct key_history, list),
                              dial.deadline_ns) == 0 &&
        history.count <= SUCCESSION_COUNT_MAX &&
        skein_stream_read_all(conn.stream, history.list, history.count * sizeof history.list[0],
                              dial.deadline_ns) == 0;
    peer_conn_close(&conn);
    if (has_history)
        peer_table_on_history(mesh->table, peer->node, &history);
}

/* Whether to connect over the link's QUIC connection. That is also tried after a failed attempt,
 * because a listed address may be reachable only by the link, as behind a NAT. */
static bool
goes_by_link(struct mesh *mesh, const struct peer_route *route, uint32_t failure_count)
{
    const struct peer_node *node = mesh->shard->node;
    struct replica_peer self = mesh->place, listed = route->peer;
    if (!link_relays(node->link) || !route->is_keyed)
        return false;
    (void)peer_table_listing(mesh->table, PEER_CLUSTER, node->number, &self);
    (void)peer_table_listing(mesh->table, PEER_CLUSTER, route->peer.node, &listed);
    return replica_peer_needs_relay(&listed) || replica_peer_needs_relay(&self) ||
           failure_count % 3 == 1;
}

/* Tells the owner of a refusal that concerns this node's place in the cluster. Any other refusal
 * usually comes from a node whose list lags behind. */
static int
take_refusal(struct mesh *mesh, struct peer_dialler *dialler, const struct peer_answer *answer)
{
    dialler->verdict = answer->verdict;
    bool is_unlisted = answer->verdict == LINK_WRONG_NODE && answer->details_bytes == 4;
    if (!is_unlisted && answer->verdict != LINK_OTHER_CLUSTER)
        return -SKEIN_EREFUSED;
    mesh->ops->on_refusal(mesh->owner, dialler->node, answer->verdict,
                          (uint32_t)wire_load(answer->details, 4));
    return -SKEIN_EIDENTITY;
}

static int
connect_once(struct mesh *mesh, struct peer_dialler *dialler)
{
    struct wire_writer credential = {0};
    struct peer_route route;
    uint32_t failure_count = dialler->failure_count;
    if (!peer_table_route(mesh->table, PEER_CLUSTER, dialler->node, failure_count, &route))
        return -SKEIN_ENOTFOUND;
    struct peer_dial dial = dial_of(mesh, &route.peer, LINK_SHARD, TIMEOUT_OPERATION);
    dial.is_quic = goes_by_link(mesh, &route, failure_count);
    dial.is_keyed = route.is_keyed;
    dialler->transport = peer_dial_transport(&dial);
    wire_store(dial.claim.cluster, mesh->ops->cluster_id(mesh->owner), 8);
    if (route.is_keyed &&
        rotation_put_credential(mesh->shard->node->link->keys, dial.end.cluster_name, dial.end.node,
                                &credential))
        dial.credential = bytes_borrow(credential.data, credential.count);
    int rc = connect_to(mesh, &dialler->conn, &dial, failure_count);
    wire_writer_deinit(&credential);
    /* The node has another key. Find it out, because the cluster's list may lag for a long time:
     * the root records no key while another membership change waits. */
    if (rc == -SKEIN_EIDENTITY && dial.is_quic)
        peer_table_on_wrong_key(mesh->table, PEER_CLUSTER, dialler->node);
    else if (rc == -SKEIN_EIDENTITY && route.is_keyed)
        ask_for_successor(mesh, &route.peer, failure_count);
    if (rc == 0 && dial.answer.verdict != LINK_WELCOME)
        return take_refusal(mesh, dialler, &dial.answer);
    return rc;
}

/* ---- addresses ---- */

static void
send_place(struct mesh *mesh, uint32_t to)
{
    const struct peer_node *node = mesh->shard->node;
    const struct skein_addr addr = link_tcp_listen_addr(node->link);
    uint8_t place[PLACE_BYTES];
    memcpy(place, addr.ip, sizeof addr.ip);
    wire_store(place + sizeof addr.ip, addr.port, 2);
    (void)peer_mesh_send(mesh, to, &(struct peer_head){PEER_TYPE_PLACE, node->number},
                         bytes_borrow(place, sizeof place), (struct bytes){0}, MESH_IN_TURN);
}

void
mesh_on_place(struct mesh *mesh, uint32_t from, struct bytes message)
{
    const struct mesh_peer *peer = peer_mesh_peer(mesh, from);
    struct skein_addr addr = {0};
    if (message.count < PLACE_BYTES)
        return;
    memcpy(addr.ip, message.data, sizeof addr.ip);
    addr.port = (uint16_t)wire_load(message.data + sizeof addr.ip, 2);
    /*
     * Use the connection's source IP address instead of the announced address, so that a node is
     * dialled only at an address that it has connected from. On loopback, keep the announced
     * address, because the source address carries no information there.
     */
    if (!(net_addr_is_loopback(&peer->source) && net_addr_is_loopback(&addr)))
        memcpy(addr.ip, peer->source.ip, sizeof addr.ip);
    peer_table_on_announced(mesh->table, from, &addr);
}

/* ---- the connection ---- */

int
mesh_connect(struct peer_dialler *dialler)
{
    struct mesh *mesh = mesh_of(dialler->conn.set);
    struct mesh_peer *peer = peer_mesh_peer(mesh, dialler->node);
    struct skein_endpoint remote;
    int rc = connect_once(mesh, dialler);
    /* Count a failed attempt as an unanswered probe, so that later questions to the node do not
     * wait out the full timeout again. */
    if (rc < 0 && !peer->diallers[0].conn.is_up && peer->path.asked_ns == 0)
        peer->path.asked_ns = skein_now_ns();
    /* Only a refused connection shows that the node is down. A running node also hangs up during
     * the handshake, as while it is starting. */
    if (link_is_hang_up(rc) && rc == -ECONNREFUSED)
        mesh_on_hang_up(mesh, dialler->node);
    if (rc < 0)
        return rc;
    int handle = skein_stream_socket(dialler->conn.stream);
    bool has_addr = handle >= 0 && skein_net_peer(handle, &remote) == 0;
    peer_table_on_connected(mesh->table, dialler->node, has_addr ? &remote.addr : NULL,
                            &dialler->conn.key);
    if (dialler != &peer->diallers[0])
        return 0;
    /* Forget earlier probes, because those that were sent without a connection were dropped. */
    peer_path_forget(&peer->path);
    if (handle >= 0)
        send_place(mesh, dialler->node);
    return 0;
}
