/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "base/options.h"
#include "base/usage.h"
#include "core/failure.h"
#include "core/why.h"
#include "net/metrics.h"
#include "net/pool/balancer.h"
#include "net/pool/breaker.h"
#include "net/pool/options.h"
#include "net/pool/pool_internal.h"
#include "skein/file.h"
#include "skein/timer.h"

/* After this long, skein_pool_close warns that it is waiting for acquired connections. */
#define CLOSE_PATIENCE_NS UINT64_C(3000000000)

int
skein_pool_open_why(struct skein_pool **out_pool, const struct skein_pool_options *options,
                    char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(pool_options, options, out_why);
    const struct skein_pool_options own = pool_options_complete(options);
    options = &own;
    struct skein_balancer_options balancing = SKEIN_BALANCER_OPTIONS_INIT;
    struct skein_retry_budget retry;
    balancing.kind = options->balancer;
    balancing.target_count_max = options->target_count_max;
    /* The pools of all shards and processes must map a key to the same target. */
    if (options->balancer != SKEIN_BALANCER_IP_HASH)
        balancing.seed = skein_random();
    const char *fault = pool_options_fault(options);
    if (fault)
        return why_fail(out_why, -SKEIN_EINVALID, "%s", fault);
    skein_assert(skein_retry_init(&retry, &options->retry) == 0);
    struct skein_balancer *balancer;
    int rc = skein_balancer_open_why(&balancer, &balancing, out_why);
    if (rc < 0)
        return rc;
    struct skein_pool *pool = mem_zalloc(sizeof(*pool));
    OBJECT_OPEN(pool);
    pool->shard = skein_shard_current();
    pool->options = *options;
    pool->balancer = balancer;
    pool->retry = retry;
    list_init(&pool->targets);
    skein_semaphore_init(&pool->places, options->conn_count_max);
    skein_gate_init(&pool->gate);
    skein_scope_init(&pool->keeper_scope);
    rc = skein_spawn(&pool->keeper_scope, "pool-keeper", pool_keeper, pool, SKEIN_STACK_SMALL);
    if (rc < 0) {
        skein_balancer_close(balancer);
        mem_free(pool);
        return why_fail_code(out_why, rc, "cannot open the pool");
    }
    pool_metrics_open(pool);
    owner_hold_acquire(&pool->hold, "skein_pool_close");
    *out_pool = pool;
    return 0;
}

/* ---- targets ---- */

struct pool_target *
pool_target_find(struct skein_pool *pool, struct skein_target_id id)
{
    list_for_each (link, &pool->targets) {
        struct pool_target *target = LIST_ENTRY(link, struct pool_target, link);
        if (target->id.value == id.value && !target->removed)
            return target;
    }
    return NULL;
}

int
skein_pool_add(struct skein_pool *pool, struct skein_target_id id,
               const struct skein_endpoint *endpoint, uint32_t weight)
{
    OBJECT_CHECK(pool);
    OWNER_CHECK(pool->shard);
    int rc = skein_balancer_add(pool->balancer, id, weight);
    if (rc < 0)
        return rc;
    struct pool_target *target = mem_zalloc(sizeof(*target));
    target->id = id;
    target->endpoint = *endpoint;
    list_init(&target->idle);
    list_init(&target->shared);
    rc = skein_breaker_init(&target->breaker, &pool->options.breaker, skein_now_ns());
    skein_assert(rc == 0);
    list_push_back(&pool->targets, &target->link);
    pool_metrics_target(pool, target);
    return 0;
}

/* Takes a target out of use, without suspending. It is freed with its last reference. */
static void
retire_target(struct skein_pool *pool, struct pool_target *target)
{
    struct skein_list *link;
    int rc = skein_balancer_remove(pool->balancer, target->id);
    skein_assert(rc == 0);
    target->removed = true;
    skein_breaker_metrics_remove(&target->breaker);
    while ((link = list_pop_front(&target->shared))) {
        struct pool_shared *shared = LIST_ENTRY(link, struct pool_shared, link);
        shared->retire(shared);
    }
}

static void
drop_target(struct skein_pool *pool, struct pool_target *target)
{
    if (!target->removed)
        retire_target(pool, target);
    pool_target_close_idle(pool, target);
}

int
skein_pool_remove(struct skein_pool *pool, struct skein_target_id id)
{
    OBJECT_CHECK(pool);
    OWNER_CHECK(pool->shard);
    struct pool_target *target = pool_target_find(pool, id);
    if (!target)
        return -SKEIN_ENOTFOUND;
    drop_target(pool, target);
    return 0;
}

static int
check_targets(const struct skein_pool *pool, const struct skein_pool_target *targets,
              uint32_t count)
{
    if (count > pool->options.target_count_max)
        return -SKEIN_EAGAIN;
    for (uint32_t i = 0; i < count; i++) {
        if (targets[i].weight < 1 || targets[i].weight > SKEIN_BALANCER_WEIGHT_MAX)
            return -SKEIN_EINVALID;
        for (uint32_t k = 0; k < i; k++)
            if (targets[k].id.value == targets[i].id.value)
                return -SKEIN_EEXIST;
    }
    return 0;
}

static bool
is_among(struct skein_pool *pool, const struct pool_target *target,
         const struct skein_pool_target *targets, uint32_t count)
{
    uint32_t weight = balancer_find(pool->balancer, target->id)->weight;
    for (uint32_t i = 0; i < count; i++)
        if (targets[i].id.value == target->id.value)
            return targets[i].weight == weight &&
                   pool_endpoints_equal(&targets[i].endpoint, &target->endpoint);
    return false;
}

int
skein_pool_replace(struct skein_pool *pool, const struct skein_pool_target *targets, uint32_t count)
{
    OBJECT_CHECK(pool);
    OWNER_CHECK(pool->shard);
    int rc = check_targets(pool, targets, count);
    if (rc < 0)
        return rc;
    list_for_each_safe (link, &pool->targets) {
        struct pool_target *target = LIST_ENTRY(link, struct pool_target, link);
        if (target->removed || is_among(pool, target, targets, count))
            continue;
        target->conn_count++;
        retire_target(pool, target);
        pool_target_let_go(target);
    }
    for (uint32_t i = 0; i < count; i++) {
        rc = skein_pool_add(pool, targets[i].id, &targets[i].endpoint, targets[i].weight);
        skein_assert(rc == 0 || rc == -SKEIN_EEXIST);
    }
    return 0;
}

/* Called when the circuit breakers of all targets are open. Lets probes through once every
 * `open_ns`, and returns whether it has done so now. A breaker normally stays open longer after
 * each failure, which suits a target with working alternatives. Without any, that would only
 * prolong the outage after the servers are back. */
static bool
probes_early(struct skein_pool *pool)
{
    uint64_t now_ns = skein_now_ns();
    if (pool->shut_since_ns == 0)
        pool->shut_since_ns = now_ns;
    if (now_ns - pool->shut_since_ns < pool->options.breaker.open_ns)
        return false;
    pool->shut_since_ns = now_ns;
    list_for_each (link, &pool->targets) {
        struct skein_breaker *breaker = &LIST_ENTRY(link, struct pool_target, link)->breaker;
        if (breaker->state == SKEIN_BREAKER_OPEN)
            breaker->until_ns = 0;
    }
    return true;
}

/* Closes every target's circuit breaker, and clears its `down` flag. Returns whether any target
 * changed. */
static bool
readmit_targets(struct skein_pool *pool)
{
    bool any = false;
    list_for_each (link, &pool->targets) {
        struct pool_target *target = LIST_ENTRY(link, struct pool_target, link);
        if (target->removed || (!target->down && target->breaker.state == SKEIN_BREAKER_CLOSED))
            continue;
        breaker_close(&target->breaker, skein_now_ns());
        target->down = false;
        int rc = skein_balancer_set_up(pool->balancer, target->id, true);
        skein_assert(rc == 0);
        any = true;
    }
    return any;
}

/* If the target's circuit breaker is half open, reports this call as a successful probe. The target
 * has begun to answer, so the breaker need not wait until the connection is released. */
static void
end_trial(struct pool_conn *conn)
{
    struct skein_breaker *breaker = &conn->target->breaker;
    if (conn->is_reported || breaker->state != SKEIN_BREAKER_HALF_OPEN)
        return;
    skein_breaker_report(breaker, &conn->pass, SKEIN_OUTCOME_OK, skein_now_ns());
    conn->is_reported = true;
}

/* ---- acquiring ---- */

/* The maximum number of targets that one attempt to acquire a connection tries. */
#define TRIED_MAX 32

/* The state of one acquire while it tries the targets. */
struct search {
    struct skein_pool *pool;
    const struct skein_ask *ask;
    struct skein_target_id avoid[TRIED_MAX];
    uint32_t avoid_count;
    uint64_t deadline_ns;
    int failure;               /* the last error of this pass over the targets, or 0 */
    struct pool_winner winner; /* if it is set, this target is the next to try */
};

/* What the balancer is asked for next. */
static struct skein_ask
ask_of(const struct search *search)
{
    struct skein_ask ask = {.key = search->ask ? search->ask->key : 0,
                            .avoid = search->avoid,
                            .avoid_count = search->avoid_count};
    /* A list that is too long to copy never grows, because the first failure ends the pass. */
    if (search->ask && search->ask->avoid_count > TRIED_MAX)
        ask.avoid = search->ask->avoid;
    return ask;
}

static void
start_over(struct search *search)
{
    search->avoid_count = 0;
    search->failure = 0;
    if (search->ask)
        search->avoid_count = search->ask->avoid_count;
    for (uint32_t i = 0; i < search->avoid_count && i < TRIED_MAX; i++)
        search->avoid[i] = search->ask->avoid[i];
}

/* Takes a live idle connection of @target, or returns NULL if it has none. */
static struct pool_conn *
take_idle(struct skein_pool *pool, struct pool_target *target)
{
    while (!list_is_empty(&target->idle)) {
        struct pool_conn *conn = LIST_ENTRY(target->idle.next, struct pool_conn, link);
        uint64_t idle_ns = skein_now_ns() - conn->idle_since_ns;
        list_remove(&conn->link);
        if (conn->expires_ns != 0 && skein_now_ns() >= conn->expires_ns) {
            pool->stats.idle_closed_count++;
            pool_conn_close(pool, conn);
            continue;
        }
        /* In a cancelled fiber the check would fail for every connection. */
        if (idle_ns < pool->options.trust_ns || skein_cancelled() ||
            pool_conn_lives(pool, conn, false))
            return conn;
        pool->stats.dead_count++;
        pool_conn_close(pool, conn);
    }
    return NULL;
}

/* Reuses or opens a connection to @target, whose breaker has allowed the call. The caller holds a
 * reference to the target, because it may be removed while this waits. */
static int
connect_to(struct search *search, struct pool_target *target, struct pool_conn **out_conn)
{
    struct skein_pool *pool = search->pool;
    struct pool_winner winner = search->winner;
    search->winner.is_set = false;
    if (winner.is_set && winner.handle >= 0) {
        pool_make_room(pool);
        return pool_conn_adopt(pool, target, winner.handle, out_conn, search->deadline_ns);
    }
    struct pool_conn *conn = take_idle(pool, target);
    if (conn) {
        pool->stats.reused_count++;
        *out_conn = conn;
        return 0;
    }
    if (pool->races && !winner.is_set) {
        struct skein_ask ask = ask_of(search);
        return pool_conn_race(pool, target, &ask, &search->winner, out_conn, search->deadline_ns);
    }
    pool_make_room(pool);
    return pool_conn_open(pool, target, out_conn, search->deadline_ns);
}

static int
try_target(struct search *search, struct pool_target *target, const struct skein_pick *pick,
           struct skein_breaker_pass pass, struct pool_conn **out_conn)
{
    target->conn_count++;
    int rc = connect_to(search, target, out_conn);
    uint64_t now_ns = skein_now_ns();
    if (rc == 0) {
        (*out_conn)->pick = *pick;
        (*out_conn)->pass = pass;
        (*out_conn)->is_reported = false;
    } else {
        bool late = now_ns >= search->deadline_ns;
        /* A target that has lost a race may only be far away. */
        bool is_cut_short = late || search->winner.is_set;
        bool ours = pool_is_own_failure(rc) || is_cut_short;
        target->suspect = target->suspect || is_cut_short || rc == -SKEIN_ETIMEDOUT;
        skein_breaker_report(&target->breaker, &pass,
                             ours ? SKEIN_OUTCOME_NONE : SKEIN_OUTCOME_FAILED, now_ns);
    }
    pool_target_let_go(target);
    return rc;
}

/* Picks among the targets whose breakers allow a call. The pool and its balancer both keep their
 * targets in the order of adding. */
static int
pick_allowed(struct skein_pool *pool, const struct skein_ask *ask, struct skein_pick *out_pick,
             uint64_t now_ns)
{
    struct balancer_target *entries = pool->balancer->targets;
    uint32_t count = 0;
    list_for_each (link, &pool->targets) {
        const struct pool_target *target = LIST_ENTRY(link, struct pool_target, link);
        if (target->removed)
            continue;
        skein_assert(entries[count].id.value == target->id.value);
        entries[count++].is_barred = breaker_refuses(&target->breaker, now_ns);
    }
    int rc = skein_balancer_pick(pool->balancer, ask, out_pick, now_ns);
    for (uint32_t i = 0; i < count; i++)
        entries[i].is_barred = false;
    return rc;
}

static void
drop_winner(struct search *search)
{
    if (search->winner.is_set && search->winner.handle >= 0)
        skein_close(search->winner.handle);
    search->winner.is_set = false;
}

/* The winner of a race may have been taken out of use since it was tried. */
static bool
may_use_winner(struct search *search)
{
    struct pool_target *target = pool_target_find(search->pool, search->winner.id);
    return target && !target->down && target->breaker.state == SKEIN_BREAKER_CLOSED;
}

/* Tries each target once, until one gives a connection. After one breaker has refused, all that
 * would refuse are left out, because any number of them may come before a target that works. */
static int
search_once(struct search *search, struct pool_conn **out_conn)
{
    struct skein_pool *pool = search->pool;
    bool was_refused = false;
    for (;;) {
        if (search->winner.is_set && !may_use_winner(search))
            drop_winner(search);
        struct skein_ask ask = ask_of(search);
        struct skein_pick pick;
        struct skein_breaker_pass pass;
        uint64_t now_ns = skein_now_ns();
        int rc = 0;
        if (search->winner.is_set)
            balancer_take(pool->balancer, balancer_find(pool->balancer, search->winner.id), &pick,
                          now_ns);
        else if (was_refused)
            rc = pick_allowed(pool, &ask, &pick, now_ns);
        else
            rc = skein_balancer_pick(pool->balancer, &ask, &pick, now_ns);
        if (rc < 0)
            return search->failure ? search->failure : rc;
        struct pool_target *target = pool_target_find(pool, pick.target);
        skein_assert(target != NULL);
        rc = skein_breaker_allow(&target->breaker, &pass, now_ns);
        bool is_refused = rc < 0;
        skein_assert(!is_refused || !was_refused);
        if (!is_refused)
            rc = try_target(search, target, &pick, pass, out_conn);
        if (rc == 0)
            return 0;
        skein_balancer_done(pool->balancer, &pick, false, skein_now_ns());
        if (search->winner.is_set)
            continue;
        if (rc == -SKEIN_ECANCELED || skein_now_ns() >= search->deadline_ns)
            return rc;
        /* Remember the error. -SKEIN_EBUSY only means that the circuit breaker is open, so it does
         * not replace a more informative error from an earlier target. */
        if (rc != -SKEIN_EBUSY || search->failure == 0)
            search->failure = rc;
        if (is_refused)
            was_refused = true;
        else if (search->avoid_count < TRIED_MAX)
            search->avoid[search->avoid_count++] = pick.target;
        else
            return search->failure;
    }
}

/* Searches the targets for a connection. If that fails and the pool has never_refuses set, this
 * closes all circuit breakers, treats all targets as up, and searches again. A caller that excludes
 * some targets gets no second search, because it already has other connections. */
static int
search_with_last_resort(struct search *search, struct pool_conn **out_conn)
{
    start_over(search);
    bool may_readmit = search->pool->never_refuses && search->avoid_count == 0;
    bool avoids_none = search->avoid_count == 0;
    int rc = search_once(search, out_conn);
    if (rc == -SKEIN_EBUSY && avoids_none && !may_readmit && probes_early(search->pool)) {
        start_over(search);
        rc = search_once(search, out_conn);
    }
    if (rc == 0)
        search->pool->shut_since_ns = 0;
    if (rc == 0 || !may_readmit || rc == -SKEIN_ECANCELED ||
        skein_now_ns() >= search->deadline_ns || !readmit_targets(search->pool))
        return rc;
    start_over(search);
    return search_once(search, out_conn);
}

/* Repeats the search, with pauses, for as long as the retry budget allows. */
static int
search_targets(struct search *search, struct pool_conn **out_conn)
{
    struct skein_pool *pool = search->pool;
    skein_retry_call(&pool->retry);
    for (uint32_t round = 0;; round++) {
        uint64_t delay_ns;
        int rc = search_with_last_resort(search, out_conn);
        bool hopeless = rc == 0 || rc == -SKEIN_ENOTFOUND || rc == -SKEIN_EBUSY ||
                        rc == -SKEIN_ECANCELED || pool->closed ||
                        skein_now_ns() >= search->deadline_ns;
        if (hopeless || skein_retry_take(&pool->retry, round, skein_random(), &delay_ns) < 0)
            return rc;
        pool->stats.retry_count++;
        uint64_t until_ns = skein_deadline_in(delay_ns);
        if (until_ns >= search->deadline_ns)
            return rc;
        rc = skein_sleep(until_ns);
        if (rc < 0)
            return rc;
    }
}

static int
take_place(struct skein_pool *pool, uint64_t deadline_ns)
{
    if (skein_semaphore_try_acquire(&pool->places, 1))
        return 0;
    if (pool->closed)
        return -SKEIN_ECLOSED;
    if (pool->waiting_count >= pool->options.waiter_count_max) {
        pool->stats.refused_count++;
        return -SKEIN_EAGAIN;
    }
    pool->waiting_count++;
    int rc = skein_semaphore_acquire(&pool->places, 1, deadline_ns);
    pool->waiting_count--;
    return rc;
}

int
skein_pool_acquire(struct skein_pool *pool, const struct skein_ask *ask,
                   struct skein_pool_conn *out_conn, uint64_t deadline_ns)
{
    OBJECT_CHECK(pool);
    OWNER_CHECK(pool->shard);
    if (ask && ask->avoid_count > TRIED_MAX)
        return -SKEIN_EINVALID;
    return pool_acquire(pool, ask, out_conn, deadline_ns);
}

int
pool_acquire(struct skein_pool *pool, const struct skein_ask *ask, struct skein_pool_conn *out_conn,
             uint64_t deadline_ns)
{
    struct pool_conn *conn = NULL;
    int rc = skein_gate_enter(&pool->gate);
    if (rc < 0)
        return rc;
    rc = take_place(pool, deadline_ns);
    if (rc < 0) {
        skein_gate_leave(&pool->gate);
        return rc;
    }
    struct search search = {
        .pool = pool, .ask = ask, .deadline_ns = skein_deadline_nearest(deadline_ns)};
    struct failures *paused = failure_pause();
    rc = search_targets(&search, &conn);
    failure_resume(paused);
    if (rc < 0) {
        failure_of(rc, FAILURE_UPSTREAM, "connection pool");
        skein_semaphore_release(&pool->places, 1);
        skein_gate_leave(&pool->gate);
        return rc;
    }
    pool->stats.acquired_count++;
    *out_conn = (struct skein_pool_conn){
        .handle = conn->handle, .target = conn->target->id, .owned = conn, .stream = conn->stream};
    return 0;
}

void
skein_pool_answered(struct skein_pool *pool, const struct skein_pool_conn *handed)
{
    OBJECT_CHECK(pool);
    USAGE_NOT_NULL(handed);
    OWNER_CHECK(pool->shard);
    struct pool_conn *conn = handed->owned;
    USAGE_REQUIRE(conn != NULL, "the connection is not acquired, or was released; call this "
                                "between skein_pool_acquire and skein_pool_release");
    conn->target->answered_ns = skein_coarse_now_ns();
    end_trial(conn);
}

void
skein_pool_release(struct skein_pool *pool, struct skein_pool_conn *handed,
                   enum skein_outcome outcome)
{
    OBJECT_CHECK(pool);
    USAGE_NOT_NULL(handed);
    OWNER_CHECK(pool->shard);
    struct pool_conn *conn = handed->owned;
    USAGE_REQUIRE(conn != NULL, "the connection is not acquired, or was released; release once for "
                                "each skein_pool_acquire that returned 0");
    uint64_t now_ns = skein_now_ns();
    *handed = (struct skein_pool_conn){.handle = -1};
    if (!conn->is_reported)
        skein_breaker_report(&conn->target->breaker, &conn->pass, outcome, now_ns);
    skein_balancer_done(pool->balancer, &conn->pick, outcome != SKEIN_OUTCOME_FAILED, now_ns);
    conn->idle_since_ns = now_ns;
    if (outcome == SKEIN_OUTCOME_OK && conn->stream)
        pool_conn_rest(pool, conn);
    else
        pool_conn_close(pool, conn);
    skein_semaphore_release(&pool->places, 1);
    skein_gate_leave(&pool->gate);
}

struct skein_stream *
pool_take(struct skein_pool *pool, struct skein_pool_conn *handed)
{
    struct pool_conn *conn = handed->owned;
    struct skein_stream *stream = conn->stream;
    conn->stream = NULL;
    skein_pool_release(pool, handed, SKEIN_OUTCOME_OK);
    return stream;
}

struct skein_stream *
pool_share(struct skein_pool *pool, struct skein_pool_conn *handed, struct pool_shared *shared)
{
    struct pool_target *target = ((struct pool_conn *)handed->owned)->target;
    if (target->removed) {
        skein_pool_release(pool, handed, SKEIN_OUTCOME_NONE);
        return NULL;
    }
    list_push_back(&target->shared, &shared->link);
    return pool_take(pool, handed);
}

void
pool_set_failing(struct skein_pool *pool, const struct skein_pool_conn *handed, bool is_failing)
{
    struct pool_target *target = ((struct pool_conn *)handed->owned)->target;
    if (target->removed || target->is_failing == is_failing)
        return;
    target->is_failing = is_failing;
    balancer_find(pool->balancer, target->id)->is_failing = is_failing;
}

/* ---- closing ---- */

int
skein_pool_drain(struct skein_pool *pool, uint64_t deadline_ns)
{
    OBJECT_CHECK(pool);
    OWNER_CHECK(pool->shard);
    pool->closed = true;
    skein_semaphore_close(&pool->places);
    return skein_gate_close(&pool->gate, deadline_ns);
}

void
skein_pool_close(struct skein_pool *pool)
{
    OBJECT_CHECK_OR_NULL(pool);
    if (!pool)
        return;
    OWNER_CHECK(pool->shard);
    skein_shield(true);
    int rc = skein_pool_drain(pool, skein_deadline_in(CLOSE_PATIENCE_NS));
    if (rc == -SKEIN_ETIMEDOUT) {
        usage_warn(__func__,
                   "pool \"%s\" waits for connections that are still acquired; call "
                   "skein_pool_release or skein_db_release before closing their pool",
                   pool->options.name);
        rc = skein_pool_drain(pool, SKEIN_NEVER);
    }
    skein_assert(rc == 0);
    skein_scope_cancel(&pool->keeper_scope);
    skein_scope_join(&pool->keeper_scope);
    while (!list_is_empty(&pool->targets))
        drop_target(pool, LIST_ENTRY(pool->targets.next, struct pool_target, link));
    skein_assert(pool->open_count == 0);
    pool_metrics_close(pool);
    owner_hold_release(&pool->hold);
    skein_balancer_close(pool->balancer);
    OBJECT_CLOSE(pool);
    mem_free(pool);
    skein_shield(false);
}

void
skein_pool_stats_read(const struct skein_pool *pool, struct skein_pool_stats *out_stats)
{
    OBJECT_CHECK(pool);
    OWNER_CHECK(pool->shard);
    *out_stats = pool->stats;
    out_stats->open_count = pool->open_count;
    out_stats->idle_count = pool_idle_count(pool);
    out_stats->waiting_count = pool->waiting_count;
}
