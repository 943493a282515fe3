/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_SANITIZER_VISIT_H
#define CORE_SANITIZER_VISIT_H

#include "core/stack/context.h"

/*
 * sanitizer_visit - like context_switch, but also informs the sanitizer. Use it if
 * sanitizer_present is set, to switch to a stack that belongs to no fiber and that switches back to
 * @from. @state holds the sanitizer's state for that stack, and starts as NULL.
 */
void sanitizer_visit(struct context *from, struct context *to, const void *low, size_t bytes,
                     void **state);

#endif
