/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: no number of an open ticket is ever forgotten, and what a node behind a relay stores stays
 * readable. */
#include "replica/reconfig/open_tickets.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#include "peer/table/addresses.h"

/* As version 0.8.0 writes it: the id 9, node 4 until second 100, and 7 to 260 until second 200. */
static const uint8_t tickets_sample[] = {1, 9, 0, 0, 0, 0, 0, 0, 0, 2,   4, 0, 4, 0, 100, 0, 0,
                                         0, 0, 0, 0, 0, 7, 0, 4, 1, 200, 0, 0, 0, 0, 0,   0, 0};

/* As version 0.8.0 writes it: the port 12345, and a peer that was dialed at 198.51.100.7:40000. */
static const uint8_t addresses_sample[] = {
    1,  0x39, 0x30, 1,          2,   3,   4,  5,   6,  7,    8,    9,           10, 11,  12, 13,
    14, 15,   16,   17,         18,  19,  20, 21,  22, 23,   24,   25,          26, 27,  28, 29,
    30, 31,   32,   [45] = 255, 255, 198, 51, 100, 7,  0x9c, 0x40, [125] = 180, 27, 157, 250};

static void
test_other_bytes_hold_no_ticket(void **state)
{
    for (size_t count = 0; count < sizeof tickets_sample; count++)
        assert_int_equal(open_tickets_decode(bytes_borrow(tickets_sample, count), 0).count, 0);
}

static void
test_stored_tickets_expire(void **state)
{
    const struct bytes record = bytes_borrow(tickets_sample, sizeof tickets_sample);
    struct open_tickets tickets = open_tickets_decode(record, 99);
    struct wire_writer out = {0};
    for (uint32_t node = 1; node < 300; node++)
        assert_int_equal(open_tickets_hold(&tickets, node),
                         node == 4 || (node >= 7 && node <= 260));
    open_tickets_encode(&out, &tickets);
    assert_int_equal(out.count, sizeof tickets_sample);
    assert_memory_equal(out.data, tickets_sample, sizeof tickets_sample);
    wire_writer_deinit(&out);
    tickets = open_tickets_decode(record, 100);
    assert_true(!open_tickets_hold(&tickets, 4) && open_tickets_hold(&tickets, 7));
    tickets = open_tickets_decode(record, 200);
    assert_true(tickets.count == 0 && tickets.last_id == 9);
}

static void
test_a_full_record_forgets_no_number(void **state)
{
    enum { COUNT = 3 * OPEN_TICKETS_RANGE_COUNT_MAX };
    struct open_tickets tickets = {0};
    struct wire_writer out = {0};
    for (uint32_t i = 1; i <= COUNT; i++)
        open_tickets_add(&tickets, &(struct open_ticket){i * 37 % 1009, i, 1000 + i});
    open_tickets_encode(&out, &tickets);
    for (uint32_t i = 1; i <= COUNT; i++) {
        tickets = open_tickets_decode(bytes_borrow(out.data, out.count), 999 + i);
        assert_true(open_tickets_hold(&tickets, i * 37 % 1009) && tickets.last_id == COUNT);
    }
    wire_writer_deinit(&out);
}

static void
test_stored_addresses(void **state)
{
    uint8_t changed[sizeof addresses_sample];
    struct wire_reader entries;
    uint16_t port;
    for (size_t i = 0; i < sizeof changed; i++) {
        memcpy(changed, addresses_sample, sizeof changed);
        assert_false(link_addresses_decode(changed, i, &port, &entries));
        changed[i] ^= 2;
        assert_false(link_addresses_decode(changed, sizeof changed, &port, &entries));
    }
    assert_true(link_addresses_decode(addresses_sample, sizeof addresses_sample, &port, &entries));
    assert_int_equal(port, 12345);
    assert_int_equal(wire_left(&entries), 32 + 5 * 18);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_other_bytes_hold_no_ticket),
                                       cmocka_unit_test(test_stored_tickets_expire),
                                       cmocka_unit_test(test_a_full_record_forgets_no_number),
                                       cmocka_unit_test(test_stored_addresses)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
