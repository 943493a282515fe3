/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_CALL_H
#define SKEIN_CALL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Calls and messages between shards.
 *
 * The shards of a runtime (skein/runtime.h) share nothing, and communicate through mailboxes. Each
 * pair of shards has one ring in each direction, and a shard may also address itself.
 *
 * - skein_call runs a function in a new fiber on the other shard, and waits for its result.
 * - skein_post runs a function there between fibers, and returns no result.
 * - skein_send runs message->run there, and then message->home on the sending shard.
 *
 * "Between fibers" means on the shard's thread, outside any fiber. Such a function must not
 * suspend, but may wake and spawn fibers, post and send.
 *
 * **Order.** Posts and messages from one shard to another arrive in order. The calls of one
 * scheduling group start in order, and may finish in any order.
 *
 * **Backpressure.** A ring has 128 slots. When it is full, skein_post and skein_send return
 * -SKEIN_EAGAIN, and skein_wait_room waits for a slot. A shard always drains its incoming rings, so
 * two shards that fill each other's rings do not deadlock. A call waits only for its turn to begin.
 * From then on it costs just its fiber, so any number of calls may wait or make further calls, up
 * to the shard's fiber_count_max.
 *
 * **Memory.** Ownership never moves. The sender frees a message in its home function, and foreign
 * pointers do the same for other objects. The data behind @arg must stay valid until the call
 * returns.
 *
 * **Scheduling groups.** A call runs in the scheduling group with the same name as the caller's. A
 * missing preset is created, and any other unknown name maps to "normal". Posts and messages run
 * outside all groups. A call never waits for the calls of another group to begin, and the library's
 * own calls, which stop a server or collect metrics, overtake yours that have no fiber yet.
 *
 * Unless noted otherwise, call these functions on a shard of a runtime, with a shard number below
 * skein_shard_count.
 */

/*
 * skein_shard_index, skein_shard_count - get this shard's number (from 0) and the number of shards.
 * A shard outside a runtime is number 0 of 1, and cannot receive calls or posts.
 */
unsigned skein_shard_index(void);
unsigned skein_shard_count(void);

/* ---- calls ---- */

/*
 * skein_call - run @fn(@arg) in a fiber on shard @shard, and suspend until it returns. On a timeout
 * or cancellation, a call that still waits its turn is withdrawn. Otherwise the remote fiber is
 * cancelled and still waited for, because it may be using @arg; any result of it other than
 * -SKEIN_ECANCELED is then returned. A call costs a fiber with a small stack, and one cache line
 * transfer each way.
 * **Returns** the result of @fn; -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED; or, if the other shard could
 * not start the call, -SKEIN_EAGAIN (fiber limit), -ENOMEM (no stack) or -SKEIN_ECLOSED (stopping).
 */
int64_t skein_call(unsigned shard, int64_t (*fn)(void *arg), void *arg, uint64_t deadline_ns);

/*
 * skein_call_all - run skein_call concurrently on every shard, including this one, and wait for
 * all. @out_results receives one result per shard, and may be NULL.
 * **Returns** 0 if no result is negative, or else the negative result of the lowest shard.
 */
int skein_call_all(int64_t (*fn)(void *arg), void *arg, int64_t *out_results,
                   uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_map_reduce - run @map(@arg) on every shard and fold the results into @out_value. The fold
 * starts with @initial and calls @reduce in shard order, so it is deterministic. @reduce is not
 * called for a failed map. Suspends.
 * **Returns** 0, or the negative result of the lowest shard, with @out_value unchanged.
 */
int skein_map_reduce(int64_t (*map)(void *arg), void *arg,
                     int64_t (*reduce)(int64_t so_far, int64_t result), int64_t initial,
                     int64_t *out_value, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_call_others - like skein_call_all, but skip this shard, whose result is 0. */
int skein_call_others(int64_t (*fn)(void *arg), void *arg, int64_t *out_results,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- one-way ---- */

/*
 * skein_post - queue @fn(@arg) to run between fibers on shard @shard. It does not suspend, and also
 * works outside a fiber. A post that is made after the runtime's main function has returned may be
 * lost.
 * **Returns** 0 if the function will run; -SKEIN_EAGAIN if the ring is full.
 */
int skein_post(unsigned shard, void (*fn)(void *arg), void *arg) SKEIN_MUST_CHECK;

/*
 * A message, embedded in an object of the sender. From skein_send until home is called, the
 * receiving shard may read and write the object, but must not free it.
 */
struct skein_message {
    void (*run)(struct skein_message *message);  /* called on the receiving shard */
    void (*home)(struct skein_message *message); /* then on the sending shard, to free it */
};

/*
 * skein_send - lend @message to shard @shard until its home function is called.
 * **Returns** 0; -SKEIN_EAGAIN if the ring is full, in which case the caller keeps the message.
 */
int skein_send(unsigned shard, struct skein_message *message) SKEIN_MUST_CHECK;

/*
 * skein_wait_room - suspend until a post or message to shard @shard may fit. Then try again.
 * **Returns** 0; -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED.
 */
int skein_wait_room(unsigned shard, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- foreign pointers: objects that any shard may hold and their own shard frees ---- */

struct skein_foreign;

/*
 * skein_foreign_open - wrap @object in a foreign pointer. After skein_foreign_drop, @drop(@object)
 * is called between fibers on this shard. Never returns NULL.
 */
struct skein_foreign *skein_foreign_open(void *object, void (*drop)(void *object));

/* skein_foreign_object - get the wrapped object. */
void *skein_foreign_object(const struct skein_foreign *foreign);

/* skein_foreign_home - get the number of the shard that created the pointer. */
unsigned skein_foreign_home(const struct skein_foreign *foreign);

/*
 * skein_foreign_drop - release a foreign pointer on any shard of the runtime. It does not suspend,
 * needs no room in a ring and cannot fail. @foreign may be NULL.
 */
void skein_foreign_drop(struct skein_foreign *foreign);

/* ---- from other threads ---- */

struct skein_runtime;

/*
 * skein_thread_post - like skein_post, from any thread. Get @runtime from skein_runtime_self on a
 * shard. Join such threads before the runtime's main function returns.
 * **Returns** 0; -SKEIN_EAGAIN if the shard's inbox is full, at inbox_count_max posts rounded up to
 * a power of two (at least 2); -SKEIN_ECLOSED if the shard is stopping.
 */
int skein_thread_post(struct skein_runtime *runtime, unsigned shard, void (*fn)(void *arg),
                      void *arg) SKEIN_MUST_CHECK;

/*
 * skein_thread_call - like skein_call, from a thread that is not a shard. It blocks the thread and
 * has no deadline, but does not wait for space in a full inbox.
 * **Returns** the result of @fn, or an error of skein_thread_post or skein_call.
 */
int64_t skein_thread_call(struct skein_runtime *runtime, unsigned shard, int64_t (*fn)(void *arg),
                          void *arg);

/* ---- statistics ---- */

struct skein_mailbox_stats {
    uint64_t sent_count;     /* items that went into rings */
    uint64_t received_count; /* items taken out of them */
    uint64_t full_count;     /* posts and messages refused because the ring was full */
    uint64_t wake_count;     /* times this shard woke another */
    uint64_t sleep_count;    /* times this shard went to sleep */
    uint64_t poll_count;     /* times an item arrived while this shard was polling */
    uint64_t reserved[8];
};

/* skein_mailbox_stats_read - get the current shard's mailbox totals since it started. */
void skein_mailbox_stats_read(struct skein_mailbox_stats *out_stats);

#ifdef __cplusplus
}
#endif

#endif
