/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An entry costs three disks a write and three processes their wake-ups, whatever is in it; a round
 * of heartbeats costs the same without the disks. So requests share them: what comes while one is
 * in flight waits for the next. Clients that were answered together come back one by one: the
 * next waits until most of them are there, but no longer than the last one took.
 *
 * Unless they are slower than the disks. With C for a commit and R until all are back, a round of
 * all together takes R + C, and the disks and the clients wait for each other in turn. Two halves
 * that alternate take 2 C, R, or R / 2 + C, whichever is longest: less as soon as R exceeds C.
 */
#include "base/sometimes.h"
#include "replica/request/group_commit.h"
#include "replica/state/replica.h"

/* Below this many writers, splitting a batch costs more CPU than it gains in throughput. */
#define HALVES_COUNT_MIN 32u

bool
group_commit_until(struct replica *replica, uint64_t end_ns, uint64_t now_ns)
{
    struct host *host = replica->host;
    if (now_ns >= end_ns)
        return false;
    if (host->schedule.batch_end_ns == 0 || end_ns < host->schedule.batch_end_ns)
        host->schedule.batch_end_ns = end_ns;
    sometimes("commit.requests_held");
    replica->is_batching = true;
    return true;
}

static uint32_t
most_of(uint32_t count)
{
    return count * 4 / 5;
}

void
group_commit_on_request(struct returning *returning, uint64_t now_ns)
{
    if (returning->back_count == returning->awaited_count)
        return;
    returning->back_count++;
    returning->last_ns = now_ns;
}

/* Exponential moving average with alpha 1/8. A sample is capped at four times the mean, so that an
 * idle spell does not distort it. */
static void
smooth(uint64_t *mean_ns, uint64_t sample_ns)
{
    uint64_t bounded_ns = *mean_ns && sample_ns > 4 * *mean_ns ? 4 * *mean_ns : sample_ns;
    *mean_ns = *mean_ns ? (7 * *mean_ns + bounded_ns) / 8 : bounded_ns;
}

void
group_commit_expect(struct returning *returning, uint32_t queued, uint32_t answered,
                    uint64_t begun_ns, uint64_t now_ns)
{
    uint64_t took_ns = now_ns - begun_ns;
    uint32_t all = queued + answered;
    smooth(&returning->round_ns, took_ns);
    if (returning->back_count > 0)
        smooth(&returning->pace_ns,
               (returning->last_ns - returning->answered_ns) / returning->back_count);
    /* A third of the round is discounted, because it includes sending the previous replies. */
    returning->in_halves =
        (all >= HALVES_COUNT_MIN && returning->pace_ns * all > returning->round_ns * 2 / 3) ||
        buggify("load.commits_in_halves");
    /* A little less than half, so that the smaller one does not wait for the other. */
    returning->count = returning->in_halves ? all * 9 / 20 : queued + most_of(answered);
    returning->end_ns = now_ns + (took_ns < GROUP_COMMIT_NS_MAX ? took_ns : GROUP_COMMIT_NS_MAX);
    returning->answered_ns = now_ns;
    returning->awaited_count = most_of(answered);
    returning->back_count = 0;
}
