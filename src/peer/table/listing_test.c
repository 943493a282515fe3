/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: each scope admits only the nodes and keys of its own list, a rotation is accepted only
 * while the key that endorsed it is listed, and a dial finds a node that has moved. */
#include "peer/table.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "peer/table/entry.h"
#include "tests/support/disk_fixture.h"

#define SELF 1
#define NO_CREDENTIAL ((struct bytes){0})

static struct peer_table *table;

static struct skein_key
key_of(uint8_t number)
{
    const uint8_t seed[SKEIN_KEY_SEED_BYTES] = {number};
    struct skein_key key;
    assert_int_equal(skein_key_from_seed(&key, seed), 0);
    return key;
}

static struct replica_peer
peer_of(uint32_t node, uint16_t port, uint8_t key)
{
    struct replica_peer peer = {.node = node, .addr.port = port};
    if (key != 0)
        peer.key = key_of(key).public_key;
    return peer;
}

static void
set_member(uint32_t node, uint16_t port, uint8_t key)
{
    const struct replica_peer peer = peer_of(node, port, key);
    peer_table_set_member(table, &peer);
}

static void
give(uint32_t node, uint16_t port, uint8_t key)
{
    const struct replica_peer peer = peer_of(node, port, key);
    peer_table_give(table, &peer);
}

/* A node with the port 0 has been removed. */
static const struct replica_peer *
node_at(const void *list, uint32_t index, bool *out_is_removed)
{
    const struct replica_peer *peer = (const struct replica_peer *)list + index;
    *out_is_removed = peer->addr.port == 0;
    return peer;
}

static void
set_cluster(uint32_t epoch, struct replica_peer first, struct replica_peer second)
{
    const struct replica_peer list[] = {first, second};
    peer_table_set_cluster(table, &(struct peer_cluster){epoch, 2, node_at, list});
}

static bool
admits(enum peer_scope scope, uint32_t node, uint8_t key, struct bytes credential)
{
    const struct skein_key proved = key_of(key);
    return peer_table_admits(table, scope, node, &proved.public_key, credential);
}

static bool
knows(uint8_t key)
{
    const struct skein_key proved = key_of(key);
    return peer_table_knows_key(table, &proved.public_key);
}

static struct peer_route
route(enum peer_scope scope, uint32_t node, uint32_t failure_count)
{
    struct peer_route found;
    assert_true(peer_table_route(table, scope, node, failure_count, &found));
    return found;
}

static bool
dials_key(enum peer_scope scope, uint32_t node, uint8_t key)
{
    const struct peer_route found = route(scope, node, 0);
    const struct skein_key expected = key_of(key);
    return skein_public_key_equal(&found.peer.key, &expected.public_key);
}

static void
scopes_keep_their_lists(void)
{
    set_member(2, 7002, 2);
    give(5, 7005, 5);
    assert_true(admits(PEER_CLUSTER, 2, 2, NO_CREDENTIAL));
    assert_false(admits(PEER_MEMBERS, 2, 3, NO_CREDENTIAL) ||
                 admits(PEER_MEMBERS, 3, 2, NO_CREDENTIAL));
    assert_false(knows(5));

    uint32_t version = peer_table_version(table);
    set_cluster(2, peer_of(3, 7003, 3), peer_of(4, 0, 4));
    assert_int_not_equal(peer_table_version(table), version);
    assert_true(admits(PEER_CLUSTER, 3, 3, NO_CREDENTIAL) && knows(2) && knows(3));
    assert_false(admits(PEER_MEMBERS, 3, 3, NO_CREDENTIAL) ||
                 admits(PEER_CLUSTER, 2, 2, NO_CREDENTIAL));

    /* A seed counts only while seeds are in use, and never once it has been removed. */
    give(4, 7004, 4);
    peer_table_use_seeds(table, true);
    assert_true(knows(5));
    assert_false(knows(4));
    peer_table_use_seeds(table, false);
    assert_false(knows(5));

    /* A shard that lags cannot bring an older list back. */
    set_cluster(3, peer_of(2, 7002, 2), peer_of(6, 7006, 6));
    set_cluster(2, peer_of(3, 7003, 3), peer_of(4, 0, 4));
    assert_false(knows(3));
    assert_true(knows(6));
    peer_table_drop_member(table, 2);
    peer_table_set_cluster(table, &(struct peer_cluster){0});
    assert_false(knows(2) || knows(6));
}

static void
keys_wait_for_both_listings(void)
{
    set_cluster(1, peer_of(SELF, 7001, 0), peer_of(2, 7002, 2));
    assert_false(route(PEER_CLUSTER, 2, 0).is_keyed);
    set_cluster(2, peer_of(SELF, 7001, 1), peer_of(2, 7002, 0));
    assert_false(route(PEER_CLUSTER, 2, 0).is_keyed);
    assert_false(
        peer_table_admits(table, PEER_CLUSTER, 2, &(struct skein_public_key){{0}}, NO_CREDENTIAL));
    set_cluster(3, peer_of(SELF, 7001, 1), peer_of(2, 7002, 2));
    assert_true(route(PEER_CLUSTER, 2, 0).is_keyed);
}

static void
a_successor_lasts_as_long_as_its_endorser(void)
{
    const struct skein_key previous = key_of(2), key = key_of(12);
    struct link_secure *secure =
        link_secure_open(&(struct link_tcp_options){.key = &key, .previous_key = &previous});
    struct wire_writer out = {0};
    assert_true(rotation_put_credential(link_secure_keys(secure), "test", 2, &out));
    const struct bytes credential = bytes_borrow(out.data, out.count);
    set_member(2, 7002, 2);
    set_member(3, 7003, 2);
    set_cluster(1, peer_of(SELF, 7001, 1), peer_of(2, 7002, 2));
    assert_false(admits(PEER_MEMBERS, 2, 12, NO_CREDENTIAL) ||
                 admits(PEER_MEMBERS, 2, 13, credential));
    assert_false(admits(PEER_MEMBERS, 3, 12, credential));

    /* What one connection has shown holds for all others, also after the list has changed. */
    assert_true(admits(PEER_MEMBERS, 2, 12, credential));
    set_cluster(2, peer_of(SELF, 7001, 1), peer_of(2, 7012, 2));
    assert_true(dials_key(PEER_CLUSTER, 2, 12) && admits(PEER_CLUSTER, 2, 12, NO_CREDENTIAL));

    /* The node may give its rotation up. */
    peer_table_on_wrong_key(table, PEER_CLUSTER, 2);
    assert_true(dials_key(PEER_CLUSTER, 2, 2) && dials_key(PEER_MEMBERS, 2, 12));
    assert_true(admits(PEER_MEMBERS, 2, 2, NO_CREDENTIAL) && dials_key(PEER_MEMBERS, 2, 2));

    /* An operator replaces the key, and so revokes what it has endorsed. */
    set_member(2, 7002, 22);
    set_cluster(3, peer_of(SELF, 7001, 1), peer_of(2, 7002, 22));
    assert_false(admits(PEER_MEMBERS, 2, 12, credential) || knows(12));

    /* The node's history teaches the same, but only if it begins at the listed key. */
    struct peer_table *other = peer_table_open(2, "test", 0, secure, false);
    struct key_history history;
    peer_table_own_history(other, &history);
    peer_table_on_history(table, 2, &history);
    assert_false(knows(12));
    set_member(2, 7002, 2);
    peer_table_on_history(table, 2, &history);
    assert_true(dials_key(PEER_MEMBERS, 2, 12) && dials_key(PEER_CLUSTER, 2, 22));
    peer_table_close(other);
    link_secure_close(secure);
    wire_writer_deinit(&out);
}

/* Returns a bit for each port above 7000 that the first eight attempts dial. */
static uint32_t
ports_tried(enum peer_scope scope, uint32_t node)
{
    uint32_t mask = 0;
    for (uint32_t failure_count = 0; failure_count < 8; failure_count++) {
        const struct peer_route found = route(scope, node, failure_count);
        assert_int_equal(found.is_listed_address, found.peer.addr.port == 7000);
        assert_true(found.is_listed_address || failure_count % 2 == 1);
        mask |= 1u << (found.peer.addr.port - 7000);
    }
    return mask;
}

static void
gossip(void *arg, const struct skein_public_key *key, struct skein_addr *addr)
{
    addr->port = 7003;
}

static void
a_dial_tries_every_known_address(void)
{
    set_member(2, 7000, 2);
    set_cluster(1, peer_of(2, 7000, 2), peer_of(3, 7000, 3));
    assert_int_equal(ports_tried(PEER_CLUSTER, 3), 1);
    for (uint32_t node = 2; node <= 3; node++) {
        give(node, 7001, 9);
        peer_table_on_announced(table, node, &(struct skein_addr){.port = 7002});
    }
    table->locate = gossip;
    assert_int_equal(ports_tried(PEER_MEMBERS, 2), 1 | 2);
    assert_int_equal(ports_tried(PEER_CLUSTER, 2), 1 | 4 | 8);
    assert_int_equal(ports_tried(PEER_CLUSTER, 3), 1 | 2 | 4 | 8);
    assert_false(knows(9)); /* the options give an address, and never a key */
}

static int
run_cases(void *arg)
{
    void (*const cases[])(void) = {scopes_keep_their_lists, keys_wait_for_both_listings,
                                   a_successor_lasts_as_long_as_its_endorser,
                                   a_dial_tries_every_known_address};
    const struct skein_key key = key_of(SELF);
    struct link_secure *secure = link_secure_open(&(struct link_tcp_options){.key = &key});
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        table = peer_table_open(SELF, "test", 0, secure, false);
        cases[i]();
        peer_table_close(table);
    }
    link_secure_close(secure);
    return 0;
}

static void
test_listings(void **state)
{
    disk_test_run(run_cases, NULL);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_listings)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
