/* SPDX-License-Identifier: Apache-2.0 */
#include "http/front/clients.h"

#include <inttypes.h>

#include "base/list.h"
#include "core/owner.h"
#include "core/process/headroom.h"
#include "core/sched/internal.h"
#include "core/stack/stack_slab.h"
#include "http/front/front.h"
#include "net/progress.h"
#include "skein/call.h"
#include "skein/log.h"

/* The pages that a stack usually touches, with their page tables. */
#define TOUCHED_STACK_BYTES page_round_up(16 << 10)
/* What nghttp2 and a handler keep for a request in small allocations. */
#define REQUEST_STATE_BYTES (UINT64_C(4) << 10)
/* The kernel's socket. A connection is charged for its stack even while it is parked. */
#define CONNECTION_STATE_BYTES (UINT64_C(4) << 10)
/* nghttp2's session and its buffers. */
#define HTTP2_STATE_BYTES (UINT64_C(60) << 10)
#define TLS_STATE_BYTES (UINT64_C(48) << 10)

/* By default, a server's clients may hold this part of the process's memory. */
#define MEMORY_DIVISOR 2

/* Levels of use, in sixteenths of the limit. */
enum level { LASTING = 10, EVICTION = 11, ORDINARY = 13, VITAL = 15, FULL = 16 };
/* The newest idle connections stay, because their first requests may be on the way. */
#define SPARED_COUNT 4
/* A search for an idle connection looks at so many, and the next one goes on from there. */
#define LOOK_COUNT_MAX 256

#define RELIEF_NS (100 * MS_NS)
/* A slow line delivers in bursts, so the short limit applies only while writers have to wait. */
#define STALL_NS SECOND_NS
#define PATIENT_STALL_NS (5 * SECOND_NS)
#define SMALL_BUFFER_BYTES 4096

/* ---- the limit ---- */

static uint64_t
stack_bytes(enum skein_stack_class stack)
{
    return headroom_counts_untouched() ? slab_class_bytes(stack) : TOUCHED_STACK_BYTES;
}

static void
measure(struct http_front *front)
{
    struct http_clients *clients = &front->clients;
    const struct skein_http_server_options *options = front->options;
    clients->measured_ns = skein_coarse_now_ns();
    if (clients->follows_memory)
        clients->bytes_max = headroom_limits().bound_bytes / MEMORY_DIVISOR /
                             (options->all_shards ? skein_shard_count() : 1);
    clients->fiber_bytes = stack_bytes(options->stack) + REQUEST_STATE_BYTES;
    clients->connection_bytes =
        stack_bytes(options->stack) + CONNECTION_STATE_BYTES + (options->tls ? TLS_STATE_BYTES : 0);
    /* An HTTP/2 connection also has a writer. */
    clients->http2_bytes = stack_bytes(SKEIN_STACK_SMALL) + HTTP2_STATE_BYTES;
}

void
http_clients_limit(struct http_front *front, uint64_t bytes_max)
{
    front->clients.follows_memory = false;
    front->clients.bytes_max = bytes_max;
}

/* ---- connections and fibers ---- */

static bool
fits(const struct http_clients *clients, uint64_t more_bytes, enum level level)
{
    uint64_t used_bytes = clients->fiber_count * clients->fiber_bytes +
                          clients->connection_count * clients->connection_bytes +
                          clients->http2_count * clients->http2_bytes;
    return clients->bytes_max == 0 || used_bytes + more_bytes <= clients->bytes_max / FULL * level;
}

static void
evict(struct http_conn *conn)
{
    http_clients_leave(conn);
    if (conn->share.fiber)
        fiber_cancel(conn->share.fiber);
    else if (conn->give_way)
        conn->give_way(conn->drain_arg);
}

static void
evict_stranger(struct net_guard_entry *entry)
{
    struct http_conn *conn = BASE_CONTAINER_OF(entry, struct http_conn, share.stranger);
    conn->front->clients.stalled_count++;
    evict(conn);
}

/* Requests only note the time, so that they pay for no list of idle connections. */
static bool
evict_idle(struct net_guard *guard)
{
    struct http_front *front = BASE_CONTAINER_OF(guard, struct http_front, clients.strangers);
    struct http_conn *victim = NULL;
    for (uint64_t left = http_min(front->stats.connection_count, LOOK_COUNT_MAX); left; left--) {
        struct http_conn *conn = LIST_ENTRY(list_pop_front(&front->conns), struct http_conn, link);
        const struct http_client_share *share = &conn->share;
        list_push_back(&front->conns, &conn->link);
        if (conn->give_way && share->is_accepted && share->standing != HTTP_UNCOUNTED &&
            !share->stranger.guard &&
            (!victim || share->idle_since_ns < victim->share.idle_since_ns))
            victim = conn;
    }
    if (!victim || skein_now_ns() < http_after(victim->share.idle_since_ns, NET_GUARD_STALL_NS))
        return false;
    http_clients_leave(victim);
    victim->give_way(victim->drain_arg);
    return true;
}

static bool
afford(struct http_front *front, uint64_t bytes, enum level level)
{
    struct http_clients *clients = &front->clients;
    while (clients->idle_count > SPARED_COUNT && !fits(clients, bytes, EVICTION))
        evict(LIST_ENTRY(clients->idle.next, struct http_conn, share.idle_link));
    do {
        if (fits(clients, bytes, level))
            return true;
    } while (net_guard_evict_stalled(&clients->strangers));
    front->stats.client_refused_count++;
    skein_log(SKEIN_LOG_WARN, "http", "refusing a client, because the others use up their memory",
              "server=%s connections=%" PRIu64 " fibers=%" PRIu64 " limit_bytes=%" PRIu64
              " fix=\"give the server more memory, or spread the clients over more servers\"",
              front->options->name, clients->connection_count, clients->fiber_count,
              clients->bytes_max);
    return false;
}

static void
become_idle(struct http_conn *conn)
{
    list_push_back(&conn->front->clients.idle, &conn->share.idle_link);
    conn->front->clients.idle_count++;
}

static void
end_idleness(struct http_conn *conn)
{
    skein_assert(conn->front->clients.idle_count > 0);
    list_remove(&conn->share.idle_link);
    conn->front->clients.idle_count--;
}

/* A connection that takes memory from the reserve becomes provisional. It has no request yet. */
static void
check_standing(struct http_conn *conn)
{
    if (conn->share.standing == HTTP_SETTLED && !fits(&conn->front->clients, 0, LASTING)) {
        conn->share.standing = HTTP_PROVISIONAL;
        become_idle(conn);
    }
}

bool
http_clients_enter(struct http_conn *conn, const struct skein_addr *peer)
{
    struct http_clients *clients = &conn->front->clients;
    if (skein_coarse_now_ns() - clients->measured_ns >= SECOND_NS)
        measure(conn->front);
    if (!afford(conn->front, clients->connection_bytes, FULL))
        return false;
    clients->connection_count++;
    conn->share.fiber = skein_fiber_self();
    conn->share.standing = HTTP_SETTLED;
    conn->share.idle_since_ns = SKEIN_NEVER;
    check_standing(conn);
    net_guard_enter(&clients->strangers, &conn->share.stranger, net_guard_host(peer));
    net_guard_watch(&conn->share.stranger, conn->stream);
    return true;
}

bool
http_clients_afford_http2(struct http_conn *conn)
{
    struct http_clients *clients = &conn->front->clients;
    /* Making room may evict this very connection. */
    if (!afford(conn->front, clients->http2_bytes, FULL) || conn->share.standing == HTTP_UNCOUNTED)
        return false;
    conn->share.is_http2 = true;
    clients->http2_count++;
    check_standing(conn);
    return true;
}

void
http_clients_leave(struct http_conn *conn)
{
    if (conn->share.standing == HTTP_UNCOUNTED)
        return;
    if (conn->share.standing == HTTP_PROVISIONAL) {
        skein_assert(conn->share.request_count == 0); /* a connection outlives its handlers */
        end_idleness(conn);
    }
    conn->share.standing = HTTP_UNCOUNTED;
    conn->front->clients.connection_count--;
    conn->front->clients.http2_count -= conn->share.is_http2;
    net_guard_leave(&conn->share.stranger);
}

void
http_clients_linger(struct http_conn *conn, uint64_t write_ns)
{
    if (conn->share.standing == HTTP_UNCOUNTED && write_ns > 0) {
        bool is_delivered = net_unacked_bytes(conn->stream) <= HTTP_FAREWELL_BYTES_MAX;
        write_ns = is_delivered ? 0 : http_min(write_ns, PATIENT_STALL_NS);
    }
    http_linger(conn->stream, write_ns);
}

static void
begin_relief(struct http_front *front)
{
    if (!skein_timer_is_armed(&front->clients.relief))
        skein_timer_arm(&front->clients.relief, skein_now_ns());
}

void
http_clients_begin_request(struct http_conn *conn)
{
    if (conn->share.stranger.guard)
        net_guard_leave(&conn->share.stranger);
    if (http_clients_lack_buffers(conn->front))
        begin_relief(conn->front);
    if (conn->share.standing == HTTP_PROVISIONAL && conn->share.request_count++ == 0)
        end_idleness(conn);
}

void
http_clients_end_request(struct http_conn *conn)
{
    if (conn->share.standing == HTTP_PROVISIONAL && --conn->share.request_count == 0)
        become_idle(conn);
}

bool
http_clients_afford_fiber(struct http_front *front)
{
    return afford(front, front->clients.fiber_bytes, FULL);
}

int
skein_http_admit(struct skein_http_exchange *x, enum skein_http_tier tier, uint32_t fiber_count)
{
    static const enum level levels[] = {[SKEIN_HTTP_TIER_LASTING] = LASTING,
                                        [SKEIN_HTTP_TIER_ORDINARY] = ORDINARY,
                                        [SKEIN_HTTP_TIER_VITAL] = VITAL};
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    if (!x->front || (unsigned)tier > SKEIN_HTTP_TIER_VITAL)
        return -SKEIN_EINVALID;
    if (!afford(x->front, fiber_count * x->front->clients.fiber_bytes, levels[tier]))
        return -SKEIN_EBUSY;
    x->admitted_fiber_count += fiber_count;
    x->front->clients.fiber_count += fiber_count;
    return 0;
}

/* ---- buffers ---- */

bool
http_clients_lack_buffers(const struct http_front *front)
{
    return front->budget.used_bytes > front->budget.bytes_max / 2;
}

/* The last third is for requests and short responses. */
static bool
writers_must_wait(const struct http_front *front)
{
    return front->budget.used_bytes > front->budget.bytes_max / 3 * 2;
}

static void
relieve(void *arg)
{
    struct http_front *front = arg;
    list_for_each (link, &front->conns) {
        struct http_conn *conn = LIST_ENTRY(link, struct http_conn, link);
        if (conn->relieve && http_clients_lack_buffers(front))
            conn->relieve(conn->drain_arg, writers_must_wait(front) ? STALL_NS : PATIENT_STALL_NS);
    }
    if (http_clients_lack_buffers(front))
        skein_timer_arm(&front->clients.relief, skein_deadline_in(RELIEF_NS));
}

void
http_clients_await_buffer(struct http_front *front, size_t bytes, uint64_t deadline_ns)
{
    if (!http_clients_lack_buffers(front))
        return;
    begin_relief(front);
    /* The wait is bounded, because the memory may be held by the requests of the handlers that wait
     * here. */
    uint64_t until_ns = http_min(deadline_ns, skein_deadline_in(5 * STALL_NS));
    while (bytes > SMALL_BUFFER_BYTES && writers_must_wait(front) && skein_now_ns() < until_ns)
        if (skein_sleep(http_min(until_ns, skein_deadline_in(RELIEF_NS / 4))) < 0)
            return;
}

/* ---- a shard's part ---- */

void
http_clients_init(struct http_front *front)
{
    list_init(&front->clients.idle);
    skein_timer_init(&front->clients.relief, relieve, front);
    net_guard_init(&front->clients.strangers,
                   (struct net_guard_options){.count_max = front->options->connection_count_max,
                                              .timeout_ns = front->options->head_ns,
                                              .evict = evict_stranger,
                                              .evict_idle = evict_idle});
    front->clients.follows_memory = true;
    measure(front);
}

void
http_clients_deinit(struct http_front *front)
{
    skein_assert(front->clients.connection_count == 0 && front->clients.fiber_count == 0);
    skein_timer_cancel(&front->clients.relief);
    net_guard_deinit(&front->clients.strangers);
}
