/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the lists and queues within skein/cluster.h hold as much as they should, and no more. */

#include "cluster/discovery/discovery.h"
#include "cluster/discovery/source.h"
#include "cluster/message/post.h"
#include "sim/scenes/peer.h"
#include "tests/support/dns_fake.h"

#define ADDR_BYTES 18 /* in the file "peers" */

static struct peer a;

/* A node stores eight of its peers, and tries sixteen when it is alone. */
static void
hints(void)
{
    static struct peer others[9];
    char why[SKEIN_CLUSTER_WHY_BYTES];
    struct wire_writer out = {0};
    struct bytes stored;
    OPEN(&a, 1, .data_dir = "relative");
    for (uint32_t i = 0; i < BASE_COUNT_OF(others); i++) {
        OPEN(&others[i], 2 + i, .probe_ns = 60 * SECOND);
        peer_join(&others[i], &a);
    }
    scene_sleep(2 * SECOND);
    skein_cluster_close(a.cluster);
    for (uint32_t i = 0; i < BASE_COUNT_OF(others); i++)
        skein_cluster_close(others[i].cluster);
    EXPECT_IS(cluster_file_load("relative", "peers", &stored, why), 0);
    EXPECT_IS(stored.count, 8 * ADDR_BYTES);
    bytes_unref(&stored);
    for (uint16_t port = 1; port <= 17; port++) {
        wire_put_raw(&out, a.self.addr.ip, sizeof a.self.addr.ip);
        wire_put_u16(&out, port);
    }
    EXPECT_IS(cluster_file_store("relative", "peers", bytes_borrow(out.data, out.count)), 0);
    wire_writer_deinit(&out);
    scene_forget_log();
    OPEN(&a, 1, .data_dir = "relative");
    scene_sleep(100 * MS);
    EXPECT_IS(scene_logged("cannot join a node"), 16);
    skein_cluster_close(a.cluster);
}

/* Every entry counts as listed, but only 64 addresses are kept. */
static void
long_lists(void)
{
    static struct sources sources;
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    char text[2048] = "srv:_svc._tcp.test;seeds:", why[SKEIN_CLUSTER_WHY_BYTES];
    struct skein_cluster_found found = {0};
    struct check check = {0};
    struct dns_fake server;
    struct skein_dns *dns;
    const char *name;
    EXPECT(dns_fake_open(&server, &check));
    options.servers = &server.addr;
    options.server_count = 1;
    EXPECT_IS(skein_dns_open(&dns, &options), 0);
    for (int i = 1; i <= 62; i++)
        snprintf(text + strlen(text), sizeof text - strlen(text), "10.0.1.%d,", i);
    EXPECT_IS(sources_parse(text, &sources, why), 0);
    EXPECT_IS(sources_find(&sources, dns, 7, &found, &name), 0);
    EXPECT(found.count == 64 && found.listed_count == 65);
    EXPECT(found.addrs[2].port == 3 && found.addrs[63].port == 7 && found.addrs[63].ip[15] == 61);
    skein_dns_close(dns);
    dns_fake_close(&server);
    for (size_t count = SKEIN_DNS_NAME_BYTES + 15; count <= SKEIN_DNS_NAME_BYTES + 16; count++) {
        snprintf(text, sizeof text, "dns:%s", scene_text(count));
        EXPECT(sources_parse(text, &sources, why) < 0);
        EXPECT(strstr(why, count == SKEIN_DNS_NAME_BYTES + 16 ? "too long" : "not a host name"));
    }
}

static void
long_paths(void)
{
    EXPECT(TRY_OPEN(&a, 1, .data_dir = scene_text(4000)) != -SKEIN_EINVALID);
    skein_cluster_close(a.cluster);
}

static void
queues(void)
{
    struct skein_cluster_event event;
    OPEN(&a, 1, .probe_ns = 60 * SECOND);
    /* An empty packet has the right key, and is only malformed. */
    for (int i = 0; i <= 1024; i++)
        cluster_queue_packet(a.cluster, &a.self.addr, bytes_borrow("", 0));
    EXPECT_IS(a.cluster->counts.unsent, 1);
    cluster_wake(a.cluster);
    scene_sleep(SECOND);
    EXPECT(gossip_stats(a.cluster->gossip)->malformed_count > 0 &&
           !a.cluster->counts.undecryptable);

    /* The oldest events give way, and the next one says how many. */
    for (uint16_t i = 0; i < 1026; i++)
        cluster_on_broadcast(a.cluster, &a.self.id, bytes_borrow(&i, sizeof i));
    for (uint32_t i = 2; i < 1026; i++) {
        EXPECT_IS(skein_cluster_event_next(a.cluster, &event, 0), 0);
        EXPECT(wire_load(event.data, 2) == i && event.missed_count == (i == 2 ? 2 : 0));
    }
    skein_cluster_close(a.cluster);
}

/* Connections for messages that nobody has taken yet are limited, and are closed with the node. */
static void
arrivals(void)
{
    const struct skein_addr addr = skein_sim_addr(1, 9);
    static struct skein_stream *streams[POST_ARRIVALS_MAX + 1];
    int listener = skein_socket_listen(&addr, 1);
    OPEN(&a, 1, .probe_ns = 60 * SECOND);
    for (size_t i = 0; i < BASE_COUNT_OF(streams); i++) {
        streams[i] = skein_stream_from_socket(skein_socket_connect(&addr, SKEIN_NEVER));
        skein_close(skein_socket_accept(listener, NULL, SKEIN_NEVER));
    }
    for (size_t i = 0; i < BASE_COUNT_OF(streams); i++)
        post_take_stream(a.cluster->post, streams[i]);
    post_transport.close(a.cluster->post);
    EXPECT_IS(a.cluster->post->arrival_count, 0);
    skein_cluster_close(a.cluster);
    skein_close(listener);
}

const struct scene cluster_limit_scenes[] = {SCENE(hints),  SCENE(long_lists), SCENE(long_paths),
                                             SCENE(queues), SCENE(arrivals),   {0}};
