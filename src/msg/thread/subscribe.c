/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Subscribing. Waiting for the background thread costs two thread switches, so a long series of
 * subscriptions is queued instead. The shard applies the queue before anything that could depend on
 * it: another call on the socket, or a message that the socket has to filter itself.
 */
#include "base/usage.h"
#include "msg/pattern.h"
#include "msg/thread/socket.h"

/* This many subscriptions in a row are awaited. They have then usually reached a publisher of the
 * same process before the caller can publish there. */
#define AWAITED_COUNT 8
/* The shard applies the whole queue at once, so this bounds its pause. */
#define QUEUE_BYTES_MAX (32 << 10)

void
msgt_subscriptions_apply(void *arg)
{
    struct skein_msgt *socket = arg;
    struct msgt_subscriptions *subscriptions = &socket->subscriptions;
    if (!atomic_load_explicit(&subscriptions->is_pending, memory_order_acquire))
        return;
    pthread_mutex_lock(&socket->lock);
    struct wire_writer queue = subscriptions->queue;
    subscriptions->queue = (struct wire_writer){0};
    atomic_store_explicit(&subscriptions->is_pending, false, memory_order_relaxed);
    pthread_mutex_unlock(&socket->lock);
    /* Closing is a call too, and nothing is queued once it has begun. */
    skein_assert(socket->core);
    for (struct wire_reader in = wire_reader_of(queue.data, queue.count); wire_left(&in) > 0;) {
        size_t bytes = wire_get_u32(&in);
        int rc = skein_msg_subscribe(socket->core, wire_get_raw(&in, bytes), bytes);
        skein_assert(rc == 0); /* the filter was checked, and a SUB has no limit */
    }
    wire_writer_deinit(&queue);
}

/* **Returns** false if the caller has to wait for the shard, which also finds any error. */
static bool
enqueue(struct skein_msgt *socket, struct skein_bytes filter)
{
    struct msgt_subscriptions *subscriptions = &socket->subscriptions;
    if (socket->pattern != SKEIN_MSG_SUB || msgt_may_wait() < 0 ||
        !msg_filter_is_valid(socket->has_prefix_topics, filter.data, filter.count) ||
        !msgt_enter(socket))
        return false;
    bool fits = subscriptions->series_count++ >= AWAITED_COUNT && !socket->is_exiting &&
                subscriptions->queue.count < QUEUE_BYTES_MAX;
    if (fits) {
        wire_put_u32(&subscriptions->queue, (uint32_t)filter.count);
        wire_put_raw(&subscriptions->queue, filter.data, filter.count);
        if (!atomic_exchange(&subscriptions->is_pending, true))
            msgt_post(socket, msgt_subscriptions_apply, socket);
    }
    msgt_leave(socket);
    return fits;
}

static int
do_subscribe(struct skein_msg_socket *core, void *arg)
{
    const struct skein_bytes *filter = arg;
    return skein_msg_subscribe(core, filter->data, filter->count);
}

int
skein_msgt_subscribe(struct skein_msgt *socket, const void *filter, size_t filter_bytes)
{
    OBJECT_CHECK(socket);
    struct skein_bytes view = skein_bytes_static(filter, filter_bytes);
    return enqueue(socket, view) ? 0 : skein_msgt_call(socket, do_subscribe, &view);
}
