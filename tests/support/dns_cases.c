/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/units.h"
#include "net/dns/dns_internal.h"
#include "tests/support/dns_fake.h"
#include "skein/dns.h"

struct fixture {
    struct check *check;
    struct dns_fake fake;
    struct skein_dns *dns;
    struct skein_dns_addresses out;
    struct skein_dns_entry entry;
};

static bool
set_up(struct fixture *fixture, struct check *check, struct skein_dns_options *options)
{
    static const struct skein_addr node = {.ip = {[10] = 0xff, [11] = 0xff, 10, 0, 0, 3}};
    struct skein_dns_options standard = SKEIN_DNS_OPTIONS_INIT;
    *fixture = (struct fixture){.check = check};
    if (!dns_fake_open(&fixture->fake, check))
        return false;
    if (!options)
        options = &standard;
    fixture->entry = (struct skein_dns_entry){"Node3", node};
    options->resolv_conf_path = options->hosts_path = NULL;
    options->servers = &fixture->fake.addr;
    options->server_count = 1;
    options->entries = &fixture->entry;
    options->entry_count = 1;
    if (options->timeout_ns == 0)
        options->timeout_ns = 1000 * MS_NS;
    return CHECK(check, skein_dns_open_why(&fixture->dns, options, NULL) == 0);
}

static void
tear_down(struct fixture *fixture)
{
    skein_dns_close(fixture->dns);
    dns_fake_close(&fixture->fake);
}

static int
look(struct fixture *fixture, const char *name, enum skein_dns_family family)
{
    fixture->out.count = 77;
    return skein_dns_lookup(fixture->dns, name, family, &fixture->out,
                            skein_deadline_in(20000 * MS_NS));
}

static struct skein_dns_stats
stats_of(const struct fixture *fixture)
{
    struct skein_dns_stats stats;
    skein_dns_stats_read(fixture->dns, &stats);
    return stats;
}

static void
bad_names_are_refused(struct fixture *fixture)
{
    static const char *const bad[] = {
        "",     ".",
        "a..b", ".a",
        "a b",  "a\n",
        "a/b",  "\xc3\xa4",
        "a@b",  "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa.test",
    };
    char long_name[400], out[SKEIN_DNS_NAME_BYTES];
    memset(long_name, 'a', sizeof(long_name));
    for (size_t i = 0; i < sizeof(long_name); i += 50)
        long_name[i + 49] = '.';
    long_name[256] = '\0';
    CHECK(fixture->check, look(fixture, long_name, SKEIN_DNS_ANY) == -SKEIN_EINVALID);
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++)
        CHECK(fixture->check, look(fixture, bad[i], SKEIN_DNS_ANY) == -SKEIN_EINVALID);
    CHECK(fixture->check, fixture->out.count == 77 && fixture->fake.query_count == 0);
    (void)out;
}

static void
home_is_not_asked_about(struct fixture *fixture)
{
    struct check *check = fixture->check;
    CHECK(check,
          look(fixture, "192.0.2.9", SKEIN_DNS_ANY) == 0 && fixture->out.list[0].ip[15] == 9);
    CHECK(check,
          look(fixture, "2001:db8::9", SKEIN_DNS_ANY) == 0 && fixture->out.list[0].ip[0] == 32);
    CHECK(check, look(fixture, "192.0.2.9", SKEIN_DNS_V6) == -SKEIN_ENOTFOUND);
    CHECK(check, look(fixture, "LOCALHOST", SKEIN_DNS_ANY) == 0 && fixture->out.count == 2);
    CHECK(check, look(fixture, "x.localhost.", SKEIN_DNS_V4) == 0 && fixture->out.count == 1);
    CHECK(check, look(fixture, "node3", SKEIN_DNS_ANY) == 0 && fixture->out.list[0].ip[15] == 3);
    CHECK(check, fixture->out.ttl_ns == UINT64_MAX);
    CHECK(check, look(fixture, "node3", SKEIN_DNS_V6) == -SKEIN_ENOTFOUND);
    CHECK(check, fixture->fake.query_count == 0);
}

static void
answers_are_found_and_kept(struct fixture *fixture)
{
    struct check *check = fixture->check;
    CHECK(check, look(fixture, "Www.Test", SKEIN_DNS_ANY) == 0 && fixture->out.count == 2);
    CHECK(check, fixture->out.list[0].ip[0] == 0x20 && fixture->out.list[1].ip[12] == 192);
    CHECK(check, fixture->out.ttl_ns > 55000 * MS_NS && fixture->out.ttl_ns <= 60000 * MS_NS);
    unsigned asked_count = fixture->fake.query_count;
    CHECK(check, asked_count == 2);
    CHECK(check, look(fixture, "www.test.", SKEIN_DNS_ANY) == 0 && fixture->out.count == 2);
    CHECK(check, look(fixture, "www.TEST", SKEIN_DNS_V4) == 0 && fixture->out.count == 1);
    CHECK(check, fixture->fake.query_count == asked_count && stats_of(fixture).hit_count == 3);
    CHECK(check, look(fixture, "no6.test", SKEIN_DNS_ANY) == 0 && fixture->out.count == 1);
    CHECK(check, look(fixture, "no4.test", SKEIN_DNS_V4) == -SKEIN_ENOTFOUND);
    CHECK(check, look(fixture, "missing.test", SKEIN_DNS_ANY) == -SKEIN_ENOTFOUND);
    asked_count = fixture->fake.query_count;
    CHECK(check, look(fixture, "missing.test", SKEIN_DNS_ANY) == -SKEIN_ENOTFOUND);
    CHECK(check, look(fixture, "no4.test", SKEIN_DNS_V4) == -SKEIN_ENOTFOUND);
    CHECK(check, fixture->fake.query_count == asked_count);
    CHECK(check, fixture->out.count == 77);
    /* A time to live of 0 serves those who asked, and nobody after. */
    CHECK(check, look(fixture, "zero.test", SKEIN_DNS_V4) == 0);
    CHECK(check, look(fixture, "zero.test", SKEIN_DNS_V4) == 0);
    CHECK(check, fixture->fake.query_count == asked_count + 2);
}

static void
aliases_are_followed(struct fixture *fixture)
{
    struct check *check = fixture->check;
    CHECK(check,
          look(fixture, "chain.test", SKEIN_DNS_V4) == 0 && fixture->out.list[0].ip[15] == 7);
    unsigned asked_count = fixture->fake.query_count;
    CHECK(check, look(fixture, "far.test", SKEIN_DNS_V4) == 0 && fixture->out.list[0].ip[15] == 1);
    CHECK(check, fixture->fake.query_count == asked_count + 2);
    CHECK(check, strcmp(fixture->fake.last_name, "target.test") == 0);
    CHECK(check, look(fixture, "self.test", SKEIN_DNS_V4) == -SKEIN_ENOTFOUND);
    CHECK(check, look(fixture, "circle.test", SKEIN_DNS_V4) == -SKEIN_EPROTO);
}

static void
lies_are_dropped(struct fixture *fixture)
{
    static const char *const names[] = {"wrongid.test", "wrongquestion.test", "garbage.test"};
    struct check *check = fixture->check;
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++) {
        uint64_t lies = stats_of(fixture).lie_count;
        CHECK(check, look(fixture, names[i], SKEIN_DNS_V4) == 0);
        CHECK(check, fixture->out.count == 1 && fixture->out.list[0].ip[15] == 1);
        CHECK(check, stats_of(fixture).lie_count == lies + (i == 2 ? 3 : 1));
    }
    CHECK(check, look(fixture, "poison.test", SKEIN_DNS_V4) == 0 && fixture->out.count == 1);
    CHECK(check, look(fixture, "victim.test", SKEIN_DNS_V4) == 0);
    CHECK(check, fixture->out.list[0].ip[15] == 1);
}

static void
large_answers_come_by_tcp(struct fixture *fixture)
{
    struct check *check = fixture->check;
    CHECK(check, look(fixture, "large.test", SKEIN_DNS_V4) == 0);
    CHECK(check, fixture->out.count == SKEIN_DNS_ADDRESSES_MAX && fixture->fake.tcp_count == 1);
    CHECK(check, look(fixture, "oversized.test", SKEIN_DNS_V4) == 0 && fixture->out.count == 1);
    CHECK(check, fixture->fake.tcp_count == 2);
    CHECK(check, look(fixture, "tctc.test", SKEIN_DNS_V4) == -SKEIN_EPROTO);
    CHECK(check, look(fixture, "hangup.test", SKEIN_DNS_V4) == -SKEIN_EPROTO);
    CHECK(check, stats_of(fixture).tcp_count == 2 + 2 * 2);
}

static void
servers_that_cannot(struct fixture *fixture)
{
    unsigned asked_count = fixture->fake.query_count;
    CHECK(fixture->check, look(fixture, "refused.test", SKEIN_DNS_V4) == -SKEIN_EAGAIN);
    CHECK(fixture->check, look(fixture, "servfail.test", SKEIN_DNS_ANY) == -SKEIN_EAGAIN);
    CHECK(fixture->check, fixture->fake.query_count == asked_count + 6);
    CHECK(fixture->check, look(fixture, "fine.test", SKEIN_DNS_V4) == 0);
}

static void
services_and_reverse(struct fixture *fixture)
{
    struct check *check = fixture->check;
    struct skein_dns_services services;
    char name[SKEIN_DNS_NAME_BYTES];
    uint64_t deadline_ns = skein_deadline_in(20000 * MS_NS);
    unsigned first_counts[4] = {0};
    for (int i = 0; i < 50; i++) {
        CHECK(check,
              skein_dns_service(fixture->dns, "_svc._tcp.test", &services, deadline_ns) == 0);
        if (!CHECK(check, services.count == 3))
            return;
        CHECK(check, services.list[2].port == 3 && strcmp(services.list[2].name, "c.test") == 0);
        first_counts[services.list[0].port & 3]++;
    }
    CHECK(check, first_counts[2] > 40); /* weight 100 against 0 */
    unsigned second_count = 0;
    for (int i = 0; i < 2000; i++) {
        CHECK(check,
              skein_dns_service(fixture->dns, "_even._tcp.test", &services, deadline_ns) == 0);
        second_count += services.list[0].port;
    }
    CHECK(check, second_count > 850 && second_count < 1150); /* over 6 standard deviations */
    CHECK(check, skein_dns_service(fixture->dns, "_none._tcp.test", &services, deadline_ns) ==
                     -SKEIN_ENOTFOUND);
    struct skein_addr addr = {.ip = {[10] = 0xff, [11] = 0xff, 192, 0, 2, 1}};
    CHECK(check, skein_dns_reverse(fixture->dns, &addr, name, deadline_ns) == 0);
    CHECK(check, strcmp(name, "reverse.test") == 0);
    CHECK(check, strcmp(fixture->fake.last_name, "1.2.0.192.in-addr.arpa") == 0);
    addr = (struct skein_addr){.ip = {0x20, 0x01, 0x0d, 0xb8, [15] = 0x1f}};
    CHECK(check, skein_dns_reverse(fixture->dns, &addr, name, deadline_ns) == 0);
    CHECK(check,
          strcmp(fixture->fake.last_name, "f.1.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8."
                                          "b.d.0.1.0.0.2.ip6.arpa") == 0);
    addr = (struct skein_addr){.ip = {[10] = 0xff, [11] = 0xff, 10, 0, 0, 3}};
    CHECK(check, skein_dns_reverse(fixture->dns, &addr, name, deadline_ns) == 0);
    CHECK(check, strcmp(name, "node3") == 0);
}

/* Whatever keeps an address from being found keeps a service and a name from it, in the same way.
 */
static void
services_and_reverse_fail(struct fixture *fixture)
{
    static const struct {
        const char *name;
        int rc;
    } rows[] = {{"_bad name._tcp.test", -SKEIN_EINVALID},
                {"", -SKEIN_EINVALID},
                {"missing._tcp.test", -SKEIN_ENOTFOUND},
                {"nodata._tcp.test", -SKEIN_ENOTFOUND},
                {"refused._tcp.test", -SKEIN_EAGAIN},
                {"hangup._tcp.test", -SKEIN_EPROTO},
                {"circle.test", -SKEIN_EPROTO},
                {"garbage._tcp.test", 0},
                {"wrongid._tcp.test", 0},
                {"wrongquestion._tcp.test", 0}};
    struct check *check = fixture->check;
    struct skein_dns_services services;
    char name[SKEIN_DNS_NAME_BYTES] = "untouched";
    uint64_t deadline_ns = skein_deadline_in(20000 * MS_NS);
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        services.count = 77;
        CHECK(check,
              skein_dns_service(fixture->dns, rows[i].name, &services, deadline_ns) == rows[i].rc);
        CHECK(check, services.count == (rows[i].rc < 0 ? 77 : 3));
    }
    CHECK(check, stats_of(fixture).lie_count >= 5);
    struct skein_addr addr = {.ip = {[10] = 0xff, [11] = 0xff, 192, 0, 2, 88}};
    CHECK(check, skein_dns_reverse(fixture->dns, &addr, name, deadline_ns) == -SKEIN_ENOTFOUND);
    addr.ip[15] = 99; /* the root is nobody's name */
    CHECK(check, skein_dns_reverse(fixture->dns, &addr, name, deadline_ns) == -SKEIN_ENOTFOUND);
    CHECK(check, strcmp(name, "untouched") == 0);
    deadline_ns = skein_deadline_in(20 * MS_NS);
    services.count = 77;
    CHECK(check, skein_dns_service(fixture->dns, "silent._tcp.test", &services, deadline_ns) ==
                     -SKEIN_ETIMEDOUT);
    CHECK(check, services.count == 77 && skein_now_ns() >= deadline_ns);
}

static void
services_and_reverse_are_kept(struct fixture *fixture)
{
    struct check *check = fixture->check;
    struct skein_dns_services services;
    char name[SKEIN_DNS_NAME_BYTES];
    uint64_t deadline_ns = skein_deadline_in(20000 * MS_NS);
    struct skein_addr addr = {.ip = {[10] = 0xff, [11] = 0xff, 192, 0, 2, 77}};
    for (int i = 0; i < 3; i++) {
        CHECK(check,
              skein_dns_service(fixture->dns, "_Large._tcp.test", &services, deadline_ns) == 0);
        CHECK(check, services.count == SKEIN_DNS_SERVICES_MAX && fixture->fake.tcp_count == 1);
        for (uint32_t k = 0; k < services.count; k++) /* of 30 the first to be tried */
            CHECK(check, services.list[k].port == k + 1 && services.list[k].priority == k + 1);
        CHECK(check, services.ttl_ns > 55000 * MS_NS && services.ttl_ns <= 60000 * MS_NS);
        CHECK(check, skein_dns_reverse(fixture->dns, &addr, name, deadline_ns) == 0);
        CHECK(check, strcmp(name, "alias.test") == 0);
        CHECK(check,
              fixture->fake.query_count == 2 && stats_of(fixture).hit_count == 2u * (unsigned)i);
    }
    /* Each type is a question of its own. */
    CHECK(check, look(fixture, "_large._tcp.test", SKEIN_DNS_V4) == 0);
    CHECK(check, fixture->fake.query_count == 3);
}

static void
services_are_drawn_from_all_records(struct fixture *fixture)
{
    struct check *check = fixture->check;
    struct skein_dns_services services;
    uint64_t deadline_ns = skein_deadline_in(20000 * MS_NS);
    bool was_drawn[300] = {0};
    unsigned drawn_count = 0, heavy_count = 0;
    for (int i = 0; i < 100; i++) {
        if (!CHECK(check, skein_dns_service(fixture->dns, "_fleet", &services, deadline_ns) == 0))
            return;
        CHECK(check, services.count == SKEIN_DNS_SERVICES_MAX && services.list[0].port == 299);
        heavy_count += services.list[1].port == 298;
        for (uint32_t k = 0; k < services.count; k++) {
            drawn_count += !was_drawn[services.list[k].port];
            was_drawn[services.list[k].port] = true;
        }
    }
    CHECK(check, heavy_count > 85 && drawn_count > 270); /* about 99 and 298 are expected */
    CHECK(check, dns_service_unweighted(fixture->dns, "_fleet", &services, deadline_ns) == 0);
    CHECK(check, services.count == SKEIN_DNS_SERVICES_MAX);
    for (uint32_t k = 0; k < services.count; k++)
        CHECK(check, services.list[k].port == (k == 0 ? 299 : k - 1));
    CHECK(check, fixture->fake.tcp_count == 1);
}

struct asker {
    struct fixture *fixture;
    const char *name;
    uint64_t timeout_ns;
    int result;
};

static void
ask_beside(void *arg)
{
    struct asker *asker = arg;
    struct skein_dns_addresses out;
    asker->result = skein_dns_lookup(asker->fixture->dns, asker->name, SKEIN_DNS_V4, &out,
                                     skein_deadline_in(asker->timeout_ns));
}

/* Many ask the same: one query. The one who asks gives up or is cancelled: another takes over. */
static void
askers_share(struct fixture *fixture)
{
    struct check *check = fixture->check;
    struct skein_scope scope, cancelled;
    struct asker askers[20];
    unsigned asked_count = fixture->fake.query_count;
    skein_scope_init(&scope);
    skein_scope_init(&cancelled);
    for (int i = 0; i < 20; i++) {
        askers[i] = (struct asker){fixture, "zero.shared.test", 20000 * MS_NS, 1};
        CHECK(check, skein_spawn(i == 0 ? &cancelled : &scope, "asker", ask_beside, &askers[i],
                                 SKEIN_STACK_SMALL) == 0);
    }
    skein_yield();
    skein_scope_cancel(&cancelled);
    skein_scope_join(&cancelled);
    skein_scope_join(&scope);
    CHECK(check, askers[0].result == -SKEIN_ECANCELED);
    for (int i = 1; i < 20; i++)
        CHECK(check, askers[i].result == 0);
    CHECK(check, fixture->fake.query_count <= asked_count + 2);
}

/* What servers cannot answer is not asked again by each who waited for it. */
static void
askers_share_a_failure(struct fixture *fixture)
{
    struct check *check = fixture->check;
    struct skein_scope scope;
    struct asker askers[20];
    skein_scope_init(&scope);
    for (int i = 0; i < 20; i++) {
        askers[i] = (struct asker){fixture, "refused.test", 20000 * MS_NS, 1};
        CHECK(check, skein_spawn(&scope, "asker", ask_beside, &askers[i], SKEIN_STACK_SMALL) == 0);
    }
    skein_scope_join(&scope);
    for (int i = 0; i < 20; i++)
        CHECK(check, askers[i].result == -SKEIN_EAGAIN);
    CHECK(check, fixture->fake.query_count == 2 && stats_of(fixture).query_count == 1);
    /* Nor is it kept: who comes later asks anew. */
    CHECK(check, look(fixture, "refused.test", SKEIN_DNS_V4) == -SKEIN_EAGAIN);
    CHECK(check, fixture->fake.query_count == 4 && stats_of(fixture).cached_count == 0);
}

static void
silence_ends_at_the_deadline(struct fixture *fixture)
{
    struct skein_dns_addresses out;
    uint64_t deadline_ns = skein_deadline_in(20 * MS_NS);
    CHECK(fixture->check, skein_dns_lookup(fixture->dns, "silent.test", SKEIN_DNS_ANY, &out,
                                           deadline_ns) == -SKEIN_ETIMEDOUT);
    CHECK(fixture->check, skein_now_ns() >= deadline_ns);
}

static void
bounds_hold(struct check *check)
{
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    struct fixture fixture;
    char name[64];
    struct skein_dns *dns;
    options.attempt_count = 101;
    CHECK(check, skein_dns_open_why(&dns, &options, NULL) == -SKEIN_EINVALID);
    options.attempt_count = 0;
    options.cache_count_max = 5;
    options.query_count_max = 1;
    if (!set_up(&fixture, check, &options))
        return;
    for (int i = 0; i < 40; i++) {
        snprintf(name, sizeof(name), "n%d.test", i % 20);
        CHECK(check, look(&fixture, name, SKEIN_DNS_V4) == 0);
    }
    CHECK(check, stats_of(&fixture).cached_count <= 5 && stats_of(&fixture).evicted_count >= 30);
    struct asker asker = {&fixture, "silent.test", 30 * MS_NS, 1};
    struct skein_scope scope;
    skein_scope_init(&scope);
    CHECK(check, skein_spawn(&scope, "asker", ask_beside, &asker, SKEIN_STACK_SMALL) == 0);
    skein_yield();
    CHECK(check, skein_dns_lookup(fixture.dns, "other.test", SKEIN_DNS_V4, &fixture.out,
                                  skein_now_ns()) == -SKEIN_EBUSY);
    /* With time to wait for the one slot, both families are answered. */
    CHECK(check, look(&fixture, "other.test", SKEIN_DNS_ANY) == 0 && fixture.out.count == 2);
    CHECK(check, !fixture.out.is_incomplete && asker.result == -SKEIN_ETIMEDOUT);
    skein_scope_join(&scope);
    tear_down(&fixture);
}

int
dns_cases(void *arg)
{
    static void (*const cases[])(struct fixture * fixture) = {
        bad_names_are_refused,
        home_is_not_asked_about,
        answers_are_found_and_kept,
        aliases_are_followed,
        lies_are_dropped,
        large_answers_come_by_tcp,
        servers_that_cannot,
        services_and_reverse,
        services_and_reverse_fail,
        services_and_reverse_are_kept,
        services_are_drawn_from_all_records,
        askers_share,
        askers_share_a_failure,
        silence_ends_at_the_deadline,
    };
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        struct fixture fixture;
        if (!set_up(&fixture, arg, NULL))
            return 0;
        cases[i](&fixture);
        tear_down(&fixture);
    }
    bounds_hold(arg);
    return 0;
}

/* ---- where it takes seconds ---- */

static void
answers_expire(struct fixture *fixture)
{
    struct check *check = fixture->check;
    unsigned asked_count = 0;
    static const struct {
        const char *name;
        uint64_t fresh_ms, stale_ms;
        int rc;
    } rows[] = {{"short.test", 900, 1100, 0},
                {"www.test", 59000, 61000, 0},
                {"missing.test", 1900, 2100, -SKEIN_ENOTFOUND},
                {"nodata.test", 2900, 3100, -SKEIN_ENOTFOUND}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        uint64_t begin_ns = skein_now_ns();
        CHECK(check, look(fixture, rows[i].name, SKEIN_DNS_V4) == rows[i].rc);
        asked_count++;
        CHECK(check, skein_sleep(begin_ns + rows[i].fresh_ms * MS_NS) == 0);
        CHECK(check, look(fixture, rows[i].name, SKEIN_DNS_V4) == rows[i].rc);
        CHECK(check, fixture->fake.query_count == asked_count);
        CHECK(check, skein_sleep(begin_ns + rows[i].stale_ms * MS_NS) == 0);
        CHECK(check, look(fixture, rows[i].name, SKEIN_DNS_V4) == rows[i].rc);
        asked_count++;
        CHECK(check, fixture->fake.query_count == asked_count);
    }
}

static void
silence_lasts_all_rounds(struct fixture *fixture)
{
    uint64_t begin_ns = skein_now_ns();
    CHECK(fixture->check, look(fixture, "silent.test", SKEIN_DNS_V4) == -SKEIN_ETIMEDOUT);
    uint64_t took_ms = (skein_now_ns() - begin_ns) / MS_NS;
    CHECK(fixture->check, took_ms >= 3000 && took_ms < 3100); /* 1 s, then 2 s */
    CHECK(fixture->check, fixture->fake.query_count == 2 && stats_of(fixture).timeout_count == 2);
}

static void
half_an_answer_says_so(struct fixture *fixture)
{
    const struct skein_dns_addresses *out = &fixture->out;
    CHECK(fixture->check, look(fixture, "late6.test", SKEIN_DNS_ANY) == 0 && out->count == 1);
    CHECK(fixture->check, out->is_incomplete && out->ttl_ns == 0);
    CHECK(fixture->check, look(fixture, "no6.test", SKEIN_DNS_ANY) == 0 && out->count == 1);
    CHECK(fixture->check, !out->is_incomplete && out->ttl_ns > 0);
    /* A listener that never asks again can do without IPv6, but must not lose IPv4 by accident. */
    const struct {
        const char *name;
        int rc;
    } rows[] = {{"late4.test", -SKEIN_EAGAIN}, {"late6.test", 0}, {"no4.test", 0}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++)
        CHECK(fixture->check, dns_lookup_to_bind(fixture->dns, rows[i].name, SKEIN_DNS_ANY,
                                                 &fixture->out, SKEIN_NEVER) == rows[i].rc);
}

static void
queries_outlive_their_askers(struct fixture *fixture)
{
    unsigned failed_count = 0;
    fixture->fake.delay_ns = 200 * MS_NS;
    while (failed_count < 10 && skein_dns_lookup(fixture->dns, "www.test", SKEIN_DNS_V4,
                                                 &fixture->out, skein_deadline_in(150 * MS_NS)) < 0)
        failed_count++;
    CHECK(fixture->check, failed_count >= 1 && failed_count < 10);
    CHECK(fixture->check, stats_of(fixture).query_count == 2);
}

static int
look_up_numbered(void *arg, size_t index)
{
    struct fixture *fixture = arg;
    struct skein_dns_addresses out;
    char name[32];
    snprintf(name, sizeof(name), "n%zu.test", index);
    int rc = skein_dns_lookup(fixture->dns, name, SKEIN_DNS_ANY, &out, SKEIN_NEVER);
    CHECK(fixture->check, rc == 0 && out.count == 2 && out.ttl_ns <= 10 * SECOND_NS);
    return rc;
}

static void
a_burst_waits_for_slots(struct check *check)
{
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    struct fixture fixture;
    options.query_count_max = 16;
    options.ttl_ns_max = 10 * SECOND_NS;
    if (!set_up(&fixture, check, &options))
        return;
    CHECK(check, skein_for_each(40, 40, look_up_numbered, &fixture) == 0);
    CHECK(check, stats_of(&fixture).query_count == 80);
    tear_down(&fixture);
}

/* Three distant servers each answer after their third of the deadline has passed. */
static void
late_answers_count(struct check *check, const char *name, int expected)
{
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    struct dns_fake fakes[3];
    struct skein_addr servers[3];
    struct skein_dns_addresses out;
    struct skein_dns *dns;
    for (size_t i = 0; i < BASE_COUNT_OF(fakes); i++) {
        if (!dns_fake_open(&fakes[i], check))
            return;
        fakes[i].delay_ns = 800 * MS_NS;
        servers[i] = fakes[i].addr;
    }
    options.resolv_conf_path = options.hosts_path = NULL;
    options.servers = servers;
    options.server_count = BASE_COUNT_OF(servers);
    skein_assert(skein_dns_open_why(&dns, &options, NULL) == 0);
    uint64_t begin_ns = skein_now_ns();
    int rc = skein_dns_lookup(dns, name, SKEIN_DNS_V4, &out, begin_ns + 2000 * MS_NS);
    CHECK(check, rc == expected);
    CHECK(check, rc == -SKEIN_ETIMEDOUT || skein_now_ns() - begin_ns < 1000 * MS_NS);
    skein_dns_close(dns);
    for (size_t i = 0; i < BASE_COUNT_OF(fakes); i++)
        dns_fake_close(&fakes[i]);
}

static void
end_silence_after_first_round(void *arg)
{
    struct dns_fake *fake = arg;
    if (skein_sleep(skein_deadline_in(900 * MS_NS)) == 0)
        fake->is_silent = false;
}

/* @kinds has a letter for each of two servers: lame, silent, or recovering from its silence. */
static void
a_lame_server_denies_nothing(struct check *check, const char *kinds, int expected)
{
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    struct dns_fake fakes[2];
    struct skein_addr servers[2];
    struct skein_dns_addresses out;
    struct skein_dns *dns;
    for (size_t i = 0; i < BASE_COUNT_OF(fakes); i++) {
        if (!dns_fake_open(&fakes[i], check))
            return;
        fakes[i].is_lame = kinds[i] == 'l';
        fakes[i].is_silent = !fakes[i].is_lame;
        servers[i] = fakes[i].addr;
        if (kinds[i] == 'r')
            CHECK(check, skein_spawn(&fakes[i].scope, "recover", end_silence_after_first_round,
                                     &fakes[i], SKEIN_STACK_SMALL) == 0);
    }
    options.resolv_conf_path = options.hosts_path = NULL;
    options.servers = servers;
    options.server_count = BASE_COUNT_OF(servers);
    options.timeout_ns = 1000 * MS_NS;
    skein_assert(skein_dns_open_why(&dns, &options, NULL) == 0);
    CHECK(check, skein_dns_lookup(dns, "www.test", SKEIN_DNS_V4, &out, SKEIN_NEVER) == expected);
    skein_dns_close(dns);
    for (size_t i = 0; i < BASE_COUNT_OF(fakes); i++)
        dns_fake_close(&fakes[i]);
}

int
dns_slow_cases(void *arg)
{
    a_lame_server_denies_nothing(arg, "ll", -SKEIN_ENOTFOUND);
    a_lame_server_denies_nothing(arg, "ls", -SKEIN_EAGAIN);
    a_lame_server_denies_nothing(arg, "sl", -SKEIN_EAGAIN);
    a_lame_server_denies_nothing(arg, "lr", 0);
    a_lame_server_denies_nothing(arg, "rl", 0);
    a_burst_waits_for_slots(arg);
    late_answers_count(arg, "www.test", 0);
    late_answers_count(arg, "large.test", 0);
    late_answers_count(arg, "missing.test", -SKEIN_ENOTFOUND);
    late_answers_count(arg, "silent.test", -SKEIN_ETIMEDOUT);
    static void (*const cases[])(struct fixture *
                                 fixture) = {answers_expire, silence_lasts_all_rounds,
                                             half_an_answer_says_so, queries_outlive_their_askers};
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        struct fixture fixture;
        if (!set_up(&fixture, arg, NULL))
            return 0;
        cases[i](&fixture);
        tear_down(&fixture);
    }
    return 0;
}
