/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_API_INTERESTS_H
#define ETCD_API_INTERESTS_H

#include <sys/queue.h>

#include "etcd/state/store.h"
#include "skein/memory.h"

/*
 * Who waits for changes of which keys. An interest is one set of keys with all its subscribers. A
 * change costs a search in an interval tree, and a call for each subscriber that sleeps.
 */

struct etcd_subscriber {
    struct etcd_interest *interest;
    LIST_ENTRY(etcd_subscriber) link;
    bool sleeps;
    /* Gets the first revision that may concern it. It runs within `apply`. */
    void (*wake)(struct etcd_subscriber *subscriber, int64_t revision);
};

struct etcd_interest {
    struct etcd_keys keys;
    uint64_t id;           /* never used again */
    int64_t last_revision; /* none of the keys has changed after this */
    size_t subscriber_count;
    LIST_HEAD(, etcd_subscriber) sleepers;
    /* A treap in the order of etcd_keys_compare. */
    struct etcd_interest *children[2];
    uint64_t priority;
    const struct etcd_keys *farthest; /* those of this subtree that end last */
    uint8_t bytes[];
};

struct etcd_interests {
    struct etcd_interest *root;
    uint64_t last_id;
    uint64_t reset_count;       /* times that the state was replaced */
    struct skein_budget budget; /* for interests and watches */
};

void etcd_interests_init(struct etcd_interests *interests, uint64_t bytes_max);
/* etcd_interests_observer - what the store has to call. */
struct etcd_observer etcd_interests_observer(struct etcd_interests *interests);

/* etcd_subscribe - add @subscriber, awake. @keys are copied. False if the budget is used up. */
bool etcd_subscribe(struct etcd_interests *interests, struct etcd_subscriber *subscriber,
                    struct etcd_keys keys);
/* etcd_unsubscribe - does nothing if @subscriber has no interest. */
void etcd_unsubscribe(struct etcd_interests *interests, struct etcd_subscriber *subscriber);
/* etcd_subscriber_sleep - have `wake` called once, at the next change. */
void etcd_subscriber_sleep(struct etcd_subscriber *subscriber);

#endif
