/* SPDX-License-Identifier: Apache-2.0 */
#include "core/io/poll_set.h"

#include "base/mem.h"
#include "core/sched/internal.h"

enum entry_state { ENTRY_WAITING, ENTRY_CANCELLED, ENTRY_READY };

struct poll_entry {
    struct backend_op op;
    struct skein_list link; /* in the set, once it is ready */
    struct poll_set *set;
    void *owner;
    enum entry_state state;
};

void
poll_set_init(struct poll_set *set, struct skein_waitq *taker)
{
    list_init(&set->ready);
    set->taker = taker;
}

/*
 * Queues the entry as ready. The poll's result is ignored, because the owner's next read from the
 * socket reports any error.
 */
static void
completed(struct backend_op *op)
{
    struct poll_entry *entry = op->waiter;
    entry->state = ENTRY_READY;
    list_push_back(&entry->set->ready, &entry->link);
    skein_wake_one(entry->set->taker);
}

struct poll_entry *
poll_set_add(struct poll_set *set, int handle, void *owner)
{
    struct skein_shard *shard = shard_self();
    struct poll_entry *entry = mem_alloc(sizeof(*entry));
    *entry = (struct poll_entry){.op = {.kind = BACKEND_POLL,
                                        .handle = handle,
                                        .flags = SKEIN_READABLE,
                                        .complete = completed,
                                        .waiter = entry},
                                 .set = set,
                                 .owner = owner};
    shard->stats.ops[BACKEND_POLL]++;
    shard->backend->ops->submit(shard->backend, &entry->op);
    return entry;
}

void
poll_set_cancel(struct poll_entry *entry)
{
    struct skein_backend *backend = shard_self()->backend;
    if (entry->state != ENTRY_WAITING)
        return;
    entry->state = ENTRY_CANCELLED;
    backend->ops->cancel(backend, &entry->op);
}

void *
poll_set_peek(const struct poll_set *set)
{
    return list_is_empty(&set->ready) ? NULL
                                      : LIST_ENTRY(set->ready.next, struct poll_entry, link)->owner;
}

void
poll_set_take(struct poll_entry *entry)
{
    skein_assert(entry->state == ENTRY_READY);
    list_remove(&entry->link);
    mem_free(entry);
}
