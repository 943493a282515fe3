/* SPDX-License-Identifier: Apache-2.0 */
#include "core/io/bulk.h"

#include "base/amount.h"
#include "core/backend/bulk.h"
#include "core/backend/socket/socket_low_water.h"
#include "core/io/await.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/timer.h"

/* For less, the two system calls cost about as much as the wake-ups that they save. */
#define LOW_WATER_BYTES_MIN ((size_t)128 << 10)
/* With more, the copy of one part would no longer overlap with the arrival of the next. */
#define LOW_WATER_BYTES_MAX ((size_t)512 << 10)

ssize_t
socket_send_now(int handle, struct iovec *iov, int iov_count)
{
    struct backend_op op;
    backend_op_init(&op, BACKEND_SEND, handle);
    op.flags = BACKEND_SAVES_COPY;
    op.iov = iov;
    op.iov_count = iov_count;
    return op_try_now(&op) ? (ssize_t)op.result : 0;
}

ssize_t
socket_recv_now(int handle, void *data, size_t count)
{
    struct iovec iov = {data, count};
    struct backend_op op;
    backend_op_init(&op, BACKEND_RECV, handle);
    op.flags = BACKEND_REST_OF_BULK;
    op.iov = &iov;
    op.iov_count = 1;
    return op_try_now(&op) ? (ssize_t)op.result : -SKEIN_EAGAIN;
}

/* It ignores cancellation, because a mark that stayed high would hide the next short message. */
static int
set_low_water(int handle, size_t bytes)
{
    struct skein_socket_option option = {SOCKET_LOW_WATER_BYTES, (int64_t)bytes};
    struct backend_op op = {
        .kind = BACKEND_SET_OPTIONS, .handle = handle, .options = &option, .option_count = 1};
    return (int)await_op_to_end(&op);
}

ssize_t
socket_recv_owed(int handle, void *data, size_t count, size_t owed_bytes, uint64_t deadline_ns)
{
    size_t bytes = amount_min(amount_min(owed_bytes, count), LOW_WATER_BYTES_MAX);
    if (bytes < LOW_WATER_BYTES_MIN ||
        skein_deadline_nearest(deadline_ns) <= skein_deadline_in(2 * SOCKET_OWED_WAIT_NS) ||
        set_low_water(handle, bytes) < 0)
        return -SKEIN_EAGAIN;
    ssize_t n = skein_socket_recv(handle, data, count, skein_deadline_in(SOCKET_OWED_WAIT_NS));
    int rc = set_low_water(handle, 1);
    if (rc < 0)
        return rc;
    /* Even if a stall has used up the caller's time, it must learn of the bytes below the mark. */
    if (n == -SKEIN_ETIMEDOUT)
        n = skein_socket_recv(handle, data, count, skein_deadline_in(SOCKET_OWED_WAIT_NS));
    return n == -SKEIN_ETIMEDOUT ? -SKEIN_EAGAIN : n;
}
