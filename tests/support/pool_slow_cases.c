/* SPDX-License-Identifier: Apache-2.0 */
/* What the pool's maintenance fiber does, over minutes of virtual time. */
#include "tests/support/pool_cases.h"
#include "tests/support/pool_fixture.h"

static void
the_least_is_kept(struct check *check)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    options.conn_count_min = 4;
    options.idle_ns_max = 3000 * MS_NS;
    options.lifetime_ns_max = 60000 * MS_NS;
    set_up(&fixture, check, &options);
    CHECK(check, skein_sleep(skein_deadline_in(2000 * MS_NS)) == 0);
    CHECK(check, stats_of(&fixture).idle_count == 4);
    struct skein_pool_conn conns[7];
    for (int i = 0; i < 7; i++)
        CHECK(check, skein_pool_acquire(fixture.pool, NULL, &conns[i], soon()) == 0);
    CHECK(check, stats_of(&fixture).open_count >= 7);
    for (int i = 0; i < 7; i++)
        skein_pool_release(fixture.pool, &conns[i], SKEIN_OUTCOME_OK);
    CHECK(check, skein_sleep(skein_deadline_in(5000 * MS_NS)) == 0);
    CHECK(check, stats_of(&fixture).open_count == 4 && stats_of(&fixture).idle_closed_count >= 3);
    CHECK(check, skein_sleep(skein_deadline_in(120000 * MS_NS)) == 0);
    CHECK(check, stats_of(&fixture).aged_count >= 4 && stats_of(&fixture).open_count == 4);
    tear_down(&fixture);
}

static void
sick_servers_are_left_alone(struct check *check)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    options.conn_count_min = 3;
    options.check_ns = 1000 * MS_NS;
    set_up(&fixture, check, &options);
    CHECK(check, skein_sleep(skein_deadline_in(3000 * MS_NS)) == 0);
    fixture.servers[2].sick = true;
    CHECK(check, skein_sleep(skein_deadline_in(4000 * MS_NS)) == 0);
    for (int i = 0; i < 10; i++) {
        int rc = request(&fixture, soon());
        CHECK(check, rc == 0 || rc == 1);
    }
    CHECK(check, stats_of(&fixture).dead_count >= 1);
    fixture.servers[2].sick = false;
    CHECK(check, skein_sleep(skein_deadline_in(4000 * MS_NS)) == 0);
    bool used = false;
    for (int i = 0; i < 10; i++)
        used |= request(&fixture, soon()) == 2;
    CHECK(check, used);
    tear_down(&fixture);
}

/* Whoever holds a connection for a while, again and again. */
struct user {
    struct fixture *fixture;
    bool used[SERVERS];
};

static void
use_for_ever(void *arg)
{
    struct user *user = arg;
    struct skein_pool_conn conn;
    while (skein_pool_acquire(user->fixture->pool, NULL, &conn, SKEIN_NEVER) == 0) {
        user->used[conn.target.value] = true;
        int rc = skein_sleep(skein_deadline_in(700 * MS_NS));
        skein_pool_release(user->fixture->pool, &conn, SKEIN_OUTCOME_OK);
        if (rc < 0)
            return;
    }
}

/* The pool is full without the one that was sick: of idle connections, or of busy ones. */
static void
the_cured_find_room(struct check *check, int user_count)
{
    struct skein_pool_options options = usual();
    struct skein_scope scope;
    struct fixture fixture;
    options.conn_count_min = options.conn_count_max = 3;
    options.check_ns = 1000 * MS_NS;
    set_up(&fixture, check, &options);
    CHECK(check, skein_sleep(skein_deadline_in(3000 * MS_NS)) == 0);
    fixture.servers[2].sick = true;
    CHECK(check, skein_sleep(skein_deadline_in(4000 * MS_NS)) == 0);
    CHECK(check, stats_of(&fixture).open_count == 3);
    fixture.servers[2].sick = false;
    struct user user = {.fixture = &fixture};
    skein_scope_init(&scope);
    for (int i = 0; i < user_count; i++)
        CHECK(check, skein_spawn(&scope, "user", use_for_ever, &user, SKEIN_STACK_SMALL) == 0);
    CHECK(check, skein_sleep(skein_deadline_in(10000 * MS_NS)) == 0);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    for (int i = 0; i < 10; i++) {
        int rc = request(&fixture, soon());
        CHECK(check, rc >= 0);
        user.used[rc < 0 ? 0 : rc] = true;
    }
    CHECK(check, user.used[2]);
    CHECK(check, stats_of(&fixture).open_count <= 3);
    tear_down(&fixture);
}

/* Each try of a mute server takes so long that the first two would be due for ever. */
static void
mute_servers_keep_nobody_waiting(struct check *check)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    options.conn_count_min = 3;
    options.check_ns = 1000 * MS_NS;
    options.connect_ns_max = 600 * MS_NS;
    set_up(&fixture, check, &options);
    CHECK(check, skein_sleep(skein_deadline_in(3000 * MS_NS)) == 0);
    for (int i = 0; i < SERVERS; i++)
        fixture.servers[i].mute = true;
    CHECK(check, skein_sleep(skein_deadline_in(10000 * MS_NS)) == 0);
    CHECK(check, request(&fixture, soon()) == -SKEIN_ENOTFOUND);
    fixture.servers[SERVERS - 1].mute = false;
    CHECK(check, skein_sleep(skein_deadline_in(10000 * MS_NS)) == 0);
    CHECK(check, request(&fixture, soon()) == SERVERS - 1);
    tear_down(&fixture);
}

/* Callers who have less time than an attempt may take blame nobody; the keeper finds out. */
static void
dead_servers_are_found_out(struct check *check, uint32_t conn_count_max)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    int failed_count = 0;
    options.conn_count_max = conn_count_max;
    options.check = NULL;
    options.greet = check_session;
    set_up(&fixture, check, &options);
    fixture.servers[1].mute = true;
    for (int i = 0; i < 60; i++) {
        int rc = request(&fixture, skein_deadline_in(1000 * MS_NS));
        failed_count += i >= 30 && rc < 0;
        CHECK(check, skein_sleep(skein_deadline_in(1000 * MS_NS)) == 0);
    }
    CHECK(check, failed_count == 0);
    fixture.servers[1].mute = false;
    CHECK(check, skein_sleep(skein_deadline_in(20000 * MS_NS)) == 0);
    bool used = false;
    for (int i = 0; i < 10; i++)
        used |= request(&fixture, soon()) == 1;
    CHECK(check, used || conn_count_max == 1); /* the only place is one that works */
    tear_down(&fixture);
}

static void
pass_ms(struct check *check, uint64_t ms)
{
    CHECK(check, skein_sleep(skein_deadline_in(ms * MS_NS)) == 0);
}

/* Many servers close a connection that has been idle for some time. */
static void
closing_idle_connections_is_healthy(struct check *check)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    set_up(&fixture, check, &options);
    for (int i = 0; i < SERVERS; i++)
        CHECK(check, request(&fixture, soon()) == i);
    stop(&fixture.servers[1]);
    start(&fixture.servers[1], check, 1);
    pass_ms(check, 12000);
    CHECK(check, stats_of(&fixture).dead_count == 1);
    for (int i = 0; i < SERVERS; i++)
        CHECK(check, request(&fixture, soon()) == i);
    tear_down(&fixture);
}

static int
greet_with(void *arg, int handle, uint64_t deadline_ns)
{
    return *(const int *)arg;
}

/* The connections that exist still work when no further one can be opened. */
static void
full_servers_stay_up(struct check *check)
{
    struct skein_pool_options options = usual();
    struct skein_pool_conn conn;
    struct fixture fixture;
    int greeting = 0;
    options.conn_count_min = 2 * SERVERS;
    options.greet = greet_with;
    options.arg = &greeting;
    set_up(&fixture, check, &options);
    pass_ms(check, 2000);
    greeting = -SKEIN_EREFUSED;
    CHECK(check, skein_pool_acquire(fixture.pool, NULL, &conn, soon()) == 0);
    skein_pool_release(fixture.pool, &conn, SKEIN_OUTCOME_NONE);
    pass_ms(check, 30000);
    for (int i = 1; i <= SERVERS; i++)
        CHECK(check, request(&fixture, soon()) == i % SERVERS);
    CHECK(check, stats_of(&fixture).connect_failed_count <= 4 * SERVERS);
    greeting = 0;
    pass_ms(check, 12000);
    CHECK(check, stats_of(&fixture).open_count == 2 * SERVERS);
    tear_down(&fixture);
}

/* The pool fails to open its first connections, with @failure, and then the cause goes away. */
static void
outages_end_soon(struct check *check, int failure, uint64_t recovery_ms)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    options.conn_count_min = 1;
    options.greet = greet_with;
    options.arg = &failure;
    set_up(&fixture, check, &options);
    pass_ms(check, 4500);
    failure = 0;
    pass_ms(check, recovery_ms);
    CHECK(check, request(&fixture, soon()) >= 0);
    tear_down(&fixture);
}

/* Each failed probe doubles a breaker's pause, which must not outlast a long outage by much. */
static void
long_outages_end_soon(struct check *check)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    int failure = -ECONNREFUSED;
    options.check = NULL;
    options.greet = greet_with;
    options.arg = &failure;
    set_up(&fixture, check, &options);
    for (int i = 0; i < 350; i++) {
        CHECK(check, request(&fixture, soon()) < 0);
        pass_ms(check, 100);
    }
    failure = 0;
    uint64_t until_ns = skein_deadline_in(2 * options.breaker.open_ns);
    while (request(&fixture, soon()) < 0 && CHECK(check, skein_now_ns() < until_ns))
        pass_ms(check, 100);
    tear_down(&fixture);
}

/* One server hangs with many idle connections, and another one recovers meanwhile. */
static void
hung_servers_delay_no_recovery(struct check *check)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    options.conn_count_min = options.conn_count_max = 40;
    set_up(&fixture, check, &options);
    fixture.servers[1].sick = fixture.servers[2].sick = true;
    pass_ms(check, 5000);
    CHECK(check, stats_of(&fixture).idle_count == 40);
    fixture.servers[0].mute = true;
    pass_ms(check, 15000);
    fixture.servers[1].sick = false;
    pass_ms(check, 20000);
    CHECK(check, request(&fixture, soon()) == 1);
    tear_down(&fixture);
}

/* Adds targets that all lead to the last server, which falls silent, and calls each target once. */
static void
add_mute_targets(struct fixture *fixture, uint32_t count)
{
    struct server *server = &fixture->servers[SERVERS - 1];
    server->mute = true;
    for (uint32_t i = SERVERS; i < SERVERS + count; i++)
        CHECK(fixture->check,
              skein_pool_add(fixture->pool, (struct skein_target_id){i}, &server->at, 1) == 0);
    for (uint32_t i = 0; i < SERVERS + count; i++)
        (void)request(fixture, skein_deadline_in(50 * MS_NS));
}

/* Returns how many different targets a series of acquires reaches, or 0 if one fails. */
static int
count_targets_in_use(struct fixture *fixture)
{
    uint32_t used = 0;
    for (int i = 0; i < 32; i++) {
        struct skein_pool_conn conn;
        if (skein_pool_acquire(fixture->pool, NULL, &conn, skein_deadline_in(50 * MS_NS)) < 0)
            return 0;
        used |= 1u << conn.target.value;
        skein_pool_release(fixture->pool, &conn, SKEIN_OUTCOME_OK);
    }
    return __builtin_popcount(used);
}

/* A whole zone falls silent and returns. Neither takes longer to notice than for one target. */
static void
silent_targets_are_probed_together(struct check *check)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    options.conn_count_max = 64;
    options.greet = check_session;
    set_up(&fixture, check, &options);
    add_mute_targets(&fixture, 12);
    pass_ms(check, 7000);
    CHECK(check, count_targets_in_use(&fixture) == SERVERS - 1);
    pass_ms(check, 30000);
    fixture.servers[SERVERS - 1].mute = false;
    pass_ms(check, 12000);
    CHECK(check, count_targets_in_use(&fixture) == SERVERS + 12);
    tear_down(&fixture);
}

/* The pool is closed while probes wait, and until then they leave places for callers. */
static void
probes_leave_room(struct check *check)
{
    struct skein_pool_options options = usual();
    struct skein_pool_conn conns[3];
    struct fixture fixture;
    options.check = NULL;
    options.greet = check_session;
    set_up(&fixture, check, &options);
    add_mute_targets(&fixture, 12);
    pass_ms(check, 2000);
    struct skein_target_id avoid[13];
    for (uint32_t i = 0; i < BASE_COUNT_OF(avoid); i++)
        avoid[i].value = SERVERS - 1 + i;
    struct skein_ask ask = {.avoid = avoid, .avoid_count = BASE_COUNT_OF(avoid)};
    for (size_t i = 0; i < BASE_COUNT_OF(conns); i++)
        skein_assert(
            skein_pool_acquire(fixture.pool, &ask, &conns[i], skein_deadline_in(50 * MS_NS)) == 0);
    for (size_t i = 0; i < BASE_COUNT_OF(conns); i++)
        skein_pool_release(fixture.pool, &conns[i], SKEIN_OUTCOME_OK);
    tear_down(&fixture);
}

/* If all targets time out together, the last one stays up, so that callers can still try it. */
static void
one_suspect_stays_up(struct check *check)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    options.check = NULL;
    options.greet = check_session;
    set_up(&fixture, check, &options);
    fixture.servers[0].mute = fixture.servers[1].mute = true;
    add_mute_targets(&fixture, 0);
    pass_ms(check, 8000);
    CHECK(check, request(&fixture, skein_deadline_in(50 * MS_NS)) != -SKEIN_ENOTFOUND);
    tear_down(&fixture);
}

static void
release_soon(void *arg)
{
    struct fixture *fixture = ((void **)arg)[0];
    pass_ms(fixture->check, 20);
    skein_pool_release(fixture->pool, ((void **)arg)[1], SKEIN_OUTCOME_OK);
}

/* The server has stopped greeting, but the connection that it has still works. */
static void
released_connections_end_the_wait(struct check *check)
{
    struct skein_pool_options options = usual();
    struct skein_pool_conn held, next;
    struct skein_scope scope;
    struct fixture fixture;
    options.greet = check_session;
    set_up(&fixture, check, &options);
    for (uint32_t i = 1; i < SERVERS; i++)
        CHECK(check, skein_pool_remove(fixture.pool, (struct skein_target_id){i}) == 0);
    skein_assert(skein_pool_acquire(fixture.pool, NULL, &held, soon()) == 0);
    fixture.servers[0].mute = true;
    void *both[] = {&fixture, &held};
    skein_scope_init(&scope);
    CHECK(check, skein_spawn(&scope, "holder", release_soon, both, SKEIN_STACK_SMALL) == 0);
    if (CHECK(check,
              skein_pool_acquire(fixture.pool, NULL, &next, skein_deadline_in(100 * MS_NS)) == 0))
        skein_pool_release(fixture.pool, &next, SKEIN_OUTCOME_OK);
    skein_scope_join(&scope);
    tear_down(&fixture);
}

static int
greet_slowly(void *arg, int handle, uint64_t deadline_ns)
{
    return skein_sleep(skein_deadline_in(SECOND_NS));
}

static void
keys_stay_with_slow_targets(struct check *check)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    options.balancer = SKEIN_BALANCER_IP_HASH;
    options.greet = greet_slowly;
    set_up(&fixture, check, &options);
    CHECK(check, request(&fixture, soon()) >= 0 && stats_of(&fixture).connect_count == 1);
    tear_down(&fixture);
}

int
pool_slow_cases(void *arg)
{
    silent_targets_are_probed_together(arg);
    probes_leave_room(arg);
    released_connections_end_the_wait(arg);
    keys_stay_with_slow_targets(arg);
    one_suspect_stays_up(arg);
    closing_idle_connections_is_healthy(arg);
    full_servers_stay_up(arg);
    outages_end_soon(arg, -EMFILE, 0);
    outages_end_soon(arg, -ECONNREFUSED, 2000);
    long_outages_end_soon(arg);
    hung_servers_delay_no_recovery(arg);
    dead_servers_are_found_out(arg, 8);
    dead_servers_are_found_out(arg, 1);
    mute_servers_keep_nobody_waiting(arg);
    the_least_is_kept(arg);
    sick_servers_are_left_alone(arg);
    the_cured_find_room(arg, 0);
    the_cured_find_room(arg, 8);
    return 0;
}
