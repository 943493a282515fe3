/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FIBER_RECALL_H
#define CORE_FIBER_RECALL_H

#include "skein/fiber.h"

/*
 * A recall is a temporary cancellation. With it, a fiber can run interruptible work itself instead
 * of spawning a child fiber to be cancelled, which saves a stack. Use it only on a fiber that is
 * otherwise cancelled only through its scope. On a task, ending the recall could erase a
 * skein_task_cancel.
 */

/* fiber_recall - cancel @fiber until it calls fiber_end_recall. */
void fiber_recall(struct skein_fiber *fiber);

/* fiber_end_recall - clear the running fiber's cancellation, unless its scope is cancelled. */
void fiber_end_recall(void);

#endif
