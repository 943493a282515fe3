/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_PENDING_H
#define CORE_PENDING_H

#include "base/list.h"
#include "skein/fiber.h"
#include "skein/shard.h"

/* A table of a shard's calls to other nodes that await a reply, indexed by the id that the reply
 * carries. The table sends nothing. Each protocol encodes its own messages, checks the sender of a
 * reply, and decides about retries.
 *
 * Ids are consecutive, so a ring of lists takes less than half the instructions of hash_table. */

#define PENDING_BUCKET_COUNT 256u

struct pending_table {
    uint64_t last_id;
    struct skein_list buckets[PENDING_BUCKET_COUNT];
};

/* One outstanding call. The caller embeds it in its own struct, and zeroes it first. */
struct pending_call {
    struct skein_list link;
    uint64_t id;
    struct skein_waitq answered;
};

/*
 * pending_init - initialize the table. Ids start at a random number, so that a reply to this node's
 * previous process matches no call. They are small enough to be exact in JSON.
 */
static inline void
pending_init(struct pending_table *table)
{
    table->last_id = skein_random() >> 13;
    for (uint32_t i = 0; i < PENDING_BUCKET_COUNT; i++)
        list_init(&table->buckets[i]);
}

/* pending_add - register @call under a new id. It must be ended before its memory is freed. */
static inline void
pending_add(struct pending_table *table, struct pending_call *call)
{
    call->id = ++table->last_id;
    skein_waitq_init(&call->answered);
    list_push_back(&table->buckets[call->id % PENDING_BUCKET_COUNT], &call->link);
}

static inline bool
pending_is_open(const struct pending_call *call)
{
    return list_is_linked(&call->link);
}

/*
 * pending_find - look up the open call with @id. **Returns** NULL if the call has ended, or was
 * never made.
 */
static inline struct pending_call *
pending_find(struct pending_table *table, uint64_t id)
{
    list_for_each (link, &table->buckets[id % PENDING_BUCKET_COUNT])
        if (LIST_ENTRY(link, struct pending_call, link)->id == id)
            return LIST_ENTRY(link, struct pending_call, link);
    return NULL;
}

/* pending_wake - wake the caller if @call is open. The call stays open for further replies. */
static inline void
pending_wake(struct pending_call *call)
{
    if (pending_is_open(call))
        skein_wake_all(&call->answered);
}

/* pending_end - wake the caller, and take no further reply. @call need not be open. */
static inline void
pending_end(struct pending_call *call)
{
    pending_wake(call);
    list_remove(&call->link);
}

/* pending_visit - pass each open call to @visit, which may end that call. */
static inline void
pending_visit(struct pending_table *table, void (*visit)(struct pending_call *call, void *arg),
              void *arg)
{
    for (uint32_t i = 0; i < PENDING_BUCKET_COUNT; i++)
        list_for_each_safe (link, &table->buckets[i])
            visit(LIST_ENTRY(link, struct pending_call, link), arg);
}

static inline bool
pending_is_empty(const struct pending_table *table)
{
    for (uint32_t i = 0; i < PENDING_BUCKET_COUNT; i++)
        if (!list_is_empty(&table->buckets[i]))
            return false;
    return true;
}

#endif
