/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/blocking/session_pool.h"

#include <string.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "kv/compat/features.h"
#include "kv/server/turn/submit.h"
#include "replica/session/sessions.h"
#include "skein/call.h"
#include "skein/error.h"
#include "skein/shard.h"
#include "skein/timer.h"

#define LOOK_NS (100 * MS_NS)
/* How long a spare session waits for another pop. The last one of a pool waits longer, so that a
 * lone worker who polls every few seconds needs no commit to open one. */
#define IDLE_NS (2 * SECOND_NS)
#define LAST_IDLE_NS (10 * SECOND_NS)
/* If the spare sessions of a pool hold more replies than this, they wait only for LOOK_NS. */
#define SPARE_BYTES_MAX ((size_t)128 << 10)
#define CLOSING_COUNT_MAX 1024u
#define CLOSING_PAUSE_NS SECOND_NS

static const struct kv_pop_limits usual_limits = {
    .session_count_max = SESSIONS_BORROWED_COUNT_MAX, .granted_count = 32, .ttl_ms = 3600000};

/* The session that was released last is at the end. */
struct session_stack {
    struct kv_block_session *sessions;
    size_t count, capacity;
};

struct kv_session_pool {
    struct skein_list link;
    uint64_t partition;
    struct kv_server *server;
    struct session_stack spare, dropped;
    size_t spare_bytes;
    size_t expected_bytes; /* of one reply: a moving average that follows a rise at once */
    uint32_t lent_count;   /* with those that are being opened */
    uint32_t waiting_count;
    uint64_t succeeded_ns;         /* when a pop last succeeded */
    struct skein_waitq turn, work; /* for the waiting pops, and for the pool's fiber */
};

static const struct kv_pop_limits *
limits_of(const struct kv_server *server)
{
    return server->options.pop_limits ? server->options.pop_limits : &usual_limits;
}

static void
push(struct session_stack *stack, const struct kv_block_session *session)
{
    mem_grow(&stack->sessions, &stack->capacity, stack->count, sizeof(*session));
    stack->sessions[stack->count++] = *session;
}

static void
remove_oldest(struct session_stack *stack, size_t count)
{
    if (count == 0)
        return;
    stack->count -= count;
    memmove(stack->sessions, stack->sessions + count, stack->count * sizeof(*stack->sessions));
}

/* ---- giving back ---- */

static void
drop(struct kv_session_pool *pool, const struct kv_block_session *session)
{
    if (!mutation_on(MUTATION_POP_SESSION_ABANDONED))
        push(&pool->dropped, session);
}

static void
drop_idle(struct kv_session_pool *pool)
{
    uint64_t now_ns = skein_now_ns();
    size_t count = 0;
    for (; count < pool->spare.count; count++) {
        const struct kv_block_session *oldest = &pool->spare.sessions[count];
        uint64_t idle_ns = count + 1 == pool->spare.count ? LAST_IDLE_NS : IDLE_NS;
        if (pool->spare_bytes > SPARE_BYTES_MAX)
            idle_ns = LOOK_NS;
        if (now_ns < oldest->released_ns + idle_ns && !pool->server->blocked.pools.is_closing)
            break;
        pool->spare_bytes -= oldest->reply_bytes;
        drop(pool, oldest);
    }
    remove_oldest(&pool->spare, count);
}

/* Closes the oldest dropped sessions, as far as the same partitions have them. Returns false if
 * they remain to be closed. */
static bool
close_oldest(struct kv_session_pool *pool)
{
    struct kv_server *server = pool->server;
    const struct kv_block_session *dropped = pool->dropped.sessions;
    const struct kv_slots slots = dropped->slots;
    uint32_t count_max = (uint32_t)amount_min(pool->dropped.count, CLOSING_COUNT_MAX), count = 0;
    uint64_t *ids = mem_alloc(count_max * sizeof(*ids)), released_ns = 0;
    for (; count < count_max && dropped[count].slots.first == slots.first &&
           dropped[count].slots.last == slots.last;
         count++) {
        ids[count] = dropped[count].id;
        released_ns = amount_max(released_ns, dropped[count].released_ns);
    }
    int rc = kv_submit_closings(server, (uint32_t)pool->partition, slots, ids, count,
                                skein_deadline_in(server->options.command_timeout_ns));
    mem_free(ids);
    bool have_expired = skein_now_ns() > released_ns + limits_of(server)->ttl_ms * MS_NS;
    if (rc < 0 && !have_expired)
        return false;
    remove_oldest(&pool->dropped, count);
    return true;
}

static bool
is_in_use(const struct kv_session_pool *pool)
{
    return pool->lent_count > 0 || pool->waiting_count > 0 || pool->spare.count > 0 ||
           pool->dropped.count > 0;
}

static void
pool_main(void *arg)
{
    struct kv_session_pool *pool = arg;
    struct kv_session_pools *pools = &pool->server->blocked.pools;
    for (uint64_t pause_ns = pools->is_closing ? 0 : LOOK_NS; is_in_use(pool);) {
        if (skein_wait(&pool->work, skein_deadline_in(pause_ns)) == -SKEIN_ECANCELED)
            break;
        bool has_closed = true;
        for (drop_idle(pool); has_closed && pool->dropped.count > 0; drop_idle(pool))
            has_closed = close_oldest(pool);
        if (skein_cancelled())
            break;
        pause_ns = has_closed ? LOOK_NS : CLOSING_PAUSE_NS;
    }
    skein_assert(pool->lent_count == 0 && pool->waiting_count == 0);
    hash_table_remove(&pools->by_partition, pool);
    mem_free(pool->spare.sessions);
    mem_free(pool->dropped.sessions);
    mem_free(pool);
    skein_wake_all(&pools->emptied);
}

void
kv_session_pools_init(struct kv_session_pools *pools)
{
    pools->by_partition = HASH_TABLE_OF(struct kv_session_pool, link, partition, 0);
    skein_scope_init(&pools->scope);
    skein_waitq_init(&pools->emptied);
}

void
kv_session_pools_close(struct kv_session_pools *pools, uint64_t deadline_ns)
{
    pools->is_closing = true;
    hash_table_for_each (struct kv_session_pool, pool, &pools->by_partition)
        skein_wake_all(&pool->work);
    skein_shield(true);
    while (pools->by_partition.count > 0 && skein_wait(&pools->emptied, deadline_ns) == 0)
        continue;
    skein_scope_cancel(&pools->scope);
    skein_scope_join(&pools->scope);
    skein_shield(false);
    skein_assert(pools->by_partition.count == 0);
}

/* ---- lending ---- */

/* Returns NULL if the pool cannot have the fiber that would close its sessions. */
static struct kv_session_pool *
pool_of(struct kv_server *server, uint32_t partition)
{
    struct kv_session_pools *pools = &server->blocked.pools;
    struct kv_session_pool *pool = hash_table_find(&pools->by_partition, partition, NULL);
    skein_assert(!pools->is_closing);
    if (pool)
        return pool;
    pool = mem_zalloc(sizeof(*pool));
    pool->partition = partition;
    pool->server = server;
    skein_waitq_init(&pool->turn);
    skein_waitq_init(&pool->work);
    if (skein_spawn(&pools->scope, "pop sessions", pool_main, pool, SKEIN_STACK_SMALL) < 0) {
        mem_free(pool);
        return NULL;
    }
    hash_table_add(&pools->by_partition, pool);
    return pool;
}

/* Invariant 4. The shards share the node's budget, and a shard's pools share its part. */
static bool
may_lend(const struct kv_session_pool *pool)
{
    const struct kv_server *server = pool->server;
    const struct kv_pop_limits *limits = limits_of(server);
    if (pool->lent_count < limits->granted_count)
        return true;
    uint64_t bytes_max = limits->reply_bytes_max;
    if (bytes_max == 0)
        bytes_max = kv_budget_bytes(server->options.process_bytes_max, KV_BUDGET_KEPT_REPLIES);
    return (uint64_t)pool->lent_count * pool->expected_bytes <
           bytes_max / skein_shard_count() / server->blocked.pools.by_partition.count;
}

static void
pass_turn(struct kv_session_pool *pool)
{
    if (pool->waiting_count > 0 && may_lend(pool))
        skein_wake_one(&pool->turn);
}

/* Waits in line until the pool may lend, and moves *@deadline_ns on while the line does. */
static int
await_turn(struct kv_session_pool *pool, uint64_t *deadline_ns)
{
    uint64_t timeout_ns = pool->server->options.command_timeout_ns;
    int rc;
    sometimes("pop.awaits_budget");
    pool->waiting_count++;
    do {
        rc = skein_wait(&pool->turn, *deadline_ns);
        *deadline_ns = amount_max(*deadline_ns, pool->succeeded_ns + timeout_ns);
    } while (rc != -SKEIN_ECANCELED && !may_lend(pool) && skein_now_ns() < *deadline_ns);
    pool->waiting_count--;
    if (rc == -SKEIN_ECANCELED)
        return -SKEIN_ENOLEADER;
    return may_lend(pool) ? 0 : -SKEIN_EBUSY;
}

/* Each partition raises its edition by itself, so the only way to know it is to try. */
static int
open_session(struct kv_block_session *session, struct kv_slots slots, bool *may_exist,
             uint64_t deadline_ns)
{
    struct kv_server *server = session->pool->server;
    const struct kv_pop_limits *limits = limits_of(server);
    uint8_t body[SESSIONS_BORROWING_BYTES];
    sessions_encode_borrowing(limits->ttl_ms, limits->session_count_max, body);
    int rc = kv_submit_opening(server, slots, session->id, bytes_borrow(body, sizeof body),
                               may_exist, deadline_ns);
    session->is_borrowed &= rc != -SKEIN_EINVALID;
    if (rc == -SKEIN_EINVALID) {
        wire_store(body, limits->ttl_ms, 8);
        rc = kv_submit_opening(server, slots, session->id, bytes_borrow(body, 8), may_exist,
                               deadline_ns);
    }
    return rc == -SKEIN_EUNKNOWN || rc == -SKEIN_ECANCELED ? -SKEIN_ENOLEADER : rc;
}

/* Opens a session. While the partition's table is full, it waits for a place there, or for a spare
 * session in this pool. **Returns** 1 if there is such a spare one, 0, or an error. */
static int
await_opening(struct kv_session_pool *pool, struct kv_slots slots, uint64_t deadline_ns,
              struct kv_block_session *out_session)
{
    struct kv_block_session session = {
        .sequence = SESSIONS_SERIAL,
        .pool = pool,
        .slots = kv_layout_owner(pool->server->layout, slots.first)->slots,
        .is_borrowed = true};
    bool may_exist = false;
    int rc;
    while (session.id == 0)
        skein_entropy(&session.id, sizeof(session.id));
    do {
        rc = open_session(&session, slots, &may_exist, deadline_ns);
        if (rc != -SKEIN_EBUSY)
            break;
        sometimes("pop.awaits_session");
        if (mutation_on(MUTATION_POP_UNPROTECTED))
            return 0;
        if (skein_sleep(amount_min(deadline_ns, skein_deadline_in(LOOK_NS))) < 0)
            rc = -SKEIN_ENOLEADER;
        else if (pool->spare.count > 0)
            rc = 1;
    } while (rc == -SKEIN_EBUSY && skein_now_ns() < deadline_ns);
    session.released_ns = skein_now_ns();
    if (rc == 0)
        *out_session = session;
    else if (may_exist) /* invariant 2 */
        drop(pool, &session);
    return rc;
}

static int
take_session(struct kv_session_pool *pool, struct kv_slots slots, uint64_t deadline_ns,
             struct kv_block_session *out_session)
{
    int rc = pool->spare.count > 0 ? 1 : await_opening(pool, slots, deadline_ns, out_session);
    if (rc <= 0)
        return rc;
    *out_session = pool->spare.sessions[--pool->spare.count];
    pool->spare_bytes -= out_session->reply_bytes;
    return 0;
}

static int
lend(struct kv_session_pool *pool, struct kv_slots slots, bool holds_others, uint64_t deadline_ns,
     struct kv_block_session *out_session)
{
    int rc = 0;
    if (!holds_others && (pool->waiting_count > 0 || !may_lend(pool))) {
        pass_turn(pool); /* the budget grows when another pool ends */
        rc = await_turn(pool, &deadline_ns);
    }
    pool->lent_count++;
    pass_turn(pool);
    /* A split may have given the keys a new owner during the wait. */
    if (rc == 0 && kv_layout_owner(pool->server->layout, slots.first)->id != pool->partition)
        rc = -SKEIN_EAGAIN;
    if (rc == 0)
        rc = take_session(pool, slots, deadline_ns, out_session);
    if (out_session->id == 0) {
        pool->lent_count--;
        pass_turn(pool);
    }
    return rc;
}

int
kv_block_session_acquire(struct kv_server *server, struct kv_slots slots, bool holds_others,
                         uint64_t deadline_ns, struct kv_block_session *out_session)
{
    *out_session = (struct kv_block_session){0};
    /* An older log keeps no checksums in its sessions, so it cannot tell a rival from a retry. */
    if (!kv_server_await(server, KV_FEATURE_SETTLED_POPS, deadline_ns))
        return kv_server_edition_comes(server, KV_FEATURE_SETTLED_POPS) ? -SKEIN_ENOLEADER : 0;
    for (;;) {
        struct kv_session_pool *pool =
            pool_of(server, kv_layout_owner(server->layout, slots.first)->id);
        int rc = pool ? lend(pool, slots, holds_others, deadline_ns, out_session) : -SKEIN_EBUSY;
        if (rc != -SKEIN_EAGAIN)
            return rc;
        deadline_ns = skein_deadline_in(server->options.command_timeout_ns);
    }
}

void
kv_block_session_release(struct kv_block_session *session, int status, size_t reply_bytes)
{
    struct kv_session_pool *pool = session->pool;
    if (session->id == 0)
        return;
    skein_assert(pool->lent_count > 0);
    pool->lent_count--;
    session->released_ns = skein_coarse_now_ns();
    if (status == 0) {
        session->reply_bytes = reply_bytes;
        pool->succeeded_ns = session->released_ns;
        pool->expected_bytes =
            amount_max(reply_bytes, (7 * pool->expected_bytes + reply_bytes) / 8);
    }
    /* After these, the session is gone, or its write may still be applied. Closing the session also
     * keeps such a write from taking an element that nobody would get. */
    if (status == -SKEIN_EUNKNOWN || status == -SKEIN_ECANCELED || status == -SKEIN_EREPEATED ||
        status == -SKEIN_ESESSION) {
        drop(pool, session);
    } else {
        push(&pool->spare, session);
        pool->spare_bytes += session->reply_bytes;
    }
    session->id = 0;
    pass_turn(pool);
}
