/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: skein/cluster.h on real loopback sockets: admission, events, tags, limits and the outbox.
 */
#include <errno.h>

#include "skein/cluster.h"
#include "skein/file.h"
#include "skein/net.h"
#include "skein/runtime.h"
#include "tests/cluster/cases.h"
#include "tests/support/msg_fixture.h"

#define SECRET "sixteen bytes or more"

struct peer {
    struct skein_cluster *cluster;
    struct skein_cluster_member self;
    char received[64];
    uint32_t outcome_count;
    int outcome;
};

static char dir[] = "/tmp/skein-cluster-XXXXXX";
static char why[SKEIN_WHY_BYTES_MAX];

static int
on_message(void *arg, const struct skein_cluster_message *message)
{
    strncat(((struct peer *)arg)->received, message->data, 1);
    return 0;
}

static void
on_outcome(void *arg, uint64_t id, const struct skein_public_key *to, int status)
{
    ((struct peer *)arg)->outcome_count++;
    ((struct peer *)arg)->outcome = status;
}

static int
try_open(struct peer *peer, struct skein_cluster_options options)
{
    *peer = (struct peer){0};
    options.secret = options.secret || options.ticket ? options.secret : SECRET;
    options.listen = options.listen ? options.listen : "127.0.0.1:0";
    options.on_outcome = on_outcome;
    options.arg = peer;
    int rc = skein_gossip_cluster_open(&peer->cluster, &options, why);
    if (rc == 0)
        MUST(skein_cluster_members(peer->cluster, &peer->self, 1) >= 1);
    return rc;
}

#define OPEN(peer, ...) try_open(peer, (struct skein_cluster_options){__VA_ARGS__})

static int
join(struct peer *peer, const struct peer *other)
{
    return skein_cluster_join(peer->cluster, &other->self.addr, msg_test_soon());
}

static struct skein_cluster_event
await(struct peer *peer, enum skein_cluster_event_kind kind)
{
    struct skein_cluster_event event;
    do
        MUST_BE(skein_cluster_event_next(peer->cluster, &event, msg_test_soon()), 0);
    while (event.kind != kind);
    return event;
}

static void
bad_options(void)
{
    struct peer a, b;
    char listen[SKEIN_ENDPOINT_TEXT_BYTES];
    MUST(OPEN(&a, .secret = "short") == -SKEIN_EINVALID && strstr(why, "16 bytes"));
    MUST(OPEN(&a, .ticket = "skein-cluster-AAAA") == -SKEIN_EINVALID && strstr(why, "incomplete"));
    MUST(OPEN(&a, .zone = "a\nb") == -SKEIN_EINVALID && strstr(why, "zone"));
    MUST(OPEN(&a, .expect_count = 3) == -SKEIN_EINVALID && strstr(why, "data_dir"));
    MUST(OPEN(&a, .advertise = "0.0.0.0:1") == -SKEIN_EINVALID && strstr(why, "advertise"));
    MUST(OPEN(&a, .discover = "nowhere") == -SKEIN_EINVALID && strstr(why, "seeds:"));
    MUST_BE(OPEN(&a, .data_dir = dir), 0);
    MUST_BE(OPEN(&b, .data_dir = dir), -SKEIN_EBUSY);
    skein_net_format(&(struct skein_endpoint){.addr = a.self.addr}, listen);
    MUST_BE(OPEN(&b, .listen = listen), -EADDRINUSE);
    skein_cluster_close(a.cluster);
}

static void
admission(void)
{
    struct peer a, b, c;
    char ticket[SKEIN_CLUSTER_TICKET_BYTES], wrapped[2 * SKEIN_CLUSTER_TICKET_BYTES];
    MUST_BE(OPEN(&a, .name = "a"), 0);
    MUST_BE(OPEN(&b, .secret = SECRET "!"), 0);
    MUST_BE(OPEN(&c, .cluster_name = "other"), 0);
    MUST(join(&b, &a) == -SKEIN_EIDENTITY && join(&a, &c) == -SKEIN_EIDENTITY);
    MUST_BE(skein_cluster_members(a.cluster, NULL, 0), 1);
    skein_cluster_close(b.cluster);
    skein_cluster_close(c.cluster);

    MUST_BE(skein_cluster_invite(a.cluster, 1, ticket), 0);
    MUST_BE(OPEN(&b, .ticket = ticket), -SKEIN_EIDENTITY);
    MUST_BE(skein_cluster_invite(a.cluster, SKEIN_NEVER, ticket), 0);
    snprintf(wrapped, sizeof wrapped, "\xef\xbb\xbf%.40s\r\n %s\n", ticket, ticket + 40);
    MUST_BE(OPEN(&b, .ticket = wrapped, .data_dir = dir, .zone = "z"), 0);
    MUST(strcmp(await(&a, SKEIN_CLUSTER_ON_JOINED).member.zone, "z") == 0);
    MUST(strcmp(await(&b, SKEIN_CLUSTER_ON_JOINED).member.name, "a") == 0);
    MUST_BE(OPEN(&c, .ticket = ticket), -SKEIN_EIDENTITY);

    MUST_BE(skein_cluster_set_tags(b.cluster, "gpu, role=worker"), 0);
    struct skein_cluster_member member = await(&a, SKEIN_CLUSTER_ON_UPDATED).member;
    MUST(skein_cluster_has_tag(&member, "gpu") && skein_cluster_has_tag(&member, "role"));
    MUST(!skein_cluster_has_tag(&member, "role=work") && !skein_cluster_has_tag(&member, ""));
    MUST_BE(skein_cluster_broadcast(b.cluster, "hi", 513), -SKEIN_ETOOBIG);
    MUST_BE(skein_cluster_broadcast(b.cluster, "hi", 2), 0);
    MUST_BE(await(&a, SKEIN_CLUSTER_ON_BROADCAST).count, 2);
    skein_cluster_close(b.cluster);
    await(&a, SKEIN_CLUSTER_ON_LEFT);

    /* The holder has stored what the ticket gave it, and does not need the issuer again. */
    skein_cluster_close(a.cluster);
    MUST_BE(OPEN(&b, .ticket = ticket, .data_dir = dir), 0);
    MUST_BE(OPEN(&c, .name = "c"), 0);
    MUST_BE(join(&b, &c), 0);
    skein_cluster_close(b.cluster);
    skein_cluster_close(c.cluster);
}

static void
messages(void)
{
    static char large[SKEIN_CLUSTER_MESSAGE_BYTES_MAX + 1] = "L";
    struct skein_cluster_send_options one = {.any_one = true}, durable = {.durable = true};
    struct peer a, b, deaf;
    MUST_BE(OPEN(&a, .tags = "w", .on_message = on_message), 0);
    MUST_BE(OPEN(&b, .tags = "w", .on_message = on_message), 0);
    MUST_BE(OPEN(&deaf, .name = "deaf"), 0);
    MUST_BE(skein_cluster_send(a.cluster, &b.self.id, "x", 1, NULL, NULL, 0), -SKEIN_ENOTFOUND);
    MUST(join(&a, &b) == 0 && join(&a, &deaf) == 0);
    MUST_BE(skein_cluster_send(a.cluster, &b.self.id, "x", 1, &durable, NULL, 0), -SKEIN_EINVALID);
    MUST_BE(skein_cluster_send(a.cluster, &b.self.id, large, sizeof large, NULL, NULL, 0),
            -SKEIN_ETOOBIG);
    MUST_BE(skein_cluster_send_tag(a.cluster, "v", "x", 1, NULL, NULL, 0), -SKEIN_ENOTFOUND);
    MUST_BE(skein_cluster_send_tag(a.cluster, "w", large, sizeof large - 1, NULL, NULL, 0), 2);
    MUST_BE(skein_cluster_send_tag(a.cluster, "w", "1", 1, &one, NULL, 0), 1);
    MUST_BE(skein_cluster_flush(a.cluster, msg_test_soon()), 0);
    MUST(a.received[0] == 'L' && b.received[0] == 'L' && a.received[1] + b.received[1] == '1');
    MUST(a.outcome_count == 3 && a.outcome == 0);
    MUST_BE(skein_cluster_send(a.cluster, &deaf.self.id, "x", 1, NULL, NULL, 0), 0);
    MUST_BE(skein_cluster_flush(a.cluster, msg_test_soon()), 0);
    MUST_BE(a.outcome, -SKEIN_EREFUSED);
    skein_cluster_close(a.cluster);
    skein_cluster_close(b.cluster);
    skein_cluster_close(deaf.cluster);
}

static void
a_dead_addressee(void)
{
    struct skein_cluster_send_options brief = {.timeout_ns = 1},
                                      durable = {SKEIN_CLUSTER_ORDERED, true, false, SKEIN_NEVER};
    struct peer a, b;
    struct skein_key key;
    MUST_BE(skein_key_generate(&key), 0);
    MUST_BE(OPEN(&a, .data_dir = dir, .queue_bytes_max = 1600), 0);
    MUST_BE(OPEN(&b, .key = &key), 0);
    MUST_BE(join(&a, &b), 0);
    skein_cluster_close(b.cluster);
    MUST_BE(skein_cluster_send(a.cluster, &key.public_key, "x", 1, &brief, NULL, 0), 0);
    MUST_BE(skein_cluster_flush(a.cluster, msg_test_soon()), 0);
    MUST_BE(a.outcome, -SKEIN_ETIMEDOUT);
    MUST_BE(skein_cluster_send(a.cluster, &key.public_key, "1", 1, &durable, NULL, 0), 0);
    MUST_BE(skein_cluster_send(a.cluster, &key.public_key, "x", 1, NULL, NULL, 0), 0);
    MUST_BE(skein_cluster_send(a.cluster, &key.public_key, "2", 1, &durable, NULL, 0), 0);
    MUST_BE(skein_cluster_send(a.cluster, &key.public_key, "y", 1, NULL, NULL, 0),
            -SKEIN_ETIMEDOUT);
    skein_cluster_close(a.cluster);
    MUST(a.outcome_count == 2 && a.outcome == -SKEIN_ECLOSED);

    MUST_BE(OPEN(&a, .data_dir = dir), 0);
    MUST_BE(OPEN(&b, .key = &key, .on_message = on_message), 0);
    MUST_BE(join(&b, &a), 0);
    MUST_BE(skein_cluster_flush(a.cluster, msg_test_soon()), 0);
    MUST(strcmp(b.received, "12") == 0);
    skein_cluster_close(a.cluster);
    skein_cluster_close(b.cluster);
    MUST_BE(OPEN(&a, .data_dir = dir), 0);
    MUST_BE(skein_cluster_flush(a.cluster, 0), 0);
    skein_cluster_close(a.cluster);
}

static void
a_damaged_vote(void)
{
    char path[64];
    struct peer a;
    snprintf(path, sizeof path, "%s/founders", dir);
    MUST_BE(skein_file_store(path, "SKC\1 damaged", 12, 0600), 0);
    MUST(OPEN(&a, .data_dir = dir) == -SKEIN_ECORRUPT && strstr(why, path));
}

static int
run_all(void *arg)
{
    bad_options();
    admission();
    messages();
    a_dead_addressee();
    a_damaged_vote();
    return skein_file_remove_tree(dir);
}

static void
test_nodes_on_loopback(void **state)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    int result;
    options.shard_count = 1;
    assert_non_null(mkdtemp(dir));
    assert_int_equal(skein_runtime_run(&options, run_all, NULL, &result, why), 0);
    assert_int_equal(result, 0);
}

int
node_cases(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_nodes_on_loopback)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
