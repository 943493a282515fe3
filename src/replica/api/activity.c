/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/api/activity.h"

#include <pthread.h>
#include <stdatomic.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/units.h"
#include "replica/api/typed_text.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* The shards share it, so that a report waits for none of them. They take the lock only for a slow
 * request or a conflict, and never suspend under it. */
struct activity {
    _Atomic uint64_t slow_ns;
    pthread_mutex_t lock;
    struct activity_view kept;
};

struct slow_command
slow_command_of(const struct trace_stages *stages, uint64_t took_ns)
{
    struct slow_command slow = {skein_wall_ns() / MS_NS, took_ns, .cause = "other"};
    size_t longest = 0;
    if (stages->total_ns > 0)
        slow.stages = *stages;
    for (size_t i = 0; i < TRACE_STAGE_COUNT; i++)
        if (slow.stages.ns[i] > slow.stages.ns[longest])
            longest = i;
    if (took_ns - slow.stages.total_ns <= slow.stages.ns[longest])
        slow.cause = trace_stage_names[longest];
    return slow;
}

struct activity *
activity_open(void)
{
    struct activity *activity = mem_zalloc(sizeof(*activity));
    pthread_mutex_init(&activity->lock, NULL);
    return activity;
}

void
activity_close(struct activity *activity)
{
    if (activity)
        pthread_mutex_destroy(&activity->lock);
    mem_free(activity);
}

void
activity_set_threshold(struct activity *activity, uint64_t slow_ns)
{
    activity->slow_ns = slow_ns;
}

void
activity_begin(struct activity *activity, struct activity_measure *out_measure)
{
    out_measure->activity = NULL;
    if (!activity || trace_watched_stages())
        return;
    *out_measure = (struct activity_measure){activity, skein_coarse_now_ns()};
    trace_watch_stages(&out_measure->stages);
}

static __attribute__((noinline)) void
add_slow(const struct activity_measure *measure, struct bytes bytes, uint64_t took_ns)
{
    struct activity_view *kept = &measure->activity->kept;
    struct slow_command slow = slow_command_of(&measure->stages, took_ns);
    struct typed_request request;
    slow.more_count = measure->more_count;
    slow.transaction = measure->transaction;
    if (!typed_request_parse(bytes, &request))
        request.name = bytes_borrow("unknown", strlen("unknown"));
    typed_text_put(TYPED_TEXT(slow.name), request.name);
    pthread_mutex_lock(&measure->activity->lock);
    memmove(kept->slow + 1, kept->slow, sizeof(kept->slow) - sizeof(slow));
    kept->slow[0] = slow;
    kept->slow_count += kept->slow_count < SLOW_COUNT_MAX;
    pthread_mutex_unlock(&measure->activity->lock);
}

void
activity_end(struct activity_measure *measure, struct bytes request)
{
    if (!measure->activity)
        return;
    trace_watch_stages(NULL);
    uint64_t took_ns =
        amount_max(amount_less(skein_now_ns(), measure->begun_ns), measure->stages.total_ns);
    if (took_ns >= atomic_load_explicit(&measure->activity->slow_ns, memory_order_relaxed))
        add_slow(measure, request, took_ns);
}

void
activity_note_conflict(struct activity *activity, struct bytes bytes)
{
    struct typed_request request;
    if (!activity || !typed_request_parse(bytes, &request))
        return;
    pthread_mutex_lock(&activity->lock);
    txn_contention_note(&activity->kept.contention, request.key, 1, skein_coarse_now_ns());
    pthread_mutex_unlock(&activity->lock);
}

struct activity_view *
activity_view(struct activity *activity)
{
    struct activity_view *view = mem_zalloc(sizeof(*view));
    pthread_mutex_lock(&activity->lock);
    memcpy(view->slow, activity->kept.slow, sizeof(view->slow));
    view->slow_count = activity->kept.slow_count;
    txn_contention_add(&view->contention, &activity->kept.contention, skein_now_ns());
    pthread_mutex_unlock(&activity->lock);
    return view;
}
