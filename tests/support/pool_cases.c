/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/support/pool_cases.h"
#include "tests/support/pool_fixture.h"

static void
bad_options(struct check *check)
{
    struct skein_pool *pool = NULL;
    struct skein_pool_options rows[4];
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++)
        rows[i] = usual();
    rows[0].conn_count_min = 9;
    rows[1].target_count_max = SKEIN_BALANCER_TARGETS_MAX + 1;
    rows[2].breaker.failure_per_mille = 1001;
    rows[3].retry.ratio_per_mille = 1001;
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++)
        CHECK(check, skein_pool_open_why(&pool, &rows[i], NULL) == -SKEIN_EINVALID);
    CHECK(check, pool == NULL);
    struct skein_pool_options options = usual();
    struct skein_pool_conn conn;
    CHECK(check, skein_pool_open_why(&pool, &options, NULL) == 0);
    CHECK(check, skein_pool_acquire(pool, NULL, &conn, soon()) == -SKEIN_ENOTFOUND);
    CHECK(check, skein_pool_remove(pool, (struct skein_target_id){1}) == -SKEIN_ENOTFOUND);
    skein_pool_close(pool);
    skein_pool_close(NULL);
}

static void
connections_are_reused(struct check *check)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    set_up(&fixture, check, &options);
    for (int i = 0; i < 30; i++)
        CHECK(check, request(&fixture, soon()) == i % SERVERS);
    struct skein_pool_stats stats = stats_of(&fixture);
    CHECK(check, stats.connect_count == SERVERS && stats.reused_count == 30 - SERVERS);
    CHECK(check, stats.open_count == SERVERS && stats.idle_count == SERVERS);
    CHECK(check, fixture.servers[1].accepted_count == 1);
    tear_down(&fixture);
}

struct client {
    struct fixture *fixture;
    struct skein_pool_conn conn;
    uint64_t deadline_ns;
    unsigned *order, my_order;
    int result;
};

static void
hold_one(void *arg)
{
    struct client *client = arg;
    client->result =
        skein_pool_acquire(client->fixture->pool, NULL, &client->conn, client->deadline_ns);
    client->my_order = (*client->order)++;
}

/* Eight places, twelve who want one: the bound holds, those who wait are served in their order. */
static void
waiters_are_served_in_order(struct check *check)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    struct skein_scope scope;
    struct client clients[14];
    unsigned order = 0;
    options.waiter_count_max = 5;
    set_up(&fixture, check, &options);
    skein_scope_init(&scope);
    for (int i = 0; i < 14; i++) {
        clients[i] = (struct client){
            .fixture = &fixture, .order = &order, .deadline_ns = soon(), .result = 1};
        if (i == 9)
            clients[i].deadline_ns = skein_deadline_in(20 * MS_NS);
        CHECK(check, skein_spawn(&scope, "client", hold_one, &clients[i], SKEIN_STACK_SMALL) == 0);
    }
    CHECK(check, skein_sleep(skein_deadline_in(40 * MS_NS)) == 0);
    for (int i = 0; i < 8; i++)
        CHECK(check, clients[i].result == 0);
    CHECK(check, clients[9].result == -SKEIN_ETIMEDOUT);
    CHECK(check, clients[13].result == -SKEIN_EAGAIN); /* five wait already */
    CHECK(check, clients[8].result == 1 && clients[10].result == 1);
    CHECK(check, stats_of(&fixture).open_count == 8 && stats_of(&fixture).waiting_count == 4);
    for (int i = 0; i < 8; i++)
        skein_pool_release(fixture.pool, &clients[i].conn, SKEIN_OUTCOME_OK);
    skein_scope_join(&scope);
    static const int waited[] = {8, 10, 11, 12};
    for (int i = 0; i < 4; i++) {
        struct client *client = &clients[waited[i]];
        CHECK(check, client->result == 0);
        CHECK(check, i == 0 || client->my_order > clients[waited[i - 1]].my_order);
        skein_pool_release(fixture.pool, &client->conn, SKEIN_OUTCOME_OK);
    }
    CHECK(check, stats_of(&fixture).open_count <= 8 && stats_of(&fixture).refused_count == 1);
    tear_down(&fixture);
}

/* A server that is gone: requests go to the others, its breaker opens, it is asked no more; when it
 * is back it is used again. */
static void
dead_servers_are_failed_over(struct check *check)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    options.breaker.call_count_min = 3;
    options.breaker.open_ns = options.breaker.open_ns_max = 50 * MS_NS;
    set_up(&fixture, check, &options);
    stop(&fixture.servers[1]);
    for (int i = 0; i < 40; i++) {
        int rc = request(&fixture, soon());
        CHECK(check, rc == 0 || rc == 2);
    }
    struct skein_pool_stats stats = stats_of(&fixture);
    CHECK(check, stats.connect_failed_count >= 3 && stats.connect_failed_count <= 8);
    start(&fixture.servers[1], check, 1);
    CHECK(check, skein_sleep(skein_deadline_in(60 * MS_NS)) == 0);
    for (int i = 0; i < 9; i++)
        CHECK(check, request(&fixture, soon()) >= 0);
    CHECK(check, fixture.servers[1].served_count >= 2);
    /* All gone: the error says so, after the rounds that the budget gives. */
    for (int i = 0; i < SERVERS; i++)
        stop(&fixture.servers[i]);
    CHECK(check, skein_sleep(skein_deadline_in(150 * MS_NS)) == 0);
    int rc = request(&fixture, soon());
    CHECK(check, rc == -ECONNREFUSED || rc == -SKEIN_EBUSY);
    CHECK(check, stats_of(&fixture).retry_count >= 1);
    for (int i = 0; i < SERVERS; i++)
        start(&fixture.servers[i], check, (unsigned)i);
    tear_down(&fixture);
}

/* One breaker is open, the other servers refuse: that is an error that may pass, and is tried
 * again; only when every breaker is open there is nothing to try. */
static void
one_open_breaker_is_not_all(struct check *check)
{
    struct skein_pool_options options = usual();
    struct skein_pool_conn conns[SERVERS];
    struct fixture fixture;
    options.breaker.call_count_min = 2;
    options.check = NULL;
    set_up(&fixture, check, &options);
    for (int i = 0; i < 2 * SERVERS; i++) {
        struct skein_pool_conn *conn = &conns[i % SERVERS];
        CHECK(check, skein_pool_acquire(fixture.pool, NULL, conn, soon()) == 0);
        bool fails = conn->target.value == SERVERS - 1;
        skein_pool_release(fixture.pool, conn, fails ? SKEIN_OUTCOME_FAILED : SKEIN_OUTCOME_NONE);
    }
    for (int i = 0; i < SERVERS; i++)
        stop(&fixture.servers[i]);
    uint64_t retry_count = stats_of(&fixture).retry_count;
    CHECK(check, skein_pool_acquire(fixture.pool, NULL, &conns[0], soon()) == -SKEIN_EBUSY);
    CHECK(check, stats_of(&fixture).retry_count == retry_count + 2);
    CHECK(check, skein_pool_acquire(fixture.pool, NULL, &conns[0], soon()) == -SKEIN_EBUSY);
    CHECK(check, stats_of(&fixture).retry_count == retry_count + 2);
    for (int i = 0; i < SERVERS; i++)
        start(&fixture.servers[i], check, (unsigned)i);
    tear_down(&fixture);
}

/* Trials that have been answered keep nobody out, however long their connections are held. */
static void
answered_trials_close_the_breaker(struct check *check)
{
    struct skein_pool_options options = usual();
    struct skein_pool_conn trial, other;
    struct fixture fixture;
    options.breaker.call_count_min = options.breaker.probe_count = 1;
    options.breaker.open_ns = MS_NS;
    options.check = NULL;
    set_up(&fixture, check, &options);
    for (uint32_t i = 1; i < SERVERS; i++)
        CHECK(check, skein_pool_remove(fixture.pool, (struct skein_target_id){i}) == 0);
    CHECK(check, skein_pool_acquire(fixture.pool, NULL, &trial, soon()) == 0);
    skein_pool_release(fixture.pool, &trial, SKEIN_OUTCOME_FAILED);
    CHECK(check, skein_sleep(skein_deadline_in(MS_NS)) == 0);
    CHECK(check, skein_pool_acquire(fixture.pool, NULL, &trial, soon()) == 0);
    CHECK(check, skein_pool_acquire(fixture.pool, NULL, &other, soon()) == -SKEIN_EBUSY);
    skein_pool_answered(fixture.pool, &trial);
    CHECK(check, skein_pool_acquire(fixture.pool, NULL, &other, soon()) == 0);
    skein_pool_release(fixture.pool, &trial, SKEIN_OUTCOME_NONE);
    skein_pool_release(fixture.pool, &other, SKEIN_OUTCOME_NONE);
    tear_down(&fixture);
}

static void
request_when_cancelled(void *fixture)
{
    (void)skein_sleep(SKEIN_NEVER);
    (void)request(fixture, soon());
}

static void
cancelled_callers_close_nothing(struct check *check)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    struct skein_scope scope;
    options.trust_ns = 0;
    set_up(&fixture, check, &options);
    for (int i = 0; i < SERVERS; i++)
        CHECK(check, request(&fixture, soon()) == i);
    skein_scope_init(&scope);
    CHECK(check, !skein_spawn(&scope, "late", request_when_cancelled, &fixture, SKEIN_STACK_SMALL));
    skein_yield();
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    CHECK(check, stats_of(&fixture).dead_count == 0);
    tear_down(&fixture);
}

/* What the server closed while it was idle is not handed out. */
static void
closed_ones_are_not_handed_out(struct check *check)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    options.trust_ns = 0;
    set_up(&fixture, check, &options);
    for (int i = 0; i < SERVERS; i++)
        CHECK(check, request(&fixture, soon()) == i);
    for (int i = 0; i < SERVERS; i++) {
        stop(&fixture.servers[i]);
        start(&fixture.servers[i], check, (unsigned)i);
    }
    CHECK(check, skein_sleep(skein_deadline_in(5 * MS_NS)) == 0);
    for (int i = 0; i < SERVERS; i++)
        CHECK(check, request(&fixture, soon()) == i);
    CHECK(check, stats_of(&fixture).dead_count == SERVERS);
    tear_down(&fixture);
}

static void
targets_come_and_go(struct check *check)
{
    struct skein_pool_options options = usual();
    struct skein_pool_conn conn;
    struct fixture fixture;
    set_up(&fixture, check, &options);
    CHECK(check,
          skein_pool_add(fixture.pool, (struct skein_target_id){1}, &loopback, 1) == -SKEIN_EEXIST);
    for (int i = 0; i < SERVERS; i++)
        CHECK(check, request(&fixture, soon()) == i);
    CHECK(check, skein_pool_acquire(fixture.pool, NULL, &conn, soon()) == 0);
    CHECK(check, conn.target.value == 0);
    CHECK(check, skein_pool_remove(fixture.pool, conn.target) == 0);
    CHECK(check, stats_of(&fixture).open_count == SERVERS);
    for (int i = 0; i < 6; i++)
        CHECK(check, request(&fixture, soon()) == 1 + i % 2);
    skein_pool_release(fixture.pool, &conn, SKEIN_OUTCOME_OK);
    CHECK(check, conn.handle == -1 && stats_of(&fixture).open_count == SERVERS - 1);
    CHECK(check, skein_pool_add(fixture.pool, (struct skein_target_id){0}, &fixture.servers[0].at,
                                1) == 0);
    struct skein_target_id tried[] = {{1}, {2}};
    struct skein_ask ask = {.avoid = tried, .avoid_count = 2};
    CHECK(check, skein_pool_acquire(fixture.pool, &ask, &conn, soon()) == 0);
    CHECK(check, conn.target.value == 0);
    skein_pool_release(fixture.pool, &conn, SKEIN_OUTCOME_NONE);
    CHECK(check, stats_of(&fixture).open_count == SERVERS - 1);
    tear_down(&fixture);
}

static void
targets_are_replaced_at_once(struct check *check)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    set_up(&fixture, check, &options);
    for (int i = 0; i < SERVERS; i++)
        CHECK(check, request(&fixture, soon()) == i);
    /* Target 0 goes, target 1 stays, and target 2 moves to the first server. */
    struct skein_pool_target targets[] = {{{1}, fixture.servers[1].at, 1},
                                          {{1}, fixture.servers[0].at, 0}};
    CHECK(check, skein_pool_replace(fixture.pool, targets, 2) == -SKEIN_EINVALID);
    targets[1].weight = 1;
    CHECK(check, skein_pool_replace(fixture.pool, targets, 2) == -SKEIN_EEXIST);
    for (int i = 0; i < SERVERS; i++)
        CHECK(check, request(&fixture, soon()) == i);
    targets[1].id.value = fixture.servers[0].number = 2;
    CHECK(check, skein_pool_replace(fixture.pool, targets, 2) == 0);
    unsigned counts[SERVERS] = {0};
    for (int i = 0; i < 4; i++) {
        int rc = request(&fixture, soon());
        if (CHECK(check, rc >= 0))
            counts[rc]++;
    }
    CHECK(check, counts[1] == 2 && counts[2] == 2);
    CHECK(check, fixture.servers[0].accepted_count == 2 && fixture.servers[1].accepted_count == 1);
    for (uint64_t until_ns = soon(); stats_of(&fixture).open_count > 2;)
        if (!CHECK(check, skein_sleep(skein_deadline_in(MS_NS)) == 0 && skein_now_ns() < until_ns))
            break;
    /* Closing the pool also closes what the keeper has not got to. */
    CHECK(check, skein_pool_replace(fixture.pool, NULL, 0) == 0);
    CHECK(check, request(&fixture, soon()) == -SKEIN_ENOTFOUND);
    tear_down(&fixture);
}

static void
drained_pools_give_nothing(struct check *check)
{
    struct skein_pool_options options = usual();
    struct skein_pool_conn conn, other;
    struct skein_scope scope;
    struct fixture fixture;
    unsigned order = 0;
    options.conn_count_max = 1;
    set_up(&fixture, check, &options);
    CHECK(check, skein_pool_acquire(fixture.pool, NULL, &conn, soon()) == 0);
    struct client waiting = {
        .fixture = &fixture, .order = &order, .deadline_ns = soon(), .result = 1};
    skein_scope_init(&scope);
    CHECK(check, skein_spawn(&scope, "client", hold_one, &waiting, SKEIN_STACK_SMALL) == 0);
    skein_yield();
    CHECK(check, skein_pool_drain(fixture.pool, skein_deadline_in(5 * MS_NS)) == -SKEIN_ETIMEDOUT);
    skein_scope_join(&scope);
    CHECK(check, waiting.result == -SKEIN_ECLOSED);
    CHECK(check, skein_pool_acquire(fixture.pool, NULL, &other, soon()) == -SKEIN_ECLOSED);
    skein_pool_release(fixture.pool, &conn, SKEIN_OUTCOME_OK);
    CHECK(check, skein_pool_drain(fixture.pool, soon()) == 0);
    CHECK(check, stats_of(&fixture).open_count == 0);
    tear_down(&fixture);
}

static int
greet_until(void *arg, int handle, uint64_t deadline_ns)
{
    char byte;
    const bool *silent = arg;
    return *silent ? (int)skein_socket_recv(handle, &byte, 1, deadline_ns) : 0;
}

/* Whose time is up has learned nothing about the targets: no breaker opens. */
static void
hurried_callers_blame_nobody(struct check *check)
{
    struct skein_pool_options options = usual();
    struct fixture fixture;
    struct skein_deadline near;
    bool silent = true;
    options.greet = greet_until;
    options.check = NULL;
    options.arg = &silent;
    options.breaker.call_count_min = 1;
    set_up(&fixture, check, &options);
    skein_deadline_push(&near, skein_deadline_in(20 * MS_NS));
    CHECK(check, request(&fixture, SKEIN_NEVER) == -SKEIN_ETIMEDOUT);
    skein_deadline_pop(&near);
    CHECK(check, stats_of(&fixture).connect_count == 1);
    silent = false;
    for (int i = 0; i < SERVERS; i++)
        CHECK(check, request(&fixture, soon()) >= 0);
    tear_down(&fixture);
}

/* Each shard has its own pool, and a key must reach the same target through all of them. */
static void
pools_agree_on_keys(struct check *check)
{
    struct skein_pool_options options = usual();
    struct fixture fixtures[2];
    options.balancer = SKEIN_BALANCER_IP_HASH;
    for (int i = 0; i < 2; i++)
        set_up(&fixtures[i], check, &options);
    for (uint64_t key = 0; key < 20; key++) {
        uint32_t targets[2] = {0};
        for (int i = 0; i < 2; i++) {
            struct skein_pool_conn conn;
            struct skein_ask ask = {.key = key};
            if (!CHECK(check, skein_pool_acquire(fixtures[i].pool, &ask, &conn, soon()) == 0))
                continue;
            targets[i] = conn.target.value;
            skein_pool_release(fixtures[i].pool, &conn, SKEIN_OUTCOME_OK);
        }
        CHECK(check, targets[0] == targets[1]);
    }
    for (int i = 0; i < 2; i++)
        tear_down(&fixtures[i]);
}

/* The broken targets have no requests, so the balancer prefers all of them to the busy ones. */
static void
open_breakers_hide_no_target(struct check *check)
{
    enum { BROKEN_COUNT = 50 };
    struct skein_pool_options options = usual();
    struct skein_pool_conn conns[2 * SERVERS];
    struct fixture fixture;
    options.balancer = SKEIN_BALANCER_LEAST_CONNECTIONS;
    options.breaker.call_count_min = 1;
    options.breaker.open_ns = options.breaker.open_ns_max = 3600 * SECOND_NS;
    set_up(&fixture, check, &options);
    for (int i = 0; i < SERVERS; i++)
        CHECK(check, skein_pool_acquire(fixture.pool, NULL, &conns[i], soon()) == 0);
    for (uint32_t i = 0; i < BROKEN_COUNT; i++) {
        struct skein_target_id id = {SERVERS + i};
        struct skein_pool_conn conn;
        CHECK(check, skein_pool_add(fixture.pool, id, &fixture.servers[i % SERVERS].at, 1) == 0);
        if (CHECK(check, skein_pool_acquire(fixture.pool, NULL, &conn, soon()) == 0))
            skein_pool_release(fixture.pool, &conn, SKEIN_OUTCOME_FAILED);
    }
    int count = SERVERS;
    while (count < 2 * SERVERS &&
           CHECK(check, skein_pool_acquire(fixture.pool, NULL, &conns[count], soon()) == 0))
        CHECK(check, conns[count++].target.value < SERVERS);
    for (int i = 0; i < count; i++)
        skein_pool_release(fixture.pool, &conns[i], SKEIN_OUTCOME_FAILED);
    CHECK(check, request(&fixture, soon()) == -SKEIN_EBUSY);
    tear_down(&fixture);
}

int
pool_cases(void *arg)
{
    bad_options(arg);
    connections_are_reused(arg);
    waiters_are_served_in_order(arg);
    dead_servers_are_failed_over(arg);
    one_open_breaker_is_not_all(arg);
    answered_trials_close_the_breaker(arg);
    cancelled_callers_close_nothing(arg);
    closed_ones_are_not_handed_out(arg);
    targets_come_and_go(arg);
    targets_are_replaced_at_once(arg);
    drained_pools_give_nothing(arg);
    hurried_callers_blame_nobody(arg);
    pools_agree_on_keys(arg);
    open_breakers_hide_no_target(arg);
    return 0;
}
