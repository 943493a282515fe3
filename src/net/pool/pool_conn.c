/* SPDX-License-Identifier: Apache-2.0 */
#include "base/callback.h"
#include "base/mem.h"
#include "net/pool/pool_internal.h"
#include "net/stream/socket.h"

void
pool_target_let_go(struct pool_target *target)
{
    skein_assert(target->conn_count > 0);
    target->conn_count--;
    if (!target->removed || target->conn_count > 0)
        return;
    list_remove(&target->link);
    mem_free(target);
}

void
pool_conn_close(struct skein_pool *pool, struct pool_conn *conn)
{
    skein_assert(!list_is_linked(&conn->link));
    struct skein_stream *stream = conn->stream;
    list_remove(&conn->due_link);
    skein_assert(pool->open_count > 0);
    pool->open_count--;
    pool_target_let_go(conn->target);
    mem_free(conn);
    skein_stream_close(stream);
}

void
pool_target_close_idle(struct skein_pool *pool, struct pool_target *target)
{
    struct skein_list *link;
    target->conn_count++; /* keeps the target alive during the loop */
    while ((link = list_pop_front(&target->idle)))
        pool_conn_close(pool, LIST_ENTRY(link, struct pool_conn, link));
    pool_target_let_go(target);
}

/* Returns whether an idle connection is still open and has received nothing. A readable socket
 * means that the peer has closed it or sent unrequested bytes. If a stream wraps the socket, only
 * that stream can tell: it may have buffered such bytes, or consume them itself, as TLS does with
 * session tickets. */
static bool
is_silent(struct pool_conn *conn)
{
    if (socket_stream_plain_handle(conn->stream) >= 0)
        return skein_net_wait(conn->handle, SKEIN_READABLE, skein_now_ns()) == -SKEIN_ETIMEDOUT;
    char byte;
    return skein_stream_read(conn->stream, &byte, 1, skein_now_ns()) == -SKEIN_ETIMEDOUT;
}

enum pool_health
pool_conn_health(struct skein_pool *pool, struct pool_conn *conn, bool check)
{
    if (pool->connector) {
        bool lives = pool->connector->lives(pool->options.arg, conn->stream, check,
                                            skein_deadline_in(pool->options.connect_ns_max));
        return lives ? POOL_CONN_USABLE : POOL_CONN_ENDED;
    }
    if (!is_silent(conn))
        return POOL_CONN_ENDED;
    if (!check || !pool->options.check)
        return POOL_CONN_USABLE;
    uint64_t deadline_ns = skein_deadline_in(pool->options.connect_ns_max);
    int rc = CALLBACK(pool->options.check(pool->options.arg, conn->handle, deadline_ns));
    return rc == 0 ? POOL_CONN_USABLE : POOL_CONN_FAILED_CHECK;
}

/* The claimants take turns, so that each of several connections wakes another. */
static void
offer_to_claimant(struct pool_target *target)
{
    struct skein_list *link = list_pop_front(&target->claimed);
    list_push_back(&target->claimed, link);
    skein_wake_all(LIST_ENTRY(link, struct pool_dial, link)->claimant);
}

void
pool_conn_rest(struct skein_pool *pool, struct pool_conn *conn)
{
    uint64_t now_ns = skein_now_ns();
    if (pool->closed || conn->target->removed) {
        pool_conn_close(pool, conn);
    } else if (now_ns - conn->opened_ns >= pool->options.lifetime_ns_max) {
        pool->stats.aged_count++;
        pool_conn_close(pool, conn);
    } else {
        list_push_front(&conn->target->idle, &conn->link);
        if (!list_is_empty(&conn->target->claimed))
            offer_to_claimant(conn->target);
    }
}

uint32_t
pool_idle_count(const struct skein_pool *pool)
{
    uint32_t count = 0;
    list_for_each (target_link, &pool->targets) {
        const struct pool_target *target = LIST_ENTRY(target_link, struct pool_target, link);
        list_for_each (link, &target->idle)
            count++;
    }
    return count;
}

/* The idle connection that has been idle for longest. */
static struct pool_conn *
oldest_idle(const struct skein_pool *pool)
{
    struct pool_conn *oldest = NULL;
    list_for_each (link, &pool->targets) {
        const struct pool_target *target = LIST_ENTRY(link, struct pool_target, link);
        if (list_is_empty(&target->idle))
            continue;
        struct pool_conn *conn = LIST_ENTRY(target->idle.prev, struct pool_conn, link);
        if (!oldest || conn->idle_since_ns < oldest->idle_since_ns)
            oldest = conn;
    }
    return oldest;
}

void
pool_make_room(struct skein_pool *pool)
{
    while (pool->open_count >= pool->options.conn_count_max) {
        struct pool_conn *conn = oldest_idle(pool);
        if (!conn)
            return;
        list_remove(&conn->link);
        pool_conn_close(pool, conn);
    }
}
