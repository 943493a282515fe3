/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: skein_dial races addresses as RFC 8305 says, ends at its deadline, and leaves nothing
 * behind; nor do 10,000 connects to a host that answers nothing. The same cases in virtual time:
 * tests/net. */
#include "tests/support/net_fixture.h"

#include <sys/resource.h>

#include "tests/support/dial_cases.h"
#include "tests/support/steady_clock.h"

#define CROWD_COUNT 10000u

struct dead_host {
    struct skein_endpoint at;
    int listener, fillers[8], filler_count;
};

/* 127.0.0.2 with a backlog that is full is as good as dead. */
static void
open_dead_host(struct dead_host *host, struct check *check)
{
    struct skein_net_options options = SKEIN_NET_OPTIONS_INIT;
    int rc = 0;
    *host = (struct dead_host){.at = net_test_loopback};
    host->at.addr.ip[15] = 2;
    options.backlog = 1;
    host->listener = skein_net_listen(&host->at, &options);
    CHECK(check, host->listener >= 0 && skein_net_local(host->listener, &host->at) == 0);
    while (host->filler_count < 8 && rc >= 0) {
        rc = skein_net_connect(&host->at, NULL, skein_deadline_in(100 * MS_NS));
        if (rc >= 0)
            host->fillers[host->filler_count++] = rc;
    }
    CHECK(check, rc == -SKEIN_ETIMEDOUT);
}

static void
close_dead_host(struct dead_host *host, struct check *check)
{
    while (host->filler_count > 0)
        CHECK(check, skein_close(host->fillers[--host->filler_count]) == 0);
    CHECK(check, skein_close(host->listener) == 0);
}

static int
stagger(void *arg)
{
    struct dead_host host;
    open_dead_host(&host, arg);
    dial_stagger(arg, &host.at.addr);
    close_dead_host(&host, arg);
    return 0;
}

static int
crowd(void *arg)
{
    struct dead_host host;
    struct rlimit limit;
    CHECK(arg, getrlimit(RLIMIT_NOFILE, &limit) == 0);
    open_dead_host(&host, arg);
    uint32_t count =
        limit.rlim_cur < CROWD_COUNT + 100 ? (uint32_t)limit.rlim_cur - 100 : CROWD_COUNT;
    dial_crowd(arg, &host.at.addr, count);
    close_dead_host(&host, arg);
    return 0;
}

static void
run_cases(void **state)
{
    unsigned before_count = net_test_descriptor_count();
    net_test_run_with(dial_cases, steady_clock_install);
    assert_int_equal(net_test_descriptor_count(), before_count);
}

static void
run_stagger(void **state)
{
    unsigned before_count = net_test_descriptor_count();
    net_test_run_with(stagger, steady_clock_install);
    assert_int_equal(net_test_descriptor_count(), before_count);
}

static void
run_crowd(void **state)
{
    struct rlimit before, all;
    unsigned before_count = net_test_descriptor_count();
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &before), 0);
    all = (struct rlimit){before.rlim_max, before.rlim_max};
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &all), 0);
    net_test_run_with(crowd, steady_clock_install);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &before), 0);
    assert_int_equal(net_test_descriptor_count(), before_count);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(run_cases),
        cmocka_unit_test(run_stagger),
        cmocka_unit_test(run_crowd),
    };
    return cmocka_run_group_tests_name("dial", tests, NULL, NULL);
}
