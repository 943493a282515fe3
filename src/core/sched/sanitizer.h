/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_SANITIZER_H
#define CORE_SANITIZER_H

#include <stdbool.h>

/*
 * A program may be built with a sanitizer while the library is not. The sanitizer's functions are
 * then found through weak references, and told about stacks, switches and messages between shards.
 * If the library itself is built with a sanitizer, core/stack/context.h informs the sanitizer
 * instead.
 */

struct skein_shard;
struct skein_fiber;

struct fiber_sanitizer {
    void *state; /* ASan's fake stack, or TSan's fiber */
    bool has_run;
};

/* Whether the program runs with a sanitizer. It is set before main. */
extern bool sanitizer_present;

/* sanitizer_resume - like context_resume, and tells the sanitizer about the switch. */
void sanitizer_resume(struct skein_shard *shard, struct skein_fiber *fiber);
/*
 * sanitizer_drop - tell the sanitizer that @fiber will not run again, and that its stack will be
 * reused.
 */
void sanitizer_drop(struct skein_fiber *fiber);
/*
 * sanitizer_release, sanitizer_acquire - tell TSan that everything before a release of @address
 * happens before everything after another thread's acquire of it. TSan needs this because it does
 * not see the library's atomics.
 */
void sanitizer_release(const void *address);
void sanitizer_acquire(const void *address);

#endif
