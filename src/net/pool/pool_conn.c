/* SPDX-License-Identifier: Apache-2.0 */
#include "base/callback.h"
#include "base/mem.h"
#include "net/dial.h"
#include "net/pool/pool_internal.h"
#include "net/stream/socket.h"
#include "skein/file.h"

static uint64_t
attempt_deadline(const struct skein_pool *pool, uint64_t deadline_ns)
{
    uint64_t own_ns = skein_deadline_in(pool->options.connect_ns_max);
    return own_ns < deadline_ns ? own_ns : deadline_ns;
}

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

static void
forget(struct skein_pool *pool, struct pool_target *target)
{
    skein_assert(pool->open_count > 0);
    pool->open_count--;
    pool_target_let_go(target);
}

/* Connects unless *@inout_handle is a socket already. The caller closes *@out_stream also after a
 * failure. */
static int
dial(struct skein_pool *pool, struct pool_target *target, int *inout_handle,
     struct skein_stream **out_stream, uint64_t deadline_ns)
{
    int handle = *inout_handle;
    if (handle < 0)
        handle = skein_net_connect(&target->endpoint, &pool->options.net, deadline_ns);
    if (handle < 0)
        return handle;
    *inout_handle = handle;
    *out_stream = skein_stream_from_socket(handle);
    int rc = pool->options.greet
                 ? CALLBACK(pool->options.greet(pool->options.arg, handle, deadline_ns))
                 : 0;
    if (rc >= 0 && pool->options.prepare)
        rc =
            CALLBACK(pool->options.prepare(pool->options.arg, out_stream, target->id, deadline_ns));
    return rc;
}

int
pool_conn_open(struct skein_pool *pool, struct pool_target *target, struct pool_conn **out_conn,
               uint64_t deadline_ns)
{
    return pool_conn_adopt(pool, target, -1, out_conn, deadline_ns);
}

int
pool_conn_adopt(struct skein_pool *pool, struct pool_target *target, int handle,
                struct pool_conn **out_conn, uint64_t deadline_ns)
{
    pool->open_count++;
    target->conn_count++;
    pool->stats.connect_count++;
    deadline_ns = attempt_deadline(pool, deadline_ns);
    struct skein_stream *stream = NULL;
    int rc = pool->connector ? pool->connector->open(pool->options.arg, &stream, deadline_ns)
                             : dial(pool, target, &handle, &stream, deadline_ns);
    if (rc < 0) {
        pool->stats.connect_failed_count++;
        skein_stream_close(stream);
        forget(pool, target);
        return rc;
    }
    struct pool_conn *conn = mem_zalloc(sizeof(*conn));
    conn->target = target;
    conn->handle = handle;
    conn->stream = stream;
    conn->opened_ns = conn->checked_ns = skein_now_ns();
    *out_conn = conn;
    return 0;
}

/* ---- racing ---- */

/* The targets of one race. The first is the one that the balancer has picked. */
struct race {
    struct skein_pool *pool;
    struct skein_dns_addresses addresses;
    struct skein_target_id ids[SKEIN_DNS_ADDRESSES_MAX];
    int first_error; /* of the first target; 0 unless it has failed by itself */
    struct pool_winner winner;
};

static bool
is_v4(const struct skein_addr *addr)
{
    static const uint8_t v4_mapped[12] = {[10] = 0xff, [11] = 0xff};
    return memcmp(addr->ip, v4_mapped, sizeof(v4_mapped)) == 0;
}

static bool
may_race(const struct pool_target *target, const struct skein_ask *ask)
{
    for (uint32_t i = 0; i < ask->avoid_count; i++)
        if (ask->avoid[i].value == target->id.value)
            return false;
    return !target->removed && !target->down && !target->endpoint.is_unix &&
           target->breaker.state == SKEIN_BREAKER_CLOSED;
}

/* Returns the next target after @after that may race and is of the given family, going round the
 * list until @first. Returns NULL if there is none. */
static struct pool_target *
next_rival(struct skein_pool *pool, struct pool_target *first, struct pool_target *after,
           bool wants_v4, const struct skein_ask *ask)
{
    for (struct skein_list *link = after->link.next; link != &first->link; link = link->next) {
        if (link == &pool->targets)
            continue;
        struct pool_target *target = LIST_ENTRY(link, struct pool_target, link);
        if (may_race(target, ask) && is_v4(&target->endpoint.addr) == wants_v4)
            return target;
    }
    return NULL;
}

static void
enter(struct race *race, const struct pool_target *target)
{
    if (race->addresses.count == SKEIN_DNS_ADDRESSES_MAX)
        return;
    race->ids[race->addresses.count] = target->id;
    race->addresses.list[race->addresses.count++] = target->endpoint.addr;
}

/* The families alternate, because a broken network fails all addresses of one (RFC 8305). */
static void
line_up(struct race *race, struct pool_target *first, const struct skein_ask *ask)
{
    bool first_is_v4 = is_v4(&first->endpoint.addr);
    struct pool_target *same = first, *other = first;
    while (same || other) {
        if (same) {
            enter(race, same);
            same = next_rival(race->pool, first, same, first_is_v4, ask);
        }
        if (other && (other = next_rival(race->pool, first, other, !first_is_v4, ask)))
            enter(race, other);
    }
}

static int
attempt(void *arg, const struct skein_addr *addr, uint64_t deadline_ns)
{
    struct race *race = arg;
    const struct skein_endpoint endpoint = {.addr = *addr};
    uint32_t index = 0;
    while (!pool_endpoints_equal(&endpoint,
                                 &(struct skein_endpoint){.addr = race->addresses.list[index]}))
        index++;
    /* After a failure, the balancer chooses the next target. */
    if (race->first_error < 0)
        return race->first_error;
    int handle = -1;
    struct pool_target *target = pool_target_find(race->pool, race->ids[index]);
    if (index > 0 && !target)
        return -SKEIN_ENOTFOUND;
    if (index == 0 || list_is_empty(&target->idle)) {
        handle = skein_net_connect(&endpoint, &race->pool->options.net, deadline_ns);
        if (handle < 0 && index == 0 && handle != -SKEIN_ECANCELED)
            race->first_error = handle;
        if (handle < 0)
            return handle;
    }
    if (!race->winner.is_set)
        race->winner = (struct pool_winner){true, race->ids[index], handle};
    else if (handle >= 0)
        skein_close(handle);
    return 0;
}

int
pool_conn_race(struct skein_pool *pool, struct pool_target *target, const struct skein_ask *ask,
               struct pool_winner *out_winner, struct pool_conn **out_conn, uint64_t deadline_ns)
{
    struct race race = {.pool = pool, .winner.handle = -1};
    const struct net_race run = {.addresses = &race.addresses, .attempt = attempt, .arg = &race};
    deadline_ns = attempt_deadline(pool, deadline_ns);
    if (!target->endpoint.is_unix)
        line_up(&race, target, ask);
    int rc = race.addresses.count > 1 ? net_race_run(&run, deadline_ns) : 0;
    if (race.winner.is_set && race.winner.id.value != target->id.value) {
        *out_winner = race.winner;
        return -SKEIN_EBUSY;
    }
    /* Any other error means that the shard had no fiber for the race, so connect without one. */
    if (!race.winner.is_set &&
        (race.first_error < 0 || rc == -SKEIN_ETIMEDOUT || rc == -SKEIN_ECANCELED)) {
        pool->stats.connect_count++;
        pool->stats.connect_failed_count++;
        return race.first_error < 0 ? race.first_error : rc;
    }
    pool_make_room(pool);
    return pool_conn_adopt(pool, target, race.winner.handle, out_conn, deadline_ns);
}

/* ---- idle connections ---- */

void
pool_conn_close(struct skein_pool *pool, struct pool_conn *conn)
{
    skein_assert(!list_is_linked(&conn->link));
    struct skein_stream *stream = conn->stream;
    list_remove(&conn->due_link);
    forget(pool, conn->target);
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
                                            attempt_deadline(pool, SKEIN_NEVER));
        return lives ? POOL_CONN_USABLE : POOL_CONN_ENDED;
    }
    if (!is_silent(conn))
        return POOL_CONN_ENDED;
    if (!check || !pool->options.check)
        return POOL_CONN_USABLE;
    uint64_t deadline_ns = attempt_deadline(pool, SKEIN_NEVER);
    int rc = CALLBACK(pool->options.check(pool->options.arg, conn->handle, deadline_ns));
    return rc == 0 ? POOL_CONN_USABLE : POOL_CONN_FAILED_CHECK;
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
