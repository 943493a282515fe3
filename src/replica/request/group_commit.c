/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Group commit. Each entry costs a sync and a wake-up on every node, so requests share entries.
 * Reads share their rounds of heartbeats in the same way.
 *
 * Requests that arrive while a batch is in flight wait for the next batch. Clients that were
 * answered together return one by one, and if the first of them began that batch, all others would
 * miss it. So it waits until most of them are back, but no longer than the last batch took.
 */
#include "base/amount.h"
#include "base/sometimes.h"
#include "replica/request/group_commit.h"
#include "replica/state/replica.h"

bool
group_commit_until(struct replica *replica, uint64_t end_ns, uint64_t now_ns)
{
    struct host_schedule *schedule = &replica->host->schedule;
    if (now_ns >= end_ns)
        return false;
    /* The host has one timer, for the group whose wait ends first. */
    if (schedule->batch_end_ns == 0 || end_ns < schedule->batch_end_ns)
        schedule->batch_end_ns = end_ns;
    sometimes("commit.requests_held");
    replica->is_batching = true;
    return true;
}

/* Exponential moving average with alpha 1/8. A sample is capped at four times the mean, so that a
 * pause does not distort it. */
static uint64_t
smooth(uint64_t mean_ns, uint64_t sample_ns)
{
    if (mean_ns == 0)
        return sample_ns;
    return (7 * mean_ns + amount_min(sample_ns, 4 * mean_ns)) / 8;
}

void
group_commit_expect(struct returning *returning, uint32_t queued, uint32_t answered,
                    uint64_t begun_ns, uint64_t now_ns)
{
    uint64_t took_ns = now_ns - begun_ns;
    returning->round_ns = smooth(returning->round_ns, took_ns);
    returning->answered_ns = now_ns;
    /* Some clients do not return. This rounds down, so a lone client is never delayed. */
    returning->awaited_count = answered * 4 / 5;
    returning->count = queued + returning->awaited_count;
    returning->end_ns = now_ns + amount_min(took_ns, GROUP_COMMIT_NS_MAX);
}
