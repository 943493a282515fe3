/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_AWAIT_H
#define CORE_AWAIT_H

#include "core/backend.h"

/*
 * await_op - submit @op on the current shard's backend, and park until it is complete. The op is
 * cancelled at @deadline_ns, which may be SKEIN_NEVER. **Runs on** a fiber; suspends. A fiber that
 * is already cancelled does not submit the op. **Returns** the op's result; -SKEIN_ETIMEDOUT or
 * -SKEIN_ECANCELED if the op was cancelled.
 */
int64_t await_op(struct backend_op *op, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/*
 * await_op_to_end - like await_op, but ignores deadlines and cancellation, and always waits for the
 * op's result.
 */
int64_t await_op_to_end(struct backend_op *op);
/* op_try_now - execute @op if the backend can do so at once. **Returns** whether it has. */
bool op_try_now(struct backend_op *op) SKEIN_MUST_CHECK;

/*
 * iov_advance - consume @bytes from the vector, starting at element @first. Returns the index of
 * the first element that has bytes left, and adjusts that element.
 */
static inline int
iov_advance(struct iovec *iov, int iov_count, int first, size_t bytes)
{
    while (first < iov_count && bytes >= iov[first].iov_len) {
        bytes -= iov[first].iov_len;
        first++;
    }
    if (first < iov_count) {
        iov[first].iov_base = (char *)iov[first].iov_base + bytes;
        iov[first].iov_len -= bytes;
    } else {
        skein_assert(bytes == 0);
    }
    return first;
}

#endif
