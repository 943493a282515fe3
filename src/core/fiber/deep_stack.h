/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_DEEP_STACK_H
#define CORE_DEEP_STACK_H

#include <stddef.h>

/*
 * One large stack for each thread, for code that expects a thread's stack and must never be
 * suspended or abandoned (docs/design/0083-rust.md). It is mapped at its first use.
 */

#define DEEP_STACK_BYTES ((size_t)8 << 20)

/* deep_stack_call - run @fn(@arg) on that stack; from a fiber, or from outside any shard. Calls
 * nest. If @fn suspends or overflows the stack, the process aborts with a message. */
void deep_stack_call(void (*fn)(void *arg), void *arg);

/*
 * deep_stack_visit - like deep_stack_call, for code whose depth is bounded, so it installs no
 * signal handler. If @fn suspends, the process aborts with the message @if_suspended.
 */
void deep_stack_visit(void (*fn)(void *arg), void *arg, const char *if_suspended);

#endif
