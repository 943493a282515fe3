/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/pattern/gather.h"

#include "base/assert.h"

#define PERIOD_WINDOW_COUNT 8
#define FAILURE_COUNT_MAX 7
/* The fiber pauses to gather messages only if at least this many arrive per window. A sparser feed
 * costs too little CPU time to justify a delay. */
#define WINDOW_COUNT_MIN 8
#define SCALE 16

static void
start_period(struct msg_gather *gather, uint64_t now_ns)
{
    *gather = (struct msg_gather){.period_ns = now_ns, .failure_count = gather->failure_count};
}

static void
measure(struct msg_gather *gather, uint64_t window_ns, size_t batch_bytes, uint64_t now_ns)
{
    gather->period_turn_count++;
    gather->period_count += gather->count;
    gather->period_bytes += gather->bytes;
    uint64_t window_count = (now_ns - gather->period_ns) / window_ns;
    if (window_count < (uint64_t)PERIOD_WINDOW_COUNT << gather->failure_count)
        return;
    uint64_t expected = gather->period_count * SCALE / window_count;
    bool is_dense = 2 * gather->period_turn_count >= 3 * window_count &&
                    expected >= (uint64_t)WINDOW_COUNT_MIN * SCALE &&
                    gather->period_bytes / window_count < batch_bytes / 2;
    start_period(gather, now_ns);
    if (!is_dense)
        return;
    gather->expected = gather->average = expected;
    if (gather->failure_count < FAILURE_COUNT_MAX)
        /* Count the attempt as a failure in advance. check() resets the count as soon as a window
         * shows that pausing has not reduced the message rate. */
        gather->failure_count++;
}

static void
check(struct msg_gather *gather, size_t batch_bytes, uint64_t now_ns)
{
    uint64_t found = (uint64_t)gather->count * SCALE, enough = gather->expected / 4 * 3;
    /* Exponential moving average with alpha 1/4. */
    gather->average = (3 * gather->average + found) / 4;
    if (gather->count < 2 || gather->bytes >= batch_bytes || gather->average < enough)
        start_period(gather, now_ns);
    else if (found >= enough)
        gather->failure_count = 0;
}

bool
msg_gather_end_turn(struct msg_gather *gather, uint64_t window_ns, size_t batch_bytes,
                    uint64_t now_ns)
{
    skein_assert(window_ns > 0 && now_ns >= gather->period_ns);
    if (gather->expected == 0)
        measure(gather, window_ns, batch_bytes, now_ns);
    else
        check(gather, batch_bytes, now_ns);
    gather->count = gather->bytes = 0;
    return gather->expected != 0;
}
