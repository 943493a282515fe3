/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_FOOTPRINT_H
#define ADMIN_FOOTPRINT_H

#include <stdbool.h>
#include <stdint.h>

#include "cluster/admin/resources.h"

/*
 * A node's resident memory, compared with what its tables need. The tables compact themselves
 * (table/compactor.h). This returns what malloc has free beside them, such as the memory of old log
 * entries and of departed clients, and notices if the process stays far larger than its data.
 */

struct footprint { /* zeroed at first */
    uint64_t trimmed_ns, trim_took_ns;
    uint64_t looked_ns, looked_cpu_ns;
    uint64_t busy_ns; /* when the process was last found busy */
    bool is_idle;
    uint64_t high_since_ns; /* 0: the ratio is not high */
};

/* footprint_trim - trim malloc's heap if that is due. Call it every few seconds on a helper thread,
 * and never in a simulation. */
void footprint_trim(struct footprint *footprint, const struct admin_resources *resources);
/* footprint_stays_high - note a measurement. **Returns** whether health should name the ratio. */
bool footprint_stays_high(struct footprint *footprint, const struct admin_resources *resources,
                          uint64_t now_ns);

#endif
