/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_THREAD_SOCKET_H
#define MSG_THREAD_SOCKET_H

#include <pthread.h>

#include "msg/thread/background.h"
#include "msg/thread/handoff.h"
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

struct msgt_pump {
    struct handoff queue;
    pthread_cond_t changed; /* threads wait here, for room or for messages */
    bool asleep;            /* the pump needs a post to go on */
    /* The rest belongs to the shard. */
    struct skein_waitq wake;
    struct handoff in_hand;
};

struct skein_msgt {
    struct background *background;
    enum skein_msg_pattern pattern;
    size_t message_bytes_max;
    uint64_t linger_ns;

    pthread_mutex_t lock; /* of the next five fields */
    struct msgt_pump out, in;
    unsigned call_count; /* threads that are inside a function and have let go of the lock */
    pthread_cond_t calls_ended;
    bool closing;

    /* These belong to the shard. */
    struct skein_msg_socket *core; /* NULL once it is being closed */
    struct skein_scope pumps;
    uint64_t undeliverable_count;
};

/* msgt_deadline - a timeout as a time on CLOCK_MONOTONIC, which is also the shard's clock. */
uint64_t msgt_deadline(int timeout_ms);

/* msgt_wait - wait for @condition with the lock held. **Returns** 0; -SKEIN_ETIMEDOUT. */
int msgt_wait(struct skein_msgt *socket, pthread_cond_t *condition, uint64_t deadline_ns);

/* msgt_enter - count the caller and take the lock. **Returns** false if the socket is closing. */
bool msgt_enter(struct skein_msgt *socket);

/* msgt_leave - undo msgt_enter. */
void msgt_leave(struct skein_msgt *socket);

/* msgt_drain - wait with the lock held until the socket has taken the whole outbox. */
int msgt_drain(struct skein_msgt *socket, uint64_t deadline_ns);

/* msgt_pumps_start - spawn the pumps that the pattern needs. Runs on the shard. */
int msgt_pumps_start(struct skein_msgt *socket) SKEIN_MUST_CHECK;

/* msgt_pumps_stop - end the pumps, before the socket is closed. Runs on the shard. */
void msgt_pumps_stop(struct skein_msgt *socket);

/* msgt_stats_adjust - add what the send pump dropped. Runs on the shard. */
void msgt_stats_adjust(const struct skein_msgt *socket, struct skein_msg_stats *stats);

#endif
