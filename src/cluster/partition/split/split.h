/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_SPLIT_H
#define PARTITION_SPLIT_H

#include "cluster/partition/internal.h"
#include "disk/progress.h"

/* The state of a split on its source node, which split.c and split_copy.c share. */

enum split_state {
    SPLIT_CLAIMING,    /* the map records that this process does the work */
    SPLIT_COPYING,     /* each child gets its first state, as a Raft cluster of one member */
    SPLIT_ELECTING,    /* the children are opened, and elect the source */
    SPLIT_CATCHING_UP, /* the children add their other members, and receive the parent's changes */
    SPLIT_FENCING,     /* the parent stops serving the old map; requests wait from here on */
    SPLIT_DRAINING,    /* the children receive the remaining entries, including the fence */
    SPLIT_COMMITTING,  /* the map gives the children their keys */
    SPLIT_DONE
};

/* The state of a split whose children begin as whole copies of the parent. */
struct split_copy {
    struct fence_tap tap;
    struct raft_entry *tail; /* the entries that the parent has applied, but the children lack */
    size_t tail_count, tail_capacity, tail_bytes;
    bool is_tapped;
    bool broken; /* the tail lacks an entry, so the split must abort */
    /*
     * Indexes in the parent's log: the last entry before the tap (the hook that collects applied
     * entries) was attached, the last entry that the tap has seen, and the last entry in the
     * checkpoint.
     */
    uint64_t tap_begin_index, tapped_index, copied_index;
    struct progress_task task;
    const char *phase; /* the phase that the restore last reported */
};

struct split_child {
    const struct partition *partition;
    struct partition_host *host;
    char *dir;
    uint64_t term;       /* the term in which the source leads the child; set by ELECTING */
    uint32_t generation; /* from the child's reply to the last batch */
    struct wire_writer batch;
};

struct split {
    enum split_state state;
    struct part_replica *parent;
    struct partition_shard *shard;
    struct replica *replica;
    struct partition_map *map; /* the map when the split began */
    uint32_t id;               /* the first child's partition id */
    uint32_t fence_generation;
    bool fence_has_rule; /* replica/pruning.h; set by FENCING */
    uint32_t child_count;
    struct split_child children[PARTITION_SPLIT_CHILDREN_MAX];
    struct seeding *seeding; /* NULL if the children are whole copies */
    struct split_copy copy;
    struct skein_waitq grown; /* woken when the copy's tail has grown */
    bool is_idle;             /* the latest batch for every child was empty */
    uint64_t fenced_until_ns; /* the deadline for applying the fence; set by FENCING */
    char why[512];
};

/* split_give_up - note the reason for the abort, unless one is already recorded. **Returns**
 * @code. */
int split_give_up(struct split *split, int code, const char *why);
bool split_goes_on(struct split *split);
/* split_add_entry - append @entry to the next batch of @child. **Returns** 0; -SKEIN_ENOMEM. */
int split_add_entry(struct split *split, struct split_child *child,
                    struct bytes entry) SKEIN_MUST_CHECK;

/* ---- split_copy.c ---- */
/*
 * split_copy_begin - make the children's directories from a checkpoint of the parent, and start
 * collecting the parent's new entries in `copy.tail`. Suspends.
 */
int split_copy_begin(struct split *split) SKEIN_MUST_CHECK;
/* split_copy_fill - move the oldest entries of the tail to the children's batches. */
int split_copy_fill(struct split *split) SKEIN_MUST_CHECK;
void split_copy_end(struct split *split);

#endif
