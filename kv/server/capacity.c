/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/capacity.h"

#include "base/amount.h"
#include "base/assert.h"

#define STEP_DIVISOR 8u
/* A step has helped if this part of what it has evicted has become available. */
#define YIELD_DIVISOR 4u
/* The loss of this part of the reserve is a new shortage, which gets a step of its own. */
#define LOSS_DIVISOR 4u

static bool
allows_next_step(const struct kv_capacity_sample *before, const struct kv_capacity_sample *now)
{
    uint64_t evicted_bytes = amount_less(before->data_bytes, now->data_bytes);
    int64_t gained_bytes = now->available_bytes - before->available_bytes;
    return before->data_bytes == 0 || gained_bytes >= (int64_t)(evicted_bytes / YIELD_DIVISOR) ||
           -gained_bytes >= (int64_t)(now->reserve_bytes / LOSS_DIVISOR);
}

static void
end_period(struct kv_capacity *capacity, const struct kv_capacity_sample *sample)
{
    if (sample->available_bytes >= 0)
        capacity->step = (struct kv_capacity_sample){0};
    else if (allows_next_step(&capacity->step, sample))
        capacity->step = *sample;
    uint64_t bytes_min = capacity->step.data_bytes - capacity->step.data_bytes / STEP_DIVISOR;
    capacity->bytes = amount_max(capacity->best_bytes, bytes_min);
    capacity->is_stuck = sample->available_bytes < 0 && sample->data_bytes <= bytes_min;
}

void
kv_capacity_step(struct kv_capacity *capacity, const struct kv_capacity_sample *sample,
                 uint64_t now_ns)
{
    skein_assert(now_ns >= capacity->sampled_ns);
    int64_t sum = (int64_t)sample->data_bytes + sample->available_bytes;
    uint64_t estimate_bytes = sum > 0 ? (uint64_t)sum : 0;
    if (capacity->period_end_ns == 0) {
        capacity->bytes = sample->data_bytes;
        capacity->period_end_ns = now_ns + KV_CAPACITY_PERIOD_NS;
    } else if (sample->is_pinned) {
        capacity->period_end_ns += now_ns - capacity->sampled_ns;
    }
    capacity->sampled_ns = now_ns;
    capacity->bytes = amount_max(capacity->bytes, estimate_bytes);
    capacity->best_bytes = amount_max(capacity->best_bytes, estimate_bytes);
    if (now_ns < capacity->period_end_ns)
        return;
    skein_assert(!sample->is_pinned);
    end_period(capacity, sample);
    /* The sample opens the next period too, so that a stalled node never judges by one alone. */
    capacity->best_bytes = estimate_bytes;
    capacity->period_end_ns = now_ns + KV_CAPACITY_PERIOD_NS;
}
