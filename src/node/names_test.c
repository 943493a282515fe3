/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: names and addresses stand side by side in --peers, what is neither is refused as before,
 * and only the node's own name must resolve. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "node/names.h"
#include "net/addr.h"
#include "skein/error.h"
#include "skein/runtime.h"
#include "skein/shard.h"

static void
test_parse(void **state)
{
    (void)state;
    struct replica_peers peers;
    struct node_names names;
    char why[SKEIN_WHY_BYTES_MAX];
    assert_int_equal(node_names_parse("1=127.0.0.1:7101,2=localhost:7102", &peers, &names, why), 0);
    assert_int_equal(names.count, 0);
    assert_int_equal(node_names_parse("1=db-1:7101,2=10.0.0.2:7101,3=DB_3.example.org.:7101",
                                      &peers, &names, why),
                     0);
    assert_int_equal(names.count, 2);
    assert_int_equal(peers.count, 3);
    assert_string_equal(names.of[0], "db-1");
    assert_string_equal(names.of[1], "");
    assert_string_equal(names.of[2], "DB_3.example.org.");
    assert_int_equal(peers.list[2].addr.port, 7101);
    static const char *const wrong[] = {"1=db/1:7101",
                                        "1=db-1",
                                        "1=db-1:0",
                                        "0=db-1:7101",
                                        "1=db-1:7101,1=db-2:7101",
                                        "1=:7101",
                                        "1=300.0.0.1:7101",
                                        "1=db-1:7101,",
                                        "1=db-1:7101,2=db-1:7101",
                                        "db-1:7101"};
    for (size_t i = 0; i < BASE_COUNT_OF(wrong); i++)
        if (node_names_parse(wrong[i], &peers, &names, why) == 0)
            fail_msg("accepted: %s", wrong[i]);
    /* Whatever stands before the names. */
    char text[REPLICA_NODES_MAX * 220] = "";
    for (uint32_t i = 0; i < REPLICA_NODES_MAX; i++)
        sprintf(text + strlen(text), "%s%0200u=db-%u:7101", i ? "," : "", i + 1, i);
    assert_int_equal(node_names_parse(text, &peers, &names, why), -SKEIN_EINVALID);
}

/* No server is asked: there is a table alone. */
static int
look_up(void *arg)
{
    (void)arg;
    struct replica_peers peers;
    struct node_names names;
    struct skein_dns *dns;
    char why[SKEIN_WHY_BYTES_MAX] = "", text[NET_ADDR_TEXT_BYTES];
    const struct skein_dns_entry entries[] = {
        {"db-1", {.ip = {[10] = 0xff, [11] = 0xff, 10, 0, 0, 1}}},
        {"db-2", {.ip = {[10] = 0xff, [11] = 0xff, 10, 0, 0, 2}}},
        {"same", {.ip = {[10] = 0xff, [11] = 0xff, 10, 0, 0, 1}}}};
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    options.resolv_conf_path = options.hosts_path = NULL;
    options.entries = entries;
    options.entry_count = BASE_COUNT_OF(entries);
    int rc = skein_dns_open_why(&dns, &options, NULL);
    skein_assert(rc == 0);
    rc = node_names_parse("1=db-1:7101,2=127.0.0.9:7101,3=db-2:7101", &peers, &names, why);
    skein_assert(rc == 0);
    rc = node_names_lookup(dns, &names, 2, &peers, why);
    skein_assert(rc == 0);
    skein_assert(strcmp(net_addr_format(&peers.list[0].addr, text), "10.0.0.1:7101") == 0);
    skein_assert(strcmp(net_addr_format(&peers.list[1].addr, text), "127.0.0.9:7101") == 0);
    skein_assert(strcmp(net_addr_format(&peers.list[2].addr, text), "10.0.0.2:7101") == 0);
    rc = node_names_parse("1=db-1:7101,2=later:7101", &peers, &names, why);
    skein_assert(rc == 0);
    struct skein_addr before = peers.list[0].addr;
    rc = node_names_lookup(dns, &names, 2, &peers, why);
    skein_assert(rc < 0 && rc != -SKEIN_EINVALID);
    skein_assert(strstr(why, "later"));
    skein_assert(memcmp(&before, &peers.list[0].addr, sizeof(before)) == 0);
    rc = node_names_lookup(dns, &names, 1, &peers, why);
    skein_assert(rc == 0 && strcmp(peers.list[1].host, "later") == 0);
    skein_assert(net_addr_is_unspecified(&peers.list[1].addr));
    /* A stale cache may give two nodes one address for a while. */
    rc = node_names_parse("1=db-1:7101,2=same:7101", &peers, &names, why);
    skein_assert(rc == 0);
    rc = node_names_lookup(dns, &names, 2, &peers, why);
    skein_assert(rc == 0);
    skein_dns_close(dns);
    return 0;
}

static void
test_lookup(void **state)
{
    (void)state;
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    int result = 1;
    options.shard_count = 1;
    options.pin = false;
    assert_int_equal(skein_runtime_run(&options, look_up, NULL, &result, why), 0);
    assert_int_equal(result, 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_parse), cmocka_unit_test(test_lookup)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
