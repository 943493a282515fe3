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
 * Other programs may need the processor, so a shard has to earn its polling time. Work adds a third
 * of its duration to a balance, and waiting, whether polling or asleep, subtracts its whole
 * duration. Only a shard that works for three quarters of the time therefore keeps polling, and
 * only while it gets messages.
 */

#define POLL_BUDGET_WINDOW_NS UINT64_C(300000)

/* A zeroed struct describes a shard that has been idle. */
struct poll_budget {
    uint64_t balance_ns;
    uint64_t changed_ns;     /* when it last began or ended a wait */
    uint64_t received_count; /* the messages received from other shards, as of the last wait */
    uint64_t quiet_ns;       /* when polling stops unless another message arrives */
};

/*
 * poll_budget_begin_wait - call this when the shard runs out of work. @received_count is the total
 * of messages that it has received.
 * **Returns** how long it may poll.
 */
uint64_t poll_budget_begin_wait(struct poll_budget *budget, uint64_t received_count,
                                uint64_t now_ns);
/*
 * poll_budget_charge - subtract the time that the shard has polled or slept since the last call of
 * either function.
 */
void poll_budget_charge(struct poll_budget *budget, uint64_t now_ns);

#endif
