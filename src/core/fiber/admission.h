/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FIBER_ADMISSION_H
#define CORE_FIBER_ADMISSION_H

#include "skein/fiber.h"

/*
 * fiber_admit - like skein_spawn, for long-lived fibers whose number a server's clients control. It
 * fails with -ENOMEM early enough to leave the last stacks of the process to other work, such as
 * the links to peers.
 */
int fiber_admit(struct skein_scope *scope, const char *name, void (*fn)(void *arg), void *arg,
                enum skein_stack_class stack_class) SKEIN_MUST_CHECK;

#endif
