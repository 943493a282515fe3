/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FIBER_EXPIRE_H
#define CORE_FIBER_EXPIRE_H

#include "skein/fiber.h"

/*
 * fiber_expire - let the innermost deadline that @fiber has pushed pass now, so that its wait ends
 * with -SKEIN_ETIMEDOUT. Unlike a cancellation, the effect ends with skein_deadline_pop. This is
 * how an object interrupts a user's fiber that waits in one of its functions. The pushed deadline
 * must not be SKEIN_NEVER.
 */
void fiber_expire(struct skein_fiber *fiber);

#endif
