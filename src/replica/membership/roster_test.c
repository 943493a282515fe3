/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: bytes that are no roster are refused, and a roster keeps its order and its limits. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "replica/membership/peers.h"
#include "replica/membership/roster.h"
#include "skein/error.h"

static struct replica_peer
peer_of(uint32_t node)
{
    return (struct replica_peer){.node = node,
                                 .addr = {.ip = {[15] = 1}, .port = (uint16_t)(7100 + node)}};
}

static struct roster
make(uint32_t count)
{
    struct roster roster = {0};
    for (uint32_t i = count; i > 0; i--) {
        struct replica_peer peer = peer_of(i * 3);
        assert_true(roster_put(&roster, &peer));
    }
    return roster;
}

static void
test_bad_bytes(void **state)
{
    (void)state;
    struct roster roster = make(3), got;
    struct wire_writer out = {0};
    roster_encode(&out, &roster);
    for (size_t cut = 0; cut < out.count; cut++)
        assert_int_equal(roster_decode(bytes_borrow(out.data, cut), &got), -SKEIN_EPROTO);
    const struct {
        size_t at;
        uint8_t value;
    } wrong[] = {{0, 2}, {1, 0}, {1, 2}, {1, 4}, {1, 255}, {2, 0}, {2, 6}, {4, 1}};
    for (size_t i = 0; i < BASE_COUNT_OF(wrong); i++) {
        uint8_t right = out.data[wrong[i].at];
        out.data[wrong[i].at] = wrong[i].value;
        assert_int_equal(roster_decode(bytes_borrow(out.data, out.count), &got), -SKEIN_EPROTO);
        out.data[wrong[i].at] = right;
    }
    assert_int_equal(roster_decode(bytes_borrow(out.data, out.count), &got), 0);
    assert_true(roster_equal(&roster, &got));
    wire_writer_deinit(&out);
}

static void
test_put_and_drop(void **state)
{
    (void)state;
    struct roster roster = make(REPLICA_NODES_MAX), same = roster;
    struct replica_peer peer = peer_of(1);
    struct wire_writer out = {0};
    assert_false(roster_put(&roster, &peer));
    assert_true(roster_equal(&roster, &same));
    roster_encode(&out, &roster);
    assert_true(out.count <= ROSTER_BYTES_MAX);
    wire_writer_deinit(&out);
    roster_drop(&roster, 1); /* was not in it */
    assert_true(roster_equal(&roster, &same));
    roster_drop(&roster, 9);
    assert_null(roster_find(&roster, 9));
    assert_true(roster_put(&roster, &peer));
    assert_int_equal(roster.peers[0].node, 1);
    for (uint32_t i = 1; i < roster.count; i++)
        assert_true(roster.peers[i - 1].node < roster.peers[i].node);
    peer.addr.port = 9;
    assert_true(roster_put(&roster, &peer)); /* another address */
    assert_int_equal(roster.count, REPLICA_NODES_MAX);
    assert_int_equal(roster_find(&roster, 1)->addr.port, 9);
}

static const uint8_t version_2[] = {
    2, 2, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,   0,  0,  0,  255, 255, 10, 0, 0,   1,  189, 27, 0, 0,
    4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,   0,  0,  0,  0,   0,   0,  0, 192, 27, 7,   4,  4, 4,
    4, 4, 4, 4, 4, 4, 4, 4, 4, 4, 4, 4, 4,   4,  4,  4,  4,   4,   4,  4, 4,   4,  4,   4,  4, 4,
    4, 4, 4, 9, 0, 0, 0, 0, 0, 0, 0, 4, 100, 98, 45, 52, 5,   0,   0,  0, 0,   0,  0,   0};

static void
test_stored_version_2(void **state)
{
    struct roster roster;
    struct wire_writer out = {0};
    for (size_t cut = 0; cut < sizeof version_2; cut++)
        assert_int_equal(roster_decode(bytes_borrow(version_2, cut), &roster), -SKEIN_EPROTO);
    assert_int_equal(roster_decode(bytes_borrow(version_2, sizeof version_2), &roster), 0);
    const struct replica_peer *keyed = roster_find(&roster, 4);
    assert_false(replica_key_is_set(&roster_find(&roster, 1)->key));
    assert_string_equal(keyed->host, "db-4");
    assert_true(keyed->key.bytes[31] == 4 && keyed->addr.port == 7104 && keyed->to_promote);
    assert_true(keyed->ticket == 9 && roster.ticket_floor == 5);
    roster_encode(&out, &roster);
    assert_int_equal(out.count, sizeof version_2);
    assert_memory_equal(out.data, version_2, sizeof version_2);
    wire_writer_deinit(&out);
}

static void
test_a_ticket_stays_used(void **state)
{
    struct roster roster = make(3), next = make(2);
    assert_true(roster_is_plain(&roster));
    roster.peers[1].ticket = next.peers[1].ticket = 30;
    roster.peers[2].ticket = 20;
    assert_true(roster_ticket_is_used(&roster, 20) && !roster_ticket_is_used(&roster, 10));
    roster_succeed(&roster, &next);
    assert_true(roster_ticket_is_used(&roster, 20) && !roster_ticket_is_used(&roster, 21));
    roster_drop(&roster, roster.peers[1].node);
    next = make(3);
    roster_succeed(&roster, &next);
    assert_true(roster_ticket_is_used(&roster, 30) && !roster_ticket_is_used(&roster, 31));
    assert_false(roster_is_plain(&roster));
}

static void
test_place_replaces_name(void **state)
{
    struct replica_peer peer = {.host = "a-longer-name"};
    char reason[128];
    assert_int_equal(replica_place_parse("short:1", &peer, reason), 0);
    assert_string_equal(peer.host, "short");
    assert_int_equal(replica_place_parse("127.0.0.1:1", &peer, reason), 0);
    assert_string_equal(peer.host, "");
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_place_replaces_name), cmocka_unit_test(test_bad_bytes),
        cmocka_unit_test(test_put_and_drop),        cmocka_unit_test(test_stored_version_2),
        cmocka_unit_test(test_a_ticket_stays_used),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
