/* SPDX-License-Identifier: Apache-2.0 */
#include "table/cold.h"

#include "core/fiber/running.h"
#include "skein/fiber.h"
#include "table/overlay.h"
#include "table/view.h"

/* With fewer misses in a pass, the reads depend on each other, and waiting for each is as fast. */
#define PARALLEL_MISSES_MIN 3u
/* Enough for the levels of a collection's tree, each of which may miss a branch and a leaf. */
#define DEPTH_MAX 10u
/* Work that is larger than the page cache would go on missing for ever. */
#define PASS_COUNT_MAX 32u

static const struct skein_local pulse_key;
static _Thread_local struct store_cold_judge *cold_judge;

bool
store_cursor_skip_values(struct store_table *table, struct store_cursor *cursor, bool skips)
{
    while (store_overlay_unwrap(&table, &cursor) || store_view_unwrap(&table, &cursor))
        continue;
    const struct store_cold_ops *cold = store_cold_ops_of(table);
    if (cold)
        cold->skip_values(cursor, skips);
    return cold != NULL;
}

void
store_rehearse(struct store_table *table, void (*pass)(void *arg, struct store_table *view),
               void *arg, bool finishes)
{
    const struct store_cold_ops *cold = store_cold_ops_of(table);
    skein_assert(cold);
    struct store_table *view = store_view_open(table);
    struct store_snapshot *snapshot = store_view_snapshot(view);
    size_t miss_count;
    unsigned depth = 0, pass_count = 0;
    cold->on_miss(table, snapshot, STORE_MISS_FAILS);
    do {
        store_view_limit(view);
        pass(arg, view);
        miss_count = cold->fetch(snapshot);
        depth += miss_count < STORE_MISS_COUNT_MAX / 2;
    } while (miss_count >= PARALLEL_MISSES_MIN && depth < DEPTH_MAX &&
             ++pass_count < PASS_COUNT_MAX);
    if (miss_count > 0 && finishes) {
        cold->on_miss(table, snapshot, STORE_MISS_WAITS);
        store_view_limit(view);
        pass(arg, view);
    }
    view->ops->close(view);
}

void
store_pulse_set(struct store_pulse *pulse)
{
    if (fiber_is_running())
        skein_local_set(&pulse_key, pulse);
}

struct store_pulse *
store_pulse_get(void)
{
    return fiber_is_running() ? skein_local_get(&pulse_key) : NULL;
}

void
store_pulse_beat(uint64_t expected_ms)
{
    struct store_pulse *pulse = store_pulse_get();
    if (pulse)
        pulse->beat(pulse, expected_ms);
}

void
store_cold_judge_set(struct store_cold_judge *judge)
{
    cold_judge = judge;
}

struct store_cold_judge *
store_cold_judge_get(void)
{
    return cold_judge;
}
