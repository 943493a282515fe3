/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: tickets of versions 1 and 2 stay readable, and no damaged or altered one is taken. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "replica/keys/ticket.h"
#include "replica/membership/peers.h"

/* Laid out as ticket.h says, and signed by OpenSSL with the key of the seed 01 00 ... 00. */
static const char sample[] =
    "skein-AQIAAQIDBAUGBwgJCgsMDQ4PTQAAAAAAAAAAlDV3AAAAAAMAAAABAAQABHByb2QJZGItNDo3MTA0AgIBAAAA"
    "AAAAAAAAAAAAAP__CgAAAb0bAc7MFQfcHd1ylZUcKQiI8JWtuQRNG3PWlubfBl1oO9T8AAIAAAAAAAAAAAAAAAAAAA"
    "AAAAAAvhsBAgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgIEZGItMgAAAAAAAAAAFun4w-cTfXT7YQgDounP"
    "S_swGtbisQHNWeccWX6N1YSsXxxhE4hYfD6N6wWhpdjWWspS3QsJ50r7Q8V0X-SwCg";
static const char sample_with_relay[] =
    "skein-AgAAAQIDBAUGBwgJCgsMDQ4PTQAAAAAAAAAAlDV3AAAAAAMAAAABAAQABHByb2QAAQcHBwcHBwcHBwcHBwcH"
    "BwcHBwcHBwcHBwcHBwcHBwcHCGh1Yjo3NDAwAgIBAAAAAAAAAAAAAAAAAP__CgAAAb0bAc7MFQfcHd1ylZUcKQiI8J"
    "WtuQRNG3PWlubfBl1oO9T8AAIAAAAAAAAAAAAAAAAAAAAAAAAAAAABAgICAgICAgICAgICAgICAgICAgICAgICAgIC"
    "AgICAgIAAAAAAAAAAADyb4MB8WezFyt5_LSG6CPoZEhhEfJTZ6sd00PHzXANZtcfgqC9KsLjWX7GvZoe9WOoKorcak"
    "CbXgkObX2MBDkH";

static struct ticket ticket;
static char why[256];

static int
parse(const char *text, size_t count)
{
    struct bytes data = {0};
    int rc = ticket_parse(text, count, &ticket, &data, why);
    bytes_unref(&data);
    return rc;
}

static void
sign(const struct replica_keys *keys, bool with_previous, const void *data, size_t count,
     uint8_t out_signature[SKEIN_SIGNATURE_BYTES])
{
    struct skein_key key;
    assert_int_equal(skein_key_from_seed(&key, (const uint8_t[SKEIN_KEY_SEED_BYTES]){1}), 0);
    skein_key_sign(&key, data, count, out_signature);
}

static void
format(char out_text[TICKET_TEXT_BYTES])
{
    struct wire_writer out = {0};
    ticket_encode(&out, &ticket, &(struct replica_keys){.sign = sign});
    ticket_format(bytes_borrow(out.data, out.count), out_text);
    wire_writer_deinit(&out);
}

static void
test_damage(void **state)
{
    static char text[2 * TICKET_TEXT_BYTES];
    for (size_t count = 0; count < sizeof sample - 1; count++)
        assert_true(parse(sample, count) < 0);
    assert_non_null(strstr(why, "cut short"));
    assert_true(parse("skein-", 6) < 0 && strstr(why, "cut short or was changed"));
    /* The last character also has bits that belong to no byte. */
    for (size_t at = 0; at < sizeof sample - 2; at++) {
        memcpy(text, sample, sizeof sample);
        text[at] = text[at] == 'A' ? 'B' : 'A';
        assert_true(parse(text, sizeof sample - 1) < 0);
    }
    memcpy(text, sample, sizeof sample);
    text[7] = 'w'; /* version 3 */
    assert_int_equal(parse(text, sizeof sample - 1), -SKEIN_EFORMAT);
    memset(text + 6, 'A', sizeof text - 6);
    assert_int_equal(parse(text, sizeof text), -SKEIN_EPROTO);
    assert_non_null(strstr(why, "too long"));
}

static void
test_stored_sample(void **state)
{
    char text[TICKET_TEXT_BYTES], place[REPLICA_PLACE_BYTES];
    assert_int_equal(parse(sample, sizeof sample - 1), 0);
    assert_string_equal(ticket.name, "prod");
    assert_true(ticket.id == 77 && ticket.expiry_s == 2000000000 && ticket.group_count == 3);
    assert_true(ticket.over_tcp && !ticket.learner && ticket.issuer == 1);
    assert_true(ticket.invited.node == 4 && ticket.cluster[15] == 15);
    assert_string_equal(replica_place_format(&ticket.invited, place), "db-4:7104");
    assert_string_equal(replica_place_format(&ticket.members.peers[0], place), "10.0.0.1:7101");
    assert_string_equal(replica_place_format(&ticket.members.peers[1], place), "db-2:7102");
    format(text);
    assert_string_equal(text, sample);
}

static void
test_stored_sample_with_relay(void **state)
{
    char text[TICKET_TEXT_BYTES], place[REPLICA_PLACE_BYTES];
    for (size_t count = 0; count < sizeof sample_with_relay - 1; count++)
        assert_true(parse(sample_with_relay, count) < 0);
    assert_int_equal(parse(sample_with_relay, sizeof sample_with_relay - 1), 0);
    assert_true(ticket.relays.count == 1 && ticket.relays.list[0].key.bytes[31] == 7);
    assert_string_equal(replica_place_format(&ticket.relays.list[0], place), "hub:7400");
    assert_string_equal(replica_place_format(&ticket.members.peers[1], place), "relay");
    format(text);
    assert_string_equal(text, sample_with_relay);
}

/* The version stays, so that earlier releases read the ticket. */
static void
test_timing(void **state)
{
    char text[TICKET_TEXT_BYTES];
    assert_int_equal(parse(sample, sizeof sample - 1), 0);
    assert_true(ticket.tick_ns == 0 && ticket.election_ticks == 0);
    ticket.tick_ns = UINT64_C(60000000000);
    ticket.election_ticks = 1000;
    format(text);
    assert_int_equal(strlen(text), sizeof sample - 1);
    assert_memory_equal(text, sample, 100);
    assert_int_equal(parse(text, strlen(text)), 0);
    assert_true(ticket.tick_ns == UINT64_C(60000000000) && ticket.election_ticks == 1000);
    ticket.election_ticks = 1;
    format(text);
    assert_int_equal(parse(text, strlen(text)), 0);
    assert_true(ticket.tick_ns == 0 && ticket.election_ticks == 0);
}

static void
test_as_people_paste_it(void **state)
{
    char text[TICKET_TEXT_BYTES];
    int count = snprintf(text, sizeof text, "\xef\xbb\xbf %.70s\r\n\t%s\r\n", sample, sample + 70);
    assert_int_equal(parse(text, (size_t)count), 0);
}

static void
test_largest(void **state)
{
    char text[TICKET_TEXT_BYTES];
    assert_int_equal(parse(sample, sizeof sample - 1), 0);
    struct replica_peer peer = ticket.members.peers[0];
    memset(peer.host, 'h', sizeof peer.host - 1);
    memcpy(ticket.invited.host, peer.host, sizeof peer.host);
    memset(ticket.name, 'n', sizeof ticket.name - 1);
    for (peer.node = 1; peer.node < REPLICA_NODES_MAX; peer.node++)
        assert_true(roster_put(&ticket.members, &peer));
    format(text);
    assert_int_equal(parse(text, strlen(text)), -SKEIN_EPROTO); /* node 4 is a member now */
    ticket.invited.node = UINT16_MAX;
    format(text);
    assert_int_equal(parse(text, strlen(text)), 0);
    assert_int_equal(ticket.members.count, REPLICA_NODES_MAX - 1);
    for (; ticket.relays.count < REPLICA_RELAYS_MAX; peer.key.bytes[0]++)
        ticket.relays.list[ticket.relays.count++] = peer;
    format(text);
    assert_int_equal(parse(text, strlen(text)), 0);
    assert_int_equal(ticket.relays.count, REPLICA_RELAYS_MAX);
    assert_string_equal(ticket.members.peers[0].host, peer.host);
    assert_true(replica_peer_needs_relay(&ticket.members.peers[REPLICA_NODES_MAX - 2]));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_damage),
        cmocka_unit_test(test_stored_sample),
        cmocka_unit_test(test_stored_sample_with_relay),
        cmocka_unit_test(test_timing),
        cmocka_unit_test(test_as_people_paste_it),
        cmocka_unit_test(test_largest),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
