/* SPDX-License-Identifier: Apache-2.0 */
/* What a replica remembers for replica/order.h. None of it needs to be durable, because a leader
 * that restarts never leads in the same term again. */
#include "replica/order.h"

#include <string.h>

#include "base/mem.h"
#include "replica/state/replica.h"

/* Sixteen processes for each node of the largest cluster. */
#define ORIGINS_MAX 4096u

struct order_seen {
    uint64_t origin, serial;
    uint64_t used; /* replica_order.use_count at its last write */
};

struct order_origin *
order_origin_of(const struct replica *replica)
{
    struct host *host = replica->host;
    return host->options.origin ? host->options.origin : &host->forwarding.origin;
}

void
order_learn_term(struct replica *replica, uint64_t term)
{
    if (term > replica->order.term)
        replica->order.term = term;
}

uint64_t
order_term(struct replica *replica)
{
    /* A candidate's term may begin only after later writes were committed in an earlier one. */
    if (replica->raft && raft_leader(replica->raft) != RAFT_NONE)
        order_learn_term(replica, raft_term(replica->raft));
    return replica->order.term;
}

static size_t
place_of(const struct replica_order *order, uint64_t origin)
{
    size_t low = 0, high = order->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (order->seen[middle].origin < origin)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static void
forget_least_recent(struct replica_order *order)
{
    size_t at = 0;
    for (size_t i = 1; i < order->count; i++)
        if (order->seen[i].used < order->seen[at].used)
            at = i;
    order->count--;
    memmove(order->seen + at, order->seen + at + 1, (order->count - at) * sizeof(*order->seen));
}

static size_t
insert(struct replica_order *order, uint64_t origin)
{
    if (order->count == ORIGINS_MAX)
        forget_least_recent(order);
    size_t at = place_of(order, origin);
    mem_grow(&order->seen, &order->capacity, order->count, sizeof(*order->seen));
    memmove(order->seen + at + 1, order->seen + at, (order->count - at) * sizeof(*order->seen));
    order->seen[at] = (struct order_seen){origin};
    order->count++;
    return at;
}

bool
order_take_serial(struct replica *replica, struct order_stamp stamp)
{
    struct replica_order *order = &replica->order;
    size_t at = place_of(order, stamp.origin);
    if (at == order->count || order->seen[at].origin != stamp.origin) {
        if (stamp.serial == 0) /* it has never abandoned a write */
            return true;
        at = insert(order, stamp.origin);
    }
    struct order_seen *seen = &order->seen[at];
    seen->used = ++order->use_count;
    if (stamp.serial > seen->serial) {
        order->raise_count += order_epoch_of(stamp.serial) != order_epoch_of(seen->serial);
        seen->serial = stamp.serial;
    }
    return stamp.serial == seen->serial;
}

uint64_t
order_version(const struct replica *replica)
{
    return order_first_version(replica->applied_term) | replica->order.raise_count;
}
