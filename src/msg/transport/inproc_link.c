/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Each side of a link is touched only by its own shard. A write is a call to the other side's
 * shard. That call never waits, so a slow reader costs its shard no fiber. If the ring is full, the
 * writer waits on its own shard, and the reader tells it when to try again.
 */
#include <errno.h>
#include <stdatomic.h>
#include <string.h>

#include "base/mem.h"
#include "core/smp/call.h"
#include "msg/transport/inproc.h"
#include "core/sched/sanitizer.h"
#include "skein/call.h"
#include "skein/fiber.h"
#include "skein/shard.h"

#define RING_COUNT (2 * MSG_INPROC_PIECE_COUNT_MAX)
#define RING_BYTES_MAX ((size_t)256 << 10)
#define COPY_BYTES_MAX ((size_t)64 << 10)
/* The result of a delivery that found no room, and took nothing. */
#define RING_FULL 1

struct side {
    struct skein_stream stream;
    struct msg_inproc_link *link;
    struct side *other;
    unsigned shard; /* never changes, so the other side may read it */
    bool shut_down; /* this side writes no more */
    bool closed;
    bool ended;          /* the other side writes no more */
    size_t wanted_count; /* the pieces for which the other side awaits room here, or 0 */
    uint64_t wake_count; /* how often the other side has told this one to try writing again */
    struct skein_waitq changed;
    size_t first, count, bytes;
    struct skein_bytes ring[RING_COUNT];
};

struct msg_inproc_link {
    struct side sides[2];
    atomic_uint refs;
};

/* One write. Between shards the buffers travel as parcels. */
struct delivery {
    struct side *to;
    size_t count;
    const struct msg_piece *pieces;
    struct skein_parcel *parcels[MSG_INPROC_PIECE_COUNT_MAX];
};

static struct side *
side_of(struct skein_stream *stream)
{
    return BASE_CONTAINER_OF(stream, struct side, stream);
}

static void
link_unref(struct msg_inproc_link *link)
{
    sanitizer_release(&link->refs);
    if (atomic_fetch_sub(&link->refs, 1) != 1)
        return;
    sanitizer_acquire(&link->refs);
    mem_free(link);
}

/* Runs @fn on the shard of the other side, which it gets with a reference to the link. */
static void
tell_other(struct side *side, void (*fn)(void *arg))
{
    struct side *other = side->other;
    atomic_fetch_add(&side->link->refs, 1);
    if (other->shard == side->shard) {
        fn(other);
        return;
    }
    /* A shard always empties its mailbox, so this wait is short. */
    skein_shield(true);
    while (skein_post(other->shard, fn, other) < 0)
        (void)!skein_wait_room(other->shard, SKEIN_NEVER);
    skein_shield(false);
}

/* ---- writing ---- */

static bool
has_room(const struct side *side, size_t piece_count)
{
    return side->bytes < RING_BYTES_MAX && side->count + piece_count <= RING_COUNT;
}

static void
on_room(void *arg)
{
    struct side *side = arg;
    side->wake_count++;
    skein_wake_all(&side->changed);
    link_unref(side->link);
}

static void
wake_writer(struct side *side)
{
    if (side->wanted_count == 0)
        return;
    side->wanted_count = 0;
    tell_other(side, on_room);
}

/* Runs on the shard of the receiving side. */
static int64_t
deliver(void *arg)
{
    struct delivery *delivery = arg;
    struct side *to = delivery->to;
    if (to->closed || to->ended)
        return -EPIPE;
    if (delivery->count > 0 && !has_room(to, delivery->count)) {
        to->wanted_count = delivery->count;
        return RING_FULL;
    }
    for (size_t i = 0; i < delivery->count; i++) {
        struct skein_bytes *slot = &to->ring[(to->first + to->count) % RING_COUNT];
        if (delivery->pieces)
            *slot = skein_bytes_ref(delivery->pieces[i].bytes);
        else if (skein_bytes_unpack(delivery->parcels[i], slot) < 0)
            return -SKEIN_ENOMEM;
        delivery->parcels[i] = NULL;
        to->count++;
        to->bytes += slot->count;
        skein_wake_all(&to->changed);
    }
    return 0;
}

static int
deliver_when_room(struct side *side, struct delivery *delivery, uint64_t deadline_ns)
{
    unsigned shard = side->other->shard;
    while (!side->shut_down) {
        /* The count is read first, because the wakeup may arrive before the call has returned. */
        uint64_t wake_count = side->wake_count;
        int rc = (int)(shard == side->shard ? deliver(delivery)
                                            : call_own(shard, deliver, delivery, deadline_ns));
        if (rc != RING_FULL)
            return rc;
        while (side->wake_count == wake_count && !side->shut_down) {
            rc = skein_wait(&side->changed, deadline_ns);
            if (rc < 0)
                return rc;
        }
    }
    return -EPIPE;
}

static int
give(struct side *side, const struct msg_piece *pieces, size_t count, uint64_t deadline_ns)
{
    struct delivery delivery = {.to = side->other, .count = count};
    skein_assert(count <= MSG_INPROC_PIECE_COUNT_MAX);
    if (side->other->shard == side->shard) {
        delivery.pieces = pieces;
        return deliver_when_room(side, &delivery, deadline_ns);
    }
    int rc = 0;
    for (size_t i = 0; i < count && rc == 0; i++) {
        struct skein_bytes bytes = skein_bytes_ref(pieces[i].bytes);
        if (!(delivery.parcels[i] = skein_bytes_pack(&bytes)))
            rc = -SKEIN_ENOMEM;
        skein_bytes_unref(&bytes);
    }
    if (rc == 0)
        rc = deliver_when_room(side, &delivery, deadline_ns);
    for (size_t i = 0; i < count; i++)
        skein_parcel_drop(delivery.parcels[i]);
    /* The other side would never learn of a call that could not start, so it counts as fatal. */
    return rc == -SKEIN_EAGAIN || rc == -ENOMEM ? -SKEIN_ENOMEM : rc;
}

int
msg_inproc_give(struct skein_stream *stream, const struct msg_piece *pieces, size_t count)
{
    return give(side_of(stream), pieces, count, SKEIN_NEVER);
}

static int
inproc_writev(struct skein_stream *stream, struct iovec *iov, int iov_count, uint64_t deadline_ns)
{
    int rc = 0;
    for (int i = 0; i < iov_count; i++) {
        for (size_t at = 0; at < iov[i].iov_len && rc == 0; at += COPY_BYTES_MAX) {
            size_t left = iov[i].iov_len - at;
            struct msg_piece piece = {.bytes = bytes_to_public(bytes_copy(
                                          (const char *)iov[i].iov_base + at,
                                          left < COPY_BYTES_MAX ? left : COPY_BYTES_MAX))};
            rc = give(side_of(stream), &piece, 1, deadline_ns);
            skein_bytes_unref(&piece.bytes);
        }
    }
    return rc;
}

/* ---- reading ---- */

static ssize_t
take(struct side *side, size_t count, struct skein_bytes *out_bytes, uint64_t deadline_ns)
{
    while (side->count == 0 && !side->ended) {
        int rc = skein_wait(&side->changed, deadline_ns);
        if (rc < 0)
            return rc;
    }
    if (side->count == 0)
        return 0;
    *out_bytes = skein_bytes_split(&side->ring[side->first], count);
    if (side->ring[side->first].count == 0) {
        side->first = (side->first + 1) % RING_COUNT;
        side->count--;
    }
    side->bytes -= out_bytes->count;
    if (has_room(side, side->wanted_count))
        wake_writer(side);
    return (ssize_t)out_bytes->count;
}

ssize_t
msg_inproc_take(struct skein_stream *stream, struct skein_bytes *out_bytes)
{
    return take(side_of(stream), SIZE_MAX, out_bytes, SKEIN_NEVER);
}

static ssize_t
inproc_read(struct skein_stream *stream, void *data, size_t count, uint64_t deadline_ns)
{
    struct skein_bytes bytes;
    ssize_t n = take(side_of(stream), count, &bytes, deadline_ns);
    if (n > 0) {
        memcpy(data, bytes.data, bytes.count);
        skein_bytes_unref(&bytes);
    }
    return n;
}

/* ---- ending ---- */

static void
on_ended(void *arg)
{
    struct side *side = arg;
    side->ended = true;
    skein_wake_all(&side->changed);
    link_unref(side->link);
}

static int
inproc_shutdown(struct skein_stream *stream, uint64_t deadline_ns)
{
    struct side *side = side_of(stream);
    if (side->shut_down)
        return 0;
    side->shut_down = true;
    skein_wake_all(&side->changed);
    tell_other(side, on_ended);
    return 0;
}

static void
inproc_close(struct skein_stream *stream)
{
    struct side *side = side_of(stream);
    side->closed = true;
    for (; side->count > 0; side->count--)
        skein_bytes_unref(&side->ring[(side->first + side->count - 1) % RING_COUNT]);
    skein_wake_all(&side->changed);
    inproc_shutdown(stream, SKEIN_NEVER);
    wake_writer(side);
    link_unref(side->link);
}

static const struct skein_stream_ops inproc_ops = {.read = inproc_read,
                                                   .writev = inproc_writev,
                                                   .shutdown = inproc_shutdown,
                                                   .close = inproc_close};

bool
msg_inproc_is(const struct skein_stream *stream)
{
    return stream->ops == &inproc_ops;
}

struct msg_inproc_link *
msg_inproc_link_open(unsigned shard)
{
    struct msg_inproc_link *link = mem_zalloc(sizeof(*link));
    atomic_init(&link->refs, 2);
    for (unsigned i = 0; i < 2; i++) {
        link->sides[i].link = link;
        link->sides[i].other = &link->sides[1 - i];
        link->sides[i].shard = i == 0 ? skein_shard_index() : shard;
        skein_waitq_init(&link->sides[i].changed);
    }
    return link;
}

struct skein_stream *
msg_inproc_link_stream(struct msg_inproc_link *link, unsigned side)
{
    skein_stream_init(&link->sides[side].stream, &inproc_ops);
    return &link->sides[side].stream;
}

void
msg_inproc_link_abandon(struct msg_inproc_link *link)
{
    mem_free(link);
}
