/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_POLL_BUDGET_H
#define CORE_POLL_BUDGET_H

#include <stdint.h>

/*
 * How long a shard that is not pinned may poll before it sleeps.
 *
 * Busy shards that work for each other run out of work for a moment hundreds of times a second. If
 * one then sleeps, the kernel tends to wake it on the processor of the shard that has sent it work,
 * and both share that processor while another is idle. Polling keeps each shard where it is.
 *
 * Other programs may need the processor, so a shard has to earn its polling: work adds a third of
 * its duration to a balance, and waiting, awake or asleep, takes all of its own. Only a shard that
 * works for three quarters of the time therefore keeps polling, and only while it gets messages.
 */

#define POLL_BUDGET_WINDOW_NS UINT64_C(300000)

/* Zeroed memory is a shard that has been idle. */
struct poll_budget {
    uint64_t balance_ns;
    uint64_t changed_ns;     /* when it last began or ended a wait */
    uint64_t received_count; /* of messages from other shards, at the last wait */
    uint64_t quiet_ns;       /* from then on the last of them is too old to count */
};

/* poll_budget_begin_wait - the shard has no work. @received_count: its messages so far.
 * **Returns** how long it may poll. */
uint64_t poll_budget_begin_wait(struct poll_budget *budget, uint64_t received_count,
                                uint64_t now_ns);
/* poll_budget_charge - the shard has polled or slept since the last of these two calls. */
void poll_budget_charge(struct poll_budget *budget, uint64_t now_ns);

#endif
