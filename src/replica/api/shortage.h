/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_API_SHORTAGE_H
#define REPLICA_API_SHORTAGE_H

#include "peer/shortage.h"
#include "replica/api/adapter.h"

/*
 * Decides when the writes to a user's state machine must not add data
 * (docs/design/storage.md). A node measures its own memory and disk, and hears of the other
 * voters' through peer/shortage.h.
 */

/* In a shortage a longer command is refused untried, because its trial would take memory too. */
#define SHORTAGE_TRIED_BYTES_MAX ((size_t)1 << 20)

struct account;
struct shortage;

struct shortage_options {
    struct adapter *adapter;
    struct account *account;
    struct replica *root;    /* NULL on a node that holds only partitions */
    struct reports *reports; /* needed only without a root */
    bool is_witness;
    /* The user's callbacks, as in skein/node.h. Both may be NULL. */
    bool (*frees)(const void *command, size_t count);
    uint64_t (*count_bytes)(void *machine);
    /* For partitions: call shortage_compact for each of their replicas. It may be NULL. */
    void (*on_relief)(struct shortage *shortage);
};

/* It begins zeroed. */
struct shortage {
    struct shortage_options options;
    /* These three are read on any shard. */
    _Atomic uint8_t own;       /* one bit for each resource that this node lacks */
    _Atomic bool in_root;      /* another voter of the root is short */
    _Atomic bool is_elsewhere; /* any other node is short */

    bool is_started, is_stopping;
    uint32_t trial_count;     /* the calls of shortage_admit that are suspended */
    struct skein_waitq tried; /* woken when the last of them goes on */
    uint64_t number;          /* of this node's shortages so far */
    uint64_t next_relief_ns;
    uint64_t seen_bytes, changed_ns; /* the spare memory and space, and when they last changed */
    struct skein_scope scope;
};

/* shortage_start - call it on the root's shard, once the replicas are open.
 * **Returns** 0, or an error of skein_spawn with a line in @out_why. */
int shortage_start(struct shortage *shortage, const struct shortage_options *options,
                   char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
/* shortage_stop - call it before the replicas stop, whether or not it has started. Suspends. */
void shortage_stop(struct shortage *shortage);

/* shortage_is_own - whether this node lacks the memory or disk space for a write of @bytes. It runs
 * on any shard, and each shard passes a counter of its own as @unmeasured_bytes. */
bool shortage_is_own(const struct shortage *shortage, uint64_t *unmeasured_bytes, size_t bytes);
/* shortage_exempts - whether the user's `frees` admits @command. It runs on any shard. */
bool shortage_exempts(const struct shortage *shortage, struct bytes command);
/* shortage_admit - decide whether the write @command may be logged in @replica, which is a Raft
 * group of the root's host. It suspends only in a shortage.
 * **Returns** 0; -SKEIN_ECLOSED; as adapter_undo_error. */
int shortage_admit(struct shortage *shortage, uint64_t *unmeasured_bytes, struct replica *replica,
                   struct bytes command) SKEIN_MUST_CHECK;

/* shortage_compact - have @replica give back the space that it can. It runs on its shard. */
void shortage_compact(void *shortage, struct replica *replica);

#endif
