/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FIBER_RUNNING_H
#define CORE_FIBER_RUNNING_H

#include <stdbool.h>

/* fiber_is_running - whether the caller is in a fiber, and so has fiber-local values. */
bool fiber_is_running(void);

#endif
