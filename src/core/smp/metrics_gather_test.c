/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the metrics of several shards, on threads of their own, come together.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/amount.h"
#include "base/mem.h"
#include "tests/support/check.h"
#include "skein/call.h"
#include "skein/fiber.h"
#include "skein/metrics.h"
#include "skein/runtime.h"
#include "skein/telemetry.h"

#define SHARDS 3
#define BACKLOG_COUNT 3000

static const struct skein_metric row = {"t_calls_total", "x", SKEIN_COUNTER, 0, sizeof(uint64_t)};

struct fixture {
    struct check check;
    uint64_t counts[SHARDS];
    char text[65536];
    size_t bytes;
};

static int64_t
count_here(void *arg)
{
    struct fixture *f = arg;
    uint64_t *count = &f->counts[skein_shard_index()];
    *count = 10 + skein_shard_index();
    return skein_metrics_add(skein_shard_metrics(), count, &row, 1, NULL, 0);
}

static int64_t
forget_here(void *arg)
{
    struct fixture *f = arg;
    skein_metrics_remove(skein_shard_metrics(), &f->counts[skein_shard_index()]);
    return 0;
}

static int
put(void *owner, const char *text, size_t bytes)
{
    struct fixture *f = owner;
    if (bytes > sizeof(f->text) - 1 - f->bytes)
        return -SKEIN_ETOOBIG;
    memcpy(f->text + f->bytes, text, bytes);
    f->bytes += bytes;
    return 0;
}

struct progress {
    struct skein_snapshot *snapshot;
    size_t series_count, step_max;
};

static int
count_series(void *count, const struct skein_series *series)
{
    ++*(size_t *)count;
    return 0;
}

/* Notes the most series that the snapshot has gained between two turns of this fiber. */
static void
watch_progress(void *arg)
{
    struct progress *progress = arg;
    for (bool is_last = false; !is_last; skein_yield()) {
        size_t count = 0;
        is_last = skein_cancelled();
        (void)!skein_snapshot_visit(progress->snapshot, count_series, &count);
        if (count - progress->series_count > progress->step_max)
            progress->step_max = count - progress->series_count;
        progress->series_count = count;
    }
}

static void
other_fibers_run_meanwhile(struct fixture *f)
{
    struct progress progress = {skein_metrics_snapshot_open()};
    struct skein_scope scope;
    for (int i = 0; i < 900; i++) {
        char value[16];
        snprintf(value, sizeof(value), "%d", i);
        struct skein_label label = {"n", value};
        CHECK(&f->check,
              skein_metrics_add(skein_shard_metrics(), f->counts, &row, 1, &label, 1) == 0);
    }
    skein_scope_init(&scope);
    CHECK(&f->check,
          skein_spawn(&scope, "watch", watch_progress, &progress, SKEIN_STACK_SMALL) == 0);
    CHECK(&f->check, skein_metrics_gather(progress.snapshot, SKEIN_NEVER) == 0);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    CHECK(&f->check, progress.series_count > 900 && progress.step_max < 100);
    skein_snapshot_close(progress.snapshot);
}

static int64_t
compute(void *arg)
{
    struct fixture *f = arg;
    f->counts[1]++;
    for (uint64_t end_ns = skein_deadline_in(1000000); skein_now_ns() < end_ns;)
        continue;
    return 0;
}

static void
call_compute(void *arg)
{
    (void)skein_call(1, compute, arg, SKEIN_NEVER);
}

/* Each of these series shows how many calls had begun when it was copied. */
static int64_t
add_progress_series(void *arg)
{
    static const struct skein_metric begun = {"t_begun_total", "x", SKEIN_COUNTER, 0,
                                              sizeof(uint64_t)};
    struct fixture *f = arg;
    int rc = 0;
    for (int i = 0; i < 900 && rc == 0; i++) {
        char value[16];
        snprintf(value, sizeof(value), "%d", i);
        struct skein_label label = {"n", value};
        rc = skein_metrics_add(skein_shard_metrics(), &f->counts[1], &begun, 1, &label, 1);
    }
    return rc;
}

static int
widen_range(void *arg, const struct skein_series *series)
{
    uint64_t *range = arg;
    if (strcmp(series->metric->name, "t_begun_total") == 0) {
        range[0] = amount_min(range[0], series->value);
        range[1] = amount_max(range[1], series->value);
    }
    return 0;
}

static void
a_backlog_of_calls_is_overtaken(struct fixture *f)
{
    struct skein_snapshot *snapshot = skein_metrics_snapshot_open();
    struct skein_scope scope;
    uint64_t range[2] = {UINT64_MAX, 0};
    CHECK(&f->check, skein_call(1, add_progress_series, f, SKEIN_NEVER) == 0);
    skein_scope_init(&scope);
    for (int i = 0; i < BACKLOG_COUNT; i++)
        CHECK(&f->check, skein_spawn(&scope, "caller", call_compute, f, SKEIN_STACK_SMALL) == 0);
    skein_yield(); /* every caller makes its call */
    CHECK(&f->check, skein_metrics_gather(snapshot, SKEIN_NEVER) == 0);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    CHECK(&f->check, skein_snapshot_visit(snapshot, widen_range, range) == 0);
    CHECK(&f->check, range[0] <= range[1] && range[1] - range[0] < BACKLOG_COUNT / 3);
    skein_snapshot_close(snapshot);
}

static int
gather_main(void *arg)
{
    struct fixture *f = arg;
    struct skein_snapshot *snapshot = skein_metrics_snapshot_open();
    CHECK(&f->check, skein_shard_count() == SHARDS);
    CHECK(&f->check, skein_call_all(count_here, f, NULL, SKEIN_NEVER) == 0);
    CHECK(&f->check, skein_metrics_gather(snapshot, SKEIN_NEVER) == 0);
    CHECK(&f->check, skein_snapshot_write(snapshot, SKEIN_FORMAT_PROMETHEUS, 0, put, f) == 0);
    CHECK(&f->check, strstr(f->text, "\nt_calls_total 33\n") != NULL);
    /* Each shard's own figures are in it: "main" lives on one of them only. */
    CHECK(&f->check, strstr(f->text, "\nskein_group_shares{group=\"normal\"} 1000\n") != NULL);
    skein_snapshot_close(snapshot);
    /* Once more into the same: it adds up, as another process's would. */
    snapshot = skein_metrics_snapshot_open();
    CHECK(&f->check, skein_metrics_gather(snapshot, SKEIN_NEVER) == 0);
    CHECK(&f->check, skein_metrics_gather(snapshot, SKEIN_NEVER) == 0);
    f->bytes = 0;
    CHECK(&f->check, skein_snapshot_write(snapshot, SKEIN_FORMAT_PROMETHEUS, 0, put, f) == 0);
    CHECK(&f->check, strstr(f->text, "\nt_calls_total 66\n") != NULL);
    skein_snapshot_close(snapshot);
    other_fibers_run_meanwhile(f);
    a_backlog_of_calls_is_overtaken(f);
    CHECK(&f->check, skein_call_all(forget_here, f, NULL, SKEIN_NEVER) == 0);
    return 7;
}

static void
shards_come_together(void **state)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    struct fixture *f = mem_zalloc(sizeof(*f));
    char why[SKEIN_WHY_BYTES_MAX];
    int result = 0;
    options.shard_count = SHARDS;
    options.pin = false;
    assert_int_equal(skein_runtime_run(&options, gather_main, f, &result, why), 0);
    assert_int_equal(result, 7);
    assert_int_equal(f->check.failed_count, 0);
    mem_free(f);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(shards_come_together)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
