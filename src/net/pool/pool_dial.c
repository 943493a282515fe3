/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A pool's attempts to connect (net/dialer.h). The holder of a permit claims an attempt, and leaves
 * it if its deadline passes or another target is faster. The next caller to that target takes it
 * over instead of beginning another, so a target never has more than conn_count_max connections and
 * attempts together. An attempt that ends unclaimed gives a spare connection, or shows that its
 * target is down.
 */
#include "base/amount.h"
#include "base/callback.h"
#include "base/mem.h"
#include "net/pool/pool_internal.h"

/* The caller closes the stream also after a failure. */
static int
connect_socket(struct skein_pool *pool, struct pool_conn *conn, uint64_t deadline_ns)
{
    const struct skein_pool_options *options = &pool->options;
    conn->handle = skein_net_connect(&conn->target->endpoint, &options->net, deadline_ns);
    if (conn->handle < 0)
        return conn->handle;
    conn->stream = skein_stream_from_socket(conn->handle);
    int rc = options->greet ? CALLBACK(options->greet(options->arg, conn->handle, deadline_ns)) : 0;
    if (rc >= 0 && options->prepare)
        rc = CALLBACK(options->prepare(options->arg, &conn->stream, conn->target->id, deadline_ns));
    return rc;
}

static int
connect_dial(struct net_attempt *attempt, uint64_t deadline_ns)
{
    struct pool_dial *dial = BASE_CONTAINER_OF(attempt, struct pool_dial, attempt);
    struct skein_pool *pool = dial->pool;
    struct pool_conn conn = {.target = dial->target, .handle = -1};
    int rc = pool->connector ? pool->connector->open(pool->options.arg, &conn.stream,
                                                     dial->hurry_ns, deadline_ns)
                             : connect_socket(pool, &conn, deadline_ns);
    if (rc < 0) {
        pool->stats.connect_failed_count++;
        skein_stream_close(conn.stream);
        return rc;
    }
    conn.opened_ns = conn.checked_ns = skein_now_ns();
    dial->conn = mem_alloc(sizeof(conn));
    *dial->conn = conn;
    return 0;
}

int
pool_dial_finish(struct pool_dial *dial, struct pool_conn **out_conn)
{
    int rc = dial->attempt.result;
    skein_assert(!dial->attempt.is_running);
    list_remove(&dial->link);
    if (rc == 0)
        *out_conn = dial->conn;
    else
        pool_target_let_go(dial->target);
    mem_free(dial);
    return rc;
}

static void
keep_spare(struct skein_pool *pool, struct pool_conn *conn)
{
    struct pool_target *target = conn->target;
    pool->open_count++;
    conn->idle_since_ns = skein_now_ns();
    if (pool->take_spare && !pool->closed && !target->removed &&
        pool->take_spare(pool->options.arg, target, conn->stream))
        conn->stream = NULL;
    if (!conn->stream || target->down || pool->open_count > pool->options.conn_count_max)
        pool_conn_close(pool, conn);
    else
        pool_conn_rest(pool, conn);
}

static void
finish_unclaimed(struct pool_dial *dial)
{
    struct skein_pool *pool = dial->pool;
    struct pool_conn *conn = NULL;
    int rc = dial->attempt.result;
    list_remove(&dial->link);
    /* A target that refuses while it has connections may only be at its limit. */
    if (rc == -SKEIN_ETIMEDOUT ||
        (rc < 0 && !pool_is_own_failure(rc) && dial->target->conn_count == 1))
        pool_target_give_up(pool, dial->target);
    if (pool_dial_finish(dial, &conn) == 0)
        keep_spare(pool, conn);
}

static void
settle_dial(struct net_attempt *attempt)
{
    struct pool_dial *dial = BASE_CONTAINER_OF(attempt, struct pool_dial, attempt);
    if (!dial->is_claimed)
        finish_unclaimed(dial);
    else if (dial->claimant)
        skein_wake_all(dial->claimant);
}

static struct pool_dial *
begin_dial(struct skein_pool *pool, struct pool_target *target, uint64_t deadline_ns)
{
    /* The stack is large because the callbacks are the program's. */
    static const struct net_attempt_kind kind = {"pool-dial", SKEIN_STACK_LARGE, connect_dial,
                                                 settle_dial};
    struct pool_dial *dial = mem_alloc(sizeof(*dial));
    *dial = (struct pool_dial){.pool = pool, .target = target, .hurry_ns = deadline_ns};
    struct net_attempt *attempt = &dial->attempt;
    target->conn_count++;
    pool->stats.connect_count++;
    /* A shard that has no fiber left still serves the requests that it has. */
    if (net_attempt_begin(attempt, &kind, &pool->dials, pool->group, pool->options.connect_ns_max))
        attempt->result = connect_dial(attempt, amount_min(attempt->deadline_ns, deadline_ns));
    return dial;
}

struct pool_dial *
pool_dial_claim(struct skein_pool *pool, struct pool_target *target, struct skein_waitq *claimant,
                uint64_t deadline_ns)
{
    struct skein_list *link = list_pop_front(&target->unclaimed);
    struct pool_dial *dial =
        link ? LIST_ENTRY(link, struct pool_dial, link) : begin_dial(pool, target, deadline_ns);
    dial->is_claimed = true;
    dial->claimant = claimant;
    if (claimant)
        list_push_back(&target->claimed, &dial->link);
    return dial;
}

void
pool_dial_leave(struct pool_dial *dial)
{
    dial->is_claimed = false;
    list_remove(&dial->link);
    if (!dial->attempt.is_running) {
        finish_unclaimed(dial);
        return;
    }
    /* An older attempt is closer to its end, so the next caller should get it. */
    struct skein_list *unclaimed = &dial->target->unclaimed;
    if (!list_is_empty(unclaimed) &&
        LIST_ENTRY(unclaimed->next, struct pool_dial, link)->attempt.begun_ns >
            dial->attempt.begun_ns)
        list_push_front(unclaimed, &dial->link);
    else
        list_push_back(unclaimed, &dial->link);
    dial->pool->left_count++;
}

int
pool_conn_open(struct skein_pool *pool, struct pool_target *target, struct pool_conn **out_conn)
{
    pool->open_count++;
    struct pool_dial *dial = pool_dial_claim(pool, target, NULL, SKEIN_NEVER);
    int rc = net_attempt_await(&dial->attempt, SKEIN_NEVER);
    if (rc < 0)
        pool_dial_leave(dial);
    else
        rc = pool_dial_finish(dial, out_conn);
    if (rc < 0)
        pool->open_count--;
    return rc;
}
