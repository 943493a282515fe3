/* SPDX-License-Identifier: Apache-2.0 */
#include "base/wire.h"

/* For the headers and trailers that follow a large value. */
#define SLACK_BYTES ((size_t)64 << 10)

/* One more byte must not double a large buffer, for which a node under a memory limit may have had
 * just enough room. The quarter keeps many small appends linear. */
size_t
wire_capacity_for(const struct wire_writer *w, size_t count)
{
    if (w->count + count >= WIRE_LARGE_BYTES)
        return w->count + count + w->count / 4 + SLACK_BYTES;
    size_t capacity = w->capacity ? w->capacity * 2 : 256;
    while (capacity - w->count < count)
        capacity *= 2;
    return capacity;
}

void
wire_grow(struct wire_writer *w, size_t count)
{
    size_t capacity = wire_capacity_for(w, count);
    w->data = mem_realloc(w->data, capacity);
    w->capacity = capacity;
}
