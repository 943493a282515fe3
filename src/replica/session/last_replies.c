/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/session/last_replies.h"

#include <string.h>

#include "base/list.h"
#include "base/mem.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* Sessions have random ids, so the low bits spread them well. */
#define CHAIN_COUNT 256u

struct last_reply {
    struct skein_list link;
    struct last_reply *next; /* in its chain */
    uint64_t session, sequence, until_ns;
    struct bytes reply;
};

struct last_replies {
    struct skein_list all; /* the oldest first */
    size_t bytes;
    struct skein_timer expiry; /* a quiescent replica has no ticks */
    struct last_reply *chains[CHAIN_COUNT];
};

/* The link that points to the session's reply, or to NULL. */
static struct last_reply **
find(struct last_replies *replies, uint64_t session)
{
    struct last_reply **link = &replies->chains[session % CHAIN_COUNT];
    while (*link && (*link)->session != session)
        link = &(*link)->next;
    return link;
}

static struct last_reply *
oldest_of(struct last_replies *replies)
{
    return list_is_empty(&replies->all) ? NULL
                                        : LIST_ENTRY(replies->all.next, struct last_reply, link);
}

void
last_replies_release(struct last_replies *replies, uint64_t session)
{
    struct last_reply **link = replies ? find(replies, session) : NULL;
    struct last_reply *one = link ? *link : NULL;
    if (!one)
        return;
    skein_assert(replies->bytes >= one->reply.count);
    replies->bytes -= one->reply.count;
    *link = one->next;
    list_remove(&one->link);
    bytes_unref(&one->reply);
    mem_free(one);
}

static void
expire(void *arg)
{
    struct last_replies *replies = arg;
    const struct last_reply *oldest;
    while ((oldest = oldest_of(replies)) && oldest->until_ns <= skein_now_ns())
        last_replies_release(replies, oldest->session);
    if (oldest)
        skein_timer_arm(&replies->expiry, oldest->until_ns);
}

/* As the outcome records do, the replies grow only while the node could spare as much again. */
static bool
has_room(const struct replica_machine_ops *ops, void *machine, size_t bytes)
{
    return !ops->has_room || ops->has_room(machine, bytes);
}

void
last_replies_add(struct last_replies **place, const struct replica_machine_ops *ops, void *machine,
                 uint64_t session, uint64_t sequence, struct bytes reply)
{
    if (!*place) {
        *place = mem_zalloc(sizeof(**place));
        list_init(&(*place)->all);
        skein_timer_init(&(*place)->expiry, expire, *place);
    }
    struct last_replies *replies = *place;
    last_replies_release(replies, session);
    if (!has_room(ops, machine, reply.count))
        return;
    while (oldest_of(replies) && (replies->bytes + reply.count > LAST_REPLIES_BYTES_MAX ||
                                  !has_room(ops, machine, replies->bytes + reply.count)))
        last_replies_release(replies, oldest_of(replies)->session);
    struct bytes_buf *buf = bytes_try_new(reply.count);
    if (!buf)
        return;
    if (reply.count > 0)
        memcpy(buf->data, reply.data, reply.count);
    struct last_reply *one = *find(replies, session) = mem_alloc(sizeof(*one));
    *one = (struct last_reply){.session = session,
                               .sequence = sequence,
                               .until_ns = skein_deadline_in(LAST_REPLIES_KEPT_NS),
                               .reply = bytes_of(buf, reply.count)};
    list_push_back(&replies->all, &one->link);
    replies->bytes += reply.count;
    if (!skein_timer_is_armed(&replies->expiry))
        skein_timer_arm(&replies->expiry, one->until_ns);
}

bool
last_replies_find(struct last_replies *replies, uint64_t session, uint64_t sequence,
                  struct bytes *out_reply)
{
    const struct last_reply *one = replies ? *find(replies, session) : NULL;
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
    while (oldest_of(replies))
        last_replies_release(replies, oldest_of(replies)->session);
    skein_assert(replies->bytes == 0);
    skein_timer_cancel(&replies->expiry);
    mem_free(replies);
}
