/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/session/last_replies.h"

#include <stdatomic.h>
#include <string.h>

#include "base/amount.h"
#include "base/hash/table.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/units.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* A node that is cut off for longer than LAST_REPLIES_KEPT_NS still needs the reply of its client's
 * pop. So a reply then becomes *lasting*, and stays as long as the sessions of pops do, unless the
 * lasting replies of its shard take too much memory. */
#define LASTING_NS (3600 * SECOND_NS)
#define LASTING_BYTES_MAX ((size_t)4 << 20)

struct last_reply {
    struct skein_list link, session_link;
    struct last_replies *owner;
    uint64_t session, sequence, until_ns;
    struct bytes reply;
    bool is_lasting;
};

struct last_replies_pool {
    struct skein_list recent, lasting; /* the oldest first */
    size_t lasting_bytes;
    struct skein_timer expiry; /* a timer is needed, because a quiescent replica has no ticks */
    uint32_t replica_count;
};

struct last_replies {
    struct last_replies_pool **pool;
    _Atomic size_t *node_bytes;
    struct hash_table by_session;
};

static struct last_reply *
find(struct last_replies *replies, uint64_t session)
{
    return replies ? hash_table_find(&replies->by_session, session, NULL) : NULL;
}

static struct last_reply *
first_of(struct skein_list *list)
{
    return list_is_empty(list) ? NULL : LIST_ENTRY(list->next, struct last_reply, link);
}

static struct last_reply *
oldest_of(struct last_replies_pool *pool)
{
    return first_of(list_is_empty(&pool->lasting) ? &pool->recent : &pool->lasting);
}

static size_t
bytes_taken_by(const struct last_reply *one)
{
    return sizeof(*one) + one->reply.count;
}

void
last_replies_release(struct last_replies *replies, uint64_t session)
{
    struct last_reply *one = find(replies, session);
    if (!one)
        return;
    size_t before_bytes = atomic_fetch_sub(replies->node_bytes, one->reply.count);
    skein_assert(before_bytes >= one->reply.count);
    if (one->is_lasting)
        (*replies->pool)->lasting_bytes -= bytes_taken_by(one);
    hash_table_remove(&replies->by_session, one);
    list_remove(&one->link);
    bytes_unref(&one->reply);
    mem_free(one);
}

static void
make_lasting(struct last_replies_pool *pool, struct last_reply *one)
{
    list_remove(&one->link);
    list_push_back(&pool->lasting, &one->link);
    one->is_lasting = true;
    one->until_ns += LASTING_NS - LAST_REPLIES_KEPT_NS;
    pool->lasting_bytes += bytes_taken_by(one);
}

static void
expire(void *arg)
{
    struct last_replies_pool *pool = arg;
    uint64_t now_ns = skein_now_ns();
    struct last_reply *recent, *lasting;
    while ((recent = first_of(&pool->recent)) && recent->until_ns <= now_ns) {
        if (bytes_taken_by(recent) <= LASTING_BYTES_MAX)
            make_lasting(pool, recent);
        else
            last_replies_release(recent->owner, recent->session);
    }
    while ((lasting = first_of(&pool->lasting)) &&
           (lasting->until_ns <= now_ns || pool->lasting_bytes > LASTING_BYTES_MAX))
        last_replies_release(lasting->owner, lasting->session);
    uint64_t next_ns = recent ? recent->until_ns : SKEIN_NEVER;
    if (lasting)
        next_ns = amount_min(next_ns, lasting->until_ns);
    if (next_ns != SKEIN_NEVER)
        skein_timer_arm(&pool->expiry, next_ns);
}

struct last_replies *
last_replies_open(struct last_replies_pool **pool, _Atomic size_t *node_bytes)
{
    if (!*pool) {
        *pool = mem_zalloc(sizeof(**pool));
        list_init(&(*pool)->recent);
        list_init(&(*pool)->lasting);
        skein_timer_init(&(*pool)->expiry, expire, *pool);
    }
    (*pool)->replica_count++;
    struct last_replies *replies = mem_zalloc(sizeof(*replies));
    replies->pool = pool;
    replies->by_session = HASH_TABLE_OF(struct last_reply, session_link, session, 0);
    replies->node_bytes = node_bytes;
    return replies;
}

/* Returns whether the node could spare another @bytes of memory. The stored replies grow only while
 * the node could spare their total size once more, as the records in state/outcomes.c do. */
static bool
has_room(const struct replica_machine_ops *ops, void *machine, size_t bytes)
{
    return !ops->has_room || ops->has_room(machine, bytes);
}

void
last_replies_add(struct last_replies *replies, const struct replica_machine_ops *ops, void *machine,
                 uint64_t session, uint64_t sequence, struct bytes reply)
{
    struct last_replies_pool *pool = *replies->pool;
    last_replies_release(replies, session);
    if (!has_room(ops, machine, reply.count))
        return;
    for (const struct last_reply *oldest; (oldest = oldest_of(pool));) {
        size_t bytes = atomic_load(replies->node_bytes) + reply.count;
        if (bytes <= LAST_REPLIES_BYTES_MAX && has_room(ops, machine, bytes))
            break;
        last_replies_release(oldest->owner, oldest->session);
    }
    struct skein_bytes_buf *buf = bytes_try_new(reply.count);
    if (!buf)
        return;
    if (reply.count > 0)
        memcpy(buf->data, reply.data, reply.count);
    struct last_reply *one = mem_alloc(sizeof(*one));
    *one = (struct last_reply){.owner = replies,
                               .session = session,
                               .sequence = sequence,
                               .until_ns = skein_deadline_in(LAST_REPLIES_KEPT_NS),
                               .reply = bytes_of(buf, reply.count)};
    hash_table_add(&replies->by_session, one);
    list_push_back(&pool->recent, &one->link);
    atomic_fetch_add(replies->node_bytes, reply.count);
    if (pool->recent.next == &one->link) /* the timer may be set for a later, lasting reply */
        skein_timer_arm(&pool->expiry, one->until_ns);
}

bool
last_replies_find(struct last_replies *replies, uint64_t session, uint64_t sequence,
                  struct bytes *out_reply)
{
    const struct last_reply *one = find(replies, session);
    if (!one || one->sequence != sequence)
        return false;
    *out_reply = bytes_ref(one->reply);
    return true;
}

void
last_replies_close(struct last_replies *replies)
{
    if (!replies)
        return;
    struct last_replies_pool *pool = *replies->pool;
    hash_table_for_each (struct last_reply, one, &replies->by_session)
        last_replies_release(replies, one->session);
    hash_table_deinit(&replies->by_session);
    if (--pool->replica_count == 0) {
        skein_assert(!oldest_of(pool) && pool->lasting_bytes == 0);
        skein_timer_cancel(&pool->expiry);
        mem_free(pool);
        *replies->pool = NULL;
    }
    mem_free(replies);
}
