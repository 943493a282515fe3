/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FIBER_RECALL_H
#define CORE_FIBER_RECALL_H

#include "skein/fiber.h"

/*
 * A recall is a cancellation that ends. With it, a fiber can do work itself for which it would
 * otherwise spawn and cancel a child, and so saves a stack. Use it only on a fiber that is
 * otherwise cancelled through its scope alone, and so not on a task.
 */

/* fiber_recall - cancel @fiber until it calls fiber_end_recall. */
void fiber_recall(struct skein_fiber *fiber);

/* fiber_end_recall - leave the running fiber cancelled only if its scope is. */
void fiber_end_recall(void);

#endif
