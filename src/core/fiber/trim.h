/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FIBER_TRIM_H
#define CORE_FIBER_TRIM_H

/*
 * fiber_trim_stack - return to the kernel the pages of the running fiber's stack that lie below its
 * current frames. Call it when a fiber is about to wait for a long time, or to end for lack of
 * work. It also releases two free stacks, so that the shard's pool shrinks even after this stack
 * returns to it.
 */
void fiber_trim_stack(void);
/*
 * fiber_trim_free_stacks - return to the kernel most of the free stacks of the running fiber's
 * size.
 */
void fiber_trim_free_stacks(void);

#endif
