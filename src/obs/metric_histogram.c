/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/options.h"
#include "base/usage.h"
#include "obs/metric.h"

/*
 * Buckets, as HdrHistogram lays them out (http://hdrhistogram.org): values are looked at in units
 * of 2^unit_bits. Bucket 0 has 2^sub_bits steps of one unit; each further bucket covers the next
 * power of two with half as many steps, twice as wide as those before.
 *
 *     units     0 ........ 2^sub_bits ........ 2 * 2^sub_bits .................. 4 * 2^sub_bits
 *     steps     | 2^sub_bits of 1  | 2^(sub_bits-1) of 2 | 2^(sub_bits-1) of 4 |
 *
 * Values usually fall into a few buckets. So only the slots from `first` to `end` are initialized,
 * and the pages of the others need no memory. That range includes the slots of `min` and `max`.
 */

#define HISTOGRAM_MAGIC OBJECT_MAGIC(OBJECT_histogram)

struct skein_histogram {
    uint64_t magic;
    struct skein_histogram_options options;
    uint64_t count, sum, min, max, saturated;
    uint32_t unit_bits;
    uint32_t sub_bits;
    uint32_t slot_count;
    uint32_t first, end;
    uint64_t slots[];
};

static uint32_t
log2_floor(uint64_t value)
{
    skein_assert_slow(value > 0);
    return 63u - (uint32_t)__builtin_clzll(value);
}

/* Which slot a value, clamped to the range, lies in. */
static uint32_t
slot_of(const struct skein_histogram *h, uint64_t value)
{
    uint64_t units = value >> h->unit_bits;
    uint32_t half_bits = h->sub_bits - 1;
    uint32_t bucket = log2_floor(units | ((1ull << h->sub_bits) - 1)) - half_bits;
    return (bucket << half_bits) + (uint32_t)(units >> bucket);
}

/* The first value of a slot. */
static uint64_t
slot_low(const struct skein_histogram *h, uint32_t slot)
{
    uint32_t half_bits = h->sub_bits - 1;
    if (slot < 1u << h->sub_bits)
        return (uint64_t)slot << h->unit_bits;
    uint32_t bucket = (slot >> half_bits) - 1;
    uint64_t step = slot - (bucket << half_bits);
    return step << (bucket + h->unit_bits);
}

/* The last value of a slot. */
static uint64_t
slot_high(const struct skein_histogram *h, uint32_t slot)
{
    return slot_low(h, slot + 1) - 1;
}

static struct skein_histogram_options
histogram_options_complete(const struct skein_histogram_options *options)
{
    static const struct skein_histogram_options usual = SKEIN_HISTOGRAM_OPTIONS_INIT;
    struct skein_histogram_options own = options ? *options : usual;
    OPTION_DEFAULT(lowest);
    OPTION_DEFAULT(highest);
    OPTION_DEFAULT(digits);
    return own;
}

int
skein_histogram_open(struct skein_histogram **out_histogram,
                     const struct skein_histogram_options *options)
{
    OPTIONS_CHECK(histogram_options, options, NULL);
    const struct skein_histogram_options own = histogram_options_complete(options);
    options = &own;
    static const uint64_t steps_wanted[] = {0, 20, 200, 2000, 20000};
    if (options->digits > 4 || options->lowest > UINT64_MAX / 4 ||
        options->highest < 2 * options->lowest || options->highest > (uint64_t)1 << 62)
        return -SKEIN_EINVALID;
    struct skein_histogram shape = {
        .magic = HISTOGRAM_MAGIC,
        .options = *options,
        .unit_bits = log2_floor(options->lowest),
        .sub_bits = log2_floor(steps_wanted[options->digits] - 1) + 1,
    };
    if (shape.unit_bits + shape.sub_bits > 62)
        return -SKEIN_EINVALID;
    shape.slot_count = slot_of(&shape, options->highest) + 1;
    size_t bytes = sizeof(shape) + shape.slot_count * sizeof(uint64_t);
    struct skein_histogram *h = mem_try_alloc(bytes);
    if (!h)
        return -SKEIN_ENOMEM;
    *h = shape;
    skein_histogram_reset(h);
    *out_histogram = h;
    return 0;
}

void
skein_histogram_close(struct skein_histogram *h)
{
    OBJECT_CHECK_OR_NULL(h);
    if (h)
        h->magic = 0;
    mem_free(h);
}

void
skein_histogram_reset(struct skein_histogram *h)
{
    OBJECT_CHECK(h);
    h->count = h->sum = h->max = h->saturated = 0;
    h->min = UINT64_MAX;
    h->first = h->end = 0;
}

/* Extends the initialized slots to that of @value. */
static __attribute__((noinline)) void
cover(struct skein_histogram *h, uint64_t value)
{
    uint32_t slot = value <= h->options.highest ? slot_of(h, value) : h->slot_count - 1;
    if (h->first == h->end)
        h->first = h->end = slot;
    if (slot < h->first) {
        memset(&h->slots[slot], 0, (h->first - slot) * sizeof(uint64_t));
        h->first = slot;
    } else if (slot >= h->end) {
        memset(&h->slots[h->end], 0, (slot + 1 - h->end) * sizeof(uint64_t));
        h->end = slot + 1;
    }
}

static inline void
note_extreme(struct skein_histogram *h, uint64_t value)
{
    if (value >= h->min && value <= h->max)
        return;
    h->min = value < h->min ? value : h->min;
    h->max = value > h->max ? value : h->max;
    cover(h, value);
}

static uint64_t
add_saturating(uint64_t a, uint64_t b)
{
    return a > UINT64_MAX - b ? UINT64_MAX : a + b;
}

static uint64_t
multiply_saturating(uint64_t a, uint64_t b)
{
    uint64_t product;
    return __builtin_mul_overflow(a, b, &product) ? UINT64_MAX : product;
}

/* In what slot, and how often; neither sum nor extremes. */
static void
count_value(struct skein_histogram *h, uint64_t value, uint64_t count)
{
    uint32_t slot = h->slot_count - 1;
    if (value <= h->options.highest)
        slot = slot_of(h, value);
    else
        h->saturated = add_saturating(h->saturated, count);
    skein_assert_slow(slot >= h->first && slot < h->end);
    h->slots[slot] = add_saturating(h->slots[slot], count);
    h->count = add_saturating(h->count, count);
}

void
skein_histogram_record_n(struct skein_histogram *h, uint64_t value, uint64_t count)
{
    OBJECT_CHECK(h);
    skein_assert_slow(h->magic == HISTOGRAM_MAGIC);
    if (count == 0)
        return;
    note_extreme(h, value);
    count_value(h, value, count);
    h->sum = add_saturating(h->sum, multiply_saturating(value, count));
}

void
skein_histogram_record(struct skein_histogram *h, uint64_t value)
{
    OBJECT_CHECK(h);
    skein_histogram_record_n(h, value, 1);
}

static bool
same_shape(const struct skein_histogram *a, const struct skein_histogram *b)
{
    return a->unit_bits == b->unit_bits && a->sub_bits == b->sub_bits &&
           a->slot_count == b->slot_count && a->options.highest == b->options.highest;
}

void
skein_histogram_merge(struct skein_histogram *to, const struct skein_histogram *from)
{
    OBJECT_CHECK(to);
    OBJECT_CHECK(from);
    if (from->count == 0)
        return;
    note_extreme(to, from->min);
    note_extreme(to, from->max);
    /* A merged value counts as the start of its slot, which may lie below the minimum. */
    cover(to, slot_low(from, from->first));
    if (same_shape(to, from)) {
        for (uint32_t i = from->first; i < from->end; i++)
            to->slots[i] = add_saturating(to->slots[i], from->slots[i]);
        to->count = add_saturating(to->count, from->count);
        to->saturated = add_saturating(to->saturated, from->saturated);
    } else {
        for (uint32_t i = from->first; i < from->end; i++)
            if (from->slots[i])
                count_value(to, slot_low(from, i), from->slots[i]);
    }
    to->sum = add_saturating(to->sum, from->sum);
}

uint64_t
skein_histogram_quantile(const struct skein_histogram *h, double quantile)
{
    OBJECT_CHECK(h);
    if (h->count == 0)
        return 0;
    if (!(quantile > 0))
        return h->min;
    double exact = quantile < 1 ? quantile * (double)h->count : (double)h->count;
    uint64_t wanted = (uint64_t)exact;
    if ((double)wanted < exact || wanted == 0)
        wanted++;
    uint64_t seen = 0;
    for (uint32_t i = h->first; i < h->end; i++) {
        seen = add_saturating(seen, h->slots[i]);
        if (seen >= wanted) {
            uint64_t high = slot_high(h, i);
            return i + 1 == h->slot_count || high > h->max ? h->max : high;
        }
    }
    return h->max;
}

void
histogram_add_below(const struct skein_histogram *h, const uint64_t *limits, size_t count,
                    uint64_t *sums)
{
    uint64_t seen = 0;
    uint32_t slot = h->first;
    for (size_t i = 0; i < count; i++) {
        if (limits[i] > h->options.highest) {
            sums[i] += h->count - h->saturated;
            continue;
        }
        for (; slot < h->end && slot_high(h, slot) < limits[i]; slot++)
            seen = add_saturating(seen, h->slots[slot]);
        sums[i] += seen;
    }
}

size_t
histogram_buckets(const struct skein_histogram *h, uint64_t out_limits[HISTOGRAM_BUCKETS_MAX],
                  uint64_t out_counts[HISTOGRAM_BUCKETS_MAX])
{
    size_t count = 0;
    for (uint64_t limit = UINT64_C(2) << h->unit_bits; limit <= h->options.highest; limit *= 2) {
        out_limits[count] = limit;
        out_counts[count++] = 0;
    }
    histogram_add_below(h, out_limits, count, out_counts);
    return count;
}

uint64_t
skein_histogram_below(const struct skein_histogram *h, uint64_t limit)
{
    OBJECT_CHECK(h);
    uint64_t seen = 0;
    histogram_add_below(h, &limit, 1, &seen);
    return seen;
}

uint64_t
skein_histogram_count(const struct skein_histogram *h)
{
    OBJECT_CHECK(h);
    return h->count;
}

uint64_t
skein_histogram_sum(const struct skein_histogram *h)
{
    OBJECT_CHECK(h);
    return h->sum;
}

uint64_t
skein_histogram_min(const struct skein_histogram *h)
{
    OBJECT_CHECK(h);
    return h->count ? h->min : 0;
}

uint64_t
skein_histogram_max(const struct skein_histogram *h)
{
    OBJECT_CHECK(h);
    return h->max;
}

uint64_t
skein_histogram_saturated(const struct skein_histogram *h)
{
    OBJECT_CHECK(h);
    return h->saturated;
}

size_t
skein_histogram_bytes(const struct skein_histogram *h)
{
    OBJECT_CHECK(h);
    return sizeof(*h) + h->slot_count * sizeof(uint64_t);
}

struct skein_histogram *
histogram_copy(const struct skein_histogram *h)
{
    size_t bytes = skein_histogram_bytes(h);
    struct skein_histogram *copy = mem_alloc(bytes);
    memcpy(copy, h, bytes);
    return copy;
}
