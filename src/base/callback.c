/* SPDX-License-Identifier: Apache-2.0 */
#include "base/callback.h"

#include "base/usage.h"

/* From the Itanium C++ ABI, sections 1.2 and 1.6. */
enum { ACTION_SEARCH = 1, REASON_SEARCH_FAILED = 3, REASON_CONTINUE = 8 };

/*
 * Only the inline assembly refers to this function, so `used` keeps link-time optimization from
 * removing it.
 */
__attribute__((used)) int
callback_personality(int version, int actions, uint64_t kind, void *exception, void *context)
{
    /*
     * pthread_exit unwinds the stack without a search phase. Nothing can catch that, so let it
     * continue.
     */
    if (!(actions & ACTION_SEARCH))
        return REASON_CONTINUE;
    usage_warn("callback",
               "an exception is leaving a function that Skein has called, which would skip the "
               "library's cleanup; catch it there, as skein::guard does");
    return REASON_SEARCH_FAILED;
}
