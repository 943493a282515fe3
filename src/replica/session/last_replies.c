/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/session/last_replies.h"

#include <stdatomic.h>
#include <string.h>

#include "base/hash/table.h"
#include "base/list.h"
#include "base/mem.h"
#include "skein/shard.h"
#include "skein/timer.h"

struct last_reply {
    struct skein_list link, session_link;
    struct last_replies *owner;
    uint64_t session, sequence, until_ns;
    struct bytes reply;
};

struct last_replies_pool {
    struct skein_list all;     /* the oldest first */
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
oldest_of(struct last_replies_pool *pool)
{
    return list_is_empty(&pool->all) ? NULL : LIST_ENTRY(pool->all.next, struct last_reply, link);
}

void
last_replies_release(struct last_replies *replies, uint64_t session)
{
    struct last_reply *one = find(replies, session);
    if (!one)
        return;
    size_t before_bytes = atomic_fetch_sub(replies->node_bytes, one->reply.count);
    skein_assert(before_bytes >= one->reply.count);
    hash_table_remove(&replies->by_session, one);
    list_remove(&one->link);
    bytes_unref(&one->reply);
    mem_free(one);
}

static void
expire(void *arg)
{
    struct last_replies_pool *pool = arg;
    const struct last_reply *oldest;
    while ((oldest = oldest_of(pool)) && oldest->until_ns <= skein_now_ns())
        last_replies_release(oldest->owner, oldest->session);
    if (oldest)
        skein_timer_arm(&pool->expiry, oldest->until_ns);
}

struct last_replies *
last_replies_open(struct last_replies_pool **pool, _Atomic size_t *node_bytes)
{
    if (!*pool) {
        *pool = mem_zalloc(sizeof(**pool));
        list_init(&(*pool)->all);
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
    list_push_back(&pool->all, &one->link);
    atomic_fetch_add(replies->node_bytes, reply.count);
    if (!skein_timer_is_armed(&pool->expiry))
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
        skein_assert(list_is_empty(&pool->all));
        skein_timer_cancel(&pool->expiry);
        mem_free(pool);
        *replies->pool = NULL;
    }
    mem_free(replies);
}
