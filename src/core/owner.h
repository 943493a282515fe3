/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_OWNER_H
#define CORE_OWNER_H

#include <stdbool.h>

#include "base/usage.h"
#include "skein/list.h"
#include "skein/shard.h"

struct skein_stream;

/*
 * Checks for misuse of the runtime. Each ends the process with a message that names the fix, where
 * the program would otherwise hang or corrupt memory.
 */

/*
 * owner_violated - end the process, because @function was called on another shard's object, or
 * outside any shard.
 */
__attribute__((cold)) _Noreturn void owner_violated(const char *function);
/*
 * owner_needs_fiber - end the process, because a call that needs a fiber was made outside a fiber.
 */
__attribute__((cold)) _Noreturn void owner_needs_fiber(void);
/*
 * owner_needs_runtime - end the process, because a call between shards was made on a shard that has
 * no runtime.
 */
__attribute__((cold)) _Noreturn void owner_needs_runtime(void);

/* An object that belongs to one shard stores skein_shard_current() when it is opened, and each of
 * its public functions begins with OWNER_CHECK(object->shard). */
#define OWNER_CHECK(shard) \
    (__builtin_expect((shard) == skein_shard_current(), 1) ? (void)0 : owner_violated(__func__))

/*
 * owner_stream_misused - end the process, because @stream is NULL, closed, or belongs to another
 * shard.
 */
__attribute__((cold)) _Noreturn void owner_stream_misused(const char *function,
                                                          const struct skein_stream *stream);

/*
 * STREAM_CHECK ends the process unless the stream is open and belongs to the current shard. It
 * cannot check a magic number (base/usage.h), because programs embed the struct in their own
 * streams. Instead, STREAM_CLOSE clears `shard`, so that a closed stream fails the check.
 */
#define STREAM_CHECK(stream)                                                   \
    (__builtin_expect((stream) && (stream)->shard == skein_shard_current(), 1) \
         ? (void)0                                                             \
         : owner_stream_misused(__func__, (stream)))
#define STREAM_CLOSE(stream) ((void)(*(struct skein_shard *volatile *)&(stream)->shard = NULL))

/*
 * A hold registers an open object with its shard, so that the user gets a message if the main
 * function returns without closing the object. An object with fibers of its own embeds a hold,
 * because those fibers would keep the shard from ever finishing.
 */
struct owner_hold {
    struct skein_list link;
    /* A string literal: the function that the message tells the user to call. */
    const char *close_function;
    /*
     * Set if the object has no fibers, but loses buffered data unless it is closed. Leaving it open
     * causes only a warning.
     */
    bool buffers;
};

void owner_hold_acquire(struct owner_hold *hold, const char *close_function);
/* owner_hold_release - unregister @hold, which may also be zeroed. */
void owner_hold_release(struct owner_hold *hold);
/*
 * owner_check_holds - after the shard's main function has returned, check that no open object keeps
 * fibers alive.
 */
void owner_check_holds(struct skein_shard *shard);

/*
 * owner_check_scopes - after a function of the running fiber has returned, check that no scope on
 * the fiber's stack still has fibers, since the function's frame is gone.
 */
void owner_check_scopes(void);

/*
 * owner_forbid_suspending - from now on, end the process with @message, a string literal, if a
 * fiber suspends. Passing NULL allows suspending again. Use it around callbacks that must run to
 * completion.
 */
void owner_forbid_suspending(const char *message);

#endif
