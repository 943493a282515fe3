/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_DELTA_H
#define PARTITION_DELTA_H

#include "base/bytes.h"
#include "base/wire.h"

/*
 * An encoded map as its difference from an earlier one. It works on bytes, so it needs no change
 * when the map's format does. No map begins with the byte 0.
 *
 *   u8 0 | u32 CRC-32C of the result | steps
 *   step: u32 count, and as many new bytes | u32 offset | u32 count of bytes to copy from the base
 */

void delta_encode(struct wire_writer *out, struct bytes base, struct bytes target);

static inline bool
delta_is(struct bytes data)
{
    return data.count > 0 && data.data[0] == 0;
}

/* delta_apply - append the result to the empty @out. **Returns** false if @delta is malformed, is
 * for another base, or gives more than @bytes_max. */
bool delta_apply(struct wire_writer *out, struct bytes base, struct bytes delta, size_t bytes_max);

#endif
