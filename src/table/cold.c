/* SPDX-License-Identifier: Apache-2.0 */
#include "table/cold.h"

#include "core/fiber/fiber.h"
#include "skein/fiber.h"
#include "table/overlay.h"
#include "table/view.h"

/* A dry run stops collecting misses once a pass has fewer than this many. So few misses suggest
 * that each read depends on the previous read, so fetching them in batches gains nothing. */
#define PARALLEL_MISSES_MIN 3u
/* The limit on the passes that record fewer than half of TABLE_MISS_COUNT_MAX misses. Each such
 * pass gets one page deeper into the data. This many are enough for all levels of a collection's
 * tree, each of which may miss a branch page and a leaf page. */
#define DEPTH_MAX 10u
/* The limit on the passes of a dry run. Work that is larger than the page cache would otherwise
 * keep missing forever. */
#define PASS_COUNT_MAX 32u

static const struct skein_local pulse_key;
static _Thread_local struct table_cold_judge *cold_judge;

bool
table_cursor_skip_values(struct table *table, struct table_cursor *cursor, bool skips)
{
    while (table_overlay_unwrap(&table, &cursor) || table_view_unwrap(&table, &cursor))
        continue;
    const struct table_cold_ops *cold = table_cold_ops_of(table);
    if (cold)
        cold->skip_values(cursor, skips);
    return cold != NULL;
}

void
table_dry_run(struct table *table, void (*pass)(void *arg, struct table *view), void *arg,
              bool finishes)
{
    const struct table_cold_ops *cold = table_cold_ops_of(table);
    skein_assert(cold);
    struct table *view = table_view_open(table);
    struct table_snapshot *snapshot = table_view_snapshot(view);
    size_t miss_count;
    unsigned depth = 0, pass_count = 0;
    cold->on_miss(table, snapshot, TABLE_MISS_FAILS);
    do {
        table_view_limit(view);
        pass(arg, view);
        miss_count = cold->fetch(snapshot);
        depth += miss_count < TABLE_MISS_COUNT_MAX / 2;
    } while (miss_count >= PARALLEL_MISSES_MIN && depth < DEPTH_MAX &&
             ++pass_count < PASS_COUNT_MAX);
    if (miss_count > 0 && finishes) {
        cold->on_miss(table, snapshot, TABLE_MISS_WAITS);
        table_view_limit(view);
        pass(arg, view);
    }
    view->ops->close(view);
}

void
table_pulse_set(struct table_pulse *pulse)
{
    if (fiber_is_running())
        skein_local_set(&pulse_key, pulse);
}

struct table_pulse *
table_pulse_get(void)
{
    return fiber_is_running() ? skein_local_get(&pulse_key) : NULL;
}

void
table_pulse_beat(uint64_t expected_ms)
{
    struct table_pulse *pulse = table_pulse_get();
    if (pulse)
        pulse->beat(pulse, expected_ms);
}

void
table_cold_judge_set(struct table_cold_judge *judge)
{
    cold_judge = judge;
}

struct table_cold_judge *
table_cold_judge_get(void)
{
    return cold_judge;
}
