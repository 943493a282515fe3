/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FIBER_ADMISSION_H
#define CORE_FIBER_ADMISSION_H

#include "skein/fiber.h"

/* fiber_admit - skein_spawn for a fiber that a server's clients can ask for in any number and keep
 * for long. It leaves the last stacks of the process to other work, such as the links to peers. */
int fiber_admit(struct skein_scope *scope, const char *name, void (*fn)(void *arg), void *arg,
                enum skein_stack_class stack_class) SKEIN_MUST_CHECK;

#endif
