/* SPDX-License-Identifier: Apache-2.0 */
/* Receiving: the shard's and the threads' ends of the inbox. */
#include <errno.h>
#include <limits.h>

#include "base/mem.h"
#include "base/usage.h"
#include "msg/pattern.h"
#include "msg/peer/neighbour.h"
#include "msg/peer/target.h"
#include "msg/thread/socket.h"
#include "skein/unstable/msg_thread.h"

/* Each socket has a pump, whose stack stays resident, so its batch is small. */
#define BATCH_COUNT 16
/* These messages are read twice, so they must fit the first-level cache. */
#define PEEK_COUNT 64
#define WINDOW_COUNT_MIN 16
#define WINDOW_COUNT_MAX 2048 /* enough that a thread switch costs little for each message */
#define WINDOW_NS (2 * MS_NS)

struct skein_msg *
msgt_copy_out(const struct skein_msg *message)
{
    struct handoff queue = {0};
    struct handoff_record *record =
        handoff_push_received(&queue, message) ? handoff_pop(&queue) : NULL;
    handoff_deinit(&queue);
    return record ? &record->message : NULL;
}

void
skein_msgt_release(struct skein_msg *message)
{
    if (!message)
        return;
    struct handoff_record *record = BASE_CONTAINER_OF(message, struct handoff_record, message);
    if (record->held)
        msg_held_unref(record->held);
    handoff_release_taken(record);
}

struct review {
    struct skein_msg *const *running;
    size_t count;
};

static int
do_review(struct skein_msg_socket *core, void *arg)
{
    const struct review *review = arg;
    for (size_t i = 0; i < review->count; i++) {
        const struct handoff_record *record =
            BASE_CONTAINER_OF(review->running[i], struct handoff_record, message);
        if (record->held)
            msg_held_renew(record->held);
    }
    return (int)msg_min(msg_held_review(core), INT_MAX);
}

int
skein_msgt_review_requests(struct skein_msgt *socket, struct skein_msg *const *running,
                           size_t count)
{
    OBJECT_CHECK(socket);
    pthread_mutex_lock(&socket->lock);
    bool is_worker = socket->window.is_worker;
    pthread_mutex_unlock(&socket->lock);
    return is_worker ? skein_msgt_call(socket, do_review, &(struct review){running, count}) : 0;
}

size_t
msgt_inbox_discard(struct skein_msgt *socket)
{
    struct msgt_pump *pump = &socket->in;
    handoff_move(&pump->queue, &pump->in_hand);
    for (const struct handoff_record *record = pump->queue.first; record; record = record->next)
        if (record->held)
            msg_held_unref(record->held);
    return handoff_deinit(&pump->queue) + handoff_deinit(&pump->in_hand);
}

/* ---- reading ahead ---- */

/*
 * Sizes the read-ahead window. The socket serves its peers in turn, but the threads' inbox is first
 * in, first out. So the inbox holds only what the threads take in about WINDOW_NS: fast threads get
 * large batches, and with slow threads a quiet peer's message does not wait behind a busy peer's
 * backlog.
 *
 * A thread that was idle or preempted only looks slow. A small window would then really slow it
 * down, because each hand-over costs two thread switches. So the window shrinks by at most half at
 * a time. It doubles if @has_starved, which means that a thread emptied a full inbox while the
 * socket had more. The time between bursts says nothing about the threads, so the window also
 * keeps space for what they have last taken in quick succession.
 */
static void
window_adapt(struct msgt_window *window, bool has_starved, uint64_t now_ns)
{
    uint64_t elapsed_ns = now_ns - window->period_ns;
    if (has_starved || elapsed_ns >= WINDOW_NS) {
        if (has_starved)
            window->count_max = msg_min(2 * window->count_max, WINDOW_COUNT_MAX);
        else
            window->count_max =
                msg_max(window->taken_count * WINDOW_NS / elapsed_ns, window->count_max / 2);
        /* Lone messages end a quick succession, but are too few for window_count to notice. */
        if (window->taken_count > 0 && window->taken_count < WINDOW_COUNT_MIN)
            window->quick_count = 0;
        window->taken_count = 0;
        window->period_ns = now_ns;
    } else if (window->taken_count > window->count_max) {
        window->count_max = window->taken_count;
    }
    size_t count_min = msg_min(2 * window->quick_count, WINDOW_COUNT_MAX);
    window->count_max = msg_max(window->count_max, msg_max(count_min, WINDOW_COUNT_MIN));
}

/* Counts a message that a thread has taken. The clock is read only for every WINDOW_COUNT_MIN of
 * them, because it costs about as much as the rest of a receive. */
static inline void
window_count(struct msgt_window *window)
{
    window->taken_count++;
    msg_neighbour_count(&window->total_count, 1);
    if (window->total_count % WINDOW_COUNT_MIN != 0)
        return;
    uint64_t now_ns = condition_deadline(0);
    if (now_ns - window->quick_since_ns < WINDOW_NS) {
        window->quick_count += WINDOW_COUNT_MIN;
    } else {
        window->quick_since_ns = now_ns;
        window->quick_count = 0;
    }
}

/* Moves the messages that the pump has copied into the threads' inbox, and decides whether the pump
 * goes to sleep. **Returns** how many more messages fit in the inbox. */
static size_t
hand_over(struct skein_msgt *socket, bool has_expired, bool *out_sleep)
{
    struct msgt_pump *pump = &socket->in;
    struct msgt_window *window = &socket->window;
    pthread_mutex_lock(&socket->lock);
    bool has_starved = window->has_waiting && window->waiter_count > 0 && !pump->queue.first &&
                       !pump->in_hand.first && window->taken_count > 0;
    if (pump->in_hand.first)
        window->is_asking = window->owes_message = false;
    handoff_move(&pump->queue, &pump->in_hand);
    socket->core->pool.owes_message = window->owes_message;
    if (window->is_asking || window->waiter_count > pump->queue.count ||
        (window->is_exported && socket->core->settings.hold == SKEIN_MSG_HOLD_UNTIL_TAKE))
        socket->core->pool.ask_serial++;
    window_adapt(window, has_starved, skein_coarse_now_ns());
    window->is_worker = socket->core->pool.is_worker;
    window->open &= !window->is_worker;
    window->has_left = msg_socket_has_left(socket->core);
    /* Decide whether the messages that the threads have taken count as finished work. Normally they
     * do once a thread asks for more. A program that polls calls recv only when a message is ready,
     * so its messages count as finished as soon as they are taken. */
    bool has_returned =
        window->has_returned || pump->lamp.exists || window->waiter_count > pump->queue.count;
    window->has_returned = false;
    size_t count_max = window->open ? window->count_max : window->waiter_count;
    bool full = pump->queue.bytes >= MSGT_QUEUE_BYTES || pump->queue.count >= count_max;
    size_t room = full || window->proxied ? 0 : count_max - pump->queue.count;
    window->has_waiting = !window->proxied && socket->core->inbox.count > 0;
    window->has_expired = has_expired;
    bool has_news =
        pump->queue.first || window->has_left || (!window->has_waiting && !window->caught_up);
    socket->core->target.is_overtaken |= pump->queue.first != NULL;
    window->caught_up = !window->has_waiting;
    *out_sleep = pump->asleep = window->proxied || (full && window->has_waiting);
    msgt_lamps_update(socket);
    pthread_mutex_unlock(&socket->lock);
    if (has_returned && window->is_worker && !window->proxied)
        msg_worker_on_return(socket->core);
    if (has_news)
        condition_broadcast(&pump->changed);
    if (socket->core->target.data)
        skein_wake_all(&socket->core->changed);
    return room;
}

/* Copies some of @messages to the pump's hand. **Returns** how many. */
static size_t
copy_some(struct skein_msgt *socket, const struct skein_msg *messages, size_t count)
{
    struct handoff *in_hand = &socket->in.in_hand;
    if (!socket->core->pool.is_worker) {
        count = handoff_push_some(in_hand, messages, count);
    } else {
        /* A worker's message needs a record of its own, for the request that it holds. */
        struct handoff_record *record = handoff_push_received(in_hand, messages);
        if (record)
            record->held = msg_held_share(messages);
        count = record != NULL;
    }
    if (count == 0)
        mem_exhausted("a received message cannot be copied");
    return count;
}

/* Takes up to @count messages through an array. **Returns** whether there were any. */
static __attribute__((noinline)) bool
take_batch(struct skein_msgt *socket, size_t count)
{
    struct skein_msg batch[BATCH_COUNT];
    int n = skein_msg_recv_batch(socket->core, batch, msg_min(count, BATCH_COUNT), SKEIN_MSG_NOW);
    if (n <= 0)
        return false;
    for (size_t i = 0; i < (size_t)n;)
        i += copy_some(socket, batch + i, (size_t)n - i);
    skein_msg_release(batch, (size_t)n);
    return true;
}

/* Takes up to @count messages from the socket. Small messages are collected from several batches,
 * because each hand-over to the threads can cost a thread switch. */
static void
take(struct skein_msgt *socket, size_t count)
{
    struct skein_msg_socket *core = socket->core;
    const struct handoff *in_hand = &socket->in.in_hand;
    do {
        const struct skein_msg *messages;
        size_t n = msg_inbox_peek(core, &messages, msg_min(count - in_hand->count, PEEK_COUNT));
        if (n > 0)
            msg_inbox_skip(core, copy_some(socket, messages, n));
        else if (!take_batch(socket, count - in_hand->count))
            return;
    } while (in_hand->count < count && in_hand->bytes < MSGT_QUEUE_BYTES && core->inbox.count > 0);
}

/* The application's descriptor must not stay readable for messages that a receive would skip,
 * because that receive would then wait. **Returns** as msg_inbox_discard_expired. */
static uint64_t
discard_expired(struct skein_msgt *socket)
{
    if (!socket->core->pool.is_worker)
        return SKEIN_NEVER;
    pthread_mutex_lock(&socket->lock);
    bool is_shown = socket->window.is_exported && !socket->window.proxied;
    pthread_mutex_unlock(&socket->lock);
    return is_shown ? msg_inbox_discard_expired(socket->core) : SKEIN_NEVER;
}

void
msgt_receive_pump(void *arg)
{
    struct skein_msgt *socket = arg;
    struct skein_msg_socket *core = socket->core;
    for (int rc = 0; (rc == 0 || rc == -SKEIN_ETIMEDOUT) && !skein_cancelled();) {
        uint64_t expiry_ns = discard_expired(socket);
        bool has_expired = expiry_ns != SKEIN_NEVER && expiry_ns <= skein_now_ns(), sleep;
        size_t room = hand_over(socket, has_expired, &sleep);
        if (sleep && has_expired) /* a new message must make the descriptor readable again */
            rc = msg_socket_wait(core, &core->inbox.readable, expiry_ns + MSG_POLL_GRACE_NS);
        else if (sleep)
            rc = skein_wait(&socket->in.wake, expiry_ns);
        else if (core->inbox.count == 0)
            rc = msg_socket_wait(core, &core->inbox.readable, SKEIN_NEVER);
        else
            take(socket, room);
    }
}

static void
wake_for_return(void *arg)
{
    struct skein_msgt *socket = arg;
    skein_wake_all(&socket->in.wake);
    if (socket->core)
        skein_wake_all(&socket->core->inbox.readable);
}

/* Waits for a message in the threads' inbox. The timeout applies only once the receive pump has
 * found the socket empty, because until then a message may be about to reach the inbox. */
static int
await_message(struct skein_msgt *socket, int timeout_ms)
{
    struct msgt_pump *pump = &socket->in;
    struct msgt_window *window = &socket->window;
    uint64_t deadline_ns = condition_deadline(timeout_ms);
    int rc = msgt_may_wait();
    window->open = !window->conflates && !window->proxied && !window->is_worker;
    window->waiter_count++;
    if (rc == 0 && window->is_worker) {
        window->has_returned = window->is_asking = true;
        window->owes_message |= window->is_exported && window->has_waiting && timeout_ms != 0;
        pump->asleep = false;
        msgt_post(socket, wake_for_return, socket);
    }
    while (rc == 0 && !pump->queue.first && !socket->closing) {
        if (window->has_left)
            rc = -SKEIN_EEOF;
        else if (pump->asleep && !window->caught_up)
            msgt_pump_wake(socket, pump);
        else
            rc = condition_wait(&pump->changed, &socket->lock,
                                window->caught_up ? deadline_ns : SKEIN_NEVER);
    }
    window->waiter_count--;
    window->owes_message &= window->waiter_count > 0;
    return rc;
}

void
msgt_inbox_on_export(struct skein_msgt *socket)
{
    struct msgt_window *window = &socket->window;
    bool was_exported = window->is_exported;
    window->is_exported = true;
    if (!was_exported && window->is_worker)
        msgt_post(socket, wake_for_return, socket);
}

void
msgt_inbox_on_poll(struct skein_msgt *socket)
{
    struct msgt_window *window = &socket->window;
    if (!window->is_worker || window->is_asking || window->has_waiting || socket->in.queue.first)
        return;
    window->is_asking = true;
    msgt_post(socket, wake_for_return, socket);
}

/* A message cannot expire once it is in the threads' inbox, so this moves one there. */
bool
msgt_inbox_claim(struct skein_msgt *socket)
{
    if (!socket->window.is_worker || socket->in.queue.first || socket->closing)
        return true;
    int rc;
    do
        rc = await_message(socket, 0);
    while (rc == -EINTR);
    return rc != -SKEIN_ETIMEDOUT || socket->in.queue.first;
}

int
skein_msgt_recv(struct skein_msgt *socket, struct skein_msg **out_message, int timeout_ms)
{
    OBJECT_CHECK(socket);
    struct msgt_pump *pump = &socket->in;
    struct msgt_window *window = &socket->window;
    *out_message = NULL;
    if (msgt_is_one_of(socket, MSGT_DEAF))
        return -EOPNOTSUPP;
    if (!msgt_enter(socket))
        return -SKEIN_ECLOSED;
    socket->subscriptions.series_count = 0;
    int rc = pump->queue.first ? 0 : await_message(socket, timeout_ms);
    if (socket->closing)
        rc = -SKEIN_ECLOSED;
    if (rc == 0) {
        struct handoff_record *record = handoff_take(&pump->queue);
        record->receiver = socket;
        *out_message = &record->message;
        window_count(window);
        msgt_lamps_update(socket);
        if (pump->asleep && window->open && pump->queue.bytes < MSGT_QUEUE_BYTES / 2 &&
            pump->queue.count <= window->count_max / 2)
            msgt_pump_wake(socket, pump);
    }
    msgt_leave(socket);
    return rc;
}

/* ---- receiving into a buffer of the application ---- */

struct offer {
    void *data;
    size_t capacity;
    uint64_t deadline_ns;
    struct skein_msg *message;
};

static void
move_body(struct skein_msg *message, const void *data, size_t count)
{
    message->body = (struct skein_bytes){.data = data, .count = count};
    BASE_CONTAINER_OF(message, struct handoff_record, message)->has_foreign_body = true;
}

/* **Returns** as msg_target_recv. */
static int
offer_on_shard(struct skein_msgt *socket, void *arg)
{
    struct offer *offer = arg;
    struct skein_msg_socket *core = socket->core;
    pthread_mutex_lock(&socket->lock);
    bool possible = !socket->in.queue.first && !socket->window.proxied && !core->target.data;
    bool is_polled = socket->in.lamp.exists;
    pthread_mutex_unlock(&socket->lock);
    struct skein_msg message = {0};
    int rc = possible
                 ? msg_target_recv(core, offer->data, offer->capacity, &message, offer->deadline_ns)
                 : 0;
    if (!is_polled) /* a program that polls offers a buffer only after a message has arrived */
        msg_target_expect(core);
    if (rc <= 0)
        return rc;
    struct skein_msg rest = message;
    rest.body = (struct skein_bytes){0};
    if (!(offer->message = msgt_copy_out(&rest)))
        mem_exhausted("a received message cannot be copied");
    BASE_CONTAINER_OF(offer->message, struct handoff_record, message)->receiver = socket;
    move_body(offer->message, offer->data, message.body.count);
    skein_msg_release(&message, 1);
    return rc;
}

/* Whether to offer the caller's buffer to the shard. That costs a thread switch, so a small message
 * that is already in the inbox is copied instead. */
static bool
is_worth_offering(struct skein_msgt *socket, size_t capacity)
{
    if (capacity < MSG_BULK_BYTES || socket->raw || socket->window.conflates ||
        msgt_is_one_of(socket, MSGT_DEAF | MSGT_PATTERN(XPUB)) || !msgt_enter(socket))
        return false;
    const struct handoff_record *next = socket->in.queue.first;
    bool worth = !socket->window.is_worker && (!next || next->message.body.count >= MSG_BULK_BYTES);
    msgt_leave(socket);
    return worth;
}

int
skein_msgt_recv_into(struct skein_msgt *socket, void *data, size_t capacity,
                     struct skein_msg **out_message, int timeout_ms)
{
    OBJECT_CHECK(socket);
    if (timeout_ms != 0 && is_worth_offering(socket, capacity)) {
        struct offer offer = {data, capacity, condition_deadline(timeout_ms), NULL};
        int result = msgt_run(socket, offer_on_shard, &offer);
        *out_message = offer.message;
        if (result != 0)
            return result < 0 ? result : 0;
        if (timeout_ms > 0)
            timeout_ms =
                (int)((offer.deadline_ns - msg_min(condition_deadline(0), offer.deadline_ns)) /
                      MS_NS);
    }
    int rc = skein_msgt_recv(socket, out_message, timeout_ms);
    struct skein_msg *message = *out_message;
    if (rc == 0 && message->body.count <= capacity) {
        if (message->body.count > 0)
            memcpy(data, message->body.data, message->body.count);
        move_body(message, data, message->body.count);
    }
    return rc;
}
