/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the lists and queues within skein/cluster.h hold as much as they should, and no more.
 * A node keeps exact accounts of its addresses, files and metrics. */
#include <errno.h>

#include "cluster/gossip/discovery/discovery.h"
#include "cluster/gossip/discovery/source.h"
#include "cluster/gossip/message/post.h"
#include "tests/scenario/fixture/cluster.h"
#include "sim/world/disk.h"
#include "skein/metrics.h"
#include "tests/support/dns_fake.h"

static struct peer a;

/* Every entry counts as listed, but only 64 addresses are kept. */
HOST_SCENARIO(long_lists)
{
    static struct sources sources;
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    char text[2048] = "srv:_svc._tcp.test;seeds:", why[SKEIN_WHY_BYTES_MAX];
    struct skein_cluster_found found = {0};
    struct check check = {0};
    struct dns_fake server;
    struct skein_dns *dns;
    struct source_failure failure;
    EXPECT(dns_fake_open(&server, &check));
    options.servers = &server.addr;
    options.server_count = 1;
    EXPECT_IS(skein_dns_open_why(&dns, &options, NULL), 0);
    for (int i = 1; i <= 62; i++)
        snprintf(text + strlen(text), sizeof text - strlen(text), "10.0.1.%d,", i);
    EXPECT_IS(sources_parse(text, &sources, why), 0);
    EXPECT_IS(sources_find(&sources, dns, 7, &found, &failure), 0);
    EXPECT(found.count == 64 && found.listed_count == 65);
    EXPECT(found.addrs[2].port == 3 && found.addrs[63].port == 7 && found.addrs[63].ip[15] == 61);
    /* The same array serves again, with its old addresses still in it. */
    found.count = found.listed_count = 0;
    EXPECT(sources_find(&sources, dns, 7, &found, &failure) == 0 && found.listed_count == 65);
    uint32_t listed_count;
    OPEN(&a, 1, .discover = "srv:_svc._tcp.test", .dns = dns); /* the program's own resolver */
    AWAIT(discovery_listed_count(a.cluster->discovery, &listed_count), SECOND_NS);
    EXPECT_IS(listed_count, 3);
    skein_cluster_close(a.cluster);
    skein_dns_close(dns);
    dns_fake_close(&server);
    for (size_t count = SKEIN_DNS_NAME_BYTES + 15; count <= SKEIN_DNS_NAME_BYTES + 16; count++) {
        snprintf(text, sizeof text, "dns:%s", fixture_text(count));
        EXPECT(sources_parse(text, &sources, why) < 0);
        EXPECT(strstr(why, count == SKEIN_DNS_NAME_BYTES + 16 ? "too long" : "not a host name"));
    }
}

/* Names that get no answer delay the other seeds by one timeout, however many they are. */
HOST_SCENARIO(silent_name_servers)
{
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    struct check check = {0};
    struct dns_fake server;
    struct skein_dns *dns;
    struct peer b;
    EXPECT(dns_fake_open(&server, &check));
    server.is_silent = true;
    options.servers = &server.addr;
    options.server_count = 1;
    EXPECT_IS(skein_dns_open_why(&dns, &options, NULL), 0);
    OPEN(&b, 2, 0);
    OPEN(&a, 1, .discover = "seeds:a.test,b.test,c.test,d.test,10.0.0.1:7302", .dns = dns);
    AWAIT(skein_cluster_members(a.cluster, NULL, 0) == 2, 4 * SECOND_NS);
    skein_cluster_close(a.cluster);
    skein_cluster_close(b.cluster);
    skein_dns_close(dns);
    dns_fake_close(&server);
}

HOST_SCENARIO(long_paths)
{
    EXPECT(TRY_OPEN(&a, 1, .data_dir = fixture_text(4000)) != -SKEIN_EINVALID);
    skein_cluster_close(a.cluster);
}

HOST_SCENARIO(queues)
{
    struct skein_cluster_event event;
    OPEN(&a, 1, .probe_ns = 60 * SECOND_NS);
    /* An empty packet has the right key, and is only malformed. */
    for (int i = 0; i <= 1024; i++)
        cluster_queue_packet(a.cluster, &a.self.addr, bytes_borrow("", 0));
    EXPECT_IS(a.cluster->counts.unsent, 1);
    cluster_wake(a.cluster);
    sleep_ns(SECOND_NS);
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

static int
find_node_2(void *listed_count, struct skein_cluster_found *out_found, uint64_t deadline_ns)
{
    out_found->listed_count = *(const uint32_t *)listed_count;
    if (out_found->listed_count != 1) /* that one has no address */
        out_found->addrs[out_found->count++] = skein_sim_addr(1, 7302);
    return 0;
}

/* A node counts for the listed address at which it has answered, whichever it advertises. */
HOST_SCENARIO(listed_addresses)
{
    static const uint32_t listed_counts[] = {3, 3, 1, 3, 0};
    struct peer b;
    uint32_t listed_count = 3, count;
    OPEN(&b, 2, .advertise = "10.0.0.1:7399", .probe_ns = 60 * SECOND_NS);
    OPEN(&a, 1, .find = find_node_2, .arg = &listed_count, .probe_ns = 60 * SECOND_NS);
    for (size_t i = 0; i < BASE_COUNT_OF(listed_counts); i++) {
        listed_count = listed_counts[i];
        sleep_ns(i ? 100 * SECOND_NS : 100 * MS_NS);
        EXPECT(discovery_listed_count(a.cluster->discovery, &count) && count == listed_count);
        EXPECT_IS(discovery_count_for(a.cluster->discovery, &b.self.id), listed_count > 1);
    }
    skein_cluster_close(a.cluster);
    skein_cluster_close(b.cluster);
}

/* A node on all addresses learns its own from a connection, unless it was given one. */
HOST_SCENARIO(own_addresses)
{
    const struct skein_addr addr = skein_sim_addr(1, 7301), given = skein_sim_addr(9, 7301);
    struct peer b;
    for (int turn = 0; turn < 4; turn++) {
        const bool is_given = turn % 2, dials = turn < 2;
        OPEN(&a, 1, .listen = "0.0.0.0:7301", .advertise = is_given ? "10.0.0.9:7301" : NULL);
        OPEN(&b, 2, .probe_ns = 60 * SECOND_NS);
        a.self.addr = addr;
        peer_join(dials ? &a : &b, dials ? &b : &a);
        EXPECT(cluster_same_addr(&a.cluster->self.member.addr, is_given ? &given : &addr));
        skein_cluster_close(a.cluster);
        skein_cluster_close(b.cluster);
    }
}

/* Each packet is sealed with a nonce of its own. */
HOST_SCENARIO(nonces)
{
    const struct skein_addr addr = skein_sim_addr(1, 9);
    uint8_t packets[2][64] = {{0}};
    int handle = skein_datagram_open(&(struct skein_endpoint){.addr = addr}, NULL, NULL);
    OPEN(&a, 1, .probe_ns = 60 * SECOND_NS);
    for (int i = 0; i < 2; i++) {
        struct iovec iov = {packets[i], sizeof packets[i]};
        struct skein_datagram datagram = {.iov = &iov, .iov_count = 1};
        cluster_queue_packet(a.cluster, &addr, bytes_borrow("same", 4));
        cluster_flush_packets(a.cluster);
        EXPECT_IS(skein_datagram_recv(handle, &datagram, 1, skein_deadline_in(SECOND_NS)), 1);
    }
    EXPECT(memcmp(packets[0], packets[1], sizeof packets[0]) != 0);
    skein_cluster_close(a.cluster);
    skein_close(handle);
}

static int
refuse_root(void *code, const struct backend_op *op)
{
    return op->kind == BACKEND_OPEN && strcmp(op->path, "/") == 0 ? *(const int *)code : 0;
}

/* A directory becomes durable with its files and parents, even if an earlier process made them. */
HOST_SCENARIO(directories)
{
    static const char *const paths[][3] = {
        {"/p", "/p/q", "/p/q/file"}, {"r", "r/s", "r/s/file"}, {"t", "t", "t/file"}};
    struct sim_disk_faults *faults = sim_disk_faults(fixture_host()->disk);
    char unsynced[256];
    for (size_t i = 0; i < BASE_COUNT_OF(paths); i++) {
        EXPECT_IS(skein_file_mkdir(paths[i][0], 0700), 0);
        EXPECT(!strcmp(paths[i][0], paths[i][1]) || skein_file_mkdir(paths[i][1], 0700) == 0);
        skein_close(skein_file_open(paths[i][2], SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600));
        EXPECT(sim_disk_find_unsynced(fixture_host()->disk, "", unsynced, sizeof unsynced));
        EXPECT_IS(cluster_make_directory(paths[i][1]), 0);
        EXPECT(!sim_disk_find_unsynced(fixture_host()->disk, "", unsynced, sizeof unsynced));
    }

    /* A parent that may not be read is no error, because nothing was created in it. */
    const struct sim_disk_faults before = *faults;
    int code = -EACCES;
    faults->intercept = refuse_root;
    faults->owner = &code;
    EXPECT_IS(cluster_make_directory("/p/q"), 0);
    code = -EIO;
    EXPECT_IS(cluster_make_directory("/p/q"), -EIO);
    *faults = before;
}

static int
append(void *out, const char *text, size_t bytes)
{
    wire_put_raw(out, text, bytes);
    return 0;
}

static bool
has_metric(const char *line)
{
    struct wire_writer out = {0};
    struct skein_snapshot *snapshot = skein_metrics_snapshot_open();
    EXPECT_IS(skein_metrics_gather(snapshot, SKEIN_NEVER), 0);
    EXPECT_IS(skein_snapshot_write(snapshot, SKEIN_FORMAT_PROMETHEUS, 0, append, &out), 0);
    skein_snapshot_close(snapshot);
    bool has = out.count && memmem(out.data, out.count, line, strlen(line));
    wire_writer_deinit(&out);
    return has;
}

HOST_SCENARIO(metrics)
{
    OPEN(&a, 1, .probe_ns = 60 * SECOND_NS);
    EXPECT(has_metric("\nskein_cluster_members{state=\"alive\"} 1\n"));
    EXPECT(has_metric("\nskein_cluster_refuted_total 0\n"));
    EXPECT(has_metric("\nskein_cluster_queue_bytes 0\n"));
    skein_cluster_close(a.cluster);
    EXPECT(!has_metric("\nskein_cluster_"));
}

/* What an exchange of member lists has brought is passed on at once. */
HOST_SCENARIO(prompt_rumors)
{
    struct skein_cluster_member found;
    struct peer b, c;
    OPEN(&a, 1, .probe_ns = 60 * SECOND_NS);
    OPEN(&b, 2, .probe_ns = 60 * SECOND_NS);
    OPEN(&c, 3, .probe_ns = 60 * SECOND_NS);
    peer_join(&b, &a);
    sleep_ns(300 * SECOND_NS);
    peer_join(&c, &a);
    AWAIT(skein_cluster_find(b.cluster, &c.self.id, &found) == 0, 10 * MS_NS);
    skein_cluster_close(a.cluster);
    skein_cluster_close(b.cluster);
    skein_cluster_close(c.cluster);
}

static int
find_too_many(void *arg, struct skein_cluster_found *out_found, uint64_t deadline_ns)
{
    for (uint16_t i = 0; i < SKEIN_CLUSTER_FOUND_MAX; i++)
        out_found->addrs[i] = skein_sim_addr(1, (uint16_t)(1 + i));
    out_found->count = SKEIN_CLUSTER_FOUND_MAX + 1;
    return 0;
}

/* A program's source that claims more addresses than there is room for gives only those. */
HOST_SCENARIO(overstated_counts)
{
    OPEN(&a, 1, .find = find_too_many);
    sleep_ns(30 * SECOND_NS);
    EXPECT_IS(logged_count("\"cannot join a node\""), SKEIN_CLUSTER_FOUND_MAX);
    skein_cluster_close(a.cluster);
}
