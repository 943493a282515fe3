/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: names are found as skein/dns.h says, by a resolver on the kernel's sockets, whatever the
 * name server does; resolv.conf and hosts files are read as resolv.conf(5) and hosts(5) say. The
 * same cases in virtual time: tests/net. */
#include "base/units.h"
#include "tests/support/net_fixture.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/prng.h"
#include "net/dns/dns_config.h"
#include "tests/support/dns_fake.h"
#include "net/dns/dns_internal.h"
#include "net/dns/dns_wire.h"

static void
run_cases(void **state)
{
    net_test_run(dns_cases);
}

static void
defaults_of_resolv_conf(void)
{
    struct dns_config config = {.dot_count_min = 1};
    dns_config_complete(&config, NULL, NULL, "node.site.example", 5353);
    assert_true(config.server_count == 1 && config.servers[0].port == 5353);
    assert_int_equal(config.servers[0].ip[12], 127);
    assert_int_equal(config.search_count, 1);
    assert_string_equal(config.search[0], "site.example");
    dns_config_complete(&config, "a b c d e f g h i j k l m n o p q r", "ndots:4", "x.y", 53);
    assert_true(config.search_count == 18 && config.dot_count_min == 4);
    assert_string_equal(config.search[17], "r");
    dns_config_resolv(&config, "search .", 8, 53);
    dns_config_complete(&config, NULL, NULL, "x.y", 53);
    assert_int_equal(config.search_count, 0);
    dns_config_deinit(&config);
}

static void
config_is_read(void **state)
{
    static const char resolv[] = "# a comment\n"
                                 "nameserver 192.0.2.1\n"
                                 "nameserver 2001:db8::1 ; and a comment\n"
                                 "nameserver fe80::1%2\n"
                                 "nameserver nonsense\n"
                                 "nameserver\n"
                                 "search old.example\n"
                                 "search One.Example two.example bad..name\n"
                                 "options ndots:3 timeout:2 attempts:99 rotate ndots:x timeout:0\n"
                                 "unknown words here";
    static const char hosts[] = "127.0.1.1\thost.example host # short\n"
                                "::1 six\r\n"
                                "not.an.address name\n"
                                "192.0.2.7\n"
                                "192.0.2.8 bad_but_allowed bad/name fine";
    struct dns_config config = {.dot_count_min = 1};
    dns_config_resolv(&config, resolv, strlen(resolv), 53);
    assert_int_equal(config.server_count, 3);
    assert_int_equal(config.servers[1].ip[0], 0x20);
    assert_int_equal(config.servers[2].scope, 2);
    assert_int_equal(config.servers[2].port, 53);
    assert_int_equal(config.search_count, 2);
    assert_string_equal(config.search[0], "one.example");
    assert_int_equal(config.dot_count_min, 3);
    assert_int_equal(config.attempt_count, 5);
    assert_int_equal(config.timeout_ns, 2000000000);
    dns_config_hosts(&config, hosts, strlen(hosts));
    assert_int_equal(config.host_count, 5);
    assert_string_equal(config.hosts[1].name, "host");
    assert_string_equal(config.hosts[2].name, "six");
    assert_string_equal(config.hosts[4].name, "fine");
    dns_config_deinit(&config);
    defaults_of_resolv_conf();
}

static bool
write_file(const char *dir, const char *name, const char *text, char out_path[128])
{
    snprintf(out_path, 128, "%s/%s", dir, name);
    FILE *file = fopen(out_path, "w");
    bool ok = file && fputs(text, file) >= 0;
    return file && fclose(file) == 0 && ok;
}

/* What an open resolver makes of files that change and go. */
static void
change_files(struct check *check, struct skein_dns *dns, const char *dir, uint16_t port)
{
    char path[128];
    struct skein_dns_addresses out;
    uint64_t soon_ns = net_test_soon();
    CHECK(check, write_file(dir, "hosts", "192.0.2.45 filed later\n::2 later\n", path));
    CHECK(check, write_file(dir, "resolv.conf", "nameserver 127.0.0.1\nsearch other.test\n", path));
    CHECK(check, skein_dns_lookup(dns, "later", SKEIN_DNS_V4, &out, soon_ns) == 0);
    CHECK(check, out.list[0].ip[15] != 45);
    dns->followed_ns = 0; /* long ago */
    CHECK(check, skein_dns_lookup(dns, "later", SKEIN_DNS_ANY, &out, soon_ns) == 0);
    CHECK(check, out.count == 2 && out.list[0].ip[15] == 2 && out.list[1].ip[15] == 45);
    CHECK(check, dns->by_name.count == 0);
    CHECK(check, dns->config.search_count == 1);
    CHECK(check, strcmp(dns->config.search[0], "other.test") == 0);
    CHECK(check, dns->config.servers[0].port == port);
    CHECK(check, unlink(path) == 0);
    CHECK(check, write_file(dir, "hosts", "192.0.2.46 later\n", path));
    dns->followed_ns = 0;
    CHECK(check, skein_dns_lookup(dns, "later", SKEIN_DNS_ANY, &out, soon_ns) == 0);
    CHECK(check, dns->config.server_count == 1);
    CHECK(check, write_file(dir, "resolv.conf", "nameserver 127.0.0.2\n", path));
    dns->followed_ns = 0;
    CHECK(check, skein_dns_lookup(dns, "later", SKEIN_DNS_ANY, &out, soon_ns) == 0);
    CHECK(check, out.count == 1 && out.list[0].ip[15] == 46);
    CHECK(check, dns->config.servers[0].ip[15] == 2);
}

/* The files' search list and server, over a real resolver. */
static int
files_are_used(void *arg)
{
    struct check *check = arg;
    char dir[] = "/tmp/skein-dns-XXXXXX", hosts[128], resolv[128];
    struct dns_fake fake;
    struct skein_dns *dns;
    struct skein_dns_addresses out;
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    if (!CHECK(check, mkdtemp(dir) != NULL) || !dns_fake_open(&fake, check))
        return 0;
    CHECK(check, write_file(dir, "hosts", "192.0.2.44 filed\n", hosts));
    CHECK(check, write_file(dir, "resolv.conf",
                            "nameserver 127.0.0.1\nsearch missing.test found.test\n"
                            "options timeout:1 attempts:1\n",
                            resolv));
    options.hosts_path = hosts;
    options.resolv_conf_path = resolv;
    options.port = fake.addr.port;
    if (!CHECK(check, skein_dns_open_why(&dns, &options, NULL) == 0))
        return 0;
    uint64_t soon_ns = net_test_soon();
    CHECK(check, skein_dns_lookup(dns, "filed", SKEIN_DNS_ANY, &out, soon_ns) == 0);
    CHECK(check, out.count == 1 && out.list[0].ip[15] == 44);
    /* "missing" first under missing.test, which is there; "missing.found" as it is. */
    CHECK(check, skein_dns_lookup(dns, "w", SKEIN_DNS_V4, &out, soon_ns) == 0);
    CHECK(check, strcmp(fake.last_name, "w.missing.test") == 0);
    CHECK(check, skein_dns_lookup(dns, "missing", SKEIN_DNS_V4, &out, soon_ns) == -SKEIN_ENOTFOUND);
    CHECK(check, strcmp(fake.last_name, "missing") == 0);
    CHECK(check,
          skein_dns_lookup(dns, "missing.", SKEIN_DNS_V4, &out, soon_ns) == -SKEIN_ENOTFOUND);
    static struct skein_dns_services services;
    CHECK(check, skein_dns_service(dns, "_svc", &services, soon_ns) == 0);
    CHECK(check, services.count == 3 && strcmp(fake.last_name, "_svc.missing.test") == 0);
    /* Of two that are called alike, both families are asked for the same. */
    CHECK(check, skein_dns_lookup(dns, "twin", SKEIN_DNS_ANY, &out, soon_ns) == 0);
    CHECK(check, out.count == 1 && out.list[0].ip[10] == 0xff);
    CHECK(check, dns_lookup_to_dial(dns, "twin", SKEIN_DNS_V4, &out, soon_ns) == 0);
    CHECK(check, dns_lookup_to_dial(dns, "twin", SKEIN_DNS_V6, &out, soon_ns) == -SKEIN_ENOTFOUND);
    change_files(check, dns, dir, fake.addr.port);
    skein_dns_close(dns);
    /* No files, no servers: known names only. */
    options.hosts_path = options.resolv_conf_path = "/nonexistent/file";
    CHECK(check, skein_dns_open_why(&dns, &options, NULL) == 0);
    CHECK(check, skein_dns_lookup(dns, "w", SKEIN_DNS_V4, &out, soon_ns) == -SKEIN_EAGAIN);
    skein_dns_close(dns);
    dns_fake_close(&fake);
    CHECK(check, unlink(hosts) == 0 && unlink(resolv) == 0 && rmdir(dir) == 0);
    return 0;
}

/* A silent first server and a search domain that fails do not end a lookup. */
static int
failures_are_passed_over(void *arg)
{
    struct check *check = arg;
    char dir[] = "/tmp/skein-dns-XXXXXX", resolv[128];
    struct dns_fake fake, silent;
    struct skein_dns *dns;
    struct skein_dns_addresses out;
    struct skein_dns_stats stats;
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    if (!CHECK(check, mkdtemp(dir) != NULL) || !dns_fake_open(&fake, check) ||
        !dns_fake_open(&silent, check))
        return 0;
    silent.is_silent = true;
    CHECK(check, write_file(dir, "resolv.conf", "search broken.test found.test\n", resolv));
    options.resolv_conf_path = resolv;
    options.servers = (const struct skein_addr[]){silent.addr, fake.addr};
    options.server_count = 2;
    options.timeout_ns = 3600 * SECOND_NS;
    if (!CHECK(check, skein_dns_open_why(&dns, &options, NULL) == 0))
        return 0;
    CHECK(check,
          skein_dns_lookup(dns, "w", SKEIN_DNS_V4, &out, skein_deadline_in(3000000000)) == 0);
    CHECK(check, strcmp(fake.last_name, "w.found.test") == 0);
    skein_dns_stats_read(dns, &stats);
    CHECK(check, stats.query_count == 2);
    skein_dns_close(dns);
    dns_fake_close(&silent);
    dns_fake_close(&fake);
    CHECK(check, unlink(resolv) == 0 && rmdir(dir) == 0);
    return 0;
}

/* The processor time of 20,000 hits in a cache of @count names. */
static clock_t
time_of_hits(struct check *check, struct dns_fake *fake, uint32_t count)
{
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    struct skein_dns_addresses found;
    struct skein_dns_stats stats;
    struct skein_dns *dns;
    char name[32];
    options.resolv_conf_path = options.hosts_path = NULL;
    options.servers = &fake->addr;
    options.server_count = 1;
    options.cache_count_max = count;
    skein_assert(skein_dns_open_why(&dns, &options, NULL) == 0);
    for (uint32_t i = 0; i < count; i++) {
        snprintf(name, sizeof(name), "n%u.test", (unsigned)i);
        CHECK(check, skein_dns_lookup(dns, name, SKEIN_DNS_V4, &found, SKEIN_NEVER) == 0);
    }
    clock_t begun = clock();
    for (int i = 0; i < 20000; i++)
        CHECK(check, skein_dns_lookup(dns, name, SKEIN_DNS_V4, &found, SKEIN_NEVER) == 0);
    clock_t taken = clock() - begun;
    skein_dns_stats_read(dns, &stats);
    CHECK(check, stats.cached_count == count && stats.hit_count == 20000);
    skein_dns_close(dns);
    return taken;
}

static int
hits_take_constant_time(void *check)
{
    struct dns_fake fake;
    if (!dns_fake_open(&fake, check))
        return 0;
    clock_t few = time_of_hits(check, &fake, 2), many = time_of_hits(check, &fake, 2000);
    CHECK(check, many < 5 * few + CLOCKS_PER_SEC / 50);
    dns_fake_close(&fake);
    return 0;
}

static void
run_hits_take_constant_time(void **state)
{
    net_test_run(hits_take_constant_time);
}

static void
run_failures_are_passed_over(void **state)
{
    net_test_run(failures_are_passed_over);
}

static void
run_files_are_used(void **state)
{
    net_test_run(files_are_used);
}

/* Drawn bytes, and a good answer with drawn bytes changed: no harm, and nothing that was not
 * asked for. */
static void
any_bytes_are_survived(void **state)
{
    struct prng prng;
    uint8_t query[DNS_QUERY_BYTES], data[600];
    struct dns_answer *answer = malloc(dns_answer_bytes(DNS_SRV));
    prng_init(&prng, 11);
    int bytes = dns_encode("www.test", DNS_A, 0x1234, query);
    assert_true(bytes > 12);
    unsigned good_count = 0;
    for (int i = 0; i < 200000; i++) {
        size_t count = (size_t)prng_below(&prng, sizeof(data));
        prng_fill(&prng, data, count);
        if (count > 60) {
            memcpy(data, query, 26);
            data[2] = 0x81;
            data[3] = 0x80;
            data[7] = (uint8_t)prng_below(&prng, 4);
            data[9] = (uint8_t)prng_below(&prng, 4);
            memcpy(data + 26, "\xc0\x0c\0\1\0\1\0\0\0\x3c\0\4", 12);
            data[26 + prng_below(&prng, 16)] ^= (uint8_t)prng_below(&prng, 8);
        }
        int rc = dns_decode(data, count, "www.test", DNS_A, 0x1234, answer);
        assert_true(rc == 0 || rc == -SKEIN_EPROTO || rc == -SKEIN_ETOOBIG || rc == -SKEIN_EAGAIN);
        if (rc < 0)
            continue;
        good_count++;
        assert_true(answer->count <= 3);
        for (uint32_t r = 0; r < answer->count; r++)
            assert_int_equal(answer->records[r].ip[10], 0xff);
    }
    assert_true(good_count > 1000);
    free(answer);
}

/* The same for what is answered with names: each is one, and ends. */
static void
any_names_are_survived(void **state)
{
    static const struct {
        const char *name;
        enum dns_type type;
        uint8_t fixed_count; /* before the name */
    } rows[] = {{"_svc._tcp.test", DNS_SRV, 6}, {"9.2.0.192.in-addr.arpa", DNS_PTR, 0}};
    struct prng prng;
    uint8_t query[DNS_QUERY_BYTES], data[600];
    struct dns_answer *answer = malloc(dns_answer_bytes(DNS_SRV));
    unsigned good_count = 0;
    prng_init(&prng, 12);
    for (int i = 0; i < 200000; i++) {
        const char *name = rows[i % 2].name;
        enum dns_type type = rows[i % 2].type;
        assert_true(dns_encode(name, type, 0x1234, query) > 12);
        size_t question = 12 + strlen(name) + 2 + 4, bytes = rows[i % 2].fixed_count + 8u;
        size_t count = question + 12 + bytes;
        memcpy(data, query, question);
        memcpy(data + 2, "\x81\x80\0\1\0\1\0\0\0\0", 10);
        memcpy(data + question,
               (uint8_t[]){0xc0, 12, 0, (uint8_t)type, 0, 1, 0, 0, 0, 60, 0, (uint8_t)bytes}, 12);
        prng_fill(&prng, data + question + 12, rows[i % 2].fixed_count);
        memcpy(data + count - 8, "\1a\4test", 8);
        int changes = (int)prng_below(&prng, 4);
        for (int k = 0; k < changes; k++)
            data[question + prng_below(&prng, count - question)] = (uint8_t)prng_below(&prng, 256);
        int rc = dns_decode(data, count - prng_below(&prng, 3), name, type, 0x1234, answer);
        assert_true(rc == 0 || rc == -SKEIN_EPROTO);
        if (rc < 0)
            continue;
        assert_true(answer->count <= 1);
        if (answer->count == 1)
            assert_non_null(memchr(answer->records[0].name, 0, SKEIN_DNS_NAME_BYTES));
        if (answer->count == 1 && changes == 0)
            assert_string_equal(answer->records[0].name, "a.test");
        good_count += answer->count;
    }
    assert_true(good_count > 10000);
    free(answer);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(config_is_read),
        cmocka_unit_test(any_bytes_are_survived),
        cmocka_unit_test(any_names_are_survived),
        cmocka_unit_test(run_cases),
        cmocka_unit_test(run_files_are_used),
        cmocka_unit_test(run_failures_are_passed_over),
        cmocka_unit_test(run_hits_take_constant_time),
    };
    return cmocka_run_group_tests_name("dns", tests, NULL, NULL);
}
