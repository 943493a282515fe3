/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_POOL_H
#define SKEIN_POOL_H

#include <stdbool.h>
#include <stdint.h>

#include "skein/balancer.h"
#include "skein/breaker.h"
#include "skein/error.h"
#include "skein/net.h"
#include "skein/stream.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * A connection pool for several back ends, with load balancing, circuit breakers and retries.
 *
 *     rc = skein_pool_open_why(&pool, &options, why);
 *     rc = skein_pool_add(pool, target, &endpoint, 1);
 *     rc = skein_pool_acquire(pool, NULL, &conn, deadline_ns);
 *     ... use conn.stream or conn.handle ...
 *     skein_pool_release(pool, &conn, SKEIN_OUTCOME_OK);
 *
 * An acquire waits in FIFO order for a free slot. The balancer and the targets' breakers then
 * choose a target, and the pool reuses a live idle connection or opens a new one. After a failure
 * it tries the next target, and after the last target it backs off and starts another round.
 *
 * An attempt to connect runs in a fiber of the pool for up to connect_ns_max. If its caller gives
 * up, a later caller gets the connection. While a target is slow to connect, an acquire tries the
 * others too and takes the first connection, except with SKEIN_BALANCER_IP_HASH.
 *
 * A maintenance fiber closes old connections, keeps conn_count_min open, and checks idle ones every
 * check_ns. A target is marked down if `check` fails, if it has no connection and one for
 * conn_count_min cannot be opened, or if an attempt times out while another target is up. Such
 * targets are probed every check_ns, and more often while none is up, even when the pool is full
 * (with conn_count_max 1, only when it is empty).
 *
 * The callbacks run in the pool's fibers, and their calls may overlap.
 *
 * With SKEIN_BALANCER_IP_HASH, all pools that have the same targets map a key to the same one.
 *
 * A pool belongs to one shard and is used from fibers. Functions that take a deadline suspend.
 */

struct skein_pool;

struct skein_pool_options {
    uint32_t conn_count_min; /* kept open even when idle */
    uint32_t conn_count_max; /* idle and in use; >= conn_count_min; 0: 64, but see the proxy */
    uint32_t waiter_count_max;
    uint32_t target_count_max; /* 1 to SKEIN_BALANCER_TARGETS_MAX */
    uint64_t idle_ns_max;      /* close after idling this long, down to conn_count_min */
    uint64_t lifetime_ns_max;  /* close an older connection once it is idle */
    uint64_t connect_ns_max;   /* the timeout of one attempt or check */
    uint64_t check_ns;         /* the interval for idle connections and down targets */
    uint64_t trust_ns;         /* skip the liveness check if idle for less than this */
    enum skein_balancer_kind balancer;
    struct skein_breaker_options breaker; /* for each target */
    struct skein_retry_options retry;     /* for the rounds of one acquire */
    struct skein_net_options net;         /* socket options; their array is borrowed */
    /* Performs a new connection's handshake, such as a login. After a negative result, the
     * connection is closed and counts as failed. May be NULL. */
    int (*greet)(void *arg, int handle, uint64_t deadline_ns);
    /* Checks an idle connection that is open and has nothing to read, and closes it unless the
     * result is 0. It gets the bare socket, so it cannot talk through TLS. May be NULL. */
    int (*check)(void *arg, int handle, uint64_t deadline_ns);
    void *arg;
    const char *name; /* in the metrics: pool="NAME", breaker="NAME/TARGET"; borrowed */
    /* Prepares the stream of a new connection, after `greet`. It may replace *@stream with a stream
     * that wraps it (TLS, say). **Returns** 0; after an error the pool closes *@stream, unless that
     * was set to NULL. May be NULL. */
    int (*prepare)(void *arg, struct skein_stream **stream, struct skein_target_id target,
                   uint64_t deadline_ns);
    uint64_t reserved[8];
};

#define SKEIN_POOL_OPTIONS_INIT                                                               \
    {                                                                                         \
        0, 0, 1024, 64, 60000000000ull, 3600000000000ull, 5000000000ull, 10000000000ull,      \
            100000000ull, SKEIN_BALANCER_LEAST_CONNECTIONS, SKEIN_BREAKER_OPTIONS_INIT,       \
            SKEIN_RETRY_OPTIONS_INIT, SKEIN_NET_OPTIONS_INIT, NULL, NULL, NULL, "pool", NULL, \
            SKEIN_ZEROED,                                                                     \
    }

/* An acquired connection. Pass it to skein_pool_release exactly once. */
struct skein_pool_conn {
    int handle;
    struct skein_target_id target;
    void *owned;                 /* internal */
    struct skein_stream *stream; /* the connection as a stream; borrowed, so do not close it */
};

/*
 * skein_pool_open_why - create a pool without targets, and start its maintenance fiber.
 * @out_why: NULL, or receives the cause of an error and its fix.
 * **Returns** 0; -SKEIN_EINVALID if an option is out of range; or an error of skein_spawn.
 */
int skein_pool_open_why(struct skein_pool **out_pool, const struct skein_pool_options *options,
                        char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_pool_add - add a target. **Returns** 0, or an error of skein_balancer_add. */
int skein_pool_add(struct skein_pool *pool, struct skein_target_id target,
                   const struct skein_endpoint *endpoint, uint32_t weight) SKEIN_MUST_CHECK;

/*
 * skein_pool_remove - remove a target. Its idle connections are closed now, and the others on
 * release. It suspends while it closes them.
 * **Returns** 0; -SKEIN_ENOTFOUND for an unknown target.
 */
int skein_pool_remove(struct skein_pool *pool, struct skein_target_id target) SKEIN_MUST_CHECK;

/* A target for skein_pool_replace. */
struct skein_pool_target {
    struct skein_target_id id;
    struct skein_endpoint endpoint;
    uint32_t weight;
};

/*
 * skein_pool_replace - make the @count @targets the pool's only ones. It does not suspend, so no
 * acquire sees a mix of the two lists, or an empty pool. A target whose id, endpoint and weight are
 * unchanged keeps its connections and its breaker. The idle connections of the others are closed in
 * the background.
 * **Returns** 0; or an error of skein_balancer_add, in which case nothing has changed.
 */
int skein_pool_replace(struct skein_pool *pool, const struct skein_pool_target *targets,
                       uint32_t count) SKEIN_MUST_CHECK;

/*
 * skein_pool_acquire - get a connection to a target that @ask allows. @ask may be NULL. One round
 * tries at most 32 targets. Those that @ask avoids count, and those with open breakers do not.
 * **Returns** 0, or:
 * - -SKEIN_EAGAIN: waiter_count_max fibers are already waiting.
 * - -SKEIN_ENOTFOUND: no target is up.
 * - -SKEIN_EBUSY: the breakers of all targets are open.
 * - -SKEIN_EINVALID: @ask avoids more than 32 targets.
 * - -SKEIN_ECLOSED: the pool is drained or closed.
 * - -SKEIN_ETIMEDOUT, -SKEIN_ECANCELED, or the last target's error, such as -ECONNREFUSED.
 */
int skein_pool_acquire(struct skein_pool *pool, const struct skein_ask *ask,
                       struct skein_pool_conn *out_conn, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_pool_answered - report that the target has begun to answer on @conn. If the call is the
 * trial of a half-open breaker, it succeeds now and not at its release, so that a long response
 * does not keep other callers out.
 */
void skein_pool_answered(struct skein_pool *pool, const struct skein_pool_conn *conn);

/*
 * skein_pool_release - return a connection. SKEIN_OUTCOME_OK keeps it for reuse, so it must be
 * intact and between requests. SKEIN_OUTCOME_FAILED closes it and counts against its target.
 * SKEIN_OUTCOME_NONE only closes it.
 */
void skein_pool_release(struct skein_pool *pool, struct skein_pool_conn *conn,
                        enum skein_outcome outcome);

/*
 * skein_pool_drain - wait until all connections are released. Waiting and future acquires fail with
 * -SKEIN_ECLOSED. The call may be repeated.
 * **Returns** 0; -SKEIN_ETIMEDOUT.
 */
int skein_pool_drain(struct skein_pool *pool, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_pool_close - free a pool after all connections are released. @pool may be NULL. */
void skein_pool_close(struct skein_pool *pool);

struct skein_pool_stats {
    uint32_t open_count, idle_count, waiting_count; /* current values */
    uint64_t acquired_count, reused_count;
    uint64_t connect_count, connect_failed_count;
    uint64_t idle_closed_count; /* unused for too long */
    uint64_t aged_count;        /* too old */
    uint64_t dead_count;        /* found closed by the peer, or failing its check */
    uint64_t retry_count;       /* rounds after the first */
    uint64_t refused_count;     /* acquires refused at waiter_count_max */
    uint64_t reserved[8];
};
/* skein_pool_stats_read - get the pool's statistics. */
void skein_pool_stats_read(const struct skein_pool *pool, struct skein_pool_stats *out_stats);

#ifdef __cplusplus
}
#endif

#endif
