/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_SPARE_H
#define BASE_SPARE_H

#include "base/bytes.h"
#include "base/wire.h"

/*
 * Large buffers in transit: messages between nodes and replies (docs/design/storage.md).
 *
 * One large value is copied several times on its way, and each copy can be refused or sent again
 * later. Such a copy takes only memory that the process can spare, which leaves the rest to what
 * cannot fail, such as applying the log. Small buffers are never refused, so ordinary messages pass
 * in any shortage.
 */

#define SPARE_LARGE_BYTES WIRE_LARGE_BYTES

/* Stacks may take more than buffers, because deleting data needs fibers too. A split's copy must
 * leave more, because nobody has measured what its next entry needs. */
enum spare_use { SPARE_FOR_BUFFER, SPARE_FOR_STACKS, SPARE_FOR_COPY };

/* Whether the process can give up so many more bytes. It is called on any shard. */
typedef bool spare_judge_fn(size_t bytes, enum spare_use use);
/* spare_set_judge - for the whole process. Without a judge, the allocator decides. */
void spare_set_judge(spare_judge_fn *can_spare);

/* spare_allows - whether a new buffer of @bytes may be allocated now. */
bool spare_allows(size_t bytes) SKEIN_MUST_CHECK;
/* spare_allows_stacks - the same for a mapping of fibers' stacks. */
bool spare_allows_stacks(size_t bytes) SKEIN_MUST_CHECK;
/* spare_allows_copy - whether a disposable copy of a partition may grow by another entry. */
bool spare_allows_copy(void) SKEIN_MUST_CHECK;

/* The slow part of spare_reserve. */
bool spare_grow(struct wire_writer *out, size_t count);

static inline bool
spare_must_grow(const struct wire_writer *out, size_t count)
{
    return out->count + count >= SPARE_LARGE_BYTES && out->count + count > out->capacity;
}

/* spare_reserve - prepare @out for @count more bytes, and a few beside them. False: there is no
 * memory to spare; @out is unchanged. */
static inline SKEIN_MUST_CHECK bool
spare_reserve(struct wire_writer *out, size_t count)
{
    return !spare_must_grow(out, count) || spare_grow(out, count);
}

/* spare_spend - for work that allocates in many steps, of which the next takes about @bytes. The
 * steps add up in *@unjudged_bytes, which starts at 0, until they are worth asking for. */
static inline SKEIN_MUST_CHECK bool
spare_spend(size_t *unjudged_bytes, size_t bytes)
{
    size_t sum = *unjudged_bytes + bytes;
    *unjudged_bytes = sum < SPARE_LARGE_BYTES ? sum : 0;
    return sum < SPARE_LARGE_BYTES || spare_allows(sum);
}

/* spare_take - the bytes of @out, which is empty afterwards. A large buffer is handed over instead
 * of copied. **Ownership**: bytes_unref. */
struct bytes spare_take(struct wire_writer *out);

#endif
