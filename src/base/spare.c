/* SPDX-License-Identifier: Apache-2.0 */
#include "base/spare.h"

/* From this size on, a new buffer for the writer costs less than a copy. */
#define HANDED_BYTES_MIN ((size_t)32 << 10)

static spare_judge_fn *_Atomic judge;

void
spare_set_judge(spare_judge_fn *can_spare)
{
    judge = can_spare;
}

static bool
ask(size_t bytes, enum spare_use use)
{
    spare_judge_fn *can_spare = judge;
    return !can_spare || can_spare(bytes, use);
}

bool
spare_allows(size_t bytes)
{
    return bytes < SPARE_LARGE_BYTES || ask(bytes, SPARE_FOR_BUFFER);
}

bool
spare_allows_stacks(size_t bytes)
{
    return ask(bytes, SPARE_FOR_STACKS);
}

bool
spare_allows_copy(void)
{
    return ask(0, SPARE_FOR_COPY);
}

bool
spare_grow(struct wire_writer *out, size_t count)
{
    size_t capacity = wire_capacity_for(out, count);
    skein_assert(capacity > out->capacity);
    if (!ask(capacity - out->capacity, SPARE_FOR_BUFFER))
        return false;
    uint8_t *data = mem_try_realloc(out->data, capacity);
    if (data)
        *out = (struct wire_writer){data, out->count, capacity};
    return data != NULL;
}

static void
drop_taken(struct bytes_owned *owned)
{
    mem_free(owned->context);
    mem_free(owned);
}

struct bytes
spare_take(struct wire_writer *out)
{
    size_t count = out->count;
    out->count = 0;
    bool is_dense = count >= HANDED_BYTES_MIN && count > out->capacity / 2;
    if (count < SPARE_LARGE_BYTES && !is_dense)
        return bytes_copy(out->data, count);
    struct bytes_owned *owned = mem_alloc(sizeof(*owned));
    *owned = (struct bytes_owned){.buf = {.refs = 1, .capacity_bytes = BYTES_OWNED},
                                  .drop = drop_taken,
                                  .context = out->data};
    *out = (struct wire_writer){0};
    return (struct bytes){&owned->buf, owned->context, count};
}
