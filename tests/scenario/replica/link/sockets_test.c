/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a link sets up its sockets as it should, and keeps no fiber or record that it no longer
 * needs. Node n listens on the port 7100 + n. */
#include "core/sched/internal.h"
#include "peer/durations.h"
#include "replica/white_box.h"
#include "peer/wire/hello.h"
#include "skein/group.h"
#include "tests/scenario/fixture/host.h"

#define SOON (20 * MS_NS)

static struct link_tcp *links[3];
static struct replica_peer peers[2];

#define CALL(node, op, ...) links[node]->base.ops->op(&links[node]->base, __VA_ARGS__)

static void
ignore(void *owner, uint32_t node)
{
}

static bool
is_leaderless(void *owner)
{
    return true;
}

static void
put_nothing(void *owner, struct wire_writer *out)
{
}

static uint32_t message_count;

static void
drop_sender(void *owner, uint32_t from, struct bytes message)
{
    message_count++;
    CALL(3 - from, drop_peer, from);
}

static void
start(uint32_t node, bool has_keys)
{
    static const struct replica_link_handler handler = {.on_message = drop_sender,
                                                        .on_lost = ignore,
                                                        .on_refused = ignore,
                                                        .is_leaderless = is_leaderless,
                                                        .credential = put_nothing};
    const struct skein_key key = fixture_key(node);
    struct replica_link *link;
    for (uint32_t i = 1; i <= 2; i++) {
        peers[i - 1] =
            (struct replica_peer){.node = i, .addr = skein_sim_addr(1, (uint16_t)(7100 + i))};
        if (has_keys)
            peers[i - 1].key = fixture_key(i).public_key;
    }
    const struct link_tcp_options options = {.cluster_name = "c",
                                             .node = node,
                                             .peers = peers,
                                             .peer_count = 2,
                                             .queue_bytes_max = 1 << 20,
                                             .key = has_keys ? &key : NULL,
                                             .over_tcp = true,
                                             .awaits_members = true};
    EXPECT(link_tcp_open(&link, &options) == 0 && link->ops->start(link, &handler) == 0);
    links[node] = BASE_CONTAINER_OF(link, struct link_tcp, base);
}

static void
stop(uint32_t node)
{
    links[node]->base.ops->stop(&links[node]->base);
}

static int64_t
option_of(const struct peer_conn *conn, enum skein_socket_option_name name)
{
    int64_t value;
    EXPECT_IS(skein_net_get(skein_stream_socket(conn->stream), name, &value), 0);
    return value;
}

/* A dead peer is noticed within seconds, and only a peer with a key may claim memory in advance. */
HOST_SCENARIO(connections)
{
    for (int has_keys = 0; has_keys < 2; has_keys++) {
        start(1, has_keys);
        start(2, has_keys);
        EXPECT_IS(links[1]->base.await_members_ns,
                  has_keys ? PEER_REDIAL_KEYED_NS : PEER_REDIAL_NS);
        const struct link_tcp_outbound *out =
            link_tcp_find(links[1], 2, has_keys ? LINK_CONTROL : LINK_PLAIN);
        AWAIT(out->dialled && out->accepted, SECOND_NS);
        sleep_ns(SOON);
        for (int i = 0; i < 2; i++) {
            const struct peer_conn *conn = i ? out->dialled : out->accepted;
            EXPECT(replica_key_is_set(&conn->key) == has_keys && conn->channel == out->channel);
            EXPECT_IS(option_of(conn, SKEIN_SOCKET_KEEPALIVE), 1);
            EXPECT_IS(option_of(conn, SKEIN_SOCKET_USER_TIMEOUT_MS), PEER_DEAD_NS / MS_NS);
            EXPECT_IS(option_of(conn, SKEIN_SOCKET_UNSENT_BYTES), PEER_UNSENT_BYTES);
        }
        stop(1);
        stop(2);
    }
}

/* Busy clients must not delay heartbeats, so no fiber of a link shares their scheduling group. That
 * includes those of the QUIC endpoint, which a node with a key opens whichever way it dials. */
HOST_SCENARIO(scheduling_group)
{
    for (int has_keys = 0; has_keys < 2; has_keys++) {
        struct skein_group_stats before, after;
        skein_group_stats(skein_group_self(), &before);
        start(1, has_keys);
        start(2, has_keys);
        sleep_ns(SECOND_NS);
        skein_group_stats(skein_group_self(), &after);
        EXPECT_IS(after.fibers, before.fibers);
        stop(1);
        stop(2);
    }
}

/* Connects to node 1 and hangs up. */
static void
visit(void)
{
    int handle = skein_socket_connect(&peers[0].addr, SKEIN_NEVER);
    EXPECT(handle >= 0);
    skein_close(handle);
    sleep_ns(SOON);
}

/* A peer or a connection that gets only some of its fibers leaves nothing behind. */
HOST_SCENARIO(few_fibers)
{
    struct skein_shard *shard = shard_self();
    const uint32_t plenty = shard->fiber_count_max;
    start(1, false);
    CALL(1, drop_peer, 2);
    sleep_ns(SOON);
    const uint32_t fiber_count = shard->fiber_count;
    shard->fiber_count_max = fiber_count;
    EXPECT_IS(CALL(1, set_peer, &peers[1]), -SKEIN_EAGAIN);
    sleep_ns(SOON);
    EXPECT(shard->fiber_count == fiber_count && !link_tcp_find(links[1], 2, LINK_PLAIN));
    for (int i = 0; i < 3; i++)
        visit();
    EXPECT(links[1]->conns.inbound_count == 0 && links[1]->acceptor.live_count == 0);

    /* A connection that gets no writer ends, and is dialled again. */
    uint8_t frame[LINK_FRAME_HEADER_BYTES + 1] = {[LINK_FRAME_HEADER_BYTES] = LINK_WELCOME};
    link_frame_header(frame, frame + LINK_FRAME_HEADER_BYTES, 1);
    int listener = skein_socket_listen(&peers[1].addr, 8);
    shard->fiber_count_max = fiber_count + 1;
    EXPECT_IS(CALL(1, set_peer, &peers[1]), 0);
    for (int has_writer = 0; has_writer < 2; has_writer++) {
        int handle = skein_socket_accept(listener, NULL, skein_deadline_in(SECOND_NS));
        EXPECT(handle >= 0 && skein_socket_send(handle, frame, sizeof frame, SKEIN_NEVER) == 0);
        sleep_ns(SOON);
        EXPECT_IS(CALL(1, connected, 2), has_writer);
        shard->fiber_count_max = plenty;
        skein_close(handle);
    }
    skein_close(listener);
    stop(1);
}

/* When the control channel finds a peer at the address in the options, the others follow it. */
HOST_SCENARIO(moved_peers)
{
    start(1, true);
    struct replica_peer moved = peers[1];
    moved.addr.port++;
    EXPECT_IS(CALL(1, set_peer, &moved), 0);
    start(2, true);
    for (enum link_channel channel = LINK_CONTROL; channel < LINK_MEMBER_END; channel++)
        AWAIT(link_tcp_find(links[1], 2, channel)->dialled, 5 * SECOND_NS);
    stop(1);
    stop(2);
}

/* A name in the member list that leads nowhere is reported, and the options are tried. */
HOST_SCENARIO(outdated_names)
{
    static const char hosts[] = "10.0.0.9 old\n";
    EXPECT(skein_file_mkdir("/etc", 0700) == 0 &&
           skein_file_store("/etc/hosts", hosts, sizeof hosts - 1, 0600) == 0);
    for (int is_absent = 0; is_absent < 2; is_absent++) {
        start(1, true);
        struct replica_peer named = {2, .addr.port = 7102, .key = peers[1].key};
        snprintf(named.host, sizeof named.host, is_absent ? "absent" : "old");
        EXPECT_IS(CALL(1, set_peer, &named), 0);
        sleep_ns(5 * SECOND_NS);
        EXPECT_IS(logged_count("cannot use a peer's host name") > 0, is_absent);
        start(2, true);
        AWAIT(link_tcp_find(links[1], 2, LINK_CONTROL)->dialled, 20 * SECOND_NS);
        stop(1);
        stop(2);
    }
}

/* Once a peer's key is revoked, not even its buffered messages are delivered. */
HOST_SCENARIO(revoked_in_a_batch)
{
    for (uint32_t from = 1; from <= 2; from++) {
        start(1, true);
        start(2, true);
        sleep_ns(3 * SECOND_NS);
        message_count = 0;
        for (int i = 0; i < 5; i++)
            EXPECT_IS(CALL(from, send, 3 - from, bytes_borrow("\1", 1)), 0);
        sleep_ns(SOON);
        EXPECT_IS(message_count, 1);
        stop(1);
        stop(2);
    }
}

/* Silent connections give way at the limit. If none can, the new one is refused. */
HOST_SCENARIO(crowds)
{
    int handles[LINK_TCP_INBOUND_MAX + 1];
    start(1, false);
    links[1]->conns.inbound_count = LINK_TCP_INBOUND_MAX; /* as if so many had said hello */
    visit();
    EXPECT(links[1]->conns.stats.refused == 1 && links[1]->acceptor.live_count == 0);
    int handle = skein_socket_connect(&peers[0].addr, SKEIN_NEVER);
    link_tcp_on_stream(links[1], skein_stream_from_socket(handle)); /* as one of QUIC */
    sleep_ns(SOON);
    EXPECT_IS(links[1]->conns.stats.refused, 3);
    links[1]->conns.inbound_count = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(handles); i++) {
        handles[i] = skein_socket_connect(&peers[0].addr, SKEIN_NEVER);
        sleep_ns(MS_NS);
    }
    EXPECT_IS(links[1]->conns.inbound_count, LINK_TCP_INBOUND_MAX);
    for (size_t i = 0; i < BASE_COUNT_OF(handles); i++)
        skein_close(handles[i]);
    stop(1);
}
