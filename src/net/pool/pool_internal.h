/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_POOL_INTERNAL_H
#define NET_POOL_INTERNAL_H

#include "base/list.h"
#include "skein/fiber.h"
#include "skein/pool.h"
#include "core/owner.h"
#include "skein/sync.h"

/*
 * pool.c: opening, targets, acquire and release. pool_conn.c: one connection, from connect to
 * close. pool_keeper.c: what happens meanwhile.
 *
 * open_count counts connections that are idle, in use, being connected or checked. A place
 * (semaphore) is held by whoever acquired or is acquiring, and by the keeper while it opens or
 * checks one; so who has a place and finds conn_count_max open finds an idle one among them, and
 * closes it first.
 */

struct pool_target {
    struct skein_list link;
    struct skein_target_id id;
    struct skein_endpoint endpoint;
    struct skein_breaker breaker;
    struct skein_list idle; /* struct pool_conn; the one used last in front */
    uint32_t conn_count;    /* all of its connections, and those who look at it meanwhile */
    bool removed;           /* goes with its last connection */
    bool down;              /* the keeper found it so, and tries it */
    bool suspect;           /* an acquire ran out of time at it: the keeper will look */
    uint64_t checked_ns;    /* while down: when it was tried last */
    uint64_t answered_ns;   /* of the last skein_pool_answered */
};

struct pool_conn {
    struct skein_list link; /* in idle, while it is */
    struct pool_target *target;
    int handle; /* owned by the stream */
    struct skein_stream *stream;
    uint64_t opened_ns, idle_since_ns, checked_ns;
    uint64_t expires_ns;    /* pool_set_expiry; 0: never */
    struct skein_pick pick; /* while in use */
    struct skein_breaker_pass pass;
    bool is_reported; /* the breaker has the outcome of `pass` already */
};

/*
 * For connections that a library dials and reads itself, such as libpq. The pool only ever closes
 * their streams. Both functions get the `arg` of the options. Such a pool has one target, which is
 * never marked down, because an acquire has nowhere else to go.
 */
struct pool_connector {
    int (*open)(void *arg, struct skein_stream **out_stream, uint64_t deadline_ns);
    /* Whether an idle connection is usable; with @check, after a round trip. */
    bool (*lives)(void *arg, struct skein_stream *stream, bool check, uint64_t deadline_ns);
};

struct skein_pool {
    uint64_t magic; /* base/usage.h */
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
    /* An acquire that finds no working target readmits those that are open or down, instead of
     * failing fast. Breakers then only choose among targets. Set before the first acquire. */
    bool never_refuses;
    uint32_t open_count, waiting_count;
    struct skein_scope keeper_scope;
    struct skein_pool_stats stats;
};

/* pool_target_let_go - one less; a removed target goes with its last. */
void pool_target_let_go(struct pool_target *target);
/* pool_conn_open - connect and greet. **Returns** 0; else the target's error. */
int pool_conn_open(struct skein_pool *pool, struct pool_target *target, struct pool_conn **out_conn,
                   uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* pool_conn_close - not idle any more. May free the target, when it was removed. */
void pool_conn_close(struct skein_pool *pool, struct pool_conn *conn);
/* pool_conn_lives - nothing has come and it is not closed; with @check, and it passes the check. */
bool pool_conn_lives(struct skein_pool *pool, struct pool_conn *conn, bool check);
/* pool_conn_rest - put it among the idle ones, or close it. */
void pool_conn_rest(struct skein_pool *pool, struct pool_conn *conn);
uint32_t pool_idle_count(const struct skein_pool *pool);
/* pool_make_room - close idle connections until one more may be opened; a target's own last. */
void pool_make_room(struct skein_pool *pool);

/* pool_keeper - the keeper's fiber. @arg: the pool. */
void pool_keeper(void *arg);

/* pool_was_idle - whether an acquired connection was reused, so that its peer may have closed it.
 */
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

/* pool_probe_open_targets - make every open circuit breaker half open now. */
void pool_probe_open_targets(struct skein_pool *pool);

/* pool_take - release a connection as a success, but keep its stream, which the caller now owns. */
struct skein_stream *pool_take(struct skein_pool *pool, struct skein_pool_conn *handed);

#endif
