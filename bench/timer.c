/* SPDX-License-Identifier: Apache-2.0 */

/*
 * timer - what a timer costs while a million are armed, and how late it is called.
 *
 *     timer [--json] [--armed N]
 *
 * N timers (1,000,000) are armed with deadlines from 1 to 60 s away and stay armed. Then, each
 * repeated and in ns an operation: arming the million; arming and cancelling one more, as a request
 * does with its timeout; cancelling one of the million, drawn at random, and arming it anew, which
 * is mostly the cost of memory that is in no cache.
 *
 * Lateness, on a shard that polls: 500 timers in 250 ms, how long after its deadline each was
 * called; while a fiber is always ready, and while none is. Beside them, in turns, a bare loop on
 * the same thread that reads the clock until the same deadlines have passed.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/prng.h"
#include "base/units.h"
#include "bench/series.h"
#include "skein/fiber.h"
#include "skein/runtime.h"
#include "skein/sync.h"
#include "skein/timer.h"

#define REPEATS SERIES_REPEATS
#define OPERATIONS 500000
#define LATE_COUNT 500
#define LATE_SPACING_NS 500000u

/* Of each repeat the median and the 99th percentile: what the machine takes away for a while spoils
 * one of them, not all. */
struct lateness {
    struct series median_us, p99_us;
    uint64_t late_ns[LATE_COUNT];
    size_t count;
};

struct bench {
    struct prng random;
    struct skein_timer *timers;
    size_t armed_count;
    struct series arm, pair, again;
    struct lateness busy, idle, bare;
    struct skein_timer late[LATE_COUNT];
};

static int
compare_ns(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a;
    uint64_t y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

static void
end_repeat(struct lateness *lateness)
{
    qsort(lateness->late_ns, lateness->count, sizeof(uint64_t), compare_ns);
    series_add(&lateness->median_us, (double)lateness->late_ns[lateness->count / 2] / 1e3);
    series_add(&lateness->p99_us, (double)lateness->late_ns[lateness->count * 99 / 100] / 1e3);
    lateness->count = 0;
}

static void
never_called(void *arg)
{
    (void)arg;
}

static uint64_t
far_away(struct bench *bench, uint64_t now_ns)
{
    return now_ns + SECOND_NS + prng_below(&bench->random, 59 * SECOND_NS);
}

static void
measure_arm(struct bench *bench, bool stay)
{
    uint64_t now_ns = skein_now_ns() + 100 * SECOND_NS;
    for (size_t i = 0; i < bench->armed_count; i++)
        skein_timer_init(&bench->timers[i], never_called, NULL);
    uint64_t start_ns = skein_now_ns();
    for (size_t i = 0; i < bench->armed_count; i++)
        skein_timer_arm(&bench->timers[i], far_away(bench, now_ns));
    double each_ns = (double)(skein_now_ns() - start_ns) / (double)bench->armed_count;
    bench->arm.values[bench->arm.count++] = each_ns;
    for (size_t i = 0; i < bench->armed_count && !stay; i++)
        skein_timer_cancel(&bench->timers[i]);
}

static void
measure_pair(struct bench *bench)
{
    struct skein_timer timers[64];
    uint64_t now_ns = skein_now_ns();
    for (int i = 0; i < 64; i++)
        skein_timer_init(&timers[i], never_called, NULL);
    uint64_t start_ns = skein_now_ns();
    for (int i = 0; i < OPERATIONS; i += 64) {
        for (int j = 0; j < 64; j++)
            skein_timer_arm(&timers[j], far_away(bench, now_ns));
        for (int j = 0; j < 64; j++)
            skein_timer_cancel(&timers[j]);
    }
    bench->pair.values[bench->pair.count++] = (double)(skein_now_ns() - start_ns) / OPERATIONS;
    start_ns = skein_now_ns();
    now_ns += 100 * SECOND_NS;
    for (int i = 0; i < OPERATIONS; i++)
        skein_timer_arm(&bench->timers[prng_below(&bench->random, bench->armed_count)],
                        far_away(bench, now_ns));
    bench->again.values[bench->again.count++] = (double)(skein_now_ns() - start_ns) / OPERATIONS;
}

struct late_call {
    struct lateness *lateness;
    struct skein_waitgroup *pending;
    uint64_t deadline_ns;
};

static void
note_late(void *arg)
{
    struct late_call *call = arg;
    call->lateness->late_ns[call->lateness->count++] = skein_now_ns() - call->deadline_ns;
    skein_waitgroup_done(call->pending);
}

static uint64_t
late_deadline(struct bench *bench, uint64_t start_ns, int i)
{
    return start_ns + (uint64_t)i * LATE_SPACING_NS + prng_below(&bench->random, LATE_SPACING_NS);
}

/* @busy: this fiber is ready all the time; else it is parked until the last timer was called. */
static int
measure_late(struct bench *bench, struct lateness *lateness, bool busy)
{
    static struct late_call calls[LATE_COUNT];
    struct skein_waitgroup pending;
    uint64_t start_ns = skein_now_ns() + LATE_SPACING_NS;
    skein_waitgroup_init(&pending);
    skein_waitgroup_add(&pending, LATE_COUNT);
    for (int i = 0; i < LATE_COUNT; i++) {
        calls[i] = (struct late_call){lateness, &pending, late_deadline(bench, start_ns, i)};
        skein_timer_init(&bench->late[i], note_late, &calls[i]);
        skein_timer_arm(&bench->late[i], calls[i].deadline_ns);
    }
    while (busy && pending.count > 0)
        skein_yield();
    int rc = skein_waitgroup_wait(&pending, SKEIN_NEVER);
    if (rc == 0)
        end_repeat(lateness);
    return rc;
}

static void
measure_bare(struct bench *bench)
{
    uint64_t start_ns = skein_now_ns() + LATE_SPACING_NS;
    for (int i = 0; i < LATE_COUNT; i++) {
        uint64_t deadline_ns = late_deadline(bench, start_ns, i);
        uint64_t now_ns;
        while ((now_ns = skein_now_ns()) < deadline_ns)
            ;
        bench->bare.late_ns[bench->bare.count++] = now_ns - deadline_ns;
    }
    end_repeat(&bench->bare);
}

static int
bench_main(void *arg)
{
    struct bench *bench = arg;
    int rc = 0;
    for (int i = 0; i < REPEATS; i++)
        measure_arm(bench, i == REPEATS - 1);
    for (int i = 0; i < REPEATS && rc == 0; i++) {
        measure_pair(bench);
        rc = measure_late(bench, &bench->busy, true);
        if (rc == 0)
            rc = measure_late(bench, &bench->idle, false);
        measure_bare(bench);
    }
    for (size_t i = 0; i < bench->armed_count; i++)
        skein_timer_cancel(&bench->timers[i]);
    return rc;
}

static void
print_row(const char *name, struct series *series)
{
    double middle = series_median(series);
    printf("%-44s %8.1f ns   (%.1f to %.1f)\n", name, middle, series->values[0],
           series->values[series->count - 1]);
}

static void
print_late_json(const char *name, struct lateness *lateness)
{
    char field[32];
    snprintf(field, sizeof(field), "%s_p50_us", name);
    series_print_json(field, &lateness->median_us);
    printf(", ");
    snprintf(field, sizeof(field), "%s_p99_us", name);
    series_print_json(field, &lateness->p99_us);
}

static void
print_late(const char *name, struct lateness *lateness)
{
    double p99_us = series_median(&lateness->p99_us);
    printf("%-44s %8.2f us at the median, %.2f us at the 99th percentile (%.2f to %.2f)\n", name,
           series_median(&lateness->median_us), p99_us, lateness->p99_us.values[0],
           lateness->p99_us.values[lateness->p99_us.count - 1]);
}

static void
print_json(struct bench *bench)
{
    printf("{\"armed\": %zu, ", bench->armed_count);
    series_print_json("arm_ns", &bench->arm);
    printf(", ");
    series_print_json("arm_cancel_ns", &bench->pair);
    printf(", ");
    series_print_json("rearm_random_ns", &bench->again);
    printf(", ");
    print_late_json("late_busy", &bench->busy);
    printf(", ");
    print_late_json("late_idle", &bench->idle);
    printf(", ");
    print_late_json("late_bare", &bench->bare);
    printf("}\n");
}

static void
print_text(struct bench *bench)
{
    printf("%zu timers armed\n", bench->armed_count);
    print_row("arm, one of the many", &bench->arm);
    print_row("arm and cancel one more, both", &bench->pair);
    print_row("cancel and arm a random one, both", &bench->again);
    print_late("late, a fiber always ready", &bench->busy);
    print_late("late, nothing ready", &bench->idle);
    print_late("late, a bare spinning thread", &bench->bare);
}

int
main(int argc, char **argv)
{
    static struct bench bench = {.armed_count = 1000000};
    bool json = false;
    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--json") == 0)
            json = true;
        else if (strcmp(argv[i], "--armed") == 0 && i + 1 < argc)
            bench.armed_count = strtoul(argv[++i], NULL, 10);
        else
            return fprintf(stderr, "usage: timer [--json] [--armed N]\n"), 64;
    }
    bench.armed_count = bench.armed_count ? bench.armed_count : 1;
    bench.timers = calloc(bench.armed_count, sizeof(bench.timers[0]));
    prng_init(&bench.random, 1);
    struct skein_runtime_options options = {
        .shard_count = 1, .pin = true, .idle_poll_ns = SKEIN_IDLE_POLL_ALWAYS};
    char why[SKEIN_WHY_BYTES] = "no memory";
    int result = 0;
    if (!bench.timers || skein_runtime_run(&options, bench_main, &bench, &result, why) < 0)
        return fprintf(stderr, "timer: %s\n", why), 1;
    if (result < 0)
        return fprintf(stderr, "timer: a wait ended early\n"), 1;
    free(bench.timers);
    if (json)
        print_json(&bench);
    else
        print_text(&bench);
    return 0;
}
