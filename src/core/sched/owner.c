/* SPDX-License-Identifier: Apache-2.0 */
#include "core/owner.h"

#include <stdio.h>

#include "core/sched/internal.h"
#include "skein/stream.h"

#define TEXT_BYTES 400
/* How long fibers may outlive their shard's main function before that is reported. */
#define LEFTOVER_NS UINT64_C(2000000000)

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
owner_stream_misused(const char *function, const struct skein_stream *stream)
{
    if (!stream)
        usage_fail(function, "the stream is NULL; get one from skein_stream_connect or a listener, "
                             "and check that for an error first");
    if (!shard_current)
        owner_needs_fiber();
    if (!stream->shard)
        usage_fail(function, "the stream is closed or zeroed; make no call on it after "
                             "skein_stream_close, and set up your own with skein_stream_init");
    /*
     * Name both causes, because the allocator may have overwritten the `shard` field of a closed
     * stream.
     */
    usage_fail(function, "the stream belongs to another shard, or is closed; make the call on its "
                         "shard with skein_call, and none after skein_stream_close");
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
owner_check_scopes(void)
{
    const struct skein_fiber *self = fiber_self();
    if (self->hosted_count == 0)
        return;
    list_for_each (link, &self->shard->fibers) {
        const struct skein_fiber *fiber = LIST_ENTRY(link, struct skein_fiber, shard_link);
        if (fiber->host == self)
            usage_fail(
                "skein_spawn",
                "fiber \"%s\" returned while fiber \"%s\" was still in a scope on its stack; "
                "call skein_scope_join before returning, or spawn into skein_shard_scope()",
                self->name, fiber->name);
    }
}

/*
 * Returns whether every fiber waits for something that only another fiber of this shard could
 * provide.
 */
static bool
is_deadlocked(const struct skein_shard *shard)
{
    uint32_t count = 0;
    for (int kind = 0; kind < WAIT_KINDS; kind++)
        if (kind != WAIT_FUTURE && kind != WAIT_READ_AHEAD && kind != WAIT_WRITE_BEHIND)
            count += shard->stats.waits[kind].waiting;
    list_for_each (link, &shard->fibers) {
        const struct skein_fiber *fiber = LIST_ENTRY(link, struct skein_fiber, shard_link);
        count += fiber->interrupt == fiber_ready && !list_is_linked(&fiber->link);
    }
    return shard->timers.count == 0 && count == shard->fiber_count;
}

#define LEFTOVER_TEXT                                                                          \
    "the main function has returned, but fiber \"%s\" keeps the shard from finishing; before " \
    "returning, close every object, and end every scope with skein_scope_cancel and "          \
    "skein_scope_join"

static void
report_leftovers(struct skein_timer_node *timer)
{
    const struct skein_shard *shard = BASE_CONTAINER_OF(timer, struct skein_shard, leftover_timer);
    if (shard->fiber_count == 0)
        return;
    const char *name = LIST_ENTRY(shard->fibers.next, struct skein_fiber, shard_link)->name;
    if (is_deadlocked(shard))
        usage_fail("skein_runtime_run", LEFTOVER_TEXT, name);
    usage_warn("skein_runtime_run", LEFTOVER_TEXT, name);
}

void
owner_check_holds(struct skein_shard *shard)
{
    list_for_each (link, &shard->holds) {
        const struct owner_hold *hold = LIST_ENTRY(link, struct owner_hold, link);
        if (hold->buffers && shard->fiber_count == 1)
            usage_warn(hold->close_function,
                       "the main function returned without this call, so buffered data is lost; "
                       "call %s before returning",
                       hold->close_function);
        if (!hold->buffers && shard->fiber_count > 1)
            usage_fail(hold->close_function,
                       "the main function returned without this call, so the shard would never "
                       "finish; call %s before returning",
                       hold->close_function);
    }
    /* Wait before reporting the other fibers, because they may still end by themselves. */
    if (shard->fiber_count > 1)
        timer_arm(&shard->timers, &shard->leftover_timer, skein_deadline_in(LEFTOVER_NS),
                  report_leftovers);
}

void
owner_forbid_suspending(const char *message)
{
    shard_self()->suspend_forbidden = message;
}
