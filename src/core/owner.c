/* SPDX-License-Identifier: Apache-2.0 */
#include "core/owner.h"

#include <stdio.h>

#include "core/internal.h"

#define TEXT_BYTES 400

void
owner_violated(const char *function)
{
    char text[TEXT_BYTES];
    if (!shard_current)
        owner_needs_fiber();
    snprintf(text, sizeof(text),
             "%s was called on an object that belongs to another shard; make the call on the "
             "object's shard with skein_call, or open one object for each shard",
             function);
    base_die(__FILE__, __LINE__, text);
}

void
owner_needs_fiber(void)
{
    base_die(__FILE__, __LINE__,
             shard_current
                 ? "a function that needs a fiber was called outside a fiber, from a timer or a "
                   "posted callback; start a fiber there with skein_spawn and make the call in it"
                 : "a Skein function was called outside a fiber; call it from the main function "
                   "given to skein_runtime_run or from a fiber that it spawns, or from another "
                   "thread through skein_thread_call");
}

void
owner_needs_runtime(void)
{
    if (!shard_current)
        owner_needs_fiber();
    base_die(__FILE__, __LINE__,
             "a call between shards was made on a shard that belongs to no runtime; start the "
             "shards with skein_runtime_run instead of skein_shard_run");
}

void
owner_hold_acquire(struct owner_hold *hold, const char *close_function)
{
    *hold = (struct owner_hold){.close_function = close_function};
    list_push_back(&shard_self()->holds, &hold->link);
}

void
owner_hold_release(struct owner_hold *hold)
{
    list_remove(&hold->link);
}

void
owner_check_holds(const struct skein_shard *shard)
{
    char text[TEXT_BYTES];
    if (list_is_empty(&shard->holds) || shard->fiber_count == 1)
        return;
    const char *function = LIST_ENTRY(shard->holds.next, struct owner_hold, link)->close_function;
    snprintf(text, sizeof(text),
             "the main function returned without calling %s, so the shard would never finish; "
             "call %s before returning",
             function, function);
    base_die(__FILE__, __LINE__, text);
}

void
owner_forbid_suspending(const char *message)
{
    shard_self()->suspend_forbidden = message;
}
