/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FIBER_TRIM_H
#define CORE_FIBER_TRIM_H

/*
 * fiber_trim_stack - return the unused pages of the running fiber's stack to the kernel. Call it
 * when a fiber is about to wait for a long time, or to end for lack of work. It also releases up to
 * two free stacks from the shard's pool, so that the pool shrinks overall even if this fiber then
 * ends and adds its stack.
 */
void fiber_trim_stack(void);
/*
 * fiber_trim_free_stacks - return to the kernel most of the free stacks of the running fiber's
 * size.
 */
void fiber_trim_free_stacks(void);

#endif
