/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_THREAD_SOCKET_H
#define MSG_THREAD_SOCKET_H

#include <errno.h>
#include <pthread.h>

#include "base/wire.h"
#include "core/backend/descriptor.h"
#include "core/sched/internal.h"
#include "msg/thread/background.h"
#include "msg/thread/handoff.h"
#include "msg/thread/job.h"
#include "skein/fiber.h"
#include "skein/msg_thread.h"

/*
 * A socket of skein/msg_thread.h is an ordinary socket on the background shard, and two pumps:
 *
 *     threads --> outbox --> send pump --> socket --> receive pump --> inbox --> threads
 *
 * A pump moves everything that is queued under one lock, and is woken only after it went to sleep.
 */

#define MSGT_QUEUE_BYTES (256 << 10)
#define MSGT_PATTERN(name) (1u << SKEIN_MSG_##name)
#define MSGT_SILENT (MSGT_PATTERN(SUB) | MSGT_PATTERN(PULL))
#define MSGT_DEAF (MSGT_PATTERN(PUB) | MSGT_PATTERN(PUSH))

/* A "lamp" is a descriptor for poll. It is readable (lit) for as long as a call would not block. */
struct msgt_lamp {
    struct wakeup wakeup;
    bool exists, lit;
};

struct msgt_pump {
    struct handoff queue;
    struct condition changed; /* threads wait here, for room or for messages */
    struct msgt_lamp lamp;
    bool asleep;  /* the pump sleeps until msgt_pump_wake */
    bool gathers; /* the send pump is pausing, and needs a wake-up only if the queue fills up */
    /* Only the shard uses the remaining fields. */
    struct skein_waitq wake;
    struct handoff in_hand;
};

/* The messages for addressees whose send queues are full. They wait here so that messages for other
 * addressees can pass. */
struct msgt_spills {
    struct skein_list list; /* only the shard changes the list, while it holds the socket's lock */
    size_t bytes;           /* only the shard uses this */
};

/* How far the receive pump reads ahead of the threads. */
struct msgt_window {
    size_t count_max;
    size_t taken_count; /* the messages that the threads have taken since period_ns */
    uint64_t period_ns;
    /* About how many they have taken since quick_since_ns, without a pause or slowing down. */
    size_t quick_count;
    uint64_t quick_since_ns;
    uint64_t total_count; /* all that they have ever taken (peer/neighbour.h) */
    /* Whether the pump reads ahead. If not, it takes a message only for a waiting thread. This is
     * false before the first skein_msgt_recv, while a proxy runs, and for a socket that conflates
     * or is a worker. */
    bool open;
    bool conflates;
    /* The socket is a worker of a pool. It does not read ahead, because it reports to its senders
     * which messages the threads have taken. */
    bool is_worker;
    bool has_returned; /* a thread has asked for more since the pump last looked */
    bool is_asking; /* a thread has received or polled since the pump last handed a message over */
    bool is_exported;    /* the application has the descriptor, and may poll it unnoticed */
    bool owes_message;   /* a thread is waiting, and that descriptor may have been readable */
    bool has_left;       /* the socket has left its pool, and nothing more will come */
    bool proxied;        /* a proxy receives from the socket, so the pump does not */
    size_t waiter_count; /* threads in skein_msgt_recv */
    bool has_waiting;    /* the socket had more messages when the pump last looked */
    bool has_expired;    /* the only such message has expired, so the descriptor does not show it */
    bool caught_up; /* the socket had no more messages, and its next message will wake the pump */
};

/* The subscriptions that the shard has not applied yet (subscribe.c). */
struct msgt_subscriptions {
    struct wire_writer queue; /* each filter follows its size */
    atomic_bool is_pending;   /* the queue is not empty; the shard reads this without the lock */
    size_t series_count;      /* of the subscriptions since a thread last received */
};

struct msgt_closing {
    struct msgt_job job;
    uint64_t deadline_ns;
    struct skein_msg_close_report report;
    bool unattended; /* a signal has interrupted the thread that waited for the job */
    /* Only the shard uses the remaining fields. The first two are set while it closes the socket.
     */
    struct skein_msg_socket *core;
    struct skein_fiber *fiber;
    uint64_t denied_count; /* the socket's denied messages when the process began to exit */
};

struct skein_msgt {
    uint64_t magic; /* base/usage.h */
    struct background *background;
    enum skein_msg_pattern pattern;
    size_t message_bytes_max;
    bool raw, has_prefix_topics;

    pthread_mutex_t lock; /* protects the fields down to `close` */
    struct msgt_pump out, in;
    struct msgt_spills spills;
    struct msgt_window window;
    struct msgt_subscriptions subscriptions;
    unsigned call_count; /* jobs, and threads that are inside a function */
    struct condition calls_ended;
    bool closing;
    bool is_exiting; /* see exit.c; the shard sets it, and so may read it without the lock */
    bool has_lent;   /* the application has lent it a body at some time */
    /* The socket has closed its poll descriptors, and may have outlived the background thread. */
    bool retired;
    char last_error[256]; /* a copy, which can be read while a callback runs */
    struct msgt_closing close;

    /* Only the shard uses the remaining fields. */
    struct skein_msg_socket *core; /* NULL once the socket is being closed */
    struct skein_list link;        /* in background_sockets */
    struct skein_scope pumps;
    struct skein_waitq drained; /* woken when the outbox or a spill queue has shrunk */
    /* The size of the small requests that were sent since the send pump last yielded. */
    size_t unwritten_bytes;
};

/* ---- socket.c ---- */

/* msgt_refuses_shard - whether the calling shard is simulated, which this reports. */
bool msgt_refuses_shard(void) __attribute__((cold));

/* msgt_enter_anyway - count the caller and take the lock. **Returns** false in a forked child. */
static inline bool
msgt_enter_anyway(struct skein_msgt *socket)
{
    if ((shard_current && msgt_refuses_shard()) || background_inherited(socket->background))
        return false;
    pthread_mutex_lock(&socket->lock);
    socket->call_count++;
    return true;
}

/* msgt_leave - undo msgt_enter. */
static inline void
msgt_leave(struct skein_msgt *socket)
{
    if (--socket->call_count == 0 && socket->closing)
        condition_broadcast(&socket->calls_ended);
    pthread_mutex_unlock(&socket->lock);
}

/* msgt_enter - like msgt_enter_anyway, but it also **returns** false if the socket is closing. */
static inline bool
msgt_enter(struct skein_msgt *socket)
{
    if (!msgt_enter_anyway(socket))
        return false;
    if (!socket->closing)
        return true;
    msgt_leave(socket);
    return false;
}

/* msgt_post - call background_post. The caller holds the lock, which is released meanwhile. */
void msgt_post(struct skein_msgt *socket, void (*fn)(void *arg), void *arg);

/* msgt_pump_wake - wake a pump that is asleep, as msgt_post does. */
void msgt_pump_wake(struct skein_msgt *socket, struct msgt_pump *pump);

/* msgt_close_on_shard - send what is queued and close the core, with the outcome in `close.report`.
 * If its fiber is cancelled, this stops waiting for the peers but still closes the socket.
 * **Returns** as skein_msgt_shutdown. */
int msgt_close_on_shard(struct skein_msgt *socket, uint64_t deadline_ns);

/* msgt_may_wait - **Returns** 0; -EDEADLK in a callback, which would wait for its own thread. */
static inline int
msgt_may_wait(void)
{
    return skein_shard_current() ? -EDEADLK : 0;
}

static inline bool
msgt_is_one_of(const struct skein_msgt *socket, unsigned patterns)
{
    return patterns >> socket->pattern & 1;
}

/* ---- outbox.c and inbox.c; these run on the shard ---- */

void msgt_send_pump(void *socket);
void msgt_receive_pump(void *socket);

/* msgt_drain - wait until the socket has taken the whole outbox.
 * **Returns** 0; -SKEIN_ECLOSED; an error of skein_wait. */
int msgt_drain(struct skein_msgt *socket, uint64_t deadline_ns);

/* msgt_outbox_is_empty - whether the socket has taken everything. Call it with the lock. */
bool msgt_outbox_is_empty(const struct skein_msgt *socket);

/* msgt_outbox_cancel - drop the oldest message with @tag. **Returns** whether there was one. */
bool msgt_outbox_cancel(struct skein_msgt *socket, uint64_t tag);

/* msgt_outbox_discard - empty the outbox. Call it with the lock, after the pumps have ended.
 * **Returns** how many messages it held. */
size_t msgt_outbox_discard(struct skein_msgt *socket);

/* msgt_inbox_discard - the same for the inbox. */
size_t msgt_inbox_discard(struct skein_msgt *socket);

/* msgt_inbox_on_export - note that the application gets the descriptor. Call it with the lock. */
void msgt_inbox_on_export(struct skein_msgt *socket);

/* msgt_inbox_on_poll - note that a thread polls for a message. Call it with the lock. */
void msgt_inbox_on_poll(struct skein_msgt *socket);

/* msgt_inbox_claim - make sure of the message that a poll is about to report. Call it on a thread,
 * with the lock. **Returns** false if all messages have expired. */
bool msgt_inbox_claim(struct skein_msgt *socket);

/* msgt_copy_out - copy a received message into the form that skein_msgt_release frees. **Returns**
 * NULL without memory. */
struct skein_msg *msgt_copy_out(const struct skein_msg *message);

/* ---- subscribe.c ---- */

/* msgt_subscriptions_apply - apply the queued subscriptions, on the shard and without the lock. */
void msgt_subscriptions_apply(void *socket);

/* ---- exit.c ---- */

/* msgt_exit - deliver or report what the open sockets have queued, because the calling thread ends
 * the process. @is_on_shard says that this is the background thread, which can only report. */
void msgt_exit(struct background *background, bool is_on_shard);

/* msgt_exit_on_closed - report what an exiting socket with this @name has dropped. */
void msgt_exit_on_closed(struct skein_msgt *socket, const char *name);

/* ---- poll.c ---- */

void msgt_lamp_flip(struct msgt_lamp *lamp);

/* msgt_lamps_update - update the descriptors for poll. Call it with the lock after a change of
 * either queue. */
static inline void
msgt_lamps_update(struct skein_msgt *socket)
{
    struct msgt_pump *in = &socket->in, *out = &socket->out;
    const struct msgt_window *window = &socket->window;
    if (in->lamp.exists &&
        in->lamp.lit != (socket->closing || in->queue.first || window->has_left ||
                         (window->has_waiting && !window->has_expired)))
        msgt_lamp_flip(&in->lamp);
    if (out->lamp.exists &&
        out->lamp.lit != (socket->closing || (out->queue.bytes < MSGT_QUEUE_BYTES &&
                                              !msgt_is_one_of(socket, MSGT_SILENT))))
        msgt_lamp_flip(&out->lamp);
}

#endif
