/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_MEMORY_H
#define NODE_MEMORY_H

#include "core/process/headroom.h"

/* For a node that owns its process. */

/* node_memory_prepare - note the memory limit and fit malloc to it, before other threads start. */
void node_memory_prepare(void);

/* node_memory_read_limits - headroom_limits, which also fits malloc to a new limit. Only one thread
 * may call it. */
struct headroom_limits node_memory_read_limits(void);

/* node_memory_judge_buffers - refuse large buffers that the process cannot spare (base/spare.h). */
void node_memory_judge_buffers(void);

#endif
