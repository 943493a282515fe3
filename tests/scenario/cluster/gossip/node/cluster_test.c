/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: skein/cluster.h keeps what it says of options, admission, discovery and founders. */
#include <errno.h>
#include <sodium.h>

#include "base/hash/crc32c.h"
#include "cluster/gossip/discovery/discovery.h"
#include "cluster/gossip/discovery/source.h"
#include "cluster/gossip/internal.h"
#include "net/addr.h"
#include "tests/scenario/fixture/cluster.h"
#include "sim/world/disk.h"
#include "skein/metrics.h"
#include "skein/net.h"
#include "skein/tls.h"

#define REFUSED(code, word, ...) \
    EXPECT(TRY_OPEN(&refused, 9, __VA_ARGS__) == (code) && strstr(refused.why, word))

static struct peer refused;

static bool
sees(const struct peer *peer, const struct peer *other, enum skein_cluster_state state)
{
    struct skein_cluster_member member;
    return skein_cluster_find(peer->cluster, &other->self.id, &member) == 0 &&
           member.state == state;
}

static struct skein_cluster_event
await_event(const struct peer *peer, enum skein_cluster_event_kind kind, uint64_t ns)
{
    struct skein_cluster_event event;
    uint64_t deadline_ns = skein_deadline_in(ns);
    do
        EXPECT_IS(skein_cluster_event_next(peer->cluster, &event, deadline_ns), 0);
    while (event.kind != kind);
    return event;
}

static void
close_all(struct peer *peers, size_t count)
{
    for (size_t i = 0; i < count; i++)
        skein_cluster_close(peers[i].cluster);
}

HOST_SCENARIO(bad_options)
{
    struct peer a;
    REFUSED(-SKEIN_EINVALID, "16 bytes", .secret = fixture_text(15));
    REFUSED(-SKEIN_EINVALID, "16 bytes", .secret = PEER_SECRET, .secret_bytes = 15);
    REFUSED(-SKEIN_EINVALID, "either", .secret = PEER_SECRET, .ticket = "x");
    REFUSED(-SKEIN_EINVALID, "15 founders", .expect_count = 16, .data_dir = "/a");
    REFUSED(-SKEIN_EINVALID, "data_dir", .expect_count = 1);
    REFUSED(-SKEIN_EINVALID, "4000", .data_dir = "");
    REFUSED(-SKEIN_EINVALID, "4000", .data_dir = fixture_text(4001));
    REFUSED(-SKEIN_EINVALID, "probe", .probe_ns = 10 * MS_NS - 1);
    REFUSED(-SKEIN_EINVALID, "probe", .probe_ns = 60 * SECOND_NS + 1);
    REFUSED(-SKEIN_EINVALID, "16384", .member_count_max = 16385);
    REFUSED(-SKEIN_EINVALID, "cluster's name: at most 63 ", .cluster_name = fixture_text(64));
    REFUSED(-SKEIN_EINVALID, "node's name", .name = "a\x1f");
    REFUSED(-SKEIN_EINVALID, "zone", .zone = "\x7f");
    REFUSED(-SKEIN_EINVALID, "zone", .zone = "\xff");
    REFUSED(-SKEIN_EINVALID, "tags: at most 255 ", .tags = fixture_text(256));
    REFUSED(-SKEIN_EINVALID, "listen nowhere: ", .listen = "nowhere");
    REFUSED(-SKEIN_EINVALID, "advertise x: ", .advertise = "x");
    REFUSED(-SKEIN_EINVALID, "advertise", .advertise = "0.0.0.0:1");
    REFUSED(-SKEIN_EINVALID, "advertise", .advertise = "10.0.0.1:0");
    REFUSED(-SKEIN_EINVALID, "seeds:", .discover = "nowhere");
    REFUSED(-SKEIN_EINVALID, "incomplete", .ticket = "skein-cluster-");
    REFUSED(-SKEIN_EINVALID, "incomplete", .ticket = "skein");
    REFUSED(-SKEIN_EINVALID, "incomplete", .ticket = fixture_text(200));
    OPEN(&a, 1, .probe_ns = 60 * SECOND_NS, .name = fixture_text(63), .advertise = "10.0.0.7:9");
    EXPECT(strlen(a.self.name) == 63 && a.self.addr.ip[15] == 7 && a.self.addr.port == 9);
    skein_cluster_close(a.cluster);
    OPEN(&a, 9, .probe_ns = 10 * MS_NS, .member_count_max = 16384, .expect_count = 15,
         .data_dir = "/a/b", .tags = fixture_text(255));
    REFUSED(-EADDRINUSE, "10.0.0.1:7309 (TCP and UDP)", .name = "b");
    REFUSED(-SKEIN_EBUSY, "/a/b is in use", .data_dir = "/a/b");
    skein_cluster_close(a.cluster);
    skein_cluster_close(NULL);
    int udp =
        skein_datagram_open(&(struct skein_endpoint){.addr = skein_sim_addr(1, 7309)}, NULL, NULL);
    REFUSED(-EADDRINUSE, "UDP", .name = "b");
    skein_close(udp);
}

static void
store_file(const char *path, const char *head)
{
    uint8_t data[16];
    size_t count = strlen(head);
    memcpy(data, head, count + 1);
    wire_store(data + count, crc32c(0, data, count), 4);
    EXPECT_IS(skein_file_store(path, data, count + 4, 0600), 0);
}

static int
fail_once(void *left, const struct backend_op *op)
{
    return --*(int *)left == 0 ? -EIO : 0;
}

HOST_SCENARIO(directory)
{
    struct sim_disk_faults *faults = sim_disk_faults(fixture_host()->disk);
    char id[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    struct peer a, b;
    /* A start that meets a disk error names the place, and leaves nothing in the way. */
    for (int at = 1, left = 0; left <= 0; at++) {
        left = at;
        faults->owner = &left;
        faults->intercept = fail_once;
        int rc = TRY_OPEN(&a, 1, .data_dir = "/a");
        faults->intercept = NULL;
        EXPECT(rc == 0 || (rc == -EIO && left <= 0 && strncmp(a.why, "/a", 2) == 0));
        skein_cluster_close(a.cluster);
        EXPECT_IS(skein_file_remove_tree("/a") < 0 && rc == 0, false);
    }
    OPEN(&a, 1, .data_dir = "/a");
    skein_cluster_close(a.cluster);
    OPEN(&b, 1, .data_dir = "/a");
    EXPECT(skein_public_key_equal(&a.self.id, &b.self.id) && strlen(b.self.name) == 8);
    EXPECT(strncmp(skein_public_key_format(&b.self.id, id), b.self.name, 8) == 0);
    skein_cluster_close(b.cluster);
    store_file("/a/founders", "SKC\1");
    REFUSED(-SKEIN_ECORRUPT, "/a/founders is malformed", .data_dir = "/a");
    store_file("/a/founders", "SKC\2");
    REFUSED(-SKEIN_EFORMAT, "/a/founders needs a newer", .data_dir = "/a");
    store_file("/a/founders", "SKC");
    REFUSED(-SKEIN_ECORRUPT, "/a/founders is damaged", .data_dir = "/a");
    store_file("/a/node.key", "x");
    EXPECT(TRY_OPEN(&a, 1, .data_dir = "/a") < 0 && strstr(a.why, "/a/node.key: "));
}

static int
put_text(void *out, const char *text, size_t bytes)
{
    wire_put_raw(out, text, bytes);
    return 0;
}

/* Of the one node on this shard. */
static void
expect_metrics(const char *const *lines)
{
    struct skein_snapshot *snapshot = skein_metrics_snapshot_open();
    struct wire_writer out = {0};
    EXPECT_IS(skein_metrics_gather(snapshot, SKEIN_NEVER), 0);
    EXPECT_IS(skein_snapshot_write(snapshot, SKEIN_FORMAT_PROMETHEUS, 0, put_text, &out), 0);
    wire_put_u8(&out, 0);
    for (; *lines; lines++)
        if (!strstr((const char *)out.data, *lines))
            scenario_fail(__FILE__, __LINE__, "%s", *lines);
    wire_writer_deinit(&out);
    skein_snapshot_close(snapshot);
}

HOST_SCENARIO(admission)
{
    uint32_t series = skein_metrics_series(skein_shard_metrics());
    struct peer a, b, c;
    uint8_t junk[2000] = {1};
    OPEN(&a, 1, .name = "a");
    EXPECT(list_is_linked(&a.cluster->hold.link)); /* a program that forgets the close is told */
    OPEN(&b, 2, .secret = PEER_SECRET "!", .secret_bytes = 16);
    peer_join(&a, &a);
    peer_join(&b, &a);
    EXPECT(sees(&a, &b, SKEIN_CLUSTER_ALIVE) && sees(&b, &a, SKEIN_CLUSTER_ALIVE));
    skein_cluster_close(b.cluster);
    for (int i = 0; i < 2; i++) {
        OPEN(&c, 3, .secret = i ? PEER_SECRET "!" : NULL, .cluster_name = i ? NULL : "other");
        EXPECT_IS(skein_cluster_join(c.cluster, &a.self.addr, SKEIN_NEVER), -SKEIN_EIDENTITY);
        EXPECT_IS(skein_cluster_join(c.cluster, &b.self.addr, SKEIN_NEVER), -ECONNREFUSED);
        skein_cluster_close(c.cluster);
    }
    int udp =
        skein_datagram_open(&(struct skein_endpoint){.addr = skein_sim_addr(1, 0)}, NULL, NULL);
    for (size_t bytes = 2; bytes <= sizeof junk; bytes *= 10) {
        struct iovec iov = {junk, bytes};
        struct skein_datagram datagram = {
            .iov = &iov, .iov_count = 1, .has_addr = true, .addr = a.self.addr};
        EXPECT_IS(skein_datagram_send(udp, &datagram, 1, SKEIN_NEVER), 1);
    }
    skein_close(udp);
    sleep_ns(10 * MS_NS);
    EXPECT_IS(logged_count("\"refused a node\" from=10.0.0.1:"), 2);
    expect_metrics((const char *[]){
        "\nskein_cluster_members{state=\"alive\"} 1\n",
        "\nskein_cluster_members{state=\"left\"} 1\n", "\nskein_cluster_refused_total 2\n",
        "\nskein_cluster_undecryptable_total 4\n", "\nskein_cluster_exchanges_total 1\n",
        "\nskein_cluster_unsent_total 0\n", "\nskein_cluster_malformed_total 0\n",
        "\nskein_cluster_queue_bytes 0\n", NULL});
    skein_cluster_close(a.cluster);
    EXPECT_IS(skein_metrics_series(skein_shard_metrics()), series);
}

/* ---- a member that is played here, from docs/design/membership.md ---- */

static bool
admit_any(void *arg, const struct skein_identity *peer)
{
    return true;
}

static void
prove(const uint8_t *cluster_key, char role, const struct skein_public_key *prover,
      const struct skein_public_key *verifier, uint8_t out_proof[32])
{
    uint8_t text[65] = {(uint8_t)role};
    memcpy(text + 1, prover, 32);
    memcpy(text + 33, verifier, 32);
    digest_hmac_sha256(cluster_key, 32, text, sizeof text, out_proof);
}

/* It is admitted, and then claims a member list of @bytes. **Returns** the time until it is shut
 * out. */
static uint64_t
claim_list(const struct peer *peer, const uint8_t *cluster_key, uint32_t bytes)
{
    const struct skein_key key = fixture_key(9);
    const struct skein_tls_options options = {.key = &key,
                                              .admit = admit_any,
                                              .protocols = (const char *[]){"skein-discovery/1"},
                                              .protocol_count = 1};
    struct skein_stream *stream;
    struct skein_tls *tls;
    uint8_t frame[33] = {1}, proof[32];
    uint64_t begun_ns = skein_now_ns();
    EXPECT_IS(skein_tls_open_why(&tls, &options, NULL), 0);
    EXPECT_IS(skein_stream_connect(&stream, &(struct skein_endpoint){.addr = peer->self.addr}, NULL,
                                   SKEIN_NEVER),
              0);
    EXPECT_IS(skein_tls_connect(tls, &stream, NULL, NULL, SKEIN_NEVER), 0);
    prove(cluster_key, 'd', &key.public_key, &peer->self.id, frame + 1);
    prove(cluster_key, 'l', &peer->self.id, &key.public_key, proof);
    EXPECT_IS(skein_stream_write(stream, frame, sizeof frame, SKEIN_NEVER), 0);
    EXPECT_IS(skein_stream_read_all(stream, frame, sizeof frame, SKEIN_NEVER), 0);
    EXPECT(frame[0] == 1 && memcmp(frame + 1, proof, sizeof proof) == 0);
    EXPECT_IS(skein_stream_write(stream, &bytes, sizeof bytes, SKEIN_NEVER), 0);
    EXPECT(skein_stream_read(stream, frame, 1, SKEIN_NEVER) <= 0);
    skein_stream_close(stream);
    skein_tls_close(tls);
    return skein_now_ns() - begun_ns;
}

HOST_SCENARIO(formats)
{
    uint8_t cluster_key[32], packet_key[32], ping[53] = {1, [41] = 77}, sealed[1300],
                                             nonce[24] = {0};
    uint8_t plain[sizeof sealed];
    struct peer a;
    OPEN(&a, 1, .probe_ns = 60 * SECOND_NS);
    digest_hmac_sha256(PEER_SECRET, 16, "skein cluster skein", 19, cluster_key);
    digest_hmac_sha256(cluster_key, 32, "gossip", 6, packet_key);
    EXPECT(claim_list(&a, cluster_key, 0) < 20 * MS_NS);
    EXPECT(claim_list(&a, cluster_key, 16384 * GOSSIP_RECORD_BYTES_MAX + 1) < 20 * MS_NS);
    EXPECT_IN(claim_list(&a, cluster_key, 16384 * GOSSIP_RECORD_BYTES_MAX), 10 * SECOND_NS,
              11 * SECOND_NS);
    EXPECT(logged_count("refused") == 0 && a.cluster->counts.exchanges == 0);

    /* Each of many pings is answered at once, under a nonce of its own. */
    int udp =
        skein_datagram_open(&(struct skein_endpoint){.addr = skein_sim_addr(1, 0)}, NULL, NULL);
    memcpy(ping + 33, &a.self.id, 8);
    for (int i = 0; i < 1100; i++) {
        struct iovec iov = {sealed, sizeof ping + 41};
        struct skein_datagram datagram = {
            .iov = &iov, .iov_count = 1, .has_addr = true, .addr = a.self.addr};
        sealed[0] = 1;
        memcpy(sealed + 1, nonce, sizeof nonce);
        crypto_aead_xchacha20poly1305_ietf_encrypt(sealed + 25, NULL, ping, sizeof ping, sealed, 1,
                                                   NULL, nonce, packet_key);
        EXPECT_IS(skein_datagram_send(udp, &datagram, 1, SKEIN_NEVER), 1);
        iov.iov_len = sizeof sealed;
        EXPECT_IS(skein_datagram_recv(udp, &datagram, 1, skein_deadline_in(2 * MS_NS)), 1);
        EXPECT(sealed[0] == 1 && memcmp(nonce, sealed + 1, sizeof nonce) != 0);
        memcpy(nonce, sealed + 1, sizeof nonce);
        EXPECT_IS(crypto_aead_xchacha20poly1305_ietf_decrypt(plain, NULL, NULL, sealed + 25,
                                                             datagram.bytes - 25, sealed, 1, nonce,
                                                             packet_key),
                  0);
        EXPECT(plain[0] == 2 && plain[41] == 77);
    }
    skein_close(udp);

    /* Connections that have ended take no place among the 1,024. */
    for (int i = 0; i < 1100; i++)
        skein_close(skein_socket_connect(&a.self.addr, SKEIN_NEVER));
    sleep_ns(SECOND_NS);
    peer_join(&a, &a);
    EXPECT(a.cluster->outgoing_count == 0 && a.cluster->counts.unsent == 0);
    skein_cluster_close(a.cluster);
}

HOST_SCENARIO(tickets)
{
    char ticket[SKEIN_CLUSTER_TICKET_BYTES], next[SKEIN_CLUSTER_TICKET_BYTES], wrapped[256];
    const struct skein_key key = fixture_key(2);
    struct peer a, b, c;
    OPEN(&a, 1, .listen = "0.0.0.0:7301");
    EXPECT_IS(skein_cluster_invite(a.cluster, SECOND_NS, ticket), -SKEIN_EINVALID);
    /* A wildcard learns its address from its first connection. */
    OPEN(&c, 3, .listen = "0.0.0.0:7303");
    cluster_learn_address(c.cluster, &(struct skein_addr){{0xfd, [15] = 3}},
                          &(struct skein_addr){{0xfd, [15] = 1}});
    EXPECT(c.cluster->self.member.addr.ip[0] == 0); /* but it does not listen on IPv6 */
    a.self.addr = skein_sim_addr(1, 7301);
    c.self.addr = skein_sim_addr(1, 7303);
    peer_join(&c, &a);
    peer_join(&a, &c);
    EXPECT(skein_cluster_find(a.cluster, &c.self.id, &c.self) == 0 && c.self.addr.ip[12] == 10);
    EXPECT(skein_cluster_find(c.cluster, &a.self.id, &b.self) == 0 &&
           cluster_same_addr(&b.self.addr, &a.self.addr));
    skein_cluster_close(c.cluster);

    EXPECT_IS(skein_cluster_invite(a.cluster, 0, ticket), -SKEIN_EINVALID);
    EXPECT_IS(skein_cluster_invite(a.cluster, 10 * SECOND_NS, ticket), 0);
    for (int i = 2; i <= 65; i++)
        EXPECT_IS(skein_cluster_invite(a.cluster, SECOND_NS, next), i <= 64 ? 0 : -SKEIN_EAGAIN);
    sleep_ns(SECOND_NS);
    REFUSED(-SKEIN_EIDENTITY, "10.0.0.1:7301: the ticket has been used, has expired",
            .ticket = next);
    snprintf(wrapped, sizeof wrapped, "\xef\xbb\xbf%.40s\r\n %s\n", ticket, ticket + 40);
    OPEN(&b, 2, .ticket = wrapped, .key = &key);
    AWAIT(sees(&a, &b, SKEIN_CLUSTER_ALIVE), 20 * MS_NS);
    skein_cluster_close(b.cluster);

    /* Only its holder can show it again, and it is the last to give way to new ones. */
    REFUSED(-SKEIN_EIDENTITY, "used", .ticket = ticket);
    for (int i = 2; i <= 64; i++)
        EXPECT_IS(skein_cluster_invite(a.cluster, SECOND_NS, next), 0);
    EXPECT(strcmp(ticket + 80, next + 80) != 0);
    OPEN(&b, 2, .ticket = ticket, .key = &key, .data_dir = "/b");
    skein_cluster_close(b.cluster);
    EXPECT_IS(skein_cluster_invite(a.cluster, SECOND_NS, next), 0);
    REFUSED(-SKEIN_EIDENTITY, "used", .ticket = ticket, .key = &key);
    next[14] = 'B'; /* its version */
    REFUSED(-SKEIN_EINVALID, "incomplete", .ticket = next);
    skein_cluster_close(a.cluster);
    REFUSED(-ECONNREFUSED, "issuer at 10.0.0.1:7301", .ticket = ticket);
    OPEN(&b, 2, .ticket = ticket, .data_dir = "/b");
    OPEN(&c, 3, .name = "c");
    peer_join(&b, &c);
    skein_cluster_close(b.cluster);
    skein_cluster_close(c.cluster);
    store_file("/b/cluster.key", "SKC");
    REFUSED(-SKEIN_ECORRUPT, "/b/cluster.key", .ticket = ticket, .data_dir = "/b");
}

/* The probes are so rare that every change must make its own way. */
HOST_SCENARIO(news)
{
    static const char *const names[] = {"joined", "updated", "suspected", "cleared",
                                        "failed", "left",    "broadcast", "unknown"};
    struct skein_cluster_member members[3] = {[1].name = "untouched", [2].name = "untouched"};
    struct skein_cluster_event event;
    struct peer a, b;
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++)
        EXPECT(strcmp(skein_cluster_event_name((enum skein_cluster_event_kind)i), names[i]) == 0);
    OPEN(&a, 1, .probe_ns = 60 * SECOND_NS, .member_count_max = 2);
    OPEN(&b, 2, .probe_ns = 60 * SECOND_NS, .name = "b é", .zone = "z", .tags = "t",
         .witness = true);
    peer_join(&a, &b);
    event = await_event(&a, SKEIN_CLUSTER_ON_JOINED, 0);
    EXPECT(strcmp(event.member.name, "b é") == 0 && strcmp(event.member.zone, "z") == 0);
    EXPECT(event.member.witness && !a.self.witness && strcmp(event.member.tags, "t") == 0);
    EXPECT(skein_cluster_members(a.cluster, members, 1) == 2 && members[1].name[0] == 'u');
    EXPECT(skein_cluster_members(a.cluster, members, 3) == 2 && members[2].name[0] == 'u');
    sleep_ns(300 * SECOND_NS);
    uint64_t incarnation = gossip_at(b.cluster->gossip, 0)->incarnation;
    EXPECT_IS(skein_cluster_set_tags(b.cluster, fixture_text(256)), -SKEIN_EINVALID);
    EXPECT_IS(skein_cluster_set_tags(b.cluster, "t"), 0);
    EXPECT_IS(gossip_at(b.cluster->gossip, 0)->incarnation, incarnation);
    EXPECT_IS(skein_cluster_set_tags(b.cluster, " gpu , role=worker,,x"), 0);
    event = await_event(&a, SKEIN_CLUSTER_ON_UPDATED, 2 * MS_NS);
    static const char *const tags[] = {"gpu", "role",      "role=worker", "x", "",
                                       "gp",  "role=work", "worker",      "xx"};
    for (size_t i = 0; i < BASE_COUNT_OF(tags); i++)
        EXPECT_IS(skein_cluster_has_tag(&event.member, tags[i]), i < 4);
    sleep_ns(300 * SECOND_NS);
    EXPECT_IS(skein_cluster_broadcast(b.cluster, fixture_text(513), 513), -SKEIN_ETOOBIG);
    EXPECT_IS(skein_cluster_broadcast(b.cluster, fixture_text(512), 512), 0);
    event = await_event(&a, SKEIN_CLUSTER_ON_BROADCAST, 2 * MS_NS);
    EXPECT(event.count == 512 && event.data[511] == 'x' && event.member.zone[0] == 'z');
    /* Of a sender that this node does not know, there is only the id. */
    const struct skein_public_key stranger = fixture_key(9).public_key;
    cluster_on_broadcast(a.cluster, &stranger, bytes_borrow("x", 1));
    event = await_event(&a, SKEIN_CLUSTER_ON_BROADCAST, 0);
    EXPECT(skein_public_key_equal(&event.member.id, &stranger) && !event.member.zone[0]);
    skein_cluster_close(b.cluster);
    (void)await_event(&a, SKEIN_CLUSTER_ON_LEFT, 2 * MS_NS);
    EXPECT_IS(skein_cluster_event_next(a.cluster, &event, 0), -SKEIN_ETIMEDOUT);
    skein_cluster_close(a.cluster);
}

/* ---- discovery ---- */

/* A member that gossip finds to have another view is called at once, and once. */
HOST_SCENARIO(divergence)
{
    struct peer peers[2];
    OPEN(&peers[0], 1, 0);
    OPEN(&peers[1], 2, 0);
    const struct skein_addr addr = skein_sim_addr(1, 7303);
    int listener = skein_socket_listen(&addr, 8);
    sleep_ns(skein_random() % SECOND_NS);
    discovery_exchange_soon(peers[0].cluster->discovery, &addr);
    int handle = skein_socket_accept(listener, NULL, skein_deadline_in(5 * MS_NS));
    EXPECT(handle >= 0);
    skein_close(handle);
    EXPECT_IS(skein_socket_accept(listener, NULL, skein_deadline_in(5 * SECOND_NS)),
              -SKEIN_ETIMEDOUT);
    skein_close(listener);
    peers[0].cluster->gossip->options.handler.on_diverged(peers[0].cluster, &peers[1].self.addr);
    AWAIT(sees(&peers[0], &peers[1], SKEIN_CLUSTER_ALIVE), 20 * MS_NS);
    close_all(peers, 2);
}

/* A node that restarts without any peer's address learns the members from those that probe it. */
HOST_SCENARIO(restart_without_peers)
{
    const struct skein_key key = fixture_key(1);
    struct skein_cluster_event event;
    struct peer peers[4];
    OPEN(&peers[0], 1, .key = &key);
    for (uint32_t i = 1; i < 4; i++) {
        OPEN(&peers[i], i + 1, 0);
        peer_join(&peers[i], &peers[0]);
    }
    sleep_ns(10 * SECOND_NS);
    /* It says no farewell, as in a crash, because it believes that it is alone. */
    struct gossip *gossip = peers[0].cluster->gossip;
    for (uint32_t i = 1; i < 4; i++)
        report_set(gossip, gossip->nodes[i], GOSSIP_LEFT, 1, skein_now_ns());
    skein_cluster_close(peers[0].cluster);
    OPEN(&peers[0], 1, .key = &key, .listen = skein_random() % 2 ? "0.0.0.0:7301" : NULL);
    for (uint32_t i = 1; i < 4; i++) {
        AWAIT(sees(&peers[0], &peers[i], SKEIN_CLUSTER_ALIVE), 3 * SECOND_NS);
        while (skein_cluster_event_next(peers[i].cluster, &event, 0) == 0)
            EXPECT(!net_addr_is_unspecified(&event.member.addr));
    }
    close_all(peers, 4);
}

/* It needs neither a source nor a data directory, and the last peer to go need not return. */
HOST_SCENARIO(former_peers)
{
    struct peer peers[3];
    for (uint32_t i = 0; i < 3; i++) {
        OPEN(&peers[i], i + 1, .forget_ns = SECOND_NS);
        peer_join(&peers[i], &peers[0]);
    }
    for (uint32_t i = 1; i < 3; i++) {
        skein_cluster_close(peers[i].cluster);
        sleep_ns(30 * SECOND_NS);
    }
    EXPECT_IS(skein_cluster_members(peers[0].cluster, NULL, 0), 1);
    OPEN(&peers[1], 2, 0);
    AWAIT(sees(&peers[0], &peers[1], SKEIN_CLUSTER_ALIVE), 3 * SECOND_NS);
    close_all(peers, 2);
}

/* Of two nodes with one key the later stops, whether they meet directly or through a third. */
HOST_SCENARIO(twins)
{
    static const char warning[] = "warn cluster \"another node has this node's key\"";
    const struct skein_key key = fixture_key(1);
    struct peer peers[3];
    struct skein_cluster_member member;
    for (int met = 0; met < 2; met++) {
        forget_log();
        OPEN(&peers[0], 1, 0);
        OPEN(&peers[1], 4, .key = &key);
        peer_join(&peers[1], &peers[0]);
        skein_cluster_close(peers[1].cluster);
        OPEN(&peers[1], 2, .key = &key);
        peer_join(&peers[1], &peers[0]);
        peer_join(&peers[1], &peers[1]);
        sleep_ns(20 * SECOND_NS);
        EXPECT_IS(logged_count(warning), 0);
        OPEN(&peers[2], 3, .key = &key);
        EXPECT_IS(skein_cluster_join(peers[2].cluster, &peers[met].self.addr, SKEIN_NEVER),
                  met ? -SKEIN_EBUSY : 0);
        sleep_ns(30 * SECOND_NS);
        EXPECT_IS(logged_count(warning), 1);
        EXPECT_IS(logged_count("error cluster \"stopping, because an older node"), 1);
        EXPECT_IS(skein_cluster_send(peers[2].cluster, &key.public_key, "x", 1, NULL, NULL, 0),
                  -SKEIN_EBUSY);
        EXPECT_IS(skein_cluster_broadcast(peers[1].cluster, "x", 1), 0);
        EXPECT_IS(skein_cluster_find(peers[0].cluster, &key.public_key, &member), 0);
        EXPECT(member.state == SKEIN_CLUSTER_ALIVE && member.addr.port == 7302);
        close_all(peers, 3);
    }
}

struct source {
    uint32_t first, count, listed_count, call_count;
    int rc;
};

static int
find(void *arg, struct skein_cluster_found *out_found, uint64_t deadline_ns)
{
    struct source *source = arg;
    EXPECT(out_found->count == 0 && out_found->listed_count == 0);
    source->call_count++;
    out_found->listed_count = source->listed_count;
    for (; out_found->count < source->count; out_found->count++)
        out_found->addrs[out_found->count] =
            skein_sim_addr(1, (uint16_t)(7300 + source->first + out_found->count));
    return source->rc;
}

HOST_SCENARIO(discovery)
{
    struct source source = {.first = 2, .count = 3, .rc = -EIO};
    struct peer peers[4], *a = &peers[0];
    OPEN(&peers[1], 2, .name = "b");
    OPEN(&peers[2], 3, .cluster_name = "other");
    OPEN(a, 1, .find = find, .arg = &source, .data_dir = "/a");
    sleep_ns(10 * SECOND_NS);
    EXPECT_IN(source.call_count, 7, 21); /* about once a second while it is alone */
    EXPECT_IS(logged_count("\"a discovery source does not answer\" name=\"the program's source\""),
              1);
    EXPECT(skein_cluster_members(a->cluster, NULL, 0) == 1 &&
           !discovery_has_looked(a->cluster->discovery));
    source.rc = 0;
    AWAIT(sees(a, &peers[1], SKEIN_CLUSTER_ALIVE), 2 * SECOND_NS);
    sleep_ns(40 * SECOND_NS);
    EXPECT_IS(logged_count("\"a discovery source does not answer\" name=\"the program's source\""),
              1);
    source.call_count = 0;
    uint64_t writes = sim_disk_stats(fixture_host()->disk)->writes;
    sleep_ns(60 * SECOND_NS);
    EXPECT_IN(source.call_count, 4, 13);
    EXPECT(a->cluster->counts.exchanges == 1 && discovery_has_looked(a->cluster->discovery));
    EXPECT_IS(sim_disk_stats(fixture_host()->disk)->writes, writes);
    EXPECT_IS(
        logged_count(
            "warn cluster \"cannot join a node\" addr=10.0.0.1:7303 why=\"it has another secret"),
        1);
    EXPECT_IS(logged_count("info cluster \"cannot join a node\" addr=10.0.0.1:7304"), 1);
    OPEN(&peers[3], 4, .name = "d");
    AWAIT(sees(&peers[1], &peers[3], SKEIN_CLUSTER_ALIVE), 16 * SECOND_NS);
    sleep_ns(SECOND_NS);

    /* A restarted node needs no source while any of its peers is there. */
    skein_cluster_close(a->cluster);
    skein_cluster_close(peers[1].cluster);
    OPEN(a, 5, .data_dir = "/a");
    AWAIT(sees(a, &peers[3], SKEIN_CLUSTER_ALIVE), 20 * MS_NS);
    peers[1].cluster = NULL;
    close_all(peers, 4);
}

/* A seed's address may pass to a new node while the node that answered there lives elsewhere. */
HOST_SCENARIO(reused_seed_address)
{
    struct source source = {.first = 2, .count = 1};
    struct peer peers[3], *a = &peers[0], *moved = &peers[1], *heir = &peers[2];
    OPEN(moved, 2, .data_dir = "/b");
    OPEN(a, 1, .find = find, .arg = &source);
    sleep_ns(60 * SECOND_NS);
    skein_cluster_close(moved->cluster);
    OPEN(moved, 3, .data_dir = "/b");
    peer_join(moved, a);
    OPEN(heir, 2, 0);
    AWAIT(sees(a, heir, SKEIN_CLUSTER_ALIVE), 11 * SECOND_NS);
    close_all(peers, 3);
}

/* An address that a member does not announce is checked again, without a list of members. */
HOST_SCENARIO(unannounced_seed_address)
{
    struct source source = {.first = 2, .count = 1};
    struct peer peers[2];
    OPEN(&peers[1], 2, .listen = "0.0.0.0:7302", .advertise = "127.0.0.1:7302");
    OPEN(&peers[0], 1, .find = find, .arg = &source);
    sleep_ns(200 * SECOND_NS);
    EXPECT(sees(&peers[0], &peers[1], SKEIN_CLUSTER_ALIVE));
    EXPECT(peers[0].cluster->counts.exchanges == 1 && peers[1].cluster->counts.exchanges == 1);
    EXPECT_IS(logged_count("cannot join a node"), 0);
    close_all(peers, 2);
}

static void
expect_list(const char *discover, struct source *source, uint32_t wanted, uint32_t own_count)
{
    struct peer a;
    uint32_t count;
    OPEN(&a, 1, .discover = discover, .find = source ? find : NULL, .arg = source);
    AWAIT(discovery_has_looked(a.cluster->discovery), 20 * SECOND_NS);
    for (int round = 0; round < 2; round++) {
        EXPECT(discovery_listed_count(a.cluster->discovery, &count));
        EXPECT_IS(count, wanted);
        EXPECT_IS(discovery_count_for(a.cluster->discovery, &a.self.id), own_count);
        sleep_ns(2 * SECOND_NS);
    }
    skein_cluster_close(a.cluster);
}

/* Founding counts the entries of the list, each once, also if they have no address. */
HOST_SCENARIO(lists)
{
    static const char hosts[] = "10.0.0.1 one\n10.0.0.1 both\n10.0.0.2 both\n::1 six\n";
    struct peer a;
    EXPECT_IS(skein_file_mkdir("/etc", 0700), 0);
    EXPECT_IS(skein_file_store("/etc/hosts", hosts, sizeof hosts - 1, 0600), 0);
    expect_list("seeds:one,10.0.0.1:7301,one:7302,absent", NULL, 3, 1);
    expect_list("dns:both;dns:six:9", NULL, 3, 1);
    expect_list("seeds:one,one:7302", &(struct source){2, 3, 5}, 6, 1);
    expect_list("seeds:one,one:7302", &(struct source){1, 3, 0}, 2, 1);
    expect_list(NULL, &(struct source){1, 64, 0}, 0, 0);
    EXPECT_IS(logged_count("name=\"absent\" why=\"the name servers"), 1); /* as a seed */
    forget_log();
    OPEN(&a, 1, .discover = "seeds:one;dns:absent;dns:one", .expect_count = 1, .data_dir = "/a");
    sleep_ns(30 * SECOND_NS);
    EXPECT(logged_count("not answer\" name=\"absent\"") == 1 && !a.cluster->self.formed);
    skein_cluster_close(a.cluster);
}

HOST_SCENARIO(source_texts)
{
    static const char *const bad[][2] = {
        {" ; ", "names no source"},  {"db-1:7301", "\"db-1:7301\": write"},
        {"dns:", "write"},           {"dns:;mdns", "write"},
        {"mdns:x", "write"},         {"seeds:a:0", "\"a:0\": the port"},
        {"seeds:a:65536", "port"},   {"seeds:a:+1", "port"},
        {"seeds:a:1x", "port"},      {"seeds:::1", "brackets"},
        {"seeds:[x]:1", "IPv6"},     {"seeds:[::1]1", "IPv6"},
        {"seeds:a,,b", "host name"}, {"dns:a b;mdns", "host name"},
        {"srv:_a._udp.b:1", "SRV"},  {"dns:_a._udp.b:1", "SRV"}};
    static struct sources sources;
    char why[SKEIN_WHY_BYTES_MAX], text[400] = "seeds:";
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++)
        EXPECT(sources_parse(bad[i][0], &sources, why) == -SKEIN_EINVALID &&
               strstr(why, bad[i][1]));
    EXPECT_IS(sources_parse(" mdns ;seeds:a:01, [::1]:65535 ,b:9,;srv:c;dns:d\r\n", &sources, why),
              0);
    EXPECT(sources.mdns && sources.count == 5 && strcmp(sources.items[1].host, "::1") == 0);
    EXPECT(sources.items[0].port == 1 && sources.items[1].port == 65535 &&
           sources.items[4].port == 0);
    EXPECT(sources.items[3].kind == SOURCE_SRV && sources.items[4].kind == SOURCE_DNS);
    for (size_t count = 1; count <= 65; count++) {
        memcpy(text + 4 + 2 * count, "a,", 3);
        EXPECT_IS(sources_parse(text, &sources, why) == 0, count <= 64);
    }
    EXPECT(strstr(why, "more than 64") && !sources.mdns);
    memcpy(text + 6, fixture_text(300), 301);
    EXPECT(sources_parse(text, &sources, why) < 0 && strstr(why, "too long") && strlen(why) < 150);
}

/* ---- founders ---- */

static void
open_founder(struct peer *peers, uint32_t i, uint32_t expect_count, struct source *source)
{
    const char dir[] = {'/', (char)('a' + i), '\0'};
    OPEN(&peers[i], i + 1, .expect_count = expect_count, .data_dir = dir, .find = find,
         .arg = source, .forget_ns = 1000 * SECOND_NS);
}

static void
expect_waiting(const struct peer *peer, const char *why)
{
    struct skein_cluster_founders founders;
    sleep_ns(3 * SECOND_NS);
    forget_log();
    EXPECT_IS(skein_cluster_founders(peer->cluster, &founders, skein_deadline_in(11 * SECOND_NS)),
              -SKEIN_ETIMEDOUT);
    EXPECT_IN(logged_count(why), 1, 8); /* each node says it every 10 s */
}

HOST_SCENARIO(founders)
{
    struct source source = {.first = 1, .count = 3, .listed_count = 3};
    struct skein_cluster_founders first, other;
    struct peer peers[5];
    open_founder(peers, 0, 3, &source);
    open_founder(peers, 1, 3, &source);
    open_founder(peers, 3, 0, &source);
    expect_waiting(peers, "found=2 expected=3 listed=3 why=\"fewer nodes");
    open_founder(peers, 2, 2, &source);
    expect_waiting(peers, "different numbers");
    source.listed_count = 6;
    sleep_ns(2 * SECOND_NS);
    skein_cluster_close(peers[2].cluster);
    open_founder(peers, 2, 3, &source);
    expect_waiting(peers, "too many of the listed addresses do not answer");
    source.rc = -EIO;
    expect_waiting(peers, "discovery has not answered");
    source = (struct source){.first = 1, .count = 3, .listed_count = 3};
    forget_log();
    EXPECT_IS(skein_cluster_founders(peers[0].cluster, &first, skein_deadline_in(10 * SECOND_NS)),
              0);
    for (uint32_t i = 1; i < 4; i++) {
        EXPECT_IS(skein_cluster_founders(peers[i].cluster, &other,
                                         skein_deadline_in(i < 3 ? 50 * MS_NS : 3 * SECOND_NS)),
                  0);
        EXPECT(other.id == first.id && other.count == 3);
    }
    for (uint32_t i = 0; i < 3; i++)
        EXPECT(!skein_public_key_equal(&first.keys[i], &peers[3].self.id));
    EXPECT(logged_count("founders chosen") == 4 && logged_count("count=3") == 4);
    close_all(peers, 4);
    open_founder(peers, 3, 0, &source);
    EXPECT(skein_cluster_founders(peers[3].cluster, &other, 0) == 0 && other.id == first.id);

    /* A node that has only seen a member of that cluster founds none. */
    source = (struct source){0};
    open_founder(peers, 4, 1, &source);
    sleep_ns(300 * MS_NS);
    peer_join(&peers[4], &peers[3]);
    skein_cluster_close(peers[3].cluster);
    if (skein_cluster_founders(peers[4].cluster, &other, skein_deadline_in(SECOND_NS)) == 0)
        EXPECT(other.id == first.id);
    else
        expect_waiting(&peers[4], "a cluster exists already");
    skein_cluster_close(peers[4].cluster);

    uint64_t begun_ns = skein_now_ns();
    open_founder(peers, 0, 1, &source);
    skein_cluster_close(peers[0].cluster);
    EXPECT_IS(skein_file_remove_tree("/a"), 0);
    open_founder(peers, 0, 1, &source);
    EXPECT_IS(skein_cluster_founders(peers[0].cluster, &other, SKEIN_NEVER), 0);
    EXPECT_IN(skein_now_ns() - begun_ns, 1500 * MS_NS, 2500 * MS_NS); /* the view must settle */
    skein_cluster_close(peers[0].cluster);

    /* In a list of twice the expected length, all must answer, even those that do not vote. */
    EXPECT(skein_file_remove_tree("/a") == 0 && skein_file_remove_tree("/b") == 0 &&
           skein_file_remove_tree("/c") == 0);
    source = (struct source){.first = 1, .count = 3, .listed_count = 3};
    open_founder(peers, 0, 1, &source);
    open_founder(peers, 1, 1, &source);
    expect_waiting(peers, "too many of the listed addresses do not answer");
    open_founder(peers, 2, 0, &source);
    EXPECT_IS(skein_cluster_founders(peers[0].cluster, &other, skein_deadline_in(10 * SECOND_NS)),
              0);
    close_all(peers, 3);
}

/* An attempt stores four votes one after another, which takes longer than the first timeouts. */
HOST_SCENARIO(slow_votes)
{
    struct source source = {.first = 1, .count = 3, .listed_count = 3};
    struct skein_cluster_founders chosen[3];
    struct peer peers[3];
    fixture_delay(BACKEND_RENAME, "founders", 1000 + skein_random() % 1500);
    for (uint32_t i = 0; i < 3; i++)
        open_founder(peers, i, 3, &source);
    uint64_t deadline_ns = skein_deadline_in(180 * SECOND_NS);
    for (uint32_t i = 0; i < 3; i++) {
        EXPECT_IS(skein_cluster_founders(peers[i].cluster, &chosen[i], deadline_ns), 0);
        EXPECT(chosen[i].id == chosen[0].id);
    }
    close_all(peers, 3);
}

static int
fail_renames(void *owner, const struct backend_op *op)
{
    return op->kind == BACKEND_RENAME ? -EIO : 0;
}

/* A vote that cannot be stored founds nothing. It is tried again, but not in a loop. */
HOST_SCENARIO(unstored_votes)
{
    struct skein_cluster_founders chosen;
    struct peer a;
    OPEN(&a, 1, .expect_count = 1, .data_dir = "/a");
    sim_disk_faults(fixture_host()->disk)->intercept = fail_renames;
    EXPECT_IS(skein_cluster_founders(a.cluster, &chosen, skein_deadline_in(10 * SECOND_NS)),
              -SKEIN_ETIMEDOUT);
    EXPECT_IN(logged_count("cannot store the vote"), 2, 10);
    sim_disk_faults(fixture_host()->disk)->intercept = NULL;
    EXPECT_IS(skein_cluster_founders(a.cluster, &chosen, skein_deadline_in(5 * SECOND_NS)), 0);
    skein_cluster_close(a.cluster);
}
