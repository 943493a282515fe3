/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_THREAD_BACKGROUND_H
#define MSG_THREAD_BACKGROUND_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "skein/runtime.h"

/* The one shard, on a thread of its own, that serves the sockets of skein/msg_thread.h. */
struct background;

/* background_acquire - take a reference. The first reference starts the thread. */
int background_acquire(struct background **out_background,
                       char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* background_leave - stop using the thread. The last user stops and joins it. Afterwards only
 * background_inherited, background_note_callback and background_release may be called. */
void background_leave(struct background *background);

/* background_release - drop the reference, after background_leave. */
void background_release(struct background *background);

/* background_inherited - whether this process is a fork of the one that has the thread. */
bool background_inherited(const struct background *background);

/* background_post - run @fn on the shard, between two fibers. Posts and calls begin in order. */
void background_post(struct background *background, void (*fn)(void *arg), void *arg);

/* background_try_post - like background_post, but it never waits, so a signal handler may call it.
 * **Returns** false if too many posts are pending. */
bool background_try_post(struct background *background, void (*fn)(void *arg), void *arg);

/* background_sockets - the list of the sockets that the shard serves. Only the shard uses it. */
struct skein_list *background_sockets(struct background *background);

/* background_note_callback - record that code of the application may run on the thread from now
 * on. */
void background_note_callback(struct background *background);
bool background_has_callbacks(struct background *background);

/* background_stalled_ns - probe the thread, without waiting. **Returns** for how long it has left
 * an earlier probe unanswered. */
uint64_t background_stalled_ns(struct background *background, uint64_t now_ns);

/* background_call - run @fn in a fiber and wait for it. **Returns** as skein_thread_call. */
int background_call(struct background *background, int64_t (*fn)(void *arg), void *arg);

/* background_call_surely - like background_call, for an @fn that returns 0. It waits instead of
 * failing if too many calls are in progress. */
void background_call_surely(struct background *background, int64_t (*fn)(void *arg), void *arg);

#endif
