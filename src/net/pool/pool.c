/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <string.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/options.h"
#include "base/usage.h"
#include "core/failure.h"
#include "core/fiber/fiber.h"
#include "core/why.h"
#include "net/addr.h"
#include "net/metrics.h"
#include "net/pool/balancer.h"
#include "net/pool/breaker.h"
#include "net/pool/options.h"
#include "net/pool/pool_internal.h"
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
    pool->races = options->balancer != SKEIN_BALANCER_IP_HASH;
    pool->group = fiber_current_group();
    skein_scope_init(&pool->dials);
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
    list_init(&target->claimed);
    list_init(&target->unclaimed);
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
    int failure; /* the last error of this pass over the targets, or 0 */
};

/* A target that the balancer has picked and its breaker has allowed, with its attempt. */
struct entrant {
    struct skein_pick pick;
    struct skein_breaker_pass pass;
    struct pool_dial *dial;
};

/* The attempts that one pass over the targets waits for. Most passes find an idle connection, so
 * the fields after `has_begun` are set only by begin_race. */
struct race {
    uint32_t count;
    bool was_refused;  /* by a breaker */
    bool is_exhausted; /* no further target may be tried */
    bool has_begun;    /* it counts as one in open_count */
    uint64_t begun_ns;
    struct skein_waitq changed;
    struct skein_span span;
    struct entrant entrants[TRIED_MAX + 1]; /* the newest is last */
};

/* The result of a step after which the pass goes on. */
enum { GOES_ON = 1 };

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

/* Picks among the targets whose breakers allow a call, and that are not of the address family of
 * @unlike, which may be NULL. The pool and its balancer both keep their targets in the order of
 * adding. */
static int
pick_allowed(struct skein_pool *pool, const struct skein_ask *ask, const struct pool_target *unlike,
             struct skein_pick *out_pick, uint64_t now_ns)
{
    struct balancer_target *entries = pool->balancer->targets;
    uint32_t count = 0;
    list_for_each (link, &pool->targets) {
        const struct pool_target *target = LIST_ENTRY(link, struct pool_target, link);
        if (target->removed)
            continue;
        skein_assert(entries[count].id.value == target->id.value);
        bool is_alike = unlike && net_addr_is_ipv4(&target->endpoint.addr) ==
                                      net_addr_is_ipv4(&unlike->endpoint.addr);
        entries[count++].is_barred = is_alike || breaker_refuses(&target->breaker, now_ns);
    }
    int rc = skein_balancer_pick(pool->balancer, ask, out_pick, now_ns);
    for (uint32_t i = 0; i < count; i++)
        entries[i].is_barred = false;
    return rc;
}

/* After one breaker has refused, all that would refuse are left out, because any number of them may
 * come before a target that works. In a race the families alternate, because a broken network fails
 * all addresses of one (RFC 8305). */
static int
pick_next(struct search *search, const struct race *race, struct skein_pick *out_pick,
          uint64_t now_ns)
{
    struct skein_pool *pool = search->pool;
    const struct skein_ask ask = ask_of(search);
    if (race->is_exhausted)
        return -SKEIN_ENOTFOUND;
    if (race->count == 0 && !race->was_refused)
        return skein_balancer_pick(pool->balancer, &ask, out_pick, now_ns);
    if (race->count > 0 && pick_allowed(pool, &ask, race->entrants[race->count - 1].dial->target,
                                        out_pick, now_ns) == 0)
        return 0;
    return pick_allowed(pool, &ask, NULL, out_pick, now_ns);
}

static void
hand_over(const struct entrant *entrant, struct pool_conn *conn)
{
    conn->pick = entrant->pick;
    conn->pass = entrant->pass;
    conn->is_reported = false;
}

static void
dismiss(struct skein_pool *pool, struct entrant *entrant, struct pool_target *target,
        enum skein_outcome outcome)
{
    skein_breaker_report(&target->breaker, &entrant->pass, outcome, skein_now_ns());
    skein_balancer_done(pool->balancer, &entrant->pick, false, skein_now_ns());
}

static void
begin_race(struct skein_pool *pool, struct race *race)
{
    pool_make_room(pool);
    pool->open_count++;
    race->has_begun = true;
    race->begun_ns = skein_now_ns();
    skein_waitq_init(&race->changed);
    race->span = (struct skein_span){0};
    if (pool->connector)
        pool->connector->trace(pool->options.arg, &race->span);
}

/* Takes an idle connection of @target, or else enters an attempt of it in the race. */
static int
try_target(struct search *search, struct race *race, struct pool_target *target,
           struct entrant *entrant, struct pool_conn **out_conn)
{
    struct skein_pool *pool = search->pool;
    if ((*out_conn = take_idle(pool, target))) {
        pool->stats.reused_count++;
        hand_over(entrant, *out_conn);
        return 0;
    }
    if (skein_cancelled()) {
        dismiss(pool, entrant, target, SKEIN_OUTCOME_NONE);
        return search->failure = -SKEIN_ECANCELED;
    }
    if (!race->has_begun)
        begin_race(pool, race);
    entrant->dial = pool_dial_claim(pool, target, &race->changed, search->deadline_ns);
    skein_assert(race->count < BASE_COUNT_OF(race->entrants));
    race->entrants[race->count++] = *entrant;
    if (search->avoid_count < TRIED_MAX)
        search->avoid[search->avoid_count++] = target->id;
    else
        race->is_exhausted = true;
    return GOES_ON;
}

/* **Returns** 0 with an idle connection; GOES_ON with a new entrant; or why no target is left. */
static int
try_next(struct search *search, struct race *race, struct pool_conn **out_conn)
{
    struct skein_pool *pool = search->pool;
    for (;;) {
        struct entrant entrant;
        uint64_t now_ns = skein_now_ns();
        int rc = pick_next(search, race, &entrant.pick, now_ns);
        if (rc < 0)
            return rc;
        struct pool_target *target = pool_target_find(pool, entrant.pick.target);
        skein_assert(target != NULL);
        rc = skein_breaker_allow(&target->breaker, &entrant.pass, now_ns);
        if (rc == 0) {
            target->conn_count++; /* it may be removed while a connection is being closed */
            rc = try_target(search, race, target, &entrant, out_conn);
            pool_target_let_go(target);
            return rc;
        }
        skein_assert(!race->was_refused);
        race->was_refused = true;
        skein_balancer_done(pool->balancer, &entrant.pick, false, now_ns);
        /* An open breaker explains less than the error of an earlier target. */
        if (search->failure == 0)
            search->failure = rc;
    }
}

/* Takes the result of an entrant whose attempt has failed. Returns whether it stays in the race
 * with another attempt, which it does if it had only the rest of an earlier caller's timeout. */
static bool
take_failure(struct search *search, struct race *race, struct entrant *entrant)
{
    struct skein_pool *pool = search->pool;
    struct pool_target *target = entrant->dial->target;
    bool was_inherited = entrant->dial->attempt.begun_ns < race->begun_ns;
    bool is_late = skein_now_ns() >= search->deadline_ns;
    target->conn_count++;
    int rc = pool_dial_finish(entrant->dial, NULL);
    if (rc == -SKEIN_ETIMEDOUT && !is_late)
        pool_target_give_up(pool, target);
    bool stays =
        was_inherited && rc == -SKEIN_ETIMEDOUT && !is_late && !target->down && !target->removed;
    if (stays) {
        entrant->dial = pool_dial_claim(pool, target, &race->changed, search->deadline_ns);
    } else {
        bool is_ours = is_late || pool_is_own_failure(rc);
        dismiss(pool, entrant, target, is_ours ? SKEIN_OUTCOME_NONE : SKEIN_OUTCOME_FAILED);
        if (rc != -SKEIN_EBUSY || search->failure == 0)
            search->failure = rc;
    }
    pool_target_let_go(target);
    return stays;
}

static void
remove_entrant(struct race *race, uint32_t index)
{
    race->count--;
    memmove(&race->entrants[index], &race->entrants[index + 1],
            (race->count - index) * sizeof(race->entrants[0]));
}

/* A connection that another caller has released may come long before a new one. Returns whether the
 * race has ended with such a connection. */
static bool
take_released(struct skein_pool *pool, struct race *race, struct pool_conn **out_conn)
{
    for (uint32_t i = 0; i < race->count; i++) {
        struct pool_dial *dial = race->entrants[i].dial;
        if (dial->target->removed || !(*out_conn = take_idle(pool, dial->target)))
            continue;
        pool->stats.reused_count++;
        hand_over(&race->entrants[i], *out_conn);
        remove_entrant(race, i);
        pool_dial_leave(dial);
        return true;
    }
    return false;
}

/* **Returns** 0 with the winner's connection; GOES_ON after a failure, or at @until_ns; or why the
 * caller cannot wait any longer. */
static int
await_race(struct search *search, struct race *race, struct pool_conn **out_conn, uint64_t until_ns)
{
    for (int rc = 0;;) {
        uint32_t index = 0;
        if (take_released(search->pool, race, out_conn))
            return 0;
        while (index < race->count && race->entrants[index].dial->attempt.is_running)
            index++;
        struct entrant *ended = index < race->count ? &race->entrants[index] : NULL;
        bool is_over = rc == -SKEIN_ECANCELED || skein_now_ns() >= search->deadline_ns;
        if (ended && ended->dial->attempt.result == 0) {
            rc = pool_dial_finish(ended->dial, out_conn);
            search->pool->open_count++;
            hand_over(ended, *out_conn);
            remove_entrant(race, index);
            return rc;
        }
        if (ended && take_failure(search, race, ended))
            continue;
        if (ended) {
            remove_entrant(race, index);
            return is_over ? search->failure : GOES_ON;
        }
        if (rc < 0)
            return is_over ? rc : GOES_ON;
        rc = skein_wait(&race->changed, amount_min(until_ns, search->deadline_ns));
    }
}

/* A target that has lost may only be far away, and a caller in a hurry has learned nothing. So
 * nobody is blamed here, and the attempts go on. */
static void
end_race(struct skein_pool *pool, struct race *race, int rc)
{
    pool->open_count--;
    while (race->count > 0) {
        struct entrant *entrant = &race->entrants[--race->count];
        dismiss(pool, entrant, entrant->dial->target, SKEIN_OUTCOME_NONE);
        pool_dial_leave(entrant->dial);
    }
    skein_span_end(&race->span, rc);
}

/* Tries each target once, until one gives a connection. */
static int
search_once(struct search *search, struct pool_conn **out_conn)
{
    struct race race;
    int rc;
    race.count = 0;
    race.was_refused = race.is_exhausted = race.has_begun = false;
    while ((rc = try_next(search, &race, out_conn)) != 0) {
        if (race.count == 0) {
            rc = search->failure ? search->failure : rc;
            break;
        }
        uint64_t until_ns = SKEIN_NEVER;
        if (rc == GOES_ON && search->pool->races)
            until_ns = race.entrants[race.count - 1].dial->attempt.begun_ns + NET_STAGGER_NS;
        if ((rc = await_race(search, &race, out_conn, until_ns)) != GOES_ON)
            break;
    }
    if (race.has_begun)
        end_race(search->pool, &race, rc);
    return rc;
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
    skein_scope_cancel(&pool->dials);
    skein_scope_join(&pool->keeper_scope);
    skein_scope_join(&pool->dials);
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
