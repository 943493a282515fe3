/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the text of `discover` and mDNS packets are read correctly, or refused with a reason. */
#include "cluster/gossip/discovery/mdns_wire.h"
#include "cluster/gossip/discovery/source.h"
#include "tests/cluster/cases.h"

static struct sources sources;

static void
test_bad_sources_name_the_cause(void **state)
{
    static const char *const cases[][2] = {
        {"", "names no source"},       {" ; ", "names no source"},  {"db-1:7301", "write seeds:"},
        {"dns:", "write seeds:"},      {"mdns:x", "write seeds:"},  {"seeds:a:0", "1 to 65535"},
        {"seeds:a:65536", "1 to 655"}, {"seeds:a:-1", "1 to 655"},  {"seeds:::1", "brackets"},
        {"seeds:[x]:1", "IPv6"},       {"seeds:a,,b", "host name"}, {"dns:a b", "host name"},
        {"srv:_a._udp.b:1", "SRV"},
    };
    char why[SKEIN_WHY_BYTES_MAX];
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        assert_int_equal(sources_parse(cases[i][0], &sources, why), -SKEIN_EINVALID);
        assert_non_null(strstr(why, cases[i][1]));
    }
}

static void
test_sources_as_people_write_them(void **state)
{
    char why[SKEIN_WHY_BYTES_MAX];
    assert_int_equal(
        sources_parse(" seeds:a:1, [::1]:2 ,10.0.0.1,; mdns;dns:_s._udp.b.;dns:c:9\r\n", &sources,
                      why),
        0);
    assert_true(sources.mdns && sources.count == 5);
    assert_string_equal(sources.items[1].host, "::1");
    assert_true(sources.items[1].port == 2 && sources.items[2].port == 0);
    assert_true(sources.items[3].kind == SOURCE_SRV && sources.items[4].kind == SOURCE_DNS);
}

static void
test_mdns_finds_only_its_own_cluster(void **state)
{
    struct mdns_self one = {"a", {{1}}, {.ip = {[10] = 0xff, 0xff, 10, 0, 0, 1}, .port = 7}};
    struct mdns_self two = {"a", {{2}}}, other = {"ab", {{3}}};
    struct skein_addr from = {.ip = {[10] = 0xff, 0xff, 10, 0, 0, 9}};
    struct wire_writer query = {0}, response = {0};
    struct mdns_packet packet;
    mdns_encode_query(&query);
    assert_true(mdns_decode(bytes_borrow(query.data, query.count), &one, &from, &packet));
    assert_int_equal(packet.asked, MDNS_PTR);
    mdns_encode_response(&response, &one, packet.asked, MDNS_TTL_S, (struct bytes){0});
    assert_true(mdns_decode(bytes_borrow(response.data, response.count), &two, &from, &packet));
    assert_int_equal(packet.found.count, 1);
    assert_true(packet.found.addrs[0].ip[15] == 1 && packet.found.addrs[0].port == 7);
    assert_true(mdns_decode(bytes_borrow(response.data, response.count), &other, &from, &packet));
    assert_int_equal(packet.found.count, 0);
    for (size_t count = 0; count < response.count; count++)
        assert_false(mdns_decode(bytes_borrow(response.data, count), &two, &from, &packet));

    static const uint8_t loop[] = {[5] = 1, [12] = 1, 'a', 0xc0, 12, 0, 1, 0, 1};
    assert_false(mdns_decode(bytes_borrow(loop, sizeof loop), &two, &from, &packet));
    wire_writer_deinit(&query);
    wire_writer_deinit(&response);
}

static void
test_mdns_known_answers_goodbyes_and_denials(void **state)
{
    struct mdns_self one = {"a", {{1}}, {.ip = {[10] = 0xff, 0xff, 10, 0, 0, 1}, .port = 7}};
    struct wire_writer out = {0}, query = {0};
    struct mdns_packet packet;
    mdns_encode_response(&out, &one, MDNS_ALL, 0, (struct bytes){0});
    assert_true(mdns_decode(bytes_borrow(out.data, out.count), &one, &one.addr, &packet));
    assert_true(packet.found.count == 0 && packet.gone.count == 1);

    /* A response that repeats its question becomes a query with a known answer. */
    mdns_encode_query(&query);
    for (uint32_t ttl_s = MDNS_TTL_S / 2 - 1; ttl_s <= MDNS_TTL_S / 2; ttl_s++) {
        out.count = 0;
        mdns_encode_response(&out, &one, MDNS_PTR, ttl_s, bytes_borrow(query.data, query.count));
        out.data[2] = 0;
        assert_true(mdns_decode(bytes_borrow(out.data, out.count), &one, &one.addr, &packet));
        assert_int_equal(packet.asked, ttl_s < MDNS_TTL_S / 2 ? MDNS_PTR : 0);
    }

    /* An A record begins like a question, whose type is made AAAA. */
    out.count = 0;
    mdns_encode_response(&out, &one, MDNS_A, MDNS_TTL_S, (struct bytes){0});
    memcpy(out.data, query.data, 12);
    out.data[out.count - 13] = 28;
    assert_true(mdns_decode(bytes_borrow(out.data, out.count), &one, &one.addr, &packet));
    assert_int_equal(packet.asked, MDNS_ONLY_A);
    out.count = 0;
    mdns_encode_response(&out, &one, packet.asked, MDNS_TTL_S, (struct bytes){0});
    assert_memory_equal(out.data + out.count - 9, "local\0\0\1\x40", 9);
    wire_writer_deinit(&query);
    wire_writer_deinit(&out);
}

int
source_cases(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_bad_sources_name_the_cause),
        cmocka_unit_test(test_sources_as_people_write_them),
        cmocka_unit_test(test_mdns_finds_only_its_own_cluster),
        cmocka_unit_test(test_mdns_known_answers_goodbyes_and_denials),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
