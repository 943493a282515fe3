/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: every kind of connection between two nodes keeps the same promises (peer/conn/conn.h), and
 * so do the pings beside it. Each check runs on each row of `kinds`. Node n listens on 7100 + n.
 */
#include "peer/conn/mesh.h"
#include "peer/liveness/internal.h"
#include "peer/table/entry.h"
#include "skein/stream.h"
#include "tests/scenario/fixture/host.h"

#define SOON (100 * MS_NS)
#define REDIAL (6 * SECOND_NS)
#define TYPE (PEER_TYPE_END - 1)
#define CLUSTER_ID 7

static const struct kind {
    bool is_shard; /* the nodes are not members, so they use their shards' connections */
    bool has_keys, over_tcp;
} kinds[] = {{false}, {false, true, true}, {false, true}, {true}, {true, true, true}}, *kind;

static struct end {
    struct replica_link *link;
    struct replica_link_handler handler;
    struct peer_shard *shard;
    struct mesh mesh;
    struct peer_listener listener;
    uint8_t cluster_id[16];
    uint32_t received_count, lost_count, down_count, epoch;
    size_t last_bytes;
} ends[3];
static struct skein_key keys[4];

static struct replica_peer
peer_of(uint32_t node)
{
    struct replica_peer peer = {.node = node, .addr = skein_sim_addr(1, (uint16_t)(7100 + node))};
    if (kind->has_keys)
        peer.key = keys[node].public_key;
    return peer;
}

/* ---- the owners of the link and of the mesh ---- */

static void
on_link_message(void *end, uint32_t from, struct bytes message)
{
    peer_on_link_message(((struct end *)end)->link->node, from, message);
}

static void
on_link_lost(void *end, uint32_t node)
{
    peer_on_link_lost(((struct end *)end)->link->node, node);
}

static void
on_down(void *end, uint32_t node)
{
    ((struct end *)end)->down_count++;
}

static void
put_no_credential(void *end, struct wire_writer *out)
{
}

static enum link_verdict
admit_no_member(void *end, uint32_t node, const struct skein_public_key *key,
                struct bytes credential)
{
    return LINK_WRONG_KEY;
}

static uint64_t
cluster_id(void *end)
{
    return ((struct end *)end)->cluster_id[0];
}

static struct timeouts
timeouts(void *end)
{
    return (struct timeouts){0};
}

static enum link_verdict
admit_listed(void *end, struct mesh_applicant *applicant)
{
    struct peer_table *table = ((struct end *)end)->mesh.table;
    bool is_listed = kind->has_keys
                         ? peer_table_has_key(table, PEER_CLUSTER, applicant->node, applicant->key)
                         : peer_table_listing(table, PEER_CLUSTER, applicant->node, NULL);
    applicant->epoch = 9;
    return is_listed && applicant->cluster_id == cluster_id(end) ? LINK_WELCOME : LINK_WRONG_NODE;
}

static void
on_refusal(void *end, uint32_t node, enum link_verdict verdict, uint32_t epoch)
{
    ((struct end *)end)->epoch = epoch;
}

static void
on_mesh_lost(void *end, uint32_t node, bool was_dialled)
{
}

static bool
needs_connections(void *end)
{
    return true;
}

static void
on_lost(struct peer_listener *listener, uint32_t node)
{
    BASE_CONTAINER_OF(listener, struct end, listener)->lost_count++;
}

static void
on_message(void *arg, const struct peer_head *head, struct bytes body)
{
    struct end *end = arg;
    EXPECT(head->from == 3 - (end - ends) && head->subject == body.count);
    for (size_t i = 0; i < body.count; i += 1 + i / 16)
        EXPECT_IS(body.data[i], i % 251);
    end->received_count++;
    end->last_bytes = body.count;
}

static const struct replica_peer *
listed_at(const void *peer, uint32_t index, bool *out_is_removed)
{
    return peer;
}

/* Lists the other node for @node, or drops it. */
static void
list(uint32_t node, bool is_listed)
{
    static uint32_t epoch;
    struct replica_link *link = ends[node].link;
    const struct replica_peer other = peer_of(3 - node);
    if (kind->is_shard)
        peer_table_set_cluster(link->node->table,
                               &(struct peer_cluster){++epoch, is_listed, listed_at, &other});
    else if (is_listed)
        EXPECT_IS(link->ops->set_peer(link, &other), 0);
    else
        link->ops->drop_peer(link, other.node);
}

static void
start_with(uint32_t node, const char *name, const struct skein_key *key)
{
    static const struct mesh_owner_ops ops = {cluster_id,   timeouts, admit_listed,     on_refusal,
                                              on_mesh_lost, on_down,  needs_connections};
    struct end *end = &ends[node];
    const struct replica_peer self = peer_of(node);
    const struct link_tcp_options options = {.cluster_name = name,
                                             .node = node,
                                             .peers = &self,
                                             .peer_count = 1,
                                             .queue_bytes_max = MESH_QUEUE_BYTES_MAX,
                                             .key = kind->has_keys ? key : NULL,
                                             .over_tcp = kind->over_tcp,
                                             .election_ns = 500 * MS_NS,
                                             .tick_ns = 50 * MS_NS};
    *end = (struct end){.handler = {end, on_link_message, on_link_lost, .on_down = on_down,
                                    .credential = put_no_credential, .admit = admit_no_member},
                        .listener.on_lost = on_lost,
                        .cluster_id = {CLUSTER_ID}};
    EXPECT_IS(link_tcp_open(&end->link, &options), 0);
    end->shard = peer_shard_here(end->link->node);
    end->link->node->cluster_id = end->cluster_id;
    peer_handle(end->shard, TYPE, on_message, end);
    peer_listen(end->shard, &end->listener);
    if (kind->is_shard)
        EXPECT_IS(peer_mesh_init(&end->mesh, end->shard, &ops, end), 0);
    end->link->node->accepts_shards = kind->is_shard;
    list(node, true);
    EXPECT_IS(end->link->ops->start(end->link, &end->handler), 0);
}

static void
start(uint32_t node)
{
    start_with(node, "c", &keys[node]);
}

static void
stop(uint32_t node)
{
    struct end *end = &ends[node];
    end->link->node->accepts_shards = false;
    if (kind->is_shard) {
        peer_mesh_stop(&end->mesh);
        peer_mesh_deinit(&end->mesh);
    }
    peer_unlisten(&end->listener);
    end->link->ops->stop(end->link);
}

static enum peer_way
way_from(uint32_t node)
{
    return peer_way_to(ends[node].shard, 3 - node);
}

static bool
are_connected(void)
{
    enum peer_way there = way_from(1), back = way_from(2);
    return there == PEER_WAY_CURRENT && back == PEER_WAY_CURRENT;
}

/* Starts both nodes, and gives all their channels time to connect. */
static void
start_both(void)
{
    start(1);
    start(2);
    AWAIT(are_connected(), REDIAL);
    sleep_ns(2 * SECOND_NS);
}

static int
send_from(uint32_t node, size_t count, bool ahead)
{
    const struct peer_head head = {TYPE, node, 0, (uint32_t)count};
    uint8_t *body = mem_alloc(count);
    for (size_t i = 0; i < count; i++)
        body[i] = (uint8_t)(i % 251);
    int rc = peer_send(ends[node].shard, 3 - node, &head, bytes_borrow(body, count / 3),
                       bytes_borrow(body + count / 3, count - count / 3), ahead);
    mem_free(body);
    return rc;
}

static void
check_each_kind(void (*check)(void))
{
    for (uint32_t i = 1; i < BASE_COUNT_OF(keys); i++)
        keys[i] = fixture_key(i);
    for (kind = kinds; kind < kinds + BASE_COUNT_OF(kinds); kind++)
        check();
}

#define CONFORMS(name)                                            \
    static void check_##name(void);                               \
    SCENARIO_IN(fixture_run_host(name, 1, MS_NS / 5), name, void) \
    {                                                             \
        check_each_kind(check_##name);                            \
    }                                                             \
    static void check_##name(void)

/* ---- the promises ---- */

CONFORMS(messages_arrive_whole)
{
    start_both();
    for (uint32_t from = 1; from <= 2; from++) {
        for (size_t count = 1; count <= 600; count++)
            EXPECT_IS(send_from(from, count * 5, false), 0);
        EXPECT_IS(send_from(from, (2 << 20) + 1, false), 0);
        AWAIT(ends[3 - from].received_count == 601, 5 * SECOND_NS);
    }
    sleep_ns(30 * SECOND_NS);
    EXPECT(ends[1].received_count == 601 && ends[1].lost_count + ends[2].lost_count == 0);
    stop(1);
    stop(2);
}

CONFORMS(a_heartbeat_overtakes_a_transfer)
{
    start_both();
    EXPECT_IS(send_from(1, 1, true), 0); /* a shard dials its second connection for this */
    sleep_ns(SOON);
    EXPECT(send_from(1, 3 << 20, false) == 0 && send_from(1, 2, true) == 0);
    AWAIT(ends[2].received_count == 3, 5 * SECOND_NS);
    EXPECT_IS(ends[2].last_bytes, 3 << 20);
    stop(1);
    stop(2);
}

CONFORMS(a_restart_is_noticed)
{
    start_both();
    stop(2);
    AWAIT(ends[1].lost_count > 0 && way_from(1) == PEER_WAY_NONE, SOON);
    AWAIT(ends[1].down_count > 0, REDIAL);
    start(2);
    AWAIT(are_connected(), REDIAL);
    EXPECT_IS(send_from(1, 9, false), 0);
    AWAIT(ends[2].received_count == 1, SOON);
    stop(1);
    stop(2);
}

CONFORMS(a_dropped_node_is_not_heard)
{
    start_both();
    list(1, false);
    (void)send_from(2, 9, false);
    AWAIT(ends[2].lost_count > 0, SECOND_NS);
    sleep_ns(2 * SECOND_NS);
    EXPECT(way_from(2) == PEER_WAY_NONE && ends[1].received_count == 0);
    EXPECT_IS(ends[2].epoch, kind->is_shard ? 9 : 0);
    list(1, true);
    AWAIT(are_connected(), REDIAL);
    stop(1);
    stop(2);
}

static void
expect_stranger(void)
{
    for (int i = 0; i < 30; i++) {
        EXPECT(way_from(1) == PEER_WAY_NONE && way_from(2) == PEER_WAY_NONE);
        (void)send_from(2, 9, false);
        sleep_ns(SOON);
    }
    EXPECT_IS(ends[1].received_count, 0);
    stop(2);
}

CONFORMS(strangers_are_refused)
{
    start(1);
    start_with(2, "d", &keys[2]);
    expect_stranger();
    if (kind->has_keys) {
        start_with(2, "c", &keys[3]);
        expect_stranger();
    }
    stop(1);
}

CONFORMS(another_cluster_of_the_same_name_is_not_heard)
{
    start(1);
    start(2);
    ends[2].cluster_id[0]++;
    for (int i = 0; i < 30; i++) {
        (void)send_from(2, 9, false);
        sleep_ns(SOON);
    }
    EXPECT_IS(ends[1].received_count, 0);
    stop(1);
    stop(2);
}

static bool
has_pings(uint32_t node)
{
    const struct peer_entry *other = peer_table_find(ends[node].link->node->table, 3 - node);
    return other && atomic_load(&other->is_connected);
}

CONFORMS(pings_connect_beside_it)
{
    start_both();
    AWAIT(has_pings(1) && has_pings(2), REDIAL);
    EXPECT(!peer_table_could_miss_crash(ends[1].link->node->table, 2));
    stop(1);
    stop(2);
}

/* ---- release 0.10.0 ---- */

/* A node of that release hangs up on a preface, and accepts its own hello. */
static void
serve_as_previous(void *listener)
{
    int handle;
    while ((handle = skein_socket_accept(*(int *)listener, NULL, SKEIN_NEVER)) >= 0) {
        struct peer_conn conn = {.stream = skein_stream_from_socket(handle)};
        struct peer_greeting greeting;
        struct bytes frame = {0};
        if (peer_conn_read_frame(&conn, LINK_HELLO_BYTES_MAX, &frame, SKEIN_NEVER) == 0 &&
            peer_greeting_decode(frame, false, &greeting) == 0 && greeting.is_previous &&
            greeting.channel == LINK_SHARD && greeting.hello.claim.cluster[0] == CLUSTER_ID) {
            EXPECT_IS(skein_stream_write(conn.stream, "\1\1", 2, SKEIN_NEVER), 0);
            (void)!skein_sleep(SKEIN_NEVER);
        }
        bytes_unref(&frame);
        peer_conn_close(&conn);
    }
}

SCENARIO_IN(fixture_run_host(a_shard_finds_the_last_release, 1, MS_NS / 5),
            a_shard_finds_the_last_release, void)
{
    struct skein_scope scope;
    kind = &(struct kind){.is_shard = true};
    const struct replica_peer second = peer_of(2);
    int listener = skein_socket_listen(&second.addr, 8);
    skein_scope_init(&scope);
    EXPECT_IS(skein_spawn(&scope, "previous", serve_as_previous, &listener, SKEIN_STACK_LARGE), 0);
    start(1);
    AWAIT(way_from(1) == PEER_WAY_PREVIOUS, SOON);

    /* After its upgrade, the next connection uses the one handshake. */
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_close(listener);
    start(2);
    AWAIT(are_connected(), REDIAL);
    stop(1);
    stop(2);
}
