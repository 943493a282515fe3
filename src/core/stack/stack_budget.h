/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_STACK_BUDGET_H
#define CORE_STACK_BUDGET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * A guard page that is made by mprotect costs two mappings, and Linux allows a process only
 * vm.max_map_count of them. At that limit malloc fails too, which ends the process. So all pools
 * draw such guards from one budget, which leaves mappings for everything else.
 */

/* One pool's part of the budget. It belongs to the pool's thread. */
struct stack_budget {
    size_t guard_count;
    size_t free_count_max; /* unused stacks of one class that may keep their guards */
    uint64_t refused_count;
    size_t surplus_count_max; /* the same for a short time after a burst; 0: no more than that */
};

/*
 * stack_budget_init - initialize a pool's budget. @free_count_max is lowered later if the pool
 * takes guards from the budget.
 */
void stack_budget_init(struct stack_budget *budget, size_t free_count_max);
void stack_budget_deinit(struct stack_budget *budget);
/*
 * stack_budget_protect - make a guard with mprotect. **Returns** false, and logs that, if the
 * budget or the kernel refuses.
 */
bool stack_budget_protect(struct stack_budget *budget, void *low, size_t bytes);
/*
 * stack_budget_release - return @guard_count guards, which were unmapped or removed, to the budget.
 */
void stack_budget_release(struct stack_budget *budget, size_t guard_count);
/* stack_budget_note_refusal - count a refused stack, and sometimes log the remedy. */
void stack_budget_note_refusal(struct stack_budget *budget);
/* The slow part of stack_budget_is_low. */
bool stack_budget_uses_reserve(const struct stack_budget *budget);

/* stack_budget_is_low - whether only the reserve of guards is left, which clients may not use. */
static inline bool
stack_budget_is_low(const struct stack_budget *budget)
{
    return budget->guard_count > 0 && stack_budget_uses_reserve(budget);
}

#endif
