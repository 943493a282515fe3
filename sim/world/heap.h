/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_HEAP_H
#define SIM_HEAP_H

#include <stddef.h>

/* sim_heap_map - address space for one arena (base/arena.h), aligned to its own size. */
void *sim_heap_map(void);

/* sim_heap_enter - give code that needs no simulated machine the checked heap of one. */
void sim_heap_enter(void);
/* sim_heap_leave - drop that heap. **Returns** the bytes that were not freed. */
size_t sim_heap_leave(void);

/* sim_heap_excuse - tell LeakSanitizer, if it is present, that what this memory points to is no
 * leak. The memory is about to be discarded with its process, which could not free anything. */
void sim_heap_excuse(const void *begin, const void *end);

#endif
