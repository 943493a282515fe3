/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_BLOCKING_INTERNAL_H
#define KV_BLOCKING_INTERNAL_H

#include "base/hash/table.h"
#include "kv/server/blocking/blocking.h"
#include "replica/sequencer.h"

/* The queues of waiters, which blocking.c keeps and blocking_order.c consults on a leader. */

/* How many of a queue's waiters would get a reply now, by this node's state. */
struct kv_supply {
    uint64_t available;
    uint64_t released; /* so many more of those that claim */
};

/* Those who wait for the same thing: a list, a sorted set, or a stream through one group. */
struct kv_queue {
    struct skein_list link, group_link;
    uint64_t hash, group_hash; /* of the key alone, and of the key with the group */
    struct skein_list places, adopted_places;
    struct skein_list changed_link;
    uint64_t changed_ns; /* when its key or its waiters last changed */
    bool has_claimer;    /* some waiter that has been in it takes released entries too */
    /* What kv_blocking_supply has read, until the next change. */
    bool has_known_supply;
    struct kv_supply known_supply;
    /* Only a leader keeps these up to date. */
    struct kv_supply supply;
    bool is_unread;         /* the supply counts as empty, because reading it could block */
    uint64_t last_due;      /* no waiter with a higher number is due here */
    uint64_t checked_round; /* in which its overdue waiters were last looked for */
    uint8_t db;
    enum kv_type type;
    struct kv_arg key, group; /* in data */
    uint8_t data[];
};

struct kv_place {
    struct skein_list link, adopted_link;
    struct kv_waiter *waiter;
    struct kv_queue *queue;
    uint64_t due_ns; /* since when the leader expects the waiter's attempt; 0: it does not */
};

struct kv_blocking {
    struct keyspace_observer observer;
    struct replica_sequencer sequencer;
    struct keyspace *keys;
    uint32_t refs;             /* its opener's, and one for each request */
    struct skein_list others;  /* the waiters that are not adopted */
    struct skein_list changed; /* the queues whose supply is out of date */
    uint64_t other_place_count;
    uint64_t entered_count, round_count;
    struct hash_table queues;  /* by their keys; one command can name a million keys */
    struct hash_table groups;  /* the same queues, by key and group */
    struct hash_table waiters; /* by their ids */
};

static inline uint64_t
kv_waiter_node(const struct kv_waiter *waiter)
{
    return waiter->id >> 32;
}

/* kv_supply_for - the count from which @waiter would be served. */
static inline uint64_t *
kv_supply_for(struct kv_supply *supply, const struct kv_waiter *waiter)
{
    return waiter->claims && supply->released > 0 ? &supply->released : &supply->available;
}

struct kv_supply kv_blocking_supply(struct kv_blocking *blocking, struct kv_queue *queue);
/* kv_blocking_find - NULL if waiter @id is unknown. */
struct kv_waiter *kv_blocking_find(struct kv_blocking *blocking, uint64_t id);
/* kv_waiter_patience_ns - how long others wait for @waiter to use its turn. */
uint64_t kv_waiter_patience_ns(const struct kv_waiter *waiter);
/* kv_waiter_forget - free a waiter that is not adopted, and the queues that it leaves empty. */
void kv_waiter_forget(struct kv_waiter *waiter);

#endif
