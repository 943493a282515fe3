/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FIBER_EXPIRE_H
#define CORE_FIBER_EXPIRE_H

#include "skein/fiber.h"

/*
 * fiber_expire - make the innermost deadline that @fiber has pushed expire now, so that its wait
 * ends with -SKEIN_ETIMEDOUT. Unlike a cancellation, the effect ends with skein_deadline_pop. An
 * object uses this to interrupt a user's fiber that waits in one of the object's functions. The
 * pushed deadline must not be SKEIN_NEVER.
 */
void fiber_expire(struct skein_fiber *fiber);

#endif
