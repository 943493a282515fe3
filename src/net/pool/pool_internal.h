/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_POOL_INTERNAL_H
#define NET_POOL_INTERNAL_H

#include <errno.h>
#include <string.h>

#include "base/list.h"
#include "skein/fiber.h"
#include "skein/pool.h"
#include "core/owner.h"
#include "net/dialer.h"
#include "skein/sync.h"
#include "skein/trace.h"

/*
 * pool.c: opening, targets, acquire and release. pool_dial.c: attempts to connect. pool_conn.c:
 * idle connections. pool_keeper.c: background maintenance.
 *
 * open_count counts connections that are idle, in use or being checked, and one for each fiber that
 * waits for attempts to connect. A permit of the
 * semaphore `places` is held by each caller that has acquired or is acquiring a connection, and by
 * the keeper or one of its probes while it opens or checks one. So if a holder of a permit finds
 * conn_count_max connections open, one of them is idle, and the holder closes it first.
 */

/* A connection that many callers share, such as an HTTP/2 session. It holds no permit, but it still
 * belongs to its target. Its owner unlinks it when it ends. */
struct pool_shared {
    struct skein_list link;
    /* Called, after the unlinking, when the target is removed. It must not suspend. */
    void (*retire)(struct pool_shared *shared);
};

struct pool_target {
    struct skein_list link;
    struct skein_target_id id;
    struct skein_endpoint endpoint;
    struct skein_breaker breaker;
    struct skein_list idle;      /* struct pool_conn, most recently used first */
    struct skein_list shared;    /* struct pool_shared */
    struct skein_list claimed;   /* struct pool_dial, whose callers would take an idle one too */
    struct skein_list unclaimed; /* struct pool_dial */
    uint32_t conn_count;         /* its connections and attempts, plus temporary references */
    bool removed;                /* the target is freed with its last connection */
    bool down;                   /* the maintenance fiber found it down, and keeps probing it */
    bool is_failing;             /* set by pool_set_failing */
    bool is_probed;              /* a probe is in progress */
    uint64_t checked_ns;         /* while it is down, the time of the last probe */
    uint64_t full_until_ns;      /* it refused a further connection, so none is opened in advance */
    uint64_t answered_ns;        /* when skein_pool_answered was last called */
};

struct pool_conn {
    struct skein_list link;     /* in the target's `idle` list, while it is idle */
    struct skein_list due_link; /* in the list that the maintenance fiber is working through */
    struct pool_target *target;
    int handle; /* owned by the stream */
    struct skein_stream *stream;
    uint64_t opened_ns, idle_since_ns, checked_ns;
    uint64_t expires_ns;    /* set by pool_set_expiry; 0: never */
    struct skein_pick pick; /* while in use */
    struct skein_breaker_pass pass;
    bool is_reported; /* the breaker has been told the outcome of `pass` */
};

/*
 * Callbacks for connections that a library dials and reads itself, such as libpq. The pool only
 * ever closes their streams. The functions get the `arg` of the options. Such a pool has one
 * target, which is never considered down, because an acquire has nowhere else to go.
 */
struct pool_connector {
    /* Runs in the attempt's fiber. @hurry_ns is the deadline of the caller that has begun it. */
    int (*open)(void *arg, struct skein_stream **out_stream, uint64_t hurry_ns,
                uint64_t deadline_ns);
    /* Begins the span of a caller that waits for an attempt. */
    void (*trace)(void *arg, struct skein_span *span);
    /* Returns whether an idle connection is usable. With @check, it tests that with a round
     * trip. */
    bool (*lives)(void *arg, struct skein_stream *stream, bool check, uint64_t deadline_ns);
};

struct skein_pool {
    uint64_t magic; /* detects misuse of the handle (base/usage.h) */
    struct skein_shard *shard;
    struct owner_hold hold;
    struct skein_pool_options options;
    const struct pool_connector *connector; /* NULL, or set before the first target is added */
    struct skein_balancer *balancer;
    struct skein_list targets;
    struct skein_retry_budget retry;
    struct skein_semaphore places;
    struct skein_gate gate;
    bool closed;
    /* If this is set, an acquire that finds no working target does not fail fast. It tries again,
     * including the targets that are down or whose circuit breakers are open. The breakers then
     * only steer calls toward healthy targets. Set it before the first acquire. */
    bool never_refuses;
    /* If this is set, an acquire whose target is slow to connect tries the others beside it. It is
     * off where a key chooses the target, because a key must stay with a target that is slow. */
    bool races;
    /* When all circuit breakers were first found open, or were last probed since; otherwise 0. */
    uint64_t shut_since_ns;
    uint32_t open_count, waiting_count;
    uint32_t probe_count; /* probes that run in fibers of their own, in keeper_scope */
    struct skein_scope keeper_scope;
    struct skein_pool_stats stats;
    struct skein_scope dials;
    struct skein_group *group; /* the home group of the attempts */
    uint64_t left_count;       /* how often a caller has left an attempt running */
    /* Is offered a new connection that no caller waits for, and returns whether it now owns
     * @stream. It gets the `arg` of the options, and may be NULL. */
    bool (*take_spare)(void *arg, struct pool_target *target, struct skein_stream *stream);
};

/* An attempt to connect. It holds a reference to its target, which passes to its connection. */
struct pool_dial {
    struct net_attempt attempt;
    struct skein_list link; /* in the target's `claimed` or `unclaimed` */
    struct skein_pool *pool;
    struct pool_target *target;
    bool is_claimed;
    struct skein_waitq *claimant;
    uint64_t hurry_ns;
    struct pool_conn *conn;
};

/* pool_target_let_go - drop one reference. A removed target is freed with its last reference. */
void pool_target_let_go(struct pool_target *target);
/* pool_target_give_up - mark @target down after an attempt has failed slowly, unless it is the last
 * that is up. The caller holds a reference to it. Suspends. */
void pool_target_give_up(struct skein_pool *pool, struct pool_target *target);

/* pool_dial_claim - take over an unclaimed attempt of @target, or else begin one. It may have ended
 * already. The caller must finish it or leave it. @claimant is woken when the attempt ends, or when
 * the target has an idle connection. It is NULL for a caller that waits in net_attempt_await. */
struct pool_dial *pool_dial_claim(struct skein_pool *pool, struct pool_target *target,
                                  struct skein_waitq *claimant, uint64_t deadline_ns);
/* pool_dial_finish - free an attempt that has ended. **Returns** its result. After 0, the caller
 * counts *@out_conn in open_count. */
int pool_dial_finish(struct pool_dial *dial, struct pool_conn **out_conn) SKEIN_MUST_CHECK;
/* pool_dial_leave - give a claimed attempt back to the pool. This may suspend. */
void pool_dial_leave(struct pool_dial *dial);
/* pool_conn_open - wait for a whole attempt to connect to @target. **Returns** its result. */
int pool_conn_open(struct skein_pool *pool, struct pool_target *target,
                   struct pool_conn **out_conn) SKEIN_MUST_CHECK;
/* pool_target_find - the target @id, or NULL if it is unknown or removed. */
struct pool_target *pool_target_find(struct skein_pool *pool, struct skein_target_id id);
/* pool_conn_close - close @conn, which must not be in an idle list. This may free a removed
 * target. */
void pool_conn_close(struct skein_pool *pool, struct pool_conn *conn);
/* pool_target_close_idle - close the target's idle connections. This may free a removed target. */
void pool_target_close_idle(struct skein_pool *pool, struct pool_target *target);

enum pool_health {
    POOL_CONN_USABLE,
    POOL_CONN_ENDED, /* closed by the peer, or out of step, which says nothing about the target */
    POOL_CONN_FAILED_CHECK,
};

/* pool_conn_health - test that an idle connection is open and has received nothing. With @check, it
 * must also pass the pool's health check. */
enum pool_health pool_conn_health(struct skein_pool *pool, struct pool_conn *conn, bool check);

static inline bool
pool_conn_lives(struct skein_pool *pool, struct pool_conn *conn, bool check)
{
    return pool_conn_health(pool, conn, check) == POOL_CONN_USABLE;
}

/* pool_conn_rest - add @conn to its target's idle list, or close it if it may not be reused. */
void pool_conn_rest(struct skein_pool *pool, struct pool_conn *conn);
uint32_t pool_idle_count(const struct skein_pool *pool);
/* pool_make_room - close idle connections, longest idle first, until one more may be opened. */
void pool_make_room(struct skein_pool *pool);

/* pool_keeper - the main function of the pool's maintenance fiber. @arg is the pool. */
void pool_keeper(void *arg);

/* pool_is_own_failure - whether a connection failed for a cause in this process, so that its target
 * is not to blame. */
static inline bool
pool_is_own_failure(int rc)
{
    return rc == -SKEIN_ECANCELED || rc == -EMFILE || rc == -ENFILE;
}

static inline bool
pool_endpoints_equal(const struct skein_endpoint *a, const struct skein_endpoint *b)
{
    if (a->is_unix || b->is_unix)
        return a->is_unix == b->is_unix && strcmp(a->unix_addr.path, b->unix_addr.path) == 0;
    return a->addr.port == b->addr.port && a->addr.scope == b->addr.scope &&
           memcmp(a->addr.ip, b->addr.ip, sizeof(a->addr.ip)) == 0;
}

/* pool_was_idle - whether an acquired connection came from the idle list. If so, its peer may have
 * closed it meanwhile. */
static inline bool
pool_was_idle(const struct skein_pool_conn *handed)
{
    return ((const struct pool_conn *)handed->owned)->idle_since_ns != 0;
}

/* pool_set_expiry - do not reuse an acquired connection from @expires_ns on, because its peer may
 * then be closing it. */
static inline void
pool_set_expiry(const struct skein_pool_conn *handed, uint64_t expires_ns)
{
    ((struct pool_conn *)handed->owned)->expires_ns = expires_ns;
}

/* pool_answered_ns - when the target of an acquired connection has last begun a response. */
static inline uint64_t
pool_answered_ns(const struct skein_pool_conn *handed)
{
    return ((const struct pool_conn *)handed->owned)->target->answered_ns;
}

/* pool_acquire - like skein_pool_acquire, but @ask may avoid any number of targets. */
int pool_acquire(struct skein_pool *pool, const struct skein_ask *ask,
                 struct skein_pool_conn *out_conn, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* pool_take - release a connection as a success, but keep its stream, which the caller now owns. */
struct skein_stream *pool_take(struct skein_pool *pool, struct skein_pool_conn *handed);

/* pool_share - like pool_take, but the connection stays with its target as @shared. If the target
 * has been removed meanwhile, this closes the connection and returns NULL. */
struct skein_stream *pool_share(struct skein_pool *pool, struct skein_pool_conn *handed,
                                struct pool_shared *shared);

/* pool_set_failing - record whether the target of an acquired connection has answered with an
 * error. Such a target gets no more than its turn, however idle it looks. */
void pool_set_failing(struct skein_pool *pool, const struct skein_pool_conn *handed,
                      bool is_failing);

#endif
