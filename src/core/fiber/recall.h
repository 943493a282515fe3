/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FIBER_RECALL_H
#define CORE_FIBER_RECALL_H

#include "skein/fiber.h"

/*
 * A recall is a temporary cancellation. It lets a fiber do work itself for which it would otherwise
 * spawn and cancel a child, which saves a stack. Use it only on a fiber whose other cancellations
 * all come through its scope, and therefore not on a task.
 */

/* fiber_recall - cancel @fiber until it calls fiber_end_recall. */
void fiber_recall(struct skein_fiber *fiber);

/* fiber_end_recall - clear the running fiber's cancellation, unless its scope is cancelled. */
void fiber_end_recall(void);

#endif
