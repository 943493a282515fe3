/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_STACK_SLAB_H
#define CORE_STACK_SLAB_H

#include "core/stack/stack.h"
#include "core/stack/stack_budget.h"

/*
 * Slabs of stacks: core/stack/stack_slab.c maps, guards and unmaps them; core/stack/stack.c hands
 * stacks out.
 */

struct stack_slab {
    struct skein_list link; /* in the pool's list for the class, while some stack is cold */
    struct skein_stack_pool *pool;
    enum skein_stack_class class;
    uint32_t count;    /* the number of stacks, at most 64 */
    uint64_t cold;     /* bit i: stack i is cold (unused and without pages) */
    uint64_t guarded;  /* bit i: its guard is installed */
    uint64_t split;    /* bit i: its guard uses mprotect, and counts against the budget */
    char *base;        /* the mapping: a guard and stack 0, a guard and stack 1, and so on */
    uint32_t *tool_id; /* valgrind's ids for the stacks; NULL without valgrind */
};

/* The pool's lists and counters for one stack class. */
struct stack_class_state {
    enum skein_stack_class class;
    struct skein_list free; /* hot stacks, which are unused but keep their pages */
    size_t free_count;
    struct skein_list slabs; /* the slabs that have a cold stack */
    size_t used_count;
    size_t mapped_count;
    size_t high_water_bytes;
    char high_water_name[SKEIN_STACK_NAME_BYTES];
};

struct skein_stack_pool {
    uint64_t magic;
    struct skein_stack_pool_options options;
    struct stack_class_state classes[SKEIN_STACK_CLASS_COUNT];
    size_t slab_count;
    struct stack_budget budget;
};

/*
 * stack_pool_admits - whether the pool has enough guard pages left for the fiber of another client.
 * A refusal is counted, and sometimes logged.
 */
bool stack_pool_admits(struct skein_stack_pool *pool);

/*
 * slab_open - map a new slab of cold stacks, and add it to the pool. Returns NULL if there is no
 * memory.
 */
struct stack_slab *slab_open(struct skein_stack_pool *pool, enum skein_stack_class stack_class);
/* slab_close - unmap the slab. None of its stacks may be in use or in the pool's free list. */
void slab_close(struct stack_slab *slab);
/*
 * slab_take - take a cold stack from @slab, install its guard and fill in its record. Returns NULL
 * if no guard can be installed.
 */
struct core_stack *slab_take(struct stack_slab *slab);
/*
 * slab_give - make a stack cold by returning its pages to the kernel. This closes the slab if all
 * its stacks are then cold.
 */
void slab_give(struct core_stack *stack);
/* slab_class_bytes - return the size of one stack of the class, including its guard. */
size_t slab_class_bytes(enum skein_stack_class stack_class);

#endif
