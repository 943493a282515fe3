/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_HOUSEKEEPING_H
#define CORE_HOUSEKEEPING_H

#include <stdint.h>

/*
 * Timer coalescing for loops that check something periodically. Waking an idle thread costs far
 * more than such a check, so the loops of a shard wake together.
 */

/*
 * housekeeping_deadline - return the next multiple of @period_ns, counted from an instant that is
 * fixed for the current shard. The result may be very soon, so do not use it for a timeout or a
 * retry.
 */
uint64_t housekeeping_deadline(uint64_t period_ns);

#endif
