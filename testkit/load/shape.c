/* SPDX-License-Identifier: Apache-2.0 */
/* When requests are sent. Due times are computed from the request's number, never from the previous
 * request, so neither rounding nor a slow server can shift them. */
#include <math.h>

#include "testkit/load/load.h"

/* Due times are rounded down to this, so that at high rates several requests share one wake-up,
 * which costs as much as a request. */
#define GRID_NS 100000

/* As fractions of the run. */
#define SPIKE_BEGIN 0.4
#define SPIKE_END 0.6

/* The inverse of the load's integral: the fraction of the run by which @work is done, where 1 is a
 * whole run at full load. */
static double
time_of(enum skein_load_shape shape, double low, double work)
{
    if (shape == SKEIN_LOAD_CONSTANT)
        return work;
    if (shape == SKEIN_LOAD_RAMP) /* solves low t + (1 - low) t^2 / 2 = work */
        return 2 * work / (low + sqrt(low * low + 2 * (1 - low) * work));
    double before = SPIKE_BEGIN * low, until_end = before + SPIKE_END - SPIKE_BEGIN;
    if (work < before)
        return work / low;
    return work < until_end ? SPIKE_BEGIN + work - before : SPIKE_END + (work - until_end) / low;
}

uint64_t
load_due_ns(const struct skein_load_options *options, uint64_t index)
{
    double duration_ns = (double)options->duration_ns;
    double work = (double)index / ((double)options->rate * duration_ns / 1e9);
    double fraction = fmin(1, time_of(options->shape, options->low_percent / 100.0, work));
    uint64_t due_ns = (uint64_t)llround(duration_ns * fraction);
    return due_ns < options->duration_ns ? due_ns - due_ns % GRID_NS : due_ns;
}

uint64_t
load_busy_ns(const struct skein_load_options *options, uint32_t index, uint64_t now_ns)
{
    if (options->shape == SKEIN_LOAD_CONSTANT)
        return now_ns;
    double low = options->low_percent / 100.0, level = (double)index / options->connection_count;
    double duration_ns = (double)options->duration_ns;
    if (level < low)
        return now_ns;
    bool ramp = options->shape == SKEIN_LOAD_RAMP;
    if (!ramp && (double)now_ns >= duration_ns * SPIKE_END)
        return options->duration_ns;
    uint64_t from_ns = (uint64_t)(duration_ns * (ramp ? (level - low) / (1 - low) : SPIKE_BEGIN));
    return from_ns > now_ns ? from_ns : now_ns;
}
