/* SPDX-License-Identifier: Apache-2.0 */
#include "base/amount.h"
#include "base/mem.h"
#include "net/pool/pool_internal.h"

#define TURN_NS_MIN UINT64_C(10000000)
#define TURN_NS_MAX UINT64_C(1000000000)

/* Often enough that nothing is later than a quarter of its time. */
static uint64_t
turn_ns(const struct skein_pool_options *options)
{
    uint64_t least_ns = options->idle_ns_max;
    if (options->check_ns < least_ns)
        least_ns = options->check_ns;
    if (options->lifetime_ns_max < least_ns)
        least_ns = options->lifetime_ns_max;
    least_ns /= 4;
    if (least_ns < TURN_NS_MIN)
        return TURN_NS_MIN;
    return least_ns < TURN_NS_MAX ? least_ns : TURN_NS_MAX;
}

/* Lists the idle connections that are due, for each target the longest idle first. Closing or
 * checking one suspends, so the idle lists themselves cannot be walked meanwhile. */
static void
list_due(struct skein_pool *pool,
         bool (*is_due)(const struct skein_pool *pool, const struct pool_conn *conn,
                        uint64_t now_ns),
         struct skein_list *out_due)
{
    uint64_t now_ns = skein_now_ns();
    list_init(out_due);
    list_for_each (target_link, &pool->targets) {
        struct pool_target *target = LIST_ENTRY(target_link, struct pool_target, link);
        for (struct skein_list *link = target->idle.prev; link != &target->idle;
             link = link->prev) {
            struct pool_conn *conn = LIST_ENTRY(link, struct pool_conn, link);
            if (is_due(pool, conn, now_ns))
                list_push_back(out_due, &conn->due_link);
        }
    }
}

/* Takes the next connection of @due that is still idle. Call it until it returns NULL. */
static struct pool_conn *
next_due(struct skein_list *due)
{
    struct skein_list *link;
    while ((link = list_pop_front(due))) {
        struct pool_conn *conn = LIST_ENTRY(link, struct pool_conn, due_link);
        if (list_is_linked(&conn->link))
            return conn;
    }
    return NULL;
}

/* skein_pool_replace does not suspend, so it leaves these connections to the keeper. */
static bool
has_lost_target(const struct skein_pool *pool, const struct pool_conn *conn, uint64_t now_ns)
{
    return conn->target->removed;
}

static bool
is_aged(const struct skein_pool *pool, const struct pool_conn *conn, uint64_t now_ns)
{
    return now_ns - conn->opened_ns >= pool->options.lifetime_ns_max;
}

static bool
is_idle_too_long(const struct skein_pool *pool, const struct pool_conn *conn, uint64_t now_ns)
{
    return now_ns - conn->idle_since_ns >= pool->options.idle_ns_max;
}

static bool
is_due_for_check(const struct skein_pool *pool, const struct pool_conn *conn, uint64_t now_ns)
{
    return now_ns > conn->checked_ns && now_ns - conn->checked_ns >= pool->options.check_ns;
}

/* The connections that count toward conn_count_min, which those of waiting probes do not. */
static uint64_t
kept_count(const struct skein_pool *pool)
{
    return amount_less(pool->open_count, pool->probe_count);
}

static void
close_old_ones(struct skein_pool *pool)
{
    struct skein_list due;
    struct pool_conn *conn;
    list_due(pool, has_lost_target, &due);
    while ((conn = next_due(&due))) {
        list_remove(&conn->link);
        pool_conn_close(pool, conn);
    }
    list_due(pool, is_aged, &due);
    while ((conn = next_due(&due))) {
        pool->stats.aged_count++;
        list_remove(&conn->link);
        pool_conn_close(pool, conn);
    }
    list_due(pool, is_idle_too_long, &due);
    while ((conn = next_due(&due))) {
        /* The connection may have been used since it was listed. */
        if (kept_count(pool) <= pool->options.conn_count_min ||
            !is_idle_too_long(pool, conn, skein_now_ns()))
            continue;
        pool->stats.idle_closed_count++;
        list_remove(&conn->link);
        pool_conn_close(pool, conn);
    }
}

/* The caller holds a reference to @target. */
static void
set_down(struct skein_pool *pool, struct pool_target *target, bool down)
{
    if (pool->connector)
        return;
    target->down = down;
    target->checked_ns = skein_now_ns();
    if (target->removed)
        return;
    int rc = skein_balancer_set_up(pool->balancer, target->id, !down);
    skein_assert(rc == 0);
    /* Nobody can use its idle connections now. If the target hangs, checking each of them would
     * take connect_ns_max, and no other target could recover meanwhile. */
    if (down)
        pool_target_close_idle(pool, target);
}

/* A failed health check marks the target down. A connection that the peer has closed does not,
 * because healthy servers close idle connections too. */
static void
check_one(struct skein_pool *pool, struct pool_conn *conn)
{
    list_remove(&conn->link);
    conn->checked_ns = skein_now_ns();
    enum pool_health health = pool_conn_health(pool, conn, true);
    if (health == POOL_CONN_USABLE) {
        if (pool->closed || conn->target->removed)
            pool_conn_close(pool, conn);
        else
            list_push_back(&conn->target->idle, &conn->link);
        return;
    }
    pool->stats.dead_count++;
    if (health == POOL_CONN_FAILED_CHECK && !skein_cancelled())
        set_down(pool, conn->target, true);
    pool_conn_close(pool, conn);
}

static void
check_idle_ones(struct skein_pool *pool)
{
    struct skein_list due;
    struct pool_conn *conn;
    list_due(pool, is_due_for_check, &due);
    while ((conn = next_due(&due))) {
        if (skein_cancelled() || !skein_semaphore_try_acquire(&pool->places, 1))
            continue;
        check_one(pool, conn);
        skein_semaphore_release(&pool->places, 1);
    }
}

/* Of the targets that are down and due, returns the one that was probed least recently. While no
 * target is up, every acquire fails, so the targets are then due in every turn. */
static struct pool_target *
next_down(struct skein_pool *pool)
{
    struct pool_target *next = NULL;
    bool is_any_up = false;
    list_for_each (link, &pool->targets) {
        struct pool_target *target = LIST_ENTRY(link, struct pool_target, link);
        if (target->removed)
            continue;
        if (!target->down)
            is_any_up = true;
        else if (!target->is_probed && (!next || target->checked_ns < next->checked_ns))
            next = target;
    }
    uint64_t interval_ns = is_any_up ? pool->options.check_ns : turn_ns(&pool->options);
    return next && skein_now_ns() - next->checked_ns >= interval_ns ? next : NULL;
}

/* A connection to @target, checked, goes to the idle ones. **Returns** 0; else why not. */
static int
open_one(struct skein_pool *pool, struct pool_target *target)
{
    struct pool_conn *conn;
    int rc = pool_conn_open(pool, target, &conn);
    if (rc < 0)
        return rc;
    conn->idle_since_ns = conn->opened_ns;
    if (!pool_conn_lives(pool, conn, true)) {
        pool->stats.dead_count++;
        pool_conn_close(pool, conn);
        return -SKEIN_ECLOSED;
    }
    pool_conn_rest(pool, conn);
    return 0;
}

/* With a place, so that there are never too many. The caller lets go of the target. */
static int
open_held(struct skein_pool *pool, struct pool_target *target, uint64_t deadline_ns)
{
    if (skein_cancelled() || skein_semaphore_acquire(&pool->places, 1, deadline_ns) < 0)
        return -SKEIN_ECANCELED;
    pool_make_room(pool);
    int rc = open_one(pool, target);
    skein_semaphore_release(&pool->places, 1);
    return rc;
}

static uint32_t
up_count(const struct skein_pool *pool)
{
    uint32_t count = 0;
    list_for_each (link, &pool->targets) {
        const struct pool_target *target = LIST_ENTRY(link, struct pool_target, link);
        count += !target->down && !target->removed;
    }
    return count;
}

void
pool_target_give_up(struct skein_pool *pool, struct pool_target *target)
{
    if (!target->down && up_count(pool) > 1)
        set_down(pool, target, true);
}

static void
end_probe(struct skein_pool *pool, struct pool_target *target, int rc)
{
    if (rc == 0 && target->down)
        set_down(pool, target, false);
    target->is_probed = false;
    pool_target_let_go(target);
}

struct probe {
    struct skein_pool *pool;
    struct pool_target *target;
};

static void
run_probe(void *arg)
{
    struct probe probe = *(struct probe *)arg;
    struct skein_pool *pool = probe.pool;
    mem_free(arg);
    pool_make_room(pool);
    int rc = open_one(pool, probe.target);
    pool->probe_count--;
    skein_semaphore_release(&pool->places, 1);
    end_probe(pool, probe.target, rc);
}

/* A silent target takes connect_ns_max, so probes run concurrently while that leaves half of the
 * places free. */
static bool
spawn_probe(struct skein_pool *pool, struct pool_target *target)
{
    if (2 * (skein_semaphore_available(&pool->places) - 1) < pool->options.conn_count_max ||
        !skein_semaphore_try_acquire(&pool->places, 1))
        return false;
    struct probe *probe = mem_alloc(sizeof(*probe));
    *probe = (struct probe){pool, target};
    if (skein_spawn(&pool->keeper_scope, "pool-probe", run_probe, probe, SKEIN_STACK_SMALL) == 0) {
        pool->probe_count++;
        return true;
    }
    mem_free(probe);
    skein_semaphore_release(&pool->places, 1);
    return false;
}

/* Probes a target that is down. A busy pool needs its targets most, so the keeper then waits for a
 * place like any caller. */
static void
start_probe(struct skein_pool *pool, struct pool_target *target)
{
    target->is_probed = true;
    target->conn_count++;
    if (!spawn_probe(pool, target))
        end_probe(pool, target, open_held(pool, target, SKEIN_NEVER));
}

/* The only place of a pool is not taken from a target that works. Once probes have kept the keeper
 * waiting for a turn, the rest follow in the next turn, because it has other work. */
static void
try_down_ones(struct skein_pool *pool)
{
    uint64_t until_ns = skein_deadline_in(turn_ns(&pool->options));
    struct pool_target *target;
    while ((pool->options.conn_count_max > 1 || pool->open_count == 0) && !pool->closed &&
           !skein_cancelled() && skein_now_ns() < until_ns && (target = next_down(pool))) {
        target->checked_ns = skein_now_ns();
        start_probe(pool, target);
    }
}

static struct pool_target *
with_fewest(struct skein_pool *pool)
{
    uint64_t now_ns = skein_now_ns();
    struct pool_target *fewest = NULL;
    list_for_each (link, &pool->targets) {
        struct pool_target *target = LIST_ENTRY(link, struct pool_target, link);
        bool may = !target->down && !target->removed && !target->is_probed &&
                   target->full_until_ns <= now_ns;
        if (may && (!fewest || target->conn_count < fewest->conn_count))
            fewest = target;
    }
    return fewest;
}

/* A target that has connections may only be at its limit, and those connections still work. So it
 * stays up, and the other targets are asked instead. The caller's reference is in conn_count. */
static void
note_refusal(struct skein_pool *pool, struct pool_target *target)
{
    if (target->conn_count > 1 && !pool->connector)
        target->full_until_ns = skein_deadline_in(pool->options.check_ns);
    else
        set_down(pool, target, true);
}

/* Opens connections up to conn_count_min. After a failure, it continues in the next turn. */
static void
open_the_least(struct skein_pool *pool)
{
    struct pool_target *target;
    while (kept_count(pool) < pool->options.conn_count_min &&
           pool->open_count < pool->options.conn_count_max && (target = with_fewest(pool))) {
        target->conn_count++;
        int rc = open_held(pool, target, skein_now_ns());
        if (rc < 0 && !pool_is_own_failure(rc))
            note_refusal(pool, target);
        pool_target_let_go(target);
        if (rc < 0)
            return;
    }
}

void
pool_keeper(void *arg)
{
    struct skein_pool *pool = arg;
    do {
        close_old_ones(pool);
        check_idle_ones(pool);
        try_down_ones(pool);
        open_the_least(pool);
    } while (skein_sleep(skein_deadline_in(turn_ns(&pool->options))) == 0);
}
