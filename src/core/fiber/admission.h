/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FIBER_ADMISSION_H
#define CORE_FIBER_ADMISSION_H

#include "skein/fiber.h"

/*
 * fiber_admit - like skein_spawn, for long-lived fibers that a server starts for its clients, who
 * can cause any number of them. It fails with -ENOMEM before the process runs out of stacks, so
 * that some remain for other work, such as the links to peers.
 */
int fiber_admit(struct skein_scope *scope, const char *name, void (*fn)(void *arg), void *arg,
                enum skein_stack_class stack_class) SKEIN_MUST_CHECK;

#endif
