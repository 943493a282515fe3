/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: when a shard can start no more fibers, a call that needs one fails with a reason and leaves
 * nothing behind, callers from outside are turned away at once, and all works again afterwards.
 */
#include "core/sched/internal.h"
#include "tests/scenario/fixture/cluster.h"
#include "tests/scenario/fixture/counter.h"
#include "skein/call.h"

#define PLENTY 10000u

/* Lets this shard start @count fibers more than it has now. */
static void
leave_fibers(uint32_t count)
{
    shard_self()->fiber_count_max = shard_self()->fiber_count + count;
}

static void
refuse_fibers(void)
{
    shard_self()->fiber_count_max = 1;
}

static void
expect_turned_away(uint16_t port)
{
    const struct skein_addr addr = skein_sim_addr(1, port);
    char byte;
    int handle = skein_socket_connect(&addr, skein_deadline_in(SOON));
    EXPECT(handle >= 0);
    ssize_t n = skein_socket_recv(handle, &byte, 1, skein_deadline_in(SOON));
    EXPECT(n <= 0 && n != -SKEIN_ETIMEDOUT);
    skein_close(handle);
}

/* ---- skein/replica.h ---- */

enum transport { PLAIN, TLS, QUIC, TRANSPORT_COUNT };

static int
open_replica(uint32_t node, enum transport transport)
{
    const struct skein_key key = fixture_key(node);
    struct skein_replica_options options = {.key = transport == PLAIN ? NULL : &key};
    if (transport == TLS)
        options.peer_transport = SKEIN_PEER_TLS;
    return replicas_open(node, 2, 0, options);
}

static void
remove_replicas(void)
{
    replicas_stop_all();
    EXPECT(skein_file_remove_tree("/1") == 0 && skein_file_remove_tree("/2") == 0);
}

/* It fails at each of its fibers in turn, and its directory and port stay usable. */
HOST_SCENARIO(opening_replicas)
{
    for (int transport = PLAIN; transport < TRANSPORT_COUNT; transport++) {
        EXPECT_IS(open_replica(2, transport), 0);
        for (uint32_t count = 2; !replicas[1]; count++) {
            leave_fibers(count);
            int rc = open_replica(1, transport);
            leave_fibers(PLENTY);
            EXPECT(count < 100 && (rc == 0 || (rc == -SKEIN_EAGAIN && replicas_why[0])));
            sleep_ns(SOON);
            if (rc == 0 && skein_replica_failure(replicas[1], replicas_why) < 0) {
                EXPECT(replicas_why[0]);
                replicas_stop(1);
            }
        }
        AWAIT(replicas_write(1, SECOND_NS) > 0, 20 * SECOND_NS);
        remove_replicas();
    }
}

/* A peer returns while there is no fiber to serve it. */
HOST_SCENARIO(returning_peers)
{
    for (int transport = PLAIN; transport < TRANSPORT_COUNT; transport++) {
        EXPECT(open_replica(1, transport) == 0 && open_replica(2, transport) == 0);
        replicas_lead(1);
        replicas_stop(2);
        EXPECT_IS(open_replica(2, transport), 0);
        refuse_fibers();
        for (int i = 0; i < 200; i++)
            expect_turned_away(7101);
        sleep_ns(2 * SECOND_NS);
        leave_fibers(PLENTY);
        AWAIT(replicas_write(2, SECOND_NS) > 0, 20 * SECOND_NS);
        remove_replicas();
    }
}

static int64_t
refuse_for_a_second(void *arg)
{
    refuse_fibers();
    sleep_ns(SECOND_NS);
    leave_fibers(PLENTY);
    return 0;
}

static void
block_shard_1(void *arg)
{
    EXPECT_IS(skein_call(1, refuse_for_a_second, NULL, SKEIN_NEVER), 0);
}

/* A function that can fail says that the shard is busy. The others wait for it. */
HOST_SCENARIO(remote_calls)
{
    EXPECT_IS(replicas_open(1, 1, 1, OPTIONS(0)), 0);
    AWAIT(replicas_write(1, SECOND_NS) == 1, 5 * SECOND_NS);
    for (int stops = 0; stops < 2; stops++) {
        struct skein_scope scope;
        uint64_t begun_ns = skein_now_ns();
        skein_scope_init(&scope);
        EXPECT_IS(skein_spawn(&scope, "block", block_shard_1, NULL, SKEIN_STACK_LARGE), 0);
        sleep_ns(SOON);
        EXPECT_IS(replicas_write(1, SECOND_NS), -SKEIN_EBUSY);
        EXPECT(skein_members_transfer(replicas[1], 0, replicas_why) == -SKEIN_EBUSY &&
               strstr(replicas_why, "did not accept the call"));
        EXPECT(skein_now_ns() - begun_ns < 2 * SOON);
        if (stops)
            replicas_stop(1);
        else
            EXPECT(replicas_status(1).leads && replicas_write(1, SOON) == 2);
        EXPECT_IN(skein_now_ns() - begun_ns, SECOND_NS, 1500 * MS_NS);
        skein_scope_join(&scope);
    }
}

/* ---- skein/cluster.h ---- */

static struct peer a, b;

static int
count_message(void *peer, const struct skein_cluster_message *message)
{
    ((struct peer *)peer)->received_count++;
    return 0;
}

static int
open_sender(void)
{
    return TRY_OPEN(&a, 1, .data_dir = "/a", .expect_count = 1, .discover = "seeds:10.0.0.1:7302",
                    .on_message = count_message);
}

static int
send_durably(void)
{
    const struct skein_cluster_send_options options = {SKEIN_CLUSTER_ORDERED, .durable = true};
    return skein_cluster_send(a.cluster, &b.self.id, "x", 1, &options, NULL, 0);
}

HOST_SCENARIO(clusters)
{
    const struct skein_key key = fixture_key(2);
    EXPECT_IS(open_sender(), 0);
    OPEN(&b, 2, .key = &key, .on_message = count_message);
    peer_join(&b, &a);
    refuse_fibers();
    EXPECT_IS(send_durably(), -SKEIN_EAGAIN);
    for (int i = 0; i < 1100; i++)
        expect_turned_away(7301);
    leave_fibers(PLENTY);
    peer_join(&b, &a);

    /* A message that was accepted arrives, whichever fiber was missing for a while. */
    for (uint32_t count = 1; count <= 8; count++) {
        leave_fibers(count);
        EXPECT_IS(send_durably(), 0);
        sleep_ns(SECOND_NS);
        leave_fibers(PLENTY);
        EXPECT_IS(skein_cluster_flush(a.cluster, skein_deadline_in(10 * SECOND_NS)), 0);
        EXPECT_IS(b.received_count, count);
        skein_cluster_close(a.cluster);
        EXPECT_IS(open_sender(), 0);
        peer_join(&a, &b);
    }

    /* So does one that lies in the outbox while the node fails to open. */
    skein_cluster_close(b.cluster);
    EXPECT_IS(send_durably(), 0);
    skein_cluster_close(a.cluster);
    int rc = -SKEIN_EAGAIN;
    for (uint32_t count = 0; rc < 0; count++) {
        leave_fibers(count);
        rc = open_sender();
        leave_fibers(PLENTY);
        EXPECT(count < 100 && (rc == -SKEIN_EAGAIN || (rc == 0 && count > 0)));
    }
    OPEN(&b, 2, .key = &key, .on_message = count_message);
    peer_join(&b, &a);
    AWAIT(b.received_count == 1, 10 * SECOND_NS);
    skein_cluster_close(a.cluster);
    skein_cluster_close(b.cluster);
}
